/* Texts that commands read: see ctl_input.h. */
#include "tools/ctl_input.h"

#include <stdlib.h>
#include <string.h>

#include "tools/ctl.h"

enum {
    LINE_BYTES_MAX = 64 << 20, /* a value with escapes */
    READ_BYTES = 64 << 10
};

enum {
    UNIT_END = -1,
    UNIT_HALF = -2, /* the file ends within it */
    SURROGATE_HIGH = 0xd800,
    SURROGATE_LOW = 0xdc00,
    SURROGATE_END = 0xe000,
    CHARACTER_BYTES_MAX = 4,
};

static int read_unit(const struct input *input)
{
    int first = getc_unlocked(input->file);
    int second = first == EOF ? EOF : getc_unlocked(input->file);
    if (second == EOF) {
        return first == EOF ? UNIT_END : UNIT_HALF;
    }
    return input->encoding == INPUT_UTF16_BIG ? first << 8 | second : second << 8 | first;
}

/* The next character of UTF-16 (RFC 2781) as UTF-8; returns its bytes, 0 at the end. */
static size_t read_character(const struct input *input, uint8_t out[CHARACTER_BYTES_MAX])
{
    static const uint8_t leads[] = { 0, 0, 0xc0, 0xe0, 0xf0 };
    int code = read_unit(input);
    if (code == UNIT_END) {
        return 0;
    }
    if (code >= SURROGATE_HIGH && code < SURROGATE_LOW) {
        int low = read_unit(input);
        if (low >= SURROGATE_LOW && low < SURROGATE_END) {
            code = 0x10000 + ((code - SURROGATE_HIGH) << 10) + (low - SURROGATE_LOW);
        }
    }
    if (code == UNIT_HALF || (code >= SURROGATE_HIGH && code < SURROGATE_END)) {
        out[0] = 0xff;
        return 1;
    }
    size_t size = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    for (size_t i = size - 1; i > 0; i--, code >>= 6) {
        out[i] = (uint8_t)(0x80 | (code & 0x3f));
    }
    out[0] = (uint8_t)(leads[size] | code);
    return size;
}

/* As fread. */
static size_t read_text(const struct input *input, char *out, size_t room)
{
    size_t got = 0, more = 1;
    if (input->encoding == INPUT_AS_IT_IS) {
        return fread(out, 1, room, input->file);
    }
    while (more > 0 && got + CHARACTER_BYTES_MAX <= room) {
        more = read_character(input, (uint8_t *)out + got);
        got += more;
    }
    return got;
}

static void make_room(struct input *input)
{
    if (input->at > 0) {
        memmove(input->bytes, input->bytes + input->at, input->filled - input->at);
        input->filled -= input->at;
        input->at = 0;
    }
    if (input->capacity - input->filled < READ_BYTES) {
        input->capacity = input->capacity * 2 + READ_BYTES;
        input->bytes = realloc(input->bytes, input->capacity + 1);
        if (!input->bytes) {
            exit(ctl_fail(-3, "out of memory"));
        }
    }
}

bool input_more(struct input *input)
{
    make_room(input);
    size_t got = read_text(input, input->bytes + input->filled, input->capacity - input->filled);
    input->filled += got;
    return got > 0;
}

int input_begin(struct input *input)
{
    make_room(input);
    input->filled = fread(input->bytes, 1, 2, input->file); /* they say how to read the rest */
    bool is_little = input->filled == 2 && memcmp(input->bytes, "\xff\xfe", 2) == 0;
    bool is_big = input->filled == 2 && memcmp(input->bytes, "\xfe\xff", 2) == 0;
    if ((is_little || is_big) && !input->takes_utf16) {
        return ctl_usage("the input is UTF-16, which Windows calls Unicode; save it as UTF-8");
    }
    if (is_little || is_big) {
        input->encoding = is_big ? INPUT_UTF16_BIG : INPUT_UTF16_LITTLE;
        input->filled = 0;
    }
    input_more(input);
    input->at = input->filled >= 3 && memcmp(input->bytes, "\xef\xbb\xbf", 3) == 0 ? 3 : 0;
    return 0;
}

const char *input_why_no_text(const struct input *input)
{
    return input->encoding == INPUT_AS_IT_IS
               ? "is not UTF-8 but perhaps Latin-1 (Windows-1252); save the file as UTF-8"
               : "has half a character of UTF-16; the file is damaged or cut off";
}

int input_line(struct input *input, char **line, size_t *size)
{
    size_t seen = 0, most = input->line_bytes_max ? input->line_bytes_max : LINE_BYTES_MAX;
    const char *end;
    for (;;) {
        const char *from = input->bytes + input->at + seen;
        seen = input->filled - input->at;
        end = memchr(from, '\n', (size_t)(input->bytes + input->filled - from));
        if (end || seen > most || !input_more(input)) {
            break;
        }
    }
    *line = input->bytes + input->at;
    *size = end ? (size_t)(end - *line) : seen;
    if (*size == 0 && !end) {
        return 0;
    }
    input->line++;
    input->at += *size + (end != NULL);
    if (*size > most) {
        return -1;
    }
    *size -= *size > 0 && (*line)[*size - 1] == '\r';
    return 1;
}

size_t input_read(void *buffer, size_t size, void *arg)
{
    struct input *input = arg;
    if (input->at == input->filled && !input_more(input)) {
        return 0;
    }
    size_t left = input->filled - input->at;
    size = size < left ? size : left;
    memcpy(buffer, input->bytes + input->at, size);
    input->at += size;
    return size;
}

bool input_begins_with(const struct input *input, char wanted)
{
    size_t at = input->at;
    while (at < input->filled && strchr(" \t\r\n", input->bytes[at]) && input->bytes[at]) {
        at++;
    }
    return at < input->filled && input->bytes[at] == wanted;
}
