/* See json_line.h. */
#include "tools/cli/json_line.h"

#include <string.h>

#include "base/json_text.h"

enum { BLOCK_BYTES = 64 << 10 };

static void dump_string(const char *text, size_t size, json_dump_callback_t write, void *arg)
{
    struct buf block = { 0 };
    write("\"", 1, arg);
    for (size_t at = 0; at < size; at += BLOCK_BYTES) {
        buf_clear(&block);
        json_text_escape(span_of(text + at, size - at < BLOCK_BYTES ? size - at : BLOCK_BYTES),
                         &block);
        write((const char *)block.data, block.size, arg);
    }
    write("\"", 1, arg);
    buf_fini(&block);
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
