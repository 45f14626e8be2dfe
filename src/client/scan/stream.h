/* What client_scan.c needs from stream.c, besides the functions in core.h. */
#ifndef CLIENT_SCAN_STREAM_H
#define CLIENT_SCAN_STREAM_H

#include "client/core.h"
#include "query/key_numbers.h"

/* The caller has dropped the entry that it got last, so that does not count toward the limit. */
void stream_discount_entry(struct core_scan *scan);
/* See cairn_scan_only_numbers. Call it after core_scan_set_query. */
void stream_only_numbers(struct core_scan *scan, const struct key_numbers *numbers);

#endif
