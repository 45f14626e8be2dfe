/* Tentative snapshots: reads that pause no commits, and are validated afterwards.
 *
 * A get or scan from a tentative snapshot may be stale. Its response names the log index at which
 * each partition was read. This module records the keys, the ranges and the lowest index of
 * each partition. The inode of a hard link is read from the same snapshot, so it is recorded too.
 * The chunks of a large value never change, so its reference is enough.
 *
 * To validate, the client asks the primaries of those partitions whether any of it has changed
 * (request/snapshot/verb_validate.c). If none has, everything that was read was current at the
 * instant when the validation began. A read that cannot be recorded makes the snapshot *void*, and
 * its validation then fails without a request. Scans often need no validation (one_round.h).
 *
 * core.h has the functions for the snapshot's owner. Those below are for the rest of the core. They
 * ignore a snapshot that has been closed.
 *
 * A range counts only as far as its pages have got, so a scan with a limit is not affected by
 * writes beyond them. Validation fails if the client has read more than 1,024 keys or 32 separate
 * ranges, or if a node has not answered within 2 seconds. */
#ifndef CLIENT_TENTATIVE_H
#define CLIENT_TENTATIVE_H

#include "client/core_private.h"
#include "query/key_numbers.h"

/* Completes the request for a page that goes to this node. */
void tentative_ask_page(const struct core *core, uint64_t snapshot, uint64_t node_id,
                        Cairn__V1__ScanRequest *request);
/* Records an answered get. `position` is the log index plus 1, or 0 if the node has reported none. */
void tentative_note_get(struct core *core, const struct operation *operation, uint64_t position);
/* Records a page of a scan of `group_count` partitions, whose `numbers` have now been read in
 * [from, to). */
void tentative_note_page(struct core *core, uint64_t snapshot,
                         const Cairn__V1__ScanResponse *response, size_t group_count,
                         struct span from, struct span to, const struct key_numbers *numbers);
/* Returns the numbers as scans and validations send them. The message borrows the prefix. */
Cairn__V1__KeyNumbers tentative_numbers_message(const struct key_numbers *numbers);
/* Learns the hints of a ValidateResponse. Returns 0 or ERR_PROTOCOL. */
int tentative_read_answer(struct core *core, const struct frame *frame);
/* Frees the snapshots that are still open. */
void tentative_fini(struct core *core);

#endif
