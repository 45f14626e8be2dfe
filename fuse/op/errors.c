#include "errors.h"

#include <errno.h>

#include "client/cairn.h"
#include "fuse/sys/host.h"

/* Applications see only EPROTO, so the log says why. Every request fails alike: once is enough. */
static void log_cluster_mismatch(void)
{
    host_log_once(LOG_ERR, "another cluster answers at the addresses of the mounted one "
                           "error=ERR_CLUSTER_MISMATCH advice=\"unmount and mount again\"");
}

int data_errno(int code)
{
    switch (code) {
    case 0:
        return 0;
    case CAIRN_BUSY: /* EAGAIN would promise that poll tells when to come back */
        return EIO;
    case CAIRN_ABORTED:
        return EBUSY;
    case CAIRN_CLUSTER_MISMATCH:
        log_cluster_mismatch();
        return cairn_error(code)->errno_value;
    default:
        return cairn_error(code)->errno_value;
    }
}
