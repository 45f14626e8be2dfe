/* The request of `cairn mount --accept-losses` is a getxattr of size 0, for any file of the mount. An
 * ioctl would need an open directory, and opening one can wait during an outage.
 *
 *   EOPNOTSUPP   the mount shows the past
 *   EPERM        the mount is stopped, and the caller is neither root nor the user who mounted */
#ifndef FSFORMAT_ACCEPT_XATTR_H
#define FSFORMAT_ACCEPT_XATTR_H

#define ACCEPT_LOSSES_XATTR "system.cairn.accept-losses"

#endif
