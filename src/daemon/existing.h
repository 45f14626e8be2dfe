/* Checks the options against an existing data directory.
 *
 * daemon.c calls existing_check before it starts a node, and for --check-config. The directory is
 * only read. A contradiction returns ERR_CLUSTER_MISMATCH, and the node does not start. */
#ifndef DAEMON_EXISTING_H
#define DAEMON_EXISTING_H

#include "daemon/config.h"

/* Refuses options that contradict the data directory: another node's name, or --standalone for a
 * member of a larger cluster. Adds a warning to `config` for each option that applies only to a new
 * cluster and differs from the stored value. A node that was started without a name gets the stored
 * one.
 *
 * Sets *exists if the directory holds a cluster's data. Returns 0 if there is no data or it cannot
 * be read, because starting the node gives a better error for that. */
int existing_check(struct env *env, struct config *config, bool *exists, struct err *err);

#endif
