/* A replica's in-memory table of the keys that have an expiry or a fence. A key's "fence" is the
 * greatest fencing token with which it was written. The same data is in the replica's state
 * (store_expiry.c), from which the table is rebuilt when the replica is opened or installs a
 * replica snapshot.
 *
 * An expiry is replicated as a date, but each replica decides for itself when it is due. Normally
 * it measures the TTL on its monotonic clock from when it applied the write, so that the wall clock
 * cannot shorten or lengthen a key's life. The replica uses the wall clock in only two cases. One
 * is a write that it applies late, after a restart, a replica snapshot or an absence. The other is
 * a write for which the client gave a date instead of a TTL.
 *
 * store_expiry.c maintains the table, which owns its entries; store_snapshot.c keeps a second one
 * of the keys that a read snapshot hides. Only expiry_new and expiry_table_reserve can run out of
 * memory. The caller uses both before it changes anything, so a log entry is never applied in part.
 *
 * The value of COMMAND_EXPIRE is a sequence of expired keys:
 *   offset size field
 *        0    8 index of the entry that set the expiry; a key that has a newer expiry stays
 *        8    2 key size
 *       10    … key */
#ifndef STORE_EXPIRY_TABLE_H
#define STORE_EXPIRY_TABLE_H

#include "base/bytes.h"
#include "base/hashchain.h"
#include "base/list.h"
#include "base/mem.h"

#define EXPIRY_NEVER UINT64_MAX

/* Correct clocks differ a little. A date that one node derived from a TTL is therefore due this
 * much later on another node. */
enum { EXPIRY_MARGIN_US = 250 * 1000 };

struct expiry {
    struct hashchain_node node;
    size_t heap_at;     /* position in the heap, unless due_us is EXPIRY_NEVER */
    uint64_t due_us;    /* on this node's monotonic clock, or EXPIRY_NEVER */
    bool is_dated;      /* due_us is derived from expires_at_us and the wall clock */
    bool is_exact;      /* the client gave the date, so EXPIRY_MARGIN_US is not added */
    uint64_t latest_us; /* upper bound for due_us */
    /* The fields below are replicated. */
    bool is_gone;           /* the key was deleted; only its fence is kept, until the expiry */
    uint64_t index;         /* of the entry that set the expiry */
    uint64_t expires_at_us; /* 0 if the key does not expire */
    uint64_t fence;         /* 0 if there is none */
    size_t key_size;
    uint8_t key[];
};

struct expiry_table {
    struct hashchain by_key;
    struct expiry **heap; /* the entries that expire, earliest first */
    size_t heap_count, heap_capacity;
    /* set by the owner: when the pending COMMAND_EXPIRE was proposed; 0 if there is none */
    uint64_t asked_us;
};

void expiry_table_init(struct expiry_table *table);
void expiry_table_fini(struct expiry_table *table);

/* Returns a new entry with a copy of the key, no expiry and no fence, or NULL if out of memory. */
struct expiry *expiry_new(struct mem_gate *gate, struct span key);
static inline struct span expiry_key(const struct expiry *expiry)
{
    return span_of(expiry->key, expiry->key_size);
}

/* Reserves room for `count` more entries. Returns false if out of memory. */
bool expiry_table_reserve(struct expiry_table *table, struct mem_gate *gate, size_t count);
/* Adds an entry, replacing any other for its key, and takes ownership. Room must have been
 * reserved. */
void expiry_table_put(struct expiry_table *table, struct expiry *expiry);
/* Removes the entry and frees it. */
void expiry_table_remove(struct expiry_table *table, struct expiry *expiry);
struct expiry *expiry_table_find(const struct expiry_table *table, struct span key);

/* Returns the earliest due time, or EXPIRY_NEVER. */
static inline uint64_t expiry_table_next_us(const struct expiry_table *table)
{
    return table->heap_count > 0 ? table->heap[0]->due_us : EXPIRY_NEVER;
}
/* Visits the entries that are due by `by_us`, in no particular order, until `visit` returns
 * false. */
void expiry_table_visit(const struct expiry_table *table, uint64_t by_us,
                        bool (*visit)(void *ctx, const struct expiry *expiry), void *ctx);
/* Recomputes the due times of dated entries after the wall clock has changed. `date_us` is the wall
 * clock minus the monotonic clock. */
void expiry_table_date(struct expiry_table *table, int64_t date_us);
uint64_t expiry_due_us(const struct expiry *expiry, int64_t date_us);

/* These write and read one key of COMMAND_EXPIRE. expiry_next returns false at the end, or if the
 * data is malformed; in that case *rest is not empty. */
void expiry_pack(struct buf *out, const struct expiry *expiry);
bool expiry_next(struct span *rest, uint64_t *index, struct span *key);

#endif
