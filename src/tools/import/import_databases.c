/* See import_databases.h. The first bytes of a value show whether it is a database or a log. */
#include "tools/import/import_databases.h"

#include "base/hash.h"
#include "base/mem.h"
#include "client/history/sqlite_files.h"
#include "fsformat/xattr_list.h"
#include "tools/transfer/open_database.h"

enum { SHOWN_BYTES = 4 * CAIRN_KEY_BYTES_MAX + 8 };

struct database {
    bool is_imported[SQLITE_FILES];
    bool has_live_log; /* SQLite would apply an imported log */
    bool was_present;
    struct stored_file {
        bool is_known;
        uint64_t size, mtime_us;
    } stored[SQLITE_FILES];
    size_t name_size;
    uint8_t name[];
};

static int add_database(struct import_databases *databases, struct ctl *ctl, struct span name,
                        struct database **out)
{
    char shown[SHOWN_BYTES];
    struct cairn_meta meta;
    bool is_open = false;
    int exit_code = database_look_up(ctl, name, &meta);
    exit_code = exit_code ? exit_code : database_find_open(ctl, xattr_id(&meta), &is_open);
    if (is_open) {
        return ctl_fail(CAIRN_CONDITION_FAILED,
                        "a program has the SQLite database %s open, and the import would damage "
                        "it; stop that program first",
                        ctl_escape(name.data, name.size, shown, sizeof shown));
    }
    struct database *database = *out = mem_zalloc(sizeof *database + name.size);
    database->was_present = sqlite_is_database_size(meta.size);
    database->name_size = name.size;
    memcpy(database->name, name.data, name.size);
    hashtab_put(&databases->by_name, hash_bytes(name.data, name.size), database);
    return exit_code;
}

int import_databases_note(struct import_databases *databases, struct ctl *ctl, struct span key,
                          struct span head)
{
    enum sqlite_file file = sqlite_is_database(head) ? SQLITE_DATABASE : sqlite_file_of(key);
    if (file == SQLITE_DATABASE && !sqlite_is_database(head)) {
        return 0;
    }
    struct span name = span_of(key.data, key.size - sqlite_suffix(file).size);
    struct database *database = hashtab_find(&databases->by_name, hash_bytes(name.data, name.size));
    int exit_code = database ? 0 : add_database(databases, ctl, name, &database);
    if (database) {
        database->is_imported[file] = true;
        database->has_live_log |= sqlite_is_live_log(head);
    }
    return exit_code;
}

/* A row may have no time. A mount that writes to the file gives it one. */
static uint64_t given_mtime_us(const struct cairn_attributes *attributes)
{
    return attributes->mask & CAIRN_ATTR_MTIME ? attributes->mtime_us : 0;
}

static void expect_file(struct import_databases *databases, const struct cairn_request *put,
                        enum sqlite_file file)
{
    uint64_t hash = hash_bytes(put->key, put->key_size - sqlite_suffix(file).size);
    struct database *database = hashtab_find(&databases->by_name, hash);
    if (database) {
        database->stored[file] = (struct stored_file){
            .is_known = !(put->attributes.mask & CAIRN_ATTR_EXPIRES),
            .size = put->value_size,
            .mtime_us = given_mtime_us(&put->attributes),
        };
    }
}

void import_databases_expect(struct import_databases *databases, const struct cairn_request *put)
{
    expect_file(databases, put, SQLITE_DATABASE); /* its name may end like that of a log */
    expect_file(databases, put, sqlite_file_of(span_of(put->key, put->key_size)));
}

static bool is_changed(const struct database *database, const struct database_state *now)
{
    if (!database->is_imported[SQLITE_DATABASE] && !database->has_live_log) {
        return false; /* only a name suggests SQLite */
    }
    for (enum sqlite_file file = 0; file < SQLITE_SHM; file++) {
        const struct stored_file *stored = &database->stored[file];
        const struct cairn_meta *meta = &now->files[file];
        if (stored->is_known &&
            (stored->size != meta->size ||
             (stored->size > 0 && stored->mtime_us != given_mtime_us(&meta->attributes)))) {
            return true;
        }
    }
    return false;
}

static int check_log(const struct database *database, const struct database_state *now,
                     enum sqlite_file log)
{
    char shown[SHOWN_BYTES];
    uint8_t room[CAIRN_KEY_BYTES_MAX];
    if (database->is_imported[log] || now->files[log].size == 0) {
        return 0;
    }
    struct span key = database_file_key(span_of(database->name, database->name_size), log, room);
    return ctl_fail(CAIRN_CONDITION_FAILED,
                    "the keys were stored, but %s is the log of an SQLite database that the import "
                    "has replaced; delete it before you open the database, which it would damage",
                    ctl_escape(key.data, key.size, shown, sizeof shown));
}

static int check_database(const struct import_databases *databases, struct ctl *ctl,
                          const struct database *database)
{
    char shown[SHOWN_BYTES];
    struct database_state now;
    int exit_code = database_read_state(ctl, span_of(database->name, database->name_size), &now);
    if (exit_code != 0) {
        return exit_code;
    }
    if (now.is_open || is_changed(database, &now)) {
        return ctl_fail(CAIRN_CONDITION_FAILED,
                        "a program has used the SQLite database %s during the import, so it may be "
                        "damaged; stop that program, and repeat the import",
                        ctl_escape(database->name, database->name_size, shown, sizeof shown));
    }
    if (database->is_imported[SQLITE_DATABASE]) {
        int wal = check_log(database, &now, SQLITE_WAL);
        int journal = check_log(database, &now, SQLITE_JOURNAL);
        return wal ? wal : journal;
    }
    if (!database->has_live_log || !database->was_present || databases->is_continued) {
        return 0;
    }
    return ctl_fail(CAIRN_CONDITION_FAILED,
                    "the keys were stored, but the SQLite database %s got a log without the "
                    "database that it belongs to; import that too before you open it",
                    ctl_escape(database->name, database->name_size, shown, sizeof shown));
}

int import_databases_check(const struct import_databases *databases, struct ctl *ctl)
{
    int exit_code = 0;
    uint64_t hash;
    size_t at = 0;
    for (struct database *database; (database = hashtab_next(&databases->by_name, &at, &hash));) {
        int found = check_database(databases, ctl, database);
        exit_code = exit_code ? exit_code : found;
    }
    return exit_code;
}

void import_databases_fini(struct import_databases *databases)
{
    uint64_t hash;
    size_t at = 0;
    for (struct database *database; (database = hashtab_next(&databases->by_name, &at, &hash));) {
        mem_free(database);
    }
    hashtab_fini(&databases->by_name);
}
