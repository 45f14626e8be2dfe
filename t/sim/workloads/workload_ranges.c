/* The workload for range conditions. A session scans a "table" in a read snapshot, and then commits
 * with no other condition than that the table's range is unchanged.
 *
 * A table has a few "rows", which only such transactions write. A transaction either writes a row
 * with the next higher number, perhaps deleting another row, or only deletes a row that does not
 * have the highest number. So the highest number and the count of rows identify a "state" that
 * never returns, and states are ordered. Two transactions from one state usually write different
 * keys, which is write skew unless one of them fails.
 *
 * Plain puts also insert "intruders" into the range, each under a key that is used once. A lasting
 * intruder is deleted only by a transaction that has read it. A passing one is deleted by its
 * writer, or expires.
 *
 *   G1  Of the writing transactions that have read one state, at most one commits.
 *   G2  No transaction commits if its state was known to be outdated when it was sent.
 *   G3  No transaction commits if an intruder that it read was known to be gone when it was sent.
 *   G4  A writing transaction that commits has read every lasting intruder that any snapshot shows
 *       with its state. That needs the range to stay locked until the commit.
 *   G5  A key that was inserted and deleted again is no change: at the end, a transaction commits
 *       although that happened after its snapshot. */
#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "client/txn/range.h"
#include "sim/workloads/workload_module.h"

enum {
    TABLES_MAX = 6,
    ROWS = 6,
    NAME_BYTES = 40,
    RANGES_MAX = 2,
    SWEPT_MAX = 8,      /* intruders that one transaction deletes */
    INTRUDERS_MAX = 24, /* no more are inserted into a table that showed this many */
    /* G5: each passing intruder may expire once, and puts of unknown outcome may arrive late. */
    FINAL_FAILURES_MAX = 2 * INTRUDERS_MAX,
};

struct intruder {
    uint32_t table;
    bool is_lasting, is_gone, is_seen;
    uint64_t first_state, last_state; /* of the snapshots that showed it */
};

struct commit {
    uint32_t table;
    uint64_t state;
    struct buf intruders; /* the ids that it read, as uint32_t */
};

struct table {
    uint64_t least_state; /* all lower states are known to be outdated */
    size_t intruder_count;
};

struct ranges_part {
    uint32_t table_count, intruder_percent;
    struct table tables[TABLES_MAX];
    struct buf intruders; /* struct intruder, by id */
    struct buf commits;   /* struct commit, of writing transactions */
    bool is_final_done;
    uint32_t final_failures;
};

struct ranges_session {
    uint32_t table, intruder;
    /* What the scan has shown. */
    struct cairn_range *ranges[RANGES_MAX];
    size_t range_count;
    uint64_t rows[ROWS], highest, state; /* a row's number; 0 if it is absent */
    struct buf intruders;                /* uint32_t */
    /* The transaction under way. */
    bool writes;
    const char *must_fail; /* why; NULL if it may commit */
};

static struct intruder *intruder_at(const struct ranges_part *part, uint32_t id)
{
    CHECK(id < part->intruders.size / sizeof(struct intruder));
    return (struct intruder *)part->intruders.data + id;
}

static size_t id_count(const struct buf *ids)
{
    return ids->size / sizeof(uint32_t);
}

static uint32_t id_at(const struct buf *ids, size_t index)
{
    return get_u32(ids->data + index * sizeof(uint32_t));
}

/* --- Keys. Row 0 is the first key of its table's range, and the end of the previous table's. */

static struct span name_row(char name[NAME_BYTES], uint32_t table, uint32_t row)
{
    int size = row == 0 ? snprintf(name, NAME_BYTES, "range/%u", table)
                        : snprintf(name, NAME_BYTES, "range/%u/%u", table, row);
    return span_of(name, (size_t)size);
}

static struct span name_intruder(char name[NAME_BYTES], uint32_t table, uint32_t id)
{
    return span_of(name,
                   (size_t)snprintf(name, NAME_BYTES, "range/%u/%u+%u", table, id % ROWS, id));
}

static struct cairn_request make_delete(struct span key)
{
    return (struct cairn_request){ .verb = CAIRN_DELETE, .key = key.data, .key_size = key.size };
}

/* The value's number is a row's number or an intruder's id. Its content is the row, or ROWS. */
static struct cairn_request make_put(const struct session *session, struct span key, uint8_t row,
                                     uint64_t number, struct buf *bytes)
{
    struct value value = { session->writer, number, span_of(&row, 1) };
    value_make(bytes, key, &value, 0);
    return (struct cairn_request){ .verb = CAIRN_PUT,
                                   .key = key.data,
                                   .key_size = key.size,
                                   .value = bytes->data,
                                   .value_size = bytes->size };
}

/* --- Committing */

static void forget_ranges(struct ranges_session *own)
{
    while (own->range_count > 0) {
        cairn_range_free(own->ranges[--own->range_count]);
    }
}

static void note_commit(struct session *session)
{
    struct ranges_part *part = session->part->own;
    const struct ranges_session *own = session->own;
    struct table *table = &part->tables[own->table];
    const struct commit *commits = (const struct commit *)part->commits.data;
    for (size_t i = 0; i < part->commits.size / sizeof *commits; i++) {
        if (commits[i].table == own->table && commits[i].state == own->state) {
            part_fail(session->part,
                      "table %u: write skew: two transactions committed from state %lu", own->table,
                      own->state); /* G1 */
        }
    }
    struct commit commit = { own->table, own->state, { 0 } };
    buf_append_span(&commit.intruders, buf_span(&own->intruders));
    buf_append(&part->commits, &commit, sizeof commit);
    table->least_state = own->state >= table->least_state ? own->state + 1 : table->least_state;
}

static void hear_outcome(struct session *session, const struct cairn_outcome *outcome)
{
    struct ranges_part *part = session->part->own;
    const struct ranges_session *own = session->own;
    LOG_DEBUG(session->part->workload->logger,
              "client=%u range table=%u state=%lu writes=%d: %s after %lu ms", session->writer,
              own->table, own->state, own->writes,
              outcome->status ? err_info(outcome->status)->name : "ok",
              (caller_now_us(session->caller) - session->asked_us) / 1000);
    if (outcome->status == 0 && own->must_fail) {
        part_fail(session->part, "table %u: a transaction from state %lu committed although %s",
                  own->table, own->state, own->must_fail);
    }
    if (outcome->status == 0 && own->writes) {
        note_commit(session);
    }
    if (session->part->workload->is_final) {
        part->final_failures += outcome->status == CAIRN_CONDITION_FAILED;
        part->is_final_done = outcome->status == 0;
    }
}

static const char *find_reason_to_fail(const struct session *session)
{
    const struct ranges_part *part = session->part->own;
    const struct ranges_session *own = session->own;
    for (size_t i = 0; i < id_count(&own->intruders); i++) {
        if (intruder_at(part, id_at(&own->intruders, i))->is_gone) {
            return "a key that it read was deleted before"; /* G3 */
        }
    }
    return own->state < part->tables[own->table].least_state ? "that state was outdated" /* G2 */
                                                             : NULL;
}

/* Draws the changes of rows. Returns how many of the two `writes` it has filled in. */
static size_t draw_rows(struct session *session, struct cairn_request *writes,
                        char names[][NAME_BYTES], struct buf *bytes)
{
    const struct ranges_session *own = session->own;
    struct random *random = &session->part->random;
    uint32_t put = (uint32_t)random_below(random, ROWS);
    uint32_t deleted = (put + 1 + (uint32_t)random_below(random, ROWS - 1)) % ROWS;
    size_t count = 0;
    if (own->rows[deleted] != 0 && random_percent(random, 70)) {
        writes[count++] = make_delete(name_row(names[0], own->table, deleted));
    }
    if (count == 0 || own->rows[deleted] == own->highest || random_percent(random, 50)) {
        writes[count++] = make_put(session, name_row(names[1], own->table, put), (uint8_t)put,
                                   own->highest + 1, bytes);
    }
    return count;
}

static void ask_commit(struct session *session)
{
    struct ranges_session *own = session->own;
    struct cairn_request writes[2 + SWEPT_MAX];
    char names[2 + SWEPT_MAX][NAME_BYTES];
    struct buf bytes = { 0 };
    own->writes = random_percent(&session->part->random, 70);
    own->must_fail = find_reason_to_fail(session);
    size_t count = own->writes ? draw_rows(session, writes, names, &bytes) : 0;
    for (size_t i = 0; own->writes && i < id_count(&own->intruders) && i < SWEPT_MAX; i++) {
        writes[count++] =
            make_delete(name_intruder(names[2 + i], own->table, id_at(&own->intruders, i)));
    }
    struct cairn_transaction transaction = { .writes = writes, .write_count = count };
    session_transact_ranges(session, &transaction, (const struct cairn_range *const *)own->ranges,
                            own->range_count, hear_outcome);
    forget_ranges(own);
    buf_fini(&bytes);
}

/* --- Intruders. A session that has scanned the table commits afterwards. */

static void commit_if_scanned(struct session *session)
{
    const struct ranges_session *own = session->own;
    if (own->range_count > 0) {
        ask_commit(session);
    }
}

static void hear_deleted(struct session *session, const struct cairn_result *result, size_t count)
{
    const struct ranges_session *own = session->own;
    intruder_at(session->part->own, own->intruder)->is_gone = result->status == 0;
    commit_if_scanned(session);
}

static void hear_inserted(struct session *session, const struct cairn_result *result, size_t count)
{
    const struct ranges_session *own = session->own;
    char name[NAME_BYTES];
    if (result->status == 0) {
        struct cairn_request request = make_delete(name_intruder(name, own->table, own->intruder));
        session_call(session, &request, 1, hear_deleted);
    } else {
        commit_if_scanned(session);
    }
}

static void hear_left(struct session *session, const struct cairn_result *result, size_t count)
{
    commit_if_scanned(session);
}

enum intruder_kind { INTRUDER_LASTING, INTRUDER_DELETED, INTRUDER_EXPIRING, INTRUDER_KINDS };

static void ask_insert(struct session *session, enum intruder_kind kind)
{
    struct ranges_part *part = session->part->own;
    struct ranges_session *own = session->own;
    struct intruder intruder = { .table = own->table, .is_lasting = kind == INTRUDER_LASTING };
    char name[NAME_BYTES];
    struct buf bytes = { 0 };
    own->intruder = (uint32_t)(part->intruders.size / sizeof intruder);
    buf_append(&part->intruders, &intruder, sizeof intruder);
    struct cairn_request request = make_put(session, name_intruder(name, own->table, own->intruder),
                                            ROWS, own->intruder, &bytes);
    if (kind == INTRUDER_EXPIRING) {
        request.attributes.mask = CAIRN_ATTR_TTL;
        request.attributes.expires_at_us = random_between(&session->part->random, 1000, 300000);
    }
    session_call(session, &request, 1, kind == INTRUDER_DELETED ? hear_inserted : hear_left);
    buf_fini(&bytes);
}

/* --- Scanning */

static void on_entry(struct session *session, const struct cairn_entry *entry)
{
    struct ranges_session *own = session->own;
    struct span key = span_of(entry->key, entry->key_size);
    struct value value;
    if (!value_read(key, span_of(entry->value, entry->value_size), &value)) {
        part_fail(session->part, "%.*s: holds bytes that nobody wrote", (int)key.size,
                  (const char *)key.data);
        return;
    }
    if (value.content.data[0] < ROWS) {
        own->rows[value.content.data[0]] = value.number;
        own->highest = value.number > own->highest ? value.number : own->highest;
    } else {
        put_u32(buf_extend(&own->intruders, sizeof(uint32_t)), (uint32_t)value.number);
    }
    struct cairn_range *first = own->ranges[0];
    int status = range_add(own->ranges[!range_contains(first->from, first->to, key)],
                           core_topology(session->caller->core), entry);
    CHECK(status == 0);
}

static void note_snapshot(struct session *session)
{
    struct ranges_part *part = session->part->own;
    struct ranges_session *own = session->own;
    struct table *table = &part->tables[own->table];
    own->state = own->highest * 10; /* the last digit counts the absent rows */
    for (int row = 0; row < ROWS; row++) {
        own->state += own->rows[row] == 0;
    }
    table->least_state = own->state > table->least_state ? own->state : table->least_state;
    table->intruder_count = id_count(&own->intruders);
    for (size_t i = 0; i < id_count(&own->intruders); i++) {
        struct intruder *intruder = intruder_at(part, id_at(&own->intruders, i));
        if (!intruder->is_seen || own->state < intruder->first_state) {
            intruder->first_state = own->state;
        }
        intruder->last_state =
            own->state > intruder->last_state ? own->state : intruder->last_state;
        intruder->is_seen = true;
    }
}

static void on_scanned(struct session *session, int status)
{
    session_close_snapshot(session);
    if (status != 0) {
        forget_ranges(session->own);
        return;
    }
    note_snapshot(session);
    if (session->part->workload->is_final || random_percent(&session->part->random, 10)) {
        ask_insert(session, INTRUDER_DELETED); /* G5 */
    } else {
        ask_commit(session);
    }
}

static void add_range(struct session *session, struct span from, struct span to)
{
    struct ranges_session *own = session->own;
    own->ranges[own->range_count] = range_new(NULL, core_topology(session->caller->core), from, to);
    CHECK(own->ranges[own->range_count] != NULL);
    own->range_count++;
}

static void hear_snapshot(struct session *session, int status)
{
    struct ranges_session *own = session->own;
    char names[3][NAME_BYTES];
    struct span from = name_row(names[0], own->table, 0),
                to = name_row(names[1], own->table + 1, 0);
    if (status != 0) {
        return;
    }
    memset(own->rows, 0, sizeof own->rows);
    own->highest = 0;
    buf_clear(&own->intruders);
    if (random_percent(&session->part->random, 30)) {
        struct span middle = name_row(names[2], own->table, ROWS / 2);
        add_range(session, from, middle);
        add_range(session, middle, to);
    } else {
        add_range(session, from, to);
    }
    struct cairn_scan_options options = { .from = from.data,
                                          .from_size = from.size,
                                          .to = to.data,
                                          .to_size = to.size,
                                          .consistency = CAIRN_SNAPSHOT,
                                          .snapshot = &session->snapshot };
    session_scan(session, &options, on_entry, on_scanned);
}

/* --- The module */

static void ranges_ask(struct session *session)
{
    const struct ranges_part *part = session->part->own;
    struct ranges_session *own = session->own;
    struct random *random = &session->part->random;
    own->table = (uint32_t)random_below(random, part->table_count);
    if (part->tables[own->table].intruder_count < INTRUDERS_MAX &&
        random_percent(random, part->intruder_percent)) {
        ask_insert(session, (enum intruder_kind)random_below(random, INTRUDER_KINDS));
    } else {
        session_open_snapshot(session, hear_snapshot);
    }
}

static bool ranges_ask_final(struct session *session)
{
    const struct ranges_part *part = session->part->own;
    if (session->number != 0 || part->is_final_done) {
        return false;
    }
    if (part->final_failures > FINAL_FAILURES_MAX) {
        part_fail(session->part,
                  "the condition keeps failing on a range that is unchanged"); /* G5 */
        return false;
    }
    session_open_snapshot(session, hear_snapshot);
    return true;
}

static bool has_id(const struct buf *ids, uint32_t id)
{
    for (size_t i = 0; i < id_count(ids); i++) {
        if (id_at(ids, i) == id) {
            return true;
        }
    }
    return false;
}

/* G4 */
static void ranges_judge(struct part *part)
{
    const struct ranges_part *own = part->own;
    const struct commit *commits = (const struct commit *)own->commits.data;
    size_t commit_count = own->commits.size / sizeof *commits;
    LOG_INFO(part->workload->logger, "ranges: %zu writing transactions committed", commit_count);
    for (uint32_t id = 0; id < own->intruders.size / sizeof(struct intruder); id++) {
        const struct intruder *intruder = intruder_at(own, id);
        for (size_t i = 0; intruder->is_lasting && intruder->is_seen && i < commit_count; i++) {
            const struct commit *commit = &commits[i];
            if (commit->table == intruder->table && commit->state >= intruder->first_state &&
                commit->state <= intruder->last_state && !has_id(&commit->intruders, id)) {
                part_fail(part, "table %u: phantom: the transaction from state %lu missed key %u",
                          commit->table, commit->state, id);
                return;
            }
        }
    }
}

static void ranges_begin(struct part *part)
{
    struct ranges_part *own = part->own;
    own->table_count = (uint32_t)random_between(&part->random, 1, TABLES_MAX);
    own->intruder_percent = (uint32_t)random_below(&part->random, 50);
    part->cost = 3000; /* a snapshot, a scan, and two entries in every partition */
}

static void ranges_fini(struct part *part)
{
    struct ranges_part *own = part->own;
    struct commit *commits = (struct commit *)own->commits.data;
    for (size_t i = 0; i < own->commits.size / sizeof *commits; i++) {
        buf_fini(&commits[i].intruders);
    }
    buf_fini(&own->commits);
    buf_fini(&own->intruders);
    for (uint32_t i = 0; i < part->workload->config.sessions; i++) {
        const struct session *session = &part->workload->sessions[i];
        if (session->part == part) {
            forget_ranges(session->own);
            buf_fini(&((struct ranges_session *)session->own)->intruders);
        }
    }
}

const struct workload_module workload_ranges = { .name = "ranges",
                                                 .part_bytes = sizeof(struct ranges_part),
                                                 .session_bytes = sizeof(struct ranges_session),
                                                 .pace = 16,
                                                 .begin = ranges_begin,
                                                 .ask = ranges_ask,
                                                 .ask_final = ranges_ask_final,
                                                 .judge = ranges_judge,
                                                 .fini = ranges_fini };
