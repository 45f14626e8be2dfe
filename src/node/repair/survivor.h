/* Opens the data directory of a surviving node for a recovery (salvage.h).
 *
 * The directory is opened as its node would open it, but on an env whose loop never runs. This
 * locks it without contacting any other node. It also writes to it, unless the env is dry
 * (env/env_dry.h). `cairnd recover` and the simulator each provide their own envs. */
#ifndef NODE_SURVIVOR_H
#define NODE_SURVIVOR_H

#include "node/node.h"

/* The caller sets the first four fields, and zeroes the others. */
struct survivor {
    const char *path;
    struct logger logger;
    /* Sets `env` to a fresh one, and fills in a node's default configuration. */
    int (*begin)(struct survivor *survivor, struct node_config *config, struct err *err);
    /* Ends the jobs of `env`, abandons `node` unless it is NULL, and releases `env`. */
    void (*end)(struct survivor *survivor);
    struct env *env;   /* NULL while it is closed */
    struct node *node; /* NULL unless it was opened successfully */
    bool is_reopened;  /* the first opening has already printed the warnings */
};

/* `is_sole` says that no other node survives. Returns 0, the error of a node's start, or ERR_CORRUPT
 * if a sole survivor could not start alone. Call survivor_close also after a failure. */
int survivor_open(struct survivor *survivor, bool is_sole, struct err *err);
/* Does nothing if it is closed. */
void survivor_close(struct survivor *survivor);

#endif
