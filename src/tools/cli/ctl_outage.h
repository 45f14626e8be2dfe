/* Why the cluster doesn't serve, for commands that need all of it. What a request says then ("overloaded", "no answer") is seldom the cause: that most
 * nodes of a partition are away. */
#ifndef TOOLS_CTL_OUTAGE_H
#define TOOLS_CTL_OUTAGE_H

#include "tools/cli/ctl.h"

enum { OUTAGE_TEXT_BYTES = 256 };

/* After a request has failed with this status: whether partitions are without a majority. Then `text` says so, and names the nodes. Asks all nodes,
 * for a second at most, unless the status has another cause. False also if nobody tells. */
bool outage_find(struct ctl *ctl, int status, char text[OUTAGE_TEXT_BYTES]);
/* As ctl_fail_last, but it names such an outage if there is one. */
int outage_fail(struct ctl *ctl, int status);

#endif
