/* The cluster as the target of an import from a directory, Consul or etcd: what it can take, and the
 * loader that fills it.
 *
 * The source calls target_fits and target_admit for each key, and then gives it to `load` unless
 * is_check is set. Both modes thus find the same misfits. */
#ifndef TOOLS_IMPORT_TARGET_H
#define TOOLS_IMPORT_TARGET_H

#include "tools/import/import_databases.h"
#include "tools/import/misfits.h"
#include "tools/index/index_duplicates.h"
#include "tools/transfer/ctl_load.h"

/* Why a private directory cannot become the root of the cluster. The argument is its mode. */
#define TARGET_PRIVATE_ROOT                                                                        \
    "the directory has mode %04o, but the root of the cluster has no mode, so its files would be " \
    "open to every account on a mount; add --prefix, which gets that mode"

struct target {
    struct ctl *ctl;
    struct span prefix; /* borrowed */
    bool is_check;
    bool is_offline; /* --check without a cluster, which assumes the default limits */
    uint64_t value_bytes_max;
    struct load load;
    struct index_check indexes;
    struct import_databases databases;
    struct misfits misfits;
    struct progress progress;
    uint64_t keys, bytes; /* admitted so far */

    /* The source may set these, to make the estimate of the space better. */
    uint64_t hole_bytes;                  /* the part of `bytes` that needs no space */
    uint64_t present_keys, present_bytes; /* what the import replaces */

    /* With --check: the room in the cluster. */
    bool is_fetching_room;
    uint64_t free_bytes; /* UINT64_MAX if unknown */
    struct buf quotas;   /* packed; see base/quota.h */
};

/* Connects to the cluster. Returns 0, or prints an error and returns the exit code. Call
 * target_close in either case. */
int target_open(struct target *target, struct ctl *ctl, struct span prefix);
/* Returns whether the key fits. If not, it reports a misfit under `name`. */
bool target_fits(struct target *target, struct span name, struct span key, uint64_t value_size);
/* Counts a key that fits, before it is stored. */
void target_admit(struct target *target, struct span key, uint64_t value_size);
/* Returns 0, or after SIGINT or SIGTERM prints an error and returns the exit code. */
int target_poll_signal(struct target *target);
/* Stores the queued keys unless the source has failed with `exit_code`, and prints the result.
 * Returns the command's exit code. */
int target_close(struct target *target, int exit_code);
/* Prints what a failed import has left. target_close calls it after a failure. */
void target_print_incomplete(const struct target *target);

#endif
