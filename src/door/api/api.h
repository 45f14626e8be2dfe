/* The operations that HTTP/JSON and gRPC share: transactions, snapshot reads, append, attributes,
 * history and locks. Their requests and responses are the messages of proto/service.proto.
 *
 * A front end (rest_api.c or grpc_api.c) decodes the request and calls api_start. The operation
 * uses the client library as the user who sent the request, and ends with api_answer or api_fail,
 * which the front end encodes.
 *
 * Listings and watches are calls too, and read through api_cursor.h. The routes that have a format
 * of their own (GET /v1/kv, KV.Scan and the watches) have no struct api_operation, and encode their
 * results themselves.
 *
 * I1  An operation ends its call exactly once, even after the client has disconnected.
 * I2  The gateway keeps nothing between calls. What a later call needs is in the cluster or in a
 *     token that the client holds, so any node can serve that call.
 * I3  An operation that waits on a content or a lock sets on_gone and closes it there. A cursor is
 *     closed for it. After a disconnect it opens no other. So the library's handles can be closed
 *     at shutdown.
 *
 * json_message.c converts JSON by the messages' descriptors, so both interfaces have the same
 * fields and checks. To add an operation, add its messages, a `struct api_operation`, a line each
 * in grpc_api.c, rest_api.c and serve.c, and its description in `openapi.json`. */
#ifndef DOOR_API_H
#define DOOR_API_H

#include "base/err.h"
#include "base/limits.h"
#include "base/mem.h"
#include "client/cairn.h"
#include "door/api/api_cursor.h"
#include "door/http/http_exchange.h"
#include "proto/service.pb-c.h"

enum {
    API_ITEMS_MAX = 10000, /* conditions and writes of a transaction */
    API_RECORDS_MAX = 1000,
    API_CHANGES_MAX = 10000,                 /* in a response of the service History */
    API_VALUE_BYTES_MAX = LIMIT_VALUE_BYTES, /* of all values in a response */
    API_TIMEOUT_MS_MAX = 60 * 1000,          /* bounds the work left behind by a disconnect */
    API_DETAIL_BYTES = 384,
};

struct api_call;

struct api_operation {
    const ProtobufCMessageDescriptor *request;
    void (*run)(struct api_call *call);
    const char *rights; /* the detail of ERR_DENIED: what the user must be allowed to do */
};

extern const struct api_operation api_commit, api_outcome;                   /* api_txn.c */
extern const struct api_operation api_open, api_release, api_read, api_list; /* api_read.c */
extern const struct api_operation api_append, api_set_attributes;            /* api_write.c */
extern const struct api_operation api_lock_acquire, api_lock_renew,
    api_lock_release; /* api_lock.c */

extern const struct api_operation api_changes, api_compare; /* api_changes.c */
extern const struct api_operation api_undo;                 /* api_undo.c */
extern const struct api_operation api_list_snapshots, api_create_snapshot, api_remove_snapshot,
    api_list_rules, api_keep, api_stop, api_purge; /* api_catalog.c */

/* How a front end sends the result. Either function ends the exchange. Only api_answer needs
 * `answer`. */
struct api_front {
    void (*answer)(struct api_call *call, const ProtobufCMessage *response);
    void (*fail)(struct api_call *call, int code, const char *detail);
    bool needs_all_values; /* its clients would take a missing value for an empty one */
};

struct api_call {
    struct exchange *exchange;
    const struct api_front *front;
    const struct api_operation *operation; /* NULL without api_start */
    const void *request; /* the operation's request message; valid until the call ends */
    struct cairn *cairn; /* the user's handle */
    uint32_t timeout_ms; /* for each request to the cluster */
    struct arena arena;  /* freed when the call ends */
    void *state;         /* for the operation's use */
    void (*on_gone)(struct api_call *call); /* see I3; NULL if a pending callback ends the call */
    void (*on_end)(struct api_call *call);  /* frees what the operation holds; may be NULL */
    struct api_cursor cursor;
    bool is_ending;
    bool has_own_snapshot; /* the call reads from a snapshot that the client does not know */
    /* The array element being checked, which api_refuse names. item_array is NULL otherwise. */
    const char *item_array;
    size_t item_index;
    /* The point that api_resolve is resolving. */
    uint64_t *resolved_time;
    void (*on_resolved)(struct api_call *call);
};

/* --- For front ends (api.c) */

/* Creates a call. timeout_ms is the client's timeout, or 0. */
struct api_call *api_call_new(struct exchange *exchange, const struct api_front *front,
                              uint32_t timeout_ms);
/* Runs the operation. The call may have ended when this returns. */
void api_start(struct api_call *call, const struct api_operation *operation,
               const ProtobufCMessage *request);
/* Reports that the client has disconnected. */
void api_notify_gone(struct api_call *call);

/* --- For operations (api.c). The functions that end a call also free it. */

void api_answer(struct api_call *call, const ProtobufCMessage *response);
/* Ends the call without a response. The caller must send one afterwards. */
void api_finish(struct api_call *call);
/* Ends the call with an error of tbl/errors.def and a detail that is formatted like printf. */
void api_refuse(struct api_call *call, int code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Ends the call with the error's default text, or with a detail if that text would mislead. */
void api_fail(struct api_call *call, int code);
/* Ends the call if `status` is an error or the client has disconnected, and returns true then. */
bool api_stops(struct api_call *call, int status);
/* Takes the status of a submission to the library. Ends the call if that failed, and otherwise
 * schedules the library to run. */
void api_submitted(struct api_call *call, int status);
/* Returns zeroed memory for `count` items that lasts until the call ends. */
void *api_alloc(struct api_call *call, size_t count, size_t item_bytes);

static inline bool api_is_gone(const struct api_call *call)
{
    return !call->exchange->carrier;
}

static inline struct span api_span(ProtobufCBinaryData bytes)
{
    return span_of(bytes.data, bytes.len);
}

/* --- Filtered listings (api_filter.c). An empty `where` lists all keys. */

/* Returns false after ending the call with an error. */
bool api_check_filter(struct api_call *call, struct span where);
/* Opens call->cursor.scan, and returns the status for api_cursor_start. */
int api_open_scan(struct api_call *call, const struct cairn_scan_options *options,
                  struct span where);
/* Like api_fail, but names the key of a record that is too deep for the filter. */
void api_fail_scan(struct api_call *call, int status);

/* --- Keys, attributes and records (api_record.c). The functions that return bool return false
 * after ending the call with an error. */

/* Checks the size of a key, so that the error can name the element that has it. */
bool api_check_key(struct api_call *call, ProtobufCBinaryData key);
/* Like api_check_key, for each element of the array `name`. */
bool api_check_keys(struct api_call *call, const char *name, const ProtobufCBinaryData *keys,
                    size_t count);
/* Converts the attributes of a write whose verb is set. `from` may be NULL. */
bool api_take_attributes(struct api_call *call, const Cairn__V1__KeyAttributes *from,
                         struct cairn_request *write);
/* Makes a write conditional on a version. Version 0 requires an absent key. */
void api_require_version(struct cairn_request *write, uint64_t version);
/* Returns a GET_META request for each key, in the call's memory. */
struct cairn_request *api_reads_of(struct api_call *call, const ProtobufCBinaryData *keys,
                                   size_t count);
/* Checks that each read found a key or its absence. If has_values, also checks that the values fit
 * in a response. */
bool api_check_reads(struct api_call *call, const struct cairn_result *results, size_t count,
                     bool has_values);
/* Returns the total size of the values that were found. */
uint64_t api_value_bytes(const struct cairn_result *results, size_t count);
/* Counts values against the gateway's buffer before they are fetched, or any number of calls would
 * fetch theirs at once. Returns false after ending the call. */
bool api_reserve_values(struct api_call *call, uint64_t bytes);
/* Returns a record in the call's memory. It borrows the key and the result's value. */
Cairn__V1__Record *api_record_of(struct api_call *call, ProtobufCBinaryData key,
                                 const struct cairn_result *result);
/* Like api_record_of, for `count` keys. */
Cairn__V1__Record **api_records_of(struct api_call *call, const ProtobufCBinaryData *keys,
                                   const struct cairn_result *results, size_t count);

/* --- Points in the past, and errors of history (api_point.c) */

/* Converts a point to a commit time, stores that in *time, and continues with `then`. If the point
 * is empty, *time stays as it is. An error ends the call instead. */
void api_resolve(struct api_call *call, const char *point, uint64_t *time,
                 void (*then)(struct api_call *call));
/* Parses the member `transaction`. Returns false after ending the call with an error. */
bool api_take_commit(struct api_call *call, const char *text, struct cairn_commit *out);
/* Return a transaction's id, and a copy of bytes with a NUL after them, in the call's memory. */
char *api_commit_text(struct api_call *call, struct cairn_commit commit);
ProtobufCBinaryData api_copy(struct api_call *call, struct span bytes);
/* Like api_fail, but with the library's message if that says more than the code. */
void api_fail_history(struct api_call *call, int code);
/* Returns that message, which it copies to `out`, or NULL. */
const char *api_history_detail(const struct cairn *cairn, int code, char out[API_DETAIL_BYTES]);
/* Returns the error to report for a failure to resolve a point. An unknown snapshot must not give
 * ERR_NOT_FOUND, which would say that the key was absent. */
static inline int api_point_error(int code)
{
    return code == ERR_NOT_FOUND ? ERR_NO_HISTORY : code;
}

/* --- Watches (api_watch.c) */

struct api_event {
    struct cairn_change change; /* its `value` does not count */
    struct span value;          /* `data` is NULL if the event has none */
    bool is_text;               /* the value is UTF-8 */
    bool is_value_omitted;      /* the key has a value, and the client has asked for values */
    const char *token;          /* for resuming after this event, or "" */
};

/* How a front end encodes a watch, by appending to exchange->built. None of these ends the call. */
struct api_watch_format {
    size_t value_bytes_max; /* larger values are omitted */
    /* Adds what comes before the event's value, and puts what follows it into `tail`. */
    void (*begin_event)(struct api_call *call, const struct api_event *event, struct buf *tail);
    /* Adds the next part of the value. All but the last have a multiple of 3 bytes. */
    void (*add_value)(struct api_call *call, const struct api_event *event, struct span part);
    void (*add_heartbeat)(struct api_call *call, const char *token);
    void (*send)(struct api_call *call); /* begins or continues the response */
};

/* Streams changes from call->cursor.watch until the call fails, which may be before this returns.
 * The front end must call api_cursor_drained. */
void api_watch(struct api_call *call, const struct cairn_watch_options *options,
               const struct api_watch_format *format);

/* --- Tokens (api_token.c) */

enum { API_TOKEN_PAYLOAD_BYTES_MAX = 32 };
/* Returns a token, in the call's memory, that carries the payload. It can be opened only with the
 * same credentials and `subject`, which is a lock's key, or empty for a snapshot. */
char *api_token_seal(struct api_call *call, struct span subject, const void *payload, size_t size);
/* Recovers the payload. Returns false after ending the call with an error. */
bool api_token_open(struct api_call *call, struct span subject, const char *token, void *payload,
                    size_t size);
/* Returns a hash of a name, of terms that have a fixed size, and of the credentials. */
uint64_t api_token_name(const struct api_call *call, struct span terms, struct span name);

#endif
