/* Open file descriptions, and the bytes that each of them uses. description.c has the rules. */
#ifndef FUSE_DESCRIPTION_H
#define FUSE_DESCRIPTION_H

#include "data.h"
#include "fuse/sys/holders.h"
#include "locked.h"
#include "opener.h"

/* Made by open, and shared by all copies of the descriptor in any process. */
struct description {
    struct list link;  /* in data->descriptions */
    struct data *data; /* a reference; it can be another one after any wait */
    struct list in_knode;
    struct knode *knode;
    bool is_append, can_read, can_write;
    bool is_direct;              /* reads and writes bypass the kernel's pages */
    bool has_pages;              /* reads use pages that earlier opens may have left */
    bool is_used;                /* truncated or written to */
    bool has_truncated;          /* by O_TRUNC or later */
    bool has_edits, has_appends; /* that are not stored yet */
    bool is_hidden;              /* has truncated, and /proc does not show its descriptors */
    bool is_closed;              /* no descriptor is left, but a mapping may be */
    bool was_flushed;            /* some descriptor of it was closed after its last write */
    bool is_stale;               /* its changes were dropped */
    bool is_superseded;          /* its inode has passed to the file that took the name */
    struct opener opener;
    uint64_t opened_us; /* monotonic */
    uint64_t position;  /* after the last write */
    struct holders holders;
    bool has_locked;       /* ever; it then counts as a writer, even if it cannot write */
    struct locker *locker; /* belongs to ops/file_lock.c; NULL until its first lock request */
    /* pages.c, P7: whether its knode may have pages of a former version, and which are not. */
    bool has_old_pages;
    struct ranges new_pages;
    /* For shm/. */
    struct member *member; /* or NULL */
    bool is_local_memory;  /* its file's bytes and locks stay on this host */
    bool is_expelled;      /* it counts as having lost a lock */
    bool has_faulted;      /* a page fault has come through it */
    bool is_no_region;     /* its mappings are known not to be shared memory */
    bool seems_unchanged;  /* they had no changes when the mount looked */
    bool has_late_changes; /* they have had some since */
    uint8_t unsure_reads;  /* page reads that have waited for /proc */
};

#define DESCRIPTION(link_) container_of(link_, struct description, link)
#define KNODE_DESCRIPTION(link_) container_of(link_, struct description, in_knode)

static inline struct description *description_of(const struct fuse_file_info *file)
{
    return (struct description *)(uintptr_t)file->fh;
}

/* Fills in `file` for the reply to OPEN or CREATE. */
struct description *description_open(struct knode *knode, struct data *data,
                                     struct fuse_file_info *file, const struct opener *opener);
void description_close(struct description *description);
void description_move(struct description *description, struct data *data);

/* --- Changes */

/* Whether an open with these flags gets a draft of the working copy (O2). */
bool description_needs_draft(const struct data *working, int flags, pid_t opener);
/* Truncates the description's data to nothing. Except at the open, that may begin a draft. */
void description_truncate(struct description *description, bool is_opening);
/* The empty data has given way to another version. Each description that had truncated it does so
 * again at its first write. */
void description_defer_truncation(struct data *data);
/* Call these before and after each write, allocation or resize. */
void description_begin_change(struct description *description);
void description_note_change(struct description *description, enum data_change kind);
/* How a change through this description that is not an append counts. */
enum data_change description_change_kind(const struct description *description);
/* ESTALE or EIO if the description may no longer change the file; else 0. */
int description_write_error(const struct description *description);
/* Whether its close or unlock stores the data (O3). */
bool description_may_store(const struct description *description);
/* What a commit's result means for this description. Others' dropped changes are not its error. */
int description_store_error(const struct description *description, int error);

/* The changes are stored, except newer ones of the kind `rest`. */
void description_note_stored(struct data *data, enum data_change rest);
/* The edits are dropped, and perhaps the appends. */
void description_note_dropped(struct data *data, bool with_appends);
/* The inode has passed to a file that took its name. Only appenders and truncating writers follow. */
void description_note_succession(struct data *data);
bool description_has_appender(const struct data *data);
bool description_has_hidden(const struct data *data);

/* --- Versions and locks */

/* Whether it stays behind when its data is replaced (O4). */
bool description_keeps_version(const struct description *description);
/* It has taken a lock, and follows the working copy from now on. */
void description_note_lock(struct description *description);

/* --- Copies of the descriptor, as far as /proc shows them */

/* Whether any may be left after the close by this thread. */
bool description_may_have_copies(const struct description *description, pid_t closing);
/* Whether the thread's process, or one of its ancestors, has one. */
bool description_is_inherited(const struct description *description, pid_t thread);

#endif
