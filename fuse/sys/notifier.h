/* Kernel invalidations. Those that can block run on threads of their own, because they may wait for
 * a request that only the event loop can answer. Call these functions from the event loop only. */
#ifndef FUSE_NOTIFIER_H
#define FUSE_NOTIFIER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

struct inode;
struct notifier;

/* Runs in notifier_step, with error 0 except for notifier_visit and notifier_raise. */
typedef void (*notifier_done)(void *arg, int error);

/* `fd` is /dev/fuse. Returns NULL if the threads cannot be started. They end with the process, which
 * must not join them: the kernel may block them until the process is gone. */
struct notifier *notifier_new(int fd, const char *mountpoint);
/* Readable when notifier_step has callbacks to run. */
int notifier_fd(const struct notifier *notifier);
void notifier_step(struct notifier *notifier);
/* Whether no thread has work, or is blocked in the kernel. */
bool notifier_is_idle(const struct notifier *notifier);
/* The opposite, except that callbacks which have yet to run do not count. */
bool notifier_is_working(struct notifier *notifier);
/* The kernel has dropped all inodes without a FORGET, or its requests are no longer answered. Later
 * invalidations complete without being sent. */
void notifier_note_unmount(struct notifier *notifier);

/* Invalidates an inode's attributes, and those in replies that are still on their way to it. Does
 * not block. Returns 0, or -ENOENT if the kernel does not have the inode. */
int notifier_drop_attributes(struct notifier *notifier, uint64_t number);
/* Invalidates an inode's pages and attributes; waits for reads in progress. Calls with the same
 * `file` complete in order, and do not wait for other files. `done` may be NULL. */
void notifier_drop_pages(struct notifier *notifier, const struct inode *file, uint64_t number,
                         notifier_done done, void *arg);
/* The same, for only the pages that have a byte of [start, end). */
void notifier_drop_range(struct notifier *notifier, const struct inode *file, uint64_t number,
                         uint64_t start, uint64_t end, notifier_done done, void *arg);
/* Raises the kernel's size of a file to at least `size`, by storing the last byte in its pages. That
 * happens in order with the invalidations of its pages. */
void notifier_grow(struct notifier *notifier, const struct inode *file, uint64_t number,
                   uint64_t size, uint8_t last, notifier_done done, void *arg);
/* Makes the kernel look a name up again; waits for the directory's lock. `done` may be NULL. */
void notifier_expire_name(struct notifier *notifier, uint64_t parent, const char *name, size_t size,
                          notifier_done done, void *arg);

enum visit_kind {
    VISIT_STAT,    /* lstat */
    VISIT_CHOWN,   /* chown(-1, -1), which sends a SETATTR under the inode's lock */
    VISIT_REFRESH, /* a statx that always sends a GETATTR */
    VISIT_PEEK,    /* a statx that never sends one, and so returns the kernel's size */
    VISIT_KINDS,
};

struct notifier_visit {
    enum visit_kind kind;
    const char *path; /* below the mount point; NULL: the file that `thread` has open as `fd` */
    pid_t thread;
    int fd;
    dev_t device;    /* all but VISIT_STAT fail on another one */
    uint64_t number; /* VISIT_REFRESH and VISIT_PEEK fail on another node id */
    uint64_t *size;  /* for the result of VISIT_PEEK; it must last until `done` */
};

/* Has a child process make a system call on a file. `done` gets an error if that fails. A visit waits
 * only for earlier ones of its kind, and VISIT_REFRESH for none. */
void notifier_visit(struct notifier *notifier, const struct notifier_visit *visit,
                    notifier_done done, void *arg);
/* The `arg` of the visit that this thread is making, or NULL. */
void *notifier_visit_of(const struct notifier *notifier, pid_t thread);

enum notifier_event {
    NOTIFIER_CREATE,
    NOTIFIER_DELETE,
    NOTIFIER_ATTRIB,
    NOTIFIER_MODIFY,
    /* IN_MODIFY, and for a regular file also IN_CLOSE_WRITE. An executable file gets only the first,
     * and the error ETXTBSY: nobody could start it while it is open for writing. */
    NOTIFIER_WRITE,
};

struct notifier_call {
    enum notifier_event event;
    bool is_directory;
    bool needs_lookup; /* of the last component, even if the kernel has cached it */
    bool may_detach;   /* the name's dentry; the call gives EEXIST if that would unmount anything */
    dev_t device;      /* of the mount */
    _Atomic pid_t *child; /* has the child's pid from before its first call to its end; or NULL */
};

/* Starts the thread for notifier_raise, and returns whether it could. */
bool notifier_start_events(struct notifier *notifier);
/* Has a child process make the system calls that raise an inotify event for a path below the mount
 * point. `done` gets their errno, or ECHILD if the child was killed or could not be started. */
void notifier_raise(struct notifier *notifier, const char *path, const struct notifier_call *call,
                    notifier_done done, void *arg);
/* Whether this thread is that child. */
bool notifier_is_raising(const struct notifier *notifier, pid_t thread);

#endif
