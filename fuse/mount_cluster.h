/* Completes a mount's options from the client file (client/transport/client_file.h). */
#ifndef FUSE_MOUNT_CLUSTER_H
#define FUSE_MOUNT_CLUSTER_H

#include "base/err.h"
#include "mount_options.h"

/* Fills in the endpoints and credentials that neither the options nor the environment give. With
 * `-o client_file`, the environment's are dropped first. Returns 0 or ERR_USAGE. */
int mount_cluster_complete(struct mount_options *options, struct err *err);

#endif
