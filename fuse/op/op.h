/* One operation of the kernel: its life, its waits, its answers; and what the files of operations
 * share. */
#ifndef FUSE_OP_H
#define FUSE_OP_H

#define FUSE_USE_VERSION 314
#include <fuse_lowlevel.h>

#include "fuse/names/dir.h"
#include "fuse/names/kept.h"
#include "fuse/lock/locks.h"
#include "fuse/ops/ops.h"
#include "fuse/names/resolve.h"
#include "fuse/ops/tree.h"
#include "fuse/sys/host.h"
#include "fsformat/xattr_list.h"

enum {
    /* How long what was just read answers further questions: see ops.c. */
    FRESH_SHORT_US = 10 * 1000,
    FRESH_LONG_US = 100 * 1000,
};

enum op_wait {
    OP_WAITS_NOT,
    OP_WAITS_RESOLVE,
    OP_WAITS_PROBE,
    OP_WAITS_REQUEST,
    OP_WAITS_TRANSACTION, /* which can't be given up: it ends by its own time */
    OP_WAITS_ERRAND,      /* likewise */
    OP_WAITS_TREE,
    OP_WAITS_DATA,
    OP_WAITS_DIR,
    OP_WAITS_TIME,
    OP_WAITS_LOCK,
};

typedef void (*op_step)(struct op *op, int error);
typedef void (*op_answer)(struct op *op, struct cairn_result *result);
typedef void (*op_outcome)(struct op *op, const struct cairn_outcome *outcome);
typedef void (*op_description)(struct op *op, struct inode *inode, const struct cairn_meta *meta);

/* One request of the kernel, from its arrival to its answer; at any time it waits for one thing and
 * knows its next step. */
struct op {
    struct mount *mount;
    fuse_req_t request;
    struct op *next, **link;
    uint64_t started_us, ends_us; /* monotonic; ends_us: when its caller has waited long enough */
    uint64_t look_us;             /* interrupted: when to look whether the caller is being killed */
    uint64_t wake_us;
    bool is_expired;
    bool is_dated; /* the request under way is answered with the nodes' time */
    bool has_failed;
    bool is_question; /* a lookup, or for attributes */
    bool changes_source, changes_target; /* the name at source.path, target.path comes or goes */
    const struct inode *folder;          /* of the last op_path; the kernel holds it */
    bool must_finish;                    /* half done: not ended for a caller that dies */
    bool is_close; /* a caller that dies waits for it a moment: who waits for that one finds its
                      files stored */
    enum op_wait wait;
    op_step step;
    op_answer answer;
    op_outcome outcome;
    uint64_t request_id;
    bool is_write; /* the request under way */
    struct resolve *resolving, *resolving_also; /* the second one may be NULL */
    int resolve_error;
    uint64_t kept_turn; /* of the resolve that is under way, see kept_begin */
    struct probe probe;
    struct dir *dir;

    struct inode *inode;          /* a reference */
    struct data *data, *replaced; /* references */
    struct data *awaited;         /* one of the two */
    bool made_local;
    struct resolve source, target;
    /* enter.c */
    const struct inode *enters, *leaves; /* the folders in which a name comes or goes */
    const struct inode *renames;         /* the folder that gets another name */
    struct resolve *entering;
    op_step after_enter;
    /* Of the operation at hand. */
    struct fuse_file_info file;
    mode_t mode;
    uint64_t device;     /* of ops_special.c, as the next one */
    char *special_value;
    struct cairn_attributes attributes;
    struct mapping_path parent; /* the directory that must not vanish */
    uint8_t parent_key[CAIRN_KEY_BYTES_MAX + 1];
    size_t parent_key_size;
    op_step after_parent, after_landed, after_doubt;
    const struct resolve *doubted; /* landed.c: source or target */
    size_t landed_size;
    struct cairn_meta stored;
    bool becomes_marker; /* the key to delete is to be its directory's marker */
    uint64_t version;
    unsigned attempts, flags;
    int error;
    struct lock_wish lock; /* ops_lock.c */
    uint32_t lock_generation; /* in which it was taken */
    op_step after_place;      /* lock_place.c */
    struct xattr_call *xattr; /* ops_xattr.c */
    /* hard_links.c: of the content that was asked for last */
    uint32_t names;
    uint64_t names_version;
    op_step after_named;
    /* Of a rename: see ops_rename.c. */
    char *source_name; /* in `leaves` */
    struct data_hold
        holds[2]; /* on the source's open data; on those of a destination that moves, too */
    struct seen_claim {
        uint64_t version, since_us;
    } seen_claims[2];
    struct tree tree;
    const struct tree_item *changing; /* of the tree: a file that somebody writes to all the time */
    size_t check_count;
    bool is_moved; /* but for what came into the folder meanwhile */
    unsigned sweeps;
    uint64_t mtime_us, put_version, claimed_us, seen_version, seen_us, look_after_us;
    uint64_t target_version;
    bool was_absent, target_is_claimed, has_claim;
    unsigned claimant;  /* 0: not drawn yet */
    bool has_condition; /* setattr: if the record is still the one that was read */
    size_t size;
    off_t offset;
    uint8_t *bytes;
    size_t done; /* of them, of a large file */
    uint64_t zeros_end, grows_to; /* ops_allocate.c */
    bool is_plus, has_waited_ahead;
    bool has_pages; /* ops_file.c: of `version` */
    struct counting *counting; /* folder_links.c */
    /* They are counted. The cluster promises nothing of their number, so the kernel is to ask each time. */
    bool has_links;
    char name[64];
};

/* Makes a request's operation; it lives until it is answered. */
struct op *op_new(fuse_req_t request);
void op_free(struct op *op);
/* Both answer and free. */
void op_fail(struct op *op, int error);
void op_reply_attr(struct op *op, struct inode *inode, const struct cairn_meta *meta);
/* How long the kernel may go by a node and its attributes; 0: it asks each time. */
double op_told_s(const struct mount *mount, struct inode *inode, const struct cairn_meta *meta);
/* Counts a lookup. */
void op_reply_entry(struct op *op, struct inode *inode, const struct cairn_meta *meta);

/* folder_links.c. True: the folder's links are being counted first, then `reply` is called with the same. False: there is nothing to count. */
bool op_count_links(struct op *op, struct inode *inode, const struct cairn_meta *meta,
                    op_description reply);

/* Each waits for one thing, then takes the step. */
void op_resolve(struct op *op, struct resolve *resolve, op_step step);
/* op->source and op->target at once. */
void op_resolve_both(struct op *op, op_step step);
void op_probe(struct op *op, const void *prefix, size_t prefix_size, size_t wanted, op_step step);
void op_request(struct op *op, const struct cairn_request *request, op_answer answer);
/* All or nothing, also when the caller is killed meanwhile. */
void op_transact(struct op *op, const struct cairn_transaction *transaction, op_outcome outcome);
/* Reads all below a key into op->tree. */
void op_read_tree(struct op *op, const void *prefix, size_t prefix_size, op_step step);
void op_load(struct op *op, struct data *data, op_step step);
void op_refresh(struct op *op, struct data *data, op_step step);
void op_commit(struct op *op, struct data *data, op_step step);
void op_seek(struct op *op, struct dir *dir, uint64_t offset, op_step step);
void op_sleep(struct op *op, uint64_t for_us, op_step step);
/* The kernel drops its pages of the node, and its attributes; then the step. */
void op_drop_pages(struct op *op, const struct inode *inode, op_step step);

/* The path of a name in a directory, and what it means; else the operation has failed and false
 * comes back. is_new: a name that is no key's is EINVAL rather than ENOENT, and so is one that
 * can't be made. */
bool op_path(struct op *op, struct resolve *resolve, fuse_ino_t parent, const char *name,
             bool is_new);

/* --- enter.c: a folder that gets another name while names are made in it */

/* op_path for a name that is to be made, then the step. The path is right until the operation is
 * answered, whatever this mount renames meanwhile; so are paths in op->leaves, if that is set before. */
void op_enter(struct op *op, struct resolve *resolve, fuse_ino_t folder, const char *name,
              op_step after);
/* Waits for the names that are being made in a folder; none comes until the operation is answered. */
void op_rename_folder(struct op *op, const struct inode *folder, op_step after);

/* What the path of op->inode means, in op->source; false after the operation failed. */
bool op_inode_target(struct op *op);

/* mount_tick has something to do then (monotonic). */
void mount_tick_at(struct mount *mount, uint64_t us);
struct mount *mount_of(fuse_req_t request);
struct mount *mount_of_pool(struct data_pool *pool);
/* The inode, or NULL after the request was answered with ESTALE. */
struct inode *mount_inode(fuse_req_t request, fuse_ino_t number);
/* The time of the nodes, as soon as one has told it (clock_is_nodes); what this host's clock shows is of no account to others. */
uint64_t clock_wall_us(const struct mount *mount);
bool clock_is_nodes(const struct mount *mount);
/* A node has just written something, and says when. */
void mount_note_time(struct mount *mount, uint64_t time_us);
/* meta NULL: a record that says nothing. */
void mount_stat(const struct mount *mount, const struct inode *inode, const struct cairn_meta *meta,
                struct stat *out);
/* The file's data when it differs from what the cluster knows; else NULL. */
struct data *mount_changed_data(const struct inode *inode);
/* The same of any data; NULL allowed. */
bool data_is_changed(const struct data *data);
/* The same, or what readers hold: whoever tells the kernel a file's size tells this one's. */
struct data *mount_open_data(const struct inode *inode);
/* What the cluster would say after a commit. */
struct cairn_meta mount_data_meta(const struct data *data);
/* A file that this mount has created and not committed yet. */
struct inode *mount_created(struct mount *mount, const struct mapping_path *path);
void mount_set_virtual(struct mount *mount, struct inode *inode, bool is_virtual);
/* Remembers what was just read of a node. */
void mount_note_fresh(struct inode *inode, const struct cairn_meta *meta, uint64_t for_us);
/* The same of a file, for the attributes that most programs ask for next. Only his thread is answered by it: others may know more by now, and what another one has read may
 * have been on its way for longer. */
void mount_note_asked(const struct op *op, struct inode *inode, const struct cairn_meta *meta);
/* NULL when the record says nothing. */
const struct cairn_meta *mount_fresh_meta(const struct inode *inode);
bool mount_is_fresh(const struct inode *inode);
/* What a new file's record says, or a new folder's with S_IFDIR in mode: the caller's, and in a
 * setgid folder its group. For a request with an operation, after op_path. */
struct cairn_attributes mount_owner(fuse_req_t request, mode_t mode);
bool key_is_marker(const struct cairn_meta *meta);
/* When the value was changed last, µs since 1970; before that as a negative number's bits. */
uint64_t meta_mtime_us(const struct cairn_meta *meta);
/* A file that is being moved has a mark in its modification time: two bits that are equal in every
 * time people have (bit 62 is not bit 63), and four more that tell its movers apart, mostly.
 * meta_mtime_us sees through it. */
enum {
    CLAIM_US = 3000 * 1000, /* without a change for so long its mover is taken for dead */
    CLAIMANTS = 15,
};
uint64_t meta_claim(uint64_t mtime_us, unsigned claimant); /* 1 to CLAIMANTS */
bool meta_is_claimed(const struct cairn_meta *meta);
bool meta_is_claimed_by(const struct cairn_meta *meta, unsigned claimant);

/* Commits a file that nobody has open any more, or that is to be left behind; a failure is logged.
 */
void mount_commit_in_background(struct mount *mount, struct data *data);

/* landed.c: the folder that a name comes into */
/* After a name was stored under so much of the key of op->source: whether the folder still is there. The step gets ENOENT if it isn't;
 * then the name is gone again. */
void op_landed(struct op *op, size_t key_size, uint64_t version, op_step after);
/* The same for a file that will be stored later. */
void op_note_folder(const struct op *op, struct data *data);
/* The same, after op_note_folder, for an open file that was just stored: nobody waits for it but those who close the file. */
void data_look_behind(struct data *data, const struct cairn_meta *stored);
/* What was found may be no folder, but names that came too late into one that stood there. */
bool folder_is_in_doubt(struct mount *mount, const struct resolve *found);
/* In the place of the step behind a resolve that found such a one: resolves again, until it is known. */
void op_settle_doubt(struct op *op, const struct resolve *found);
void folder_note_lost(struct mount *mount, const char *path, size_t path_size);

/* ahead.c: a name has to be looked up. True when it is worth to wait until its whole folder was read: then `again` follows. */
bool ahead_wait(struct op *op, struct inode *folder, const struct inode *inode, op_step again);

/* parent.c: the folder that a name leaves */
enum { VIRTUAL_MAX = 1024 }; /* directories for pieces without keys; more: ENOSPC */
/* Before the key of op->source goes: sees to it that the nearest directory above it, other than the
 * root, keeps a key. Directories of pieces can't have markers; this mount remembers them. */
void op_keep_parent(struct op *op, op_step after);
/* After a name went: its parent, if it stands for a piece, stays as an empty directory. */
void op_keep_piece(struct op *op);
/* Deletes the key of op->source, or turns it into its directory's marker. After op_keep_parent. */
void op_delete_source(struct op *op, enum cairn_condition condition, uint64_t version,
                      op_answer answer);
/* The same as a part of a transaction. */
struct cairn_request op_deletion(const struct op *op, enum cairn_condition condition,
                                 uint64_t version);
/* A file being created below counts: its directory must not go. */
bool mount_has_created_below(const struct mount *mount, const struct mapping_path *path);

/* ops_attr.c */
void ops_getattr(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void ops_setattr(fuse_req_t request, fuse_ino_t number, struct stat *stat, int to_set,
                 struct fuse_file_info *file);
/* The cluster keeps the modification time when only attributes change, except where the record says
 * "when it was changed" (touch leaves that): then the time is named. */
bool setattr_keep_time(struct cairn_attributes *attributes, const struct cairn_meta *meta);

/* ops_xattr.c */
/* What the record of a file says as its flags when it gets another name than this key. */
uint32_t xattr_moved_flags(const struct cairn_meta *meta, const void *key, size_t key_size);
/* The file with this record is gone. */
void xattr_drop(struct mount *mount, const struct cairn_meta *meta);
/* The same, but who has it open as `data` (NULL: nobody) goes on to read them. */
void xattr_drop_at_close(struct mount *mount, const struct cairn_meta *meta, struct data *data);
void ops_getxattr(fuse_req_t request, fuse_ino_t number, const char *name, size_t size);
void ops_listxattr(fuse_req_t request, fuse_ino_t number, size_t size);
void ops_setxattr(fuse_req_t request, fuse_ino_t number, const char *name, const char *value,
                  size_t size, int flags);
void ops_removexattr(fuse_req_t request, fuse_ino_t number, const char *name);

/* ops_dir.c */
/* Names at the top that who copies all files doesn't mean. */
bool mount_hides(const struct mount *mount, const struct inode *directory, const char *name);
void ops_opendir(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void ops_releasedir(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void ops_fsyncdir(fuse_req_t request, fuse_ino_t number, int only_data,
                  struct fuse_file_info *file);
void ops_readdir(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
                 struct fuse_file_info *file);
void ops_readdirplus(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
                     struct fuse_file_info *file);

/* ops_special.c */
void ops_symlink(fuse_req_t request, const char *target, fuse_ino_t parent, const char *name);
void ops_readlink(fuse_req_t request, fuse_ino_t number);
/* mknod of what is no regular file. */
void special_make(struct op *op, fuse_ino_t parent, const char *name, dev_t device);

/* ops_file.c */
void ops_open(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void ops_create(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode,
                struct fuse_file_info *file);
void ops_mknod(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode, dev_t device);
void ops_read(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
              struct fuse_file_info *file);
void ops_write(fuse_req_t request, fuse_ino_t number, const char *bytes, size_t size, off_t offset,
               struct fuse_file_info *file);
void ops_flush(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);
void ops_fsync(fuse_req_t request, fuse_ino_t number, int only_data, struct fuse_file_info *file);
void ops_release(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file);

/* ops_allocate.c */
void ops_fallocate(fuse_req_t request, fuse_ino_t number, int mode, off_t offset, off_t length,
                   struct fuse_file_info *file);

/* ops_lock.c */
void ops_setlk(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file,
               struct flock *flock, int waits);
void ops_getlk(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file,
               struct flock *flock);
void ops_flock(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file, int verb);
/* What was written under a lock that is lost isn't to be stored. */
void mount_note_lost_locks(struct mount *mount);

/* ops_name.c */
void ops_unlink(fuse_req_t request, fuse_ino_t parent, const char *name);
void ops_mkdir(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode);
void ops_rmdir(fuse_req_t request, fuse_ino_t parent, const char *name);

/* ops_rename.c */
void ops_rename(fuse_req_t request, fuse_ino_t parent, const char *name, fuse_ino_t new_parent,
                const char *new_name, unsigned flags);

#endif
