/* The greeting (Hello message) that nodes exchange when they connect, and again when something in
 * it has changed.
 *
 * This file builds the node's own greeting and processes those of its peers. It decides whether a
 * peer is accepted, takes the genesis (the cluster's founding record, genesis.c) and newer
 * topologies (maps of nodes and replicas) from it, and passes on what the peer remembers of this
 * node (repair/rollback.h).
 *
 * node_open.c calls node_hear_greetings to register the handlers with peer/peer_link.h, which owns
 * each received message and frees it after the call. Other modules call node_greet_again when
 * something that they report has changed. A link carries no Raft message before the peer's greeting
 * is accepted.
 *
 * A refused or malformed greeting normally only closes that connection. This node stops if the
 * greeting shows that it must not run: for example, the cluster uses a newer feature level, was
 * formed without this node, or already has a process with this node's id. */
#include "node/membership/displaced.h"
#include "node/membership/superseded.h"
#include "node/node_private.h"

enum {
    /* A starting node hears from the others within this time, and stops if the cluster was
     * recovered without it. A node that finds out later has already served clients, so it keeps
     * running and the operator decides which cluster continues. */
    STARTING_US = 15 * 1000 * 1000,
};

/* --- Members that have moved
 *
 * A new address normally spreads through the topology. That takes a majority of the control group,
 * which may need two members that have both moved and so cannot dial each other. A node that both
 * have called therefore tells each where the other is. */

struct moved_list {
    Cairn__V1__MovedNode items[LIMIT_NODES], *pointers[LIMIT_NODES];
};

static bool has_moved(const struct node *node, const struct peer_link *link)
{
    const struct topology *topology = node->groups.topology;
    const struct topology_node *member =
        topology ? topology_find_node(topology, link->node_id) : NULL;
    return member && link->is_introduced && link->advertised &&
           strcmp(member->address, link->advertised) != 0;
}

static void report_moved(const struct node *node, const struct peer_link *receiver,
                         struct moved_list *list, Cairn__V1__Hello *hello)
{
    hello->moved = list->pointers;
    for (size_t i = 0; i < node->links.count; i++) {
        const struct peer_link *link = node->links.items[i];
        if (link != receiver && has_moved(node, link)) {
            Cairn__V1__MovedNode *moved = &list->items[hello->n_moved];
            cairn__v1__moved_node__init(moved);
            moved->node_id = link->node_id;
            moved->address = link->advertised;
            list->pointers[hello->n_moved++] = moved;
        }
    }
}

static void receive_moved(struct node *node, const Cairn__V1__Hello *hello)
{
    for (size_t i = 0; i < hello->n_moved; i++) {
        struct peer_link *link = peer_links_find(&node->links, hello->moved[i]->node_id);
        if (link) {
            peer_link_relay(link, hello->moved[i]->address);
        }
    }
}

/* --- Greetings */

static bool on_greet(void *ctx, struct peer_link *link, const char *refusal, struct buf *message)
{
    struct node *node = ctx;
    struct rollback_told told = { 0 };
    Cairn__V1__Hello hello = CAIRN__V1__HELLO__INIT;
    hello.protocol_min = PROTOCOL_MIN;
    hello.protocol_max = PROTOCOL_MAX;
    hello.boot_id = node->boot_id;
    hello.node_id = node->id;
    hello.name = (char *)node->config.name;
    hello.bootstrap = node->bootstrap;
    hello.time = node->hlc.time;
    hello.address = (char *)node_address(node);
    hello.refusal = (char *)(refusal ? refusal : "");
    hello.receiver_id = link ? link->node_id : 0;
    hello.version = CAIRN_VERSION;
    hello.level = node_known_level(node);
    hello.cluster_level = node_stored_level(node);
    if (node->genesis) {
        hello.cluster_id = node->genesis->cluster_id;
        hello.genesis =
            (ProtobufCBinaryData){ node->genesis_packed.size, node->genesis_packed.data };
        hello.epoch = node->groups.topology ? node->groups.topology->epoch : 0;
    }
    bool is_behind = link ? (link->epoch != 0 && link->epoch < hello.epoch) || link->is_joining
                          : refusal != NULL;
    struct buf needs = { 0 };
    join_pack_needs(node, &needs);
    hello.needs = (ProtobufCBinaryData){ needs.size, needs.data };
    hello.reading = 1 + join_is_read(node);
    hello.compaction = compaction_report(node);
    hello.joins = join_is_under_way(node->join);
    hello.weight = 1 + (node->config.joins_empty ? 0 : node->config.weight);
    hello.weight_option = balance_weight_option(node);
    hello.zone = (char *)node->config.zone;
    hello.host = (char *)node->config.host;
    const struct fingerprints *certificate = trust_reported(node->trust, node->id);
    if (certificate) {
        hello.certificate = (ProtobufCBinaryData){ sizeof *certificate, (uint8_t *)certificate };
    }
    struct buf sizes = { 0 };
    balance_tell_sizes(node, &sizes);
    hello.sizes = (ProtobufCBinaryData){ sizes.size, sizes.data };
    if (node->log &&
        is_behind) { /* a refused node may learn from the topology that it was removed */
        if (link) {
            link->sent_epoch = hello.epoch;
        }
        hello.topology =
            (ProtobufCBinaryData){ node->groups.packed.size, node->groups.packed.data };
    }
    if (link && node->log) {
        rollback_tell(node->recall, link, &told);
        hello.starts = (ProtobufCBinaryData){ told.starts.size, told.starts.data };
        hello.known_start = told.known_start;
        hello.known_boot_id = told.known_boot_id;
        hello.known_before =
            (ProtobufCBinaryData){ told.known_before.size, told.known_before.data };
        hello.memory = (ProtobufCBinaryData){ told.memory.size, told.memory.data };
        hello.hears = (ProtobufCBinaryData){ told.hears.size, told.hears.data };
    }
    struct settings_greeting settings;
    node_tell_settings(node, link, &settings, &hello);
    uint8_t broken[8 * LIMIT_NODES];
    hello.cannot_reach =
        (ProtobufCBinaryData){ peer_links_list_broken(&node->links, broken), broken };
    struct moved_list moved;
    if (link) {
        report_moved(node, link, &moved, &hello);
        hello.address_test = address_check_report(node->addresses, link);
    }
    size_t size = cairn__v1__hello__get_packed_size(&hello);
    bool has_memory = buf_try_reserve(message, env_gate(node->env, MEM_CONN), size);
    if (has_memory) {
        cairn__v1__hello__pack(&hello, buf_extend(message, size));
    }
    rollback_told_fini(&told);
    buf_fini(&needs);
    buf_fini(&sizes);
    return has_memory;
}

void node_greet_again(struct node *node)
{
    for (size_t i = 0; i < node->links.count; i++) {
        struct peer_link *link = node->links.items[i];
        if (link->conn && link->is_introduced) {
            peer_link_greet(link);
        }
    }
}

/* Takes a newer topology from a node of this cluster that this node does not know. After all nodes
 * have crashed at once, the topology in this data directory may be outdated. The groups that could
 * supply the newer one may need that node for their majority. */
static void on_stranger(void *ctx, const Cairn__V1__Hello *hello)
{
    struct node *node = ctx;
    if (!node->log || hello->cluster_id.len != 16) {
        return;
    }
    if (memcmp(hello->cluster_id.data, node->genesis->cluster_id.data, 16) != 0) {
        displaced_hear(node, hello);
    } else if (hello->topology.len > 0 && hello->epoch > node_epoch(node)) {
        node_hear_topology(node, span_of(hello->topology.data, hello->topology.len));
    }
}

/* Whether the sender is a member, at its known address, that now belongs to a cluster recovered
 * from this one (repair/salvage.h). The address check ignores a trial recovery on a copy of the
 * data directory elsewhere. */
static bool is_replaced(const struct node *node, const Cairn__V1__Hello *hello)
{
    const struct topology *topology = node->groups.topology;
    const struct topology_node *member =
        topology ? topology_find_node(topology, hello->node_id) : NULL;
    if (!member || strcmp(member->address, hello->address) != 0) {
        return false;
    }
    Cairn__Control__Genesis *genesis =
        cairn__control__genesis__unpack(NULL, hello->genesis.len, hello->genesis.data);
    bool is_found = genesis && salvage_replaces(genesis, node->genesis->cluster_id.data);
    if (genesis) {
        cairn__control__genesis__free_unpacked(genesis, NULL);
    }
    return is_found;
}

static int check_cluster(struct node *node, struct peer_link *link, const Cairn__V1__Hello *hello,
                         struct err *err)
{
    if (hello->cluster_id.len == 16 &&
        memcmp(hello->cluster_id.data, node->genesis->cluster_id.data, 16) != 0) {
        bool replaced = is_replaced(node, hello);
        err_set(err, ERR_CLUSTER_MISMATCH,
                replaced
                    ? "%s was recovered without this node and now belongs to a new cluster: to add "
                      "this node to it, give it an empty data directory, and use `cairn invite` "
                      "(or --join)"
                    : "%s belongs to another cluster",
                hello->name);
        if (replaced && env_now_us(node->env) - node->started_us < STARTING_US) {
            superseded_record(node);
            node_fail(node, err);
        }
        return err->code;
    }
    if (hello->receiver_id != 0 &&
        hello->receiver_id != node->id) { /* the peer's report describes that earlier node */
        return err_set(err, ERR_BUSY,
                       "%s mistakes this node for an earlier node with the same name", hello->name);
    }
    if (link->node_id != hello->node_id) {
        on_stranger(node, hello);
        return err_set(err, ERR_CLUSTER_MISMATCH,
                       "%s has a different node id than the member with this name: its data "
                       "directory was lost or replaced",
                       hello->name);
    }
    return 0;
}

/* Checks feature levels in both directions. If the cluster's level is above the one that this node
 * announces, the node stops before it accepts anything from its peers. A peer that announces less
 * than the cluster's level is refused. */
static int check_level(struct node *node, const Cairn__V1__Hello *hello, struct err *err)
{
    if (node_check_level(node, hello->cluster_level, err) != 0) {
        node_fail(node, err);
        return err->code;
    }
    return node_check_peer_level(node, hello, err);
}

static int on_judge(void *ctx, struct peer_link *link, const Cairn__V1__Hello *hello, int refusal,
                    struct err *err)
{
    struct node *node = ctx;
    int status = 0;
    if (hello->protocol_min > PROTOCOL_MAX || hello->protocol_max < PROTOCOL_MIN) {
        return err_set(err, ERR_PROTOCOL_VERSION,
                       "%s supports only protocol versions %u to %u, which this node does not: run "
                       "compatible releases",
                       hello->name, hello->protocol_min, hello->protocol_max);
    }
    if (node_check_peer_floor(node, hello, err) != 0) {
        if (join_is_under_way(node->join)) {
            node_fail(node, err);
        }
        return err->code;
    }
    if (join_is_under_way(node->join)) {
        return join_handle_greeting(node->join, hello, refusal, err);
    }
    if (!node->genesis && refusal == ERR_DENIED) { /* the peer refuses this node's certificate */
        return err_set(err, refusal, "%s", hello->refusal);
    }
    if (node->genesis) {
        status = check_cluster(node, link, hello, err);
    } else if (hello->genesis.len > 0) {
        status = identity_take_genesis(node, span_of(hello->genesis.data, hello->genesis.len), err);
        if (status == ERR_CLUSTER_MISMATCH) {
            node_fail(node, err);
        }
    } else if (strcmp(hello->bootstrap, node->bootstrap) != 0) {
        status = err_set(err, ERR_CLUSTER_MISMATCH,
                         "%s was started with a different --bootstrap list: '%s' there, '%s' here",
                         hello->name, hello->bootstrap, node->bootstrap);
    } else {
        link->node_id = hello->node_id;
    }
    status = status == 0 ? check_level(node, hello, err) : status;
    if (status == 0 && refusal == ERR_ALREADY_RUNS) {
        status = err_set(err, refusal, "%s", hello->refusal);
        node_fail(node, err);
    } else if (status == 0 && refusal != 0 && node->genesis) {
        link->epoch = hello->epoch; /* if the peer is behind, the next greeting updates it */
        if (node->log && hello->topology.len > 0) {
            node_hear_topology(node, span_of(hello->topology.data, hello->topology.len));
        }
        status = err_set(err, refusal, "%s",
                         hello->refusal[0] ? hello->refusal
                                           : "it refused this node without giving a reason");
    }
    return status;
}

/* Processes what the peer remembers of this node. This must precede the first Raft message on the
 * connection. A peer that is not in the cluster yet remembers nothing. Returns false, and closes
 * the connection, if the greeting is malformed. */
static bool receive_rollback_report(struct node *node, struct peer_link *link,
                                    const Cairn__V1__Hello *hello)
{
    if (!node->log || hello->genesis.len == 0) {
        return true;
    }
    struct rollback_told told = {
        .starts = { .data = hello->starts.data, .size = hello->starts.len },
        .memory = { .data = hello->memory.data, .size = hello->memory.len },
        .known_start = hello->known_start,
        .known_boot_id = hello->known_boot_id,
        .known_before = { .data = hello->known_before.data, .size = hello->known_before.len },
        .hears = { .data = hello->hears.data, .size = hello->hears.len },
    };
    if (!rollback_hear(node->recall, link, &told, hello->boot_id)) {
        LOG_WARN(node->logger, "peer=%s sent a malformed greeting", link->name);
        node->counters.frames_refused++;
        conn_close(link->conn);
        return false;
    }
    return true;
}

/* Handles an accepted greeting: continues forming the cluster, or opens the link. */
static void on_greeted(void *ctx, struct peer_link *link, const Cairn__V1__Hello *hello)
{
    struct node *node = ctx;
    node_hear_time(node, hello->time);
    link->epoch = link->needs_epoch = hello->epoch;
    buf_clear(&link->needs);
    buf_append(&link->needs, hello->needs.data, hello->needs.len);
    link->reading = hello->reading;
    link->compaction = hello->compaction;
    link->told_us = env_now_us(node->env);
    balance_hear(link, hello);
    address_check_hear(node->addresses, link, hello);
    trust_note_greeting(node->trust, hello);
    receive_moved(node, hello);
    node_hear_settings(node, link, hello);
    if (node->log && hello->topology.len > 0) {
        node_hear_topology(node, span_of(hello->topology.data, hello->topology.len));
    }
    if (!node->genesis) {
        genesis_try_to_found(node);
    } else if (!node->is_member) {
        genesis_adopt(node);
        receive_rollback_report(node, link, hello);
    } else if (receive_rollback_report(node, link, hello)) {
        /* Greet again if the peer lacks the genesis, or if this node's greeting was sent before it
         * had the genesis and so carried no rollback information. */
        if ((hello->genesis.len == 0 && link->dials) || !rollback_has_told(node->recall, link)) {
            peer_link_greet(link);
        }
        if (!link->peer.conn) {
            node_link_up(node, link);
            if (has_moved(node, link)) {
                node_greet_again(node);
            }
        }
    }
    node_spread_settings(node);
}

static void on_join(void *ctx, const Cairn__V1__Hello *hello, struct err *err)
{
    struct node *node = ctx;
    trust_note_greeting(node->trust, hello);
    join_ask(node->join, hello, err);
}

static int on_admit(void *ctx, const struct conn *conn, const Cairn__V1__Hello *hello,
                    struct err *err)
{
    return trust_admit(((struct node *)ctx)->trust, conn, hello, err);
}

void node_hear_greetings(struct peer_link_events *events)
{
    events->admit = on_admit;
    events->join = on_join;
    events->stranger = on_stranger;
    events->greet = on_greet;
    events->judge = on_judge;
    events->greeted = on_greeted;
}
