/* See json_line.h. */
#include "tools/cli/json_line.h"

#include <stdint.h>
#include <string.h>

enum { BLOCK_BYTES = 4096, ESCAPE_BYTES_MAX = 6 };

/* The letter that follows the backslash, for the bytes that have a short escape. */
static const char letters[256] = {
    ['"'] = '"', ['\\'] = '\\', ['\b'] = 'b', ['\f'] = 'f', ['\n'] = 'n', ['\r'] = 'r', ['\t'] = 't'
};

static void dump_string(const char *text, size_t size, json_dump_callback_t write, void *arg)
{
    char block[BLOCK_BYTES + ESCAPE_BYTES_MAX];
    size_t filled = 0;
    block[filled++] = '"';
    for (size_t i = 0; i < size; i++) {
        uint8_t byte = (uint8_t)text[i];
        if (letters[byte]) {
            block[filled++] = '\\';
            block[filled++] = letters[byte];
        } else if (byte < 0x20) {
            memcpy(block + filled, "\\u00", 4); /* NOLINT(bugprone-not-null-terminated-result) */
            block[filled + 4] = (char)('0' + (byte >> 4));
            block[filled + 5] = "0123456789ABCDEF"[byte & 15];
            filled += ESCAPE_BYTES_MAX;
        } else {
            block[filled++] = (char)byte;
        }
        if (filled >= BLOCK_BYTES) {
            write(block, filled, arg);
            filled = 0;
        }
    }
    block[filled++] = '"';
    write(block, filled, arg);
}

static void dump_member(json_t *value, json_dump_callback_t write, void *arg)
{
    if (json_is_string(value)) {
        dump_string(json_string_value(value), json_string_length(value), write, arg);
    } else {
        json_dump_callback(value, write, arg, JSON_COMPACT | JSON_ENCODE_ANY);
    }
}

void json_line_dump(json_t *value, json_dump_callback_t write, void *arg)
{
    const char *name, *before = "{";
    json_t *member;
    if (json_object_size(value) == 0) { /* also if it is no object */
        dump_member(value, write, arg);
        return;
    }
    json_object_foreach(value, name, member)
    {
        write(before, 1, arg);
        dump_string(name, strlen(name), write, arg);
        write(":", 1, arg);
        dump_member(member, write, arg);
        before = ",";
    }
    write("}", 1, arg);
}
