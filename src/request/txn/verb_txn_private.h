/* Declarations that are private to the files which run transactions. verb_txn.c describes the
 * protocol and defines "home", "patient" and "staged".
 *
 *   verb_txn.c         coordinates a client's transaction: divide, prepare, decide, settle
 *   verb_txn_step.c    sends each step to its group's primary until it is applied
 *   verb_txn_settle.c  settles the transactions of coordinators that died
 *   verb_large.c       uses steps to free unreferenced chunks of large values
 *   verb_raise.c       uses steps to raise the versions of all partitions */
#ifndef REQUEST_VERB_TXN_PRIVATE_H
#define REQUEST_VERB_TXN_PRIVATE_H

#include "request/lock/row_locks.h"
#include "request/request_private.h"
#include "request/txn/staged_moves.h"
#include "store/txn/txn_table.h"

enum step_state {
    STEP_IDLE,      /* not begun yet, or not needed */
    STEP_NEW,       /* to be sent; also while parked */
    STEP_WRITING,   /* proposed here */
    STEP_FORWARDED, /* sent to another node */
    STEP_DONE,
};

/* A step is one command for one group. All these commands are idempotent, so a step that may have
 * been lost is sent again. */
struct txn_step {
    struct request *request;
    uint32_t group;
    enum step_state state;
    bool is_patient; /* waits if other transactions have locked its keys */
    bool is_early;   /* is prepared before the others (begin_early in verb_txn.c) */
    bool is_fetched; /* what its primary reads before proposing it was in memory */
    bool is_blocked; /* is waiting for keys now */
    bool is_refused; /* by files/xattr_guard.h, when it was last proposed */
    bool maybe_applied;
    uint64_t not_after_us; /* as in Session; only a decision has one */
    struct list patient_link; /* in requests->patient */
    struct list waiting_link; /* in requests->waiting */
    uint64_t waiting_us;      /* when it entered that list */
    /* after the local replica refused the step: do not propose it there before this time */
    uint64_t retry_us;
    uint64_t cost;        /* its share of requests->proposed_cost while it is being proposed */
    struct blob *command; /* a reference owned by the step */
    struct replica *replica;
    struct replica_write write;
    struct row_lock_use lock_use; /* of a forwarded step, only `refusal` is set */
    /* Set when the step is done. If is_applied, `result` is the result of applying it. Otherwise
     * `result` says why it failed, and maybe_applied says whether it may have been applied
     * anyway. */
    bool is_applied;
    struct store_result result;
};

/* How many steps of a staged transaction run concurrently. Each may keep its nodes busy for some
 * milliseconds, and those nodes serve other groups too. */
enum { TXN_STAGED_STEPS = 8 };

enum txn_phase { TXN_PREPARING, TXN_DECIDING, TXN_ABORTING, TXN_SETTLING };

struct txn {
    struct txn_id id;
    uint64_t client_time;
    uint64_t not_after_us; /* of the decision; 0: no deadline */
    enum txn_phase phase;
    bool may_be_decided; /* a try of the decision got no answer */
    bool guards_xattrs; /* see files/xattr_guard.h */
    bool is_patient;
    uint32_t weight;        /* see pacing_begin_write */
    struct txn_step *steps; /* one per group: home first, the others by descending number */
    uint32_t step_count;
    uint32_t open;          /* steps that are neither idle nor done */
    uint32_t **numbers;     /* per step: the positions of its items in the client's list */
    struct blob **prepares; /* per step: the command that is still to be sent; [0] is home's */
    struct blob *own;       /* staged transactions only: home's prepare, which is sent last */
    bool is_staged;         /* home is prepared and settled like the others */
    struct txn_id pieces; /* under which they are staged; number 0: there are none */
    /* While this is set, steps are weighed and not proposed (usage/quota_guard.h). */
    struct quota_weights *weights;
    struct moves_tally tally; /* of the prepared parts */
    /* The first failure, which is reported to the client. */
    int status;
    uint32_t failed, failed_group;
    bool is_uncompared; /* the failed item has STORE_TXN_UNCOMPARED */
    bool has_xattrs;    /* the failure is XATTR_GUARD_REFUSED */
    Cairn__V1__Refusal refusal; /* if the failed item is a lock condition */
    /* The decision's commit (store/txn/command_txn.h), once a step has learned it from home. */
    uint8_t commit[TXN_COMMIT_BYTES_MAX];
    size_t commit_size;
    uint32_t round_first, round_count; /* verb_large.c: which chunks of a note it handles */
    /* Called when all open steps are done. It begins more steps or ends the request. */
    void (*next)(struct request *request);
    /* Called when the deadline has passed. */
    void (*expired)(struct request *request);
};

/* --- verb_txn_step.c */

/* Begins a step and takes over the reference to `command`. If that is NULL (the caller was out of
 * memory), the step fails at once with ERR_NO_MEMORY, which the next txn_go_on handles. */
void txn_step_begin(struct request *request, struct txn_step *step, struct blob *command);
/* Sends the steps that are ready, and calls txn->next if no step is open. May free the request. */
void txn_go_on(struct request *request);
void txn_answered(struct forward *forward, const struct frame *frame);
void txn_lost(struct forward *forward);
void txn_expire(struct request *request);
void txn_drop(struct request *request);
/* Allocates a zeroed request->txn and its steps in the request's arena. Returns false if out of
 * memory. */
bool txn_make(struct request *request, uint32_t step_count);
/* Begins a request for the node's own background work, with no client to answer. Returns NULL if
 * out of memory or if the node cannot take requests now. */
struct request *txn_begin_own(struct requests *requests, uint32_t try_ms, uint32_t step_count);
void txn_end_own(struct request *request);
/* Keeps a copy of a decision's commit, which may be empty, for the settle commands. */
void txn_note_commit(struct request *request, struct span commit);
/* These build an abort or a settle command, and return NULL if out of memory.
 *
 * `client_time` is the transaction's or a later one. Home remembers the abort until a decision with
 * that time is too late. It answers ERR_LATE if the transaction is so old that it may have been
 * forgotten. If the caller's partition holds one of its locks, that means it has not committed. */
struct blob *txn_make_abort(const struct request *request, const struct txn_id *id,
                            uint64_t client_time);
struct blob *txn_make_settle(const struct request *request, const struct txn_id *ids, size_t count,
                             enum txn_verdict verdict);

/* --- verb_txn_settle.c */

/* Called when the steps that send the outcome to the groups have ended. If all groups have applied
 * a commit, home may forget its decision. Ends the request. */
void txn_settled(struct request *request);
/* If a transaction with staged pieces has failed for lack of space, starts to remove them from all
 * partitions. Its client does not retry, and they would keep the cluster full until they expire. */
void txn_discard_if_full(struct request *request, int status);

#endif
