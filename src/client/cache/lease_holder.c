/* The client side of the cache lease protocol (docs/internals/safety.md#cache-leases).
 *
 * The client asks every node for each lease. A lease is valid while so many nodes count for it that
 * every majority includes one of them. One long-poll request (VERB_PROMISE) waits at each node. Its
 * response renews all leases there and lists recalls, which the next request acknowledges. Leases
 * and suppressions are acquired and returned with VERB_HOLD, one request per node at a time.
 *
 * Invariants
 * L1  A node counts for a lease only if it has held it without a break since its grant. A node that
 *     is added to an invalid lease restarts the lease's `since`.
 * L2  A recalled change stays open until the node reports it as settled or stops counting.
 * L3  Recalls are acknowledged, and leases returned or suppressions sent, only after the caller has
 *     confirmed that the entries which relied on them are dropped.
 * L4  A lease is timed from when its request was sent, which is before any node received it.
 * L5  A lease is also valid for one partition while a majority of its replicas count for it, and
 *     have reported since before the read that the topology names the group's true members.
 * L6  A lease that is valid for every partition is valid, however many nodes are missing. That says
 *     nothing of earlier reads, so it does not count as valid for L1.
 *
 * A node that returns counts again for everything that is cached, provided that the other nodes
 * kept the lease valid meanwhile. Otherwise the lease covers only later reads.
 *
 * The renewal is sent five times a second, and its size does not depend on how much is cached.
 *
 * For L5, the client must know a group's true members, and its topology may be out of date. So it
 * asks each node, with each renewal, in which groups it votes with members on exactly the
 * topology's nodes. For one second, the node then neither proposes nor acknowledges a change of
 * those groups' members. A majority of the old members intersects every majority after one change,
 * so that change cannot commit meanwhile. A node stops confirming a group when the topology moves
 * one of its replicas, so only the first second of a move is affected. A client asks only while too
 * few nodes renew its leases. These confirmations cover only reads that began after them. So the
 * client reads each name once more when the nodes have gone, and again when they return. While
 * several nodes are missing and a replica moves, that partition has no confirmed majority.
 *
 * A client returns a lease that gets more than 16 recalls in a second. It does not ask again for
 * one second, and doubles that up to a minute while the contention lasts. A contended tree lease
 * gives way to directory leases. A lease that is unused for a minute is returned too.
 *
 * A mount keeps a contended lease while the hits in its directory outnumber the recalls, and the
 * recalls' round trips add up to at most 80 ms in a second. Lookups without a lease count as hits,
 * so a mount that arrives at a busy directory keeps its second lease. The mount does not see the
 * kernel's hits. It estimates them from how soon the kernel asks for a name again after its
 * timeout: 5,000 if within 10 ms, and five after 110 ms.
 *
 * A client measures its round trip to each node every ten seconds. By default, it returns a lease
 * whose recalls make writers wait for more than 80 ms in a second. It asks a node for leases only
 * after it has seen a round trip of at most 80 ms. */
#include "client/cache/lease_holder.h"

enum {
    LEASES_MAX = 16384,
    SLACK_US = 200 * 1000,
    AGAIN_US = 50 * 1000,         /* retry delay when a node is unreachable */
    REFUSED_US = 2 * 1000 * 1000, /* retry delay when a node has refused or is far */
    DROPPING_US = 30 * 1000,      /* renew anyway if the caller needs this long for a recall */
    PATIENCE_US = 500 * 1000,     /* the longest wait for a grant */
    REVIEW_US = 1000 * 1000,
    UNUSED_US = 60 * 1000 * 1000,
    BACKOFF_MIN_US = 1000 * 1000,
    BACKOFF_MAX_US = 60 * 1000 * 1000,
    PROBES = 16, /* round trips that are measured without a pause */
    MEASURE_US = 10 * 1000 * 1000,
    HURRY_US = 5 * 1000, /* between two questions whether recalls are settled */
};

/* By default, no lease is taken if one recall would exceed the budget. */
_Static_assert((int)LEASE_RECALL_BUDGET_US < (int)CACHE_LEASE_SLOW_US,
               "such a holder would be refused");

struct update_item {
    struct lease *lease;
    bool is_return, is_optional;
};

struct waiter {
    struct list link;
    struct lease *lease;
    uint64_t until_us;
    void (*done)(void *arg);
    void *arg;
};

/* Visits all slots, as `grantor`. */
#define GRANTORS_FOR(leases)                                                                       \
    for (struct grantor *grantor = (leases)->grantors; grantor < (leases)->grantors + LIMIT_NODES; \
         grantor++)

static void renew(struct grantor *grantor);
static void update(struct grantor *grantor);

/* --- Validity */

/* Returns until when `needed` of these nodes have renewed. */
static uint64_t renewed_until_us(const struct leases *leases, uint64_t nodes, size_t needed)
{
    uint64_t ends[LIMIT_NODES];
    size_t count = 0;
    for (uint64_t rest = nodes; rest != 0; rest &= rest - 1) {
        uint64_t end = leases->grantors[__builtin_ctzll(rest)].until_us;
        size_t at = count++;
        for (; at > 0 && ends[at - 1] < end; at--) { /* insertion sort, latest expiry first */
            ends[at] = ends[at - 1];
        }
        ends[at] = end;
    }
    return count >= needed && needed > 0 ? ends[needed - 1] : 0;
}

/* Returns until when so many nodes count that it does not matter where the replicas are. */
static uint64_t counted_until_us(const struct leases *leases, const struct lease *lease)
{
    size_t needed = leases->needed;
    if (lease->nodes != 0 && leases->core->topology->node_count > leases->node_count) {
        needed += leases->core->topology->node_count - leases->node_count;
    }
    return renewed_until_us(leases, lease->nodes, needed);
}

/* L5. A majority of the members intersects every majority after one change of members, and the
 * nodes hold that change back (H7 in replica/cache_leases.h). */
static uint64_t majority_until_us(const struct leases *leases, uint64_t nodes,
                                  const struct topology_partition *partition)
{
    uint64_t members = 0;
    for (uint64_t rest = nodes; rest != 0; rest &= rest - 1) {
        int i = __builtin_ctzll(rest);
        const struct buf *groups = &leases->grantors[i].groups;
        if (partition->group / 8 < groups->size &&
            groups->data[partition->group / 8] >> partition->group % 8 & 1) {
            members |= 1ull << i;
        }
    }
    return renewed_until_us(leases, members, (size_t)partition->replica_count / 2 + 1);
}

/* L5 */
static bool knows_groups(const struct leases *leases, uint64_t nodes, uint64_t turn)
{
    return nodes != 0 && turn > leases->groups_turn &&
           leases->core->topology->epoch == leases->epoch;
}

uint64_t lease_partition_end_us(const struct leases *leases, const struct lease *lease,
                                struct span key, uint64_t turn)
{
    const struct topology *topology = leases->core->topology;
    return knows_groups(leases, lease->nodes, turn)
               ? majority_until_us(leases, lease->nodes,
                                   &topology->partitions[topology_locate(topology, key)])
               : 0;
}

/* L6. The first partition is the control group, which has no keys. */
static uint64_t majorities_until_us(const struct leases *leases, uint64_t nodes, uint64_t turn)
{
    const struct topology *topology = leases->core->topology;
    uint64_t until_us = knows_groups(leases, nodes, turn) ? UINT64_MAX : 0;
    for (size_t i = 1; until_us > 0 && i < topology->partition_count; i++) {
        uint64_t end_us = majority_until_us(leases, nodes, &topology->partitions[i]);
        until_us = end_us < until_us ? end_us : until_us;
    }
    return until_us;
}

uint64_t lease_end_us(const struct leases *leases, const struct lease *lease, uint64_t turn,
                      uint64_t now_us)
{
    uint64_t end_us = counted_until_us(leases, lease);
    return end_us > now_us ? end_us : majorities_until_us(leases, lease->nodes, turn);
}

/* For L1. */
static bool is_valid(const struct leases *leases, const struct lease *lease)
{
    return counted_until_us(leases, lease) > leases->core->now_us;
}

/* Whether the lease covers a read that begins now. */
static bool is_held(const struct leases *leases, const struct lease *lease)
{
    return lease_end_us(leases, lease, UINT64_MAX, leases->core->now_us) > leases->core->now_us;
}

static void mark_due(struct leases *leases, struct lease *lease)
{
    if (!list_is_linked(&lease->in_due)) {
        list_append(&leases->due, &lease->in_due);
    }
}

/* Computes how many nodes a lease needs. A lower number must not revive a lease, which may have
 * missed changes while it had too few nodes. */
static void count_needed(struct leases *leases)
{
    size_t count = leases->core->topology->node_count, needed = 1;
    GRANTORS_FOR(leases)
    {
        if (grantor->incarnation != 0 && count > needed + grantor->dispensable) {
            needed = count - grantor->dispensable;
        }
    }
    if (needed < leases->needed) {
        LIST_FOR(at, &leases->all)
        {
            struct lease *lease = container_of(at, struct lease, link);
            lease->nodes = is_valid(leases, lease) ? lease->nodes : 0;
            mark_due(leases, lease);
        }
        leases_wake(leases);
    }
    leases->node_count = count;
    leases->needed = needed;
}

/* --- Nodes */

static uint64_t bit_of(const struct grantor *grantor)
{
    return 1ull << (grantor - grantor->leases->grantors);
}

static struct link *link_of(const struct grantor *grantor)
{
    const struct core *core = grantor->leases->core;
    const struct topology_node *found =
        grantor->id != 0 ? topology_find_node(core->topology, grantor->id) : NULL;
    struct link *link = found ? core->node_links[found - core->topology->nodes] : NULL;
    return link && link_is_usable(link) ? link : NULL;
}

static void settle(struct grantor *grantor, uint64_t number)
{
    struct span rest = buf_span(&grantor->unsettled);
    struct cache_lease_item item;
    while (rest.size > 0 && get_u64(rest.data) <= number) {
        rest = span_of(rest.data + 8, rest.size - 8);
        CHECK(cache_lease_next_item(&rest, &item));
        grantor->leases->events->change(grantor->leases, item, -1);
    }
    buf_consume(&grantor->unsettled, grantor->unsettled.size - rest.size);
}

/* Stops counting the node for any lease (L1). With is_gone, it no longer has them either. */
static void discount(struct grantor *grantor, bool is_gone)
{
    uint64_t others = ~bit_of(grantor);
    question_withdraw(&grantor->update);
    LIST_FOR(at, &grantor->leases->all)
    {
        struct lease *lease = container_of(at, struct lease, link);
        lease->nodes &= others;
        lease->asked &= others;
        lease->sent &= is_gone ? others : UINT64_MAX;
        mark_due(grantor->leases, lease);
    }
}

/* The next renewal makes the node forget this client's leases, too. */
static void end_incarnation(struct grantor *grantor)
{
    discount(grantor, true);
    settle(grantor, UINT64_MAX);
    CHECK(grantor->unsettled.size == 0); /* L2 */
    buf_clear(&grantor->groups);
    grantor->incarnation = grantor->until_us = 0;
    grantor->heard = grantor->dropped = grantor->awaited = 0;
}

static void free_slot(struct grantor *grantor)
{
    question_withdraw(&grantor->renewal);
    timer_clear(grantor->leases->core, &grantor->timer);
    end_incarnation(grantor);
    grantor->id = grantor->retry_us = grantor->probes = 0;
    grantor->round_trip_us = grantor->measured_us = 0;
    grantor->is_near = grantor->is_refusing = false;
}

static struct grantor *find_grantor(struct leases *leases, uint64_t id)
{
    GRANTORS_FOR(leases)
    {
        if (grantor->id == id) {
            return grantor;
        }
    }
    return NULL;
}

static void follow_topology(struct leases *leases)
{
    const struct topology *topology = leases->core->topology;
    if (!topology || leases->epoch == topology->epoch) {
        return;
    }
    leases->epoch = topology->epoch;
    GRANTORS_FOR(leases)
    {
        buf_clear(&grantor->groups); /* L5 */
        if (grantor->id != 0 && !topology_find_node(topology, grantor->id)) {
            free_slot(grantor);
        }
    }
    count_needed(leases);
    for (size_t i = 0; i < topology->node_count; i++) {
        if (!find_grantor(leases, topology->nodes[i].id)) {
            struct grantor *grantor = find_grantor(leases, 0);
            grantor->id = topology->nodes[i].id;
            renew(grantor);
        }
    }
}

/* --- Renewals and recalls */

/* Whether too few nodes have renewed for a while, although some partitions may have enough. */
static bool wants_groups(struct leases *leases)
{
    const struct topology *topology = leases->core->topology;
    uint64_t now_us = leases->core->now_us;
    size_t count = 0;
    GRANTORS_FOR(leases)
    {
        count += grantor->is_near && grantor->until_us > now_us;
    }
    if (count >= leases->needed) {
        leases->short_since_us = 0;
        return false;
    }
    leases->short_since_us = leases->short_since_us ? leases->short_since_us : now_us;
    return now_us > leases->short_since_us + PATIENCE_US &&
           topology->node_count > topology->replicas;
}

static void renewal_send(struct core *core, struct question *question, uint64_t request_id)
{
    struct grantor *grantor = container_of(question, struct grantor, renewal);
    Cairn__V1__PromiseRequest request = CAIRN__V1__PROMISE_REQUEST__INIT;
    request.holder = grantor->leases->id;
    request.sequence = ++grantor->leases->sequence;
    request.reign = grantor->incarnation;
    request.heard = grantor->heard;
    request.dropped = grantor->dropped;
    request.at_once = grantor->until_us <= core->now_us || !grantor->is_near ||
                      core->now_us > grantor->measured_us + MEASURE_US;
    request.wants_groups = wants_groups(grantor->leases) && grantor->is_near;
    grantor->is_measuring = request.at_once;
    request.at_once |= grantor->is_hurried;
    request.ends = grantor->leases->is_ending;
    struct frame frame = {
        .type = FRAME_REQUEST, .verb = VERB_PROMISE, .request_id = request_id, .deadline_ms = 1000
    };
    grantor->sent_us = core->now_us; /* L4 */
    grantor->leases->stats.renewals++;
    link_send_frame(core, question->link, &frame, &request.base, NULL, 0);
}

static void renew_later(struct grantor *grantor, uint64_t in_us)
{
    grantor->retry_us = grantor->leases->core->now_us + in_us;
    grantor->is_refusing = in_us == REFUSED_US;
    timer_set(grantor->leases->core, &grantor->timer, grantor->retry_us);
}

static void renew(struct grantor *grantor)
{
    struct leases *leases = grantor->leases;
    struct core *core = leases->core;
    struct link *link = link_of(grantor);
    question_withdraw(&grantor->renewal);
    if (grantor->incarnation != 0 && core->now_us > grantor->until_us + CACHE_LEASE_US) {
        end_incarnation(grantor); /* so that a dead node's recalls do not stay open */
    }
    if (leases->count == 0) {
        end_incarnation(grantor);
    } else if (core->now_us < grantor->retry_us) {
        timer_set(core, &grantor->timer, grantor->retry_us);
    } else if (!link ||
               (grantor->incarnation == 0 && grantor->drop_id > leases->confirmed)) { /* L3 */
        renew_later(grantor, AGAIN_US);
    } else {
        timer_set(core, &grantor->timer, core->now_us + CACHE_LEASE_WAIT_US + SLACK_US);
        question_ask(core, &grantor->renewal, link);
    }
}

/* A renewal that is answered at once is never replaced, or a slow node would never be heard. */
void leases_hurry(struct leases *leases)
{
    GRANTORS_FOR(leases)
    {
        bool is_waiting = grantor->dropped == grantor->heard && !grantor->is_measuring &&
                          grantor->sent_us >= grantor->retry_us && !leases->is_ending;
        if (grantor->unsettled.size > 0 && is_waiting && !grantor->is_hurried &&
            leases->core->now_us > grantor->sent_us + grantor->round_trip_us + HURRY_US) {
            grantor->is_hurried = true;
            renew(grantor);
        }
    }
}

static void grantor_timer_fired(struct core *core, struct timer *timer)
{
    renew(container_of(timer, struct grantor, timer));
}

/* Advances `dropped` as far as L3 allows. Returns whether it has advanced. */
static bool acknowledge(struct grantor *grantor)
{
    uint64_t before = grantor->dropped;
    while (grantor->dropped < grantor->heard && grantor->drop_id <= grantor->leases->confirmed) {
        grantor->dropped = grantor->awaited;
        grantor->awaited = grantor->heard;
        grantor->drop_id = grantor->leases->issued;
    }
    return grantor->dropped > before;
}

/* Drops all entries and leaves the node, which asked for that or whose recall is lost. */
static void hand_back(struct grantor *grantor)
{
    end_incarnation(grantor);
    grantor->leases->events->returning(grantor->leases, NULL);
    leases_end_drops(grantor->leases);
    grantor->drop_id = grantor->leases->issued;
}

/* Returns false if a recall is malformed or cannot be recorded (L2). */
static bool take_recalls(struct grantor *grantor, const Cairn__V1__PromiseResponse *response)
{
    struct leases *leases = grantor->leases;
    struct span rest = span_of(response->recalls.data, response->recalls.len);
    struct cache_lease_item item;
    leases->recall_us = grantor->round_trip_us;
    while (cache_lease_next_item(&rest, &item)) {
        leases->stats.recalls++;
        bool is_key = !(item.kind & (CACHE_LEASE_BELOW | CACHE_LEASE_PREFIX));
        if ((!is_key && !cache_lease_is_directory(item.path)) ||
            !buf_try_reserve(&grantor->unsettled, leases->core->gate, 8 + CACHE_LEASE_ITEM_BYTES) ||
            !leases->events->change(leases, item, 1)) {
            return false;
        }
        put_u64(buf_extend(&grantor->unsettled, 8), response->asked);
        cache_lease_append_item(&grantor->unsettled, item);
    }
    settle(grantor, response->settled);
    if (response->recalls.len > 0) {
        leases_end_drops(leases);
    }
    grantor->heard = response->asked;
    acknowledge(grantor);
    return rest.size == 0;
}

/* The estimate falls at once and rises slowly, because load only ever lengthens a round trip. */
static void note_round_trip(struct grantor *grantor)
{
    const struct leases *leases = grantor->leases;
    uint64_t took_us = leases->core->now_us - grantor->sent_us;
    uint64_t risen_us = grantor->measured_us != 0 ? 2 * grantor->round_trip_us + 1 : took_us;
    uint32_t max_us = leases->options.round_trip_max_us;
    grantor->round_trip_us = took_us < risen_us ? took_us : risen_us;
    grantor->measured_us = leases->core->now_us;
    if (!grantor->is_near && took_us <= (max_us != 0 ? max_us : LEASE_RECALL_BUDGET_US)) {
        grantor->is_near = true;
        discount(grantor, true); /* it lacks all leases */
    }
}

/* L5 */
static void take_groups(struct grantor *grantor, const Cairn__V1__PromiseResponse *response)
{
    struct leases *leases = grantor->leases;
    struct buf *known = &grantor->groups;
    struct span groups = span_of(response->groups.data, response->groups.len);
    if (groups.size > CACHE_LEASE_GROUPS_BYTES || response->groups_epoch != leases->epoch) {
        groups.size = 0;
    }
    bool has_new = false;
    for (size_t i = 0; i < groups.size; i++) {
        has_new |= groups.data[i] & ~(i < known->size ? known->data[i] : 0);
    }
    leases->groups_turn = has_new ? ++leases->turns : leases->groups_turn;
    buf_clear(known);
    if (groups.size > 0 && buf_try_reserve(known, leases->core->gate, groups.size)) {
        buf_append_span(known, groups);
    }
}

/* They are only hints, so they are dropped if there is no memory. */
static void take_quota_marks(struct core *core, const Cairn__V1__PromiseResponse *response)
{
    struct span marks = span_of(response->quota_marks.data, response->quota_marks.len);
    buf_clear(&core->quota_marks);
    if (marks.size > 0 && buf_try_reserve(&core->quota_marks, core->gate, marks.size)) {
        buf_append_span(&core->quota_marks, marks);
        core->quota_marks_until_us = core->now_us + CACHE_LEASE_TRUSTED_US;
    }
}

static int renewal_answered(struct core *core, struct question *question, const struct frame *frame)
{
    struct grantor *grantor = container_of(question, struct grantor, renewal);
    struct leases *leases = grantor->leases;
    uint64_t id = grantor->id;
    grantor->is_hurried = false;
    follow_topology(leases);
    if (grantor->id != id || leases->is_ending) {
        return 0;
    }
    if (!frame || frame->status != 0) {
        renew_later(grantor, frame ? REFUSED_US : AGAIN_US);
        leases_wake(leases);
        return 0;
    }
    const Cairn__V1__PromiseResponse *response =
        message_unpack(&cairn__v1__promise_response__descriptor, &core->allocator, frame->message);
    if (!response) {
        return ERR_PROTOCOL;
    }
    if (response->reign != grantor->incarnation) {
        end_incarnation(grantor);
        grantor->incarnation = response->reign;
    }
    grantor->until_us = grantor->sent_us + CACHE_LEASE_TRUSTED_US;
    grantor->dispensable = response->spare;
    CHECK(grantor->sent_us <= core->now_us); /* L4 */
    grantor->is_refusing = false;
    if (grantor->is_measuring) {
        note_round_trip(grantor);
    }
    take_groups(grantor, response);
    take_quota_marks(core, response);
    count_needed(leases);
    if (response->ends || !take_recalls(grantor, response)) {
        hand_back(grantor);
    }
    update(grantor);
    if (!grantor->is_near && ++grantor->probes > PROBES) {
        renew_later(grantor, REFUSED_US);
        leases_wake(leases);
    } else if (grantor->dropped < grantor->heard) {
        timer_set(core, &grantor->timer, core->now_us + DROPPING_US);
    } else {
        renew(grantor);
    }
    return 0;
}

bool leases_end_drops(struct leases *leases)
{
    CHECK(leases->confirmed <= leases->issued); /* L3: no drop is confirmed in advance */
    uint64_t drop_id = ++leases->issued;
    if (!leases->options.events.dropped(leases->options.arg, drop_id)) {
        leases->deferred = drop_id;
    } else if (leases->confirmed >= leases->deferred) {
        leases->confirmed = drop_id;
    }
    return leases->deferred != drop_id;
}

void leases_confirm(struct leases *leases, uint64_t drop_id)
{
    if (drop_id <= leases->confirmed) {
        return;
    }
    leases->confirmed = drop_id >= leases->deferred ? leases->issued : drop_id;
    GRANTORS_FOR(leases)
    {
        if (acknowledge(grantor)) {
            renew(grantor);
        }
        update(grantor);
    }
}

/* --- Acquiring and returning */

/* Whether one of these nodes has yet to grant the lease, or to take it back. */
static bool is_due(const struct lease *lease, uint64_t nodes)
{
    return (lease->is_wanted ? ~lease->nodes : lease->sent) & nodes;
}

static void update_send(struct core *core, struct question *question, uint64_t request_id)
{
    struct grantor *grantor = container_of(question, struct grantor, update);
    struct leases *leases = grantor->leases;
    Cairn__V1__HoldRequest request = CAIRN__V1__HOLD_REQUEST__INIT;
    Cairn__V1__Session exempt = CAIRN__V1__SESSION__INIT;
    struct buf items = { 0 };
    uint64_t bit = bit_of(grantor);
    buf_clear(&grantor->batch);
    LIST_FOR(at, &leases->due)
    {
        struct lease *lease = container_of(at, struct lease, in_due);
        struct update_item item = { lease, !lease->is_wanted,
                                    lease->is_wanted && lease->is_optional };
        if (grantor->batch.size == CACHE_LEASE_DIRECTORIES_MAX * sizeof item) {
            break;
        }
        if (is_due(lease, bit) && lease->drop_id <= leases->confirmed && /* L3 */
            buf_try_reserve(&items, core->gate, CACHE_LEASE_ITEM_BYTES) &&
            buf_try_reserve(&grantor->batch, core->gate, sizeof item)) {
            uint8_t kind = lease->kind | (item.is_return ? CACHE_LEASE_RETURN : 0) |
                           (item.is_optional ? CACHE_LEASE_UNLESS_SHARED : 0);
            struct span path = span_of(lease->path, lease->size);
            cache_lease_append_item(&items, (struct cache_lease_item){ kind, path });
            buf_append(&grantor->batch, &item, sizeof item);
            lease->asked |= bit;
            lease->sent |= bit;
        }
    }
    exempt.id_high = core->session.id_high;
    exempt.id_low = core->session.id_low;
    exempt.number = leases->exempt_from;
    CHECK(grantor->incarnation != 0); /* L1: its end withdraws this request */
    request.holder = leases->id;
    request.sequence = ++leases->sequence;
    request.reign = grantor->incarnation;
    request.items = (ProtobufCBinaryData){ items.size, items.data };
    request.exempt = &exempt;
    struct frame frame = {
        .type = FRAME_REQUEST, .verb = VERB_HOLD, .request_id = request_id, .deadline_ms = 2000
    };
    leases->stats.acquisitions++;
    link_send_frame(core, question->link, &frame, &request.base, NULL, 0);
    buf_fini(&items);
}

static void take_grant(struct grantor *grantor, const struct update_item *item, uint8_t grant)
{
    struct leases *leases = grantor->leases;
    struct lease *lease = item->lease;
    if (grant == CACHE_LEASE_REFUSED && item->is_optional && !lease->is_optional) {
        return; /* it is asked for again, without the condition */
    }
    if (grant == CACHE_LEASE_REFUSED) {
        lease->is_avoided = item->is_optional;
        lease_give_back(leases, lease, !item->is_optional);
        leases_end_drops(leases);
        return;
    }
    if (!is_valid(leases, lease)) { /* L1 */
        lease->since = ++leases->turns;
        lease->is_partial &= lease->nodes != 0;
    }
    lease->is_partial |= grant == CACHE_LEASE_PARTIAL;
    lease->nodes |= bit_of(grantor);
    lease->is_optional = lease->is_optional && !is_held(leases, lease);
}

static int update_answered(struct core *core, struct question *question, const struct frame *frame)
{
    struct grantor *grantor = container_of(question, struct grantor, update);
    const struct update_item *items = (const void *)grantor->batch.data;
    size_t count = grantor->batch.size / sizeof *items;
    const Cairn__V1__HoldResponse *response =
        frame && frame->status == 0 && !grantor->leases->is_ending
            ? message_unpack(&cairn__v1__hold_response__descriptor, &core->allocator,
                             frame->message)
            : NULL;
    bool is_ok = response && response->grants.len == count;
    for (size_t i = 0; i < count; i++) {
        struct lease *lease = items[i].lease;
        lease->asked &= ~bit_of(grantor);
        mark_due(grantor->leases, lease); /* it may have changed its course meanwhile */
        if (is_ok && items[i].is_return) {
            lease->sent &= ~bit_of(grantor);
        } else if (is_ok && lease->is_wanted) {
            take_grant(grantor, &items[i], response->grants.data[i]);
        }
    }
    buf_clear(&grantor->batch);
    if (is_ok) { /* a failed request is repeated after the next renewal */
        update(grantor);
        leases_wake(grantor->leases);
    }
    return 0;
}

/* Sends VERB_HOLD if the node has leases to grant or to take back. */
static void update(struct grantor *grantor)
{
    const struct leases *leases = grantor->leases;
    if (grantor->incarnation == 0 || !grantor->is_near || grantor->update.link ||
        leases->is_ending || !link_of(grantor)) {
        return;
    }
    LIST_FOR(at, &leases->due)
    {
        const struct lease *lease = container_of(at, struct lease, in_due);
        if (is_due(lease, bit_of(grantor)) && lease->drop_id <= leases->confirmed) {
            buf_clear(&grantor->batch);
            question_ask(leases->core, &grantor->update, link_of(grantor));
            return;
        }
    }
}

/* Also shortens leases->due. A node that becomes usable refills it, through discount. */
static void update_all(struct leases *leases)
{
    uint64_t usable = 0;
    GRANTORS_FOR(leases)
    {
        usable |= grantor->incarnation != 0 && grantor->is_near ? bit_of(grantor) : 0;
        update(grantor);
    }
    LIST_FOR_SAFE(at, &leases->due)
    {
        if (!is_due(container_of(at, struct lease, in_due), usable)) {
            list_remove(at);
        }
    }
}

struct lease *lease_new(struct leases *leases, struct cache_lease_item item)
{
    size_t max = cache_lease_is_suppression(item.kind) ? LEASES_MAX / 2 : LEASES_MAX;
    struct lease *lease = leases->count < max
                              ? mem_try_zalloc(leases->core->gate, sizeof *lease + item.path.size)
                              : NULL;
    if (!lease) {
        return NULL;
    }
    lease->kind = item.kind;
    lease->size = (uint16_t)item.path.size;
    memcpy(lease->path, item.path.data, item.path.size);
    list_append(&leases->all, &lease->link);
    if (leases->count++ == 0) {
        leases->short_since_us = 0;
        leases_wake(leases);
        GRANTORS_FOR(leases)
        {
            if (grantor->id != 0) {
                renew(grantor);
            }
        }
    }
    return lease;
}

bool lease_want(struct leases *leases, struct lease *lease)
{
    lease->used_us = leases->core->now_us;
    if (!lease->is_wanted && lease->used_us >= lease->barred_until_us) {
        lease->is_wanted = true;
        lease->is_contended = false;
        lease->wanted = ++leases->turns;
        mark_due(leases, lease);
        update_all(leases);
    }
    return lease->is_wanted;
}

void lease_give_back(struct leases *leases, struct lease *lease, bool backs_off)
{
    uint64_t now_us = leases->core->now_us, for_us = 2 * lease->barred_for_us;
    if (backs_off) {
        bool was_calm = for_us == 0 || now_us > lease->barred_until_us + BACKOFF_MAX_US;
        lease->barred_for_us = was_calm                  ? BACKOFF_MIN_US
                               : for_us < BACKOFF_MAX_US ? for_us
                                                         : BACKOFF_MAX_US;
        lease->barred_until_us = now_us + lease->barred_for_us;
    }
    lease->is_wanted = false;
    lease->nodes = lease->waited_us = lease->load = lease->idle_recalls = 0;
    mark_due(leases, lease);
    if (!cache_lease_is_suppression(lease->kind)) {
        lease->drop_id = leases->issued + 1;
        leases->events->returning(leases, lease);
    }
    leases_wake(leases);
}

void leases_break(struct leases *leases)
{
    GRANTORS_FOR(leases)
    {
        discount(grantor, false);
        update(grantor);
    }
}

/* Whether enough nodes may grant a lease soon. */
static bool has_prospects(const struct leases *leases)
{
    uint64_t nodes = 0, now_us = leases->core->now_us;
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        const struct link *link = link_of(&leases->grantors[i]);
        if (!leases->grantors[i].is_refusing && link && !link_is_doubtful(leases->core, link)) {
            nodes |= 1ULL << i;
        }
    }
    return nodes != 0 && now_us >= leases->impatient_until_us &&
           ((size_t)__builtin_popcountll(nodes) >= leases->needed ||
            majorities_until_us(leases, nodes, UINT64_MAX) > now_us);
}

int lease_wait(struct leases *leases, struct lease *lease, void (*done)(void *arg), void *arg)
{
    follow_topology(leases);
    if (!has_prospects(leases)) {
        return ERR_UNAVAILABLE;
    }
    struct waiter *waiter = done ? MEM_TRY_NEW(leases->core->gate, struct waiter) : NULL;
    if (waiter) {
        *waiter = (struct waiter){ { 0 }, lease, leases->core->now_us + PATIENCE_US, done, arg };
        list_append(&leases->waiters, &waiter->link);
        leases_wake(leases);
    }
    return waiter || !done ? CAIRN_KEEP_WAIT : ERR_NO_MEMORY;
}

/* --- The timer */

static void free_lease(struct leases *leases, struct lease *lease)
{
    leases->events->freeing(leases, lease);
    list_remove(&lease->link);
    list_remove(&lease->in_due);
    leases->count--;
    mem_free(lease);
}

/* Returns unused leases, and frees returned ones once their back-off is forgotten. A suppression
 * lasts as long as its directory's lease. A lease with a waiter was used within the last review
 * period. */
static void review(struct leases *leases)
{
    uint64_t now_us = leases->core->now_us;
    LIST_FOR_SAFE(at, &leases->all)
    {
        struct lease *lease = container_of(at, struct lease, link);
        bool is_suppression = cache_lease_is_suppression(lease->kind);
        bool is_unused = now_us > lease->used_us + UNUSED_US;
        lease->waited_us = lease->load = 0;
        if (lease->is_wanted && is_unused && !is_suppression) {
            lease_give_back(leases, lease, false);
            leases_end_drops(leases);
        } else if (!lease->is_wanted && (is_unused || is_suppression) &&
                   (lease->sent | lease->asked) == 0) {
            free_lease(leases, lease);
        }
    }
}

static void timer_fired(struct core *core, struct timer *timer)
{
    struct leases *leases = container_of(timer, struct leases, timer);
    struct list due, *first;
    list_init(&due);
    if (leases->is_ending) {
        return;
    }
    follow_topology(leases);
    LIST_FOR_SAFE(at, &leases->waiters)
    {
        const struct waiter *waiter = container_of(at, struct waiter, link);
        bool is_decided = !waiter->lease->is_wanted || is_held(leases, waiter->lease);
        if (!is_decided && core->now_us >= waiter->until_us) {
            leases->impatient_until_us = core->now_us + REFUSED_US;
        }
        if (is_decided || !has_prospects(leases)) {
            list_remove(at);
            list_append(&due, at);
        }
    }
    if (core->now_us >= leases->review_us) {
        leases->review_us = core->now_us + REVIEW_US;
        review(leases);
    }
    update_all(leases);
    leases->events->reviewed(leases);
    uint64_t next_us = leases->review_us;
    if (!list_is_empty(&leases->waiters)) {
        uint64_t until_us = container_of(leases->waiters.next, struct waiter, link)->until_us;
        next_us = until_us < next_us ? until_us : next_us;
    }
    if (leases->count > 0) {
        timer_set(core, timer, next_us);
    }
    while ((first = list_take_first(&due))) {
        struct waiter waiter = *container_of(first, struct waiter, link);
        mem_free(container_of(first, struct waiter, link));
        waiter.done(waiter.arg);
    }
}

void leases_wake(struct leases *leases)
{
    timer_set(leases->core, &leases->timer, leases->core->now_us);
}

/* --- Opening and closing */

bool leases_init(struct leases *leases, struct core *core, const struct lease_events *events,
                 const struct cairn_keep_options *options)
{
    leases->core = core;
    leases->events = events;
    leases->options = *options;
    leases->id = core_random(core) | 1;
    leases->exempt_from = options->drop_own ? core->session.next : 0;
    leases->timer.fire = timer_fired;
    list_init(&leases->all);
    list_init(&leases->due);
    list_init(&leases->waiters);
    GRANTORS_FOR(leases)
    {
        *grantor = (struct grantor){
            .leases = leases,
            .renewal = { .is_patient = true, .send = renewal_send, .answered = renewal_answered },
            .update = { .is_patient = true, .send = update_send, .answered = update_answered },
            .timer.fire = grantor_timer_fired,
        };
    }
    return timers_reserve(core, LIMIT_NODES + 1);
}

void leases_end(struct leases *leases)
{
    leases->is_ending = true;
    GRANTORS_FOR(leases)
    {
        if (grantor->incarnation != 0) {
            grantor->retry_us = 0;
            renew(grantor);
        }
    }
}

void leases_disown(struct leases *leases)
{
    leases->id = core_random(leases->core) | 1;
    GRANTORS_FOR(leases)
    {
        end_incarnation(grantor);
    }
}

void leases_fini(struct leases *leases)
{
    struct list *first;
    GRANTORS_FOR(leases)
    {
        buf_clear(&grantor->unsettled);
        free_slot(grantor);
        buf_fini(&grantor->unsettled);
        buf_fini(&grantor->batch);
        buf_fini(&grantor->groups);
    }
    while ((first = list_take_first(&leases->waiters))) {
        mem_free(container_of(first, struct waiter, link));
    }
    while ((first = list_take_first(&leases->all))) {
        mem_free(container_of(first, struct lease, link));
    }
    timer_clear(leases->core, &leases->timer);
    timers_release(leases->core, LIMIT_NODES + 1);
}
