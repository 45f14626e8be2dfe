/* Forms a new cluster, or enters the existing one at a restart.
 *
 * The *genesis* is the cluster's founding record: the cluster id, the hash seed and each node's
 * random id. The *founder* is the node whose name sorts first.
 *
 * All initial nodes start with the same list of nodes (--bootstrap). A node without a genesis must
 * not vote, because it could be a member that lost its disk and forgot what it acknowledged. So the
 * founder waits until every listed node has greeted it (the handshake between nodes, greeting.c)
 * without a genesis. The founder then creates the genesis, makes it durable and sends it to all
 * nodes in its greeting. A node accepts a genesis only if it contains the node's own id, and passes
 * it on to nodes that lack it. A node whose id is missing from the genesis has lost its data; it
 * logs that and stops.
 *
 * Deriving the cluster id from the node list would silently admit a node that has lost its disk.
 * Forming by majority would let the absent node arrive later with a different genesis.
 *
 * The topology is the cluster's map of nodes and replicas, and its epoch is its version. Every node
 * computes the same topology of epoch 1 from the genesis. Later topologies are replicated by the
 * control group, the Raft group for the cluster's metadata (key "topology"), and every node keeps
 * one in a file. From then on the topology determines the members and their addresses. The
 * --bootstrap list only supplies further addresses to try. Unknown names in an outdated --bootstrap
 * list are ignored. The node refuses to start only if none of the other names is or was a member,
 * because the list then belongs to another cluster.
 *
 * node_open.c calls genesis_start, whose errors prevent the start, and genesis_fini, which frees
 * the node's genesis. While the cluster forms, greeting.c calls genesis_try_to_found and
 * genesis_adopt; join.c calls genesis_adopt for a node that joins later. If one of those two fails,
 * it stops the node. */
#include <ctype.h>

#include "base/check.h"
#include "base/level_stored.h"
#include "cluster/placement.h"
#include "node/membership/displaced.h"
#include "node/membership/heard_topology.h"
#include "node/membership/superseded.h"
#include "node/node_private.h"
#include "wire/message.h"

/* --- The bootstrap list */

struct listed {
    char *name, *address;
};

static bool is_good_name(const char *name)
{
    size_t size = strlen(name);
    for (size_t i = 0; i < size; i++) {
        if (!isalnum((unsigned char)name[i]) && !strchr("-_.", name[i])) {
            return false;
        }
    }
    return size > 0 && size <= LIMIT_NAME_BYTES;
}

static int insert_listed(struct listed *list, size_t *count, char *item, struct err *err)
{
    char *equals = strchr(item, '=');
    if (!equals || !strchr(equals, ':')) {
        return err_set(err, ERR_USAGE, "--bootstrap: '%s' is not NAME=HOST:PORT", item);
    }
    *equals = 0;
    if (!is_good_name(item)) {
        return err_set(err, ERR_USAGE,
                       "--bootstrap: '%.80s' is not a valid node name (use letters, digits, - _ . "
                       "and at most %d bytes)",
                       item, LIMIT_NAME_BYTES);
    }
    if (*count == LIMIT_NODES) {
        return err_set(err, ERR_USAGE, "--bootstrap: more than %d nodes", LIMIT_NODES);
    }
    size_t at = *count;
    for (; at > 0 && strcmp(list[at - 1].name, item) >= 0; at--) {
        if (strcmp(list[at - 1].name, item) == 0) {
            return err_set(err, ERR_USAGE, "--bootstrap: %s is listed twice", item);
        }
        list[at] = list[at - 1];
    }
    list[at] = (struct listed){ item, equals + 1 };
    (*count)++;
    return 0;
}

/* Parses --bootstrap. Adds a link to each other node, and sets node->bootstrap to the list sorted
 * by name. */
static int parse_bootstrap(struct node *node, struct err *err)
{
    struct listed list[LIMIT_NODES];
    size_t count = 0;
    char *text = mem_strdup(node->config.bootstrap), *rest = text, *item;
    int status = 0;
    while (status == 0 && (item = strsep(&rest, ","))) {
        if (*item) {
            status = insert_listed(list, &count, item, err);
        }
    }
    struct buf canonical = { 0 };
    bool found = false;
    for (size_t i = 0; status == 0 && i < count; i++) {
        buf_printf(&canonical, "%s%s=%s", i ? "," : "", list[i].name, list[i].address);
        if (strcmp(list[i].name, node->config.name) == 0) {
            found = true;
            continue;
        }
        node_add_link(node, list[i].name, list[i].address);
    }
    if (status == 0 && !found && !node->genesis) {
        status = err_set(
            err, ERR_USAGE,
            "--bootstrap does not name this node (%s): add it to the list, or correct --name",
            node->config.name);
    }
    buf_append(&canonical, "", 1);
    node->bootstrap = (char *)canonical.data;
    mem_free(text);
    return status;
}

/* --- The genesis */

/* Computes the topology of epoch 1 from the genesis. The result is the same on every node. */
static int derive_topology(struct node *node, struct err *err)
{
    const Cairn__Control__Genesis *genesis = node->genesis;
    struct topology topology = {
        .epoch = 1,
        .cluster_name = genesis->cluster_name,
        .hash_seed = genesis->hash_seed,
        .replicas = genesis->replicas,
        .feature_level = genesis->feature_level ? genesis->feature_level : LEVEL_FIRST,
        .next_replica_id = 1,
        .node_count = genesis->n_nodes,
    };
    memcpy(topology.cluster_id, genesis->cluster_id.data, 16);
    topology.nodes = mem_zalloc(genesis->n_nodes * sizeof *topology.nodes);
    for (size_t i = 0; i < genesis->n_nodes; i++) {
        const Cairn__Control__Node *from = genesis->nodes[i];
        topology.nodes[i] = (struct topology_node){ .id = from->id,
                                                    .name = from->name,
                                                    .address = from->address,
                                                    .host = from->host,
                                                    .zone = from->zone,
                                                    .weight = from->weight };
    }
    int status = placement_make(&topology, genesis->partitions, err);
    if (status == 0) {
        struct buf packed = { 0 };
        topology_pack(&topology, &packed);
        status = node_take_topology(node, buf_span(&packed), err);
        buf_fini(&packed);
    }
    mem_free(topology.nodes);
    mem_free(topology.partitions);
    return status;
}

static bool is_known(const struct node *node, const char *name)
{
    for (size_t i = 0; i < node->genesis->n_nodes; i++) {
        if (strcmp(node->genesis->nodes[i]->name, name) == 0) {
            return true;
        }
    }
    return topology_find_name(node->groups.topology, name) != NULL;
}

/* An outdated --bootstrap list is harmless. It is refused as another cluster's list only if none of
 * its other nodes is or was a member of this cluster. */
static int check_list(const struct node *node, struct err *err)
{
    for (size_t i = 0; i < node->links.count; i++) {
        if (is_known(node, node->links.items[i]->name)) {
            return 0;
        }
    }
    return node->links.count == 0
               ? 0
               : err_set(err, ERR_CLUSTER_MISMATCH,
                         "--bootstrap names %s, which is not in the cluster '%s' of this data "
                         "directory: correct --bootstrap or --data",
                         node->links.items[0]->name, node->groups.topology->cluster_name);
}

/* Loads the topology and opens the log, store and replicas. Requires the genesis. */
static int enter_cluster(struct node *node, struct err *err)
{
    int status = identity_load_topology(node, err);
    status = status == 0 ? salvage_load(node, err) : status;
    if (status == 0 && !node->groups.topology) {
        status = derive_topology(node, err);
    }
    status = status == 0 && !node->config.join ? check_list(node, err) : status;
    const struct topology_node *own =
        status == 0 ? topology_find_node(node->groups.topology, node->id) : NULL;
    if (own && node_address(node)[0] && strcmp(own->address, node_address(node)) != 0) {
        LOG_INFO(node->logger,
                 "this node's address changed from %s to %s: notifying the other nodes",
                 own->address, node_address(node));
        node->links.has_moved = true;
    }
    node->is_member = true;
    return status == 0 ? node_open_cluster(node, err) : status;
}

static void make_genesis_node(struct arena *arena, const char *name, const char *address,
                              uint64_t id, Cairn__Control__Genesis *genesis)
{
    Cairn__Control__Node *node = arena_alloc(arena, sizeof *node);
    cairn__control__node__init(node);
    node->id = id;
    node->name = (char *)name;
    node->address = (char *)address;
    node->weight = 1;
    genesis->nodes[genesis->n_nodes++] = node;
}

static const char *own_address(const struct node *node)
{
    return node->config.advertise ? node->config.advertise : node->config.listen;
}

static int make_genesis(struct node *node, struct err *err)
{
    struct arena arena = { 0 };
    uint8_t cluster_id[16];
    env_random(node->env, cluster_id, sizeof cluster_id);
    Cairn__Control__Genesis genesis = CAIRN__CONTROL__GENESIS__INIT;
    genesis.cluster_id = (ProtobufCBinaryData){ sizeof cluster_id, cluster_id };
    genesis.cluster_name = (char *)node->config.cluster_name;
    genesis.hash_seed = env_random_u64(node->env);
    genesis.partitions = node->config.partitions;
    genesis.replicas = node->config.replicas;
    genesis.bootstrap = node->bootstrap;
    genesis.feature_level = node_known_level(node);
    genesis.nodes = arena_alloc(&arena, (node->links.count + 1) * sizeof *genesis.nodes);
    bool own_done = false;
    for (size_t i = 0; i <= node->links.count;
         i++) { /* links are sorted by name: insert this node in order */
        bool own_is_next = !own_done && (i == node->links.count ||
                                         strcmp(node->config.name, node->links.items[i]->name) < 0);
        if (own_is_next) {
            make_genesis_node(&arena, node->config.name, own_address(node), node->id, &genesis);
            own_done = true;
        }
        if (i < node->links.count) {
            make_genesis_node(&arena, node->links.items[i]->name, node->links.items[i]->address,
                              node->links.items[i]->node_id, &genesis);
            if (node->links.items[i]->level < genesis.feature_level) {
                genesis.feature_level = node->links.items[i]->level;
            }
        }
    }
    struct buf packed = { 0 };
    size_t size = cairn__control__genesis__get_packed_size(&genesis);
    cairn__control__genesis__pack(&genesis, buf_extend(&packed, size));
    int status = identity_take_genesis(node, buf_span(&packed), err);
    buf_fini(&packed);
    arena_fini(&arena);
    return status;
}

/* Saves the genesis first, because it must survive a crash once other nodes have seen it. A cluster
 * is formed only once, so the event loop may wait for the disk here. */
void genesis_adopt(struct node *node)
{
    struct err err;
    int status = identity_save(node, &err);
    if (status == 0) {
        status = enter_cluster(node, &err);
    }
    if (status != 0) {
        node_fail(node, &err);
        return;
    }
    if (!node->has_joined) { /* join.c logs event=joined instead */
        LOG_INFO(node->logger, "cluster formed name=%s nodes=%zu partitions=%zu",
                 node->groups.topology->cluster_name, node->groups.topology->node_count,
                 node->groups.topology->partition_count - 1);
    }
    for (size_t i = 0; i < node->links.count; i++) {
        struct peer_link *link = node->links.items[i];
        if (link->conn && link->is_introduced) {
            peer_link_greet(link);
            node_link_up(node, link);
        }
    }
}

/* Forms the cluster if this node is the founder and all listed nodes have greeted it. */
void genesis_try_to_found(struct node *node)
{
    for (size_t i = 0; i < node->links.count; i++) {
        if (!node->links.items[i]->is_introduced ||
            strcmp(node->links.items[i]->name, node->config.name) < 0) {
            return;
        }
    }
    struct err err;
    if (make_genesis(node, &err) != 0) {
        node_fail(node, &err);
        return;
    }
    genesis_adopt(node);
}

/* --- Startup and shutdown */

int genesis_start(struct node *node, struct err *err)
{
    int status = displaced_check(node, err);
    status = status == 0 ? identity_load(node, err) : status;
    status = status == 0 ? superseded_check(node, err) : status;
    if (status == 0) {
        node->recall = rollback_new(node);
        node->requests.host.node_id = node->id;
        status = parse_bootstrap(node, err);
    }
    if (status != 0) {
        return status;
    }
    if (node->genesis) {
        status = enter_cluster(node, err);
    } else if (node->config.join) {
        status = join_begin(node->join, err);
    } else if (node->links.count == 0) {
        node->has_founded = true;
        status = make_genesis(node, err);
        if (status == 0) {
            status = identity_save(node, err);
        }
        if (status == 0) {
            status = enter_cluster(node, err);
        }
    }
    if (status == 0) {
        status = rollback_begin(node->recall, err);
    }
    if (status == 0 && node->log) {
        status = heard_topology_load(node, err);
        node_follow_users(node);
    }
    for (size_t i = 0; status == 0 && !node->config.is_offline && i < node->links.count; i++) {
        peer_link_dial(node->links.items[i]);
    }
    return status;
}

void genesis_fini(struct node *node)
{
    identity_fini(node);
    mem_free(node->bootstrap);
    if (node->genesis) {
        cairn__control__genesis__free_unpacked(node->genesis, NULL);
    }
    buf_fini(&node->genesis_packed);
}
