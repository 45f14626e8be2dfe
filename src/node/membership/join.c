/* Adds nodes to the cluster and removes them; see join.h.
 *
 * Joining. The new node has its own id and at least one address from --join. It greets that address
 * with a join request. The member refuses it for now, but includes the genesis and the topology in
 * the refusal. The new node thus finds all members, including the primary of the control group. The
 * primary checks the node's advertised address (join_probe.h) and then adds it to the topology.
 * When the new node receives a topology with its own id, it saves it and becomes an ordinary node.
 * The placement plan then moves replicas to it (cluster/plan.h). Only the topology is stored. After
 * a crash the procedure restarts with the same id.
 *
 * A name or an address belongs to one node, even while that node is down. A join request for either
 * is refused permanently. The cluster cannot distinguish a node that is down from one that has lost
 * its disk, so the operator must run `cairn node remove` first. While the removal is in progress,
 * the old node is renamed and the new node takes its name.
 *
 * Leaving. A leaving node gets weight 0, so the plan moves all its replicas away. Each node reports
 * in its greeting which nodes its groups have as members. The leaving node is removed from the
 * topology when no node reports it any more, and it reports itself that no read snapshots are in
 * use there. It exits when it learns of the removal, at the latest when it next greets a member. */
#include "node/membership/join.h"

#include <stdio.h>

#include "base/check.h"
#include "base/cluster_tag.h"
#include "node/membership/join_probe.h"
#include "node/membership/member_search.h"
#include "node/node_private.h"
#include "request/snapshot/snapshot.h"

enum {
    REQUESTS_MAX = 8,
    REQUEST_TTL_US = 5 * 1000 * 1000, /* a request that is not repeated expires */
    PROGRESS_US = 2 * 1000 * 1000,
    /* A leaving node repeats every READING_US that read snapshots are in use there. After SILENT_US
     * without a greeting it is considered hung, and is no longer waited for. */
    READING_US = 2 * 1000 * 1000,
    SILENT_US = 10 * 1000 * 1000,
};

struct request {
    uint64_t id, boot_id, asked_us;
    uint32_t weight, weight_option;
    uint32_t level; /* the feature level that the node announces */
    struct join_probe probe;
    char name[LIMIT_NAME_BYTES + 1], address[256];
};

struct join {
    struct node *node;
    bool is_under_way;            /* this node is joining */
    struct buf genesis, topology; /* received, to be adopted at the next tick */
    struct buf needs;             /* the needed nodes and the epoch, as last reported */
    uint64_t met_epoch;           /* newest topology whose members were dialed */
    uint64_t told_us;
    size_t logged_missing;
    bool has_logged_progress;
    uint64_t filled_epoch; /* newest topology for which no replica was missing */
    uint64_t asked_epoch,
        asked_us; /* newest topology with a leaving node, and when the wait for its report began */
    struct member_search *search;
    struct request join_requests[REQUESTS_MAX];
    char renamed[LIMIT_NODES][LIMIT_NAME_BYTES + 1];
};

struct join *join_new(struct node *node)
{
    struct join *join = MEM_NEW(struct join);
    join->node = node;
    join->search = member_search_new(node);
    return join;
}

static void forget_request(struct request *request)
{
    join_probe_reset(&request->probe);
    *request = (struct request){ 0 };
}

void join_free(struct join *join)
{
    if (join) {
        for (size_t i = 0; i < REQUESTS_MAX; i++) {
            forget_request(&join->join_requests[i]);
        }
        member_search_free(join->search);
        buf_fini(&join->genesis);
        buf_fini(&join->topology);
        buf_fini(&join->needs);
        mem_free(join);
    }
}

/* --- The joining node */

int join_begin(struct join *join, struct err *err)
{
    struct node *node = join->node;
    if (!node_address(node)[0]) {
        return err_set(err, ERR_USAGE,
                       "cannot join: %.64s advertises %.40s, which other nodes cannot connect to; "
                       "set advertise (--advertise) to HOST:PORT of this machine",
                       node->config.name, node->config.advertise);
    }
    char *text = mem_strdup(node->config.join), *rest = text, *item;
    int status = 0;
    while (status == 0 && (item = strsep(&rest, ","))) {
        if (*item && !strchr(item, ':')) {
            status = err_set(err, ERR_USAGE, "--join: '%.80s' is not HOST:PORT", item);
        } else if (*item && strcmp(item, node_address(node)) != 0 &&
                   node->links.count < LIMIT_NODES) {
            requests_add_peer(&node->requests, peer_links_add_seed(&node->links, item));
        }
    }
    mem_free(text);
    if (status == 0 && node->links.count == 0) {
        status = err_set(err, ERR_USAGE,
                         "--join names only this node itself (%s): give the address of a node that "
                         "is in the cluster",
                         node_address(node));
    }
    join->is_under_way = status == 0;
    node->links.has_moved = true; /* dial all nodes, regardless of name order */
    LOG_INFO(node->logger, "event=joining asked=%s", node->config.join);
    return status;
}

bool join_is_under_way(const struct join *join)
{
    return join->is_under_way;
}

static struct peer_link *find_link(const struct node *node, const struct topology_node *other)
{
    struct peer_link *link = peer_links_find(&node->links, other->id);
    for (size_t i = 0; !link && i < node->links.count; i++) {
        struct peer_link *item = node->links.items[i];
        link = strcmp(item->address, other->address) == 0 || strcmp(item->name, other->name) == 0
                   ? item
                   : NULL;
    }
    return link;
}

/* Dials all members of the topology, because one of them is the primary of the control group. */
static void dial_members(struct join *join, const struct topology *topology)
{
    struct node *node = join->node;
    if (topology->epoch < join->met_epoch) {
        return;
    }
    join->met_epoch = topology->epoch;
    for (size_t i = 0; i < topology->node_count; i++) {
        const struct topology_node *other = &topology->nodes[i];
        if (other->id == node->id || strcmp(other->name, node->config.name) == 0) {
            continue;
        }
        struct peer_link *link = find_link(node, other);
        if (link && !link->conn) {
            peer_link_move(link, other->address); /* its address may have changed */
        } else if (!link && node->links.count < LIMIT_NODES) {
            link = node_add_link(node, other->name, other->address);
            link->node_id = other->id;
            peer_link_dial(link);
        }
    }
}

int join_handle_greeting(struct join *join, const Cairn__V1__Hello *hello, int refusal,
                         struct err *err)
{
    struct node *node = join->node;
    struct topology *topology;
    if (node_check_level(node, hello->cluster_level, err) != 0) {
        node_fail(node, err);
        return err->code;
    }
    if (refusal != 0 && refusal != ERR_BUSY) {
        err_set(err, refusal, "%s",
                hello->refusal[0] ? hello->refusal
                                  : "the cluster refused this node's join request");
        node_fail(node, err);
        return refusal;
    }
    if (hello->topology.len == 0 || join->topology.size > 0 ||
        topology_unpack(span_of(hello->topology.data, hello->topology.len), &topology, err) != 0) {
        return err_set(err, ERR_BUSY, "%s has no cluster yet", hello->name);
    }
    if (topology_find_node(topology, node->id)) {
        buf_append(&join->topology, hello->topology.data, hello->topology.len);
        buf_append(&join->genesis, hello->genesis.data, hello->genesis.len);
    } else {
        dial_members(join, topology);
    }
    topology_unref(topology);
    return err_set(err, ERR_BUSY, "this node is joining");
}

static void enter(struct join *join)
{
    struct node *node = join->node;
    struct err err;
    int status = identity_keep_topology(node, buf_span(&join->topology), &err);
    if (status == 0) {
        status = identity_take_genesis(node, buf_span(&join->genesis), &err);
    }
    join->is_under_way = false;
    if (status != 0) {
        node_fail(node, &err);
        return;
    }
    node->has_joined = true;
    genesis_adopt(node);
    /* Some members were not reached while joining, and may dial this node at an earlier address. */
    for (size_t i = 0; !node->has_failed && i < node->links.count; i++) {
        peer_link_dial(node->links.items[i]);
    }
    if (!node->has_failed) {
        LOG_INFO(node->logger, "event=joined cluster=%s name=%s nodes=%zu",
                 node->groups.topology->cluster_name, node->config.name,
                 node->groups.topology->node_count);
    }
}

/* Counts the replicas that the topology places on this node and that are not yet members of their
 * groups. Sets *wanted to the number of all replicas placed here. */
static size_t count_missing(const struct node *node, size_t *wanted)
{
    size_t missing = 0;
    *wanted = 0;
    for (size_t i = 0; i < node->groups.topology->partition_count; i++) {
        const struct topology_partition *group = &node->groups.topology->partitions[i];
        const struct replica *replica = groups_find(&node->groups, group->group);
        bool is_wanted = false, is_member = false;
        for (int j = 0; j < group->replica_count; j++) {
            is_wanted |= group->replicas[j].node_id == node->id;
        }
        for (int j = 0; replica && j < replica_topology(replica)->replica_count; j++) {
            is_member |= replica_topology(replica)->replicas[j].node_id == node->id;
        }
        *wanted += is_wanted;
        missing += is_wanted && !is_member;
    }
    return missing;
}

static void log_progress(struct join *join)
{
    struct node *node = join->node;
    uint64_t now_us = env_now_us(node->env);
    uint64_t epoch = node_epoch(node);
    if (!node->log || join->filled_epoch == epoch || now_us - join->told_us < PROGRESS_US) {
        return;
    }
    size_t wanted, missing = count_missing(node, &wanted);
    join->told_us = now_us;
    join->filled_epoch = missing ? 0 : epoch;
    /* A new node may get all its replicas between two looks. */
    bool is_first = node->has_joined && wanted > 0 && !join->has_logged_progress;
    if (missing != join->logged_missing || is_first) {
        join->has_logged_progress = true;
        LOG_INFO(node->logger, "event=%s partitions=%zu of=%zu", missing ? "filling" : "filled",
                 wanted - missing, wanted);
        join->logged_missing = missing;
    }
}

/* While a node is leaving, greets the peers again whenever the set of needed nodes changes. The
 * removal waits for these reports. */
static void report_needs(struct join *join)
{
    struct node *node = join->node;
    const struct topology *topology = node->groups.topology;
    bool is_one_leaving = false, is_read = false;
    for (size_t i = 0; node->log && i < topology->node_count; i++) {
        is_one_leaving |= topology->nodes[i].is_leaving;
        is_read |= topology->nodes[i].is_leaving && topology->nodes[i].id == node->id &&
                   join_is_read(node);
    }
    struct buf needs = { 0 };
    if (is_one_leaving) {
        join_pack_needs(node, &needs);
        put_u64(buf_extend(&needs, 8), topology->epoch);
        put_u64(buf_extend(&needs, 8), is_read ? env_now_us(node->env) / READING_US : 0);
    }
    if (needs.size > 0 &&
        (needs.size != join->needs.size || memcmp(needs.data, join->needs.data, needs.size) != 0)) {
        node_greet_again(node);
    }
    buf_fini(&join->needs);
    join->needs = needs;
}

/* Drops requests that were granted or have expired. A leftover request could add a node again after
 * it has been removed and has exited. */
static void forget_old_requests(struct join *join)
{
    const struct node *node = join->node;
    for (size_t i = 0; node->log && i < REQUESTS_MAX; i++) {
        struct request *request = &join->join_requests[i];
        if (request->id != 0 && (topology_find_node(node->groups.topology, request->id) ||
                                 env_now_us(node->env) - request->asked_us >= REQUEST_TTL_US)) {
            forget_request(request);
        }
    }
}

void join_tick(struct join *join)
{
    forget_old_requests(join);
    report_needs(join);
    if (join->is_under_way && join->topology.size > 0) {
        enter(join);
    } else if (!join->is_under_way) {
        log_progress(join);
        member_search_tick(join->search);
    }
}

/* --- The members */

static bool is_good_name(const char *name)
{
    size_t size = strlen(name);
    return size > 0 && size <= LIMIT_NAME_BYTES &&
           strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.") ==
               size;
}

/* Checks that the requested name and address are free. Returns 0, ERR_BUSY if the node should ask
 * again, or a permanent error. */
static int check_claim(const struct node *node, const Cairn__V1__Hello *hello, struct err *err)
{
    const struct topology *topology = node->groups.topology;
    const struct topology_node *same = topology_find_name(topology, hello->name);
    if (topology_find_node(topology, hello->node_id)) {
        /* its link follows soon */
        return err_set(err, ERR_BUSY, "%s has just joined", hello->name);
    }
    for (size_t i = 0; i < topology->node_count; i++) {
        const struct topology_node *other = &topology->nodes[i];
        if (other != same && !other->is_leaving && strcmp(other->address, hello->address) == 0) {
            return err_set(err, ERR_CLUSTER_MISMATCH,
                           "%s already uses the address %s: give this node a different --listen or "
                           "--advertise",
                           other->name, hello->address);
        }
    }
    if (same && node_is_connected(node, same->id)) {
        return same->is_leaving
                   ? err_set(err, ERR_BUSY, "%s is being removed from the cluster", same->name)
                   : err_set(err, ERR_CLUSTER_MISMATCH,
                             "the cluster '%s' already has a running node named %s: choose another "
                             "--name",
                             topology->cluster_name, same->name);
    }
    const struct replica *control = groups_find(&node->groups, 0);
    if (same && !same->is_leaving) {
        char tag[CLUSTER_TAG_BYTES];
        /* Only the primary refuses permanently. Another node may not know yet that the old node has
         * left. */
        return err_set(err,
                       control && replica_is_primary(control) ? ERR_CLUSTER_MISMATCH : ERR_BUSY,
                       "the cluster '%s' has a node %s, which is down: start it with its own data "
                       "directory. If that is lost, run `cairn node remove --cluster %s %s` first",
                       topology->cluster_name, same->name,
                       cluster_tag_format(topology->cluster_id, tag), same->name);
    }
    return 0;
}

void join_ask(struct join *join, const Cairn__V1__Hello *hello, struct err *err)
{
    struct node *node = join->node;
    uint64_t now_us = env_now_us(node->env);
    if (!node->log) {
        err_set(err, ERR_BUSY, "the cluster is not formed yet");
        return;
    }
    if (!is_good_name(hello->name) || hello->node_id == 0 || !hello->address[0] ||
        strlen(hello->address) >= sizeof join->join_requests[0].address) {
        err_set(err, ERR_USAGE,
                "cannot join: a node needs a valid --name and an --advertise address that the "
                "other nodes can reach");
    } else if (node_check_peer_level(node, hello, err) != 0 || check_claim(node, hello, err) != 0) {
        return;
    } else {
        struct request *request = &join->join_requests[0];
        for (size_t i = 0; i < REQUESTS_MAX; i++) {
            struct request *other = &join->join_requests[i];
            if (other->id == hello->node_id) {
                request = other;
                break;
            }
            request = other->asked_us < request->asked_us ? other : request;
        }
        if (request->id != hello->node_id || request->boot_id != hello->boot_id) {
            forget_request(request);
            *request = (struct request){ .id = hello->node_id,
                                         .boot_id = hello->boot_id,
                                         .weight = hello->weight ? hello->weight - 1 : 1,
                                         .weight_option = hello->weight_option,
                                         .level = hello->level };
            snprintf(request->name, sizeof request->name, "%s", hello->name);
            snprintf(request->address, sizeof request->address, "%s", hello->address);
        }
        request->asked_us = now_us;
        const struct replica *control = groups_find(&node->groups, 0);
        if (!control || !replica_is_primary(control) ||
            join_probe_poll(&request->probe, node->env, request->id, request->address, err) == 0) {
            err_set(err, ERR_BUSY, "%s is about to join", hello->name);
        }
    }
}

void join_pack_needs(const struct node *node, struct buf *out)
{
    const struct topology *topology = node->groups.topology;
    for (size_t i = 0; topology && i < topology->node_count; i++) {
        bool is_needed = false;
        for (size_t j = 0; j < node->groups.count && !is_needed; j++) {
            const struct replica *replica = node->groups.replicas[j];
            is_needed = replica && replica_needs_node(replica, topology->nodes[i].id);
        }
        if (is_needed) {
            put_u64(buf_extend(out, 8), topology->nodes[i].id);
        }
    }
}

/* While this node has replicas, read snapshots come and go, and a greeting for each one would be
 * wasteful. */
bool join_is_read(const struct node *node)
{
    return node->log && snapshots_are_read(node->requests.snapshots, node_has_replicas(node),
                                           env_now_us(node->env));
}

static bool names(struct span needs, uint64_t id)
{
    for (size_t at = 0; at + 8 <= needs.size; at += 8) {
        if (get_u64(needs.data + at) == id) {
            return true;
        }
    }
    return false;
}

/* Whether read snapshots may still be in use on the leaving node. Only the node's own report, made
 * for the current topology, rules that out. A node that is disconnected, hung, or too old to report
 * is not waited for. */
static bool may_be_read(const struct node *node, const struct topology *topology, uint64_t id)
{
    const struct peer_link *link = peer_links_find(&node->links, id);
    uint64_t now_us = env_now_us(node->env);
    struct join *join = node->join;
    if (join->asked_epoch != topology->epoch) {
        join->asked_epoch = topology->epoch;
        join->asked_us = now_us;
    }
    bool says_no = link && link->reading == 1 && link->needs_epoch == topology->epoch;
    return link && link->peer.conn && link->reading != 0 && !says_no &&
           (now_us < join->asked_us + SILENT_US || now_us < link->told_us + SILENT_US);
}

/* Whether the leaving node can be removed: all remaining nodes report that no group has it as a
 * member, and no read snapshots are in use there. */
static bool is_needless(const struct node *node, const struct topology *topology, uint64_t id)
{
    struct buf own = { 0 };
    join_pack_needs(node, &own);
    bool is_needed = names(buf_span(&own), id) || may_be_read(node, topology, id);
    buf_fini(&own);
    for (size_t i = 0; i < topology->partition_count; i++) {
        for (int j = 0; j < topology->partitions[i].replica_count; j++) {
            is_needed |= topology->partitions[i].replicas[j].node_id == id;
        }
    }
    for (size_t i = 0; i < topology->node_count && !is_needed; i++) {
        const struct topology_node *other = &topology->nodes[i];
        const struct peer_link *link = peer_links_find(&node->links, other->id);
        bool says_no = link && link->peer.conn && link->needs_epoch == topology->epoch &&
                       !names(buf_span(&link->needs), id);
        is_needed = !other->is_leaving && other->id != node->id && !says_no;
    }
    return !is_needed;
}

bool join_has_requests(const struct join *join)
{
    const struct topology *topology = join->node->groups.topology;
    uint64_t now_us = env_now_us(join->node->env);
    bool has = false;
    for (size_t i = 0; i < REQUESTS_MAX; i++) {
        const struct request *request = &join->join_requests[i];
        has |= request->probe.is_reached && now_us - request->asked_us < REQUEST_TTL_US &&
               !topology_find_node(topology, request->id);
    }
    for (size_t i = 0; i < topology->node_count; i++) {
        has |= topology->nodes[i].is_leaving;
    }
    return has;
}

/* Checks id and name again, because another node may have joined since the request arrived. */
static bool is_free(const struct topology *topology, const struct request *request)
{
    const struct topology_node *same = topology_find_name(topology, request->name);
    return !topology_find_node(topology, request->id) && (!same || same->is_leaving);
}

static void add_node(struct join *join, struct topology *changed, struct request *request)
{
    for (size_t i = 0; i < changed->node_count; i++) {
        struct topology_node *same = &changed->nodes[i];
        if (strcmp(same->name, request->name) == 0) {
            snprintf(join->renamed[i], sizeof join->renamed[i], "%.40s.lost-%06lx", request->name,
                     same->id & 0xffffff);
            same->former_name = changed->feature_level >= LEVEL_0_8 ? same->name : NULL;
            same->name = join->renamed[i];
        }
    }
    changed->nodes[changed->node_count++] =
        (struct topology_node){ .id = request->id,
                                .weight_option = request->weight_option,
                                .name = request->name,
                                .address = request->address,
                                .host = "",
                                .zone = "",
                                .weight = request->weight };
}

bool join_change(struct join *join, struct topology *changed)
{
    struct node *node = join->node;
    const struct topology *now = node->groups.topology;
    uint64_t now_us = env_now_us(node->env);
    bool is_changed = false;
    size_t kept = 0;
    for (size_t i = 0; i < changed->node_count; i++) {
        bool is_gone = changed->nodes[i].is_leaving && is_needless(node, now, changed->nodes[i].id);
        if (is_gone) {
            LOG_INFO(node->logger, "event=node_removed name=%s", changed->nodes[i].name);
            is_changed = true;
        } else {
            changed->nodes[kept++] = changed->nodes[i];
        }
    }
    changed->node_count = kept;
    for (size_t i = 0; i < REQUESTS_MAX && changed->node_count < LIMIT_NODES; i++) {
        struct request *request = &join->join_requests[i];
        /* The level may have risen since the node asked, or may rise in this very change. */
        if (request->probe.is_reached && now_us - request->asked_us < REQUEST_TTL_US &&
            request->level >= changed->feature_level && is_free(changed, request)) {
            char address[ACCESS_TEXT_BYTES], name[ACCESS_TEXT_BYTES];
            logger_audit(node->logger,
                         "action=node_join user=(node) from=%s result=proposed subject=\"%s\"",
                         access_escape(span_of_string(request->address), address),
                         access_escape_quoted(span_of_string(request->name), name));
            add_node(join, changed, request);
            is_changed = true;
        }
    }
    return is_changed;
}
