/* Reads a file's lock table (internal_key.h), in which mounts store one line for each lock. */
#ifndef BASE_LOCK_LINE_H
#define BASE_LOCK_LINE_H

#include "base/bytes.h"

struct lock_line {
    struct span text; /* borrowed from the table, without the newline */
    uint64_t session; /* of the mount that has the lock */
    bool needs_write; /* it is an fcntl(2) write lock */
};

/* Parses the first line and advances *table. Returns false if it is missing or malformed. */
bool lock_line_take(struct span *table, struct lock_line *line);

#endif
