/* Judges prepared parts by the progress of their whole transaction; see abandoned.h. */
#include "request/txn/abandoned.h"

enum {
    LOCK_MS = 1000,       /* a live coordinator is far quicker */
    LOCK_BYTES_A_MS = 64, /* each this many bytes of a part add 1 ms */
    LOCK_KEYS_A_MS = 4,   /* and so do this many keys in its ranges */
    /* A range condition involves every partition, and a patient transaction prepares one at a
     * time. */
    LOCK_MS_A_PARTITION = 10,
    LOCK_MS_MAX = 20 * 1000,
};

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Returns how long a live coordinator may need on busy nodes for a part of this size. */
static uint64_t lock_ms(const struct txn_tables *tables, const struct txn_prepared *prepared,
                        uint64_t bytes)
{
    uint64_t ms = LOCK_MS + bytes / LOCK_BYTES_A_MS;
    if (prepared->range_count > 0) {
        ms += prepared->range_keys / LOCK_KEYS_A_MS + tables->partition_count * LOCK_MS_A_PARTITION;
    }
    return ms < LOCK_MS_MAX ? ms : LOCK_MS_MAX;
}

/* Returns when the part's transaction is abandoned, unless another part is prepared before. */
static uint64_t find_deadline(const struct txn_tables *tables, const struct txn_prepared *prepared,
                              uint64_t now_ms)
{
    struct txn_id pieces = { prepared->id.session, prepared->part.staged };
    uint64_t newest_ms = 0;
    uint64_t longest_ms = 0;
    for (size_t i = 0; i < tables->partition_count; i++) {
        const struct txn_table *table = tables->at(tables->ctx, i);
        if (!table) {
            continue;
        }
        const struct txn_prepared *part = txn_table_find(table, &prepared->id);
        const struct txn_staged *staged =
            prepared->part.is_staged ? txn_table_find_staged(table, &pieces) : NULL;
        if (part) {
            newest_ms = larger(newest_ms, part->seen_ms ? part->seen_ms : now_ms);
            longest_ms = larger(longest_ms, lock_ms(tables, part, part->part.items.size));
        } else if (staged) {
            longest_ms = larger(longest_ms, lock_ms(tables, prepared, staged->bytes));
        }
    }
    return newest_ms + longest_ms;
}

bool txn_is_abandoned(const struct txn_tables *tables, struct txn_prepared *prepared,
                      uint64_t now_ms)
{
    if (prepared->seen_ms == 0) {
        prepared->seen_ms = now_ms;
        prepared->review_ms = now_ms + LOCK_MS;
    }
    if (prepared->is_abandoned || now_ms < prepared->review_ms) {
        return prepared->is_abandoned;
    }
    /* All parts get the verdict, so that the tables are searched once and not once for each. */
    uint64_t deadline_ms = find_deadline(tables, prepared, now_ms);
    for (size_t i = 0; i < tables->partition_count; i++) {
        const struct txn_table *table = tables->at(tables->ctx, i);
        struct txn_prepared *part = table ? txn_table_find(table, &prepared->id) : NULL;
        if (part && !part->is_abandoned) {
            part->review_ms = deadline_ms;
            part->is_abandoned = now_ms >= deadline_ms;
        }
    }
    return prepared->is_abandoned;
}
