/* Open file descriptions, and the bytes that each of them uses. description.c has the rules. */
#ifndef FUSE_DESCRIPTION_H
#define FUSE_DESCRIPTION_H

#include "data.h"
#include "locked.h"
#include "opener.h"

/* Made by open, and shared by all copies of the descriptor in any process. */
struct description {
    struct list link;  /* in data->descriptions */
    struct data *data; /* a reference; it can be another one after any wait */
    struct list in_knode;
    struct knode *knode;
    enum description_access access;
    enum description_caching caching;
    bool is_append;

    /* file_state.c */
    enum description_writing writing;
    enum description_pending pending;
    enum description_custody custody;
    enum description_memory_use memory_use;
    bool is_replacing; /* its truncation is not stored yet, so its writes fill a replacement */
    bool is_untouched; /* it has truncated the file, and not changed it since */
    bool is_flushed;   /* since its last write, by a close that may have been the last */
    bool is_maker;     /* it has created or truncated the file, and not synced or unlocked it */
    bool is_stale;     /* its changes were dropped */
    bool is_overtaken; /* another client has rewritten what it has stored of a rewrite (O6) */
    bool has_locked;   /* ever; it then counts as a writer, even if it cannot write */
    bool is_expelled;  /* it counts as having lost a lock (shm/) */

    struct opener opener;   /* if it can write, its `thread` is the process, which lives longer */
    uint64_t old_handle;    /* from before a crash (recovery/reopen.c); or 0 */
    uint64_t recorded_hash; /* of its state in the ledger (recovery/handles.c) */
    uint64_t opened_us;     /* monotonic */
    uint64_t pins_until_us; /* its latest write may pin the size until then (P10) */
    struct ranges written;  /* by its unstored edits, as far as they can make a rewrite */
    struct locker *locker;  /* belongs to ops/file_lock.c; NULL until its first lock request */
    /* pages.c, P7: the pages of its knode that are not of a former version; NULL: all. */
    struct ranges *new_pages;
    bool has_pages; /* pages.c, P11: its knode has got some since the open */
    /* For shm/. */
    struct member *member; /* or NULL */
    uint8_t unsure_reads;  /* page reads that have waited for /proc */
};

#define DESCRIPTION(link_) container_of(link_, struct description, link)
#define KNODE_DESCRIPTION(link_) container_of(link_, struct description, in_knode)

static inline struct description *description_of(const struct fuse_file_info *file)
{
    return (struct description *)(uintptr_t)file->fh;
}

static inline bool description_can_read(const struct description *description)
{
    return description->access != OPEN_WRITE_ONLY;
}

static inline bool description_can_write(const struct description *description)
{
    return description->access != OPEN_READ_ONLY;
}

static inline bool description_has_written(const struct description *description)
{
    return description->writing == WRITING_IN_PLACE || description->writing == WRITING_REPLACEMENT;
}

static inline bool description_has_truncated(const struct description *description)
{
    return description->writing == WRITING_REPLACEMENT || description->writing == WRITING_POSTPONED;
}

static inline bool description_has_edits(const struct description *description)
{
    return description->pending == PENDING_EDITS || description->pending == PENDING_MIXED;
}

static inline bool description_has_appends(const struct description *description)
{
    return description->pending == PENDING_APPENDS || description->pending == PENDING_MIXED;
}

/* Fills in `file` for the reply to OPEN or CREATE. */
struct description *description_open(struct knode *knode, struct data *data,
                                     struct fuse_file_info *file, const struct opener *opener);
void description_close(struct description *description);
/* The file handle under which the kernel has it. */
uint64_t description_kernel_handle(const struct description *description);
void description_move(struct description *description, struct data *data);

/* --- Changes */

/* Truncates the description's data to nothing. Unless the call `is_stored` before it returns, what
 * other clients write from now on comes after the truncation (truncation.c). */
void description_truncate(struct description *description, bool is_stored);
/* The truncation is not in effect any more. Each description that had begun it gets ESTALE if it
 * `is_refused`, and otherwise truncates again at its first write. */
void description_end_truncation(struct data *data, bool is_refused);
/* Call these before and after each write, allocation or resize. */
void description_begin_change(struct description *description);
void description_note_change(struct description *description, enum data_change kind);
/* A call of `write` that is no append has changed these bytes. */
void description_note_range(struct description *description, uint64_t start, uint64_t end);
/* Whether one description's edits have overwritten all of the base and of a version of this size,
 * so that they are a rewrite (O5). */
bool description_has_overwritten(const struct data *data, uint64_t size);
/* The edits so far do not count for that any more. */
void description_forget_ranges(struct data *data);
/* How a change through this description that is not an append counts. */
enum data_change description_change_kind(const struct description *description);
/* ESTALE or EIO if the description may no longer change the file; else 0. */
int description_write_error(const struct description *description);
/* Whether its close or unlock stores the data. A reader's leaves a rewrite to its writer. */
bool description_may_store(const struct description *description);
/* What a commit's result means for this description. Others' dropped changes are not its error. */
int description_store_error(const struct description *description, int error);

/* The changes are stored, except newer ones of the kind `rest`. */
void description_note_stored(struct data *data, enum data_change rest);
/* The edits are dropped, and perhaps the appends. */
void description_note_dropped(struct data *data, bool with_appends);
/* Another client has rewritten the file since a crash took its bytes. The writers from before then
 * get ESTALE, as their edits would have, unless they append, lock, or begin with a truncation. */
void description_refuse_editors(struct data *data);
/* The data is about to take other bytes, with which another client has rewritten the file. */
void description_overtake_rewrites(struct data *data);
bool description_has_appender(const struct data *data);
/* Whether a description has made one of the unstored changes. */
bool description_has_changer(const struct data *data);

/* It has taken a lock, and counts as a writer from now on (O2). */
void description_note_lock(struct description *description);

#endif
