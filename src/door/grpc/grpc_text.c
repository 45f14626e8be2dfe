/* Get and Set of the gRPC services api.Cluster and api.Node (proto/api.proto). They exist for
 * clients of the stores that Cairn descends from, in which keys and values are text.
 *
 * grpc.c finds the methods in grpc_text_methods. Each submits one request with grpc_submit and ends
 * the call from its callback, so it has no state of its own. A value that is not UTF-8 cannot be
 * returned as text, and Get fails with FAILED_PRECONDITION for it. Other errors go through
 * grpc_fail. */
#include "base/err.h"
#include "door/grpc/grpc.h"
#include "door/http/http_text.h"
#include "proto/api.pb-c.h"
#include "proto/grpc.pb-c.h"

static void get_done(void *arg, struct cairn_result *result)
{
    struct grpc_call *call = arg;
    const Cairn__Grpc__TextKey *params = (const Cairn__Grpc__TextKey *)call->request;
    Cairn__Grpc__TextEntryIn answer = CAIRN__GRPC__TEXT_ENTRY_IN__INIT;
    Cairn__Grpc__TextEntry entry = CAIRN__GRPC__TEXT_ENTRY__INIT;

    const char *detail = NULL;
    int status = result->status ? result->status
                                : exchange_check_room(call->exchange, result->value_size, &detail);
    if (status) {
        grpc_fail(call, status, detail);
    } else if (!span_is_utf8(span_of(result->value, result->value_size))) {
        /* Clients reject a whole response if a string field is not UTF-8. */
        grpc_end(call, GRPC_FAILED_PRECONDITION,
                 "the value is not valid UTF-8; read it with "
                 "cairn.v1.KV/Get");
    } else {
        entry.key = params->key;
        entry.value =
            (ProtobufCBinaryData){ result->value_size, (uint8_t *)(uintptr_t)result->value };
        answer.entry = &entry;
        grpc_answer(call, &answer.base);
    }
}

static void get_run(struct grpc_call *call)
{
    const Cairn__Grpc__TextKey *params = (const Cairn__Grpc__TextKey *)call->request;
    struct cairn_request request = { .verb = CAIRN_GET,
                                     .key = params->key.data,
                                     .key_size = params->key.len };

    grpc_submit(call, &request, get_done);
}

static void set_done(void *arg, struct cairn_result *result)
{
    struct grpc_call *call = arg;
    Api__SetResponse answer = API__SET_RESPONSE__INIT;

    if (result->status) {
        grpc_fail(call, result->status, NULL);
    } else {
        grpc_answer(call, &answer.base);
    }
}

static void set_run(struct grpc_call *call)
{
    const Cairn__Grpc__TextEntry *entry = ((const Cairn__Grpc__TextEntryIn *)call->request)->entry;

    if (!entry) {
        grpc_end(call, GRPC_INVALID_ARGUMENT,
                 "the request has no entry: set entry.key and "
                 "entry.value");
        return;
    }
    struct cairn_request request = { .verb = CAIRN_PUT,
                                     .key = entry->key.data,
                                     .key_size = entry->key.len,
                                     .value = entry->value.data,
                                     .value_size = entry->value.len };
    grpc_submit(call, &request, set_done);
}

const struct grpc_method grpc_text_methods[] = {
    { .path = "/api.Cluster/Get", .request = &cairn__grpc__text_key__descriptor, .run = get_run },
    { .path = "/api.Cluster/Set",
      .request = &cairn__grpc__text_entry_in__descriptor,
      .run = set_run,
      .writes_keys = true },
    { .path = "/api.Node/Get", .request = &cairn__grpc__text_key__descriptor, .run = get_run },
    { .path = "/api.Node/Set",
      .request = &cairn__grpc__text_entry_in__descriptor,
      .run = set_run,
      .writes_keys = true },
    { 0 },
};
