/* Relates the records of an undone transaction to the files that users know.
 *
 * A write to a hard-linked file or to extended attributes changes only an internal record, and the
 * transaction's log has only that record's key. The log of a prefix has the file's name too. These
 * functions only improve messages, so they ignore errors. */
#ifndef TOOLS_CTL_UNDO_FILES_H
#define TOOLS_CTL_UNDO_FILES_H

#include "tools/cli/ctl.h"

/* Returns an array with one element for each item: the escaped name of a file that the item's
 * internal record belonged to when `commit` changed it, or NULL. Returns NULL if `commit` is zero,
 * or if no item is an internal record. */
char **undo_files_find(struct ctl *ctl, struct cairn_commit commit,
                       const struct cairn_undo_item *items, size_t count);
/* Accepts NULL. */
void undo_files_free(char **files, size_t count);

/* A mount changes an extended attribute in one transaction, and the file's ctime in the next. If
 * `commit` is the second of these, stores the first in `out` and returns true. */
bool undo_files_find_xattr_change(struct ctl *ctl, struct cairn_commit commit,
                                  struct cairn_commit *out);

#endif
