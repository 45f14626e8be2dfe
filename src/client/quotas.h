/* Lists, sets and removes quotas (base/quota.h). Not part of the public interface. The calls block,
 * except quotas_ask. */
#ifndef CLIENT_QUOTAS_H
#define CLIENT_QUOTAS_H

#include "base/quota.h"
#include "client/core.h"

/* Appends the packed list of the quotas that the user may see, with their usage. */
int quotas_read(struct cairn *cairn, struct buf *list);
/* The same, event-driven. The list is the frame's payload. `done` gets a copy of `state`. */
int quotas_ask(struct core *core, uint32_t timeout_ms, core_asked done, struct span state);

/* For administrators. A NULL limit stays as it is, and QUOTA_NONE lifts it. */
int quotas_set(struct cairn *cairn, struct span prefix, const uint64_t *max_bytes,
               const uint64_t *max_keys);
/* For administrators. Also returns 0 if there is no such quota. */
int quotas_remove(struct cairn *cairn, struct span prefix);

#endif
