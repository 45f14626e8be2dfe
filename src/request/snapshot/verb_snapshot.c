/* The verb snapshot: takes or releases a read snapshot. This file has the coordinator's side of the
 * protocol in snapshot.h.
 *
 * A request is forwarded to the coordinator and waits there for the next "round", which is one
 * attempt to take a snapshot:
 *
 *   HOLDING ──all groups pinned──▶ KEEPING ──all primaries confirmed──▶ answer the waiting clients
 *      └──── timeout, refusal or lost node ────┘──▶ void; another round begins after a pause
 *
 * The pauses are longer than the rounds, so writes are delayed for only a small part of the time,
 * however many clients ask. A round that delayed no write needs no pause, so a client that takes
 * one snapshot per statement on an idle cluster does not wait.
 *
 * request.c calls the handlers in verb_snapshot for clients (client/snapshot/snapshot.c). Each
 * round is a request of the node itself, in whose memory the round's state lives. A client does not
 * see a failed round. It waits for the next one, and gets ERR_BUSY if none succeeds before its
 * deadline. */
#include <stdio.h>
#include <stdlib.h>

#include "request/fanout.h"
#include "request/snapshot/snapshot_private.h"
#include "store/txn/txn_cost.h"

enum {
    SLACK_LEAST_US = 5 * 1000, /* of a hold, beyond the time for the slowest link */
    SLACK_MOST_US = 100 * 1000,
    /* A group that takes longer to confirm has lost its primary. Distant nodes get more time: one
     * round trip to the primary, and two to its followers if a read round is in flight. */
    KEEP_US = 500 * 1000,
    KEEP_ROUND_TRIPS = 3,
    PAUSE_TIMES = 4, /* the pause, as a multiple of the hold's duration */
    PAUSE_LEAST_US = 2 * 1000,
    PAUSE_MOST_US = 1000 * 1000, /* well below a client's timeout */
    SHARE_WAIT_US = 500 * 1000, /* for one of the user's own snapshots to be released */
    /* The deadline of a round's requests. The timers of the two phases expire before it. */
    ROUND_MS = (KEEP_US + (1 + KEEP_ROUND_TRIPS) * REQUEST_PAUSE_US_MAX) / 1000 + 500,
};

static const char none_text[] =
    "no read snapshot could be taken in time; retry, and check `cairn health` if this persists";

/* A client that waits for a snapshot. */
struct snapshot_opening {
    struct list link; /* in snapshots->openings, or in a round's readers */
    struct request *request;
    char client[REQUEST_CLIENT_ID_BYTES];
};

struct snapshot_round {
    struct request *request;
    uint64_t id, began_us;
    uint32_t hold_us; /* the hold's timeout */
    uint64_t held_us; /* time from HOLD to KEEP; 0 before KEEP */
    bool has_delayed;  /* the round delayed a write or failed, so a pause follows */
    struct fanout fanout;
    struct coverage coverage; /* of the pins */
    /* Node id by group; 0 if not pinned yet. The control group is never pinned. Its place has the
     * coordinator, which gets KEEP too because it always records the snapshot. */
    uint64_t *holders;
    struct buf prepared, decided; /* ids of transactions */
    struct list readers;
    uint32_t reader_count; /* as sent in KEEP; a request that expires later leaves `readers` */
};

/* --- Pin requests */

static uint32_t first_group(const struct request_host *host)
{
    return host->groups->topology->partitions[1].group;
}

static struct fanout_plan plan_of(const struct request *request,
                                  const Cairn__V1__PinRequest *message)
{
    return (struct fanout_plan){ .verb = VERB_PIN,
                                 .message = &message->base,
                                 .deadline_ms = ROUND_MS,
                                 .group = first_group(request->host) };
}

static void notify_all(struct request *request, Cairn__V1__PinRequest__Step step, uint64_t id)
{
    Cairn__V1__PinRequest message = CAIRN__V1__PIN_REQUEST__INIT;
    message.step = step;
    message.id = id;
    struct fanout_plan plan = plan_of(request, &message);
    fanout_notify(request, &plan);
}

/* --- Ending a round */

static void begin_later(struct snapshots *snapshots, uint64_t pause_us)
{
    snapshots->is_pausing = true;
    env_timer_start(snapshots->requests->host.env, &snapshots->timer, pause_us);
}

static void begin_round(struct snapshots *snapshots);

static void end_round(struct request *request)
{
    struct snapshots *snapshots = snapshots_of(request);
    const struct snapshot_round *round = request->round;
    /* Each node ends its hold after hold_us at the latest. Any time beyond that is a stall of this
     * node, and must not lengthen the pause, during which no client gets a snapshot. */
    uint64_t held_us = round->held_us < round->hold_us ? round->held_us : round->hold_us;
    uint64_t pause_us =
        held_us * PAUSE_TIMES < PAUSE_MOST_US ? held_us * PAUSE_TIMES : PAUSE_MOST_US;
    bool has_delayed = round->has_delayed;
    snapshots->round = NULL;
    if (has_delayed) {
        begin_later(snapshots, pause_us > PAUSE_LEAST_US ? pause_us : PAUSE_LEAST_US);
    } else {
        env_timer_stop(request->host->env, &snapshots->timer);
    }
    request_answer(request, 0, 0, NULL, NULL, 0);
    begin_round(snapshots);
}

/* Voids the round. Its clients wait for the next one. */
static void fail_round(struct request *request)
{
    struct snapshots *snapshots = snapshots_of(request);
    struct snapshot_round *round = request->round;
    round->held_us = round->held_us ? round->held_us : round->hold_us;
    round->has_delayed = true;
    fanout_stop(&round->fanout); /* VOID may make this node answer its HOLD */
    notify_all(request, CAIRN__V1__PIN_REQUEST__STEP__VOID, round->id);
    while (!list_is_empty(&round->readers)) {
        struct list *last = round->readers.prev;
        list_remove(last);
        list_prepend(&snapshots->openings, last);
    }
    snapshots->slack_us =
        snapshots->slack_us * 2 < SLACK_MOST_US ? snapshots->slack_us * 2 : SLACK_MOST_US;
    request->host->counters->snapshots_void++;
    end_round(request);
}

static void succeed(struct request *request)
{
    struct snapshots *snapshots = snapshots_of(request);
    struct snapshot_round *round = request->round;
    Cairn__V1__SnapshotResponse response = CAIRN__V1__SNAPSHOT_RESPONSE__INIT;
    for (uint64_t reader = 0; reader < round->reader_count; reader++) {
        struct list *link = list_take_first(&round->readers);
        response.id = round->id | reader << SNAPSHOT_NODE_BITS;
        if (!link) {
            notify_all(request, CAIRN__V1__PIN_REQUEST__STEP__DROP, response.id);
            continue;
        }
        struct request *opener = container_of(link, struct snapshot_opening, link)->request;
        const char *text = NULL;
        /* Loading can be judged now, because all primaries have just answered. */
        int refusal = opener->origin ? request_judge_loading(opener, &text) : ERR_CANCELLED;
        if (refusal != 0) {
            notify_all(request, CAIRN__V1__PIN_REQUEST__STEP__DROP, response.id);
            request_fail(opener, refusal, text);
        } else {
            snapshots_note_reader(snapshots, response.id, opener->account, opener->opening->client);
            request_answer(opener, 0, 0, &response.base, NULL, 0);
        }
    }
    snapshots->slack_us =
        snapshots->slack_us / 2 > SLACK_LEAST_US ? snapshots->slack_us / 2 : SLACK_LEAST_US;
    request->host->counters->snapshots++;
    end_round(request);
}

/* --- KEEPING */

static int compare_ids(const void *left, const void *right)
{
    return memcmp(left, right, TXN_ID_BYTES);
}

/* Moves the ids of the prepared transactions that are also decided to the front of round->prepared.
 * Returns their size in bytes. */
static size_t find_decided(struct snapshot_round *round)
{
    struct buf *prepared = &round->prepared;
    size_t count = round->decided.size / TXN_ID_BYTES, found = 0;
    if (count > 0) {
        qsort(round->decided.data, count, TXN_ID_BYTES, compare_ids);
    }
    for (size_t at = 0; count > 0 && at < prepared->size; at += TXN_ID_BYTES) {
        if (bsearch(prepared->data + at, round->decided.data, count, TXN_ID_BYTES, compare_ids)) {
            memmove(prepared->data + found, prepared->data + at, TXN_ID_BYTES);
            found += TXN_ID_BYTES;
        }
    }
    return found;
}

/* Moves waiting clients to the round, up to SNAPSHOT_READERS. Returns their number. */
static uint32_t take_readers(struct snapshots *snapshots, struct snapshot_round *round)
{
    uint32_t count = 0;
    while (count < SNAPSHOT_READERS && !list_is_empty(&snapshots->openings)) {
        struct list *link = list_take_first(&snapshots->openings);
        struct request *request = container_of(link, struct snapshot_opening, link)->request;
        if (request->origin) {
            list_append(&round->readers, link);
            count++;
        } else {
            /* the client is gone and would never release it */
            request_fail(request, ERR_CANCELLED, NULL);
        }
    }
    return count;
}

/* Every node that was sent KEEP must confirm it. */
static void keep_heard(struct fanout *fanout, const struct frame *frame)
{
    struct snapshot_round *round = container_of(fanout, struct snapshot_round, fanout);
    const Cairn__V1__PinResponse *response =
        fanout_unpack(fanout, frame, &cairn__v1__pin_response__descriptor);
    if (!response || fanout->lost_count > 0) {
        fail_round(round->request);
        return;
    }
    round->has_delayed |= !response->nobody_waited;
    if (fanout->awaited_count == 0) {
        succeed(round->request);
    }
}

static void keep(struct request *request)
{
    struct snapshots *snapshots = snapshots_of(request);
    struct snapshot_round *round = request->round;
    size_t group_count = round->coverage.group_count;
    Cairn__V1__PinRequest message = CAIRN__V1__PIN_REQUEST__INIT;
    message.step = CAIRN__V1__PIN_REQUEST__STEP__KEEP;
    message.id = round->id;
    message.readers = round->reader_count = take_readers(snapshots, round);
    message.groups = request_try_alloc(request, group_count * sizeof *message.groups);
    message.nodes.data = request_try_alloc(request, group_count * sizeof(uint64_t));
    if (message.readers == 0 || !message.groups || !message.nodes.data) {
        fail_round(request);
        return;
    }
    for (uint32_t i = 1; i < group_count; i++) {
        if (round->holders[i] != 0) {
            message.groups[message.n_groups++] = i;
            put_u64(message.nodes.data + message.nodes.len, round->holders[i]);
            message.nodes.len += sizeof(uint64_t);
        }
    }
    message.decided = (ProtobufCBinaryData){ find_decided(round), round->prepared.data };
    round->held_us = env_now_us(request->host->env) - round->began_us + 1;
    env_timer_start(request->host->env, &snapshots->timer,
                    KEEP_US + (uint64_t)KEEP_ROUND_TRIPS * request_pause_us(request->host, 0));
    struct fanout_plan plan = plan_of(request, &message);
    plan.nodes = round->holders;
    plan.node_count = group_count;
    plan.heard = keep_heard;
    fanout_send(&round->fanout, request, &plan);
}

/* --- HOLDING */

/* Adds one node's pins to the round. Returns false if they are malformed, if a group is pinned
 * twice, or if out of memory. */
static bool take_pins(struct request *request, const Cairn__V1__PinResponse *response)
{
    struct snapshot_round *round = request->round;
    struct mem_gate *gate = env_gate(request->host->env, MEM_REQUEST);
    struct span prepared = span_of(response->prepared.data, response->prepared.len);
    struct span decided = span_of(response->decided.data, response->decided.len);
    if (!buf_try_reserve(&round->prepared, gate, prepared.size) ||
        !buf_try_reserve(&round->decided, gate, decided.size) ||
        prepared.size % TXN_ID_BYTES != 0 || decided.size % TXN_ID_BYTES != 0 ||
        !coverage_add(&round->coverage, response->groups, response->n_groups)) {
        return false;
    }
    buf_append_span(&round->prepared, prepared);
    buf_append_span(&round->decided, decided);
    for (size_t i = 0; i < response->n_groups; i++) {
        round->holders[response->groups[i]] = response->node_id;
    }
    return true;
}

static void hold_heard(struct fanout *fanout, const struct frame *frame)
{
    struct snapshot_round *round = container_of(fanout, struct snapshot_round, fanout);
    if (!frame) {
        return; /* a lost node may be the primary of no group */
    }
    const Cairn__V1__PinResponse *response =
        fanout_unpack(fanout, frame, &cairn__v1__pin_response__descriptor);
    if (!response || !take_pins(round->request, response)) {
        fail_round(round->request);
    } else if (round->coverage.missing_count == 0) {
        keep(round->request);
    }
}

static void round_drop(struct request *request)
{
    struct snapshot_round *round = request->round;
    if (round) {
        fanout_stop(&round->fanout);
        buf_fini(&round->prepared);
        buf_fini(&round->decided);
    }
    if (snapshots_of(request)->round == request) {
        snapshots_of(request)->round = NULL;
    }
    request->round = NULL;
}

static const struct request_verb verb_round = {
    .answered = fanout_answered,
    .lost = fanout_lost,
    .expire = fail_round,
    .drop = round_drop,
};

static bool is_coordinator(const struct request_host *host)
{
    const struct replica *replica = groups_find(host->groups, first_group(host));
    return replica && replica_is_primary(replica);
}

/* Routes the waiting requests again. Two coordinators would each refuse the other's HOLD, pause for
 * the same time and collide again, until the requests of one expire. */
static void hand_on_openings(struct snapshots *snapshots)
{
    struct list *link;
    while ((link = list_take_first(&snapshots->openings))) {
        request_park(container_of(link, struct snapshot_opening, link)->request);
    }
}

/* Whether a large transaction is under way, as far as this node's replicas show. */
static bool is_loading(const struct request_host *host)
{
    uint64_t cost = 0;
    for (size_t i = 1; i < host->groups->count && cost < TXN_COST_TURN; i++) {
        struct replica *replica = host->groups->replicas[i];
        cost += replica ? txn_cost_of_staged(store_replica_txns(replica_store(replica))) : 0;
    }
    return cost >= TXN_COST_TURN;
}

static void begin_round(struct snapshots *snapshots)
{
    const struct request_host *host = &snapshots->requests->host;
    if (snapshots->round || list_is_empty(&snapshots->openings)) {
        return;
    }
    if (!is_coordinator(host)) {
        hand_on_openings(snapshots);
        return;
    }
    if (snapshots->is_pausing) {
        return;
    }
    struct request *request = request_begin_own(snapshots->requests, &verb_round, ROUND_MS);
    struct snapshot_round *round = request ? request_try_alloc(request, sizeof *round) : NULL;
    uint64_t *holders =
        round ? request_try_alloc(request, host->groups->count * sizeof *holders) : NULL;
    struct coverage coverage;
    if (!holders || !coverage_init(&coverage, request, 0)) {
        begin_later(snapshots, SLACK_MOST_US);
        if (request) {
            request_answer(request, 0, 0, NULL, NULL, 0);
        }
        return;
    }
    *round = (struct snapshot_round){ .request = request,
                                      .id = snapshot_make_id(host),
                                      .began_us = env_now_us(host->env),
                                      .holders = holders,
                                      .coverage = coverage };
    holders[0] = host->node_id;
    list_init(&round->readers);
    request->round = round;
    snapshots->round = request;
    /* During a load, healthy nodes take longer than SLACK_LEAST_US to answer. Shorter holds would
     * only fail, each with its pause. A hold still ends as soon as all nodes have answered. */
    snapshots->slack_us = is_loading(host) ? SLACK_MOST_US : snapshots->slack_us;
    round->hold_us = request_pause_us(host, snapshots->slack_us);
    Cairn__V1__PinRequest message = CAIRN__V1__PIN_REQUEST__INIT;
    message.step = CAIRN__V1__PIN_REQUEST__STEP__HOLD;
    message.id = round->id;
    message.hold_us = round->hold_us;
    env_timer_start(host->env, &snapshots->timer, round->hold_us);
    struct fanout_plan plan = plan_of(request, &message);
    plan.is_timed = true;
    plan.heard = hold_heard;
    fanout_send(&round->fanout, request, &plan);
}

static void timer_fired(struct env_timer *timer)
{
    struct snapshots *snapshots = container_of(timer, struct snapshots, timer);
    if (snapshots->round) {
        fail_round(snapshots->round);
    } else {
        snapshots->is_pausing = false;
        begin_round(snapshots);
    }
}

struct snapshots *snapshots_new(struct requests *requests)
{
    struct snapshots *snapshots = MEM_NEW(struct snapshots);
    snapshots->requests = requests;
    snapshots->slack_us = SLACK_LEAST_US;
    snapshots->timer.fire = timer_fired;
    list_init(&snapshots->known);
    list_init(&snapshots->openings);
    snapshot_hold_init(snapshots);
    return snapshots;
}

void snapshots_free(struct snapshots *snapshots)
{
    if (!snapshots) {
        return;
    }
    env_timer_stop(snapshots->requests->host.env, &snapshots->timer);
    snapshot_hold_end(snapshots);
    snapshots_forget_all(snapshots);
    mem_free(snapshots);
}

/* --- Clients */

/* Returns 0 if the user may have another snapshot, or the error of accounts_judge. At the limit it
 * first ends an idle one: the user's own at its share, and anybody's at the total. Without users
 * only the total applies, which each node enforces at HOLD. */
static int judge_share(struct request *request, struct err *err)
{
    const struct requests *requests = request_owner(request);
    const struct snapshots *snapshots = requests->snapshots;
    if (!requests->access.is_on) {
        return 0;
    }
    int status =
        accounts_judge(requests, request->account, SHARE_READ_SNAPSHOTS, snapshots->count, err);
    const struct account *owner = status == ERR_SHARE ? request->account : NULL;
    uint64_t idle =
        status != 0 ? snapshots_find_idle(snapshots, owner, env_now_us(request->host->env)) : 0;
    if (idle == 0) {
        return status;
    }
    notify_all(request,
               owner ? CAIRN__V1__PIN_REQUEST__STEP__DROP : CAIRN__V1__PIN_REQUEST__STEP__VOID,
               idle);
    return accounts_judge(requests, request->account, SHARE_READ_SNAPSHOTS, snapshots->count, err);
}

static void open_here(struct request *request)
{
    struct snapshots *snapshots = snapshots_of(request);
    struct err err;
    uint64_t waited_us = env_now_us(request->host->env) - request->started_us;
    if (judge_share(request, &err) == 0) {
        list_append(&snapshots->openings, &request->opening->link);
        begin_round(snapshots);
    } else if (waited_us < SHARE_WAIT_US &&
               waited_us < (request->deadline_us - request->started_us) / 2) {
        request_park(request);
    } else {
        request_fail(request, err.code, err.text);
    }
}

/* Queues the request if this node is the coordinator, and forwards it otherwise. */
static void open_snapshot(struct request *request)
{
    uint32_t first = first_group(request->host);
    int status;
    if (is_coordinator(request->host)) {
        open_here(request);
        return;
    }
    struct peer_link *link = request_link_to(request, first, &status);
    Cairn__V1__SnapshotRequest message = CAIRN__V1__SNAPSHOT_REQUEST__INIT;
    message.client = request->opening->client;
    if (status != 0) {
        request_fail_elsewhere(request, status, first);
    } else if (!link ||
               !request_forward(request, link, first, VERB_SNAPSHOT, &message.base, NULL, 0)) {
        request_park(request);
    }
}

/* Releases a snapshot without waiting for the nodes. A node that misses the message keeps its part
 * until the snapshot expires. */
static void give_back(struct request *request, uint64_t id)
{
    Cairn__V1__SnapshotResponse response = CAIRN__V1__SNAPSHOT_RESPONSE__INIT;
    response.id = id;
    notify_all(request, CAIRN__V1__PIN_REQUEST__STEP__DROP, id);
    request_answer(request, 0, 0, &response.base, NULL, 0);
}

void snapshots_release_unwanted(struct snapshots *snapshots, const struct frame *answer)
{
    struct request *request =
        answer->status == 0 ? request_begin_own(snapshots->requests, &verb_round, ROUND_MS) : NULL;
    if (!request) {
        return;
    }
    const Cairn__V1__SnapshotResponse *response = message_unpack(
        &cairn__v1__snapshot_response__descriptor, &request->allocator, answer->message);
    if (response) {
        notify_all(request, CAIRN__V1__PIN_REQUEST__STEP__DROP, response->id);
    }
    request_answer(request, 0, 0, NULL, NULL, 0);
}

static void snapshot_start(struct request *request, const struct frame *frame)
{
    const Cairn__V1__SnapshotRequest *asked = message_unpack(
        &cairn__v1__snapshot_request__descriptor, &request->allocator, frame->message);
    request->opening = asked ? request_try_alloc(request, sizeof *request->opening) : NULL;
    if (!request->opening) {
        request_fail_unpack(request);
        return;
    }
    request->opening->request = request;
    if (request->origin->is_node) {
        snprintf(request->opening->client, REQUEST_CLIENT_ID_BYTES, "%s", asked->client);
    } else {
        request_client_id(request, request->opening->client);
    }
    if (asked->id != 0) {
        give_back(request, asked->id);
    } else {
        open_snapshot(request);
    }
}

static void snapshot_answered(struct forward *forward, const struct frame *frame)
{
    if (request_is_elsewhere(frame->status)) {
        request_park(forward->request);
    } else {
        request_answer_packed(forward->request, frame->status, 0, frame->message, NULL, 0);
    }
}

static void snapshot_lost(struct forward *forward)
{
    request_park(forward->request);
}

static void snapshot_expire(struct request *request)
{
    if (request->is_given_up) {
        request_fail(request, ERR_UNAVAILABLE,
                     request_tell_reach(request, first_group(request->host)));
    } else {
        request_fail(request, ERR_BUSY, none_text);
    }
}

static bool snapshot_is_stranded(const struct request *request)
{
    return request_is_stranded(request, first_group(request->host));
}

static void snapshot_drop(struct request *request)
{
    if (request->opening) {
        list_remove(&request->opening->link);
    }
    request->opening = NULL;
}

const struct request_verb verb_snapshot = {
    .start = snapshot_start,
    .look_again = open_snapshot,
    .answered = snapshot_answered,
    .lost = snapshot_lost,
    .expire = snapshot_expire,
    .is_stranded = snapshot_is_stranded,
    .drop = snapshot_drop,
};
