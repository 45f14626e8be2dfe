/* Finds the record of an inode's file, wherever other clients have moved it. */
#ifndef FUSE_LOCATE_H
#define FUSE_LOCATE_H

#include "fuse/inode/inode.h"
#include "fuse/op/op.h"
#include "op_request.h"
#include "resolve.h"

/* What was read from a directory is read again if the marker has changed meanwhile, because the
 * directory may have been away. The bound is for directories whose time is written all the time. */
enum { LOCATE_REREADS_MAX = 4 };

/* A linked inode, as read by op_locate_linked. */
struct linked {
    struct cairn_meta meta;
    uint64_t device;
    uint32_t count;
    uint64_t count_version; /* 0: there is no count */
    uint64_t count_time_us;
};

enum { LOCATE_LEFT_MAX = 8 };

/* Zero it before its first use. It holds nothing between two uses. */
struct locate {
    struct linked linked; /* the result of op_locate_linked */
    /* Private. */
    struct mount *mount;
    struct inode *inode;      /* what is sought; a reference */
    struct inode *directory;  /* how far the walk to the new name has come; a reference */
    struct mapping_path path; /* where it is sought */
    struct cairn_meta meta;   /* what was found there */
    struct resolve resolve;
    uint64_t *ancestors; /* of `path`; NULL before the first note */
    size_t ancestor_count;
    uint64_t name_serial, cache_turn, request_id;
    unsigned steps, misses;
    bool is_cancelled, has_tried_former;
    uint64_t left[LOCATE_LEFT_MAX]; /* hashes of the keys whose own notes it has followed */
    size_t left_count;
    void (*linked_read)(struct locate *locate, int error);
    void (*done)(void *arg, int error);
    void *arg;
};

/* Verifies that the inode's file is at its path, or else follows the forwarding notes and moves the
 * inode. After success inode->meta is current. An implicit directory is located by the nearest
 * directory above it that has an id.
 *
 * `done` may be called before this returns. Its error is ESTALE if the file was not found. A
 * directory is then displaced, and a file is left as it is. */
void locate_start(struct locate *locate, struct mount *mount, struct inode *inode,
                  void (*done)(void *arg, int error), void *arg);
void op_locate(struct op *op, struct locate *locate, struct inode *inode, op_step step);
/* Whether the inode must be located before it takes this record from its key. A new put of an open
 * plain key may have overwritten the file, or may have followed its rename. */
bool locate_must_verify(const struct inode *inode, const struct cairn_meta *meta);
/* Like inode_is_file, but false if that must be verified. A key that has changed before each of
 * several `attempts` is taken as it is, so that a busy one stays usable. */
bool locate_is_file(const struct mount *mount, const struct inode *inode,
                    const struct cairn_meta *meta, unsigned attempts);

/* Reads the linked inode that a hard link's own record points to. The error is ENOENT if it is
 * gone. */
void op_locate_linked(struct op *op, struct locate *locate, const struct cairn_meta *link,
                      op_step step);
/* Takes in the link count and the device number. */
void linked_note(const struct linked *linked, struct inode *inode);

#endif
