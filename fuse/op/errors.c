#include "errors.h"

#include <errno.h>

#include "client/cairn.h"
#include "fuse/sys/host.h"

int data_errno(int code)
{
    if (code == CAIRN_CLUSTER_MISMATCH) { /* applications see only EPROTO, so the log says why */
        host_log_once(LOG_ERR, "another cluster answers at the addresses of the mounted one "
                               "error=ERR_CLUSTER_MISMATCH advice=\"stop the programs that use the "
                               "mount, unmount, and mount again\"");
    }
    switch (code) {
    case 0:
        return 0;
    case CAIRN_ABORTED:
        return EBUSY;
    default:
        /* EAGAIN would promise that poll tells when to come back. Within the mount it means that a
         * chunk is on its way, or that a lock is taken. */
        return cairn_error(code)->errno_value == EAGAIN ? EIO : cairn_error(code)->errno_value;
    }
}

bool error_lacks_room(int error)
{
    return error == EDQUOT || error == ENOSPC;
}
