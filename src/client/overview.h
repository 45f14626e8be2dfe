/* The status of the whole cluster. All nodes are asked in parallel, and those that do not answer
 * are listed as absent.
 *
 * client_cluster.c uses this for cairn_status_json and cairn_status_fetch. The overview frees
 * itself after its callback, so the pointer in *out is valid only until then. */
#ifndef CLIENT_OVERVIEW_H
#define CLIENT_OVERVIEW_H

#include "client/core.h"

struct overview;

/* Starts the requests. `done` is called once, from a later core_step, with status 0 and a JSON text
 * that it must free with free(3), or with an error if the topology could not be fetched. timeout_ms
 * limits the wait for the topology and then for each node; 0 uses the core's timeout. */
int overview_begin(struct core *core, uint32_t timeout_ms, uint64_t now_us,
                   void (*done)(void *arg, int status, char *text), void *arg,
                   struct overview **out);
/* Suppresses the callback. The overview frees itself when its requests have ended. */
void overview_abandon(struct overview *overview);

#endif
