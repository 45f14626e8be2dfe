/* The meter measures the usage under each quota, on the primary of the control group. When a quota
 * changes its state, the meter stores the list with the new figures, and all nodes receive it.
 * requests_tend_quotas (request.h) starts and stops it.
 *
 * An exact quota would need a counter that all partitions share, and so a transaction for every
 * put. Instead, one node measures the usage in the background, and the primaries refuse writes by
 * its last verdict. `cairn quota list` and `df` get the newest figures from the meter's memory.
 *
 * A hard link's size is in its linked inode, in another partition. Once the meter has seen a link,
 * it also collects the sizes of all linked inodes, and joins the two. It needs 8 bytes of memory
 * for each link, and 24 for each inode. */
#ifndef REQUEST_METER_H
#define REQUEST_METER_H

#include "request/request.h"
#include "request/usage/quota_list.h"

/* Returns a quota of the node's list with the newest figures that this node has. The result borrows
 * from the list and the meter for this turn. */
struct quota meter_read(const struct requests *requests, size_t index);

void meter_free(struct meter *meter); /* NULL allowed */

#endif
