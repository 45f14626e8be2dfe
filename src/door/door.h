/* The HTTP gateway ("door" in identifiers): serves REST, gRPC, metrics and the status page on one
 * port of one node, for clients that do not use Cairn's framed protocol.
 *
 * The gateway is an ordinary client of the cluster. It uses client/cairn.h over a connection to the
 * local node. The one exception is the local node's state, which it reads from node_report.h. The
 * gateway has its own thread and event loop, so no HTTP request can delay the node. Its life cycle
 * is:
 *
 *   door_open → (the loop runs) → door_stop → config.on_stopped
 *             → door_close → env_uv_free → door_free
 *
 * door_close may be called at any time instead of door_stop. Make all calls on the loop's thread,
 * or while the loop is not running.
 *
 * daemon/door_thread.c creates the thread and makes these calls. Only door_open can fail. Later
 * failures affect one request, which gets an HTTP error, or one connection, which is closed.
 * door_private.h lists the gateway's modules. */
#ifndef DOOR_DOOR_H
#define DOOR_DOOR_H

#include "base/err.h"
#include "base/gateway_client.h"
#include "base/logger.h"
#include "base/share/share.h"
#include "env/env.h"

struct door;
struct node_report;
struct cairn;
struct cairn_tls;

struct door_config {
    /* The event loop (an env_uv). Set it if the env passed to door_open is a TLS layer on top of
     * that loop. NULL means that the env is the loop itself. */
    struct env *loop;
    const char *listen;    /* "HOST:PORT" */
    const char *names;     /* extra host names to accept, "NAME[,NAME…]"; may be NULL */
    const char *advertise; /* the node's own "HOST:PORT", whose host is accepted; may be NULL */
    const char *endpoints; /* the cluster's nodes, the local one first */
    /* TLS settings for the endpoints (cairn.h), or NULL for plain text. Used only during
     * door_open. */
    const struct cairn_tls *tls;
    bool requires_certificate;  /* all requests but health probes need a client certificate */
    bool accepts_tokens;        /* a user's token can take the place of that certificate */
    uint64_t value_bytes;       /* largest value that nodes accept; 0 for node.h's default */
    struct node_report *report; /* the local node's state; must outlive the gateway */
    struct share_limits shares;
    /* Called for each handle that the gateway opens, which is one for each user. May be NULL. */
    void (*on_handle)(void *ctx, struct cairn *cairn);
    /* Called after door_stop, when all requests have been answered or the wait has timed out. */
    void (*on_stopped)(void *ctx);
    void *ctx;
};

/* Starts listening. Copies the configuration, except for the report. Returns 0, ERR_USAGE if the
 * address is malformed, or ERR_IO if it is in use. */
int door_open(struct env *env, struct logger *logger, const struct door_config *config,
              struct door **out, struct err *err);
/* The two functions of base/gateway_client.h. Any thread may call the first. */
void door_list_clients(struct door *door, gateway_client_visitor visit, void *arg);
void door_close_client(struct door *door, uint64_t id);
/* Stops accepting connections and requests. Requests in progress may finish. */
void door_stop(struct door *door);
/* Closes the listener, all connections and all handles. The connections' close callbacks run when
 * the env is freed, so call door_free after that. */
void door_close(struct door *door);
void door_free(struct door *door);

#endif
