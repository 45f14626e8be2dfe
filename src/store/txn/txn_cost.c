/* Estimates the cost of transaction commands. See txn_cost.h. */
#include "store/txn/txn_cost.h"

#include "base/batch_note.h"
#include "base/batch_range.h"

/* What costs as much as writing one key. */
enum { UNIT_BYTES = 2048, UNIT_RANGE_KEYS = 8 };

uint64_t txn_cost_of_items(struct span items)
{
    uint64_t cost = items.size / UNIT_BYTES;
    struct batch_item item;
    while (batch_next(&items, &item)) {
        cost++;
        if (item.kind == BATCH_DIRECTORY_NOTE) {
            cost += item.value.size / BATCH_NOTE_TOKEN_BYTES / UNIT_RANGE_KEYS;
        } else if (item.kind == BATCH_RANGE) {
            struct range_summary summary = batch_range_unpack(&item).summary;
            cost += summary.keys / UNIT_RANGE_KEYS + summary.bytes / UNIT_BYTES;
        }
    }
    return cost;
}

static uint64_t cost_of_part(const struct txn_table *table, const struct command *command)
{
    struct txn_part part;
    if (!txn_part_unpack(command->value, &part)) {
        return 0;
    }
    if (!part.is_staged) {
        return txn_cost_of_items(part.items);
    }
    const struct txn_staged *staged =
        txn_table_find_staged(table, &(struct txn_id){ command->session, part.staged });
    return staged && part.stage == TXN_PREPARE ? staged->cost : 0;
}

/* A settle command is tiny, but it writes all keys of the prepared part. */
static uint64_t cost_of_settle(const struct txn_table *table, struct span value)
{
    struct txn_id id;
    enum txn_verdict verdict;
    bool settles = txn_settled_next(&value, &id, &verdict) &&
                   (verdict == TXN_COMMITTED || verdict == TXN_ABORTED);
    const struct txn_prepared *prepared = settles ? txn_table_find(table, &id) : NULL;
    return prepared ? prepared->lock_count + prepared->part.items.size / UNIT_BYTES : 0;
}

uint64_t txn_cost_of_command(const struct txn_table *table, const struct command *command)
{
    return command->type == COMMAND_TXN      ? cost_of_part(table, command)
           : command->type == COMMAND_SETTLE ? cost_of_settle(table, command->value)
                                             : 0;
}

uint64_t txn_cost_of_staged(const struct txn_table *table)
{
    uint64_t cost = 0;
    LIST_FOR(link, &table->staged)
    {
        const struct txn_staged *staged = container_of(link, struct txn_staged, link);
        cost += staged->cost < TXN_COST_SMALL ? 0 : staged->cost;
    }
    return cost;
}
