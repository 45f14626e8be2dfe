/* Keeps a restore from damaging SQLite databases (client/history/sqlite_files.h). The first pass
 * notes the files of each name on both sides. This file then makes them obstacles if the restore
 * would put the database beside a log of another time, or change it while it is open. --exact
 * leaves no such log, but it counts every open database, even one that the backup lacks.
 *
 * A restore is not atomic, and takes no locks. So the second pass looks at a database again just
 * before its first write, and leaves it alone if a program has used it. It looks once more after its
 * last write. A program that came in between may have seen half of the files, which is a conflict. */
#include "tools/restore/restore_private.h"

#include "base/hash.h"
#include "base/mem.h"
#include "client/files/names.h"
#include "fsformat/xattr_list.h"
#include "tools/transfer/open_database.h"

static const char is_open_text[] = "a program has this SQLite database open";
static const char old_log_text[] = "this old log would damage the newer SQLite database";

struct guarded_database {
    struct restore_database files; /* `present` follows the restore's writes */
    bool is_entered;
    const char *remark; /* why it is left alone */
    struct guarded_database *same_hash, *next_unfinished;
    size_t name_size;
    uint8_t name[];
};

/* --- Reading */

void restore_note_file(struct restore_file_state *state, const struct cairn_meta *meta)
{
    *state = (struct restore_file_state){ .exists = true,
                                          .is_link = meta->attributes.form == CAIRN_NAME,
                                          .size = meta->size,
                                          .mtime_us = restore_mtime_us(meta),
                                          .number = xattr_id(meta) };
    state->inode = state->is_link ? name_number(meta) : 0;
}

/* The second pass reports damage. */
int restore_note_saved(struct restore *restore, struct backup_walk *walk,
                       const struct layer_record *record, enum sqlite_file file,
                       struct restore_database *database)
{
    const struct backup_content *inode =
        record->kind == LAYER_NAME ? backup_links_find(&restore->links, &record->meta) : NULL;
    struct layer_record source = *record;
    struct err err = { 0 };
    uint8_t head[SQLITE_HEAD_BYTES];
    walk = inode ? &restore->links.walk : walk;
    int code = inode ? backup_walk_return(walk, &inode->mark, &source, &err) : 0;
    restore_note_file(&database->saved[file], code == 0 ? &source.meta : &record->meta);
    uint64_t size = database->saved[file].size;
    if (code == 0 &&
        (file == SQLITE_DATABASE ? sqlite_is_database_size(size) : size >= sizeof head)) {
        code = backup_walk_read_range(walk, 0, head, sizeof head, &err);
        database->has_header |= code == 0 && sqlite_has_header(file, span_of(head, sizeof head));
    }
    return code != 0 && code != ERR_CORRUPT ? ctl_fail(code, "%s", err.text) : 0;
}

/* It leaves state->inode as it is, because a lookup follows a hard link. */
static void note_found(struct restore_file_state *state, const struct cairn_meta *meta)
{
    uint64_t inode = state->inode;
    restore_note_file(state, meta);
    state->exists = meta->version != 0;
    state->inode = inode;
}

static int look_up(struct restore *restore, struct span name, enum sqlite_file file,
                   struct restore_file_state *state)
{
    struct cairn_meta meta;
    int exit_code = database_look_up_file(restore->ctl, name, file, &meta);
    note_found(state, &meta);
    return exit_code;
}

/* Looks for a header in the cluster, if the backup has shown none. */
static int find_header(struct restore *restore, struct span name, struct restore_database *database)
{
    int exit_code = 0;
    for (enum sqlite_file file = 0; file < SQLITE_SHM && exit_code == 0 && !database->has_header;
         file++) {
        uint8_t room[CAIRN_KEY_BYTES_MAX];
        if (database->present[file].size >= SQLITE_HEAD_BYTES) {
            exit_code = database_find_header(restore->ctl, database_file_key(name, file, room),
                                             file, &database->has_header);
        }
    }
    return exit_code;
}

static bool has_bytes(const struct restore_file_state *state)
{
    return state->size > 0 || state->is_link;
}

/* The record of a hard link says nothing about its contents. */
static bool states_differ(const struct restore_file_state *a, const struct restore_file_state *b)
{
    return (has_bytes(a) || has_bytes(b)) &&
           (a->is_link || b->is_link || a->size != b->size || a->mtime_us != b->mtime_us);
}

static bool differs(const struct restore_database *database, enum sqlite_file file)
{
    return states_differ(&database->saved[file], &database->present[file]);
}

/* --- The first pass */

static void guard(struct restore *restore, struct span name, const struct restore_database *files)
{
    struct guarded_database *database = mem_zalloc(sizeof *database + name.size);
    database->files = *files;
    database->name_size = name.size;
    memcpy(database->name, name.data, name.size);
    database->same_hash =
        hashtab_put(&restore->databases, hash_bytes(name.data, name.size), database);
}

/* A database that has no header in the backup may still have been locked, or have a log. */
static bool may_be_database(const struct restore_database *database)
{
    const struct restore_file_state *present = database->present;
    bool has_logs = present[SQLITE_WAL].exists || present[SQLITE_JOURNAL].exists;
    return database->has_header || has_logs ||
           (present->number != 0 && sqlite_is_database_size(present->size));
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

/* Returns why the logs keep the database from being restored, or NULL. */
static const char *judge_logs(struct restore *restore, struct span name,
                              const struct restore_database *database)
{
    const struct restore_file_state *saved = database->saved, *present = database->present;
    const char *remark = NULL;
    for (enum sqlite_file log = SQLITE_WAL; log <= SQLITE_JOURNAL && !restore->is_exact; log++) {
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
            restore_add_obstacle(restore, name, sqlite_suffix(log), old_log_text);
        }
    }
    return remark;
}

int restore_judge_database(struct restore *restore, struct span name,
                           struct restore_database *database)
{
    struct restore_file_state *present = database->present;
    bool is_changed = restore->is_exact, is_open = false;
    int exit_code = 0;
    if (!(database->saved->exists || restore->is_exact) || !may_be_database(database)) {
        return 0;
    }
    for (enum sqlite_file file = 0; file < SQLITE_SHM && exit_code == 0; file++) {
        exit_code = present[file].is_link ? look_up(restore, name, file, &present[file]) : 0;
        is_changed |= differs(database, file);
    }
    if (exit_code == 0 && (differs(database, SQLITE_WAL) || differs(database, SQLITE_JOURNAL))) {
        exit_code = find_header(restore, name, database);
    }
    if (exit_code == 0 && is_changed) {
        exit_code = database_find_open(restore->ctl, present->number, &is_open);
    }
    const char *remark = is_open                ? is_open_text
                         : database->has_header ? judge_logs(restore, name, database)
                                                : NULL;
    if (remark) {
        obstruct(restore, name, present, remark);
    } else {
        guard(restore, name, database);
    }
    return exit_code;
}

int restore_judge_lone_log(struct restore *restore, struct span name,
                           struct restore_database *database)
{
    struct restore_file_state *present = database->present;
    bool is_open = false;
    int exit_code = 0;
    if (!has_bytes(&database->saved[SQLITE_WAL]) && !has_bytes(&database->saved[SQLITE_JOURNAL]) &&
        !has_bytes(&database->saved[SQLITE_SHM])) {
        return 0;
    }
    for (enum sqlite_file file = 0; file < SQLITE_SHM && exit_code == 0; file++) {
        exit_code = look_up(restore, name, file, &present[file]);
    }
    if (exit_code != 0 || !sqlite_is_database_size(present->size)) {
        return exit_code;
    }
    exit_code = find_header(restore, name, database);
    exit_code = exit_code ? exit_code : database_find_open(restore->ctl, present->number, &is_open);
    if (is_open || (database->has_header && differs(database, SQLITE_DATABASE))) {
        obstruct(restore, name, present, is_open ? is_open_text : old_log_text);
    } else {
        guard(restore, name, database);
    }
    return exit_code;
}

/* --- The second pass */

/* Stores the queued keys, and sets database->remark if a program has used the database. A file may
 * have its saved state early, through another hard link. */
static int find_use(struct restore *restore, struct guarded_database *database)
{
    struct restore_database *files = &database->files;
    struct span name = span_of(database->name, database->name_size);
    struct database_state now = { 0 };
    bool is_changed = false;
    int exit_code = load_flush(&restore->load);
    exit_code = exit_code ? exit_code : database_read_state(restore->ctl, name, &now);
    for (enum sqlite_file file = 0; file < SQLITE_SHM && exit_code == 0; file++) {
        struct restore_file_state expected = files->present[file];
        note_found(&files->present[file], &now.files[file]);
        is_changed |= states_differ(&expected, &files->present[file]) && differs(files, file);
    }
    if (exit_code == 0 && is_changed) {
        exit_code = find_header(restore, name, files);
    }
    database->remark = now.is_open ? is_open_text
                       : is_changed && files->has_header
                           ? "a program has changed this SQLite database during the restore"
                           : NULL;
    return exit_code;
}

static struct guarded_database *find_guarded(const struct restore *restore, struct span key)
{
    struct span name = span_of(key.data, key.size - sqlite_suffix_size(key));
    struct guarded_database *database =
        hashtab_find(&restore->databases, hash_bytes(name.data, name.size));
    while (database && !span_equal(name, span_of(database->name, database->name_size))) {
        database = database->same_hash;
    }
    return database;
}

int restore_check_deletion(struct restore *restore, struct span key, bool *is_database,
                           const char **remark)
{
    struct guarded_database *database = find_guarded(restore, key);
    if (!database) {
        return 0;
    }
    int exit_code = database->remark ? 0 : find_use(restore, database);
    database->is_entered = database->remark != NULL; /* the writes then leave it alone too */
    database->files.present[sqlite_file_of(key)] = (struct restore_file_state){ 0 };
    *is_database = true;
    *remark = database->remark;
    return exit_code;
}

int restore_enter_database(struct restore *restore, struct span key, const char **remark)
{
    enum sqlite_file file = sqlite_file_of(key);
    struct guarded_database *database = find_guarded(restore, key);
    if (!database || restore->is_dry_run) {
        return 0;
    }
    int exit_code = database->is_entered ? 0 : find_use(restore, database);
    if (!database->is_entered && !database->remark) {
        database->next_unfinished = restore->unfinished;
        restore->unfinished = database;
    }
    database->is_entered = true;
    database->files.present[file] = database->files.saved[file];
    *remark = database->remark;
    return exit_code;
}

/* A database that begins among the files of another one has that one's name as a prefix, so they
 * form a stack. */
int restore_leave_databases(struct restore *restore, const struct span *key)
{
    int exit_code = 0;
    while (exit_code == 0 && restore->unfinished) {
        struct guarded_database *database = restore->unfinished;
        struct span name = span_of(database->name, database->name_size);
        char text[4 * CAIRN_KEY_BYTES_MAX + 8];
        if (key && key->size > name.size && span_has_prefix(*key, name) &&
            key->data[name.size] <= '-') {
            break;
        }
        restore->unfinished = database->next_unfinished;
        exit_code = find_use(restore, database);
        if (exit_code == 0 && database->remark) {
            restore->conflicts++;
            progress_end(&restore->progress);
            (void)fprintf(
                stderr,
                "cairn: conflict: %s: a program has used this SQLite database while it was "
                "written, so it may be damaged; stop that program, and move the database and "
                "its log away\n",
                ctl_escape(name.data, name.size, text, sizeof text));
        }
    }
    return exit_code;
}

void restore_free_databases(struct restore *restore)
{
    uint64_t hash;
    size_t at = 0;
    for (struct guarded_database *database;
         (database = hashtab_next(&restore->databases, &at, &hash));) {
        for (struct guarded_database *next; database; database = next) {
            next = database->same_hash;
            mem_free(database);
        }
    }
    hashtab_fini(&restore->databases);
}
