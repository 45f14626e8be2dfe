/* Keeps a restore from damaging SQLite databases (client/history/sqlite_files.h). The first pass
 * notes the files of each name on both sides. This file then makes them obstacles if the restore
 * would put the database beside a log of another time, or change it while it is open.
 *
 * It does not notice a program that opens the database afterwards. */
#include "tools/restore/restore_private.h"

#include "base/internal_key.h"
#include "client/file_access.h"
#include "client/files/names.h"
#include "fsformat/xattr_list.h"
#include "tools/backup/backup_io.h"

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
    char list[XATTR_KEY_BYTES], key[INTERNAL_KEY_BYTES];
    struct cairn_result table = { 0 }, session;
    uint32_t number = file->number;
    int exit_code = 0;
    if (file->is_link) {
        exit_code = restore_get(restore, CAIRN_GET, name, &table);
        number = table.status == 0 ? xattr_id(&table.meta) : 0;
        cairn_result_free(&table);
    }
    if (exit_code != 0 || number == 0) {
        return exit_code;
    }
    xattr_key(number, list);
    file_access_note_lock_place(ctl_open(restore->ctl), list, strlen(list));
    exit_code =
        restore_get(restore, CAIRN_GET, internal_key_of_place(span_of_string(list), key), &table);
    struct span lines = span_of(table.value, table.status == 0 ? table.value_size : 0);
    struct internal_id id = { INTERNAL_SESSION, 0 };
    while (exit_code == 0 && !*is_open && (id.number = sqlite_take_session(&lines)) != 0) {
        exit_code = restore_get(restore, CAIRN_GET_META, internal_key_format(id, key), &session);
        *is_open =
            session.status == 0 && sqlite_is_session_alive(&session.meta, backup_io_wall_us());
    }
    cairn_result_free(&table);
    return exit_code;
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
