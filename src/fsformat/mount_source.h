/* How a mount tells other programs which cluster and prefix it shows.
 *
 * The mount table has the SOURCE of the command line, but not if SOURCE was left out or `-o fsname`
 * replaced it. So every file of a mount also has an unlisted extended attribute with the value
 * "HOST:PORT[,HOST:PORT…]/[PREFIX/]". Mounts of 0.2.0 lack it. It is not in the "user." namespace,
 * where anybody who can write to such a mount could set it. */
#ifndef FSFORMAT_MOUNT_SOURCE_H
#define FSFORMAT_MOUNT_SOURCE_H

#define MOUNT_SOURCE_XATTR "system.cairn.source"

enum { MOUNT_SOURCE_BYTES_MAX = 8192 };

#endif
