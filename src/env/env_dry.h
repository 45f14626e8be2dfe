/* A dry env reads the real files, but keeps every change to them in memory. A node can thus be
 * opened as usual, recovery of its log included, and its data directory stays as it was.
 *
 * It needs memory for the bytes that are written, except for writes of zeroes. It makes no hard
 * links, and does not check permissions to write.
 *
 * LMDB does its own I/O, so the store asks env_is_dry (store/store_dry.h). */
#ifndef ENV_ENV_DRY_H
#define ENV_ENV_DRY_H

#include "env/env.h"

/* The changes so far. They can outlive an env, and the next one then sees them. */
struct env_dry;

struct env_dry *env_dry_new(void);
/* Call it after the env was freed. NULL is allowed. */
void env_dry_free(struct env_dry *dry);
/* Makes `env` dry for the rest of its life. Call it before the env's first use. One env at a time
 * may be attached. Files are told apart by their paths, so spell each path in one way only. */
void env_dry_attach(struct env_dry *dry, struct env *env);

bool env_is_dry(const struct env *env);
/* Creates an empty file in memory, for a library that bypasses the env. The file lasts until
 * env_dry_free. Sets *path to a name that open(2) accepts, which the caller frees. */
int env_dry_make_scratch(struct env *env, char **path, struct err *err);

#endif
