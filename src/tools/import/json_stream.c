/* See json_stream.h. The grammar is that of RFC 8259, except that the digits of a number are left
 * to the caller. */
#include "tools/import/json_stream.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <strings.h>

enum {
    STRING_BYTES_MAX = 128 << 20, /* etcd and Consul refuse values of a few MiB by default */
    DEPTH_MAX = 64,
    INVALID_BYTE = 0xff, /* see ctl_input.h */
};

void json_stream_init(struct json_stream *stream, struct input *input)
{
    *stream = (struct json_stream){ .input = input, .line = 1 };
}

void json_stream_fini(struct json_stream *stream)
{
    buf_fini(&stream->name);
}

bool json_stream_fail(struct json_stream *stream, const char *format, ...)
{
    char text[sizeof stream->err.text];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (stream->err.code == 0) {
        err_set(&stream->err, ERR_USAGE, "line %" PRIu64 ": %s", stream->line, text);
    }
    return false;
}

/* --- Bytes */

static int peek_byte(struct json_stream *stream)
{
    struct input *input = stream->input;
    if (stream->err.code != 0 ||
        (input->at == input->filled && (stream->is_preview || !input_more(input)))) {
        return JSON_STREAM_END;
    }
    return (uint8_t)input->bytes[input->at];
}

int json_stream_peek(struct json_stream *stream)
{
    int byte = peek_byte(stream);
    for (; byte == ' ' || byte == '\t' || byte == '\r' || byte == '\n'; byte = peek_byte(stream)) {
        stream->line += byte == '\n';
        stream->input->at++;
    }
    return byte;
}

static bool check_text(struct json_stream *stream, struct span text)
{
    return stream->err.code == 0 &&
           input_check_text(stream->input, text, stream->line, &stream->err) == 0;
}

static bool fail_expecting(struct json_stream *stream, const char *expected)
{
    int byte = peek_byte(stream);
    if (byte == JSON_STREAM_END) {
        return json_stream_fail(stream, "the file is cut off; export it again");
    }
    if (byte == INVALID_BYTE) {
        return check_text(stream, span_of("\xff", 1));
    }
    return byte >= ' ' && byte <= '~'
               ? json_stream_fail(stream, "invalid JSON: expected %s, found '%c'", expected, byte)
               : json_stream_fail(stream, "invalid JSON: expected %s, found the byte 0x%02x",
                                  expected, (unsigned)byte);
}

static bool take_byte(struct json_stream *stream, char wanted, const char *expected)
{
    if (peek_byte(stream) != wanted) {
        return fail_expecting(stream, expected);
    }
    stream->input->at++;
    return true;
}

static bool take_token(struct json_stream *stream, char wanted, const char *expected)
{
    json_stream_peek(stream);
    return take_byte(stream, wanted, expected);
}

/* --- Strings */

static bool take_code_unit(struct json_stream *stream, uint32_t *out)
{
    char digits[5] = "";
    for (size_t i = 0; i < 4; i++) {
        int byte = peek_byte(stream);
        if (byte <= 0 || !strchr("0123456789abcdefABCDEF", byte)) {
            return fail_expecting(stream, "a hexadecimal digit");
        }
        digits[i] = (char)byte;
        stream->input->at++;
    }
    *out = (uint32_t)strtoul(digits, NULL, 16);
    return true;
}

static void append_utf8(struct buf *out, uint32_t code)
{
    static const uint8_t first_bits[] = { 0x00, 0xc0, 0xe0, 0xf0 };
    int more = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);
    *buf_extend(out, 1) = (uint8_t)(first_bits[more] | code >> (6 * more));
    while (more-- > 0) {
        *buf_extend(out, 1) = (uint8_t)(0x80 | ((code >> (6 * more)) & 0x3f));
    }
}

/* Reads what follows "\u". */
static bool take_character(struct json_stream *stream, struct buf *out)
{
    static const char second[] = "the second half of a surrogate pair";
    uint32_t code = 0, low = 0;
    if (!take_code_unit(stream, &code)) {
        return false;
    }
    if ((code & 0xf800) == 0xd800) {
        if (code >= 0xdc00 || !take_byte(stream, '\\', second) || !take_byte(stream, 'u', second) ||
            !take_code_unit(stream, &low) || (low & 0xfc00) != 0xdc00) {
            return json_stream_fail(stream, "invalid JSON: half of a surrogate pair");
        }
        code = 0x10000 + ((code & 0x3ff) << 10 | (low & 0x3ff));
    }
    append_utf8(out, code);
    return true;
}

/* Reads what follows a backslash. */
static bool take_escape(struct json_stream *stream, struct buf *out)
{
    static const char letters[] = "\"\\/bfnrtu", meanings[] = "\"\\/\b\f\n\r\tu";
    int byte = peek_byte(stream);
    const char *letter = byte > 0 ? strchr(letters, byte) : NULL;
    if (!letter) {
        return fail_expecting(stream, "an escape such as \\n");
    }
    stream->input->at++;
    if (byte == 'u') {
        return take_character(stream, out);
    }
    buf_append(out, &meanings[letter - letters], 1);
    return true;
}

/* Appends the buffered bytes up to the next quote, backslash or control character. */
static void take_plain(struct input *input, struct buf *out)
{
    const uint8_t *bytes = (const uint8_t *)input->bytes;
    size_t end = input->at;
    while (end < input->filled && bytes[end] >= ' ' && bytes[end] != '"' && bytes[end] != '\\') {
        end++;
    }
    buf_append(out, bytes + input->at, end - input->at);
    input->at = end;
}

bool json_stream_take_string(struct json_stream *stream, struct buf *out)
{
    buf_clear(out);
    buf_reserve(out, 1); /* so that the data of an empty string is not NULL */
    take_token(stream, '"', "a string");
    for (int byte = peek_byte(stream); byte >= ' ' && byte != '"'; byte = peek_byte(stream)) {
        if (out->size > STRING_BYTES_MAX) {
            json_stream_fail(stream, "a string is longer than the limit of 128 MiB");
        } else if (byte == '\\') {
            stream->input->at++;
            take_escape(stream, out);
        } else {
            take_plain(stream->input, out);
        }
    }
    if (peek_byte(stream) == '\n' || peek_byte(stream) == '\r') {
        json_stream_fail(stream, "a string contains a line break; an editor or terminal may have "
                                 "wrapped the line");
    }
    return take_byte(stream, '"', "the end of the string") && check_text(stream, buf_span(out));
}

/* --- Other values */

static bool take_quoted_word(struct json_stream *stream, char out[JSON_STREAM_WORD_BYTES])
{
    struct buf text = { 0 };
    bool is_read = json_stream_take_string(stream, &text);
    if (is_read && (text.size >= JSON_STREAM_WORD_BYTES || memchr(text.data, 0, text.size))) {
        is_read = json_stream_fail(stream, "expected a number or a short word");
    }
    if (is_read) {
        memcpy(out, text.data, text.size);
        out[text.size] = '\0';
    }
    buf_fini(&text);
    return is_read;
}

bool json_stream_take_word(struct json_stream *stream, char out[JSON_STREAM_WORD_BYTES])
{
    size_t size = 0;
    int byte = json_stream_peek(stream);
    out[0] = '\0';
    if (byte == '"') {
        return take_quoted_word(stream, out);
    }
    for (; byte > 0 && strchr("0123456789+-.Eaeflnrstu", byte) && size + 1 < JSON_STREAM_WORD_BYTES;
         byte = peek_byte(stream)) {
        out[size++] = (char)byte;
        stream->input->at++;
    }
    out[size] = '\0';
    char *end;
    (void)strtod(out, &end);
    bool is_valid = (size > 0 && *end == '\0' && out[0] != 'n') || strcmp(out, "true") == 0 ||
                    strcmp(out, "false") == 0 || strcmp(out, "null") == 0;
    /* The values that matter are inside an object, so the text cannot end with one. */
    if (size == 0 || byte == JSON_STREAM_END) {
        return fail_expecting(stream, "a value");
    }
    return is_valid || json_stream_fail(stream, "invalid JSON: '%s' is not a value", out);
}

bool json_stream_enter(struct json_stream *stream, char opening)
{
    stream->is_at_first = true;
    return take_token(stream, opening, opening == '[' ? "an array" : "an object");
}

bool json_stream_next(struct json_stream *stream, char closing)
{
    bool is_first = stream->is_at_first;
    stream->is_at_first = false;
    if (json_stream_peek(stream) == closing) {
        stream->input->at++;
        return false;
    }
    if (!is_first) {
        take_token(stream, ',', closing == ']' ? "',' or ']'" : "',' or '}'");
    }
    if (closing == '}') {
        json_stream_take_string(stream, &stream->name);
        take_token(stream, ':', "':'");
    }
    return stream->err.code == 0;
}

bool json_stream_is_named(const struct json_stream *stream, const char *name)
{
    return stream->name.size == strlen(name) &&
           strncasecmp((const char *)stream->name.data, name, stream->name.size) == 0;
}

bool json_stream_skip(struct json_stream *stream)
{
    char closing[DEPTH_MAX], word[JSON_STREAM_WORD_BYTES];
    struct buf text = { 0 };
    size_t depth = 0;
    do {
        int byte = json_stream_peek(stream);
        if (byte == '"') {
            json_stream_take_string(stream, &text);
        } else if (byte != '[' && byte != '{') {
            json_stream_take_word(stream, word);
        } else if (depth == DEPTH_MAX) {
            json_stream_fail(stream, "the JSON is nested more than %d levels deep", DEPTH_MAX);
        } else {
            json_stream_enter(stream, (char)byte);
            closing[depth++] = byte == '[' ? ']' : '}';
        }
        while (depth > 0 && !json_stream_next(stream, closing[depth - 1])) {
            depth--;
        }
    } while (depth > 0);
    buf_fini(&text);
    return stream->err.code == 0;
}
