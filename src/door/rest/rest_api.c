/* The JSON front end of the shared operations (api.h), and the OpenAPI description of all routes.
 *
 * Each operation is a POST whose body and response are its messages as JSON (json_message.h).
 * Some also take a GET, whose query has the request's members. serve.c routes to the handlers below. */
#include "door/api/api.h"
#include "door/rest/json_message.h"
#include "door/rest/rest.h"

static const uint8_t openapi[] = {
#include "embedded/openapi.json.h"
};

static void openapi_run(struct exchange *exchange)
{
    exchange_head(exchange, "content-type", "application/json");
    buf_append(&exchange->built, openapi, sizeof openapi);
    exchange_answer(exchange, 200);
}

const struct exchange_handler rest_openapi = { .run = openapi_run };

static void front_answer(struct api_call *call, const ProtobufCMessage *response)
{
    json_message_write(response, &call->exchange->built);
    rest_answer_built_json(call->exchange, 200);
}

static void front_fail(struct api_call *call, int code, const char *detail)
{
    exchange_fail(call->exchange, code, detail);
}

static const struct api_front front = { .answer = front_answer, .fail = front_fail };

struct api_call *rest_api_call_new(struct exchange *exchange)
{
    exchange->state = api_call_new(exchange, &front, 0);
    return exchange->state;
}

static void run(struct exchange *exchange)
{
    const struct api_operation *operation = exchange->handler->operation;
    struct api_call *call = rest_api_call_new(exchange);
    const char *header = exchange_find_kv_header(exchange);
    struct err err;

    if (header) {
        api_refuse(call, ERR_USAGE,
                   "the header %s applies only to /v1/kv; use a member of the JSON body", header);
        return;
    }
    const ProtobufCMessage *request =
        exchange->method == EXCHANGE_GET
            ? json_message_from_query(operation->request, exchange->query, &call->arena, &err)
            : json_message_parse(operation->request, buf_span(&exchange->body), &call->arena, &err);
    if (request) {
        api_start(call, operation, request);
    } else {
        api_refuse(call, err.code, "%s", err.text);
    }
}

static void gone(struct exchange *exchange)
{
    api_notify_gone(exchange->state);
}

#define HANDLER(name)                                                                              \
    {                                                                                              \
        .run = run, .on_gone = gone, .body_max = LIMIT_HTTP_JSON_BYTES, .operation = &(name)       \
    }

const struct exchange_handler rest_commit = HANDLER(api_commit);
const struct exchange_handler rest_outcome = HANDLER(api_outcome);
const struct exchange_handler rest_snapshot_open = HANDLER(api_open);
const struct exchange_handler rest_snapshot_release = HANDLER(api_release);
const struct exchange_handler rest_snapshot_read = HANDLER(api_read);
const struct exchange_handler rest_snapshot_list = HANDLER(api_list);
const struct exchange_handler rest_append = HANDLER(api_append);
const struct exchange_handler rest_set_attributes = HANDLER(api_set_attributes);
const struct exchange_handler rest_lock_acquire = HANDLER(api_lock_acquire);
const struct exchange_handler rest_lock_renew = HANDLER(api_lock_renew);
const struct exchange_handler rest_lock_release = HANDLER(api_lock_release);
const struct exchange_handler rest_changes = HANDLER(api_changes);
const struct exchange_handler rest_compare = HANDLER(api_compare);
const struct exchange_handler rest_undo = HANDLER(api_undo);
const struct exchange_handler rest_list_snapshots = HANDLER(api_list_snapshots);
const struct exchange_handler rest_create_snapshot = HANDLER(api_create_snapshot);
const struct exchange_handler rest_remove_snapshot = HANDLER(api_remove_snapshot);
const struct exchange_handler rest_list_rules = HANDLER(api_list_rules);
const struct exchange_handler rest_keep = HANDLER(api_keep);
const struct exchange_handler rest_stop = HANDLER(api_stop);
const struct exchange_handler rest_purge = HANDLER(api_purge);
