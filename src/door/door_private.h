/* What the files of the door share; for nobody else.
 *
 *   door.c        listening, the client library's turn, time
 *   door_conn.c   one TCP connection: which protocol it speaks, how long it may take
 *   http1.c, http2.c  the protocols: bytes to exchanges and back
 *   http1_framing.c  where an HTTP/1 request ends
 *   http_exchange.c  one request and its answer, whatever protocol brought it
 *   serve.c       who serves a request
 *   guard.c       who may ask: no page of another site
 *   principal.c       who asks: a user of the cluster, or nobody in particular
 *   rest_*.c      what is served */
#ifndef DOOR_DOOR_PRIVATE_H
#define DOOR_DOOR_PRIVATE_H

#include "base/list.h"
#include "base/mem.h"
#include "client/cairn.h"
#include "door/door.h"
#include "door/http_exchange.h"
#include "env/env.h"

enum {
    DOOR_REQUEST_MS = 5000, /* longest wait without progress */
    DOOR_WRITERS = 64,
};

/* Who asks: handles of the client library that show the same token, or speak for the same certificate. */
struct door_principal {
    struct list link; /* door->parties */
    struct door *door;
    char *token, *user; /* NULL: none */
    struct cairn *cairn;
    struct writer {
        struct cairn *cairn; /* the first one's is the party's; NULL: not needed yet */
        uint64_t count;      /* writes that it was given */
        struct list unanswered;
    } writers[DOOR_WRITERS];
    size_t exchanges; /* that are its */
    uint64_t used_us;
    /* Whether it is a user at all: as it was told last, and who waits for that. */
    uint64_t checked_us;
    int status;
    bool is_checking;
    struct list waiting;
};

struct door {
    struct env *env;
    struct logger *logger;
    struct door_config config; /* strings are owned */
    struct env_listener *listener;
    struct cairn *cairn; /* the nobody's; the others' stand beside it */
    struct door_principal *nobody;
    struct list principals; /* users */
    size_t principal_count;
    struct env_task step; /* gives the client library its turn, when everything that arrived has been looked at */
    struct env_timer tick;
    struct list conns;
    struct list watchers; /* of the node's health, by gRPC */
    struct cluster_page {
        struct list waiting; /* exchanges that want it, while the nodes are asked */
        bool is_asking;
        char *text;          /* the last one, */
        size_t size;
        uint64_t made_us;    /* and when that was */
    } cluster;
    size_t conn_count;
    size_t in_flight;  /* exchanges that a handler works on */
    size_t held_bytes; /* bodies that arrive, and contents that wait to be sent */
    uint64_t now_us;   /* as of the last tick */
    char date[32];     /* see door_date */
    uint64_t date_s;   /* the second that it shows */
    bool is_stopping, is_stopped;
    uint64_t stop_us;  /* when it ends at the latest */
    struct door_counters {
        uint64_t connections, connections_refused;
        uint64_t answers[6]; /* by the first digit of their status */
    } counters;
};

/* --- door.c */

/* Something was asked of the client library: it gets its turn at the end of this one. */
void door_wake(struct door *door);
/* The present time, for the Date header. Valid until the next call. */
const char *door_date(struct door *door);
/* A connection has ended, or an answer was sent: while stopping that may have been the last. */
void door_consider_end(struct door *door);

/* --- writers.c */

/* As cairn_submit, for who asks. */
int door_submit(struct exchange *exchange, const struct cairn_request *request, cairn_done done, void *arg);
void writers_close(struct door_principal *principal);

/* --- principal.c */

/* Finds out who asks. False: it is answered. */
bool principal_enter(struct exchange *exchange);
void principal_leave(struct exchange *exchange);
/* Runs the exchange's handler if who asks is a user, or there are none. */
void principal_check(struct exchange *exchange);
/* Of the door's own handle. NULL: err says why. */
struct door_principal *principal_new_nobody(struct door *door, struct err *err);
/* A handle that asks as this party does. */
int principal_open_handle(const struct door_principal *principal, struct cairn **out, char *error_text);
/* Closes those that were not heard of for a while. */
void principals_tick(struct door *door);
void principals_close(struct door *door);

/* --- door_conn.c */

/* A protocol on a connection. */
struct door_conn;
struct door_protocol {
    void (*on_data)(struct door_conn *conn, struct span data);
    void (*on_written)(struct door_conn *conn);
    /* No more requests after those that are under way. */
    void (*on_stop)(struct door_conn *conn);
    /* The connection is gone; frees what is in conn->state. */
    void (*on_close)(struct door_conn *conn);
    /* Once a second; may be NULL. */
    void (*on_tick)(struct door_conn *conn);
};

struct door_conn {
    struct list link;
    struct door *door;
    struct env_conn *raw;
    const struct door_protocol *protocol; /* NULL: the first bytes will tell */
    void *state;                          /* the protocol's */
    uint8_t first[4];                     /* while they may still be those of HTTP/2 */
    size_t first_size;
    uint64_t since_us; /* when what it waits for began: a request's next bytes, or that the other side takes an answer */
    enum door_wait {
        DOOR_WAITS_FOR_REQUEST, /* idle */
        DOOR_WAITS_FOR_BYTES,   /* of a request that has begun */
        DOOR_WAITS_FOR_ANSWER,  /* ours */
        DOOR_WAITS_FOR_READER,  /* an answer is being sent */
        DOOR_WAITS_FOR_END,     /* the other side is to close */
    } wait;
    bool is_closed;
};

void door_conn_accept(struct door *door, struct env_conn *raw);
/* From now on it waits for this. */
void door_conn_wait(struct door_conn *conn, enum door_wait wait);
/* Whether a wait that began at since_us has lasted longer than is allowed. */
bool door_wait_is_over(const struct door *door, enum door_wait wait, uint64_t since_us);
/* Closes it when its time is over; once a second. */
void door_conn_tick(struct door_conn *conn);
void door_conn_close(struct door_conn *conn);
/* The same, and what it asked for is forgotten at once. Not inside a protocol's call. */
void door_conn_end(struct door_conn *conn);

extern const struct door_protocol http1_protocol, http2_protocol;
/* False: there is no memory; the connection closes. */
bool http1_begin(struct door_conn *conn);
bool http2_begin(struct door_conn *conn);

#endif
