/* Finds out whether a program has an SQLite database open (client/history/sqlite_files.h). */
#ifndef TOOLS_OPEN_DATABASE_H
#define TOOLS_OPEN_DATABASE_H

#include "client/history/sqlite_files.h"
#include "tools/cli/ctl.h"

/* Reads the metadata of a key, and follows a hard link. *out is zeroed if the key is absent or may not
 * be read. Returns 0, or prints an error and returns the exit code. */
int database_look_up(struct ctl *ctl, struct span key, struct cairn_meta *out);
/* `number` is the database's xattr_id. Returns as database_look_up does. */
int database_find_open(struct ctl *ctl, uint32_t number, bool *is_open);
/* Finds out whether the key's value begins as that file of SQLite does. A large value whose first
 * chunk cannot be read counts too. Returns as database_look_up does. */
int database_find_header(struct ctl *ctl, struct span key, enum sqlite_file file, bool *has_header);

#endif
