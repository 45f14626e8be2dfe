/* The gRPC service cairn.v1.Watch, which streams changes. rest_watch.c is its REST counterpart.
 *
 * grpc.c finds the method in grpc_watch_methods. Each message carries a token, from which a later
 * call can resume at any node. api_watch.c runs the watch. */
#include "base/varint.h"
#include "door/api/api.h"
#include "door/grpc/grpc.h"

enum {
    /* A larger message would end the call of a client with the default limit of 4 MiB. */
    VALUE_BYTES_MAX = 4 * 1000 * 1000,
    VALUE_TAG = 3 << 3 | 2, /* Change.value, with a length */
};

/* The value is the message's last field, so that it can be sent in pieces. */
static void begin_event(struct api_call *call, const struct api_event *event, struct buf *tail)
{
    const struct cairn_change *change = &event->change;
    Cairn__V1__Change message = CAIRN__V1__CHANGE__INIT;
    Cairn__V1__Meta meta;
    Cairn__V1__Attributes attributes;
    uint8_t field[1 + VARINT_BYTES_MAX] = { VALUE_TAG };
    size_t field_size =
        event->value.size ? (size_t)(put_varint(field + 1, event->value.size) - field) : 0;

    message.kind = event->is_value_omitted ? CAIRN__V1__CHANGE__KIND__VALUE_OMITTED
                                           : (Cairn__V1__Change__Kind)change->kind;
    message.expired = change->has_expired;
    message.key = (ProtobufCBinaryData){ change->key_size, (uint8_t *)(uintptr_t)change->key };
    message.since = (char *)(uintptr_t)event->token;
    if (change->meta.version) {
        grpc_meta(&change->meta, &meta, &attributes);
        message.meta = &meta;
    }
    grpc_add(call->exchange->state, &message.base, field_size + event->value.size);
    buf_append(&call->exchange->built, field, field_size);
}

static void add_value(struct api_call *call, const struct api_event *event, struct span part)
{
    buf_append_span(&call->exchange->built, part);
}

/* Its kind is NONE, because clients that were generated for 0.7.0 have no name for a new one. */
static void add_heartbeat(struct api_call *call, const char *token)
{
    Cairn__V1__Change message = CAIRN__V1__CHANGE__INIT;

    message.since = (char *)(uintptr_t)token;
    grpc_add(call->exchange->state, &message.base, 0);
}

static void send_piece(struct api_call *call)
{
    grpc_flush(call->exchange->state);
}

static const struct api_watch_format format = {
    .value_bytes_max = VALUE_BYTES_MAX,
    .begin_event = begin_event,
    .add_value = add_value,
    .add_heartbeat = add_heartbeat,
    .send = send_piece,
};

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

    api_watch(grpc_api_call_new(call), &options, &format);
}

const struct grpc_method grpc_watch_methods[] = {
    { .path = "/cairn.v1.Watch/Watch",
      .request = &cairn__v1__watch_filter__descriptor,
      .run = watch_run,
      .on_drained = grpc_api_drained,
      .on_gone = grpc_api_gone },
    { 0 },
};
