/* Base64; see base64.h. */
#include "base/base64.h"

#define SHARED_DIGITS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"

static void encode(struct span bytes, const char *digits, bool is_padded, struct buf *out)
{
    uint8_t *to = buf_reserve(out, base64_size(bytes.size));
    for (size_t i = 0; i < bytes.size; i += 3, to += 4) {
        size_t left = bytes.size - i;
        uint32_t bits = (uint32_t)bytes.data[i] << 16 |
                        (left > 1 ? (uint32_t)bytes.data[i + 1] << 8 : 0) |
                        (left > 2 ? (uint32_t)bytes.data[i + 2] : 0);
        to[0] = (uint8_t)digits[bits >> 18];
        to[1] = (uint8_t)digits[bits >> 12 & 63];
        to[2] = left > 1 ? (uint8_t)digits[bits >> 6 & 63] : '=';
        to[3] = left > 2 ? (uint8_t)digits[bits & 63] : '=';
    }
    buf_commit(out, is_padded ? base64_size(bytes.size) : (bytes.size * 4 + 2) / 3);
}

void base64_encode(struct span bytes, struct buf *out)
{
    encode(bytes, SHARED_DIGITS "+/", true, out);
}

void base64_encode_url(struct span bytes, struct buf *out)
{
    encode(bytes, SHARED_DIGITS "-_", false, out);
}

/* Returns -1 for a character that is in neither alphabet. */
static int digit_of(uint8_t letter)
{
    return letter >= 'A' && letter <= 'Z'   ? letter - 'A'
           : letter >= 'a' && letter <= 'z' ? letter - 'a' + 26
           : letter >= '0' && letter <= '9' ? letter - '0' + 52
           : letter == '+' || letter == '-' ? 62
           : letter == '/' || letter == '_' ? 63
                                            : -1;
}

static bool decode(struct span digits, bool is_strict, struct buf *out)
{
    uint8_t *to = buf_reserve(out, digits.size * 3 / 4);
    uint32_t bits = 0;
    unsigned count = 0; /* bits not yet output */
    size_t size = 0;
    for (size_t i = 0; i < digits.size; i++) {
        int digit = digit_of(digits.data[i]);
        if (digit < 0) {
            return false;
        }
        bits = bits << 6 | (uint32_t)digit;
        count += 6;
        if (count >= 8) {
            count -= 8;
            to[size++] = (uint8_t)(bits >> count);
        }
    }
    if (is_strict && (count == 6 || (bits & ((1U << count) - 1)) != 0)) {
        return false;
    }
    buf_commit(out, size);
    return true;
}

bool base64_decode(struct span text, struct buf *out)
{
    size_t size = text.size;
    while (size > 0 && text.data[size - 1] == '=' && text.size - size < 2) {
        size--;
    }
    return (size == text.size || text.size % 4 == 0) && decode(span_of(text.data, size), true, out);
}

bool base64_decode_lenient(struct span text, struct buf *out)
{
    const uint8_t *padding = text.size > 0 ? memchr(text.data, '=', text.size) : NULL;
    return decode(padding ? span_of(text.data, (size_t)(padding - text.data)) : text, false, out);
}
