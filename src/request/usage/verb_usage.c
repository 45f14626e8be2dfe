/* The verb usage: one page of what a partition holds below a prefix, for `cairn du`.
 *
 * The partition's primary answers after a linearizable read, once the transactions that were
 * prepared before it have been settled. Other nodes forward the request with the user's name. The
 * pages are not part of a snapshot, and nodes keep nothing between them, so any primary can
 * continue. A page is paid from the user's share of scan time (share/pacing.h).
 *
 * A request about quotas takes the same way to the primary of the control group, where
 * quota_admin.c serves it.
 *
 * The primary sums a page by directory: first the records, then the journal, and last the notes
 * of chunks that wait to be freed. */
#include "request/usage/key_walk.h"
#include "request/usage/quota_admin.h"
#include "request/usage/usage_rows.h"

struct usage_reading {
    struct request *request;
    Cairn__V1__UsageRequest *asked;
    uint32_t group;
    struct replica *replica; /* not NULL while the read is pending */
    struct replica_read read;
    bool is_confirmed;
};

static const char denied_text[] = "the user may not list any key with this prefix";

static void answer_page(struct request *request, struct store_replica *store)
{
    const Cairn__V1__UsageRequest *asked = request->usage->asked;
    const struct rights *rights = request_owner(request)->access.rights;
    const struct rights_user *user =
        asked->user[0] && rights ? rights_find_name(rights, asked->user) : NULL;
    if (asked->user[0] && !user) { /* the two nodes have different lists */
        request_fail(request, ERR_BUSY, "this node does not know the user yet");
        return;
    }
    if (asked->quota) {
        quota_admin_serve(request, asked, user, store);
        return;
    }
    struct pacing_work work;
    struct bulk_work bulk;
    if (!pacing_may_scan(request, &work) || !bulk_begin(request, &bulk)) {
        return;
    }
    Cairn__V1__UsageResponse response = CAIRN__V1__USAGE_RESPONSE__INIT;
    struct buf page = { 0 };
    struct err err;
    struct store_forecast forecast = { .cursors = 1,
                                       .records = KEY_WALK_PAGE_COST,
                                       .is_bulk = bulk.is_stream };
    struct arena_mark mark = request_fetch_begin_page(request, &forecast);
    int status = usage_rows_make(request, asked, user, store, &page, &response, &err);
    pacing_end_scan(&work);
    bulk_end(&bulk);
    if (request_fetch_end_page(request, &mark, status)) {
        buf_fini(&page);
        return;
    }
    if (status == 0) {
        struct conn_piece piece = { buf_span(&page), NULL };
        if (response.phase != CAIRN__V1__USAGE_REQUEST__PHASE__DONE) {
            bulk_note_page(request, true); /* the stream goes on with the next partition */
        }
        request_answer(request, 0, 0, &response.base, &piece, page.size > 0);
    } else {
        request_fail(request, err.code, err.text);
    }
    buf_fini(&page);
}

static void answer_unless_locked(struct request *request, struct replica *replica)
{
    const struct usage_reading *reading = request->usage;
    uint8_t room[LIMIT_KEY_BYTES];
    struct span prefix = span_of(reading->asked->prefix.data, reading->asked->prefix.len);
    if (store_range_is_locked(replica_store(replica), prefix, key_walk_end(prefix, room),
                              reading->read.index)) {
        request_park(request);
    } else {
        answer_page(request, replica_store(replica));
    }
}

static void on_read(struct replica_read *read, int status)
{
    struct usage_reading *reading = container_of(read, struct usage_reading, read);
    struct replica *replica = reading->replica;
    reading->replica = NULL;
    reading->is_confirmed = status == 0;
    if (status == 0) {
        answer_unless_locked(reading->request, replica);
    } else if (status == ERR_NOT_PRIMARY) {
        request_park(reading->request);
    } else {
        request_fail(reading->request, status, NULL);
    }
}

static void usage_dispatch(struct request *request)
{
    struct usage_reading *reading = request->usage;
    struct replica *replica = groups_find(request->host->groups, reading->group);
    bool is_primary = replica && replica_is_primary(replica);
    reading->is_confirmed = reading->is_confirmed && is_primary;
    if (reading->is_confirmed) {
        answer_unless_locked(request, replica);
        return;
    }
    if (is_primary) {
        reading->replica = replica;
        reading->read = (struct replica_read){ .done = on_read };
        replica_read(replica, &reading->read);
        return;
    }
    int status = 0;
    struct peer_link *link = request_link_to(request, reading->group, &status);
    if (status != 0) {
        request_fail_elsewhere(request, status, reading->group);
    } else if (!link || !request_forward(request, link, reading->group, VERB_USAGE,
                                         &reading->asked->base, NULL, 0)) {
        request_park(request);
    }
}

/* Puts the client's user into the message. Returns 0, ERR_DENIED or ERR_NO_MEMORY. */
static int name_user(struct request *request, Cairn__V1__UsageRequest *asked)
{
    if (request->origin->is_node) {
        return 0;
    }
    const struct rights_user *user =
        request_is_by_admin(request) ? NULL : request->origin->principal->user;
    struct span prefix = span_of(asked->prefix.data, asked->prefix.len);
    if (user && !asked->quota && !rights_list_some(user, prefix)) {
        return request_deny(request, "list", prefix);
    }
    size_t size = user ? strlen(user->name) : 0;
    asked->user = request_try_alloc(request, size + 1);
    if (asked->user && user) {
        memcpy(asked->user, user->name, size);
    }
    return asked->user ? 0 : ERR_NO_MEMORY;
}

static void usage_start(struct request *request, const struct frame *frame)
{
    const struct topology *topology = request->host->groups->topology;
    Cairn__V1__UsageRequest *asked =
        message_unpack(&cairn__v1__usage_request__descriptor, &request->allocator, frame->message);
    struct usage_reading *reading = request_try_alloc(request, sizeof *reading);
    if (!asked || !reading || (asked->partition == 0) != (asked->quota != NULL) ||
        asked->partition >= topology->partition_count || asked->from.len > LIMIT_KEY_BYTES ||
        (unsigned)asked->phase >= CAIRN__V1__USAGE_REQUEST__PHASE__DONE) {
        request_fail_unpack(request);
        return;
    }
    int status = asked->prefix.len > LIMIT_KEY_BYTES ? ERR_KEY_TOO_LONG : name_user(request, asked);
    if (status != 0) {
        request_fail(request, status, status == ERR_DENIED ? denied_text : NULL);
        return;
    }
    struct err err;
    if (asked->quota && quota_admin_admit(request, asked, &err) != 0) {
        request_fail(request, err.code, err.text[0] ? err.text : NULL);
        return;
    }
    reading->request = request;
    reading->asked = asked;
    reading->group = topology->partitions[asked->partition].group;
    request->usage = reading;
    usage_dispatch(request);
}

static void usage_lost(struct forward *forward)
{
    request_park(forward->request);
}

static void usage_answered(struct forward *forward, const struct frame *frame)
{
    struct conn_piece piece = { frame->payload, NULL };
    if (request_is_elsewhere(frame->status)) {
        usage_lost(forward);
    } else {
        request_answer_packed(forward->request, frame->status, 0, frame->message, &piece,
                              frame->payload.size > 0);
    }
}

static void usage_expire(struct request *request)
{
    const struct usage_reading *reading = request->usage;
    if (!reading->is_confirmed) {
        request_fail(request, ERR_UNAVAILABLE, request_tell_reach(request, reading->group));
    } else if (store_is_awaited(&request->fetching)) {
        request_fail(request, ERR_UNAVAILABLE, request_cold_text);
    } else {
        request_fail(request, list_is_linked(&request->turn_link) ? ERR_BUSY : ERR_LOCKED, NULL);
    }
}

static void usage_drop(struct request *request)
{
    struct usage_reading *reading = request->usage;
    if (reading && reading->replica) {
        replica_read_forget(reading->replica, &reading->read);
    }
    request->usage = NULL;
}

const struct request_verb verb_usage = {
    .start = usage_start,
    .look_again = usage_dispatch,
    .answered = usage_answered,
    .lost = usage_lost,
    .expire = usage_expire,
    .drop = usage_drop,
};
