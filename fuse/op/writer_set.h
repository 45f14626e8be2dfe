/* The processes whose changes to a file may be unstored, and the guard of the writes that store
 * them (fence.h). file/former.c fills and clears it. */
#ifndef FUSE_WRITER_SET_H
#define FUSE_WRITER_SET_H

#include <stdbool.h>
#include <sys/types.h>

#include "client/write_guard.h"

struct mount;

struct writers {
    struct write_guard guard;
    struct mount *mount; /* NULL before the first change */
    pid_t *pids;         /* with their ancestors, if some process held a lock at the time */
    uint32_t count;
    pid_t last;       /* the thread that was noted last */
    bool is_traced;   /* the ancestors of `last` are among `pids` */
    bool is_expelled; /* one is a former holder: no write goes out until the changes are saved */
};

void writers_init(struct writers *writers);
/* Forgets all processes, and frees the memory. */
void writers_clear(struct writers *writers);
void writers_note(struct writers *writers, struct mount *mount, pid_t thread);
/* Sets is_expelled if one of the processes is a former holder, and returns it. */
bool writers_check(struct writers *writers);

#endif
