/* Keeps the payload of a guarded write that took too long to arrive
 * (docs/internals/safety.md#write-guards).
 *
 * A write's deadline is fixed when it leaves, so on a slow link a large one would always be late.
 * For example, 7 MiB need 12 seconds at 5 Mbit/s. If the client allows it, the node that receives
 * such a write keeps its payload and answers ERR_OVERDUE. The client asks its guard again, and
 * repeats the write without the payload.
 *
 * A payload is kept for a limited time, and the oldest makes room for a new one. The repetition of
 * a write whose payload is gone gets ERR_OVERDUE too, and the client then sends it whole.
 *
 * The client allows this for a write of more than 64 KiB (Session.payload), and a write is late if
 * it arrives with less than a second left. The repetition uses the connection for small requests. A
 * node keeps at most 64 MiB of such payloads, each for 30 seconds. Chunks and staged pieces need
 * none of this, because only the request that publishes them is guarded. */
#ifndef REQUEST_HELD_PAYLOADS_H
#define REQUEST_HELD_PAYLOADS_H

#include "request/request_private.h"

/* Call it first for a put or a transaction. `session` may be NULL. Returns ERR_OVERDUE, or 0 with
 * the write's payload in *payload, which is valid as long as the frame's. */
int held_payloads_exchange(struct request *request, const Cairn__V1__Session *session,
                           struct span *payload);
/* Frees those that were not asked for in time; all, if now_us is UINT64_MAX. */
void held_payloads_expire(struct requests *requests, uint64_t now_us);

#endif
