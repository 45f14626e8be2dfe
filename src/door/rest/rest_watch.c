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
#include "door/api/api.h"
#include "door/http/http_text.h"
#include "door/rest/rest.h"

enum { RETRY_MS = 1000 }; /* delay before a browser reconnects after an error */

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

static void add_id(struct api_call *call, const char *token)
{
    if (token[0]) {
        buf_printf(&call->exchange->built, "id: %s\n", token);
    }
}

static void begin_event(struct api_call *call, const struct api_event *event, struct buf *tail)
{
    static const char *const kinds[] = {
        [CAIRN_CHANGE_PUT] = "put",         [CAIRN_CHANGE_DELETE] = "delete",
        [CAIRN_CHANGE_ATTRIBUTES] = "meta", [CAIRN_CHANGE_PRESENT] = "present",
        [CAIRN_CHANGE_READY] = "ready",
    };
    const struct cairn_change *change = &event->change;
    struct buf *head = &call->exchange->built;

    add_id(call, event->token);
    buf_printf(head, "data: {\"kind\":\"%s\"", kinds[change->kind]);
    if (change->key_size > 0) {
        json_t *meta = json_object();
        buf_append(head, ",", 1);
        rest_json_write_bytes(head, "key", span_of(change->key, change->key_size));
        if (event->value.data) {
            buf_append(head, ",", 1);
            rest_json_begin_bytes(head, "value", event->is_text);
            buf_append(tail, "\"", 1);
        }
        rest_json_meta(meta, &change->meta);
        if (change->has_expired) {
            json_object_set_new(meta, "expired", json_true());
        }
        buf_append(tail, ",", 1);
        rest_json_write(tail, meta, JSON_EMBED);
    }
    buf_append(tail, "}\n\n", 3);
}

static void add_value(struct api_call *call, const struct api_event *event, struct span part)
{
    rest_json_add_bytes(&call->exchange->built, part, event->is_text);
}

static void add_heartbeat(struct api_call *call, const char *token)
{
    add_id(call, token);
    buf_printf(&call->exchange->built, ":\n\n");
}

static void send_piece(struct api_call *call)
{
    struct exchange *exchange = call->exchange;

    if (exchange->is_answered) {
        exchange_send(exchange);
    } else {
        add_headers(exchange);
        exchange_begin(exchange, 200);
    }
}

static const struct api_watch_format format = {
    .value_bytes_max = CAIRN_CHANGE_VALUE_BYTES_MAX,
    .begin_event = begin_event,
    .add_value = add_value,
    .add_heartbeat = add_heartbeat,
    .send = send_piece,
};

static void watch_drained(struct exchange *exchange)
{
    api_cursor_drained(exchange->state);
}

static void watch_gone(struct exchange *exchange)
{
    api_notify_gone(exchange->state);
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

    exchange->ends_at_eof = true; /* or only a failed heartbeat would reveal a closed connection */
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
        exchange->state = api_call_new(exchange, &front, 0);
        api_watch(exchange->state, &options, &format);
    }
    buf_fini(&prefix);
    buf_fini(&key);
    buf_fini(&since);
}

const struct exchange_handler rest_watch = { .run = watch_run,
                                             .on_drained = watch_drained,
                                             .on_gone = watch_gone,
                                             .answer_refusal = watch_answer_refusal };
