/* What the files of transactions share; for nobody else.
 *
 *   verb_txn.c         a client's transaction: divided among partitions, prepared, decided, settled
 *   verb_txn_step.c    steps: commands for groups, sent to whoever leads them until they are applied
 *   verb_large.c       steps of another kind: bytes of large values that nobody needs any more
 *   verb_txn_settle.c  what was left behind by coordinators that died */
#ifndef REQUEST_VERB_TXN_PRIVATE_H
#define REQUEST_VERB_TXN_PRIVATE_H

#include "request/request_private.h"
#include "store/txn_table.h"

enum step_state {
    STEP_IDLE,      /* its turn has not come, or needs none */
    STEP_NEW,       /* to be sent; also while parked */
    STEP_WRITING,   /* proposed here */
    STEP_FORWARDED, /* another node was asked */
    STEP_DONE,
};

/* One command for one group. All commands of transactions may be applied twice: so whatever gets lost is sent again. */
struct txn_step {
    struct request *request;
    uint32_t group;
    enum step_state state;
    bool is_patient;      /* waits while others hold its keys */
    bool is_blocked;      /* ... and does */
    bool maybe_applied;
    struct list patient_link; /* see struct requests */
    struct list waiting_link; /* likewise */
    uint64_t waiting_us;      /* when it entered that list */
    uint64_t retry_us; /* the replica here refused it: not to be proposed there before this time */
    struct blob *command; /* the step's */
    struct replica *replica;
    struct replica_write write;
    /* When done: what applying it answered, or why it was not applied (then maybe_applied says whether that is certain). */
    bool is_applied;
    struct store_result result;
};

/* Of one whose parts are staged, so many are worked on at a time: each may keep its nodes busy for some ms, and they lead other groups, too. */
enum { TXN_STAGED_STEPS = 8 };

enum txn_phase { TXN_PREPARING, TXN_DECIDING, TXN_ABORTING, TXN_SETTLING };

struct txn {
    struct txn_id id;
    uint64_t client_time;
    enum txn_phase phase;
    bool is_patient;
    struct txn_step *steps; /* one a group, home's first, others by descending number */
    uint32_t step_count;
    uint32_t open;          /* steps that are neither idle nor done */
    uint32_t **numbers;     /* of the items in each part, as the client counts them */
    struct blob **prepares; /* commands that wait for their turn; [0] is home's */
    struct blob *own;       /* of one whose parts are staged: home's prepare, the last of all */
    bool is_staged;         /* home is prepared and settled like the others */
    /* What the client is told: the first failure. */
    int status;
    uint32_t failed, failed_group;
    /* All open steps are done: goes on, or ends the request. */
    void (*next)(struct request *request);
    /* The deadline has passed. */
    void (*expired)(struct request *request);
};

/* --- verb_txn_step.c */

/* Takes the command's reference. NULL (there was no memory for it): done at once with ERR_NO_MEMORY, in a later txn_go_on. */
void txn_step_begin(struct request *request, struct txn_step *step, struct blob *command);
/* Sends what is to be sent; then next(), if nothing is open any more. May free the request. */
void txn_go_on(struct request *request);
void txn_answered(struct forward *forward, const struct frame *frame);
void txn_lost(struct forward *forward);
void txn_expire(struct request *request);
void txn_drop(struct request *request);
/* Zeroed, with room for steps, in the request's arena. False: there is no memory. */
bool txn_make(struct request *request, uint32_t step_count);
/* For what a node does by itself: steps that nobody asked for, and whose answer nobody hears. NULL: there is no memory, or it is no time for it. */
struct request *txn_begin_own(struct requests *requests, uint32_t try_ms, uint32_t step_count);
void txn_end_own(struct request *request);
/* A command without items. NULL: there is no memory. client_time: the transaction's, or 0 for who holds a lock of it: that one may be sure that home
 * still knows, if it was committed. Others learn by ERR_LATE that it may have been long ago. */
struct blob *txn_make_abort(const struct request *request, const struct txn_id *id, uint64_t client_time);
struct blob *txn_make_settle(const struct request *request, const struct txn_id *ids, size_t count, enum txn_verdict verdict);

/* --- verb_txn_settle.c */

/* The groups that were to be told of the outcome have answered, or not. Home may forget a decision to commit once all of them know. Ends the
 * request. */
void txn_settled(struct request *request);

#endif
