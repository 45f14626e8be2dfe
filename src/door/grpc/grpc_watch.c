/* The gRPC service cairn.v1.Watch, which streams changes. rest_watch.c is its REST counterpart.
 *
 * grpc.c finds the method in grpc_watch_methods. Each message carries a token, from which a later
 * call can resume at any node. No more changes are taken while 64 KiB of output is unsent, so a
 * slow client costs bounded memory. The node ends a call only with an error: the watch has failed,
 * the node is stopping, or it is cut off (watch_outage.h). The call owns its struct stream, which
 * stream_free releases together with the watch. */
#include "base/mem.h"
#include "door/door_private.h"
#include "door/grpc/grpc.h"
#include "door/watch_outage.h"
#include "proto/service.pb-c.h"

enum {
    PIECE_BYTES = 64 << 10,
    TICK_US = 1000 * 1000,
};

struct stream {
    struct grpc_call *call;
    struct cairn_watch *watch;
    struct env_timer timer; /* checks whether the node is stopping or cut off */
    struct watch_outage outage;
    bool is_fetching;
};

static void stream_free(struct stream *stream)
{
    env_timer_stop(stream->call->exchange->door->env, &stream->timer);
    if (stream->watch) {
        cairn_watch_close(stream->watch);
    }
    mem_free(stream);
}

/* Ends the call with an error. If `text` is NULL, the error's default text is used. */
static void stream_fail(struct stream *stream, int status, const char *text)
{
    struct grpc_call *call = stream->call;

    stream_free(stream);
    grpc_fail(call, status, text);
}

static void send_change(struct stream *stream, const struct cairn_change *change)
{
    Cairn__V1__Change message = CAIRN__V1__CHANGE__INIT;
    Cairn__V1__Meta meta;
    Cairn__V1__Attributes attributes;

    message.kind = (Cairn__V1__Change__Kind)change->kind;
    message.expired = change->has_expired;
    message.key = (ProtobufCBinaryData){ change->key_size, (uint8_t *)(uintptr_t)change->key };
    message.value =
        (ProtobufCBinaryData){ change->value_size, (uint8_t *)(uintptr_t)change->value };
    message.since = (char *)(uintptr_t)cairn_watch_token(stream->watch);
    if (change->meta.version) {
        grpc_meta(&change->meta, &meta, &attributes);
        message.meta = &meta;
    }
    grpc_send(stream->call, &message.base);
}

static void on_more(void *arg, int status);

static void go_on(struct grpc_call *call)
{
    struct stream *stream = call->state;
    struct cairn_change change;
    int status = 1;

    while (call->exchange->built.size < PIECE_BYTES &&
           (status = cairn_watch_try(stream->watch, &change)) == 1) {
        send_change(stream, &change);
        stream->outage.is_ready |= change.kind == CAIRN_CHANGE_READY;
    }
    door_wake(call->exchange->door);
    if (status == CAIRN_BUSY) {
        status = stream->is_fetching ? 0 : cairn_watch_fetch(stream->watch, on_more, call);
        stream->is_fetching = true;
    }
    if (status < 0) {
        stream_fail(stream, status, NULL);
    }
}

static void on_more(void *arg, int status)
{
    struct grpc_call *call = arg;
    struct stream *stream = call->state;

    stream->is_fetching = false;
    if (status) {
        stream_fail(stream, status, NULL);
    } else {
        go_on(call);
    }
}

static void on_tick(struct env_timer *timer)
{
    struct stream *stream = container_of(timer, struct stream, timer);
    struct grpc_call *call = stream->call;

    if (call->exchange->door->is_stopping) {
        stream_fail(stream, ERR_SHUTDOWN, NULL);
    } else if (watch_outage_tick(&stream->outage, stream->watch, stream->is_fetching)) {
        stream_fail(stream, ERR_UNAVAILABLE, watch_outage_text);
    } else {
        env_timer_start(call->exchange->door->env, timer, TICK_US);
    }
}

static void watch_gone(struct grpc_call *call)
{
    stream_free(call->state);
    grpc_end(call, GRPC_CANCELLED, NULL);
}

static void watch_run(struct grpc_call *call)
{
    const Cairn__V1__WatchFilter *params = (const Cairn__V1__WatchFilter *)call->request;
    struct cairn_watch_options options = {
        .prefix = params->prefix.data,
        .prefix_size = params->prefix.len,
        .key = params->key.data,
        .key_size = params->key.len,
        .since = params->since[0] ? params->since : NULL,
        .initial = params->initial,
        .meta_only = params->meta_only,
    };
    struct stream *stream = MEM_NEW(struct stream);
    int status = cairn_watch_open(call->exchange->principal->cairn, &options, &stream->watch);

    stream->call = call;
    stream->timer.fire = on_tick;
    if (status) {
        stream->watch = NULL;
        stream_fail(stream, status, NULL);
        return;
    }
    call->state = stream;
    env_timer_start(call->exchange->door->env, &stream->timer, TICK_US);
    go_on(call);
}

const struct grpc_method grpc_watch_methods[] = {
    { .path = "/cairn.v1.Watch/Watch",
      .request = &cairn__v1__watch_filter__descriptor,
      .run = watch_run,
      .on_drained = go_on,
      .on_gone = watch_gone },
    { 0 },
};
