/* The writes of the history workload, and the checks that tie the ledger to their answers.
 *
 *   H1  The ledger has every acknowledged write, with its bytes. All changes of a transaction have
 *       the commit id that its client was told.
 *   H2  A named snapshot contains every write that was acknowledged before its creation began, and
 *       none that began after it. If it contains a write, it contains all that were acknowledged
 *       before that one began. The point "now" meets the first of these conditions. */
#include "sim/workloads/workload_history.h"

#include <sys/stat.h>

#include "base/check.h"
#include "base/hash.h"

enum {
    WRITE_KEYS_MAX = 5,
    VALUE_BYTES_MAX = 2500,
    TTL_MAX_US = 3 * 1000 * 1000,
};

struct write {
    struct past_call call;
    const char *claim;
    bool is_transaction, is_rename;
    uint32_t count;
    struct write_item {
        struct ledger_key *key;
        enum cairn_verb verb;
        uint32_t value_sum;
    } items[WRITE_KEYS_MAX];
    uint64_t version;           /* of a single put or setattr */
    bool existed;               /* of a single delete */
    struct cairn_commit commit; /* as told, or from the ledger; time 0: unknown, or no change */
};

/* --- Asking */

static uint32_t draw_file(struct past *past, uint32_t first, uint32_t end)
{
    uint32_t directory = (uint32_t)past_draw(past, PAST_DIRECTORIES);
    return directory * PAST_FILES + first + (uint32_t)past_draw(past, end - first);
}

/* Hard links are left out of transactions: a transaction must not write one inode twice. */
static struct ledger_key *draw_other_key(struct past *past, const struct write *write)
{
    for (;;) {
        struct ledger_key *key = past->keys[draw_file(past, PAST_FILE_PLAIN, PAST_FILES)];
        bool is_new = true;
        for (uint32_t i = 0; i < write->count; i++) {
            is_new = is_new && write->items[i].key != key;
        }
        if (is_new) {
            return key;
        }
    }
}

/* A new value, the present one with more bytes, the present one again, or an empty one. */
static void draw_value(struct past *past, const struct ledger_key *key, struct buf *out)
{
    const struct ledger_change *present = ledger_file_at(past->ledger, key, UINT64_MAX);
    uint64_t kind = past_draw(past, 100);
    if (present && kind < 45 && present->value.size < VALUE_BYTES_MAX) {
        buf_append_span(out, present->value);
    }
    if (kind >= 5 && kind < 95) {
        uint64_t most = past_draw(past, 4) == 0 ? VALUE_BYTES_MAX / 2 : 100;
        value_make(out, key->name, &(struct value){ .number = ++past->values },
                   past_draw(past, most));
    }
}

static struct cairn_request add_item(struct write *write, struct ledger_key *key,
                                     enum cairn_verb verb, struct span value)
{
    CHECK(write->count < WRITE_KEYS_MAX);
    write->items[write->count++] =
        (struct write_item){ key, verb, hash_crc32c(0, value.data, value.size) };
    return (struct cairn_request){ .verb = verb,
                                   .key = key->name.data,
                                   .key_size = key->name.size,
                                   .value = value.data,
                                   .value_size = value.size,
                                   .claim = write->claim };
}

static struct cairn_request draw_request(struct past *past, struct write *write,
                                         struct ledger_key *key, struct buf *value)
{
    uint64_t kind = past_draw(past, 100);
    bool exists = ledger_record_at(key, UINT64_MAX) != NULL;
    enum cairn_verb verb = kind < 18             ? CAIRN_DELETE
                           : kind < 30 && exists ? CAIRN_SETATTR
                                                 : CAIRN_PUT;
    if (verb == CAIRN_PUT) {
        draw_value(past, key, value);
    }
    struct cairn_request request = add_item(write, key, verb, buf_span(value));
    if (verb == CAIRN_SETATTR || (verb == CAIRN_PUT && kind >= 80)) {
        request.attributes.mask = CAIRN_ATTR_MODE;
        request.attributes.mode = S_IRUSR | S_IWUSR | (uint32_t)past_draw(past, 8);
    }
    return request;
}

static void hear_single(struct session *session, const struct cairn_result *result, size_t count)
{
    struct write *write = past_end(session, result->status);
    write->version = result->meta.version;
    write->existed = result->existed;
}

static void ask_single(struct session *session, struct write *write)
{
    struct past *past = past_of(session);
    uint32_t number = draw_file(past, 0, PAST_FILES);
    struct buf value = { 0 };
    struct cairn_request request = draw_request(past, write, past->keys[number], &value);
    if (past->has_ttls && request.verb == CAIRN_PUT && number % PAST_FILES == PAST_FILE_TTL) {
        request.attributes.mask |= CAIRN_ATTR_EXPIRES | CAIRN_ATTR_TTL;
        request.attributes.expires_at_us = 10000 + past_draw(past, TTL_MAX_US);
    }
    session_call(session, &request, 1, hear_single);
    buf_fini(&value);
}

static void hear_outcome(struct session *session, const struct cairn_outcome *outcome)
{
    struct write *write = past_end(session, outcome->status);
    write->commit = outcome->commit;
}

static void ask_transaction(struct session *session, struct write *write)
{
    struct past *past = past_of(session);
    struct cairn_request requests[WRITE_KEYS_MAX];
    struct buf values[WRITE_KEYS_MAX] = { 0 };
    size_t count = 1 + past_draw(past, WRITE_KEYS_MAX);
    write->is_transaction = true;
    for (size_t i = 0; i < count; i++) {
        requests[i] = draw_request(past, write, draw_other_key(past, write), &values[i]);
        requests[i].claim = NULL;
    }
    struct cairn_transaction transaction = { .writes = requests,
                                             .write_count = count,
                                             .claim = write->claim };
    session_transact(session, &transaction, hear_outcome);
    for (size_t i = 0; i < count; i++) {
        buf_fini(&values[i]);
    }
}

/* As the mount does it. A large value passes its chunks to the new key. */
static void ask_rename(struct session *session, struct write *write)
{
    struct past *past = past_of(session);
    const struct ledger_change *file = ledger_record_at(draw_other_key(past, write), UINT64_MAX);
    if (!file) {
        ask_single(session, write);
        return;
    }
    struct cairn_request requests[2];
    write->is_transaction = write->is_rename = true;
    requests[1] = add_item(write, file->key, CAIRN_DELETE, span_of(NULL, 0));
    requests[0] = add_item(write, draw_other_key(past, write), CAIRN_PUT, file->value);
    requests[0].attributes.mask = file->attributes.mask & CAIRN_ATTR_MODE;
    requests[0].attributes.mode = file->attributes.mode;
    requests[0].id = file->attributes.id ? file->attributes.id : ++past->values;
    requests[1].condition = CAIRN_IF_VERSION;
    requests[1].version = file->version;
    for (int i = 0; i < 2 && file->attributes.form != FORM_INLINE; i++) {
        requests[i].value = file->stored.data;
        requests[i].value_size = file->stored.size;
        requests[i].attributes.form = CAIRN_LARGE;
    }
    struct cairn_move move = { .id = requests[0].id,
                               .from = requests[1].key,
                               .from_size = requests[1].key_size,
                               .to = requests[0].key,
                               .to_size = requests[0].key_size };
    struct cairn_transaction transaction = {
        .writes = requests, .write_count = 2, .moves = &move, .move_count = 1, .claim = write->claim
    };
    session_transact(session, &transaction, hear_outcome);
}

static void on_linked(void *arg, struct cairn_result *result)
{
    struct session *session = arg;
    if (session->caller->core) {
        past_end(session, result->status);
        session_end(session, "a link", result->status);
    }
}

static void ask_link(struct session *session, struct write *write)
{
    struct past *past = past_of(session);
    struct span from = past->keys[draw_file(past, PAST_FILE_LINK, PAST_FILE_TTL)]->name, to;
    do {
        to = past->keys[draw_file(past, PAST_FILE_LINK, PAST_FILE_TTL)]->name;
    } while (span_equal(from, to));
    struct cairn_linking linking = { .key = from.data,
                                     .key_size = from.size,
                                     .name = to.data,
                                     .name_size = to.size,
                                     .claim = write->claim };
    uint64_t now_us = session_begin(session);
    int status = core_link(session->caller->core, &linking, NULL, on_linked, session, now_us);
    CHECK(status == 0);
    session_submitted(session);
}

void past_ask_write(struct session *session)
{
    struct past *past = past_of(session);
    struct write *write = past_begin(session, &past->writes, sizeof *write);
    uint64_t kind = past_draw(past, 100);
    write->claim = past_authors[session->writer % PAST_AUTHORS];
    if (kind < 25) {
        ask_transaction(session, write);
    } else if (kind < 35) {
        ask_rename(session, write);
    } else if (kind < 45 && past->has_links && !past->part->workload->is_watched) {
        ask_link(session, write);
    } else {
        ask_single(session, write);
    }
}

/* --- Judging */

/* Returns the change that an acknowledged write made to one of its keys. Returns NULL if there is
 * none, or if two deletes overlap so that it is not clear which is whose. */
static struct ledger_change *find_change(const struct write *write, const struct write_item *item)
{
    const struct pointers *changes = &item->key->changes;
    struct ledger_change *found = NULL;
    for (size_t i = 0; i < changes->count; i++) {
        struct ledger_change *change = changes->items[i];
        bool is_during = change->decided_us >= write->call.begin_us &&
                         change->decided_us <= write->call.end_us &&
                         change->is_single != write->is_transaction;
        bool is_match =
            write->is_transaction ? change->commit.time == write->commit.time &&
                                        change->commit.partition == write->commit.partition
            : item->verb == CAIRN_DELETE ? write->existed && change->kind == CHANGE_DELETE
                                         : change->version == write->version;
        if (is_during && is_match && found) {
            return NULL;
        }
        found = is_during && is_match ? change : found;
    }
    return found;
}

/* H1 */
static void judge_item(struct past *past, struct write *write, uint32_t at)
{
    const struct write_item *item = &write->items[at];
    if (item->key->was_link) {
        return; /* the write may have gone to the inode */
    }
    struct ledger_change *change = find_change(write, item);
    bool deletes_nothing =
        item->verb == CAIRN_DELETE &&
        !(write->is_transaction && ledger_record_at(item->key, write->commit.time));
    if (!change && !deletes_nothing) {
        past_fail(past, &write->call,
                  "the acknowledged write of %s, commit %016lx-%u, is not in the log",
                  ledger_name(item->key->name), write->commit.time, write->commit.partition);
    }
    if (!change) {
        return;
    }
    if ((item->verb == CAIRN_DELETE) != (change->version == 0) ||
        (item->verb == CAIRN_PUT && change->value_sum != item->value_sum)) {
        past_fail(past, &write->call, "the write of %s had another effect than it asked for",
                  ledger_name(item->key->name));
    }
    write->commit = change->commit;
    memcpy(change->claim, write->claim, strlen(write->claim) + 1);
    change->is_matched = true;
    change->other = write->is_rename ? write->items[1 - at].key : NULL;
    past->checked[CHECKED_WRITES]++;
}

void past_judge_writes(struct past *past)
{
    for (size_t i = 0; i < past->writes.count; i++) {
        struct write *write = past->writes.items[i];
        for (uint32_t j = 0; j < write->count && write->call.status == 0; j++) {
            judge_item(past, write, j);
        }
    }
}

/* H2 */
void past_judge_snapshot_time(struct past *past, const struct past_call *call, uint64_t known_us,
                              uint64_t time, bool is_strict)
{
    const struct write *last_in = NULL, *first_out = NULL;
    for (size_t i = 0; i < past->writes.count; i++) {
        const struct write *write = past->writes.items[i];
        if (write->call.status != 0 || write->commit.time == 0) {
            continue;
        }
        if (write->commit.time <= time) {
            last_in = write; /* writes are in the order in which they began */
        } else if (!first_out || write->call.end_us < first_out->call.end_us) {
            first_out = write;
        }
    }
    const char *what = is_strict ? "a named snapshot" : "the point 'now'";
    if (first_out && first_out->call.end_us < call->begin_us) {
        past_fail(past, call, "%s at %016lx lacks commit %016lx, which was acknowledged before",
                  what, time, first_out->commit.time);
    } else if (is_strict && last_in && last_in->call.begin_us > known_us) {
        past_fail(past, call, "%s at %016lx contains commit %016lx, which began after it", what,
                  time, last_in->commit.time);
    } else if (is_strict && last_in && first_out &&
               first_out->call.end_us < last_in->call.begin_us) {
        past_fail(past, call, "%s at %016lx contains commit %016lx and lacks the earlier %016lx",
                  what, time, last_in->commit.time, first_out->commit.time);
    }
}
