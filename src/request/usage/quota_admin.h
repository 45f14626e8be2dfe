/* Lists, sets and removes quotas, for verb_usage.c. Only an administrator may change them. Other
 * users see the quotas that apply to a key which they may read or write. */
#ifndef REQUEST_QUOTA_ADMIN_H
#define REQUEST_QUOTA_ADMIN_H

#include "proto/usage.pb-c.h"
#include "request/request_private.h"

/* On the node that has the client's connection: checks the request, and notes its audit event. */
int quota_admin_admit(struct request *request, const Cairn__V1__UsageRequest *asked,
                      struct err *err);
/* On the primary of the control group, after a linearizable read: answers the request. `user` is
 * NULL for an administrator. */
void quota_admin_serve(struct request *request, const Cairn__V1__UsageRequest *asked,
                       const struct rights_user *user, struct store_replica *control);

#endif
