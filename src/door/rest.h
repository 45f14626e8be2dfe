/* Keys and values by plain HTTP. docs/interfaces/http.md has the paths. */
#ifndef DOOR_REST_H
#define DOOR_REST_H

#include <jansson.h>

#include "client/cairn.h"
#include "door/http_exchange.h"

extern const struct exchange_handler rest_kv_read, rest_kv_write; /* /v1/kv/KEY */
extern const struct exchange_handler rest_list;                   /* /v1/kv */
extern const struct exchange_handler rest_watch;                  /* /v1/watch */
extern const struct exchange_handler rest_v0_put, rest_v0_get;    /* /v0/kv, /v0/kv/key/BASE64 */

/* What both reads and listings take from the query: consistency=, max_staleness_ms=. False: it is answered. */
struct rest_reading {
    enum cairn_consistency consistency;
    uint64_t max_staleness_ms;
};
bool rest_reading_of(struct exchange *exchange, struct rest_reading *out);
/* Tells what may be missing, where the question allowed that. */
void rest_tell_staleness(struct exchange *exchange, const struct rest_reading *reading, uint64_t staleness_ms);

/* Answers with a part of a large value, of which the result has the reference; the header is there. Then the handler's hooks lead here. */
void rest_send_content(struct exchange *exchange, int status, const struct cairn_result *result, uint64_t from, uint64_t size);
void rest_content_drained(struct exchange *exchange);
void rest_content_gone(struct exchange *exchange);

/* A PUT of a large value, whose body is stored while it comes. */
extern const struct exchange_handler rest_content_write;

/* Key and conditions of a PUT or DELETE, whose verb is set. The request borrows the key. False: it is answered. */
bool rest_take_write(struct exchange *exchange, struct cairn_request *request, struct buf *key);
/* The cluster has no condition on dates. For a write with If-Unmodified-Since, rest_fetch_date reads the
 * key's metadata, and rest_apply_date makes the write conditional on the version that was judged. Both
 * return 0 or an error, and do not answer. */
bool rest_write_has_date(const struct exchange *exchange, const struct cairn_request *request);
int rest_fetch_date(struct exchange *exchange, struct span key, cairn_done done, void *arg);
int rest_apply_date(const struct exchange *exchange, const struct cairn_result *found, struct cairn_request *request);
/* Answers the write with an error. */
void rest_fail_write(struct exchange *exchange, int code);
/* Answers the write; arg is the exchange. */
void rest_write_done(void *arg, struct cairn_result *result);

/* Asks for one key; done gets the exchange as its arg. Errors that are found at once are answered here. */
void rest_submit(struct exchange *exchange, const struct cairn_request *request, cairn_done done);
/* The parameter's bytes, decoded, behind what is in *out. False: malformed, and answered. */
bool rest_parameter(struct exchange *exchange, const char *name, struct buf *out);

/* Sets "name" to the bytes, or "name_b64" where they are no UTF-8. */
void rest_json_bytes(json_t *object, const char *name, struct span bytes);
void rest_json_meta(json_t *object, const struct cairn_meta *meta);
/* Makes the object the answer's content, and frees it. */
void rest_answer_json(struct exchange *exchange, int status, json_t *object);

#endif
