/* Decides whether a caller's write has a fence. In struct cairn_request, `fence` shares a union with
 * max_staleness_ms, `snapshot` and `replaced`, and a program may reuse a read's request for a
 * write. So the other fields say which member is meant. */
#ifndef CLIENT_WRITE_FENCE_H
#define CLIENT_WRITE_FENCE_H

#include "client/cairn.h"

/* Returns the fence of a PUT, DELETE or SETATTR, or 0 if it has none. */
static inline uint64_t write_fence_of(const struct cairn_request *write)
{
    bool is_other_member = write->consistency == CAIRN_STALE ||
                           write->consistency == CAIRN_SNAPSHOT ||
                           write->condition == CAIRN_IF_VALUE;
    return is_other_member ? 0 : write->fence;
}

#endif
