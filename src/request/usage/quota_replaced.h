/* Bounds the replaced large values under a quota's prefix, which the meter does not count.
 *
 * Each node sums the notes (store/large/store_large.c) of all its replicas, whether or not it is
 * their primary. So it needs no messages, and a fast writer cannot outrun it. */
#ifndef REQUEST_QUOTA_REPLACED_H
#define REQUEST_QUOTA_REPLACED_H

#include "request/request_private.h"
#include "request/usage/quota_list.h"

/* Returns a quota of the key whose replaced values take more than twice its limit on bytes, or
 * NULL. Twice, so that a prefix that has overshot can delete everything and start again. Call it
 * only if the node has quotas. */
const struct quota_item *quota_replaced_find_excess(struct requests *requests, struct span key);

#endif
