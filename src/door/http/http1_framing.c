/* See http1_framing.h. One state machine reads the header, the chunk size lines and the trailer. */
#include "door/http/http1_framing.h"

#include "base/check.h"
#include "base/limits.h"
#include "door/http/http_text.h"

enum state {
    BEFORE_REQUEST, /* empty lines are skipped here */
    REQUEST_LINE,
    FIELD_START,
    FIELD_NAME,
    FIELD_VALUE,
    SIZE_START,
    SIZE,
    SIZE_BLANK, /* between a chunk's size and a ';' */
    EXTENSION,
    EXTENSION_QUOTED,
    EXTENSION_ESCAPED,
    DATA,
    DATA_END,
};

static const char bad_field[] = "a field name must start its line and be followed directly by ':'";
static const char bad_size[] = "a chunk must start with its size as a hexadecimal number";

static enum http1_framing_result malformed(struct http1_framing *framing, const char *problem)
{
    framing->problem = problem;
    return HTTP1_FRAMING_MALFORMED;
}

static enum http1_framing_result enter(struct http1_framing *framing, enum state state)
{
    framing->state = (int)state;
    return HTTP1_FRAMING_MORE;
}

/* Returns true for a character that is allowed in a field name (RFC 9110, 5.6.2). */
static bool is_token(uint8_t byte)
{
    return (byte >= 'a' && byte <= 'z') || (byte >= 'A' && byte <= 'Z') ||
           (byte >= '0' && byte <= '9') || (byte && strchr("-!#$%&'*+.^_`|~", byte));
}

static enum http1_framing_result take_line_end(struct http1_framing *framing, bool is_bare)
{
    if (framing->state == BEFORE_REQUEST) {
        return HTTP1_FRAMING_MORE;
    }
    if (is_bare && framing->is_chunked) {
        return malformed(framing, "the lines of a chunked body must end with CR LF");
    }
    framing->has_bare_lf |= is_bare;
    switch (framing->state) {
    case REQUEST_LINE:
    case FIELD_VALUE:
        return enter(framing, FIELD_START);
    case FIELD_START:
        return HTTP1_FRAMING_DONE;
    case FIELD_NAME:
        return malformed(framing, bad_field);
    case SIZE:
    case EXTENSION:
        return enter(framing, framing->left ? DATA : FIELD_START);
    case EXTENSION_QUOTED:
    case EXTENSION_ESCAPED:
        return malformed(framing, "a chunk extension lacks its closing quote");
    case DATA_END:
        return enter(framing, SIZE_START);
    default:
        return malformed(framing, bad_size);
    }
}

static enum http1_framing_result take_size_byte(struct http1_framing *framing, uint8_t byte)
{
    int digit = http_text_hex_digit(byte);

    if (digit >= 0 && framing->state != SIZE_BLANK && framing->left <= UINT64_MAX / 16) {
        framing->left = framing->left * 16 + (uint64_t)digit;
        return enter(framing, SIZE);
    }
    if (framing->state != SIZE_START && (byte == ';' || byte == ' ' || byte == '\t')) {
        return enter(framing, byte == ';' ? EXTENSION : SIZE_BLANK);
    }
    return malformed(framing, bad_size);
}

static enum http1_framing_result take_byte(struct http1_framing *framing, uint8_t byte)
{
    bool follows_cr = framing->has_cr;

    framing->has_cr = byte == '\r';
    if (byte == '\n') {
        return take_line_end(framing, !follows_cr);
    }
    if (follows_cr) {
        return malformed(framing, "a CR must be followed by LF");
    }
    if (byte == '\r') {
        return HTTP1_FRAMING_MORE;
    }
    if ((byte < ' ' && byte != '\t') || byte == 0x7f) {
        return malformed(framing, "a line contains a control character");
    }
    switch (framing->state) {
    case BEFORE_REQUEST:
    case REQUEST_LINE:
        return enter(framing, REQUEST_LINE);
    case FIELD_START:
    case FIELD_NAME:
        if (byte == ':' && framing->state == FIELD_NAME) {
            return enter(framing, FIELD_VALUE);
        }
        return is_token(byte) ? enter(framing, FIELD_NAME) : malformed(framing, bad_field);
    case FIELD_VALUE:
        return HTTP1_FRAMING_MORE;
    case EXTENSION:
        return enter(framing, byte == '"' ? EXTENSION_QUOTED : EXTENSION);
    case EXTENSION_QUOTED:
        if (byte == '\\') {
            return enter(framing, EXTENSION_ESCAPED);
        }
        return enter(framing, byte == '"' ? EXTENSION : EXTENSION_QUOTED);
    case EXTENSION_ESCAPED:
        return enter(framing, EXTENSION_QUOTED);
    case DATA_END:
        return malformed(framing, "a chunk's data must be followed by CR LF");
    default:
        return take_size_byte(framing, byte);
    }
}

static struct span take_front(struct span *data, size_t size)
{
    struct span front = span_of(data->data, size);

    *data = span_of(data->data + size, data->size - size);
    return front;
}

enum http1_framing_result http1_framing_head(struct http1_framing *framing, struct span *data,
                                             struct span *head)
{
    enum http1_framing_result result = HTTP1_FRAMING_MORE;
    size_t size = 0;

    while (size < data->size && result == HTTP1_FRAMING_MORE) {
        result = take_byte(framing, data->data[size]);
        size += result != HTTP1_FRAMING_MALFORMED;
    }
    *head = take_front(data, size);
    return result;
}

void http1_framing_expect_length(struct http1_framing *framing, uint64_t length)
{
    CHECK(length > 0);
    framing->state = DATA;
    framing->left = length;
}

void http1_framing_expect_chunks(struct http1_framing *framing)
{
    framing->state = SIZE_START;
    framing->is_chunked = true;
}

enum http1_framing_result http1_framing_body(struct http1_framing *framing, struct span *data,
                                             struct span *part)
{
    enum http1_framing_result result = HTTP1_FRAMING_MORE;

    *part = (struct span){ 0 };
    while (data->size && framing->state != DATA && result == HTTP1_FRAMING_MORE) {
        result = ++framing->line_bytes > LIMIT_HTTP_HEADER_BYTES
                     ? HTTP1_FRAMING_TOO_LARGE
                     : take_byte(framing, take_front(data, 1).data[0]);
    }
    if (framing->state != DATA) {
        return result;
    }
    *part = take_front(data, data->size < framing->left ? data->size : (size_t)framing->left);
    framing->left -= part->size;
    framing->line_bytes = 0;
    if (framing->left) {
        return HTTP1_FRAMING_MORE;
    }
    return framing->is_chunked ? enter(framing, DATA_END) : HTTP1_FRAMING_DONE;
}
