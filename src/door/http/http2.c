/* HTTP/2 on one connection, using nghttp2. Each stream carries one exchange.
 *
 * nghttp2's output is collected in `out` and written at the end of the loop iteration, in one call
 * for all responses. No more is collected until that write completes. A client that does not read
 * therefore costs one buffer, and the remaining content stays in its exchanges.
 *
 * Flow control is per stream. A stream's window reopens as its data is accepted, except while its
 * handler has paused the body. The connection's window always reopens at once and the socket is
 * never paused, so a slow upload holds up no other stream.
 *
 * Timeouts are per stream, too (see stream_wait). A connection is idle only if it has no streams.
 *
 * door_conn.c calls http2_begin, and then the callbacks in http2_protocol. Each exchange (one
 * request and its response, http_exchange.h) is passed to serve.h as it arrives. A refused request
 * affects only its own stream, but a fatal error of nghttp2 closes the connection. Closing a stream
 * frees its struct stream and calls exchange_abandon.
 *
 * A few bytes can open a stream, and HPACK repeats a field of several KiB for one byte. The streams
 * and headers of a connection may therefore take only a small multiple of the bytes that it has
 * sent. The excess is borrowed from a pool that all connections share. When the pool is empty, a
 * stream that needs it is reset with REFUSED_STREAM, which tells the client that it may retry.
 *
 * I1  A struct stream is nghttp2's user data for its stream until that stream closes. Its exchange
 *     may live longer.
 * I2  `out` does not change between env_conn_write and on_written.
 * I3  At most STREAM_WINDOW bytes arrive for a body after it was paused. */
#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <strings.h>

#include "base/check.h"
#include "base/limits.h"
#include "door/http/carrier.h"
#include "door/http/http_text.h"

enum {
    OUT_BYTES = 256 << 10,
    STREAM_WINDOW = 1 << 20, /* body bytes that a client may send before a window update */
    CONN_WINDOW = 8 << 20,
    HEADERS_MAX = 24,       /* header fields in a response */
    DROPPED_MAX = 16 << 20, /* bytes of a refused body to discard before resetting its stream */
    /* A cancelled stream frees its place at once, although its request may still run. With this
     * many such requests, the connection's new ones get 503. */
    CANCELLED_MAX = 4 * LIMIT_HTTP_STREAMS,
    /* Beyond this burst and rate of cancels, nghttp2 ends the connection with all its streams. Its
     * defaults, 1,000 and 33 a second, are reached by ordinary clients with short deadlines. */
    CANCEL_BURST = 100 * 1000,
    CANCELS_PER_S = 10 * 1000,
    STREAM_COST = 2 << 10, /* the memory of a stream without its header, with nghttp2's share */
    FIELD_COST = 32,       /* of a field without its text, as in RFC 9113, 6.5.2 */
    /* A connection's streams may cost OWN_COST, plus COST_PER_BYTE for each byte received. */
    OWN_COST = 16 << 10,
    COST_PER_BYTE = 4,
    POOL_COST = 32 << 20,
};

/* Weak, because only nghttp2 1.57 and some backports have it. The others have no such limit. */
/* NOLINTNEXTLINE(readability-redundant-declaration) */
void nghttp2_option_set_stream_reset_rate_limit(nghttp2_option *option, uint64_t burst,
                                                uint64_t rate) __attribute__((weak));

struct http2 {
    struct door_conn *conn;
    nghttp2_session *session;
    struct buf out;
    struct env_task flush;
    struct list streams;
    struct list cancelled; /* exchanges whose stream has closed while their handler runs */
    uint64_t idle_us; /* when the last stream closed */
    uint64_t body_us; /* when body data last arrived, for any stream */
    uint64_t received_bytes;
    size_t cost;     /* of its open streams */
    size_t borrowed; /* the part of `cost` that counts in door->borrowed_bytes */
    bool is_writing;
};

struct stream {
    struct list link; /* in http->streams */
    struct http2 *http;
    struct exchange *exchange;
    int32_t id;
    size_t unconsumed;       /* body bytes for which the window has not been reopened */
    size_t dropped;          /* body bytes that arrived after the response */
    size_t sent;             /* content bytes passed to nghttp2 */
    size_t cost;             /* its part of http->cost */
    struct env_task drained; /* notifies the handler that all content so far has been sent */
    enum door_wait wait;     /* as of the last tick */
    uint64_t since_us;       /* when that wait began, or last made progress */
    bool has_head, is_header_too_large, is_reset;
    bool is_streamed; /* the response began with exchange_begin, so its content is in `built` */
};

/* --- Sending */

static void flush(struct env_task *task)
{
    struct http2 *http = container_of(task, struct http2, flush);
    struct door_conn *conn = http->conn;

    if (http->is_writing || conn->is_closed) {
        return;
    }
    buf_clear(&http->out);
    while (http->out.size < OUT_BYTES) {
        const uint8_t *data;
        ssize_t size = nghttp2_session_mem_send(http->session, &data);
        if (size < 0) {
            door_conn_close(conn);
            return;
        }
        if (size == 0) {
            break;
        }
        buf_append(&http->out, data, (size_t)size);
    }
    if (http->out.size) {
        struct span part = buf_span(&http->out);
        http->is_writing = true;
        door_conn_wait(conn, DOOR_WAITS_FOR_READER);
        env_conn_write(conn->door->env, conn->raw, &part, 1);
    } else if (!nghttp2_session_want_read(http->session) &&
               !nghttp2_session_want_write(http->session)) {
        door_conn_close(conn);
    }
}

static void flush_soon(struct http2 *http)
{
    env_defer(http->conn->door->env, &http->flush);
}

static void http2_on_written(struct door_conn *conn)
{
    struct http2 *http = conn->state;

    http->is_writing = false;
    door_conn_wait(conn, DOOR_WAITS_FOR_ANSWER); /* no timeout here; see http2_on_tick */
    flush_soon(http);
}

static void stream_reset(struct stream *stream, uint32_t error)
{
    struct http2 *http = stream->http;

    if (!stream->is_reset &&
        nghttp2_submit_rst_stream(http->session, NGHTTP2_FLAG_NONE, stream->id, error)) {
        door_conn_close(http->conn);
    }
    stream->is_reset = true;
    flush_soon(http);
}

/* --- Responses */

/* Splits "name: value\r\n" lines into nghttp2 fields that point into `head`. Returns their
 * number. */
static size_t cut_head(struct span head, nghttp2_nv *out, size_t max)
{
    size_t count = 0;

    while (head.size) {
        uint8_t *line = (uint8_t *)(uintptr_t)head.data;
        const uint8_t *end = memchr(line, '\r', head.size);
        const uint8_t *colon = memchr(line, ':', head.size);
        CHECK(end && colon && colon < end && count < max);
        out[count++] = (nghttp2_nv){ .name = line,
                                     .namelen = (size_t)(colon - line),
                                     .value = (uint8_t *)(uintptr_t)colon + 2,
                                     .valuelen = (size_t)(end - colon) - 2 };
        size_t used = (size_t)(end - line) + 2;
        head = span_of(head.data + used, head.size - used);
    }
    return count;
}

static int send_trailers(const struct stream *stream)
{
    nghttp2_nv fields[HEADERS_MAX];
    size_t count = cut_head(buf_span(&stream->exchange->trailers), fields, HEADERS_MAX);

    return nghttp2_submit_trailer(stream->http->session, stream->id, fields, count);
}

/* nghttp2's data callback: copies the next piece of the response content. */
static ssize_t read_content(nghttp2_session *session, int32_t id, uint8_t *to, size_t size,
                            uint32_t *flags, nghttp2_data_source *source, void *ctx)
{
    struct stream *stream = source->ptr;
    struct exchange *exchange = stream->exchange;
    struct span content = stream->is_streamed ? buf_span(&exchange->built) : exchange->content;
    size_t left = content.size - stream->sent;

    size = left < size ? left : size;
    if (size) {
        memcpy(to, content.data + stream->sent, size);
        stream->sent += size;
        stream->since_us = exchange->door->now_us;
    }
    if (stream->sent < content.size) {
        return (ssize_t)size;
    }
    if (exchange->goes_on) {
        buf_clear(&exchange->built);
        exchange_count_built(exchange);
        stream->sent = 0;
        env_defer(exchange->door->env, &stream->drained);
        return size ? (ssize_t)size : NGHTTP2_ERR_DEFERRED;
    }
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (exchange->trailers.size) {
        *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
        if (send_trailers(stream)) {
            return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
        }
    }
    return (ssize_t)size;
}

static void on_drained(struct env_task *task)
{
    struct exchange *exchange = container_of(task, struct stream, drained)->exchange;

    if (exchange->goes_on && exchange->built.size == 0 && exchange->handler->on_drained) {
        exchange->handler->on_drained(exchange);
    }
}

static void http2_answer(struct exchange *exchange)
{
    struct stream *stream = exchange->carrier_ctx;
    struct http2 *http = stream->http;
    struct buf head = { 0 };
    nghttp2_nv fields[HEADERS_MAX];
    char status[4];
    bool has_content =
        exchange->method != EXCHANGE_HEAD && (exchange->goes_on || exchange->content.size > 0);
    nghttp2_data_provider content = { .source.ptr = stream, .read_callback = read_content };

    stream->is_streamed = exchange->goes_on;
    snprintf(status, sizeof status, "%03u", (unsigned)exchange->status % 1000);
    fields[0] = (nghttp2_nv){ .name = (uint8_t *)":status",
                              .namelen = sizeof ":status" - 1,
                              .value = (uint8_t *)status,
                              .valuelen = sizeof status - 1 };
    buf_printf(&head, "date: %s\r\n" GUARD_HEADERS, door_date(exchange->door));
    if ((!exchange->goes_on || exchange->content_size > 0) && !exchange->trailers.size &&
        exchange->status != 204 && exchange->status != 304) {
        buf_printf(&head, "content-length: %zu\r\n", exchange->content_size);
    }
    buf_append_span(&head, buf_span(&exchange->head));
    if (!has_content) { /* one HEADERS frame ends the stream: gRPC's Trailers-Only */
        buf_append_span(&head, buf_span(&exchange->trailers));
    }
    size_t count = 1 + cut_head(buf_span(&head), fields + 1, HEADERS_MAX - 1);
    if (nghttp2_submit_response(http->session, stream->id, fields, count,
                                has_content ? &content : NULL)) {
        door_conn_close(http->conn);
    }
    buf_fini(&head);
    flush_soon(http);
}

static void http2_go_on(struct exchange *exchange)
{
    struct stream *stream = exchange->carrier_ctx;

    nghttp2_session_resume_data(stream->http->session, stream->id);
    flush_soon(stream->http);
}

/* Reopens the stream's window, unless the body is paused (I3). */
static void http2_pace_body(struct exchange *exchange)
{
    struct stream *stream = exchange->carrier_ctx;
    struct http2 *http = stream->http;

    if (exchange->is_body_paused || stream->unconsumed == 0) {
        return;
    }
    if (nghttp2_session_consume_stream(http->session, stream->id, stream->unconsumed)) {
        door_conn_close(http->conn);
    }
    stream->unconsumed = 0;
    flush_soon(http);
}

/* gRPC reports only this code as UNAVAILABLE, after which its clients resume. */
static void http2_cut(struct exchange *exchange)
{
    stream_reset(exchange->carrier_ctx, NGHTTP2_REFUSED_STREAM);
}

static const struct exchange_carrier carrier = { http2_answer, http2_go_on, http2_pace_body,
                                                 http2_cut };

/* --- Requests */

static struct stream *stream_of(nghttp2_session *session, int32_t id)
{
    return nghttp2_session_get_stream_user_data(session, id);
}

/* Sets the cost of the connection's streams, and borrows or returns the difference. Returns false,
 * and changes nothing, if the pool is too small. A lower cost always fits. */
static bool set_cost(struct http2 *http, size_t cost)
{
    struct door *door = http->conn->door;
    uint64_t own = OWN_COST + COST_PER_BYTE * http->received_bytes;
    size_t borrowed = cost > own ? (size_t)(cost - own) : 0;
    size_t total = door->borrowed_bytes - http->borrowed + borrowed;

    if (total > POOL_COST) {
        return false;
    }
    door->borrowed_bytes = total;
    http->borrowed = borrowed;
    http->cost = cost;
    return true;
}

/* Returns a callback's result that resets the stream. No handler has seen its request. */
static int refuse_stream(nghttp2_session *session, int32_t id)
{
    return nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, id, NGHTTP2_REFUSED_STREAM)
               ? NGHTTP2_ERR_CALLBACK_FAILURE
               : NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
}

static void stream_free(struct stream *stream)
{
    CHECK(set_cost(stream->http, stream->http->cost - stream->cost));
    CHECK(stream->exchange->carrier_ctx == stream); /* I1 */
    stream->http->idle_us = stream->http->conn->door->now_us;
    list_remove(&stream->link);
    list_remove(&stream->drained.link);
    list_append(&stream->http->cancelled, &stream->exchange->cancelled); /* until it is freed */
    exchange_abandon(stream->exchange);
    mem_free(stream);
}

static int on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *ctx)
{
    struct http2 *http = ctx;

    if (frame->hd.type != NGHTTP2_HEADERS || frame->headers.cat != NGHTTP2_HCAT_REQUEST) {
        return 0;
    }
    if (!set_cost(http, http->cost + STREAM_COST)) {
        return refuse_stream(session, frame->hd.stream_id);
    }
    struct stream *stream = MEM_TRY_NEW(NULL, struct stream);
    struct exchange *exchange = stream ? exchange_new(http->conn->door, &carrier, stream) : NULL;
    if (!exchange) {
        mem_free(stream);
        CHECK(set_cost(http, http->cost - STREAM_COST));
        return refuse_stream(session, frame->hd.stream_id);
    }
    stream->cost = STREAM_COST;
    exchange->is_http2 = true;
    exchange->raw = http->conn->raw;
    exchange->conn = http->conn;
    stream->http = http;
    stream->exchange = exchange;
    stream->id = frame->hd.stream_id;
    stream->drained.run = on_drained;
    stream->wait = DOOR_WAITS_FOR_BYTES;
    stream->since_us = http->conn->door->now_us;
    list_append(&http->streams, &stream->link);
    return nghttp2_session_set_stream_user_data(session, stream->id, stream);
}

/* A request may carry Host beside :authority if they agree (RFC 9113, 8.3.1). */
static bool repeats_host(const struct exchange *exchange, struct span name, struct span value)
{
    if (!span_equal(name, span_of_string("host"))) {
        return false;
    }
    struct span known = exchange_field(exchange, "host");
    return known.data && known.size == value.size &&
           strncasecmp((const char *)known.data, (const char *)value.data, value.size) == 0;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                     size_t name_size, const uint8_t *value, size_t value_size, uint8_t flags,
                     void *ctx)
{
    struct stream *stream = stream_of(session, frame->hd.stream_id);
    struct span key = span_of(name, name_size), text = span_of(value, value_size);
    bool fits = true;

    if (!stream || stream->has_head || stream->is_header_too_large) { /* trailers are ignored */
        return 0;
    }
    size_t cost = FIELD_COST + name_size + value_size;
    if (!set_cost(stream->http, stream->http->cost + cost)) {
        stream->is_reset = true;
        return refuse_stream(session, stream->id);
    }
    stream->cost += cost;
    struct exchange *exchange = stream->exchange;
    if (span_equal(key, span_of_string(":method"))) {
        exchange_set_method(exchange, text);
    } else if (span_equal(key, span_of_string(":path"))) {
        fits = exchange_add_target(exchange, text);
    } else if (span_equal(key, span_of_string(":authority"))) {
        fits = exchange_add_name(exchange, span_of_string("host")) &&
               exchange_add_value(exchange, text);
    } else if (key.data[0] != ':' && !repeats_host(exchange, key, text)) {
        fits = exchange_add_name(exchange, key) && exchange_add_value(exchange, text);
    }
    stream->is_header_too_large = !fits;
    return 0;
}

static bool has_too_many_cancelled(const struct http2 *http)
{
    size_t count = 0;

    LIST_FOR(link, &http->cancelled)
    {
        count++;
    }
    return count >= CANCELLED_MAX;
}

static void take_head(struct stream *stream)
{
    uint64_t length = 0;

    stream->has_head = true;
    if (stream->is_header_too_large) {
        serve_reject_large_header(stream->exchange);
        return;
    }
    if (has_too_many_cancelled(stream->http)) {
        serve_reject_head(stream->exchange, 503,
                          "too many cancelled requests of this connection are still in progress; "
                          "retry later");
        return;
    }
    http_text_number(exchange_field(stream->exchange, "content-length"), &length);
    serve_head(stream->exchange, length);
}

static bool is_open_for_body(const struct stream *stream)
{
    return stream->has_head && !stream->exchange->is_whole;
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *ctx)
{
    struct stream *stream = stream_of(session, frame->hd.stream_id);

    if (!stream || (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA)) {
        return 0;
    }
    if (frame->hd.type == NGHTTP2_HEADERS && frame->headers.cat == NGHTTP2_HCAT_REQUEST) {
        take_head(stream);
    }
    if (frame->hd.flags & NGHTTP2_FLAG_END_STREAM && is_open_for_body(stream)) {
        stream->exchange->is_whole = true;
        serve_whole(stream->exchange);
    }
    return 0;
}

static int on_data_chunk(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *data,
                         size_t size, void *ctx)
{
    struct http2 *http = ctx;
    struct stream *stream = stream_of(session, id);

    if (nghttp2_session_consume_connection(session, size)) {
        return NGHTTP2_ERR_CALLBACK_FAILURE;
    }
    if (!stream || !is_open_for_body(stream)) {
        return 0;
    }
    struct exchange *exchange = stream->exchange;
    http->body_us = http->conn->door->now_us;
    stream->unconsumed += size;
    if (!exchange->is_answered || exchange->goes_on) {
        serve_body(exchange, span_of(data, size));
    } else if ((stream->dropped += size) > DROPPED_MAX) {
        /* Not earlier: some clients report a reset as an error, although they have the answer. */
        stream_reset(stream, NGHTTP2_NO_ERROR);
    }
    http2_pace_body(exchange);
    return 0;
}

static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t error, void *ctx)
{
    struct stream *stream = stream_of(session, id);

    if (stream) {
        nghttp2_session_set_stream_user_data(session, id, NULL);
        stream_free(stream);
    }
    return 0;
}

/* --- Timeouts */

/* Returns what the stream is waiting for. A stream that waits for the node, such as a quiet watch,
 * has no timeout. */
static enum door_wait stream_wait(const struct stream *stream)
{
    const struct exchange *exchange = stream->exchange;

    if (nghttp2_session_get_stream_local_close(stream->http->session, stream->id) == 1) {
        return DOOR_WAITS_FOR_BYTES; /* the response is sent, but the request has not ended */
    }
    if (exchange->is_answered && (!exchange->goes_on || exchange->built.size > stream->sent)) {
        return DOOR_WAITS_FOR_READER;
    }
    bool is_between_messages = exchange->is_duplex && exchange->body.size == 0;
    return exchange->is_whole || exchange->is_body_paused || is_between_messages
               ? DOOR_WAITS_FOR_ANSWER
               : DOOR_WAITS_FOR_BYTES;
}

/* Sends GOAWAY; the connection closes when that is written. */
static void go_away(struct http2 *http, uint32_t error)
{
    if (nghttp2_session_terminate_session(http->session, error)) {
        door_conn_close(http->conn);
    }
    flush_soon(http);
}

static void stream_tick(struct stream *stream)
{
    struct http2 *http = stream->http;
    const struct door *door = http->conn->door;
    enum door_wait wait = stream_wait(stream);
    bool is_receiving = wait == DOOR_WAITS_FOR_BYTES && stream->has_head;

    if (wait != stream->wait) {
        stream->wait = wait;
        stream->since_us = door->now_us;
    }
    /* A client may send its bodies one after another, so data for any stream is progress. */
    if (!door_wait_is_over(door, wait, stream->since_us) ||
        (is_receiving && !door_wait_is_over(door, wait, http->body_us))) {
        return;
    }
    if (!stream->has_head) { /* an unfinished header blocks the whole connection */
        go_away(http, NGHTTP2_ENHANCE_YOUR_CALM);
    } else if (wait == DOOR_WAITS_FOR_READER) {
        stream_reset(stream, NGHTTP2_CANCEL);
    } else if (stream->exchange->is_answered && !stream->exchange->goes_on) {
        stream_reset(stream, NGHTTP2_NO_ERROR);
    } else {
        serve_reject(stream->exchange, 408, "no data of the request body arrived for 30 seconds");
    }
}

static void http2_on_tick(struct door_conn *conn)
{
    struct http2 *http = conn->state;

    LIST_FOR(link, &http->streams) /* streams close only while nghttp2 sends or receives */
    {
        stream_tick(container_of(link, struct stream, link));
    }
    if (list_is_empty(&http->streams) &&
        door_wait_is_over(conn->door, DOOR_WAITS_FOR_REQUEST, http->idle_us)) {
        go_away(http, NGHTTP2_NO_ERROR);
    }
}

/* --- The connection */

static void http2_on_data(struct door_conn *conn, struct span data)
{
    struct http2 *http = conn->state;

    http->received_bytes += data.size;
    if (nghttp2_session_mem_recv(http->session, data.data, data.size) < 0) {
        door_conn_close(conn);
        return;
    }
    flush_soon(http);
}

static void http2_on_stop(struct door_conn *conn)
{
    struct http2 *http = conn->state;

    nghttp2_submit_goaway(http->session, NGHTTP2_FLAG_NONE,
                          nghttp2_session_get_last_proc_stream_id(http->session), NGHTTP2_NO_ERROR,
                          NULL, 0);
    flush_soon(http);
}

static void http2_on_close(struct door_conn *conn)
{
    struct http2 *http = conn->state;

    list_remove(&http->flush.link);
    struct list *link;
    while ((link = list_take_first(&http->streams))) { /* nghttp2 does not report these */
        stream_free(container_of(link, struct stream, link));
    }
    while (list_take_first(&http->cancelled)) { /* they outlive the list */
    }
    nghttp2_session_del(http->session);
    buf_fini(&http->out);
    mem_free(http);
}

const struct door_protocol http2_protocol = { http2_on_data, http2_on_written, http2_on_stop,
                                              http2_on_close, http2_on_tick };

static int session_open(struct http2 *http)
{
    static const nghttp2_settings_entry settings[] = {
        { NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, LIMIT_HTTP_STREAMS },
        { NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, STREAM_WINDOW },
        { NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, LIMIT_HTTP_HEADER_BYTES },
    };
    nghttp2_session_callbacks *callbacks;
    nghttp2_option *option;

    if (nghttp2_option_new(&option)) {
        return ERR_NO_MEMORY;
    }
    if (nghttp2_session_callbacks_new(&callbacks)) {
        nghttp2_option_del(option);
        return ERR_NO_MEMORY;
    }
    nghttp2_option_set_no_auto_window_update(option, 1);
    if (nghttp2_option_set_stream_reset_rate_limit) {
        nghttp2_option_set_stream_reset_rate_limit(option, CANCEL_BURST, CANCELS_PER_S);
    }
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data_chunk);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_close);
    int error = nghttp2_session_server_new2(&http->session, callbacks, http, option);
    nghttp2_option_del(option);
    nghttp2_session_callbacks_del(callbacks);
    if (!error) {
        error = nghttp2_submit_settings(http->session, NGHTTP2_FLAG_NONE, settings,
                                        sizeof settings / sizeof settings[0]);
    }
    if (!error) {
        error =
            nghttp2_session_set_local_window_size(http->session, NGHTTP2_FLAG_NONE, 0, CONN_WINDOW);
    }
    return error ? ERR_NO_MEMORY : 0;
}

bool http2_begin(struct door_conn *conn)
{
    struct http2 *http = MEM_TRY_NEW(NULL, struct http2);

    if (!http) {
        return false;
    }
    http->conn = conn;
    http->flush.run = flush;
    http->idle_us = conn->door->now_us;
    list_init(&http->streams);
    list_init(&http->cancelled);
    if (session_open(http)) {
        nghttp2_session_del(http->session);
        mem_free(http);
        return false;
    }
    conn->state = http;
    conn->protocol = &http2_protocol;
    return true;
}
