/* The REST handlers for keys and values, and the functions that they share. The endpoints are
 * documented in docs/reference/clients.md.
 *
 * serve.c routes each exchange (one request and its response, http_exchange.h) to one of the
 * handlers below. The handler submits requests to the client library as the user who sent it, and
 * answers from the completion callback. When a helper "returns false after sending an error", the
 * exchange has been answered and may have been freed. The caller must then free only its own
 * memory. */
#ifndef DOOR_REST_H
#define DOOR_REST_H

#include <jansson.h>

#include "client/cairn.h"
#include "door/http/http_exchange.h"

extern const struct exchange_handler rest_kv_read, rest_kv_write; /* /v1/kv/KEY */
extern const struct exchange_handler rest_list;                   /* /v1/kv */
extern const struct exchange_handler rest_watch;                  /* /v1/watch */
extern const struct exchange_handler rest_top;                    /* /v1/top */
extern const struct exchange_handler rest_v0_put, rest_v0_get;    /* /v0/kv, /v0/kv/key/BASE64 */
/* The OpenAPI description, and the operations that are shared with gRPC (rest_api.c). */
extern const struct exchange_handler rest_openapi, rest_commit, rest_outcome, rest_snapshot_open,
    rest_snapshot_release, rest_snapshot_read, rest_snapshot_list, rest_append, rest_set_attributes,
    rest_lock_acquire, rest_lock_renew, rest_lock_release, rest_changes, rest_compare, rest_undo,
    rest_list_snapshots, rest_create_snapshot, rest_remove_snapshot, rest_list_rules, rest_keep,
    rest_stop, rest_purge;

/* Creates the call of api.h that serves the exchange, as its state. Errors are sent as JSON. */
struct api_call *rest_api_call_new(struct exchange *exchange);

/* The query parameters consistency, max_staleness_ms and at, which reads and listings share
 * (rest_reading.c). */
struct rest_reading {
    enum cairn_consistency consistency;
    union { /* as in struct cairn_request */
        uint64_t max_staleness_ms;
        const struct cairn_snapshot *snapshot;
    };
};
/* Parses them. Returns false after sending an error. It also returns false if `at` must first be
 * resolved; the handler's `run` is then called again, unless that fails. */
bool rest_reading_of(struct exchange *exchange, struct rest_reading *out);
/* Adds the header Cairn-Staleness-Ms for a stale read, or Cairn-At for a read of the past. */
void rest_add_staleness(struct exchange *exchange, const struct rest_reading *reading,
                        uint64_t staleness_ms);

/* Streams a range of the large value that `result` refers to. The caller has set the response
 * headers, and its handler must use the next two functions as on_drained and on_gone. */
void rest_send_content(struct exchange *exchange, int status, const struct cairn_result *result,
                       uint64_t from, uint64_t size);
void rest_content_drained(struct exchange *exchange);
void rest_content_gone(struct exchange *exchange);

/* The handler for a PUT of a large value. It stores the body as it arrives. */
extern const struct exchange_handler rest_content_write;

/* Fills in the key, conditions and options of a PUT or DELETE whose verb is already set. The
 * request points into *key. Returns false after sending an error. */
bool rest_take_write(struct exchange *exchange, struct cairn_request *request, struct buf *key);
/* The cluster has no condition on dates. For a write with If-Unmodified-Since, rest_fetch_date
 * reads the key's metadata, and rest_apply_date checks the date and makes the write conditional on
 * the version that was read. Both return 0 or an error, and send no response. */
bool rest_write_has_date(const struct exchange *exchange, const struct cairn_request *request);
int rest_fetch_date(struct exchange *exchange, struct span key, cairn_done done, void *arg);
int rest_apply_date(const struct exchange *exchange, const struct cairn_result *found,
                    struct cairn_request *request);
/* Sends the error response for a failed write. */
void rest_fail_write(struct exchange *exchange, int code);
/* The completion callback of a write: sends the response. `arg` is the exchange. */
void rest_write_done(void *arg, struct cairn_result *result);

/* Submits a request for one key. `done` receives the exchange as its argument. If the submission
 * fails, sends the error and does not call `done`. */
void rest_submit(struct exchange *exchange, const struct cairn_request *request, cairn_done done);
/* Decodes a query parameter and appends it to *out. Returns false after sending an error. */
bool rest_parameter(struct exchange *exchange, const char *name, struct buf *out);

/* Parses JSON that a client has sent, in bounded memory. Returns a new tree, or NULL with ERR_LIMIT
 * or ERR_USAGE in *err. Use it instead of jansson's parsers, which t/source/001_lint.t enforces. */
json_t *rest_json_parse(struct span text, struct err *err);
/* Sets the member NAME to the bytes or, if they are not UTF-8, NAME_b64 to their base64. */
void rest_json_bytes(json_t *object, const char *name, struct span bytes);
void rest_json_meta(json_t *object, const struct cairn_meta *meta);
/* Appends the object's text, and releases the object. `flags` are jansson's. */
void rest_json_write(struct buf *out, json_t *object, size_t flags);
/* Appends the text of the member that rest_json_bytes would set. A value can have many MiB, of which
 * jansson would make several copies. */
void rest_json_write_bytes(struct buf *out, const char *name, struct span bytes);
/* The same in pieces, without the closing quote. All parts but the last have a multiple of 3 bytes. */
void rest_json_begin_bytes(struct buf *out, const char *name, bool is_text);
void rest_json_add_bytes(struct buf *out, struct span part, bool is_text);
/* Sends the JSON text in exchange->built as the response. */
void rest_answer_built_json(struct exchange *exchange, int status);
/* Sends the object as the response and releases it. */
void rest_answer_json(struct exchange *exchange, int status, json_t *object);

#endif
