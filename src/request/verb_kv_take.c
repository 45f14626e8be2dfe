/* Requests on keys as they come in: judged, and taken apart into operations (verb_kv.c). A get in its usual form has a short way. */
#include <stdio.h>

#include "base/batch_note.h"
#include "base/file_id.h"
#include "base/internal_key.h"
#include "base/patch.h"
#include "request/files/tickets.h"
#include "base/units.h"
#include "request/held_payloads.h"
#include "request/sampler.h"
#include "request/verb_kv_private.h"

static int judge_key(size_t size)
{
    return size == 0 ? ERR_KEY_EMPTY : size > LIMIT_KEY_BYTES ? ERR_KEY_TOO_LONG : 0;
}

/* Whether the operation has only a part of its value; the version that it names has the rest. */
static bool is_partial(const Operation *from)
{
    return from->condition == CAIRN__V1__CONDITION__APPEND ||
           from->condition == CAIRN__V1__CONDITION__PATCH;
}

/* Returns 0, ERR_NO_MEMORY, ERR_BUSY, or ERR_BAD_REQUEST if the operation has parts that its kind
 * cannot. */
static int make_command(struct operation *operation, const Operation *from, struct span value)
{
    static const uint8_t types[] = {
        [CAIRN__V1__OPERATION__KIND__PUT] = COMMAND_PUT,
        [CAIRN__V1__OPERATION__KIND__DELETE] = COMMAND_DELETE,
        [CAIRN__V1__OPERATION__KIND__SETATTR] = COMMAND_SETATTR,
    };
    struct command command = {
        .type = operation->space == CAIRN__V1__SPACE__CHUNKS    ? COMMAND_CHUNK
                : operation->space == CAIRN__V1__SPACE__UPLOADS ? COMMAND_UPLOAD
                                                                : types[from->kind],
        .feature_level = (uint16_t)operation->request->host->groups->topology->feature_level,
        .condition = (uint8_t)from->condition,
        .condition_version = from->condition == CAIRN__V1__CONDITION__VERSION || is_partial(from) ||
                                     from->condition == CAIRN__V1__CONDITION__FILE_ID
                                 ? from->version
                                 : 0,
        .ancestors = span_of(from->ancestors.data, from->ancestors.len),
        .key = operation->key,
        .value = value,
        .fence = from->fence,
    };
    if (from->session) {
        command.session = (struct session_id){ from->session->id_high, from->session->id_low };
        command.number = from->session->number;
        command.lowest = from->session->lowest;
        command.client_time = from->session->client_time;
        operation->has_session = command.number != 0;
        operation->not_after_us = operation->has_session ? from->session->not_after_us : 0;
    }
    if (command.type <= COMMAND_SETATTR && !from->is_control &&
        !request_take_author(operation->request, from->session, &command.author)) {
        return ERR_BAD_REQUEST;
    }
    const struct request_origin *origin = operation->request->origin; /* NULL: the node itself */
    struct request_client *client = origin ? origin->client : NULL;
    if (client && value.size > 0 && span_has_prefix(command.key, span_of_string(INTERNAL_XATTRS))) {
        client->has_stored_list = true;
    }
    attributes_message_unpack(from->attributes, &command.attributes);
    if (command.type != COMMAND_PUT) {
        command.attributes.form = FORM_INLINE;
    } else if (command.attributes.form != FORM_INLINE) {
        attributes_carry_reference(&command.attributes);
    }
    if (command.attributes.stamp != 0 && command.feature_level < LEVEL_0_8) {
        return ERR_BUSY; /* the client has learnt of the new level before this node */
    }
    if (!command_is_sound(&command)) {
        return ERR_BAD_REQUEST;
    }
    struct mem_gate *gate = env_gate(operation->request->host->env, MEM_REQUEST);
    operation->command = command_try_pack(&command, gate);
    return operation->command ? 0 : ERR_NO_MEMORY;
}

/* What belongs to large values: 0, or why not. */
static int judge_large(const struct request *request, const Operation *from, struct span value)
{
    struct reference reference;
    uint64_t most = request->host->value_bytes_max;
    bool is_reference = from->attributes && from->attributes->form != FORM_INLINE &&
                        from->kind == CAIRN__V1__OPERATION__KIND__PUT;
    if (from->space == CAIRN__V1__SPACE__KEYS && !is_reference) {
        return 0;
    }
    if (from->space == CAIRN__V1__SPACE__KEYS) {
        return from->is_control || !reference_unpack(value, &reference) ? ERR_BAD_REQUEST
               : reference.size > most                                  ? ERR_VALUE_TOO_LARGE
                                                                        : 0;
    }
    bool is_chunk = from->space == CAIRN__V1__SPACE__CHUNKS;
    if (from->space > CAIRN__V1__SPACE__UPLOADS || from->is_control || from->attributes ||
        from->condition != CAIRN__V1__CONDITION__NONE ||
        (is_chunk && from->key.len != CHUNK_KEY_BYTES)) {
        return ERR_BAD_REQUEST;
    }
    if (is_chunk && (from->kind == CAIRN__V1__OPERATION__KIND__GET ||
                     from->kind == CAIRN__V1__OPERATION__KIND__GET_META)) {
        return 0;
    }
    if (from->kind != CAIRN__V1__OPERATION__KIND__PUT ||
        (is_chunk ? value.size == 0 || value.size > CHUNK_BYTES_MAX : value.size != UPLOAD_BYTES)) {
        return ERR_BAD_REQUEST;
    }
    /* What comes in the end is judged again: this is to spare the way. */
    return !is_chunk && (get_u32(value.data + UPLOAD_BYTES - 4) > LIMIT_UPLOAD_CHUNKS ||
                         get_u64(value.data + REFERENCE_UPLOAD_BYTES + 4) > most)
               ? ERR_VALUE_TOO_LARGE
               : 0;
}

/* The limit by which judge_operation refused a value. NULL: out of memory. */
static const char *name_value_limit(struct request *request, struct span value)
{
    enum { TEXT_BYTES = 80 };
    char size[UNITS_TEXT_BYTES];
    if (value.size > LIMIT_VALUE_BYTES) {
        return "8 MiB in one request";
    }
    char *text = request_try_alloc(request, TEXT_BYTES);
    if (text) {
        snprintf(text, TEXT_BYTES, "%s (this node's --value-bytes)",
                 units_format_bytes(request->host->value_bytes_max, size));
    }
    return text;
}

static int judge_follow(const Operation *from)
{
    bool asks_time =
        from->consistency == CAIRN__V1__CONSISTENCY__SNAPSHOT && from->version == BATCH_KEY_NOTE_ID;
    bool is_sound = from->kind == CAIRN__V1__OPERATION__KIND__GET && !from->is_control &&
                    (from->consistency == CAIRN__V1__CONSISTENCY__LINEARIZABLE || asks_time) &&
                    ancestors_are_sound(span_of(from->ancestors.data, from->ancestors.len));
    return is_sound ? 0 : ERR_BAD_REQUEST;
}

/* Returns what is wrong with a patch, or NULL. Access to internal keys other than linked inodes is
 * judged by their whole values. */
static const char *find_patch_fault(const Operation *from, struct span value)
{
    struct span key = span_of(from->key.data, from->key.len);
    return internal_key_is_inside(key) && internal_key_parse(key).kind != INTERNAL_CONTENT
               ? "lock tables, sessions, uploads and attribute lists cannot be patched"
               : patch_find_fault(value);
}

static int judge_partial(const Operation *from, struct span value)
{
    bool is_patch = from->condition == CAIRN__V1__CONDITION__PATCH;
    if (from->kind != CAIRN__V1__OPERATION__KIND__PUT || from->space != CAIRN__V1__SPACE__KEYS ||
        from->is_control || (from->attributes && from->attributes->form != FORM_INLINE) ||
        (is_patch ? find_patch_fault(from, value) != NULL
                  : internal_key_is_inside(span_of(from->key.data, from->key.len)))) {
        return ERR_BAD_REQUEST;
    }
    return 0;
}

static int judge_operation(const struct request *request, const Operation *from, struct span value)
{
    if (from->is_control && kv_is_multi(request) && !request->origin->is_node) {
        return ERR_BAD_REQUEST;
    }
    if (value.size > LIMIT_VALUE_BYTES) {
        return ERR_VALUE_TOO_LARGE;
    }
    if (from->space == CAIRN__V1__SPACE__NOTES) {
        return judge_follow(from);
    }
    if ((from->condition > CAIRN__V1__CONDITION__PRESENT && !is_partial(from) &&
         from->condition != CAIRN__V1__CONDITION__FILE_ID) ||
        from->kind > CAIRN__V1__OPERATION__KIND__SETATTR || from->ack > CAIRN__V1__ACK__ALL ||
        (from->session && from->session->number != 0 &&
         from->session->lowest > from->session->number)) {
        return ERR_BAD_REQUEST;
    }
    return is_partial(from) ? judge_partial(from, value) : judge_large(request, from, value);
}

/* A write is judged like an item of a transaction. */
static int judge_write(struct request *request, const Operation *from, struct span value)
{
    if (!request_is_judged(request)) {
        return 0;
    }
    struct batch_item write = { .kind = from->kind == CAIRN__V1__OPERATION__KIND__PUT ? BATCH_PUT
                                        : from->kind == CAIRN__V1__OPERATION__KIND__DELETE
                                            ? BATCH_DELETE
                                            : BATCH_SETATTR,
                                .condition = (uint8_t)from->condition,
                                .version = from->version,
                                .fence = from->fence,
                                .key = span_of(from->key.data, from->key.len),
                                .value = value };
    attributes_message_unpack(from->attributes, &write.attributes);
    if (is_partial(from)) {
        write.condition = BATCH_IF_VERSION;
    }
    /* Uploads are for large values, which lists, sessions and lock tables never are. */
    if (from->space != CAIRN__V1__SPACE__KEYS) {
        write.attributes.form = FORM_REFERENCE;
    }
    return request_judge_write(request, &write);
}

static int judge_read(struct request *request, const struct operation *operation)
{
    if (!kv_is_past_read(operation) || !request_is_judged(request)) {
        return request_judge_read(request, operation->key);
    }
    return tickets_may_read_past(request, operation->key, kv_past_time(operation))
               ? 0
               : request_deny(request, "read", operation->key);
}

/* What every operation has; kind, key and consistency are filled. `from` may be NULL for a read.
 * False: it is bad, or was (status), and done with that error. */
static bool begin_operation(struct request *request, struct operation *operation,
                            const Operation *from, struct span value, int status)
{
    operation->request = request;
    operation->state = OPERATION_NEW;
    int key_status = judge_key(operation->key.size);
    status = key_status != 0 ? key_status : status;
    if (status == 0 && operation->consistency > CAIRN__V1__CONSISTENCY__SNAPSHOT) {
        bool is_of_key = operation->space == CAIRN__V1__SPACE__KEYS && !operation->is_control;
        if (operation->consistency == CAIRN__V1__CONSISTENCY__TENTATIVE && kv_is_read(operation) &&
            is_of_key) {
            operation->consistency = CAIRN__V1__CONSISTENCY__LEASE;
            operation->is_tentative = true;
        } else if (!kv_is_past_read(operation) || !is_of_key || operation->max_staleness_ms == 0) {
            status = ERR_BAD_REQUEST;
        }
    }
    if (status == 0 && !operation->is_control && !kv_is_read(operation)) {
        status = request_judge_writer(request);
        operation->text = status != 0 ? request->refused : NULL;
    }
    if (status == 0 && kv_is_notes_read(operation) && !request_is_by_admin(request)) {
        status = ERR_DENIED; /* an upload's id is enough to read its chunks */
    }
    if (status == 0 && !operation->is_control && operation->space != CAIRN__V1__SPACE__CHUNKS) {
        status = kv_is_read(operation) || !from ? judge_read(request, operation)
                                                : judge_write(request, from, value);
        /* The sender of a transaction cannot tell for which of its keys an upload was denied. */
        if (status == ERR_DENIED &&
            span_has_prefix(operation->key, span_of_string(INTERNAL_UPLOAD))) {
            operation->text = request->refused;
        }
    }
    if (status != 0) {
        operation->has_record = false;
        kv_finish(operation, status);
        return false;
    }
    const struct topology *topology = request->host->groups->topology;
    operation->group = operation->is_control
                           ? 0
                           : topology->partitions[topology_locate(topology, operation->key)].group;
    return true;
}

/* Fills one operation; a bad one is done at once with its error. */
static void take_operation(struct request *request, struct operation *operation,
                           const Operation *from, struct span value)
{
    Operation emptying;
    Cairn__V1__Attributes marker;
    if (from->kind == CAIRN__V1__OPERATION__KIND__DELETE &&
        tickets_keep_record(request, span_of(from->key.data, from->key.len))) {
        attributes_message_pack(
            &(struct attributes){ .mask = ATTRIBUTE_FLAGS, .flags = RECORD_DIRECTORY }, &marker);
        emptying = *from;
        emptying.kind = CAIRN__V1__OPERATION__KIND__PUT;
        emptying.attributes = &marker;
        from = &emptying;
        value = span_of(NULL, 0);
    }
    operation->kind = from->kind;
    operation->key = span_of(from->key.data, from->key.len);
    operation->consistency = from->consistency;
    operation->max_staleness_ms = from->max_staleness_ms;
    operation->ack_all = from->ack == CAIRN__V1__ACK__ALL;
    operation->is_control = from->is_control;
    operation->guards_xattrs = from->guards_xattrs;
    operation->space = from->space;
    operation->id = from->version;
    operation->slice_offset = from->slice_offset;
    operation->slice_size = from->slice_size;
    operation->ancestors = span_of(from->ancestors.data, from->ancestors.len);
    int status = judge_operation(request, from, value);
    if (begin_operation(request, operation, from, value, status) && !kv_is_read(operation)) {
        sampler_note_write(operation, value.size);
        int failure = make_command(operation, from, value);
        if (failure != 0) {
            kv_finish(operation, failure);
        }
    }
    if (status == ERR_VALUE_TOO_LARGE && operation->status == status) {
        operation->text = name_value_limit(request, value);
    } else if (status == ERR_BAD_REQUEST && operation->status == status &&
               from->condition == CAIRN__V1__CONDITION__PATCH) {
        operation->text = find_patch_fault(from, value);
    }
}

static const ProtobufCBinaryData no_place;

/* False: they are malformed, or there is no memory. */
static bool take_tickets(struct request *request, ProtobufCBinaryData tickets,
                         ProtobufCBinaryData lock_place)
{
    return tickets.len + lock_place.len == 0 ||
           tickets_take(request, tickets, lock_place, span_of(NULL, 0)) == 0;
}

static bool take_multi(struct request *request, const Cairn__V1__MultiRequest *message,
                       struct span payload)
{
    if (message->n_operations == 0 || message->n_operations > LIMIT_MULTI_OPERATIONS) {
        request_fail(request, message->n_operations ? ERR_LIMIT : ERR_BAD_REQUEST,
                     "a batch must have 1 to 1024 operations");
        return false;
    }
    uint64_t sum = 0;
    for (size_t i = 0; i < message->n_operations; i++) {
        sum += message->operations[i]->value_size;
    }
    if (sum != payload.size) {
        request_fail(request, ERR_BAD_REQUEST, "value sizes do not add up to the payload");
        return false;
    }
    size_t size_all = message->n_operations * sizeof *request->operations;
    request->operations = request_try_alloc(request, size_all);
    if (!request->operations) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return false;
    }
    request->operation_count = request->unfinished = message->n_operations;
    size_t at = 0;
    for (size_t i = 0; i < message->n_operations; i++) {
        size_t size = message->operations[i]->value_size;
        take_operation(request, &request->operations[i], message->operations[i],
                       span_of(payload.data + at, size));
        at += size;
    }
    return true;
}

/* The single verbs, as an operation. False: malformed. */
static bool take_single(struct request *request, const struct frame *frame, Operation *out)
{
    ProtobufCAllocator *allocator = &request->allocator;
    cairn__v1__operation__init(out);
    if (frame->verb == VERB_GET) {
        Cairn__V1__GetRequest *get =
            message_unpack(&cairn__v1__get_request__descriptor, allocator, frame->message);
        if (get) {
            out->kind = get->meta_only ? CAIRN__V1__OPERATION__KIND__GET_META
                                       : CAIRN__V1__OPERATION__KIND__GET;
            out->key = get->key;
            out->consistency = get->consistency;
            out->max_staleness_ms = get->max_staleness_ms;
            out->space = get->space;
            out->version = get->id;
            out->ancestors = get->ancestors;
            out->slice_offset = get->slice_offset;
            out->slice_size = get->slice_size;
            request->subject = span_of(get->file.data, get->file.len);
        }
        return get != NULL && take_tickets(request, get->tickets, get->lock_place);
    }
    if (frame->verb == VERB_PUT) {
        Cairn__V1__PutRequest *put =
            message_unpack(&cairn__v1__put_request__descriptor, allocator, frame->message);
        if (put) {
            out->kind = CAIRN__V1__OPERATION__KIND__PUT;
            out->key = put->key;
            out->condition = put->condition;
            out->version = put->version;
            out->attributes = put->attributes;
            out->session = put->session;
            out->ack = put->ack;
            out->fence = put->fence;
            out->space = put->space;
            out->ancestors = put->ancestors;
            request->subject = span_of(put->file.data, put->file.len);
        }
        return put != NULL && take_tickets(request, put->tickets, put->lock_place);
    }
    if (frame->verb == VERB_DELETE) {
        Cairn__V1__DeleteRequest *delete =
            message_unpack(&cairn__v1__delete_request__descriptor, allocator, frame->message);
        if (delete) {
            out->kind = CAIRN__V1__OPERATION__KIND__DELETE;
            out->key = delete->key;
            out->condition = delete->condition;
            out->version = delete->version;
            out->session = delete->session;
            out->ack = delete->ack;
            out->fence = delete->fence;
            out->guards_xattrs = delete->guards_xattrs;
        }
        return delete != NULL && take_tickets(request, delete->tickets, delete->lock_place);
    }
    Cairn__V1__SetattrRequest *setattr =
        message_unpack(&cairn__v1__setattr_request__descriptor, allocator, frame->message);
    if (setattr) {
        out->kind = CAIRN__V1__OPERATION__KIND__SETATTR;
        out->key = setattr->key;
        out->condition = setattr->condition;
        out->version = setattr->version;
        out->attributes = setattr->attributes;
        out->session = setattr->session;
        out->ack = setattr->ack;
        out->fence = setattr->fence;
    }
    return setattr != NULL && take_tickets(request, setattr->tickets, no_place);
}

/* A get in its usual form, as most requests are. False: there is no memory for its key. */
static bool take_get(struct request *request, const struct get_question *get)
{
    struct operation *operation = &request->single;
    uint8_t *key = get->key.size <= sizeof request->small_key
                       ? request->small_key
                       : arena_try_alloc(&request->arena, get->key.size);
    if (!key) {
        return false;
    }
    if (get->key.size > 0) {
        memcpy(key, get->key.data, get->key.size);
    }
    operation->kind =
        get->meta_only ? CAIRN__V1__OPERATION__KIND__GET_META : CAIRN__V1__OPERATION__KIND__GET;
    operation->key = span_of(key, get->key.size);
    operation->consistency = (Cairn__V1__Consistency)get->consistency;
    operation->max_staleness_ms = get->max_staleness_ms;
    begin_operation(request, operation, NULL, span_of(NULL, 0), 0);
    return true;
}

/* Any single verb. False: malformed, or there is no memory for it. */
static bool take_other(struct request *request, const struct frame *frame)
{
    Operation operation;
    if (!take_single(request, frame, &operation)) {
        return false;
    }
    struct span payload = frame->payload;
    int status = held_payloads_exchange(request, operation.session, &payload);
    if (status != 0) {
        request->single.request = request;
        request->single.kind = operation.kind;
        kv_finish(&request->single, status);
    } else {
        take_operation(request, &request->single, &operation, payload);
    }
    return true;
}

void kv_start_get(struct request *request, const struct get_question *get)
{
    request->operations = &request->single;
    request->operation_count = request->unfinished = 1;
    if (take_get(request, get)) {
        kv_dispatch(request);
    } else {
        request_fail_unpack(request);
    }
}

void kv_start_control(struct request *request, const Operation *operation, struct span value)
{
    request->handler = &verb_kv;
    request->operations = &request->single;
    request->operation_count = request->unfinished = 1;
    take_operation(request, &request->single, operation, value);
    kv_dispatch(request);
}

void kv_start(struct request *request, const struct frame *frame)
{
    struct get_question get;
    if (kv_is_multi(request)) {
        Cairn__V1__MultiRequest *message = message_unpack(&cairn__v1__multi_request__descriptor,
                                                          &request->allocator, frame->message);
        if (!message || !take_tickets(request, message->tickets, no_place)) {
            request_fail_unpack(request);
            return;
        }
        if (!take_multi(request, message, frame->payload)) {
            return;
        }
    } else if (frame->verb == VERB_GET && get_question_unpack(frame->message, &get)) {
        kv_start_get(request, &get);
        return;
    } else {
        request->operations = &request->single;
        request->operation_count = request->unfinished = 1;
        if (!take_other(request, frame)) {
            request_fail_unpack(request);
            return;
        }
    }
    kv_dispatch(request);
}
