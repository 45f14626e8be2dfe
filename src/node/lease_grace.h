/* The lease grace period: a pause after a start, until the cache leases that the node's previous
 * process granted have expired (replica/cache_leases.h).
 *
 * A cache lease lets a client answer reads from its cache until the node recalls the lease. A
 * restarted node no longer knows which clients hold leases, so it cannot recall them. It therefore
 * takes no part in Raft and answers no requests for the duration of one lease.
 *
 * The file `vows` in the data directory records that leases may exist. It is written before the
 * first lease is granted. It is removed when no client has held one for 30 s, and by a planned stop
 * once all leases are handed back. A node that has just joined also waits, so that lease holders
 * that cannot reach it learn of it first. A new standalone node uses the same pause to wait for a
 * call from another cluster (membership/displaced.h).
 *
 * The state is embedded in struct node. node_open.c calls lease_grace_begin and gives
 * lease_grace_write to the request layer; the node's timer calls lease_grace_tick. File errors
 * never shorten the pause: an unreadable file counts as present, and a failed removal is
 * retried. */
#ifndef NODE_LEASE_GRACE_H
#define NODE_LEASE_GRACE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

struct node;

struct lease_grace {
    bool is_written;
    uint64_t ends_us; /* end of the grace period; 0: not in one */
    uint64_t held_us;        /* when a lease holder was last seen */
};

/* Starts the grace period if one is needed. Call it once the log and the store are open. */
void lease_grace_begin(struct node *node, bool has_joined);
/* Refuses requests with this text, which must be static, for at least so long from now. */
void lease_grace_extend(struct node *node, uint64_t pause_us, const char *text);
static inline bool lease_grace_is_active(const struct lease_grace *lease_grace)
{
    return lease_grace->ends_us != 0;
}
/* Writes the file, unless it exists. Call it before granting a lease; `ctx` is the node. Returns 0,
 * or an error, in which case no lease may be granted. */
int lease_grace_write(void *ctx);
void lease_grace_tick(struct node *node);
/* Ends a planned stop. If all leases were handed back, the next start needs no grace period. */
void lease_grace_stop(struct node *node);

#endif
