/* The file `unchanged` of a backup directory. A cycle of `cairn backup --follow` that finds no
 * change replaces it, instead of adding a layer (backup_idle.h). It says until when a layer had the
 * cluster's present state. Integers are little-endian:
 *
 *   offset size field
 *        0    4 "CBU1"
 *        4    8 id of the layer
 *       12    8 the date, µs since 1970
 *       20    8 the commit time
 *       28    4 CRC32C of the bytes before
 *
 * The statement stays true when later layers are added, so the file may be copied in any order with
 * them. It is not synced, and no restore needs it: without it, a backup only looks older than it
 * is. */
#ifndef TOOLS_BACKUP_UNCHANGED_H
#define TOOLS_BACKUP_UNCHANGED_H

#include <stdint.h>

#include "base/err.h"

struct unchanged {
    uint64_t layer_id, date_us, time;
};

/* The directory must be locked. Returns 0, or an error with its text in `err`. */
int unchanged_write(const char *directory, const struct unchanged *unchanged, struct err *err);
/* Returns zeroes if the file is missing or damaged, or is about another layer. */
struct unchanged unchanged_read(const char *directory, uint64_t layer_id);

#endif
