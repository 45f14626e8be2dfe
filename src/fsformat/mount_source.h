/* How a mount tells other programs which cluster and prefix it shows.
 *
 * The mount table has the SOURCE of the command line, but not if SOURCE was left out or `-o fsname`
 * replaced it. So every file of a mount also has two unlisted extended attributes. Mounts of 0.2.0
 * lack them. They are not in the "user." namespace, where anybody who can write to such a mount
 * could set them. */
#ifndef FSFORMAT_MOUNT_SOURCE_H
#define FSFORMAT_MOUNT_SOURCE_H

#define MOUNT_SOURCE_XATTR "system.cairn.source"   /* "HOST:PORT[,HOST:PORT…]/[PREFIX/]" */
#define MOUNT_CLUSTER_XATTR "system.cairn.cluster" /* the cluster's id, in hexadecimal */

enum { MOUNT_SOURCE_BYTES_MAX = 8192 };

#endif
