/* Open files as the kernel has them: what ops_file.c and ops_close.c share. */
#ifndef FUSE_OPS_FILE_H
#define FUSE_OPS_FILE_H

#include "fuse/sys/holders.h"
#include "fuse/op/op.h"

/* An open file description: made by open, shared by all descriptors that were copied from the first
 * one, in whichever process. */
struct description {
    struct description *next, **link;
    struct data *data; /* a reference */
    bool is_append, can_read, can_write;
    bool is_direct;    /* reads and writes bypass the kernel's pages */
    bool has_pages;    /* reads go through pages that may be there from before */
    bool was_nameless; /* opened through /proc when the file had no name any more */
    pid_t opener;
    struct holders holders;
    bool is_used;      /* truncated or written to */
    bool has_seen_end; /* by its last read */
    uint64_t position; /* behind what was written last */
    /* ops_lock.c */
    bool is_sharing;          /* counts as a writer, though it can't write */
    uint32_t lock_generation; /* 0: it has no lock */
    uint64_t lock_owner;      /* of fcntl's locks */
};

struct description *description_of(const struct fuse_file_info *file);
/* Takes over the reference to the data. */
struct description *description_open(struct mount *mount, struct data *data,
                                     const struct fuse_file_info *file, pid_t opener);
/* The one that a thread has just opened for writing only: the kernel asks for O_TRUNC's truncation
 * without naming it. NULL without one. */
struct description *description_find_opened(const struct mount *mount, const struct inode *inode,
                                            pid_t opener);
void description_close(struct description *description);
/* Somebody reads the node through such pages. */
bool description_has_pages(const struct mount *mount, const struct inode *inode);
/* Truncation to nothing, as part of the open or later. Where others read the file, and this one
 * doesn't, a draft is begun. */
void description_replace(struct description *description, bool is_opening);

/* Puts what a new file's record says into op->attributes; false after the operation failed. */
bool create_prepare(struct op *op);

/* The mount has lost the lock that was taken through it: EIO. */
bool lock_is_lost(struct mount *mount, const struct description *description);
/* A descriptor is closed: true when its program had locks, which end; the request is answered then. */
bool lock_close(fuse_req_t request, const struct fuse_file_info *file);
/* There is no descriptor any more. */
void lock_release_last(struct mount *mount, const struct fuse_file_info *file);

/* Something was written: what may be stored before the file is closed will be, soon. */
void mount_note_written(struct mount *mount, struct data *data);

#endif
