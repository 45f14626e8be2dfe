/* Combines the nodes' status reports into one view of the cluster; see cluster_view.h.
 *
 * The primary of a partition comes from the nodes' reports, because the client library only knows
 * the last one that it used. A node's own claim counts first, then a follower's report: the other
 * nodes may reach a primary that this client cannot. */
#include "health/cluster_view.h"

#include <string.h>

const char *cluster_text(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text ? text : "-";
}

long long cluster_number(const json_t *object, const char *name)
{
    return (long long)json_integer_value(json_object_get(object, name));
}

long long cluster_store_used(const json_t *counters)
{
    return cluster_number(counters, "store_used_bytes") +
           cluster_number(counters, "store_overlay_bytes");
}

long long cluster_disk_room(const json_t *counters)
{
    return cluster_number(counters, "disk_room_bytes");
}

const json_t *cluster_node(const json_t *cluster, const char *name)
{
    size_t i;
    json_t *node;
    json_array_foreach(json_object_get(cluster, "nodes"), i, node)
    {
        if (strcmp(cluster_text(node, "name"), name) == 0) {
            return json_object_get(node, "error") ? NULL : node;
        }
    }
    return NULL;
}

bool cluster_node_lacks_room(const json_t *cluster, const char *name)
{
    const json_t *counters = json_object_get(cluster_node(cluster, name), "counters");
    return cluster_number(counters, "disk_full") || cluster_number(counters, "store_full") ||
           cluster_number(counters, "replicas_without_room");
}

static const char *name_of(const json_t *cluster, const char *node_id)
{
    size_t i;
    json_t *member;
    json_array_foreach(json_object_get(cluster, "members"), i, member)
    {
        if (strcmp(cluster_text(member, "node_id"), node_id) == 0) {
            return cluster_text(member, "name");
        }
    }
    return NULL;
}

/* --- Primaries */

/* A partition usually has its group number as its index. */
static json_t *find_partition(const json_t *partitions, long long group)
{
    size_t i;
    json_t *partition = json_array_get(partitions, (size_t)group);
    if (partition && cluster_number(partition, "group") == group) {
        return partition;
    }
    json_array_foreach(partitions, i, partition)
    {
        if (cluster_number(partition, "group") == group) {
            return partition;
        }
    }
    return NULL;
}

static void note_primary(json_t *partitions, long long group, const char *name, bool is_sure)
{
    json_t *partition = find_partition(partitions, group);
    bool is_known = json_is_string(json_object_get(partition, "primary"));
    if (partition && name && (is_sure || !is_known)) {
        json_object_set_new(partition, "primary", json_string(name));
    }
}

/* Sets to[list] to the member names for the node ids in from[list]. */
static void note_names(const json_t *cluster, json_t *to, const json_t *from, const char *list)
{
    size_t i;
    json_t *id, *names = json_array();
    json_array_foreach(json_object_get(from, list), i, id)
    {
        const char *name = json_is_string(id) ? name_of(cluster, json_string_value(id)) : NULL;
        if (name) {
            json_array_append_new(names, json_string(name));
        }
    }
    json_object_set_new(to, list, names);
}

bool cluster_names(const json_t *object, const char *list, const char *name)
{
    size_t i;
    json_t *item;
    json_array_foreach(json_object_get(object, list), i, item)
    {
        if (strcmp(json_string_value(item), name) == 0) {
            return true;
        }
    }
    return false;
}

bool cluster_is_wanted_on(const json_t *partition, const char *name)
{
    size_t i;
    json_t *replica;
    json_array_foreach(json_object_get(partition, "replicas"), i, replica)
    {
        if (strcmp(cluster_text(replica, "node"), name) == 0) {
            return true;
        }
    }
    return false;
}

/* Copies the members from the primary's report. Nodes of release 98c23db report no members. */
static void note_members(const json_t *cluster, json_t *partition, const json_t *group)
{
    size_t i;
    json_t *name;
    if (!partition || !json_object_get(group, "members")) {
        return;
    }
    note_names(cluster, partition, group, "members");
    note_names(cluster, partition, group, "behind");
    const json_t *members = json_object_get(partition, "members");
    bool is_moving =
        json_array_size(members) != json_array_size(json_object_get(partition, "replicas"));
    json_array_foreach(members, i, name)
    {
        is_moving |= !cluster_is_wanted_on(partition, json_string_value(name));
    }
    json_object_set_new(partition, "moving", json_boolean(is_moving));
}

static void note_leaders(const json_t *cluster, json_t *partitions, bool by_followers)
{
    size_t i, j;
    json_t *node, *group;
    json_array_foreach(json_object_get(cluster, "nodes"), i, node)
    {
        json_array_foreach(json_object_get(node, "groups"), j, group)
        {
            bool leads = strcmp(cluster_text(group, "role"), "leader") == 0;
            const char *name = leads ? cluster_text(node, "name")
                                     : name_of(cluster, cluster_text(group, "leader_node_id"));
            if (leads != by_followers) {
                note_primary(partitions, cluster_number(group, "group"), name, leads);
            }
            if (leads && !by_followers) {
                note_members(cluster, find_partition(partitions, cluster_number(group, "group")),
                             group);
            }
        }
    }
}

void cluster_settle(json_t *cluster)
{
    size_t i;
    json_t *node, *partition, *partitions = json_object_get(cluster, "partitions");
    json_array_foreach(json_object_get(cluster, "nodes"), i, node)
    {
        if (json_object_get(node, "cannot_reach")) {
            note_names(cluster, node, node, "cannot_reach");
        }
    }
    json_array_foreach(partitions, i, partition)
    {
        json_object_set_new(partition, "primary", json_null());
    }
    note_leaders(cluster, partitions, false);
    note_leaders(cluster, partitions, true);
}

bool cluster_are_all_reached(const json_t *cluster)
{
    size_t i;
    json_t *node;
    json_array_foreach(json_object_get(cluster, "nodes"), i, node)
    {
        const json_t *counters = json_object_get(node, "counters");
        if (json_object_get(counters, "peers_unreachable") &&
            cluster_number(counters, "peers_unreachable") == 0) {
            return true;
        }
    }
    return false;
}

static size_t count_answering(const json_t *cluster, const json_t *partition)
{
    size_t i, count = 0;
    json_t *replica;
    json_array_foreach(json_object_get(partition, "replicas"), i, replica)
    {
        count += cluster_node(cluster, cluster_text(replica, "node")) != NULL;
    }
    return count;
}

bool cluster_has_majority(const json_t *cluster, const json_t *partition)
{
    return count_answering(cluster, partition) * 2 >
           json_array_size(json_object_get(partition, "replicas"));
}

static bool is_unseen(const json_t *cluster, const json_t *partition)
{
    return count_answering(cluster, partition) == 0 && cluster_are_all_reached(cluster);
}

size_t cluster_count_unseen(const json_t *cluster)
{
    size_t i, count = 0;
    json_t *partition;
    json_array_foreach(json_object_get(cluster, "partitions"), i, partition)
    {
        count += i > 0 && is_unseen(cluster, partition);
    }
    return count;
}

bool cluster_is_lost(const json_t *cluster, const json_t *partition)
{
    return !json_is_string(json_object_get(partition, "primary")) &&
           !is_unseen(cluster, partition) && !cluster_has_majority(cluster, partition);
}

size_t cluster_count_orphans(const json_t *cluster, size_t *lost)
{
    size_t i, count = 0;
    json_t *partition;
    *lost = 0;
    json_array_foreach(json_object_get(cluster, "partitions"), i, partition)
    {
        if (i > 0 && !json_is_string(json_object_get(partition, "primary")) &&
            !is_unseen(cluster, partition)) {
            count++;
            *lost += cluster_is_lost(cluster, partition);
        }
    }
    return count;
}

static bool is_stalled(const json_t *cluster, const json_t *partition)
{
    size_t i, fit = 0;
    json_t *name;
    const json_t *members = json_object_get(partition, "members");
    json_array_foreach(members, i, name)
    {
        fit += cluster_node(cluster, json_string_value(name)) &&
               !cluster_names(partition, "behind", json_string_value(name));
    }
    return json_array_size(json_object_get(partition, "behind")) > 0 &&
           fit * 2 <= json_array_size(members);
}

static bool is_damaged(const json_t *node, const json_t *partition)
{
    const json_t *groups = json_object_get(node, "groups");
    return json_is_true(
        json_object_get(find_partition(groups, cluster_number(partition, "group")), "damaged"));
}

/* Damaged replicas still vote, and take turns as the primary. So having one proves nothing. A
 * primary that does not answer here counts as intact, unless a replica has waited in vain for it. */
static bool is_ruined(const json_t *cluster, const json_t *partition)
{
    const char *primary = json_string_value(json_object_get(partition, "primary"));
    size_t i, damaged = 0;
    bool has_waited = false;
    json_t *replica;
    json_array_foreach(json_object_get(partition, "replicas"), i, replica)
    {
        const json_t *node = cluster_node(cluster, cluster_text(replica, "node"));
        damaged += is_damaged(node, partition);
        has_waited |=
            cluster_number(json_object_get(node, "counters"), "groups_without_majority") > 0;
    }
    const json_t *leader = primary ? cluster_node(cluster, primary) : NULL;
    return damaged > 0 && damaged == count_answering(cluster, partition) &&
           (leader ? is_damaged(leader, partition) : !primary || has_waited);
}

/* Whether the node knows no reason why an election should fail. It reports groups_without_majority
 * only when it has waited longer than an election takes. */
static bool can_elect(const json_t *cluster, const json_t *node)
{
    const json_t *counters = json_object_get(node, "counters");
    size_t i;
    json_t *name;
    json_array_foreach(json_object_get(node, "cannot_reach"), i, name)
    {
        if (cluster_node(cluster, json_string_value(name))) {
            return false;
        }
    }
    return node && !cluster_number(counters, "groups_without_majority") &&
           !cluster_number(counters, "replicas_suspect") &&
           !cluster_number(counters, "data_directory_lost");
}

static bool is_electing(const json_t *cluster, const json_t *partition)
{
    size_t i, voters = 0;
    json_t *replica, *replicas = json_object_get(partition, "replicas");
    json_array_foreach(replicas, i, replica)
    {
        voters += can_elect(cluster, cluster_node(cluster, cluster_text(replica, "node")));
    }
    return voters * 2 > json_array_size(replicas);
}

enum partition_state cluster_state_of(const json_t *cluster, const json_t *partition)
{
    bool has_primary = json_is_string(json_object_get(partition, "primary"));
    if (!has_primary && !cluster_has_majority(cluster, partition)) {
        return is_unseen(cluster, partition) ? PARTITION_UNSEEN : PARTITION_NO_MAJORITY;
    }
    if (is_ruined(cluster, partition)) {
        return PARTITION_RUINED;
    }
    if (!has_primary) {
        return is_electing(cluster, partition) ? PARTITION_ELECTING : PARTITION_NO_PRIMARY;
    }
    return is_stalled(cluster, partition) ? PARTITION_STALLED : PARTITION_SERVED;
}

size_t cluster_count_state(const json_t *cluster, enum partition_state state)
{
    size_t i, count = 0;
    json_t *partition;
    json_array_foreach(json_object_get(cluster, "partitions"), i, partition)
    {
        count += i > 0 && cluster_state_of(cluster, partition) == state;
    }
    return count;
}

size_t cluster_count_unfinished(const json_t *cluster)
{
    size_t i, count = 0;
    json_t *group;
    json_array_foreach(json_object_get(cluster, "partitions"), i, group)
    {
        count += !json_is_false(json_object_get(group, "moving"));
    }
    return count;
}

size_t cluster_count_moving(const json_t *cluster)
{
    size_t i, count = 0;
    json_t *partition;
    json_array_foreach(json_object_get(cluster, "partitions"), i, partition)
    {
        count += i > 0 && json_is_true(json_object_get(partition, "moving"));
    }
    return count;
}

bool cluster_is_settled(const json_t *cluster)
{
    size_t i;
    json_t *partition;
    json_array_foreach(json_object_get(cluster, "partitions"), i, partition)
    {
        bool has_primary = json_is_string(json_object_get(partition, "primary"));
        bool is_one_behind = json_array_size(json_object_get(partition, "behind")) > 0;
        if (has_primary != cluster_has_majority(cluster, partition) || is_one_behind) {
            return false;
        }
    }
    return true;
}

long long cluster_count_keys(const json_t *cluster)
{
    long long count = 0;
    size_t i, j;
    json_t *node, *group;
    json_array_foreach(json_object_get(cluster, "nodes"), i, node)
    {
        json_array_foreach(json_object_get(node, "groups"), j, group)
        {
            bool is_counted = strcmp(cluster_text(group, "role"), "leader") == 0 &&
                              cluster_number(group, "group") != 0;
            count += is_counted ? cluster_number(group, "keys") : 0;
        }
    }
    return count;
}

int cluster_count_primaries(const json_t *cluster, const char *name)
{
    int count = 0;
    size_t i;
    json_t *partition;
    json_array_foreach(json_object_get(cluster, "partitions"), i, partition)
    {
        count += i > 0 && strcmp(cluster_text(partition, "primary"), name) == 0;
    }
    return count;
}
