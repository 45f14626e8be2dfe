/* Private declarations shared by the files of the HTTP gateway (see door.h).
 *
 *   door.c            listening, running the client library, the timer
 *   door_conn.c       one TCP connection: protocol detection and timeouts
 *   http1.c, http2.c  the protocols: convert bytes to exchanges and back
 *   http1_framing.c   finds the end of an HTTP/1 request
 *   http_exchange.c   an exchange: one request and its response, in either protocol
 *   serve.c           routes a request to its handler
 *   guard.c           rejects cross-site requests from browsers
 *   principal.c       identifies the sender of a request
 *   callers.c         lists the senders, and keeps each within its shares
 *   rest_*.c          the REST handlers
 *   api*.c            the operations that REST and gRPC share
 *
 * Everything here runs on the gateway's thread, so nothing is locked. struct door owns the
 * connections and the principals. A connection's protocol owns its exchanges, but an exchange
 * outlives the connection while a handler is working on it (http_exchange.h). */
#ifndef DOOR_DOOR_PRIVATE_H
#define DOOR_DOOR_PRIVATE_H

#include "base/list.h"
#include "base/mem.h"
#include "client/cairn.h"
#include "door/callers.h"
#include "door/door.h"
#include "door/http/http_exchange.h"
#include "env/env.h"

enum {
    DOOR_REQUEST_MS = 5000, /* timeout of a request to the cluster that makes no progress */
    DOOR_READER_MS = 300 * 1000, /* how long a client may leave a response unread */
    DOOR_WRITERS = 64,
};

/* The identity behind requests: a token, a certificate's user, or anonymous. It owns the client
 * library handles that authenticate with that identity. */
struct door_principal {
    struct list link; /* in door->principals */
    struct door *door;
    char *token, *user; /* NULL if not given */
    struct issuance issuance; /* of the certificate that names `user`, if there is no token */
    struct cairn *cairn;
    struct writer {
        struct cairn *cairn; /* NULL until needed; writers[0] uses the principal's main handle */
        uint64_t count;      /* writes submitted so far */
        struct list unanswered;
    } writers[DOOR_WRITERS];
    size_t exchanges; /* number of exchanges that use this principal */
    size_t in_flight; /* those of them with a running handler */
    size_t buffered_bytes; /* their part of door->buffered_bytes */
    uint64_t used_us;
    /* For principal_check: the time and result of the last check of the credentials, and the
     * exchanges that wait for the check in progress. */
    uint64_t checked_us;
    int status;
    bool is_checking;
    struct list waiting;
    char name[LIMIT_NAME_BYTES + 1]; /* of its user, as of that check; "" if it has none */
    bool is_admin;
    struct list callers; /* see callers.h */
    size_t caller_count;
    struct list awaiting_mounts; /* exchanges of /v1/mounts */
    bool is_fetching_mounts;
    /* /v1/status shows the load of the users that this one may see, so each has its own copy. */
    struct cluster_page {
        struct list waiting; /* requests that wait for the nodes' replies */
        bool is_fetching;
        char *text; /* the cached response */
        size_t size;
        uint64_t made_us; /* when `text` was built */
    } cluster;
};

struct door {
    struct env *env;
    struct logger *logger;
    struct door_config config; /* the gateway owns its strings */
    struct env_listener *listener;
    struct cairn *cairn; /* the anonymous principal's handle; all others share its descriptor */
    struct door_principal *anonymous;
    struct list principals; /* all but the anonymous one */
    size_t principal_count;
    struct env_task step; /* runs the client library after all input has been processed */
    struct env_timer tick;
    struct list conns;
    struct list watchers; /* open calls of grpc.health.v1.Health/Watch */
    struct callers *callers;
    struct event_values *event_values; /* see api/event_values.h */
    size_t watch_count;                /* of watches of keys */
    size_t watch_base_bytes, watch_pages_bytes; /* of all those; see api/api_watch.c */
    struct grpc_reflection *reflection; /* NULL until first used */
    size_t conn_count;
    size_t in_flight;  /* exchanges with a running handler */
    size_t buffered_bytes; /* headers, buffered request bodies and unsent response content */
    size_t borrowed_bytes; /* by HTTP/2 streams that cost more than their clients sent (http2.c) */
    uint64_t now_us;   /* as of the last tick */
    char date[32];     /* see door_date */
    uint64_t date_s;   /* the time that `date` shows */
    bool is_stopping, is_stopped;
    uint64_t stop_us; /* deadline for stopping */
    struct door_counters {
        uint64_t connections, connections_refused;
        uint64_t answers[6]; /* responses, by the first digit of their status */
    } counters;
};

/* --- door.c */

/* Schedules the client library to run at the end of this loop iteration. Call it after submitting
 * anything to the library. */
void door_wake(struct door *door);
/* Returns the current time formatted for the Date header. Valid until the next call. */
const char *door_date(struct door *door);
/* Calls config.on_stopped if the gateway is stopping and is idle or past its deadline. Call it when
 * a connection closes or an exchange finishes. */
void door_consider_end(struct door *door);

/* --- writers.c */

/* Like cairn_submit, with a handle of the exchange's principal. */
int door_submit(struct exchange *exchange, const struct cairn_request *request, cairn_done done,
                void *arg);
/* Like cairn_submit_transaction, with a handle of the exchange's principal. */
int door_submit_transaction(struct exchange *exchange, const struct cairn_transaction *transaction,
                            cairn_done_transaction done, void *arg);
void writers_close(struct door_principal *principal);

/* --- principal.c */

/* Identifies the sender and sets exchange->principal. Returns false after sending an error. */
bool principal_enter(struct exchange *exchange);
void principal_leave(struct exchange *exchange);
/* Runs the exchange's handler if the principal is a valid user or the cluster has no users.
 * Otherwise sends an error. It may have to wait for the cluster. A request with only a token always
 * needs a valid user. A handler with `take` must be running already, and is then given the body. */
void principal_check(struct exchange *exchange);
/* Starts a check of the credentials, unless one is recent or in progress. */
void principal_refresh(struct door_principal *principal);
/* Creates the anonymous principal, whose handle is door->cairn. Returns NULL and sets err on
 * failure. */
struct door_principal *principal_new_anonymous(struct door *door, struct err *err);
/* Opens a handle that authenticates as this principal. The caller closes it. */
int principal_open_handle(const struct door_principal *principal, struct cairn **out,
                          char *error_text);
/* Closes principals that have been idle for 30 seconds and have no connection. */
void principals_tick(struct door *door);
void principals_close(struct door *door);

/* --- door_conn.c */

/* The callbacks of a protocol (HTTP/1 or HTTP/2) on a connection. */
struct door_conn;
struct door_protocol {
    void (*on_data)(struct door_conn *conn, struct span data);
    void (*on_written)(struct door_conn *conn);
    /* The gateway is stopping: finish the requests in progress and accept no more. */
    void (*on_stop)(struct door_conn *conn);
    /* The connection has closed: free conn->state. */
    void (*on_close)(struct door_conn *conn);
    /* Called once a second. May be NULL. */
    void (*on_tick)(struct door_conn *conn);
};

struct door_conn {
    struct list link;
    struct door *door;
    struct env_conn *raw;
    uint64_t id, opened_us;
    struct list callers; /* see callers.h */
    bool is_refused;     /* beyond a share; it is closed at the next tick unless it has callers */
    const struct door_protocol *protocol; /* NULL until the first bytes have arrived */
    void *state;                          /* owned by the protocol */
    uint8_t first[4];                     /* the first bytes, for protocol detection */
    size_t first_size;
    uint64_t since_us; /* when the current wait began or last made progress */
    enum door_wait {
        DOOR_WAITS_FOR_REQUEST, /* idle */
        DOOR_WAITS_FOR_BYTES,   /* a request is partly received */
        DOOR_WAITS_FOR_ANSWER,  /* the gateway has yet to respond */
        DOOR_WAITS_FOR_READER,  /* a response is being sent */
        DOOR_WAITS_FOR_END,     /* the client is expected to close */
    } wait;
    bool is_closed;
};

void door_conn_accept(struct door *door, struct env_conn *raw);
/* Sets what the connection is waiting for, and restarts its timeout. */
void door_conn_wait(struct door_conn *conn, enum door_wait wait);
/* Returns true if a wait that began at since_us has timed out. */
bool door_wait_is_over(const struct door *door, enum door_wait wait, uint64_t since_us);
/* Closes the connection if its wait has timed out. Call it once a second. */
void door_conn_tick(struct door_conn *conn);
void door_conn_close(struct door_conn *conn);
/* Like door_conn_close, but abandons the connection's exchanges immediately. Must not be called
 * from a protocol callback. */
void door_conn_end(struct door_conn *conn);

extern const struct door_protocol http1_protocol, http2_protocol;
/* Start the protocol on a connection. Return false if out of memory; the caller then closes it. */
bool http1_begin(struct door_conn *conn);
bool http2_begin(struct door_conn *conn);

#endif
