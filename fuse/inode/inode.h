/* The files and directories that the mount knows, as a tree and by file id. The kernel refers to
 * them through knodes (knode.h). */
#ifndef FUSE_INODE_H
#define FUSE_INODE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/hashchain.h"
#include "base/list.h"
#include "client/cairn.h"
#include "fsformat/mapping.h"
#include "fuse/op/writer_set.h"

struct data;
struct dir_time;

enum {
    INODE_ROOT = 1,
    INODE_DEPTH_MAX = CAIRN_KEY_BYTES_MAX + 1, /* slashes in a key */
};

/* Where an inode was when a directory above it was renamed. Another host may have moved the file
 * before that, and its forwarding note is then under this path. */
struct former_place {
    char *path; /* in the same allocation */
    size_t ancestor_count;
    uint64_t ancestors[];
};

enum inode_index { INODE_BY_NUMBER, INODE_BY_NAME, INODE_BY_ID, INODE_INDEXES };

struct inode {
    uint64_t number;       /* never reused */
    uint64_t id;           /* the file id; 0 for the root and for implicit directories */
    uint64_t shown_number; /* st_ino */
    struct list knodes;    /* the preferred one first; they keep the inode alive */
    uint32_t references;   /* held by the mount; a file with references counts as open */
    uint32_t type;         /* S_IFLNK, S_IFIFO, ...; 0 for regular files and directories */
    bool is_directory;
    bool is_displaced; /* the name belongs to another file now; this one may exist elsewhere */
    bool is_lost;      /* displaced, and it has left no forwarding note */
    bool is_detached;  /* final: deleted */
    bool is_renamed;   /* it has had another name, so it must not be rebound */
    bool is_virtual;   /* an empty piece of a long name, known only here; holds a reference */
    bool is_moving;    /* a directory that this mount is renaming */
    bool is_recorded;  /* in the ledger (inode_record.h) */
    /* Where the file was seen last. These follow renames, so do not keep copies across a wait. */
    struct inode *parent;
    char *path; /* NUL-terminated; "" is the root */
    size_t path_size;
    const char *name; /* the end of `path` */
    uint64_t name_serial;        /* the table's name_serial when the inode got this name */
    struct former_place *former; /* NULL once the record has been seen at the present path */
    /* The record seen last: a guess for conditions. Its version is 0 after a rename. */
    bool has_meta;
    struct cairn_meta meta;
    uint64_t noted_us;   /* when it was seen; monotonic */
    uint64_t device;     /* st_rdev */
    uint32_t names;      /* st_nlink, if it is known; else 0 */
    uint64_t read_us;    /* st_atime, if it was set on this host; else 0 */
    uint64_t changed_us; /* the least st_ctime, for changes that are not in the record */
    /* A directory's last change of entries that its record lacks, by the host's clock; or 0. */
    uint64_t modified_us;
    uint64_t recalled_us;      /* the same for another client's change; it is never stored */
    struct dir_time *dir_time; /* names/dir_time.c */
    uint64_t new_until_us;     /* a directory that this mount has made (file/writeback.c); or 0 */
    uint64_t awaited_us;       /* when a recall last waited for an open file's name in it; or 0 */
    char *target;              /* of a symbolic link, as read by the last lookup; or NULL */
    uint64_t target_version, target_time_us;
    /* While the file is open (file/data.h). These are no references. */
    struct data *data;      /* the working copy */
    struct data *copies;    /* old versions, newest first */
    struct writers writers; /* whose changes may be unstored (file/former.c) */
    bool is_edited;         /* this mount writes it in place (choose_form in file/data.c) */
    bool has_overwrites;    /* and has changed stored bytes while it was small (file/rechunk.c) */
    uint64_t wasted_bytes;  /* by small writes into large chunks (file/rechunk.c) */
    struct rechunking *rechunking; /* or NULL */
    uint32_t page_drops;    /* invalidations in progress (file/pages.c) */
    uint64_t resized_us;    /* when this host last set the size; monotonic */
    uint32_t resizes;       /* requests that are setting the size */
    struct locker *lockers; /* the descriptions that have asked for locks (lock/locker.h) */
    /* For file/lock_place.c. */
    uint32_t marked_number;  /* a random number that is safe to lock under; or 0 */
    bool has_guessed_number; /* it is gone, and locked under a derived number that was never seen */
    bool was_unnumbered;     /* this mount has deleted a version that had no number */
    /* Private. */
    struct list children, sibling;
    struct hashchain_node links[INODE_INDEXES];
};

struct inode_table {
    const struct mapping *mapping;
    struct ledger *ledger; /* or NULL */
    struct inode *root;
    struct inode *linked; /* the parent of all files with hard links, named by name_path */
    uint64_t name_serial; /* counts the names that inodes were given */
    /* Private. */
    struct hashchain indexes[INODE_INDEXES];
    size_t count;
    uint64_t last_number;
};

static inline bool file_is_open(const struct inode *inode)
{
    return inode->data != NULL || inode->copies != NULL;
}

/* The new table has only the root, and maps all keys until `mapping` is set. */
void inode_table_init(struct inode_table *table);
void inode_table_fini(struct inode_table *table);

/* These return NULL if there is no such inode. Only inode_find finds displaced or detached ones. */
struct inode *inode_find(struct inode_table *table, uint64_t number);
struct inode *inode_child(struct inode_table *table, const struct inode *directory,
                          const char *name);
struct inode *inode_find_path(struct inode_table *table, const char *path, size_t path_size,
                              bool is_directory);

/* Takes in that `name` now leads to this record, and returns the record's inode if there is one.
 * `meta` is NULL for an implicit directory. See inode.c for the rules. */
struct inode *inode_match(struct inode_table *table, struct inode *directory, const char *name,
                          bool is_directory, const struct cairn_meta *meta);
/* Like inode_match, but creates the inode if necessary. Give a new inode a knode or a reference
 * at once. */
struct inode *inode_get(struct inode_table *table, struct inode *directory, const char *name,
                        bool is_directory, const struct cairn_meta *meta);
/* Like inode_get for a record that may be outdated, as in a listing. Returns NULL rather than
 * change the name or the id of an inode. */
struct inode *inode_get_listed(struct inode_table *table, struct inode *directory, const char *name,
                               bool is_directory, const struct cairn_meta *meta);
/* Whether the name or the record's file got a new inode or name after the serial `since`.
 * A record that was requested before then may be outdated. */
bool inode_is_newer(struct inode_table *table, const struct inode *directory, const char *name,
                    const struct cairn_meta *meta, uint64_t since);
/* The st_ino that inode_get would give. */
uint64_t inode_shown_number(struct inode_table *table, const struct inode *directory,
                            const char *name, bool is_directory, const struct cairn_meta *meta);
/* A detached file for O_TMPFILE; inode_move names it. */
struct inode *inode_make_nameless(struct inode_table *table, struct inode *directory,
                                  const struct cairn_meta *meta);
/* For inode_record.c: adds an inode with the model's number, id, kind and place. */
struct inode *inode_insert(struct inode_table *table, const struct inode *model);

struct inode *inode_ref(struct inode *inode);
/* Accepts NULL. */
void inode_unref(struct inode_table *table, struct inode *inode);

/* The id for a new file or directory. */
uint64_t inode_draw_id(void);
/* The number for extended attributes and locks that all mounts derive from a file id, so this must
 * never change. It is 0 unless inode_draw_id has made the id: any other can be guessed from the key,
 * and changes when a plain key is overwritten. */
uint32_t inode_derive_number(uint64_t id);
/* The derived number if there is one, or else a random one. */
uint32_t inode_draw_number(uint64_t id);
/* The inode's key, or a directory's prefix. Returns 0 or an errno. */
int inode_key(const struct inode_table *table, const struct inode *inode,
              struct mapping_target *out);
/* Fills in cairn_request.ancestors for the inode's key, or for any key directly in a directory.
 * Returns their number. */
size_t inode_ancestors(const struct inode_table *table, const struct inode *inode,
                       uint64_t ids[INODE_DEPTH_MAX]);
/* 0 if the inode's path is believed to lead to it. ENOENT if it or a directory above it is gone,
 * ESTALE if one of them has to be located first. */
int inode_path_error(const struct inode *inode);
/* The marker's version, as last seen, of the nearest directory that has an id. A rename changes it,
 * also one that brings the directory back to its path. */
uint64_t inode_marker_version(const struct inode *directory);
bool inode_is_within(const struct inode *inode, const struct inode *directory);

/* Whether a record under the inode's key is still the inode's file. */
bool inode_is_file(const struct inode_table *table, const struct inode *inode,
                   const struct cairn_meta *meta);
/* Whether the kernel's checks of the name, the type and the permissions hold for this record. */
bool inode_may_rebind(const struct inode *inode, const struct cairn_meta *meta);
/* Makes the inode stand for the record that is under its key now. */
void inode_rebind(struct inode_table *table, struct inode *inode, const struct cairn_meta *meta);
/* Remembers a record of the inode's file, unless a newer one is known. NULL: it has no record. */
void inode_note(struct inode *inode, const struct cairn_meta *meta);

/* Gives the inode a name, and displaces the inode that had it. */
void inode_move(struct inode_table *table, struct inode *inode, struct inode *directory,
                const char *name);
void inode_displace(struct inode_table *table, struct inode *inode);
void inode_detach(struct inode_table *table, struct inode *inode);

/* The time tells apart equal versions of two keys, as after the rename of a directory. */
static inline bool inode_has_current_target(const struct inode *inode)
{
    return inode->target != NULL && inode->target_version == inode->meta.version &&
           inode->target_time_us == inode->meta.time_us;
}

#endif
