/* See http1_head.h. The two libraries disagree about some requests, so this file decides them:
 *
 * - llhttp refuses a line that ends with a bare LF. A CR is inserted before it.
 * - llhttp refuses tabs and bytes above 127 in the target, such as unescaped UTF-8. They are
 *   percent-encoded, which does not change the key that the target names.
 * - llhttp refuses unknown versions and transfer codings. These checks are turned off, because
 *   http1.c makes them and answers 505 or 501.
 * - llhttp knows more methods. They are refused.
 * - llhttp accepts RTSP in place of HTTP, and http_parser any word that begins with H. Both are
 *   refused.
 * - llhttp has no size limit. WIRE_BYTES_MAX applies before http_parser's limit of 80 KiB.
 * - The libraries' error texts differ, and are not used. */
#include "door/http/http1_head.h"

#include <stdio.h>

#include "base/limits.h"
#include "base/mem.h"
#include "door/http/carrier.h"

#ifdef CAIRN_LLHTTP
#include <llhttp.h>

typedef llhttp_t parser_t;
typedef llhttp_settings_t parser_settings_t;

static void parser_init(parser_t *parser, const parser_settings_t *settings)
{
    llhttp_init(parser, HTTP_REQUEST, settings);
    llhttp_set_lenient_version(parser, 1);
    llhttp_set_lenient_transfer_encoding(parser, 1);
}

static int parser_execute(parser_t *parser, const parser_settings_t *settings, struct span bytes)
{
    return (int)llhttp_execute(parser, (const char *)bytes.data, bytes.size);
}

static const char *parser_method(const parser_t *parser)
{
    return llhttp_method_name((llhttp_method_t)parser->method);
}

static bool parser_should_keep_alive(const parser_t *parser)
{
    return llhttp_should_keep_alive(parser);
}
#else
#include <http_parser.h>

typedef http_parser parser_t;
typedef http_parser_settings parser_settings_t;

static void parser_init(parser_t *parser, const parser_settings_t *settings)
{
    http_parser_init(parser, HTTP_REQUEST);
}

static int parser_execute(parser_t *parser, const parser_settings_t *settings, struct span bytes)
{
    http_parser_execute(parser, settings, (const char *)bytes.data, bytes.size);
    return (int)HTTP_PARSER_ERRNO(parser);
}

static const char *parser_method(const parser_t *parser)
{
    return http_method_str((enum http_method)parser->method);
}

static bool parser_should_keep_alive(const parser_t *parser)
{
    return http_should_keep_alive(parser);
}
#endif

/* Includes the blanks and empty lines that LIMIT_HTTP_HEADER_BYTES does not count. */
enum { WIRE_BYTES_MAX = 2 * LIMIT_HTTP_HEADER_BYTES };
_Static_assert(WIRE_BYTES_MAX < 80 << 10, "http_parser's own limit must never apply");

enum position { BEFORE_REQUEST, IN_REQUEST_LINE, IN_FIELDS };

struct http1_head {
    parser_t parser;
    struct exchange *exchange;
    enum http1_head_result result;
    const char *problem;
    struct http1_request request; /* `method` is NULL until the header is complete */
    size_t wire_bytes;            /* passed to the library */
    enum position position;
    bool has_cr;       /* the last byte was a CR */
    uint64_t line_end; /* the last 8 bytes of the request line, the latest in the low byte */
};

static const char bad_method[] = "the method is unknown";
static const char bad_line[] = "the first line must have the form METHOD /PATH HTTP/1.1";
static const char bad_length[] =
    "Content-Length must be one decimal number, and cannot be combined with Transfer-Encoding";

/* Records the first failure. Returns the value with which a callback stops the library. */
static int fail(struct http1_head *head, enum http1_head_result result, const char *problem)
{
    if (head->result == HTTP1_HEAD_OK) {
        head->result = result;
        head->problem = problem;
    }
    return -1;
}

static int check_fit(struct http1_head *head, bool fits)
{
    return fits ? 0 : fail(head, HTTP1_HEAD_TOO_LARGE, NULL);
}

static int on_url(parser_t *parser, const char *at, size_t size)
{
    struct http1_head *head = parser->data;
    return check_fit(head, exchange_add_target(head->exchange, span_of(at, size)));
}

static int on_name(parser_t *parser, const char *at, size_t size)
{
    struct http1_head *head = parser->data;
    return check_fit(head, exchange_add_name(head->exchange, span_of(at, size)));
}

static int on_value(parser_t *parser, const char *at, size_t size)
{
    struct http1_head *head = parser->data;
    return check_fit(head, exchange_add_value(head->exchange, span_of(at, size)));
}

/* Stops the library, so that its handling of bodies and upgrades never runs. */
static int on_complete(parser_t *parser)
{
    struct http1_head *head = parser->data;

    head->request = (struct http1_request){ .method = parser_method(parser),
                                            .major = parser->http_major,
                                            .minor = parser->http_minor,
                                            .wants_keep_alive = parser_should_keep_alive(parser) };
    return -1;
}

static const parser_settings_t settings = {
    .on_url = on_url,
    .on_header_field = on_name,
    .on_header_value = on_value,
    .on_headers_complete = on_complete,
};

struct http1_head *http1_head_new(struct exchange *exchange)
{
    struct http1_head *head = MEM_TRY_NEW(NULL, struct http1_head);

    if (head) {
        head->exchange = exchange;
        http1_head_reset(head);
    }
    return head;
}

void http1_head_free(struct http1_head *head)
{
    mem_free(head);
}

void http1_head_reset(struct http1_head *head)
{
    *head = (struct http1_head){ .exchange = head->exchange };
    parser_init(&head->parser, &settings);
    head->parser.data = head;
}

static const char *describe(int error)
{
    switch (error) {
    case HPE_INVALID_METHOD:
        return bad_method;
    case HPE_INVALID_CONTENT_LENGTH:
    case HPE_UNEXPECTED_CONTENT_LENGTH:
    case HPE_INVALID_TRANSFER_ENCODING:
        return bad_length;
    default: /* http1_framing.c has checked the syntax of the other lines */
        return bad_line;
    }
}

static void parse(struct http1_head *head, const void *data, size_t size)
{
    size_t room = WIRE_BYTES_MAX - head->wire_bytes;
    struct span bytes = span_of(data, size < room ? size : room);

    if (bytes.size && head->result == HTTP1_HEAD_OK) { /* size 0 would mean the end of input */
        head->wire_bytes += bytes.size;
        int error = parser_execute(&head->parser, &settings, bytes);
        if (head->parser.method > HTTP_SOURCE) { /* the last method that both libraries know */
            head->result = HTTP1_HEAD_MALFORMED; /* replaces a failure that later bytes caused */
            head->problem = bad_method;
        } else if (error != HPE_OK && !head->request.method) {
            fail(head, HTTP1_HEAD_MALFORMED, describe(error));
        }
    }
    check_fit(head, size <= room);
}

enum http1_head_result http1_head_add(struct http1_head *head, struct span bytes)
{
    size_t parsed = 0;

    for (size_t i = 0; i < bytes.size && head->result == HTTP1_HEAD_OK; i++) {
        uint8_t byte = bytes.data[i];
        if (byte == '\n') {
            if (!head->has_cr) {
                parse(head, bytes.data + parsed, i - parsed);
                parse(head, "\r", 1);
                parsed = i;
            }
            head->position = head->position == BEFORE_REQUEST ? BEFORE_REQUEST : IN_FIELDS;
        } else if (head->position != IN_FIELDS && byte != '\r') {
            head->position = IN_REQUEST_LINE;
            head->line_end = head->line_end << 8 | byte;
            if (byte > 127 || byte == '\t') {
                char escaped[4];
                snprintf(escaped, sizeof escaped, "%%%02X", byte);
                parse(head, bytes.data + parsed, i - parsed);
                parse(head, escaped, 3);
                parsed = i + 1;
            }
        }
        head->has_cr = byte == '\r';
    }
    if (parsed < bytes.size) {
        parse(head, bytes.data + parsed, bytes.size - parsed);
    }
    return head->result;
}

enum http1_head_result http1_head_finish(struct http1_head *head, struct http1_request *request)
{
    bool names_http = head->line_end >> 24 == 0x485454502f; /* "HTTP/", followed by 3 bytes */
    bool has_no_version = head->request.major == 0 && head->request.minor == 9;

    if (!head->request.method || !(names_http || has_no_version)) {
        fail(head, HTTP1_HEAD_MALFORMED, bad_line);
    }
    if (head->result == HTTP1_HEAD_OK) {
        *request = head->request;
    }
    return head->result;
}

const char *http1_head_problem(const struct http1_head *head)
{
    return head->problem;
}
