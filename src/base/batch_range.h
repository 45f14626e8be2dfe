/* Range conditions: the items of kind BATCH_RANGE in a batch (batch.h).
 *
 * A range condition requires that the keys in [from, to) and their versions are those that the
 * client has read. Keys are spread by hash, so the condition has one item for every partition. The
 * item summarizes the keys that the client saw there, and the partition computes the same summary
 * when it checks the item (store/txn/store_range.c).
 *
 * The summary has a digest of all keys and versions. The highest version would not be enough: a
 * transaction that belongs to a read snapshot can be written after the snapshot was taken, so the
 * snapshot can contain a higher version than that of a change that it does not contain.
 *
 * The item's key is the partition's group number, in 4 bytes. Its value is:
 *   offset size field
 *        0    4 number of keys
 *        4    4 total size of their values, without large values; it only bounds the check's cost
 *        8    8 digest: the sum of a hash of each key and its version
 *       16    2 size of `from`
 *       18    … from, to; an empty bound means unbounded
 *
 * Nothing here allocates. Unpacked bounds point into the item.
 *
 * One transaction may announce 16,384 keys and 64 MiB per partition. The user must be allowed to
 * list the whole range. Otherwise the result would reveal changes of hidden keys.
 *
 * The client starts no new attempt of such a transaction in the last 200 ms (at most a fifth of the
 * timeout). Its answer might come too late, which would turn a conflict into an unknown outcome. */
#ifndef BASE_BATCH_RANGE_H
#define BASE_BATCH_RANGE_H

#include "base/batch.h"
#include "base/limits.h"

/* Limits on the range conditions of one transaction. Every replica reads the keys of its partition
 * within one log entry, which is why they are needed. More: ERR_LIMIT. */
enum {
    BATCH_RANGES_MAX = 256,
    BATCH_RANGE_KEYS_MAX = 16384,     /* per partition (limit_scaled) */
    BATCH_RANGE_BYTES_MAX = 64 << 20, /* the same; a directory that the mount renames */
};
/* What the user is told about these limits. */
extern const char batch_range_limit_text[];

enum {
    BATCH_RANGE_BOUND_BYTES = LIMIT_KEY_BYTES + 1, /* as in a scan */
    BATCH_RANGE_GROUP_BYTES = BATCH_GROUP_BYTES,
    BATCH_RANGE_HEAD_BYTES = 18,
    BATCH_RANGE_ROOM =
        BATCH_RANGE_GROUP_BYTES + BATCH_RANGE_HEAD_BYTES + 2 * BATCH_RANGE_BOUND_BYTES,
};

/* Summarizes a set of keys, in any order. A zeroed struct is the empty set. */
struct range_summary {
    uint64_t keys, bytes, digest;
};

struct batch_range {
    uint32_t group;
    struct span from, to;
    struct range_summary summary;
};

/* The total cost of the range conditions in one partition. */
struct range_cost {
    uint64_t ranges, keys, bytes;
};

/* Adds a key. `bytes` is the size of its value, or 0 for a large value. */
void range_summary_add(struct range_summary *summary, struct span key, uint64_t version,
                       uint64_t bytes);
/* Adds a range. Returns false if the total exceeds one of the limits above, in a cluster of so many
 * `partitions`. */
bool range_cost_add(struct range_cost *cost, const struct range_summary *summary,
                    uint64_t partitions);

/* Returns the item for a range that is within the limits. The item points into `room`. */
struct batch_item batch_range_pack(const struct batch_range *range, uint8_t room[BATCH_RANGE_ROOM]);
/* Whether the key and value of a BATCH_RANGE item are well formed. */
bool batch_range_is_sound(const struct batch_item *item);
/* Unpacks a BATCH_RANGE item that batch_next has returned. */
struct batch_range batch_range_unpack(const struct batch_item *item);

/* Whether `key` is in [from, to). */
static inline bool range_contains(struct span from, struct span to, struct span key)
{
    return span_compare(key, from) >= 0 && (to.size == 0 || span_compare(key, to) < 0);
}

#endif
