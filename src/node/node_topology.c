/* The cluster's topology as this node knows it. A newer one comes with greetings and by the control group's log; node_follow.c makes true what it
 * says. Who leads the control group also writes new ones: when nodes have moved, or know a higher feature level. */
#include "base/check.h"
#include "cluster/plan.h"
#include "node/membership/heard_topology.h"
#include "node/node_private.h"

struct publication {
    struct replica_write write;
    struct node *node;
    uint64_t epoch;
};

static void publish_done(struct replica_write *write, int status, const struct store_result *result)
{
    struct publication *publication = container_of(write, struct publication, write);
    publication->node->is_publishing = false;
    publication->node->publications.ended++;
    if (status == 0 && result->status == 0) {
        LOG_DEBUG(publication->node->logger, "topology published epoch=%lu", publication->epoch);
    } else {
        publication->node->publications.failed++;
    }
    mem_free(publication);
}

/* version 0: there is to be none yet; else it replaces that one. */
static void publish(struct node *node, uint64_t epoch, struct span packed, uint64_t version)
{
    struct publication *publication = MEM_NEW(struct publication);
    node->is_publishing = true;
    publication->node = node;
    publication->epoch = epoch;
    publication->write.done = publish_done;
    struct command command = {
        .type = COMMAND_PUT,
        .feature_level = (uint16_t)node->groups.topology->feature_level,
        .condition = version == 0 ? CONDITION_ABSENT : CONDITION_VERSION,
        .condition_version = version,
        .key = span_of_string("topology"),
        .value = packed,
    };
    publication->write.payload = command_pack(&command);
    replica_write(node->groups.replicas[0], &publication->write);
}

/* The version of one that was written before the cluster was recovered under another id; 0: there is none. */
static uint64_t find_outdated(struct node *node)
{
    struct record record;
    struct topology *topology = NULL;
    struct err err;
    bool is_outdated = store_get(replica_store(node->groups.replicas[0]),
                                 span_of_string("topology"), &record, &err) == 0 &&
                       !span_equal(record.value, buf_span(&node->groups.packed)) &&
                       topology_unpack(record.value, &topology, &err) == 0 &&
                       memcmp(topology->cluster_id, node->genesis->cluster_id.data, 16) != 0;
    topology_unref(topology);
    return is_outdated ? record.version : 0;
}

/* A new leader of the control group puts the first topology there, unless it is there. */
void node_publish_topology(struct node *node)
{
    publish(node, node->groups.topology->epoch, buf_span(&node->groups.packed),
            find_outdated(node));
}

/* --- Addresses */

static bool is_reachable(const char *address)
{
    static const char *const anywhere[] = { "0.0.0.0:", "[::]:", ":" };
    for (size_t i = 0; i < sizeof anywhere / sizeof *anywhere; i++) {
        if (strncmp(address, anywhere[i], strlen(anywhere[i])) == 0) {
            return false;
        }
    }
    return true;
}

const char *node_address(const struct node *node)
{
    return is_reachable(node->config.advertise) ? node->config.advertise : "";
}

/* Where the node says that it is; NULL: it didn't. */
static const char *told_address(const struct node *node, uint64_t node_id)
{
    if (node_id == node->id) {
        return node_address(node)[0] ? node_address(node) : NULL;
    }
    const struct peer_link *link = peer_links_find(&node->links, node_id);
    return link ? link->advertised : NULL;
}

/* A group that stands changes its members only if it says since when (I2). */
static bool are_groups_sound(const struct topology *now, const struct topology *changed)
{
    bool is_sound = true;
    for (size_t i = 0; i < changed->partition_count; i++) {
        const struct topology_partition *after = &changed->partitions[i];
        const struct topology_partition *before = topology_find_group(now, after->group);
        is_sound &= !before || after->since != 0 || topology_has_same_replicas(before, after);
    }
    return is_sound;
}

bool node_propose_topology(struct node *node, const struct topology *changed)
{
    struct replica *control = groups_find(&node->groups, 0);
    struct record record;
    struct err err;
    CHECK(changed->epoch == node_epoch(node) + 1);
    /* What is replaced is what stands there: another leader's change is not lost. */
    bool may_propose =
        control && replica_is_primary(control) && !node->is_publishing &&
        store_get(replica_store(control), span_of_string("topology"), &record, &err) == 0 &&
        record.value.size == node->groups.packed.size &&
        memcmp(record.value.data, node->groups.packed.data, record.value.size) == 0 &&
        are_groups_sound(node->groups.topology, changed);
    if (may_propose) {
        struct buf packed = { 0 };
        struct topology *checked = NULL;
        topology_pack(changed, &packed);
        /* All nodes would refuse one that isn't sound, and every later one would rest on it. */
        may_propose = topology_unpack(buf_span(&packed), &checked, &err) == 0;
        if (may_propose) {
            publish(node, changed->epoch, buf_span(&packed), record.version);
        } else {
            LOG_ERROR(node->logger, "the next topology is invalid and was not proposed: %s",
                      err.text);
        }
        topology_unref(checked);
        buf_fini(&packed);
    }
    return may_propose;
}

/* What nodes have told of themselves, and the topology lacks. */
static bool take_words(const struct node *node, struct topology *changed)
{
    uint32_t level = node_common_level(node);
    bool has_users = node_has_users(node);
    bool is_changed = level > node_stored_level(node) || has_users != changed->has_users;
    changed->feature_level = level > changed->feature_level ? level : changed->feature_level;
    changed->has_users = has_users;
    for (size_t i = 0; i < changed->node_count; i++) {
        const char *told = told_address(node, changed->nodes[i].id);
        if (told && strcmp(told, changed->nodes[i].address) != 0) {
            changed->nodes[i].address = (char *)told;
            is_changed = true;
        }
    }
    return balance_take_options(node, changed) || is_changed;
}

bool node_plan_moves(struct node *node, struct topology *changed)
{
    if (changed->is_paused) {
        return false;
    }
    uint64_t *sizes = balance_sizes(node);
    bool is_changed = plan_maintain(changed, sizes, balance_away(node, changed));
    mem_free(sizes);
    return is_changed || changed->needs_balance != node->groups.topology->needs_balance;
}

void node_update_topology(struct node *node)
{
    const struct topology *topology = node->groups.topology;
    struct replica *control = groups_find(&node->groups, 0);
    struct topology changed = *topology;
    if (!control || !replica_is_primary(control)) {
        return;
    }
    if (node->genesis->data_id.len > 0 && !node->is_publishing && find_outdated(node) != 0) {
        node_publish_topology(node); /* it was written again by an entry from before */
        return;
    }
    bool has_wishes = join_has_requests(node->join);
    size_t room = has_wishes ? LIMIT_NODES : topology->node_count;
    changed.nodes = mem_zalloc(room * sizeof *changed.nodes);
    memcpy(changed.nodes, topology->nodes, topology->node_count * sizeof *changed.nodes);
    changed.epoch++;
    bool is_changed = take_words(node, &changed);
    is_changed |= has_wishes && join_change(node->join, &changed);
    is_changed |= revocations_update(node, &changed);
    is_changed |= balance_replace(node, &changed);
    plan_note_nodes(topology, &changed);
    uint64_t away = balance_away(node, topology);
    /* Who is back may be owed a share that others took meanwhile. */
    node->planned_epoch = node->planned_away & ~away ? 0 : node->planned_epoch;
    if (is_changed || (node->planned_epoch != topology->epoch && !node->is_publishing)) {
        node->planned_away = away;
        changed.partitions =
            mem_dup(topology->partitions, topology->partition_count * sizeof *topology->partitions);
        is_changed |= node_plan_moves(node, &changed);
        /* A proposal may fail later, so only a plan without changes settles the epoch. */
        node->planned_epoch = is_changed ? 0 : topology->epoch;
        if (is_changed) {
            node_propose_topology(node, &changed);
        }
        mem_free(changed.partitions);
    }
    mem_free(changed.nodes);
}

/* --- */

int node_refuse_stranger(const struct node *node, const struct topology *topology, struct err *err)
{
    return err_set(err, ERR_CLUSTER_MISMATCH,
                   "%s is not in the cluster '%s' any more: to add it again, give it an empty data "
                   "directory, and use `cairn invite` (or --join)",
                   node->config.name, topology->cluster_name);
}

/* What is wrong with a sound one, for this node. */
static int judge(const struct node *node, const struct topology *topology, struct err *err)
{
    int status = node_check_level(node, topology->feature_level, err);
    if (status != 0) {
        return status;
    }
    /* A node whose replicas others still count with stays. */
    if (!topology_find_node(topology, node->id) && !node_has_replicas(node)) {
        return node_refuse_stranger(node, topology, err);
    }
    return 0;
}

int node_take_topology(struct node *node, struct span packed, struct err *err)
{
    struct topology *topology;
    int status = topology_unpack(packed, &topology, err);
    if (status != 0) {
        return status;
    }
    bool is_known = node->groups.topology && topology->epoch <= node->groups.topology->epoch;
    bool is_other =
        node->genesis && memcmp(topology->cluster_id, node->genesis->cluster_id.data, 16) != 0;
    status = is_known || is_other ? 0 : judge(node, topology, err);
    if (status != 0 || is_known || is_other) {
        topology_unref(topology);
        return status;
    }
    topology_unref(node->groups.topology);
    node->groups.topology = topology;
    node_apply_floor(node);
    struct buf copy = { 0 };
    buf_append_span(&copy, packed);
    buf_fini(&node->groups.packed);
    node->groups.packed = copy;
    trust_follow_topology(node->trust);
    if (node->log) {
        LOG_INFO(node->logger, "topology epoch=%lu", topology->epoch);
        if (node->groups.unconverted_level == 0) {
            node_use_level(node);
        }
        node->host.is_gathered = topology->is_gathered;
        node_follow_role(node);
    }
    return 0;
}

void node_hear_topology(struct node *node, struct span packed)
{
    struct err err;
    struct topology *before = node->groups.topology ? topology_ref(node->groups.topology) : NULL;
    int status = node_take_topology(node, packed, &err);
    heard_topology_save(node, before);
    topology_unref(before);
    if (status == ERR_CLUSTER_MISMATCH) {
        identity_leave(node, packed, &err);
    } else if (status == ERR_FORMAT) {
        node_fail(node, &err);
    } else if (status != 0) {
        LOG_ERROR(node->logger, "refused a topology: %s", err.text);
    }
}
