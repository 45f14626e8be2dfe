/* Decides when a large file that is written in place gets smaller chunks. */
#ifndef FUSE_RECHUNK_H
#define FUSE_RECHUNK_H

#include "data.h"

/* data->changes have been stored. Call this before data->base is updated. */
void rechunk_note_put(struct data *data);
/* A write or a resize of this kind follows, up to the offset `end`. Returns 0, or EAGAIN if it must
 * wait for data->progress. */
int rechunk_before_change(struct data *data, enum data_change kind, uint64_t end);
/* Renews the uploads of unfinished copies, and drops those that are no longer worth their room. */
void rechunk_tick(struct mount *mount, uint64_t now_us);
/* Drops all unfinished copies. Returns whether there were any: then the nodes are yet to be told. */
bool rechunk_stop_all(struct mount *mount);

#endif
