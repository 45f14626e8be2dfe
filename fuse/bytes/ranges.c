/* A set of byte ranges, as a sorted array. Searching from its end makes sequential writes cheap. */
#include "ranges.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"

void ranges_add(struct ranges *ranges, uint64_t start, uint64_t end)
{
    CHECK(start <= end);
    if (ranges->count == ranges->capacity) {
        ranges->capacity = ranges->capacity * 2 + 4;
        ranges->items = mem_realloc(ranges->items, ranges->capacity * sizeof *ranges->items);
    }
    /* The new range absorbs items[first] up to, but not including, items[after]. */
    struct range *items = ranges->items;
    size_t after = ranges->count;
    while (after > 0 && items[after - 1].start > end) {
        after--;
    }
    size_t first = after;
    for (; first > 0 && items[first - 1].end >= start; first--) {
        start = items[first - 1].start < start ? items[first - 1].start : start;
        end = items[first - 1].end > end ? items[first - 1].end : end;
    }
    memmove(&items[first + 1], &items[after], (ranges->count - after) * sizeof *items);
    items[first] = (struct range){ start, end };
    ranges->count = ranges->count - (after - first) + 1;
}

void ranges_limit(struct ranges *ranges, uint64_t start, uint64_t end)
{
    size_t count = 0;
    for (size_t i = 0; i < ranges->count; i++) {
        struct range range = ranges->items[i];
        range.start = range.start > start ? range.start : start;
        range.end = range.end < end ? range.end : end;
        if (range.start < range.end) {
            ranges->items[count++] = range;
        }
    }
    ranges->count = count;
}

bool ranges_cover(const struct ranges *ranges, uint64_t start, uint64_t end)
{
    size_t after = ranges->count;
    while (after > 0 && ranges->items[after - 1].start > start) {
        after--;
    }
    return after > 0 && ranges->items[after - 1].end >= end;
}

struct ranges ranges_copy(const struct ranges *ranges)
{
    struct ranges copy = { 0 };
    for (size_t i = 0; i < ranges->count; i++) {
        ranges_add(&copy, ranges->items[i].start, ranges->items[i].end);
    }
    return copy;
}

void ranges_clear(struct ranges *ranges)
{
    free(ranges->items);
    *ranges = (struct ranges){ 0 };
}
