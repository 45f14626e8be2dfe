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
 *   VALUE    their values, if several exist or it has such a link, until one has SQLite's header
 *   TABLE    the database's lock table
 *   SESSION  the sessions of SQLite's locks in it, until one is alive
 *
 * The files and the table become conditions of the commit (struct undo_guard). So the undo plans
 * again if a program opens the database afterwards.
 *
 * SQLite's header counts if a file has it now, or had it at the undo's time. A file has changed if
 * its size or modification time has. Nothing leads from an inode to its names, so a hard link that
 * is not undone shows only as a link count above the names in the plan. */
#include "base/hlc.h"
#include "base/internal_key.h"
#include "client/history/sqlite_files.h"
#include "client/undo/undo_private.h"

enum { NEXT, FILES, VALUE, TABLE, SESSION };
/* The state 2 * FILE is the present one of a file, and the next is its old one. */
enum { STATES = 2 * SQLITE_FILES };

struct undo_database {
    struct cairn_result states[STATES];      /* without values */
    struct cairn_result records[SQLITE_SHM]; /* the present ones, without following hard links */
    size_t state;                            /* whose value is being read */
    struct span table, unchecked_locks;
    uint64_t table_version; /* 0: it is absent */
    struct undo_database_facts facts;
};

static bool changes_contents(const struct undo_record *record)
{
    return record && (record->plan->chosen == UNDO_DELETE ||
                      (record->plan->chosen == UNDO_PUT && !record->value.is_old));
}

static const struct undo_record *inode_of(const struct undo_record *record)
{
    return record->role == UNDO_INODE                                      ? record
           : record->current.exists && undo_is_link(&record->current.meta) ? record->current.target
                                                                           : NULL;
}

/* A key that is no file and was never locked is left out, because each one costs a request. */
static bool may_be_database(const struct cairn_meta *meta)
{
    return sqlite_is_database_size(meta->size) &&
           (undo_number(meta) != 0 || (meta->attributes.mask & CAIRN_ATTR_MODE));
}

/* The plan of a transaction can have an inode without any of its names. */
static bool may_change_database(const struct undo *undo, const struct undo_record *record)
{
    const struct undo_record *inode = inode_of(record), *file = inode ? inode : record;
    return (record->role == UNDO_KEY || (record == inode && undo->options.commit.time != 0)) &&
           (changes_contents(record) || changes_contents(inode)) &&
           (sqlite_file_of(record->key) != SQLITE_DATABASE ||
            may_be_database(&file->current.meta) || may_be_database(&file->plan->restored->meta));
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
    struct cairn_request requests[STATES + SQLITE_SHM];
    struct cairn_snapshot snapshots[STATES];
    for (size_t i = 0; i < STATES; i++) {
        requests[i] = undo_get(undo, CAIRN_GET_META, key_of(record, i / 2, keys[i / 2]),
                               i % 2 == 0 ? 0 : undo_start(&undo->options), &snapshots[i]);
        requests[i].attributes.form = 0; /* follows a hard link */
    }
    for (size_t file = 0; file < SQLITE_SHM; file++) {
        requests[STATES + file] = requests[2 * file];
        requests[STATES + file].attributes.form = CAIRN_NAME;
    }
    undo->phase = FILES;
    return undo_ask(undo, requests, STATES + SQLITE_SHM);
}

static uint64_t size_of(const struct cairn_result *result)
{
    return result->status == 0 ? result->meta.size : 0;
}

/* Whether a file that the undo leaves alone does not fit the old state of the others. A log that has
 * gone since is missing too, because a large commit or checkpoint takes several transactions. */
static bool is_misfit(const struct undo *undo, enum sqlite_file file)
{
    const struct cairn_result *now = &undo->scratch.database->states[2 * file], *then = now + 1;
    if (file == SQLITE_SHM || (size_of(now) == 0 && size_of(then) == 0)) {
        return false;
    }
    return size_of(now) != size_of(then) || undo_mtime_us(&now->meta) != undo_mtime_us(&then->meta);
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
    struct span key = internal_key_of_place(place, table);
    key = undo->scratch.database->table = span_of(undo_dup(&undo->plan.arena, key), key.size);
    return key.data ? ask_for_key(undo, CAIRN_GET, key, TABLE) : ERR_NO_MEMORY;
}

/* Whether the undo changes the record's file under a name that is not in the plan. */
static bool changes_other_name(const struct undo *undo, const struct undo_record *record)
{
    const struct undo_record *inode = inode_of(record);
    uint64_t names = 0;
    if (!changes_contents(inode) || inode->plan->chosen != UNDO_PUT || undo_is_detached(inode) ||
        !may_be_database(&inode->current.meta)) {
        return false;
    }
    if (!inode->internal.counter) {
        return true; /* the plan has none of its names */
    }
    for (size_t i = 0; i < undo->plan.count; i++) {
        const struct undo_record *name = undo->plan.records[i];
        names += name->role == UNDO_KEY && inode_of(name) == inode;
    }
    return inode->internal.counter->internal.links > names;
}

/* Returns the record of a file of the same database if the undo covers it. */
static const struct undo_record *
find_member(const struct undo *undo, const struct undo_record *record, enum sqlite_file file)
{
    uint8_t room[LIMIT_KEY_BYTES];
    const struct undo_record *member = undo_find(undo, key_of(record, file, room));
    return member && (member->log.is_selected || changes_contents(inode_of(member))) ? member
                                                                                     : NULL;
}

static void judge_files(const struct undo *undo, const struct undo_record *record)
{
    struct undo_database_facts *facts = &undo->scratch.database->facts;
    if (!facts->has_header && !facts->is_open) {
        return;
    }
    facts->is_partly_undone = changes_other_name(undo, record);
    for (enum sqlite_file file = 0; file < SQLITE_FILES; file++) {
        facts->members[file] = find_member(undo, record, file);
        facts->is_partly_undone |= !facts->members[file] && is_misfit(undo, file);
    }
    undo_judge_database(record, facts);
}

/* Reads the next value that may have a header, or else the lock table. */
static int ask_for_value(struct undo *undo, const struct undo_record *record)
{
    struct undo_database *database = undo->scratch.database;
    for (; database->state < 2 * SQLITE_SHM; database->state++) {
        if (size_of(&database->states[database->state]) >= SQLITE_HEAD_BYTES) {
            uint8_t room[LIMIT_KEY_BYTES];
            struct cairn_snapshot snapshot;
            struct cairn_request get =
                undo_get(undo, CAIRN_GET, key_of(record, database->state / 2, room),
                         database->state % 2 == 0 ? 0 : undo_start(&undo->options), &snapshot);
            get.attributes.form = CAIRN_LARGE; /* follows a hard link */
            undo->phase = VALUE;
            return undo_ask(undo, &get, 1);
        }
    }
    return ask_for_table(undo, database->states);
}

/* A large value whose first chunk cannot be read may have the header. */
static int find_header(struct undo *undo, enum sqlite_file file, bool *has_header)
{
    const struct cairn_result *result = &undo->results[0];
    struct span value = span_of(result->value, result->status == 0 ? result->value_size : 0);
    uint8_t head[SQLITE_HEAD_BYTES];
    if (value.size == 0 || result->meta.attributes.form != CAIRN_LARGE) {
        *has_header = sqlite_has_header(file, value);
        return 0;
    }
    int status = undo->content
                     ? 0
                     : core_content_open(undo->core, span_of(NULL, 0), value, true, &undo->content);
    if (status != 0) {
        return status;
    }
    int64_t size = core_content_read(undo->content, 0, head, sizeof head);
    if (size == ERR_BUSY) {
        core_content_fetch(undo->content, undo_resume, undo);
        return UNDO_WAITS;
    }
    core_content_close(undo->content);
    undo->content = NULL;
    *has_header = size != SQLITE_HEAD_BYTES || sqlite_has_header(file, span_of(head, sizeof head));
    return 0;
}

static int take_value(struct undo *undo, const struct undo_record *record)
{
    struct undo_database *database = undo->scratch.database;
    int status = find_header(undo, database->state / 2, &database->facts.has_header);
    if (status != 0) {
        return status;
    }
    database->state = database->facts.has_header ? STATES : database->state + 1;
    return ask_for_value(undo, record);
}

static bool has_database_size(const struct undo_database *database)
{
    return sqlite_is_database_size(size_of(&database->states[0])) ||
           sqlite_is_database_size(size_of(&database->states[1]));
}

static int take_files(struct undo *undo, const struct undo_record *record)
{
    struct undo_plan *plan = &undo->plan;
    struct undo_database *database = undo->scratch.database =
        undo->scratch.database ? undo->scratch.database
                               : arena_try_alloc(&plan->arena, sizeof *database);
    if (!database) {
        return ERR_NO_MEMORY;
    }
    *database = (struct undo_database){ 0 };
    memcpy(database->states, undo->results, sizeof database->states);
    memcpy(database->records, undo->results + STATES, sizeof database->records);
    bool is_alone = !changes_other_name(undo, record);
    for (enum sqlite_file file = SQLITE_WAL; file < SQLITE_FILES; file++) {
        is_alone &= !find_member(undo, record, file) && !is_misfit(undo, file);
    }
    database->state = is_alone ? STATES : 0;
    return has_database_size(database) ? ask_for_value(undo, record) : 0;
}

static int ask_for_session(struct undo *undo)
{
    char key[INTERNAL_KEY_BYTES];
    struct internal_id id = { INTERNAL_SESSION,
                              sqlite_take_session(&undo->scratch.database->unchecked_locks) };
    return id.number == 0
               ? 0
               : ask_for_key(undo, CAIRN_GET_META, internal_key_format(id, key), SESSION);
}

static int take_table(struct undo *undo)
{
    const struct cairn_result *table = &undo->results[0];
    struct span lines = span_of(table->value, table->status == 0 ? table->value_size : 0);
    struct undo_database *database = undo->scratch.database;
    database->table.size = table->status == ERR_DENIED ? 0 : database->table.size;
    database->table_version = table->status == 0 ? table->meta.version : 0;
    database->unchecked_locks = span_of(undo_dup(&undo->plan.arena, lines), lines.size);
    return database->unchecked_locks.data ? ask_for_session(undo) : ERR_NO_MEMORY;
}

static int take_session(struct undo *undo)
{
    const struct cairn_result *session = &undo->results[0];
    if (session->status != 0 ||
        !sqlite_is_session_alive(&session->meta, hlc_to_us(undo->core->time))) {
        return ask_for_session(undo);
    }
    undo->scratch.database->facts.is_open = true;
    return 0;
}

static int take_answers(struct undo *undo, const struct undo_record *record)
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
                                  : take_session(undo);
}

static void add_check(struct undo *undo, struct undo_guard *guard, struct span key,
                      uint64_t version)
{
    CHECK(guard->count < sizeof guard->checks / sizeof *guard->checks);
    guard->checks[guard->count++] =
        (struct cairn_check){ .key = undo_dup(&undo->plan.arena, key),
                              .key_size = key.size,
                              .condition = version != 0 ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
                              .version = version };
}

static int add_guard(struct undo *undo, const struct undo_record *record)
{
    struct undo_plan *plan = &undo->plan;
    const struct undo_database *database = undo->scratch.database;
    if (!has_database_size(database) || undo->options.on_conflict == CAIRN_CONFLICT_OVERWRITE) {
        return 0;
    }
    struct undo_guard *guard = arena_try_alloc(&plan->arena, sizeof *guard);
    if (!guard) {
        return ERR_NO_MEMORY;
    }
    *guard = (struct undo_guard){ 0 };
    for (enum sqlite_file file = 0; file < SQLITE_SHM; file++) {
        uint8_t room[LIMIT_KEY_BYTES];
        const struct cairn_result *now = &database->records[file];
        if (err_is_answer(now->status)) {
            add_check(undo, guard, key_of(record, file, room),
                      now->status == 0 ? now->meta.version : 0);
        }
    }
    if (database->table.size > 0) {
        add_check(undo, guard, database->table, database->table_version);
    }
    struct undo_record *written =
        undo_edit(changes_contents(record) ? record : record->current.target);
    guard->next = written->commit.guard;
    written->commit.guard = guard;
    return plan->arena.has_refused ? ERR_NO_MEMORY : 0;
}

int undo_check_databases(struct undo *undo)
{
    for (; undo->at < undo->plan.count; undo->at++, undo->phase = NEXT) {
        const struct undo_record *record = undo->plan.records[undo->at];
        int status = undo->phase != NEXT                 ? take_answers(undo, record)
                     : may_change_database(undo, record) ? ask_for_files(undo, record)
                                                         : 0;
        if (status == 0 && undo->phase != NEXT) {
            judge_files(undo, record);
            status = add_guard(undo, record);
        }
        if (status != 0) {
            return status;
        }
    }
    return 0;
}
