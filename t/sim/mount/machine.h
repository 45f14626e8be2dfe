/* A host with a mount: the daemon's production code in one simulated process, and its kernel.
 *
 * machine.c stands in for fuse/mount.c, machine_sys.c for fuse/sys/, and machine_sockets.c for the
 * client library's sockets. */
#ifndef SIM_MOUNT_MACHINE_H
#define SIM_MOUNT_MACHINE_H

#include <setjmp.h>

#include "sim/env/caller.h"
#include "sim/mount/vfs.h"

struct machine_daemon;
struct mount;

struct machine {
    struct caller caller; /* the daemon's process and connections */
    struct machine *next;
    struct schedule_event wake;
    char name[8];
    char source[300], options[64];      /* of the command line */
    uint32_t jiffy_us, preempted_every; /* see vfs_config */
    uint32_t store_delay_us;            /* before and after each FUSE_NOTIFY_STORE */
    bool is_soft;                       /* soft,norecover come before `options` */
    bool is_linux_6_1;
    size_t names_max;         /* in the cache */
    bool stages_transactions; /* as if they were large */
    bool is_rescue_full;      /* so that one more waiting file stops writes */
    bool is_shutting_down;
    uint32_t waiting_users; /* a bit for each uid that has such a file */
    uint64_t saved_count;
    uint32_t chunk_bytes; /* larger files are stored in chunks; 0: as in production */
    uint32_t whole_bytes; /* with chunk_bytes: edited files are one value up to this size */
    struct random random;
    struct logger *logger;
    void (*violated)(void *ctx, const char *text);
    void *ctx;
    void (*on_send)(struct machine *machine); /* before each message to a node; may be NULL */
    struct vfs *vfs;                          /* of the last mount; aborted while no daemon runs */
    struct machine_daemon *daemon;            /* the last one */
    /* With -o recover. */
    void *ledger_memory;
    struct schedule_event restart; /* the keeper starts the next worker */
    jmp_buf *crash;                /* while the worker's loop runs; else NULL */
    uint32_t steps_left;           /* until the worker crashes; 0: it does not */
    uint32_t crashes;
    /* Scripts that are running. When they have ended, an operator accepts the losses. */
    uint32_t scripts, scripts_with_old_file;
    /* crashes/stops.c */
    uint32_t accepted_crashes;
    bool had_unstored; /* at the worker's last reply or sleep */
    bool has_lost;     /* anything but a lock, since the last acceptance */
    bool has_lost_lock, is_stopped;
};

/* The machine whose daemon is running code now. */
struct machine *machine_current(void);

/* Boots the process; the caller then fills in the settings and calls machine_mount. */
void machine_init(struct machine *machine, const struct caller_config *config);
void machine_mount(struct machine *machine);
/* The daemon ends without running any more code. */
void machine_kill(struct machine *machine, enum env_sim_end end);
/* With -o recover: the worker dies now, from outside its loop. Another one starts soon. */
void machine_crash(struct machine *machine);
/* Counts a step of the running worker, and does not return if that was its last. A step is a store
 * to the ledger, or a message to or from the kernel, or to a node. */
void machine_may_crash(struct machine *machine);
void machine_break_links(struct machine *machine);
/* Makes the daemon's loop run soon. */
void machine_wake(struct machine *machine);
/* Once the kernel has closed and forgotten everything: what the daemon still holds, or NULL. */
const char *machine_find_leak(const struct machine *machine);

/* crashes/stops.c. Call these when the ledger has all unstored changes, when the worker dies, and
 * when a call through this handle fails, and after each reply. */
void machine_note_unstored(struct machine *machine, const struct mount *mount);
void machine_note_crash(struct machine *machine, const struct mount *mount);
void machine_note_failed_call(struct machine *machine, uint64_t handle, bool is_read);
void machine_note_stop(struct machine *machine, struct mount *mount);
/* Checks that a stop has a cause, and accepts the losses if the operator would. */
void machine_operate(struct machine *machine, struct mount *mount);

/* machine_sockets.c: the daemon's handle of the client library. */
struct cairn *machine_open_client(const struct machine *machine, const char *endpoints,
                                  uint32_t timeout_ms);

#endif
