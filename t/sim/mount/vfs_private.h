/* What the files of the kernel model share. Its objects come from an arena that outlives the run,
 * so a fiber that wakes up never holds a dangling pointer. */
#ifndef SIM_MOUNT_VFS_PRIVATE_H
#define SIM_MOUNT_VFS_PRIVATE_H

#define FUSE_USE_VERSION 314
#include <errno.h>
#include <fuse_lowlevel.h>

#include "base/check.h"
#include "base/hashtab.h"
#include "base/mem.h"
#include "sim/mount/vfs.h"

struct vfs {
    struct vfs_config config;
    struct arena arena;
    void *mount;
    unsigned peeks; /* visits of that kind so far */
    bool is_aborted;
    bool checks_mtime; /* FUSE_AUTO_INVAL_DATA */
    bool keeps_pages;  /* FUSE_EXPLICIT_INVAL_DATA */
    bool truncates_in_open; /* FUSE_ATOMIC_O_TRUNC */
    struct list inodes, processes;
    struct vfs_dentry *root;
    uint64_t attr_version, owners;
    pid_t last_pid;
    struct list unread, unanswered; /* requests */
    uint64_t request_count;         /* that the daemon has read */
    bool is_renaming;               /* s_vfs_rename_mutex */
    struct list rename_waiters;
    /* With -o recover. */
    uint32_t worker;        /* how many have crashed */
    struct hashtab handles; /* the `mount` that gave out each */
};

struct vfs_inode {
    struct list link;
    uint64_t number, generation, lookups;
    unsigned refs;
    struct stat attr;
    gid_t first_gid;
    uint64_t attr_until_us;
    uint64_t attr_version;
    bool are_times_stale;     /* size and times must be asked for; mode and owner are still valid */
    bool is_size_unstable;    /* FUSE_I_SIZE_UNSTABLE */
    bool is_dead;             /* a directory that this host removed */
    struct vfs_dentry *alias; /* a directory's only dentry */
    /* i_rwsem */
    unsigned readers, waiting_writers;
    bool has_writer;
    struct list waiters; /* for the lock, a lookup in this directory, or pages */
    uint8_t *pages;
    uint32_t valid_pages; /* a bit for each */
    bool has_locked_pages; /* by a READ or WRITE; one lock stands for all pages */
    bool drops_read;      /* new attributes invalidate them as soon as they are unlocked */
};

struct vfs_dentry {
    struct vfs_dentry *parent;
    struct list in_parent, children;
    char name[VFS_NAME_BYTES];
    struct vfs_inode *inode; /* NULL: negative */
    uint64_t until_us;
    unsigned refs; /* users and children */
    bool is_hashed, is_in_lookup;
};

struct vfs_file {
    struct vfs_dentry *dentry;
    struct vfs_inode *inode;
    struct fuse_file_info info; /* as the daemon returned it */
    int flags;
    unsigned references; /* descriptors in all processes, mappings, and closes in progress */
    off_t position;
    uint64_t flock_owner;
    bool has_flock;
    uint32_t worker; /* at the start of its open */
};

#define VFS_OPCODES(X)                                                                             \
    X(LOOKUP)                                                                                      \
    X(FORGET)                                                                                      \
    X(GETATTR)                                                                                     \
    X(SETATTR)                                                                                     \
    X(MKDIR)                                                                                       \
    X(UNLINK)                                                                                      \
    X(RMDIR)                                                                                       \
    X(RENAME)                                                                                      \
    X(LINK)                                                                                        \
    X(OPEN)                                                                                        \
    X(CREATE)                                                                                      \
    X(READ)                                                                                        \
    X(WRITE) X(FLUSH) X(FSYNC) X(RELEASE) X(OPENDIR) X(READDIRPLUS) X(RELEASEDIR) X(SETLK)         \
        X(FLOCK) X(SYMLINK) X(READLINK) X(FSYNCDIR) X(GETLK)
#define X(name) VFS_##name,
enum vfs_opcode { VFS_OPCODES(X) };
#undef X

/* The handlers' opaque request: the arguments, then the reply. */
struct fuse_req {
    struct list link;
    struct vfs *vfs;
    struct fiber *waiter;    /* NULL: a background request */
    struct vfs_dentry *pins; /* of a background request, until it is answered */
    struct fuse_ctx ctx;
    enum vfs_opcode opcode;
    uint64_t number, other_number;
    const char *name, *other_name;
    struct fuse_file_info info;
    bool has_info;
    uint64_t count; /* lookups to forget, or bytes */
    off_t offset;
    int flags;
    struct stat change;
    struct flock lock;
    const void *bytes;
    void *out;

    bool is_read;        /* by the daemon */
    bool is_signalled;   /* the kernel has an INTERRUPT for it */
    bool is_interrupted; /* the daemon has read that */
    fuse_interrupt_func_t on_interrupt;
    void *interrupt_arg;

    /* crashes/device.c */
    uint64_t unique, kernel_handle;
    uint32_t first_worker;
    const void *handler; /* the `mount` whose handler got it last; or NULL */

    bool is_answered;
    int error; /* negative */
    struct fuse_entry_param entry;
    size_t done;
};

/* An entry of a READDIRPLUS reply. */
struct vfs_dirent {
    struct fuse_entry_param entry;
    off_t next;
    char name[VFS_NAME_BYTES];
};

/* --- vfs_process.c */

/* The thread that is running. */
struct vfs_process *vfs_caller(void);
struct vfs_process *vfs_leader(struct vfs_process *process);

/* --- vfs_request.c */

/* Sends a request and waits. Returns its error. */
int vfs_request(struct vfs_process *process, struct fuse_req *request);
/* Its caller has got a signal. */
void vfs_interrupt(struct fuse_req *request, bool is_fatal);
/* Sends a copy; nobody waits for the reply. */
void vfs_request_later(struct vfs *vfs, const struct fuse_req *request);
/* Hands the next request to the daemon; NULL if there is none. */
struct fuse_req *vfs_read_request(struct vfs *vfs);
/* Takes the daemon's reply, with an errno or 0. */
void vfs_answer(struct fuse_req *request, int error);

/* --- crashes/device.c: the same two through the filter of -o recover, which may keep a request */

struct fuse_req *vfs_filter_request(struct vfs *vfs);
void vfs_filter_reply(struct fuse_req *request, int error);

/* --- vfs_cache.c */

void *vfs_alloc(struct vfs *vfs, size_t size);
void vfs_fail(struct vfs *vfs, const char *format, ...) __attribute__((format(printf, 2, 3)));

void vfs_begin_call(struct vfs_process *process, const char *call, bool has_path);
/* Returns `result`. */
int vfs_end_call(struct vfs_process *process, int result, const char *path, const char *other);
/* Keeps the dentry until the system call ends or is retried. */
struct vfs_dentry *vfs_hold(struct vfs_process *process, struct vfs_dentry *dentry);
void vfs_release_held(struct vfs_process *process);

void vfs_lock(struct fiber *fiber, struct vfs_inode *inode);
void vfs_lock_shared(struct fiber *fiber, struct vfs_inode *inode);
void vfs_unlock(struct vfs_inode *inode);

/* Takes the attributes of a reply, unless they have changed since `version` (0: take them). */
void vfs_take_attributes(struct vfs *vfs, struct vfs_inode *inode,
                         const struct fuse_entry_param *entry, uint64_t version);
/* Asks for the attributes unless they are cached. `file` and `out` may be NULL. */
int vfs_getattr(struct vfs_process *process, struct vfs_inode *inode, struct vfs_file *file,
                struct stat *out);
/* A permission check, which needs the mode and owner. */
int vfs_permission(struct vfs_process *process, struct vfs_inode *inode);
/* This host has changed the inode's size, times or link count. */
void vfs_touch(struct vfs *vfs, struct vfs_inode *inode);
/* The same after a write that ended at `end`. */
void vfs_extend(struct vfs *vfs, struct vfs_inode *inode, off_t end);
/* Waits until no page is locked. Returns the VFS_FILE_BYTES bytes of all pages, valid or not. */
uint8_t *vfs_await_pages(struct fiber *fiber, struct vfs_inode *inode);
void vfs_drop_pages(struct fiber *fiber, struct vfs_inode *inode);

/* Finds a name in the cache or asks the daemon. *out is held, and may be negative. */
enum { VFS_FORCE = 1, VFS_IS_LOCKED = 2 };
int vfs_lookup(struct vfs_process *process, struct vfs_dentry *parent, const char *name, int flags,
               struct vfs_dentry **out);
/* Enters the reply to a LOOKUP, CREATE and so on, and counts the lookup. Returns a held dentry. */
struct vfs_dentry *vfs_enter(struct vfs_process *process, struct vfs_dentry *parent,
                             const char *name, const struct fuse_entry_param *entry,
                             uint64_t version);
void vfs_unhash(struct vfs *vfs, struct vfs_dentry *dentry);
void vfs_move(struct vfs *vfs, struct vfs_dentry *dentry, struct vfs_dentry *parent,
              const char *name);
void vfs_put(struct vfs *vfs, struct vfs_dentry *dentry);

/* --- vfs_file.c */

/* Completes an open whose OPEN or CREATE has succeeded. */
struct vfs_file *vfs_file_new(struct vfs_process *process, struct vfs_dentry *dentry, int flags,
                              const struct fuse_file_info *info);
/* Drops a file that never got a descriptor. */
void vfs_file_release(struct vfs_file *file);
int vfs_visit_inode(struct vfs_process *process, struct vfs_inode *inode,
                    const struct notifier_visit *visit);
int vfs_setattr(struct vfs_process *process, struct vfs_inode *inode, struct vfs_file *file,
                int to_set, const struct stat *change);

#endif
