/* gRPC on top of HTTP/2 exchanges (https://github.com/grpc/grpc, doc/PROTOCOL-HTTP2.md). A call is
 * one exchange. Its request and response bodies are sequences of length-prefixed messages, and its
 * status is sent in the trailers.
 *
 * method->run is called when the request has arrived. The method responds with grpc_answer, with
 * grpc_fail, or with any number of grpc_send followed by grpc_end. Ending a call frees it. If the
 * method takes a stream of requests, run is called once for each message and must not end the call.
 *
 * serve.c gets the handler from grpc_handler_of, and the grpc_*.c files supply the methods. Every
 * call must be ended exactly once, even after its client has disconnected. An unknown method or a
 * malformed message ends the call with a gRPC status and does not reach `run`. grpc_send copies the
 * message, so a method may build it on the stack. */
#ifndef DOOR_GRPC_H
#define DOOR_GRPC_H

#include <protobuf-c/protobuf-c.h>

#include "client/cairn.h"
#include "door/http/http_exchange.h"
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
    /* The remaining fields are for streaming methods and are optional. */
    /* Takes a stream of requests. The call ends when the client ends that stream. */
    bool takes_many;
    void (*on_drained)(struct grpc_call *call); /* all sent messages have been written */
    /* The client has disconnected. The method must still call grpc_end, now or later. */
    void (*on_gone)(struct grpc_call *call);
    const struct api_operation *operation; /* for grpc_api.c: the shared operation to run */
    bool writes_keys;                      /* so it refuses conditions in the metadata */
};

struct grpc_call {
    struct exchange *exchange;
    const struct grpc_method *method;
    ProtobufCMessage *request; /* freed with the call or, in a stream, after `run` */
    bool is_begun;             /* method->run has been called */
    uint32_t timeout_ms;       /* the client's timeout; 0 if it gave none */
    void *state;               /* for the method's use */
};

/* Returns true if the service "package.Service" exists. */
bool grpc_has_service(struct span name);
/* Sends changes of the node's health to Health/Watch calls. Call it once a second. */
void grpc_node_tick(struct door *door);
/* Frees the descriptors that reflection has unpacked for this gateway. */
void grpc_reflection_fini(struct door *door);
/* The handler for grpc.health.v1.Health, which needs no credentials. */
extern const struct exchange_handler grpc_probe_handler;
/* Returns the handler for a gRPC call, or NULL if the request is not gRPC. */
const struct exchange_handler *grpc_handler_of(const struct exchange *exchange);

/* Appends a message to the response. It is written at the end of this loop iteration. */
void grpc_send(struct grpc_call *call, const ProtobufCMessage *message);
/* The two halves of grpc_send. The caller of grpc_add appends `more_bytes` of encoded fields to the
 * message. */
void grpc_add(struct grpc_call *call, const ProtobufCMessage *message, size_t more_bytes);
void grpc_flush(struct grpc_call *call);
/* Ends the call and frees it. `text` is a human-readable message, or NULL. */
void grpc_end(struct grpc_call *call, enum grpc_status status, const char *text);
/* Sends one message and ends the call with GRPC_OK. */
void grpc_answer(struct grpc_call *call, const ProtobufCMessage *message);
/* Ends the call with the gRPC status for `code` (tbl/errors.def), and puts the error's name in the
 * status details. If `text` is NULL, the error's default text is used. */
void grpc_fail(struct grpc_call *call, int code, const char *text);
/* Submits a request to the cluster with the client's timeout. `done` receives the call as its
 * argument. If the submission fails, the call is ended and `done` is not called. */
void grpc_submit(struct grpc_call *call, struct cairn_request *request, cairn_done done);

/* Checks that the method obeys every field that the request has (grpc_fields.c). Returns false
 * after ending the call. */
bool grpc_check_fields(struct grpc_call *call);

/* Creates the call of api.h that serves a gRPC call, as its state (grpc_api.c). The method must
 * have grpc_api_gone as its on_gone and, if it streams a cursor, grpc_api_drained as its
 * on_drained. */
struct api_call *grpc_api_call_new(struct grpc_call *grpc);
void grpc_api_gone(struct grpc_call *grpc);
void grpc_api_drained(struct grpc_call *grpc);

/* Converts metadata to its message. `to` may point to *attributes afterwards. */
void grpc_meta(const struct cairn_meta *from, Cairn__V1__Meta *to,
               Cairn__V1__Attributes *attributes);

/* The method tables, one per source file. Each ends with a NULL path. */
extern const struct grpc_method grpc_kv_methods[], grpc_watch_methods[], grpc_text_methods[],
    grpc_node_methods[], grpc_reflection_methods[], grpc_api_methods[];

#endif
