/* A patch describes a value by how it differs from an earlier one: its new size and the written
 * ranges. A put with the condition PATCH has a patch as its value, in the
 * request and in the log. store/store_patch.c says what the nodes do with it.
 *
 *   offset size field
 *        0    4 the new size of the value, at most LIMIT_VALUE_BYTES
 *   and then, for each range:
 *        …    4 offset
 *        …    4 size, not 0
 *        …      the bytes
 *
 * The ranges are in ascending order, do not overlap, and end within the new size. The old value is
 * cut to the new size or extended with zeroes, and then the ranges are written.
 *
 * Patches are private to Cairn's own programs (FILE_ACCESS_PATCH in client/file_access.h). The
 * mount uses them for writes in place, so one page in a 4 MB SQLite WAL is a request and a log
 * entry of 4 KB. A patch has a put's attributes, author, fence, session number and deadline, and it
 * follows hard links. Grants are checked, and cache leases recalled, by its key. A quota weighs the
 * resulting size.
 *
 * It fails with these errors:
 *
 *   - ERR_CONDITION_FAILED if the version differs, or the key is absent.
 *   - ERR_UNSUPPORTED if the value is stored in chunks, or if it would grow by
 *     more bytes than the patch has. The caller then puts the whole value.
 *   - ERR_USAGE from the library, or ERR_BAD_REQUEST from a node, if the ranges break the rules
 *     above or number more than 4,096.
 *   - ERR_BAD_REQUEST if the key is internal, and no linked inode.
 *
 * References are not patched. A write to a large value uploads a chunk of 1 MiB, and the reference
 * adds only 28 KiB for each GiB. */
#ifndef BASE_PATCH_H
#define BASE_PATCH_H

#include "base/bytes.h"
#include "base/limits.h"

enum { PATCH_HEAD_BYTES = 4, PATCH_RANGE_HEAD_BYTES = 8, PATCH_RANGES_MAX = 4096 };

struct patch_range {
    size_t offset;
    struct span bytes; /* borrowed */
};

/* Writes PATCH_HEAD_BYTES at `at`, and returns their end. */
static inline uint8_t *patch_pack_head(uint8_t *at, size_t new_size)
{
    put_u32(at, (uint32_t)new_size);
    return at + PATCH_HEAD_BYTES;
}

/* Writes PATCH_RANGE_HEAD_BYTES and the range's bytes at `at`, and returns their end. */
static inline uint8_t *patch_pack_range(uint8_t *at, size_t offset, struct span bytes)
{
    put_u32(at, (uint32_t)offset);
    put_u32(at + 4, (uint32_t)bytes.size);
    memcpy(at + PATCH_RANGE_HEAD_BYTES, bytes.data, bytes.size);
    return at + PATCH_RANGE_HEAD_BYTES + bytes.size;
}

/* The next two need at least PATCH_HEAD_BYTES. */
static inline size_t patch_new_size(struct span patch)
{
    return get_u32(patch.data);
}

static inline struct reader patch_ranges(struct span patch)
{
    return reader_of(span_of(patch.data + PATCH_HEAD_BYTES, patch.size - PATCH_HEAD_BYTES));
}

/* Takes the next range. Returns false at the end, or with ranges->bad if the range is cut off. */
static inline bool patch_next(struct reader *ranges, struct patch_range *out)
{
    if (ranges->left == 0) {
        return false;
    }
    out->offset = reader_u32(ranges);
    out->bytes = reader_span(ranges, reader_u32(ranges));
    return !ranges->bad;
}

/* Returns NULL if the bytes are a patch, and otherwise what is wrong with them, for people. */
static inline const char *patch_find_fault(struct span patch)
{
    if (patch.size < PATCH_HEAD_BYTES) {
        return "the patch has no size";
    }
    if (patch_new_size(patch) > LIMIT_VALUE_BYTES) {
        return "the patch makes the value larger than 8 MiB";
    }
    struct reader ranges = patch_ranges(patch);
    struct patch_range range;
    size_t count = 0;
    for (size_t end = 0; patch_next(&ranges, &range); end = range.offset + range.bytes.size) {
        if (++count > PATCH_RANGES_MAX) {
            return "the patch has more than 4096 ranges";
        }
        if (range.bytes.size == 0) {
            return "a range of the patch is empty";
        }
        if (range.offset < end) {
            return "the ranges of the patch overlap or are out of order";
        }
        if ((uint64_t)range.offset + range.bytes.size > patch_new_size(patch)) {
            return "a range of the patch ends beyond the new size";
        }
    }
    return ranges.bad ? "a range of the patch is cut off" : NULL;
}

/* Applies a sound patch to the `old_size` bytes at `value`, which has room for the new size. */
static inline void patch_apply(struct span patch, uint8_t *value, size_t old_size)
{
    if (patch_new_size(patch) > old_size) {
        memset(value + old_size, 0, patch_new_size(patch) - old_size);
    }
    struct reader ranges = patch_ranges(patch);
    for (struct patch_range range; patch_next(&ranges, &range);) {
        memcpy(value + range.offset, range.bytes.data, range.bytes.size);
    }
}

#endif
