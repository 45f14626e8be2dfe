/* Routing: the topology, who is believed to be each partition's primary, and which link a key goes
 * to.
 *
 * The first topology comes from any endpoint, and is checked with the others (witnesses.c);
 * a newer one is asked for when a frame shows a greater
 * epoch, when a node says that a key isn't its partition's, and after a link was lost (for the new
 * primaries). One fetch at a time; a failed one is repeated with backoff at another node. Primaries
 * are hints: every response may correct them, and a wrong one costs a forward, since any node
 * answers any request.
 *
 * Invariants
 *   R1  node_links and primaries are as long as the topology's nodes and partitions, and
 *       primaries holds indexes of nodes.
 *   R2  The epoch of the held topology never decreases; its cluster never changes. */
#include <stdio.h>

#include "base/level.h"
#include "client/core_private.h"

/* Of more replicas, one that isn't primary can't answer linearizable reads by its primary's word alone: it would pass them on. */
enum { FOLLOWED_REPLICAS = 3 };

static void links_sweep(struct core *core);
static void offer_drive(struct core *core);
static void topology_send(struct core *core, struct question *question, uint64_t request_id);
static int topology_answered(struct core *core, struct question *question,
                             const struct frame *frame);

void route_fini(struct core *core)
{
    topology_unref(core->topology);
    mem_free(core->node_links);
    mem_free(core->primaries);
}

/* --- Fetching */

void route_want_topology(struct core *core, struct link *from)
{
    core->topology_wanted = true;
    core->topology_from = from ? from->number : 0;
}

static void topology_timer_fired(struct core *core, struct timer *timer)
{
    if (core->topology_question.link) { /* no answer: another node is asked */
        question_withdraw(&core->topology_question);
        core->topology_failures++;
    }
    /* otherwise the pause is over; route_drive comes in the same step */
}

/* A READY link: the one that announced a newer topology, else one at random, a doubtful one only if there is no other. */
static struct link *topology_ready_link(struct core *core)
{
    struct link *found = NULL, *doubtful = NULL;
    uint64_t count = 0;
    LIST_FOR(at, &core->links)
    {
        struct link *link = container_of(at, struct link, node);
        if (link->state != LINK_READY) {
            continue;
        }
        if (link->number == core->topology_from) {
            return link;
        }
        if (link_is_doubtful(core, link)) {
            doubtful = link;
        } else if (core_random(core) % ++count == 0) {
            found = link;
        }
    }
    return found ? found : doubtful;
}

static bool is_coming_up(const struct core *core, const struct link *link)
{
    return (link->state == LINK_CONNECTING || link->state == LINK_HELLO) &&
           !link_is_late(core, link);
}

/* Connects the next endpoint or node in turn, unless one is on its way. False: all of them failed
 * just now. */
static bool topology_connect_next(struct core *core)
{
    struct link *idle = NULL;
    LIST_FOR(at, &core->links)
    {
        struct link *link = container_of(at, struct link, node);
        if (is_coming_up(core, link)) {
            return true;
        }
        if (link->state == LINK_IDLE && !idle) {
            idle = link;
        }
    }
    if (!idle) {
        return false;
    }
    list_remove(&idle->node); /* to the end: the next failure tries another */
    list_append(&core->links, &idle->node);
    link_connect(core, idle);
    return true;
}

void route_drive(struct core *core)
{
    struct question *question = &core->topology_question;
    offer_drive(core);
    links_sweep(core);
    if (!core->topology_wanted || question->link || core->offer.topology ||
        core->now_us < core->topology_after_us) {
        return;
    }
    struct link *link = topology_ready_link(core);
    if (!link || core->topology_failures) {
        topology_connect_next(core);
    }
    if (!link) { /* a link's event or timer brings us back, or this */
        if (!core->topology_timer.slot) {
            core->topology_timer.fire = topology_timer_fired;
            timer_set(core, &core->topology_timer, core->now_us + CORE_HEDGE_US);
        }
        return;
    }
    core->offer.source = link;
    question->send = topology_send;
    question->answered = topology_answered;
    question_ask(core, question, link);
    core->topology_timer.fire = topology_timer_fired;
    timer_set(core, &core->topology_timer, core->now_us + CORE_TOPOLOGY_TIMEOUT_US);
}

static void topology_send(struct core *core, struct question *question, uint64_t request_id)
{
    Cairn__V1__TopologyRequest request = CAIRN__V1__TOPOLOGY_REQUEST__INIT;
    request.epoch = core->topology ? core->topology->epoch : 0;
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_TOPOLOGY,
                           .request_id = request_id,
                           .deadline_ms = CORE_TOPOLOGY_TIMEOUT_US / 1000 };
    struct link *link = question->link;
    link_send_frame(core, link, &frame, &request.base, NULL, 0);
}

static void topology_pause(struct core *core, uint64_t us)
{
    core->topology_after_us = core->now_us + us;
    timer_set(core, &core->topology_timer, core->topology_after_us);
}

static void topology_failed(struct core *core)
{
    core->topology_from = 0;
    topology_pause(core, core_backoff(core, core->topology_failures, CORE_LINK_BACKOFF_MIN_US,
                                      CORE_LINK_BACKOFF_MAX_US));
    core->topology_failures++;
}

/* --- Adopting */

static struct link *adopt_find_link(struct core *core, const struct topology_node *node)
{
    LIST_FOR(at, &core->links)
    {
        struct link *link = container_of(at, struct link, node);
        if (link->node_id == node->id && link->state == LINK_READY) {
            return link; /* perhaps an endpoint by another name of the same node */
        }
    }
    return link_get(core, node->address);
}

/* The links to the topology's nodes, by index. NULL: there is no memory. */
static struct link **find_links(struct core *core, const struct topology *topology)
{
    struct link **links = mem_try_zalloc(core->gate, topology->node_count * sizeof *links);
    for (size_t i = 0; links && i < topology->node_count; i++) {
        links[i] = adopt_find_link(core, &topology->nodes[i]);
        if (!links[i]) {
            mem_free(links);
            links = NULL;
        }
    }
    core->has_strays = true;
    return links;
}

static void adopt_links(struct core *core, const struct topology *topology, struct link **links)
{
    LIST_FOR(at, &core->links)
    {
        container_of(at, struct link, node)->is_member = false;
    }
    mem_free(core->node_links);
    core->node_links = links;
    for (size_t i = 0; i < topology->node_count; i++) {
        links[i]->is_member = true;
        links[i]->node_id = topology->nodes[i].id;
    }
}

/* Another way to the node: the address that the topology names, or an endpoint by which it was met. NULL: there is none, or no memory. */
static struct link *find_other_way(struct core *core, const struct link *link,
                                   const struct topology_node *node)
{
    if (strcmp(link->address, node->address) != 0) {
        return link_get(core, node->address);
    }
    LIST_FOR(at, &core->links)
    {
        struct link *other = container_of(at, struct link, node);
        if (other != link && other->is_seed && other->node_id == node->id) {
            return other;
        }
    }
    return NULL;
}

void route_link_failed(struct core *core, struct link *link)
{
    for (size_t i = 0; core->topology && i < core->topology->node_count; i++) {
        struct link *other = core->node_links[i] == link
                                 ? find_other_way(core, link, &core->topology->nodes[i])
                                 : NULL;
        if (other && !other->is_member) {
            other->is_member = true;
            other->node_id = link->node_id;
            link->is_member = false;
            core->node_links[i] = other;
            core->has_strays = true;
        }
    }
}

/* Links to nodes that left. Not while adopting: the answer that is being read may have come over
 * one of them. */
static void links_sweep(struct core *core)
{
    if (!core->has_strays) {
        return;
    }
    core->has_strays = false;
    if (core->topology) {
        link_close_untrusted(core);
    }
    LIST_FOR_SAFE(at, &core->links)
    {
        struct link *link = container_of(at, struct link, node);
        if (!link->is_member && !link->is_seed) {
            link_free(core, link);
        }
    }
}

/* The primaries known so far, by the new topology's indexes. NULL: there is no memory. */
static int32_t *adopt_primaries(const struct core *core, const struct topology *topology)
{
    int32_t *primaries = mem_try_alloc(core->gate, topology->partition_count * sizeof *primaries);
    for (size_t i = 0; primaries && i < topology->partition_count; i++) {
        primaries[i] = -1;
        size_t before = core->topology ? route_find_group(core, topology->partitions[i].group) : 0;
        int32_t node = before ? core->primaries[before] : -1;
        const struct topology_node *kept =
            node < 0 ? NULL : topology_find_node(topology, core->topology->nodes[node].id);
        if (kept) {
            primaries[i] = (int32_t)(kept - topology->nodes);
        }
    }
    return primaries;
}

/* The copy that a core beside holds of the same topology (an epoch of a cluster has but one), or
 * this one. */
static struct topology *topology_share(struct core *core, struct topology *topology)
{
    LIST_FOR(at, &core->beside)
    {
        struct topology *other = container_of(at, struct core, beside)->topology;
        if (other && other->epoch == topology->epoch &&
            memcmp(other->cluster_id, topology->cluster_id, sizeof other->cluster_id) == 0) {
            topology_unref(topology);
            return topology_ref(other);
        }
    }
    return topology;
}

/* False: there is no memory; all is as it was, but that the topology is given back. */
static bool topology_adopt(struct core *core, struct topology *topology)
{
    topology = topology_share(core, topology);
    int32_t *primaries = adopt_primaries(core, topology);
    struct link **links = primaries ? find_links(core, topology) : NULL;
    if (!links) {
        mem_free(primaries);
        topology_unref(topology);
        return false;
    }
    mem_free(core->primaries);
    core->primaries = primaries;
    struct topology *before = core->topology;
    core->topology = topology;
    memcpy(core->cluster_id, topology->cluster_id, sizeof core->cluster_id);
    core->has_cluster = true;
    core->stats.topology_updates++;
    adopt_links(core, topology, links);
    topology_unref(before);
    ask_topology_came(core);
    stream_topology_came(core);
    return true;
}

static void learn_hints(struct core *core, const Cairn__V1__TopologyResponse *response)
{
    for (size_t i = 0; response && i < response->n_hints; i++) {
        route_learn(core, response->hints[i]);
    }
}

/* Adopts a newer topology, or keeps the first one as an offer until witnesses have answered.
 * Returns 0, ERR_BUSY in the second case, or another error. */
static int topology_take(struct core *core, struct topology *topology)
{
    if (!core->topology) {
        if (topology) {
            witnesses_begin(core, topology);
        }
        int status = witnesses_poll(core);
        if (status == ERR_BUSY) {
            return status;
        }
        topology = witnesses_end(core);
        if (status) {
            topology_unref(topology);
            return status;
        }
    }
    if (!topology_adopt(core, topology)) {
        snprintf(core->trouble, sizeof core->trouble, "out of memory for the topology");
        return ERR_NO_MEMORY;
    }
    return 0;
}

/* 0: the answer was used; ERR_PROTOCOL: malformed; others: of no use now. */
static int topology_use(struct core *core, const struct frame *frame)
{
    if (frame->status) {
        exchange_error_info(core, NULL, frame);
        bool is_final = frame->status == ERR_UNAUTHENTICATED || frame->status == ERR_DENIED;
        return is_final ? frame->status : ERR_UNAVAILABLE;
    }
    Cairn__V1__TopologyResponse *response = cairn__v1__topology_response__unpack(
        &core->allocator, frame->message.size, frame->message.data);
    if (!response) {
        return ERR_PROTOCOL;
    }
    if (response->topology.len) {
        struct topology *topology;
        struct err err = { 0 };
        if (topology_unpack(span_of(response->topology.data, response->topology.len), &topology,
                            &err)) {
            snprintf(core->trouble, sizeof core->trouble, "%s", err.text);
            return ERR_PROTOCOL;
        }
        if (topology->feature_level < LEVEL_FLOOR) {
            topology_unref(topology);
            snprintf(core->trouble, sizeof core->trouble,
                     "the cluster is older than Cairn " LEVEL_FLOOR_RELEASE
                     ", or is still at an older feature level: use a client of its own release, or "
                     "stop all its nodes at once and upgrade them");
            return ERR_PROTOCOL_VERSION;
        }
        bool is_other =
            core->has_cluster && memcmp(topology->cluster_id, core->cluster_id, 16) != 0;
        bool is_newer = !core->topology || topology->epoch > core->topology->epoch;
        int status = 0;
        if (is_other || !is_newer) {
            topology_unref(topology);
        } else if ((status = topology_take(core, topology))) {
            if (status == ERR_BUSY &&
                buf_try_reserve(&core->offer.answer, core->gate, frame->message.size)) {
                buf_append_span(&core->offer.answer, frame->message);
            }
            return status;
        }
        if (is_other) {
            return ERR_PROTOCOL;
        }
    }
    learn_hints(core, response);
    return core->topology ? 0 : ERR_UNAVAILABLE;
}

/* The cluster doesn't hear this core: whatever waits for a topology hears that. It is asked again for the next request. */
static void topology_refused(struct core *core, int status)
{
    core->topology_wanted = false;
    core->topology_from = 0;
    topology_pause(core, CORE_TOPOLOGY_PAUSE_US);
    while (!list_is_empty(&core->homeless)) {
        struct operation *operation = container_of(core->homeless.next, struct operation, node);
        operation_finish(core, operation,
                         operation->may_have_happened ? ERR_UNKNOWN_OUTCOME : status);
    }
    ask_refused(core, status);
    stream_refused(core, status);
    watches_refused(core, status);
}

static int topology_conclude(struct core *core, int status)
{
    if (status == ERR_BUSY) { /* a late witness causes no event */
        timer_set(core, &core->topology_timer, core->now_us + CORE_TOPOLOGY_PAUSE_US);
        return 0;
    }
    if (status == ERR_UNAUTHENTICATED || status == ERR_DENIED || status == ERR_CLUSTER_MISMATCH ||
        status == ERR_PROTOCOL_VERSION) {
        topology_refused(core, status);
        return 0;
    }
    if (status == ERR_PROTOCOL) {
        return status; /* asked again with NULL, below */
    }
    if (status) {
        topology_failed(core);
        return 0;
    }
    core->topology_wanted = false;
    core->time_us = core->now_us;
    call_wake(core, &core->homeless, UINT64_MAX);
    core->topology_failures = 0;
    core->topology_from = 0;
    topology_pause(core, CORE_TOPOLOGY_PAUSE_US);
    return 0;
}

static int topology_answered(struct core *core, struct question *question,
                             const struct frame *frame)
{
    return topology_conclude(core, frame ? topology_use(core, frame) : ERR_UNAVAILABLE);
}

static void offer_drive(struct core *core)
{
    if (!core->offer.topology) {
        return;
    }
    struct buf answer = core->offer.answer; /* it must outlive the offer */
    core->offer.answer = (struct buf){ 0 };
    int status = topology_take(core, NULL);
    if (status == ERR_BUSY) {
        core->offer.answer = answer;
    } else {
        if (status == 0 && answer.size > 0) {
            learn_hints(core, cairn__v1__topology_response__unpack(&core->allocator, answer.size,
                                                                   answer.data));
        }
        buf_fini(&answer);
    }
    topology_conclude(core, status);
}

/* --- Primaries */

size_t route_find_group(const struct core *core, uint32_t group)
{
    const struct topology *topology = core->topology;
    if (!topology || group == 0) {
        return 0;
    }
    if (group < topology->partition_count && topology->partitions[group].group == group) {
        return group; /* as long as nothing was split */
    }
    const struct topology_partition *partition = topology_find_group(topology, group);
    return partition ? (size_t)(partition - topology->partitions) : 0;
}

void route_learn(struct core *core, const Cairn__V1__Hint *hint)
{
    if (hint) {
        route_learn_primary(core, hint->group, hint->node_id);
    }
}

void route_learn_primary(struct core *core, uint32_t group, uint64_t node_id)
{
    size_t partition = core->topology ? route_find_group(core, group) : 0;
    if (!partition || node_id == 0) {
        return;
    }
    int32_t known = core->primaries[partition], found = -1;
    if (known >= 0 && core->topology->nodes[known].id == node_id) {
        return; /* as nearly always */
    }
    for (size_t i = 0; i < core->topology->node_count; i++) {
        if (core->topology->nodes[i].id == node_id) {
            found = (int32_t)i;
            break;
        }
    }
    if (found >= 0 && core->primaries[partition] != found) {
        core->stats.redirects += core->primaries[partition] >= 0;
        core->primaries[partition] = found;
    }
}

size_t route_preferred(const struct core *core, size_t partition)
{
    if (core->primaries[partition] >= 0) {
        return (size_t)core->primaries[partition];
    }
    uint64_t node_id = core->topology->partitions[partition].replicas[0].node_id;
    const struct topology_node *node = topology_find_node(core->topology, node_id);
    return node ? (size_t)(node - core->topology->nodes) : 0;
}

struct link *route_node_link(struct core *core, size_t node_index)
{
    return core->node_links[node_index];
}

/* The node of the partition's `number`-th replica in the order of this handle. */
static size_t replica_node(const struct core *core, size_t partition, size_t number)
{
    const struct topology_partition *of = &core->topology->partitions[partition];
    size_t at = (core->replica_bias + number) % (size_t)of->replica_count;
    const struct topology_node *node = topology_find_node(core->topology, of->replicas[at].node_id);
    return node ? (size_t)(node - core->topology->nodes) : 0;
}

size_t route_preferred_replica(const struct core *core, size_t partition)
{
    return replica_node(core, partition, 0);
}

static struct link *link_of(struct core *core, size_t node_index, bool is_bulk)
{
    struct link *link = core->node_links[node_index];
    return is_bulk ? bulk_link(core, link) : link;
}

/* Whether the link's node is known to be reachable. */
static bool is_reached(struct link *link)
{
    return link->state == LINK_READY || link_ordinary(link)->state == LINK_READY;
}

static struct link *choose_primary(struct core *core, size_t partition, uint64_t avoid,
                                   bool is_bulk);

static struct link *choose_replica(struct core *core, size_t partition, uint64_t avoid,
                                   bool is_bulk)
{
    size_t count = (size_t)core->topology->partitions[partition].replica_count;
    struct link *doubtful = NULL;
    for (size_t i = 0; i < count; i++) {
        struct link *link = link_of(core, replica_node(core, partition, i), is_bulk);
        if (!link_is_usable(link) || (avoid != 0 && link->node_id == avoid)) {
            continue;
        }
        if (!link_is_doubtful(core, link)) {
            return link;
        }
        link_probe(core, link);
        doubtful = doubtful ? doubtful : link; /* else two silent ones would be asked in turn */
    }
    return doubtful ? doubtful : choose_primary(core, partition, avoid, is_bulk);
}

struct link *route_choose_replica(struct core *core, size_t partition, uint64_t avoid)
{
    return choose_replica(core, partition, avoid, false);
}

struct link *route_choose_home(struct core *core, size_t partition)
{
    const struct topology *topology = core->topology;
    const struct topology_partition *of = &topology->partitions[partition];
    size_t home = core->replica_bias % topology->node_count;
    struct link *link = core->node_links[home];
    bool has_replica = false;
    if (of->replica_count > FOLLOWED_REPLICAS) {
        return NULL;
    }
    for (int i = 0; i < of->replica_count; i++) {
        has_replica = has_replica || of->replicas[i].node_id == topology->nodes[home].id;
    }
    bool is_well = link_is_usable(link) && !link_is_doubtful(core, link);
    return has_replica && is_well && link->failures == 0 ? link : NULL;
}

/* The node of the replica that comes `steps` after the one on `node_id` in the partition's list.
 * After a node that has no replica comes the first one. */
static size_t replica_after(const struct core *core, size_t partition, uint64_t node_id, int steps)
{
    const struct topology_partition *of = &core->topology->partitions[partition];
    int at = of->replica_count - 1;
    while (at >= 0 && of->replicas[at].node_id != node_id) {
        at--;
    }
    const struct topology_node *node =
        topology_find_node(core->topology, of->replicas[(at + steps) % of->replica_count].node_id);
    return node ? (size_t)(node - core->topology->nodes) : 0;
}

void route_pass_over(struct core *core, size_t partition, uint64_t node_id)
{
    if (core->topology->nodes[route_preferred(core, partition)].id == node_id) {
        core->primaries[partition] = (int32_t)replica_after(core, partition, node_id, 1);
    }
}

/* The replicas are tried in turn. A majority of them is on the working side of a network split,
 * and only they learn of a new primary without asking. NULL: none looks reachable. */
static struct link *choose_next_replica(struct core *core, size_t partition, uint64_t avoid,
                                        struct link *preferred, bool is_bulk)
{
    /* A client that cannot connect to the primary may reach only its endpoints. */
    bool may_connect = is_reached(preferred);
    for (int i = 1; i <= core->topology->partitions[partition].replica_count; i++) {
        struct link *link = link_of(
            core, replica_after(core, partition, avoid ? avoid : preferred->node_id, i), is_bulk);
        if (link_is_usable(link) && !link_is_doubtful(core, link) && link->node_id != avoid &&
            (is_reached(link) || may_connect)) {
            return link;
        }
    }
    return NULL;
}

static struct link *choose_primary(struct core *core, size_t partition, uint64_t avoid,
                                   bool is_bulk)
{
    struct link *preferred = link_of(core, route_preferred(core, partition), is_bulk);
    if (link_is_usable(preferred) && !link_is_doubtful(core, preferred) &&
        (preferred->node_id != avoid || avoid == 0)) {
        return preferred;
    }
    link_probe(core, preferred);
    struct link *replica = choose_next_replica(core, partition, avoid, preferred, is_bulk);
    if (replica) {
        return replica;
    }
    size_t count = core->topology->node_count;
    size_t start = core_random(core) % count;
    struct link *last = link_is_usable(preferred) ? preferred : NULL;
    struct link *doubtful = NULL, *coming = NULL;
    for (size_t i = 0; i < count; i++) {
        struct link *link = link_of(core, (start + i) % count, is_bulk);
        if (!link_is_usable(link) || link->node_id == avoid) {
            continue;
        }
        if (link_is_doubtful(core, link)) {
            doubtful = link;
        } else if (is_reached(link)) {
            return link;
        } else {
            coming = link;
        }
    }
    return coming ? coming : doubtful ? doubtful : last;
}

struct link *route_choose(struct core *core, size_t partition, uint64_t avoid)
{
    return choose_primary(core, partition, avoid, false);
}

struct link *route_choose_bulk(struct core *core, size_t partition, uint64_t avoid, bool is_stale)
{
    return (is_stale ? choose_replica : choose_primary)(core, partition, avoid, true);
}
