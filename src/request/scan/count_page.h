/* Counting scans. A scan that names a key shape (wire/key_shape.h) gets the number of keys that
 * have this shape instead of the keys themselves. Only the other keys are returned.
 *
 * merged_page.c calls count_page_make once for each page, with the replicas that it may read. The
 * call does not wait. The caller owns the struct count_page and the page buffer; scratch memory
 * comes from the request and is freed with it. After an error, the counts are not valid. */
#ifndef REQUEST_COUNT_PAGE_H
#define REQUEST_COUNT_PAGE_H

#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"

struct request;
struct store_replica;

struct count_page {
    struct span from, to; /* the range; empty means unbounded */
    const char *shape;    /* must be valid */
    size_t shape_from;    /* offset in each key at which the shape applies */
    uint64_t limit;       /* approximate number of keys to examine */
    /* keys that have expired by this time are skipped (store_cursor_hide_due); 0 if the caller has
     * waited for their removal */
    uint64_t hidden_us;
    /* the read snapshot to count in; NULL for the current state */
    struct store_snapshot *store_snapshot;
    /* Results. */
    uint64_t counted, counted_bytes; /* number of keys, and total size of their values */
    struct span
        /* if there is more: the first key not examined; borrowed until the end of this turn of the
         * event loop */
        resume;
};

/* Counts the keys of the shape in these replicas, and appends the other keys with their metadata to
 * *page. Returns 1 if more pages follow, 0 for the last page, or an error. ERR_LIMIT means that too
 * many keys have another shape; the caller should then answer with an ordinary page. */
int count_page_make(struct request *request, struct count_page *count,
                    struct store_replica *const *replicas, size_t replica_count, struct buf *page,
                    struct err *err);

#endif
