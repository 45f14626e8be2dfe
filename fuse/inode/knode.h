/* The kernel's inodes ("knodes"), and the names under which the kernel may have them. knode.c has
 * the rules.
 *
 * A struct inode stands for a file, a struct knode for one FUSE node id, and a struct dentry for a
 * name under which the kernel may have a knode. On x86-64 they take 376, 256 and 72 bytes, plus the
 * path and the name. A file usually has one of each. With hash tables and the allocator's overhead,
 * that is about 0.9 KiB. */
#ifndef FUSE_KNODE_H
#define FUSE_KNODE_H

#include "base/hashtab.h"
#include "fuse/sys/sharers.h"
#include "inode.h"

struct mount;

enum { PAGES_MIXED = 1 }; /* as pages_version: the kernel may have pages of any version */
enum { KNODE_FORMER_NAMES = 4 };

/* One FUSE node id. The kernel has one size and one set of pages for it. Times are monotonic. */
struct knode {
    uint64_t number;  /* the node id; never reused */
    uint64_t lookups; /* held by the kernel, and one for each description */
    struct inode *inode;
    struct list sibling;  /* in inode->knodes */
    struct list dentries; /* struct dentry */
    /* The reply that returned it last: the directory's knode, the name, and its serial. */
    uint64_t parent, name_hash, name_serial, returned_us;
    uint64_t made_us;
    uint64_t attributes_until_us; /* the kernel may cache them until then; 0: it does not */
    uint64_t timed_until_us;      /* the latest timeout of a name, even if revoked; 0: none */
    uint64_t untimed_until_us;    /* it gets no entry timeout until then */
    bool is_dead;                 /* the kernel has marked this directory as removed */

    /* ops/refusal.c */
    uint64_t refused_us;           /* the first of its recent refusals; or 0 */
    uint64_t refused_threads;      /* a bit for each of their callers, by hash */
    struct protection *protection; /* not NULL: requests are never refused */
    /* The names that renames have taken from it, latest first: 1 + the index in refused_names. */
    uint16_t former_slots[KNODE_FORMER_NAMES];

    /* ops/revisit.c */
    uint64_t revisited_us, revisited_name_serial;
    bool is_revisiting;
    bool is_peeking, is_refreshing; /* these two visits run beside any other */

    /* file/pages.c */
    struct list descriptions;
    struct list bypasses;   /* P11: the drops of pages that a write has bypassed */
    uint64_t pages_version; /* of the bytes in its pages; 0: it has none */
    uint64_t size;          /* as last reported to the kernel */
    uint64_t larger_size;   /* an earlier one that the kernel may have kept; or 0 */
    bool has_other_size;    /* the kernel may have a smaller one, if it ignored that report */
    bool lacks_appends;     /* its size is to be raised when they are stored */
    uint32_t drops;         /* invalidations and raises that are under way */
    bool is_cut;            /* its latest truncation has lowered the size */
    bool is_unpinning;      /* the visitor is sending a SETATTR (P10) */
    uint64_t set_size;      /* in its reply, which the kernel may take late; UINT64_MAX: none yet */
    /* P10. The latest write that pins the size. Its end is 0 if it is known to have returned. */
    uint64_t write_start, write_end;
    uint64_t peeked_size, peeked_us; /* the kernel's size, and when that visit began */
    uint64_t raised_us;              /* a write may have raised the size too far until then */
    /* The least size at which the pages would show padding, or 0. The second counts only the
     * padding that no invalidation under way removes. */
    uint64_t padding_size, new_padding_size;
    mode_t mode; /* these three as last reported */
    uid_t uid;
    gid_t gid;
    uint64_t unsure_until_us; /* a permission check may have used older ones (ops/attr.c) */
    struct shown_numbers shown;
    struct twins *twins; /* NULL unless P9 applies */

    /* ops/replay.c: the sizes that the child of notify/ has got */
    struct replayed {
        bool is_used;         /* it has got any */
        uint64_t least, most; /* of those that the kernel may still have; UINT64_MAX and 0: none */
        uint64_t last, setattr_until_us;
    } replayed;
};

/* A name under which the kernel has cached a knode, or under which a rename(2) may be holding it. */
struct dentry {
    struct knode *knode;
    struct list sibling; /* in knode->dentries */
    struct dentry *next; /* with the same parent and name, most recently returned first */
    uint64_t parent;     /* the directory's knode */
    uint64_t serial;     /* changes whenever a reply returns it */
    uint64_t timed_us, timed_until_us; /* its last entry timeout; 0: none, or it has expired */
    bool is_reset;                     /* the last reply for this name gave it no timeout */
    bool is_revoked;                   /* an expiry was started since it was returned */
    bool is_checked;                   /* ops/dentry_change.c */
    char name[];
};

struct knode_table {
    struct hashtab by_number, dentries;
    uint64_t last_number, last_serial;
};

#define KNODE(link) container_of(link, struct knode, sibling)
#define DENTRY(link) container_of(link, struct dentry, sibling)

/* The new table has the root's knode. End it before the inode table. */
void knode_table_init(struct mount *mount);
void knode_table_fini(struct mount *mount);

/* NULL if the kernel has forgotten it. */
struct knode *knode_find(const struct mount *mount, uint64_t number);
/* Count a lookup for the new knode at once. */
struct knode *knode_new(struct mount *mount, struct inode *inode);
void knode_forget(struct mount *mount, struct knode *knode, uint64_t lookups);
/* Makes it the first choice of lookups. */
void knode_prefer(struct knode *knode);
/* Makes the knode of a closed regular file stand for another such file (N7). */
void knode_transfer(struct mount *mount, struct knode *knode, struct inode *inode);
uint64_t knode_hash_name(const char *name);
/* Notes that the kernel has the knode under this name now. */
void knode_place(struct knode *knode, uint64_t parent, const char *name);

/* Whether any lookup may return it under this name (N1). */
bool knode_may_have_name(const struct knode *knode, uint64_t parent, const char *name);
/* Whether requests for it can come through a descriptor, or without a check of its attributes. Such
 * a knode is awaited and not refused (N3). */
bool knode_is_awaited(const struct knode *knode);
bool knode_is_timed(const struct knode *knode);
/* Whether the kernel has this directory, and all above it, where they are now. */
bool knode_is_in_place(const struct mount *mount, const struct knode *knode);
/* A path by which users know the inode, as a string to free. The inode of a file with hard links has
 * none of its own, so one of the names that the kernel knows stands in. */
char *knode_find_path(const struct mount *mount, const struct inode *inode);

/* The inode that was last seen under this name, also through a hard link; or NULL. `parent` is the
 * directory's knode. */
struct inode *knode_find_child(struct mount *mount, uint64_t parent, const char *name);

enum { KNOWN_NAMES_MAX = 8 };

struct known_name {
    const struct inode *directory;
    const char *text;
};

/* Fills in the file's name, or some of the hard links that the kernel knows, and returns their
 * number. They are valid until the next wait. */
size_t knode_list_names(const struct mount *mount, const struct inode *inode,
                        struct known_name names[KNOWN_NAMES_MAX]);

/* The first of the name's dentries, or NULL. */
struct dentry *dentry_first(const struct mount *mount, uint64_t parent, const char *name);
/* The name's dentry for one knode, or NULL. */
struct dentry *dentry_find(const struct mount *mount, uint64_t parent, const char *name,
                           uint64_t number);
/* Notes that a reply returns the knode under this name, without a timeout so far. */
struct dentry *dentry_add(struct mount *mount, struct knode *knode, uint64_t parent,
                          const char *name);
/* For knode_record.c: the same for an earlier reply, which had this serial. */
struct dentry *dentry_insert(struct mount *mount, struct knode *knode, uint64_t parent,
                             const char *name, uint64_t serial);
void dentry_remove(struct mount *mount, struct dentry *dentry);
bool dentry_has_name(const struct dentry *dentry, uint64_t parent, const char *name);
bool dentry_is_timed(const struct dentry *dentry);

#endif
