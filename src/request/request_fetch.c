/* See request_fetch.h. A node without a store reads nothing, but may merge other nodes' pages. */
#include "request/request_fetch.h"

#include "base/check.h"
#include "request/request_private.h"

const char request_cold_text[] = "the deadline passed while the node read the data from its disk";

static void on_fetched(struct store_wait *wait)
{
    struct request *request = container_of(wait, struct request, fetching);
    request->handler->look_again(request);
}

void request_fetch_begin(struct request *request)
{
    request->fetching.ready = on_fetched;
    if (request->host->store) {
        store_fetch_begin(request->host->store, &request->fetching);
    }
}

bool request_fetch_end(struct request *request)
{
    return request->host->store && store_fetch_end(request->host->store);
}

struct arena_mark request_fetch_begin_page(struct request *request,
                                           const struct store_forecast *forecast)
{
    request_fetch_begin(request);
    if (request->host->store) {
        store_fetch_forecast(request->host->store, forecast);
    }
    return arena_mark(&request->arena);
}

bool request_fetch_end_page(struct request *request, const struct arena_mark *mark, int status)
{
    bool waits = request_fetch_end(request);
    CHECK(waits || status != ERR_COLD); /* F2 */
    if (waits) {
        arena_rewind(&request->arena, mark);
    }
    return waits;
}
