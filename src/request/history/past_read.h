/* When a replica may answer a read at a commit time T. docs/internals/safety.md#reads-of-the-past
 * explains why the answer then never changes.
 *
 * Gets, scans and logs of the past are first confirmed like linearizable reads, so that they see
 * every acknowledged purge and change of the rules. Then they wait until past_is_final. A follower
 * does not wait, but passes the read to the primary, which calls past_advance and parks it.
 *
 * A key with a TTL exists until the commit time of the entry that removes it. That is also when
 * readers of the present first saw it absent.
 *
 * A scan passes over the keys that were created after T. They count toward the end of a page, so a
 * page can be empty and only say where to resume. Nodes do not count keys of the past for a scan
 * with a `shape`; they return them.
 *
 * Hard links, extended attributes and large values need nothing more: the client reads the further
 * records at the same T. Grants are those of the present. */
#ifndef REQUEST_PAST_READ_H
#define REQUEST_PAST_READ_H

#include "request/request_private.h"

extern const char past_future_text[], past_waiting_text[];

/* Whether no change of the key, or of a key in [from, to), can still get a commit time at or before
 * `time`. An empty bound is open. */
bool past_is_key_final(struct replica *replica, uint64_t time, struct span key);
bool past_is_final(struct replica *replica, uint64_t time, struct span from, struct span to);

/* For a read that waits at the primary: proposes a fence if the log lacks an entry that is late
 * enough. Returns 0, or ERR_USAGE if the time is too far in the future to wait for. */
int past_advance(const struct request *request, struct replica *replica, uint64_t time);

/* Whether the error is a normal answer to a read of the past, and no fault of the node. */
static inline bool past_is_refusal(int status)
{
    return status == ERR_NO_HISTORY || status == ERR_PURGED;
}

#endif
