/* Membership changes (I9 to I11 in replica.c). The primary changes the group's members, one step at
 * a time, towards the *target* that the newest topology (the cluster's map of nodes and replicas)
 * names. A replica that the topology no longer names asks the primary whether it may end.
 *
 * No plan is stored. Each step is derived from the log and the topology, so any later primary can
 * continue.
 *
 * A successor is added before the member that it replaces is removed, even if that member is
 * absent. The absent member then still votes when it returns, so the permanent loss of any one node
 * at any step leaves a majority.
 *
 * The node passes each new topology to replica_follow_target and calls replica_steer periodically.
 * A new replica starts as a *learner*, which receives entries but does not vote, and becomes a
 * member when it has nearly caught up. A step that cannot be proposed now is not an error: a later
 * call derives it again.
 *
 * `cairn topology replicas` writes one topology that has the new number of replicas, and
 * names the new replicas. Each primary then adds its members one at a time. It waits until two new
 * replicas have caught up if it can reach both, so that a group has an even size only briefly.
 * While a group has four members, two of them may share a zone, so `cairn health` does not promise
 * that zone until the fifth is added. The founding record keeps the first number, from which each
 * node derives the first topology.
 *
 * A move takes these steps, by the size of the group:
 *
 *   replicas   members during a move   permanent loss of one node at any step
 *   1          1, 2, 1                 stops the group
 *   2          2, 3, 2                 stops the group, except while it has 3 members
 *   3          3, 4, 3                 leaves a majority once absent members return
 *   5          5, 6, 5                 the same, also for two nodes
 *
 * If a group of three removed first, it would have two members. If one of those were then lost for
 * good, the absent member's return would not restore a majority.
 *
 * A primary that must leave hands over first. A member is removed first only if the group has the
 * maximum of 9 members, or if its successor is on the same node, which means that the old replica
 * no longer exists. */
#include <stddef.h>

#include "base/check.h"
#include "base/hlc.h"
#include "replica/replica_private.h"

enum {
    CAUGHT_UP = 64,    /* entries by which a learner may lag and still become a member */
    DEAD_TIMEOUTS = 5, /* election timeouts of silence after which a member is absent */
    LEAVE_PAUSE_MS = 500,
};

/* --- The current members */

bool replica_is_target(const struct replica *replica, uint64_t id)
{
    for (int i = 0; i < replica->target.replica_count; i++) {
        if (replica->target.replicas[i].id == id) {
            return true;
        }
    }
    return false;
}

bool replica_needs_node(const struct replica *replica, uint64_t node_id)
{
    const struct raft_members *committed = raft_members_committed(&replica->raft);
    bool is_needed =
        replica_member_of(&replica->group, node_id) || replica_is_kept(replica, node_id);
    for (int i = 0; i < committed->count; i++) {
        is_needed |= committed->items[i].node == node_id;
    }
    return is_needed;
}

bool replica_is_kept(const struct replica *replica, uint64_t node_id)
{
    return replica_member_of(&replica->target, node_id) != NULL;
}

/* Lists the members in `group`: those of the target in its order, and then the others. */
static void list_members(const struct replica *replica, const struct raft_members *members,
                         struct topology_partition *group)
{
    group->replica_count = 0;
    for (int i = 0; i < replica->target.replica_count; i++) {
        for (int j = 0; j < members->count; j++) {
            const struct raft_member *member = &members->items[j];
            if (member->node == replica->target.replicas[i].node_id) {
                group->replicas[group->replica_count++] =
                    (struct topology_replica){ member->id, member->node };
            }
        }
    }
    for (int i = 0; i < members->count; i++) {
        const struct raft_member *member = &members->items[i];
        if (!replica_is_kept(replica, member->node)) {
            group->replicas[group->replica_count++] =
                (struct topology_replica){ member->id, member->node };
        }
    }
    CHECK(group->replica_count == members->count);
}

struct topology_partition replica_committed_members(const struct replica *replica)
{
    struct topology_partition group = replica->group;
    list_members(replica, raft_members_committed(&replica->raft), &group);
    return group;
}

void replica_set_members(struct replica *replica, const struct raft_members *members)
{
    struct topology_partition *group = &replica->group;
    list_members(replica, members, group);
    for (int i = 0; i < group->replica_count; i++) {
        const struct topology_replica *member = &group->replicas[i];
        if (member->node_id == replica->self_node_id && member->id != replica->self) {
            raft_need_not_hear(&replica->raft, member->id);
        }
    }
}

void replica_stored_members(const struct replica *replica, struct raft_members *out)
{
    const struct store_partition *partition = store_replica_partition(replica->store);
    *out = (struct raft_members){ .index = partition->members_from,
                                  .count = (int)partition->member_count };
    for (int i = 0; i < out->count; i++) {
        out->items[i] =
            (struct raft_member){ partition->members[i].replica, partition->members[i].node };
    }
}

void replica_follow_members(struct replica *replica)
{
    replica_set_members(replica, raft_members_newest(&replica->raft));
    replica->is_steered = false;
}

void replica_keep_members(struct replica *replica)
{
    const struct raft_members *members = raft_members_committed(&replica->raft);
    bool is_kept = replica->has_kept_members && replica->kept_members == members->index;
    if (is_kept || members->count == 0 || replica->host->keeps_formats) {
        return;
    }
    uint8_t packed[RAFT_MEMBERS_BYTES_MAX];
    size_t size = raft_members_pack(members, packed);
    log_set_members(replica->host->log, replica->group.group, span_of(packed, size));
    replica->has_kept_members = true;
    replica->kept_members = members->index;
}

/* --- Moving towards the target */

void replica_follow_target(struct replica *replica, const struct topology_partition *group,
                           uint64_t epoch)
{
    CHECK(group->group == replica->group.group);
    replica->target = *group;
    replica->target_epoch = epoch;
    replica_set_members(replica, raft_members_newest(&replica->raft));
    replica->is_steered = false;
}

bool replica_is_wanted(const struct replica *replica)
{
    return replica_is_target(replica, replica->self);
}

/* The primary's assessment of its group. The target is a set of nodes. A member on one of those
 * nodes stays as long as it responds, even if its replica id differs from the topology's. That
 * happens when a replica was to leave and its node was then chosen again. */
struct view {
    uint64_t learners[LIMIT_REPLICAS]; /* in the target, but not members yet */
    int learner_count;
    int ready;        /* index of the first learner that may become a member; -1: none */
    uint64_t blocker; /* a member on that learner's node whose replica no longer exists; 0: none */
    /* Members that should leave, other than this replica; 0: none. */
    uint64_t dead;    /* one that is absent */
    uint64_t surplus; /* any of them, preferably one that is not working */
    bool is_self_surplus;
    bool
        /* Another member has an id that the topology does not name, so it becomes surplus if it
         * falls silent. */
        is_strange;
    int working;    /* members that acknowledge entries, this one included */
};

static bool is_heard(const struct replica *replica, const struct raft_progress *peer, uint64_t ms)
{
    return peer && peer->heard_ms + ms >= *replica->host->now_ms;
}

static bool is_surplus(const struct replica *replica, const struct topology_replica *member)
{
    uint64_t timeout_ms = replica->host->election_timeout_ms;
    const struct raft_progress *peer = replica_find_progress(&replica->raft, member->id);
    return !replica_is_kept(replica, member->node_id) ||
           (!replica_is_target(replica, member->id) && member->id != replica->self &&
            !is_heard(replica, peer, DEAD_TIMEOUTS * timeout_ms));
}

bool replica_is_moving_to(const struct replica *replica, uint64_t id)
{
    const struct topology_partition *group = &replica->group;
    bool is_moving =
        group->replica_count >= replica->target.replica_count && id != replica->imaged_again;
    for (int i = 0; is_moving && i < group->replica_count; i++) {
        uint64_t member = group->replicas[i].id;
        const struct raft_progress *peer = replica_find_progress(&replica->raft, member);
        is_moving = member == replica->self ||
                    (member != id && is_heard(replica, peer, replica->host->election_timeout_ms) &&
                     !peer->is_damaged && !peer->episode);
    }
    return is_moving;
}

bool replica_holds_move_to(const struct replica *replica, uint64_t id)
{
    return move_pace_delays(replica->host->move_pace, id) &&
           replica->group.replica_count >= replica->target.replica_count &&
           !raft_members_find(raft_members_newest(&replica->raft), id);
}

bool replica_is_far_ahead_of(const struct replica *replica, uint64_t id)
{
    const struct raft_progress *peer = replica_find_progress(&replica->raft, id);
    if (id == replica->self || !is_heard(replica, peer, replica->host->election_timeout_ms)) {
        return false;
    }
    /* Entries in flight do not count: a burst of writes can push them out of the log's cache. */
    return peer->state == RAFT_IMAGING ||
           (peer->state != RAFT_PROBE && peer->next <= replica->raft.commit &&
            !log_peek(replica->host->log, replica->group.group, peer->next));
}

/* Whether the node already has a member that stays. */
static bool is_taken(const struct replica *replica, uint64_t node_id)
{
    const struct topology_replica *member = replica_member_of(&replica->group, node_id);
    return member && !is_surplus(replica, member);
}

/* Whether a learner may become a member: it is nearly caught up, and neither suspect nor
 * damaged. */
static bool is_ready(const struct replica *replica, const struct raft_progress *peer)
{
    const struct raft *raft = &replica->raft;
    /* A few entries can be large, and a member takes them even if it lacks room. */
    if (peer && raft->commit > peer->match &&
        (peer->is_full || replica_is_far_ahead_of(replica, peer->id))) {
        return false;
    }
    return is_heard(replica, peer, replica->host->election_timeout_ms) && peer->match > 0 &&
           peer->match + CAUGHT_UP >= raft->last_index && peer->state == RAFT_STREAM &&
           !peer->episode && !peer->is_damaged;
}

/* Whether a member helps to commit. Recent contact is not enough: a new primary counts every member
 * as in contact at first, and the acknowledgements of a suspect member do not count. */
static bool is_working(const struct replica *replica, uint64_t id)
{
    const struct raft_progress *peer = replica_find_progress(&replica->raft, id);
    return id == replica->self || (is_heard(replica, peer, replica->host->election_timeout_ms) &&
                                   peer->match > 0 && !peer->episode);
}

static void assess(const struct replica *replica, struct view *view)
{
    const struct raft *raft = &replica->raft;
    uint32_t timeout_ms = replica->host->election_timeout_ms;
    *view = (struct view){ .ready = -1 };
    for (int i = 0; i < replica->target.replica_count; i++) {
        const struct topology_replica *wanted = &replica->target.replicas[i];
        const struct raft_progress *peer = replica_find_progress(raft, wanted->id);
        if (is_taken(replica, wanted->node_id)) {
            continue;
        }
        if (view->ready < 0 && is_ready(replica, peer)) {
            const struct topology_replica *old =
                replica_member_of(&replica->group, wanted->node_id);
            view->ready = view->learner_count;
            view->blocker = old ? old->id : 0;
        }
        view->learners[view->learner_count++] = wanted->id;
    }
    for (int i = 0; i < replica->group.replica_count; i++) {
        uint64_t id = replica->group.replicas[i].id;
        const struct raft_progress *peer = replica_find_progress(raft, id);
        bool is_self = id == replica->self;
        bool has_to_go = is_surplus(replica, &replica->group.replicas[i]);
        view->working += is_working(replica, id);
        view->is_self_surplus |= is_self && has_to_go;
        view->is_strange |= !is_self && !replica_is_target(replica, id);
        if (has_to_go && !is_self) {
            view->surplus = view->surplus && is_working(replica, id) ? view->surplus : id;
            view->dead =
                is_heard(replica, peer, (uint64_t)DEAD_TIMEOUTS * timeout_ms) ? view->dead : id;
        }
    }
}

/* Whether an absent member should leave a group of `count` members while learners are still
 * pending. An even-sized group tolerates no more failures than the next smaller one, so it loses
 * nothing by that. A group of the target size keeps the member until a successor has the data. */
static bool may_shed(const struct replica *replica, const struct view *view, int count)
{
    return view->dead && count % 2 == 0 && count != replica->target.replica_count;
}

/* Returns the next member to remove, or 0. */
static uint64_t choose_leaver(const struct replica *replica, const struct view *view)
{
    int count = replica->group.replica_count;
    bool needs_room = view->ready >= 0 && count == LIMIT_REPLICAS;
    uint64_t leaver = view->blocker;
    if (!leaver && (view->learner_count == 0 || needs_room || may_shed(replica, view, count))) {
        leaver = view->dead ? view->dead : view->surplus;
    }
    return leaver && view->working - is_working(replica, leaver) > (count - 1) / 2 ? leaver : 0;
}

/* Whether another learner is reachable and still catching up. Growing from an odd to an even size
 * tolerates no more failures and needs one more live member, so the primary waits until both
 * learners can be added. */
static bool is_next_on_its_way(const struct replica *replica, const struct view *view)
{
    bool is_one = false;
    for (int i = 0; i < view->learner_count; i++) {
        const struct raft_progress *peer = replica_find_progress(&replica->raft, view->learners[i]);
        is_one |=
            !is_ready(replica, peer) && is_heard(replica, peer, replica->host->election_timeout_ms);
    }
    return is_one;
}

/* Whether the ready learner should become a member now. */
static bool may_join(const struct replica *replica, const struct view *view)
{
    int count = replica->group.replica_count + 1;
    bool has_to_wait =
        count % 2 == 0 && !may_shed(replica, view, count) && is_next_on_its_way(replica, view);
    return view->ready >= 0 && !view->blocker && count <= LIMIT_REPLICAS &&
           view->working + 1 > count / 2 && !has_to_wait;
}

/* Whether an only member should log its membership, at most once in a term. `cairnd recover` sets
 * it without an entry, so a learner's log may still name the lost members. A suspect learner would
 * wait for their reports for ever (I17 in raft.c). */
static bool should_repeat_members(const struct raft *raft, const struct view *view)
{
    const struct raft_members *members = raft_members_newest(raft);
    bool has_suspect = false;
    for (int i = 0; i < view->learner_count; i++) {
        const struct raft_progress *peer = replica_find_progress(raft, view->learners[i]);
        has_suspect |= peer && peer->episode;
    }
    return has_suspect && members->count == 1 && members->index < raft->noop_index;
}

static void add_member(const struct replica *replica, struct raft_members *members, uint64_t id)
{
    for (int i = 0; i < replica->target.replica_count; i++) {
        const struct topology_replica *wanted = &replica->target.replicas[i];
        if (wanted->id == id) {
            members->items[members->count++] = (struct raft_member){ id, wanted->node_id };
        }
    }
}

static void remove_member(struct raft_members *members, uint64_t id)
{
    int kept = 0;
    for (int i = 0; i < members->count; i++) {
        if (members->items[i].id != id) {
            members->items[kept++] = members->items[i];
        }
    }
    members->count = kept;
}

void replica_fix_members(struct replica *replica)
{
    replica->gate.members_fixed_until_us = env_now_us(replica->host->env) + CACHE_LEASE_US;
}

/* H7 in cache_leases.h. The followers may have confirmed the members one renewal later than this
 * node. The primary waits for that too, because an entry that they hold back stalls all writes. */
static bool are_members_fixed(const struct replica *replica)
{
    uint64_t until_us = replica->gate.members_fixed_until_us;
    return until_us != 0 && env_now_us(replica->host->env) < until_us + CACHE_LEASE_WAIT_US;
}

static void propose(struct replica *replica, const struct raft_members *next, const char *what,
                    uint64_t id)
{
    uint8_t packed[RAFT_MEMBERS_BYTES_MAX];
    struct command command = { .type = COMMAND_MEMBERS,
                               .feature_level = (uint16_t)replica->host->feature_level,
                               .value = span_of(packed, raft_members_pack(next, packed)) };
    struct blob *payload = command_pack(&command);
    payload->is_members = true;
    uint64_t index;
    if (log_reserve(replica->host->log, replica->group.group, 1, 1) == 0 &&
        raft_change_members(&replica->raft, next, &index) == 0) {
        replica_stamp(replica, payload);
        log_append(replica->host->log, replica->group.group, index, &replica->raft.term, &payload,
                   1);
        raft_effects_clear_log(&replica->raft);
        LOG_DEBUG(replica->host->logger,
                  "event=members part=%u index=%lu %s=%lu node=%016lx now=%d", replica->group.group,
                  index, what, id, replica_node_of(replica, id), next->count);
    }
    blob_unref(payload);
    replica_settle(replica);
}

bool replica_steer(struct replica *replica)
{
    struct raft *raft = &replica->raft;
    const struct raft_members *now = raft_members_newest(raft);
    struct view view;
    if (replica->is_steered || raft->role != RAFT_LEADER || replica->is_closing ||
        replica->target_epoch < now->epoch) {
        return false;
    }
    assess(replica, &view);
    replica_tell_time(replica);
    raft_learn(raft, view.learners, view.learner_count);
    replica->is_steered =
        view.learner_count == 0 && view.surplus == 0 && !view.is_self_surplus && !view.is_strange;
    if (replica->is_steered || !raft_may_change_members(raft) ||
        replica->applied < raft->noop_index) {
        replica_settle(replica);
        return false;
    }
    if (are_members_fixed(replica)) {
        replica_settle(replica);
        return false;
    }
    struct raft_members next = *now;
    next.epoch = replica->target_epoch;
    uint64_t leaver = choose_leaver(replica, &view);
    if (leaver) {
        remove_member(&next, leaver);
        propose(replica, &next, "removed", leaver);
    } else if (may_join(replica, &view)) {
        add_member(replica, &next, view.learners[view.ready]);
        propose(replica, &next, "added", view.learners[view.ready]);
    } else if (should_repeat_members(raft, &view)) {
        propose(replica, &next, "kept", replica->self);
    } else {
        replica_settle(replica);
        return false;
    }
    return true;
}

/* --- Ending a replica that the topology no longer names */

static void ask_to_leave(struct replica *replica, const struct topology_replica *member)
{
    struct raft_message ask = { .type = RAFT_LEAVE,
                                .group = replica->group.group,
                                .from = replica->self,
                                .to = member->id,
                                .term = replica->raft.term,
                                .sequence = replica->target_epoch };
    if (member->id != replica->self) {
        replica->host->send(replica->host->ctx, member->node_id, &ask, NULL, NULL);
    }
}

void replica_ask_to_leave(struct replica *replica, uint64_t now_ms)
{
    bool is_kept = replica_is_kept(replica, replica->self_node_id) && replica->raft.leader != 0;
    if (replica_is_wanted(replica) || is_kept || replica->is_dismissed ||
        now_ms < replica->leave_asked_ms + LEAVE_PAUSE_MS) {
        return;
    }
    replica->leave_asked_ms = now_ms;
    replica_wake(replica); /* messages are sent after a turn, and an idle node has no other */
    for (int i = 0; i < replica->target.replica_count; i++) {
        ask_to_leave(replica, &replica->target.replicas[i]);
    }
    for (int i = 0; i < replica->group.replica_count; i++) {
        if (!replica_is_target(replica, replica->group.replicas[i].id)) {
            ask_to_leave(replica, &replica->group.replicas[i]);
        }
    }
}

/* Whether the sender may end (I11). A deposed leader may not know that the sender has become a
 * member. But the sender has then seen a later term, which the term check detects. */
static bool may_leave(const struct replica *replica, const struct raft_message *ask)
{
    const struct raft *raft = &replica->raft;
    return raft_may_change_members(raft) && ask->term <= raft->term &&
           replica->target_epoch >= ask->sequence && !replica_is_target(replica, ask->from) &&
           !raft_members_find(raft_members_newest(raft), ask->from);
}

void replica_hear_leave(struct replica *replica, uint64_t node_id,
                        const struct raft_message *message)
{
    if (message->type == RAFT_LEAVE_REPLY) {
        replica->is_dismissed |= message->granted && !replica_is_wanted(replica);
        return;
    }
    struct raft_message reply = { .type = RAFT_LEAVE_REPLY,
                                  .granted = true,
                                  .group = message->group,
                                  .from = replica->self,
                                  .to = message->from,
                                  .term = replica->raft.term,
                                  .sequence = message->sequence };
    if (may_leave(replica, message)) {
        replica->host->send(replica->host->ctx, node_id, &reply, NULL, NULL);
    } else if (replica->raft.role == RAFT_LEADER && message->term > replica->raft.term) {
        /* The sender may have campaigned in vain. Only a primary of a later term can let it end. */
        replica_tell_time(replica);
        raft_hear_term(&replica->raft, message->term);
        replica_settle(replica);
    }
}

bool replica_is_dismissed(const struct replica *replica)
{
    return replica->is_dismissed;
}

void replica_use_level(struct replica *replica)
{
    replica->is_steered = false;
    replica_keep_members(replica);
}

bool replica_has_durable_members(const struct replica *replica)
{
    return log_has_members(replica->host->log, replica->group.group);
}
