/* Brings the list of users into effect on a node.
 *
 * The list is a setting (request/verb_users.c), which node_settings.c distributes.
 * node->requests.access owns the unpacked list.
 *
 * The topology, which every data directory holds, records whether any users exist. So a node that
 * has no list refuses clients until it has received one. The node saves each list at once: its
 * store may have an older one after a crash, with grants that were revoked since. */
#include "node/node_private.h"
#include "request/lock/row_locks.h"

/* Whether clients must authenticate. Until the list has arrived, the topology decides. */
static bool is_closed(const struct node *node, const struct rights *rights)
{
    const struct topology *topology = node->groups.topology;
    return rights ? rights->count > 0 : topology && topology->has_users;
}

int node_take_users(struct node *node, struct span packed, uint64_t version, struct err *err)
{
    struct rights *rights;
    int status = rights_unpack(packed, version, &rights, err);
    if (status != 0) { /* unexpected: the list was validated before it was written */
        return status;
    }
    LOG_INFO(node->logger, "event=users count=%zu version=%llu", rights->count,
             (unsigned long long)version);
    access_take(&node->requests.access, rights, is_closed(node, rights));
    row_locks_follow_users(node->requests.row_locks);
    return 0;
}

uint64_t node_users_version(const struct node *node)
{
    const struct rights *rights = node->requests.access.rights;
    return rights ? rights->version : 0;
}

bool node_has_users(const struct node *node)
{
    return is_closed(node, node->requests.access.rights);
}

void node_follow_users(struct node *node)
{
    struct access *access = &node->requests.access;
    if (access->is_on != is_closed(node, access->rights)) {
        access_take(access, access->rights, !access->is_on);
    }
}
