/* Removes old backups from a backup directory.
 *
 * `cairn backup --keep` calls backup_retain after it has committed the new backup. A backup depends
 * on earlier layers (the files of earlier runs, backup_set.h), so those that stay are first
 * made independent of the others. An error or a crash leaves all retained backups intact, and a
 * later run removes the rest. The function returns 0, or an error with its text in `err`. */
#ifndef TOOLS_BACKUP_RETENTION_H
#define TOOLS_BACKUP_RETENTION_H

#include "tools/backup/backup_set.h"

/* Keeps the `keep` backups with the newest data, and the one that was taken last. The directory
 * must be locked and `set` must be current; it is stale afterwards. A retained backup that follows
 * a removed one is rewritten as a full one, which copies all its values. To limit that cost,
 * nothing is removed until there are 2 * keep backups. A directory with layers of
 * `backup --follow` is refused, because its own policy decides what stays (backup_tiers.h). If a
 * retained backup is damaged, it returns ERR_CORRUPT and removes nothing. The set must have a
 * layer. Only the backups of the last layer's cluster are counted and removed; a layer whose header
 * is unreadable may be another cluster's, and stays. */
int backup_retain(const struct backup_set *set, size_t keep, struct err *err);

#endif
