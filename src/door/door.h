/* The door to the network for those who don't speak the framed protocol: HTTP on one port, for one node.
 *
 * It is a client like any other: what it knows of the cluster it asks through client/cairn.h, over a connection to its own node.
 * Only what the node tells of itself (report.h) comes another way. It lives on a loop and a thread of its own, so that nothing
 * that is asked of it delays the node's work:
 *
 *   door_open → (the loop runs) → door_stop → config.on_stopped → door_close → env_uv_free → door_free
 *
 * door_close may come at any time instead of door_stop. All calls on the thread of the loop, or while it doesn't run. */
#ifndef DOOR_DOOR_H
#define DOOR_DOOR_H

#include "base/err.h"
#include "base/logger.h"
#include "env/env.h"

struct door;
struct node_report;
struct cairn_tls;

struct door_config {
    struct env *loop;      /* the env_uv that the door's env stands on, where that encrypts; NULL: it is one itself */
    const char *listen;    /* "HOST:PORT" */
    const char *names;     /* "NAME[,NAME…]": further hosts by which it may be called; NULL: none */
    const char *endpoints; /* of the cluster, the own node first */
    const struct cairn_tls *tls; /* how they are spoken to (cairn.h); NULL: in plain text. Borrowed for door_open */
    bool requires_certificate;  /* of the client, for everything but health probes */
    uint64_t value_bytes;       /* largest value that the nodes take; 0: as node.h has it */
    struct node_report *report; /* of the own node; outlives the door */
    /* After door_stop: what was asked has been answered, or has had its time. */
    void (*on_stopped)(void *ctx);
    void *ctx;
};

/* Everything in the configuration is copied but the report. ERR_USAGE, ERR_IO: an address that is malformed or taken. */
int door_open(struct env *env, struct logger *logger, const struct door_config *config, struct door **out, struct err *err);
/* Takes no more connections and requests, lets those under way end. */
void door_stop(struct door *door);
/* Ends everything; connections tell their end when the env is freed. */
void door_close(struct door *door);
void door_free(struct door *door);

#endif
