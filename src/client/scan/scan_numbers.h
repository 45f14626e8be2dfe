/* Scans of numbered keys (query/key_numbers.h), for SQL's ranges of integers. This header is not
 * installed. */
#ifndef CLIENT_SCAN_NUMBERS_H
#define CLIENT_SCAN_NUMBERS_H

#include "client/cairn.h"

enum { CAIRN_NUMBERS_MAX = 8192, CAIRN_NUMBERS_PREFIX_BYTES_MAX = CAIRN_KEY_BYTES_MAX - 20 };

/* The keys that consist of the prefix and one of `count` consecutive integers. */
struct cairn_numbers {
    const void *prefix;
    size_t prefix_size;
    int64_t first;
    uint32_t count;
};

/* Limits a scan to those keys of its range that are among `numbers`, which it copies. They must be
 * within the limits above. Call it before the scan is read. The scan must neither count nor fold
 * keys. Its entries come in key order, whatever its query allows. */
void cairn_scan_only_numbers(struct cairn_scan *scan, const struct cairn_numbers *numbers);

#endif
