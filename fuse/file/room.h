/* Whether there is room for a file to grow: under the cluster's quotas, and in the backlog. */
#ifndef FUSE_ROOM_H
#define FUSE_ROOM_H

#include "data.h"

/* Returns 0 if the file may grow to this size, or EDQUOT. After EAGAIN, data->progress is woken
 * when it is worth asking again. */
int room_check(struct data *data, uint64_t size);
/* Begins to fetch mount->capacity and mount->quotas, unless they are less than a second old. */
void room_refresh(struct mount *mount);

#endif
