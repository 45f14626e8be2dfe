/* An exchange: one HTTP request and its answer, whichever version of the protocol brings it.
 *
 * Handlers that take a body in parts (gRPC) run as soon as the header is there, then get each part.
 *
 * Its carrier (a connection's protocol) fills in the request and sends the answer; its handler (serve.c chooses it) answers. Life:
 *
 *   exchange_new → method, target, fields → serve_head → body → serve_whole → handler->run → … → exchange_answer → sent → exchange_free
 *
 *   I1  A handler answers each exchange once, and doesn't touch it afterwards.
 *   I2  While a handler works on it, it lives, also when the connection has gone: then `carrier` is NULL, and the answer frees it.
 *       Writes that were asked for are made, as if the answer had been lost.
 *   I3  While a handler is running, only that handler answers. Others report to it through on_rejected
 *       and on_gone (carrier.h). */
#ifndef DOOR_HTTP_EXCHANGE_H
#define DOOR_HTTP_EXCHANGE_H

#include <stdbool.h>

#include "base/bytes.h"
#include "env/env.h"

struct door;
struct exchange;

enum exchange_method {
    EXCHANGE_OTHER = 0,
    EXCHANGE_GET = 1,
    EXCHANGE_HEAD = 2,
    EXCHANGE_PUT = 4,
    EXCHANGE_POST = 8,
    EXCHANGE_DELETE = 16,
};

/* Offsets in exchange.text. Names are in small letters. */
struct exchange_field {
    uint32_t name, name_size, value, value_size;
};

struct exchange_carrier {
    /* Status, head and content are set; no body follows for HEAD. */
    void (*answer)(struct exchange *exchange);
    /* Of an answer that goes on: there is more content, or its end. */
    void (*go_on)(struct exchange *exchange);
    /* is_body_paused has changed. */
    void (*pace_body)(struct exchange *exchange);
};

/* Why a request failed. */
struct exchange_refusal {
    int status;         /* of HTTP */
    int code;           /* of tbl/errors.def; 0: none */
    const char *detail; /* for people; may be NULL */
};

/* Who serves. */
struct exchange_handler {
    /* The body is whole; with take: the header is there. */
    void (*run)(struct exchange *exchange);
    /* More of the body has come, or its end (is_whole); takes out of `body` what it can use. NULL: run gets it all. */
    void (*take)(struct exchange *exchange);
    /* The other side has taken all content of an answer that goes on. */
    void (*on_drained)(struct exchange *exchange);
    /* The asker has gone before the answer's end; exchange_answer or exchange_end must still come, now or later. NULL: they come anyway. */
    void (*on_gone)(struct exchange *exchange);
    /* Required with take: the rest of the body will not be delivered. The handler cancels its work and
     * finishes its answer before it returns. */
    void (*on_rejected)(struct exchange *exchange, const struct exchange_refusal *refusal);
    /* Answers with a refusal in the form that this handler's clients need, also before run. NULL, or
     * false: it is sent as problem+json. */
    bool (*answer_refusal)(struct exchange *exchange, const struct exchange_refusal *refusal);
    /* Appends a sentence that names the limit which a body exceeded. NULL: it names body_max. */
    void (*describe_limit)(const struct exchange *exchange, struct buf *out);
    size_t body_max; /* bytes of the body that may be buffered */
    const struct exchange_handler *larger; /* takes a body that is announced with more, in parts; NULL: it is refused */
    /* What it answers this node knows by itself: so it is asked here whether who wants it is a user. Without take. */
    bool is_for_users;
};

struct exchange {
    struct door *door;
    const struct exchange_carrier *carrier; /* NULL: nobody waits any more */
    void *carrier_ctx;
    struct env_conn *raw; /* the connection; as long as there is a carrier */
    struct door_principal *principal; /* who asks, from serve_head on; NULL: nobody has asked yet */
    struct list waiting; /* among those that wait for the same answer of the cluster: of its party, or of the page */
    bool is_http2;

    enum exchange_method method;
    struct buf text; /* target and fields */
    size_t target_at, target_size;
    struct span path, query; /* of the target, as they stand there; from serve_head on */
    struct exchange_field *fields;
    size_t field_count, field_capacity;
    struct buf body;
    bool is_whole;       /* all of the body has come */
    bool is_duplex;      /* the body is a stream of messages, with any pauses between them */
    bool is_body_paused; /* see exchange_pause_body */

    const struct exchange_handler *handler;
    void *state;     /* the handler's */
    bool is_running; /* a handler works on it */
    bool is_answered;

    int status;
    struct buf head;     /* "name: value\r\n"… of the answer, names in small letters */
    struct buf built;    /* content that was made here, */
    void *owned;         /* or a value, to be freed with free(3) */
    struct span content; /* what is sent: a part of one of them */
    size_t content_size; /* what the header says, also without content (HEAD) */
    bool goes_on;        /* more content may follow: exchange_send, exchange_end */
    struct buf trailers; /* as head; HTTP/2 only. Without exchange_begin they go with the head */
    size_t held;         /* bytes of it that the door counts, */
    size_t built_held;   /* and of them, those of `built` */
};

/* --- For carriers */

/* NULL: there is no memory. */
struct exchange *exchange_new(struct door *door, const struct exchange_carrier *carrier, void *ctx);
/* Empty again, for the next request of the same connection; keeps small memory. */
void exchange_reset(struct exchange *exchange);
void exchange_free(struct exchange *exchange);
/* The connection or the stream is gone: frees it, now or when its handler has answered. */
void exchange_abandon(struct exchange *exchange);
void exchange_set_method(struct exchange *exchange, struct span name);
/* False: more header than is allowed, or no memory. */
bool exchange_add_target(struct exchange *exchange, struct span part);
/* Pieces of names and values, in order. A piece of a name behind one of a value begins a new field. */
bool exchange_add_name(struct exchange *exchange, struct span part);
bool exchange_add_value(struct exchange *exchange, struct span part);
/* For serve_body. False: there is no room for it now. */
bool exchange_add_body(struct exchange *exchange, struct span part);

/* --- For handlers */

static inline struct span exchange_target(const struct exchange *exchange)
{
    return span_of(exchange->text.data + exchange->target_at, exchange->target_size);
}
/* The value of a field, without blanks around it. data NULL: there is none. Several of one name: the first, and *count. */
struct span exchange_field(const struct exchange *exchange, const char *name);
size_t exchange_field_count(const struct exchange *exchange, const char *name);

/* Drops bytes from the front of the body that have been used. */
void exchange_take_body(struct exchange *exchange, size_t size);
/* Stops or resumes the client's sending of this body, without affecting other exchanges. What is on its
 * way still arrives: one read of HTTP/1, one stream window of HTTP/2. Resume only when the buffered body
 * has been taken, or it grows without bound. The end of the answer resumes it. */
void exchange_pause_body(struct exchange *exchange, bool is_paused);

/* Bytes were appended to `built`, or dropped: the door counts them. The functions below do that themselves. */
void exchange_count_built(struct exchange *exchange);
/* Whether the door may hold so much more until it is sent. False: the exchange is to be refused with 503. To be asked before an answer of
 * some size is made: its size shows only when the cluster has told it. */
bool exchange_has_room(const struct exchange *exchange, size_t size);
/* The same for an answer that holds a whole value: 0, ERR_BUSY, or ERR_VALUE_TOO_LARGE if it can never
 * fit. *detail names the limit. */
int exchange_check_room(const struct exchange *exchange, size_t size, const char **detail);
extern const char exchange_no_room_text[];

/* Adds a header to the answer; the name is a constant in small letters, the format too, as printf's. */
#define exchange_head(exchange, name, ...) exchange_head_((exchange), name ": ", __VA_ARGS__)
#define exchange_head_(exchange, name, format, ...) buf_printf(&(exchange)->head, name format "\r\n", ##__VA_ARGS__)
/* The answer, with what was appended to `built` as content. */
void exchange_answer(struct exchange *exchange, int status);
/* With (a part of) a value, which is freed with free(3) when it has been sent. */
void exchange_answer_value(struct exchange *exchange, int status, void *owned, struct span content);
/* Without content, but with a length: HEAD, 304. */
void exchange_answer_size(struct exchange *exchange, int status, size_t size);
/* An error as problem+json (RFC 9457), with a text for people: as printf's arguments, or what was appended to `built`. */
#define exchange_refuse(exchange, status, ...) \
    do { \
        buf_printf(&(exchange)->built, __VA_ARGS__); \
        exchange_refuse_built((exchange), (status)); \
    } while (0)
void exchange_refuse_built(struct exchange *exchange, int status);
/* The same for a code of tbl/errors.def; detail may be NULL. */
void exchange_fail(struct exchange *exchange, int code, const char *detail);
void exchange_answer_refusal(struct exchange *exchange, const struct exchange_refusal *refusal);
/* A refusal as the JSON of RFC 9457, on one line without a line feed. */
void exchange_format_refusal(const struct exchange_refusal *refusal, struct buf *out);
/* The detail of an error that has no better one: the limit that applied. NULL: there is none. */
const char *exchange_default_detail(int code);

/* An answer in pieces: begins with exchange_begin, goes on with what is appended to `built` and exchange_send, ends with exchange_end,
 * which frees it as exchange_answer does. */
void exchange_begin(struct exchange *exchange, int status);
void exchange_send(struct exchange *exchange);
void exchange_end(struct exchange *exchange);

#endif
