/* The large values that a transaction writes. In txn.c's batch, the put of such a value is empty.
 * The values are uploaded one after the other (large/upload.h), once for all attempts. In the batch
 * that is sent, each of those puts has a reference, and the delete of its temporary key follows. */
#ifndef CLIENT_TXN_UPLOADS_H
#define CLIENT_TXN_UPLOADS_H

#include "base/batch.h"
#include "client/core.h"

/* To initialize it, zero it and set `core`. */
struct txn_uploads {
    struct core *core;
    bool borrows_values;       /* they stay valid until txn_uploads_fini, and are not copied */
    struct txn_upload *values; /* in the order of their puts */
    size_t count, capacity;
    size_t next;       /* the value that is being uploaded */
    size_t discarding; /* deletes in flight */
    struct buf batch;  /* the result of txn_uploads_rewrite */
    bool has_links;    /* some final key is a hard link */
    uint32_t timeout_ms;
    void (*done)(void *arg, int status);
    void *arg;
};

/* Adds the value of `put`, which is item `index` of the batch. Returns 0 or ERR_NO_MEMORY. */
int txn_uploads_add(struct txn_uploads *uploads, size_t index, const struct batch_item *put);
/* Uploads all values. If this returns 0, `done` is called once, from a later step. */
int txn_uploads_start(struct txn_uploads *uploads, uint32_t timeout_ms,
                      void (*done)(void *arg, int status), void *arg);
/* Builds uploads->batch from `batch`, if there are uploads. Returns 0 or ERR_NO_MEMORY. */
int txn_uploads_rewrite(struct txn_uploads *uploads, struct span batch);
/* Converts a position in the rewritten batch to that in the original. Returns SIZE_MAX for the
 * delete of a temporary key. */
size_t txn_uploads_original_index(const struct txn_uploads *uploads, size_t index);
/* Call this when the transaction has committed. */
void txn_uploads_mark_moved(struct txn_uploads *uploads);
/* Deletes the temporary keys that remain. Returns whether `done` will be called, with status 0. */
bool txn_uploads_discard(struct txn_uploads *uploads, void (*done)(void *arg, int status));
/* May be called at any time. */
void txn_uploads_fini(struct txn_uploads *uploads);

#endif
