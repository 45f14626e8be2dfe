/* Comparing what backups hold with their checksums. */
#ifndef TOOLS_BACKUP_VERIFY_H
#define TOOLS_BACKUP_VERIFY_H

#include "tools/backup/backup_set.h"

/* Reads the layer at this place, every byte of both files. ERR_CORRUPT names the file, where in it, and whose value it is. tell() hears now and then how
 * many bytes were read: *done, which goes on from what it was. */
int backup_verify(const struct backup_set *set, size_t at, void (*tell)(void *ctx, uint64_t done), void *ctx, uint64_t *done, struct err *err);

#endif
