/* Lets a program that scans for others count the memory of each scan. Not part of the public
 * interface. */
#ifndef CLIENT_SCAN_SCAN_MEMORY_H
#define CLIENT_SCAN_SCAN_MEMORY_H

#include "client/cairn.h"

/* Returns the size of the pages that the scan holds or expects. */
size_t scan_memory_bytes(const struct cairn_scan *scan);

#endif
