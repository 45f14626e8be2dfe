/* Checks on the commands of transactions, in the order in which they are first applied anywhere in
 * the cluster, and on the effects of entries in each replica: C30 and C31 of checker_state.h. */
#include "sim/checkers/checker_state.h"

#include "base/batch_range.h"
#include "base/hash.h"
#include "base/hlc.h"
#include "replica/replica.h"
#include "store/changes.h"
#include "store/txn/command_txn.h"
#include "store/session.h"
#include "store/store.h"
#include "store/txn/txn_table.h"

static uint64_t bit_of(const struct command *command)
{
    const uint64_t id[] = { command->session.high, command->session.low, command->number };
    return hash_bytes(id, sizeof id) % CHECKER_PREPARED_BITS;
}

/* Whether the command is a prepare that is not too late to lock its keys. */
static bool may_lock(const struct command *command)
{
    struct txn_part part;
    return command->type == COMMAND_TXN && txn_part_unpack(command->value, &part) &&
           part.stage == TXN_PREPARE &&
           (command->client_time == 0 ||
            command->time <= command->client_time + hlc_from_us(SESSION_RETRY_US));
}

void checker_state_command(struct checker *checker, uint32_t number, struct span payload)
{
    struct command command;
    struct err err;
    if (payload.size == 0 || command_unpack(payload, &command, &err) != 0) {
        return;
    }
    uint64_t bit = bit_of(&command);
    if (may_lock(&command)) {
        checker->prepared[bit / 64] |= 1ULL << bit % 64;
    } else if (command.type == COMMAND_ABORT && command.client_time == 0 &&
               !(checker->prepared[bit / 64] >> bit % 64 & 1)) {
        checker_fail(checker,
                     "group %u applies an abort without a time, and no group has prepared that "
                     "transaction",
                     number);
    }
}

/* Does not use the store's own test for locks, because that is what is being checked. */
static bool is_in_locked_range(const struct txn_table *txns, struct span key)
{
    LIST_FOR(link, &txns->ranges)
    {
        const struct txn_range *lock = container_of(link, struct txn_range, link);
        if (range_contains(lock->from, lock->to, key)) {
            return true;
        }
    }
    return false;
}

/* C31. Clients see such a change only if the transaction commits, and if a read snapshot is taken
 * between the change and that commit. */
void checker_state_applied(struct checker *checker, uint32_t node, struct replica *replica,
                           uint64_t index)
{
    struct store_replica *store = replica_store(replica);
    const struct txn_table *txns = store_replica_txns(store);
    const struct changes *changes = store_replica_changes(store);
    uint32_t number = replica_group(replica);
    struct change change;
    uint64_t at;
    if (txns->range_count == 0 || !changes_seek(changes, number, index, 0, &at)) {
        return;
    }
    while (changes_next(changes, &at, &change)) {
        if (change.group == number && is_in_locked_range(txns, change.key)) {
            checker_fail(checker, "n%u changes %.*s in a locked range, at group %u index %lu",
                         node + 1, (int)change.key.size, (const char *)change.key.data, number,
                         index);
            return;
        }
    }
}
