/* Open file descriptions, and the bytes that each of them uses. description.c has the rules. */
#ifndef FUSE_DESCRIPTION_H
#define FUSE_DESCRIPTION_H

#include "data.h"
#include "fuse/sys/sharers.h"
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
    enum description_closing closing;
    enum description_memory_use memory_use;
    bool is_replacing;  /* its truncation is not stored yet, so its writes fill a replacement */
    bool was_overtaken; /* its truncation has given way only because another program looked */
    bool is_hidden;     /* it has truncated, and /proc does not show its descriptors */
    bool is_stale;      /* its changes were dropped */
    bool is_superseded; /* its inode has passed to the file that took the name */
    bool has_locked;    /* ever; it then counts as a writer, even if it cannot write */
    bool is_expelled;   /* it counts as having lost a lock (shm/) */

    struct opener opener;
    uint64_t opened_us;     /* monotonic */
    uint64_t position;      /* after the last write */
    uint64_t pins_until_us; /* its latest write may pin the size until then (P10) */
    struct sharers sharers;
    struct locker *locker; /* belongs to ops/file_lock.c; NULL until its first lock request */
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
void description_move(struct description *description, struct data *data);

/* --- Changes */

/* Whether an open with these flags gets a draft of the working copy (O2). */
bool description_needs_draft(const struct data *working, int flags, pid_t opener);
/* Whether the open of a description with O_TRUNC waits until the truncation is stored. */
bool description_is_stored_by_open(const struct description *description);
/* Truncates the description's data to nothing. Except at the open, that may begin a draft. */
void description_truncate(struct description *description, bool is_opening);
/* The empty replacement gives way to another version. Each description that had begun it truncates
 * again at its first write. */
void description_defer_truncation(struct data *data);
/* Call these before and after each write, allocation or resize. */
void description_begin_change(struct description *description);
void description_note_change(struct description *description, enum data_change kind);
/* How a change through this description that is not an append counts. */
enum data_change description_change_kind(const struct description *description);
/* ESTALE or EIO if the description may no longer change the file; else 0. */
int description_write_error(const struct description *description);
/* Whether its close or unlock stores the data (O3). */
bool description_may_store(const struct description *description);
/* What a commit's result means for this description. Others' dropped changes are not its error. */
int description_store_error(const struct description *description, int error);

/* The changes are stored, except newer ones of the kind `rest`. */
void description_note_stored(struct data *data, enum data_change rest);
/* The edits are dropped, and perhaps the appends. */
void description_note_dropped(struct data *data, bool with_appends);
/* The inode has passed to a file that took its name. Only appenders and truncating writers follow. */
void description_note_succession(struct data *data);
bool description_has_appender(const struct data *data);
bool description_has_hidden(const struct data *data);
/* Whether a description has made one of the unstored changes. */
bool description_has_changer(const struct data *data);
/* Whether a description that has begun the replacement still has a descriptor. */
bool description_has_replacer(const struct data *data);

/* --- Versions and locks */

/* Whether it stays behind when its data is replaced (O4). */
bool description_keeps_version(const struct description *description);
/* It has taken a lock, and follows the working copy from now on. */
void description_note_lock(struct description *description);

/* --- Copies of the descriptor, as far as /proc shows them */

/* Returns a process that has one after the close by this thread (0: nobody is closing), or 0 if none
 * is left. Unless `ancestor` is 0, only that process and its descendants count. Returns -1 if a
 * hidden process may have one. */
pid_t description_find_copy(const struct description *description, pid_t closing, pid_t ancestor);
/* Whether the thread's process, or one of its ancestors, has one. */
bool description_is_inherited(const struct description *description, pid_t thread);

#endif
