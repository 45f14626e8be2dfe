/* Operations that other nodes do: sent to them, many in one multi, and their answers taken over (verb_kv.c). */
#include "base/check.h"
#include "request/verb_kv_private.h"

/* --- Sent */

/* An operation in protocol form. */
struct remade {
    Operation operation;
    Cairn__V1__Attributes attributes;
    Cairn__V1__Session session;
    char user[AUTHOR_USER_BYTES_MAX + 1], claim[AUTHOR_TEXT_BYTES_MAX + 1];
};

/* Copies the text into zeroed room that is large enough. */
static char *remake_text(char *room, struct span text)
{
    return text.size > 0 ? memcpy(room, text.data, text.size) : (char *)protobuf_c_empty_string;
}

/* Writes an operation back into protocol form; its value is the payload piece. */
static Operation *remake_operation(const struct operation *operation, struct remade *room,
                                   struct conn_piece *piece)
{
    Operation *out = &room->operation;
    cairn__v1__operation__init(out);
    out->kind = operation->kind;
    out->key = (ProtobufCBinaryData){ operation->key.size, (uint8_t *)operation->key.data };
    out->consistency =
        operation->is_tentative ? CAIRN__V1__CONSISTENCY__TENTATIVE : operation->consistency;
    out->max_staleness_ms = operation->max_staleness_ms;
    out->is_control = operation->is_control;
    out->space = operation->space;
    out->ack = operation->ack_all ? CAIRN__V1__ACK__ALL : CAIRN__V1__ACK__MAJORITY;
    *piece = (struct conn_piece){ { NULL, 0 }, NULL };
    if (kv_is_follow(operation)) {
        out->version = operation->id;
        out->ancestors = (ProtobufCBinaryData){ operation->ancestors.size,
                                                (uint8_t *)operation->ancestors.data };
    }
    if (kv_is_slice_read(operation)) {
        out->slice_offset = operation->slice_offset;
        out->slice_size = operation->slice_size;
    }
    if (!operation->command) {
        return out;
    }
    struct command command;
    struct err err;
    int status = command_unpack(blob_span(operation->command), &command, &err);
    CHECK(status == 0);
    out->condition = (Cairn__V1__Condition)command.condition;
    out->version = command.condition_version;
    out->fence = command.fence;
    out->guards_xattrs = operation->guards_xattrs;
    out->ancestors =
        (ProtobufCBinaryData){ command.ancestors.size, (uint8_t *)command.ancestors.data };
    out->value_size = (uint32_t)command.value.size;
    *piece = (struct conn_piece){ command.value, operation->command };
    if (command.attributes.mask != 0) {
        attributes_message_pack(&command.attributes, &room->attributes);
        out->attributes = &room->attributes;
    }
    if (command.number != 0 || !author_is_empty(&command.author)) {
        out->session = &room->session;
        cairn__v1__session__init(out->session);
        out->session->id_high = command.session.high;
        out->session->id_low = command.session.low;
        out->session->number = command.number;
        out->session->lowest = command.lowest;
        out->session->client_time = command.client_time;
        out->session->not_after_us = operation->not_after_us;
        out->session->user = remake_text(room->user, command.author.user);
        out->session->claim = remake_text(room->claim, command.author.claim);
    }
    return out;
}

/* Sends all operations that are marked for the link as one multi. False: there is no memory, they
 * stay new. */
static bool forward_marked(struct request *request, struct peer_link *link,
                           struct operation **marked, size_t count)
{
    Cairn__V1__MultiRequest message = CAIRN__V1__MULTI_REQUEST__INIT;
    struct remade *remade;
    struct conn_piece *pieces;
    if (!request_reserve(
            request, count * (sizeof *message.operations + sizeof *remade + sizeof *pieces), 3)) {
        return false;
    }
    message.n_operations = count;
    message.operations = request_take(request, count * sizeof *message.operations);
    remade = request_take(request, count * sizeof *remade);
    pieces = request_take(request, count * sizeof *pieces);
    for (size_t i = 0; i < count; i++) {
        message.operations[i] = remake_operation(marked[i], &remade[i], &pieces[i]);
    }
    struct forward *forward =
        request_forward(request, link, marked[0]->group, VERB_MULTI, &message.base, pieces, count);
    if (!forward) {
        return false;
    }
    forward->operations = marked;
    forward->count = count;
    for (size_t i = 0; i < count; i++) {
        marked[i]->state = OPERATION_FORWARDED;
        request->may_have_written = request->may_have_written || !kv_is_read(marked[i]);
    }
    return true;
}

struct peer_link *kv_choose_link(struct operation *operation, int *status)
{
    if (kv_is_snapshot_read(operation)) {
        return request_link_to_snapshot(operation->request, operation->max_staleness_ms,
                                        operation->group, status);
    }
    if (kv_is_stale_read(operation)) {
        struct peer_link *link = request_link_to_replica(operation->request, operation->group);
        if (link) {
            *status = 0;
            return link;
        }
    }
    return request_link_to(operation->request, operation->group, status);
}

bool kv_forward_to(struct request *request, struct peer_link *link, size_t first)
{
    struct operation **marked =
        request_try_alloc(request, (request->operation_count - first) * sizeof *marked);
    size_t count = 0;
    if (!marked) {
        return false;
    }
    /* The choice depends on the clock, so it could now differ even for the first. */
    marked[count++] = &request->operations[first];
    for (size_t i = first + 1; i < request->operation_count; i++) {
        struct operation *operation = &request->operations[i];
        int status;
        if (operation->state == OPERATION_NEW && kv_choose_link(operation, &status) == link) {
            marked[count++] = operation;
        }
    }
    return forward_marked(request, link, marked, count);
}

/* --- Answered */

/* The node that has served an operation is its primary, unless it names another one. */
static void note_primaries(const struct forward *forward, const Cairn__V1__MultiResponse *message)
{
    struct groups *groups = forward->request->host->groups;
    for (size_t i = 0; i < message->n_results; i++) {
        int status = message->results[i]->status;
        if (status == 0 || status == ERR_NOT_FOUND) {
            groups_note_leader(groups, forward->operations[i]->group, forward->node_id);
        }
    }
    for (size_t i = 0; i < message->n_hints; i++) {
        groups_note_leader(groups, message->hints[i]->group, message->hints[i]->node_id);
    }
}

/* False: there is no memory for the value. */
static bool take_record(struct operation *operation, const OperationResult *from, struct span value)
{
    struct record *record = &operation->record;
    *record = (struct record){ .version = from->version, .time = from->time };
    if (from->meta) {
        attributes_message_unpack(from->meta->attributes, &record->attributes);
        record->version = from->meta->version;
        record->time = from->meta->time;
    }
    uint8_t *copy = arena_try_alloc(&operation->request->arena, value.size);
    if (!copy) {
        return false;
    }
    if (value.size > 0) {
        memcpy(copy, value.data, value.size);
    }
    record->value = span_of(copy, value.size);
    if (operation->kind == CAIRN__V1__OPERATION__KIND__GET_META && from->meta) {
        record->value = span_of(NULL, from->meta->size); /* see record_size */
    }
    operation->has_record = true;
    return true;
}

static void take_result(struct operation *operation, const OperationResult *from, struct span value)
{
    if (request_is_elsewhere(from->status)) {
        kv_ask_again(operation);
        return;
    }
    if (!operation->is_control && kv_is_read(operation) &&
        !outflow_keep_fetched(operation->request, value.size)) {
        kv_finish(operation, ERR_BUSY);
        return;
    }
    operation->staleness_ms = from->staleness_ms;
    operation->text = from->text[0] ? from->text : NULL;
    operation->result = (struct store_result){ .status = from->status,
                                               .version = from->version,
                                               .time = from->time,
                                               .existed = from->existed };
    bool has_memory =
        from->status != 0 || !kv_is_read(operation) || take_record(operation, from, value);
    kv_finish(operation, has_memory ? from->status : ERR_NO_MEMORY);
}

static void fail_forward(struct forward *forward, int status)
{
    for (size_t i = 0; i < forward->count; i++) {
        struct operation *operation = forward->operations[i];
        if (request_is_elsewhere(status)) {
            kv_ask_again(operation);
        } else {
            kv_finish(operation, status);
        }
    }
}

/* 0, ERR_PROTOCOL or ERR_NO_MEMORY. */
static int take_results(struct forward *forward, const struct frame *frame)
{
    struct request *request = forward->request;
    request_set_kind(request, MEM_ANSWER);
    Cairn__V1__MultiResponse *message =
        message_unpack(&cairn__v1__multi_response__descriptor, &request->allocator, frame->message);
    if (!message || message->n_results != forward->count) {
        return request->arena.has_refused ? ERR_NO_MEMORY : ERR_PROTOCOL;
    }
    uint64_t sum = 0;
    for (size_t i = 0; i < message->n_results; i++) {
        sum += message->results[i]->value_size;
    }
    if (sum != frame->payload.size) {
        return ERR_PROTOCOL;
    }
    note_primaries(forward, message);
    if (request_is_elsewhere(message->results[0]->status)) {
        request_forward_refused(forward);
    }
    size_t at = 0;
    for (size_t i = 0; i < message->n_results; i++) {
        size_t size = message->results[i]->value_size;
        take_result(forward->operations[i], message->results[i],
                    span_of(frame->payload.data + at, size));
        at += size;
    }
    return 0;
}

void kv_forward_answered(struct forward *forward, const struct frame *frame)
{
    struct request *request = forward->request;
    int status = frame->status;
    if (status == 0) {
        status = take_results(forward, frame);
        if (status == ERR_NO_MEMORY) { /* as if it had not come */
            kv_forward_lost(forward);
            return;
        }
    }
    if (status != 0) {
        fail_forward(forward, status);
    }
    kv_settle(request);
}

/* Reads, and writes that a session protects, are asked again; other writes may or may not have been
 * applied. */
void kv_forward_lost(struct forward *forward)
{
    struct request *request = forward->request;
    for (size_t i = 0; i < forward->count; i++) {
        struct operation *operation = forward->operations[i];
        if (kv_is_read(operation) || operation->has_session) {
            operation->maybe_applied = !kv_is_read(operation);
            kv_ask_again(operation);
        } else {
            kv_finish(operation, ERR_UNKNOWN_OUTCOME);
        }
    }
    kv_settle(request);
}
