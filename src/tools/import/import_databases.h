/* Keeps an import from damaging an SQLite database unnoticed (client/history/sqlite_files.h).
 *
 * The import stops before it writes a file of a database that a program has open. It reads its source
 * only once, so it cannot know before its end whether a database comes with its log. If one of the
 * two was stored beside an older copy of the other, it fails then, and says what to do.
 *
 * The functions return 0, or print an error and return the exit code. */
#ifndef TOOLS_IMPORT_DATABASES_H
#define TOOLS_IMPORT_DATABASES_H

#include "base/bytes.h"
#include "base/hashtab.h"
#include "tools/cli/ctl.h"

enum { IMPORT_HEAD_BYTES = 16 };

struct import_databases {
    struct hashtab by_name; /* by the hash of the database's key */
    bool is_continued;      /* an earlier run may have stored the database of a log */
};

/* Call before the key is stored. `head` is its value, or at least its first IMPORT_HEAD_BYTES. */
int import_databases_note(struct import_databases *databases, struct ctl *ctl, struct span key,
                          struct span head);
/* Call after the put is queued. The check fails if a file of a database differs from its put. */
void import_databases_expect(struct import_databases *databases, const struct cairn_request *put);
/* Call after all keys are stored. */
int import_databases_check(const struct import_databases *databases, struct ctl *ctl);
void import_databases_fini(struct import_databases *databases);

#endif
