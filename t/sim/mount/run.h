/* One run of the mount's simulator: its hosts, the actors on them, and what workloads share. */
#ifndef SIM_MOUNT_RUN_H
#define SIM_MOUNT_RUN_H

#include "sim/mount/machine.h"
#include "sim/world/world_private.h"

enum { RUN_MACHINES_MAX = 3, RUN_PROCESSES_MAX = 3, RUN_ACTORS_MAX = 12, RUN_PATH_BYTES = 64 };

struct run;
struct site;

/* A process on a host, or a plain client of the cluster. */
struct actor {
    struct vfs_process process; /* a plain client uses only its fiber and pid */
    struct run *run;
    struct machine *machine; /* NULL: a plain client */
    struct random random;
    bool is_dozing;   /* between two steps; actor_rouse may wake it */
    void *suggestion; /* from actor_rouse, for the workload `names` */
    void *home;       /* the same workload's directory that is the working directory */
    uint32_t serial;  /* for unique names */
    mode_t got_mode;  /* of the record that its last actor_request has read */
};

/* All hooks but `judge` run in an actor's fiber. */
struct mount_workload {
    const char *name;
    /* Makes the directories and files, before any fault. Returns the workload's state. */
    void *(*prepare)(struct actor *actor);
    void (*step)(void *state, struct actor *actor);
    void (*client_step)(void *state, struct actor *actor); /* NULL: plain clients take no part */
    /* Reads everything back, once on each host, after all faults have healed; may be NULL. */
    void (*verify)(void *state, struct actor *actor);
    void (*judge)(void *state, struct run *run); /* may be NULL */
};

extern const struct mount_workload mount_names, mount_log, mount_counter, mount_rmdir, mount_trees,
    mount_wal, mount_removals, mount_jobs;
/* A run mixes the first four. The others run alone: with -o writeback, with --bias wal, with
 * -o defer_unlink, and with -o recover. */
enum { RUN_MIXED_WORKLOADS = 4, RUN_TREES = 4, RUN_WAL, RUN_REMOVALS, RUN_JOBS, RUN_WORKLOADS };
enum { RUN_COUNTER = 2 };

struct run {
    struct world *world;
    struct random shape;   /* what the run is like; follows --like */
    struct random nemesis; /* the faults of hosts */
    struct machine machines[RUN_MACHINES_MAX];
    struct actor actors[RUN_ACTORS_MAX];
    uint32_t machine_count, actor_count;
    void *states[RUN_WORKLOADS];
    uint32_t weights[RUN_WORKLOADS]; /* 0: not in this run */
    int sole_workload;               /* 0: the run mixes them */
    const char *prefix;              /* of the mounted keys */
    uint32_t write_percent;
    uint32_t burst_us; /* actors begin their steps at multiples of it */
    uint32_t rouse_percent;
    uint32_t timeout_ms;
    uint32_t hard_hosts; /* a bit for each that mounts with -o hard, even if is_soft */
    struct site *site;
    uint32_t host_faults; /* a bit for each kind that may strike */
    bool is_calm;         /* no fault can explain an error or a delay */
    bool is_scripted;     /* scripts.c takes the place of the workloads */
    bool checks_files;    /* files_sim.c does */
    bool checks_locks;    /* locks/site.c does */
    bool is_soft;         /* the hosts mount with -o soft,norecover */
    bool writes_back;     /* with -o writeback */
    bool defers_unlinks;  /* with -o defer_unlink */
    bool has_chunks;      /* files over one page are stored in chunks */
    bool has_two_forms;   /* but edited ones only over four pages */
    bool rechunks;        /* `counter` runs alone, and makes their size change */
    bool is_contested;    /* `names` runs alone, and all actors use one group of names */
    bool is_linux_6_1;    /* on all hosts */
    bool has_keepers;     /* the hosts mount with -o recover, and their workers crash */
    bool has_only_crashes;
    bool has_scripts; /* no step begins on a stopped mount, and losses are accepted between steps */
    pid_t last_pid; /* for actor_replace_process */
    bool is_ending;
    struct schedule_event strike, heal, crash;
};

static inline uint64_t run_now_us(const struct run *run)
{
    return run->world->schedule.now_us;
}

void run_fail(struct run *run, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Runs the world until the condition holds, or fails the run with `what` after `most_us`. */
void run_expect(struct run *run, uint64_t most_us, bool (*is_done)(struct world *world),
                const char *what);
/* Adds a system call to the report. */
void run_count_call(struct run *run, int result);

/* Whether the error leaves open what the call did: the cluster or the daemon did not answer. */
bool run_is_outage(int result);
/* Fails the run unless the result is a success or an outage. True on success. */
bool actor_expect(struct actor *actor, int result, const char *what);
/* Lets a moment pass, and sometimes a long one, as a program does between two system calls. */
void actor_pause(struct actor *actor);
/* The actor goes on as another process, with the same working directory. */
void actor_replace_process(struct actor *actor);
/* The same if the workers crash, which ends the fencing of a former holder. */
void actor_log_in(struct actor *actor);
/* May wake an idle process on a host, and gives it the suggestion. */
void actor_rouse(struct actor *actor, void *suggestion);
/* Reads to the end of the file, into VFS_FILE_BYTES bytes. Returns the size or an error. */
int actor_read_all(struct vfs_file *file, uint8_t *out);
/* Opens, writes and closes. Returns the first error. */
int actor_write_file(struct actor *actor, const char *path, int flags, const void *bytes,
                     size_t size);
/* A plain client's request on a path of the mount. A GET copies the value to `out`, which has
 * VFS_FILE_BYTES bytes. Returns the value's size, -ENOENT, or -EIO for any other error. */
int actor_request(struct actor *actor, enum cairn_verb verb, const char *path, const void *value,
                  size_t size, uint8_t *out);
/* A plain client's put if the key is absent. Returns 0, -EEXIST or -EIO. */
int actor_create(struct actor *actor, const char *path, const void *value, size_t size);
/* Its put if the key exists. Returns 0, -ENOENT or -EIO. */
int actor_overwrite(struct actor *actor, const char *path, const void *value, size_t size);

/* --- scripts.c: the main functions of the first actor's fiber */

void script_open_during_rename(struct fiber *fiber);
void script_link_over_source(struct fiber *fiber);
void script_rename_link_twice(struct fiber *fiber);
void script_raise_size_late(struct fiber *fiber);
void script_read_before_append(struct fiber *fiber);
void script_rename_unknown_create(struct fiber *fiber);
void script_rename_to_vacated_name(struct fiber *fiber);
void script_recall_behind_lock(struct fiber *fiber);
void script_shrink_during_opens(struct fiber *fiber);
void script_empty_followed_log(struct fiber *fiber);
void script_create_during_removals(struct fiber *fiber);
void script_unlink_after_unlock(struct fiber *fiber);
void script_exit_in_outage(struct fiber *fiber);
void script_rename_during_open(struct fiber *fiber);
void script_create_in_returning_directory(struct fiber *fiber);
void script_stat_returning_directory(struct fiber *fiber);
void script_lock_after_failed_rewrite(struct fiber *fiber);
void script_new_mode_after_growth(struct fiber *fiber);
void script_lock_removed_log(struct fiber *fiber);

/* --- spool.c: one more such script */

void script_share_spool(struct fiber *fiber);
/* Mounts again with a cache, and sets the latency of the host's links. Returns its last actor. */
struct actor *run_remount(struct run *run, struct machine *machine, uint32_t latency_us);

/* --- cached/neighbour.c: two more, which must run in this order */

void script_stat_beside_writer(struct fiber *fiber);
void script_open_timed_files(struct fiber *fiber);

/* --- cached/read_ahead.c: one more */

void script_read_ahead(struct fiber *fiber);

/* --- files_sim.c: the main function of the plain client's fiber */

void files_direct(struct fiber *fiber);

/* --- shell/reruns.c: the same */

void reruns_direct(struct fiber *fiber);

/* --- locks/site.c */

/* Draws the run, before the cluster is made. */
void site_bend(struct run *run);
void site_run(struct run *run);

/* --- run_faults.c */

void run_draw_faults(struct run *run);
void run_begin_faults(struct run *run);
void run_end_faults(struct run *run);
/* A process on this host, or a plain client if it is NULL, begins a change. */
void run_note_change(struct run *run, const struct machine *machine);

#endif
