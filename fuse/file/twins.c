/* The kernel writes a mapped page back whole, although other hosts may have changed parts of it
 * under their own locks. A *twin* has the bytes that the page had when the mount last saw it. The
 * difference is what local processes have written since, and only that is stored (pages.c, P9).
 *
 * Invariants:
 * T1. If the kernel has a page, its twin differs from it only by changes through mappings.
 * T2. A twin lasts until a drop that began after its last update has ended.
 *
 * A byte that a process overwrites with the same value does not count as written. That is harmless
 * under a lock, because taking the lock has made that value the newest. */
#include "twins.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/hashtab.h"
#include "base/mem.h"

enum {
    TWIN_BYTES = 4096, /* a larger page has several twins */
    ADDED_MAX = (64 << 20) / TWIN_BYTES,
};

struct twin {
    uint64_t drops; /* that had begun at its last update */
    uint8_t bytes[TWIN_BYTES];
};

struct twins {
    struct hashtab by_index;
    uint64_t drops; /* that have begun */
    size_t added;   /* since the last of them */
    uint64_t end;   /* all twins have zeros from this offset on */
};

struct twins *twins_new(void)
{
    return mem_zalloc(sizeof(struct twins));
}

void twins_free(struct twins *self)
{
    twins_end_drop(self, UINT64_MAX);
    free(self);
}

/* The part of a page that lies in [start, end), as offsets within the page. It may be empty. */
static struct range part_of(uint64_t index, uint64_t start, uint64_t end)
{
    uint64_t first = index * TWIN_BYTES;
    start = start > first ? start : first;
    end = end < first + TWIN_BYTES ? end : first + TWIN_BYTES;
    return start < end ? (struct range){ start - first, end - first } : (struct range){ 0 };
}

void twins_note_bytes(struct twins *self, uint64_t start, uint64_t end, struct span bytes,
                      bool may_add)
{
    if (self == NULL) {
        return;
    }
    uint64_t bytes_end = start + bytes.size;
    CHECK(bytes_end <= end);
    self->end = bytes_end > self->end ? bytes_end : self->end;
    for (uint64_t index = start / TWIN_BYTES; index * TWIN_BYTES < end; index++) {
        struct range all = part_of(index, start, end), given = part_of(index, start, bytes_end);
        struct twin *twin = hashtab_find(&self->by_index, index);
        if (twin == NULL && may_add && all.end - all.start == TWIN_BYTES) {
            twin = mem_alloc(sizeof *twin);
            hashtab_put(&self->by_index, index, twin);
            self->added++;
        }
        if (twin == NULL) {
            continue;
        }
        twin->drops = self->drops; /* T2 */
        memset(twin->bytes + all.start, 0, all.end - all.start);
        if (given.start < given.end) {
            memcpy(twin->bytes + given.start,
                   bytes.data + (index * TWIN_BYTES + given.start - start),
                   given.end - given.start);
        }
    }
}

void twins_note_zeros(struct twins *self, uint64_t start, uint64_t end)
{
    if (self == NULL || start >= self->end || start >= end) {
        return;
    }
    size_t position = 0;
    uint64_t index;
    for (struct twin *twin; (twin = hashtab_next(&self->by_index, &position, &index)) != NULL;) {
        struct range part = part_of(index, start, end);
        memset(twin->bytes + part.start, 0, part.end - part.start);
    }
    self->end = end >= self->end ? start : self->end;
}

bool twins_are_many(const struct twins *self)
{
    return self != NULL && self->added >= ADDED_MAX;
}

uint64_t twins_begin_drop(struct twins *self)
{
    if (self == NULL) {
        return 0;
    }
    self->added = 0;
    return ++self->drops;
}

void twins_end_drop(struct twins *self, uint64_t drop)
{
    if (self == NULL) {
        return;
    }
    size_t position = 0;
    uint64_t index;
    for (struct twin *twin; (twin = hashtab_next(&self->by_index, &position, &index)) != NULL;) {
        if (twin->drops < drop) { /* T2 */
            free(hashtab_take(&self->by_index, index));
        }
    }
    if (self->by_index.count == 0) {
        hashtab_fini(&self->by_index);
    }
}

bool twins_cover(const struct twins *self, uint64_t start, uint64_t end)
{
    for (uint64_t index = start / TWIN_BYTES; self != NULL && index * TWIN_BYTES < end; index++) {
        if (hashtab_find(&self->by_index, index) == NULL) {
            return false;
        }
    }
    return self != NULL;
}

/* Returns the position of the write's next byte that is, or is not, changed; or else its size. */
static size_t find_next(const struct twins *self, const struct data_write *write, bool is_changed)
{
    const uint8_t *bytes = write->bytes;
    const struct twin *twin = NULL;
    for (size_t at = write->done; at < write->size; at++) {
        uint64_t offset = write->offset + at;
        if (twin == NULL || offset % TWIN_BYTES == 0) {
            twin = hashtab_find(&self->by_index, offset / TWIN_BYTES);
            CHECK(twin != NULL);
        }
        if ((bytes[at] != twin->bytes[offset % TWIN_BYTES]) == is_changed) {
            return at;
        }
    }
    return write->size;
}

int twins_write(const struct twins *self, struct data *data, struct data_write *write)
{
    size_t size = write->size;
    int error = 0;
    while (error == 0 && (write->done = find_next(self, write, true)) < size) {
        write->size = find_next(self, write, false);
        error = data_write(data, write);
        write->size = size;
    }
    return error;
}
