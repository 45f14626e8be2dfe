/* Lets a request wait for data that is not in memory (store/fetch/store_fetch.h).
 *
 * A verb brackets its reads with request_fetch_begin and request_fetch_end. If the latter returns
 * true, the verb discards what it has read, and its look_again is called when the data has arrived.
 * That must check again whatever can change meanwhile: locks, leases and the replica itself. The
 * deadline applies as usual. */
#ifndef REQUEST_REQUEST_FETCH_H
#define REQUEST_REQUEST_FETCH_H

#include "base/arena_mark.h"
#include "store/fetch/store_fetch.h"

struct request;

/* For ERR_UNAVAILABLE, if the deadline passes during the wait. */
extern const char request_cold_text[];

void request_fetch_begin(struct request *request);
bool request_fetch_end(struct request *request);

/* The same for a page. If the request waits, what it has allocated for the page is freed. Any miss
 * voids the page whatever its `status`, so code that takes ERR_COLD for something else cannot give a
 * wrong answer. A page that ends before the cold data must say so with store_fetch_forgo. */
struct arena_mark request_fetch_begin_page(struct request *request,
                                           const struct store_forecast *forecast);
bool request_fetch_end_page(struct request *request, const struct arena_mark *mark, int status);

#endif
