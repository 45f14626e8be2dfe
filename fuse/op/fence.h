/* Keeps former holders of exclusive locks from changing files. fence.c has the rules. */
#ifndef FUSE_FENCE_H
#define FUSE_FENCE_H

#include "ancestry.h"
#include "base/list.h"
#include "client/write_guard.h"
#include "fuse/sys/sharers.h"
#include "op_queue.h"

struct mount;

/* The time for which some processes hold an exclusive lock. */
struct tenure;

/* Until when a lock is certainly held. */
struct tenure_limit {
    uint64_t boot_us;  /* by clock_boot_us */
    uint64_t nodes_us; /* by the nodes' clocks; 0: unknown */
};

/* Whether the process has opened a description of the file that still exists. */
typedef bool (*fence_opener_test)(struct mount *mount, const struct shown_numbers *shown,
                                  pid_t pid);

struct fence {
    struct list held;          /* the tenures of the mount's session */
    struct list others;        /* those that are lost, and those of `cairn lock` */
    struct tenure_limit limit; /* of the session */
    struct op_queue waiters;   /* changes of suspended holders */
    bool needs_sweep;          /* there may be unstored changes of a former holder */
    bool is_awaiting_stores;   /* for a `cairn lock` that ends (ops/ioctl.c) */
    uint64_t watched_us;       /* when it last looked for `cairn lock` processes that have exited */
    uint64_t instance;         /* of lock_standing; 0 until it is asked for */
    struct ancestry_cache ancestries;
    fence_opener_test is_opener;
};

void fence_init(struct fence *fence, fence_opener_test is_opener);

/* --- File locks */

/* Call it before the first exclusive lock through a description is reported as granted. `shown`
 * identifies the locked file in /proc, and is copied. */
struct tenure *tenure_begin(struct mount *mount, pid_t opener, const struct shown_numbers *shown);
/* The same for a shared lock, under `-o recover`. Its tenure has no effect unless the worker dies. */
struct tenure *tenure_begin_shared(struct mount *mount, pid_t opener,
                                   const struct shown_numbers *shown);
/* Names the kernel's handle whose close ends the tenure after a crash. Without this, the tenure
 * does not outlast one. */
void tenure_bind(struct tenure *tenure, uint64_t handle);
/* Call it for each exclusive lock that is granted through that description. */
void tenure_add(struct tenure *tenure, pid_t locker);
/* The description is closed, so no process can have inherited it. Accepts NULL. */
void tenure_note_close(struct tenure *tenure);
/* The last exclusive lock may leave the cluster, or the lost lock's description is closed. Accepts
 * NULL. */
void tenure_end(struct tenure *tenure);

/* A heartbeat is confirmed: no rival can end the session before these times. */
void fence_confirm(struct mount *mount, uint64_t until_boot_us, uint64_t until_nodes_us);
/* The session has ended, and all its tenures are lost. */
void fence_lose(struct mount *mount);

/* --- `cairn lock`. Its tenure covers its descendants. */

/* The tenure of this process, or NULL. */
struct tenure *tenure_find_command(struct mount *mount, pid_t pid);
/* Returns NULL if the mount has too many, in all or of this user. */
struct tenure *tenure_begin_command(struct mount *mount, pid_t pid, uid_t uid);
void tenure_renew(struct tenure *tenure, struct tenure_limit limit);
void tenure_lose(struct tenure *tenure);
/* Loses the tenure, and gives each child of its process a lost one of its own. `cairn lock` adopts
 * its command's daemons, which thus stay former holders after it has exited. */
void tenure_lose_command(struct tenure *tenure);
bool tenure_is_lost(const struct tenure *tenure);
/* Whether a change has been judged under it. */
bool tenure_has_written(const struct tenure *tenure);
/* Whether one has been judged before it was lost. */
bool tenure_may_have_sent(const struct tenure *tenure);
/* Whether one of these processes holds the lock. */
bool tenure_covers(const struct tenure *tenure, const pid_t *pids, size_t count);

/* --- Changes */

/* Whether no process holds an exclusive lock, or has lost one. */
static inline bool fence_is_open(const struct fence *fence)
{
    return list_is_empty(&fence->held) && list_is_empty(&fence->others);
}

/* Whether a change by these processes, which include their ancestors, may take effect. With
 * WRITE_GO, *deadline_us is as for a write guard. */
enum write_verdict fence_judge(struct mount *mount, const pid_t *pids, size_t count,
                               uint64_t *deadline_us);
/* The same for a thread that is waiting for a reply. */
enum write_verdict fence_judge_thread(struct mount *mount, pid_t thread, uint64_t *deadline_us);

/* The number of lost tenures that have not ended. */
uint32_t fence_count_lost(const struct fence *fence);

/* Calls `sweep` if a former holder may have unstored changes. It returns whether it must be called
 * again. */
void fence_tick(struct mount *mount, uint64_t now_us, bool (*sweep)(struct mount *mount));

/* --- After a crash. A handle is as the kernel has it. */

/* Takes over the ledger's tenures as lost. */
void fence_restore(struct mount *mount);
/* Whether a crash has taken a lock from the handle. */
bool fence_has_handle(const struct mount *mount, uint64_t handle);
/* A lock through an earlier worker's handle fails, which counts as losing it. */
void fence_refuse_lock(struct mount *mount, uint64_t handle, pid_t opener, pid_t locker,
                       const struct shown_numbers *shown);
void fence_release_handle(struct mount *mount, uint64_t handle);

enum fence_refusal { FENCE_ADMITS, FENCE_REFUSES, FENCE_REFUSES_FIRST_READ };

/* Judges an open or a change. It must fail if a crash has taken a lock from the thread's process or
 * an ancestor, and that descriptor is still open. Those holders then stay fenced until they
 * exit. */
enum fence_refusal fence_refuse_crashed(struct mount *mount, pid_t thread, bool is_read);
/* A call of the thread fails because of a crash. Any `cairn lock` above it loses its tenure, which
 * counts as written. */
void fence_note_refusal(struct mount *mount, pid_t thread);
/* Loses the tenure of each `cairn lock` whose command has written. */
void fence_lose_writing_commands(struct mount *mount);

#endif
