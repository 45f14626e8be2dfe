/* The gRPC front end of the shared operations (api.h). */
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

static const struct api_front front = { .answer = front_answer,
                                        .fail = front_fail,
                                        .needs_all_values = true };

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

static void run(struct grpc_call *grpc)
{
    api_start(grpc_api_call_new(grpc), grpc->method->operation, grpc->request);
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
