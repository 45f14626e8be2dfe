/* What nodes and clients must agree on about the reports of mounts (proto/mounts.proto). */
#ifndef WIRE_MOUNT_RECORD_H
#define WIRE_MOUNT_RECORD_H

#include <stdbool.h>

#include "proto/mounts.pb-c.h"

typedef Cairn__V1__MountRecord MountRecord;

enum {
    MOUNT_TEXT_BYTES_MAX = 255,
    MOUNT_SILENT_MS = 35 * 1000, /* three reports are missing */
    MOUNT_FORGET_MAX = 256,      /* ids in one request */
    MOUNT_UNFINISHED_MAX = 256,  /* file ids in one record */
};

/* Compares two records of one mount. A tombstone hides the report that it was made from and all
 * earlier ones, so a mount that still runs returns with its next report. */
static inline bool mount_record_is_newer(const MountRecord *a, const MountRecord *b)
{
    return a->sequence != b->sequence ? a->sequence > b->sequence : a->is_dropped && !b->is_dropped;
}

static inline bool mount_record_is_silent(const MountRecord *record)
{
    return !record->has_ended && record->age_ms >= MOUNT_SILENT_MS;
}

#endif
