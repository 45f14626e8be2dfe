/* GET /v1/watch: streams changes as server-sent events
 * (https://html.spec.whatwg.org/multipage/server-sent-events.html). Each event's id is a resume
 * token, so a browser that loses its connection can continue from there at any node.
 *
 * The response header is sent once the watch has started. An error before then is reported by the
 * HTTP status. Changes are taken from the client library only after the client has read the
 * previous ones, so a client that does not read costs one piece of buffered output.
 *
 * serve.c routes to rest_watch. After the header, an error is sent as an `error` event and ends the
 * response. api_watch.c runs the watch. */
#include <stdlib.h>

#include "base/mem.h"
#include "door/api/api.h"
#include "door/http/http_text.h"
#include "door/rest/rest.h"

enum {
    RETRY_MS = 1000, /* delay before a browser reconnects after an error */
    /* Proxies and clients drop silent connections. A keepalive also sends the current token. */
    KEEPALIVE_TICKS = 15,
};

/* The exchange's state. front_fail frees it. */
struct stream {
    struct api_call *call;
    uint32_t quiet_ticks;
};

static void add_headers(struct exchange *exchange)
{
    exchange_head(exchange, "content-type", "text/event-stream");
    exchange_head(exchange, "cache-control", "no-store");
    exchange_head(exchange, "x-accel-buffering", "no"); /* or nginx holds the events back */
}

static void add_error(struct exchange *exchange, const struct exchange_refusal *refusal)
{
    buf_printf(&exchange->built, "retry: %d\nevent: error\ndata: ", RETRY_MS);
    exchange_format_refusal(refusal, &exchange->built);
    buf_printf(&exchange->built, "\n\n");
}

/* An EventSource reconnects after a stream that ended, but never after a status other than 200. So
 * it gets a temporary error as an event. */
static bool watch_answer_refusal(struct exchange *exchange, const struct exchange_refusal *refusal)
{
    static const char type[] = "text/event-stream";
    struct span accept = exchange_field(exchange, "accept");

    if ((refusal->status != 503 && refusal->code != ERR_SHARE) || !accept.data ||
        !memmem(accept.data, accept.size, type, sizeof type - 1)) {
        return false;
    }
    add_headers(exchange);
    add_error(exchange, refusal);
    exchange_answer(exchange, 200);
    return true;
}

static void front_fail(struct api_call *call, int code, const char *detail)
{
    struct exchange *exchange = call->exchange;

    mem_free(exchange->state);
    if (exchange->is_answered) {
        struct exchange_refusal refusal = { err_info(code)->http_status, code, detail };
        add_error(exchange, &refusal);
        exchange_end(exchange);
    } else if (api_is_gone(call)) {
        exchange_answer(exchange, 200); /* the metrics must not count a server error */
    } else if (code == CAIRN_USAGE) {
        exchange_refuse(exchange, 400,
                        "invalid watch: since must be the id of an earlier event, "
                        "and key and prefix cannot be combined");
    } else {
        exchange_fail(exchange, code, detail);
    }
}

static const struct api_front front = { .fail = front_fail };

static void add_id(struct api_call *call)
{
    const char *token = cairn_watch_token(call->cursor.watch);

    if (token[0]) {
        buf_printf(&call->exchange->built, "id: %s\n", token);
    }
}

static void add_change(struct api_call *call, const struct cairn_change *change)
{
    static const char *const kinds[] = {
        [CAIRN_CHANGE_PUT] = "put",         [CAIRN_CHANGE_DELETE] = "delete",
        [CAIRN_CHANGE_ATTRIBUTES] = "meta", [CAIRN_CHANGE_PRESENT] = "present",
        [CAIRN_CHANGE_READY] = "ready",
    };
    json_t *object = json_pack("{s:s}", "kind", kinds[change->kind]);

    if (change->key_size > 0) {
        rest_json_bytes(object, "key", span_of(change->key, change->key_size));
        if (change->value) {
            rest_json_bytes(object, "value", span_of(change->value, change->value_size));
        }
        rest_json_meta(object, &change->meta);
        if (change->has_expired) {
            json_object_set_new(object, "expired", json_true());
        }
    }
    char *text = json_dumps(object, JSON_COMPACT);
    json_decref(object);
    add_id(call);
    buf_printf(&call->exchange->built, "data: %s\n\n", text ? text : "{}");
    free(text);
}

/* Sends the events that were added, unless the client has yet to read the previous ones. */
static void send_piece(struct api_call *call)
{
    struct exchange *exchange = call->exchange;
    struct stream *stream = exchange->state;

    if (call->cursor.is_paused || exchange->built.size == 0) {
        return;
    }
    call->cursor.is_paused = true;
    stream->quiet_ticks = 0;
    if (exchange->is_answered) {
        exchange_send(exchange);
    } else {
        add_headers(exchange);
        exchange_begin(exchange, 200);
    }
}

static void keep_alive(struct api_call *call)
{
    struct exchange *exchange = call->exchange;
    struct stream *stream = exchange->state;

    if (exchange->is_answered && !call->cursor.is_paused &&
        ++stream->quiet_ticks == KEEPALIVE_TICKS) {
        add_id(call);
        buf_printf(&exchange->built, ":\n\n");
        send_piece(call);
    }
}

static const struct api_watch_format format = {
    .add_change = add_change,
    .flush = send_piece,
    .on_tick = keep_alive,
    .on_outage = add_id,
};

static void watch_drained(struct exchange *exchange)
{
    const struct stream *stream = exchange->state;

    api_cursor_drained(stream->call);
}

static void watch_gone(struct exchange *exchange)
{
    const struct stream *stream = exchange->state;

    api_notify_gone(stream->call);
}

/* Reads the resume token from Last-Event-ID, which a reconnecting browser sends, or else from the
 * query. Returns false after sending an error. */
static bool take_since(struct exchange *exchange, struct buf *out)
{
    struct span last = exchange_field(exchange, "last-event-id");

    if (last.size) {
        buf_append_span(out, last);
    } else if (!rest_parameter(exchange, "since", out)) {
        return false;
    }
    buf_append(out, "", 1);
    return true;
}

static void watch_run(struct exchange *exchange)
{
    struct buf prefix = { 0 }, key = { 0 }, since = { 0 };

    exchange->ends_at_eof = true; /* or only a failed keepalive would reveal a closed connection */
    if (rest_parameter(exchange, "prefix", &prefix) && rest_parameter(exchange, "key", &key) &&
        take_since(exchange, &since)) {
        bool has_since = since.size > 1;
        struct cairn_watch_options options = {
            .prefix = prefix.data,
            .prefix_size = prefix.size,
            .key = key.data,
            .key_size = key.size,
            .since = has_since ? (const char *)since.data : NULL,
            /* A reconnecting browser repeats the original URL, so ignore `initial` then. */
            .initial = !has_since && http_text_flag(exchange->query, "initial"),
        };
        struct stream *stream = MEM_NEW(struct stream);
        stream->call = api_call_new(exchange, &front, 0);
        exchange->state = stream;
        api_watch(stream->call, &options, &format);
    }
    buf_fini(&prefix);
    buf_fini(&key);
    buf_fini(&since);
}

const struct exchange_handler rest_watch = { .run = watch_run,
                                             .on_drained = watch_drained,
                                             .on_gone = watch_gone,
                                             .answer_refusal = watch_answer_refusal };
