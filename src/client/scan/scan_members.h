/* What SQL must know about the members that a query's fields name. This header is not installed. */
#ifndef CLIENT_SCAN_MEMBERS_H
#define CLIENT_SCAN_MEMBERS_H

#include "client/cairn.h"

/* Returns a bit for each field whose member may be in a record that the scan has passed without
 * returning it. All bits are set if a node has not run the query, and none if the scan has no
 * query. */
uint64_t cairn_scan_possible_fields(const struct cairn_scan *scan);

#endif
