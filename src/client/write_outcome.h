/* What the client knows about a write that it has sent, and whether it may send it again.
 *
 * A write is *open* if an attempt is under way or was lost, so that it may have been applied. The
 * nodes apply no attempt that is five minutes older than its client time, and remember a result for
 * ten (store/session.h). A write that is not open may get a newer client time. An open one keeps
 * its time, and its outcome is unknown only when those ten minutes have passed.
 *
 * If an open write is too old to be resent, or its guard (write_guard.h) does not let it go, the
 * client *inquires*: it sends VERB_OUTCOME, which returns the stored result or else bars the
 * write's number for good.
 *
 * Nodes of all releases answer an inquiry. If there is a result, the client fetches it by resending
 * the write. Otherwise the write continues under a new number, waits for its guard, or ends with
 * ERR_GUARDED. The client also inquires about an open write without a deadline if a later attempt
 * is refused, as by a quota. After ten minutes it resends the write, and reports
 * CAIRN_UNKNOWN_OUTCOME if no result is stored.
 *
 * The *client time* is the cluster's time when the write was first sent, and is at most a minute
 * older than the first lost attempt.
 *
 * With `timeout_ms = UINT32_MAX`, the library repeats a request until it is answered or cancelled.
 * A node gets 10 seconds for each attempt, or 60 for a staged transaction. The library reconnects
 * to a node at least once a second. Errors such as a full disk or a denied permission still end the
 * request. */
#ifndef CLIENT_WRITE_OUTCOME_H
#define CLIENT_WRITE_OUTCOME_H

#include "client/core_private.h"
#include "client/write_guard.h"

static inline bool write_is_open(const struct operation *operation)
{
    return operation->may_have_happened || (operation->is_write && operation->flight_count > 0);
}

/* Returns whether a write that is not open should get a new client time before it is resent. */
bool write_is_aging(const struct core *core, const struct operation *operation);
/* Prepares a write that is not open for a new client time. Returns false if it has ended
 * instead. */
bool write_renew(struct core *core, struct operation *operation);

/* Asks the guard of a write, if it has one, and notes the deadline for the next attempt. */
enum write_verdict write_ask_guard(struct operation *operation);
/* A transaction or a link with a guard. It is not a call, but makes one after the other. */
struct guarded_task {
    struct list link;          /* in core->guarded_tasks until its callback */
    struct write_guard *guard; /* NULL: none */
    /* Ends the task as its timeout would, and calls back, itself or through another task. */
    void (*give_up)(struct guarded_task *task);
};
/* Does nothing if `guard` is NULL. The task's owner removes the link. */
void write_guard_task(struct core *core, struct guarded_task *task, struct write_guard *guard,
                      void (*give_up)(struct guarded_task *task));
bool write_guard_gives_up(struct write_guard *guard);
/* Carries out write_guard_review. Returns the number of callbacks made. */
int write_review_guards(struct core *core);

/* Starts the inquiry for an open write, which ends by retrying or finishing the write. */
void write_inquire(struct core *core, struct operation *operation);
/* Ends the inquiry, if there is one. */
void write_abandon_inquiry(struct operation *operation);

/* A guarded write that ends while it is open leaves a *doubt*, which inquires until no attempt can
 * be applied any more. The doubt takes over the write's number, so that the nodes keep its result.
 * Returns false if there is no memory. */
bool write_begin_doubt(struct core *core, const struct operation *operation);
/* As write_guard_is_settled. */
bool write_doubts_have_ended(const struct core *core, uint64_t count);
/* Call it when no call is left. */
void write_doubts_fini(struct core *core);

/* Returns the group that decides a transaction with these items. The core must have a topology. */
uint32_t write_home_group(const struct core *core, struct span batch);
/* Asks that group for the outcome of the write with this identity, and aborts it if it has none. */
int write_ask_outcome(struct core *core, Cairn__V1__Session *session, uint32_t group,
                      struct core_question question, cairn_done done, void *arg, uint64_t *id);

#endif
