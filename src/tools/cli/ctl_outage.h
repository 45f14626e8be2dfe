/* Finds out why the cluster is unavailable, for commands that need every partition. The error of
 * the failed request ("overloaded", "no answer") rarely names the usual cause, which is that a
 * partition has lost its majority.
 *
 * Backup calls outage_find to decide whether a retry can help. Export and the commands that change
 * the cluster call outage_fail to print their final error. The diagnosis only reads the nodes'
 * status. If it finds nothing or fails itself, the caller reports the original error. */
#ifndef TOOLS_CTL_OUTAGE_H
#define TOOLS_CTL_OUTAGE_H

#include "tools/cli/ctl.h"

enum { OUTAGE_TEXT_BYTES = 256 };

/* Call this after a request has failed with `status`. If the error is retryable, it asks all nodes
 * for their status and waits up to one second. Returns true if some Raft group has no majority that
 * answers this client. `text` then names the missing nodes, or says that the nodes are all
 * unreachable or refuse the client. Returns false otherwise, or if the topology is unknown. */
bool outage_find(struct ctl *ctl, int status, char text[OUTAGE_TEXT_BYTES]);
/* Whether no node has answered in this status, and some refuse the client's token or certificate.
 * Unlike an outage, that does not end by itself. */
bool outage_is_refusal(struct ctl *ctl, const json_t *cluster);
/* Like ctl_fail_last, but reports the outage if outage_find finds one. */
int outage_fail(struct ctl *ctl, int status);

#endif
