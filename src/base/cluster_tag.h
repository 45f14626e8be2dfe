/* The short form of a cluster's id, for people: its first digits in hexadecimal. It names a series
 * of backups, and is the value of --cluster in the commands that Cairn prints. */
#ifndef BASE_CLUSTER_TAG_H
#define BASE_CLUSTER_TAG_H

#include <stdint.h>
#include <stdio.h>

enum { CLUSTER_TAG_DIGITS = 8, CLUSTER_TAG_BYTES = CLUSTER_TAG_DIGITS + 1 };

/* Returns `out`. */
static inline const char *cluster_tag_format(const uint8_t id[16], char out[CLUSTER_TAG_BYTES])
{
    (void)snprintf(out, CLUSTER_TAG_BYTES, "%02x%02x%02x%02x", id[0], id[1], id[2], id[3]);
    return out;
}

#endif
