/* The first user closes a cluster to all clients without credentials. These calls surround that
 * change in `cairn user add` and `cairn restore`, and report the connected clients that lose access.
 * They never fail the command. */
#ifndef TOOLS_USER_FIRST_H
#define TOOLS_USER_FIRST_H

#include "base/bytes.h"
#include "tools/cli/ctl.h"

/* If the cluster has no users, appends its clients to `clients`, and makes the command present the
 * new user's `token` (NULL: it has none), so that it can still see the result of the change. */
void user_first_prepare(struct ctl *ctl, const char *token, struct buf *clients);
/* Appends the clients of the nodes that answer and accept the command. */
void user_first_list_clients(struct ctl *ctl, struct buf *packed);
/* Call it when all nodes have the first user. `clients` is the list from before. */
void user_first_report(struct ctl *ctl, struct span clients);

#endif
