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
    SETBACKS_MAX = 3,       /* each is worth LOCK_MS */
    SETBACK_MS = 10 * 1000, /* setbacks that are further apart are not in a row */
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

static struct txn_setback *setback_slot(const struct txn_tables *tables, const struct txn_id *id)
{
    return &tables->setbacks->of[(id->session.high ^ id->session.low) % TXN_SETBACK_SLOTS];
}

/* Returns how many earlier attempts of the session were abandoned in a row. */
static uint32_t count_setbacks(const struct txn_tables *tables, const struct txn_prepared *prepared)
{
    const struct txn_setback *last = setback_slot(tables, &prepared->id);
    bool is_in_row = last->id.session.high == prepared->id.session.high &&
                     last->id.session.low == prepared->id.session.low &&
                     last->changes == tables->changes &&
                     prepared->seen_ms < last->abandoned_ms + SETBACK_MS;
    return is_in_row ? last->count : 0;
}

static void note_setback(const struct txn_tables *tables, const struct txn_prepared *prepared,
                         uint64_t now_ms)
{
    struct txn_setback *last = setback_slot(tables, &prepared->id);
    uint32_t count = count_setbacks(tables, prepared);
    if (count > 0 && prepared->seen_ms <= last->abandoned_ms) {
        return; /* it ran beside the attempt that was abandoned last, so it is no retry */
    }
    bool is_counted = count > 0 && last->id.number == prepared->id.number; /* by another part */
    count += !is_counted && count < SETBACKS_MAX;
    *last = (struct txn_setback){ prepared->id, now_ms, tables->changes, count };
}

/* Returns when the part's transaction is abandoned, unless another part is prepared before. */
static uint64_t find_deadline(const struct txn_tables *tables, const struct txn_prepared *prepared,
                              uint64_t now_ms)
{
    struct txn_id pieces = { prepared->id.session, prepared->part.staged };
    uint64_t newest_ms = 0;
    uint64_t longest_ms = (uint64_t)count_setbacks(tables, prepared) * LOCK_MS;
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
    /* An election can void the setbacks at any time. */
    uint64_t review_ms = count_setbacks(tables, prepared) > 1 ? now_ms + 1 : deadline_ms;
    for (size_t i = 0; i < tables->partition_count; i++) {
        const struct txn_table *table = tables->at(tables->ctx, i);
        struct txn_prepared *part = table ? txn_table_find(table, &prepared->id) : NULL;
        if (part && !part->is_abandoned) {
            part->review_ms = review_ms;
            part->is_abandoned = now_ms >= deadline_ms;
        }
    }
    if (prepared->is_abandoned) {
        note_setback(tables, prepared, now_ms);
    }
    return prepared->is_abandoned;
}
