/* Checks the moves of large values in a staged transaction.
 *
 * A move has two halves: one item *takes* a reference, and another *gives* it up on the condition
 * that its key holds it. A chunk must have one owner (L1 in store/large/store_large.c), so the
 * halves must match. The coordinator never sees the items of a staged transaction, and the halves
 * usually go to different partitions.
 *
 * So each primary reports a *tally* of its prepared part: the sum of the hashes of the references
 * that it takes, minus those that it gives. The coordinator decides only if the tallies add up to
 * zero. The hash is SHA-256 with a key that the coordinator draws for each attempt. The client
 * never learns that key, so it cannot search for different references with equal sums.
 *
 * Administrators are not checked. They may write every key, and a standby's restorer changes
 * references while it moves them. */
#ifndef REQUEST_STAGED_MOVES_H
#define REQUEST_STAGED_MOVES_H

#include "base/batch.h"
#include "request/request_private.h"

enum { MOVES_KEY_BYTES = 16 };

struct moves_tally {
    bool is_wanted;
    uint8_t key[MOVES_KEY_BYTES];
    uint64_t sums[2]; /* each wraps around */
};

/* Whether the item removes a reference from its key, on the condition that the key still holds that
 * reference. */
bool moves_gives_reference(const struct batch_item *item);

/* Returns ERR_BAD_REQUEST if the command prepares a staged part that writes the old or new key of a
 * moved large value twice. Only one of the writes would count, and the chunks could get two owners.
 * Otherwise returns 0 or ERR_NO_MEMORY. */
int moves_check_keys(const struct request *request, struct store_replica *store,
                     const struct command *command);

/* Adds the part that `command` has prepared in this replica. Returns ERR_LATE if that part is
 * settled already, or an error of moves_check_keys. */
int moves_tally_part(struct moves_tally *tally, const struct request *request,
                     struct store_replica *store, const struct command *command);
/* Adds the sums of another node's tally. `sums` is empty if no tally was asked for. */
void moves_tally_add(struct moves_tally *tally, struct span sums);

static inline bool moves_are_matched(const struct moves_tally *tally)
{
    return tally->sums[0] == 0 && tally->sums[1] == 0;
}

#endif
