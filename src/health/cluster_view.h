/* What all nodes say of the cluster, put together, and what is wrong with it: for the command line and the status page. The cluster is
 * cairn_status_json's object. */
#ifndef HEALTH_CLUSTER_VIEW_H
#define HEALTH_CLUSTER_VIEW_H

#include <jansson.h>
#include <stdbool.h>

enum { CLUSTER_TROUBLES_MAX = 16 };

struct cluster_trouble {
    char text[48];      /* "store full", "store 93% full" */
    const char *advice; /* what to do */
    bool is_down;       /* some keys can't be written for that */
};

/* Makes each partition's primary who leads it by the nodes' own words, and adds what that one knows: "members", the names of the nodes whose copies
 * count, and "behind", those of them that are far behind. "replicas" is where it is to be; "moving" says that the two differ. To be called first. */
void cluster_settle(json_t *cluster);
/* A node's status by its name; NULL: it did not answer. */
const json_t *cluster_node(const json_t *cluster, const char *name);
/* What is wrong with a member, at most CLUSTER_TROUBLES_MAX. Returns how many. */
size_t cluster_troubles(const json_t *cluster, const char *name, struct cluster_trouble *out);
/* Partitions without a primary; *lost: of them, those without a majority of nodes. */
size_t cluster_count_orphans(const json_t *cluster, size_t *lost);
/* Partitions with a primary that take no writes, because a copy that their majority needs is far behind. */
size_t cluster_count_stalled(const json_t *cluster);
size_t cluster_count_moving(const json_t *cluster);
/* Whether a partition's list, "members" or "behind", names the node; whether its "replicas" do. */
bool cluster_names(const json_t *partition, const char *list, const char *name);
bool cluster_is_wanted_on(const json_t *partition, const char *name);

/* False: a copy is far behind, a partition with a majority has no primary yet, or one without has it still. A moment may change that. */
bool cluster_is_settled(const json_t *cluster);

/* Members of objects; "-" and 0 where they are missing. */
const char *cluster_text(const json_t *object, const char *name);
long long cluster_number(const json_t *object, const char *name);
/* Bytes that a node's store holds against its size: what was not flushed yet counts, too. */
long long cluster_store_used(const json_t *counters);

#endif
