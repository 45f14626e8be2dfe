/* See cluster_view.h. Who leads a partition is asked of the nodes, not of the library, which only knows who did when it last
 * heard: first who says that it leads, then who follows whom (a node may be out of this client's reach and in the others'). */
#include "health/cluster_view.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/units.h"

enum {                    /* worth a word before it is too late */
       FULL_PERCENT = 90, /* of a store or the descriptors */
       DISK_FREE_BYTES_MIN = 256 << 20,
       CLOCK_OFF_MS_MAX = 2000
};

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

/* The partition of a group: as a rule it stands at that place. */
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

static void note_names(const json_t *cluster, json_t *partition, const json_t *group,
                       const char *list)
{
    size_t i;
    json_t *id, *names = json_array();
    json_array_foreach(json_object_get(group, list), i, id)
    {
        const char *name = json_is_string(id) ? name_of(cluster, json_string_value(id)) : NULL;
        if (name) {
            json_array_append_new(names, json_string(name));
        }
    }
    json_object_set_new(partition, list, names);
}

bool cluster_names(const json_t *partition, const char *list, const char *name)
{
    size_t i;
    json_t *item;
    json_array_foreach(json_object_get(partition, list), i, item)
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

/* From its primary's word, unless that is of a version which doesn't tell. */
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

/* Of two that say they lead, the one with the later term does. */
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
    json_t *partition, *partitions = json_object_get(cluster, "partitions");
    json_array_foreach(partitions, i, partition)
    {
        json_object_set_new(partition, "primary", json_null());
    }
    note_leaders(cluster, partitions, false);
    note_leaders(cluster, partitions, true);
}

static bool has_majority(const json_t *cluster, const json_t *partition)
{
    size_t i, up = 0;
    json_t *replica;
    const json_t *replicas = json_object_get(partition, "replicas");
    json_array_foreach(replicas, i, replica)
    {
        up += cluster_node(cluster, cluster_text(replica, "node")) != NULL;
    }
    return up * 2 > json_array_size(replicas);
}

size_t cluster_count_orphans(const json_t *cluster, size_t *lost)
{
    size_t i, count = 0;
    json_t *partition;
    *lost = 0;
    json_array_foreach(json_object_get(cluster, "partitions"), i, partition)
    {
        if (i > 0 && !json_is_string(json_object_get(partition, "primary"))) {
            count++;
            *lost += !has_majority(cluster, partition);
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

size_t cluster_count_stalled(const json_t *cluster)
{
    size_t i, count = 0;
    json_t *partition;
    json_array_foreach(json_object_get(cluster, "partitions"), i, partition)
    {
        count += i > 0 && is_stalled(cluster, partition);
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
        if (i > 0 && (has_primary != has_majority(cluster, partition) || is_one_behind)) {
            return false;
        }
    }
    return true;
}

/* --- Troubles */

/* Whether a partition with a replica on this node has neither a primary nor a majority. */
static bool lacks_majority(const json_t *cluster, const char *name)
{
    size_t i, j;
    json_t *partition, *replica;
    json_array_foreach(json_object_get(cluster, "partitions"), i, partition)
    {
        if (json_is_string(json_object_get(partition, "primary")) ||
            has_majority(cluster, partition)) {
            continue;
        }
        json_array_foreach(json_object_get(partition, "replicas"), j, replica)
        {
            if (strcmp(cluster_text(replica, "node"), name) == 0) {
                return true;
            }
        }
    }
    return false;
}

/* It was away for so long that others hold its share. */
static bool is_replaced(const json_t *cluster, const char *name)
{
    size_t i;
    json_t *member;
    json_array_foreach(json_object_get(cluster, "members"), i, member)
    {
        if (strcmp(cluster_text(member, "name"), name) == 0) {
            return json_is_true(json_object_get(member, "replaced"));
        }
    }
    return false;
}

static size_t add(struct cluster_trouble *out, size_t count, const char *text, bool is_down,
                  const char *advice)
{
    snprintf(out[count].text, sizeof out[count].text, "%s", text);
    out[count].advice = advice;
    out[count].is_down = is_down;
    return count + 1;
}

static size_t add_behind(struct cluster_trouble *out, size_t count, const json_t *cluster,
                         const char *name)
{
    size_t i, behind = 0;
    json_t *partition;
    json_array_foreach(json_object_get(cluster, "partitions"), i, partition)
    {
        behind += i > 0 && cluster_names(partition, "behind", name);
    }
    char text[48];
    snprintf(text, sizeof text, "behind in %zu partitions", behind);
    return behind == 0
               ? count
               : add(out, count, text, false, "wait until it has caught up; stop no other node");
}

/* "store 93% full" when `used` of `size` is that much. Older nodes tell no size. */
static size_t add_fill(struct cluster_trouble *out, size_t count, const char *what, long long used,
                       long long size, const char *advice)
{
    double percent = size > 0 ? (double)used / (double)size * 100 : 0;
    if (percent < FULL_PERCENT) {
        return count;
    }
    char text[48];
    snprintf(text, sizeof text, "%s %d%% full", what, (int)percent);
    return add(out, count, text, false, advice);
}

size_t cluster_troubles(const json_t *cluster, const char *name, struct cluster_trouble *out)
{
    static const struct {
        const char *counter, *text;
        bool refuses_writes;
        const char *advice;
    } troubles[] = {
        { "replicas_suspect", "suspect", false,
          "wait until the other nodes have made its replicas whole; stop none of them" },
        { "replicas_in_repair", "in repair", false,
          "wait until the other nodes have sent images; stop none of them" },
        { "disk_full", "disk full", true,
          "make room on its disk or delete keys; reads and deletes go on" },
        { "store_full", "store full", true,
          "delete keys, or restart it with a larger --map-bytes; reads and deletes go on" },
        { "flush_awaited", "waits for a flush", false, "if it stays, look at its disk" },
        { "disk_slow", "slow log", false, "look at its disk; others lead its partitions" },
        { "flush_slow", "slow flushes", false, "look at its disk; others lead its partitions" },
    };
    const json_t *node = cluster_node(cluster, name);
    if (!node && is_replaced(cluster, name)) {
        return add(out, 0, "replaced", false,
                   "others have its copies; start it, or take it out by cairn node remove");
    }
    if (!node) {
        return add(out, 0, "unreachable", false,
                   "start it, or look at its machine and the network between");
    }
    const json_t *counters = json_object_get(node, "counters");
    size_t count = 0;
    if (lacks_majority(cluster, name) || cluster_number(counters, "groups_without_majority") > 0) {
        count = add(out, count, "no majority", true, "bring back the nodes that are unreachable");
    }
    for (size_t i = 0; i < sizeof troubles / sizeof *troubles; i++) {
        if (cluster_number(counters, troubles[i].counter) > 0) {
            count =
                add(out, count, troubles[i].text, troubles[i].refuses_writes, troubles[i].advice);
        }
    }
    count = add_behind(out, count, cluster, name);
    if (!cluster_number(counters, "store_full")) {
        count = add_fill(out, count, "store", cluster_store_used(counters),
                         cluster_number(counters, "store_size_bytes"),
                         "delete keys, or restart it with a larger --map-bytes");
    }
    long long free_bytes = cluster_number(counters, "disk_free_bytes"); /* 0: not known */
    if (free_bytes > 0 && free_bytes < DISK_FREE_BYTES_MIN &&
        !cluster_number(counters, "disk_full")) {
        char text[48], size[UNITS_TEXT_BYTES];
        snprintf(text, sizeof text, "disk: %s left",
                 units_format_bytes((uint64_t)free_bytes, size));
        count = add(out, count, text, false, "make room on its disk");
    }
    count = add_fill(out, count, "descriptors", cluster_number(counters, "descriptors_used"),
                     cluster_number(counters, "descriptors_max"),
                     "restart it with a larger limit (ulimit -n, LimitNOFILE=)");
    long long off_ms = cluster_number(counters, "clock_offset_ms");
    if (off_ms >= CLOCK_OFF_MS_MAX) {
        char text[48];
        snprintf(text, sizeof text, "clock off by %lld s", off_ms / 1000);
        count = add(out, count, text, false, "set its clock, and let NTP keep it");
    }
    return count;
}
