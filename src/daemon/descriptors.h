/* Manages the limit on file descriptors. Each connection needs one, and a node's files need about
 * forty.
 *
 * daemon.c raises the limit at startup and keeps one struct descriptors for each node that it runs.
 * If the limit cannot be raised, the node starts with the limit that it has. This module only
 * reports a shortage; the event loop (env) refuses the connections. */
#ifndef DAEMON_DESCRIPTORS_H
#define DAEMON_DESCRIPTORS_H

#include "daemon/config.h"

/* Zero-initialize it before descriptors_watch. */
struct descriptors {
    struct env_timer timer; /* the owner must stop it */
    struct env *env;
    struct logger *logger;
    uint64_t refused;    /* connections refused so far */
    uint64_t refused_us; /* time of the last refusal; 0 if there is no shortage */
};

/* Raises the soft limit to the hard limit, and adds a warning to `config` if that is low. */
void descriptors_raise_limit(struct config *config);
/* Starts a timer that logs when the process begins to refuse connections for lack of descriptors,
 * and when it accepts them again. */
void descriptors_watch(struct descriptors *descriptors, struct env *env, struct logger *logger);

#endif
