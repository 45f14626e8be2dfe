/* See slice_pool.h. */
#include "client/large/slice_pool.h"

#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"

void slice_pool_init(struct slice_pool *pool)
{
    *pool = (struct slice_pool){ 0 };
    list_init(&pool->by_use);
}

static void free_slice(struct hashchain_node *node)
{
    mem_free(container_of(node, struct slice, node));
}

void slice_pool_clear(struct slice_pool *pool)
{
    hashchain_fini(&pool->by_key, free_slice);
    slice_pool_init(pool);
}

struct slice *slice_pool_add(struct slice_pool *pool, struct mem_gate *gate,
                             const uint8_t key[CHUNK_KEY_BYTES], uint32_t offset, struct span bytes)
{
    struct slice *slice = mem_try_alloc(gate, sizeof *slice + bytes.size);
    if (!slice) {
        return NULL;
    }
    *slice = (struct slice){ .offset = offset, .size = (uint32_t)bytes.size };
    memcpy(slice->key, key, sizeof slice->key);
    memcpy(slice->bytes, bytes.data, bytes.size);
    list_append(&pool->by_use, &slice->link);
    hashchain_add(&pool->by_key, gate, &slice->node, hash_bytes(key, CHUNK_KEY_BYTES));
    pool->bytes += bytes.size;
    return slice;
}

/* Returns the chunk's first slice in the chain that begins at `node`, or NULL. */
static struct slice *match(struct hashchain_node *node, const uint8_t key[CHUNK_KEY_BYTES])
{
    while (node && memcmp(container_of(node, struct slice, node)->key, key, CHUNK_KEY_BYTES) != 0) {
        node = node->next;
    }
    return node ? container_of(node, struct slice, node) : NULL;
}

static struct slice *first_of(const struct slice_pool *pool, const uint8_t key[CHUNK_KEY_BYTES])
{
    return match(hashchain_find(&pool->by_key, hash_bytes(key, CHUNK_KEY_BYTES)), key);
}

struct slice *slice_pool_find(struct slice_pool *pool, const uint8_t key[CHUNK_KEY_BYTES],
                              uint32_t offset)
{
    for (struct slice *slice = first_of(pool, key); slice; slice = match(slice->node.next, key)) {
        if (offset >= slice->offset && offset < slice->offset + slice->size) {
            list_remove(&slice->link);
            list_append(&pool->by_use, &slice->link);
            return slice;
        }
    }
    return NULL;
}

uint32_t slice_pool_count(const struct slice_pool *pool, const uint8_t key[CHUNK_KEY_BYTES])
{
    uint32_t count = 0;
    for (struct slice *slice = first_of(pool, key); slice; slice = match(slice->node.next, key)) {
        count++;
    }
    return count;
}

struct slice *slice_pool_oldest(const struct slice_pool *pool)
{
    return list_is_empty(&pool->by_use) ? NULL
                                        : container_of(pool->by_use.next, struct slice, link);
}

void slice_pool_drop(struct slice_pool *pool, struct slice *slice)
{
    CHECK(pool->bytes >= slice->size);
    pool->bytes -= slice->size;
    list_remove(&slice->link);
    hashchain_remove(&pool->by_key, &slice->node);
    mem_free(slice);
}

void slice_pool_drop_chunk(struct slice_pool *pool, const uint8_t key[CHUNK_KEY_BYTES])
{
    for (struct slice *slice = first_of(pool, key), *next; slice; slice = next) {
        next = match(slice->node.next, key);
        slice_pool_drop(pool, slice);
    }
}
