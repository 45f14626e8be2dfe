/* Commits that no program waits for, and the periodic check of open files. */
#ifndef FUSE_BACKGROUND_H
#define FUSE_BACKGROUND_H

#include "data.h"

void background_note_open(struct mount *mount);
/* Schedules a commit. Call it after each change. */
void background_note_change(struct data *data);
/* Sees to it that unstored changes have a time for their next commit. Call it when something may
 * have ended that kept them from being stored. */
void background_review(struct data *data);
/* Logs that the changes are not stored yet because of this errno. */
void background_log_failure(const struct data *data, int error);
/* A commit has ended with this errno, or with 0, as have changes that are gone. */
void background_note_result(struct data *data, int error);
/* Commits now, unless such a commit is under way. */
void background_start(struct data *data);
/* Whether a named snapshot should wait for a commit of this file. */
bool background_is_due_for_snapshot(const struct data *data);
/* Does what is due, and asks for the next tick. */
void background_tick(struct mount *mount, uint64_t now_us);

#endif
