/* What a mount answers while the cluster has no majority. Every mount shows the last known attributes
 * of its root. With the option `stale`, it is also read-only and reads from any replica that it can
 * reach. */
#ifndef FUSE_OUTAGE_H
#define FUSE_OUTAGE_H

#include <stdbool.h>
#include <stdint.h>

struct cairn_scan;
struct mount;

struct outage {
    bool is_allowed;          /* the option is set */
    uint64_t began_us;        /* monotonic; 0: there is no outage */
    uint64_t next_us;         /* no probe before this time */
    struct cairn_scan *probe; /* in flight */
    uint64_t root_silent_until_us; /* ops/root_wait.c */
};

/* Reads the root's attributes and the cluster's space in the background, so that there are last known
 * values even if an outage begins before the mount's first use. */
void outage_prepare(struct mount *mount);
/* Switches to stale reads. The mount switches back by itself. `last_error` is for the log. */
void outage_begin(struct mount *mount, const char *last_error);
/* Probes the cluster if that is due. `is_waiting`: some operation is waiting. */
void outage_tick(struct mount *mount, bool is_waiting);

#endif
