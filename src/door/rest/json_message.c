/* Converts between JSON and protobuf messages. See json_message.h.
 *
 * The recursion follows the message types, which have no cycles, so its depth does not depend on
 * the input. */
#include "door/rest/json_message.h"

#include <stdio.h>

#include "base/base64.h"
#include "base/check.h"
#include "door/http/http_text.h"
#include "door/rest/rest.h"

enum { PATH_BYTES = 96 };

#define EXACT_NUMBER_MAX ((1ll << 53) - 1)

static const char base64_suffix[] = "_b64";
static const char utf8_bom[] = "\xef\xbb\xbf"; /* RFC 8259, 8.1 lets a parser ignore it */

struct parser {
    struct arena *arena;
    struct err *err;
    char path[PATH_BYTES]; /* of the member being parsed, such as "writes[2].value" */
};

static size_t item_bytes(const ProtobufCFieldDescriptor *field)
{
    switch (field->type) {
    case PROTOBUF_C_TYPE_BYTES:
        return sizeof(ProtobufCBinaryData);
    case PROTOBUF_C_TYPE_MESSAGE:
        return sizeof(ProtobufCMessage *);
    default:
        CHECK(!"only bytes and messages are repeated");
        return 0;
    }
}

/* --- Parsing */

static bool refuse(struct parser *parser, const char *reason)
{
    err_set(parser->err, ERR_USAGE, "%s: %s", parser->path[0] ? parser->path : "the body", reason);
    return false;
}

static void *copy(struct parser *parser, struct span bytes)
{
    uint8_t *to = arena_alloc(parser->arena, bytes.size + 1);

    if (bytes.size > 0) {
        memcpy(to, bytes.data, bytes.size);
    }
    to[bytes.size] = '\0';
    return to;
}

static struct span text_of(const json_t *string)
{
    return span_of(json_string_value(string), json_string_length(string));
}

static bool parse_bytes(struct parser *parser, const json_t *value, bool is_base64,
                        ProtobufCBinaryData *out)
{
    struct buf decoded = { 0 };

    if (!json_is_string(value)) {
        return refuse(parser, "must be a string");
    }
    bool is_valid = !is_base64 || base64_decode(text_of(value), &decoded);
    struct span bytes = is_base64 ? buf_span(&decoded) : text_of(value);
    *out = (ProtobufCBinaryData){ bytes.size, copy(parser, bytes) };
    buf_fini(&decoded);
    return is_valid || refuse(parser, "must be base64");
}

static bool is_number_up_to(const json_t *value, json_int_t most)
{
    return json_is_integer(value) && json_integer_value(value) >= 0 &&
           json_integer_value(value) <= most;
}

static bool parse_uint64(struct parser *parser, const json_t *value, uint64_t *out)
{
    if (is_number_up_to(value, EXACT_NUMBER_MAX)) {
        *out = (uint64_t)json_integer_value(value);
        return true;
    }
    return (json_is_string(value) && http_text_number(text_of(value), out)) ||
           refuse(parser,
                  "must be a string of digits below 2^64, or an integer from 0 to 2^53 - 1");
}

static ProtobufCMessage *
parse_message(struct parser *parser, const ProtobufCMessageDescriptor *descriptor, json_t *object);

static bool parse_item(struct parser *parser, const ProtobufCFieldDescriptor *field, json_t *value,
                       bool is_base64, void *out)
{
    switch (field->type) {
    case PROTOBUF_C_TYPE_BYTES:
        return parse_bytes(parser, value, is_base64, out);
    case PROTOBUF_C_TYPE_UINT64:
        return parse_uint64(parser, value, out);
    case PROTOBUF_C_TYPE_UINT32:
        *(uint32_t *)out = (uint32_t)json_integer_value(value);
        return is_number_up_to(value, UINT32_MAX) ||
               refuse(parser, "must be an integer from 0 to 4294967295");
    case PROTOBUF_C_TYPE_BOOL:
        *(protobuf_c_boolean *)out = json_is_true(value);
        return json_is_boolean(value) || refuse(parser, "must be true or false");
    case PROTOBUF_C_TYPE_STRING:
        if (!json_is_string(value) || strlen(json_string_value(value)) != text_of(value).size) {
            return refuse(parser, "must be a string without NUL characters");
        }
        *(char **)out = copy(parser, text_of(value));
        return true;
    default:
        CHECK(field->type == PROTOBUF_C_TYPE_MESSAGE);
        *(ProtobufCMessage **)out = parse_message(parser, field->descriptor, value);
        return *(ProtobufCMessage **)out != NULL;
    }
}

static bool parse_array(struct parser *parser, const ProtobufCFieldDescriptor *field, json_t *array,
                        bool is_base64, uint8_t *message)
{
    size_t count = json_array_size(array), path_size = strlen(parser->path);

    if (!json_is_array(array)) {
        return refuse(parser, "must be an array");
    }
    uint8_t *items = arena_alloc(parser->arena, (count + 1) * item_bytes(field));
    for (size_t i = 0; i < count; i++) {
        snprintf(parser->path + path_size, PATH_BYTES - path_size, "[%zu]", i);
        if (!parse_item(parser, field, json_array_get(array, i), is_base64,
                        items + i * item_bytes(field))) {
            return false;
        }
    }
    memcpy(message + field->quantifier_offset, &count, sizeof count);
    memcpy(message + field->offset, (const void *)&items, sizeof items);
    return true;
}

/* Returns the field for a member, or NULL. */
static const ProtobufCFieldDescriptor *find_field(const ProtobufCMessageDescriptor *descriptor,
                                                  const char *name, bool *is_base64)
{
    for (size_t i = 0; i < descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &descriptor->fields[i];
        size_t size = strlen(field->name);
        if (strncmp(name, field->name, size) != 0) {
            continue;
        }
        *is_base64 =
            field->type == PROTOBUF_C_TYPE_BYTES && strcmp(name + size, base64_suffix) == 0;
        if (*is_base64 || name[size] == '\0') {
            return field;
        }
    }
    return NULL;
}

static bool refuse_unknown(struct parser *parser, const ProtobufCMessageDescriptor *descriptor)
{
    struct buf reason = { 0 };

    buf_printf(&reason, "unknown member; the allowed ones are:%s",
               descriptor->n_fields ? "" : " none");
    for (size_t i = 0; i < descriptor->n_fields; i++) {
        buf_printf(&reason, "%s %s", i ? "," : "", descriptor->fields[i].name);
    }
    buf_append(&reason, "", 1);
    refuse(parser, (const char *)reason.data);
    buf_fini(&reason);
    return false;
}

/* Cuts the path to path_size bytes and appends a member's name. */
static void path_extend(struct parser *parser, size_t path_size, const char *name)
{
    http_text_copy_ascii(parser->path + path_size, PATH_BYTES - path_size, path_size ? "." : "");
    path_size = strlen(parser->path);
    http_text_copy_ascii(parser->path + path_size, PATH_BYTES - path_size, name);
}

static bool parse_member(struct parser *parser, json_t *object, const char *name,
                         ProtobufCMessage *message)
{
    bool is_base64;
    const ProtobufCFieldDescriptor *field = find_field(message->descriptor, name, &is_base64);
    json_t *value = json_object_get(object, name);
    uint8_t *base = (uint8_t *)message;

    if (!field) {
        return refuse_unknown(parser, message->descriptor);
    }
    if (is_base64 && json_object_get(object, field->name)) {
        return refuse(parser, "cannot be combined with the same member as text");
    }
    if (field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) {
        uint32_t *chosen = (uint32_t *)(base + field->quantifier_offset);
        if (*chosen) {
            err_set(parser->err, ERR_USAGE, "%s: cannot be combined with %s", parser->path,
                    protobuf_c_message_descriptor_get_field(message->descriptor, *chosen)->name);
            return false;
        }
        *chosen = field->id;
    }
    return field->label == PROTOBUF_C_LABEL_REPEATED
               ? parse_array(parser, field, value, is_base64, base)
               : parse_item(parser, field, value, is_base64, base + field->offset);
}

static ProtobufCMessage *parse_message(struct parser *parser,
                                       const ProtobufCMessageDescriptor *descriptor, json_t *object)
{
    size_t path_size = strlen(parser->path);

    if (!json_is_object(object)) {
        refuse(parser, "must be a JSON object");
        return NULL;
    }
    ProtobufCMessage *message = arena_alloc(parser->arena, descriptor->sizeof_message);
    protobuf_c_message_init(descriptor, message);
    for (void *at = json_object_iter(object); at; at = json_object_iter_next(object, at)) {
        path_extend(parser, path_size, json_object_iter_key(at));
        if (!parse_member(parser, object, json_object_iter_key(at), message)) {
            return NULL;
        }
    }
    return message;
}

ProtobufCMessage *json_message_parse(const ProtobufCMessageDescriptor *descriptor, struct span text,
                                     struct arena *arena, struct err *err)
{
    struct parser parser = { .arena = arena, .err = err };

    if (span_has_prefix(text, span_of_string(utf8_bom))) {
        text = span_of(text.data + strlen(utf8_bom), text.size - strlen(utf8_bom));
    }
    json_t *object = text.size == 0 ? json_object() : rest_json_parse(text, err);
    if (!object) {
        return NULL;
    }
    ProtobufCMessage *message = parse_message(&parser, descriptor, object);
    json_decref(object);
    return message;
}

/* Adds a query parameter to the object, if the query has it. */
static bool add_parameter(struct parser *parser, const ProtobufCFieldDescriptor *field,
                          struct span query, json_t *object)
{
    struct span encoded = http_text_parameter(query, field->name);
    struct buf value = { 0 };
    uint64_t number;

    if (!encoded.data) {
        return true;
    }
    path_extend(parser, 0, field->name);
    bool is_valid = http_text_decode_query(encoded, &value) ||
                    refuse(parser, "invalid percent-encoding; write a literal '%' as %25");
    if (field->type == PROTOBUF_C_TYPE_BYTES) {
        rest_json_bytes(object, field->name, buf_span(&value));
    } else if (field->type == PROTOBUF_C_TYPE_UINT32 &&
               http_text_number(buf_span(&value), &number) && number <= UINT32_MAX) {
        json_object_set_new(object, field->name, json_integer((json_int_t)number));
    } else { /* parse_item refuses a wrong type */
        json_t *text = json_stringn(value.size ? (const char *)value.data : "", value.size);
        json_object_set_new(object, field->name, text ? text : json_null());
    }
    buf_fini(&value);
    return is_valid;
}

ProtobufCMessage *json_message_from_query(const ProtobufCMessageDescriptor *descriptor,
                                          struct span query, struct arena *arena, struct err *err)
{
    struct parser parser = { .arena = arena, .err = err };
    json_t *object = json_object();
    bool is_valid = true;

    for (size_t i = 0; i < descriptor->n_fields && is_valid; i++) {
        is_valid = add_parameter(&parser, &descriptor->fields[i], query, object);
    }
    parser.path[0] = '\0';
    ProtobufCMessage *message = is_valid ? parse_message(&parser, descriptor, object) : NULL;
    json_decref(object);
    return message;
}

/* --- Formatting */

static void write_array(const ProtobufCFieldDescriptor *field, const uint8_t *message,
                        struct buf *out)
{
    size_t count = *(const size_t *)(message + field->quantifier_offset);
    ProtobufCMessage *const *items = *(ProtobufCMessage *const *const *)(message + field->offset);

    CHECK(field->type == PROTOBUF_C_TYPE_MESSAGE);
    buf_printf(out, "\"%s\":[", field->name);
    for (size_t i = 0; i < count; i++) {
        buf_append(out, ",", i > 0);
        json_message_write(items[i], out);
    }
    buf_append(out, "]", 1);
}

static void write_item(const ProtobufCFieldDescriptor *field, const void *item, struct buf *out)
{
    const char *name = field->name;
    const ProtobufCBinaryData *bytes = item;

    switch (field->type) {
    case PROTOBUF_C_TYPE_UINT64:
        buf_printf(out, "\"%s\":\"%llu\"", name, (unsigned long long)*(const uint64_t *)item);
        break;
    case PROTOBUF_C_TYPE_UINT32:
        buf_printf(out, "\"%s\":%u", name, *(const uint32_t *)item);
        break;
    case PROTOBUF_C_TYPE_BOOL:
        buf_printf(out, "\"%s\":%s", name, *(const protobuf_c_boolean *)item ? "true" : "false");
        break;
    case PROTOBUF_C_TYPE_STRING:
        rest_json_write_bytes(out, name, span_of_string(*(char *const *)item));
        break;
    case PROTOBUF_C_TYPE_BYTES:
        rest_json_write_bytes(out, name, span_of(bytes->data, bytes->len));
        break;
    default:
        CHECK(field->type == PROTOBUF_C_TYPE_MESSAGE);
        buf_printf(out, "\"%s\":", name);
        json_message_write(*(ProtobufCMessage *const *)item, out);
    }
}

static bool is_set(const ProtobufCFieldDescriptor *field, const uint8_t *message)
{
    if (field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF &&
        *(const uint32_t *)(message + field->quantifier_offset) != field->id) {
        return false;
    }
    bool is_pointer =
        field->type == PROTOBUF_C_TYPE_MESSAGE || field->type == PROTOBUF_C_TYPE_STRING;
    return field->label == PROTOBUF_C_LABEL_REPEATED || !is_pointer ||
           *(void *const *)(message + field->offset);
}

void json_message_write(const ProtobufCMessage *message, struct buf *out)
{
    const uint8_t *base = (const uint8_t *)message;
    size_t written = 0;

    buf_append(out, "{", 1);
    for (size_t i = 0; i < message->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &message->descriptor->fields[i];
        if (!is_set(field, base)) {
            continue;
        }
        buf_append(out, ",", written++ > 0);
        if (field->label == PROTOBUF_C_LABEL_REPEATED) {
            write_array(field, base, out);
        } else {
            write_item(field, base + field->offset, out);
        }
    }
    buf_append(out, "}", 1);
}
