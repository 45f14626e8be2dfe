/* Forwarding between nodes. This file chooses the node that should answer a request or a part of
 * it, tracks the forwarded requests until they are answered, and accepts the requests that other
 * nodes forward here.
 *
 * A verb picks a *link* (the connection to another node) with request_link_to, and sends with
 * request_forward. If there is no link or no memory, it parks the request to retry later. Each
 * forward ends in at most one call of the verb's handlers: `answered`, or `lost` if the link broke
 * or the request must be rerouted. A lost write may still have been applied. This file owns each
 * struct forward and frees it after that call; if the request ends first, forward->request becomes
 * NULL and no handler runs. */
#include <stdio.h>

#include "base/check.h"
#include "base/snapshot_holder.h"
#include "request/request_private.h"
#include "request/snapshot/snapshot.h"

enum {
    FORWARD_AHEAD_US = 100 * 1000, /* see left_ms */
    /* A node waits this long for a primary before the client tries the next replica. */
    STRANDED_US = 250 * 1000,
    OVERTAKEN_MAX = 256, /* forwards rerouted per call; the rest follow in the next */
};

/* --- Routing */

/* Whether the node has left a request unanswered for too long. A stalled or disconnected node keeps
 * its connections open for a while. Two nodes exchange no heartbeats unless one is the primary of a
 * group that the other is in, so a node counts as silent only after it was sent a request. One
 * that reports that it does not hear this node will not answer either. */
static bool is_silent(const struct request_host *host, const struct peer_link *link)
{
    if (link->doubted_us != 0 && peer_link_works(link)) {
        return true;
    }
    return link->peer.conn && link->asked_us >= link->heard_us &&
           env_now_us(host->env) - link->asked_us >= host->links->silence_us;
}

/* Whether the node has sent anything recently. Use this only for a node that is expected to send
 * heartbeats, votes or replies to them. */
static bool is_heard(const struct request_host *host, const struct peer_link *link)
{
    return env_now_us(host->env) - link->heard_us < host->links->silence_us;
}

struct peer_link *request_link_to_replica(struct request *request, uint32_t group)
{
    const struct request_host *host = request->host;
    const struct topology_partition *partition = topology_find_group(host->groups->topology, group);
    if (!partition || (request->flags & FRAME_NO_FORWARD) || request->hops >= LIMIT_HOPS) {
        return NULL;
    }
    struct peer_link *silent = NULL;
    for (int i = 0; i < partition->replica_count; i++) {
        /* each node starts at a different replica, to spread the load */
        int at = (int)((host->node_id + (uint64_t)i) % (uint64_t)partition->replica_count);
        uint64_t node_id = partition->replicas[at].node_id;
        struct peer_link *link =
            node_id != host->node_id ? peer_links_find(host->links, node_id) : NULL;
        if (link && link->peer.conn && !is_silent(host, link)) {
            return link;
        }
        silent = link && link->peer.conn ? link : silent;
    }
    return silent;
}

/* Whether the local replica leads the group, or can count on hearing from each new primary. One
 * that is being added hears nothing until the primary begins to fill it, and one that is leaving
 * hears nothing once it is removed. */
static bool takes_part(const struct request_host *host, uint32_t group)
{
    const struct replica *replica = groups_find(host->groups, group);
    if (!replica || replica_is_primary(replica)) {
        return replica != NULL;
    }
    const struct raft *raft = replica_raft(replica);
    return replica_is_wanted(replica) &&
           raft_members_find(raft_members_newest(raft), raft->config.self);
}

struct peer_link *request_link_to(struct request *request, uint32_t group, int *status)
{
    const struct request_host *host = request->host;
    *status = 0;
    uint64_t leader = groups_leader(host->groups, group);
    if (!topology_find_group(host->groups->topology, group)) {
        *status = ERR_WRONG_PARTITION; /* the partition was removed after the request arrived */
        return NULL;
    }
    if ((request->flags & FRAME_NO_FORWARD) || request->hops >= LIMIT_HOPS) {
        *status = ERR_NOT_PRIMARY;
        return NULL;
    }
    bool is_member = takes_part(host, group);
    /* A replica that comes or goes may miss an election, so the latest hint counts instead. */
    if (!is_member && leader != 0 && group < host->groups->count &&
        host->groups->leaders[group] != 0) {
        leader = host->groups->leaders[group];
    }
    struct peer_link *link =
        leader != 0 && leader != host->node_id ? peer_links_find(host->links, leader) : NULL;
    /* Do not forward to a silent primary. A write sent there would have an unknown outcome, whereas
     * one that waits here is known not to be applied. */
    if (link && link->peer.conn && (is_member ? is_heard(host, link) : !is_silent(host, link))) {
        return link;
    }
    /* A member knows the primary, or waits for the election. Any other node would wait in vain, so
     * it asks a replica. */
    return is_member ? NULL : request_link_to_replica(request, group);
}

struct peer_link *request_link_to_snapshot(struct request *request, uint64_t id, uint32_t group,
                                           int *status)
{
    const struct request_host *host = request->host;
    uint64_t holder = snapshot_holder(request, id, group);
    bool may_ask = !(request->flags & FRAME_NO_FORWARD) && request->hops < LIMIT_HOPS;
    struct peer_link *link = holder ? peer_links_find(host->links, holder) : NULL;
    bool is_there = link && link->peer.conn;
    bool is_awaited =
        link && env_now_us(host->env) - request->started_us < SNAPSHOT_HOLDER_AWAITED_US;
    *status = may_ask && (is_there || is_awaited) ? 0 : ERR_SNAPSHOT_LOST;
    return *status == 0 && is_there ? link : NULL;
}

/* --- Reachability */

/* A connection outlives a network split by many seconds. A silent member therefore counts as
 * unreachable wherever messages from it are expected: on a primary, on a replica that has no
 * primary, and on a node that has sent it a request. */
static bool is_within_reach(const struct request_host *host, uint32_t group, uint64_t node_id)
{
    const struct peer_link *link = peer_links_find(host->links, node_id);
    if (!link || !link->peer.conn) {
        return node_id == host->node_id;
    }
    const struct replica *replica = groups_find(host->groups, group);
    if (!replica) {
        return !is_silent(host, link);
    }
    bool is_following = !replica_is_primary(replica) && replica_leader_node(replica) != 0;
    return is_following || is_heard(host, link);
}

/* Returns the group's members as the local replica knows them, or else as the topology plans them.
 * Returns NULL if there is no such group. */
static const struct topology_partition *members_of(const struct request_host *host, uint32_t group)
{
    struct replica *replica = groups_find(host->groups, group);
    const struct topology_partition *members = replica ? replica_topology(replica) : NULL;
    return members && members->replica_count > 0
               ? members
               : topology_find_group(host->groups->topology, group);
}

bool request_has_majority(const struct request_host *host, uint32_t group)
{
    const struct topology_partition *partition = members_of(host, group);
    int count = 0;
    for (int i = 0; partition && i < partition->replica_count; i++) {
        count += is_within_reach(host, group, partition->replicas[i].node_id);
    }
    return partition && count > partition->replica_count / 2;
}

/* A replica that reaches a majority may still be cut off from the primary that the others follow,
 * so it waits only briefly. During an ordinary election the client moves from replica to replica,
 * and one of them holds the request when the election ends. */
bool request_is_stranded(const struct request *request, uint32_t group)
{
    const struct request_host *host = request->host;
    const struct replica *replica = groups_find(host->groups, group);
    if (group == 0 || (replica && replica_leader_node(replica) != 0)) {
        return false;
    }
    bool has_waited = env_now_us(host->env) - request->started_us >= STRANDED_US;
    return replica ? has_waited || !request_has_majority(host, group)
                   : has_waited && !request_has_majority(host, group);
}

const char *request_tell_reach(struct request *request, uint32_t group)
{
    enum { TEXT_BYTES = 200 };
    const struct request_host *host = request->host;
    const struct topology_partition *partition = members_of(host, group);
    if (!partition || request_has_majority(host, group)) {
        const struct replica *replica = groups_find(host->groups, group);
        return replica && replica_is_primary(replica)
                   ? "the deadline passed while the primary waited for its disk or other replicas"
                   : "no primary was elected in time, or this node is cut off from it";
    }
    char *text = request_try_alloc(request, TEXT_BYTES);
    if (!text) {
        return "a majority of the partition's replicas is unreachable";
    }
    const char *between = "a majority of the partition's replicas is unreachable: ";
    size_t size = 0, count = 0;
    for (int i = 0; i < partition->replica_count && size < TEXT_BYTES; i++) {
        uint64_t node_id = partition->replicas[i].node_id;
        const struct topology_node *node = topology_find_node(host->groups->topology, node_id);
        if (!is_within_reach(host, group, node_id)) {
            size += (size_t)snprintf(text + size, TEXT_BYTES - size, "%s%s", between,
                                     node ? node->name : "?");
            between = ", ";
            count++;
        }
    }
    if (size < TEXT_BYTES) {
        snprintf(text + size, TEXT_BYTES - size, " %s not respond", count > 1 ? "do" : "does");
    }
    return text;
}

/* --- Forwarding */

/* Returns the deadline for a forwarded request. It is a little shorter than the time left, so that
 * the other node's answer arrives before this node times out. Otherwise a write that was only
 * waiting there would end with an unknown outcome. */
static uint32_t left_ms(const struct request *request)
{
    uint64_t now_us = env_now_us(request->host->env);
    uint64_t left_us = now_us < request->deadline_us ? request->deadline_us - now_us : 0;
    left_us -= left_us / 5 < FORWARD_AHEAD_US ? left_us / 5 : FORWARD_AHEAD_US;
    return left_us < 1000 ? 1 : (uint32_t)((left_us + 999) / 1000);
}

struct forward *request_forward(struct request *request, struct peer_link *link, uint32_t group,
                                uint16_t verb, const ProtobufCMessage *message,
                                const struct conn_piece *pieces, size_t count)
{
    const struct request_host *host = request->host;
    struct hashtab *forwards = &request_owner(request)->peers[link->slot]->forwards;
    struct mem_gate *gate = env_gate(host->env, MEM_REQUEST);
    size_t size = message_size(message);
    uint8_t *packed = arena_try_alloc(&request->arena, size);
    struct forward *forward =
        packed && hashtab_try_reserve(forwards, gate) ? MEM_TRY_NEW(gate, struct forward) : NULL;
    if (!forward) {
        return NULL;
    }
    forward->request = request;
    forward->id = host->links->next_question++;
    forward->group = group;
    forward->node_id = link->node_id;
    forward->leader = groups_leader(host->groups, group);
    forward->was_silent = is_silent(host, link);
    link->asked_us = link->asked_us >= link->heard_us ? link->asked_us : env_now_us(host->env);
    list_append(&request->forwards, &forward->link_in_request);
    hashtab_put(forwards, forward->id, forward);
    message_pack(message, packed);
    struct frame frame = {
        .type = FRAME_REQUEST,
        .verb = verb,
        .hops = (uint8_t)(request->hops + 1),
        .request_id = forward->id,
        .deadline_ms = left_ms(request),
        .trace_id = request->account ? request->account->tag : 0,
        .epoch = host->groups->topology->epoch,
        .time = host->hlc->time,
        .message = span_of(packed, size),
    };
    conn_send_pieces(link->conn, &frame, pieces, count);
    host->counters->requests_forwarded++;
    return forward;
}

struct forward *request_forward_patient(struct request *request, struct peer_link *link,
                                        uint16_t verb, const ProtobufCMessage *message)
{
    uint64_t asked_us = link->asked_us;
    struct forward *forward = request_forward(request, link, 0, verb, message, NULL, 0);
    link->asked_us = asked_us;
    return forward;
}

uint32_t request_pause_us(const struct request_host *host, uint32_t slack_us)
{
    uint64_t us = peer_links_patience_us(host->links) + slack_us;
    return us < REQUEST_PAUSE_US_MAX ? (uint32_t)us : REQUEST_PAUSE_US_MAX;
}

/* Notes the primary that an error answer names. A node without a replica of the group has no other
 * way to learn it. It would keep asking the wrong nodes until the deadline, and they may not be
 * allowed to forward the request again (LIMIT_HOPS). */
static void note_hint(struct request *request, const struct frame *frame)
{
    const Cairn__V1__ErrorInfo *info =
        message_unpack(&cairn__v1__error_info__descriptor, &request->allocator, frame->message);
    if (info && info->hint) {
        groups_note_leader(request->host->groups, info->hint->group, info->hint->node_id);
    }
}

/* The node that was asked knows no primary and may be cut off: the next replica is asked
 * instead. */
static void pass_over(const struct request_host *host, const struct forward *forward)
{
    const struct topology_partition *partition =
        topology_find_group(host->groups->topology, forward->group);
    if (!partition || groups_leader(host->groups, forward->group) != forward->leader) {
        return;
    }
    int next = 0;
    for (int i = 0; i < partition->replica_count; i++) {
        if (partition->replicas[i].node_id == forward->leader) {
            next = (i + 1) % partition->replica_count;
        }
    }
    groups_note_leader(host->groups, forward->group, partition->replicas[next].node_id);
}

void request_forward_refused(const struct forward *forward)
{
    const struct request_host *host = forward->request->host;
    if (host->groups->topology && !groups_find(host->groups, forward->group)) {
        pass_over(host, forward);
    }
}

void request_forward_answered(struct requests *requests, struct peer_link *link,
                              const struct frame *frame)
{
    struct forward *forward =
        hashtab_take(&requests->peers[link->slot]->forwards, frame->request_id);
    link->heard_us = env_now_us(requests->host.env);
    round_trip_end(&link->round_trip, frame->request_id, frame->status == 0, link->heard_us);
    if (frame->verb == VERB_SNAPSHOT &&
        (!forward || !forward->request || !forward->request->origin)) {
        snapshots_release_unwanted(requests->snapshots, frame);
    }
    if (!forward) {
        uint32_t *unconfirmed = &requests->peers[link->slot]->unconfirmed_handovers;
        *unconfirmed -= frame->verb == VERB_ROW_LOCK && *unconfirmed > 0;
        return;
    }
    if (forward->request) {
        list_remove(&forward->link_in_request);
        if (request_is_elsewhere(frame->status)) {
            note_hint(forward->request, frame);
            request_forward_refused(forward);
        }
        forward->request->handler->answered(forward, frame);
    }
    mem_free(forward);
}

/* --- Other nodes */

void request_from_peer(struct requests *requests, struct peer_link *link, const struct frame *frame)
{
    request_start(requests, &requests->peers[link->slot]->origin, frame);
}

void request_peer_lost(struct requests *requests, struct peer_link *link, bool was_open)
{
    struct request_peer *peer = requests->peers[link->slot];
    size_t position = 0;
    uint64_t id;
    struct forward *forward;
    request_origin_gone(&peer->origin);
    peer->unconfirmed_handovers = 0;
    while (was_open && (forward = hashtab_next(&peer->forwards, &position, &id))) {
        hashtab_take(&peer->forwards, id);
        if (forward->request) {
            list_remove(&forward->link_in_request);
            forward->request->handler->lost(forward);
        }
        mem_free(forward);
    }
}

/* Whether the group has no replica here, but has one on a node that is connected and not silent. */
static bool has_other_replica(const struct request_host *host, uint32_t group)
{
    const struct topology_partition *partition = topology_find_group(host->groups->topology, group);
    bool has_other = false;
    for (int i = 0; partition && !groups_find(host->groups, group) && i < partition->replica_count;
         i++) {
        const struct peer_link *link =
            peer_links_find(host->links, partition->replicas[i].node_id);
        has_other = has_other || (link && link->peer.conn && !is_silent(host, link));
    }
    return has_other;
}

/* Reroutes the requests that were forwarded to a silent node once their group has a new primary;
 * otherwise they would wait until their deadline. A node without a replica does not learn of the
 * new primary, so it reroutes them to another replica. */
static void leave_overtaken(struct requests *requests, struct request_peer *peer)
{
    uint64_t overtaken[OVERTAKEN_MAX];
    size_t position = 0, count = 0;
    uint64_t id;
    struct forward *forward;
    while (count < OVERTAKEN_MAX && (forward = hashtab_next(&peer->forwards, &position, &id))) {
        uint64_t leader = groups_leader(requests->host.groups, forward->group);
        bool is_overtaken = leader != 0 && leader != forward->leader;
        bool may_leave = !forward->was_silent && is_silent(&requests->host, peer->link) &&
                         has_other_replica(&requests->host, forward->group);
        if (forward->request && (is_overtaken || may_leave)) {
            overtaken[count++] = id;
        }
    }
    for (size_t i = 0; i < count;
         i++) {
             /* A second loop, because rerouting changes the table and may end other forwards of the
              * same request. */
        forward = hashtab_take(&peer->forwards, overtaken[i]);
        if (forward->request) {
            list_remove(&forward->link_in_request);
            forward->request->handler->lost(forward);
        }
        mem_free(forward);
    }
}

void request_leave_silent(struct requests *requests, uint64_t now_us)
{
    const struct peer_links *links = requests->host.links;
    for (size_t i = 0; i < links->count; i++) {
        if (links->items[i]->peer.conn && now_us - links->items[i]->heard_us >= links->silence_us) {
            leave_overtaken(requests, requests->peers[i]);
        }
    }
}

static void peer_respond(struct request_origin *origin, const struct frame *frame,
                         const struct conn_piece *pieces, size_t count)
{
    const struct peer_link *link = container_of(origin, struct request_peer, origin)->link;
    if (link->conn) {
        conn_send_pieces(link->conn, frame, pieces, count);
    }
}

static size_t peer_room(struct request_origin *origin)
{
    const struct peer_link *link = container_of(origin, struct request_peer, origin)->link;
    return link->conn ? conn_room(link->conn) : LIMIT_CONN_OUT_BYTES;
}

static void peer_abandon(struct request_origin *origin)
{
    const struct peer_link *link = container_of(origin, struct request_peer, origin)->link;
    if (link->conn) {
        conn_close(link->conn);
    }
}

void requests_add_peer(struct requests *requests, struct peer_link *link)
{
    struct request_peer *peer = MEM_NEW(struct request_peer);
    CHECK(!requests->peers[link->slot]);
    peer->link = link;
    request_origin_init(&peer->origin, peer_respond, peer_room, peer_abandon);
    peer->origin.is_node = peer->origin.outflow.is_paced = true;
    requests->peers[link->slot] = peer;
}

static void free_peer(struct request_peer *peer)
{
    size_t position = 0;
    uint64_t id;
    struct forward *forward;
    while ((forward = hashtab_next(&peer->forwards, &position, &id))) {
        mem_free(forward);
    }
    hashtab_fini(&peer->forwards);
    mem_free(peer);
}

void requests_remove_peer(struct requests *requests, const struct peer_link *link)
{
    size_t last = requests->host.links->count - 1;
    struct request_peer *peer = requests->peers[link->slot];
    CHECK(list_is_empty(&peer->origin.requests)); /* its link was lost */
    requests->peers[link->slot] = requests->peers[last];
    requests->peers[last] = NULL;
    free_peer(peer);
}

void request_free_peers(struct requests *requests)
{
    for (size_t i = 0; i < LIMIT_NODES && requests->peers[i]; i++) {
        free_peer(requests->peers[i]);
        requests->peers[i] = NULL;
    }
}
