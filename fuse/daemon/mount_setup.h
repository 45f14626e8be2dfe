/* Makes a mount of its options. The simulator's mounts are made here too. */
#ifndef FUSE_MOUNT_SETUP_H
#define FUSE_MOUNT_SETUP_H

#include "mount_options.h"

struct cairn;
struct mount;

/* The limit of a request, also for the client library. Without `-o soft`, it is TIMEOUT_NEVER. */
uint32_t mount_setup_timeout_ms(const struct mount_options *options);

/* Initializes the mount. It sends nothing, so the cluster need not have answered yet. */
void mount_setup(struct mount *mount, struct cairn *cairn, const struct mount_options *options);

/* Starts the cache, unless the options forbid it. Call it once the cluster has accepted the mount. */
void mount_setup_cache(struct mount *mount, const struct mount_options *options, size_t names_max);

#endif
