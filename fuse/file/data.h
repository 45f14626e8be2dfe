/* The contents of open files, and their unstored changes. description.c says which descriptions
 * share a struct data. */
#ifndef FUSE_DATA_H
#define FUSE_DATA_H

#include "base/list.h"
#include "file_state.h"
#include "fuse/bytes/buffer.h"
#include "fuse/bytes/ranges.h"
#include "fuse/inode/inode.h"
#include "fuse/op/creator.h"
#include "fuse/op/op.h"
#include "truncation.h"

enum data_role {
    DATA_WORKING_COPY, /* inode->data: follows the stored file */
    DATA_OLD_VERSION,  /* kept for its readers; never loaded, changed or stored */
};

/* How the bytes differ from the base, the version that was read or stored last. This decides what
 * happens if another client has changed the file meanwhile (merge_step.c). */
enum data_change {
    DATA_CLEAN,
    DATA_APPENDED, /* only by O_APPEND */
    DATA_PATCHED,  /* only under byte-range locks */
    DATA_EDITED,   /* in any other way */
    DATA_REPLACED, /* truncated to nothing first, so the base does not matter */
};

struct changes {
    enum data_change kind;
    /* Up to the base's size, the file has the base's bytes outside of these. They may include more,
     * and reach past the file's end. With DATA_PATCHED, they are exactly what was written. */
    struct ranges ranges;
    struct ranges appends;              /* with any kind: the bytes that O_APPEND wrote */
    bool has_edits;                     /* other than appends, since the last truncation */
    struct cairn_attributes attributes; /* to set */
    bool is_finished;                   /* the record's mark is to be cleared (custody.c) */
    bool has_old_pages;                 /* so they can never be stored (pages.c, P7) */
    struct labels labels;               /* of all who have made them */
};

struct data {
    struct mount *mount;
    struct inode *inode; /* a reference */
    struct list link;    /* in the pool */
    enum data_role role;
    struct data *next_copy;
    uint64_t serial; /* rises with each new data */
    uint32_t references;
    /* The key that the versions below belong to. It follows the inode between requests. */
    size_t key_size;
    uint8_t key[CAIRN_KEY_BYTES_MAX];
    struct cairn_meta meta; /* the record read or written last; of a new file, the one to write */
    bool was_loaded;        /* with that record, by a worker that has crashed (recovery/reopen.c) */

    /* file_state.c */
    enum data_naming naming;
    enum data_creation creation;
    enum data_provenance provenance;
    enum data_freshness freshness;
    enum data_mtime_source mtime_source;
    enum data_disposal disposal;
    enum data_store_health store_health;
    bool is_in_doubt;      /* the nodes have forgotten the outcome of a put of the changes */
    bool is_in_background; /* a commit that no program waits for is queued or running */
    bool is_covered;       /* by -o writeback: the close of the new file need not wait */
    bool is_overwritten;   /* by another client, since the last ownership began */
    bool owns_xattrs;      /* it has no record, so its extended attributes go at the last close */

    /* description.c */
    struct list descriptions;
    uint32_t readers, writers; /* a reader that has taken a lock counts as a writer */
    uint64_t recorded_hash;    /* of what their records have of it; 0: outdated (recovery/) */
    uint64_t shown_number;     /* the st_ino of an old version */

    struct truncation truncation;

    struct loose_list *loose_list; /* NULL for most files */

    /* opener.c */
    struct opener *absent;
    size_t absent_count;

    struct buffer_owner owner;
    struct buffer buffer;
    uint64_t base_version;     /* 0: unknown, as after a rename */
    struct buffer_digest base; /* its size always; its hash from the first edit on */
    struct cairn_meta origin;  /* a record that has had the base's bytes */
    uint64_t patched_version;  /* made by the last commit that sent only the changed ranges */

    struct changes changes; /* since the base */
    uint64_t changed_us;   /* wall clock of the last unstored write; see mtime_source */
    uid_t writer;          /* the user who changed it last, for the claim of its puts */
    struct label label;    /* that user's, for writes that store no changes of their own */
    uint32_t append_holds; /* reads during which appends get EAGAIN (ops/io.c) */

    /* Changes are *overdue* once their close has failed or returned long ago, or their lock has
     * ended. They must not overwrite what other hosts have written since (merge_step.c). */
    uint64_t overdue_us;   /* monotonic: from when on; 0: never */
    uint64_t seen_version; /* the only one that they, or those in doubt, may replace; 0: none */

    /* background.c; times are monotonic, and 0 is never */
    uint64_t due_us;   /* when the changes are stored */
    uint64_t retry_us; /* when a failed commit is repeated */
    int store_error;   /* of the last commit */
    unsigned failures; /* of commits, in a row */

    /* backlog.c; serials are the pool's */
    unsigned closes;          /* those whose changes are not stored; if any, it is *closed* */
    unsigned deferred_closes; /* those that have returned 0 under -o writeback */
    uint64_t close_serial;    /* of the last one */
    uint64_t sent_serial;   /* when the last put or SETATTR was sent */
    uint64_t stored_serial; /* closes before this one are over */
    uint64_t backlog_bytes;

    /* safety_copy.c */
    struct rescue_receipt *safety_copy; /* of the last one; or NULL */
    bool has_changed_since_copy;

    struct creator creator;  /* of a new file */
    const char *drop_reason; /* with DISPOSAL_SAVE: one word for the log */
    int lost_error;   /* why a new file has become local; close returns it */
    int torn_error;   /* a write to a replacement failed, so it must not be stored... */
    uint64_t torn_offset, torn_end; /* ...until all these bytes are written again; none: a resize */

    /* shm/ownership.c */
    uint32_t ownerships; /* that keep other mounts from owning it */
    uint32_t databases;  /* those of SQLite, and of data files (shm/region.c, R7) */

    /* Private: task.h. */
    struct waiter *waiters;
    struct task *task;
    bool is_dispatching;
    uint32_t blocked_appends;
    struct op_queue progress; /* operations that got EAGAIN */
    uint64_t progress_us;     /* monotonic: when a chunk last moved, or a task succeeded */
};

/* The inode's working copy, which is made if necessary. Returns a reference. */
struct data *data_open(struct mount *mount, struct inode *inode);
/* A new, empty old version of the same file. Returns a reference. */
struct data *data_open_old(struct data *working);
struct data *data_ref(struct data *data);
/* With the last reference, unstored changes are saved and dropped. Accepts NULL. */
void data_close(struct data *data);
/* Visits inode->data and then the old versions. Start with NULL; NULL is the end. */
struct data *data_next(const struct inode *inode, const struct data *previous);
/* Visits all open files. The visitor may close any of them. */
void data_visit_all(struct mount *mount, void (*visit)(struct data *data));

static inline uint64_t data_size(const struct data *data)
{
    return data->buffer.size;
}

static inline bool data_is_local(const struct data *data)
{
    return data->naming != NAMING_LINKED;
}

/* Whether the cluster does not have the file at all yet. */
static inline bool data_is_unstored(const struct data *data)
{
    return data->creation != CREATION_DONE;
}

static inline bool data_is_exclusive(const struct data *data)
{
    return data->creation == CREATION_EXCLUSIVE || data->creation == CREATION_TMPFILE;
}

static inline bool data_is_promised(const struct data *data)
{
    return data->creation == CREATION_PROMISED;
}

static inline bool data_is_new(const struct data *data)
{
    return data->provenance == PROVENANCE_CREATED;
}

static inline bool data_has_joined(const struct data *data)
{
    return data->provenance == PROVENANCE_JOINED;
}

static inline bool data_is_loaded(const struct data *data)
{
    return data->freshness != FRESHNESS_UNLOADED;
}

/* Whether its descriptions may have seen the bytes of `meta`, perhaps before a crash. */
static inline bool data_was_seen(const struct data *data)
{
    return data_is_loaded(data) || data->was_loaded;
}

static inline bool data_has_write_time(const struct data *data)
{
    return data->mtime_source != MTIME_FROM_RECORD;
}

static inline bool data_is_dropping(const struct data *data)
{
    return data->disposal != DISPOSAL_KEEP;
}

/* Whether there is anything to store, at least if a removal in flight fails. */
static inline bool data_needs_commit(const struct data *data)
{
    return (!data_is_local(data) || data->naming == NAMING_UNLINKING) &&
           (data->changes.kind != DATA_CLEAN || data->changes.attributes.mask != 0 ||
            data->changes.is_finished || data_is_unstored(data));
}

/* Whether there is anything to store now. */
static inline bool data_is_dirty(const struct data *data)
{
    return !data_is_local(data) && data_needs_commit(data);
}

static inline bool data_can_be_stored(const struct data *data)
{
    return data_is_dirty(data) && !data_is_dropping(data) && data->torn_error == 0;
}

static inline bool data_is_overdue(const struct data *data)
{
    return data->overdue_us != 0 && clock_now_us() >= data->overdue_us;
}

/* Whether this mount knows the file better than the cluster does. Accepts NULL. */
static inline bool data_is_changed(const struct data *data)
{
    return data != NULL && (data_is_local(data) || data_is_dirty(data));
}

/* The same for its bytes and its size. */
static inline bool data_has_own_bytes(const struct data *data)
{
    return data != NULL &&
           (data_is_local(data) || data_is_unstored(data) || data->changes.kind != DATA_CLEAN);
}

/* Whether there are changes that a newer version would be merged with, or would refuse. */
static inline bool data_rests_on_base(const struct data *data)
{
    return data_is_dirty(data) && !data_is_dropping(data) && data->changes.kind != DATA_CLEAN &&
           data->changes.kind != DATA_REPLACED;
}

/* Whether the bytes can be used without DATA_LOAD. */
static inline bool data_is_ready(const struct data *data)
{
    return data_is_loaded(data) && (data->freshness != FRESHNESS_OUTDATED || data_is_local(data) ||
                                    data->changes.kind != DATA_CLEAN);
}

/* Whether readers may have seen these bytes. They must not be shown a newer record until a refresh
 * has decided whether they follow it. Accepts NULL. */
static inline bool data_is_held(const struct data *data)
{
    return data != NULL && data->readers > 0 && data_was_seen(data) && !data_is_changed(data);
}

/* Whether the bytes are older than a record that the mount has seen. This stays true after the file
 * is gone, when they can no longer be refreshed. Accepts NULL. */
static inline bool data_is_behind(const struct data *data)
{
    return data != NULL && data_was_seen(data) && !data_is_local(data) &&
           data->changes.kind == DATA_CLEAN &&
           (data->freshness != FRESHNESS_LOADED ||
            data->base_version < data->inode->meta.version);
}

/* Whether the changes are only a replacement of which a write has got EFBIG or EDQUOT. Such a
 * fragment is not saved, because its writer could otherwise fill the rescue directory. */
bool data_has_hit_limit(const struct data *data);
/* Copies the bytes to the rescue directory (bytes/rescue.h), if they were ever loaded. */
void data_rescue(const struct data *data, const char *reason);
/* The size without the unstored appends that another host's appends could still move. */
uint64_t data_settled_size(const struct data *data);
/* Whether the cache proves that the bytes are those of the newest version. */
bool data_is_current(struct data *data);
/* The record as it would be after a commit. The commit then keeps the times in it. */
struct cairn_meta data_show(struct data *data);
/* The largest file that the cluster accepts. */
uint64_t data_bytes_max(const struct mount *mount);

/* --- Requests. Those of one file run one at a time, and `done` may be called before they return. */

enum data_goal {
    DATA_LOAD,    /* make the data ready; ESTALE if the file is gone */
    DATA_REFRESH, /* the same with the newest version, unless changes prevent that (data_load.c) */
    DATA_COMMIT,  /* store the changes durably (commit.c) */
};

typedef void (*data_done)(void *arg, int error);
/* In an outage, this waits for as long as a commit of the file does: without limit. */
void data_request(struct data *data, enum data_goal goal, data_done done, void *arg);
/* Starts waiting requests. */
void data_dispatch(struct data *data);
/* data_request as a wait of an operation. The step gets EIO after the mount's timeout without
 * progress. A request that has begun continues if the wait ends early. */
void op_data(struct op *op, struct data *data, enum data_goal goal, op_step step);
/* The same with a callback in between, which must call op_wake. */
void op_data_then(struct op *op, struct data *data, enum data_goal goal, data_done done, void *arg,
                  op_step step);

/* --- Changes. They need ready data, and return 0 or an errno. After EAGAIN, repeat the call from
 * the step of op_data_progress. */

struct data_write {
    enum data_change kind; /* DATA_APPENDED ignores `offset` */
    uint64_t offset;
    const void *bytes;
    size_t size;
    size_t done;                 /* bytes written so far */
    bool is_old_page;            /* pages.c, P7 */
    bool is_blocked, is_waiting; /* private */
};

int data_write(struct data *data, struct data_write *write);
/* Gives up a write after EAGAIN. Harmless after any other result. */
void data_end_write(struct data *data, struct data_write *write);
/* A write of these bytes has failed. An unfinished replacement is then not stored. */
void data_note_failed_write(struct data *data, uint64_t offset, size_t size, int error);
/* The same for an ftruncate. A later one that succeeds, or a write at that size, undoes this. */
void data_note_failed_resize(struct data *data, uint64_t size, int error);
int data_resize(struct data *data, uint64_t size, enum data_change kind);
void op_data_progress(struct op *op, struct data *data, op_step step);

/* Records whose change was just made. The put that stores it carries the labels of all its changes,
 * so that undoing one run cannot take another writer's data unnoticed. */
void data_note_label(struct data *data, const struct label *label);

/* Truncates to nothing, which needs no load. The commit replaces any version, unless
 * truncation_begin follows. */
void data_replace(struct data *data);
/* Makes the data a new, empty file with the inode's record. */
void data_create(struct data *data, const struct creator *creator);
/* Saves the new file, which can never be stored. Its descriptors read on as if it had been deleted.
 * Their writes and closes fail with `error`, unless that is 0. */
void data_refuse_creator(struct data *data, int error);
/* The inode of a new file has got its first name. */
void data_take_name(struct data *data);
/* The attributes go with the next commit. */
void data_set_attributes(struct data *data, const struct cairn_attributes *attributes);
/* The next commit clears the mark of an unfinished file, if the record has one. */
void data_finish(struct data *data);
/* These attributes were stored by themselves, over `version` (0: unknown), giving inode->meta. */
void data_note_attributes(struct data *data, const struct cairn_attributes *set, uint64_t version);
/* Takes in the version of the inode's record. Unchanged data of another version is outdated. */
void data_note_version(struct data *data);
/* The file is gone. The inode is detached, and readers keep what they have. */
void data_lose_name(struct data *data);
/* The changes are overdue from this monotonic time on, unless they are so earlier. */
void data_set_overdue(struct data *data, uint64_t from_us);
/* Changes under byte-range locks count as edits, which are not merged into later versions. */
void data_forbid_merge(struct data *data);
/* A lock ends although its changes are not stored. They are then stored only over the version that
 * the holder saw, and are saved otherwise. Appends still follow other hosts' appends. */
void data_outlive_lock(struct data *data);
/* Saves the changes that can never be stored (rescue.h), and drops them. The descriptions that made
 * them get ESTALE from now on. If a request is under way, that happens when it ends. `reason` is a
 * string constant of one word for the log. */
void data_abandon(struct data *data, const char *reason);
/* The same without saving, for changes that are superseded or that no call has accepted. */
void data_cancel(struct data *data);
/* Calls `done` with 0 when all files that are closed so far are stored or saved; at once if there
 * are none. That lasts as long as an outage, and cannot be cancelled. Files for which the nodes
 * have no room are saved, so that they delay nobody. */
void data_await_closed(struct mount *mount, data_done done, void *arg);

#endif
