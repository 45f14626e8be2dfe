/* The table of expiries and fences; see expiry_table.h. All entries are in a hash table by key.
 * Those that expire are also in a binary heap by due time. */
#include "store/expiry/expiry_table.h"

#include "base/check.h"
#include "base/hash.h"
#include "base/heap.h"
#include "base/limits.h"

enum { PACKED_HEAD_BYTES = 10 };

void expiry_table_init(struct expiry_table *table)
{
    *table = (struct expiry_table){ 0 };
}

static void release(struct hashchain_node *node)
{
    mem_free(container_of(node, struct expiry, node));
}

void expiry_table_fini(struct expiry_table *table)
{
    hashchain_fini(&table->by_key, release);
    mem_free(table->heap);
    expiry_table_init(table);
}

struct expiry *expiry_new(struct mem_gate *gate, struct span key)
{
    struct expiry *expiry = mem_try_zalloc(gate, sizeof *expiry + key.size);
    if (expiry) {
        expiry->due_us = expiry->latest_us = EXPIRY_NEVER;
        expiry->key_size = key.size;
        memcpy(expiry->key, key.data, key.size);
    }
    return expiry;
}

bool expiry_table_reserve(struct expiry_table *table, struct mem_gate *gate, size_t count)
{
    size_t capacity = mem_try_grow(gate, &table->heap, table->heap_capacity,
                                   table->heap_count + count, sizeof *table->heap);
    table->heap_capacity = capacity ? capacity : table->heap_capacity;
    return capacity != 0;
}

struct expiry *expiry_table_find(const struct expiry_table *table, struct span key)
{
    if (table->by_key.count == 0) {
        return NULL;
    }
    HASHCHAIN_FOR(node, &table->by_key, hash_key(0, key))
    {
        struct expiry *expiry = container_of(node, struct expiry, node);
        if (span_equal(expiry_key(expiry), key)) {
            return expiry;
        }
    }
    return NULL;
}

/* --- By time */

static bool expiry_is_before(const void *ctx, const void *left, const void *right)
{
    const struct expiry *a = *(struct expiry *const *)left, *b = *(struct expiry *const *)right;
    return a->due_us < b->due_us;
}

static void expiry_moved(const void *item, size_t index)
{
    (*(struct expiry *const *)item)->heap_at = index;
}

static const struct heap_type expiry_heap = {
    .item_bytes = sizeof(struct expiry *),
    .is_before = expiry_is_before,
    .moved = expiry_moved,
};

static void schedule(struct expiry_table *table, struct expiry *expiry)
{
    CHECK(table->heap_count < table->heap_capacity);
    heap_push(&expiry_heap, table->heap, &table->heap_count, &expiry);
}

static void unschedule(struct expiry_table *table, const struct expiry *expiry)
{
    CHECK(expiry->heap_at < table->heap_count && table->heap[expiry->heap_at] == expiry);
    heap_remove(&expiry_heap, table->heap, &table->heap_count, expiry->heap_at);
}

void expiry_table_visit(const struct expiry_table *table, uint64_t by_us,
                        bool (*visit)(void *ctx, const struct expiry *expiry), void *ctx)
{
    /* Walks the heap in preorder without a stack. Nothing is due below an entry that is not due. */
    size_t at = 0;
    while (at < table->heap_count) {
        bool is_due = table->heap[at]->due_us <= by_us;
        if (is_due && !visit(ctx, table->heap[at])) {
            return;
        }
        if (is_due && 2 * at + 1 < table->heap_count) {
            at = 2 * at + 1;
            continue;
        }
        while (at > 0 && (at % 2 == 0 || at + 1 >= table->heap_count)) {
            at = (at - 1) / 2;
        }
        if (at == 0) {
            return;
        }
        at++;
    }
}

uint64_t expiry_due_us(const struct expiry *expiry, int64_t date_us)
{
    int64_t due_us = (int64_t)expiry->expires_at_us - date_us;
    due_us += expiry->is_exact || due_us > INT64_MAX - EXPIRY_MARGIN_US ? 0 : EXPIRY_MARGIN_US;
    uint64_t dated_us = due_us > 0 ? (uint64_t)due_us : 0;
    return dated_us < expiry->latest_us ? dated_us : expiry->latest_us;
}

void expiry_table_date(struct expiry_table *table, int64_t date_us)
{
    size_t count = table->heap_count;
    table->heap_count = 0; /* the heap is rebuilt in place, in front of the entries still to read */
    for (size_t i = 0; i < count; i++) {
        struct expiry *expiry = table->heap[i];
        expiry->due_us = expiry->is_dated ? expiry_due_us(expiry, date_us) : expiry->due_us;
        schedule(table, expiry);
    }
}

/* --- Adding and removing */

void expiry_table_remove(struct expiry_table *table, struct expiry *expiry)
{
    hashchain_remove(&table->by_key, &expiry->node);
    if (expiry->due_us != EXPIRY_NEVER) {
        unschedule(table, expiry);
    }
    mem_free(expiry);
}

void expiry_table_put(struct expiry_table *table, struct expiry *expiry)
{
    struct expiry *old = expiry_table_find(table, expiry_key(expiry));
    if (old) {
        expiry_table_remove(table, old);
    }
    hashchain_add(&table->by_key, NULL, &expiry->node, hash_key(0, expiry_key(expiry)));
    if (expiry->due_us != EXPIRY_NEVER) {
        schedule(table, expiry);
    }
}

/* --- The value of COMMAND_EXPIRE */

void expiry_pack(struct buf *out, const struct expiry *expiry)
{
    uint8_t *at = buf_extend(out, PACKED_HEAD_BYTES + expiry->key_size);
    put_u64(at, expiry->index);
    put_u16(at + 8, (uint16_t)expiry->key_size);
    memcpy(at + PACKED_HEAD_BYTES, expiry->key, expiry->key_size);
}

bool expiry_next(struct span *rest, uint64_t *index, struct span *key)
{
    struct reader reader = reader_of(*rest);
    uint64_t found = reader_u64(&reader);
    size_t size = reader_u16(&reader);
    struct span bytes = reader_span(&reader, size);
    if (reader.bad || size == 0 || size > LIMIT_KEY_BYTES) {
        return false;
    }
    *index = found;
    *key = bytes;
    *rest = span_of(reader.at, reader.left);
    return true;
}
