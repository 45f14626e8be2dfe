/* The nodes that the kernel knows, by number and by path. */
#ifndef FUSE_INODE_H
#define FUSE_INODE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/cairn.h"

struct data;

enum { INODE_ROOT = 1 };

struct inode {
    uint64_t number;       /* the kernel's node id; never used again while mounted */
    uint64_t shown_number; /* st_ino: hash of the path at birth, so that it is the same after a
                              remount */
    uint64_t lookups;      /* what the kernel will forget */
    uint32_t references;   /* of operations, open files, virtual directories */
    bool is_directory;
    uint32_t type; /* of what is neither directory nor regular file: S_IFLNK, S_IFIFO, …; else 0 */
    uint64_t device; /* st_rdev of a device */
    uint32_t names;  /* of a file that has several: hard_links.c; else 0 */
    uint64_t read_us; /* st_atime, if somebody has set it here; 0: as st_mtime */
    uint64_t lock_place[2];             /* lock_place.c: where its locks stand, or stood last */
    uint32_t lock_number;               /* of the file that they are on; 0: it has none */
    uint64_t lock_time_us;              /* of the record that had this number */
    uint64_t moved_version, changed_us; /* folder_time.c: the folder's ctime, while its record is of that version */
    bool is_detached;  /* found by number only: deleted, replaced, or apart */
    bool is_apart;     /* a second node of the file that its path names */
    bool is_virtual;   /* a directory for pieces that no key lies below yet; holds one reference */
    struct data *data; /* while open, or while a change is under way; not a reference */
    /* What a lookup or a listing has just read, good until fresh_until_us (monotonic). */
    bool has_fresh_meta;
    bool is_listed;  /* fresh from a listing: may answer one lookup */
    bool is_awaited; /* listed, and not looked up since */
    uint64_t fresh_until_us;
    int32_t fresh_for; /* of a file: the thread that asked */
    bool is_fresh_by_read; /* it was read since: then that answers only what the kernel asks for itself */
    int32_t refused_for; /* nameless: a thread that was told to look the name up again */
    struct cairn_meta fresh_meta;
    uint64_t told_until_us; /* the kernel may go by what it was told until then (cache.c) */
    uint64_t pages_version; /* of the file that the kernel's pages are of; 0: unknown (ops_file.c) */
    size_t path_size;
    char *path; /* ends in NUL; "" is the root */
    struct inode *next_by_number, *next_by_path, *next_by_shown;
};

struct inode_table {
    struct inode **by_number, **by_path, **by_shown;
    size_t bucket_count; /* a power of two */
    size_t count;
    uint64_t last_number;
};

/* Makes a table with the root in it. */
void inode_table_init(struct inode_table *table);
void inode_table_fini(struct inode_table *table);

struct inode *inode_find(struct inode_table *table, uint64_t number);
struct inode *inode_find_path(struct inode_table *table, const char *path, size_t path_size,
                              bool is_directory);
/* Finds or makes; a new one has neither lookups nor references: give it one before anything else
 * happens. */
struct inode *inode_at_path(struct inode_table *table, const char *path, size_t path_size,
                            bool is_directory);
/* The same for what is no directory. A node of another type there is detached: the kernel takes a
 * node's type for unchanging. */
struct inode *inode_of_type(struct inode_table *table, const char *path, size_t path_size,
                            uint32_t type);
/* What st_ino is or would be. */
uint64_t inode_shown_number(struct inode_table *table, const char *path, size_t path_size,
                            bool is_directory);

struct inode *inode_ref(struct inode *inode);
void inode_unref(struct inode_table *table, struct inode *inode);
void inode_forget(struct inode_table *table, struct inode *inode, uint64_t lookups);

/* A node of its own for a file that may have another one. */
struct inode *inode_make_apart(struct inode_table *table, const char *path, size_t path_size);
/* The path is free for another node. */
void inode_detach(struct inode_table *table, struct inode *inode);
/* Gives a node another path; what was there is detached. */
void inode_move(struct inode_table *table, struct inode *inode, const char *path, size_t path_size);
/* The same for all that is below a folder: after it was moved itself. */
void inode_move_below(struct inode_table *table, const char *from, size_t from_size, const char *to,
                      size_t to_size);
/* Whether the path is the folder's own, or lies below it. */
bool inode_is_within(const struct inode *inode, const char *folder, size_t folder_size);

#endif
