/* The cache workload (client/cache/cache.c, lease_holder.c). Every client reads and writes the
 * names of one directory and keeps reading from its cache. Such a cache hit is called a *look*
 * here.
 *
 * Name N has two keys: its own, "kept/N" or the marker "kept/N/", and the inner key "kept/N/x". A
 * client caches the outer name, often together with what is below it, and the inner name. It fills
 * its cache from reads, from scans that make directories complete, and from the replies to its own
 * writes. It uses directory leases, tree leases and cairn_keep_begin side by side, and with the
 * bias `lost` also name leases. With that bias, some clients free idle names at once, and list the
 * directory while they write to it.
 *
 * Each client also has a simulated kernel cache. The kernel gets an entry for the time that the
 * lease had left, drops it some time after an invalidation, and keeps serving it while the client
 * is paused.
 *
 *   K   The history of each key is linearizable, counting each look as a read that takes no time. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/cache_lease.h"
#include "client/cache/cache.h"
#include "sim/workloads/workload_module.h"

enum {
    NAMES_MAX = 80,
    KEYS_MAX = 2 * NAMES_MAX, /* each name has one key below it */
    NAME_BYTES = 32,
    SHOWN = 20,
    STEPS_MAX = 300000,
    LOOK_US = 3000,
    LOOKS = 3, /* per LOOK_US */
    WRITES_MAX = 4,
    END_US = 100 * 1000,
    KEPT_TICKETS_MAX = 4096,
    SLOW_US = 30 * 1000,
    STUCK_US = 3 * 1000 * 1000,
    PAUSE_US = 800 * 1000,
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

/* What an entry says about its key and, for an outer name, about the inner key. An outcome of
 * LINEAR_PENDING means that it says nothing. */
struct view {
    struct shown own, below;
};

/* One client's cache entry for the name of a key. */
struct copy {
    struct cairn_kept kept;
    struct view view;
    /* The kernel's copy. */
    struct view given;
    uint64_t given_until_us;
    bool is_going; /* its invalidation is pending */
};

struct keeper {
    struct part *part;
    struct caller *caller;
    struct core_cache *keep; /* NULL until first used */
    bool is_exempt;          /* its own writes are not recalled */
    bool takes_names;        /* it soon finds its directory contended, and then leases names */
    bool is_forgetful;       /* it frees idle names at once */
    bool has_ended;
    bool is_batch_gone;    /* the kernel has dropped all entries of the current batch */
    uint32_t tree_percent; /* of its acquisitions */
    struct copy copies[KEYS_MAX];
    struct schedule_event look;
    struct env_timer drop;
    uint64_t tickets[KEPT_TICKETS_MAX];
    size_t ticket_count;
};

struct kept_part {
    uint32_t names, read_percent, slow_percent, below_percent, pause_one_in;
    uint64_t next_value, looks, absent_looks, refills;
    uint32_t next_final;
    struct history histories[KEYS_MAX];
    struct keeper keepers[WORKLOAD_CLIENTS_MAX];
};

struct kept_session {
    struct {
        uint32_t key;
        size_t op;
    } asked[KEYS_MAX];
    size_t count;
    uint32_t key;
    uint64_t turn;                  /* 0: do not cache */
    bool is_in_halves;              /* the read uses core_cache_begin and core_cache_came */
    struct view before[WRITES_MAX]; /* what was cached of the written keys at the turn */
    struct shown scanned[KEYS_MAX];
    struct {
        uint32_t key;
        size_t op;
        bool is_open;
    } beside;             /* the put that was last sent together with a scan */
    bool is_late_listing; /* the cache gets the scan's result only before the next call */
    bool is_final, must_repeat;
};

static const struct shown absent = { .outcome = LINEAR_ABSENT };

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

static bool is_inner(uint32_t key)
{
    return key % 2 == 1;
}

static bool has_marker(uint32_t key)
{
    return key % 8 < 2;
}

/* Returns the name of a key's entry, followed by `suffix`. */
static struct span name_of(uint32_t key, const char *suffix, char text[NAME_BYTES])
{
    name_numbered(text, NAME_BYTES, "kept", key / 2);
    strcat(text, is_inner(key) ? "/x" : "");
    strcat(text, suffix);
    return span_of_string(text);
}

static struct span key_of(uint32_t key, char text[NAME_BYTES])
{
    return name_of(key, !is_inner(key) && has_marker(key) ? "/" : "", text);
}

static bool is_definite(struct shown shown)
{
    return shown.outcome == LINEAR_OK || shown.outcome == LINEAR_ABSENT;
}

/* --- Filling the cache */

/* Returns the flags of an entry, and removes from the view what they do not cover. Half of the
 * outer names say nothing about the inner key while their own key exists. */
static unsigned flags_of(uint32_t key, struct view *view)
{
    bool is_there = view->own.outcome == LINEAR_OK;
    if (is_inner(key) || (is_there && key % 4 == 0) || !is_definite(view->below)) {
        view->below = (struct shown){ 0 };
        return is_inner(key) ? (is_there ? 0 : CAIRN_KEEP_ABSENT)
                             : (has_marker(key) ? CAIRN_KEEP_MARKER : 0);
    }
    if (view->below.outcome == LINEAR_OK) {
        return CAIRN_KEEP_NONE_BELOW | CAIRN_KEEP_SOME_BELOW; /* its value, too */
    }
    return is_there ? CAIRN_KEEP_NONE_BELOW : CAIRN_KEEP_ABSENT;
}

static bool fill(struct keeper *keeper, uint32_t key, struct view view, uint64_t turn,
                 unsigned more_flags)
{
    char text[NAME_BYTES];
    struct copy *copy = &keeper->copies[key];
    unsigned flags = flags_of(key, &view) | more_flags;
    uint64_t now_us = caller_now_us(keeper->caller);
    /* The kernel's copy must stay covered, so an entry does not say less than that copy. */
    bool is_poorer =
        now_us < copy->given_until_us && is_definite(copy->given.below) && !is_definite(view.below);
    struct cairn_kept spare = { 0 };
    bool is_filled = core_cache_fill(keeper->keep, is_poorer ? &spare : &copy->kept,
                                     name_of(key, "", text), turn, flags, now_us);
    core_cache_forget(keeper->keep, &spare);
    if (is_filled && !is_poorer) {
        copy->view = view;
    }
    return is_filled;
}

/* Returns what the cache says about the key's name now. */
static struct view cached(struct keeper *keeper, uint32_t key)
{
    char text[NAME_BYTES];
    uint64_t now_us = caller_now_us(keeper->caller);
    if (core_cache_left_us(keeper->keep, &keeper->copies[key].kept, now_us) > 0) {
        return keeper->copies[key].view;
    }
    if (core_cache_is_absent(keeper->keep, name_of(key, "", text), now_us)) {
        return (struct view){ absent, is_inner(key) ? (struct shown){ 0 } : absent };
    }
    return (struct view){ 0 };
}

static void on_acquired(void *arg)
{
}

static void acquire(struct keeper *keeper, struct span directory)
{
    bool is_tree = random_percent(&keeper->part->random, keeper->tree_percent);
    core_cache_acquire(keeper->keep, directory, is_tree ? CAIRN_KEEP_TREE : CAIRN_KEEP_DIRECTORY,
                       on_acquired, NULL, caller_now_us(keeper->caller));
}

/* --- Cache hits */

/* Records a cache hit as a read that returns the cached result at this instant. */
static void note_look(const struct keeper *keeper, uint32_t key, const struct view *view)
{
    struct kept_part *own = keeper->part->own;
    for (uint32_t i = 0; i < 2; i++) {
        struct shown shown = i == 0 ? view->own : view->below;
        if (is_definite(shown)) {
            struct linear_op *op = add_op(keeper->part, key + i, 1000);
            op->kind = LINEAR_GET;
            op->outcome = shown.outcome;
            op->value = shown.value;
            op->version = shown.version;
            op->reply = ++keeper->part->workload->place;
            own->looks++;
        }
    }
}

struct sought {
    struct span component;
    bool is_listed;
};

static void on_name(void *arg, const void *component, size_t size, struct cairn_kept *kept)
{
    struct sought *sought = arg;
    sought->is_listed |= span_equal(sought->component, span_of(component, size));
}

/* A listing from the cache must agree with core_cache_is_absent. */
static void check_listing(struct keeper *keeper, uint32_t key)
{
    char text[NAME_BYTES];
    struct span name = name_of(key, "", text), directory = cache_lease_parent(name);
    struct sought sought = { .component =
                                 span_of(name.data + directory.size, name.size - directory.size) };
    uint64_t now_us = caller_now_us(keeper->caller);
    bool is_complete = core_cache_names(keeper->keep, directory, on_name, &sought, now_us);
    CHECK((is_complete && !sought.is_listed) == core_cache_is_absent(keeper->keep, name, now_us));
}

static void look(struct keeper *keeper, uint32_t key)
{
    struct kept_part *own = keeper->part->own;
    struct random *random = &keeper->part->random;
    struct copy *copy = &keeper->copies[key];
    uint64_t now_us = caller_now_us(keeper->caller);
    if (now_us < copy->given_until_us) {
        note_look(keeper, key, &copy->given);
        return;
    }
    if (keeper->caller->env->paused_until_us > keeper->part->workload->schedule->now_us) {
        return;
    }
    if (random_one_in(random, 200)) { /* an eviction */
        check_listing(keeper, key);
        core_cache_forget(keeper->keep, &copy->kept);
    }
    struct view view = cached(keeper, key);
    note_look(keeper, key, &view);
    if (is_definite(view.own) && core_cache_left_us(keeper->keep, &copy->kept, now_us) == 0) {
        own->absent_looks++;
        if (random_percent(random, 10)) { /* a negative dentry */
            fill(keeper, key, view, core_cache_turn(keeper->keep), 0);
        }
    }
    uint64_t left_us = core_cache_left_us(keeper->keep, &copy->kept, now_us);
    if (left_us > 0 && key % 3 != 0) {
        copy->given = copy->view;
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
        core_cache_end(keeper->keep, caller_now_us(keeper->caller));
        caller_rouse(keeper->caller);
        schedule_add(workload->schedule, event, workload->schedule->now_us + END_US);
        return;
    }
    for (int i = 0; i < LOOKS; i++) {
        look(keeper, (uint32_t)random_below(random, 2ul * own->names));
    }
    if (core_due_us(keeper->caller->core) <= caller_now_us(keeper->caller)) {
        caller_rouse(keeper->caller);
    }
    if (!workload->calm_since_us && random_one_in(random, own->pause_one_in)) {
        workload_stop_client(workload, keeper->caller, random_below(random, PAUSE_US));
    }
    schedule_add(workload->schedule, event,
                 workload->schedule->now_us + random_delay(random, LOOK_US));
}

/* --- Recalls */

static void on_drop(void *arg, struct cairn_kept *kept)
{
    struct keeper *keeper = arg;
    container_of(kept, struct copy, kept)->is_going = true;
    keeper->is_batch_gone = false;
}

/* The kernel knows the result of most of its own calls, and needs no invalidation for them. */
static void on_drop_own(void *arg, struct cairn_kept *kept)
{
    struct keeper *keeper = arg;
    if (random_percent(&keeper->part->random, 30)) {
        on_drop(arg, kept);
    } else {
        container_of(kept, struct copy, kept)->given_until_us = 0;
    }
}

static void forget_given(struct keeper *keeper)
{
    for (uint32_t i = 0; i < KEYS_MAX; i++) {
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
    bool is_gone = keeper->is_batch_gone;
    keeper->is_batch_gone = true;
    if (is_gone) {
        return true;
    }
    if (keeper->ticket_count == 0 && !random_percent(random, own->slow_percent)) {
        forget_given(keeper);
        return true;
    }
    if (keeper->ticket_count == KEPT_TICKETS_MAX) {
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

static void open_keeper(struct keeper *keeper, struct session *session)
{
    struct workload *workload = session->part->workload;
    struct random *random = &session->part->random;
    keeper->part = session->part;
    keeper->caller = session->caller;
    keeper->drop.fire = on_forgotten;
    keeper->look.run = on_look;
    keeper->is_exempt = random_percent(random, 75);
    keeper->tree_percent = random_percent(random, 40) ? (uint32_t)random_below(random, 30) : 0;
    env_sim_drift(session->caller->env, (int64_t)random_below(random, 2 * DRIFT_PPM) - DRIFT_PPM);
    struct cairn_keep_options options = { .events = { on_drop, on_dropped },
                                          .arg = keeper,
                                          .drop_own = keeper->is_exempt ? on_drop_own : NULL,
                                          .round_trip_max_us = UINT32_MAX };
    int status = core_cache_open(session->caller->core, &options, &keeper->keep);
    CHECK(status == 0);
    uint32_t recalls_max = random_percent(random, 25) ? 16 : 100000;
    uint32_t idle_max = random_percent(random, 25) ? (uint32_t)random_below(random, 20) : 8192;
    keeper->takes_names = workload->config.takes_name_leases && random_percent(random, 40);
    recalls_max = keeper->takes_names ? (uint32_t)random_between(random, 1, 4) : recalls_max;
    keeper->is_forgetful = workload->config.takes_name_leases && !keeper->takes_names &&
                           keeper->is_exempt && random_percent(random, 30);
    core_cache_tune(keeper->keep, recalls_max, keeper->is_forgetful ? 0 : idle_max);
    schedule_add(workload->schedule, &keeper->look, workload->schedule->now_us + LOOK_US);
}

static struct keeper *keeper_of(struct session *session)
{
    struct kept_part *own = session->part->own;
    struct keeper *keeper = &own->keepers[session->caller - session->part->workload->callers];
    if (!keeper->part) {
        open_keeper(keeper, session);
    }
    return keeper;
}

static bool may_fill(const struct session *session)
{
    const struct kept_session *asking = session->own;
    return asking->turn != 0 && !session->part->workload->is_ending;
}

/* --- Reads */

static struct linear_op *op_of(const struct session *session, size_t slot)
{
    const struct kept_part *own = session->part->own;
    const struct kept_session *asking = session->own;
    return &own->histories[asking->asked[slot].key].ops[asking->asked[slot].op];
}

static uint64_t number_in(struct session *session, uint32_t key, struct span bytes)
{
    char text[NAME_BYTES];
    struct value value = { 0 };
    if (!value_read(key_of(key, text), bytes, &value)) {
        part_fail(session->part, "%s: what was read was never written", text);
    }
    return value.number;
}

static struct shown hear_one(struct session *session, size_t slot,
                             const struct cairn_result *result)
{
    struct kept_session *asking = session->own;
    struct linear_op *op = op_of(session, slot);
    op->outcome = (uint8_t)session_outcome(session->verbs[slot], result->status);
    if (op->outcome == LINEAR_OK && op->kind == LINEAR_GET) {
        op->value =
            number_in(session, asking->asked[slot].key, span_of(result->value, result->value_size));
    }
    op->existed = op->outcome == LINEAR_OK && result->existed;
    if (op->outcome == LINEAR_OK || op->outcome == LINEAR_REFUSED) {
        op->version = result->meta.version;
    }
    op->reply = op->outcome == LINEAR_UNKNOWN ? LINEAR_NEVER : session_place(session);
    asking->must_repeat |= op->outcome == LINEAR_NOTHING;
    return (struct shown){ op->outcome, op->value, op->version };
}

static void hear_read(struct session *session, const struct cairn_result *results, size_t count)
{
    struct kept_session *asking = session->own;
    struct view view = { 0 };
    asking->must_repeat = false;
    view.own = hear_one(session, 0, &results[0]);
    if (count == 2) {
        view.below = hear_one(session, 1, &results[1]);
    }
    if (!may_fill(session) || asking->must_repeat) {
        return;
    }
    struct keeper *keeper = keeper_of(session);
    struct copy *copy = &keeper->copies[asking->key];
    unsigned flags = count == 2 ? CAIRN_KEEP_NONE_BELOW | CAIRN_KEEP_SOME_BELOW : 0;
    if (!asking->is_in_halves) {
        fill(keeper, asking->key, view, asking->turn, 0);
    } else if (core_cache_came(keeper->keep, &copy->kept, asking->turn, flags,
                               caller_now_us(session->caller))) {
        copy->view = view;
    }
}

static void begin_read(struct session *session, uint32_t key)
{
    struct kept_session *asking = session->own;
    struct keeper *keeper = keeper_of(session);
    char text[NAME_BYTES];
    struct span name = name_of(key, "", text);
    asking->is_in_halves = random_percent(&session->part->random, 15) && !has_marker(key);
    if (asking->is_in_halves) {
        asking->turn = core_cache_begin(keeper->keep, &keeper->copies[key].kept, name,
                                        caller_now_us(session->caller));
    } else if (keeper->takes_names) {
        core_cache_acquire_name(keeper->keep, name, true, on_acquired, NULL,
                                caller_now_us(session->caller));
        asking->turn = core_cache_turn(keeper->keep);
    } else {
        acquire(keeper, cache_lease_parent(name));
        asking->turn = core_cache_turn(keeper->keep);
    }
}

static void ask_read(struct session *session, uint32_t key, bool is_final)
{
    struct kept_session *asking = session->own;
    char texts[2][NAME_BYTES];
    struct cairn_request requests[2] = { 0 };
    size_t count = is_inner(key) ? 1 : 2;
    asking->count = asking->turn = 0;
    asking->key = key;
    for (uint32_t i = 0; i < count; i++) {
        ask_op(session, key + i)->kind = LINEAR_GET;
        requests[i] = (struct cairn_request){ .verb = CAIRN_GET,
                                              .key = texts[i],
                                              .key_size = key_of(key + i, texts[i]).size };
    }
    if (!is_final) {
        begin_read(session, key);
    }
    session_call(session, requests, count, hear_read);
}

/* --- Scans */

static void on_scanned(struct session *session, const struct cairn_entry *entry)
{
    struct kept_session *asking = session->own;
    char text[NAME_BYTES] = { 0 };
    CHECK(entry->key_size < NAME_BYTES);
    memcpy(text, entry->key, entry->key_size);
    uint32_t key = 2 * (uint32_t)strtoul(text + strlen("kept/"), NULL, 10);
    key += text[entry->key_size - 1] == 'x';
    CHECK(key < asking->count);
    uint64_t number = number_in(session, key, span_of(entry->value, entry->value_size));
    asking->scanned[key] = (struct shown){ LINEAR_OK, number, entry->meta.version };
}

/* Fills all names that the scan found, and completes their directories. */
static void fill_scanned(struct session *session)
{
    const struct kept_session *asking = session->own;
    struct keeper *keeper = keeper_of(session);
    uint64_t now_us = caller_now_us(session->caller);
    char text[NAME_BYTES];
    for (uint32_t key = 0; key < asking->count; key += 2) {
        struct view view = { asking->scanned[key], asking->scanned[key + 1] };
        if (view.own.outcome == LINEAR_ABSENT && view.below.outcome == LINEAR_ABSENT) {
            continue;
        }
        fill(keeper, key, view, asking->turn, 0);
        if (view.below.outcome == LINEAR_OK) {
            fill(keeper, key + 1, (struct view){ .own = view.below }, asking->turn, 0);
        }
        core_cache_complete(keeper->keep, name_of(key, "/", text), asking->turn, now_us);
    }
    core_cache_complete(keeper->keep, span_of_string("kept/"), asking->turn, now_us);
}

static void on_scan_ended(struct session *session, int status)
{
    struct kept_session *asking = session->own;
    uint64_t place = session_place(session);
    for (size_t key = 0; key < asking->count; key++) {
        struct linear_op *op = op_of(session, key);
        op->outcome = status == 0 ? asking->scanned[key].outcome : LINEAR_NOTHING;
        op->value = asking->scanned[key].value;
        op->version = asking->scanned[key].version;
        op->reply = place;
    }
    asking->is_late_listing = asking->is_late_listing && status == 0;
    if (status == 0 && may_fill(session) && !asking->is_late_listing) {
        fill_scanned(session);
    }
}

static void ask_scan(struct session *session)
{
    const struct kept_part *own = session->part->own;
    struct kept_session *asking = session->own;
    struct keeper *keeper = keeper_of(session);
    asking->count = 0;
    for (uint32_t key = 0; key < 2 * own->names; key++) {
        ask_op(session, key)->kind = LINEAR_GET;
        asking->scanned[key] = absent;
    }
    acquire(keeper, span_of_string("kept/"));
    asking->turn = core_cache_turn(keeper->keep);
    struct cairn_scan_options options = { .prefix = "kept/", .prefix_size = strlen("kept/") };
    session_scan(session, &options, on_scanned, on_scan_ended);
}

/* --- Writes */

struct writes {
    struct cairn_request requests[WRITES_MAX];
    char texts[WRITES_MAX][NAME_BYTES];
    struct buf values[WRITES_MAX];
};

static void begin_writes(struct session *session)
{
    struct kept_session *asking = session->own;
    struct keeper *keeper = keeper_of(session);
    asking->count = 0;
    asking->turn = keeper->is_exempt ? core_cache_turn(keeper->keep) : 0;
}

static struct cairn_request *add_write(struct session *session, struct writes *writes, uint32_t key,
                                       bool is_put)
{
    struct kept_part *own = session->part->own;
    struct kept_session *asking = session->own;
    size_t slot = asking->count;
    struct span name = key_of(key, writes->texts[slot]);
    struct linear_op *op = ask_op(session, key);
    op->kind = is_put ? LINEAR_PUT : LINEAR_DELETE;
    asking->before[slot] = cached(keeper_of(session), key);
    if (is_put) {
        op->value = ++own->next_value;
        struct value value = { .writer = session->writer, .number = op->value };
        value_make(&writes->values[slot], name, &value, random_below(&session->part->random, 100));
    }
    writes->requests[slot] = (struct cairn_request){ .verb = is_put ? CAIRN_PUT : CAIRN_DELETE,
                                                     .key = name.data,
                                                     .key_size = name.size,
                                                     .value = writes->values[slot].data,
                                                     .value_size = writes->values[slot].size };
    return &writes->requests[slot];
}

static void free_writes(struct writes *writes)
{
    for (size_t i = 0; i < WRITES_MAX; i++) {
        buf_fini(&writes->values[i]);
    }
}

/* Fills the written names from the reply. A name that had nothing below it is an empty directory. */
static void refill(struct session *session)
{
    struct kept_part *own = session->part->own;
    const struct kept_session *asking = session->own;
    for (size_t i = 0; i < asking->count && may_fill(session); i++) {
        const struct linear_op *op = op_of(session, i);
        uint32_t key = asking->asked[i].key;
        struct view view = { absent, asking->before[i].below };
        struct keeper *keeper = keeper_of(session);
        char text[NAME_BYTES];
        if (op->outcome != LINEAR_OK) {
            continue;
        }
        if (op->kind == LINEAR_PUT) {
            view.own = (struct shown){ LINEAR_OK, op->value, op->version };
        }
        own->refills += fill(keeper, key, view, asking->turn, CAIRN_KEEP_WRITTEN);
        if (view.below.outcome == LINEAR_ABSENT) {
            core_cache_complete(keeper->keep, name_of(key, "/", text), asking->turn,
                                caller_now_us(session->caller));
        }
    }
}

static void hear_write(struct session *session, const struct cairn_result *results, size_t count)
{
    hear_one(session, 0, &results[0]);
    refill(session);
}

static void ask_write(struct session *session, uint32_t key)
{
    struct writes writes = { 0 };
    begin_writes(session);
    add_write(session, &writes, key, random_percent(&session->part->random, 55));
    session_call(session, writes.requests, 1, hear_write);
    free_writes(&writes);
}

/* Sends a write and gives it up at once, so that it may land after the read that follows. */
static void ask_abandoned_write(struct session *session, uint32_t key)
{
    struct core *core = session->caller->core;
    uint64_t id, now_us = caller_now_us(session->caller);
    struct writes writes = { 0 };
    begin_writes(session);
    int status = core_submit(core, add_write(session, &writes, key, true), NULL, NULL, now_us, &id);
    CHECK(status == 0);
    op_of(session, 0)->outcome = LINEAR_UNKNOWN;
    free_writes(&writes);
    core_step(core, now_us);
    core_abandon(core, id);
    ask_read(session, key, false);
}

static void on_put_beside(void *arg, struct cairn_result *result)
{
    struct session *session = arg;
    if (!session->caller->core) {
        return; /* the world ends */
    }
    const struct kept_part *own = session->part->own;
    struct kept_session *asking = session->own;
    struct linear_op *op = &own->histories[asking->beside.key].ops[asking->beside.op];
    asking->beside.is_open = false;
    op->outcome = (uint8_t)session_outcome(CAIRN_PUT, result->status);
    op->existed = op->outcome == LINEAR_OK && result->existed;
    op->version = op->outcome == LINEAR_OK ? result->meta.version : 0;
    op->reply = op->outcome == LINEAR_UNKNOWN ? LINEAR_NEVER : session_place(session);
}

/* Sends a put and a scan together, so that the scan often misses the key. The put's reply is not
 * cached, so its name may be freed before the cache gets the listing. */
static void ask_scan_beside_put(struct session *session, uint32_t key)
{
    struct kept_session *asking = session->own;
    struct core *core = session->caller->core;
    uint64_t now_us = caller_now_us(session->caller);
    struct writes writes = { 0 };
    begin_writes(session);
    int status = core_submit(core, add_write(session, &writes, key, true), on_put_beside, session,
                             now_us, NULL);
    CHECK(status == 0);
    op_of(session, 0)->outcome = LINEAR_UNKNOWN;
    asking->beside.key = key;
    asking->beside.op = asking->asked[0].op;
    asking->beside.is_open = asking->is_late_listing = true;
    free_writes(&writes);
    core_step(core, now_us);
    ask_scan(session);
}

static void fill_late_listing(struct session *session)
{
    struct kept_session *asking = session->own;
    if (asking->is_late_listing && may_fill(session)) {
        fill_scanned(session);
        look(keeper_of(session), asking->beside.key);
    }
    asking->is_late_listing = false;
}

static void hear_transaction(struct session *session, const struct cairn_outcome *outcome)
{
    const struct kept_session *asking = session->own;
    uint8_t heard = outcome->status == CAIRN_UNSUPPORTED || outcome->status == CAIRN_ABORTED ||
                            outcome->status == CAIRN_NOT_FOUND
                        ? LINEAR_NOTHING
                        : (uint8_t)session_outcome(CAIRN_PUT, outcome->status);
    for (size_t i = 0; i < asking->count; i++) {
        struct linear_op *op = op_of(session, i);
        op->outcome = heard;
        op->existed = op->kind == LINEAR_DELETE && heard == LINEAR_OK;
        op->reply = heard == LINEAR_UNKNOWN ? LINEAR_NEVER : session_place(session);
    }
    refill(session);
}

/* Writes two names atomically, or renames one to the other, alone or with the key below it. Some
 * transactions are staged, so that their entries do not list the keys. */
static void ask_transaction(struct session *session, uint32_t from, uint32_t to)
{
    struct kept_session *asking = session->own;
    struct random *random = &session->part->random;
    struct writes writes = { 0 };
    bool is_rename = random_percent(random, 50);
    uint32_t first = random_percent(random, 20), last = first || random_percent(random, 20);
    begin_writes(session);
    for (uint32_t i = first; i <= last; i++) {
        add_write(session, &writes, from + i, !is_rename)->condition =
            is_rename ? CAIRN_IF_PRESENT : CAIRN_ALWAYS;
        add_write(session, &writes, to + i, true);
    }
    bool is_staged = random_percent(random, first ? 50 : 5);
    size_t frame_bytes = caller_swap_frame_bytes(session->caller, is_staged ? 1 : SIZE_MAX);
    struct cairn_transaction transaction = { .writes = writes.requests,
                                             .write_count = asking->count };
    session_transact(session, &transaction, hear_transaction);
    caller_swap_frame_bytes(session->caller, frame_bytes);
    free_writes(&writes);
}

static void kept_ask(struct session *session)
{
    const struct kept_part *own = session->part->own;
    const struct kept_session *asking = session->own;
    struct random *random = &session->part->random;
    uint32_t key = 2 * (uint32_t)random_below(random, own->names);
    uint32_t other = 2 * (uint32_t)random_below(random, own->names);
    bool is_forgetful =
        own->keepers[session->caller - session->part->workload->callers].is_forgetful;
    fill_late_listing(session);
    if (is_forgetful && !asking->beside.is_open && random_percent(random, 5)) {
        ask_scan_beside_put(session, key);
    } else if (random_percent(random, own->read_percent)) {
        if (random_percent(random, 5)) {
            ask_scan(session);
        } else {
            ask_read(session, key + (key % 6 == 0 && random_percent(random, 40)), false);
        }
    } else if (random_percent(random, 1) && !session->part->workload->calm_since_us) {
        ask_abandoned_write(session, key);
    } else if (key != other && random_percent(random, 30)) {
        ask_transaction(session, key, other);
    } else {
        ask_write(session, key + random_percent(random, own->below_percent));
    }
}

static bool kept_ask_final(struct session *session)
{
    struct kept_part *own = session->part->own;
    struct kept_session *asking = session->own;
    bool must_repeat = asking->must_repeat && asking->is_final;
    if (!must_repeat && own->next_final >= own->names) {
        return false;
    }
    asking->is_final = true;
    ask_read(session, must_repeat ? asking->key : 2 * own->next_final++, true);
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
    LOG_INFO(part->workload->logger,
             "kept: %lu cache hits, %lu from complete directories; %lu refills", own->looks,
             own->absent_looks, own->refills);
    schedule_note(part->workload->schedule, own->looks);
}

static void kept_begin(struct part *part)
{
    struct kept_part *own = part->own;
    own->names = (uint32_t)random_between(&part->random, 4, NAMES_MAX);
    own->read_percent = (uint32_t)random_between(&part->random, 75, 99);
    own->below_percent = (uint32_t)random_between(&part->random, 3, 40);
    own->pause_one_in = random_percent(&part->random, 30) ? 1500 : 15000;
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
