/* Versions and fences of a cluster, for tools that back up and restore.
 *
 * A key's *version* is the number of its last change. A *fence* is a number that grows with each
 * holder of a lock; a key refuses writes with a lower fence than it has seen. Backups save the
 * fences (tools/backup/ctl_fences.c), and a restore raises the versions so that none from before it
 * matches afterwards. client_users.c implements the calls. */
#ifndef CLIENT_VERSIONS_H
#define CLIENT_VERSIONS_H

#include "base/bytes.h"
#include "client/cairn.h"

/* Blocking. Makes every later write, in any partition, get a version greater than `above`. Existing
 * versions do not change. It is safe to repeat. Watches must start again afterwards. Returns
 * CAIRN_DENIED unless the user is an administrator. On failure, cairn_last_error has the
 * details. */
int versions_raise(struct cairn *cairn, uint64_t above);

/* Where a listing of fences continues. Zeroed at the start; partition is 0 again at the end. */
struct fences_position {
    uint32_t partition;
    uint64_t cursor;
};

/* Blocking. Appends the next page of fences (for each key: fence u64, key size u16, key) and
 * advances the position. A page may be empty, and a key may be listed more than once.
 * Returns CAIRN_DENIED unless the user is an administrator. */
int fences_read_page(struct cairn *cairn, struct fences_position *position, struct buf *page);

#endif
