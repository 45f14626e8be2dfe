/* The verb meter: one page of what a partition holds under each quota, for meter.c.
 *
 * The primary answers from what it has applied, without confirming that it still leads. It leaves
 * out the quotas under which its ring of recent changes shows no change since the meter's last
 * visit. The last page's payload reports the replaced values (quota_replaced.h), unless they are
 * unchanged. A request never waits for a primary, because the meter comes back in its next
 * round. */
#include "proto/usage.pb-c.h"
#include "request/request_private.h"
#include "request/usage/key_walk.h"
#include "request/usage/quota_replaced.h"
#include "store/changes.h"

struct metering {
    struct key_walk walk;
    struct request *request;
    const struct quota_list *list;
    bool *is_changed; /* by index; the one after the quotas is for the linked inodes */
    Cairn__V1__MeterPart *part;
    struct buf links; /* of `part` */
};

static bool note_change(void *ctx, struct span key)
{
    struct metering *metering = ctx;
    const struct quota_list *list = metering->list;
    for (const struct quota_item *item = quota_list_find(list, key); item; item = item->parent) {
        metering->is_changed[item - list->items] = true;
    }
    metering->is_changed[list->count] |= span_has_prefix(key, span_of_string(INTERNAL_LINKS));
    return false;
}

static void find_changes(struct metering *metering, const Cairn__V1__MeterRequest *asked)
{
    const struct store_replica *store = metering->walk.store;
    uint64_t applied = store_replica_applied(store);
    if (asked->since == 0 || asked->since > applied ||
        (asked->since < applied && changes_may_match(store_replica_changes(store), asked->group,
                                                     asked->since, note_change, metering))) {
        memset(metering->is_changed, true, metering->list->count + 1);
    }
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
    if (!attributes_are_name(&record->attributes)) {
        return true;
    }
    uint64_t number = internal_content_of(&record->attributes).number;
    return add_links(metering, &number, 1);
}

static bool visit_inode(struct key_walk *walk, struct span key, const struct record *record)
{
    struct internal_id id = internal_key_parse(key);
    char text[INTERNAL_KEY_BYTES];
    if (id.kind != INTERNAL_CONTENT || !span_equal(key, internal_key_format(id, text))) {
        return true; /* a link count */
    }
    uint64_t inode[] = { id.number, record_size(record), record->time };
    return add_links(container_of(walk, struct metering, walk), inode, 3);
}

/* Adds a part to the response. Returns as key_walk_range does. */
static int add_part(struct metering *metering, uint32_t index, struct span from,
                    Cairn__V1__MeterResponse *response, struct err *err)
{
    bool is_quota = index < metering->list->count;
    struct span prefix =
        is_quota ? metering->list->items[index].quota.prefix : span_of_string(INTERNAL_LINKS);
    uint8_t room[LIMIT_KEY_BYTES];
    Cairn__V1__MeterPart *part = request_try_alloc(metering->request, sizeof *part);
    if (!part) {
        return ERR_NO_MEMORY;
    }
    cairn__v1__meter_part__init(part);
    part->index = index;
    response->parts[response->n_parts++] = metering->part = part;
    metering->walk.visit = is_quota ? visit_key : visit_inode;
    buf_clear(&metering->links);
    int status = key_walk_range(&metering->walk, from.size > 0 ? from : prefix,
                                key_walk_end(prefix, room), err);
    if (status >= 0 && metering->links.size > 0) {
        part->links.len = metering->links.size;
        part->links.data = request_try_alloc(metering->request, part->links.len);
        if (!part->links.data) {
            return ERR_NO_MEMORY;
        }
        memcpy(part->links.data, metering->links.data, part->links.len);
    }
    return status;
}

static void answer_page(struct request *request, const Cairn__V1__MeterRequest *asked,
                        struct store_replica *store)
{
    const struct quota_list *list = request_owner(request)->quotas;
    Cairn__V1__MeterResponse response = CAIRN__V1__METER_RESPONSE__INIT;
    struct metering metering = {
        .walk = { .store = store }, /* an expired key counts until its removal shows as a change */
        .request = request,
        .list = list,
        .is_changed = request_try_alloc(request, list->count + 1),
    };
    response.parts =
        (Cairn__V1__MeterPart **)request_try_alloc(request, (list->count + 1) * sizeof(void *));
    if (!metering.is_changed || !response.parts) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    find_changes(&metering, asked);
    struct span from = span_of(asked->from.data, asked->from.len);
    struct err err;
    int status = 0;
    for (uint32_t i = asked->index; i < list->count + asked->wants_inodes && status == 0; i++) {
        if (metering.is_changed[i] || from.size > 0) {
            status = add_part(&metering, i, from, &response, &err);
        }
        response.index = i;
        from.size = 0;
    }
    buf_fini(&metering.links);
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
    .answered = meter_answered,
    .lost = meter_lost,
    .expire = meter_expire,
};
