/* Merges and removes the layers of a backup directory, for both `backup --keep` and `--follow`.
 * Their policies only plan the steps (backup_step.h). Nothing else removes a finished layer.
 *
 * Invariants
 * P1  A layer is removed only after its successor has been read back intact: the merged layer that
 *     replaces it, or all layers of a newer backup that does not need it. The newest restorable
 *     backup therefore stays restorable, even if all later ones are damaged.
 * P2  A layer is removed only while no reader holds the directory's shared lock.
 * P3  Only the layers of the caller's series are merged or removed.
 * P4  No finished file changes (backup_merge.h), so a crash at any point loses no backup that was
 *     to stay. The next pass does the rest.
 * P5  Unless the disk is full, a layer stays until its successor is older than a delay, in which a
 *     copy of the directory can get the successor.
 *
 * If a merge finds the disk full, the pass gives it the reserve (backup_reserve.h). If it still
 * does not fit, the pass merges ever shorter runs of its incremental layers, and removes each run
 * at once. That frees the values that a run has overwritten, and may make room for the whole merge.
 *
 * The caller must hold the directory's lock, and no set of it with the shared lock. With tiers, a
 * pass may run beside the writing of a new layer. It prints nothing and uses no cluster. */
#ifndef TOOLS_BACKUP_PRUNE_H
#define TOOLS_BACKUP_PRUNE_H

#include <stdatomic.h>

#include "tools/backup/backup_tiers.h"

/* The numbers of the newest layers whose merge failed, and whose predecessors could not be removed;
 * 0: none. */
struct prune_failed {
    uint32_t merge, removal;
};

struct prune {
    const char *directory;
    uint8_t cluster_id[16];
    const struct tiers *tiers;   /* the policy of --follow, or NULL */
    size_t keep;                 /* otherwise that of --keep */
    bool is_disk_full;           /* the caller knows that already */
    int64_t before_us;           /* P5: by the file system's clock; INT64_MAX: no delay */
    uint64_t wait_us;            /* how long to wait for the readers */
    struct prune_failed skipped; /* steps that involve a layer up to these numbers are left out */
    /* These may be NULL. The pass ends soon after goes_on has returned false. It sets
     * *uses_reserve while new layers could take the space of the reserve. */
    bool (*goes_on)(void *ctx, uint64_t done);
    void *ctx;
    atomic_bool *uses_reserve;
};

/* After an error, a pass goes on with the other steps. */
struct prune_result {
    struct err err;     /* the first error that is none of the following */
    struct err readers; /* ERR_BUSY if they have prevented a removal */
    struct err damage;  /* ERR_CORRUPT for the layer `damaged` */
    /* The number of the newest layer that is damaged or depends on a damaged one; 0: none. */
    uint32_t damaged;
    struct prune_failed failed; /* includes what the pass has skipped */
};

/* Runs one pass. Returns the first of the result's errors that is set, or 0. */
int backup_prune(const struct prune *prune, struct prune_result *result);

#endif
