/* Versions and fences of a cluster, for tools that back up and restore. */
#ifndef CLIENT_VERSIONS_H
#define CLIENT_VERSIONS_H

#include "base/bytes.h"
#include "client/cairn.h"

/* Blocking. Whatever is written from now on, in any partition, gets a version above this one; versions that are there stay. May be repeated. Watches begin
 * anew. CAIRN_UNSUPPORTED: some node is of an older build. CAIRN_DENIED: for administrators. A failure is the handle's last error. */
int versions_raise(struct cairn *cairn, uint64_t above);

/* Where a listing of fences continues. Zeroed at the start; partition is 0 again at the end. */
struct fences_position {
    uint32_t partition;
    uint64_t cursor;
};

/* Blocking. Appends the next page of fences (for each key: fence u64, key size u16, key) and
 * advances the position. A page may be empty, and a key may be listed more than once.
 * CAIRN_UNSUPPORTED: some node is older than 0.2.0. CAIRN_DENIED: only administrators may ask. */
int fences_read_page(struct cairn *cairn, struct fences_position *position, struct buf *page);

#endif
