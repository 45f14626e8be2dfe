/* See sweep_view.h. */
#include "node/sweep_view.h"

#include "node/node_private.h"

static bool needs_hold(const struct request_client *client)
{
    bool is_mount = span_has_prefix(span_of_string(client->program), span_of_string("cairn-fuse"));
    return !is_mount && client->has_stored_list;
}

struct sweep_view node_view_sweep(struct node *node)
{
    const struct groups *groups = &node->groups;
    struct sweep_view view = { 0 };
    if (!groups->topology || standby_is_active(groups->topology->standby_role)) {
        return view;
    }
    const struct replica *control = groups_find(groups, 0);
    view.is_turn = control && replica_is_primary(control);
    LIST_FOR(link, &node_requests(node)->clients)
    {
        view.needs_hold |= needs_hold(container_of(link, struct request_client, link));
    }
    for (size_t i = 1; i < groups->count; i++) {
        struct replica *replica = groups->replicas[i];
        view.digest += replica ? 1 + store_replica_digest(replica_store(replica)) : 0;
    }
    return view;
}
