/* Open file descriptions, and the drafts of those that truncate their file. */
#ifndef FUSE_DESCRIPTION_H
#define FUSE_DESCRIPTION_H

#include "data.h"
#include "fuse/sys/holders.h"
#include "opener.h"

/* In inode->pages_version: the kernel may have pages of any version. 0 means that it has none. */
enum { PAGES_MIXED = 1 };

/* Made by open, and shared by all copies of the descriptor in any process. */
struct description {
    struct list link;  /* in data->descriptions */
    struct data *data; /* a reference; truncation may exchange it for a draft */
    bool is_append, can_read, can_write;
    bool is_direct;     /* reads and writes bypass the kernel's pages */
    bool has_pages;     /* reads use pages that earlier opens may have left */
    bool was_nameless;  /* opened through /proc after the file had lost its name */
    bool is_used;       /* truncated or written to */
    bool has_truncated; /* by O_TRUNC or later */
    bool is_blind;      /* has truncated, and /proc does not show its descriptors */
    bool is_closed;     /* no descriptor is left, but a mapping may be */
    bool has_seen_end;  /* its last read returned nothing */
    bool is_stale;      /* its changes were dropped, or its file has a successor */
    struct opener opener;
    uint64_t opened_us; /* monotonic */
    uint64_t position;  /* after the last write */
    struct holders holders;
    /* ops/file_lock.c */
    bool is_sharing;          /* counts as a writer, although it cannot write */
    uint32_t lock_generation; /* 0: it holds no lock */
    uint64_t lock_owner;      /* of its byte-range locks; 0: it has never had one */
};

static inline struct description *description_of(const struct fuse_file_info *file)
{
    return (struct description *)(uintptr_t)file->fh;
}

/* Fills in `file` for the reply to OPEN or CREATE. With `has_pages`, the kernel's pages must be of
 * description_pages_version. */
struct description *description_open(struct data *data, struct fuse_file_info *file,
                                     const struct opener *opener, bool has_pages);
void description_close(struct description *description);
/* The description that this thread has just opened for writing, or NULL. The kernel asks for the
 * truncation of O_TRUNC without naming it. */
struct description *description_find_opened(const struct inode *inode, pid_t opener);
/* Whether a write-only description is so new that its truncation may still arrive. */
bool description_may_be_opening(const struct data *data);
/* Truncates to nothing. A write-only description gets a draft. */
void description_truncate(struct description *description, bool is_opening);
/* Call this before the first change of each write, allocation or resize. */
void description_begin_change(struct description *description);
/* How a change through this description that is not an append counts. */
enum data_change description_change_kind(const struct description *description);
/* ESTALE or EIO if the description may no longer change the file; else 0. */
int description_write_error(const struct description *description);
/* The inode has passed to a file that took its name. Only appenders and truncating writers follow. */
void description_note_succession(struct data *data);
void description_note_abandoned(struct data *data);

/* --- The kernel's pages */

/* Identifies the data's version in inode->pages_version. */
uint64_t description_pages_version(const struct data *data);
bool description_has_page_readers(const struct inode *inode);
/* The file's bytes have changed. With `drops_pages`, readers must not keep their pages. */
void description_note_changed(struct inode *inode, bool drops_pages);

/* --- Locks */

bool description_has_lock(const struct data *data);
/* Whether the mount has lost the lock that was taken through the description. */
bool description_lock_is_lost(const struct description *description);
bool description_has_lost_lock(const struct data *data);

/* --- Drafts */

/* The draft that this thread sees, or NULL. */
struct data *drafts_find(const struct inode *inode, pid_t caller);
/* That draft, or else inode->data, which may be NULL. */
struct data *drafts_or_data(const struct inode *inode, pid_t caller);
/* The apart inode under which this thread sees a draft of that name, or NULL. */
struct inode *drafts_find_apart(const struct inode *directory, const char *name, pid_t caller,
                                const struct mount *mount);

#endif
