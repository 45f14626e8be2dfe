/* Runs a node's HTTP gateway (src/door) on its own thread and event loop. Call these functions from
 * the node's thread unless noted otherwise.
 *
 * daemon.c starts the thread if --http is given, and owns the struct door_thread until
 * door_thread_free. If the gateway cannot be opened, for example because its port is in use,
 * door_thread_start returns the error and leaves nothing to free, and the node does not start. The
 * gateway never accesses the node's memory: it connects as a client, and gets copies of the node's
 * state through these functions. */
#ifndef DAEMON_DOOR_THREAD_H
#define DAEMON_DOOR_THREAD_H

#include "daemon/config.h"

struct door_thread;

/* Opens the gateway and starts its thread. The logger is copied; its sink must be thread-safe. */
int door_thread_start(const struct config *config, const struct logger *logger,
                      struct door_thread **out, struct err *err);
/* Lets running requests finish, then calls on_stopped(ctx) on the gateway's thread. */
void door_thread_stop(struct door_thread *thread, void (*on_stopped)(void *ctx), void *ctx);
/* Passes the node's current state to the metrics and health pages. The node calls it
 * periodically. */
struct node_facts;
void door_thread_update(struct door_thread *thread, const struct node_facts *facts);
/* Asks the gateway to reload its certificates. May be called from any thread. */
void door_thread_reload_tls(struct door_thread *thread);
/* Passes a copy of `trust` (members and revoked certificates) to the HTTP listener, if it uses
 * TLS. */
void door_thread_set_trust(struct door_thread *thread, const struct tls_trust *trust);
void door_thread_set_level(struct door_thread *thread, enum logger_level level);
/* Ends the thread and frees it, whether or not door_thread_stop was called. */
void door_thread_free(struct door_thread *thread);
/* Returns the functions with which the node's thread lists and closes the gateway's clients. */
struct gateway_clients door_thread_clients(struct door_thread *thread);

#endif
