/* The request that is under way for an open file. Private to fuse/file. */
#ifndef FUSE_TASK_H
#define FUSE_TASK_H

#include "client/large/content_local.h"
#include "data.h"
#include "fuse/inode/meta.h"
#include "fuse/lock/owners.h"
#include "fuse/names/locate.h"

typedef void (*task_step)(struct data *data);

enum { TASK_ATTEMPTS_MAX = 64 }; /* of a commit; then EBUSY */

struct task {
    unsigned attempts;
    struct locate *locate;
    task_step located; /* follows task_locate */
    bool has_moved;    /* the file was found under another key */
    bool is_gone;      /* task_locate did not find it */
    bool has_outdated_note;
    bool is_refresh;        /* the commit is only to merge the changes into a newer version */
    bool needs_appends;     /* a truncation has met some (truncation.c) */
    bool has_dropped_edits; /* the commit goes on with the appends alone */
    uint64_t marker_version;  /* of the directory, before the file was read or created */
    uint64_t yields_until_us; /* monotonic: after_yield is due then; or 0 */
    task_step after_yield;
    unsigned yields;       /* in a row */
    unsigned conflicts;    /* puts that another version has got ahead of */
    uint64_t mark_version; /* of its own request that others yield; or 0 */
    struct owner_check owners;
    bool is_unowned; /* as checked after the version for the next put was read */
    /* A put in flight. */
    bool is_sending;
    uint64_t endless_us; /* monotonic: when it was sent, if it has no deadline; else 0 */
    bool is_patch;       /* it has only the changed ranges */
    bool must_be_whole;  /* the nodes have refused a patch */
    struct buffer_digest sent;
    struct changes recent; /* since it was sent */
    /* Another version, while it is compared with the buffer or gets the buffer's changes. */
    struct buffer other;
    struct cairn_meta other_meta;
    struct buffer joined; /* truncation.c */
    uint64_t offset;
    size_t range;
    struct content_last_chunk last; /* of the buffer, if all its earlier chunks are in `other` */
    uint32_t checksum;              /* of `other`, from last.start to `offset` */
    task_step resume; /* continues after EAGAIN */
    task_step taken;  /* follows task_take_version */
    bool is_extension; /* it begins with all that readers can have seen */
    /* The buffer was truncated to nothing while the task used it, and the old one is kept here. */
    bool was_replaced;
    struct buffer retired;
};

static inline bool data_needs_base(const struct data *data)
{
    return data->changes.kind != DATA_CLEAN && data->changes.kind != DATA_REPLACED;
}

static inline bool data_has_bytes_to_store(const struct data *data)
{
    return data->changes.kind != DATA_CLEAN || data_is_unstored(data);
}

/* Whether the changes may be stored only over seen_version. */
static inline bool data_is_pinned(const struct data *data)
{
    return data->is_in_doubt || (data->changes.kind == DATA_REPLACED && data_is_overdue(data));
}

/* --- data.c */

/* Ends the task and answers its waiter. */
void task_end(struct data *data, int error);
/* Sends a request for data->key. `done` gets the data as its argument, also if that fails.
 * A timeout of 0 stands for the mount's. Returns the request's id, or 0 if it has none. */
uint64_t task_submit(struct data *data, struct cairn_request request, cairn_done done);
/* Continues with `step` after 10 ms. */
void task_yield(struct data *data, task_step step);
/* Returns task->locate, which is made at its first use. */
struct locate *task_locator(struct task *task);
/* Follows forwarding notes, and sets has_moved or is_gone. Other errors end the task. */
void task_locate(struct data *data, struct inode *inode, task_step located);
/* Takes the inode's key. If that has changed, forgets the versions and returns true. */
bool data_follow_inode(struct data *data);
/* Whether the answer to a read shows the inode's file. */
bool data_is_found(const struct data *data, const struct cairn_result *result);
/* Until when an operation should wait for the task that is under way. */
uint64_t task_limit_us(const struct data *data);
/* Saves the bytes, which are about to be dropped (rescue.h). `reason` is one word for the log. */
void data_save(struct data *data, const char *reason);
/* Whether the data is a new file to which nothing was written. */
bool data_is_blank(const struct data *data);
/* A blank file gives way to the record that was stored first. The working copy takes the result's
 * value, because that file may be removed before a load, while a caller has already found it. */
void data_yield(struct data *data, struct cairn_result *first);
/* The commit of a buffer that was truncated meanwhile goes on with the new one if a program waits
 * for it. Otherwise this ends the task, and returns false. */
bool task_outlives_truncation(struct data *data);
/* Whether a new file may continue in the one that was stored first. */
bool data_may_join(const struct data *data, const struct cairn_meta *theirs);
void changes_clear(struct changes *changes);
/* The bytes may differ from the base anywhere. */
void changes_cover_all(struct changes *changes);

/* Forgets the changes. The bytes stay for the readers, until the next load. */
void data_discard(struct data *data);

/* --- versions.c */

/* Moves the value of a GET to task->other, and sets is_extension. Errors end the task. */
void task_take_version(struct data *data, struct cairn_result *result, task_step taken);
/* Makes task->other the buffer, and task->other_meta the base. */
void data_adopt(struct data *data);

/* --- data_load.c and commit.c */

void load_start(struct data *data);
/* Whether a refresh must read the record, and commit the data's changes if that is a newer one. */
bool load_must_compare(const struct data *data);
void commit_start(struct data *data);
/* Sends the changes, over the version that the data has now. */
void commit_send(struct data *data);

/* --- merge_changes.c */

/* Reads the record that is in the commit's way. Continues with commit_send, or ends the task. */
void merge_start(struct data *data);
/* The same if the file's new chunks were uploaded for another key. */
void merge_upload_again(struct data *data);

/* --- truncation.c */

/* What has happened to the file between the data's pending truncation and this record. It is
 * META_SAME if there is no such truncation. */
enum meta_change truncation_compare(const struct data *data, const struct cairn_meta *record);
/* The truncation yields to another client's version or file. With `is_refused`, its descriptions
 * get ESTALE. What others have written since remains to be stored. */
void truncation_give_way(struct data *data, bool is_refused);
/* Takes in what other clients have appended since the truncation, given the result of a GET.
 * Continues with commit_send, or ends the task. */
void truncation_take_appends(struct data *data, struct cairn_result *result);

/* --- pause.c */

void pause_note_idle(struct mount *mount);

#endif
