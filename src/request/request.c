/* The request: see request.h. Here: its life from arrival to answer, and deadlines. request_route.c
 * asks other nodes.
 *
 *   request_start → its verb's start → (parked, look_again)* → (request_tell)* → request_answer
 *
 * A request that finds no primary is parked and looked at again every tick. If the node may be on
 * the wrong side of a network split, the request is expired early with ERR_NOT_PRIMARY, on which
 * clients of every release try another node. Each request has an arena; finished structs are kept
 * for reuse. */
#include <stdio.h>

#include "base/check.h"
#include "base/hlc.h"
#include "query/index_definition.h"
#include "request/audit.h"
#include "request/held_payloads.h"
#include "request/large/chunk_holds.h"
#include "request/lock/row_locks.h"
#include "request/mounts/verb_mounts.h"
#include "request/scan/count_memo.h"
#include "request/request_private.h"
#include "request/sampler.h"
#include "request/share/verb_top.h"
#include "request/usage/meter.h"
#include "wire/gets_page.h"

enum {
    REQUEST_TIMEOUT_MS = 10 * 1000, /* when the asker names none */
    REQUEST_TIMEOUT_MS_MAX = 600 * 1000,
    /* Whoever asks waits until the deadline and no longer: it is answered so much before, or a fifth of its time. */
    ANSWER_AHEAD_US = 60 * 1000, /* deadlines are looked at every 50 ms */
    FREE_REQUESTS_MAX = 1024,
    SMALL_ANSWER_BYTES = 512, /* an operation's answer, as a rule */
    SLOW_US = 1000 * 1000,
    SLOW_LOG_US = 10 * 1000 * 1000, /* one line for all in that time */
};

void request_origin_init(struct request_origin *origin,
                         void (*respond)(struct request_origin *origin, const struct frame *frame,
                                         const struct conn_piece *pieces, size_t count),
                         size_t (*room)(struct request_origin *origin),
                         void (*abandon)(struct request_origin *origin))
{
    origin->is_node = origin->is_restorer = false;
    origin->principal = NULL;
    origin->client = NULL;
    origin->account = NULL;
    origin->account_seen = 0;
    list_init(&origin->requests);
    list_init(&origin->row_locks);
    origin->voucher = (struct row_lock_voucher){ 0 };
    origin->count = origin->bytes = origin->waiting = 0;
    origin->traffic = (struct request_traffic){ 0 };
    origin->outflow = (struct outflow_origin){ 0 };
    list_init(&origin->outflow.queue);
    origin->bulk = (struct bulk_origin){ 0 };
    origin->respond = respond;
    origin->room = room;
    origin->abandon = abandon;
}

/* --- Memory */

void request_set_kind(struct request *request, enum mem_kind kind)
{
    request->arena.gate = env_gate(request->host->env, kind);
    request->arena.has_refused = false;
}

bool request_reserve(struct request *request, size_t size, size_t count)
{
    return arena_try_reserve(&request->arena, size, count);
}

void *request_take(struct request *request, size_t size)
{
    return memset(arena_take(&request->arena, size), 0, size);
}

void *request_try_alloc(struct request *request, size_t size)
{
    void *memory = arena_try_alloc(&request->arena, size);
    return memory ? memset(memory, 0, size) : NULL;
}

/* NULL when there is no memory. */
static struct request *request_new(struct requests *requests)
{
    struct list *free_one = list_take_first(&requests->free);
    struct request *request;
    if (free_one) {
        request = container_of(free_one, struct request, link);
        struct arena arena = request->arena;
        memset(request, 0, REQUEST_CLEARED_BYTES);
        request->arena = arena;
        requests->free_count--;
    } else {
        request = MEM_TRY_NEW(env_gate(requests->host.env, MEM_REQUEST), struct request);
        if (!request) {
            return NULL;
        }
    }
    request->host = &requests->host;
    request_set_kind(request, MEM_REQUEST);
    request->allocator = message_allocator(&request->arena);
    list_init(&request->forwards);
    list_append(&requests->all, &request->link);
    return request;
}

void request_leave_origin(struct request *request)
{
    list_remove(&request->origin_link);
    request->origin->count--;
    request->origin->waiting -= request->is_waiting;
    request->origin->bytes -= request->counted_bytes;
    request->origin = NULL;
}

void request_set_waiting(struct request *request)
{
    CHECK(request->origin && !request->is_waiting);
    request->is_waiting = true;
    request->origin->waiting++;
}

void request_name_key(struct request *request, struct span key)
{
    request->named_size =
        (uint8_t)(key.size < sizeof request->small_key ? key.size : sizeof request->small_key);
    if (key.size > 0) {
        memcpy(request->small_key, key.data, request->named_size);
    }
}

static void note_slow_sender(struct requests *requests, const struct request *request)
{
    const struct request_client *client = request->origin ? request->origin->client : NULL;
    snprintf(requests->slow.user, sizeof requests->slow.user, "%s",
             request->account ? request->account->load.user : "");
    snprintf(requests->slow.address, sizeof requests->slow.address, "%s",
             client ? client->origin->principal->from : "?");
    snprintf(requests->slow.program, sizeof requests->slow.program, "%s",
             client ? client->program : "");
    access_escape(request->operation_count > 0 ? request->operations[0].key
                                               : span_of(request->small_key, request->named_size),
                  requests->slow.key);
}

static void note_slow(struct requests *requests, const struct request *request, uint64_t took_us)
{
    requests->slow.count++;
    if (took_us > requests->slow.longest_us) {
        requests->slow.longest_us = took_us;
        requests->slow.verb = request->verb;
        requests->slow.group = request->operation_count == 1 ? request->operations[0].group : 0;
        note_slow_sender(requests, request);
    }
}

/* Before what belongs to it is freed. */
static void measure(struct requests *requests, const struct request *request)
{
    uint64_t took_us = env_now_us(requests->host.env) - request->started_us;

    latency_note(&requests->host.latencies->verbs[request->verb], took_us);
    if (took_us >= SLOW_US && request->hops == 0) {
        note_slow(requests, request, took_us);
    }
}

static void request_free(struct request *request)
{
    struct requests *requests = request_owner(request);
    if (request->is_freed) {
        *request->is_freed = true;
    }
    if (request->audit) { /* it ends without an answer */
        audit_finish(request, ERR_UNKNOWN_OUTCOME);
    }
    if (request->is_finished && request->verb != 0 && request->verb < LATENCY_VERBS) {
        measure(requests, request);
    }
    if (request->handler && request->handler->drop) {
        request->handler->drop(request);
    }
    struct list *taken;
    while ((taken = list_take_first(&request->forwards))) {
        container_of(taken, struct forward, link_in_request)->request = NULL;
    }
    list_remove(&request->link);
    list_remove(&request->parked_link);
    list_remove(&request->turn_link);
    if (store_is_awaited(&request->fetching)) {
        store_wait_cancel(&request->fetching);
    }
    if (request->fetched_bytes > 0) {
        outflow_release_fetched(request);
    }
    if (request->origin) {
        request_leave_origin(request);
    }
    if (requests->free_count < FREE_REQUESTS_MAX) {
        arena_reset(&request->arena);
        list_prepend(&requests->free, &request->link); /* the last used is still at hand */
        requests->free_count++;
    } else {
        arena_fini(&request->arena);
        mem_free(request);
    }
}

/* --- Answers */

size_t request_room(const struct request *request)
{
    return request->origin ? request->origin->room(request->origin) : LIMIT_FRAME_BYTES;
}

static void count_failure(const struct request_host *host, int status)
{
    host->counters->requests_failed += !err_is_answer(status);
}

void request_starve(struct request *request)
{
    if (!request->may_have_written) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    CHECK(!request->is_finished);
    request->is_finished = true;
    count_failure(request->host, ERR_NO_MEMORY);
    if (request->origin) {
        request->origin->abandon(request->origin);
    }
    request_free(request);
}

/* False: there is no memory for it. */
static bool pack_answer(struct request *request, const ProtobufCMessage *message, uint8_t *small,
                        size_t small_size, struct span *out)
{
    size_t size = message_size(message);
    uint8_t *packed = size <= small_size ? small : arena_try_alloc(&request->arena, size);
    if (packed) {
        message_pack(message, packed);
        *out = span_of(packed, size);
    }
    return packed != NULL;
}

void request_answer(struct request *request, int status, uint16_t flags,
                    const ProtobufCMessage *message, const struct conn_piece *pieces, size_t count)
{
    uint8_t small[SMALL_ANSWER_BYTES];
    struct span packed = { 0 };
    CHECK(!request->is_finished);
    bool has_room =
        !message || !request->origin || pack_answer(request, message, small, sizeof small, &packed);
    if (!has_room && status == 0) {
        request_starve(request);
        return;
    } /* a failure is told without its text then */
    request_answer_packed(request, status, flags, packed, pieces, count);
}

/* Call before the answer is sent. */
static inline void count_answer(const struct request *request, size_t size)
{
    request->origin->traffic.read_bytes += size;
    if (request->account && !request->origin->is_node) {
        request->account->load.counts.bytes += size;
    }
    if (size > OUTFLOW_TINY_BYTES) {
        outflow_count(request, size);
    }
}

/* What every answer's frame has. */
static struct frame answer_head(const struct request *request)
{
    const struct topology *topology = request->host->groups->topology;
    uint64_t time = request_time(request->host);
    return (struct frame){
        .type = FRAME_RESPONSE,
        .verb = request->verb,
        .request_id = request->id,
        .deadline_ms = request_generations(request_owner(request)).changes,
        .trace_id = request->trace_id,
        .epoch = topology ? topology->epoch : 0,
        .time = time > request->newest_time ? time : request->newest_time,
    };
}

/* False: not this one, or not there. What another node told has its time to tell (newest_time), which a frame that is begun
 * can't. */
static bool answer_gathered(struct request *request, const struct gets_page_answer *answer)
{
    struct request_origin *origin = request->origin;
    if (!request->is_gathered || !origin || request->newest_time > 0 ||
        (answer->has_value && answer->value.size > GETS_PAGE_VALUE_BYTES)) {
        return false;
    }
    size_t size = gets_page_answer_size(answer);
    count_answer(request, size);
    uint8_t *room = origin->extend(origin, NULL, size);
    if (!room) {
        struct frame head = answer_head(request);
        head.verb = VERB_GETS;
        head.request_id = head.trace_id = 0;
        room = origin->extend(origin, &head, size);
    }
    if (room) { /* else the connection closes */
        gets_page_answer(room, answer);
    }
    return true;
}

void request_answer_get(struct request *request, const struct get_answer *get, struct span value,
                        bool has_value)
{
    CHECK(!request->is_finished);
    struct gets_page_answer answer = { request->id, *get, has_value, value };
    if (answer_gathered(request, &answer)) {
        request->is_finished = true;
        request_free(request);
        return;
    }
    uint8_t packed[GET_ANSWER_BYTES];
    struct span message = span_of(packed, get_answer_pack(get, packed));
    struct conn_piece piece = { value, NULL };
    request_answer_packed(request, 0, 0, message, &piece, has_value ? 1 : 0);
}

void request_answer_packed(struct request *request, int status, uint16_t flags, struct span message,
                           const struct conn_piece *pieces, size_t count)
{
    CHECK(!request->is_finished);
    request->is_finished = true;
    count_failure(request->host, status);
    if (request->audit) {
        audit_finish(request, status);
    }
    if (request->origin) {
        struct frame frame = answer_head(request);
        frame.flags = flags;
        frame.status = status;
        if (status == ERR_SHARE && request->account && !request->origin->is_node) {
            request->account->load.counts.refusals++;
        }
        frame.message = message;
        size_t size = message.size;
        for (size_t i = 0; i < count; i++) {
            size += pieces[i].bytes.size;
        }
        if (request->verb == VERB_SCAN && status == 0) {
            sampler_note(request, TOP_SCAN, request->subject, size);
        }
        count_answer(request, size);
        request->origin->respond(request->origin, &frame, pieces, count);
    }
    request_free(request);
}

bool request_answer_and_stay(struct request *request, int status, const ProtobufCMessage *message)
{
    uint8_t small[SMALL_ANSWER_BYTES];
    struct span packed;
    CHECK(!request->is_finished);
    if (!request->origin) {
        return true;
    }
    if (!pack_answer(request, message, small, sizeof small, &packed)) {
        return false;
    }
    struct frame frame = answer_head(request);
    frame.status = status;
    frame.message = packed;
    count_failure(request->host, status);
    request->origin->respond(request->origin, &frame, NULL, 0);
    if (request->origin) { /* else that was its end */
        request_leave_origin(request);
    }
    measure(request_owner(request), request);
    request->verb = 0; /* what follows nobody waits for */
    return true;
}

bool request_tell(struct request *request, const ProtobufCMessage *message,
                  const struct conn_piece *pieces, size_t count)
{
    struct buf packed = { 0 }; /* not of the arena: there may be any number of answers */
    size_t size = message_size(message);
    CHECK(!request->is_finished);
    if (!buf_try_reserve(&packed, env_gate(request->host->env, MEM_ANSWER), size)) {
        return false;
    }
    message_pack(message, buf_extend(&packed, size));
    if (request->origin) {
        struct frame frame = answer_head(request);
        frame.flags = FRAME_FOLLOWED;
        frame.message = buf_span(&packed);
        request->origin->traffic.read_bytes += size;
        for (size_t i = 0; i < count; i++) {
            request->origin->traffic.read_bytes += pieces[i].bytes.size;
        }
        request->origin->respond(request->origin, &frame, pieces, count);
    }
    buf_fini(&packed);
    return true;
}

void request_fail(struct request *request, int status, const char *text)
{
    Cairn__V1__ErrorInfo info = CAIRN__V1__ERROR_INFO__INIT;
    text = text || status != ERR_DENIED ? text : request->refused;
    info.text = (char *)(text ? text : "");
    status = status == ERR_UNAVAILABLE && request->is_given_up ? ERR_NOT_PRIMARY : status;
    request_answer(request, status, 0, &info.base, NULL, 0);
}

void request_fail_elsewhere(struct request *request, int status, uint32_t group)
{
    Cairn__V1__ErrorInfo info = CAIRN__V1__ERROR_INFO__INIT;
    Cairn__V1__Hint hint;
    request_make_hint(request, group, &hint);
    info.hint = &hint;
    request_answer(request, status, 0, &info.base, NULL, 0);
}

void request_fail_unpack(struct request *request)
{
    if (request->arena.has_refused) {
        request_fail(request, ERR_NO_MEMORY, NULL);
    } else {
        request_fail(request, ERR_BAD_REQUEST, "malformed message");
    }
}

void request_make_hint(struct request *request, uint32_t group, Cairn__V1__Hint *hint)
{
    cairn__v1__hint__init(hint);
    hint->group = group;
    hint->node_id = groups_leader(request->host->groups, group);
}

/* --- Arrival */

static const struct request_verb verb_none; /* a number that clients can't ask for */

static const struct request_verb *const verbs[] = {
#define VERB(name, number, handler, request, response, text) [number] = &verb_##handler,
#include "tbl/verbs.def"
#undef VERB
};

/* An unpacked message can be many times larger than its frame, so it counts against the limit of
 * its connection as the payload does. */
static void count_arena(struct request *request)
{
    size_t used = request->arena.used_bytes;
    if (request->origin && used > request->exempt_bytes) {
        request->counted_bytes += used - request->exempt_bytes;
        request->origin->bytes += used - request->exempt_bytes;
    }
}

static void request_begin(struct request *request, const struct frame *frame)
{
    const struct requests *requests = request_owner(request);
    bool is_freed = false;
    request->is_freed = &is_freed;
    request->handler = frame->verb < requests->verb_count ? requests->verbs[frame->verb] : NULL;
    if (request->handler && request->handler->start) {
        request->handler->start(request, frame);
    } else {
        request_fail(request, ERR_UNKNOWN_VERB, NULL);
    }
    if (!is_freed) {
        request->is_freed = NULL;
        count_arena(request);
    }
}

struct request *request_begin_own(struct requests *requests, const struct request_verb *handler,
                                  uint32_t timeout_ms)
{
    struct request *request = requests->refusal == 0 ? request_new(requests) : NULL;
    if (request) {
        request->handler = handler;
        request->deadline_us = env_now_us(requests->host.env) + (uint64_t)timeout_ms * 1000;
    }
    return request;
}

/* A starting node reports its status, and a stopping one takes its cache leases back and passes
 * on the releases of row locks. */
static bool is_always_served(const struct requests *requests, uint16_t verb)
{
    return (verb == VERB_STATUS && requests->refusal == ERR_UNAVAILABLE) ||
           (verb == VERB_ROW_LOCK && requests->refusal == ERR_SHUTDOWN &&
            requests->host.groups->topology) ||
           (verb == VERB_PROMISE && requests->host.cache_leases->is_handing_back);
}

/* There is not even memory for the request. */
static void refuse_frame(const struct request_host *host, struct request_origin *origin,
                         const struct frame *asked)
{
    struct frame frame = {
        .type = FRAME_RESPONSE,
        .verb = asked->verb,
        .status = ERR_NO_MEMORY,
        .request_id = asked->request_id,
        .trace_id = asked->trace_id,
        .time = request_time(host),
    };
    host->counters->requests++;
    count_failure(host, frame.status);
    origin->respond(origin, &frame, NULL, 0);
}

static bool is_on_data(uint16_t verb)
{
    const uint64_t mask = 1ull << VERB_GET | 1ull << VERB_PUT | 1ull << VERB_DELETE |
                          1ull << VERB_SETATTR | 1ull << VERB_MULTI | 1ull << VERB_SCAN |
                          1ull << VERB_GETS | 1ull << VERB_TXN | 1ull << VERB_STAGE |
                          1ull << VERB_LOOK | 1ull << VERB_LOG;
    return verb < 64 && (mask >> verb & 1);
}

/* Whether the verb makes its user active (share/pacing.h). Long polls and monitoring do not. The
 * client's own node decides, because it also forwards reads of settings as plain reads. */
static bool is_activity(const struct request_origin *origin, uint16_t verb)
{
    return origin->is_node ? verb == VERB_ACTIVE : is_on_data(verb);
}

/* Returns the account for the requests of a frame, in a cluster that has users. */
static struct account *find_account(struct requests *requests, struct request_origin *origin,
                                    const struct frame *frame, uint64_t now_us)
{
    struct pacing *pacing = &requests->pacing;
    struct account *account = origin->account;
    if (origin->is_node) {
        account = frame->trace_id != 0 ? accounts_find_tag(requests, frame->trace_id) : NULL;
    } else if (!account || origin->account_seen != requests->access.changes) {
        account = accounts_identify(requests, origin);
    }
    if (account && is_activity(origin, frame->verb)) {
        pacing_note_active(pacing, account, now_us);
        if ((account != pacing->told[0] || now_us >= pacing->told_until_us) && !origin->is_node) {
            pacing_announce(pacing, account, now_us);
        }
    }
    return account;
}

/* The request of a frame. NULL: it is answered already, with why not. */
static struct request *request_admit(struct requests *requests, struct request_origin *origin,
                                     const struct frame *frame, uint64_t now_us)
{
    struct request *request = request_new(requests);
    if (!request) {
        refuse_frame(&requests->host, origin, frame);
        return NULL;
    }
    request->origin = origin;
    list_append(&origin->requests, &request->origin_link);
    origin->count++;
    request->counted_bytes = frame->payload.size;
    origin->bytes += request->counted_bytes;
    origin->traffic.requests++;
    origin->traffic.written_bytes += frame->payload.size;
    request->id = frame->request_id;
    request->trace_id = frame->trace_id;
    request->verb = frame->verb;
    request->flags = frame->flags;
    request->hops = frame->hops;
    uint32_t deadline_ms = frame->deadline_ms ? frame->deadline_ms : REQUEST_TIMEOUT_MS;
    deadline_ms = deadline_ms < REQUEST_TIMEOUT_MS_MAX ? deadline_ms : REQUEST_TIMEOUT_MS_MAX;
    uint64_t patience_us = (uint64_t)deadline_ms * 1000;
    uint64_t ahead_us = patience_us / 5 < ANSWER_AHEAD_US ? patience_us / 5 : ANSWER_AHEAD_US;
    request->started_us = now_us;
    request->deadline_us = now_us + patience_us - ahead_us;
    requests->host.counters->requests++;
    const char *text = requests->refusal_text;
    int refusal = requests->refusal != 0 && is_always_served(requests, frame->verb)
                      ? 0
                      : requests->refusal;
    if (refusal == 0 && requests->host.groups->unconverted_level != 0 &&
        frame->verb != VERB_STATUS) {
        refusal = ERR_UNAVAILABLE;
        text = LEVEL_UNCONVERTED_TEXT;
    }
    refusal = refusal ? refusal : request_judge_asker(request, &text);
    refusal = refusal ? refusal : request_judge_loading(request, &text);
    if (refusal == 0) {
        return request;
    }
    request_fail(request, refusal, text);
    return NULL;
}

static void set_account(struct request *request, struct account *account)
{
    if (account) {
        request->account = account;
        account->load.counts.requests += request->hops == 0;
    }
}

/* 0, or what is wrong with a frame of gets. */
static int judge_gets(const struct frame *frame)
{
    struct span page = frame->payload;
    struct get_question question;
    uint64_t id;
    size_t count = 0;
    while (gets_page_next_question(&page, &id, &question)) {
        count++;
    }
    return frame->message.size > 0 || page.size > 0 || count == 0 ? ERR_BAD_REQUEST
           : count > GETS_PAGE_QUESTIONS                          ? ERR_LIMIT
                                                                  : 0;
}

/* Gets that came together: from here on each is a request of its own. */
static void start_gets(struct requests *requests, struct request_origin *origin,
                       struct account *account, const struct frame *frame, uint64_t now_us)
{
    struct frame one = *frame;
    struct get_question question;
    one.verb = VERB_GET;
    one.payload = span_of(NULL, 0);
    for (struct span page = frame->payload;
         gets_page_next_question(&page, &one.request_id, &question);) {
        struct request *request = request_admit(requests, origin, &one, now_us);
        if (request) {
            set_account(request, account);
            request->is_gathered = origin->extend != NULL;
            request->handler = &verb_kv;
            kv_start_get(request, &question);
        }
    }
}

void request_start(struct requests *requests, struct request_origin *origin,
                   const struct frame *frame)
{
    uint64_t now_us = env_now_us(requests->host.env);
    struct account *account = requests->access.is_on || requests->host.has_host_accounts
                                  ? find_account(requests, origin, frame, now_us)
                                  : NULL;
    if (is_on_data(frame->verb) && frame->payload.size < BULK_VALUE_BYTES) {
        bulk_note_request(&requests->bulk, &origin->bulk, now_us);
    }
    int status = frame->verb == VERB_GETS ? judge_gets(frame) : 0;
    if (frame->verb == VERB_GETS && status == 0) {
        start_gets(requests, origin, account, frame, now_us);
        return;
    }
    struct request *request = request_admit(requests, origin, frame, now_us);
    if (request && status != 0) {
        request_fail(request, status, "malformed batch of get requests");
    } else if (request) {
        set_account(request, account);
        request_begin(request, frame);
    }
}

void request_origin_gone(struct request_origin *origin)
{
    struct list *node;
    outflow_forget(origin);
    while ((node = list_take_first(&origin->requests))) {
        struct request *request = container_of(node, struct request, origin_link);
        request->origin = NULL;
        origin->count--;
        origin->bytes -= request->counted_bytes;
    }
    origin->waiting = 0;
}

void request_park(struct request *request)
{
    if (!list_is_linked(&request->parked_link)) {
        list_append(&request_owner(request)->parked, &request->parked_link);
    }
}

void request_park_first(struct request *request)
{
    list_remove(&request->parked_link);
    list_prepend(&request_owner(request)->parked, &request->parked_link);
}

/* --- All requests */

uint64_t request_time(const struct request_host *host)
{
    uint64_t wall_us = hlc_wall(host->hlc, env_wall_us(host->env));
    return hlc_now(host->hlc, wall_us, env_now_us(host->env));
}

void requests_init(struct requests *requests, const struct request_host *host)
{
    *requests = (struct requests){
        .host = *host,
        .verbs = verbs,
        .verb_count = sizeof verbs / sizeof *verbs,
        .refusal = ERR_UNAVAILABLE,
        .refusal_text =
            "the cluster is not formed yet; check that all of its initial nodes are running"
    };
    list_init(&requests->all);
    list_init(&requests->parked);
    list_init(&requests->free);
    list_init(&requests->patient);
    list_init(&requests->waiting);
    list_init(&requests->held.all);
    requests->row_locks = row_locks_new(requests);
    requests->snapshots = snapshots_new(requests);
    requests->history = history_admin_new(requests);
    requests->chunk_holds = chunk_holds_new(requests);
    requests->mounts = mounts_new();
    requests->count_memos = count_memos_new();
    list_init(&requests->watching);
    list_init(&requests->clients);
    list_init(&requests->accounts.all);
    pacing_init(&requests->pacing, requests);
    outflow_init(&requests->outflow, requests);
    bulk_init(&requests->bulk, host->env);
}

bool request_yields(struct request *request, struct session_id session, struct span key)
{
    uint64_t now_us = env_now_us(request->host->env), waited_us = now_us - request->started_us;
    return waited_us < RESERVATION_US && now_us + waited_us < request->deadline_us &&
           reservations_delay(&request_owner(request)->reservations, session, key, now_us);
}

void requests_admit(struct requests *requests, int status, const char *text)
{
    requests->refusal = status;
    requests->refusal_text = text;
}

/* One line for many: when the cluster is in trouble, all are slow. */
static void log_slow(struct requests *requests, uint64_t now_us)
{
    static const char *const names[LATENCY_VERBS] = {
#define VERB_NAME_none(name, number)
#define VERB_NAME_kv(name, number) [number] = #name,
#define VERB_NAME_scan VERB_NAME_kv
#define VERB_NAME_txn VERB_NAME_kv
#define VERB_NAME_outcome VERB_NAME_kv
#define VERB_NAME_journal VERB_NAME_none
#define VERB_NAME_usage VERB_NAME_none
#define VERB_NAME_meter VERB_NAME_none
#define VERB_NAME_mounts VERB_NAME_none
#define VERB_NAME_stage VERB_NAME_kv
#define VERB_NAME_snapshot VERB_NAME_kv
#define VERB_NAME_validate VERB_NAME_none
#define VERB_NAME_top VERB_NAME_none
#define VERB_NAME_step VERB_NAME_none
#define VERB_NAME_pin VERB_NAME_none
#define VERB_NAME_clients VERB_NAME_none
#define VERB_NAME_active VERB_NAME_none
#define VERB_NAME_watch VERB_NAME_none
#define VERB_NAME_users VERB_NAME_none
#define VERB_NAME_indexes VERB_NAME_none
#define VERB_NAME_generation VERB_NAME_none
#define VERB_NAME_history VERB_NAME_none
#define VERB_NAME_history_step VERB_NAME_none
#define VERB_NAME_raise VERB_NAME_none
#define VERB_NAME_compact VERB_NAME_none
#define VERB_NAME_chunk_hold VERB_NAME_none
#define VERB_NAME_fences VERB_NAME_none
#define VERB_NAME_lease_renew VERB_NAME_none
#define VERB_NAME_lease_acquire VERB_NAME_none
#define VERB_NAME_row_lock VERB_NAME_none
#define VERB_NAME_lookup VERB_NAME_none
#define VERB_NAME_topology VERB_NAME_kv
#define VERB_NAME_status VERB_NAME_kv
#define VERB_NAME_node VERB_NAME_none
#define VERB(name, number, handler, request, response, text) VERB_NAME_##handler(name, number)
#include "tbl/verbs.def"
#undef VERB
    };
    if (requests->slow.count == 0 || now_us - requests->slow.logged_us < SLOW_LOG_US) {
        return;
    }
    const char *name = names[requests->slow.verb];
    char program[ACCESS_TEXT_BYTES];
    LOG_WARN(requests->host.logger,
             "event=slow_requests count=%llu longest_ms=%llu verb=%s part=%u user=\"%s\" from=%s "
             "program=\"%s\" key=\"%s\"",
             (unsigned long long)requests->slow.count,
             (unsigned long long)requests->slow.longest_us / 1000, name ? name : "?",
             requests->slow.group, requests->slow.user, requests->slow.address,
             access_escape_quoted(span_of_string(requests->slow.program), program),
             requests->slow.key);
    requests->slow.count = requests->slow.longest_us = 0;
    requests->slow.logged_us = now_us;
}

void requests_sweep(struct requests *requests, bool is_expiry)
{
    struct list again;
    list_init(&again);
    struct list *taken;
    while ((taken = list_take_first(&requests->parked))) {
        list_append(&again, taken);
    }
    while ((taken = list_take_first(&again))) {
        struct request *request = container_of(taken, struct request, parked_link);
        request->handler->look_again(request);
    }
    if (!is_expiry) {
        return;
    }
    uint64_t now_us = env_now_us(requests->host.env);
    log_slow(requests, now_us);
    accounts_tend(requests, now_us);
    certificate_watch_tend(requests, now_us);
    held_payloads_expire(requests, now_us);
    snapshots_expire(requests->snapshots, now_us);
    mounts_tend(requests, now_us);
    row_locks_expire(requests->row_locks);
    request_leave_silent(requests, now_us);
    LIST_FOR_SAFE(at, &requests->all)
    {
        struct request *request = container_of(at, struct request, link);
        if (now_us < request->deadline_us && request->origin && request->handler->is_stranded &&
            request->handler->is_stranded(request)) {
            request->is_given_up = true;
            request->deadline_us = now_us;
        }
        if (now_us >= request->deadline_us) {
            request->handler->expire(request);
        }
    }
}

void requests_trim(struct requests *requests)
{
    struct list *taken;
    while ((taken = list_take_first(&requests->free))) {
        struct request *request = container_of(taken, struct request, link);
        arena_fini(&request->arena);
        mem_free(request);
    }
    requests->free_count = 0;
}

void requests_fini(struct requests *requests)
{
    while (!list_is_empty(&requests->all)) {
        request_free(container_of(requests->all.next, struct request, link));
    }
    top_fini(requests);
    held_payloads_expire(requests, UINT64_MAX);
    meter_free(requests->meter);
    requests->meter = NULL;
    mem_free(requests->quotas);
    requests->quotas = NULL;
    row_locks_free(requests->row_locks);
    requests->row_locks = NULL;
    history_admin_free(requests->history);
    requests->history = NULL;
    snapshots_free(requests->snapshots);
    requests->snapshots = NULL;
    chunk_holds_free(requests->chunk_holds);
    requests->chunk_holds = NULL;
    mounts_free(requests->mounts);
    requests->mounts = NULL;
    count_memos_free(requests->count_memos);
    requests->count_memos = NULL;
    mem_free(requests->watch_index);
    requests->watch_index = NULL;
    pacing_fini(&requests->pacing);
    outflow_fini(&requests->outflow);
    bulk_fini(&requests->bulk);
    accounts_fini(&requests->accounts);
    requests_trim(requests);
    request_free_peers(requests);
    access_fini(&requests->access);
    for (size_t i = 0; i < SETTING_KINDS; i++) {
        buf_fini(&requests->settings[i].packed);
    }
    index_list_unref(requests->indexes);
    requests->indexes = NULL;
}
