/* What the nodes of a standby cluster share with `cairn restore --follow`, the *restorer*. A
 * standby is an ordinary cluster, and the restorer turns the layers of a backup into its
 * transactions.
 *
 * The cluster's *role* is part of its topology, and decides which requests the nodes refuse. The
 * *mark* is a key that says which backup layer the data equals. Every transaction of the restorer
 * replaces it, on the condition that it is unchanged. Its value, with little-endian integers:
 *
 *   offset size field
 *        0    4 "CSB1"
 *        4    4 flags: 1 while loading, 2 once promotion has begun
 *        8   16 id of the source cluster; 0 if a recovery has lost it
 *       24    8 turn
 *       32    8 id of the last whole layer; 0 if there is none yet
 *       40    8 the last time at which the source is known to have had that data, in µs since 1970
 *       48    8 id of the layer that is being loaded; all ones if several were begun
 *       56    8 the versions of all later writes are greater than this
 *       64    4 number of the last whole layer
 *       68    4 seconds of lag from which the standby counts as late
 *       72    8 a number by which a restorer recognizes its own write
 *       80    8 the last recovery of the standby that the mark accounts for, as in the topology's
 *               versions_above. A mark that 0.3.0 wrote lacks this field
 *
 * A layer is one transaction. So the data always equals the mark's layer, a crash needs no
 * recovery, and of two restorers only one applies a layer. The alternative is to write a layer
 * piecemeal, and to serve all reads from a named snapshot of the last whole one. But watches, cache
 * leases, lookups and queries would each need a second path that follows the snapshot. With a
 * transaction they work unchanged.
 *
 * The role *loading* is for a layer that does not fit in one transaction:
 *
 *   1. The restorer sets a flag in the mark, and asks for the role.
 *   2. It waits until every node that answers has that topology. These nodes also end their open
 *      reads.
 *   3. It commits the layer in parts. The last part clears the flag.
 *   4. It asks for the role *readable*.
 *
 * Each change of role has a higher *turn*, so a delayed request cannot undo a later one. A node
 * that missed step 2 sees a newer epoch on the frames that replicate the parts, and refuses readers
 * until it has that topology. The coordinator of a read snapshot checks this again when all
 * primaries have answered, so no snapshot has part of a layer, whichever node its client has asked.
 * The coordinator of history refuses forwarded requests too, which removes a named snapshot that is
 * still pending. */
#ifndef BASE_STANDBY_H
#define BASE_STANDBY_H

#include "base/internal_key.h"

/* Like a lock table, it is a directory marker that mounts, SQL and history leave out. */
#define STANDBY_MARK_KEY INTERNAL_LOCKS "standby/"

/* These numbers are stored in the topology. */
enum standby_role {
    STANDBY_NONE,     /* an ordinary cluster */
    STANDBY_LOADING,  /* it may hold part of a layer, so only the restorer reads and writes */
    STANDBY_READABLE, /* it holds a whole layer, and only the restorer writes */
    STANDBY_PROMOTED, /* an ordinary cluster that can never be a standby again */
};

static inline bool standby_is_active(enum standby_role role)
{
    return role == STANDBY_LOADING || role == STANDBY_READABLE;
}

/* The turn of a new standby. */
enum { STANDBY_FIRST_TURN = 1 };

/* Returns whether a cluster in the role `from` may take the role `to`. A *turn* counts the changes
 * between loading and readable, so that a request that was delayed cannot undo a later one. */
bool standby_may_change(enum standby_role from, uint64_t from_turn, enum standby_role to,
                        uint64_t to_turn);

enum { STANDBY_MARK_BYTES_MIN = 80, STANDBY_MARK_BYTES = 88 };
#define STANDBY_ANY_TARGET UINT64_MAX

struct standby_mark {
    bool is_loading, is_promoting;
    uint8_t source_id[16];
    uint64_t turn, layer_id, data_us, target_id, versions_above, change, recovery;
    uint32_t layer_number, lag_limit_s;
};

void standby_mark_pack(const struct standby_mark *mark, uint8_t out[STANDBY_MARK_BYTES]);
/* Returns false if the bytes are not a mark. */
bool standby_mark_unpack(struct span packed, struct standby_mark *out);

#endif
