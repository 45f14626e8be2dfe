/* Bounds the *replaced values* under the quotas: all chunks that no present value of a key holds.
 *
 *   a note of chunks to free     its bytes (store/large/store_large.c)
 *   an unfinished upload         half of its reservation, which doubles when it is used up; only
 *                                if that reservation is 5 seconds old
 *   a temporary key              its value, which waits for a transaction (client/large/upload.h)
 *
 * What exceeds a quota's *allowance* is freed early, oldest note first. A node only marks such
 * notes in its memory. Its primaries then free them like any old note (request/large/verb_large.c),
 * so history still keeps what it needs, and replicas apply nothing new. That needs no feature
 * level. Marked notes count no longer. Notes that clients hold are marked last.
 *
 * There are two sums. Each node sums the values in all its replicas, so a fast writer cannot outrun
 * it. The meter sums those of the whole cluster from the primaries' reports. While that sum has an
 * excess, each node counts only its primaries, against their share of it. Only the meter
 * knows the names of linked inodes, and only its figures are shown.
 *
 * The allowance is twice the limit on bytes, and the meter's sum has an excess at a quarter over
 * it. A node sums at each sweep and before each new upload. With more than 256 items, it reuses the
 * sums for 20 µs per item, and for at most 10 s. A marked note waits while a read snapshot on that
 * node has saved a reference to one of its chunks. A new upload waits while the marked notes alone
 * exceed the allowance.
 *
 * What cannot be freed leads to refusals at three times the limit. The meter's sum then refuses
 * large values that add size. A node's sum of uploads and temporary keys refuses every new upload.
 *
 * Two kinds of chunks are not stored under a key with the prefix:
 *
 *   - A temporary key ends with the first 457 bytes of the key for which its value is meant. Its
 *     chunks are charged to that name, on which the user needs the right to write.
 *   - The meter charges the chunks of a linked inode through its links. For a deleted inode, it
 *     remembers the last links until the chunks are freed. Primaries also report the links in their
 *     ring of recent changes, so a link that exists only between two rounds counts too. A new meter
 *     knows only the deleted links that are still in the rings.
 *
 * A node knows the quotas of a linked inode only from their lists of 16 inodes. The meter fills
 * that list as soon as the replaced values exceed the limit on bytes, which is half of the
 * allowance. */
#ifndef REQUEST_QUOTA_REPLACED_H
#define REQUEST_QUOTA_REPLACED_H

#include "request/request_private.h"
#include "request/usage/quota_list.h"

/* Whether the meter's sum is a quarter over the allowance. It can be slightly over without cause,
 * because a round reads the partitions at different times. */
static inline bool quota_replaced_has_excess(const struct quota *quota)
{
    return quota->replaced_bytes / 5 * 4 > quota_replaced_allowance(quota->max_bytes);
}

/* Updates the sums in the node's list, unless they may still be used, and marks the notes that are
 * to be freed early. Returns whether any wait for that. Call it only if the node has quotas. */
bool quota_replaced_update(struct requests *requests);

/* A report is the number of items that were read (8 bytes), and then charges: quota 4, inode 8,
 * bytes 8. A charge means one of three things:
 *
 *   quota               inode     bytes
 *   an index            0         those replaced under this quota, without linked inodes
 *   QUOTA_CHARGE_INODE  a number  those replaced of this inode, which may be deleted
 *   an index            a number  0: the inode has got a name under this quota */
#define QUOTA_CHARGE_INODE UINT32_MAX
enum { QUOTA_CHARGE_BYTES = 20 };

struct quota_charge {
    uint32_t quota;
    uint64_t inode, bytes;
};

/* Appends the report for one partition, with the names that were created after the log index
 * `since`. Appends nothing if the report of that index still holds. Returns 0 or ERR_NO_MEMORY. */
int quota_replaced_report(const struct request *request, struct store_replica *store,
                          uint32_t group, uint64_t since, struct buf *out);

/* Appends a charge. Returns false if out of memory. */
bool quota_charge_pack(struct quota_charge charge, struct mem_gate *gate, struct buf *out);
/* Unpacks the next charge. Returns false at the end. */
bool quota_charge_next(struct span *charges, struct quota_charge *out);

#endif
