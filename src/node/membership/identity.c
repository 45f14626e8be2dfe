/* Loads and saves the two files that identify a node in its data directory. `identity` holds the
 * node's id and the genesis, the cluster's founding record (genesis.c). `topology` holds the newest
 * topology (the map of nodes and replicas) that the node has saved.
 *
 * genesis.c calls identity_load and identity_load_topology at the start, and the node owns what
 * they load. A new id is created only if neither file exists. A damaged file, or a genesis and
 * topology that both lack this node, prevents the start.
 *
 * identity_save and identity_keep_topology block until the file is written, and return any error.
 * identity_save_topology, which node_follow.c calls on a running node, writes a copy in the
 * background. If that write finds the disk full, it logs a warning; any other error stops the
 * node.
 *
 * Invariant
 *   I1  The topology file has one writer at a time. All writers use the same temporary file, so two
 *       could leave a damaged or outdated topology. */
#include "base/check.h"
#include "base/cluster_tag.h"
#include "node/node_private.h"

const uint8_t *identity_data_id(const struct node *node)
{
    const Cairn__Control__Genesis *genesis = node->genesis;
    return genesis->data_id.len == 16 ? genesis->data_id.data : genesis->cluster_id.data;
}

int identity_save(struct node *node, struct err *err)
{
    struct buf content = { 0 };
    put_u64(buf_extend(&content, 8), node->id);
    buf_append_span(&content, buf_span(&node->genesis_packed));
    int status = files_save(node->env, node->config.data, "identity", MAGIC_IDENTITY,
                            buf_span(&content), err);
    buf_fini(&content);
    return status;
}

/* Whether the saved topology lists this node under its current name. That covers a node that
 * joined, or was renamed, after the cluster was formed. */
static bool is_in_topology(struct node *node)
{
    struct buf content = { 0 };
    struct topology *topology = NULL;
    bool is_in =
        files_load(node->env, node->config.data, "topology", MAGIC_TOPOLOGY, &content, NULL) == 0 &&
        topology_unpack(buf_span(&content), &topology, NULL) == 0;
    if (is_in) {
        const struct topology_node *own = topology_find_node(topology, node->id);
        is_in = own && strcmp(own->name, node->config.name) == 0;
    }
    topology_unref(topology);
    buf_fini(&content);
    return is_in;
}

/* Sets the error for a node that is not in the genesis, with advice for the operator. */
static int refuse_genesis(const struct node *node, const Cairn__Control__Genesis *genesis,
                          struct err *err)
{
    const char *name = node->config.name;
    for (size_t i = 0; i < genesis->n_nodes; i++) {
        if (genesis->nodes[i]->id == node->id) {
            return err_set(
                err, ERR_CLUSTER_MISMATCH,
                "this data directory belongs to node %s, not to %s: correct --name or --data",
                genesis->nodes[i]->name, name);
        }
        if (strcmp(genesis->nodes[i]->name, name) == 0) {
            char tag[CLUSTER_TAG_BYTES];
            return err_set(
                err, ERR_CLUSTER_MISMATCH,
                "cluster '%s' was formed with another node named %s, and this is not that node's "
                "data directory (if that is lost, run `cairn node remove --cluster %s %s`, then "
                "use --join)",
                genesis->cluster_name, name, cluster_tag_format(genesis->cluster_id.data, tag),
                name);
        }
    }
    struct buf topology = { 0 };
    bool was_in =
        files_load(node->env, node->config.data, "topology", MAGIC_TOPOLOGY, &topology, NULL) == 0;
    buf_fini(&topology);
    return err_set(err, ERR_CLUSTER_MISMATCH,
                   was_in ? "%s is not in the cluster '%s' any more: to add it again, start it "
                            "with --join and an empty data directory"
                          : "%s: cluster '%s' was formed without this node: to add it, start it "
                            "with --join and an empty data directory",
                   name, genesis->cluster_name);
}

int identity_take_genesis(struct node *node, struct span packed, struct err *err)
{
    Cairn__Control__Genesis *genesis =
        cairn__control__genesis__unpack(NULL, packed.size, packed.data);
    if (!genesis || genesis->cluster_id.len != 16 || genesis->n_nodes == 0 ||
        genesis->n_nodes > LIMIT_NODES) {
        if (genesis) {
            cairn__control__genesis__free_unpacked(genesis, NULL);
        }
        return err_set(err, ERR_CORRUPT, "the cluster's founding record (genesis) is malformed");
    }
    bool is_in = false;
    for (size_t i = 0; i < genesis->n_nodes; i++) {
        is_in |= genesis->nodes[i]->id == node->id &&
                 strcmp(genesis->nodes[i]->name, node->config.name) == 0;
    }
    if (is_in || is_in_topology(node)) {
        node->genesis = genesis;
        buf_clear(&node->genesis_packed);
        buf_append_span(&node->genesis_packed, packed);
        return 0;
    }
    int status = refuse_genesis(node, genesis, err);
    cairn__control__genesis__free_unpacked(genesis, NULL);
    return status;
}

/* Whether this directory has belonged to a cluster member. The topology is first written when the
 * node has an identity. */
static bool has_topology(struct node *node)
{
    struct buf content = { 0 };
    int status =
        files_load(node->env, node->config.data, "topology", MAGIC_TOPOLOGY, &content, NULL);
    buf_fini(&content);
    return status != ERR_NOT_FOUND;
}

int identity_load(struct node *node, struct err *err)
{
    struct buf content = { 0 };
    int status =
        files_load(node->env, node->config.data, "identity", MAGIC_IDENTITY, &content, err);
    if (status == ERR_NOT_FOUND && has_topology(node)) {
        status = err_set(err, ERR_CORRUPT,
                         "%s holds a node's data, but its file identity is missing (restore it)",
                         node->config.data);
    } else if (status == ERR_NOT_FOUND) {
        do {
            node->id = env_random_u64(node->env);
        } while (node->id == 0);
        status = identity_save(node, err);
    } else if (status == 0 && content.size < 8) {
        status = err_set(err, ERR_CORRUPT, "%s/identity is damaged: the file is too short",
                         node->config.data);
    } else if (status == 0) {
        node->id = get_u64(content.data);
        if (content.size > 8) {
            status = identity_take_genesis(node, span_of(content.data + 8, content.size - 8), err);
            if (status != 0) {
                err_prefix(err, "%s", node->config.data);
            }
        }
    }
    buf_fini(&content);
    return status;
}

/* --- The topology */

int identity_load_topology(struct node *node, struct err *err)
{
    struct buf content = { 0 };
    int status =
        files_load(node->env, node->config.data, "topology", MAGIC_TOPOLOGY, &content, err);
    if (status == 0) {
        status = node_take_topology(node, buf_span(&content), err);
        node->saved_epoch = node->durable_epoch = node_epoch(node);
    }
    buf_fini(&content);
    return status == ERR_NOT_FOUND ? 0 : status;
}

int identity_keep_topology(struct node *node, struct span packed, struct err *err)
{
    CHECK(!node->saving); /* I1 */
    return files_save(node->env, node->config.data, "topology", MAGIC_TOPOLOGY, packed, err);
}

/* A background write of the topology file. It may outlive its node: identity_fini only clears
 * `node`. */
struct save {
    struct env_job job;
    struct node *node;
    struct env *env;
    char *directory;
    struct buf content;
    uint64_t epoch;
    struct err err;
    int status;
    /* The arguments of an identity_leave that waits for this write; empty if there is none. */
    struct buf last_topology;
    struct err reason;
};

static void save_topology_work(struct env_job *job)
{
    struct save *save = container_of(job, struct save, job);
    save->status = files_save(save->env, save->directory, "topology", MAGIC_TOPOLOGY,
                              buf_span(&save->content), &save->err);
}

static void save_topology_done(struct env_job *job)
{
    struct save *save = container_of(job, struct save, job);
    struct node *node = save->node;
    if (node && save->last_topology.size > 0) {
        node->saving = NULL;
        identity_leave(node, buf_span(&save->last_topology), &save->reason);
    } else if (node) {
        node->saving = NULL;
        /* The next start gets it from the control group. data_watch.c reports a lost directory. */
        if (save->status == ERR_DISK_FULL || save->status == ERR_NOT_FOUND) {
            LOG_WARN(node->logger, "topology not saved: %s", save->err.text);
        } else if (save->status != 0) {
            node_fail(node, &save->err);
        } else {
            node->durable_epoch = save->epoch;
            if (node->save_again) {
                identity_save_topology(node);
            }
        }
    }
    buf_fini(&save->content);
    buf_fini(&save->last_topology);
    mem_free(save->directory);
    mem_free(save);
}

void identity_save_topology(struct node *node)
{
    if (node->host.is_data_lost) {
        return; /* the path may lead to another directory */
    }
    if (node->has_failed) {
        return; /* identity_leave may have saved a newer topology */
    }
    if (node->saving) {
        node->save_again = true;
        return;
    }
    node->save_again = false;
    struct save *save = MEM_NEW(struct save);
    node->saving = save;
    save->node = node;
    save->env = node->env;
    save->directory = mem_strdup(node->config.data);
    save->epoch = node_epoch(node);
    save->job.work = save_topology_work;
    save->job.done = save_topology_done;
    buf_append_span(&save->content, buf_span(&node->groups.packed));
    env_job_start(node->env, ENV_JOB_READ, &save->job);
}

void identity_leave(struct node *node, struct span packed, const struct err *reason)
{
    struct err ignored;
    if (!node->saving) {
        identity_keep_topology(node, packed, &ignored);
        node_fail(node, reason);
    } else if (node->saving->last_topology.size == 0) {
        buf_append_span(&node->saving->last_topology, packed);
        node->saving->reason = *reason;
    }
}

void identity_fini(struct node *node)
{
    if (node->saving) {
        node->saving->node = NULL;
    }
}
