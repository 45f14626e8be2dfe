/* What a replica remembers of keys beside their records: when they end, and the greatest fence that they have seen. In memory, for all such
 * keys; it stands in the replica's state as well (store_expiry.c), from which this is made when a replica is opened or gets an image.
 *
 * When a key ends is replicated as a date. Whether that moment has come, each replica measures for itself: by its own monotonic clock from when it
 * applied the write, so that no wall clock shortens or lengthens a life. Only where it wasn't there then, after a start, an image or an absence, and
 * where somebody gave a date rather than a time to live, the date is held against the wall clock.
 *
 * COMMAND_EXPIRE's value names keys whose end has come, one after another:
 *        0    8 index of the entry that set the end: a key that got another one since stays
 *        8    2 key size
 *       10    … key */
#ifndef STORE_EXPIRY_TABLE_H
#define STORE_EXPIRY_TABLE_H

#include "base/bytes.h"
#include "base/mem.h"

#define EXPIRY_NEVER UINT64_MAX

/* Correct clocks differ a little. A date that one node derived from a TTL is therefore due this
 * much later on another node. */
enum { EXPIRY_MARGIN_US = 250 * 1000 };

struct expiry {
    struct expiry *next;    /* in its bucket */
    uint64_t hash;
    size_t heap_at;         /* while due_us says a time */
    uint64_t due_us;        /* by the own monotonic clock; EXPIRY_NEVER */
    bool is_dated;          /* due_us follows from expires_at_us, */
    bool is_exact;          /* without EXPIRY_MARGIN_US, because the client gave that date, */
    uint64_t latest_us;     /* and is no later than this */
    /* What is replicated. */
    bool is_gone;           /* the key was deleted: its fence is remembered until then */
    uint64_t index;         /* of the entry that set the end */
    uint64_t expires_at_us; /* 0: it doesn't end */
    uint64_t fence;         /* 0: none was seen */
    size_t key_size;
    uint8_t key[];
};

struct expiry_table {
    struct expiry **buckets;
    size_t bucket_count, count;
    struct expiry **heap; /* those that end; the next one first */
    size_t heap_count, heap_capacity;
    uint64_t asked_us; /* the owner's to set: since when a COMMAND_EXPIRE is under way; 0: none is */
};

void expiry_table_init(struct expiry_table *table);
void expiry_table_fini(struct expiry_table *table);

/* Zeroed but for the key. NULL: there is no memory. */
struct expiry *expiry_new(struct mem_gate *gate, struct span key);
static inline struct span expiry_key(const struct expiry *expiry)
{
    return span_of(expiry->key, expiry->key_size);
}

/* Room for `count` more. False: there is no memory. */
bool expiry_table_reserve(struct expiry_table *table, struct mem_gate *gate, size_t count);
/* Adds it, after a reserve; takes the place of what is there for the key. The table owns it then. */
void expiry_table_put(struct expiry_table *table, struct expiry *expiry);
/* Frees it. */
void expiry_table_remove(struct expiry_table *table, struct expiry *expiry);
struct expiry *expiry_table_find(const struct expiry_table *table, struct span key);

/* Iterates in steps, between which the table may change. Returns the entries of one bucket (linked
 * by `next`) and advances *cursor, which is 0 at the start and after the last bucket. An entry that
 * exists throughout is returned at least once, even if the iteration continues on a table of
 * another size. */
const struct expiry *expiry_table_step(const struct expiry_table *table, uint64_t *cursor);

/* When the next one is due; EXPIRY_NEVER. */
static inline uint64_t expiry_table_next_us(const struct expiry_table *table)
{
    return table->heap_count > 0 ? table->heap[0]->due_us : EXPIRY_NEVER;
}
/* All that are due at that time, in no order, until the visitor returns false. */
void expiry_table_visit(const struct expiry_table *table, uint64_t by_us, bool (*visit)(void *ctx, const struct expiry *expiry), void *ctx);
/* The wall clock shows another time: those that are dated are due when `date_us`, what it shows when the monotonic clock is 0, says so. */
void expiry_table_date(struct expiry_table *table, int64_t date_us);
uint64_t expiry_due_us(const struct expiry *expiry, int64_t date_us);

/* As entries of COMMAND_EXPIRE. Next: false at the end, or (then *rest is not empty) where it is malformed. */
void expiry_pack(struct buf *out, const struct expiry *expiry);
bool expiry_next(struct span *rest, uint64_t *index, struct span *key);

#endif
