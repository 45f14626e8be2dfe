/* The cache workload (client/features/cache.c). Every client reads and writes names in one
 * directory, and keeps reading from its cache. Such a cache hit is called a *look* here.
 *
 * Each client also has a simulated kernel cache. The kernel gets an entry for the time that the
 * lease had left, drops it some time after an invalidation, and keeps serving it while the client
 * is paused.
 *
 *   K   The history of each key is linearizable, counting each look as a read that takes no time.
 *
 * Half of the names are read together with a key below them, so their cache entries depend on that
 * key too. */
#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/cache_lease.h"
#include "client/features/cache.h"
#include "sim/workload_module.h"

enum {
    NAMES_MAX = 80,
    KEYS_MAX = 2 * NAMES_MAX, /* each name has one key below it */
    NAME_BYTES = 32,
    SHOWN = 20,
    STEPS_MAX = 300000,
    LOOK_US = 3000,
    LOOKS = 3, /* per LOOK_US */
    LISTED_MAX = 12,
    END_US = 100 * 1000,
    TICKETS_MAX = 4096,
    SLOW_US = 30 * 1000,
    STUCK_US = 3 * 1000 * 1000,
    PAUSE_US = 800 * 1000, /* within the delay that any call is allowed */
    DRIFT_PPM = 90000,
};

struct history {
    struct linear_op *ops;
    size_t count, capacity;
};

/* The result of a read. */
struct shown {
    uint8_t outcome;
    uint64_t value, version;
};

/* One client's cache entry for a name. */
struct copy {
    struct cairn_kept kept;
    struct shown shown[2];
    /* The kernel's copy. */
    struct shown given[2];
    uint64_t given_until_us;
    bool is_going; /* its invalidation is pending */
};

struct keeper {
    struct part *part;
    struct caller *caller;
    struct core_cache *keep; /* NULL until first used */
    bool has_ended;
    struct copy copies[NAMES_MAX];
    struct schedule_event look;
    struct env_timer drop;
    uint64_t tickets[TICKETS_MAX];
    size_t ticket_count;
};

struct kept_part {
    uint32_t names, read_percent, slow_percent;
    uint64_t next_value, looks;
    uint32_t next_final;
    struct history histories[KEYS_MAX];
    struct keeper keepers[WORKLOAD_CLIENTS_MAX];
};

struct kept_session {
    struct {
        uint32_t key;
        size_t op;
    } asked[2 * LISTED_MAX];
    size_t count;
    uint32_t name;
    uint64_t turn;                 /* from core_cache_begin; 0: do not cache */
    struct cairn_listing *listing; /* for a listing; NULL: do not cache */
    bool must_repeat;
};

/* --- Histories */

static struct linear_op *add_op(struct part *part, uint32_t key, uint32_t writer)
{
    struct kept_part *own = part->own;
    struct history *history = &own->histories[key];
    if (history->count == history->capacity) {
        history->capacity = history->capacity ? history->capacity * 2 : 64;
        history->ops = mem_realloc(history->ops, history->capacity * sizeof *history->ops);
    }
    struct linear_op *op = &history->ops[history->count++];
    *op = (struct linear_op){ .call = ++part->workload->place,
                              .reply = LINEAR_NEVER,
                              .client = writer };
    return op;
}

static struct linear_op *ask_op(struct session *session, uint32_t key)
{
    const struct kept_part *own = session->part->own;
    struct kept_session *asking = session->own;
    struct linear_op *op = add_op(session->part, key, session->writer);
    asking->asked[asking->count].key = key;
    asking->asked[asking->count++].op = own->histories[key].count - 1;
    return op;
}

static bool is_deep(uint32_t name)
{
    return name % 2 == 1;
}

static void name_key(uint32_t key, char name[NAME_BYTES])
{
    name_numbered(name, NAME_BYTES, "kept", key / 2);
    if (key % 2 == 1) {
        strcat(name, "/x");
    }
}

/* --- Cache hits */

/* Records a cache hit as a read that returns the cached result at this instant. */
static void note_look(const struct keeper *keeper, uint32_t name, const struct shown *shown)
{
    struct kept_part *own = keeper->part->own;
    for (uint32_t i = 0; i < 1u + is_deep(name); i++) {
        struct linear_op *op = add_op(keeper->part, 2 * name + i, 1000);
        op->kind = LINEAR_GET;
        op->outcome = shown[i].outcome;
        op->value = shown[i].value;
        op->version = shown[i].version;
        op->reply = ++keeper->part->workload->place;
    }
    own->looks++;
}

static void look(struct keeper *keeper, uint32_t name)
{
    struct copy *copy = &keeper->copies[name];
    uint64_t now_us = caller_now_us(keeper->caller);
    bool is_running =
        keeper->caller->env->paused_until_us <= keeper->part->workload->schedule->now_us;
    if (now_us < copy->given_until_us) {
        note_look(keeper, name, copy->given);
        return;
    }
    uint64_t left_us = is_running ? core_cache_left_us(keeper->keep, &copy->kept, now_us) : 0;
    if (left_us > 0) {
        note_look(keeper, name, copy->shown);
        memcpy(copy->given, copy->shown, sizeof copy->given);
        copy->given_until_us = now_us + left_us;
    }
}

static void on_look(struct schedule_event *event)
{
    struct keeper *keeper = container_of(event, struct keeper, look);
    const struct kept_part *own = keeper->part->own;
    struct workload *workload = keeper->part->workload;
    struct random *random = &keeper->part->random;
    if (!keeper->caller->core) {
        return;
    }
    if (workload->is_ending && keeper->has_ended) { /* no request is left at the nodes */
        core_cache_close(keeper->keep);
        keeper->keep = NULL;
        return;
    }
    if (workload->is_ending) { /* so that writes need not wait for its leases */
        keeper->has_ended = true;
        core_cache_end(keeper->keep);
        caller_rouse(keeper->caller);
        schedule_add(workload->schedule, event, workload->schedule->now_us + END_US);
        return;
    }
    for (int i = 0; i < LOOKS; i++) {
        look(keeper, (uint32_t)random_below(random, own->names));
    }
    if (!workload->calm_since_us && random_one_in(random, 15000)) {
        env_sim_pause(keeper->caller->env,
                      workload->schedule->now_us + random_below(random, PAUSE_US));
    }
    schedule_add(workload->schedule, event,
                 workload->schedule->now_us + random_delay(random, LOOK_US));
}

/* --- Recalls */

static void on_drop(void *arg, struct cairn_kept *kept)
{
    container_of(kept, struct copy, kept)->is_going = true;
}

static void forget_given(struct keeper *keeper)
{
    for (uint32_t i = 0; i < NAMES_MAX; i++) {
        struct copy *copy = &keeper->copies[i];
        copy->given_until_us = copy->is_going ? 0 : copy->given_until_us;
        copy->is_going = false;
    }
}

static void on_forgotten(struct env_timer *timer)
{
    struct keeper *keeper = container_of(timer, struct keeper, drop);
    forget_given(keeper);
    for (size_t i = 0; i < keeper->ticket_count && keeper->keep; i++) {
        core_cache_dropped(keeper->keep, keeper->tickets[i], caller_now_us(keeper->caller));
    }
    keeper->ticket_count = 0;
    caller_wake(keeper->caller);
}

static bool on_dropped(void *arg, uint64_t ticket)
{
    struct keeper *keeper = arg;
    const struct kept_part *own = keeper->part->own;
    struct random *random = &keeper->part->random;
    if (keeper->ticket_count == 0 && !random_percent(random, own->slow_percent)) {
        forget_given(keeper);
        return true;
    }
    if (keeper->ticket_count == TICKETS_MAX) {
        return false; /* the lease will expire instead */
    }
    if (keeper->ticket_count == 0) {
        bool is_stuck = !keeper->part->workload->calm_since_us && random_one_in(random, 500);
        env_timer_start(&keeper->caller->env->env, &keeper->drop,
                        random_below(random, is_stuck ? STUCK_US : SLOW_US));
    }
    keeper->tickets[keeper->ticket_count++] = ticket;
    return false;
}

static struct keeper *keeper_of(struct session *session)
{
    struct kept_part *own = session->part->own;
    struct workload *workload = session->part->workload;
    struct keeper *keeper = &own->keepers[session->caller - workload->callers];
    static const struct cairn_keep_events events = { on_drop, on_dropped };
    if (!keeper->keep) {
        keeper->part = session->part;
        keeper->caller = session->caller;
        keeper->drop.fire = on_forgotten;
        keeper->look.run = on_look;
        struct random *random = &session->part->random;
        env_sim_drift(session->caller->env,
                      (int64_t)random_below(random, 2 * DRIFT_PPM) - DRIFT_PPM);
        int status = core_cache_open(session->caller->core, &events, keeper,
                                     caller_now_us(session->caller), &keeper->keep);
        CHECK(status == 0);
        core_cache_stand(keeper->keep, UINT32_MAX);
        schedule_add(workload->schedule, &keeper->look, workload->schedule->now_us + LOOK_US);
    }
    return keeper;
}

/* --- Calls */

static void hear_one(struct session *session, size_t slot, const struct cairn_result *result,
                     struct shown *shown)
{
    struct kept_part *own = session->part->own;
    struct kept_session *asking = session->own;
    uint32_t key = asking->asked[slot].key;
    struct linear_op *op = &own->histories[key].ops[asking->asked[slot].op];
    op->outcome = (uint8_t)session_outcome(session->verbs[slot], result->status);
    if (op->outcome == LINEAR_OK && op->kind == LINEAR_GET) {
        char name[NAME_BYTES];
        struct value value = { 0 };
        name_key(key, name);
        if (!value_read(span_of_string(name), span_of(result->value, result->value_size), &value)) {
            part_fail(session->part, "%s: what was read was never written", name);
        }
        op->value = value.number;
    }
    op->existed = op->outcome == LINEAR_OK && result->existed;
    if (op->outcome == LINEAR_OK || op->outcome == LINEAR_REFUSED) {
        op->version = result->meta.version;
    }
    op->reply = op->outcome == LINEAR_UNKNOWN ? LINEAR_NEVER : session_place(session);
    asking->must_repeat = op->outcome == LINEAR_NOTHING;
    *shown = (struct shown){ op->outcome, op->value, op->version };
}

static void hear(struct session *session, const struct cairn_result *results, size_t count)
{
    struct kept_session *asking = session->own;
    struct shown shown[2];
    bool is_definite = true;
    for (size_t i = 0; i < count; i++) {
        hear_one(session, i, &results[i], &shown[i]);
        is_definite &= shown[i].outcome == LINEAR_OK || shown[i].outcome == LINEAR_ABSENT;
    }
    if (asking->turn == 0 || !is_definite || session->part->workload->is_ending) {
        return;
    }
    struct keeper *keeper = keeper_of(session);
    struct copy *copy = &keeper->copies[asking->name];
    if (core_cache_came(keeper->keep, &copy->kept, asking->turn, is_deep(asking->name))) {
        memcpy(copy->shown, shown, sizeof copy->shown);
    }
}

/* Handles the results of a listing: consecutive names, each with the key below it. */
static void hear_listing(struct session *session, const struct cairn_result *results, size_t count)
{
    struct kept_part *own = session->part->own;
    struct kept_session *asking = session->own;
    struct keeper *keeper = &own->keepers[session->caller - session->part->workload->callers];
    struct shown shown[2 * LISTED_MAX];
    for (size_t i = 0; i < count; i++) {
        hear_one(session, i, &results[i], &shown[i]);
    }
    asking->must_repeat = false;
    for (size_t i = 0; i < count && asking->listing && !session->part->workload->is_ending;
         i += 2) {
        uint32_t name = asking->asked[i].key / 2;
        struct copy *copy = &keeper->copies[name];
        char text[NAME_BYTES];
        bool is_definite = true;
        for (size_t j = i; j < i + 2; j++) {
            is_definite &= shown[j].outcome == LINEAR_OK || shown[j].outcome == LINEAR_ABSENT;
        }
        name_key(2 * name, text);
        if (is_definite && core_cache_listed(asking->listing, &copy->kept, span_of_string(text),
                                             is_deep(name), caller_now_us(session->caller))) {
            memcpy(copy->shown, &shown[i], sizeof copy->shown);
        }
    }
    if (keeper->keep) {
        core_cache_list_end(asking->listing);
    }
    asking->listing = NULL;
}

static void ask_listing(struct session *session, uint32_t first)
{
    const struct kept_part *own = session->part->own;
    struct kept_session *asking = session->own;
    char names[2 * LISTED_MAX][NAME_BYTES];
    struct cairn_request requests[2 * LISTED_MAX] = { 0 };
    struct keeper *keeper = keeper_of(session);
    asking->count = 0;
    asking->listing =
        core_cache_list(keeper->keep, span_of_string("kept/"), caller_now_us(session->caller));
    for (uint32_t key = 2 * first; asking->count < 2 * LISTED_MAX && key < 2 * own->names; key++) {
        size_t at = asking->count;
        name_key(key, names[at]);
        ask_op(session, key)->kind = LINEAR_GET;
        requests[at] = (struct cairn_request){ .verb = CAIRN_GET,
                                               .key = names[at],
                                               .key_size = strlen(names[at]) };
    }
    session_call(session, requests, asking->count, hear_listing);
}

static void ask_read(struct session *session, uint32_t name, bool is_final)
{
    struct kept_session *asking = session->own;
    char names[2][NAME_BYTES];
    struct cairn_request requests[2] = { 0 };
    size_t count = 1u + is_deep(name);
    asking->count = 0;
    asking->name = name;
    for (uint32_t i = 0; i < count; i++) {
        name_key(2 * name + i, names[i]);
        ask_op(session, 2 * name + i)->kind = LINEAR_GET;
        requests[i] = (struct cairn_request){ .verb = CAIRN_GET,
                                              .key = names[i],
                                              .key_size = strlen(names[i]) };
    }
    asking->turn = 0;
    if (!is_final) {
        struct keeper *keeper = keeper_of(session);
        asking->turn =
            core_cache_begin(keeper->keep, &keeper->copies[name].kept, span_of_string("kept/"),
                             span_of_string(names[0]), caller_now_us(session->caller));
    }
    session_call(session, requests, count, hear);
}

static void make_value(struct session *session, struct linear_op *op, const char *name,
                       struct buf *out)
{
    struct kept_part *own = session->part->own;
    op->kind = LINEAR_PUT;
    op->value = ++own->next_value;
    struct value value = { .writer = session->writer, .number = op->value };
    value_make(out, span_of_string(name), &value, random_below(&session->part->random, 100));
}

static void ask_write(struct session *session, uint32_t key)
{
    struct kept_session *asking = session->own;
    struct random *random = &session->part->random;
    char name[NAME_BYTES];
    struct buf bytes = { 0 };
    asking->count = 0;
    asking->turn = 0;
    name_key(key, name);
    struct linear_op *op = ask_op(session, key);
    op->kind = LINEAR_DELETE;
    struct cairn_request request = { .verb = CAIRN_DELETE, .key = name, .key_size = strlen(name) };
    if (random_percent(random, 70)) {
        make_value(session, op, name, &bytes);
        request.verb = CAIRN_PUT;
        request.value = bytes.data;
        request.value_size = bytes.size;
    }
    session_call(session, &request, 1, hear);
    buf_fini(&bytes);
}

static void hear_transaction(struct session *session, const struct cairn_outcome *outcome)
{
    struct kept_part *own = session->part->own;
    const struct kept_session *asking = session->own;
    for (size_t i = 0; i < asking->count; i++) {
        struct linear_op *op = &own->histories[asking->asked[i].key].ops[asking->asked[i].op];
        op->outcome = outcome->status == CAIRN_UNSUPPORTED || outcome->status == CAIRN_ABORTED
                          ? LINEAR_NOTHING
                          : (uint8_t)session_outcome(CAIRN_PUT, outcome->status);
        op->reply = op->outcome == LINEAR_UNKNOWN ? LINEAR_NEVER : session_place(session);
    }
}

/* Writes two names atomically. They are usually in different partitions. */
static void ask_transaction(struct session *session, uint32_t name, uint32_t other)
{
    struct kept_session *asking = session->own;
    char names[2][NAME_BYTES];
    struct buf bytes[2] = { 0 };
    struct cairn_request writes[2] = { 0 };
    asking->count = 0;
    asking->turn = 0;
    for (uint32_t i = 0; i < 2; i++) {
        uint32_t key = 2 * (i == 0 ? name : other);
        name_key(key, names[i]);
        make_value(session, ask_op(session, key), names[i], &bytes[i]);
        writes[i] = (struct cairn_request){ .verb = CAIRN_PUT,
                                            .key = names[i],
                                            .key_size = strlen(names[i]),
                                            .value = bytes[i].data,
                                            .value_size = bytes[i].size };
    }
    struct cairn_transaction transaction = { .writes = writes, .write_count = 2 };
    session_transact(session, &transaction, hear_transaction);
    buf_fini(&bytes[0]);
    buf_fini(&bytes[1]);
}

static void kept_ask(struct session *session)
{
    const struct kept_part *own = session->part->own;
    struct random *random = &session->part->random;
    uint32_t name = (uint32_t)random_below(random, own->names);
    uint32_t other = (uint32_t)random_below(random, own->names);
    if (random_percent(random, own->read_percent)) {
        if (random_percent(random, 10)) {
            ask_listing(session, name);
        } else {
            ask_read(session, name, false);
        }
    } else if (name != other && random_percent(random, 30)) {
        ask_transaction(session, name, other);
    } else { /* rarely below a deep name, since that stops its caching */
        bool is_below = random_percent(random, is_deep(name) ? 3 : 30);
        ask_write(session, 2 * name + is_below);
    }
    if (random_one_in(random, 10000)) {
        core_cache_leave(keeper_of(session)->keep, span_of_string("kept/"),
                         caller_now_us(session->caller));
    }
}

static bool kept_ask_final(struct session *session)
{
    struct kept_part *own = session->part->own;
    struct kept_session *asking = session->own;
    if (!asking->must_repeat && own->next_final >= own->names) {
        return false;
    }
    ask_read(session, asking->must_repeat ? asking->name : own->next_final++, true);
    return true;
}

/* --- Checks */

static void tell_history(const struct history *history, uint64_t around)
{
    static const char *const kinds[] = { "put", "get", "delete" };
    size_t near = 0;
    while (near < history->count && history->ops[near].call < around) {
        near++;
    }
    for (size_t i = near > SHOWN ? near - SHOWN : 0; i < history->count && i < near + SHOWN; i++) {
        const struct linear_op *op = &history->ops[i];
        fprintf(stderr, "    [%lu, %ld] %s%u %s value=%lu ver=%lu outcome=%u\n", op->call,
                (long)op->reply, op->client == 1000 ? "kept " : "client=", op->client,
                kinds[op->kind], op->value, op->version, op->outcome);
    }
}

static void kept_judge(struct part *part)
{
    struct kept_part *own = part->own;
    for (uint32_t key = 0; key < 2 * own->names; key++) {
        const struct history *history = &own->histories[key];
        uint64_t stuck = 0;
        enum linear_verdict verdict = linear_check(history->ops, history->count, STEPS_MAX, &stuck);
        part->workload->undecided += verdict == LINEAR_UNDECIDED;
        if (verdict == LINEAR_NO) {
            tell_history(history, stuck);
            part_fail(part, "key %u: what was kept or read was out of date (near %lu)", key, stuck);
        }
    }
    LOG_INFO(part->workload->logger, "kept: %lu looks at what was kept", own->looks);
    schedule_note(part->workload->schedule, own->looks);
}

static void kept_begin(struct part *part)
{
    struct kept_part *own = part->own;
    own->names = (uint32_t)random_between(&part->random, 4, NAMES_MAX);
    own->read_percent = (uint32_t)random_between(&part->random, 85, 99);
    own->slow_percent = (uint32_t)random_below(&part->random, 30);
}

static void kept_fini(struct part *part)
{
    struct kept_part *own = part->own;
    for (uint32_t key = 0; key < KEYS_MAX; key++) {
        mem_free(own->histories[key].ops);
    }
}

const struct workload_module workload_kept = { .name = "kept",
                                               .part_bytes = sizeof(struct kept_part),
                                               .session_bytes = sizeof(struct kept_session),
                                               .pace = 1,
                                               .begin = kept_begin,
                                               .ask = kept_ask,
                                               .ask_final = kept_ask_final,
                                               .judge = kept_judge,
                                               .fini = kept_fini };
