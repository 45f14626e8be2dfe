/* The inodes of the past that the kernel knows.
 *
 * They are separate from the inodes of the present, because none of their rules apply: the past has
 * no renames and needs no leases. An inode stands for a path at a commit time. */
#ifndef FUSE_PAST_INODE_H
#define FUSE_PAST_INODE_H

#include "base/hashtab.h"
#include "fuse/op/op.h"
#include "past.h"

enum { PAST_ATTR_TIMEOUT_S = 3600 }; /* attributes at a commit time never change */

enum past_kind {
    PAST_SNAPSHOTS, /* DIR/.cairn-snap */
    PAST_FILES,     /* DIR/.cairn-history */
    PAST_VERSIONS,  /* DIR/.cairn-history/NAME, for a file or a subdirectory */
    PAST_DIRECTORY, /* a directory at a commit time */
    PAST_FILE,      /* any other file at a commit time */
};

struct past_rights {
    uid_t uid;
    gid_t gid;
    mode_t mode;
};

struct past_inode {
    uint64_t number;  /* the kernel's node id */
    uint64_t lookups; /* held by the kernel */
    enum past_kind kind;
    uint64_t time;                   /* 0 for the first three kinds */
    struct cairn_snapshot *snapshot; /* reads at `time`; or NULL */
    uint64_t salt;                   /* for st_ino; the same in the whole tree below a point */
    uint64_t parent_ino;
    struct stat stat;
    struct cairn_meta meta; /* zero for an implicit directory, and for the first three kinds */
    bool was_absent;        /* of a point: the directory did not exist at `time` */
    /* Of a point or a version: the directories above it as they were at `time`. */
    struct past_rights *above;
    size_t above_count;
    size_t path_size;
    char path[]; /* of DIR, of FILE, or of the file itself; NUL-terminated */
};

struct past {
    struct past_settings settings;
    struct hashtab inodes; /* by number */
    uint64_t seed;         /* keeps users from choosing names whose numbers collide */
    bool is_whole;         /* the root is in the past */
    double entry_timeout_s;
    struct list pins;    /* past_pin.h */
    uint64_t changed_us; /* when this mount last created or removed a snapshot; monotonic */
};

/* Whether the kernel's node id belongs to the past. */
bool past_owns(const struct mount *mount, uint64_t number);
/* Returns NULL if the kernel does not know the inode. */
struct past_inode *past_inode_find(const struct mount *mount, uint64_t number);

/* Makes an inode that is not in the table yet, for `name` in a directory of the past or, with
 * `parent` NULL, in the present directory `path`. */
struct past_inode *past_inode_new(struct mount *mount, const struct past_inode *parent,
                                  const char *name, enum past_kind kind, uint64_t time,
                                  const struct mapping_path *path);
/* For an inode that is not in the table. Accepts NULL. */
void past_inode_free(struct past_inode *inode);
/* Sets the attributes from a record, which is NULL for an implicit directory. */
void past_inode_describe(const struct mount *mount, struct past_inode *inode,
                         const struct cairn_meta *meta);
/* Takes the inode and counts a lookup. Returns it, or the equal one that was in the table. */
struct past_inode *past_inode_keep(struct mount *mount, struct past_inode *inode);
void past_inode_forget(struct mount *mount, uint64_t number, uint64_t lookups);

/* Fills in the inode's key, or the prefix of the keys in a directory. */
void past_inode_key(const struct mount *mount, const struct past_inode *inode,
                    struct mapping_target *out);
/* The st_ino of a path. `record` may be NULL; for a hard link it must be the link's own record. */
uint64_t past_shown_number(uint64_t salt, const char *path, size_t path_size,
                           const struct cairn_meta *record);
/* The salt of `name` in a directory of the past. */
uint64_t past_salt(const struct past_inode *parent, const char *name);

#endif
