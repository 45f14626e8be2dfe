/* Loads the status of all nodes, for the commands that show or change the cluster.
 *
 * ctl_admin.c, ctl_health.c and ctl_node.c call cluster_load, and release the result with
 * json_decref. A node that does not answer is recorded in the status and is not an error. If some
 * node reports a newer topology (the list of nodes and their replicas), the status is loaded again,
 * up to ten times in all. */
#ifndef TOOLS_CTL_CLUSTER_H
#define TOOLS_CTL_CLUSTER_H

#include "base/bytes.h"
#include "health/cluster_view.h"
#include "health/troubles.h"
#include "tools/cli/ctl.h"

/* Sets *out to the result of cairn_status_json, completed by cluster_settle
 * (health/cluster_view.h). The caller owns it. Returns 0, or prints an error and returns an exit
 * code. */
int cluster_load(struct ctl *ctl, json_t **out);
/* The same for a command that waits for moves. It also fails if the nodes refuse the client. */
int cluster_poll(struct ctl *ctl, json_t **out);
/* Adds "broken_names" (health/recovery.h) to the status, if the user may read them. */
void cluster_name_broken(struct ctl *ctl, json_t *cluster);
/* Whether `cairn topology gather` is in effect. */
bool cluster_is_gathered(const json_t *cluster);
/* Whether `cairn topology pause` is in effect. */
bool cluster_is_paused(const json_t *cluster);
/* Appends the line that tells the user so. */
void cluster_describe_pause(const json_t *status, struct buf *text);
/* Prints what may be delaying the moves: paused rebalancing, or an unreachable or full node other
 * than `except`. *printed holds the previous text, so that the same text is not printed twice in a
 * row. The caller releases it. */
void cluster_report_blockers(const json_t *status, const char *except, struct buf *printed);
/* Returns 0 if each node has room for its new replicas in the plan, which is JSON. Otherwise prints
 * an error and returns an exit code. If the plan drains a node, `drained` names it; a node that does
 * not answer is then no obstacle, and may itself always be drained. */
int cluster_check_room(struct ctl *ctl, const char *plan_text, const char *drained);

#endif
