/* Which users could gain something from a ticket that has outlived its file (T3 in
 * request/files/tickets.c). Nodes and the sweep must agree on that. */
#ifndef CLUSTER_RESTRICTED_USERS_H
#define CLUSTER_RESTRICTED_USERS_H

#include "cluster/rights.h"

/* A user is *restricted* unless it may read all keys, and may write either all or none. `rights`
 * may be NULL. */
bool restricted_users_exist(const struct rights *rights);

#endif
