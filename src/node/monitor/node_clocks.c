/* Exchanges wall clock readings with the other nodes, feeds them to clock_health.h, and logs its
 * verdicts.
 *
 * node.c calls node_tell_clock before it sends Raft frames, node_hear_clock for each reading that
 * arrives, and node_check_clocks from its timer. node_date gives the bounds on the date that TTLs
 * use, and node_is_clock_wrong keeps primaries off a node with a wrong clock. The state is in
 * node->clocks, and nothing here can fail. The machine's clock is never set: the correction goes
 * into the node's hybrid logical clock (base/hlc.h). */
#include "node/node_private.h"

#include <stdio.h>

#include "base/level.h"

enum {
    CHECK_TICKS = 10,
    NAMES_BYTES = 200,
};

/* Returns the longest that a frame can have been under way: its round trip if it echoes a stamp
 * (peer/distance.h), and otherwise the age of its connection. */
static uint64_t transit_us(const struct peer_link *link, const struct frame *frame)
{
    uint32_t echo = (uint32_t)frame->request_id;
    if (echo != 0) {
        int32_t us = (int32_t)((uint32_t)link->heard_us - echo);
        return us > 0 ? (uint64_t)us : 0;
    }
    return link->heard_us - link->connected_us;
}

void node_hear_clock(struct node *node, struct peer_link *link, const struct frame *frame)
{
    uint64_t now_us = env_now_us(node->env);
    clock_health_record(&node->clocks, link->slot, now_us, env_wall_us(node->env), frame->trace_id,
                        transit_us(link, frame) + (now_us - link->heard_us));
    if (frame->request_id != 0 && clock_health_owes_echo(&node->clocks, link->slot, now_us)) {
        link->peer.owes_clock = true;
    }
    /* Update this at once, because the local clock may just have been corrected. */
    node->hlc.ahead_us = node->clocks.correct_us;
}

void node_tell_clock(struct node *node)
{
    bool is_time = node->now_ms != node->clock_told_ms;
    uint64_t wall_us = is_time ? env_wall_us(node->env) : 0;
    node->clock_told_ms = node->now_ms;
    for (size_t i = 0; i < node->links.count; i++) {
        struct peer *peer = &node->links.items[i]->peer;
        peer->own_wall_us = peer->owes_clock ? env_wall_us(node->env) : wall_us;
    }
}

struct clock_date node_date(struct node *node)
{
    /* The primary of a replicated partition always receives frames from another node. */
    bool needs_witness = node->groups.topology->partitions[1].replica_count > 1;
    uint64_t wall_us = env_wall_us(node->env);
    struct clock_date date = clock_health_date(&node->clocks, env_now_us(node->env), wall_us,
                                               node->links.count, needs_witness);
    node->hlc.ahead_us = node->clocks.correct_us;
    return date;
}

bool node_is_clock_wrong(const struct node *node, uint64_t node_id)
{
    const struct peer_link *link =
        node_id == node->id ? NULL : peer_links_find(&node->links, node_id);
    return node_id == node->id ? node->clocks.own.is_wrong
                               : link && node->clocks.others[link->slot].is_wrong;
}

/* Writes the names of the nodes against which the local clock was judged. */
static void list_names(const struct node *node, char names[NAMES_BYTES])
{
    size_t used = 0;
    names[0] = 0;
    for (size_t i = 0; i < node->links.count && used < NAMES_BYTES; i++) {
        if (node->clocks.agrees[i]) {
            used += (size_t)snprintf(names + used, NAMES_BYTES - used, "%s%s", used ? "," : "",
                                     node->links.items[i]->name);
        }
    }
}

void node_check_clocks(struct node *node)
{
    static const struct {
        const char *event, *text;
    } words[] = {
        [CLOCK_WRONG] = { "clock_wrong", "this machine's clock is wrong: its primaries move to "
                                         "nodes with correct clocks; set the clock and run NTP" },
        [CLOCK_RIGHT] = { "clock_right", "primaries may return" },
        [CLOCK_SPLIT] = { "clocks_differ", "no majority of the nodes agrees on the time: check the "
                                           "machines' clocks" },
        [CLOCK_AGREED] = { "clocks_agree", "a majority of the nodes agrees on the time again" },
    };
    if (node->ticks % CHECK_TICKS != 0) {
        return;
    }
    node_date(node); /* detects a jump of the local clock even if no frames arrive */
    enum clock_news news =
        clock_health_update(&node->clocks, env_now_us(node->env), node->links.count);
    node->hlc.ahead_us = node->clocks.correct_us;
    if (news == CLOCK_NO_NEWS) {
        return;
    }
    char names[NAMES_BYTES];
    list_names(node, names);
    LOG_WARN(node->logger, "event=%s ahead_ms=%ld of=%s %s", words[news].event,
             (long)(node->clocks.off_us / 1000), names, words[news].text);
}
