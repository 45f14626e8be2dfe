/* See superseded.h. */
#include "node/membership/superseded.h"

#include "node/node_private.h"

enum { MAGIC_SUPERSEDED = 0x4f524e43 }; /* "CNRO" */

static const char name[] = "superseded";

static struct span cluster_id_of(const struct node *node)
{
    return span_of(node->genesis->cluster_id.data, node->genesis->cluster_id.len);
}

void superseded_record(struct node *node)
{
    struct err err;
    struct span id = cluster_id_of(node);
    if (files_save(node->env, node->config.data, name, MAGIC_SUPERSEDED, id, &err) != 0) {
        LOG_ERROR(node->logger, "%s", err.text);
    }
}

int superseded_check(struct node *node, struct err *err)
{
    struct buf id = { 0 };
    if (!node->genesis || node->config.is_offline) {
        return 0;
    }
    int status = files_load(node->env, node->config.data, name, MAGIC_SUPERSEDED, &id, err);
    if (status == 0 && span_equal(span_of(id.data, id.size), cluster_id_of(node))) {
        status = err_set(err, ERR_CLUSTER_MISMATCH,
                         "the cluster was recovered without this node: to add this node to it, "
                         "give it an empty data directory, and use `cairn invite` (or --join); to "
                         "return to the old cluster, stop the new one and delete DATA/superseded");
    }
    buf_fini(&id);
    return status == ERR_NOT_FOUND ? 0 : status;
}
