/* A binary heap in an array that the caller owns and grows. The first item is items[0], and the
 * children of items[i] are items[2i + 1] and items[2i + 2]. Nothing here allocates or fails.
 *
 *     static const struct heap_type by_due = { .item_bytes = sizeof timer, .is_before = is_sooner
 *     }; heap_push(&by_due, timers, &count, &timer); heap_remove(&by_due, timers, &count, 0);
 *
 * Every request sets a timer, so the functions are always inlined. With a constant type, the
 * compiler then inlines the callbacks and the copies too. */
#ifndef BASE_HEAP_H
#define BASE_HEAP_H

#include <stddef.h>
#include <string.h>

#include "base/check.h"

#define HEAP_INLINE static inline __attribute__((always_inline))

/* The callbacks get pointers to items, as those of qsort do. */
struct heap_type {
    size_t item_bytes;
    bool (*is_before)(const void *ctx, const void *left, const void *right);
    /* Reports an item's new index, which the caller needs to remove it. NULL allowed. */
    void (*moved)(const void *item, size_t index);
    const void *ctx;
};

HEAP_INLINE void *heap_at(const struct heap_type *type, void *items, size_t index)
{
    return (char *)items + index * type->item_bytes;
}

HEAP_INLINE void heap_store(const struct heap_type *type, void *items, size_t index,
                            const void *item)
{
    memcpy(heap_at(type, items, index), item, type->item_bytes);
    if (type->moved) {
        type->moved(heap_at(type, items, index), index);
    }
}

/* Replaces the item at `index` and restores the order. Also use it after an item's key has changed.
 * `item` must not point to one of the heap's `count` items. */
HEAP_INLINE void heap_replace(const struct heap_type *type, void *items, size_t count, size_t index,
                              const void *item)
{
    CHECK(index < count);
    while (index > 0 && type->is_before(type->ctx, item, heap_at(type, items, (index - 1) / 2))) {
        heap_store(type, items, index, heap_at(type, items, (index - 1) / 2));
        index = (index - 1) / 2;
    }
    for (size_t child = 2 * index + 1; child < count; child = 2 * index + 1) {
        child += child + 1 < count && type->is_before(type->ctx, heap_at(type, items, child + 1),
                                                      heap_at(type, items, child));
        if (!type->is_before(type->ctx, heap_at(type, items, child), item)) {
            break;
        }
        heap_store(type, items, index, heap_at(type, items, child));
        index = child;
    }
    heap_store(type, items, index, item);
}

/* Adds a copy of *item. The array must have room for it. */
HEAP_INLINE void heap_push(const struct heap_type *type, void *items, size_t *count,
                           const void *item)
{
    size_t last = (*count)++;
    heap_replace(type, items, last + 1, last, item);
}

HEAP_INLINE void heap_remove(const struct heap_type *type, void *items, size_t *count, size_t index)
{
    CHECK(index < *count);
    size_t last = --*count;
    if (index < last) {
        heap_replace(type, items, last, index, heap_at(type, items, last));
    }
}

#endif
