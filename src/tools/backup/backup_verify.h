/* Verifies the checksums of a backup layer. */
#ifndef TOOLS_BACKUP_VERIFY_H
#define TOOLS_BACKUP_VERIFY_H

#include "tools/backup/backup_set.h"

/* Reads every byte of both files of set->layers[at]. ERR_CORRUPT names the file, the offset and the
 * key whose value is damaged. Adds the bytes read to *done, and passes that total to the callback
 * after each record. */
int backup_verify(const struct backup_set *set, size_t at,
                  void (*on_progress)(void *ctx, uint64_t done), void *ctx, uint64_t *done,
                  struct err *err);

#endif
