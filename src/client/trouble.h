/* For programs that report an outage, or read through it, while their requests are still waiting.
 *
 * The mount and the command line use them. client.c, client_cluster.c and scan/client_scan.c
 * implement them. */
#ifndef CLIENT_TROUBLE_H
#define CLIENT_TROUBLE_H

#include "client/cairn.h"

/* The last failure on any connection of the handle, such as "db1:7400: Connection refused"; "" if
 * there was none. Valid until the next call on the handle. */
const char *client_trouble(struct cairn *cairn);

/* The newest cluster time that a node has reported, in microseconds since 1970; 0 if none has. A
 * node reports it in its greeting, even to a client that is no user. */
uint64_t client_cluster_time_us(const struct cairn *cairn);

/* While this is on, the handle's CAIRN_LINEARIZABLE gets and scans are sent as CAIRN_STALE, including
 * the retries of those that are waiting, and cairn_look is unavailable. */
void client_read_stale(struct cairn *cairn, bool is_on);

/* The number of partitions, or 0 while it is unknown. They are numbered from 0. */
size_t client_partition_count(struct cairn *cairn);
/* Returns the key's partition. Their number must be known. */
size_t client_partition_of(struct cairn *cairn, const void *key, size_t key_size);
/* Limits a scan that was just opened to the partitions for which `wants` returns true in a later
 * step. */
void client_scan_only(struct cairn_scan *scan, bool (*wants)(void *arg, size_t partition),
                      void *arg);

#endif
