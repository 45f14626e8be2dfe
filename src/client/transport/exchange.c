/* Operations to frames and frames to results.
 *
 * An operation submitted alone travels as its own verb; operations submitted together travel as
 * MULTI, as many as fit (LIMIT_MULTI_OPERATIONS, CORE_MULTI_BYTES). Each is judged by its own
 * status: finished, or repeated alone. Gets that were submitted alone and leave together share a
 * frame (GETS) and nothing else: each has its flight, and is answered when it is ready.
 *
 * Invariants
 *   E1  An answer is read to its end before anything of it is used: a malformed one changes
 *       nothing. */
#include <stdio.h>

#include "base/hlc.h"
#include "client/core_private.h"
#include "client/files/ticket_cache.h"
#include "client/reference_keys.h"
#include "client/write_session.h"
#include "client/snapshot/tentative.h"
#include "client/write_outcome.h"
#include "wire/attributes_message.h"
#include "wire/gets_page.h"

/* The count of a MULTI bounds its message: a key, a session, attributes and the tags between. */
_Static_assert((uint64_t)LIMIT_MULTI_OPERATIONS *(LIMIT_KEY_BYTES + 200 + AUTHOR_TEXT_BYTES_MAX +
                                                  3 * TICKET_BYTES) < LIMIT_MESSAGE_BYTES,
               "a MULTI's message fits");

/* --- Sending */

struct packed_write {
    Cairn__V1__Session session;
    Cairn__V1__Attributes attributes;
    bool has_attributes;
};

/* The client time is fixed when the write first leaves, not earlier: while it waited for a link the
 * cluster's time may have gone on by more than a retry's age. Nor later, but for what
 * write_outcome.h says. */
static void pack_write(struct core *core, struct operation *operation, struct packed_write *out)
{
    if (operation->client_time == 0) {
        operation->client_time = core->time;
    }
    Cairn__V1__Session session = CAIRN__V1__SESSION__INIT;
    session.id_high = core->session.id_high;
    session.id_low = operation->session_low;
    session.number = operation->number;
    session.lowest = session_lowest(core, operation);
    session.not_after_us = operation->not_after_us;
    session.client_time = operation->client_time;
    if (operation->claim) {
        session.claim = operation->claim;
    }
    out->session = session;
    struct attributes attributes = attributes_of_caller(&operation->attributes);
    if (operation->verb != CAIRN_DELETE) {
        attributes_set_identity(&attributes, operation->id, operation->ctime_us);
        attributes_set_stamp(&attributes,
                             core_has_stamps(core) ? record_stamp_stated(&operation->attributes) : 0);
    }
    if (operation->is_reference) {
        attributes_carry_reference(&attributes);
    }
    attributes_message_pack(&attributes, &out->attributes);
    out->has_attributes = attributes.mask != 0;
}

/* Whether the write may take so long to arrive that it misses its guard's deadline. */
static bool may_be_held(const struct operation *operation)
{
    return operation->is_bulk && operation->not_after_us != 0 && !operation->is_staged;
}

/* Returns what to send of a put's or a transaction's payload (request/held_payloads.h). */
static struct span choose_payload(struct operation *operation, const struct link *link,
                                  struct span payload, Cairn__V1__Session *session)
{
    operation->omits_payload = operation->held_at != 0 && operation->held_at == link->node_id;
    operation->held_at = 0;
    if (operation->omits_payload) {
        session->payload = CAIRN__V1__SESSION__PAYLOAD__HELD;
        return span_of(NULL, 0);
    }
    if (may_be_held(operation)) {
        session->payload = CAIRN__V1__SESSION__PAYLOAD__MAY_BE_HELD;
    }
    return payload;
}

static ProtobufCBinaryData binary(struct span span)
{
    return (ProtobufCBinaryData){ span.size, (uint8_t *)(uintptr_t)span.data };
}

static ProtobufCBinaryData file_of(const struct operation *operation)
{
    return binary(span_of(operation->key.data + operation->key.size, operation->file_size));
}

static struct tickets_shown show(struct core *core, struct link *link,
                                 const struct operation *operation)
{
    return tickets_show(core, link, &operation, 1);
}

/* A read that the short form of a get cannot express. */
static bool is_special_read(const struct operation *operation)
{
    return operation->space != CAIRN__V1__SPACE__KEYS || internal_key_is_inside(operation->key);
}

/* Whether a lease read is sent as a tentative read; see cairn_check_lease_reads. */
static bool is_checked_later(const struct core *core, const struct operation *operation)
{
    return core->checks_lease_reads && operation->consistency == CAIRN_LEASE &&
           operation->space == CAIRN__V1__SPACE__KEYS;
}

static uint8_t sent_consistency(const struct core *core, const struct operation *operation)
{
    return is_checked_later(core, operation) ? CORE_TENTATIVE : operation->consistency;
}

static void send_special_read(struct core *core, struct link *link, struct frame *frame,
                              const struct operation *operation)
{
    Cairn__V1__GetRequest get = CAIRN__V1__GET_REQUEST__INIT;
    get.key = binary(operation->key);
    get.consistency = (Cairn__V1__Consistency)sent_consistency(core, operation);
    get.space = (Cairn__V1__Space)operation->space;
    get.id = operation->id;
    get.slice_offset = operation->slice_offset;
    get.slice_size = operation->slice_size;
    get.file = file_of(operation);
    get.ancestors = binary(operation->ancestors);
    get.meta_only = operation->verb == CAIRN_GET_META;
    get.max_staleness_ms = operation->max_staleness_ms;
    struct tickets_shown shown = show(core, link, operation);
    get.tickets = shown.tickets;
    get.lock_place = shown.lock_place;
    link_send_frame(core, link, frame, &get.base, NULL, 0);
}

static void send_read(struct core *core, struct link *link, struct frame *frame,
                      const struct operation *operation)
{
    if (is_special_read(operation)) {
        send_special_read(core, link, frame, operation);
        return;
    }
    struct get_question get = { .key = operation->key,
                                .consistency = sent_consistency(core, operation),
                                .meta_only = operation->verb == CAIRN_GET_META,
                                .max_staleness_ms = operation->max_staleness_ms };
    uint8_t packed[GET_QUESTION_BYTES];
    frame->message = span_of(packed, get_question_pack(&get, packed));
    link_send_packed(core, link, frame);
}

static void send_put(struct core *core, struct link *link, struct frame *frame,
                     struct operation *operation, struct packed_write *write)
{
    Cairn__V1__PutRequest put = CAIRN__V1__PUT_REQUEST__INIT;
    put.key = binary(operation->key);
    put.condition = (Cairn__V1__Condition)operation->condition;
    put.version = operation->version;
    put.ancestors = binary(operation->ancestors);
    put.attributes = write->has_attributes ? &write->attributes : NULL;
    put.session = &write->session;
    put.ack = (Cairn__V1__Ack)operation->ack;
    put.space = (Cairn__V1__Space)operation->space;
    put.fence = operation->fence;
    put.file = file_of(operation);
    struct tickets_shown shown = show(core, link, operation);
    put.tickets = shown.tickets;
    put.lock_place = shown.lock_place;
    struct span value = operation->value;
    if (operation->appended > 0) {
        put.condition = CAIRN__V1__CONDITION__APPEND;
        write->attributes.form = FORM_INLINE; /* the record keeps its form */
        value = span_of(value.data + value.size - operation->appended, operation->appended);
    }
    value = choose_payload(operation, link, value, &write->session);
    /* Apart from those of variable size, about 30 fields of at most 11 bytes each. */
    enum { FIXED_BYTES_MAX = 1024 };
    size_t size_max = FIXED_BYTES_MAX + AUTHOR_TEXT_BYTES_MAX + put.key.len + put.ancestors.len +
                      put.tickets.len + put.lock_place.len + put.file.len;
    link_send_bounded(core, link, frame, &put.base, size_max, value);
}

static void send_delete(struct core *core, struct link *link, struct frame *frame,
                        const struct operation *operation, struct packed_write *write)
{
    Cairn__V1__DeleteRequest delete = CAIRN__V1__DELETE_REQUEST__INIT;
    delete.key = binary(operation->key);
    delete.condition = (Cairn__V1__Condition)operation->condition;
    delete.version = operation->version;
    delete.session = &write->session;
    delete.ack = (Cairn__V1__Ack)operation->ack;
    delete.fence = operation->fence;
    delete.guards_xattrs = operation_guards_xattrs(core, operation);
    struct tickets_shown shown = show(core, link, operation);
    delete.tickets = shown.tickets;
    delete.lock_place = shown.lock_place;
    link_send_frame(core, link, frame, &delete.base, NULL, 0);
}

static void send_setattr(struct core *core, struct link *link, struct frame *frame,
                         const struct operation *operation, struct packed_write *write)
{
    Cairn__V1__SetattrRequest setattr = CAIRN__V1__SETATTR_REQUEST__INIT;
    setattr.key = binary(operation->key);
    setattr.attributes = &write->attributes;
    setattr.condition = (Cairn__V1__Condition)operation->condition;
    setattr.version = operation->version;
    setattr.session = &write->session;
    setattr.ack = (Cairn__V1__Ack)operation->ack;
    setattr.fence = operation->fence;
    setattr.tickets = show(core, link, operation).tickets;
    link_send_frame(core, link, frame, &setattr.base, NULL, 0);
}

static void send_staged(struct core *core, struct link *link, struct frame *frame,
                        const struct operation *operation, Cairn__V1__TxnRequest *txn)
{
    const uint8_t *at = operation->value.data;
    size_t count = (operation->value.size - 8) / 8;
    Cairn__V1__StagedPart *parts = arena_try_alloc(&core->arena, count * sizeof *parts);
    txn->parts = arena_try_alloc(&core->arena, count * sizeof *txn->parts);
    if (!parts || !txn->parts) {
        link->is_starved = true;
        return;
    }
    txn->staged = get_u64(at);
    txn->n_parts = count;
    for (size_t i = 0; i < count; i++) {
        cairn__v1__staged_part__init(&parts[i]);
        parts[i].group = get_u32(at + 8 + i * 8);
        parts[i].pieces = get_u32(at + 12 + i * 8) & ~STAGE_EARLY;
        parts[i].is_early = (get_u32(at + 12 + i * 8) & STAGE_EARLY) != 0;
        txn->parts[i] = &parts[i];
    }
    link_send_frame(core, link, frame, &txn->base, NULL, 0);
}

static void send_txn(struct core *core, struct link *link, struct frame *frame,
                     struct operation *operation, struct packed_write *write)
{
    Cairn__V1__TxnRequest txn = CAIRN__V1__TXN_REQUEST__INIT;
    txn.session = &write->session;
    txn.is_patient = operation->is_patient;
    txn.guards_xattrs = operation_guards_xattrs(core, operation);
    if (operation->is_staged) {
        send_staged(core, link, frame, operation, &txn);
        return;
    }
    struct tickets_shown shown = show(core, link, operation);
    txn.tickets = shown.tickets;
    txn.lock_place = shown.lock_place;
    struct span items = choose_payload(operation, link, operation->value, &write->session);
    link_send_frame(core, link, frame, &txn.base, &items, 1);
}

static void send_piece(struct core *core, struct link *link, struct frame *frame,
                       const struct operation *operation)
{
    size_t size = get_u32(operation->value.data);
    struct span message = span_of(operation->value.data + 4, size);
    struct span items = span_of(operation->value.data + 4 + size, operation->value.size - 4 - size);
    ProtobufCBinaryData tickets = show(core, link, operation).tickets;
    if (tickets.len == 0) {
        frame->message = message;
        frame->payload = items;
        link_send_packed(core, link, frame);
        return;
    }
    Cairn__V1__StageRequest *stage =
        message_unpack(&cairn__v1__stage_request__descriptor, &core->allocator, message);
    if (!stage) {
        link->is_starved = true;
        return;
    }
    stage->tickets = tickets;
    link_send_frame(core, link, frame, &stage->base, &items, 1);
}

static void send_log(struct core *core, struct link *link, struct frame *frame,
                     const struct operation *operation)
{
    ProtobufCBinaryData tickets = show(core, link, operation).tickets;
    frame->message = operation->value;
    frame->payload = span_of(tickets.data, tickets.len);
    link_send_packed(core, link, frame);
}

/* For a link that can't send it now. */
static void exchange_put_back(struct link *link, struct operation *operation)
{
    operation->state = OPERATION_QUEUED;
    list_prepend(&link->queue, &operation->node);
}

static void exchange_send_one(struct core *core, struct link *link, struct operation *operation)
{
    static const uint16_t verbs[] = { [CAIRN_GET] = VERB_GET,         [CAIRN_GET_META] = VERB_GET,
                                      [CAIRN_PUT] = VERB_PUT,         [CAIRN_DELETE] = VERB_DELETE,
                                      [CAIRN_SETATTR] = VERB_SETATTR, [CORE_TXN] = VERB_TXN,
                                      [CORE_OUTCOME] = VERB_OUTCOME,  [CORE_STAGE] = VERB_STAGE,
                                      [CORE_SNAPSHOT] = VERB_SNAPSHOT,
                                      [CORE_VALIDATE] = VERB_VALIDATE,
                                      [CORE_LOG] = VERB_LOG };
    struct flight *flight = link_add_flight(core, link, verbs[operation->verb], 1);
    if (!flight) {
        exchange_put_back(link, operation);
        return;
    }
    operation_hook(operation, flight, 0);
    flight->opens_snapshot = operation->verb == CORE_SNAPSHOT && operation->value.size == 0;
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = flight->verb,
                           .request_id = flight->id,
                           .deadline_ms = operation_node_deadline_ms(core, operation) };
    struct packed_write write;
    if (operation->is_write) {
        pack_write(core, operation, &write);
    }
    switch (operation->verb) {
    case CORE_TXN:
        send_txn(core, link, &frame, operation, &write);
        break;
    case CORE_OUTCOME:
    case CORE_SNAPSHOT:
    case CORE_VALIDATE:
        frame.message = operation->value;
        link_send_packed(core, link, &frame);
        break;
    case CORE_LOG:
        send_log(core, link, &frame, operation);
        break;
    case CORE_STAGE:
        send_piece(core, link, &frame, operation);
        break;
    case CAIRN_GET:
    case CAIRN_GET_META:
        send_read(core, link, &frame, operation);
        break;
    case CAIRN_PUT:
        send_put(core, link, &frame, operation, &write);
        break;
    case CAIRN_DELETE:
        send_delete(core, link, &frame, operation, &write);
        break;
    case CAIRN_SETATTR:
        send_setattr(core, link, &frame, operation, &write);
        break;
    }
}

static void pack_operation(struct core *core, struct operation *operation,
                           struct packed_write *write, Cairn__V1__Operation *out)
{
    static const Cairn__V1__Operation__Kind kinds[] = {
        [CAIRN_GET] = CAIRN__V1__OPERATION__KIND__GET,
        [CAIRN_GET_META] = CAIRN__V1__OPERATION__KIND__GET_META,
        [CAIRN_PUT] = CAIRN__V1__OPERATION__KIND__PUT,
        [CAIRN_DELETE] = CAIRN__V1__OPERATION__KIND__DELETE,
        [CAIRN_SETATTR] = CAIRN__V1__OPERATION__KIND__SETATTR
    };
    cairn__v1__operation__init(out);
    out->kind = kinds[operation->verb];
    out->key = binary(operation->key);
    out->value_size = (uint32_t)operation->value.size;
    out->condition = (Cairn__V1__Condition)operation->condition;
    out->version = operation->version;
    out->consistency = (Cairn__V1__Consistency)sent_consistency(core, operation);
    out->max_staleness_ms = operation->max_staleness_ms;
    if (operation->is_write) {
        out->ack = (Cairn__V1__Ack)operation->ack;
        out->fence = operation->fence;
        out->guards_xattrs = operation_guards_xattrs(core, operation);
        pack_write(core, operation, write);
        out->session = &write->session;
        out->attributes = write->has_attributes ? &write->attributes : NULL;
    }
}

/* Sends the first operations of the list as one MULTI. */
static void exchange_send_multi(struct core *core, struct link *link, struct operation **operations,
                                uint32_t count)
{
    Cairn__V1__MultiRequest request = CAIRN__V1__MULTI_REQUEST__INIT;
    struct span *payloads = arena_try_alloc(&core->arena, count * sizeof *payloads);
    Cairn__V1__Operation *packed = arena_try_alloc(&core->arena, count * sizeof *packed);
    struct packed_write *writes = arena_try_alloc(&core->arena, count * sizeof *writes);
    request.operations = arena_try_alloc(&core->arena, count * sizeof *request.operations);
    link->is_starved = link->is_starved || !payloads || !packed || !writes || !request.operations;
    struct flight *flight = link_add_flight(core, link, VERB_MULTI, count);
    if (!flight) {
        while (count > 0) {
            exchange_put_back(link, operations[--count]);
        }
        return;
    }
    request.n_operations = count;
    request.tickets =
        tickets_show(core, link, (const struct operation *const *)operations, count).tickets;
    size_t payload_count = 0;
    uint32_t longest_ms = 1;
    for (uint32_t i = 0; i < count; i++) {
        operation_hook(operations[i], flight, i);
        pack_operation(core, operations[i], &writes[i], &packed[i]);
        request.operations[i] = &packed[i];
        if (operations[i]->value.size) {
            payloads[payload_count++] = operations[i]->value;
        }
        uint32_t left_ms = operation_node_deadline_ms(core, operations[i]);
        longest_ms = left_ms > longest_ms ? left_ms : longest_ms;
    }
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_MULTI,
                           .request_id = flight->id,
                           .deadline_ms = longest_ms };
    link_send_frame(core, link, &frame, &request.base, payloads, payload_count);
}

static bool may_share(const struct core *core, const struct operation *operation)
{
    return operation->verb <= CAIRN_GET_META && operation->call->count == 1 &&
           sent_consistency(core, operation) < CAIRN_STALE && !is_special_read(operation);
}

/* Sends gets in one frame, which has no id of its own. */
static void exchange_send_gets(struct core *core, struct link *link, struct operation **operations,
                               uint32_t count)
{
    if (count == 1) {
        exchange_send_one(core, link, operations[0]);
        return;
    }
    struct frame frame = { .type = FRAME_REQUEST, .verb = VERB_GETS };
    buf_clear(&core->scratch);
    link->is_starved = link->is_starved || !buf_try_reserve(&core->scratch, core->gate,
                                                            count * GETS_PAGE_QUESTION_BYTES);
    for (uint32_t i = 0; i < count; i++) {
        const struct operation *operation = operations[i];
        struct flight *flight = link_add_flight(core, link, VERB_GET, 1);
        if (!flight) { /* the link fails at the step's end, and with it those before */
            while (count > i) {
                exchange_put_back(link, operations[--count]);
            }
            return;
        }
        operation_hook(operations[i], flight, 0);
        struct get_question get = { .key = operation->key,
                                    .consistency = operation->consistency,
                                    .meta_only = operation->verb == CAIRN_GET_META };
        gets_page_ask(&core->scratch, flight->id, &get);
        uint32_t left_ms = operation_node_deadline_ms(core, operation);
        frame.deadline_ms = left_ms > frame.deadline_ms ? left_ms : frame.deadline_ms;
    }
    frame.payload = buf_span(&core->scratch);
    link_send_packed(core, link, &frame);
}

void exchange_send_queue(struct core *core, struct link *link)
{
    struct operation *batch[LIMIT_MULTI_OPERATIONS], *gets[GETS_PAGE_QUESTIONS];
    uint32_t count = 0, get_count = 0;
    size_t bytes = 0;
    struct list *node;
    while (!link->is_starved && (node = list_take_first(&link->queue))) {
        struct operation *operation = container_of(node, struct operation, node);
        operation->state = OPERATION_SENT;
        if (!operation_may_fly(core, operation, link)) {
            continue;
        }
        if (write_ask_guard(operation) != WRITE_GO) { /* it has changed its answer */
            operation_retry(core, operation, ERR_TIMEOUT, true);
            continue;
        }
        if (may_share(core, operation)) {
            gets[get_count++] = operation;
            if (get_count == GETS_PAGE_QUESTIONS) {
                exchange_send_gets(core, link, gets, get_count);
                get_count = 0;
            }
            continue;
        }
        if (operation->call->count == 1 || operation->is_alone) {
            exchange_send_one(core, link, operation);
            continue;
        }
        if (count == LIMIT_MULTI_OPERATIONS ||
            (count && bytes + operation->value.size > CORE_MULTI_BYTES)) {
            exchange_send_multi(core, link, batch, count);
            count = 0;
            bytes = 0;
        }
        batch[count++] = operation;
        bytes += operation->value.size;
    }
    if (count) {
        exchange_send_multi(core, link, batch, count);
    }
    if (get_count) {
        exchange_send_gets(core, link, gets, get_count);
    }
}

/* --- Reading answers */

/* One operation's answer, whatever frame it came in. */
struct outcome {
    int status;
    uint64_t version, time;
    bool existed;
    const Cairn__V1__Meta *meta; /* NULL: there is none, or a get's, without attributes */
    uint64_t size;               /* of the value, where meta is NULL */
    struct span value;
    uint64_t staleness_ms;
    const char *text; /* NULL: nothing beyond the status */
};

void exchange_take_meta(const Cairn__V1__Meta *from, bool shows_stamp, struct cairn_meta *to)
{
    memset(to, 0, sizeof *to);
    to->version = from->version;
    to->time_us = hlc_to_us(from->time);
    to->size = from->size;
    struct attributes attributes = { 0 };
    attributes_message_unpack(from->attributes, &attributes);
    to->attributes = attributes_for_caller(&attributes, shows_stamp);
    to->id = attributes.id;
    to->ctime_us = attributes.ctime_us;
    meta_note_name(to);
}

Cairn__V1__ErrorInfo *exchange_error_info(struct core *core, const struct link *link,
                                          const struct frame *frame)
{
    Cairn__V1__ErrorInfo *info =
        message_unpack(&cairn__v1__error_info__descriptor, &core->allocator, frame->message);
    const char *text = info && info->text[0] ? info->text : err_info(frame->status)->text;
    /* All nodes say the same of rights and of history. */
    bool is_of_node = link && frame->status != ERR_DENIED && frame->status != ERR_NO_HISTORY &&
                      frame->status != ERR_READ_ONLY;
    if (!link || !err_is_answer(frame->status)) {
        snprintf(core->trouble, sizeof core->trouble, "%s%s%s", is_of_node ? link->address : "",
                 is_of_node ? ": " : "", text);
        bool is_redirect = frame->status == ERR_NOT_PRIMARY && !(info && info->text[0]);
        core->told_us = is_redirect ? 0 : core->now_us;
    }
    if (info) {
        route_learn(core, info->hint);
    }
    return info;
}

bool exchange_is_retryable(int status)
{
    return status == ERR_NOT_PRIMARY || status == ERR_WRONG_PARTITION || status == ERR_BUSY ||
           status == ERR_UNAVAILABLE || status == ERR_TIMEOUT || status == ERR_SHUTDOWN ||
           status == ERR_CLOSED || status == ERR_CONNECT || status == ERR_NO_MEMORY ||
           status == ERR_UNKNOWN_OUTCOME || status == ERR_LATE || status == ERR_LOCKED ||
           status == ERR_OVERDUE;
}

/* The answer has the bytes of a large value not here, and the caller wants them. */
static bool must_gather(const struct operation *operation, const struct outcome *outcome)
{
    return operation->verb == CAIRN_GET && outcome->status == 0 && outcome->meta &&
           outcome->meta->attributes && outcome->meta->attributes->form != FORM_INLINE &&
           !operation->is_reference;
}

/* The key is a name, and what was asked for is meant for what it names. */
static bool must_follow(const struct operation *operation, int status)
{
    const struct cairn_result *result =
        &operation->call->results[operation - operation->call->operations];
    if (operation->space != CAIRN__V1__SPACE__KEYS) {
        return false; /* content_upload.c looks after uploads */
    }
    return status == ERR_LINKED
               ? operation->verb <= CAIRN_SETATTR
               : status == 0 && operation->verb <= CAIRN_GET_META && !operation->is_name &&
                     result->meta.attributes.form == CAIRN_NAME;
}

/* False: there is no memory for the value. */
static bool operation_answer(struct core *core, struct operation *operation,
                             const struct outcome *outcome)
{
    struct cairn_result *result =
        &operation->call->results[operation - operation->call->operations];
    bool lacks_note =
        operation->space == CAIRN__V1__SPACE__NOTES && outcome->status == ERR_NOT_FOUND;
    result->existed = lacks_note ? outcome->staleness_ms == 1 : outcome->existed;
    result->staleness_ms = operation->consistency == CAIRN_STALE ? outcome->staleness_ms : 0;
    result->meta.version = outcome->version;
    result->meta.time_us = hlc_to_us(outcome->time);
    result->meta.size = outcome->size;
    if (operation->consistency == CORE_TENTATIVE) {
        tentative_note_get(core, operation, outcome->staleness_ms);
    }
    if (outcome->meta) {
        bool shows_stamp = core->shows_stamps || (operation->attributes.mask & RECORD_STAMP_STATED);
        exchange_take_meta(outcome->meta, shows_stamp, &result->meta);
        tickets_note_meta(core, operation->key, outcome->meta, operation_past_time(operation));
    } else if (outcome->status == 0 && operation->is_write) {
        tickets_note_stored(core, operation);
    }
    if (operation->call->keeps_frame && outcome->status == 0 && outcome->value.size > 0) {
        struct span value = { 0 };
        operation->call->memory = core_take_payload(core, outcome->value, &value);
        result->value = value.data;
        result->value_size = value.size;
        return operation->call->memory != NULL;
    }
    if ((operation->verb == CAIRN_GET || operation->verb == CORE_LOG) && outcome->status == 0 &&
        !must_gather(operation, outcome)) {
        void *value = mem_try_alloc(core->gate, outcome->value.size);
        if (!value) {
            return false;
        }
        if (outcome->value.size > 0) {
            memcpy(value, outcome->value.data, outcome->value.size);
        }
        result->value = value;
        result->value_size = outcome->value.size;
    }
    return true;
}

/* A write was refused as too late: it has waited for minutes, or the primary's clock has leapt. That
 * applied nothing, and no later attempt with this client time would. So when all attempts have
 * ended, the write gets a new time, unless one of them was lost. Only an inquiry can then tell. */
static void operation_late(struct core *core, struct operation *operation)
{
    if (operation->flight_count > 0) {
        operation_retry(core, operation, ERR_LATE, false);
    } else if (operation->may_have_happened) {
        write_inquire(core, operation);
    } else if (write_renew(core, operation)) {
        operation_retry(core, operation, ERR_LATE, true);
    }
}

/* `refusal` is the one that has waited for this last attempt to end, or 0. */
static void operation_refused(struct core *core, struct operation *operation,
                              const struct link *link, int status, int refusal)
{
    bool at_once = false, is_hint_followed = false;
    if (refusal != 0 && !operation->may_have_happened && status != ERR_UNKNOWN_OUTCOME) {
        operation_finish(core, operation, refusal);
        return;
    }
    if (status == ERR_LATE) {
        operation_late(core, operation);
        return;
    }
    size_t partition = operation_partition(core, operation);
    if (status == ERR_NOT_PRIMARY || status == ERR_UNKNOWN_OUTCOME) {
        route_pass_over(core, partition, link->node_id);
    }
    if (status == ERR_NOT_PRIMARY) {
        const struct link *hinted = route_node_link(core, route_preferred(core, partition));
        at_once = hinted->node_id != link->node_id && link_is_usable(hinted);
        /* Routing passes over a doubtful node, and could then choose this one again. */
        is_hint_followed = at_once && !link_is_doubtful(core, hinted);
    } else if (status == ERR_OVERDUE && may_be_held(operation) && !operation->omits_payload) {
        at_once = operation->is_alone || operation->call->count == 1; /* a MULTI is not kept */
        bool has_payload = operation->value.size > 0; /* only choose_payload resets held_at */
        operation->held_at = at_once && has_payload ? link->node_id : 0;
        operation->is_alone = true;
    } else if (status == ERR_WRONG_PARTITION) {
        route_want_topology(core, NULL);
    } else if (status == ERR_UNKNOWN_OUTCOME) {
        operation->may_have_happened = operation->is_write;
        operation->refusal = 0;
    }
    if (status == ERR_SHUTDOWN || (status == ERR_NOT_PRIMARY && !is_hint_followed)) {
        operation->avoid = link->node_id;
    }
    operation_retry(core, operation, status, at_once);
}

/* Is it a transaction's outcome? Then nobody will ever hear another one of the same attempt. */
static bool is_outcome(int status)
{
    return err_is_answer(status) || status == ERR_ABORTED;
}

/* Turns the value of a get in the space NOTES into the result of CAIRN_FOLLOW. Returns its status. */
static int take_note(struct operation *operation)
{
    struct cairn_result *result =
        &operation->call->results[operation - operation->call->operations];
    uint8_t *value = (uint8_t *)(uintptr_t)result->value;
    struct span key = followed_key(span_of(value, result->value_size));
    if (key.size == 0) {
        return ERR_PROTOCOL;
    }
    result->meta = (struct cairn_meta){ .id = get_u64(value),
                                        .size = get_u16(value + 8),
                                        .version = get_u16(value + 10) / ANCESTOR_BYTES };
    memmove(value, key.data, result->value_size - FOLLOWED_HEAD_BYTES);
    result->value_size = key.size;
    return result->value_size > LIMIT_KEY_BYTES ? ERR_KEY_TOO_LONG : 0;
}

static void operation_conclude(struct core *core, struct operation *operation,
                               struct flight *flight, const struct outcome *outcome)
{
    operation_unhook(operation, flight);
    int status = outcome->status, refusal = 0;
    if (operation->flight_count == 0) { /* a refusal that stayed would stop every repetition */
        refusal = operation->refusal;
        operation->refusal = 0;
    }
    if (status == ERR_ABORTED && operation->verb == CAIRN_DELETE) {
        status = ERR_LINKED; /* a refusal by request/files/xattr_guard.h, as a session stores it */
    }
    if (err_is_answer(status) || (operation->verb >= CORE_TXN && is_outcome(status))) {
        bool has_memory = operation_answer(core, operation, outcome);
        if (has_memory && must_follow(operation, status)) {
            has_memory = names_follow(core, operation);
            if (has_memory) {
                return;
            }
        }
        if (outcome->meta && outcome->meta->attributes &&
            outcome->meta->attributes->form != FORM_INLINE && operation->verb == CAIRN_GET) {
            reference_keys_note(core, outcome->value, operation->key);
        }
        if (has_memory && must_gather(operation, outcome)) {
            has_memory = gather_begin(core, operation, outcome->value);
            if (has_memory) {
                return;
            }
        }
        if (has_memory && status == 0 && operation->space == CAIRN__V1__SPACE__NOTES) {
            status = take_note(operation);
        }
        operation_finish(core, operation, has_memory ? status : ERR_NO_MEMORY);
    } else if (operation->verb == CORE_OUTCOME && status == ERR_UNKNOWN_OUTCOME) {
        operation_finish(core, operation, status); /* nobody will know more */
    } else if (exchange_is_retryable(status)) {
        operation_refused(core, operation, flight->link, status, refusal);
    } else if (flight->verb == VERB_MULTI &&
               (status == ERR_LIMIT || status == ERR_FRAME_TOO_LARGE)) {
        operation->is_alone = true;
        operation_retry(core, operation, status, true);
    } else if (status == ERR_DENIED && tickets_fetch(core, operation, true)) {
        /* It is sent again with new tickets. */
    } else if (operation->is_write && operation->flight_count) {
        operation->refusal = status; /* unless another attempt, under way, did better */
    } else if (operation->may_have_happened && operation->timeout_us == CORE_NEVER_US) {
        write_inquire(core, operation); /* the refusal says nothing about the lost attempt */
    } else { /* this attempt failed for good; what a lost one did stays unknown */
        operation_finish(core, operation,
                         operation->may_have_happened ? ERR_UNKNOWN_OUTCOME : status);
    }
}

/* Whoever answered leads the partition: news only when another was believed to. */
static void learn_asked(struct core *core, const struct operation *operation,
                        const struct link *link)
{
    if (!operation->is_at_preferred || operation->asked != link->node_id) {
        size_t partition = operation_partition(core, operation);
        route_learn_primary(core, core->topology->partitions[partition].group, link->node_id);
    }
}

/* The answer to a get, as most are. */
static int take_get(struct core *core, const struct flight *flight, const struct frame *frame,
                    const struct get_answer *answer, struct outcome *out)
{
    const struct operation *operation = flight->operations[0];
    if (operation->verb == CAIRN_GET && answer->size != frame->payload.size) {
        return ERR_PROTOCOL;
    }
    out->version = answer->version;
    out->time = answer->time;
    out->size = answer->size;
    out->staleness_ms = answer->staleness_ms;
    out->value = frame->payload;
    if (answer->has_hint) {
        route_learn_primary(core, answer->group, answer->node_id);
    } else {
        learn_asked(core, operation, flight->link);
    }
    return 0;
}

int exchange_got(struct core *core, struct flight *flight, const struct gets_page_answer *answer)
{
    struct operation *operation = flight->operations[0];
    if (flight->verb != VERB_GET) {
        return ERR_PROTOCOL;
    }
    if (!operation) {
        return 0;
    }
    if (operation->verb == CAIRN_GET && !answer->has_value) {
        return ERR_PROTOCOL;
    }
    /* The frame tells the time at which it was begun; what it says may be younger, and what is written after it must be younger
     * still, wherever. */
    core->time = answer->get.time > core->time ? answer->get.time : core->time;
    struct outcome outcome = { .version = answer->get.version,
                               .time = answer->get.time,
                               .size = answer->get.size,
                               .value = answer->value };
    if (answer->get.has_hint) {
        route_learn_primary(core, answer->get.group, answer->get.node_id);
    } else {
        learn_asked(core, operation, flight->link);
    }
    operation_conclude(core, operation, flight, &outcome);
    return 0;
}

static int read_get(struct core *core, const struct flight *flight, const struct frame *frame,
                    struct outcome *out)
{
    const struct operation *operation = flight->operations[0];
    struct get_answer answer;
    if (get_answer_unpack(frame->message, &answer)) {
        return take_get(core, flight, frame, &answer, out);
    }
    Cairn__V1__GetResponse *get =
        message_unpack(&cairn__v1__get_response__descriptor, &core->allocator, frame->message);
    if (!get || !get->meta) {
        return ERR_PROTOCOL;
    }
    out->meta = get->meta;
    out->staleness_ms = get->staleness_ms;
    out->value = frame->payload;
    bool is_whole = !get->meta->attributes || get->meta->attributes->form == FORM_INLINE;
    if (operation->verb == CAIRN_GET && is_whole && get->meta->size != frame->payload.size) {
        return ERR_PROTOCOL;
    }
    if (get->hint) {
        route_learn(core, get->hint);
    } else {
        learn_asked(core, operation, flight->link);
    }
    return 0;
}

static int read_put(struct core *core, const struct frame *frame, struct outcome *out)
{
    Cairn__V1__PutResponse *put =
        message_unpack(&cairn__v1__put_response__descriptor, &core->allocator, frame->message);
    if (!put) {
        return ERR_PROTOCOL;
    }
    out->version = put->version;
    out->time = put->time;
    route_learn(core, put->hint);
    tickets_note_created(core, put->ticket);
    return 0;
}

static int read_delete(struct core *core, const struct frame *frame, struct outcome *out)
{
    Cairn__V1__DeleteResponse *delete =
        message_unpack(&cairn__v1__delete_response__descriptor, &core->allocator, frame->message);
    if (!delete) {
        return ERR_PROTOCOL;
    }
    out->version = delete->version;
    out->existed = delete->existed;
    out->time = delete->time;
    route_learn(core, delete->hint);
    return 0;
}

static int read_txn(struct core *core, struct operation *operation, const struct frame *frame,
                    struct outcome *out)
{
    Cairn__V1__TxnResponse *txn =
        message_unpack(&cairn__v1__txn_response__descriptor, &core->allocator, frame->message);
    if (!txn) {
        return ERR_PROTOCOL;
    }
    out->version = txn->version;
    out->time = txn->time;
    out->size = (uint64_t)txn->failed_group << 32 | txn->failed;
    if (frame->status == 0 && txn->home != 0) {
        operation->commit = (struct cairn_commit){ txn->time, txn->home };
    }
    if (frame->status == ERR_CONDITION_FAILED) {
        core->last_refusal = txn->refusal;
    }
    route_learn(core, txn->hint);
    tickets_note_created(core, txn->ticket);
    return 0;
}

static int read_snapshot(struct core *core, const struct frame *frame, struct outcome *out)
{
    Cairn__V1__SnapshotResponse *snapshot =
        message_unpack(&cairn__v1__snapshot_response__descriptor, &core->allocator, frame->message);
    out->version = snapshot ? snapshot->id : 0;
    return out->version ? 0 : ERR_PROTOCOL;
}

static int exchange_read_one(struct core *core, struct flight *flight, const struct frame *frame,
                             struct outcome *out)
{
    struct operation *operation = flight->operations[0];
    if (operation->verb >= CORE_TXN && is_outcome(frame->status)) {
        out->status = frame->status;
        out->value = frame->message;
        return operation->verb == CORE_TXN        ? read_txn(core, operation, frame, out)
               : operation->verb == CORE_SNAPSHOT ? read_snapshot(core, frame, out)
               : operation->verb == CORE_VALIDATE ? tentative_read_answer(core, frame)
                                                  : 0;
    }
    bool has_version = frame->status == ERR_EXISTS || frame->status == ERR_CONDITION_FAILED;
    out->status = frame->status;
    if (frame->status == 0 || (has_version && operation->is_write)) {
        int status = !operation->is_write              ? read_get(core, flight, frame, out)
                     : operation->verb == CAIRN_DELETE ? read_delete(core, frame, out)
                                                       : read_put(core, frame, out);
        if (status == 0 || frame->status == 0) {
            return status;
        }
    }
    Cairn__V1__ErrorInfo *info = exchange_error_info(core, flight->link, frame);
    out->version = info ? info->version : 0;
    out->staleness_ms = info ? info->staleness_ms : 0;
    return frame->status > 0 ? ERR_PROTOCOL : 0;
}

static int exchange_read_multi(struct core *core, struct flight *flight, const struct frame *frame,
                               struct outcome *outcomes)
{
    Cairn__V1__MultiResponse *multi =
        message_unpack(&cairn__v1__multi_response__descriptor, &core->allocator, frame->message);
    if (!multi || multi->n_results != flight->count) {
        return ERR_PROTOCOL;
    }
    struct reader payload = reader_of(frame->payload);
    for (uint32_t i = 0; i < flight->count; i++) {
        const Cairn__V1__OperationResult *result = multi->results[i];
        const struct operation *operation = flight->operations[i];
        outcomes[i] = (struct outcome){ .status = result->status,
                                        .version = result->version,
                                        .time = result->time,
                                        .existed = result->existed,
                                        .meta = result->meta,
                                        .staleness_ms = result->staleness_ms,
                                        .text = result->text[0] ? result->text : NULL,
                                        .value = reader_span(&payload, result->value_size) };
        bool lacks_meta = operation && !operation->is_write && result->status == 0 && !result->meta;
        if (result->status > 0 || lacks_meta) {
            return ERR_PROTOCOL;
        }
    }
    if (payload.bad || payload.left) {
        return ERR_PROTOCOL;
    }
    for (size_t i = 0; i < multi->n_hints; i++) {
        route_learn(core, multi->hints[i]);
    }
    return 0;
}

static void exchange_note_trouble(struct core *core, const struct link *link,
                                  const struct outcome *outcome)
{
    int status = outcome->status;
    if (!err_is_answer(status)) {
        snprintf(core->trouble, sizeof core->trouble, "%s: %s", link->address,
                 outcome->text ? outcome->text : err_info(status)->text);
        core->told_us = status == ERR_NOT_PRIMARY && !outcome->text ? 0 : core->now_us;
    }
}

int exchange_answered(struct core *core, struct flight *flight, const struct frame *frame)
{
    struct outcome one, *outcomes = &one;
    if (flight->count > 1) {
        outcomes = arena_try_alloc(&core->arena, flight->count * sizeof *outcomes);
    }
    if (!outcomes) {
        return ERR_NO_MEMORY;
    }
    memset(outcomes, 0, flight->count * sizeof *outcomes);
    int status = 0;
    if (flight->verb == VERB_MULTI && frame->status == 0) {
        status = exchange_read_multi(core, flight, frame, outcomes);
    } else if (flight->verb == VERB_MULTI) {
        exchange_error_info(core, flight->link, frame);
        for (uint32_t i = 0; i < flight->count; i++) {
            outcomes[i].status = frame->status;
        }
    } else if (flight->operations[0]) {
        status = exchange_read_one(core, flight, frame, outcomes);
    } else if (flight->opens_snapshot && frame->status == 0 &&
               read_snapshot(core, frame, outcomes) == 0) {
        /* Each attempt gets its own id, and the caller will never see this one. */
        core_snapshot_close(core, outcomes->version, core->now_us);
    }
    if (status) {
        return status;
    }
    for (uint32_t i = 0; i < flight->count; i++) {
        if (flight->operations[i]) {
            if (flight->verb == VERB_MULTI && frame->status == 0) {
                exchange_note_trouble(core, flight->link, &outcomes[i]);
            }
            operation_conclude(core, flight->operations[i], flight, &outcomes[i]);
        }
    }
    return 0;
}

/* The answer will never come: the link is gone or spoke nonsense. */
void exchange_lost(struct core *core, struct flight *flight)
{
    for (uint32_t i = 0; i < flight->count; i++) {
        struct operation *operation = flight->operations[i];
        if (!operation) {
            continue;
        }
        operation_unhook(operation, flight);
        operation->may_have_happened = operation->is_write;
        operation->refusal = 0; /* it is asked again, to learn what became of it */
        operation->avoid = flight->link->node_id;
        if (operation->state == OPERATION_SENT && !operation->flight_count) {
            /* Another node holds it until there is a primary, so the first retry needs no pause. */
            bool is_first = operation->retries == 0;
            operation->retries += is_first;
            operation_retry(core, operation, ERR_CLOSED, is_first);
        }
    }
}
