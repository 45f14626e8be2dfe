/* Commits that no program waits for, and the periodic check of open files. */
#ifndef FUSE_WRITEBACK_H
#define FUSE_WRITEBACK_H

#include "data.h"

void writeback_note_open(struct mount *mount);
/* Schedules a commit if the changes may be stored while the file is open. Call it after each change,
 * and after a lock was taken. */
void writeback_note_change(struct data *data);
/* Commits now, and logs a failure. */
void writeback_start(struct data *data);
/* Whether a named snapshot should wait for a commit of this file. */
bool writeback_is_due_for_snapshot(const struct data *data);
/* Does what is due, and asks for the next tick. */
void writeback_tick(struct mount *mount, uint64_t now_us);
/* Before the mount ends: commits all changes. Returns true while commits are under way. */
bool writeback_finish(struct mount *mount);

#endif
