/* Row locks, which order the transactions of several PostgreSQL servers. They live in the memory of
 * the key's primary. docs/internals/safety.md#row-locks describes the protocol.
 *
 * A grant has a *token* that is unique in its partition. A transaction names the token in a
 * BATCH_IF_LOCKED condition, so a lock can be lost, but its holder then cannot commit.
 *
 *   R1  The granted locks of different owners on one key do not conflict.
 *   R2  A partition's locks are valid for one term. A later primary may adopt them, but only if no
 *       term in between has used its table, and only before it uses its own.
 *   R3  The primary checks the conditions when it proposes a part. A failure goes through the log
 *       too, so that the session table can answer with an earlier outcome.
 *   R4  A grant is not reported while an earlier proposed or prepared part names the key.
 *   R5  A part with lock conditions writes no key on which another owner has a conflicting lock.
 *
 * A token consists of the Raft term and a counter, so a partition never issues it twice. The
 * primary compares the tokens with its table when it proposes a transaction's part. If all are
 * there, it sets TXN_LOCKS_HELD in the entry. Without that flag, applying the entry fails the
 * condition.
 *
 * For R5, a delete counts as UPDATE, and any other write as NO KEY UPDATE. The part's tokens
 * identify its owner. */
#ifndef REQUEST_ROW_LOCKS_H
#define REQUEST_ROW_LOCKS_H

#include "proto/client.pb-c.h"
#include "request/request.h"
#include "store/command.h"

/* A part with lock conditions, while it is being proposed (R4). */
struct row_lock_use {
    struct list link;
    uint64_t sequence;
    struct command command; /* borrows the step's bytes */
    Cairn__V1__Refusal refusal; /* why the conditions failed, when the part was last proposed */
};

struct row_locks *row_locks_new(struct requests *requests);
void row_locks_free(struct row_locks *locks); /* NULL allowed */
/* Removes expired locks and reports. Call periodically. */
void row_locks_expire(struct row_locks *locks);
/* Lets others take the locks of a connection that has closed. */
void row_locks_disconnect(struct row_locks *locks, struct request_origin *origin);
/* Does the same for the connections whose user is gone, or has lost the right to one of their
 * locks. Call after a new list of users. */
void row_locks_follow_users(struct row_locks *locks);

/* Whether a live predecessor may still send locks to this new primary. They would be lost if the
 * replica resigned now. That ends within an election timeout and 300 ms of silence. */
bool row_locks_are_arriving(struct row_locks *locks, const struct replica *replica);
/* Whether a responsive node has yet to confirm locks that this one has handed over. */
bool row_locks_are_leaving(const struct row_locks *locks);
/* Hands over the locks of the remaining primaries, and grants no more. Call before the node exits. */
void row_locks_close(struct row_locks *locks);

/* Whether the command has lock conditions that this new primary cannot check yet. */
bool row_locks_delay(struct row_locks *locks, struct replica *replica,
                     const struct command *command);
/* Returns a reference to the entry to propose for `packed`, or NULL if out of memory. If the command
 * has lock conditions and all hold, that is a copy with TXN_LOCKS_HELD, and `use` begins. If one
 * fails, use->refusal says why. */
struct blob *row_locks_begin_use(struct row_locks *locks, struct replica *replica,
                                 struct blob *packed, struct row_lock_use *use);
/* Ends the use, if it has begun. `index` is the entry's log index, or 0 if it has none. */
void row_locks_end_use(struct row_locks *locks, uint32_t group, struct row_lock_use *use,
                       uint64_t index);

#endif
