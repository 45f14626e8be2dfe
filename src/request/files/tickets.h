/* Issues and verifies tickets. A ticket is a signed proof that a user may access an internal record
 * of a file, such as its linked inode or its extended attributes. tickets.c describes the design. A
 * cluster without users neither issues nor needs tickets.
 *
 * The verbs for keys and transactions call tickets_take when a request arrives. request_authorize.c
 * then asks tickets_may_read and tickets_allow_write about keys that no grant covers, and answers
 * get their tickets from tickets_issue. A missing or invalid ticket is no error in itself; the
 * access that needed it fails with ERR_DENIED. The node stores no tickets: what a request has
 * proved is freed with the request.
 *
 * A user may have a grant on the internal keys, such as `--read .cairn- --write .cairn-`; lists of
 * users that 0.1.0 stored often do. Such a grant allows gets and writes of any internal key whose
 * number the user knows or guesses. It does not apply to listings, counts, watches or cache leases:
 * those cover internal keys only for users who may read all keys. `cairn user add` and `cairn user
 * grant` warn about such a grant, and the gauge users_with_internal_grants counts the users who
 * have one. */
#ifndef REQUEST_TICKETS_H
#define REQUEST_TICKETS_H

#include "base/batch.h"
#include "base/internal_key.h"
#include "request/request_private.h"

/* Verifies the tickets that came with a request, and ignores those that are not valid. `batch` is
 * the whole transaction, or empty; it is borrowed for this turn of the event loop. `tickets` and
 * `lock_place` must live as long as the request. Returns 0, ERR_BAD_REQUEST or ERR_NO_MEMORY. */
int tickets_take(struct request *request, ProtobufCBinaryData tickets,
                 ProtobufCBinaryData lock_place, struct span batch);
/* For a transaction that came without tickets, after tickets_take. If it renames files with
 * extended attributes, *batch becomes a copy in the request with the conditions that prove the
 * user's rights (T2 in tickets.c). Returns 0 or ERR_NO_MEMORY. */
int tickets_take_renames(struct request *request, struct span *batch);

/* Whether the user may read a key, by a grant or by a ticket. This function, the next four and
 * tickets_note_write may be called only if request_is_judged is true. */
bool tickets_may_read(const struct request *request, struct span key);
/* The same for the key as it was at a commit time. */
bool tickets_may_read_past(const struct request *request, struct span key, uint64_t time);
/* Returns the latest commit time of the key's changes that the user may see; 0 if there is none. */
uint64_t tickets_journal_end(const struct request *request, struct span key);
/* Whether the user may make this write to an internal key on which it has no grant. */
bool tickets_allow_write(const struct request *request, const struct batch_item *write);
/* Whether the user may store these attributes, which can refer to internal records. */
bool tickets_allow_references(const struct request *request, const struct batch_item *write);

/* Whether a delete of this key has to leave an empty record (T3 in tickets.c). */
bool tickets_keep_record(const struct request *request, struct span key);

/* The ticket to send with a record that the user has read, in `room`; empty if none is due.
 * `past_time` is the commit time as of which it was read, or 0 for the present. */
ProtobufCBinaryData tickets_issue(struct request *request, struct span key,
                                  const struct record *record, uint64_t past_time,
                                  uint8_t room[TICKET_BYTES]);
/* Notes a write that was allowed. If it creates an internal record, then
 * tickets_issue_created returns the ticket, to be sent only when the write has succeeded. */
void tickets_note_write(struct request *request, const struct batch_item *write);
ProtobufCBinaryData tickets_issue_created(struct request *request, uint8_t room[TICKET_BYTES]);

#endif
