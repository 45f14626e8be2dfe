/* Merges consecutive layers (backup_set.h) into one, which gives the same backup as the last of
 * them.
 *
 * Invariants
 * M1  A merged, incremental layer has a record of every key that any of its layers had, even if the
 *     key ended as it began. A patch has every byte range that any of them had. A reader that has
 *     applied only some of the layers can therefore go on with the merged one.
 * M2  Merging several layers adds two files under new names, and changes no other. A crash leaves
 *     only unfinished files, which backup_set_lock removes.
 * M3  A replaced layer is removed only after the merged one has been read back intact, and after a
 *     delay in which a copy of the directory can get the merged one.
 * M4  A layer that is rewritten under its own name is read back intact before it takes that name.
 *
 * The caller must hold the directory's lock. The functions may run beside the writing of a new
 * layer, but not beside each other. They return 0, or an error with its text in `err`, and the set
 * is stale afterwards. */
#ifndef TOOLS_BACKUP_MERGE_H
#define TOOLS_BACKUP_MERGE_H

#include <stdatomic.h>

#include "tools/backup/backup_set.h"

/* Writes a layer that replaces set->layers[first] to set->layers[last]. It is full if `is_full` is
 * set or if one of them is full. If first == last, the layer is instead rewritten under its own
 * name, atomically. Returns ERR_CANCELLED soon after *is_stopped, which may be NULL, is set. */
int backup_merge(const struct backup_set *set, size_t first, size_t last, bool is_full,
                 const atomic_bool *is_stopped, struct err *err);

/* Whether set->layers[at] replaces layers that must stay for now, because it was not written before
 * `before_us`. */
bool backup_merge_is_recent(const struct backup_set *set, size_t at, int64_t before_us);

/* Removes the layers that set->layers[at] replaces, if it was written before `before_us` (by the
 * file system's clock). Returns ERR_BUSY if other sets keep the directory open for some seconds.
 * Only set->replaced is stale afterwards. */
int backup_merge_remove_replaced(const struct backup_set *set, size_t at, int64_t before_us,
                                 const atomic_bool *is_stopped, struct err *err);

#endif
