/* Merges consecutive layers (backup_set.h) into one, which gives the same backup as the last of
 * them. The merged layer lists the ids of the layers that it replaces.
 *
 * Invariants
 * M1  A merged, incremental layer has a record of every key that any of its layers had, even if the
 *     key ended as it began. A patch has every byte range that any of them had. A reader that has
 *     applied only some of the layers can therefore go on with the merged one.
 * M2  A merge adds two files under new names, and changes no other. Only a damaged result of the
 *     same merge is replaced. A crash leaves unfinished files, which backup_set_lock removes.
 * M3  A merged layer is read back intact before it gets its name, because it then hides the layers
 *     that it replaces. backup_prune.h removes those.
 *
 * The caller must hold the directory's lock. A merge may run beside the writing of a new layer, but
 * not beside another merge. */
#ifndef TOOLS_BACKUP_MERGE_H
#define TOOLS_BACKUP_MERGE_H

#include "tools/backup/backup_set.h"

/* Writes a layer that replaces set->layers[first] to set->layers[last], with first < last. It is
 * full if `is_full` is set or if one of them is full. Returns 0 or an error, which is ERR_CANCELLED
 * once the callback, which may be NULL, returns false. */
int backup_merge(const struct backup_set *set, size_t first, size_t last, bool is_full,
                 bool (*goes_on)(void *ctx, uint64_t done), void *ctx, struct err *err);

#endif
