/* Copies the keys of a snapshot of the cluster into a layer: all of them, or the difference from a
 * base. There are two ways to find that difference, and both give the same keys:
 *
 *   copy_by_scan   compares the metadata of all keys with the base's layers. A key with the same
 *                  version, time and size has not changed, because within one cluster a version
 *                  identifies one value of a key. It works with any base.
 *   copy_by_list   looks only at the keys that the journal names (backup_changes.h). The base must
 *                  be exactly the state of the snapshot `before`, so it must lack no broken key.
 *
 * A key that a recovery has made unreadable is left out, and is not recorded as deleted. It is
 * named on standard error and in a LAYER_BROKEN record, whose body is the enum reference_fault (1
 * byte) and the key. Each scan finds all such keys again, so the last layer's records are complete.
 * A broken key's older value stays in the chain. A merged layer has the LAYER_BROKEN records of its
 * last layer.
 *
 * Values are fetched in batches, and large ones a chunk at a time. The functions return 0 or a
 * status. After an error the layer has the changes up to some key, and may still be finished. */
#ifndef TOOLS_BACKUP_COPY_H
#define TOOLS_BACKUP_COPY_H

#include "tools/backup/backup_changes.h"
#include "tools/backup/backup_walk.h"
#include "tools/cli/ctl_progress.h"

struct backup_copy {
    struct cairn *cairn;
    const struct cairn_snapshot *snapshot;
    /* The snapshot that the base was read from, or NULL. With it, values of 64 KiB or more can
     * become patches. */
    const struct cairn_snapshot *before;
    bool has_exclusions; /* a history rule may hide keys in `snapshot`; they are not deleted */
    bool has_named_broken; /* an earlier cycle has printed the keys that are left out */
    /* Set if the nodes cannot write, perhaps because they have lost their data directories. Then
     * the large values that they cannot read are left out, and counted here. */
    uint64_t *unreadable;
    struct layer_writer *writer;
    /* Its keys, bytes and version_max are updated. They must start at 0 for copy_by_scan, and as
     * those of the base for copy_by_list. */
    struct layer_end *end;
    struct progress *progress;
    struct err *err; /* set only for an error that cairn_last_error does not describe */
};

/* `base` is a walk that has just been opened, or NULL for a full layer. */
int copy_by_scan(const struct backup_copy *copy, struct backup_walk *base);
int copy_by_list(const struct backup_copy *copy, const struct changed_keys *changes);

/* Names the broken keys of set->layers[at] that have the prefix. Returns 0, or prints an error and
 * returns an exit code. */
int copy_name_broken(const struct backup_set *set, size_t at, struct span prefix);

#endif
