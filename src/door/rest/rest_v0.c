/* The /v0 endpoints, for clients of the stores that Cairn descends from. Keys and values are base64
 * strings in JSON.
 *
 * serve.c routes to rest_v0_put and rest_v0_get. Each submits one unconditional request and answers
 * from its callback, with no state outside the exchange. The whole value is held in memory, so a
 * response that exceeds the gateway's buffer limit is refused. Invalid JSON or base64 gets status
 * 400. */
#include <jansson.h>

#include "base/base64.h"
#include "base/err.h"
#include "base/limits.h"
#include "door/http/http_text.h"
#include "door/rest/rest.h"

static const char key_path[] = "/v0/kv/key/";

/* --- POST {"key": base64, "value": base64} */

static void put_done(void *arg, struct cairn_result *result)
{
    struct exchange *exchange = arg;

    if (result->status) {
        exchange_fail(exchange, result->status, NULL);
        return;
    }
    rest_answer_json(exchange, 200,
                     json_pack("{s:I}", "version", (json_int_t)result->meta.version));
}

/* Decodes a base64 member of the object. Returns false after sending an error. */
static bool take_bytes(struct exchange *exchange, const json_t *object, const char *name,
                       struct buf *out)
{
    const json_t *text = json_object_get(object, name);

    if (json_is_string(text) &&
        base64_decode(span_of(json_string_value(text), json_string_length(text)), out)) {
        return true;
    }
    exchange_refuse(exchange, 400, "%s: must be a string in base64", name);
    return false;
}

/* Returns a member or parameter that is a condition in another interface, or NULL. Other unknown
 * ones are ignored. That includes "version", which exported records have as plain data. */
static const char *find_condition(const struct exchange *exchange, const json_t *object)
{
    static const char *const names[] = { "if_version", "if_absent", "condition", "conditions",
                                         "fence" };

    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        const json_t *member = json_object_get(object, names[i]);
        if ((member && !json_is_null(member) && !json_is_false(member)) ||
            http_text_parameter(exchange->query, names[i]).data) {
            return names[i];
        }
    }
    return NULL;
}

static void put_run(struct exchange *exchange)
{
    struct buf key = { 0 }, value = { 0 };
    struct err err;
    json_t *object = rest_json_parse(buf_span(&exchange->body), &err);
    const char *header = exchange_find_kv_header(exchange);
    const char *condition = find_condition(exchange, object);

    if (header) {
        exchange_refuse(exchange, 400, "the header %s applies only to /v1/kv; use PUT /v1/kv/KEY",
                        header);
    } else if (condition) {
        exchange_refuse(exchange, 400, "/v0/kv does not support %s; use PUT /v1/kv/KEY or /v1/txn",
                        condition);
    } else if (!json_is_object(object)) {
        exchange_refuse(exchange, 400, "the body must be {\"key\": base64, \"value\": base64}: %s",
                        object ? "it is not a JSON object" : err.text);
    } else if (take_bytes(exchange, object, "key", &key) &&
               take_bytes(exchange, object, "value", &value)) {
        struct cairn_request request = { .verb = CAIRN_PUT,
                                         .key = key.data,
                                         .key_size = key.size,
                                         .value = value.data,
                                         .value_size = value.size };
        rest_submit(exchange, &request, put_done);
    }
    json_decref(object);
    buf_fini(&key);
    buf_fini(&value);
}

static void put_describe_limit(const struct exchange *exchange, struct buf *out)
{
    buf_printf(out, "the JSON body is limited to %d bytes: %s", LIMIT_HTTP_JSON_BYTES,
               exchange_default_detail(ERR_VALUE_TOO_LARGE));
}

const struct exchange_handler rest_v0_put = { .run = put_run,
                                              .describe_limit = put_describe_limit,
                                              .body_max = LIMIT_HTTP_JSON_BYTES };

/* --- GET, with the key in the path */

static void get_done(void *arg, struct cairn_result *result)
{
    struct exchange *exchange = arg;
    struct buf text = { 0 };

    const char *detail = NULL;
    int status = result->status ? result->status
                                : exchange_check_room(exchange, result->value_size * 2, &detail);
    if (status) {
        exchange_fail(exchange, status, detail);
        return;
    }
    /* The JSON is built without jansson, because base64 needs no escaping and a value can be many
     * MiB. The key is echoed as the client spelled it. */
    struct span key =
        span_of(exchange->path.data + strlen(key_path), exchange->path.size - strlen(key_path));
    if (http_text_decode(key, &text)) {
        buf_printf(&exchange->built, "{\"key\":\"%.*s\",\"value\":\"", (int)text.size,
                   (const char *)text.data);
    }
    buf_fini(&text);
    base64_encode(span_of(result->value, result->value_size), &exchange->built);
    buf_printf(&exchange->built, "\"}\n");
    exchange_head(exchange, "content-type", "application/json");
    exchange_head(exchange, "etag", "\"%llu\"", (unsigned long long)result->meta.version);
    exchange_answer(exchange, 200);
}

static void get_run(struct exchange *exchange)
{
    struct buf text = { 0 }, key = { 0 };
    struct span path =
        span_of(exchange->path.data + strlen(key_path), exchange->path.size - strlen(key_path));

    if (!http_text_decode(path, &text) || !base64_decode(buf_span(&text), &key)) {
        exchange_refuse(exchange, 400, "the key in the path must be base64");
    } else {
        struct cairn_request request = { .verb = CAIRN_GET, .key = key.data, .key_size = key.size };
        rest_submit(exchange, &request, get_done);
    }
    buf_fini(&text);
    buf_fini(&key);
}

const struct exchange_handler rest_v0_get = { .run = get_run };
