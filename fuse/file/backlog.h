/* Closed files that are not stored yet. backlog.c has the rules; see also data_await_closed.
 *
 * What `write` has accepted is stored, superseded by a replacement or removal, or saved. Changes
 * become *overdue* when their close fails, five seconds after a close that did not wait, or when
 * their lock ends. They then never go into another file of that name. An overdue replacement is
 * also *pinned*: it may replace only the version that its writer saw. So are changes *in doubt*,
 * whose outcome the nodes have forgotten. */
#ifndef FUSE_BACKLOG_H
#define FUSE_BACKLOG_H

#include "data.h"

/* What the program knows of its close. */
enum backlog_close {
    BACKLOG_FAILED,     /* it got an error, so the changes are overdue at once */
    BACKLOG_UNATTENDED, /* nothing, because no close has waited for the store */
    BACKLOG_DEFERRED,   /* it got 0 under `-o writeback` */
};

/* Keeps the closed file until the changes that it has now are stored or saved. Does nothing if it
 * has none, or if it is a replacement that a failed write has torn. */
void backlog_add(struct data *data, enum backlog_close close);

/* --- What happens to files. These accept any data. */

/* There is a change that no close will store. */
void backlog_note_late_change(struct data *data);
/* The put or SETATTR that was sent last has succeeded. */
void backlog_note_stored(struct data *data, bool is_replacement);
/* The changes so far need not be stored any more. */
void backlog_note_superseded(struct data *data);
/* The changes are about to be dropped for this errno. */
void backlog_note_dropped(struct data *data, int error);

/* --- Questions and waits */

/* Whether writes must wait (B5). Every data's `progress` is woken when that ends. */
bool backlog_blocks_writes(struct mount *mount);
/* Visits the files at or below `inode` that were closed no later than the pool's serial `last`.
 * Start with *cursor 0; NULL is the end. */
struct data *backlog_next(const struct mount *mount, const struct inode *inode, uint64_t *cursor,
                          uint64_t last);
/* Whether there is any such file so far. */
bool backlog_has(const struct mount *mount, const struct inode *inode);
/* The closes up to the pool's serial `last` that are neither stored nor saved. */
unsigned backlog_count(const struct mount *mount, uint64_t last);
/* Waits for the deferred entries so far. Then calls `done` with the operation, which must call
 * op_wake. The error is EIO after the mount's timeout without progress, or EINTR. */
void op_await_deferred(struct op *op, data_done done, op_step step);

/* --- Time */

/* Ends the entries and waits that are over, and starts the commits that are due. */
void backlog_tick(struct mount *mount, uint64_t now_us);
/* Before the mount ends: treats all files as closed. Returns true while some are not stored. */
bool backlog_finish(struct mount *mount);
/* Saves what is still not stored. Returns false if anything was saved while the mount ended. */
bool backlog_end(struct mount *mount);

#endif
