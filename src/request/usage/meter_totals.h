/* What the meter knows of each partition, and the sums of that for each quota. */
#ifndef REQUEST_METER_TOTALS_H
#define REQUEST_METER_TOTALS_H

#include "base/mem.h"
#include "base/quota.h"

/* What one partition holds under one quota, or its linked inodes. */
struct meter_cell {
    uint64_t keys, bytes;
    struct buf links; /* as in MeterPart */
};

struct meter_total {
    uint64_t keys, bytes; /* a linked inode counts once, however many names it has */
    size_t inode_count;
    uint64_t inodes[QUOTA_INODES_MAX]; /* those that were changed last, in ascending order */
};

/* Each partition has quota_count + 1 cells in a row; the last has its inodes. Fills one total for
 * each quota. Returns false, with the totals unchanged, if out of memory. */
bool meter_totals_sum(const struct meter_cell *cells, size_t partition_count, size_t quota_count,
                      struct mem_gate *gate, struct meter_total *totals);

#endif
