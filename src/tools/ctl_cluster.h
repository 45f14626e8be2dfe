/* The status of all nodes, for the commands about the cluster. */
#ifndef TOOLS_CTL_CLUSTER_H
#define TOOLS_CTL_CLUSTER_H

#include "health/cluster_view.h"
#include "tools/ctl.h"

/* See cairn_status_json; settled. 0 or an exit code; the error is told. */
int cluster_load(struct ctl *ctl, json_t **out);
/* Partitions that a node leads. */
int cluster_count_primaries(const json_t *cluster, const char *name);
/* Whether partitions have fewer copies than they are to have: says so in `text`, and returns what to do. NULL: none has. */
const char *cluster_tell_thin(const json_t *cluster, char *text, size_t size);
/* `topology pause` was said; and what that means. */
bool cluster_is_paused(const json_t *cluster);
extern const char cluster_paused_text[];

#endif
