/* The verb meter: one page of what a partition holds under each quota, for meter.c.
 *
 * The primary answers from what it has applied, without confirming that it still leads. It leaves
 * out the quotas under which its ring of recent changes shows no change since the meter's last
 * visit. The last page's payload reports the replaced values (quota_replaced.h), unless they are
 * unchanged. A request never waits for a primary, because the meter comes back in its next
 * round.
 *
 * The request names the log index of the last answer, so an idle prefix costs no reads. For the
 * full charge (meter_charges.h), the walk over a quota's keys adds their overhead. Three further
 * parts of the answer have the attribute lists, the indexes and the journal. */
#include "proto/usage.pb-c.h"
#include "request/request_private.h"
#include "request/usage/key_walk.h"
#include "request/usage/meter_charges.h"
#include "request/usage/quota_guard.h"
#include "store/changes.h"
#include "store/history/store_history.h"
#include "store/index/store_index.h"

struct metering {
    struct key_walk walk;
    struct request *request;
    const struct quota_list *list;
    bool *is_changed; /* by index, with enum meter_extra after the quotas */
    Cairn__V1__MeterPart *part;
    struct buf links; /* of `part`, as are the charges */
    struct meter_charges charges;
    uint8_t history_place[8];
};

static bool note_change(void *ctx, const struct change *change)
{
    struct span key = change->key;
    struct metering *metering = ctx;
    const struct quota_list *list = metering->list;
    for (const struct quota_item *item = quota_list_find(list, key); item; item = item->parent) {
        metering->is_changed[item - list->items] = true;
    }
    bool *extras = metering->is_changed + list->count;
    extras[METER_INODES] |= span_has_prefix(key, span_of_string(INTERNAL_LINKS));
    extras[METER_XATTRS] |= span_has_prefix(key, span_of_string(INTERNAL_XATTRS));
    return false;
}

static void find_changes(struct metering *metering, const Cairn__V1__MeterRequest *asked)
{
    const struct store_replica *store = metering->walk.store;
    uint64_t applied = store_replica_applied(store);
    if (asked->since == 0 || asked->since > applied ||
        (asked->since < applied && changes_may_match(store_replica_changes(store), asked->group,
                                                     asked->since, note_change, metering))) {
        memset(metering->is_changed, true, metering->list->count + METER_EXTRAS);
    }
    uint64_t now = store_history_bytes(store), before = asked->history_bytes;
    bool *extras = metering->is_changed + metering->list->count;
    extras[METER_INODES] &= asked->wants_inodes;
    extras[METER_INDEXES] = true;
    extras[METER_HISTORY] = (now > before ? now - before : before - now) > asked->history_slack;
}

static bool add_links(struct metering *metering, const uint64_t *numbers, size_t count)
{
    struct mem_gate *gate = env_gate(metering->request->host->env, MEM_SCAN);
    if (!buf_try_reserve(&metering->links, gate, 8 * count)) {
        return false;
    }
    buf_append(&metering->links, numbers, 8 * count);
    return true;
}

static bool visit_key(struct key_walk *walk, struct span key, const struct record *record)
{
    struct metering *metering = container_of(walk, struct metering, walk);
    if (key.data[0] == INTERNAL_PREFIX[0] && internal_key_is_inside(key)) {
        return true;
    }
    metering->part->keys++;
    metering->part->bytes += record_size(record);
    meter_charges_add(&metering->charges, &metering->list->items[metering->part->index], key,
                      &record->attributes, key_walk_overhead(key, record));
    if (!attributes_are_name(&record->attributes)) {
        return true;
    }
    uint64_t number = internal_content_of(&record->attributes).number;
    return add_links(metering, &number, 1);
}

static bool visit_inode(struct key_walk *walk, struct span key, const struct record *record)
{
    struct metering *metering = container_of(walk, struct metering, walk);
    struct internal_id id = internal_key_parse(key);
    char text[INTERNAL_KEY_BYTES];
    if (id.kind != INTERNAL_CONTENT || !span_equal(key, internal_key_format(id, text))) {
        return true; /* a link count */
    }
    meter_charges_add(&metering->charges, NULL, key, &record->attributes,
                      key_walk_overhead(key, record));
    uint64_t inode[] = { id.number, record_size(record), record->time };
    return add_links(metering, inode, 3);
}

static bool visit_xattrs(struct key_walk *walk, struct span key, const struct record *record)
{
    struct metering *metering = container_of(walk, struct metering, walk);
    metering->part->keys++;
    meter_charges_add(&metering->charges, NULL, key, &record->attributes,
                      key_walk_overhead(key, record) + record_size(record));
    return true;
}

static void visit_change(void *ctx, const struct history_usage *change)
{
    struct metering *metering = ctx;
    metering->part->keys++;
    metering->part->bytes += change->bytes;
    meter_charges_add(&metering->charges, NULL, change->key, change->old_attributes, change->bytes);
}

/* These three return as key_walk_range does. */
static int walk_history(struct metering *metering, struct span from, struct err *err)
{
    uint64_t after = from.size == 8 ? get_u64(from.data) : 0;
    int status = store_history_survey_changes(metering->walk.store, span_of(NULL, 0), &after,
                                              visit_change, metering, err);
    put_u64(metering->history_place, after);
    metering->walk.next = span_of(metering->history_place, status == 1 ? 8 : 0);
    return status;
}

static int walk_indexes(struct metering *metering)
{
    for (size_t i = 0; i < store_indexes_count(metering->request->host->store); i++) {
        struct span prefix;
        uint64_t bytes = store_index_bytes(metering->walk.store, i, &prefix);
        meter_charges_add(&metering->charges, NULL, prefix, &(struct attributes){ 0 }, bytes);
    }
    return 0;
}

static int walk_part(struct metering *metering, struct span from, struct err *err)
{
    size_t index = metering->part->index, count = metering->list->count;
    uint8_t room[LIMIT_KEY_BYTES];
    struct span prefix;
    if (index < count) {
        prefix = metering->list->items[index].quota.prefix;
        metering->walk.visit = visit_key;
    } else if (index == count + METER_INODES) {
        prefix = span_of_string(INTERNAL_LINKS);
        metering->walk.visit = visit_inode;
    } else if (index == count + METER_XATTRS) {
        prefix = span_of_string(INTERNAL_XATTRS);
        metering->walk.visit = visit_xattrs;
    } else {
        return index == count + METER_INDEXES ? walk_indexes(metering)
                                              : walk_history(metering, from, err);
    }
    return key_walk_range(&metering->walk, from.size > 0 ? from : prefix,
                          key_walk_end(prefix, room), err);
}

/* Moves the bytes into the request's memory. Returns false if there is none. */
static bool take_bytes(struct request *request, struct buf *bytes, ProtobufCBinaryData *out)
{
    if (bytes->size == 0) {
        return true;
    }
    *out = (ProtobufCBinaryData){ bytes->size, request_try_alloc(request, bytes->size) };
    if (out->data) {
        memcpy(out->data, bytes->data, out->len);
    }
    buf_clear(bytes);
    return out->data != NULL;
}

/* Adds a part to the response. Returns as key_walk_range does. */
static int add_part(struct metering *metering, uint32_t index, struct span from,
                    Cairn__V1__MeterResponse *response, struct err *err)
{
    Cairn__V1__MeterPart *part = request_try_alloc(metering->request, sizeof *part);
    if (!part) {
        return ERR_NO_MEMORY;
    }
    cairn__v1__meter_part__init(part);
    part->index = index;
    response->parts[response->n_parts++] = metering->part = part;
    int status = walk_part(metering, from, err);
    bool has_memory = meter_charges_finish(&metering->charges) &&
                      take_bytes(metering->request, &metering->links, &part->links) &&
                      take_bytes(metering->request, &metering->charges.packed, &part->charges);
    return has_memory ? status : ERR_NO_MEMORY;
}

static void answer_page(struct request *request, const Cairn__V1__MeterRequest *asked,
                        struct store_replica *store)
{
    const struct quota_list *list = request_owner(request)->quotas;
    Cairn__V1__MeterResponse response = CAIRN__V1__METER_RESPONSE__INIT;
    size_t part_count = list->count + METER_EXTRAS;
    struct metering metering = {
        .walk = { .store = store }, /* an expired key counts until its removal shows as a change */
        .request = request,
        .list = list,
        .is_changed = request_try_alloc(request, part_count),
        .charges = { .list = list,
                     .gate = env_gate(request->host->env, MEM_SCAN),
                     .sums = request_try_alloc(request, list->count * sizeof(uint64_t)) },
    };
    response.parts =
        (Cairn__V1__MeterPart **)request_try_alloc(request, part_count * sizeof(void *));
    if (!metering.is_changed || !metering.charges.sums || !response.parts) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    find_changes(&metering, asked);
    struct span from = span_of(asked->from.data, asked->from.len);
    struct err err;
    int status = 0;
    struct store_forecast forecast = { .cursors = 1, .records = KEY_WALK_PAGE_COST };
    struct arena_mark mark = request_fetch_begin_page(request, &forecast);
    for (uint32_t i = asked->index; i < part_count && status == 0; i++) {
        if (metering.is_changed[i] || from.size > 0) {
            status = add_part(&metering, i, from, &response, &err);
        }
        response.index = i;
        from.size = 0;
    }
    buf_fini(&metering.links);
    buf_fini(&metering.charges.packed);
    if (request_fetch_end_page(request, &mark, status)) {
        return;
    }
    response.is_space_short = quota_guard_is_space_short(request_owner(request));
    response.applied = store_replica_applied(store);
    response.from = (ProtobufCBinaryData){ metering.walk.next.size,
                                           (uint8_t *)(uintptr_t)metering.walk.next.data };
    struct buf report = { 0 };
    if (status == 0) { /* the last page */
        status = quota_replaced_report(request, store, asked->group, asked->since, &report);
    }
    if (status < 0) {
        request_fail(request, status, NULL);
    } else {
        struct conn_piece piece = { buf_span(&report), NULL };
        request_answer(request, 0, 0, &response.base, &piece, report.size > 0);
    }
    buf_fini(&report);
}

static void meter_dispatch(struct request *request)
{
    const Cairn__V1__MeterRequest *asked = (const Cairn__V1__MeterRequest *)request->meter_request;
    const struct quota_list *list = request_owner(request)->quotas;
    struct replica *replica = groups_find(request->host->groups, asked->group);
    int status = 0;
    if (!replica || !replica_is_primary(replica)) {
        struct peer_link *link = request_link_to(request, asked->group, &status);
        if (!link ||
            !request_forward(request, link, asked->group, VERB_METER, &asked->base, NULL, 0)) {
            request_fail_elsewhere(request, ERR_NOT_PRIMARY, asked->group);
        }
    } else if (!list || list->prefixes_hash != asked->prefixes_hash) {
        request_fail(request, ERR_BUSY, NULL);
    } else {
        answer_page(request, asked, replica_store(replica));
    }
}

static void meter_start(struct request *request, const struct frame *frame)
{
    if (!request->origin->is_node) {
        request_fail(request, ERR_UNKNOWN_VERB, "only cluster nodes may send this request");
        return;
    }
    Cairn__V1__MeterRequest *asked =
        message_unpack(&cairn__v1__meter_request__descriptor, &request->allocator, frame->message);
    if (!asked || asked->group == 0 || asked->from.len > LIMIT_KEY_BYTES) {
        request_fail_unpack(request);
        return;
    }
    request->meter_request = &asked->base;
    meter_dispatch(request);
}

static void meter_answered(struct forward *forward, const struct frame *frame)
{
    struct conn_piece piece = { frame->payload, NULL };
    request_answer_packed(forward->request, frame->status, 0, frame->message, &piece,
                          frame->payload.size > 0);
}

static void meter_expire(struct request *request)
{
    request_fail(request, ERR_UNAVAILABLE, NULL);
}

static void meter_lost(struct forward *forward)
{
    meter_expire(forward->request);
}

const struct request_verb verb_meter = {
    .start = meter_start,
    .look_again = meter_dispatch,
    .answered = meter_answered,
    .lost = meter_lost,
    .expire = meter_expire,
};
