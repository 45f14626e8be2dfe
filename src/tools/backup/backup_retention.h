/* Removes old backups from a backup directory. */
#ifndef TOOLS_BACKUP_RETENTION_H
#define TOOLS_BACKUP_RETENTION_H

#include "tools/backup/backup_set.h"

/* Keeps the newest `keep` backups. The directory must be locked and `set` must be current; it is
 * stale afterwards. The oldest retained backup is rewritten as a full one, which copies all its
 * values. To limit that cost, nothing is removed until there are 2 * keep backups. */
int backup_retain(const struct backup_set *set, size_t keep, struct err *err);

#endif
