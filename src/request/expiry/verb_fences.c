/* The verb fences: one page of the fences that a partition remembers, for backups.
 *
 * The partition's primary answers after a linearizable read; other nodes forward the request to it.
 * The page is not part of a snapshot. That is safe because a key's fence only rises: a listing that
 * is made after a snapshot has at least the fences of that snapshot.
 *
 * A *fence* is a number that grows with each holder of a lock; a key refuses writes with a lower
 * one than it has seen. The client is fences_read_page (client/versions.h), and request.c calls the
 * handlers in verb_fences. Only administrators may ask. While the partition has no primary, the
 * request is retried until its deadline and then fails with ERR_UNAVAILABLE. The listing's state is
 * freed with the request. */
#include "request/request_private.h"

struct fence_listing {
    struct request *request;
    Cairn__V1__FencesRequest *asked;
    uint32_t group;
    struct replica *replica; /* not NULL while the read is pending */
    struct replica_read read;
};

static void answer_page(struct request *request, const struct store_replica *store)
{
    const Cairn__V1__FencesRequest *asked = request->fence_listing->asked;
    Cairn__V1__FencesResponse response = CAIRN__V1__FENCES_RESPONSE__INIT;
    struct buf page = { 0 };
    response.cursor = asked->cursor;
    if (store_list_fences(store, &response.cursor, &page)) {
        uint32_t next = asked->partition + (response.cursor == 0);
        response.partition = next < request->host->groups->topology->partition_count ? next : 0;
        struct conn_piece piece = { buf_span(&page), NULL };
        request_answer(request, 0, 0, &response.base, &piece, page.size > 0);
    } else {
        request_fail(request, ERR_NO_MEMORY, NULL);
    }
    buf_fini(&page);
}

static void on_read(struct replica_read *read, int status)
{
    struct fence_listing *listing = container_of(read, struct fence_listing, read);
    struct replica *replica = listing->replica;
    listing->replica = NULL;
    if (status == 0) {
        answer_page(listing->request, replica_store(replica));
    } else if (status == ERR_NOT_PRIMARY) {
        request_park(listing->request);
    } else {
        request_fail(listing->request, status, NULL);
    }
}

static void fences_dispatch(struct request *request)
{
    struct fence_listing *listing = request->fence_listing;
    struct replica *replica = groups_find(request->host->groups, listing->group);
    if (replica && replica_is_primary(replica)) {
        listing->replica = replica;
        listing->read = (struct replica_read){ .done = on_read };
        replica_read(replica, &listing->read);
        return;
    }
    int status = 0;
    struct peer_link *link = request_link_to(request, listing->group, &status);
    if (status != 0) {
        request_fail_elsewhere(request, status, listing->group);
    } else if (!link || !request_forward(request, link, listing->group, VERB_FENCES,
                                         &listing->asked->base, NULL, 0)) {
        request_park(request);
    }
}

static void fences_start(struct request *request, const struct frame *frame)
{
    const struct topology *topology = request->host->groups->topology;
    Cairn__V1__FencesRequest *asked =
        message_unpack(&cairn__v1__fences_request__descriptor, &request->allocator, frame->message);
    if (!asked) {
        request_fail_unpack(request);
        return;
    }
    if (!request_may_back_up(request)) {
        request_fail(request, ERR_DENIED, "only an administrator or a backup user may list fences");
        return;
    }
    asked->partition = asked->partition ? asked->partition : 1; /* 0 is the control group */
    if (asked->partition >= topology->partition_count) {
        request_fail(request, ERR_BAD_REQUEST, "no such partition");
        return;
    }
    struct fence_listing *listing = request_try_alloc(request, sizeof *listing);
    if (!listing) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    listing->request = request;
    listing->asked = asked;
    listing->group = topology->partitions[asked->partition].group;
    request->fence_listing = listing;
    fences_dispatch(request);
}

static void fences_lost(struct forward *forward)
{
    request_park(forward->request);
}

static void fences_answered(struct forward *forward, const struct frame *frame)
{
    struct conn_piece piece = { frame->payload, NULL };
    if (request_is_elsewhere(frame->status)) {
        fences_lost(forward);
    } else if (frame->status != 0) {
        request_fail(forward->request, frame->status, NULL);
    } else {
        request_answer_packed(forward->request, 0, 0, frame->message, &piece,
                              frame->payload.size > 0);
    }
}

static void fences_expire(struct request *request)
{
    request_fail(request, ERR_UNAVAILABLE,
                 request_tell_reach(request, request->fence_listing->group));
}

static void fences_drop(struct request *request)
{
    struct fence_listing *listing = request->fence_listing;
    if (listing && listing->replica) {
        replica_read_forget(listing->replica, &listing->read);
    }
    request->fence_listing = NULL;
}

const struct request_verb verb_fences = {
    .start = fences_start,
    .look_again = fences_dispatch,
    .answered = fences_answered,
    .lost = fences_lost,
    .expire = fences_expire,
    .drop = fences_drop,
};
