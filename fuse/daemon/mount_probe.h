/* Tests whether the cluster can serve a mount. It never blocks: its owner runs the client library,
 * and calls mount_probe_step after each turn. */
#ifndef FUSE_MOUNT_PROBE_H
#define FUSE_MOUNT_PROBE_H

#include "client/cairn.h"
#include "mount_options.h"

enum { MOUNT_PROBE_KEYS = 8, MOUNT_PROBE_ERROR_MAX = 1024 };

/* The owner sets the first three fields, and zeroes the others. */
struct mount_probe {
    const struct mount_options *options;
    struct cairn *cairn;
    bool has_callers; /* with `-o stale`, they must not time out before the stale read */

    /* The result of an attempt. */
    int status;
    char error[MOUNT_PROBE_ERROR_MAX];        /* explains a status other than 0 */
    bool is_stale;                            /* `-o stale` has found no majority */
    char outage_error[MOUNT_PROBE_ERROR_MAX]; /* with is_stale: why the first read failed */

    bool is_reading;                /* an attempt is under way */
    uint64_t due_us;                /* monotonic: when the next attempt may begin */
    uint64_t ids[MOUNT_PROBE_KEYS]; /* of the reads that have not been cancelled */
    unsigned id_count;
    unsigned waiting; /* callbacks that are still to come */
};

/* Returns true when an attempt has ended. Further calls make another attempt, after a pause. */
bool mount_probe_step(struct mount_probe *probe);

/* The time until the next step is due; negative while it waits for the client library. */
int mount_probe_timeout_ms(const struct mount_probe *probe);

#endif
