/* A model of Linux's VFS and FUSE client (6.1 or 6.8, with default_permissions), as far as they
 * decide what a program sees: path walks, the caches and their timeouts, inode locks, lookup counts
 * and the retry after ESTALE. Comments name the kernel function that a piece of code stands for.
 *
 * One `struct vfs` is one mount from mount(2) until its daemon ends. It goes on answering from its
 * caches while the daemon is stopped. System calls block the calling fiber, and return a negative
 * errno on failure. Paths that begin with '/' start at the mount's root.
 *
 * Not modelled: permissions (the kernel checks none), following links, the pages of mappings,
 * atime. */
#ifndef SIM_MOUNT_VFS_H
#define SIM_MOUNT_VFS_H

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/types.h>

#include "base/logger.h"
#include "fuse/sys/sharers.h"
#include "fuse/sys/notifier.h"
#include "sim/env/env_sim.h"
#include "sim/mount/fiber.h"

enum {
    VFS_PAGE_BYTES = 4096,
    VFS_FILE_BYTES = 8 * VFS_PAGE_BYTES, /* the largest file */
    VFS_NAME_BYTES = 24,
    VFS_HELD_MAX = 32,
    VFS_FILES_MAX = 6,
    VFS_INIT_PID = 1,
    VFS_CALL_US = 2, /* the duration of a system call that needs no request */
};

struct vfs;
struct vfs_dentry;
struct vfs_file;
struct fuse_req;

struct vfs_config {
    const char *name;
    struct env_sim *clock; /* the daemon's */
    struct logger *logger;
    struct random random;
    bool is_linux_6_1;
    bool has_keeper; /* -o recover */
    uint32_t jiffy_us;
    uint32_t preempted_every;       /* one caller in so many runs late after its reply */
    void (*wake_daemon)(void *ctx); /* a request is waiting */
    void (*violated)(void *ctx, const char *text);
    void *ctx;
};

/* A thread. The first one of a process, its leader, also stands for the process and ends last. */
struct vfs_process {
    struct fiber fiber;
    struct vfs *vfs;
    struct list in_vfs;
    pid_t pid;
    struct vfs_process *leader; /* NULL: this thread */
    pid_t parent;               /* of a leader; 0: init */
    uid_t uid;
    gid_t gid;
    bool is_exiting;        /* it is closing its descriptors, and still has its children */
    struct vfs_dentry *cwd; /* NULL: none */
    /* Of a leader: its open files, and how many descriptors it has of each. */
    struct vfs_file *files[VFS_FILES_MAX];
    unsigned descriptors[VFS_FILES_MAX];
    struct vfs_file *output; /* its descriptor 1, which it closes last; or NULL */
    uint32_t write_delay_us; /* from the invalidation of a direct write to its request */
    uint32_t open_delay_us;  /* from the permission check of an open to its request */

    /* The system call in progress. */
    const char *call; /* NULL: none */
    bool has_path, is_retry;
    bool is_exclusive; /* an open with O_EXCL */
    bool is_signalled, is_dying;
    struct fuse_req *request; /* for which it waits, or NULL */
    uint64_t began_us;
    uint32_t worker; /* when it began, or when its descriptor was opened */
    struct vfs_dentry *held[VFS_HELD_MAX];
    size_t held_count;
    /* Runs at the end of each system call. */
    void (*returned)(struct vfs_process *process, int result);

    /* How far the last path walk came. Workloads give each directory a group of its own, so the
     * group with which the kernel first saw an inode identifies the directory. */
    gid_t walked_gid;
    bool has_reached_parent;
};

struct vfs *vfs_new(const struct vfs_config *config);
/* The daemon has ended: requests fail from now on. */
void vfs_abort(struct vfs *vfs);
/* A worker has died, but its keeper holds the connection. */
void vfs_lose_worker(struct vfs *vfs);
bool vfs_is_aborted(const struct vfs *vfs);
/* Memory pressure: evicts each unused dentry with this probability. */
void vfs_shrink(struct vfs *vfs, uint32_t percent);
/* No request is unanswered, and only the root is cached. */
bool vfs_is_empty(const struct vfs *vfs);
/* Logs the unanswered requests. */
void vfs_log_requests(const struct vfs *vfs);

/* --- Processes. The caller gives each new thread a pid that is above all earlier ones. */

/* Moves a process without open files to this mount, and drops its working directory. */
void vfs_attach(struct vfs_process *process, struct vfs *vfs);
/* The child gets a copy of each descriptor. */
void vfs_fork(struct vfs_process *parent, struct vfs_process *child);
/* Adds a thread to the process of `creator`. */
void vfs_clone(struct vfs_process *creator, struct vfs_process *thread);
/* Ends a thread. A leader must have closed its descriptors, and init adopts its children. */
void vfs_exit(struct vfs_process *process);
/* Interrupts the system call in progress, if there is one. No handler asks for a restart. */
void vfs_signal(struct vfs_process *process, bool is_fatal);

/* --- System calls on paths */

int vfs_stat(struct vfs_process *process, const char *path, struct stat *out);
int vfs_chdir(struct vfs_process *process, const char *path);
int vfs_mkdir(struct vfs_process *process, const char *path);
int vfs_rmdir(struct vfs_process *process, const char *path);
int vfs_unlink(struct vfs_process *process, const char *path);
int vfs_rename(struct vfs_process *process, const char *from, const char *to, unsigned flags);
/* *source: the file that was linked, or was to be; st_size is -1 if there was none. */
int vfs_link(struct vfs_process *process, const char *from, const char *to, struct stat *source);
int vfs_symlink(struct vfs_process *process, const char *target, const char *path);
/* Returns the length of the target. */
int vfs_readlink(struct vfs_process *process, const char *path);
int vfs_truncate(struct vfs_process *process, const char *path, off_t size);
int vfs_chmod(struct vfs_process *process, const char *path, mode_t mode);
/* Any visit except VISIT_STAT. */
int vfs_visit(struct vfs_process *process, const char *path, const struct notifier_visit *visit);
int vfs_open(struct vfs_process *process, const char *path, int flags, struct vfs_file **out);

/* --- System calls on descriptors. The caller is the running fiber. */

/* Each duplicate needs a vfs_close of its own. */
void vfs_dup(struct vfs_file *file);
/* dup2(fd, 1) */
void vfs_redirect(struct vfs_file *file);
int vfs_close(struct vfs_file *file);
/* A mapping that is never touched. It keeps the file open, so the RELEASE can come without a FLUSH. */
void vfs_map(struct vfs_file *file);
void vfs_unmap(struct vfs_file *file);
int vfs_pread(struct vfs_file *file, void *out, size_t size, off_t offset);
/* The reading half of sendfile and splice. */
int vfs_splice(struct vfs_file *file, void *out, size_t size, off_t offset);
int vfs_pwrite(struct vfs_file *file, const void *bytes, size_t size, off_t offset);
int vfs_write(struct vfs_file *file, const void *bytes, size_t size);
/* lseek(fd, 0, SEEK_CUR) */
off_t vfs_position(const struct vfs_file *file);
int vfs_fstat(struct vfs_file *file, struct stat *out);
int vfs_ftruncate(struct vfs_file *file, off_t size);
int vfs_fchmod(struct vfs_file *file, mode_t mode);
int vfs_fsync(struct vfs_file *file);
int vfs_flock(struct vfs_file *file, int verb);
/* fcntl with F_SETLK, F_SETLKW or their F_OFD_ forms; length 0 means the rest of the file. */
int vfs_lock_range(struct vfs_file *file, int command, short type, off_t start, off_t length);
/* fcntl with F_GETLK */
int vfs_test_range(struct vfs_file *file, struct flock *lock);
/* Reads an open directory from its start to its end. */
int vfs_readdir(struct vfs_file *file, void (*each)(void *ctx, const char *name), void *ctx);

/* --- Notifications from the daemon. They return 0 or -ENOENT, and block `thread`. */

int vfs_notify_attributes(struct vfs *vfs, uint64_t number);
int vfs_notify_pages(struct vfs *vfs, struct fiber *thread, uint64_t number);
int vfs_notify_range(struct vfs *vfs, struct fiber *thread, uint64_t number, uint64_t start,
                     uint64_t end);
/* fuse_lowlevel_notify_store: copies bytes into the pages, and raises the size to their end. */
int vfs_notify_store(struct vfs *vfs, struct fiber *thread, uint64_t number, off_t offset,
                     const void *bytes, size_t size);
int vfs_notify_expire(struct vfs *vfs, struct fiber *thread, uint64_t parent, const char *name);

/* --- The daemon's side */

/* Returns the flags of FUSE_INIT that the mount accepts. `mount` is the handlers' user data. */
uint64_t vfs_handshake(struct vfs *vfs, void *mount);
/* Passes the next request to its handler. False if there is none. */
bool vfs_dispatch(struct vfs *vfs);
/* The same without interrupts, and also for a request that a dead worker has left. */
void vfs_dispatch_request(struct vfs *vfs);
bool vfs_has_requests(const struct vfs *vfs);

/* What /proc tells. */
const struct vfs_process *vfs_find_process(const struct vfs *vfs, pid_t pid);
/* The leader of the thread's process. */
const struct vfs_process *vfs_find_leader(const struct vfs *vfs, pid_t thread);
/* Visits the leaders. Start with NULL; NULL is the end. */
const struct vfs_process *vfs_next_leader(const struct vfs *vfs,
                                          const struct vfs_process *previous);
/* Of the youngest thread, even if it has ended. */
pid_t vfs_last_pid(const struct vfs *vfs);
/* Whether a leader has a descriptor of the file, in any mode. */
bool vfs_has_open(const struct vfs_process *leader, const struct shown_numbers *shown);
/* stat and the other visits of "/proc/HOLDER/fd/FD" */
int vfs_stat_descriptor(struct vfs_process *process, pid_t holder, int fd);
int vfs_visit_descriptor(struct vfs_process *process, pid_t holder, int fd,
                         const struct notifier_visit *visit);
/* `flags` has the access mode and O_APPEND. `file` may be NULL. */
bool vfs_file_matches(const struct vfs_file *file, const struct shown_numbers *shown, int flags);
bool vfs_file_is_writable(const struct vfs_file *file, const struct shown_numbers *shown);

#endif
