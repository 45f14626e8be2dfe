/* Counting instead of delivering: the page of a scan that names a key's shape (wire/key_shape.h). */
#ifndef REQUEST_COUNT_PAGE_H
#define REQUEST_COUNT_PAGE_H

#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"

struct request;
struct store_replica;

struct count_page {
    struct span from, to; /* the range; empty: open */
    const char *shape;    /* valid */
    size_t shape_from;    /* what the shape is of begins here in each key */
    uint64_t limit;       /* keys to look at, about */
    uint64_t hidden_us; /* keys whose end has come by then are left out, see store_cursor_hide_due; 0: they were waited for */
    struct store_snapshot *store_snapshot; /* what they were then; NULL: what they are */
    /* The answer. */
    uint64_t counted, counted_bytes; /* the sizes of their values together */
    struct span
        resume; /* if there is more: the first key that was not looked at, borrowed until the end of the turn */
};

/* Counts in these replicas and appends the other keys, with their meta, to *page. 1: there is more; 0: that is all; ERR_LIMIT: too many
 * are of another shape, answer with a usual page; or another error. */
int count_page_make(struct request *request, struct count_page *count,
                    struct store_replica *const *replicas, size_t replica_count, struct buf *page,
                    struct err *err);

#endif
