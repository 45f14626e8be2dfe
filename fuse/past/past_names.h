/* The names in `.cairn-snap`, in `.cairn-history` and in `.cairn-history/NAME`.
 *
 * A file's version is named DATE_POINT: when it was written, in UTC, and a point (cairn.h, "History") at
 * which it can be read. The point is the id of the transaction that wrote it. The oldest version
 * may have been written before the history begins. Its point is "ID~", just before the transaction
 * that replaced it, or "now" if none has.
 *
 * A subdirectory has a version DATE_before_ID from just before each series of deletions in it, and
 * a version DATE_snapshot_NAME for each named snapshot of exactly that directory. */
#ifndef FUSE_PAST_NAMES_H
#define FUSE_PAST_NAMES_H

#include "fsformat/deletion_series.h"
#include "past_op.h"

enum { PAST_DATE_SIZE = sizeof "2026-03-01T12:00:00.000000Z" - 1 };

/* A zeroed struct is empty. */
struct past_names {
    char **items;
    size_t count, capacity;
};

void past_names_clear(struct past_names *names);

/* The state of an operation that may list names. Call past_loading_fini from its finish hook. */
struct past_loading {
    struct past_op base;
    struct past_names names; /* the result, sorted */
    /* Private. */
    const struct past_inode *directory;
    op_step loaded;
    bool wants_any;
    struct cairn_log *log;
    bool has_entries; /* that log has returned some */
    /* Takes an entry of that log, and returns false if no more are needed. */
    bool (*take)(struct past_loading *self, const struct cairn_log_entry *entry);
    op_step log_read;          /* gets the library's status */
    int refusal;               /* the errno of the first log that is not kept, or is denied; or 0 */
    size_t next_rule;          /* in base.report */
    struct hashtab seen;       /* hashes of the names */
    struct cairn_commit first; /* the oldest change of a file; or 0 */
    bool was_created;          /* by that change */
    uint64_t created_time;     /* of the directory, if earlier changes must not be shown; or 0 */
    struct cairn_snapshot *before;
    struct deletion_series series; /* the one that is being read */
    uint64_t series_author;        /* a hash of the author of its oldest deletion */
};

/* Lists a directory of the kind PAST_SNAPSHOTS, PAST_FILES or PAST_VERSIONS. With `wants_any`, it
 * reads only enough to tell whether a name has versions. */
void past_names_load(struct past_loading *self, const struct past_inode *directory, bool wants_any,
                     op_step step);
void past_loading_fini(struct past_loading *self);

#define PAST_BEFORE "before_"
#define PAST_SNAPSHOT "snapshot_"

/* Returns what follows DATE_ in the name of a version, or NULL if the name has another form. */
const char *past_version_point(const char *name);
/* Whether the name of a version begins with this date. */
bool past_version_has_date(const char *name, uint64_t time_us);

#endif
