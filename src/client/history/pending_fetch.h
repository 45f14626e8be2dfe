/* The caller's callback of a log or a diff that waits for data ("fetch" in cairn.h). The callback
 * runs once, from a later step, even if the data is already there. */
#ifndef CLIENT_PENDING_FETCH_H
#define CLIENT_PENDING_FETCH_H

#include "client/core_private.h"

/* Zeroed: no fetch is pending. */
struct core_fetch {
    void (*done)(void *arg, int status);
    void *arg;
    int status;
    uint64_t request; /* the empty call that defers the callback; 0: none */
};

/* `state` is what the owner's try function would return. Unless that is ERR_BUSY, the next step
 * calls back. Returns 0 or ERR_NO_MEMORY. */
int core_fetch_begin(struct core *core, struct core_fetch *fetch, int state,
                     void (*done)(void *arg, int status), void *arg);
/* Whether a fetch waits for core_fetch_end. */
bool core_fetch_is_waiting(const struct core_fetch *fetch);
/* From a step: calls back unless `state` is ERR_BUSY. The callback may free the owner. */
void core_fetch_end(struct core_fetch *fetch, int state);
void core_fetch_forget(struct core *core, struct core_fetch *fetch);

#endif
