/* How much a cluster holds and can still take, for the mount's statfs. Any user may ask. Not part
 * of the public interface. */
#ifndef CLIENT_CAPACITY_H
#define CLIENT_CAPACITY_H

#include "base/bytes.h"
#include "client/cairn.h"

/* All figures count one copy of the data. */
struct client_capacity {
    uint64_t used_bytes;
    uint64_t free_bytes; /* until the first node is full, by its disk or by --map-bytes */
    uint64_t keys;
    /* The packed quotas that the user may see (base/quota.h), borrowed for the callback. */
    struct span quotas;
    bool lacks_quotas; /* there are some, but they could not be read */
};

/* `capacity` is NULL if no node answered. */
typedef void (*client_capacity_done)(void *arg, const struct client_capacity *capacity);

/* Event-driven. Asks all nodes, and extrapolates from those that answer within timeout_ms. If the
 * call fails, there is no callback. */
int client_capacity_fetch(struct cairn *cairn, uint32_t timeout_ms, client_capacity_done done,
                          void *arg);

#endif
