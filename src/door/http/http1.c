/* HTTP/1.1 on one connection. Requests are served one at a time, in order. Pipelined input is
 * buffered up to PENDING_BYTES_MAX, and then reading pauses. http1_framing.c finds the ends of the
 * header and the body; http1_head.c splits the header into its parts.
 *
 * door_conn.c calls http1_begin, and then the callbacks in http1_protocol. This file fills in an
 * exchange (one request and its response, http_exchange.h) and passes it to serve.h. A malformed
 * request gets an error response and the connection is closed, because the start of the next
 * request is unknown. The connection owns struct http1 and reuses one exchange for all its
 * requests.
 *
 * I1  `exchange` is the request in progress, or an empty exchange for the next request. It is NULL
 *     only if memory ran out.
 * I2  The memory of a response does not change between env_conn_write and on_written. */
#include <stdio.h>

#include "base/check.h"
#include "base/limits.h"
#include "door/http/carrier.h"
#include "door/http/http1_framing.h"
#include "door/http/http1_head.h"
#include "door/http/http_text.h"

enum {
    PENDING_BYTES_MAX = 64 << 10,
    PIECE_PARTS = 3, /* a chunk's size, data and line end */
    DRAINED_BYTES_MAX =
        16 << 20, /* a refused body up to this size is read, to keep the connection usable */
};

struct http1 {
    struct door_conn *conn;
    struct http1_head *parser;
    struct http1_request request; /* zero until the header is complete */
    struct http1_framing framing;
    struct exchange *exchange;
    struct buf pending; /* input that arrived after the request in progress */
    struct buf head;    /* the response header or the piece being written */
    char size_line[24]; /* of the chunk being written */
    bool is_busy;       /* the request is complete or was answered early; parsing is suspended */
    bool is_writing;
    bool is_waiting; /* the response waits until "100 Continue" has been written */
    bool is_last;    /* close the connection after this response */
    bool is_stopping;
    bool is_draining;  /* answered before the body arrived; the body is being discarded */
    bool is_stream;    /* the response is sent in pieces, and the connection closes after it */
    bool is_chunked;   /* each piece is a chunk, and the last chunk has not been written */
    bool is_in_body;   /* the header has been read, and more of the body is to come */
    bool has_eof;      /* the client has shut down its sending side */
    bool is_lingering; /* the last response has been sent; further input is discarded */
};

static void read_on(struct http1 *http, struct span data);

/* --- The response */

/* Fills in the parts that carry a piece of a streamed response, and returns their number. An empty
 * piece gets no chunk, which would end the response. */
static size_t frame_piece(struct http1 *http, struct span piece, struct span parts[PIECE_PARTS])
{
    if (!http->is_chunked || piece.size == 0) {
        parts[0] = piece;
        return 1;
    }
    snprintf(http->size_line, sizeof http->size_line, "%zx\r\n", piece.size);
    parts[0] = span_of_string(http->size_line);
    parts[1] = piece;
    parts[2] = span_of_string("\r\n");
    return PIECE_PARTS;
}

static void write_answer(struct http1 *http)
{
    struct exchange *exchange = http->exchange;
    struct door *door = http->conn->door;
    int status = exchange->status;
    bool has_length =
        status != 204 && status != 304 && (!exchange->goes_on || exchange->content_size > 0);
    const char *connection = http->is_last              ? "connection: close\r\n"
                             : http->request.minor == 0 ? "connection: keep-alive\r\n"
                                                        : "";

    CHECK(!http->is_writing); /* I2 */
    buf_clear(&http->head);
    buf_printf(&http->head, "HTTP/1.1 %d %s\r\ndate: %s\r\n" GUARD_HEADERS "%s", status,
               http_text_reason(status), door_date(door), connection);
    if (has_length) {
        buf_printf(&http->head, "content-length: %zu\r\n", exchange->content_size);
    } else if (exchange->goes_on && http->request.minor > 0) {
        /* Closing the connection would end the body too. But without chunks, many libraries wait
         * for a full buffer before they return anything. */
        http->is_chunked = true;
        buf_printf(&http->head, "transfer-encoding: chunked\r\n");
    }
    buf_append_span(&http->head, buf_span(&exchange->head));
    buf_append(&http->head, "\r\n", 2);
    if (exchange->goes_on) {
        http->is_stream = true;
        struct span piece[PIECE_PARTS];
        size_t count = frame_piece(http, buf_span(&exchange->built), piece);
        for (size_t i = 0; i < count; i++) {
            buf_append_span(&http->head, piece[i]);
        }
        buf_clear(&exchange->built);
        exchange_count_built(exchange);
    }
    struct span content =
        exchange->method == EXCHANGE_HEAD ? (struct span){ 0 } : exchange->content;
    struct span parts[] = { buf_span(&http->head), content };
    http->is_writing = true;
    door_conn_wait(http->conn, DOOR_WAITS_FOR_READER);
    env_conn_write(door->env, http->conn->raw, parts, 2); /* on_close reports a failure */
}

/* Returns true if the rest of a refused body can be read and discarded. With an Expect header it
 * cannot: the client may or may not send the body, so the next request's start is unknown. */
static bool can_drain(const struct http1 *http)
{
    return http->is_in_body && !http->is_last && !http->framing.is_chunked &&
           http->framing.left <= DRAINED_BYTES_MAX &&
           !exchange_field(http->exchange, "expect").data;
}

static void http1_answer(struct exchange *exchange)
{
    struct http1 *http = exchange->carrier_ctx;

    CHECK(http->exchange == exchange); /* I1 */
    http->is_draining = !exchange->is_whole && can_drain(http);
    http->is_last |= exchange->goes_on || http->is_stopping ||
                     (!exchange->is_whole && !http->is_draining) ||
                     !http->request.wants_keep_alive || http->framing.has_bare_lf;
    http->is_busy = !http->is_draining;
    if (http->is_writing) {
        http->is_waiting = true;
    } else {
        write_answer(http);
    }
}

static void write_piece(struct http1 *http, struct span piece)
{
    struct span parts[PIECE_PARTS];
    size_t count = frame_piece(http, piece, parts);

    http->is_writing = true;
    door_conn_wait(http->conn, DOOR_WAITS_FOR_READER);
    env_conn_write(http->conn->door->env, http->conn->raw, parts, count);
}

/* Continues a streamed response: writes new content, or closes the connection at its end, or asks
 * the handler for more. */
static void write_more(struct http1 *http)
{
    struct exchange *exchange = http->exchange;

    CHECK(!http->is_writing); /* I2 */
    if (exchange->built.size) {
        struct buf sent = http->head;
        http->head = exchange->built; /* unchanged until it has been written (I2) */
        buf_clear(&sent);
        exchange->built = sent;
        exchange_count_built(exchange);
        write_piece(http, buf_span(&http->head));
    } else if (!exchange->goes_on && http->is_chunked) {
        http->is_chunked = false;
        write_piece(http, span_of_string("0\r\n\r\n"));
    } else if (!exchange->goes_on) {
        door_conn_close(http->conn);
    } else {
        door_conn_wait(http->conn, DOOR_WAITS_FOR_ANSWER);
        if (exchange->handler->on_drained) {
            exchange->handler->on_drained(exchange);
        }
    }
}

static void http1_go_on(struct exchange *exchange)
{
    struct http1 *http = exchange->carrier_ctx;

    if (!http->is_writing && (exchange->built.size || !exchange->goes_on)) {
        write_more(http);
    }
}

/* Pauses reading while the handler has paused the body or too much pipelined input is buffered. */
static void pace_reading(struct http1 *http)
{
    bool is_paused = http->exchange->is_body_paused || http->pending.size > PENDING_BYTES_MAX;

    env_conn_pause(http->conn->door->env, http->conn->raw, is_paused && !http->is_lingering);
}

static void http1_pace_body(struct exchange *exchange)
{
    struct http1 *http = exchange->carrier_ctx;

    if (http->is_in_body) { /* a pause does not count toward the client's timeout */
        door_conn_wait(http->conn,
                       exchange->is_body_paused ? DOOR_WAITS_FOR_ANSWER : DOOR_WAITS_FOR_BYTES);
    }
    pace_reading(http);
}

static void http1_cut(struct exchange *exchange)
{
    struct http1 *http = exchange->carrier_ctx;

    door_conn_close(http->conn);
}

static const struct exchange_carrier carrier = { http1_answer, http1_go_on, http1_pace_body,
                                                 http1_cut };

/* After the client's end of input, closes the connection once all complete requests are
 * answered. */
static void close_if_finished(struct http1 *http)
{
    if (http->has_eof && !http->is_writing &&
        (!http->is_busy || http->is_lingering || http->exchange->ends_at_eof)) {
        door_conn_close(http->conn);
    }
}

/* Closes the connection or prepares it for the next request. Called when the request has been
 * received and its response has been written. */
static void finish(struct http1 *http)
{
    if (http->is_last) {
        door_conn_close(http->conn);
        return;
    }
    exchange_reset(http->exchange);
    http1_head_reset(http->parser);
    http->request = (struct http1_request){ 0 };
    http->framing = (struct http1_framing){ 0 };
    http->is_busy = http->is_draining = false;
    door_conn_wait(http->conn, DOOR_WAITS_FOR_REQUEST);
}

static void http1_on_written(struct door_conn *conn)
{
    struct http1 *http = conn->state;

    http->is_writing = false;
    if (http->is_waiting) {
        http->is_waiting = false;
        write_answer(http);
    } else if (http->is_stream) {
        write_more(http);
        return;
    } else if (!http->exchange->is_answered) { /* the write was "100 Continue" */
        close_if_finished(http);
        return;
    } else if (http->exchange->is_whole) {
        finish(http);
    } else if (http->is_draining) {
        door_conn_wait(conn, DOOR_WAITS_FOR_BYTES);
    } else {
        /* Closing a socket that is still receiving data can make the kernel drop the response. So
         * wait for the client to close first. */
        http->is_lingering = true;
        pace_reading(http);
        door_conn_wait(conn, DOOR_WAITS_FOR_END);
    }
    if (!http->is_busy && http->pending.size) {
        struct buf pending = http->pending;
        http->pending = (struct buf){ 0 };
        pace_reading(http);
        read_on(http, buf_span(&pending));
        buf_fini(&pending);
    }
    close_if_finished(http);
}

/* --- The request */

/* Refuses the request and closes the connection after the response, because the start of the next
 * request is unknown. */
static void reject(struct http1 *http, int status, const char *detail)
{
    http->is_last = true;
    serve_reject(http->exchange, status, detail);
    http->exchange->is_whole = status == 400; /* after a 400, do not wait for the rest */
}

static void reject_malformed(struct http1 *http, const char *problem)
{
    char detail[160];

    snprintf(detail, sizeof detail, "malformed HTTP request: %s", problem);
    reject(http, 400, detail);
}

static void reject_large_header(struct http1 *http)
{
    http->is_last = true;
    serve_reject_large_header(http->exchange);
}

/* Sends "100 Continue" if the client is waiting for it before it sends the body. */
static void send_continue(struct http1 *http)
{
    static const char text[] = "HTTP/1.1 100 Continue\r\n\r\n";
    struct span part = span_of(text, sizeof text - 1);

    if (http_text_equal(exchange_field(http->exchange, "expect"), "100-continue") &&
        http->request.minor > 0 && !http->is_writing) {
        http->is_writing = true;
        env_conn_write(http->conn->door->env, http->conn->raw, &part, 1);
    }
}

/* Checks Transfer-Encoding (RFC 9112, 6.1 and 6.3). Returns false after rejecting the request. */
static bool check_codings(struct http1 *http, struct span codings)
{
    const uint8_t *comma = memrchr(codings.data, ',', codings.size);
    size_t before = comma ? (size_t)(comma - codings.data) + 1 : 0;
    struct span last = http_text_trim(span_of(codings.data + before, codings.size - before));

    if (http->request.minor == 0) {
        reject_malformed(http, "HTTP/1.0 has no Transfer-Encoding");
    } else if (exchange_field(http->exchange, "content-length").data) {
        reject_malformed(http, "it has both Transfer-Encoding and Content-Length");
    } else if (exchange_field_count(http->exchange, "transfer-encoding") > 1 ||
               !http_text_equal(last, "chunked")) {
        reject_malformed(http, "it must have one Transfer-Encoding, which ends in chunked");
    } else if (comma) {
        reject(http, 501, "chunked is the only supported Transfer-Encoding");
    } else {
        return true;
    }
    return false;
}

/* Checks the version, Host, and how the body is delimited. *length stays 0 for a chunked body.
 * Returns false after rejecting the request. */
static bool check_head(struct http1 *http, uint64_t *length)
{
    struct exchange *exchange = http->exchange;
    struct span codings = exchange_field(exchange, "transfer-encoding");
    struct span announced = exchange_field(exchange, "content-length");

    if (http->request.major != 1) {
        reject(http, 505, "use HTTP/1.0, HTTP/1.1, or HTTP/2 with prior knowledge or ALPN");
    } else if (http->request.minor > 0 && !exchange_field(exchange, "host").data) {
        reject_malformed(http, "HTTP/1.1 requires a Host header");
    } else if (announced.data && (!http_text_number(announced, length) ||
                                  exchange_field_count(exchange, "content-length") > 1)) {
        reject_malformed(http, "Content-Length must be one decimal number");
    } else if (http->framing.has_bare_lf && (*length || codings.data)) {
        /* A proxy may not have seen the field that announces the body. */
        reject_malformed(http, "the header lines of a request with a body must end with CR LF");
    } else {
        return !codings.data || check_codings(http, codings);
    }
    return false;
}

static void end_request(struct http1 *http)
{
    http->is_in_body = false;
    http->is_busy = true;
    http->exchange->is_whole = true;
    if (!http->exchange->is_answered) {
        door_conn_wait(http->conn, DOOR_WAITS_FOR_ANSWER);
        serve_whole(http->exchange);
    } else if (!http->is_writing) {
        finish(http);
    }
}

static void begin_request(struct http1 *http)
{
    struct exchange *exchange = http->exchange;
    uint64_t length = 0;

    exchange_set_method(exchange, span_of_string(http->request.method));
    if (!check_head(http, &length)) {
        return;
    }
    if (length) {
        http1_framing_expect_length(&http->framing, length);
    } else if (exchange_field(exchange, "transfer-encoding").data) {
        http1_framing_expect_chunks(&http->framing);
    }
    http->is_in_body = length || http->framing.is_chunked;
    exchange->is_whole = !http->is_in_body;
    door_conn_wait(http->conn, DOOR_WAITS_FOR_BYTES);
    serve_head(exchange, length);
    if (!http->is_in_body) {
        end_request(http);
    } else if (!exchange->is_answered) {
        send_continue(http);
    }
}

static void read_head(struct http1 *http, struct span *data)
{
    struct span head;
    enum http1_framing_result result = http1_framing_head(&http->framing, data, &head);
    enum http1_head_result parsed = http1_head_add(http->parser, head);

    if (parsed == HTTP1_HEAD_OK && result == HTTP1_FRAMING_DONE) {
        parsed = http1_head_finish(http->parser, &http->request);
    }
    if (parsed == HTTP1_HEAD_TOO_LARGE) {
        reject_large_header(http);
    } else if (parsed == HTTP1_HEAD_MALFORMED) {
        reject_malformed(http, http1_head_problem(http->parser));
    } else if (result == HTTP1_FRAMING_MALFORMED) {
        reject_malformed(http, http->framing.problem);
    } else if (result == HTTP1_FRAMING_DONE) {
        begin_request(http);
    }
}

static void read_body(struct http1 *http, struct span *data)
{
    struct span part;
    enum http1_framing_result result = http1_framing_body(&http->framing, data, &part);

    http->conn->since_us = http->conn->door->now_us;
    if (part.size) {
        serve_body(http->exchange, part);
    }
    if (result == HTTP1_FRAMING_TOO_LARGE) {
        reject_large_header(http);
    } else if (result == HTTP1_FRAMING_MALFORMED) {
        reject_malformed(http, http->framing.problem);
    } else if (result == HTTP1_FRAMING_DONE) {
        end_request(http);
    }
}

static void buffer_input(struct http1 *http, struct span data)
{
    buf_append_span(&http->pending, data);
    pace_reading(http);
}

static void read_on(struct http1 *http, struct span data)
{
    while (data.size && !http->is_busy && !http->conn->is_closed) {
        if (http->conn->wait == DOOR_WAITS_FOR_REQUEST) {
            door_conn_wait(http->conn, DOOR_WAITS_FOR_BYTES);
        }
        if (http->is_in_body) {
            read_body(http, &data);
        } else {
            read_head(http, &data);
        }
    }
    if (data.size && !http->is_last) {
        buffer_input(http, data);
    }
}

static void http1_on_data(struct door_conn *conn, struct span data)
{
    struct http1 *http = conn->state;

    if (http->is_lingering || (http->is_last && !http->is_draining)) {
        return;
    }
    if (http->is_busy) {
        buffer_input(http, data);
    } else {
        read_on(http, data);
    }
}

static void http1_on_stop(struct door_conn *conn)
{
    struct http1 *http = conn->state;

    http->is_stopping = true;
    if (conn->wait == DOOR_WAITS_FOR_REQUEST) {
        door_conn_close(conn);
    }
}

static void http1_on_close(struct door_conn *conn)
{
    struct http1 *http = conn->state;

    http1_head_free(http->parser);
    exchange_abandon(http->exchange);
    buf_fini(&http->pending);
    buf_fini(&http->head);
    mem_free(http);
}

static void http1_on_eof(void *ctx)
{
    struct http1 *http = ctx;

    http->has_eof = true;
    close_if_finished(http);
}

const struct door_protocol http1_protocol = { http1_on_data, http1_on_written, http1_on_stop,
                                              http1_on_close, NULL };

bool http1_begin(struct door_conn *conn)
{
    struct http1 *http = MEM_TRY_NEW(NULL, struct http1);
    struct exchange *exchange = http ? exchange_new(conn->door, &carrier, http) : NULL;

    if (!exchange) {
        mem_free(http);
        return false;
    }
    http->parser = http1_head_new(exchange);
    if (!http->parser) {
        exchange_abandon(exchange);
        mem_free(http);
        return false;
    }
    http->conn = conn;
    http->exchange = exchange;
    exchange->raw = conn->raw;
    exchange->conn = conn;
    conn->state = http;
    conn->protocol = &http1_protocol;
    env_conn_allow_half_close(conn->door->env, conn->raw, http1_on_eof, http);
    return true;
}
