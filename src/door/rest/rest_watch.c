/* GET /v1/watch: streams changes as server-sent events
 * (https://html.spec.whatwg.org/multipage/server-sent-events.html). Each event's id is a resume
 * token, so a browser that loses its connection can continue from there at any node.
 *
 * The response header is sent once the watch has started. An error before then is reported by the
 * HTTP status. Changes are taken from the client library only after the client has read the
 * previous ones, so a client that does not read costs one piece of buffered output.
 *
 * serve.c routes to rest_watch. After the header, an error is sent as an `error` event and ends the
 * response. That also happens when the node is stopping or is cut off (watch_outage.h). The
 * exchange owns its struct stream, which stream_free releases together with the watch and the
 * timer. */
#include <stdlib.h>

#include "base/mem.h"
#include "door/door_private.h"
#include "door/http/http_text.h"
#include "door/rest/rest.h"
#include "door/watch_outage.h"

enum {
    PIECE_BYTES = 64 << 10,
    TICK_US = 1000 * 1000,
    RETRY_MS = 1000, /* delay before a browser reconnects after an error */
    MARK_TICKS =
        /* Keepalive interval: proxies and clients drop silent connections. It also sends the
         * current token. */
        15,
};

struct stream {
    struct exchange *exchange;
    struct cairn_watch *watch;
    struct env_timer timer;
    struct watch_outage outage;
    uint32_t quiet_ticks;
    bool has_begun, is_sending, is_fetching;
};

static void go_on(struct stream *stream);

static void stream_free(struct stream *stream)
{
    env_timer_stop(stream->exchange->door->env, &stream->timer);
    if (stream->watch) {
        cairn_watch_close(stream->watch);
    }
    mem_free(stream);
}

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

    if (refusal->status != 503 || !accept.data ||
        !memmem(accept.data, accept.size, type, sizeof type - 1)) {
        return false;
    }
    add_headers(exchange);
    add_error(exchange, refusal);
    exchange_answer(exchange, 200);
    return true;
}

/* Ends the watch with an error, which is the only way that the node ends one. `detail` may be
 * NULL. */
static void stream_end(struct stream *stream, int status, const char *detail)
{
    struct exchange *exchange = stream->exchange;
    bool has_begun = stream->has_begun;

    stream_free(stream);
    if (!has_begun && status == CAIRN_USAGE) {
        exchange_refuse(exchange, 400,
                        "invalid watch: since must be the id of an earlier event, "
                        "and key and prefix cannot be combined");
        return;
    }
    if (!has_begun) {
        exchange_fail(exchange, status, detail);
        return;
    }
    struct exchange_refusal refusal = { err_info(status)->http_status, status, detail };
    add_error(exchange, &refusal);
    exchange_end(exchange);
}

static void add_id(struct stream *stream)
{
    const char *token = cairn_watch_token(stream->watch);

    if (token[0]) {
        buf_printf(&stream->exchange->built, "id: %s\n", token);
    }
}

static void add_change(struct stream *stream, const struct cairn_change *change)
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
    add_id(stream);
    buf_printf(&stream->exchange->built, "data: %s\n\n", text ? text : "{}");
    free(text);
}

static void send_piece(struct stream *stream)
{
    struct exchange *exchange = stream->exchange;

    stream->is_sending = true;
    stream->quiet_ticks = 0;
    if (stream->has_begun) {
        exchange_send(exchange);
        return;
    }
    stream->has_begun = true;
    add_headers(exchange);
    exchange_begin(exchange, 200);
}

static void on_more(void *arg, int status)
{
    struct stream *stream = arg;

    stream->is_fetching = false;
    if (status) {
        stream_end(stream, status, NULL);
    } else {
        go_on(stream);
    }
}

/* Sends the available changes, then fetches more or waits for the client to read. */
static void go_on(struct stream *stream)
{
    struct buf *built = &stream->exchange->built;
    struct cairn_change change;
    int status = 1;

    while (!stream->is_sending && built->size < PIECE_BYTES &&
           (status = cairn_watch_try(stream->watch, &change)) == 1) {
        add_change(stream, &change);
        stream->outage.is_ready |= change.kind == CAIRN_CHANGE_READY;
    }
    if (status < 0 && status != CAIRN_BUSY) {
        stream_end(stream, status, NULL);
        return;
    }
    door_wake(stream->exchange->door); /* the library may have requests to send */
    if (!stream->is_sending && built->size > 0) {
        send_piece(stream);
    } else if (!stream->is_sending && !stream->is_fetching) {
        stream->is_fetching = true;
        if ((status = cairn_watch_fetch(stream->watch, on_more, stream))) {
            stream_end(stream, status, NULL);
        }
    }
}

static void watch_drained(struct exchange *exchange)
{
    struct stream *stream = exchange->state;

    stream->is_sending = false;
    go_on(stream);
}

static void on_tick(struct env_timer *timer)
{
    struct stream *stream = container_of(timer, struct stream, timer);
    struct door *door = stream->exchange->door;

    if (door->is_stopping) {
        stream_end(stream, ERR_SHUTDOWN, NULL);
        return;
    }
    if (watch_outage_tick(&stream->outage, stream->watch, stream->is_fetching)) {
        add_id(stream);
        stream_end(stream, ERR_UNAVAILABLE, watch_outage_text);
        return;
    }
    env_timer_start(door->env, timer, TICK_US);
    if (stream->has_begun && !stream->is_sending && ++stream->quiet_ticks == MARK_TICKS) {
        add_id(stream);
        buf_printf(&stream->exchange->built, ":\n\n");
        send_piece(stream);
    }
}

static void watch_gone(struct exchange *exchange)
{
    struct stream *stream = exchange->state;
    bool has_begun = stream->has_begun;

    stream_free(stream);
    if (has_begun) {
        exchange_end(exchange);
    } else {
        exchange_answer(exchange, 200);
    }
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
    struct stream *stream = MEM_NEW(struct stream);
    struct buf prefix = { 0 }, key = { 0 }, since = { 0 };

    stream->exchange = exchange;
    stream->timer.fire = on_tick;
    exchange->state = stream;
    exchange->ends_at_eof = true; /* or only a failed keepalive would reveal a closed connection */
    if (!rest_parameter(exchange, "prefix", &prefix) || !rest_parameter(exchange, "key", &key) ||
        !take_since(exchange, &since)) {
        mem_free(stream); /* an error has been sent */
    } else {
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
        int status = cairn_watch_open(exchange->principal->cairn, &options, &stream->watch);
        if (status) {
            stream_end(stream, status, NULL);
        } else {
            env_timer_start(exchange->door->env, &stream->timer, TICK_US);
            go_on(stream);
        }
    }
    buf_fini(&prefix);
    buf_fini(&key);
    buf_fini(&since);
}

const struct exchange_handler rest_watch = { .run = watch_run,
                                             .on_drained = watch_drained,
                                             .on_gone = watch_gone,
                                             .answer_refusal = watch_answer_refusal };
