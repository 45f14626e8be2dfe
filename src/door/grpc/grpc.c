/* gRPC framing, status codes and dispatch to methods. See grpc.h. */
#include "door/grpc/grpc.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/base64.h"
#include "base/check.h"
#include "base/limits.h"
#include "door/api/api.h"
#include "door/door_private.h"
#include "door/http/http_text.h"
#include "proto/grpc.pb-c.h"

enum {
    PREFIX_BYTES = 5, /* a compression flag and four bytes of length */
    MESSAGE_BYTES_MAX = LIMIT_VALUE_BYTES + (64 << 10),
    UNPACKED_BYTES_MAX = 16 << 20,
    PROBE_BYTES_MAX = 1024,       /* health requests are small, because they need no credentials */
    UNSENT_BYTES_MAX = 256 << 10, /* with more unsent output, a request stream is paused */
};

static const struct grpc_method *const tables[] = { grpc_kv_methods,    grpc_text_methods,
                                                    grpc_node_methods,  grpc_reflection_methods,
                                                    grpc_watch_methods, grpc_api_methods };

static const struct grpc_method *find_method(struct span path)
{
    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) {
        for (const struct grpc_method *method = tables[i]; method->path; method++) {
            if (span_equal(path, span_of_string(method->path))) {
                return method;
            }
        }
    }
    return NULL;
}

bool grpc_has_service(struct span name)
{
    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) {
        for (const struct grpc_method *method = tables[i]; method->path; method++) {
            if (strncmp(method->path + 1, (const char *)name.data, name.size) == 0 &&
                method->path[1 + name.size] == '/') {
                return true;
            }
        }
    }
    return false;
}

/* --- Responses */

static void add_headers(struct exchange *exchange)
{
    exchange_head(exchange, "content-type", "application/grpc");
    exchange_head(exchange, "grpc-accept-encoding", "identity");
}

void grpc_add(struct grpc_call *call, const ProtobufCMessage *message, size_t more_bytes)
{
    size_t size = protobuf_c_message_get_packed_size(message);
    uint8_t *to = buf_extend(&call->exchange->built, PREFIX_BYTES + size);

    to[0] = 0;
    put_u32(to + 1, htonl((uint32_t)(size + more_bytes)));
    protobuf_c_message_pack(message, to + PREFIX_BYTES);
}

void grpc_flush(struct grpc_call *call)
{
    struct exchange *exchange = call->exchange;

    if (!exchange->is_answered) {
        add_headers(exchange);
        exchange_begin(exchange, 200);
    } else {
        exchange_send(exchange);
    }
}

void grpc_send(struct grpc_call *call, const ProtobufCMessage *message)
{
    grpc_add(call, message, 0);
    grpc_flush(call);
}

/* Appends the grpc-message trailer. Bytes other than printable ASCII are percent-encoded. */
static void add_text(struct buf *out, const char *text)
{
    buf_printf(out, "grpc-message: ");
    for (; *text; text++) {
        bool is_plain = *text >= ' ' && *text <= '~' && *text != '%';
        buf_printf(out, is_plain ? "%c" : "%%%02X", (unsigned char)*text);
    }
    buf_append(out, "\r\n", 2);
}

/* A call that has sent no message ends with a single HEADERS frame ("Trailers-Only"). Clients apply
 * their retry policy only then: separate response headers commit the call (gRFC A6). */
static void end_exchange(struct exchange *exchange, enum grpc_status status, const char *text)
{
    buf_printf(&exchange->trailers, "grpc-status: %d\r\n", (int)status);
    if (text && *text) {
        add_text(&exchange->trailers, text);
    }
    if (exchange->is_answered) {
        exchange_end(exchange);
    } else {
        add_headers(exchange);
        exchange_answer(exchange, 200);
    }
}

void grpc_end(struct grpc_call *call, enum grpc_status status, const char *text)
{
    call->exchange->state = NULL;
    end_exchange(call->exchange, status, text);
    if (call->request) {
        protobuf_c_message_free_unpacked(call->request, NULL);
    }
    mem_free(call);
}

void grpc_answer(struct grpc_call *call, const ProtobufCMessage *message)
{
    grpc_send(call, message);
    grpc_end(call, GRPC_OK, NULL);
}

static enum grpc_status status_of(int code)
{
    switch (code) {
    case ERR_NOT_FOUND:
        return GRPC_NOT_FOUND;
    case ERR_EXISTS:
        return GRPC_ALREADY_EXISTS;
    case ERR_CONDITION_FAILED:
    case ERR_TOO_OLD:
    case ERR_CLUSTER_MISMATCH:
    case ERR_FENCED:
    case ERR_LINKED:
    case ERR_LOCK_LOST:
    case ERR_SNAPSHOT_LOST:
        return GRPC_FAILED_PRECONDITION;
    case ERR_KEY_EMPTY:
    case ERR_KEY_TOO_LONG:
    case ERR_VALUE_TOO_LARGE:
    case ERR_USAGE:
    case ERR_LIMIT:
    case ERR_BAD_REQUEST:
        return GRPC_INVALID_ARGUMENT;
    case ERR_UNSUPPORTED:
    case ERR_UNKNOWN_VERB:
        return GRPC_UNIMPLEMENTED;
    case ERR_TIMEOUT:
    case ERR_UNKNOWN_OUTCOME:
        return GRPC_DEADLINE_EXCEEDED;
    case ERR_CANCELLED:
        return GRPC_CANCELLED;
    case ERR_SHARE:
    case ERR_DISK_FULL:
    case ERR_STORE_FULL:
    case ERR_QUOTA:
        return GRPC_RESOURCE_EXHAUSTED;
    case ERR_CORRUPT:
        return GRPC_DATA_LOSS;
    case ERR_READ_ONLY:
        return GRPC_FAILED_PRECONDITION;
    case ERR_DENIED:
        return GRPC_PERMISSION_DENIED;
    case ERR_UNAUTHENTICATED:
        return GRPC_UNAUTHENTICATED;
    default:
        return cairn_error(code)->is_retryable ? GRPC_UNAVAILABLE : GRPC_INTERNAL;
    }
}

/* Appends the grpc-status-details-bin trailer. It repeats the status and gives programs the ERR_
 * name, as a google.rpc.ErrorInfo. Decoding that takes an extra library in most languages, so plain
 * trailers give the name too, and say if the outcome is unknown. */
static void add_details(struct buf *out, int code, const char *text)
{
    enum grpc_status status = status_of(code);
    const char *name = cairn_error(code)->name;
    Cairn__Grpc__ErrorReason reason = CAIRN__GRPC__ERROR_REASON__INIT;
    Cairn__Grpc__Detail detail = CAIRN__GRPC__DETAIL__INIT, *details[] = { &detail };
    Cairn__Grpc__Status whole = CAIRN__GRPC__STATUS__INIT;
    uint8_t packed[128];

    reason.reason = (char *)(uintptr_t)name;
    reason.domain = "cairn";
    CHECK(cairn__grpc__error_reason__get_packed_size(&reason) <= sizeof packed);
    detail.type_url = "type.googleapis.com/google.rpc.ErrorInfo";
    detail.value =
        (ProtobufCBinaryData){ cairn__grpc__error_reason__pack(&reason, packed), packed };
    whole.code = (int)status;
    whole.message = (char *)(uintptr_t)text;
    whole.n_details = 1;
    whole.details = details;
    uint8_t *bytes = mem_alloc(cairn__grpc__status__get_packed_size(&whole));
    size_t size = cairn__grpc__status__pack(&whole, bytes);
    buf_printf(out, "grpc-status-details-bin: ");
    base64_encode(span_of(bytes, size), out);
    buf_append(out, "\r\n", 2);
    mem_free(bytes);
    buf_printf(out, "cairn-error: %s\r\n", name);
    if (code == ERR_UNKNOWN_OUTCOME || code == ERR_CANCELLED) {
        buf_printf(out, "cairn-outcome: unknown\r\n");
    }
}

void grpc_fail(struct grpc_call *call, int code, const char *text)
{
    const struct cairn_error_info *info = cairn_error(code);
    enum grpc_status status = status_of(code);
    char detail[API_DETAIL_BYTES];

    if (!text && (code == ERR_QUOTA || code == ERR_SHARE) && call->exchange->principal) {
        text = api_history_detail(call->exchange->principal->cairn, code, detail);
    }
    text = text ? text : exchange_default_detail(code);
    text = text ? text : info->text;
    add_details(&call->exchange->trailers, code, text);
    grpc_end(call, status, text);
}

/* Converts an HTTP refusal to a gRPC status, which it returns. Sets *text, and appends the error
 * details to the trailers if the refusal has an error code. */
static enum grpc_status take_refusal(struct exchange *exchange,
                                     const struct exchange_refusal *refusal, const char **text)
{
    *text = refusal->detail;
    if (refusal->code) {
        const struct cairn_error_info *info = cairn_error(refusal->code);
        *text = *text ? *text : info->text;
        add_details(&exchange->trailers, refusal->code, *text);
        return status_of(refusal->code);
    }
    switch (refusal->status) {
    case 403:
        return GRPC_PERMISSION_DENIED;
    case 408:
        return GRPC_DEADLINE_EXCEEDED;
    case 413:
    case 431:
        return GRPC_RESOURCE_EXHAUSTED;
    case 503:
        return GRPC_UNAVAILABLE;
    default:
        return GRPC_INTERNAL;
    }
}

static bool grpc_answer_refusal(struct exchange *exchange, const struct exchange_refusal *refusal)
{
    const char *text;

    if (!exchange->is_http2) {
        return false;
    }
    CHECK(!exchange->state); /* a call that has started must end through grpc_end */
    enum grpc_status status = take_refusal(exchange, refusal, &text);
    end_exchange(exchange, status, text);
    return true;
}

static void grpc_rejected(struct exchange *exchange, const struct exchange_refusal *refusal)
{
    struct grpc_call *call = exchange->state;
    const char *text;

    CHECK(!call->is_begun); /* a method starts only when the request is complete */
    enum grpc_status status = take_refusal(exchange, refusal, &text);
    grpc_end(call, status, text);
}

void grpc_submit(struct grpc_call *call, struct cairn_request *request, cairn_done done)
{
    request->timeout_ms = call->timeout_ms;
    int status = door_submit(call->exchange, request, done, call);
    if (status) {
        grpc_fail(call, status, NULL);
    }
}

/* --- Requests */

/* Returns the grpc-timeout header (a number and a unit, such as "100m") in milliseconds, clamped to
 * 1..UINT32_MAX. Returns 0 if the header is missing or malformed. */
static uint32_t timeout_of(const struct exchange *exchange)
{
    static const struct {
        char unit;
        uint64_t us;
    } units[] = { { 'H', 3600000000 }, { 'M', 60000000 }, { 'S', 1000000 },
                  { 'm', 1000 },       { 'u', 1 },        { 'n', 0 } };
    struct span text = exchange_field(exchange, "grpc-timeout");
    uint64_t number, ms = 0;

    if (text.size < 2 || text.size > 9 ||
        !http_text_number(span_of(text.data, text.size - 1), &number)) {
        return 0;
    }
    for (size_t i = 0; i < sizeof units / sizeof units[0]; i++) {
        if ((char)text.data[text.size - 1] == units[i].unit) {
            ms = number * units[i].us / 1000;
            ms = ms ? ms : 1;
        }
    }
    return ms < UINT32_MAX ? (uint32_t)ms : UINT32_MAX;
}

static void grpc_run(struct exchange *exchange)
{
    struct grpc_call *call = MEM_NEW(struct grpc_call);
    struct span type = exchange_field(exchange, "content-type");

    call->exchange = exchange;
    call->method = find_method(exchange->path);
    call->timeout_ms = timeout_of(exchange);
    exchange->state = call;
    if (!exchange->is_http2) {
        exchange->state = NULL;
        mem_free(call);
        exchange_refuse(exchange, 505, "gRPC needs HTTP/2");
    } else if (!http_text_equal(type, "application/grpc") &&
               !http_text_equal(type, "application/grpc+proto")) {
        grpc_end(call, GRPC_UNIMPLEMENTED,
                 "unsupported content type: use application/grpc or "
                 "application/grpc+proto");
    } else if (!call->method) {
        grpc_end(call, GRPC_UNIMPLEMENTED, "no such service or method");
    } else {
        exchange->is_duplex = call->method->takes_many;
    }
}

/* An allocator that fails after *ctx bytes. An item of two bytes unpacks to a struct of a hundred,
 * so the size of a message does not bound its memory well. */
static void *unpack_alloc(void *ctx, size_t size)
{
    size_t *left = ctx;

    *left = size < *left ? *left - size : 0;
    return *left ? malloc(size) : NULL;
}

static void unpack_free(void *ctx, void *memory)
{
    free(memory);
}

/* Unpacks one message into call->request, and sets *used to the memory that this took. Returns false
 * if it ended the call with an error. */
static bool unpack_request(struct grpc_call *call, struct span message, size_t *used)
{
    size_t left = UNPACKED_BYTES_MAX;
    ProtobufCAllocator allocator = { unpack_alloc, unpack_free, &left };

    CHECK(!call->request);
    call->request =
        protobuf_c_message_unpack(call->method->request, &allocator, message.size, message.data);
    if (!call->request && left == 0) {
        grpc_fail(call, ERR_LIMIT, "the message has too many items: the limit is 16 MiB unpacked");
        return false;
    }
    if (!call->request) {
        grpc_end(call, GRPC_INVALID_ARGUMENT, "malformed request");
        return false;
    }
    *used = UNPACKED_BYTES_MAX - left;
    return true;
}

/* Runs the method for one message of a request stream. Returns false if the call has ended. */
static bool run_streamed(struct grpc_call *call, struct span message)
{
    size_t used;

    if (!unpack_request(call, message, &used)) {
        return false;
    }
    call->method->run(call);
    protobuf_c_message_free_unpacked(call->request, NULL);
    call->request = NULL;
    return true;
}

/* Runs a method that takes one message. The message stays packed until the request has ended, so a
 * client that never ends it holds only as much memory as it has sent. */
static void run_single(struct grpc_call *call, struct span message)
{
    struct exchange *exchange = call->exchange;
    size_t used;

    if (!unpack_request(call, message, &used)) {
        return;
    }
    exchange_take_body(exchange, exchange->body.size);
    if (!exchange_reserve(exchange, used)) {
        grpc_end(call, GRPC_UNAVAILABLE, exchange_no_room_text);
        return;
    }
    const char *header = call->method->writes_keys ? exchange_find_kv_header(exchange) : NULL;
    if (header) {
        char detail[API_DETAIL_BYTES];
        snprintf(detail, sizeof detail,
                 "the metadata %s applies only to /v1/kv; use a field of the message", header);
        grpc_fail(call, ERR_USAGE, detail);
        return;
    }
    if (grpc_check_fields(call)) {
        call->is_begun = true;
        call->method->run(call);
    }
}

static void grpc_describe_limit(const struct exchange *exchange, struct buf *out)
{
    if (exchange->handler == &grpc_probe_handler) {
        buf_printf(out, "a health request is limited to %d bytes", PROBE_BYTES_MAX);
        return;
    }
    buf_printf(out,
               "a message is limited to %d bytes and a value in it to %d; PUT /v1/kv/KEY on this "
               "port takes values of up to %llu bytes (--value-bytes)",
               MESSAGE_BYTES_MAX, LIMIT_VALUE_BYTES,
               (unsigned long long)exchange->door->config.value_bytes);
}

static void grpc_take(struct exchange *exchange)
{
    struct grpc_call *call = exchange->state;
    struct span rest = buf_span(&exchange->body);

    while (rest.size >= PREFIX_BYTES && exchange->built.size < UNSENT_BYTES_MAX) {
        size_t size = ntohl(get_u32(rest.data + 1));
        if (rest.data[0]) {
            grpc_end(call, GRPC_UNIMPLEMENTED, "messages must not be compressed");
            return;
        }
        if (size > exchange->handler->body_max - PREFIX_BYTES) {
            struct buf text = { 0 };
            grpc_describe_limit(exchange, &text);
            buf_append(&text, "", 1);
            grpc_end(call, GRPC_RESOURCE_EXHAUSTED, (const char *)text.data);
            buf_fini(&text);
            return;
        }
        if (rest.size - PREFIX_BYTES < size) {
            break;
        }
        struct span message = span_of(rest.data + PREFIX_BYTES, size);
        if (!call->method->takes_many) {
            if (rest.size > PREFIX_BYTES + size) {
                grpc_end(call, GRPC_INVALID_ARGUMENT, "this method takes only one request message");
            } else if (exchange->is_whole) {
                run_single(call, message);
            }
            return;
        }
        if (!run_streamed(call, message)) {
            return;
        }
        rest = span_of(rest.data + PREFIX_BYTES + size, rest.size - PREFIX_BYTES - size);
    }
    exchange_take_body(exchange, exchange->body.size - rest.size);
    exchange_pause_body(exchange, exchange->built.size >= UNSENT_BYTES_MAX);
    if (!exchange->is_whole || exchange->is_body_paused) {
        return;
    }
    if (rest.size || !call->method->takes_many) {
        grpc_end(call, GRPC_INVALID_ARGUMENT, "the request ended without a complete message");
    } else {
        grpc_end(call, GRPC_OK, NULL);
    }
}

static void grpc_drained(struct exchange *exchange)
{
    struct grpc_call *call = exchange->state;

    if (exchange->is_body_paused) {
        grpc_take(exchange);
    } else if (call && call->method->on_drained) {
        call->method->on_drained(call);
    }
}

static void grpc_gone(struct exchange *exchange)
{
    struct grpc_call *call = exchange->state;

    if (!call->is_begun || call->method->takes_many) {
        grpc_end(call, GRPC_CANCELLED, NULL); /* no pending callback would end the call */
    } else if (call->method->on_gone) {
        call->method->on_gone(call);
    }
}

static const struct exchange_handler call_handler = {
    .run = grpc_run,
    .take = grpc_take,
    .on_drained = grpc_drained,
    .on_gone = grpc_gone,
    .on_rejected = grpc_rejected,
    .answer_refusal = grpc_answer_refusal,
    .describe_limit = grpc_describe_limit,
    .body_max = MESSAGE_BYTES_MAX + PREFIX_BYTES,
};

const struct exchange_handler grpc_probe_handler = {
    .run = grpc_run,
    .take = grpc_take,
    .on_gone = grpc_gone,
    .on_rejected = grpc_rejected,
    .answer_refusal = grpc_answer_refusal,
    .describe_limit = grpc_describe_limit,
    .body_max = PROBE_BYTES_MAX + PREFIX_BYTES,
};

const struct exchange_handler *grpc_handler_of(const struct exchange *exchange)
{
    struct span type = exchange_field(exchange, "content-type");

    if (exchange->method != EXCHANGE_POST ||
        !span_has_prefix(type, span_of_string("application/grpc"))) {
        return NULL;
    }
    bool is_probe = span_has_prefix(exchange->path, span_of_string("/grpc.health.v1.Health/"));
    return is_probe ? &grpc_probe_handler : &call_handler;
}
