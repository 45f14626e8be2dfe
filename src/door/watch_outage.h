/* Decides when a watch over HTTP or gRPC must end because this node cannot serve it.
 *
 * The client library waits out any outage, because it can try every node. An HTTP or gRPC client
 * talks to only one node. It needs an error, so that it can resume at another one.
 *
 * rest_watch.c and grpc_watch.c embed the struct in their streams and call watch_outage_tick from a
 * timer. It returns true after more than 5 seconds without news of the watched keys, plus three
 * ticks. Neither an election nor a slow reader may end a watch. The caller ends the stream, with
 * ERR_UNAVAILABLE. */
#ifndef DOOR_WATCH_OUTAGE_H
#define DOOR_WATCH_OUTAGE_H

#include <stdbool.h>

#include "client/cairn.h"

/* Zero this at the start of a watch. */
struct watch_outage {
    bool is_ready; /* set at CAIRN_CHANGE_READY; until then, the library's timeout applies */
    unsigned silent_ticks; /* private */
};

/* The detail of the ERR_UNAVAILABLE that ends the stream. */
extern const char watch_outage_text[];

/* Returns true if the watch must end. Call it once a second. is_fetching means that the stream is
 * waiting for the cluster, not for its reader. */
bool watch_outage_tick(struct watch_outage *outage, const struct cairn_watch *watch,
                       bool is_fetching);

#endif
