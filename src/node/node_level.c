/* See node_level.h. */
#include "node/node_level.h"

#include <sys/param.h>

#include "node/node_private.h"

uint32_t node_known_level(const struct node *node)
{
    return node->config.feature_level_max ? node->config.feature_level_max : LEVEL_KNOWN;
}

uint32_t node_level_cap(const struct node *node)
{
    return node_known_level(node) < LEVEL_KNOWN ? node_known_level(node) : 0;
}

uint32_t node_stored_level(const struct node *node)
{
    if (node->groups.unconverted_level != 0) {
        return node->groups.unconverted_level;
    }
    return node->groups.topology ? node->groups.topology->feature_level : 0;
}

uint32_t node_common_level(const struct node *node)
{
    const struct topology *topology = node->groups.topology;
    uint32_t common = node_known_level(node);
    for (size_t i = 0; i < topology->node_count; i++) {
        if (topology->nodes[i].id == node->id) {
            continue;
        }
        /* A node that is not connected may come back as any build that is accepted. */
        const struct peer_link *link = peer_links_find(&node->links, topology->nodes[i].id);
        common = MIN(common, link && link->is_introduced ? link->level : LEVEL_FLOOR);
    }
    return common;
}

int node_check_level(const struct node *node, uint32_t level, struct err *err)
{
    if (level > LEVEL_KNOWN) {
        return err_set(err, ERR_FORMAT,
                       "the cluster uses feature level %u, but this version of Cairn supports only "
                       "up to %d: start a newer version",
                       level, LEVEL_KNOWN);
    }
    if (level > node_known_level(node)) {
        return err_set(err, ERR_FORMAT,
                       "the cluster uses feature level %u, but --feature-level-max is %u: the "
                       "level cannot be lowered, so raise or remove the option",
                       level, node_known_level(node));
    }
    return 0;
}

int node_check_peer_floor(const struct node *node, const Cairn__V1__Hello *hello, struct err *err)
{
    if (hello->level < LEVEL_FLOOR) {
        return err_set(err, ERR_FORMAT,
                       "%.64s is older than Cairn " LEVEL_FLOOR_RELEASE
                       ", or has a feature-level-max below %d: stop all such nodes, install "
                       "Cairn " CAIRN_VERSION ", and start them without that option",
                       hello->name, LEVEL_FLOOR);
    }
    /* The previous release supports the floor, but does not store it while a member is missing. If
     * it led the control group, this node would lead partitions that it never serves (F3). */
    bool is_unconverted = hello->cluster_level != 0 && hello->cluster_level < LEVEL_FLOOR &&
                          node_stored_level(node) < LEVEL_FLOOR;
    if (is_unconverted && strcmp(hello->version, CAIRN_VERSION) != 0) {
        return err_set(err, ERR_FORMAT,
                       "%.64s runs another release, and the cluster is still at feature level %u: "
                       "stop all such nodes, install Cairn " CAIRN_VERSION ", and start them",
                       hello->name, hello->cluster_level);
    }
    return 0;
}

int node_check_peer_level(const struct node *node, const Cairn__V1__Hello *hello, struct err *err)
{
    const struct topology *topology = node->groups.topology;
    int status = node_check_peer_floor(node, hello, err);
    if (status != 0 || !topology || hello->level >= topology->feature_level) {
        return status;
    }
    return err_set(err, ERR_FORMAT,
                   "%s supports feature level %u, but the cluster uses %u: upgrade Cairn on that "
                   "node, or remove its --feature-level-max",
                   hello->name, hello->level, topology->feature_level);
}

void node_apply_floor(struct node *node)
{
    struct topology *topology = node->groups.topology;
    node->groups.unconverted_level = 0;
    if (topology->feature_level < LEVEL_FLOOR) {
        node->groups.unconverted_level = MAX(topology->feature_level, 1);
        topology->feature_level = LEVEL_FLOOR;
    }
}

void node_report_unconverted(const struct node *node)
{
    if (node->groups.unconverted_level != 0) {
        LOG_INFO(node->logger, "event=old_data level=%u: " LEVEL_UNCONVERTED_TEXT "%s",
                 node->groups.unconverted_level,
                 node->format_level < LEVEL_FLOOR
                     ? "; this node can go back to its old release until a second upgraded one starts"
                     : "");
    }
}

void node_use_level(struct node *node)
{
    uint32_t level = node->groups.topology->feature_level;
    if (level == node->format_level) {
        return;
    }
    LOG_INFO(node->logger, "event=feature_level now=%u before=%u", level, node->format_level);
    log_raise_level(node->log, level);
    store_raise_level(node->store, level);
    node->format_level = node->host.feature_level = level;
    node->host.keeps_formats = false;
    for (size_t i = 0; i < node->groups.count; i++) {
        if (node->groups.replicas[i]) {
            replica_use_level(node->groups.replicas[i]);
        }
    }
}
