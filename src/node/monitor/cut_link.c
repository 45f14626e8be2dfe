/* Finds out whether this node is an end of a cut link; see cut_link.h. */
#include "node/monitor/cut_link.h"

#include "node/node_private.h"

enum {
    /* A witness is asked within a second, and its own probe has another second. */
    WITNESSED_US = 2500 * 1000,
    /* The first greetings on a connection precede its opening, and so list the receiver. */
    HANDSHAKE_US = 1000 * 1000,
    MENDED_US = 10 * 1000 * 1000,
};

enum evidence { EVIDENCE_NONE, EVIDENCE_RECENT, EVIDENCE_LASTING };

/* Whether the peer said in its last greeting that it does not hear this node. */
static bool is_unheard(const struct node *node, const struct peer_link *link)
{
    return link->told_us > link->connected_us + HANDSHAKE_US && !peer_link_reaches(link, node->id);
}

/* For a link that does not work. */
static enum evidence hear_witnesses(const struct node *node, const struct peer_link *link)
{
    enum evidence evidence = EVIDENCE_NONE;
    for (size_t i = 0; i < node->links.count && evidence != EVIDENCE_LASTING; i++) {
        const struct peer_link *witness = node->links.items[i];
        if (peer_link_works(witness) && peer_link_reaches(witness, link->node_id)) {
            bool is_new = witness->told_us >= link->doubted_us + WITNESSED_US;
            evidence = is_new ? EVIDENCE_LASTING : EVIDENCE_RECENT;
        }
    }
    return evidence;
}

static enum evidence examine(const struct node *node, struct peer_link *link, uint64_t now_us)
{
    bool works = peer_link_works(link);
    if ((works && !is_unheard(node, link)) ||
        !topology_find_node(node->groups.topology, link->node_id)) {
        link->doubted_us = 0;
        return EVIDENCE_NONE;
    }
    if (link->doubted_us == 0) {
        link->doubted_us = now_us;
    }
    if (works) {
        bool is_new = link->told_us >= link->doubted_us + WITNESSED_US;
        return is_new ? EVIDENCE_LASTING : EVIDENCE_RECENT;
    }
    enum evidence evidence = hear_witnesses(node, link);
    if (evidence == EVIDENCE_NONE) {
        link->doubted_us = now_us;
    }
    return evidence;
}

void cut_link_tick(struct node *node)
{
    struct cut_link *cut = &node->cut;
    uint64_t now_us = env_now_us(node->env);
    enum evidence needed = cut->verdict.is_on ? EVIDENCE_RECENT : EVIDENCE_LASTING;
    const struct peer_link *found = NULL;
    bool has_doubts = false;
    cut->is_suspected = false;
    for (size_t i = 0; i < node->links.count; i++) {
        struct peer_link *link = node->links.items[i];
        enum evidence evidence = examine(node, link, now_us);
        found = evidence >= needed ? link : found;
        has_doubts |= link->doubted_us != 0;
        cut->is_suspected |= evidence != EVIDENCE_NONE && !link->knows_us;
    }
    if (has_doubts) {
        peer_links_probe(&node->links);
    }
    if (!alarm_update(&cut->verdict, found != NULL, now_us, 0, MENDED_US)) {
        return;
    }
    if (found) {
        LOG_WARN(node->logger,
                 "event=link_cut name=%s it runs, but this node cannot reach it; this node's "
                 "primaries move to other nodes; check the network between the two",
                 found->name);
    } else {
        LOG_INFO(node->logger, "event=link_well primaries may return");
    }
}
