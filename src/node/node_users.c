/* Distributes the list of users to every node.
 *
 * The list is the key "users" of the control group, the Raft group for the cluster's metadata
 * (request/verb_users.c). A node with a replica of that group sees a change when it applies it. It
 * then sends the list in a greeting (the handshake between nodes) to the nodes that have no such
 * replica or have an older list.
 *
 * The node calls node_check_users at startup, periodically, and when the control group has applied
 * a change. membership/greeting.c sends the list with node_tell_users and receives it with
 * node_hear_users. A list is replaced only by a newer version; a malformed one is logged and
 * ignored. node->requests.access owns the current list.
 *
 * The topology, which every data directory holds, records whether any users exist. So a node that
 * has just started refuses clients until it has received the list. */
#include "node/node_private.h"

/* Whether clients must authenticate. Until the list has arrived, the topology decides. */
static bool is_closed(const struct node *node, const struct rights *rights)
{
    const struct topology *topology = node->groups.topology;
    return rights ? rights->count > 0 : topology && topology->has_users;
}

void node_hear_users(struct node *node, struct span packed, uint64_t version)
{
    struct access *access = &node->requests.access;
    struct rights *rights;
    struct err err;
    if (access->rights && version <= access->rights->version) {
        return;
    }
    if (rights_unpack(packed, version, &rights, &err) !=
        0) { /* unexpected: the list was validated before it was written */
        LOG_ERROR(node->logger, "event=users_refused %s", err.text);
        return;
    }
    LOG_INFO(node->logger, "event=users count=%zu version=%llu", rights->count,
             (unsigned long long)version);
    access_take(access, rights, is_closed(node, rights));
}

static void read_users(struct node *node)
{
    struct replica *control = groups_find(&node->groups, 0);
    struct record record;
    struct err err;
    if (control && !replica_is_damaged(control) &&
        store_get(replica_store(control), span_of_string("users"), &record, &err) == 0) {
        node_hear_users(node, record.value, record.version);
    }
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

bool node_tell_users(const struct node *node, struct peer_link *link, struct buf *out)
{
    const struct rights *rights = node->requests.access.rights;
    if (!rights || link->users_version >= rights->version) {
        return false;
    }
    link->sent_users = rights->version;
    cairn__control__users__pack(
        rights->message, buf_extend(out, cairn__control__users__get_packed_size(rights->message)));
    return true;
}

void node_check_users(struct node *node)
{
    struct access *access = &node->requests.access;
    if (node->groups.topology->feature_level < LEVEL_USERS) {
        return;
    }
    read_users(node);
    if (access->is_on != is_closed(node, access->rights)) {
        access_take(access, access->rights, !access->is_on);
    }
    uint64_t version = node_users_version(node);
    for (size_t i = 0; i < node->links.count; i++) {
        struct peer_link *link = node->links.items[i];
        if (link->peer.conn && link->users_version < version && link->sent_users < version) {
            peer_link_greet(link);
        }
    }
}
