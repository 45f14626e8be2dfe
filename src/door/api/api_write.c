/* KV.Append and KV.SetAttributes. See api.h.
 *
 * The cluster has no append command. An append reads the key, extends the value through a content
 * of the client library, and stores it on condition that the version is unchanged. After a conflict
 * it starts again, until the call's timeout. For a large value, only the last chunk is
 * transferred. */
#include "client/files/record_stamp.h"
#include "door/api/api.h"
#include "door/door_private.h"

/* --- Append */

struct appending {
    struct api_call *call;
    struct cairn_content *content; /* NULL while the key is being read */
    struct cairn_request put;
    uint64_t old_size, deadline_us;
    size_t written; /* bytes of the request's value that are in the content */
};

static void append_read(struct appending *appending);

static void append_close(struct api_call *call)
{
    struct appending *appending = call->state;

    cairn_content_close(appending->content);
    appending->content = NULL;
}

static void append_gone(struct api_call *call)
{
    api_fail(call, ERR_CANCELLED);
}

static void append_fail(struct api_call *call, int status)
{
    if (status == ERR_VALUE_TOO_LARGE) {
        api_refuse(call, status,
                   "the value would exceed the nodes' limit (--value-bytes, %llu here)",
                   (unsigned long long)call->exchange->door->config.value_bytes);
    } else {
        api_fail(call, status);
    }
}

static void append_stored(void *arg, struct cairn_result *result)
{
    struct appending *appending = arg;
    struct api_call *call = appending->call;
    Cairn__V1__AppendResponse response = CAIRN__V1__APPEND_RESPONSE__INIT;
    int status = result->status;

    if (status == 0) {
        response.version = result->meta.version;
        response.size = appending->old_size + appending->written;
        api_answer(call, &response.base);
    } else if (status != ERR_CONDITION_FAILED && status != ERR_EXISTS && status != ERR_ABORTED) {
        append_fail(call, status);
    } else if (env_now_us(call->exchange->door->env) >= appending->deadline_us) {
        api_fail(call, ERR_ABORTED);
    } else if (!api_stops(call, 0)) {
        append_close(call);
        append_read(appending);
    }
}

static void append_write(void *arg)
{
    struct appending *appending = arg;
    struct api_call *call = appending->call;
    const Cairn__V1__AppendRequest *request = call->request;
    int64_t taken = 0;

    while (appending->written < request->value.len && taken >= 0) {
        taken = cairn_content_try_write(
            appending->content, appending->old_size + appending->written,
            request->value.data + appending->written, request->value.len - appending->written);
        appending->written += taken > 0 ? (size_t)taken : 0;
    }
    door_wake(call->exchange->door);
    if (taken == ERR_BUSY) {
        cairn_content_fetch(appending->content, append_write, appending);
        return;
    }
    call->on_gone = NULL; /* the store's callback ends the call */
    int status = taken < 0 ? (int)taken
                           : cairn_content_submit(appending->content, &appending->put,
                                                  append_stored, appending);
    if (status) {
        append_fail(call, status);
    }
}

static void append_found(void *arg, struct cairn_result *result)
{
    struct appending *appending = arg;
    struct api_call *call = appending->call;
    const Cairn__V1__AppendRequest *request = call->request;
    bool exists = result->status == 0;
    uint64_t version = exists ? result->meta.version : 0;

    if (api_stops(call, result->status == ERR_NOT_FOUND ? 0 : result->status)) {
        return;
    }
    if (request->condition_case && request->if_version != version) {
        api_fail(call, ERR_CONDITION_FAILED);
        return;
    }
    if (exists && strcmp(cairn_type(&result->meta), "file") != 0) {
        api_refuse(call, ERR_USAGE, "cannot append to a %s", cairn_type(&result->meta));
        return;
    }
    appending->put = (struct cairn_request){ .verb = CAIRN_PUT,
                                             .claim = call->exchange->claim,
                                             .fence = request->fence,
                                             .timeout_ms = call->timeout_ms };
    api_require_version(&appending->put, version);
    if (exists && result->meta.attributes.mask & CAIRN_ATTR_EXPIRES) {
        appending->put.attributes.mask = CAIRN_ATTR_EXPIRES;
        appending->put.attributes.expires_at_us = CAIRN_END_KEPT;
    }
    if (exists) {
        record_stamp_append(&appending->put, request->key.data, request->key.len, &result->meta);
    }
    if (api_stops(call, cairn_content_open(call->cairn, request->key.data, request->key.len,
                                           exists ? result : NULL, &appending->content))) {
        return;
    }
    call->on_gone = append_gone;
    appending->old_size = cairn_content_size(appending->content);
    appending->written = 0;
    append_write(appending);
}

static void append_read(struct appending *appending)
{
    struct api_call *call = appending->call;
    const Cairn__V1__AppendRequest *request = call->request;
    struct cairn_request get = { .verb = CAIRN_GET,
                                 .key = request->key.data,
                                 .key_size = request->key.len,
                                 .attributes = { .mask = RECORD_STAMP_STATED, .form = CAIRN_LARGE },
                                 .timeout_ms = call->timeout_ms };

    api_submitted(call, door_submit(call->exchange, &get, append_found, appending));
}

static void append_run(struct api_call *call)
{
    const Cairn__V1__AppendRequest *request = call->request;
    struct appending *appending = api_alloc(call, 1, sizeof *appending);

    if (!request->required_value_case) {
        api_refuse(call, ERR_USAGE, "the value to append is missing");
        return;
    }
    appending->call = call;
    appending->deadline_us = env_now_us(call->exchange->door->env) + call->timeout_ms * 1000ull;
    call->state = appending;
    call->on_end = append_close;
    append_read(appending);
}

/* --- SetAttributes */

static void set_attributes_done(void *arg, struct cairn_result *result)
{
    struct api_call *call = arg;
    Cairn__V1__SetAttributesResponse response = CAIRN__V1__SET_ATTRIBUTES_RESPONSE__INIT;

    if (!api_stops(call, result->status)) {
        response.version = result->meta.version;
        api_answer(call, &response.base);
    }
}

static void set_attributes_run(struct api_call *call)
{
    const Cairn__V1__SetAttributesRequest *request = call->request;
    struct cairn_request write = { .verb = CAIRN_SETATTR,
                                   .key = request->key.data,
                                   .key_size = request->key.len,
                                   .fence = request->fence,
                                   .timeout_ms = call->timeout_ms };

    if (request->condition_case) {
        api_require_version(&write, request->if_version);
    }
    if (api_take_attributes(call, request->attributes, &write)) {
        api_submitted(call, door_submit(call->exchange, &write, set_attributes_done, call));
    }
}

const struct api_operation api_append = { &cairn__v1__append_request__descriptor, append_run,
                                          "the user must be allowed to read and to write the key" };
const struct api_operation api_set_attributes = { &cairn__v1__set_attributes_request__descriptor,
                                                  set_attributes_run,
                                                  "the user must be allowed to write the key" };
