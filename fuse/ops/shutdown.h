/* Lets exiting processes end if the machine shuts down during an outage. */
#ifndef FUSE_SHUTDOWN_H
#define FUSE_SHUTDOWN_H

#include <stdint.h>

struct mount;

/* Call it for each request that an exiting process may have to wait for. */
void shutdown_watch(struct mount *mount);
void shutdown_tick(struct mount *mount, uint64_t now_us);

#endif
