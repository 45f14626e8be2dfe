/* The bytes of open files: one buffer for each file, shared by all its handles, written to the
 * cluster as one value. */
#ifndef FUSE_DATA_H
#define FUSE_DATA_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "client/cairn.h"
#include "creator.h"
#include "fuse/inode/inode.h"
#include "fuse/inode/record.h"
#include "fuse/op/errors.h"

/* How the bytes differ from the value that was read; greater is harder to reconcile with another
 * client's change. */
enum data_change {
    DATA_CLEAN,
    DATA_APPENDED, /* only bytes behind base_size are new: may be put behind whatever is there by
                      now */
    DATA_CHANGED,  /* rests on what was read */
    DATA_REPLACED, /* began with truncation to nothing: rests on nothing */
};

enum {
    DATA_UNKNOWN_MAX = 4, /* a later one takes the last one's place */
    DATA_BYTES_MAX_BITS = 40, /* what programs may try; the cluster has its own limit */
    DATA_NO_VERSION = 1,  /* no file has it: the log's first entry stores none */
};

#define DATA_BYTES_MAX (1ull << DATA_BYTES_MAX_BITS)

/* What a file may have: a shell would not hear of a refusal that came only with the close. */
static inline uint64_t data_bytes_max(const struct cairn *cairn)
{
    uint64_t told = cairn_value_bytes_max(cairn);
    return told != 0 && told < DATA_BYTES_MAX ? told : DATA_BYTES_MAX;
}

enum data_state {
    DATA_IDLE,
    DATA_LOADING,
    DATA_CHECKING,
    DATA_COMMITTING,
    DATA_RECONCILING,
    DATA_WAITING, /* for another client that moves the file (data_claimed.c), or for this one (data_held.c) */
};

/* A name that this mount is just changing. */
struct data_hold {
    struct data_hold *next;
    bool is_folder; /* all below the key, too */
    size_t key_size;
    uint8_t key[CAIRN_KEY_BYTES_MAX + 1];
};

/* All open files of a mount. */
struct data_pool {
    struct cairn *cairn;
    struct inode_table *inodes;
    struct data *all;
    size_t bytes_total, bytes_max; /* more: clean ones are dropped, then writes get ENOSPC */
    size_t drafts;
    uint32_t timeout_ms; /* of a request that carries no value; 0: as the client library has it */
    uint64_t due_us;     /* not before then is any file's due_us reached; monotonic, 0: look */
    struct data_hold *holds;
    size_t prefix_size; /* of all keys that the mount shows */
    /* data_tick has something to do then. NULL: nobody calls it, and nothing waits. */
    void (*wake_at)(struct data_pool *pool, uint64_t us);
    /* The cluster has stored something, and says when. NULL: nobody wants to know. */
    void (*note_time)(struct data_pool *pool, uint64_t time_us);
    /* The file's record has changed. NULL: nobody wants to know. */
    void (*committed)(struct data_pool *pool, const struct inode *inode);
    /* The bytes that open files show have changed: by a write here, or because another client's value took their place. NULL: likewise. */
    void (*changed)(struct data_pool *pool, struct data *data, bool is_replaced);
    /* Nobody has the file open any more, and this is what the cluster has as version base_version. True: the bytes are taken over. NULL: nobody wants them. */
    bool (*closed)(struct data_pool *pool, const struct data *data);
    /* Whether a file created here may continue on this record of another client. NULL: it may. */
    bool (*may_adopt)(struct data_pool *pool, const struct data *data,
                      const struct cairn_meta *theirs);
    /* Nobody has a file open any more that owns_xattrs. */
    void (*drop_xattrs)(struct data_pool *pool, const struct data *data);
};

struct data_waiter;

struct data {
    struct data_pool *pool;
    struct data *next, **link;
    struct inode *inode; /* a reference; its data is this one, unless this is or was a draft */
    size_t key_size;
    uint8_t key[CAIRN_KEY_BYTES_MAX];
    uint32_t references;       /* of handles and operations */
    uint32_t readers, writers; /* open handles; a reader's can't write */

    uint8_t *bytes;
    size_t size, capacity;
    struct rebase *rebase; /* data_large.c */
    struct cairn_content *content; /* of a large file, instead of bytes: see data_large.c */
    bool is_loaded;     /* bytes and size mean something */
    bool is_outdated;   /* a newer version is known: to be read, if the file is still there */
    bool is_local;      /* deleted or replaced: nothing is read or written any more */
    bool is_draft;      /* is to replace the value that others go on to read; see drafts.c */
    pid_t author;       /* who opened the draft, or made the new file */
    bool is_left;       /* local because the name stands for another file by now */
    bool is_lost;       /* local because its folder went as it was made: closing it says ESTALE */
    bool owns_xattrs;   /* its record is gone, so its extended attributes go when it is closed */
    bool is_created;    /* stands in no cluster yet */
    bool is_new;        /* made by this mount, and open ever since */
    bool is_conflicted; /* another client's change met ours: ESTALE until replaced or closed */
    bool is_unwritten;  /* made with O_EXCL, and nothing written to it yet */
    bool
        is_overtaken; /* then another client gave the name to another file: ESTALE as above, but others'
                           changes are seen */
    enum data_change change;
    uint64_t change_count; /* of all changes, to tell those that came during a commit */
    uint64_t base_version; /* of the value that was read or written last */
    size_t base_size;
    /* Of those base_size bytes, taken when the first of them is about to change. */
    struct data_hash {
        bool is_known;
        uint64_t value;
    } base_hash;
    struct creator creator; /* of a file that was created here without O_EXCL */
    bool is_late;           /* another client stored that name first, and this file replaces it */
    bool has_meta;
    struct cairn_meta meta; /* as last read or written; of a created file: as it is to be */
    uint64_t changed_us; /* when the bytes changed last, wall clock; 0: not since they were read */
    struct cairn_attributes attributes; /* to be set by the next commit */
    uint64_t due_us;                    /* to be stored then, though still open; 0: nothing is */
    /* A replacement of which this write failed isn't whole: it is not to be stored. */
    int torn_error;
    size_t torn_offset;
    /* What the handles have seen, by which a file is known again after its bytes were dropped. */
    bool has_mark;
    size_t mark_size;
    uint64_t mark_hash;

    enum data_state state;
    uint64_t request_id;
    struct data_waiter *first, **last;
    /* The commit under way. */
    bool is_put_sent;
    enum data_change sent_change;
    struct cairn_attributes sent_attributes;
    uint64_t sent_count;
    size_t sent_size;
    struct data_hash sent_base_hash; /* what the commit rests on; base_hash is of what it stores */
    /* Puts since the last known outcome that may or may not have been applied. */
    struct {
        uint64_t count;
        size_t size;
    } unknown[DATA_UNKNOWN_MAX];
    unsigned unknown_count;
    bool has_searched; /* in this commit, for the name that another client gave the file */
    bool has_place; /* in this commit: place_version is what a replacement replaces; 0: nothing */
    uint64_t place_version;
    size_t
        folder_size; /* of a created file: so much of its key is its folder's marker; 0: none to look for */
    struct cairn_meta landed; /* what was stored, while that is looked for */
    /* While DATA_WAITING. */
    void (*again)(struct data *data);
    uint64_t again_us, claimed_us, claimed_version;
    unsigned attempts;
};

/* error: 0 or an errno. May be called before the function that got it returns. */
typedef void (*data_done)(void *arg, int error);

/* The inode's data, made if it isn't open yet; one reference is the caller's. */
struct data *data_open(struct data_pool *pool, struct inode *inode, const void *key,
                       size_t key_size);
/* Other bytes for the same file, which are to replace what others read (drafts.c). */
struct data *data_open_draft(struct data_pool *pool, struct inode *inode, const void *key,
                             size_t key_size, pid_t author);
/* A new file of this mount becomes a draft: another client has stored one under its name. */
void data_become_draft(struct data *data);
struct data *data_ref(struct data *data);
/* Gives a reference back. With the last one what was not committed is lost, so commit before. */
void data_close(struct data *data);

/* No need to ask before its bytes are used. */
static inline bool data_is_ready(const struct data *data)
{
    return data->is_loaded && !data->is_outdated;
}

/* What was just opened has these bytes, which are taken over. False: it can't take them. */
bool data_restore(struct data *data, const struct cairn_meta *meta, uint8_t *bytes, size_t size);
/* Calls back when the value is there. ESTALE: the key is gone; what readers had is_loaded still. */
void data_load(struct data *data, data_done done, void *arg);
/* The same, and asks whether the value is still the newest. Readers keep what they opened: where
 * another file stands under the name by now, theirs becomes local, its inode is detached, and
 * ESTALE says so. Grown by appending it is the same file. */
void data_refresh(struct data *data, data_done done, void *arg);
/* Calls back when a majority has the changes durable. ESTALE: another client's change met ours and
 * they can't be joined. */
void data_commit(struct data *data, data_done done, void *arg);
/* Goes on with commits that wait for another client's rename; returns when the next is due (monotonic,
 * UINT64_MAX: none). */
uint64_t data_tick(struct data_pool *pool, uint64_t now_us);
/* Gives up waiting: the callback with this arg comes with EINTR, now or soon. A commit may or may
 * not have been applied. */
void data_cancel(struct data *data, void *arg);

/* A file that stands in no cluster yet, empty, with these attributes. It is stored if nobody else
 * has made one meanwhile. truncates: what is written to it is to replace all that others wrote. */
void data_create(struct data *data, const struct cairn_attributes *attributes, bool truncates,
                 uint64_t now_us);
/* The same after it was stored empty. */
void data_take_created(struct data *data, const struct cairn_meta *meta);
/* Large files: what can't be done at once says EAGAIN, and is to be tried again soon. *done: bytes written so far, 0 at first. */
int data_read_large(struct data *data, uint64_t offset, void *out, size_t size, size_t *got);
int data_write_large(struct data *data, uint64_t offset, const void *bytes, size_t size, size_t *done);
/* The file has, or will have with so many bytes, more than is kept whole. */
static inline bool data_is_large(const struct data *data, uint64_t size)
{
    return data->content != NULL || size > CAIRN_VALUE_BYTES_MAX;
}

/* Something is about to be appended. A file of some size becomes a large one first, so that this and later appends cost their bytes. */
void data_expect_append(struct data *data);

/* All of these need loaded data (data_replace makes it so). 0 or an errno. */
int data_write(struct data *data, size_t offset, const void *bytes, size_t size, uint64_t now_us);
int data_append(struct data *data, const void *bytes, size_t size, uint64_t now_us);
/* EAGAIN: as above. */
int data_truncate(struct data *data, size_t size, uint64_t now_us);
void data_replace(struct data *data, uint64_t now_us);
/* Attributes that go with the next commit. */
void data_set_attributes(struct data *data, const struct cairn_attributes *attributes);
/* From now on only this mount knows the bytes; they must be loaded, or will be empty for
 * writers and gone for readers. */
void data_make_local(struct data *data);
/* The name is another file's: the inode is detached, handles keep what they have. */
void data_leave(struct data *data);
/* Changes that can't be committed any more are dropped; who has the file open sees what is stored.
 */
void data_abandon(struct data *data);
/* Another version is known to exist: what isn't changed here is read again, unless readers hold it.
 */
void data_note_version(struct data *data, uint64_t version);

static inline bool data_is_dirty(const struct data *data)
{
    return data->change != DATA_CLEAN || data->attributes.mask != 0 || data->is_created;
}

/* Open for reading only: such handles keep the version that they have. data may be NULL. */
static inline bool data_is_held(const struct data *data)
{
    return data != NULL && data->readers > 0 && data->writers == 0 && !data->is_local &&
           data->has_meta && !data_is_dirty(data) && data->state != DATA_COMMITTING;
}

/* Held in another version than this (0: the key is gone): data_refresh has to find out whether that
 * is the same file, before its attributes are told to anybody. data may be NULL. */
static inline bool data_must_follow(const struct data *data, uint64_t version)
{
    return data_is_held(data) && data->base_version != version;
}

/* Nothing is asked for the files of that name from now on, and nothing stored, until data_release. What was under way
 * ends first: data_is_busy. The hold is the caller's. */
void data_hold(struct data_pool *pool, struct data_hold *hold);
bool data_is_busy(const struct data_pool *pool, const struct data_hold *hold);
void data_release(struct data_pool *pool, struct data_hold *hold);
/* What the record of a file has as its flags after it lost this name: by that others know it again (data_moved.c). */
uint32_t data_origin(const void *key, size_t key_size);
/* The files have a new name in the cluster, with the values that they had. */
void data_rename(struct data_pool *pool, const struct data_hold *hold, const void *key,
                 size_t key_size);




#endif
