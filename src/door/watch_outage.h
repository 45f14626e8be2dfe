/* Decides when a watch over HTTP or gRPC must end because this node cannot serve it.
 *
 * The client library waits out any outage, because it can turn to every node. A client of this port
 * talks to one node only, so it must be told, and can then resume at another one. */
#ifndef DOOR_WATCH_OUTAGE_H
#define DOOR_WATCH_OUTAGE_H

#include <stdbool.h>

#include "client/cairn.h"

/* Zeroed at the start of a watch. */
struct watch_outage {
    bool is_ready;         /* set at CAIRN_CHANGE_READY; before that, the library gives up itself */
    unsigned silent_ticks; /* private */
};

/* The detail of the ERR_UNAVAILABLE that ends the stream. */
extern const char watch_outage_text[];

/* Call once a second. is_fetching: the stream is waiting for the cluster, not for its reader.
 * True: the watch must end. */
bool watch_outage_tick(struct watch_outage *outage, const struct cairn_watch *watch,
                       bool is_fetching);

#endif
