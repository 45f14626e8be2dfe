/* Collects the inputs of the placement plan (cluster/plan.h): partition sizes, the zone, host and
 * weight of each node, which nodes are unreachable, and which have been away so long that others
 * replace them.
 *
 * The primary of a partition knows its size. Each node reports these sizes in its greetings (the
 * handshake between nodes, greeting.c), and greets again when they have changed much. So the sizes
 * are at hand on whichever node becomes primary of the control group, the Raft group that stores
 * the topology (the map of nodes and replicas). A size that has not been reported yet counts as 0.
 *
 * On that primary, node_topology.c calls balance_take_options and balance_replace to edit its draft
 * of the next topology; the draft borrows the zone and host strings. node_topology.c and admin.c
 * pass balance_sizes and balance_away to the plan, and free the array of sizes. Nothing here
 * returns an error. A node is replaced only if enough other nodes remain and every group keeps a
 * majority without it.
 *
 * A node that joins with `--weight 0` takes nothing until `cairn topology apply NODE=1`. A change
 * to `--weight 0` is not applied if too few nodes would remain for the replicas. A changed --weight
 * does not end a drain. `cairn node drain --undo` then uses the new value. A change that takes
 * effect logs `event=node_weight`. A node whose --weight is not in effect logs a warning with the
 * cause.
 *
 * The topologies of 0.1.0 record no option. In such data, a founding node that still has weight 1
 * gets its --weight. For other nodes the present option is only recorded, and later changes apply.
 *
 * An absent node is replaced after 30 minutes by default. A restart, an upgrade or a power cut is
 * usually over by then, and copying data for those would cost more than it saves. The absent node
 * keeps its name and its share of the partitions. Cairn never gives a name to another process
 * automatically, because a machine that is down looks the same as one that has lost its disk. */
#include "base/cluster_tag.h"
#include "node/node_private.h"

enum {
    SIZE_BYTES = 12,             /* one record: group u32, bytes u64 */
    REPORT_DIVISOR = 8,          /* report a change of more than 1/8 of the total, */
    REPORT_BYTES_MIN = 64 << 10, /* but only if it exceeds this many bytes */
    NODE_TICKS = 300,            /* three seconds */
};

/* --- Options: --zone, --host and --weight */

/* An option that is not given keeps the recorded value, and "-" clears it. */
static bool take_place(char **recorded, const char *option)
{
    if (!option || !*option) {
        return false;
    }
    const char *wanted = strcmp(option, "-") == 0 ? "" : option;
    if (strcmp(*recorded, wanted) == 0) {
        return false;
    }
    *recorded = (char *)wanted;
    return true;
}

uint32_t balance_weight_option(const struct node *node)
{
    uint32_t weight = node->config.joins_empty ? 0 : node->config.weight;
    return node->config.has_weight ? WEIGHT_OPTION_BASE + weight : WEIGHT_OPTION_ABSENT;
}

/* Returns the --weight with which the node last started. The founders of a cluster get weight 1
 * regardless of their options, so they count as started without one. Release 0.1.0 recorded
 * nothing: there it is unknown whether the option or an admin request set the weight. */
static uint32_t previous_weight_option(const struct node *node, const struct topology_node *of)
{
    const Cairn__Control__Genesis *genesis = node->genesis;
    bool is_recovered = genesis->data_id.len > 0;
    if (of->weight_option != WEIGHT_OPTION_UNKNOWN || of->weight != 1 || is_recovered) {
        return of->weight_option;
    }
    for (size_t i = 0; i < genesis->n_nodes; i++) {
        if (genesis->nodes[i]->id == of->id) {
            return WEIGHT_OPTION_ABSENT;
        }
    }
    return WEIGHT_OPTION_UNKNOWN;
}

/* The option never ends a drain, and never leaves partitions with fewer replicas. */
static void apply_weight(const struct node *node, const struct topology *changed,
                         struct topology_node *of, uint32_t weight)
{
    size_t others = 0;
    for (size_t i = 0; i < changed->node_count; i++) {
        const struct topology_node *other = &changed->nodes[i];
        others += other != of && other->weight > 0 && !other->is_replaced;
    }
    if (of->is_leaving || of->former_weight > 0) {
        of->former_weight = weight > 0 ? weight : of->former_weight;
    } else if (weight != of->weight && (weight > 0 || others >= changed->replicas)) {
        LOG_INFO(node->logger, "event=node_weight name=%s from=%u to=%u", of->name, of->weight,
                 weight);
        of->weight = weight;
    }
}

/* The option applies only when it differs from the previous start, so that a restart does not undo
 * `cairn topology apply`. */
static bool take_weight(const struct node *node, const struct topology *changed,
                        struct topology_node *of, uint32_t option)
{
    uint32_t previous = previous_weight_option(node, of);
    if (option == WEIGHT_OPTION_UNKNOWN || option == previous) {
        return false;
    }
    if (previous != WEIGHT_OPTION_UNKNOWN && option != WEIGHT_OPTION_ABSENT) {
        apply_weight(node, changed, of, option - WEIGHT_OPTION_BASE);
    }
    of->weight_option = option;
    return true;
}

bool balance_take_options(const struct node *node, struct topology *changed)
{
    bool is_changed = false;
    for (size_t i = 0; i < changed->node_count; i++) {
        struct topology_node *of = &changed->nodes[i];
        const struct peer_link *link = peer_links_find(&node->links, of->id);
        if (!node_is_connected(node, of->id)) {
            continue; /* it may have restarted with other options since its last greeting */
        }
        is_changed |= take_place(&of->zone, link ? link->zone : node->config.zone);
        is_changed |= take_place(&of->host, link ? link->host : node->config.host);
        is_changed |= take_weight(node, changed, of,
                                  link ? link->weight_option : balance_weight_option(node));
    }
    return is_changed;
}

/* Warns once per start if the cluster has seen this node's --weight and uses another weight. */
static void check_own_weight(struct node *node)
{
    const struct topology *topology = node->groups.topology;
    const struct topology_node *own = topology_find_node(topology, node->id);
    uint32_t option = balance_weight_option(node);
    if (node->is_weight_checked || !own || option == WEIGHT_OPTION_ABSENT ||
        own->weight_option != option) {
        return;
    }
    node->is_weight_checked = true;
    uint32_t weight = option - WEIGHT_OPTION_BASE;
    if (own->weight == weight) {
        return;
    }
    const char *cause = own->is_leaving || own->former_weight > 0 ? "the node is drained"
                        : weight == 0
                            ? "an admin request set it, or no other node could take the replicas"
                            : "an admin request or an earlier release set it";
    char tag[CLUSTER_TAG_BYTES];
    LOG_WARN(node->logger,
             "--weight %u is not in effect: the weight is %u because %s (to change it: cairn "
             "topology apply --cluster %s %s=%u)",
             weight, own->weight, cause, cluster_tag_format(topology->cluster_id, tag), own->name,
             weight);
}

/* --- Sizes */

void balance_tell_sizes(const struct node *node, struct buf *out)
{
    for (size_t i = 1; i < node->groups.count; i++) {
        struct replica *replica = node->groups.replicas[i];
        if (replica && replica_is_primary(replica)) {
            uint8_t *to = buf_extend(out, SIZE_BYTES);
            put_u32(to, (uint32_t)i);
            put_u64(to + 4, store_replica_bytes(replica_store(replica)));
        }
    }
}

static void replace(char **text, const char *with)
{
    mem_free(*text);
    *text = mem_strdup(with);
}

void balance_hear(struct peer_link *link, const Cairn__V1__Hello *hello)
{
    buf_clear(&link->sizes);
    buf_append(&link->sizes, hello->sizes.data, hello->sizes.len);
    link->weight_option = hello->weight_option;
    if (hello->weight != 0) { /* 0: its release does not report zone and host */
        replace(&link->zone, hello->zone);
        replace(&link->host, hello->host);
    }
}

/* Returns by how many bytes the sizes in `now` differ from those in `before`. Both are sorted by
 * group. Sets *sum to the total of `now`.
 *
 * Partitions that moved to another primary are ignored, because that node reports them. *has_new is
 * set if this node has become primary of a non-empty partition, which no other node reports any
 * more. */
static uint64_t compare_sizes(struct span now, struct span before, uint64_t *sum, bool *has_new)
{
    uint64_t changed = 0;
    size_t old = 0;
    *sum = 0;
    for (size_t at = 0; at + SIZE_BYTES <= now.size; at += SIZE_BYTES) {
        uint32_t group = get_u32(now.data + at);
        uint64_t bytes = get_u64(now.data + at + 4), reported = 0;
        while (old + SIZE_BYTES <= before.size && get_u32(before.data + old) < group) {
            old += SIZE_BYTES;
        }
        if (old + SIZE_BYTES <= before.size && get_u32(before.data + old) == group) {
            reported = get_u64(before.data + old + 4);
        }
        changed += bytes > reported ? bytes - reported : reported - bytes;
        *sum += bytes;
        *has_new |= bytes > 0 && reported == 0;
    }
    return changed;
}

static void take_sizes(const struct topology *topology, struct span sizes, uint64_t *out)
{
    for (size_t at = 0; at + SIZE_BYTES <= sizes.size; at += SIZE_BYTES) {
        const struct topology_partition *of =
            topology_find_group(topology, get_u32(sizes.data + at));
        if (of) { /* a former primary may report it too: take the larger size */
            uint64_t bytes = get_u64(sizes.data + at + 4), *to = &out[of - topology->partitions];
            *to = bytes > *to ? bytes : *to;
        }
    }
}

uint64_t *balance_sizes(const struct node *node)
{
    const struct topology *topology = node->groups.topology;
    uint64_t *sizes = mem_zalloc(topology->partition_count * sizeof *sizes);
    struct buf own = { 0 };
    balance_tell_sizes(node, &own);
    take_sizes(topology, buf_span(&own), sizes);
    buf_fini(&own);
    for (size_t i = 0; i < node->links.count; i++) {
        take_sizes(topology, buf_span(&node->links.items[i]->sizes), sizes);
    }
    return sizes;
}

void balance_tick(struct node *node)
{
    check_own_weight(node);
    if (node->ticks % NODE_TICKS != 0 || !node->log || node->links.count == 0) {
        return;
    }
    struct buf sizes = { 0 };
    balance_tell_sizes(node, &sizes);
    bool has_new = false;
    uint64_t sum,
        changed = compare_sizes(buf_span(&sizes), buf_span(&node->told_sizes), &sum, &has_new);
    if (has_new || (changed > REPORT_BYTES_MIN && changed > sum / REPORT_DIVISOR)) {
        buf_fini(&node->told_sizes);
        node->told_sizes = sizes;
        node_greet_again(node);
    } else {
        buf_fini(&sizes);
    }
}

/* --- Nodes that are away */

uint64_t balance_away(const struct node *node, const struct topology *topology)
{
    uint64_t away = 0;
    for (size_t i = 0; i < topology->node_count; i++) {
        away |= (uint64_t)!node_is_connected(node, topology->nodes[i].id) << i;
    }
    return away;
}

/* Whether enough other nodes remain for all replicas, and the groups keep a majority without this
 * node. */
static bool may_replace(const struct node *node, const struct topology *changed, uint64_t id)
{
    size_t others = 0;
    struct err err;
    for (size_t i = 0; i < changed->node_count; i++) {
        const struct topology_node *of = &changed->nodes[i];
        others +=
            of->id != id && of->weight > 0 && !of->is_leaving && node_is_connected(node, of->id);
    }
    return others >= changed->replicas && admin_check_leave(node, id, &err) == 0;
}

bool balance_replace(struct node *node, struct topology *changed)
{
    uint64_t now_us = env_now_us(node->env), after_us = node->config.replace_after_ms * 1000;
    bool is_changed = false;
    for (size_t i = 0; i < changed->node_count; i++) {
        struct topology_node *of = &changed->nodes[i];
        struct peer_link *link = peer_links_find(&node->links, of->id);
        bool is_there = node_is_connected(node, of->id);
        if (link) {
            link->away_us = is_there ? 0 : link->away_us ? link->away_us : now_us;
        }
        bool is_late = link && !is_there && after_us > 0 && now_us - link->away_us >= after_us;
        if (of->is_replaced && is_there) {
            LOG_INFO(node->logger, "event=node_back name=%s", of->name);
            of->is_replaced = false;
            is_changed = true;
        } else if (!of->is_replaced && !of->is_leaving && of->weight > 0 && is_late &&
                   !changed->is_paused && may_replace(node, changed, of->id)) {
            LOG_WARN(node->logger, "event=node_replaced name=%s away_s=%lu", of->name,
                     (now_us - link->away_us) / 1000000);
            of->is_replaced = is_changed = true;
        }
    }
    return is_changed;
}
