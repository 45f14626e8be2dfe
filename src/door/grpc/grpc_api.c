/* The gRPC front end of the shared operations (api.h).
 *
 * Unlike most gRPC services, these refuse unknown fields. A field from a newer client may be a
 * condition, and ignoring it would make a write unconditional. */
#include "door/api/api.h"
#include "door/grpc/grpc.h"

static void front_answer(struct api_call *call, const ProtobufCMessage *response)
{
    grpc_answer(call->exchange->state, response);
}

static void front_fail(struct api_call *call, int code, const char *detail)
{
    grpc_fail(call->exchange->state, code, detail);
}

static const struct api_front front = { front_answer, front_fail };

struct api_call *grpc_api_call_new(struct grpc_call *grpc)
{
    grpc->state = api_call_new(grpc->exchange, &front, grpc->timeout_ms);
    return grpc->state;
}

void grpc_api_gone(struct grpc_call *grpc)
{
    api_notify_gone(grpc->state);
}

void grpc_api_drained(struct grpc_call *grpc)
{
    api_cursor_drained(grpc->state);
}

/* Returns this message or a nested one if it has an unknown field, and otherwise NULL. The message
 * types have no cycles, and none has a message in a oneof. */
static const ProtobufCMessage *find_unknown(const ProtobufCMessage *message)
{
    const uint8_t *base = (const uint8_t *)message;
    const ProtobufCMessage *found = message->n_unknown_fields ? message : NULL;

    for (size_t i = 0; i < message->descriptor->n_fields && !found; i++) {
        const ProtobufCFieldDescriptor *field = &message->descriptor->fields[i];
        if (field->type != PROTOBUF_C_TYPE_MESSAGE) {
            continue;
        }
        const void *member = base + field->offset;
        bool is_repeated = field->label == PROTOBUF_C_LABEL_REPEATED;
        size_t count = is_repeated ? *(const size_t *)(base + field->quantifier_offset) : 1;
        ProtobufCMessage *const *items =
            is_repeated ? *(ProtobufCMessage *const *const *)member : member;
        for (size_t item = 0; item < count && !found; item++) {
            found = items[item] ? find_unknown(items[item]) : NULL;
        }
    }
    return found;
}

static void run(struct grpc_call *grpc)
{
    struct api_call *call = grpc_api_call_new(grpc);
    const ProtobufCMessage *unknown = find_unknown(grpc->request);

    if (unknown) {
        api_refuse(call, ERR_USAGE, "%s has no field %u; this node may be older than the client",
                   unknown->descriptor->name, unknown->unknown_fields[0].tag);
    } else {
        api_start(call, grpc->method->operation, grpc->request);
    }
}

#define ANY_METHOD(name, message, shared, writes)                                                  \
    {                                                                                              \
        .path = "/cairn.v1." name, .request = &cairn__v1__##message##__descriptor, .run = run,     \
        .on_gone = grpc_api_gone, .operation = &(shared), .writes_keys = (writes)                  \
    }
#define METHOD(name, message, shared) ANY_METHOD(name, message, shared, false)
#define WRITE_METHOD(name, message, shared) ANY_METHOD(name, message, shared, true)

const struct grpc_method grpc_api_methods[] = {
    WRITE_METHOD("KV/Append", append_request, api_append),
    WRITE_METHOD("KV/SetAttributes", set_attributes_request, api_set_attributes),
    WRITE_METHOD("Transactions/Commit", transaction, api_commit),
    METHOD("Transactions/Outcome", transaction_id, api_outcome),
    METHOD("Snapshots/Open", open_snapshot_request, api_open),
    METHOD("Snapshots/Release", snapshot, api_release),
    METHOD("Snapshots/Read", read_request, api_read),
    METHOD("Snapshots/List", list_request, api_list),
    METHOD("History/ListChanges", list_changes_request, api_changes),
    METHOD("History/Compare", compare_request, api_compare),
    WRITE_METHOD("History/Undo", undo_request, api_undo),
    METHOD("History/ListSnapshots", list_snapshots_request, api_list_snapshots),
    METHOD("History/CreateSnapshot", create_snapshot_request, api_create_snapshot),
    METHOD("History/RemoveSnapshot", remove_snapshot_request, api_remove_snapshot),
    METHOD("History/ListRules", list_rules_request, api_list_rules),
    METHOD("History/Keep", keep_history_request, api_keep),
    METHOD("History/Stop", stop_history_request, api_stop),
    WRITE_METHOD("History/Purge", purge_key_request, api_purge),
    METHOD("Locks/Acquire", acquire_request, api_lock_acquire),
    METHOD("Locks/KeepAlive", held_lock, api_lock_renew),
    METHOD("Locks/Release", held_lock, api_lock_release),
    { 0 },
};
