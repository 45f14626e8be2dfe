/* Raises the generations of the table definitions that a call has put, before its callback runs
 * (docs/internals/safety.md#published-definitions). Every interface writes through calls, so none
 * needs to know.
 *
 *   for each key: get its value ──▶ raise its generation       then once: the barrier
 *
 * If that fails, the call's successful writes end with ERR_UNKNOWN_OUTCOME.
 *
 * A definition is any key in a directory .sql-tables. Only a publisher's own write raises nothing
 * here: the handle knows the hash with which it has raised the generation. Any other writer holds
 * no lock, and another one may overtake it. So an existing entry gets no hash, and a refused writer
 * adopts a generation only with a definition that it has read after learning of it.
 *
 * A missing entry is created, with the hash and the prefix of the value. That is how a restore and
 * a standby get their lists, which backups do not have. A definition that was stored before 0.4.0
 * has no entry, and the first write to a current copy creates it. */
#include "base/hash.h"
#include "client/core_private.h"
#include "client/index/barrier.h"
#include "client/index/generation_ask.h"
#include "query/generation_list.h"
#include "query/json_scan.h"

enum { STEP_MS_MAX = 30 * 1000 }; /* also for a handle without a timeout */

struct announcement {
    struct core *core;
    struct call *call;
    size_t at;       /* of the present key in call->definitions */
    uint64_t newest; /* of the generations that it has raised; 0 for none */
    uint64_t barrier_until_us;
};

/* --- What to announce */

static void add_key(struct buf *keys, struct span key)
{
    for (size_t at = 0; at < keys->size; at += strlen((char *)keys->data + at) + 1) {
        if (span_equal(span_of_string((char *)keys->data + at), key)) {
            return;
        }
    }
    buf_append_span(keys, key);
    *buf_extend(keys, 1) = '\0';
}

void announce_note(const struct core *core, struct buf *keys, struct span key, struct span value)
{
    if (generation_key_is_possible(key)) {
        struct generation_list raised = { .entries = buf_span(&core->publications) };
        uint32_t hash = generation_list_find(&raised, key).hash;
        if (hash == 0 || hash != hash_crc32c(0, value.data, value.size)) {
            add_key(keys, key);
        }
    }
}

void announce_after(struct core *core, uint64_t id, const struct buf *keys)
{
    if (keys->size > 0) {
        struct call *call = slots_find(&core->calls, id);
        buf_append_span(&call->definitions, buf_span(keys));
    }
}

/* --- The steps */

static uint32_t step_ms(const struct core *core)
{
    return core->timeout_ms < STEP_MS_MAX ? core->timeout_ms : STEP_MS_MAX;
}

static const char *key_at(const struct call *call, size_t at)
{
    return (const char *)call->definitions.data + at;
}

static bool has_status(const struct call *call, int status)
{
    for (size_t i = 0; i < call->count; i++) {
        if (call->results[i].status == status) {
            return true;
        }
    }
    return false;
}

static void conclude(struct core *core, struct call *call, int status)
{
    for (size_t i = 0; status != 0 && i < call->count; i++) {
        const struct operation *operation = &call->operations[i];
        if (call->results[i].status == 0 &&
            (operation->verb >= CORE_TXN ||
             (operation->verb == CAIRN_PUT && generation_key_is_possible(operation->key)))) {
            call->results[i].status = ERR_UNKNOWN_OUTCOME;
            core_set_error(core, ERR_UNKNOWN_OUTCOME,
                           "a published SQL table's definition was changed, but the servers could "
                           "not be told; keep its writers stopped for 10 seconds");
        }
    }
    bool is_in_doubt = has_status(call, ERR_UNKNOWN_OUTCOME) || has_status(call, ERR_CANCELLED);
    for (size_t at = 0; is_in_doubt && at < call->definitions.size;
         at += strlen(key_at(call, at)) + 1) {
        add_key(&core->doubtful_definitions, span_of_string(key_at(call, at)));
    }
    buf_fini(&call->definitions);
    call->definitions = (struct buf){ 0 };
    list_append(&core->finished, &call->node);
}

static void finish(struct announcement *announcement, int status)
{
    conclude(announcement->core, announcement->call, status);
    mem_free(announcement);
}

static void send_barrier(struct announcement *announcement);

static void on_barrier(void *arg, struct cairn_outcome *outcome)
{
    struct announcement *announcement = arg;
    if (barrier_is_to_repeat(outcome->status) &&
        announcement->core->now_us < announcement->barrier_until_us) {
        send_barrier(announcement);
    } else {
        finish(announcement, outcome->status);
    }
}

static void send_barrier(struct announcement *announcement)
{
    struct core *core = announcement->core;
    uint8_t room[BARRIER_GENERATION_BYTES];
    struct cairn_transaction transaction = { .timeout_ms = step_ms(core) };
    struct cairn_check *checks =
        barrier_checks(core->topology, barrier_declare_generation(announcement->newest, room),
                       &transaction.check_count);
    struct core_txn *txn;
    transaction.checks = checks;
    int status =
        checks ? core_transact(core, &transaction, on_barrier, announcement, core->now_us, &txn)
               : ERR_NO_MEMORY;
    mem_free(checks);
    if (status != 0) {
        finish(announcement, status);
    }
}

static void get_next(struct announcement *announcement);

static void on_raised(void *arg, int status, const struct frame *frame)
{
    struct announcement *announcement = *(struct announcement **)arg;
    struct cairn_generation raised = { 0 };
    status = status != 0 ? status : generation_read_answer(frame, &raised);
    if (status != 0 && status != ERR_LIMIT) { /* a full list gets no new entry */
        finish(announcement, status);
        return;
    }
    announcement->newest = raised.number != 0 ? raised.number : announcement->newest;
    announcement->at += strlen(key_at(announcement->call, announcement->at)) + 1;
    get_next(announcement);
}

/* Returns the JSON text of a member, or no bytes. */
static struct span member_of(struct span object, const char *text)
{
    struct span name = span_of_string(text);
    struct json_names names = { &name, 1, json_size_bit(name.size) };
    struct json_member member = { 0 };
    bool is_exotic;
    return object.size > 0 && json_scan(object, &names, &member, &is_exotic) == JSON_IS_OBJECT &&
                   member.start
               ? member.value
               : span_of(NULL, 0);
}

/* Returns the prefix of the table's rows, or no bytes if the value is no definition for this key. */
static struct span prefix_in(struct span key, struct span value, uint8_t room[LIMIT_KEY_BYTES])
{
    struct span text = member_of(member_of(value, "options"), "prefix"), prefix = span_of(room, 0);
    if (text.size > 2 && text.size - 2 <= LIMIT_KEY_BYTES && text.data[0] == '"') {
        prefix.size = json_decode_string(span_of(text.data + 1, text.size - 2), room);
    }
    return generation_key_fits(key, prefix) ? prefix : span_of(room, 0);
}

static void on_value(void *arg, struct cairn_result *result)
{
    struct announcement *announcement = arg;
    struct core *core = announcement->core;
    int status = result->status;
    if (status == 0 || status == ERR_NOT_FOUND || status == ERR_DENIED) {
        struct span value = span_of(result->value, status == 0 ? result->value_size : 0);
        uint8_t room[LIMIT_KEY_BYTES];
        struct generation_question raise = {
            .key = span_of_string(key_at(announcement->call, announcement->at)),
            .raises = true,
            .is_unlocked = true,
            .hash =
                core->reads_stale || value.size == 0 ? 0 : hash_crc32c(0, value.data, value.size),
            .timeout_ms = step_ms(core),
        };
        raise.prefix = prefix_in(raise.key, value, room);
        status = generation_ask(core, &raise, on_raised, announcement, core->now_us, NULL);
    }
    if (status != 0) {
        finish(announcement, status);
    }
}

static void get_next(struct announcement *announcement)
{
    struct core *core = announcement->core;
    if (announcement->at < announcement->call->definitions.size) {
        const char *key = key_at(announcement->call, announcement->at);
        struct cairn_request get = {
            .verb = CAIRN_GET, .key = key, .key_size = strlen(key), .timeout_ms = step_ms(core)
        };
        int status = core_submit(core, &get, on_value, announcement, core->now_us, NULL);
        if (status != 0) {
            finish(announcement, status);
        }
    } else if (announcement->newest != 0) {
        announcement->barrier_until_us = core->now_us + (uint64_t)step_ms(core) * 1000;
        send_barrier(announcement);
    } else {
        finish(announcement, 0);
    }
}

void announce_begin(struct core *core, struct call *call)
{
    if (!has_status(call, 0)) {
        conclude(core, call, 0);
        return;
    }
    struct announcement *announcement = MEM_TRY_NEW(core->gate, struct announcement);
    if (!announcement) {
        conclude(core, call, ERR_NO_MEMORY);
        return;
    }
    *announcement = (struct announcement){ .core = core, .call = call };
    get_next(announcement);
}
