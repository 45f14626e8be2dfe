/* The default of --map-bytes. */
#ifndef DAEMON_MAP_SIZE_H
#define DAEMON_MAP_SIZE_H

#include <stdint.h>

#include "env/env.h"

/* Returns the size of the file system that holds, or will hold, the store in the data directory
 * `data`. It returns less if the process has too little address space, but never less than
 * 64 GiB. */
uint64_t map_size_default(struct env *env, const char *data);

#endif
