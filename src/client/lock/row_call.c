/* Sends requests for row locks. Nodes do not forward them, so a call follows hints until it reaches
 * the primary. Repeating a request is safe, because its owner and number identify the lock. */
#include "client/lock/row_call.h"

#include "client/core_private.h"

enum {
    VOUCHERS = 2,
    /* A request to vouch has no response, and a starting node ignores it. So it is repeated. */
    VOUCH_AGAIN_US = 500 * 1000,
};

struct cairn_row_call {
    struct core *core;
    struct question question;
    struct timer timer;
    size_t partition;
    uint64_t deadline_us;
    uint64_t seen_us;      /* of the last attempt or look at it */
    uint64_t asked, avoid; /* the nodes of the last attempt, and of the last failure */
    uint32_t attempts;
    bool is_answered;
    struct row_result result;
    void (*done)(void *arg);
    void *arg;
    size_t message_size;
    uint8_t message[];
};

/* Records that the link's node is being asked to vouch for the owner. */
static void note_voucher(const struct core *core, struct link *link)
{
    if (link->row_locks_number == 0) {
        link->row_locks_number = link->number;
    }
    link->voucher_number = link->number;
    link->voucher_us = core->now_us;
}

static void send_request(struct core *core, struct question *question, uint64_t request_id)
{
    struct cairn_row_call *call = container_of(question, struct cairn_row_call, question);
    struct link *link = question->link;
    uint32_t left_ms = core_left_ms(core->now_us, call->deadline_us);
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_ROW_LOCK,
                           .request_id = request_id,
                           .flags = FRAME_NO_FORWARD,
                           .deadline_ms = left_ms + (left_ms < UINT32_MAX),
                           .message = span_of(call->message, call->message_size) };
    note_voucher(core, link);
    link_send_packed(core, link, &frame);
}

static bool unpack_answer(struct core *core, const struct frame *frame,
                          struct cairn_row_answer *out)
{
    const Cairn__V1__RowLockResponse *response =
        message_unpack(&cairn__v1__row_lock_response__descriptor, &core->allocator, frame->message);
    if (!response) {
        return false;
    }
    out->token = response->token;
    out->version = response->version;
    out->is_deadlock = response->is_deadlock;
    for (size_t i = 0; i < response->n_blockers && i < CAIRN_ROW_BLOCKERS_MAX; i++) {
        out->blockers[out->blocker_count++] = response->blockers[i];
    }
    return true;
}

/* No other node can serve the call, so it does not sit out the pause of a link that failed. */
static void reconnect_to_primary(struct core *core, const struct cairn_row_call *call)
{
    struct link *link = core->node_links[route_preferred(core, call->partition)];
    if (link && link->state == LINK_BACKOFF) {
        timer_set(core, &link->timer, core->now_us);
    }
}

static int on_answer(struct core *core, struct question *question, const struct frame *frame)
{
    struct cairn_row_call *call = container_of(question, struct cairn_row_call, question);
    uint64_t pause_us = 0;
    if (frame && frame->status != 0) {
        exchange_error_info(core, NULL, frame);
        reconnect_to_primary(core, call);
    } else if (frame && !unpack_answer(core, frame, &call->result.answer)) {
        return ERR_PROTOCOL;
    }
    if (frame && (frame->status == 0 || !exchange_is_retryable(frame->status))) {
        call->is_answered = true;
        call->result.status = frame->status;
    } else {
        call->avoid = call->asked;
        if (++call->attempts > CORE_REDIRECTS_AT_ONCE) {
            pause_us = core_backoff(core, call->attempts - CORE_REDIRECTS_AT_ONCE,
                                    CORE_RETRY_MIN_US, CORE_RETRY_MAX_US);
        }
    }
    timer_set(core, &call->timer, core->now_us + pause_us);
    return 0;
}

/* Makes the next attempt, unless one is waiting at a responsive node. */
static void attempt(struct core *core, struct cairn_row_call *call)
{
    struct link *asked = call->question.link;
    call->seen_us = core->now_us;
    timer_set(core, &call->timer, core->now_us + CORE_RETRY_MAX_US);
    if (asked && !link_is_late(core, asked) &&
        link_silence_us(core, asked) < 2ULL * CORE_HEDGE_US) {
        return;
    }
    struct link *link = route_choose(core, call->partition, asked ? call->asked : call->avoid);
    if (link && link != asked) {
        question_withdraw(&call->question);
        call->asked = link->node_id;
        question_ask(core, &call->question, link);
    }
}

static void on_timer(struct core *core, struct timer *timer)
{
    struct cairn_row_call *call = container_of(timer, struct cairn_row_call, timer);
    if (core->now_us - call->seen_us > 2 * CORE_RETRY_MAX_US + CORE_AWAY_US) {
        call->deadline_us += core->now_us - call->seen_us; /* the program was away */
    }
    if (!call->is_answered && core->now_us < call->deadline_us) {
        attempt(core, call);
        return;
    }
    question_withdraw(&call->question);
    if (call->result.status != 0) {
        core_set_error(core, call->result.status, core_trouble(core));
    } else {
        route_learn_primary(core, core->topology->partitions[call->partition].group, call->asked);
    }
    call->result.is_done = true;
    if (call->done) {
        call->done(call->arg);
    }
}

int row_call_start(struct core *core, const struct cairn_row_request *request,
                   void (*done)(void *arg), void *arg, uint64_t now_us, struct cairn_row_call **out)
{
    Cairn__V1__RowLockRequest message = CAIRN__V1__ROW_LOCK_REQUEST__INIT;
    Cairn__V1__RowLock lock = CAIRN__V1__ROW_LOCK__INIT, *locks = &lock;
    CHECK(core->topology);
    core_set_now(core, now_us);
    message.wait_ms = request->wait_ms;
    if (request->key) {
        lock.key = (ProtobufCBinaryData){ request->key_size, (uint8_t *)request->key };
        lock.owner = request->owner;
        lock.number = request->number;
        lock.strength = request->strength;
        message.locks = &locks;
        message.n_locks = 1;
    } else {
        message.action = CAIRN__V1__ROW_LOCK_REQUEST__ACTION__REPORT;
        message.owner = request->owner;
        message.edges = (uint64_t *)request->edges;
        message.is_patient = request->is_patient;
        message.n_edges = 2 * request->edge_count;
    }
    size_t size = message_size(&message.base);
    struct cairn_row_call *call = mem_try_zalloc(core->gate, sizeof *call + size);
    if (!call || !timers_reserve(core, 1)) {
        mem_free(call);
        core_set_error(core, ERR_NO_MEMORY, NULL);
        return ERR_NO_MEMORY;
    }
    message_pack(&message.base, call->message);
    call->message_size = size;
    call->core = core;
    call->question = (struct question){ .send = send_request, .answered = on_answer };
    call->timer.fire = on_timer;
    call->partition =
        request->key ? topology_locate(core->topology, span_of(request->key, request->key_size))
                     : 0;
    call->deadline_us =
        core->now_us + core_timeout_us(core->timeout_ms) + request->wait_ms * 1000ull;
    call->result.status = ERR_UNAVAILABLE;
    call->done = done;
    call->arg = arg;
    attempt(core, call);
    *out = call;
    return 0;
}

const struct row_result *row_call_result(const struct cairn_row_call *call)
{
    return &call->result;
}

void cairn_row_call_free(struct cairn_row_call *call)
{
    if (call) {
        question_withdraw(&call->question);
        timer_clear(call->core, &call->timer);
        timers_release(call->core, 1);
        mem_free(call);
    }
}

static bool is_voucher(const struct link *link)
{
    return link->row_locks_number != 0 && link->state == LINK_READY &&
           link->voucher_number == link->number;
}

static void ask_to_vouch(struct core *core, struct link *link, uint64_t owner)
{
    Cairn__V1__RowLockRequest message = CAIRN__V1__ROW_LOCK_REQUEST__INIT;
    message.action = CAIRN__V1__ROW_LOCK_REQUEST__ACTION__RENEW;
    message.owner = owner;
    note_voucher(core, link);
    link_send_frame(core, link, &(struct frame){ .type = FRAME_REQUEST, .verb = VERB_ROW_LOCK },
                    &message.base, NULL, 0);
}

/* What it takes to reach a node, from the least to the most. */
enum reach {
    REACH_READY,
    REACH_CONNECTING,
    REACH_IDLE,
    REACH_FAILED_BEFORE,
    REACH_SLOW,
    REACH_FAILING,
};

/* With `forgives`, a link that has failed before is as good as a new one. */
static enum reach reach_of(const struct core *core, const struct link *link, bool forgives)
{
    if (link->state == LINK_READY) {
        return REACH_READY;
    }
    if (link->state == LINK_BACKOFF || link_is_late(core, link)) {
        return link->state != LINK_BACKOFF && link->failures == 0 ? REACH_SLOW : REACH_FAILING;
    }
    if (link->state == LINK_IDLE) {
        return link->failures > 0 ? REACH_FAILED_BEFORE : REACH_IDLE;
    }
    return link->failures > 0 && !forgives ? REACH_FAILING : REACH_CONNECTING;
}

/* Returns the link that is easiest to reach among those that do not vouch, or NULL. */
static struct link *next_voucher(const struct core *core, bool forgives)
{
    struct link *best = NULL;
    for (size_t i = 0; i < core->topology->node_count; i++) {
        struct link *link = core->node_links[i];
        if (link && !is_voucher(link) &&
            (!best || reach_of(core, link, forgives) < reach_of(core, best, forgives))) {
            best = link;
        }
    }
    return best;
}

/* A node that has failed before is awaited only if a voucher was lost. Otherwise a dead node would
 * delay every transaction. A slow one is awaited if no other node is easier to reach. */
bool row_call_vouch(struct core *core, uint64_t owner)
{
    size_t count = 0;
    bool has_lost = false;
    if (!core->topology) {
        return true;
    }
    for (size_t i = 0; i < core->topology->node_count; i++) {
        struct link *link = core->node_links[i];
        if (link && is_voucher(link)) {
            count++;
            if (core->now_us - link->voucher_us >= VOUCH_AGAIN_US) {
                ask_to_vouch(core, link, owner);
            }
        } else if (link && link->row_locks_number != 0) {
            has_lost = true;
        }
    }
    for (struct link *link; count < VOUCHERS && (link = next_voucher(core, has_lost)); count++) {
        if (link->state != LINK_READY) {
            enum reach reach = reach_of(core, link, has_lost);
            link_connect(core, link);
            return reach == REACH_FAILING || (reach == REACH_FAILED_BEFORE && !has_lost);
        }
        ask_to_vouch(core, link, owner);
    }
    return true;
}

/* Sends a request without a response to the nodes that were asked. If the connection to one of them
 * was lost, its locks may be anywhere, so all connected nodes are asked to pass the request on. */
static void notify(struct core *core, Cairn__V1__RowLockRequest *message, bool is_last)
{
    const struct frame frame = { .type = FRAME_REQUEST, .verb = VERB_ROW_LOCK };
    LIST_FOR(at, &core->links)
    {
        const struct link *link = container_of(at, struct link, node);
        if (link->row_locks_number != 0 &&
            (link->state != LINK_READY || link->number != link->row_locks_number)) {
            message->is_for_all_nodes = true;
        }
    }
    LIST_FOR(at, &core->links)
    {
        struct link *link = container_of(at, struct link, node);
        if (link->state == LINK_READY &&
            (link->row_locks_number != 0 || message->is_for_all_nodes)) {
            link_send_frame(core, link, &frame, &message->base, NULL, 0);
        }
        link->row_locks_number = is_last ? 0 : link->row_locks_number;
    }
}

void row_call_release(struct core *core, uint64_t owner, uint32_t first, uint32_t last,
                      bool is_last)
{
    Cairn__V1__RowLockRequest message = CAIRN__V1__ROW_LOCK_REQUEST__INIT;
    message.action = CAIRN__V1__ROW_LOCK_REQUEST__ACTION__RELEASE;
    message.owner = owner;
    message.first = first;
    message.last = last;
    notify(core, &message, is_last);
}

void row_call_withdraw(struct core *core, uint64_t owner)
{
    Cairn__V1__RowLockRequest message = CAIRN__V1__ROW_LOCK_REQUEST__INIT;
    message.action = CAIRN__V1__ROW_LOCK_REQUEST__ACTION__REPORT;
    message.owner = owner;
    notify(core, &message, false);
}
