/* Finds out whether a program has an SQLite database open (client/history/sqlite_files.h). */
#ifndef TOOLS_OPEN_DATABASE_H
#define TOOLS_OPEN_DATABASE_H

#include "client/history/sqlite_files.h"
#include "tools/cli/ctl.h"

/* A program that has written to the database shows in at least one of these. */
struct database_state {
    bool is_open;
    struct cairn_meta files[SQLITE_SHM]; /* the database and its logs; zeroed if absent */
};

/* Returns the key of one of the database's files, or an empty key if it would be too long. */
struct span database_file_key(struct span name, enum sqlite_file file,
                              uint8_t room[CAIRN_KEY_BYTES_MAX]);
/* Reads the metadata of a key, and follows a hard link. *out is zeroed if the key is absent or may not
 * be read. Returns 0, or prints an error and returns the exit code. */
int database_look_up(struct ctl *ctl, struct span key, struct cairn_meta *out);
/* The same for one of the database's files. */
int database_look_up_file(struct ctl *ctl, struct span name, enum sqlite_file file,
                          struct cairn_meta *out);
/* Returns as database_look_up does. */
int database_read_state(struct ctl *ctl, struct span name, struct database_state *out);
/* `number` is the database's xattr_id. Returns as database_look_up does. */
int database_find_open(struct ctl *ctl, uint32_t number, bool *is_open);
/* Finds out whether the key's value begins as that file of SQLite does. A large value whose first
 * chunk cannot be read counts too. Returns as database_look_up does. */
int database_find_header(struct ctl *ctl, struct span key, enum sqlite_file file, bool *has_header);

#endif
