/* The life cycle of a call to a shared operation. See api.h. */
#include "door/api/api.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/check.h"
#include "door/door_private.h"

struct api_call *api_call_new(struct exchange *exchange, const struct api_front *front,
                              uint32_t timeout_ms)
{
    struct api_call *call = MEM_NEW(struct api_call);

    call->exchange = exchange;
    call->front = front;
    call->cairn = exchange->principal->cairn;
    call->timeout_ms = timeout_ms ? timeout_ms : DOOR_REQUEST_MS;
    if (call->timeout_ms > API_TIMEOUT_MS_MAX) {
        call->timeout_ms = API_TIMEOUT_MS_MAX;
    }
    return call;
}

void api_start(struct api_call *call, const struct api_operation *operation,
               const ProtobufCMessage *request)
{
    CHECK(request->descriptor == operation->request);
    call->operation = operation;
    call->request = request;
    operation->run(call);
}

void api_notify_gone(struct api_call *call)
{
    CHECK(api_is_gone(call));
    if (call->cursor.reader) {
        api_fail(call, ERR_CANCELLED); /* I3 */
    } else if (call->on_gone) {
        call->on_gone(call);
    }
}

/* Runs before the response, which may free the exchange and so the user's claim on the handle. */
static void call_end(struct api_call *call)
{
    CHECK(!call->is_ending); /* I1 */
    call->is_ending = true;
    api_cursor_close(call);
    if (call->on_end) {
        call->on_end(call);
    }
    door_wake(call->exchange->door); /* the operation may have released something */
}

static void call_free(struct api_call *call)
{
    arena_fini(&call->arena);
    mem_free(call);
}

void api_answer(struct api_call *call, const ProtobufCMessage *response)
{
    call_end(call);
    call->front->answer(call, response);
    call_free(call);
}

void api_finish(struct api_call *call)
{
    call_end(call);
    call_free(call);
}

static void fail_with(struct api_call *call, int code, const char *detail)
{
    CHECK(code < 0);
    call_end(call);
    call->front->fail(call, code, detail);
    call_free(call);
}

void api_refuse(struct api_call *call, int code, const char *format, ...)
{
    char detail[API_DETAIL_BYTES];
    size_t size = 0;
    va_list arguments;

    if (call->item_array) {
        size = (size_t)snprintf(detail, sizeof detail, "%s[%zu]: ", call->item_array,
                                call->item_index);
    }
    va_start(arguments, format);
    vsnprintf(detail + size, sizeof detail - size, format, arguments);
    va_end(arguments);
    fail_with(call, code, detail);
}

void api_fail(struct api_call *call, int code)
{
    if (code == ERR_SNAPSHOT_LOST && call->has_own_snapshot) {
        fail_with(call, ERR_UNAVAILABLE,
                  "the request's snapshot was lost, probably because a node stopped; repeat the "
                  "request");
    } else if (code == ERR_SHARE || code == ERR_QUOTA) {
        char detail[API_DETAIL_BYTES];
        fail_with(call, code, api_history_detail(call->cairn, code, detail));
    } else {
        fail_with(call, code,
                  code == ERR_DENIED && call->operation ? call->operation->rights : NULL);
    }
}

bool api_stops(struct api_call *call, int status)
{
    if (status == 0 && !api_is_gone(call)) {
        return false;
    }
    api_fail(call, status ? status : ERR_CANCELLED);
    return true;
}

void api_submitted(struct api_call *call, int status)
{
    if (status) {
        api_fail(call, status);
    } else {
        door_wake(call->exchange->door);
    }
}

void *api_alloc(struct api_call *call, size_t count, size_t item_bytes)
{
    size_t size = count * item_bytes + 1; /* never empty; the limits rule out an overflow */

    return memset(arena_alloc(&call->arena, size), 0, size);
}
