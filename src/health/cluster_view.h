/* Combines the status reports of all nodes into one view of the cluster, for the command line and
 * the status page. `cluster` is always the object that cairn_status_json returns.
 *
 * The callers (tools/cli, door/page.c) fetch that object and own it. cluster_settle changes it in
 * place; the other functions only read it, and the strings and objects that they return are
 * borrowed from it. A node that did not answer is not an error: cluster_node returns NULL for it,
 * and missing fields read as "-" or 0. The first element of "partitions" is the control group,
 * which stores the cluster's own metadata; the counts leave it out. */
#ifndef HEALTH_CLUSTER_VIEW_H
#define HEALTH_CLUSTER_VIEW_H

#include <jansson.h>
#include <stdbool.h>

enum partition_state {
    PARTITION_SERVED,
    PARTITION_UNSEEN,      /* see cluster_count_unseen */
    PARTITION_ELECTING,    /* it has no primary, but only since a moment ago */
    PARTITION_NO_MAJORITY, /* too few of its nodes answered */
    PARTITION_NO_PRIMARY,  /* enough answered, but they cannot elect one */
    PARTITION_RUINED,      /* all replicas that answered are damaged */
    PARTITION_STALLED,     /* its majority needs a replica that is far behind */
};

/* Call this first. It sets each partition's "primary" from the nodes' reports, and adds what the
 * primary knows: "members" (the nodes whose replicas vote), "behind" (members that are far behind)
 * and "moving" (the members differ from "replicas", the target). It also replaces the ids in each
 * node's "cannot_reach" by names. */
void cluster_settle(json_t *cluster);
/* The status report of a node, or NULL if it did not answer. */
const json_t *cluster_node(const json_t *cluster, const char *name);
/* Whether the node reports that it has no room for further replicas. */
bool cluster_node_lacks_room(const json_t *cluster, const char *name);
/* Whether a majority of the partition's replicas answered. */
bool cluster_has_majority(const json_t *cluster, const json_t *partition);
/* Whether some node has working links to all others, and so to those that did not answer. */
bool cluster_are_all_reached(const json_t *cluster);
/* Counts partitions whose state is unknown: their nodes run, but none of them answered. A client
 * that reaches only one node, as through a forwarded port, has such partitions. */
size_t cluster_count_unseen(const json_t *cluster);
/* Counts the other partitions without a primary. *lost is how many of them also have no
 * majority. */
size_t cluster_count_orphans(const json_t *cluster, size_t *lost);
/* Whether this partition, or the control group, is lost in that sense. */
bool cluster_is_lost(const json_t *cluster, const json_t *partition);
enum partition_state cluster_state_of(const json_t *cluster, const json_t *partition);
size_t cluster_count_state(const json_t *cluster, enum partition_state state);
size_t cluster_count_moving(const json_t *cluster);
/* Counts the groups, including the control group, that are not known to have exactly their planned
 * members. Only a primary that has answered reports the members. */
size_t cluster_count_unfinished(const json_t *cluster);
/* Counts the keys of the partitions whose primaries have answered. */
long long cluster_count_keys(const json_t *cluster);
int cluster_count_primaries(const json_t *cluster, const char *name);
/* Whether the array object[list] contains the name. */
bool cluster_names(const json_t *object, const char *list, const char *name);
/* Whether the partition's "replicas" include the node. */
bool cluster_is_wanted_on(const json_t *partition, const char *name);

/* False while the view is likely to change within seconds: a replica is far behind, a group
 * with a majority has no primary yet, or one without a majority still has a primary. */
bool cluster_is_settled(const json_t *cluster);

/* Return a member of a JSON object, or "-" and 0 if the member or the object is missing. */
const char *cluster_text(const json_t *object, const char *name);
long long cluster_number(const json_t *object, const char *name);
/* Bytes that count against the size of a node's store, including those not yet flushed. */
long long cluster_store_used(const json_t *counters);
/* The room on its disk, which includes the store's free pages; 0 if unknown. */
long long cluster_disk_room(const json_t *counters);

#endif
