/* The life of an operation.
 *
 *             ┌──────────── HOMELESS (no topology yet, or no recent time)
 *             │             WINDOW (a write; too many are unanswered)
 *             ▼             GUARDED (a write; it waits for its guard or for an inquiry)
 *   submit → READY ──route──▶ QUEUED on a link ──exchange──▶ SENT ──answer──▶ DONE → callback
 *             ▲                                               │
 *             ├── PAUSED (backoff) ◀──── refused, link lost ──┤
 *             └────────── no answer for a while: also to another node, the first flight stays
 *
 * How long a while is: CORE_HEDGE_US when the link doesn't come up, or says nothing at all, so that
 * a machine that stands still costs little; else a third of the timeout.
 *
 * What may be repeated: statuses that say that nothing was applied, and everything that was lost,
 * since a write keeps its session number and client time and the servers apply a number once.
 * At the deadline a write that was sent and not answered ends as unknown, never as failed. The same
 * when a later attempt is refused for a reason that says nothing of the earlier one.
 *
 * The deadline: timeout_us after the call's last progress, so that a large batch may take longer
 * than one operation. Nodes are told one that lies a little before it (CORE_WORD_US): a write that
 * they could not apply is answered by then, and ends as not applied. A write is not sent any more
 * when its answer could not come in time, since that alone would make its outcome unknown.
 *
 * Progress is an answer, or the movement of a slow transfer that an open attempt depends on
 * (transport/bulk.c). Such an attempt neither times out nor is repeated.
 *
 * An operation without a deadline (CORE_NEVER_US) is repeated until it is answered or cancelled. A
 * node gets ATTEMPT_US for each attempt. write_outcome.h says when a write's outcome is unknown. */
#include <stdio.h>
#include <stdlib.h>

#include "base/internal_key.h"
#include "base/patch.h"
#include "client/core_private.h"
#include "client/cache/cache.h"
#include "client/file_access.h"
#include "client/files/ticket_cache.h"
#include "client/txn/key_notes.h"
#include "client/write_fence.h"
#include "client/write_session.h"
#include "client/write_outcome.h"

enum {
    ATTEMPT_US = 10 * 1000 * 1000,
    STAGED_ATTEMPT_US = 60 * 1000 * 1000, /* preparing a large transaction takes long */
};

static void operation_timer_fired(struct core *core, struct timer *timer);
static void operation_expire(struct core *core, struct operation *operation);

/* --- Submitting */

_Static_assert(LIMIT_VALUE_BYTES == 8 << 20, "so errors say");

static int request_check(const struct cairn_request *request)
{
    if (request->key_size == 0 || !request->key) {
        return ERR_KEY_EMPTY;
    }
    if (request->key_size > LIMIT_KEY_BYTES) {
        return ERR_KEY_TOO_LONG;
    }
    if (request->value_size > LIMIT_VALUE_BYTES) {
        return ERR_VALUE_TOO_LARGE;
    }
    bool is_read = request->verb == CAIRN_GET || request->verb == CAIRN_GET_META;
    bool asks_time = request->verb == CAIRN_FOLLOW && request->id == CAIRN_KEY_NOTE &&
                     request->consistency == CAIRN_SNAPSHOT;
    bool is_patch = request->verb == CAIRN_PUT && request->condition == FILE_ACCESS_PATCH;
    if ((unsigned)request->verb > CAIRN_FOLLOW ||
        ((unsigned)request->condition > CAIRN_IF_ID && !is_patch) ||
        request->condition == CAIRN_IF_VALUE || !identity_is_sound(request) ||
        (request->verb == CAIRN_FOLLOW &&
         (request->condition != CAIRN_ALWAYS ||
          (request->consistency != CAIRN_LINEARIZABLE && !asks_time))) ||
        (unsigned)request->consistency > CAIRN_SNAPSHOT || (unsigned)request->ack > CAIRN_ACK_ALL ||
        (is_read && request->max_staleness_ms && request->consistency < CAIRN_STALE) ||
        (request->consistency == CAIRN_SNAPSHOT &&
         (!request->snapshot || !(is_read || asks_time))) ||
        (is_read && request->condition != CAIRN_ALWAYS) ||
        (request->value_size && (!request->value || request->verb != CAIRN_PUT)) ||
        request->attributes.mask >= 2 * RECORD_STAMP_STATED) {
        return ERR_USAGE;
    }
    return 0;
}

/* Takes over what the request says about file identity. Returns the end of what it copied. */
static uint8_t *operation_init_identity(struct operation *operation,
                                        const struct cairn_request *request, uint8_t *bytes)
{
    bool is_stored = request->verb == CAIRN_PUT || request->verb == CAIRN_SETATTR;
    bool is_compared = request->condition == CAIRN_IF_ID;
    operation->id = is_stored || is_compared || request->verb == CAIRN_FOLLOW ? request->id : 0;
    operation->ctime_us = is_stored ? request->ctime_us : 0;
    operation->version = is_compared ? request->id : request->version;
    if (request->verb == CAIRN_FOLLOW) {
        operation->verb = CAIRN_GET;
        operation->space = CAIRN__V1__SPACE__NOTES;
        operation->is_alone = true;
    }
    if (request->verb <= CAIRN_GET_META &&
        internal_key_parse(span_of(request->key, request->key_size)).kind == INTERNAL_LOCK_TABLE) {
        operation->is_alone = true; /* a MULTI cannot name the lock place that gives the right */
    }
    if (request->ancestor_count == 0) {
        return bytes;
    }
    struct span ancestors = ancestors_of_caller(request);
    bytes += -(uintptr_t)bytes % ANCESTOR_BYTES;
    operation->ancestors = span_of(memcpy(bytes, ancestors.data, ancestors.size), ancestors.size);
    operation->is_alone = true; /* the message of a MULTI has no room for them */
    return bytes + ancestors.size;
}

/* Returns the author text that a request is sent with, or NULL. It may be in `room`. */
static const char *claim_of(const struct core *core, const struct cairn_request *request,
                            char room[AUTHOR_TEXT_BYTES_MAX + 1])
{
    const char *claim = request->claim ? request->claim : core->claim;
    if (core->label[0]) {
        core_copy_claim(core, claim, room);
        claim = room;
    }
    return claim[0] != '\0' && request->verb > CAIRN_GET_META ? claim : NULL;
}

static uint8_t *operation_init(struct core *core, struct call *call, struct operation *operation,
                               const struct cairn_request *request, uint8_t *bytes)
{
    operation->call = call;
    operation->verb = (uint8_t)request->verb;
    operation->condition = (uint8_t)request->condition;
    bytes = operation_init_identity(operation, request, bytes);
    operation->is_write = operation->verb > CAIRN_GET_META && operation->verb < CORE_OUTCOME;
    operation->consistency = operation->is_write
                                 ? CAIRN_LINEARIZABLE
                                 : consistency_of_caller(request->consistency, request->snapshot);
    char room[AUTHOR_TEXT_BYTES_MAX + 1];
    const char *claim = claim_of(core, request, room);
    if (claim) {
        size_t size = strlen(claim) + 1;
        operation->claim = memcpy(bytes, claim, size);
        bytes += size;
    }
    operation->ack = (uint8_t)request->ack;
    operation->fence = operation->is_write ? write_fence_of(request) : 0;
    operation->max_staleness_ms = operation->is_write ? 0
                                  : request->consistency == CAIRN_SNAPSHOT
                                      ? request->snapshot->id
                                      : request->max_staleness_ms;
    operation->attributes = request->attributes;
    bool is_read = request->verb == CAIRN_GET || request->verb == CAIRN_GET_META;
    operation->is_name =
        request->attributes.form == CAIRN_NAME && (is_read || request->verb == CAIRN_DELETE);
    operation->is_reference =
        (operation->is_name && is_read) ||
        (request->verb == CAIRN_GET && request->attributes.form == CAIRN_LARGE);
    operation->key = span_of(bytes, request->key_size);
    memcpy(bytes, request->key, request->key_size);
    bytes += request->key_size;
    operation->value = span_of(bytes, request->value_size);
    if (request->value_size) {
        memcpy(bytes, request->value, request->value_size);
    }
    uint32_t timeout_ms = request->timeout_ms ? request->timeout_ms : core->timeout_ms;
    operation->timeout_us = core_timeout_us(timeout_ms);
    operation->timer.fire = operation_timer_fired;
    operation->state = OPERATION_READY;
    core->open_gets += operation_is_get(operation);
    list_append(&core->ready, &operation->node); /* the step arms its timer: I2 of core.c */
    return bytes + request->value_size;
}

/* Zeroed but for the bytes of keys and values. NULL: there is no memory. */
static struct call *call_new(struct core *core, size_t count, size_t bytes)
{
    size_t head =
        sizeof(struct call) + count * (sizeof(struct operation) + sizeof(struct cairn_result));
    bool is_small = count == 1 && bytes <= CALL_SMALL_BYTES;
    struct list *kept = is_small ? list_take_first(&core->free_calls) : NULL;
    struct call *call =
        kept ? container_of(kept, struct call, node)
             : mem_try_alloc(core->gate, head + (is_small ? CALL_SMALL_BYTES : bytes));
    core->free_call_count -= kept != NULL;
    if (!call || !timers_reserve(core, count)) {
        mem_free(call);
        return NULL;
    }
    if (!slots_try_reserve(&core->calls, core->gate)) {
        timers_release(core, count);
        mem_free(call);
        return NULL;
    }
    memset(call, 0, head);
    call->is_small = is_small;
    return call;
}

/* The requests are right. */
static int call_make(struct core *core, const struct cairn_request *requests, size_t count,
                     struct call **out)
{
    size_t bytes = 0;
    for (size_t i = 0; i < count; i++) {
        bytes += requests[i].key_size + requests[i].value_size;
        if (requests[i].ancestor_count > 0) {
            bytes += ancestors_of_caller(&requests[i]).size + ANCESTOR_BYTES; /* with alignment */
        }
        char room[AUTHOR_TEXT_BYTES_MAX + 1];
        const char *claim = claim_of(core, &requests[i], room);
        bytes += claim ? strlen(claim) + 1 : 0;
    }
    struct call *call = call_new(core, count, bytes);
    if (!call) {
        core_set_error(core, ERR_NO_MEMORY, NULL);
        return ERR_NO_MEMORY;
    }
    size_t head = sizeof *call + count * sizeof call->operations[0];
    call->count = call->left = count;
    call->progress_us = core->now_us;
    call->results = (struct cairn_result *)((uint8_t *)call + head);
    uint8_t *at = (uint8_t *)(call->results + count);
    for (size_t i = 0; i < count; i++) {
        at = operation_init(core, call, &call->operations[i], &requests[i], at);
        call->operations[i].is_bulk = bytes > CORE_BULK_BYTES;
    }
    core->stats.requests += count;
    call->id = slots_put(&core->calls, call);
    if (count == 0) {
        list_append(&core->finished, &call->node);
    }
    *out = call;
    return 0;
}

static int call_submit(struct core *core, const struct cairn_request *requests, size_t count,
                       uint64_t now_us, struct call **out)
{
    for (size_t i = 0; i < count; i++) {
        int status = request_check(&requests[i]);
        if (status) {
            core_set_error(core, status,
                           status == ERR_VALUE_TOO_LARGE ? "8 MiB in one request" : NULL);
            return status;
        }
        const char *fault =
            requests[i].condition == FILE_ACCESS_PATCH
                ? patch_find_fault(span_of(requests[i].value, requests[i].value_size))
                : NULL;
        if (fault) {
            core_set_error(core, ERR_USAGE, fault);
            return ERR_USAGE;
        }
        if (requests[i].claim && !core_check_claim(core, requests[i].claim)) {
            return ERR_USAGE;
        }
    }
    if (now_us > core->now_us) {
        core->now_us = now_us;
    }
    return call_make(core, requests, count, out);
}

int call_submit_question(struct core *core, const struct core_question *question, cairn_done done,
                         void *arg, uint64_t *id)
{
    struct cairn_request request = { .verb = (enum cairn_verb)question->verb,
                                     .key = question->key.data,
                                     .key_size = question->key.size,
                                     .value = question->value.data,
                                     .value_size = question->value.size,
                                     .consistency =
                                         question->is_stale_read ? CAIRN_STALE : CAIRN_LINEARIZABLE,
                                     .claim = question->claim ? question->claim : "",
                                     .timeout_ms = question->timeout_ms };
    uint8_t keys[2 * LIMIT_KEY_BYTES];
    if (question->file.size > 0) { /* it is copied with the key, at no cost to other requests */
        request.key_size += question->file.size;
        CHECK(request.key_size <= sizeof keys);
        request.key = memcpy(keys, question->key.data, question->key.size);
        memcpy(keys + question->key.size, question->file.data, question->file.size);
    }
    struct call *call;
    int status = call_make(core, &request, 1, &call);
    if (status == 0) {
        call->operations[0].key.size = question->key.size;
        call->operations[0].file_size = (uint16_t)question->file.size;
        call->operations[0].is_patient = question->is_patient;
        call->operations[0].is_staged = question->is_staged;
        call->operations[0].is_unguarded = question->is_unguarded;
        call->operations[0].space = (uint8_t)question->space;
        call->operations[0].is_bulk |= question->space == CAIRN__V1__SPACE__CHUNKS;
        call->operations[0].slice_offset = question->slice_offset;
        call->operations[0].slice_size = question->slice_size;
        call->operations[0].group = question->group;
        call->keeps_frame = question->keeps_frame;
        call->done_one = done;
        call->arg = arg;
        if (id) {
            *id = call->id;
        }
    }
    return status;
}

uint8_t *call_take_memory(struct core *core, uint64_t id)
{
    struct call *call = slots_find(&core->calls, id);
    CHECK(call && call->memory);
    uint8_t *memory = call->memory;
    call->memory = NULL;
    call->results[0].value = NULL;
    return memory;
}

int call_submit_put(struct core *core, const struct cairn_request *request, bool is_reference,
                    cairn_done done, void *arg, uint64_t *id)
{
    struct call *call;
    int status = call_submit(core, request, 1, core->now_us, &call);
    if (status == 0) {
        call->operations[0].is_reference = is_reference;
        call->done_one = done;
        call->arg = arg;
        *id = call->id;
    }
    return status;
}

void call_skip_guard(struct core *core, uint64_t id)
{
    struct call *call = slots_find(&core->calls, id);
    CHECK(call && call->operations[0].state == OPERATION_READY);
    call->operations[0].is_unguarded = true;
}

void core_guard(struct core *core, uint64_t id, struct write_guard *guard)
{
    struct call *call = slots_find(&core->calls, id);
    CHECK(call);
    call->guard = guard;
}

void core_review_guards(struct core *core)
{
    core->wants_review = true;
}

void call_review_guards(struct core *core)
{
    size_t at = 0;
    struct call *call;
    while ((call = slots_next(&core->calls, &at))) {
        for (size_t i = 0; call->guard && i < call->count; i++) {
            struct operation *operation = &call->operations[i];
            if (operation->is_write && operation->state != OPERATION_DONE &&
                write_guard_gives_up(call->guard)) {
                /* One that follows a hard link writes through calls of its own. */
                operation->may_have_happened |= operation->following != NULL;
                operation_expire(core, operation);
            }
        }
    }
    call_wake(core, &core->guarded, UINT64_MAX);
}

bool call_may_have_written(const struct core *core, uint64_t id)
{
    const struct call *call = slots_find(&core->calls, id);
    for (size_t i = 0; call && i < call->count; i++) {
        const struct operation *operation = &call->operations[i];
        if (operation->is_write &&
            (operation->state == OPERATION_DONE || write_is_open(operation))) {
            return true;
        }
    }
    return false;
}

void core_note_append(struct core *core, uint64_t id, size_t appended)
{
    struct call *call = slots_find(&core->calls, id);
    CHECK(call && call->count == 1);
    struct operation *put = &call->operations[0];
    CHECK(put->verb == CAIRN_PUT && put->condition == CAIRN_IF_VERSION);
    CHECK(appended <= put->value.size);
    put->appended = internal_key_is_inside(put->key) ? 0 : (uint32_t)appended;
    put->is_bulk = put->is_bulk && (put->appended == 0 || appended > CORE_BULK_BYTES);
}

struct session_mark call_mark(struct core *core, uint64_t id)
{
    const struct call *call = slots_find(&core->calls, id);
    const struct operation *operation = call ? &call->operations[0] : NULL;
    return operation ? (struct session_mark){ operation->session_low, operation->number,
                                              operation->client_time, operation->commit }
                     : (struct session_mark){ 0 };
}

int core_submit_many(struct core *core, const struct cairn_request *requests, size_t count,
                     cairn_done_many done, void *arg, uint64_t now_us, uint64_t *id)
{
    struct call *call;
    int status = call_submit(core, requests, count, now_us, &call);
    if (status == 0) {
        call->done_many = done;
        call->arg = arg;
        if (id) {
            *id = call->id;
        }
    }
    return status;
}

int core_submit(struct core *core, const struct cairn_request *request, cairn_done done, void *arg,
                uint64_t now_us, uint64_t *id)
{
    struct call *call;
    int status = call_submit(core, request, 1, now_us, &call);
    if (status == 0) {
        call->done_one = done;
        call->arg = arg;
        if (id) {
            *id = call->id;
        }
    }
    return status;
}

/* --- Ending */

static void call_cancel(struct core *core, struct call *call)
{
    for (size_t i = 0; i < call->count; i++) {
        if (call->operations[i].state != OPERATION_DONE) {
            operation_finish(core, &call->operations[i], ERR_CANCELLED);
        }
    }
}

void core_cancel(struct core *core, uint64_t id)
{
    struct call *call = slots_find(&core->calls, id);
    if (call) {
        call_cancel(core, call);
    } else {
        ask_cancel(core, id, true);
    }
}

void core_abandon(struct core *core, uint64_t id)
{
    struct call *call = slots_find(&core->calls, id);
    if (call) {
        call->done_one = NULL;
        call->done_many = NULL;
        call_cancel(core, call);
    } else {
        ask_cancel(core, id, false);
    }
}

void call_cancel_all(struct core *core)
{
    size_t at = 0;
    struct call *call;
    while ((call = slots_next(&core->calls, &at))) {
        call_cancel(core, call);
    }
}

void call_fail_all(struct core *core, int status)
{
    size_t at = 0;
    struct call *call;
    while ((call = slots_next(&core->calls, &at))) {
        for (size_t i = 0; i < call->count; i++) {
            struct operation *operation = &call->operations[i];
            /* An operation that waits for calls of its own ends with their result. */
            if (operation->state != OPERATION_DONE && !operation->gathering &&
                !operation->following) {
                operation_finish(core, operation,
                                 operation->may_have_happened ? ERR_UNKNOWN_OUTCOME : status);
            }
        }
    }
}

static void call_free(struct core *core, struct call *call)
{
    slots_take(&core->calls, call->id);
    timers_release(core, call->count);
    for (size_t i = 0; i < call->count; i++) {
        free(call->memory ? call->memory : (void *)(uintptr_t)call->results[i].value);
    }
    if (call->is_small && core->free_call_count < CORE_KEPT_MAX) {
        list_prepend(&core->free_calls, &call->node);
        core->free_call_count++;
    } else {
        mem_free(call);
    }
}

void call_fini(struct core *core)
{
    struct list *node;
    while ((node = list_take_first(&core->free_calls))) {
        mem_free(container_of(node, struct call, node));
    }
}

/* Calls back for what had finished when this began: what finishes meanwhile has its turn in the
 * next step. */
int call_callbacks(struct core *core)
{
    struct list batch;
    list_init(&batch);
    struct list *node;
    while ((node = list_take_first(&core->finished))) {
        list_append(&batch, node);
    }
    int calls = 0;
    while ((node = list_take_first(&batch))) {
        struct call *call = container_of(node, struct call, node);
        if (call->definitions.size > 0) {
            announce_begin(core, call);
            continue;
        }
        if (call->done_one) {
            call->done_one(call->arg, call->results);
            calls++;
        } else if (call->done_many) {
            call->done_many(call->arg, call->results, call->count);
            calls++;
        }
        call_free(core, call);
    }
    return calls;
}

void operation_finish(struct core *core, struct operation *operation, int status)
{
    CHECK(operation->state != OPERATION_DONE);
    struct call *call = operation->call;
    operation->state = OPERATION_DONE;
    core->open_gets -= operation_is_get(operation);
    if (core->keep && operation->number) {
        core_cache_end_write(core->keep, operation, status);
    }
    bool is_unknown = status == ERR_UNKNOWN_OUTCOME || status == ERR_CANCELLED;
    bool is_guarded = call->guard && operation->space == CAIRN__V1__SPACE__KEYS; /* not an upload */
    bool is_in_doubt = is_unknown && is_guarded && operation->number && write_is_open(operation) &&
                       write_begin_doubt(core, operation);
    gather_abandon(operation);
    names_abandon(operation);
    tickets_abandon(core, operation);
    write_abandon_inquiry(operation);
    list_remove(&operation->node);
    timer_clear(core, &operation->timer);
    while (operation->flight_count) {
        operation_unhook(operation, operation->flights[0].flight);
    }
    if (operation->number && !is_in_doubt) {
        session_end_write(core, operation, is_unknown && operation->verb == CORE_TXN);
    }
    call->results[operation - call->operations].status = status;
    if (operation->verb == CAIRN_PUT && status == 0 && operation->space == CAIRN__V1__SPACE__KEYS) {
        announce_note(core, &call->definitions, operation->key, operation->value);
    }
    if (!err_is_answer(status) && status != ERR_CANCELLED) {
        core_set_error(core, status, core_trouble(core));
    }
    if (err_is_answer(status)) { /* else the operations of a call would time out one by one */
        call->progress_us = core->now_us;
        call->renewals = 0;
        core->told_us = 0;
        core->served_us = core->now_us;
    }
    CHECK(call->left > 0);
    if (--call->left == 0) {
        list_append(&core->finished, &call->node);
    }
}

/* --- Flights */

void operation_hook(struct operation *operation, struct flight *flight, uint32_t slot)
{
    CHECK(operation->flight_count < OPERATION_FLIGHTS);
    flight->operations[slot] = operation;
    operation->flights[operation->flight_count].flight = flight;
    operation->flights[operation->flight_count].slot = slot;
    operation->flight_count++;
}

/* An attempt ends, and the next one gets a whole timeout if this one was making progress. Other
 * answers that were arriving count only if the link was lost, because they hid no refusal. */
static void call_keep_progress(struct call *call, const struct flight *flight)
{
    uint64_t moved_us =
        flight->link->state == LINK_READY ? flight->moved_us : flight_moved_us(flight);
    if (moved_us > call->progress_us && call->renewals < CORE_RENEWALS_MAX) {
        call->progress_us = moved_us;
        call->renewals++;
    }
}

void operation_unhook(struct operation *operation, struct flight *flight)
{
    call_keep_progress(operation->call, flight);
    for (uint8_t i = 0; i < operation->flight_count; i++) {
        if (operation->flights[i].flight == flight) {
            CHECK(flight->operations[operation->flights[i].slot] == operation);
            flight->operations[operation->flights[i].slot] = NULL;
            memmove(&operation->flights[i], &operation->flights[i + 1],
                    (size_t)(operation->flight_count - i - 1) * sizeof operation->flights[0]);
            operation->flight_count--;
            return;
        }
    }
    CHECK(!"the flight is one of the operation's");
}

/* --- Time */

uint64_t operation_answer_due_us(const struct operation *operation)
{
    uint64_t fifth = operation->timeout_us / 5;
    return operation->call->progress_us + operation->timeout_us -
           (fifth < CORE_WORD_US ? fifth : CORE_WORD_US);
}

/* Returns how long a node may take for one attempt. */
static uint64_t operation_attempt_us(const struct operation *operation)
{
    return operation->timeout_us != CORE_NEVER_US ? operation->timeout_us
           : operation->is_staged                 ? STAGED_ATTEMPT_US
                                                  : ATTEMPT_US;
}

uint32_t operation_node_deadline_ms(const struct core *core, const struct operation *operation)
{
    return operation->timeout_us == CORE_NEVER_US
               ? (uint32_t)(operation_attempt_us(operation) / 1000)
               : core_left_ms(core->now_us, operation_answer_due_us(operation));
}

void call_excuse_all(struct core *core, uint64_t away_us)
{
    size_t at = 0;
    struct call *call;
    while ((call = slots_next(&core->calls, &at))) {
        call->progress_us = core_excuse(core, call->progress_us, away_us);
        for (size_t i = 0; i < call->count; i++) {
            struct operation *operation = &call->operations[i];
            operation->routed_us = core_excuse(core, operation->routed_us, away_us);
        }
    }
}

void call_excuse_new(struct core *core)
{
    LIST_FOR(at, &core->ready)
    {
        struct operation *operation = container_of(at, struct operation, node);
        if (!operation->timer.slot) { /* I2 of core.c */
            operation->call->progress_us = core->now_us;
        }
    }
}

/* Returns when an open attempt last made progress, but no earlier than since_us. */
static uint64_t operation_moved_us(const struct operation *operation, uint64_t since_us)
{
    for (uint8_t i = 0; i < operation->flight_count; i++) {
        uint64_t moved_us = flight_moved_us(operation->flights[i].flight);
        since_us = moved_us > since_us ? moved_us : since_us;
    }
    return since_us;
}

/* Writes that nobody works on end when it is too late to send them. */
static uint64_t operation_deadline(const struct operation *operation)
{
    return operation->is_write && operation->flight_count == 0
               ? operation_answer_due_us(operation)
               : operation_moved_us(operation, operation->call->progress_us) +
                     operation->timeout_us;
}

bool operation_may_fly(const struct core *core, const struct operation *operation,
                       const struct link *link)
{
    for (uint8_t i = 0; i < operation->flight_count; i++) {
        if (operation->flights[i].flight->link == link) {
            return false;
        }
    }
    /* Past its own deadline, a read only waits for the attempt that is making progress. */
    bool is_late = operation->is_write
                       ? core->now_us >= operation_answer_due_us(operation)
                       : operation->flight_count > 0 &&
                             core->now_us >= operation->call->progress_us + operation->timeout_us;
    return !is_late && !operation->refusal && operation->flight_count < OPERATION_FLIGHTS;
}

static void operation_set_timer(struct core *core, struct operation *operation)
{
    uint64_t deadline = operation_deadline(operation);
    bool has_retry = operation->state == OPERATION_PAUSED || operation->state == OPERATION_QUEUED ||
                     operation->state == OPERATION_SENT;
    uint64_t due = has_retry && operation->retry_us < deadline ? operation->retry_us : deadline;
    timer_set(core, &operation->timer, due);
}

static uint64_t operation_resend_us(const struct operation *operation)
{
    uint64_t third = operation_attempt_us(operation) / 3;
    return third > CORE_HEDGE_US ? third : CORE_HEDGE_US;
}

static void operation_make_ready(struct core *core, struct operation *operation)
{
    list_remove(&operation->node);
    operation->state = OPERATION_READY;
    list_append(&core->ready, &operation->node);
    operation_set_timer(core, operation);
}

void call_wake(struct core *core, struct list *list, uint64_t count_max)
{
    struct list *node;
    for (uint64_t i = 0; i < count_max && (node = list_take_first(list)); i++) {
        struct operation *operation = container_of(node, struct operation, node);
        operation->state = OPERATION_READY;
        list_append(&core->ready, node);
    }
}

/* Whether its last attempt may still be in the buffer of a proxy (transport/bulk.c). */
static bool operation_is_draining(const struct operation *operation)
{
    uint8_t flights = operation->flight_count;
    return operation->state == OPERATION_SENT && flights > 0 &&
           operation->flights[flights - 1].flight->link->progress.upload == UPLOAD_DRAINING;
}

/* When an operation that waits for an answer asks another node. Of a silent link after
 * CORE_HEDGE_US, then after twice that (the other node may have passed it on to the one that stands
 * still, and know better by then), and no more: beyond, patience, or an overloaded cluster would
 * get its load many times. Not after a failure: when a node has died, silence is an election's, and
 * the other node has parked the request until there is a primary. Not for large values, nor
 * for transactions whose parts are staged: those take long, and each node that is asked does all of it.
 * Not for bulk data on a congested network, where a second answer would only delay the first. */
static uint64_t operation_ask_again_us(const struct core *core, const struct operation *operation)
{
    uint64_t patient =
        operation_moved_us(operation, operation->routed_us) + operation_resend_us(operation);
    if (operation->is_bulk && bulk_is_congested(core)) {
        uint64_t soon = core->now_us + CORE_PULSE_US;
        return patient < soon && operation_is_draining(operation) ? soon : patient;
    }
    uint64_t hedged = operation->routed_us + CORE_HEDGE_US;
    if (operation->state == OPERATION_SENT && operation->flight_count > 0) {
        uint8_t flights = operation->flight_count;
        bool may_hedge = flights < OPERATION_FLIGHTS && operation->retries == 0 &&
                         !operation->is_staged && operation->value.size <= CORE_HEDGE_BYTES_MAX;
        const struct link *link = operation->flights[flights - 1].flight->link;
        hedged = may_hedge ? link->heard_us + ((uint64_t)CORE_HEDGE_US << (flights - 1)) : patient;
    }
    return hedged < patient ? hedged : patient;
}

static void operation_timer_fired(struct core *core, struct timer *timer)
{
    struct operation *operation = container_of(timer, struct operation, timer);
    if (core->now_us >= operation_deadline(operation)) {
        operation_expire(core, operation);
        return;
    }
    bool is_waiting = operation->state == OPERATION_SENT || operation->state == OPERATION_QUEUED;
    if (is_waiting) {
        operation->retry_us = operation_ask_again_us(core, operation); /* the link was heard */
    }
    if (operation->state == OPERATION_PAUSED && core->now_us >= operation->retry_us) {
        operation_make_ready(core, operation);
    } else if (is_waiting && core->now_us >= operation->retry_us) {
        operation->avoid = operation->asked;
        operation->last_status = ERR_TIMEOUT;
        core->stats.retries++;
        operation_make_ready(core, operation);
    } else {
        operation_set_timer(core, operation); /* the call made progress meanwhile */
    }
}

/* What to say when time is up. */
static void operation_expire(struct core *core, struct operation *operation)
{
    int last = operation->last_status;
    if (write_is_open(operation)) {
        last = ERR_UNKNOWN_OUTCOME;
    } else if (!core->was_reached) {
        last = ERR_CONNECT;
    } else if (operation->flight_count || operation->state == OPERATION_WINDOW ||
               last == ERR_OVERDUE) {
        last = ERR_TIMEOUT;
    } else if (last != ERR_BUSY && last != ERR_TIMEOUT && last != ERR_LOCKED) {
        last = ERR_UNAVAILABLE;
    }
    operation_finish(core, operation, last);
}

/* --- Routing and repeating */

static void operation_pause(struct core *core, struct operation *operation, uint64_t us)
{
    list_remove(&operation->node);
    operation->state = OPERATION_PAUSED;
    operation->retry_us = core->now_us + us + 1;
    operation_set_timer(core, operation);
}

static void operation_wait(struct core *core, struct operation *operation,
                           enum operation_state state, struct list *list)
{
    operation->state = state;
    list_append(list, &operation->node);
    operation_set_timer(core, operation);
}

size_t operation_partition(const struct core *core, const struct operation *operation)
{
    return operation->group != 0 ? route_find_group(core, operation->group)
                                 : topology_locate(core->topology, operation->key);
}

/* Whether the cluster must be heard before this operation is sent: where to, or at what time. */
static bool operation_needs_word(const struct core *core, const struct operation *operation)
{
    bool may_be_dated = operation->is_write && !write_is_open(operation);
    return !core->topology || (may_be_dated && core->now_us - core->time_us > CORE_TIME_AGE_US);
}

/* Linearizable gets that are under way at the same time go to one node, which answers for every replica that it holds: so they share
 * frames. A lone one, or one that is asked again, goes to the primary. */
static bool may_go_home(const struct core *core, const struct operation *operation)
{
    return core->open_gets > 1 && operation_is_get(operation) && operation->retries == 0 &&
           operation->redirects == 0 && operation->flight_count == 0 && operation->avoid == 0;
}

/* Returns the link to the node that has kept the write's payload, or NULL. It is no bulk link, on
 * which the write could be late again. */
static struct link *find_holder(struct core *core, const struct operation *operation)
{
    for (size_t i = 0; operation->held_at != 0 && i < core->topology->node_count; i++) {
        struct link *link = route_node_link(core, i);
        if (core->topology->nodes[i].id == operation->held_at && link_is_usable(link)) {
            return link;
        }
    }
    return NULL;
}

static struct link *operation_choose(struct core *core, const struct operation *operation,
                                     size_t partition)
{
    struct link *holder = find_holder(core, operation);
    if (holder) {
        return holder;
    }
    if (operation->is_bulk) {
        return route_choose_bulk(core, partition, operation->avoid,
                                 operation->consistency == CAIRN_STALE);
    }
    if (operation->consistency == CAIRN_STALE) {
        return route_choose_replica(core, partition, operation->avoid);
    }
    struct link *home = may_go_home(core, operation) ? route_choose_home(core, partition) : NULL;
    return home ? home : route_choose(core, partition, operation->avoid);
}

/* Lets the cache drop what a write changes. Returns false if the write must wait or has ended. */
static bool operation_passes_cache(struct core *core, struct operation *operation)
{
    int status = core_cache_begin_write(core->keep, operation);
    if (status == ERR_BUSY) {
        operation_wait(core, operation, OPERATION_WINDOW, &core->window);
    } else if (status != 0) {
        bool is_open = operation->may_have_happened || operation->flight_count > 0;
        operation_finish(core, operation, is_open ? ERR_UNKNOWN_OUTCOME : status);
    }
    return status == 0;
}

/* Returns false if the write must wait for its guard or for the session table, or has ended. */
static bool operation_passes_guard(struct core *core, struct operation *operation)
{
    enum write_verdict verdict = write_ask_guard(operation);
    if (verdict == WRITE_GO) {
        return true;
    }
    if (verdict == WRITE_GIVE_UP) {
        operation_expire(core, operation);
    } else if (write_is_open(operation)) {
        write_inquire(core, operation);
    } else if (verdict == WRITE_WAIT) {
        operation->last_status = ERR_TIMEOUT;
        operation_wait(core, operation, OPERATION_GUARDED, &core->guarded);
    } else {
        operation_finish(core, operation, ERR_GUARDED);
    }
    return false;
}

/* Returns false if the write must wait or has ended. */
static bool operation_prepare_write(struct core *core, struct operation *operation)
{
    if (!operation_passes_guard(core, operation) ||
        (write_is_aging(core, operation) && !write_renew(core, operation))) {
        return false;
    }
    if (operation->number == 0 && !session_begin_write(core, operation)) {
        operation_wait(core, operation, OPERATION_WINDOW, &core->window);
        return false;
    }
    return true;
}

static void operation_route(struct core *core, struct operation *operation)
{
    if (operation_needs_word(core, operation)) {
        operation_wait(core, operation, OPERATION_HOMELESS, &core->homeless);
        core->topology_wanted = true;
        return;
    }
    if (operation->is_name && operation->verb == CAIRN_DELETE) { /* it would only be refused */
        if (!names_follow(core, operation)) {
            operation_finish(core, operation, ERR_NO_MEMORY);
        }
        return;
    }
    if (core->tickets && tickets_fetch(core, operation, false)) {
        return;
    }
    if (operation->is_write && !operation_prepare_write(core, operation)) {
        return;
    }
    if (core->reads_stale && operation->consistency == CAIRN_LINEARIZABLE &&
        (operation->verb == CAIRN_GET || operation->verb == CAIRN_GET_META) &&
        operation->space != CAIRN__V1__SPACE__NOTES) {
        operation->consistency = CAIRN_STALE;
    }
    if (core->keep && operation->number && !operation_passes_cache(core, operation)) {
        return;
    }
    size_t partition = operation_partition(core, operation);
    struct link *link = operation_choose(core, operation, partition);
    operation->avoid = 0;
    if (!link) {
        operation->last_status = core->was_reached ? ERR_UNAVAILABLE : ERR_CONNECT;
        core->topology_wanted = true;
        bool is_long = core->now_us - operation->call->progress_us > ATTEMPT_US;
        operation_pause(core, operation,
                        core_jitter(core, is_long ? CORE_RETRY_MAX_US : CORE_LINK_BACKOFF_MIN_US));
        return;
    }
    operation->asked = link->node_id;
    operation->is_at_preferred =
        link_ordinary(link) == route_node_link(core, route_preferred(core, partition));
    operation->routed_us = core->now_us;
    operation->retry_us = operation_ask_again_us(core, operation);
    operation_wait(core, operation, OPERATION_QUEUED, &link->queue);
    link_connect(core, link);
}

void call_route(struct core *core)
{
    struct list *node;
    while (
        (node = list_take_first(&core->ready))) { /* routing makes nothing ready again: it ends */
        operation_route(core, container_of(node, struct operation, node));
    }
}

void operation_retry(struct core *core, struct operation *operation, int status, bool at_once)
{
    operation->last_status = status;
    core->stats.retries++;
    if (core->now_us >= operation_deadline(operation)) {
        operation_expire(core, operation);
        return;
    }
    if (at_once && operation->redirects < CORE_REDIRECTS_AT_ONCE) {
        operation->redirects++;
        operation_make_ready(core, operation);
        return;
    }
    operation->redirects = 0;
    uint32_t retries = operation->retries;
    operation->retries += operation->retries < UINT16_MAX;
    operation_pause(core, operation,
                    core_backoff(core, retries, CORE_RETRY_MIN_US, CORE_RETRY_MAX_US));
}
