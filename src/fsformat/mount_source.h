/* How a mount tells other programs which cluster and prefix it shows.
 *
 * The mount table has the SOURCE of the command line, but not if SOURCE was left out or `-o fsname`
 * replaced it. So every file of a mount also has two unlisted extended attributes. They are not in
 * the "user." namespace, whose attributes anybody who can write to a file may set. */
#ifndef FSFORMAT_MOUNT_SOURCE_H
#define FSFORMAT_MOUNT_SOURCE_H

#define MOUNT_SOURCE_XATTR "system.cairn.source"   /* "HOST:PORT[,HOST:PORT…]/[PREFIX/]" */
#define MOUNT_CLUSTER_XATTR "system.cairn.cluster" /* the cluster's id, in hexadecimal */

/* `cairn mount` sets this environment variable for cairn-fuse. */
#define MOUNT_BY_COMMAND "CAIRN_MOUNT_BY_COMMAND"

enum { MOUNT_SOURCE_BYTES_MAX = 8192 };

#endif
