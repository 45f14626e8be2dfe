/* systemd, df, umount and `ls -l` inspect every mount point. So their requests for the root wait
 * only briefly, and then get the last known answer. Those programs ask several times, so for a while
 * the following requests wait still less. Each one asks the cluster, and so notices its return. */
#ifndef FUSE_ROOT_WAIT_H
#define FUSE_ROOT_WAIT_H

#include "fuse/op/op.h"

/* Limits the operation's wait, if the inode is the root and has been read before. */
void root_wait_limit(struct op *op, const struct inode *inode);
/* Whether such a wait was in vain. The caller then gives the last known answer. */
bool root_wait_has_failed(struct op *op, int error);

#endif
