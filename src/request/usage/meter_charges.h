/* The *full charge* of a quota: its values and replaced values, and the bytes of its keys, extended
 * attributes, indexes and history.
 *
 * Primaries report the additional bytes as *charges* (quota_replaced.h has their layout), and the
 * meter sums them. Linked inodes and attribute lists are *side records*: their keys name no owner,
 * so their bytes count for every quota that refers to their number.
 *
 *   quota               inode     bytes
 *   an index            0         so many count for this quota
 *   an index            a number  0: a present or past key under this quota refers to that record
 *   QUOTA_CHARGE_INODE  a number  so many count for this side record
 *   METER_CHARGE_LIST   a number  the number of this inode's attribute list
 *
 * Each reference to a side record takes 20 bytes of the meter's memory. The list stores the charge,
 * and whether any primary's node has reported that its space is short. Only a node with primaries
 * trims history, so no other needs to be asked. */
#ifndef REQUEST_METER_CHARGES_H
#define REQUEST_METER_CHARGES_H

#include "request/usage/meter_totals.h"
#include "request/usage/quota_replaced.h"

#define METER_CHARGE_LIST (QUOTA_CHARGE_INODE - 1)

/* The charges of one part of a page. The caller sets the first three members, and `sums` is zero. */
struct meter_charges {
    const struct quota_list *list;
    struct mem_gate *gate;
    uint64_t *sums; /* by quota */
    struct buf packed;
    bool is_starved;
};

/* Adds the bytes of a present or past record. If `only` is not NULL, its parents are left out. */
void meter_charges_add(struct meter_charges *charges, const struct quota_item *only,
                       struct span key, const struct attributes *attributes, uint64_t bytes);
/* Moves the sums into `packed`. Returns false if memory has lacked at any time. */
bool meter_charges_finish(struct meter_charges *charges);

/* Sets the full charge in totals that meter_totals_sum has filled. Returns false if out of memory. */
bool meter_charges_sum(const struct meter_figures *figures, struct mem_gate *gate,
                       struct meter_total *totals);

#endif
