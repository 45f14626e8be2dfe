/* Removing old moments from a folder of backups. */
#ifndef TOOLS_BACKUP_RETENTION_H
#define TOOLS_BACKUP_RETENTION_H

#include "tools/backup/backup_set.h"

/* The last `keep` moments stay. The folder is locked, and the set as it is now; afterwards it is out of date. The oldest that stays takes what it needs of
 * the others into itself, which copies all of its values: so nothing is done until there are as many to remove as to keep. */
int backup_retain(const struct backup_set *set, size_t keep, struct err *err);

#endif
