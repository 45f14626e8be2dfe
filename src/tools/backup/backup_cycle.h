/* A cycle adds one layer to a backup directory. `cairn backup` runs cycles until one completes a
 * backup, and with --follow it runs one in every interval:
 *
 *   1. Read the users and the settings. With --follow, end here if nothing has changed
 *      (backup_idle.h).
 *   2. Create a named snapshot of all keys (backup_source.h).
 *   3. Copy the keys that differ from the last layer (backup_copy.h), and then the fences.
 *   4. Check that the snapshots that were read still exist, and commit the layer.
 *   5. Remove the last layer's snapshot. Without --follow, remove the new one too.
 *
 * Invariants
 * C1  A layer that completes a backup gives exactly the state of its snapshot. Without step 4, a
 *     history rule could answer in place of a removed snapshot, and omit its excluded keys.
 * C2  The journal and patches are used only if the last layer is complete and its snapshot exists.
 *     Otherwise the cycle scans all metadata, which still gives an incremental layer.
 * C3  A scan that ends early commits what it has, as a layer that completes no backup, so that the
 *     next cycle need not fetch those values again. A cycle with a snapshot of the last layer
 *     commits nothing then, because the next one would lose that snapshot by C2. With --follow,
 *     at most TIERS_INCOMPLETE_MAX such layers are added in a row.
 *
 * A single backup uses a read snapshot if the cluster cannot create a named one that expires.
 *
 * A cycle also scans if the changed keys would take over 256 MiB of memory.
 *
 * With --follow, the date of a layer is the host's, but later than that of the previous such layer,
 * and otherwise at most a minute ahead of the cluster's. Ages count only from these dates, so one
 * wrong clock has no effect if the cluster has another. If both jump ahead, as on a single machine,
 * the gap counts only in part towards expiry. While a clock is behind, the dates stand still. The
 * layers are then merged by their count, each time after the files of the previous merge have been
 * removed. */
#ifndef TOOLS_BACKUP_CYCLE_H
#define TOOLS_BACKUP_CYCLE_H

#include "tools/backup/backup_idle.h"

struct cycle_result {
    uint32_t number;
    struct layer_end end;
    uint64_t file_bytes; /* the size of the layer's files; 0 if none was committed */
    /* Not 0 after an idle cycle: the commit time of its check. `number` and `end` then describe the
     * last layer, but with the date of the check, and with nothing added. */
    uint64_t unchanged_until;
    uint64_t unreadable; /* large values that were left out; see struct backup_copy */
    bool is_scanned;     /* the cycle has read the metadata of all keys */
    bool is_local;       /* the error is not the cluster's, but usually the directory's */
    struct err err;
};

/* The directory must be locked, and `set` must be current. Releases the set's shared lock. Returns
 * 0 if the layer completes a backup, or none is needed. Otherwise returns a status, with its text
 * in result->err. `idle` is NULL without --follow. */
int cycle_run(const struct backup_source *source, const struct backup_set *set, bool is_full,
              struct backup_idle *idle, struct cycle_result *result);

#endif
