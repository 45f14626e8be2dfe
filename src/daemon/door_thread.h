/* The thread of a node's HTTP door (src/door), with its own loop. Used by the thread of the node that it belongs to. */
#ifndef DAEMON_DOOR_THREAD_H
#define DAEMON_DOOR_THREAD_H

#include "daemon/config.h"

struct door_thread;

/* Opens the door and starts its thread. The logger is copied; its sink must bear several threads. */
int door_thread_start(const struct config *config, const struct logger *logger, struct door_thread **out, struct err *err);
/* Lets requests that are under way end; then on_stopped(ctx) comes, on the door's thread. */
void door_thread_stop(struct door_thread *thread, void (*on_stopped)(void *ctx), void *ctx);
/* What the node tells of itself, for its pages; now and then. */
struct node_facts;
void door_thread_tell(struct door_thread *thread, const struct node_facts *facts);
/* Certificates are read again soon. Any thread. */
void door_thread_reload_tls(struct door_thread *thread);
/* Hands a copy to the TLS layer of the HTTP listener, if it has one. */
void door_thread_set_trust(struct door_thread *thread, const struct tls_trust *trust);
void door_thread_set_level(struct door_thread *thread, enum logger_level level);
/* Ends it, stopped or not. */
void door_thread_free(struct door_thread *thread);

#endif
