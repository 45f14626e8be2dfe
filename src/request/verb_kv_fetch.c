/* Fetches the records that a primary's guards read before they let a write pass: those of extended
 * attributes and of quotas. What applying needs is fetched later, in the replica's queue.
 *
 * A write that waits here must not be overtaken, or a delete could remove what the next put of its
 * batch or pipeline has stored. So the whole request is *delayed*, and so are the later requests of
 * its connection that write here. They fetch their own records meanwhile. */
#include "request/usage/quota_guard.h"
#include "request/verb_kv_private.h"

/* Returns the replica to which the operation is about to be proposed, or NULL. */
static struct replica *find_proposer(const struct operation *operation)
{
    struct replica *replica = operation->state == OPERATION_NEW && !kv_is_read(operation)
                                  ? groups_find(operation->request->host->groups, operation->group)
                                  : NULL;
    return replica && replica_is_primary(replica) ? replica : NULL;
}

static bool waits_for_records(struct request *request)
{
    const struct requests *requests = request_owner(request);
    request_fetch_begin(request);
    bool is_wary = request->host->store && store_fetch_is_wary(request->host->store);
    for (size_t i = 0; is_wary && i < request->operation_count; i++) {
        const struct operation *operation = &request->operations[i];
        struct replica *replica = find_proposer(operation);
        if (replica && operation->space == CAIRN__V1__SPACE__KEYS &&
            (operation->guards_xattrs ||
             (requests->quotas && quota_guard_is_exceeded(requests, operation->key)))) {
            store_fetch_key(replica_store(replica), operation->key);
        }
    }
    return request_fetch_end(request);
}

static bool is_behind_delayed(const struct request *request)
{
    if (!request->origin || request_owner(request)->delayed_count == 0) {
        return false;
    }
    for (const struct list *link = request->origin_link.prev; link != &request->origin->requests;
         link = link->prev) {
        if (container_of(link, struct request, origin_link)->is_delayed) {
            return true;
        }
    }
    return false;
}

bool kv_delay_writes(struct request *request)
{
    bool is_behind = is_behind_delayed(request);
    bool has_asked = is_behind && request->is_delayed;
    if (!store_is_awaited(&request->fetching) && (has_asked || !waits_for_records(request)) &&
        !is_behind) {
        return false;
    }
    request_owner(request)->delayed_count += !request->is_delayed;
    request->is_delayed = true;
    return true;
}

void kv_end_delay(struct request *request)
{
    request->is_delayed = false;
    request_owner(request)->delayed_count--;
    request_owner(request)->freed++; /* those behind it are parked */
}
