/* A key range as a client has read it (struct cairn_range in cairn.h): its bounds, and a summary of
 * its keys for each partition (base/batch_range.h).
 *
 *   range_new → range_add for each key → range_item for each partition → cairn_range_free
 *
 * client_range.c fills a range from a read snapshot, and txn.c turns it into a transaction's items.
 * A range refers to no handle, and nothing changes it after the last range_add. */
#ifndef CLIENT_RANGE_H
#define CLIENT_RANGE_H

#include "base/batch_range.h"
#include "base/mem.h"
#include "client/cairn.h"
#include "cluster/topology.h"

struct range_part {
    uint32_t group;
    struct range_summary summary;
};

struct cairn_range {
    struct span from, to; /* point into this allocation; empty: unbounded */
    size_t part_count;
    struct range_part parts[]; /* in the order of the topology, without the control group */
};

/* Returns a range without keys, or NULL if out of memory. Copies the bounds, each of which has at
 * most BATCH_RANGE_BOUND_BYTES. */
struct cairn_range *range_new(struct mem_gate *gate, const struct topology *topology,
                              struct span from, struct span to);
/* Adds an entry of a scan with `references`. Each key of the range must be added once. Returns 0,
 * or ERR_LIMIT if the range has become too large for a transaction. */
int range_add(struct cairn_range *range, const struct topology *topology,
              const struct cairn_entry *entry);
/* Returns the condition for parts[index]. The item points into `room`. */
struct batch_item range_item(const struct cairn_range *range, size_t index,
                             uint8_t room[BATCH_RANGE_ROOM]);

#endif
