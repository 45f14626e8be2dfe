/* Parses JSON bodies and builds JSON responses (see rest.h).
 * Member names are the same as on the command line.
 *
 * The listing, watch and /v0 handlers call these functions. JSON strings must be UTF-8, so other
 * bytes are written in base64, under a name that ends in _b64. The caller owns the object until it
 * passes the object to rest_answer_json. */
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/base64.h"
#include "base/json_text.h"
#include "door/http/http_text.h"
#include "door/rest/rest.h"

/* jansson needs up to 300 bytes for a value of three bytes. The largest valid transaction has fewer
 * values than this. */
enum { VALUES_MAX = 100 * 1000 };

/* Returns an upper bound on the number of values in JSON text, without allocating memory. */
static size_t count_values(struct span text)
{
    size_t count = 1;
    bool is_in_string = false;

    for (size_t i = 0; i < text.size; i++) {
        uint8_t byte = text.data[i];
        if (byte == '"') {
            is_in_string = !is_in_string;
        } else if (is_in_string) {
            i += byte == '\\';
        } else {
            count += byte == ',' || byte == '[' || byte == '{';
        }
    }
    return count;
}

json_t *rest_json_parse(struct span text, struct err *err)
{
    json_error_t error;

    if (count_values(text) > VALUES_MAX) {
        err_set(err, ERR_LIMIT, "the body exceeds the limit of %d JSON values", VALUES_MAX);
        return NULL;
    }
    json_t *tree = json_loadb(text.size ? (const char *)text.data : "", text.size,
                              JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, &error);
    if (!tree) {
        char reason[sizeof error.text]; /* it quotes the input, which may not be UTF-8 */
        http_text_copy_ascii(reason, sizeof reason, error.text);
        err_set(err, ERR_USAGE, "the body is not valid JSON at byte %d: %s", error.position,
                reason);
    }
    return tree;
}

void rest_json_bytes(json_t *object, const char *name, struct span bytes)
{
    json_t *text = json_stringn(bytes.size ? (const char *)bytes.data : "", bytes.size);
    char long_name[64];
    struct buf encoded = { 0 };

    if (text) {
        json_object_set_new(object, name, text);
        return;
    }
    snprintf(long_name, sizeof long_name, "%s_b64", name);
    base64_encode(bytes, &encoded);
    json_object_set_new(object, long_name, json_stringn((const char *)encoded.data, encoded.size));
    buf_fini(&encoded);
}

void rest_json_meta(json_t *object, const struct cairn_meta *meta)
{
    time_t seconds = (time_t)(meta->time_us / 1000000);
    struct tm parts = { 0 };
    char day[32], when[48];

    gmtime_r(&seconds, &parts);
    strftime(day, sizeof day, "%Y-%m-%dT%H:%M:%S", &parts);
    snprintf(when, sizeof when, "%s.%06uZ", day, (unsigned)(meta->time_us % 1000000));
    json_object_set_new(object, "version", json_integer((json_int_t)meta->version));
    json_object_set_new(object, "size", json_integer((json_int_t)meta->size));
    json_object_set_new(object, "modified_at", json_string(when));
    if (strcmp(cairn_type(meta), "file") != 0 && strcmp(cairn_type(meta), "directory") != 0) {
        json_object_set_new(object, "type", json_string(cairn_type(meta)));
    }
}

static int append_text(const char *text, size_t size, void *out)
{
    buf_append(out, text, size);
    return 0;
}

void rest_json_write(struct buf *out, json_t *object, size_t flags)
{
    json_dump_callback(object, append_text, out, JSON_COMPACT | flags);
    json_decref(object);
}

void rest_json_begin_bytes(struct buf *out, const char *name, bool is_text)
{
    buf_printf(out, "\"%s%s\":\"", name, is_text ? "" : "_b64");
}

void rest_json_add_bytes(struct buf *out, struct span part, bool is_text)
{
    (is_text ? json_text_escape : base64_encode)(part, out);
}

void rest_json_write_bytes(struct buf *out, const char *name, struct span bytes)
{
    bool is_text = span_is_utf8(bytes);

    rest_json_begin_bytes(out, name, is_text);
    rest_json_add_bytes(out, bytes, is_text);
    buf_append(out, "\"", 1);
}

void rest_answer_built_json(struct exchange *exchange, int status)
{
    exchange_head(exchange, "content-type", "application/json");
    buf_append(&exchange->built, "\n", 1);
    exchange_answer(exchange, status);
}

void rest_answer_json(struct exchange *exchange, int status, json_t *object)
{
    rest_json_write(&exchange->built, object, 0);
    rest_answer_built_json(exchange, status);
}
