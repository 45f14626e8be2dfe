/* The gRPC service cairn.v1.Watch, which streams changes. rest_watch.c is its REST counterpart.
 *
 * grpc.c finds the method in grpc_watch_methods. Each message carries a token, from which a later
 * call can resume at any node. api_watch.c runs the watch. */
#include "door/api/api.h"
#include "door/grpc/grpc.h"

static void send_change(struct api_call *call, const struct cairn_change *change)
{
    Cairn__V1__Change message = CAIRN__V1__CHANGE__INIT;
    Cairn__V1__Meta meta;
    Cairn__V1__Attributes attributes;

    message.kind = (Cairn__V1__Change__Kind)change->kind;
    message.expired = change->has_expired;
    message.key = (ProtobufCBinaryData){ change->key_size, (uint8_t *)(uintptr_t)change->key };
    message.value =
        (ProtobufCBinaryData){ change->value_size, (uint8_t *)(uintptr_t)change->value };
    message.since = (char *)(uintptr_t)cairn_watch_token(call->cursor.watch);
    if (change->meta.version) {
        grpc_meta(&change->meta, &meta, &attributes);
        message.meta = &meta;
    }
    grpc_send(call->exchange->state, &message.base);
}

static const struct api_watch_format format = { .add_change = send_change };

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
