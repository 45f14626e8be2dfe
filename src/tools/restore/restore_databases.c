/* Keeps a restore from damaging SQLite databases (client/history/sqlite_files.h). The first pass
 * notes the files of each name on both sides. This file then makes them obstacles if the restore
 * would put the database beside a log of another time, or change it while it is open.
 *
 * It does not notice a program that opens the database afterwards. */
#include "tools/restore/restore_private.h"

#include "client/files/names.h"
#include "fsformat/xattr_list.h"
#include "tools/transfer/open_database.h"

void restore_note_file(struct restore_file_state *state, const struct cairn_meta *meta)
{
    *state = (struct restore_file_state){ .exists = true,
                                          .is_link = meta->attributes.form == CAIRN_NAME,
                                          .size = meta->size,
                                          .mtime_us = restore_mtime_us(meta),
                                          .number = xattr_id(meta) };
    state->inode = state->is_link ? name_number(meta) : 0;
}

static bool has_bytes(const struct restore_file_state *state)
{
    return state->size > 0 || state->is_link;
}

/* The record of a hard link says nothing about its contents. */
static bool differs(const struct restore_database *database, enum sqlite_file file)
{
    const struct restore_file_state *a = &database->saved[file], *b = &database->present[file];
    return (has_bytes(a) || has_bytes(b)) &&
           (a->is_link || b->is_link || a->size != b->size || a->mtime_us != b->mtime_us);
}

static int find_open(struct restore *restore, struct span name,
                     const struct restore_file_state *file, bool *is_open)
{
    struct cairn_meta inode;
    if (!file->is_link) {
        return database_find_open(restore->ctl, file->number, is_open);
    }
    int exit_code = database_look_up(restore->ctl, name, &inode);
    return exit_code ? exit_code : database_find_open(restore->ctl, xattr_id(&inode), is_open);
}

/* The files' other hard links get new inodes, so that restoring them leaves the database alone. */
static void obstruct(struct restore *restore, struct span name,
                     const struct restore_file_state *present, const char *remark)
{
    for (enum sqlite_file file = 0; file < SQLITE_FILES; file++) {
        restore_add_obstacle(restore, name, sqlite_suffix(file), remark);
        if (present[file].inode != 0 && !restore->is_missing_only) {
            hashtab_put(&restore->kept_inodes, present[file].inode, restore);
        }
    }
}

int restore_judge_database(struct restore *restore, struct span name,
                           const struct restore_database *database)
{
    const struct restore_file_state *saved = database->saved, *present = database->present;
    if (!sqlite_is_database_size(saved->size) && !saved->is_link) {
        return 0;
    }
    bool is_changed = differs(database, SQLITE_DATABASE), has_logs = false, is_open = false;
    const char *remark = NULL;
    for (enum sqlite_file log = SQLITE_WAL; log <= SQLITE_JOURNAL; log++) {
        has_logs |= present[log].exists;
        if (!differs(database, log)) {
            continue;
        }
        bool stays = !saved[log].exists || restore->is_one_key;
        if (restore->is_missing_only ? present[log].exists : stays && has_bytes(&present[log])) {
            remark = "SQLite would apply a newer -wal or -journal file to the restored database";
        } else if (restore->is_one_key) {
            remark = "the SQLite database needs its -wal or -journal file; use its key as PREFIX";
        } else if (restore->is_missing_only && present->exists &&
                   differs(database, SQLITE_DATABASE)) {
            restore_add_obstacle(restore, name, sqlite_suffix(log),
                                 "this old log would damage the newer SQLite database");
        }
        is_changed = true;
    }
    /* Most hard links are no databases, and each would cost a request. */
    bool may_be_open = is_changed && (has_logs || !present->is_link);
    int exit_code = may_be_open ? find_open(restore, name, present, &is_open) : 0;
    if (is_open || remark) {
        obstruct(restore, name, present,
                 is_open ? "a program has this SQLite database open" : remark);
    }
    return exit_code;
}

int restore_judge_lone_log(struct restore *restore, struct span name,
                           struct restore_database *database)
{
    struct cairn_meta meta;
    bool is_open = false;
    if (!has_bytes(&database->saved[SQLITE_WAL]) && !has_bytes(&database->saved[SQLITE_JOURNAL]) &&
        !has_bytes(&database->saved[SQLITE_SHM])) {
        return 0;
    }
    int exit_code = database_look_up(restore->ctl, name, &meta);
    if (exit_code != 0 || !sqlite_is_database_size(meta.size)) {
        return exit_code;
    }
    restore_note_file(&database->present[SQLITE_DATABASE], &meta);
    exit_code = database_find_open(restore->ctl, xattr_id(&meta), &is_open);
    if (is_open || differs(database, SQLITE_DATABASE)) {
        obstruct(restore, name, database->present,
                 is_open ? "a program has this SQLite database open"
                         : "this old log would damage the newer SQLite database");
    }
    return exit_code;
}
