/* gRPC over the exchanges of HTTP/2 (https://github.com/grpc/grpc, doc/PROTOCOL-HTTP2.md): a call is one exchange, whose bodies are
 * messages with a length before each, and whose end is a status in the trailers.
 *
 * A method gets its call when the request has come: method->run. It answers with grpc_answer, or grpc_send… and grpc_end, or grpc_fail;
 * after the end the call is gone. Those that take a stream of requests get each (run is called for each, and `ended` at their end). */
#ifndef DOOR_GRPC_H
#define DOOR_GRPC_H

#include <protobuf-c/protobuf-c.h>

#include "client/cairn.h"
#include "door/http_exchange.h"
#include "proto/client.pb-c.h"

/* https://grpc.io/docs/guides/status-codes */
enum grpc_status {
    GRPC_OK = 0,
    GRPC_CANCELLED = 1,
    GRPC_UNKNOWN = 2,
    GRPC_INVALID_ARGUMENT = 3,
    GRPC_DEADLINE_EXCEEDED = 4,
    GRPC_NOT_FOUND = 5,
    GRPC_ALREADY_EXISTS = 6,
    GRPC_PERMISSION_DENIED = 7,
    GRPC_RESOURCE_EXHAUSTED = 8,
    GRPC_FAILED_PRECONDITION = 9,
    GRPC_UNIMPLEMENTED = 12,
    GRPC_INTERNAL = 13,
    GRPC_UNAVAILABLE = 14,
    GRPC_DATA_LOSS = 15,
    GRPC_UNAUTHENTICATED = 16,
};

struct grpc_call;

struct grpc_method {
    const char *path; /* "/package.Service/Method" */
    const ProtobufCMessageDescriptor *request;
    void (*run)(struct grpc_call *call);
    /* Of streams, the rest may be NULL: */
    bool takes_many;                           /* requests; the call ends with the client's side */
    void (*on_drained)(struct grpc_call *call); /* all that was sent has left */
    void (*on_gone)(struct grpc_call *call);    /* nobody waits any more: ends with grpc_end, now or later */
};

struct grpc_call {
    struct exchange *exchange;
    const struct grpc_method *method;
    ProtobufCMessage *request; /* the method's; freed with the call, or before the next one */
    bool is_begun;             /* the method has got it */
    uint32_t timeout_ms;       /* how long the client waits; 0: it didn't say */
    void *state;               /* the method's */
};

/* "package.Service" */
bool grpc_has_service(struct span name);
/* Once a second: tells those who watch the node's health. */
void grpc_node_tick(struct door *door);
/* For grpc.health.v1.Health. */
extern const struct exchange_handler grpc_probe_handler;
/* The handler for a gRPC call; NULL if the request is not one. */
const struct exchange_handler *grpc_handler_of(const struct exchange *exchange);

/* Adds a message to the answer; it leaves with the turn. */
void grpc_send(struct grpc_call *call, const ProtobufCMessage *message);
/* text: for people, may be NULL. */
void grpc_end(struct grpc_call *call, enum grpc_status status, const char *text);
/* The one message, and the end. */
void grpc_answer(struct grpc_call *call, const ProtobufCMessage *message);
/* Ends it with the status that belongs to an error of the table, its name in the details; text NULL: the table's. */
void grpc_fail(struct grpc_call *call, int code, const char *text);
/* Asks the cluster, for at most as long as the client waits; done gets the call as its arg. What is wrong at once ends the call. */
void grpc_submit(struct grpc_call *call, struct cairn_request *request, cairn_done done);

/* `to` points to *attributes afterwards. */
void grpc_meta(const struct cairn_meta *from, Cairn__V1__Meta *to, Cairn__V1__Attributes *attributes);

/* The methods, by file: each table ends with a path of NULL. */
extern const struct grpc_method grpc_kv_methods[], grpc_watch_methods[], grpc_text_methods[], grpc_node_methods[], grpc_reflection_methods[];

#endif
