/* The checker for locks and unstored data (README.md). A *site* is one such run: three hosts on
 * which *jobs* run the usual programs while faults strike.
 *
 * The checker knows only what a user could know: the results of system calls, the keys that the
 * nodes store, the files that a mount saves, and the faults.
 *
 *   site.c         draws the run and directs it
 *   site_faults.c  strikes, and records when each host could not renew its locks
 *   programs.c     what the jobs do
 *   job.c          their processes and system calls, each reported to the two models
 *   holds.c        the model of who holds which lock
 *   stamps.c       the model of what became of each write */
#ifndef SIM_MOUNT_SITE_H
#define SIM_MOUNT_SITE_H

#include "sim/checkers/ledger.h"
#include "sim/mount/run.h"

#define SITE_RULES(X)                                                                              \
    X(HOLDERS, "holders")                                                                          \
    X(REMOVED, "removed")                                                                          \
    X(GRANT, "grant")                                                                              \
    X(DESCRIPTOR, "descriptor")                                                                    \
    X(FENCE, "fence")                                                                              \
    X(LEFTOVER, "leftover")                                                                        \
    X(LATE, "late")                                                                                \
    X(OVERWRITE, "overwrite")                                                                      \
    X(REWRITE, "rewrite")                                                                          \
    X(STALE, "stale")                                                                              \
    X(HANDOVER, "handover")                                                                        \
    X(KEPT, "kept")                                                                                \
    X(SYNCED, "synced")                                                                            \
    X(WHOLE, "whole")                                                                              \
    X(APPENDS, "appends")                                                                          \
    X(EARLY, "early")                                                                              \
    X(DEAD, "dead")                                                                                \
    X(FAIR, "fair")                                                                                \
    X(HARD, "hard")                                                                                \
    X(ERRORS, "errors")                                                                            \
    X(AGE, "age")
#define X(name, text) RULE_##name,
enum site_rule { SITE_RULES(X) RULE_COUNT };
#undef X

enum {
    MS_US = 1000,
    SITE_HOSTS = 3,
    SITE_AREAS_MAX = 2,
    SITE_TROUBLES_MAX = 256,
    STAMP_BYTES = 16,
    LOCK_CELLS = 4,  /* of a file that is changed under locks */
    EDIT_CELLS = 48, /* of the file that is edited without */
    JOB_HANDLES_MAX = 8,
};

/* --- Hosts */

/* A mount, from its start to its death. */
struct life {
    struct host *host;
    struct vfs *vfs;
};

/* A time in which a host may have been unable to reach the cluster. Faults that follow each other
 * before the host has recovered count as one. */
struct trouble {
    uint64_t began_us, ended_us, recovered_us;
    bool is_own; /* it includes a fault of this host, and not only faults of the nodes */
};

struct host {
    struct site *site;
    struct machine *machine;
    struct life *life;
    bool is_hard;
    uint32_t distance_us; /* to the nodes, without a fault */
    struct trouble troubles[SITE_TROUBLES_MAX];
    size_t trouble_count;
    struct schedule_event heal, speed_up, remount;
};

/* The kinds of system calls at which a fault can be aimed. */
enum aim {
    AIM_PATH,    /* opens and removals */
    AIM_DATA,    /* reads and writes */
    AIM_STORE,   /* those that store a file */
    AIM_LOCK,    /* a first lock */
    AIM_UNLOCK,  /* the last unlock, or a close in its place */
    AIM_RELEASE, /* one of those that must store the locked file first */
    AIM_CHANGE,  /* a lock call of an owner that has a lock and keeps one */
    AIM_THREAD,  /* one beside another thread's */
    AIMS
};

/* --- Files and writes */

enum file_kind {
    FILE_CELLS,  /* each stamp has its place, where a later one replaces it */
    FILE_LOG,    /* only appended to */
    FILE_OUTPUT, /* rewritten by `>` */
    FILE_REPORT, /* replaced by rename */
};

struct site_file {
    struct list link;
    char path[RUN_PATH_BYTES];
    enum file_kind kind;
    struct area *area; /* whose locks protect it, or NULL */
    struct list stamps;
    uint32_t stamp_count;
    struct stamp *stored[EDIT_CELLS]; /* the last that was stored in each cell */
    struct stamp *newest;             /* the stored one with the highest order */
    uint32_t stored_lines;
    uint64_t truncated_order; /* of the last truncation under a lock */
    /* By host: how many descriptions are open, and which was closed last. */
    uint32_t open_counts[SITE_HOSTS];
    const struct handle *last_closed[SITE_HOSTS];
    bool is_spoiled; /* a skipped rule was broken, so reads prove nothing */
};

/* Each write is one stamp: STAMP_BYTES bytes with a number of their own. */
struct stamp {
    struct list in_file, in_pending;
    uint32_t number, cell;
    uint32_t line; /* in a stored log, from 1 */
    struct handle *handle;
    struct owner *owner;   /* of the lock under which it was written, or NULL */
    uint64_t order;        /* the turn of that lock, then the number */
    uint64_t held_us;      /* since when the lock was held */
    uint64_t accepted_us;  /* 0: the write has not returned, or has failed */
    uint64_t published_us; /* when it was first stored in its own file; 0: not yet */
    /* The nodes' clock when another mount got its lock; 0: none has. */
    uint64_t succeeded_time;
    bool is_stored; /* under any name */
    bool is_saved, is_replaced, is_synced;
    bool is_over_quota;       /* part of a rewrite in which a write got EDQUOT */
    bool is_disowned;         /* the call that was to publish it has failed, or was not made */
    bool is_closed_with_lock; /* that call closed its only descriptor, and ended its fcntl lock */
};

/* --- Locks */

enum level { LEVEL_NONE, LEVEL_SHARED, LEVEL_EXCLUSIVE, LEVELS };

enum area_kind {
    AREA_LOCK_FILE, /* a separate lock file */
    AREA_REMOVED,   /* the same, which its holder removes */
    AREA_DATA_FILE, /* locks on the whole data file */
    AREA_RANGES,    /* locks on its cells */
    AREA_KINDS
};

/* A lock, and the files that it protects. */
/* What SQLite's sequence of locks uses the cells for. */
enum { PENDING, RESERVED, FIRST_PAGE, LAST_PAGE };

struct area {
    enum area_kind kind;
    bool uses_flock;                     /* else fcntl */
    bool has_sqlite_bytes;               /* its cells are locked at SQLite's offsets */
    struct site_file *lock, *data, *log; /* `lock` may be `data`; `log` may be NULL */
    struct list owners, asks;
    uint64_t ended_us[LOCK_CELLS][LEVELS]; /* when somebody last stopped having that level */
};

/* What an owner has of one cell. */
struct hold {
    enum level must;    /* what its program relies on */
    enum level may;     /* what the mount may have for it */
    uint64_t asked_us;  /* when the call began that raised `must` last */
    uint64_t raised_us; /* when it returned */
    uint64_t since_us;  /* without a gap */
    uint32_t turn;      /* rises with each grant in the run */
    const struct handle *handle;
    bool is_lost;            /* the cluster was seen to ignore it, for a good reason */
    uint64_t succeeded_time; /* see struct stamp */
};

/* A process for fcntl's locks, and an open file description for the others. */
struct owner {
    struct list link;
    struct area *area;
    struct life *life;
    pid_t pid; /* for messages */
    struct hold cells[LOCK_CELLS];
};

/* A call that sets or tests the level of some cells. */
struct ask {
    enum level level;
    uint32_t first, last;
    bool waits;

    struct list link;
    struct owner *owner;
    const struct handle *handle;
    uint64_t began_us, settled_us;
    /* The lowest and highest levels that this call and the owner's simultaneous ones ask for. */
    enum level floors[LOCK_CELLS], ceilings[LOCK_CELLS];
    uint32_t overtaken; /* by so many later calls */
};

/* --- Jobs */

/* An open file description. */
struct handle {
    struct vfs_file *open;
    struct site_file *file; /* for a temporary file, the one that it is to replace */
    struct life *life;
    struct owner *owner; /* of its flock or F_OFD_ locks, or NULL */
    pid_t opener;
    uint32_t descriptors, stamp_count;
    const struct stamp *last; /* that was written through it, or NULL */
    bool is_temporary, has_truncated, was_copied, has_failed;
};

/* The processes that one command starts. */
struct family {
    struct area *area; /* NULL: it takes no locks */
    struct life *life;
    uint64_t began_us;
    uint64_t locked_us;  /* when it first asked for a lock; 0: it has not */
    struct owner *guard; /* whose locks protect its reads and writes, or NULL */
    pid_t first_pid;
    bool is_daemon;  /* its first process has exited, so the others are orphans */
    bool uses_ofd;   /* F_OFD_SETLK in place of F_SETLK */
    bool has_failed; /* a call has failed since its last pause */
};

/* A thread. */
struct job {
    struct vfs_process process;
    struct list link, waiters;
    struct site *site;
    struct family *family;
    struct random random;
    bool (*main)(struct job *job, struct handle *handle);
    struct handle *argument;
    struct schedule_event alarm;
    bool is_alarm_fatal, is_killed;
    bool has_ended, has_succeeded, is_awaited;
    /* Of a process's first thread. */
    struct handle *handles[JOB_HANDLES_MAX]; /* one for each descriptor */
    struct owner *owner;
    struct handle *mapped; /* until it ends; or NULL */
};

/* --- The run */

struct site {
    struct run *run;
    struct arena arena;
    uint32_t skipped; /* a bit for each rule */
    struct host hosts[SITE_HOSTS];
    struct area areas[SITE_AREAS_MAX];
    uint32_t area_count;
    struct site_file *log, *edited, *output, *report; /* that no lock protects */
    uint32_t unlocked_percent;                        /* of the jobs */
    uint32_t favorite_step;                           /* of jobs that lock ranges */
    uint32_t think_us;                                /* between two jobs of a worker */
    bool is_busy;                                     /* all jobs queue for one exclusive lock */
    bool has_slow_editors;
    uint32_t own_outputs;
    bool spares_stopped;    /* no job starts on a host whose mount is stopped */
    uint64_t rest_until_us; /* no job starts before */
    struct list jobs, workers;
    pid_t last_pid;
    struct schedule_event tick;

    /* site_faults.c */
    uint32_t faults; /* a bit for each kind that may strike */
    uint32_t strike_us, long_faults_left;
    bool stacks_faults; /* a long one may strike a host that has not recovered */
    int next_fault;
    bool is_aiming; /* that fault waits for a system call of this kind */
    enum aim aim;
    uint32_t seen_aims;  /* a bit for each kind that jobs have made */
    uint32_t sends_left; /* it then waits until the target has sent so many messages */
    struct host *target;
    struct schedule_event draw, strike, rejoin;
    uint64_t quiet_us;       /* from when no fault so far explains an error */
    uint64_t nodes_quiet_us; /* the same for faults of nodes */
    uint64_t settled_us;     /* locks that ended before have had the time to disappear */
    uint64_t died_us;        /* when a mount was last killed, or 0 */
    bool has_quota, had_quota;
    int quota_status;

    /* holds.c and stamps.c */
    uint32_t turn;
    struct ledger ledger;
    struct pointers stamps; /* by number */
    struct list files, pending;
};

static inline uint64_t site_now_us(const struct site *site)
{
    return run_now_us(site->run);
}

static inline size_t host_number(const struct host *host)
{
    return (size_t)(host - host->site->hosts);
}

static inline bool life_has_ended(const struct life *life)
{
    return vfs_is_aborted(life->vfs);
}

/* --- site.c */

struct site *site_current(void);
/* Zeroed, and never freed. */
void *site_alloc(struct site *site, size_t size);
bool site_checks(const struct site *site, enum site_rule rule);
/* Ends the run with a violation, unless the rule is skipped. */
void site_fail(struct site *site, enum site_rule rule, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Notes that the host's machine has a new mount. */
void site_note_mount(struct host *host);
/* No node has given a commit a later time than this. */
uint64_t site_nodes_time(const struct site *site);

/* --- site_faults.c */

void site_draw_faults(struct site *site);
void site_begin_faults(struct site *site);
/* No further fault strikes. Those under way run their course, until site->quiet_us. */
void site_end_faults(struct site *site);
/* A system call begins, for which a fault may be waiting. */
void site_aim(struct host *host, enum aim aim);
bool host_is_troubled(const struct host *host);
/* Whether the host may rightly have lost a lock that it had at `since_us`. */
bool host_may_have_lost(const struct host *host, uint64_t since_us);
/* The same for a mount that gives up early, or blames itself for an outage of the nodes. */
bool host_may_have_given_up(const struct host *host, uint64_t since_us);
/* When the host's last fault ends or has ended. */
uint64_t host_trouble_end_us(const struct host *host);

/* --- programs.c: main functions of jobs */

bool program_prepare(struct job *job, struct handle *unused);
bool program_work(struct job *job, struct handle *unused);
/* Tries the family's lock without waiting. */
bool program_probe(struct job *job, struct handle *unused);
/* Takes it exclusively without waiting, and reads its files. */
bool program_verify(struct job *job, struct handle *unused);

/* --- job.c. The system calls check their errors, and return whether they succeeded. */

typedef bool (*job_main)(struct job *job, struct handle *handle);

/* Each new job needs one job_wait or job_detach. A process closes its descriptors when it ends. */
struct job *job_start(struct host *host, struct area *area, job_main main);
struct job *job_fork(struct job *parent, job_main main, struct handle *argument);
struct job *job_clone(struct job *creator, job_main main, struct handle *argument);
/* Blocks the running fiber, and returns the result of the job's main function. */
bool job_wait(struct job *job);
void job_detach(struct job *job);
/* SIGKILL for a process without threads. From then on its calls fail, and it only closes its files. */
void job_kill_in(struct job *job, uint64_t delay_us);

/* NULL on failure. */
struct handle *job_open(struct job *job, struct site_file *file, int flags);
/* Creates a file with the job's own name, for job_rename or job_discard. */
struct handle *job_open_temporary(struct job *job, struct site_file *target);
void job_redirect(struct job *job, struct handle *handle);
/* Only with fcntl's locks, which end with a close although the file stays open. */
void job_map(struct job *job, struct handle *handle);
/* Like a shell, it does not tell the program about an error. */
void job_close(struct job *job, struct handle *handle);
/* Writes a stamp to a cell. */
bool job_pwrite(struct job *job, struct handle *handle, uint32_t cell);
/* Writes a stamp at the position. */
bool job_write(struct job *job, struct handle *handle);
/* Reads the whole file. */
bool job_read(struct job *job, struct handle *handle);
bool job_truncate(struct job *job, struct handle *handle);
bool job_fsync(struct job *job, struct handle *handle);
bool job_rename(struct job *job, struct handle *temporary);
void job_discard(struct job *job, struct handle *temporary);
/* Takes, changes or releases a lock in the way of the family's area, and makes its owner the
 * family's guard. A signal comes after `alarm_us`, unless that is 0. In AREA_REMOVED it fails if
 * the locked file has lost its name. */
bool job_lock(struct job *job, struct handle *handle, struct ask ask, uint64_t alarm_us);
/* F_GETLK */
void job_test_lock(struct job *job, struct handle *handle, struct ask ask);
/* Removes the lock file, which ends the lock for all who come later. */
void job_remove_lock(struct job *job, struct handle *handle);

/* --- holds.c */

struct owner *holds_new_owner(struct area *area, struct life *life, pid_t pid);
/* It has closed the file. */
void holds_drop_owner(struct owner *owner);
/* Around a call that changes locks. `result` is 0 or a negative errno. */
void holds_begin(struct ask *ask, struct owner *owner, const struct handle *handle);
void holds_end(struct ask *ask, int result);
/* Around F_GETLK. */
void holds_begin_test(struct ask *ask, struct owner *owner);
void holds_end_test(const struct ask *ask, bool is_free);
/* A write has succeeded that began when the hold was lost. */
void holds_note_former_write(const struct owner *owner, uint32_t cell, const struct handle *handle);

/* --- stamps.c */

struct site_file *stamps_new_file(struct site *site, enum file_kind kind, struct area *area,
                                  const char *name);
/* Around a write. `guard` may be NULL. */
struct stamp *stamps_begin_write(struct handle *handle, struct owner *guard, uint32_t cell,
                                 char bytes[STAMP_BYTES]);
void stamps_end_write(struct stamp *stamp, bool is_accepted);
/* A write during a rewrite got EDQUOT, so the mount may discard what the handle has written. */
void stamps_note_over_quota(const struct handle *handle);
/* The handle's contents replace what others on its mount have written to the file so far. */
void stamps_note_replacement(const struct handle *handle, const struct owner *guard);
void stamps_note_sync(const struct handle *handle);
void stamps_note_rename(const struct handle *temporary);
void stamps_note_discard(const struct handle *temporary);
/* The program got an error from the call that was to publish what the owner has written to the
 * handle's file. */
void stamps_disown(const struct handle *handle, const struct owner *owner, bool is_sole_close);
/* An owner has got a lock on a cell. */
void stamps_note_grant(const struct owner *owner, uint32_t cell);
void stamps_check_read(const struct handle *handle, const struct owner *guard, struct span bytes);
void stamps_note_stored(struct site *site, const struct ledger_change *change);
void stamps_note_saved(struct site *site, struct span bytes);
/* Checks the age of unstored stamps. Returns whether a rule still waits for one. */
bool stamps_check_pending(struct site *site);
/* At the end of the run. */
void stamps_check_synced(struct site *site);

#endif
