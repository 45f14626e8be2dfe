/* Checks the invariants of requests at the end of each turn of the event loop. To stay cheap, it
 * checks only the oldest request, the newest one and the first parked one.
 *
 *   Q1  A request in `all` is unanswered, and its verb has a handler for its deadline.
 *   Q2  It has unfinished work. A finished request is answered in the same turn, or is parked or
 *       queued, or waits for the disk.
 *   Q3  Its origin counts the request and its bytes until it is answered. A request whose sender is
 *       gone has no origin.
 *   Q4  The verb of a parked request has a handler that retries it.
 *
 * node/node.c calls request_check through CHECK_TURN, so release builds sample it. It changes
 * nothing. A violation is a bug and aborts the process. request.h defines "verb" and "parked"; a
 * request's *origin* is its sender. */
#include "base/check.h"
#include "request/request_private.h"

static void check_request(const struct request *request)
{
    const struct request_origin *origin = request->origin;
    CHECK(!request->is_finished && request->handler && request->handler->expire); /* Q1 */
    CHECK(request->unfinished <= request->operation_count);                       /* Q2 */
    CHECK(request->operation_count == 0 || request->unfinished > 0 ||
          store_is_awaited(&request->fetching) || list_is_linked(&request->parked_link) ||
          list_is_linked(&request->turn_link));                                       /* Q2 */
    CHECK(!origin || (origin->count > 0 && origin->bytes >= request->counted_bytes)); /* Q3 */
    CHECK((origin != NULL) == list_is_linked(&request->origin_link));               /* Q3 */
}

void request_check(const struct requests *requests)
{
    const struct list *all = &requests->all, *parked = &requests->parked;
    if (!list_is_empty(all)) {
        check_request(container_of(all->next, struct request, link));
        check_request(container_of(all->prev, struct request, link));
    }
    if (!list_is_empty(parked)) {
        const struct request *first = container_of(parked->next, struct request, parked_link);
        CHECK(first->handler && first->handler->look_again); /* Q4 */
        check_request(first);
    }
    CHECK((requests->free_count == 0) == list_is_empty(&requests->free));
}
