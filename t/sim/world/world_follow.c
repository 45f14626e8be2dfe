/* Checks how nodes follow membership changes, in runs with a guest (world_members.c): they keep
 * their peers informed, and a group keeps its size while it replaces a member. */
#include <stdio.h>

#include "node/node_private.h"
#include "replica/replica_private.h"
#include "server/server.h"
#include "sim/world/world_private.h"

enum {
    SILENCE_US = 4 * SECOND_US, /* a link is probed after 3 s (peer_links_nudge) */
    /* Counted in the node's ticks, so that a paused process is not blamed. */
    OWED_TICKS = 3 * NODE_TELL_TICKS,
};

static bool has_node(const struct topology_partition *group, uint64_t node_id)
{
    for (int i = 0; i < group->replica_count; i++) {
        if (group->replicas[i].node_id == node_id) {
            return true;
        }
    }
    return false;
}

/* Returns the complaint if the node owes a hello on this open link, else NULL. */
static const char *find_debt(const struct node *node, const struct peer_link *link)
{
    uint64_t now_us = env_now_us(node->env), epoch = node->followed->epoch;
    if (node->groups.replicas[0] && !has_node(&node->followed->partitions[0], link->node_id) &&
        link->epoch != 0 && link->epoch < epoch && link->sent_epoch < epoch) {
        return "does not send its newer topology to";
    }
    if (now_us > link->heard_us + SILENCE_US && now_us > link->nudged_us + SILENCE_US) {
        return "does not probe its silent link to";
    }
    return NULL;
}

static void judge_links(struct world_node *of, const struct node *node)
{
    const struct peer_link *link = NULL;
    const char *debt = NULL;
    for (size_t i = 0; !debt && i < node->links.count; i++) {
        link = node->links.items[i];
        debt = link->peer.conn ? find_debt(node, link) : NULL;
    }
    if (!debt || of->debt.boot_id != node->boot_id || of->debt.epoch != node->followed->epoch) {
        of->debt = (struct world_debt){ node->boot_id, node->followed->epoch, node->ticks };
    } else if (node->ticks > of->debt.since_tick + OWED_TICKS) {
        char text[200];
        snprintf(text, sizeof text, "%s %s %s", of->name, debt, link->name);
        world_note_violation(of->world, text);
    }
}

/* Returns whether the primary is removing a member from a group of the target size. That is allowed
 * only to make room for the successor: on the same node, or in a group of the maximum size. */
static bool is_shrinking_early(const struct replica *replica)
{
    const struct raft *raft = replica_raft(replica);
    if (raft->role != RAFT_LEADER || raft->commit < raft->noop_index) {
        return false;
    }
    const struct raft_members *old = raft_members_committed(raft);
    const struct raft_members *next = raft_members_newest(raft);
    if (next->count >= old->count || next->epoch != replica->target_epoch ||
        old->count != replica->target.replica_count || old->count == LIMIT_REPLICAS) {
        return false;
    }
    for (int i = 0; i < old->count; i++) {
        if (!raft_members_find(next, old->items[i].id) &&
            !has_node(&replica->target, old->items[i].node)) {
            return true;
        }
    }
    return false;
}

void world_judge_following(struct world_node *of)
{
    const struct node *node = server_node(of->server);
    if (!node->log || !node->followed || node->links.is_stopped) {
        return;
    }
    judge_links(of, node);
    for (uint32_t i = 0; i < node->groups.count; i++) {
        if (node->groups.replicas[i] && is_shrinking_early(node->groups.replicas[i])) {
            char text[200];
            snprintf(text, sizeof text,
                     "group %u on %s removes a member before adding its successor", i, of->name);
            world_note_violation(of->world, text);
        }
    }
}
