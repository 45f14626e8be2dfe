/* See json_text.h. */
#include "base/json_text.h"

enum { BLOCK_BYTES = 4096, ESCAPE_BYTES_MAX = 6 };

/* The letter that follows the backslash, for the bytes that have a short escape. */
static const uint8_t letters[256] = {
    ['"'] = '"', ['\\'] = '\\', ['\b'] = 'b', ['\f'] = 'f', ['\n'] = 'n', ['\r'] = 'r', ['\t'] = 't'
};

static void escape_block(struct span text, struct buf *out)
{
    uint8_t *start = buf_reserve(out, text.size * ESCAPE_BYTES_MAX), *to = start;
    for (size_t i = 0; i < text.size; i++) {
        uint8_t byte = text.data[i];
        if (letters[byte]) {
            *to++ = '\\';
            *to++ = letters[byte];
        } else if (byte < 0x20) {
            memcpy(to, "\\u00", 4); /* NOLINT(bugprone-not-null-terminated-result) */
            to[4] = (uint8_t)('0' + (byte >> 4));
            to[5] = (uint8_t) "0123456789ABCDEF"[byte & 15];
            to += ESCAPE_BYTES_MAX;
        } else {
            *to++ = byte;
        }
    }
    buf_commit(out, (size_t)(to - start));
}

void json_text_escape(struct span text, struct buf *out)
{
    for (size_t at = 0; at < text.size; at += BLOCK_BYTES) {
        size_t left = text.size - at;
        escape_block(span_of(text.data + at, left < BLOCK_BYTES ? left : BLOCK_BYTES), out);
    }
}
