/* Reads all chunks of a replica at once, for `cairnd recover`. Unlike a scrub, it goes on after damage,
 * and does not mark the replica. */
#ifndef STORE_LARGE_CHUNK_CHECK_H
#define STORE_LARGE_CHUNK_CHECK_H

#include "store/store.h"

/* Appends the keys of at most `most` flushed chunks whose bytes are damaged. A file that is missing or
 * cannot be opened does not count, because the operator may still supply it. It blocks, and the
 * store must be idle. Errors of LMDB are left to the scrub. */
void chunk_check_replica(struct store_replica *replica, size_t most, struct buf *keys);

#endif
