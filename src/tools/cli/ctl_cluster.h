/* The status of all nodes, for the commands about the cluster. */
#ifndef TOOLS_CTL_CLUSTER_H
#define TOOLS_CTL_CLUSTER_H

#include "health/cluster_view.h"
#include "health/troubles.h"
#include "tools/cli/ctl.h"

/* See cairn_status_json; settled. 0 or an exit code; the error is told. */
int cluster_load(struct ctl *ctl, json_t **out);
/* `topology pause` was said; and what that means. */
bool cluster_is_paused(const json_t *cluster);
extern const char cluster_paused_text[];

#endif
