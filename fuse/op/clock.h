/* The nodes' wall clock, by which the mount dates changes. Other hosts do not know this host's. */
#ifndef FUSE_CLOCK_H
#define FUSE_CLOCK_H

#include "fuse/state.h"

/* Microseconds since 1970. It is this host's time until mount->knows_nodes_clock. */
uint64_t clock_wall_us(const struct mount *mount);
/* Takes in the time at which a node has just applied a write. Ignores 0. */
void mount_note_time(struct mount *mount, uint64_t time_us);

#endif
