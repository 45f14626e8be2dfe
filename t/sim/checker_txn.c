/* Checks on the commands of transactions, in the order in which they are first applied anywhere in
 * the cluster: C30 of checker_state.h. */
#include "sim/checker_state.h"

#include "base/hash.h"
#include "base/hlc.h"
#include "store/command_txn.h"
#include "store/session.h"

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
