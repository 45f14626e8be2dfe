/* Memory accounting, request fields, responses and errors of an exchange. See http_exchange.h. */
#include "door/http/http_exchange.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/limits.h"
#include "door/door_private.h"
#include "door/guard.h"
#include "door/http/http_text.h"
#include "door/node_report.h"
#include "env/memory_fit.h"

enum {
    REUSED_BYTES = 16 << 10, /* larger buffers are freed between requests */
    /* This much of a header is not counted as buffered, so that a full gateway still answers
     * probes. */
    FREE_HEADER_BYTES = 1 << 10,
    /* The last part of the buffer is only for users whose other exchanges hold little. */
    RESERVE_BYTES = 64 << 20,
    LITTLE_BYTES = 8 << 20,
};

/* --- Memory */

struct exchange *exchange_new(struct door *door, const struct exchange_carrier *carrier, void *ctx)
{
    struct exchange *exchange = MEM_TRY_NEW(NULL, struct exchange);

    if (exchange) {
        exchange->door = door;
        exchange->carrier = carrier;
        exchange->carrier_ctx = ctx;
    }
    return exchange;
}

/* `bytes` may be negative, by unsigned wraparound. */
static void count_buffered(struct exchange *exchange, size_t bytes)
{
    exchange->buffered += bytes;
    exchange->door->buffered_bytes += bytes;
    if (exchange->principal) {
        exchange->principal->buffered_bytes += bytes;
    }
}

void exchange_count_built(struct exchange *exchange)
{
    count_buffered(exchange, exchange->built.size - exchange->built_buffered);
    exchange->built_buffered = exchange->built.size;
}

static void buf_keep_small(struct buf *buf)
{
    if (buf->capacity > REUSED_BYTES) {
        buf_fini(buf);
        *buf = (struct buf){ 0 };
    } else {
        buf_clear(buf);
    }
}

/* Clears everything but the connection's fields and the buffers that the next request can reuse. */
void exchange_reset(struct exchange *exchange)
{
    CHECK(!exchange->is_running); /* I2 */
    exchange->door->buffered_bytes -= exchange->buffered;
    cairn_snapshot_detach(exchange->past);
    callers_leave(exchange);
    principal_leave(exchange);
    free(exchange->owned);
    mem_free(exchange->claim);
    buf_keep_small(&exchange->text);
    buf_keep_small(&exchange->body);
    buf_keep_small(&exchange->head);
    buf_keep_small(&exchange->built);
    buf_keep_small(&exchange->trailers);
    *exchange = (struct exchange){
        .door = exchange->door,
        .carrier = exchange->carrier,
        .carrier_ctx = exchange->carrier_ctx,
        .raw = exchange->raw,
        .conn = exchange->conn,
        .text = exchange->text,
        .fields = exchange->fields,
        .field_capacity = exchange->field_capacity,
        .body = exchange->body,
        .head = exchange->head,
        .built = exchange->built,
        .trailers = exchange->trailers,
    };
}

void exchange_free(struct exchange *exchange)
{
    list_remove(&exchange->cancelled);
    exchange_reset(exchange);
    buf_fini(&exchange->text);
    buf_fini(&exchange->body);
    buf_fini(&exchange->head);
    buf_fini(&exchange->built);
    buf_fini(&exchange->trailers);
    mem_free(exchange->fields);
    mem_free(exchange);
}

void exchange_abandon(struct exchange *exchange)
{
    exchange->carrier = NULL;
    if (!exchange->is_running) {
        exchange_free(exchange);
    } else if (exchange->handler->on_gone &&
               (exchange->handler->take || !exchange_is_waiting(exchange))) {
        exchange->handler->on_gone(exchange);
    }
}

/* --- The request */

void exchange_set_method(struct exchange *exchange, struct span name)
{
    static const struct {
        const char *name;
        enum exchange_method method;
    } methods[] = { { "GET", EXCHANGE_GET },       { "HEAD", EXCHANGE_HEAD },
                    { "PUT", EXCHANGE_PUT },       { "POST", EXCHANGE_POST },
                    { "DELETE", EXCHANGE_DELETE }, { "OPTIONS", EXCHANGE_OPTIONS } };

    for (size_t i = 0; i < sizeof methods / sizeof methods[0]; i++) {
        if (span_equal(name, span_of_string(methods[i].name))) {
            exchange->method = methods[i].method;
        }
    }
}

bool exchange_has_room(const struct exchange *exchange, size_t size)
{
    const struct door_principal *principal = exchange->principal;
    const struct env *env = exchange->door->env;
    size_t total = exchange->door->buffered_bytes + size;

    if (total <= memory_fit(env, LIMIT_HTTP_HELD_BYTES - RESERVE_BYTES)) {
        return true;
    }
    return total <= memory_fit(env, LIMIT_HTTP_HELD_BYTES) &&
           (!principal || principal->buffered_bytes - exchange->buffered < LITTLE_BYTES ||
            !node_report_has_users(exchange->door->config.report));
}

_Static_assert(LIMIT_HTTP_HELD_BYTES == 512 << 20 && LIMIT_VALUE_BYTES == 8388608,
               "the texts in this file name these limits");

const char exchange_no_room_text[] =
    "the requests and responses in progress fill this node's buffer limit (512 MiB, or less "
    "with little memory); retry later";

int exchange_check_room(const struct exchange *exchange, size_t size, const char **detail)
{
    if (size > memory_fit(exchange->door->env, LIMIT_HTTP_HELD_BYTES)) {
        *detail = "the response would exceed this node's buffer limit (512 MiB, or less with "
                  "little memory); GET /v1/kv/KEY on this port reads values of any size";
        return ERR_VALUE_TOO_LARGE;
    }
    *detail = exchange_no_room_text;
    return exchange_has_room(exchange, size) ? 0 : ERR_BUSY;
}

bool exchange_reserve(struct exchange *exchange, size_t size)
{
    bool has_room = exchange_has_room(exchange, size);

    count_buffered(exchange, has_room ? size : 0);
    return has_room;
}

/* Headers count as buffered, because HTTP/2 can repeat a field of several KiB by sending one
 * byte. */
static bool text_add(struct exchange *exchange, struct span part)
{
    size_t size = exchange->text.size + part.size;
    size_t counted = size > FREE_HEADER_BYTES ? size - FREE_HEADER_BYTES : 0;

    if (size > LIMIT_HTTP_HEADER_BYTES) {
        return false;
    }
    if ((counted && !exchange_reserve(exchange, counted < part.size ? counted : part.size)) ||
        !buf_try_reserve(&exchange->text, NULL, part.size)) {
        exchange->lacks_header_room = true;
        return false;
    }
    buf_append_span(&exchange->text, part);
    return true;
}

bool exchange_add_target(struct exchange *exchange, struct span part)
{
    exchange->target_at = exchange->target_size ? exchange->target_at : exchange->text.size;
    exchange->target_size += part.size;
    return text_add(exchange, part);
}

static bool field_begin(struct exchange *exchange)
{
    if (exchange->field_count == LIMIT_HTTP_FIELDS) {
        return false;
    }
    if (exchange->field_count == exchange->field_capacity) {
        size_t capacity = mem_try_grow(NULL, &exchange->fields, exchange->field_capacity,
                                       exchange->field_count + 1, sizeof *exchange->fields);
        if (!capacity) {
            return false;
        }
        exchange->field_capacity = capacity;
    }
    CHECK(exchange->fields);
    exchange->fields[exchange->field_count++] =
        (struct exchange_field){ .name = (uint32_t)exchange->text.size };
    return true;
}

bool exchange_add_name(struct exchange *exchange, struct span part)
{
    if (exchange->path
            .data) { /* a trailer field: it is unused, and `text` must not be reallocated */
        return true;
    }
    struct exchange_field *last =
        exchange->field_count ? &exchange->fields[exchange->field_count - 1] : NULL;

    if ((!last || last->value) && !field_begin(exchange)) {
        return false;
    }
    last = &exchange->fields[exchange->field_count - 1];
    if (!text_add(exchange, part)) {
        return false;
    }
    uint8_t *name = exchange->text.data + exchange->text.size - part.size;
    for (size_t i = 0; i < part.size; i++) {
        name[i] |= name[i] >= 'A' && name[i] <= 'Z' ? 'a' - 'A' : 0;
    }
    last->name_size += (uint32_t)part.size;
    return true;
}

bool exchange_add_value(struct exchange *exchange, struct span part)
{
    if (exchange->path.data) {
        return true;
    }
    struct exchange_field *last = &exchange->fields[exchange->field_count - 1];
    last->value = last->value ? last->value : (uint32_t)exchange->text.size;
    if (!text_add(exchange, part)) {
        return false;
    }
    last->value_size += (uint32_t)part.size;
    return true;
}

bool exchange_add_body(struct exchange *exchange, struct span part)
{
    if (!exchange_has_room(exchange, part.size) ||
        !buf_try_reserve(&exchange->body, NULL, part.size)) {
        return false;
    }
    buf_append_span(&exchange->body, part);
    count_buffered(exchange, part.size);
    return true;
}

void exchange_pause_body(struct exchange *exchange, bool is_paused)
{
    if (exchange->is_body_paused != is_paused) {
        exchange->is_body_paused = is_paused;
        if (exchange->carrier) {
            exchange->carrier->pace_body(exchange);
        }
    }
}

void exchange_take_body(struct exchange *exchange, size_t size)
{
    buf_consume(&exchange->body, size);
    count_buffered(exchange, -size);
}

/* Returns the value of the next field with this name, starting at index *at, and advances *at. */
static struct span field_next(const struct exchange *exchange, const char *name, size_t *at)
{
    size_t size = strlen(name);

    while (*at < exchange->field_count) {
        const struct exchange_field *field = &exchange->fields[(*at)++];
        if (field->name_size == size &&
            memcmp(exchange->text.data + field->name, name, size) == 0) {
            return http_text_trim(span_of(exchange->text.data + field->value, field->value_size));
        }
    }
    return (struct span){ 0 };
}

struct span exchange_field(const struct exchange *exchange, const char *name)
{
    size_t at = 0;
    return field_next(exchange, name, &at);
}

size_t exchange_field_count(const struct exchange *exchange, const char *name)
{
    size_t at = 0, count = 0;

    while (field_next(exchange, name, &at).data) {
        count++;
    }
    return count;
}

bool exchange_field_is_ambiguous(const struct exchange *exchange, const char *name)
{
    size_t at = 0;
    struct span first = field_next(exchange, name, &at), other = first;

    while (other.data && span_equal(first, other)) {
        other = field_next(exchange, name, &at);
    }
    return other.data != NULL;
}

const char *exchange_find_kv_header(const struct exchange *exchange)
{
    static const char *const names[] = { "if-match", "if-none-match", "if-unmodified-since",
                                         "cairn-fence", "cairn-ttl" };

    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (exchange_field(exchange, names[i]).data) {
            return names[i];
        }
    }
    return NULL;
}

/* --- The response */

static void handler_done(struct exchange *exchange)
{
    exchange->door->in_flight -= exchange->is_running;
    if (exchange->principal) {
        exchange->principal->in_flight -= exchange->is_running;
    }
    exchange->is_running = false;
    list_remove(&exchange->waiting);
    exchange_pause_body(exchange, false); /* the carrier discards the rest */
}

/* Adds "Cache-Control: no-cache" unless the handler has set that header. Without it, caches guess
 * how long a response stays fresh, even a 404 (RFC 9111, 4.2.2). */
static void require_revalidation(struct exchange *exchange)
{
    static const char name[] = "cache-control:";
    const struct buf *head = &exchange->head;

    if (exchange->method & (EXCHANGE_GET | EXCHANGE_HEAD) &&
        !(head->size && memmem(head->data, head->size, name, sizeof name - 1))) {
        exchange_head(exchange, "cache-control", "no-cache");
    }
}

static void answer(struct exchange *exchange, int status)
{
    struct door *door = exchange->door;

    CHECK(!exchange->is_answered); /* I1 */
    exchange->is_answered = true;
    exchange->status = status;
    require_revalidation(exchange);
    guard_add_cors(exchange);
    door->counters.answers[status / 100 % 6]++;
    if (!exchange->goes_on) {
        handler_done(exchange);
    }
    if (exchange->carrier) {
        exchange->carrier->answer(exchange);
    } else if (!exchange->goes_on) {
        exchange_free(exchange);
        door_consider_end(door);
    }
}

void exchange_answer(struct exchange *exchange, int status)
{
    exchange->content = buf_span(&exchange->built);
    exchange->content_size = exchange->content.size;
    exchange_count_built(exchange);
    answer(exchange, status);
}

void exchange_answer_value(struct exchange *exchange, int status, void *owned, struct span content)
{
    exchange->owned = owned;
    exchange->content = content;
    exchange->content_size = content.size;
    count_buffered(exchange, content.size);
    answer(exchange, status);
}

void exchange_answer_size(struct exchange *exchange, int status, size_t size)
{
    exchange->content_size = size;
    answer(exchange, status);
}

void exchange_begin(struct exchange *exchange, int status)
{
    exchange->goes_on = true;
    exchange_count_built(exchange);
    answer(exchange, status);
}

void exchange_send(struct exchange *exchange)
{
    exchange_count_built(exchange);
    if (exchange->carrier) {
        exchange->carrier->go_on(exchange);
    }
}

void exchange_end(struct exchange *exchange)
{
    struct door *door = exchange->door;

    CHECK(exchange->goes_on); /* I1 */
    exchange->goes_on = false;
    handler_done(exchange);
    if (exchange->carrier) {
        exchange->carrier->go_on(exchange);
    } else {
        exchange_free(exchange);
        door_consider_end(door);
    }
}

void exchange_cut(struct exchange *exchange)
{
    if (exchange->carrier) {
        exchange->carrier->cut(exchange);
    }
}

/* --- Errors */

const char *exchange_default_detail(int code)
{
    switch (code) {
    case ERR_UNAUTHENTICATED:
        return "if you sent a token or a certificate, its user may have been removed, even if the "
               "name is in use again; get a new one with `cairn user token` or `cairn invite "
               "--client`";
    case ERR_VALUE_TOO_LARGE:
        return "this request can store a value of at most 8388608 bytes; PUT /v1/kv/KEY takes "
               "values up to --value-bytes. It can read at most 512 MiB, or less on a node with "
               "little memory; GET /v1/kv/KEY streams any value";
    case ERR_STORE_FULL:
        return "a node's store has reached the size set by its --map-bytes; `cairn health` says "
               "whether keys, replaced values or fragmentation fill it";
    case ERR_IO:
        return "a node cannot use its disk, or has lost its data directory; see `cairn health`";
    default:
        return NULL;
    }
}

void exchange_format_refusal(const struct exchange_refusal *refusal, struct buf *out)
{
    const struct cairn_error_info *info = refusal->code ? cairn_error(refusal->code) : NULL;
    const char *title = info ? info->text : http_text_reason(refusal->status);
    json_t *problem = json_pack("{s:s, s:i}", "title", title, "status", refusal->status);

    if (refusal->detail && *refusal->detail) {
        json_object_set_new(problem, "detail", json_string(refusal->detail));
    }
    if (info) {
        json_object_set_new(problem, "code", json_string(info->name));
    }
    char *text = json_dumps(problem, JSON_COMPACT);
    json_decref(problem);
    buf_printf(out, "%s", text ? text : "{}");
    free(text);
}

static void add_refusal_headers(struct exchange *exchange, const struct exchange_refusal *refusal)
{
    int code = refusal->code;

    exchange_head(exchange, "content-type", "application/problem+json");
    if (code == ERR_UNKNOWN_OUTCOME || code == ERR_CANCELLED) {
        exchange_head(exchange, "cairn-outcome", "unknown");
    } else if (code ? cairn_error(code)->is_retryable : refusal->status == 503) {
        exchange_head(exchange, "retry-after", "1");
    } else if (code == ERR_UNAUTHENTICATED) { /* browsers prompt for a user name and a token */
        exchange_head(exchange, "www-authenticate", "Bearer realm=\"cairn\"");
        if (exchange->door->config.accepts_tokens || !guard_lacks_certificate(exchange)) {
            /* otherwise no password would help */
            exchange_head(exchange, "www-authenticate", "Basic realm=\"cairn\", charset=\"UTF-8\"");
        }
    }
}

void exchange_answer_refusal(struct exchange *exchange, const struct exchange_refusal *refusal)
{
    const struct exchange_handler *handler = exchange->handler;

    buf_clear(&exchange->built);
    if (handler && handler->answer_refusal && handler->answer_refusal(exchange, refusal)) {
        return;
    }
    add_refusal_headers(exchange, refusal);
    exchange_format_refusal(refusal, &exchange->built);
    buf_append(&exchange->built, "\n", 1);
    exchange_answer(exchange, refusal->status);
}

void exchange_refuse_built(struct exchange *exchange, int status)
{
    struct buf detail = exchange->built;

    exchange->built = (struct buf){ 0 };
    buf_append(&detail, "", 1);
    struct exchange_refusal refusal = { .status = status, .detail = (const char *)detail.data };
    exchange_answer_refusal(exchange, &refusal);
    buf_fini(&detail);
}

void exchange_fail(struct exchange *exchange, int code, const char *detail)
{
    struct exchange_refusal refusal = {
        .status = code == ERR_CANCELLED ? 504 : err_info(code)->http_status,
        .code = code,
        .detail = detail ? detail : exchange_default_detail(code),
    };

    exchange_answer_refusal(exchange, &refusal);
}
