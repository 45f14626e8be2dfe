/* What the files of this directory share. A *handle* is always as the kernel has it. */
#ifndef FUSE_RECOVERY_PRIVATE_H
#define FUSE_RECOVERY_PRIVATE_H

#include "fuse/file/description.h"
#include "fuse/keeper/requests.h"
#include "mount_recovery.h"

struct recovery {
    int fd;
    const char *mountpoint;
    uint64_t *inherited; /* the ids of earlier workers' requests, oldest first */
    size_t inherited_count, inherited_next;
    struct list held; /* filter.c: requests that wait for the drops */
    uint64_t swept_us;
    uint64_t quiet_us;       /* stop.c: no reminder is logged until then */
    struct hashtab listings; /* listings.c: of earlier workers' handles */
    /* reopen.c */
    struct hashtab descriptions; /* of earlier workers' handles */
    size_t drops;                /* of pages, under way; 1 more before they begin */
    uint64_t *unloaded;          /* the handles whose files are still to be loaded */
    size_t unloaded_count, loads;
    bool may_load;
};

/* --- mount_recovery.c */

/* Logs and counts a file whose changes a crash has taken. */
void recovery_note_loss(struct mount *mount, const char *path);

/* --- stop.c */

bool stop_is_on(const struct mount *mount);
/* Stops the mount, also after an acceptance. The log names the thread `hit`, which may be gone or
 * 0. */
void stop_begin(struct mount *mount, pid_t hit);
/* The same for changes that the crash with this number has taken, unless that crash is accepted.
 * Crashes count from 1. */
void stop_note_loss(struct mount *mount, uint64_t crash, pid_t hit);
uint64_t stop_last_crash(const struct mount *mount);
/* Logs how to end the stop, if there is one, at a limited rate. */
void stop_remind(struct mount *mount);
/* Logs and counts the file once. If the mount is stopped, the file is hidden until that ends.
 * `has_name`: the cluster may have it under the inode's path. */
void stop_add_file(struct mount *mount, const struct inode *inode, bool has_name);
/* Whether the file must not be opened, or the directory's listing must end with an error. */
bool stop_hides(const struct mount *mount, const struct inode *inode);

/* --- handles.c */

/* What a crash has taken from a description. All are final. */
enum handle_loss {
    LOSS_NONE,
    LOSS_FILE,    /* only this host had its file, which was removed or is of the past */
    LOSS_LOCK,    /* or its share in the ownership of a file (shm/) */
    LOSS_CHANGES, /* its own, or those of another description of the file */
};

enum handle_mark {
    MARK_LOADED = 1,     /* its data had the bytes of the record in `meta` */
    MARK_LOCAL = 2,      /* the cluster does not have those bytes */
    MARK_LOCKED = 4,     /* ever */
    MARK_MEMBER = 8,     /* of a confirmed ownership */
    MARK_INDEX = 16,     /* of SQLite, which never leaves this host (shm/database.c) */
    MARK_MAPPED = 32,    /* it may have changed the knode's pages */
    MARK_OLD_PAGES = 64, /* some of those may be of an earlier version */
    MARK_STALE = 128,    /* its changes were dropped */
    MARK_TRUNCATED = 256,
    MARK_POSTPONED = 512, /* its first write repeats that truncation */
    MARK_MAKER = 1024,
    MARK_FLUSHED = 2048,
    MARK_UNCHANGED = 4096, /* its mappings are not known to have changes */
    MARK_EXEMPT = 8192,
};

/* What changes while a description is open. */
struct handle_state {
    struct cairn_meta meta;
    uint64_t shown_number;
    unsigned marks;
    enum description_custody custody;
};

/* LEDGER_HANDLE */
struct handle_record {
    uint64_t knode;
    uint64_t unique; /* of the request that opened it */
    struct opener opener;
    enum description_caching caching;
    struct handle_state state;
    enum handle_loss loss;
    uint64_t crash; /* the number of the one that has caused the loss */
    bool is_past;   /* it has no description */
    bool has_failed_read;
};

/* NULL for a directory of the present, and for a handle of the child of notify/. The record is
 * valid until the handle's next change. */
const struct handle_record *handles_find(const struct mount *mount, uint64_t handle);
void handles_put(struct mount *mount, uint64_t handle, const struct handle_record *record);
/* The reply to this request is about to open a regular file, or anything of the past. */
void handles_add(struct mount *mount, uint64_t handle, const struct fuse_in_header *request);
/* Brings the records of open and of changed files up to date. Call it before each reply, and before
 * the loop sleeps. */
void handles_settle(struct mount *mount);
void handles_release(struct mount *mount, uint64_t handle);

/* A call through an earlier worker's handle is about to fail. */
void handles_lose_read(struct mount *mount, uint64_t handle, pid_t thread);
void handles_lose_write(struct mount *mount, uint64_t handle, pid_t thread);
void handles_lose_lock(struct mount *mount, uint64_t handle, pid_t thread);

/* --- reopen.c */

/* Gives each recorded handle a description. It reads the records of unstored changes, and marks
 * those as lost that it cannot restore. Call it after requests_take_over. */
void reopen_all(struct mount *mount);
/* The description of an earlier worker's handle, or NULL. */
struct description *reopen_find(const struct mount *mount, uint64_t handle);
/* Whether the bytes that the description read before the crash are known to be gone. */
bool reopen_lacks_bytes(const struct description *description);
void reopen_drop_pages(struct mount *mount);
/* Starts loads of the reopened files. */
void reopen_tick(struct mount *mount);

/* --- listings.c */

/* The reply to a READDIR of the present is about to be sent. */
void listings_note(struct mount *mount, uint64_t handle);
/* The listing for an earlier worker's handle, or NULL. With a request's `offset`, it is made ready
 * to continue there. */
struct dir *listings_reopen(struct mount *mount, uint64_t handle, uint64_t knode,
                            const uint64_t *offset);
void listings_release(struct mount *mount, uint64_t handle);

#endif
