/* One request of the kernel, from its arrival to its reply.
 *
 * Each kind of operation has its own state, a struct that begins with a struct op:
 *
 *     struct unlink { struct op op; uint64_t version; };
 *
 *     struct unlink *self = OP_START(struct unlink, request, unlink_finish);
 *     op_request(&self->op, &deletion, unlink_deleted);
 *
 * A step gets the struct op and recovers its state with OP_STATE. It ends by waiting for exactly one
 * thing, or by replying. Any wait may call the next step before it returns, so a step must not touch
 * its state afterwards. The kernel keeps a request's inodes alive until the reply.
 */
#ifndef FUSE_OP_H
#define FUSE_OP_H

#define FUSE_USE_VERSION 314
#include <fuse_lowlevel.h>

#include "base/list.h"
#include "client/cairn.h"
#include "fuse/op/claim.h"
#include "fuse/op/op_queue.h"
#include "fuse/sys/host.h"
#include "fuse/state.h"

/* `error` is 0 or an errno. */
typedef void (*op_step)(struct op *op, int error);
typedef void (*op_answer)(struct op *op, struct cairn_result *result);
typedef void (*op_outcome)(struct op *op, const struct cairn_outcome *outcome);
typedef void (*op_hook)(struct op *op);

/* What ends a wait early. */
enum op_until {
    OP_UNTIL_KILLED,   /* the caller is being killed; for waits with a time limit of their own */
    OP_UNTIL_DEADLINE, /* that, or the operation's deadline */
    OP_UNTIL_SIGNAL,   /* any signal */
};

struct op {
    struct mount *mount;
    fuse_req_t request;
    pid_t thread;         /* the caller; 0 if it is in another PID namespace */
    uid_t uid;            /* the caller's */
    op_hook finish;       /* releases the operation's own state; may be NULL */
    bool must_finish;     /* half done: not cancelled when the caller is killed */
    bool is_close;        /* a killed caller still waits a moment, so that its files get stored */
    bool stores_mapping;  /* a WRITE of mapped pages, which are in the file's data by now */
    bool has_made_copies; /* ops/shutdown.c */
    uint64_t started_us;  /* monotonic, like all times here */
    uint64_t ends_us;     /* the deadline */
    uint64_t locked[2];   /* the knodes of the directories that the caller has locked; or 0 */
    struct write_guard guard;     /* of its own writes: it judges the caller (fence.h) */
    const struct inode *changing; /* whose data it may still change (file/former.c); or NULL */
    const struct knode *knode;    /* which must keep its inode meanwhile (ops/refusal.c); or NULL */
    /* The current wait. */
    op_step step;
    op_hook cancel; /* NULL: not waiting, or the wait cannot be cancelled */
    void *awaited;  /* for `cancel` */
    enum op_until until;
    /* Private. */
    struct op *next, **link;
    struct op_queue *queue;
    struct op *next_queued;
    uint64_t check_us; /* when to check again whether an interrupted caller is being killed; or 0 */
    uint64_t wake_us;  /* when the step is due; or 0 */
    uint64_t outage_us; /* under `-o hard`: when to look at it again if it is still waiting */
    bool is_expired, is_interrupted, has_given_up;
    bool has_limit; /* op_set_limit has set the deadline */
    bool is_dated;  /* the reply to the current request carries the nodes' time */
    op_answer answer;
    op_outcome outcome;
    uint64_t request_id;
    bool knows_label;
    struct label label;
};

/* Allocates a zeroed `type`, whose first member is `struct op op`. It lives until the reply. */
#define OP_START(type, request, finish) ((type *)op_start(request, sizeof(type), finish))
#define OP_STATE(type, pointer) container_of(pointer, type, op)
struct op *op_start(fuse_req_t request, size_t size, op_hook finish);
/* Replaces the deadline, also under `-o hard`, for a wait that must end, such as one that may be
 * part of a deadlock. Moving data does not extend this one, and reaching it logs no outage. */
void op_set_limit(struct op *op, uint64_t for_us);
/* Ends an operation after a fuse_reply_*(): calls the finish hook and frees the state. */
void op_free(struct op *op);
/* Replies with an errno, or with 0 for plain success, and ends the operation. */
void op_fail(struct op *op, int error);
/* Calls op_fail and returns true, unless `error` is 0. */
bool op_failed(struct op *op, int error);

/* The caller's label, which is looked up at the first call. It lives as long as the operation. */
const struct label *op_label(struct op *op);

/* Begins a wait. Then start the work, with op_wake as its callback and `op` as the argument.
 * `cancel` must make the work call back, at once or soon, normally with EINTR. */
void op_wait(struct op *op, op_step step, enum op_until until, op_hook cancel, void *awaited);
/* Ends the wait and takes the step. */
void op_wake(void *op, int error);
/* Ends the wait without taking the step, for callbacks that deliver more than an errno. */
void op_end_wait(struct op *op);

/* For real delays only. To wait for an event, use a queue. */
void op_sleep(struct op *op, uint64_t for_us, op_step step);
/* Waits for op_queue_wake; the step gets EINTR if the wait is ended early. The step must check its
 * condition again. */
void op_queue_wait(struct op *op, struct op_queue *queue, enum op_until until, op_step step);
/* Empties the queue. The steps run from the main loop, so the queue may be freed at once. */
void op_queue_wake(struct op_queue *queue);

/* Waits a millisecond, for a state of the kernel that no event announces. */
void op_poll(struct op *op, op_step step);

/* Whether an operation's caller holds the kernel's lock on this directory knode. */
bool op_holds_lock(const struct mount *mount, uint64_t directory);
/* When an operation was last slow enough to hold up other callers: now, if one is under way. */
uint64_t op_last_slow_us(const struct mount *mount);

/* How long an operation competes with others for a name or a record while the cluster answers. It
 * is the mount's timeout, but it is limited also under `-o hard`. */
uint64_t mount_contention_us(const struct mount *mount);
/* The timeout for the operation's next request. */
uint32_t op_left_ms(const struct op *op);
/* Records that the cluster answered, which ends a logged outage. */
void op_note_answer(struct mount *mount);
/* Takes due steps and cancels waits. Resets the mount's next tick, so mount_tick calls it first. */
void op_tick(struct mount *mount, uint64_t now_us);
/* Asks for a call of mount_tick at this monotonic time; UINT64_MAX is never. */
void mount_tick_at(struct mount *mount, uint64_t us);
struct mount *mount_of(fuse_req_t request);

#endif
