/* The step of an undo that keeps SQLite databases sound (sqlite_files.h). The files of a database
 * form a group. It has a conflict if the undo changes one of them, and
 *
 * - another one has changed too, but is not undone,
 * - the database has a hard link that is not undone, beside which its log may be, or
 * - a program has the database open.
 *
 * For each such file in turn, it reads:
 *
 *   FILES    the present and the old metadata of all the database's files
 *   VALUE    the database itself if it has such a link, to see that it is one
 *   TABLE    the database's lock table
 *   SESSION  the sessions of SQLite's locks in it, until one is alive
 *
 * It does not notice a program that opens the database afterwards. */
#include "base/hlc.h"
#include "base/internal_key.h"
#include "client/history/sqlite_files.h"
#include "client/history/undo_private.h"

enum { NEXT, FILES, VALUE, TABLE, SESSION };

static bool changes_contents(const struct undo_record *record)
{
    return record && (record->chosen == UNDO_DELETE ||
                      (record->chosen == UNDO_PUT && !record->is_same_value));
}

static const struct undo_record *inode_of(const struct undo_record *record)
{
    return record->has_current && undo_is_link(&record->current) ? record->current_target : NULL;
}

/* SQLite locks every database that it opens, which gives the file a number. */
static bool was_opened(const struct cairn_meta *meta)
{
    return sqlite_is_database_size(meta->size) && undo_number(meta) != 0;
}

static bool may_change_database(const struct undo_record *record)
{
    const struct undo_record *inode = inode_of(record), *file = inode ? inode : record;
    return record->role == UNDO_KEY && (changes_contents(record) || changes_contents(inode)) &&
           (sqlite_file_of(record->key) != SQLITE_DATABASE || was_opened(&file->current) ||
            was_opened(&file->old));
}

/* Returns the key of a file of the record's database, or the record's own if that is too long. */
static struct span key_of(const struct undo_record *record, enum sqlite_file file,
                          uint8_t room[LIMIT_KEY_BYTES])
{
    struct span suffix = sqlite_suffix(file);
    size_t size = record->key.size - sqlite_suffix(sqlite_file_of(record->key)).size;
    if (size + suffix.size > LIMIT_KEY_BYTES) {
        return record->key;
    }
    memcpy(room, record->key.data, size);
    memcpy(room + size, suffix.data, suffix.size);
    return span_of(room, size + suffix.size);
}

static int ask_for_files(struct undo *undo, const struct undo_record *record)
{
    uint8_t keys[SQLITE_FILES][LIMIT_KEY_BYTES];
    struct cairn_request requests[2 * SQLITE_FILES];
    struct cairn_snapshot snapshots[2 * SQLITE_FILES];
    for (size_t i = 0; i < 2 * SQLITE_FILES; i++) {
        requests[i] = undo_get(undo, CAIRN_GET_META, key_of(record, i / 2, keys[i / 2]),
                               i % 2 == 0 ? 0 : undo_start(undo), &snapshots[i]);
        requests[i].attributes.form = 0; /* follows a hard link */
    }
    undo->phase = FILES;
    return undo_ask(undo, requests, 2 * SQLITE_FILES);
}

static uint64_t size_of(const struct cairn_result *result)
{
    return result->status == 0 ? result->meta.size : 0;
}

/* Whether a file that the undo leaves alone does not fit the old state of the others. A log that has
 * gone since one transaction does: that transaction is then the end of a commit or a checkpoint. */
static bool is_misfit(const struct undo *undo, enum sqlite_file file)
{
    const struct cairn_result *now = &undo->results[2 * file], *then = now + 1;
    if (file == SQLITE_SHM ||
        (size_of(now) == 0 && (size_of(then) == 0 || undo->options.commit.time != 0))) {
        return false;
    }
    return size_of(now) != size_of(then) || undo_mtime_us(&now->meta) != undo_mtime_us(&then->meta);
}

static void add_conflict(struct undo_record *record, enum cairn_conflict_cause cause)
{
    if (!record->has_conflict) {
        record->has_conflict = true;
        record->cause = cause;
        record->other = (struct undo_change){ .user = "", .claim = "" };
    }
}

static int ask_for_key(struct undo *undo, enum cairn_verb verb, struct span key, int phase)
{
    struct cairn_request get = {
        .verb = verb, .key = key.data, .key_size = key.size, .timeout_ms = undo->options.timeout_ms
    };
    undo->phase = phase;
    return undo_ask(undo, &get, 1);
}

static int ask_for_table(struct undo *undo, const struct cairn_result *database)
{
    uint32_t number = database->status == 0 ? undo_number(&database->meta) : 0;
    if (number == 0) {
        return 0;
    }
    char list[INTERNAL_KEY_BYTES], table[INTERNAL_KEY_BYTES];
    struct span place =
        internal_key_format((struct internal_id){ INTERNAL_XATTR_LIST, number }, list);
    core_note_lock_place(undo->core, place, undo->core->now_us);
    return ask_for_key(undo, CAIRN_GET, internal_key_of_place(place, table), TABLE);
}

/* Whether the undo changes the record's file under a name that is not in the plan. */
static bool changes_other_name(const struct undo *undo, const struct undo_record *record)
{
    const struct undo_record *inode = inode_of(record);
    uint64_t names = 0;
    if (undo->options.to == 0 || !changes_contents(inode) || inode->chosen != UNDO_PUT ||
        inode->is_detached || !was_opened(&inode->current)) {
        return false;
    }
    for (size_t i = 0; i < undo->plan.count; i++) {
        const struct undo_record *name = undo->plan.records[i];
        names += name->role == UNDO_KEY && inode_of(name) == inode;
    }
    return inode->counter->links > names;
}

/* The first bytes of a large file are not at hand, so it counts as a database. */
static int take_value(struct undo *undo, struct undo_record *record)
{
    const struct cairn_result *file = &undo->results[0];
    if (file->status == 0 && (file->meta.attributes.form == CAIRN_LARGE ||
                              sqlite_is_database(span_of(file->value, file->value_size)))) {
        add_conflict(record, CAIRN_CAUSE_DATABASE_LOG);
    }
    return ask_for_table(undo, file);
}

static int take_files(struct undo *undo, struct undo_record *record)
{
    const struct cairn_result *database = &undo->results[0];
    if (!sqlite_is_database_size(size_of(database)) &&
        !sqlite_is_database_size(size_of(database + 1))) {
        return 0;
    }
    for (enum sqlite_file file = 0; file < SQLITE_FILES; file++) {
        uint8_t room[LIMIT_KEY_BYTES];
        struct undo_record *member = undo_find(undo, key_of(record, file, room));
        if (member && (member->is_selected || changes_contents(inode_of(member)))) {
            undo_join(member, record);
        } else if (is_misfit(undo, file)) {
            add_conflict(record, CAIRN_CAUSE_DATABASE_LOG);
        }
    }
    if (!changes_other_name(undo, record)) {
        return ask_for_table(undo, database);
    }
    struct cairn_snapshot snapshot;
    struct cairn_request get = undo_get(undo, CAIRN_GET, record->key, 0, &snapshot);
    get.attributes.form = CAIRN_LARGE; /* follows a hard link */
    undo->phase = VALUE;
    return undo_ask(undo, &get, 1);
}

static int ask_for_session(struct undo *undo)
{
    char key[INTERNAL_KEY_BYTES];
    struct internal_id id = { INTERNAL_SESSION, sqlite_take_session(&undo->plan.unchecked_locks) };
    return id.number == 0
               ? 0
               : ask_for_key(undo, CAIRN_GET_META, internal_key_format(id, key), SESSION);
}

static int take_table(struct undo *undo)
{
    const struct cairn_result *table = &undo->results[0];
    struct span lines = span_of(table->value, table->status == 0 ? table->value_size : 0);
    undo->plan.unchecked_locks = span_of(undo_dup(&undo->plan.arena, lines), lines.size);
    return undo->plan.unchecked_locks.data ? ask_for_session(undo) : ERR_NO_MEMORY;
}

static int take_session(struct undo *undo, struct undo_record *record)
{
    const struct cairn_result *session = &undo->results[0];
    if (session->status != 0 ||
        !sqlite_is_session_alive(&session->meta, hlc_to_us(undo->core->time))) {
        return ask_for_session(undo);
    }
    add_conflict(record, CAIRN_CAUSE_DATABASE_OPEN);
    return 0;
}

static int take_answers(struct undo *undo, struct undo_record *record)
{
    for (size_t i = 0; i < undo->result_count; i++) {
        int status = undo->results[i].status;
        if (!err_is_answer(status) && status != ERR_NO_HISTORY && status != ERR_DENIED &&
            status != ERR_PURGED) {
            return status;
        }
    }
    return undo->phase == FILES   ? take_files(undo, record)
           : undo->phase == VALUE ? take_value(undo, record)
           : undo->phase == TABLE ? take_table(undo)
                                  : take_session(undo, record);
}

int undo_check_databases(struct undo *undo)
{
    for (; undo->at < undo->plan.count; undo->at++, undo->phase = NEXT) {
        struct undo_record *record = undo->plan.records[undo->at];
        int status = undo->phase != NEXT           ? take_answers(undo, record)
                     : may_change_database(record) ? ask_for_files(undo, record)
                                                   : 0;
        if (status != 0) {
            return status;
        }
    }
    return 0;
}
