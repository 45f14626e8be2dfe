/* See meter_totals.h. */
#include "request/usage/meter_totals.h"

#include <stdlib.h>

#include "base/hashtab.h"

enum { INODE_BYTES = 24 };

struct inode {
    uint64_t number, size, time;
    const struct meter_total *counted_in; /* the last total that has counted it */
};

static bool index_inodes(const struct meter_cell *cell, struct mem_gate *gate, struct arena *arena,
                         struct hashtab *inodes)
{
    for (size_t at = 0; at + INODE_BYTES <= cell->links.size; at += INODE_BYTES) {
        const uint8_t *packed = cell->links.data + at;
        struct inode *inode = arena_try_alloc(arena, sizeof *inode);
        if (!inode || !hashtab_try_reserve(inodes, gate)) {
            return false;
        }
        *inode = (struct inode){ get_u64(packed), get_u64(packed + 8), get_u64(packed + 16), NULL };
        hashtab_put(inodes, inode->number, inode);
    }
    return true;
}

/* Keeps `newest` in descending order of time, and returns its new count. It has one place more than
 * is counted. */
static size_t add_newest(const struct inode **newest, size_t count, const struct inode *inode)
{
    size_t at = count;
    for (; at > 0 && newest[at - 1]->time < inode->time; at--) {
        newest[at] = newest[at - 1];
    }
    newest[at] = inode;
    return count + (count < QUOTA_INODES_MAX);
}

static int compare_numbers(const void *a, const void *b)
{
    return (get_u64(a) > get_u64(b)) - (get_u64(a) < get_u64(b));
}

static void sum_quota(const struct meter_cell *cell, size_t partition_count, size_t stride,
                      const struct hashtab *inodes, struct meter_total *total)
{
    const struct inode *newest[QUOTA_INODES_MAX + 1];
    size_t count = 0;
    *total = (struct meter_total){ 0 };
    for (size_t i = 0; i < partition_count; i++) {
        const struct meter_cell *own = &cell[i * stride];
        total->keys += own->keys;
        total->bytes += own->bytes;
        for (size_t at = 0; at + 8 <= own->links.size; at += 8) {
            struct inode *inode = hashtab_find(inodes, get_u64(own->links.data + at));
            if (inode && inode->counted_in != total) {
                inode->counted_in = total;
                total->bytes += inode->size;
                count = add_newest(newest, count, inode);
            }
        }
    }
    total->inode_count = count;
    for (size_t i = 0; i < count; i++) {
        total->inodes[i] = newest[i]->number;
    }
    qsort(total->inodes, total->inode_count, sizeof *total->inodes, compare_numbers);
}

bool meter_totals_sum(const struct meter_cell *cells, size_t partition_count, size_t quota_count,
                      struct mem_gate *gate, struct meter_total *totals)
{
    struct arena arena = { .gate = gate };
    struct hashtab inodes = { 0 };
    size_t stride = quota_count + 1;
    bool has_memory = true;
    for (size_t i = 0; i < partition_count && has_memory; i++) {
        has_memory = index_inodes(&cells[i * stride + quota_count], gate, &arena, &inodes);
    }
    for (size_t i = 0; i < quota_count && has_memory; i++) {
        sum_quota(&cells[i], partition_count, stride, &inodes, &totals[i]);
    }
    hashtab_fini(&inodes);
    arena_fini(&arena);
    return has_memory;
}
