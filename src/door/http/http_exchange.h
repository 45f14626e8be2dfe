/* An exchange is one HTTP request and its response ("answer" in identifiers), independent of the
 * protocol version.
 *
 * Two modules work on an exchange. The carrier (http1.c or http2.c) fills in the request and sends
 * the response. The handler, which serve.c chooses, produces the response. The life cycle is:
 *
 *   exchange_new → method, target, fields → serve_head → body → serve_whole
 *                → handler->run → … → exchange_answer → sent → exchange_free
 *
 * A handler that takes the body in parts (gRPC, large uploads) runs as soon as the header is
 * complete, and then receives each part.
 *
 * A handler reports a failure with exchange_fail or exchange_refuse, and either counts as its
 * answer. The exchange owns its buffers, so spans into the request are invalid after the answer.
 * Headers, buffered bodies and responses count against one limit for the whole gateway, and a
 * request that would exceed it gets status 503.
 *
 * I1  A handler answers each exchange exactly once and does not touch it afterwards.
 * I2  An exchange lives as long as a handler works on it, even if the connection closes. In that
 *     case `carrier` is NULL and answering frees the exchange. Submitted writes still take effect,
 *     as if the response had been lost.
 * I3  While a handler is running, only that handler answers. Other code notifies it through
 *     on_rejected and on_gone (carrier.h). */
#ifndef DOOR_HTTP_EXCHANGE_H
#define DOOR_HTTP_EXCHANGE_H

#include <stdbool.h>

#include "base/bytes.h"
#include "env/env.h"

struct api_operation;
struct door;
struct exchange;

enum exchange_method {
    EXCHANGE_OTHER = 0,
    EXCHANGE_GET = 1,
    EXCHANGE_HEAD = 2,
    EXCHANGE_PUT = 4,
    EXCHANGE_POST = 8,
    EXCHANGE_DELETE = 16,
    EXCHANGE_OPTIONS = 32,
};

/* A request header field, as offsets into exchange.text. Names are lowercase. */
struct exchange_field {
    uint32_t name, name_size, value, value_size;
};

struct exchange_carrier {
    /* Sends the response. Status, head and content are set. For HEAD, no content is sent. */
    void (*answer)(struct exchange *exchange);
    /* A streamed response has more content, or has ended. */
    void (*go_on)(struct exchange *exchange);
    /* is_body_paused has changed. */
    void (*pace_body)(struct exchange *exchange);
    /* See exchange_cut. */
    void (*cut)(struct exchange *exchange);
};

/* Why a request failed. */
struct exchange_refusal {
    int status;         /* HTTP status */
    int code;           /* error from tbl/errors.def, or 0 */
    const char *detail; /* human-readable explanation; may be NULL */
};

/* The callbacks and limits for one kind of request. */
struct exchange_handler {
    /* Called when the body is complete or, if `take` is set, when the header is complete. */
    void (*run)(struct exchange *exchange);
    /* Called when more of the body has arrived or it has ended (is_whole). Removes from `body` what
     * it can use. If NULL, `run` gets the whole body. */
    void (*take)(struct exchange *exchange);
    /* Called when all content of a streamed response so far has been sent. */
    void (*on_drained)(struct exchange *exchange);
    /* Called when the client disconnects before the response has ended. The handler must still call
     * exchange_answer or exchange_end, now or later. May be NULL if it will do so anyway. */
    void (*on_gone)(struct exchange *exchange);
    /* Called when the rest of the body will not be delivered. The handler cancels its work and
     * finishes its response before it returns. Required if `take` is set. */
    void (*on_rejected)(struct exchange *exchange, const struct exchange_refusal *refusal);
    /* Sends an error in the format that this handler's clients need. May be called before `run`. If
     * it is NULL or returns false, the error is sent as problem+json. */
    bool (*answer_refusal)(struct exchange *exchange, const struct exchange_refusal *refusal);
    /* Appends a sentence that names the limit which a body exceeded. If NULL, body_max is named. */
    void (*describe_limit)(const struct exchange *exchange, struct buf *out);
    size_t body_max; /* bytes of the body that may be buffered */
    /* The handler for a PUT whose body exceeds body_max. It takes the body in parts. Without a
     * Content-Length, it starts with up to body_max bytes in `body`. If NULL, such a request is
     * refused. */
    const struct exchange_handler *larger;
    /* The response comes from this node's own state, so the cluster would not check the
     * credentials. The gateway checks them first (principal_check). */
    bool is_for_users;
    const struct api_operation *operation; /* for rest_api.c: the shared operation to run */
};

struct exchange {
    struct door *door;
    const struct exchange_carrier *carrier; /* NULL after the client has disconnected */
    void *carrier_ctx;
    struct env_conn *raw;             /* the connection; valid while `carrier` is set */
    struct door_conn *conn;           /* likewise */
    struct door_caller *caller;       /* see callers.h; NULL until serve_head sets it */
    bool is_watch;
    struct door_principal *principal; /* the sender; NULL until serve_head sets it */
    struct list waiting;              /* link in principal->waiting or its cluster.waiting */
    struct list cancelled;            /* link for http2.c; freeing the exchange unlinks it */
    bool is_http2;
    bool is_token_only; /* a token stands in for the client certificate (--http-tokens) */

    enum exchange_method method;
    struct buf text; /* target and fields */
    size_t target_at, target_size;
    struct span path, query; /* parts of the target, still encoded; set by serve_head */
    struct exchange_field *fields;
    size_t field_count, field_capacity;
    bool lacks_header_room; /* the header was cut short by the gateway's buffer limit */
    struct span listed_origin; /* the Origin header if it names a site of --http-names */
    char *claim; /* for writes: the author text with the request's label; NULL: none; owned */
    struct buf body;
    bool is_whole;       /* the whole body has arrived */
    bool is_duplex;      /* the body is a stream of messages; pauses between them never time out */
    bool is_body_paused; /* see exchange_pause_body */

    const struct exchange_handler *handler;
    void *state;     /* for the handler's use */
    bool is_running; /* a handler is working on the exchange */
    /* Set by a handler that may wait for minutes: the end of an HTTP/1 client's input counts as a
     * disconnect. Otherwise it may be a half-close, and the client still gets its response. */
    bool ends_at_eof;
    bool is_answered;
    struct cairn_snapshot *past; /* what the parameter `at` names, once resolved; owned */
    uint64_t past_time;

    int status;
    struct buf head;     /* response header lines, "name: value\r\n", with lowercase names */
    struct buf built;    /* content generated by the handler */
    void *owned;         /* a value used as content; released with free(3) */
    struct span content; /* the bytes to send: part of `built` or of `owned` */
    size_t content_size; /* the Content-Length, even if no content is sent (HEAD) */
    bool goes_on;        /* a streamed response is open (exchange_send, exchange_end) */
    /* Trailer lines in the format of `head`, for HTTP/2 only. Without exchange_begin they are sent
     * with the header. */
    struct buf trailers;
    size_t buffered;       /* this exchange's share of door->buffered_bytes */
    size_t built_buffered; /* the part of `buffered` that is in `built` */
};

/* Returns true while the handler waits for the cluster, to check the credentials or for the status.
 * During a check, only a handler with `take` has been run, and it is not given the body yet. */
static inline bool exchange_is_waiting(const struct exchange *exchange)
{
    return list_is_linked(&exchange->waiting);
}

/* --- For carriers */

/* Returns a new, empty exchange, or NULL if out of memory. */
struct exchange *exchange_new(struct door *door, const struct exchange_carrier *carrier, void *ctx);
/* Empties the exchange for the connection's next request. Small buffers are reused. */
void exchange_reset(struct exchange *exchange);
void exchange_free(struct exchange *exchange);
/* Reports that the connection or stream has closed. Frees the exchange now or, if a handler is
 * running, when it has answered. */
void exchange_abandon(struct exchange *exchange);
void exchange_set_method(struct exchange *exchange, struct span name);
/* Appends a piece of the request target. Returns false if the header is too large or memory ran
 * out. */
bool exchange_add_target(struct exchange *exchange, struct span part);
/* Append pieces of field names and values, in order. A name piece that follows a value piece starts
 * a new field. They return false like exchange_add_target. */
bool exchange_add_name(struct exchange *exchange, struct span part);
bool exchange_add_value(struct exchange *exchange, struct span part);
/* Appends to the body, for serve_body. Returns false if the gateway has no buffer space now. */
bool exchange_add_body(struct exchange *exchange, struct span part);

/* --- For handlers */

static inline struct span exchange_target(const struct exchange *exchange)
{
    return span_of(exchange->text.data + exchange->target_at, exchange->target_size);
}
/* Returns the trimmed value of the first header field with this lowercase name. Its `data` is NULL
 * if there is no such field. */
struct span exchange_field(const struct exchange *exchange, const char *name);
size_t exchange_field_count(const struct exchange *exchange, const char *name);
/* Returns whether the request has this field several times, with different values. */
bool exchange_field_is_ambiguous(const struct exchange *exchange, const char *name);
/* Returns the name of a header of the request that only /v1/kv obeys, or NULL. Other writes must
 * refuse it, because the client relies on its condition, fence or TTL. */
const char *exchange_find_kv_header(const struct exchange *exchange);

/* Removes `size` consumed bytes from the front of the body. */
void exchange_take_body(struct exchange *exchange, size_t size);
/* Stops or resumes the client's sending of this body, without affecting other exchanges. Data in
 * transit still arrives: one read for HTTP/1, one stream window for HTTP/2. Resume only after
 * consuming the buffered body, or it grows without bound. Ending the response resumes it. */
void exchange_pause_body(struct exchange *exchange, bool is_paused);

/* Updates the gateway's memory accounting after `built` has grown or shrunk. The functions below
 * that send a response call it themselves. */
void exchange_count_built(struct exchange *exchange);
/* Returns true if the gateway may buffer `size` more bytes. If not, refuse the request with 503.
 * Call it before building a large response, once the cluster's reply has revealed the size. */
bool exchange_has_room(const struct exchange *exchange, size_t size);
/* Counts `size` bytes against that limit until the exchange ends. Returns false if they do not fit.
 * Call it for memory that a handler keeps and whose size the client controls. */
bool exchange_reserve(struct exchange *exchange, size_t size);
/* Like exchange_has_room, for a response that holds a whole value. Returns 0, ERR_BUSY, or
 * ERR_VALUE_TOO_LARGE if the value can never fit. *detail names the limit. */
int exchange_check_room(const struct exchange *exchange, size_t size, const char **detail);
extern const char exchange_no_room_text[];

/* Adds a response header. The name must be a lowercase string literal. It is followed by a printf
 * format, also a literal, and its arguments. */
#define exchange_head(exchange, name, ...) exchange_head_((exchange), name ": ", __VA_ARGS__)
#define exchange_head_(exchange, name, format, ...)                                                \
    buf_printf(&(exchange)->head, name format "\r\n", ##__VA_ARGS__)
/* Sends the response with `built` as its content. */
void exchange_answer(struct exchange *exchange, int status);
/* Sends the response with `content`, which points into `owned`. Takes ownership of `owned` and
 * releases it with free(3) after sending. */
void exchange_answer_value(struct exchange *exchange, int status, void *owned, struct span content);
/* Sends a response that has a length but no content, as for HEAD or 304. */
void exchange_answer_size(struct exchange *exchange, int status, size_t size);
/* Sends an error as problem+json (RFC 9457). exchange_refuse formats the detail like printf;
 * exchange_refuse_built takes it from `built`. */
#define exchange_refuse(exchange, status, ...)                                                     \
    do {                                                                                           \
        buf_printf(&(exchange)->built, __VA_ARGS__);                                               \
        exchange_refuse_built((exchange), (status));                                               \
    } while (0)
void exchange_refuse_built(struct exchange *exchange, int status);
/* Sends the error `code` of tbl/errors.def with its HTTP status. `detail` may be NULL. */
void exchange_fail(struct exchange *exchange, int code, const char *detail);
void exchange_answer_refusal(struct exchange *exchange, const struct exchange_refusal *refusal);
/* Appends a refusal as RFC 9457 JSON, on one line without a line feed. */
void exchange_format_refusal(const struct exchange_refusal *refusal, struct buf *out);
/* Returns the default detail for an error, which names the limit that applied, or NULL. */
const char *exchange_default_detail(int code);

/* A streamed response. Start it with exchange_begin. Append each piece to `built` and call
 * exchange_send. Finish with exchange_end, which releases the exchange as exchange_answer does. */
void exchange_begin(struct exchange *exchange, int status);
void exchange_send(struct exchange *exchange);
void exchange_end(struct exchange *exchange);
/* Breaks off a streamed response that cannot be completed, as a failed connection would. The handler
 * gets on_gone after this has returned. */
void exchange_cut(struct exchange *exchange);

#endif
