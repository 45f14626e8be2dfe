/* The file `topology-heard`; see heard_topology.h. */
#include "node/membership/heard_topology.h"

#include "node/node_private.h"

static const char file_name[] = "topology-heard";

static bool have_same_settings(const struct topology *one, const struct topology *other)
{
    bool is_same = one->replicas == other->replicas && one->has_users == other->has_users &&
                   one->standby_turn == other->standby_turn &&
                   one->standby_role == other->standby_role &&
                   one->revoked_count == other->revoked_count;
    for (size_t i = 0; is_same && i < one->revoked_count; i++) {
        is_same = fingerprint_equal(&one->revoked[i].fingerprint, &other->revoked[i].fingerprint);
    }
    return is_same;
}

void heard_topology_save(struct node *node, const struct topology *before)
{
    struct err err;
    if (!before || !node->log || node->host.is_data_lost ||
        have_same_settings(before, node->groups.topology)) {
        return;
    }
    if (files_save(node->env, node->config.data, file_name, MAGIC_TOPOLOGY,
                   buf_span(&node->groups.packed), &err) != 0) {
        LOG_WARN(node->logger, "event=setting_unsaved %s", err.text);
    }
}

int heard_topology_load(struct node *node, struct err *err)
{
    struct buf content = { 0 };
    struct err why;
    int status = 0;
    int loaded =
        files_load(node->env, node->config.data, file_name, MAGIC_TOPOLOGY, &content, &why);
    if (loaded == 0) {
        status = node_take_topology(node, buf_span(&content), err);
    } else if (loaded != ERR_NOT_FOUND) {
        LOG_WARN(node->logger, "event=setting_unread %s; the node gets it from the cluster again",
                 why.text);
    }
    buf_fini(&content);
    return status;
}
