/* Keeps a data directory usable by its service after root has run cairnd on it. Data files have
 * mode 0600, so a single file that root creates would stop the service from starting. */
#ifndef DAEMON_DATA_OWNER_H
#define DAEMON_DATA_OWNER_H

#include <sys/types.h>

#include "base/err.h"

/* If the process runs as root, makes the calling thread, and the threads that it starts afterwards,
 * create files as the owner of the data directory `path`. The process keeps root's privileges. Does
 * nothing for other users.
 *
 * If the directory belongs to root, as a container's volume may, the owner of its file `identity`
 * counts. If it does not exist yet, the owner of the nearest directory above it counts.
 *
 * Sets *owner to the user who will own new files. Returns 0, or ERR_DENIED if root lacks the
 * capability to act as that user; new files then belong to root. */
int data_owner_adopt(const char *path, uid_t *owner, struct err *err);

#endif
