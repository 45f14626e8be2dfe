/* Numbers as Protocol Buffers write them: seven bits a byte, the lowest first, the highest bit of a
 * byte says that more follow. */
#ifndef BASE_VARINT_H
#define BASE_VARINT_H

#include "base/bytes.h"

enum { VARINT_BYTES_MAX = 10 };

/* Returns the number of bytes that put_varint writes. */
static inline size_t varint_size(uint64_t value)
{
    return (size_t)((63 - __builtin_clzll(value | 1)) * 9 + 73) / 64;
}

/* Writes 1 to 10 bytes; returns where they end. */
static inline uint8_t *put_varint(uint8_t *out, uint64_t value)
{
    while (value >= 0x80) {
        *out++ = (uint8_t)(value | 0x80);
        value >>= 7;
    }
    *out++ = (uint8_t)value;
    return out;
}

/* Reads a number at *at and advances *at. Returns false, with *value unchanged, if the number does
 * not end before `end` or within VARINT_BYTES_MAX. Bits beyond the 64th are ignored. */
static inline bool get_varint(const uint8_t **at, const uint8_t *end, uint64_t *value)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < VARINT_BYTES_MAX && *at < end; i++) {
        uint8_t byte = *(*at)++;
        sum |= (uint64_t)(byte & 0x7f) << 7 * i;
        if (byte < 0x80) {
            *value = sum;
            return true;
        }
    }
    return false;
}

/* The same for a reader. On failure it returns 0 and sets reader->bad. */
static inline uint64_t reader_varint(struct reader *reader)
{
    const uint8_t *start = reader->at;
    uint64_t value = 0;
    if (reader->bad || reader->left == 0) {
        reader->bad = true;
        return 0;
    }
    reader->bad = !get_varint(&reader->at, start + reader->left, &value);
    reader->left -= (size_t)(reader->at - start);
    return value;
}

#endif
