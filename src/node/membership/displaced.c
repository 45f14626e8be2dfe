/* See displaced.h. */
#include "node/membership/displaced.h"

#include "node/node_private.h"
#include "request/audit.h"

enum {
    MAGIC_DISPLACED = 0x44524e43, /* "CNRD": it is there, or not */
    /* A member that still dials the machine from before its start calls after at most 2.5 s. */
    WAIT_US = 3 * 1000 * 1000,
    NEW_US = 15 * 1000 * 1000,    /* running members have called within this time */
};

static const char name[] = "displaced";

static int explain(struct err *err)
{
    return err_set(err, ERR_CLUSTER_MISMATCH,
                   "another cluster has a member at this new standalone node's address, and lacks "
                   "any writes made here: to get them, delete DATA/displaced and use another "
                   "address; to be that member, run `cairn node remove`, then --join with a new "
                   "directory");
}

/* Whether the sender's cluster was founded by a node with this node's name, and the sender is
 * calling that node. This also holds if the other members return long after this node's start. */
static bool is_taken_for_founder(const struct node *node, const Cairn__V1__Hello *hello)
{
    Cairn__Control__Genesis *genesis =
        cairn__control__genesis__unpack(NULL, hello->genesis.len, hello->genesis.data);
    bool is_taken = genesis && genesis->n_nodes == 1 &&
                    genesis->nodes[0]->id == hello->receiver_id &&
                    strcmp(genesis->nodes[0]->name, node->config.name) == 0;
    if (genesis) {
        cairn__control__genesis__free_unpacked(genesis, NULL);
    }
    return is_taken;
}

void displaced_begin(struct node *node)
{
    if (node->has_founded && node->config.is_exposed) {
        LOG_INFO(node->logger,
                 "a new cluster serves in %d s, unless another one has a member at this address",
                 WAIT_US / 1000000);
        lease_grace_extend(node, WAIT_US, "the node has just formed a new cluster");
    }
}

void displaced_hear(struct node *node, const Cairn__V1__Hello *hello)
{
    struct err err;
    /* A recovered node is meant to take its old cluster's place. */
    bool is_alone = node->genesis->n_nodes == 1 && node->genesis->replaced.len == 0 &&
                    node->groups.topology->node_count == 1;
    bool is_new = node->has_founded && env_now_us(node->env) - node->started_us < NEW_US;
    if (!is_alone || hello->receiver_id == 0 || !(is_new || is_taken_for_founder(node, hello))) {
        return;
    }
    LOG_ERROR(node->logger, "event=displaced by=%s address=%s takes this node for a member",
              AUDIT_TEXT(span_of_string(hello->name)), AUDIT_TEXT(span_of_string(hello->address)));
    if (files_save(node->env, node->config.data, name, MAGIC_DISPLACED, span_of(NULL, 0), &err)) {
        LOG_ERROR(node->logger, "%s", err.text);
    }
    explain(&err);
    node_fail(node, &err);
}

int displaced_check(struct node *node, struct err *err)
{
    struct buf content = { 0 };
    int status = files_load(node->env, node->config.data, name, MAGIC_DISPLACED, &content, err);
    buf_fini(&content);
    return status == ERR_NOT_FOUND ? 0 : status == 0 ? explain(err) : status;
}
