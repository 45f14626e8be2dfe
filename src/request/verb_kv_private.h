/* What the files of the verbs on keys share (verb_kv.c says how they work); for nobody else. */
#ifndef REQUEST_VERB_KV_PRIVATE_H
#define REQUEST_VERB_KV_PRIVATE_H

#include "request/request_private.h"
#include "wire/attributes_message.h"

typedef Cairn__V1__Operation Operation;
typedef Cairn__V1__OperationResult OperationResult;

static inline bool kv_is_multi(const struct request *request)
{
    return request->verb == VERB_MULTI;
}

static inline bool kv_is_read(const struct operation *operation)
{
    return operation->kind == CAIRN__V1__OPERATION__KIND__GET ||
           operation->kind == CAIRN__V1__OPERATION__KIND__GET_META;
}

/* No chunk has the upload id 0. A read of such a chunk returns the notes of its partition
 * (store/large/store_freeing.h). */
static inline bool kv_is_notes_read(const struct operation *operation)
{
    static const uint8_t no_upload[REFERENCE_UPLOAD_BYTES];
    return operation->space == CAIRN__V1__SPACE__CHUNKS && kv_is_read(operation) &&
           span_has_prefix(operation->key, span_of(no_upload, sizeof no_upload));
}

/* See base/slice.h. */
static inline bool kv_is_slice_read(const struct operation *operation)
{
    return operation->space == CAIRN__V1__SPACE__CHUNKS && operation->slice_size > 0 &&
           operation->kind == CAIRN__V1__OPERATION__KIND__GET && !kv_is_notes_read(operation);
}

/* Its snapshot's id stands in max_staleness_ms. */
static inline bool kv_is_snapshot_read(const struct operation *operation)
{
    return kv_is_read(operation) && operation->consistency == CAIRN__V1__CONSISTENCY__SNAPSHOT;
}

/* Its commit time is in max_staleness_ms; see past_read.h. */
static inline bool kv_is_past_read(const struct operation *operation)
{
    return operation->consistency == CAIRN__V1__CONSISTENCY__PAST && kv_is_read(operation);
}

/* Returns the commit time as of which the operation reads, or 0 for the present. */
static inline uint64_t kv_past_time(const struct operation *operation)
{
    return kv_is_past_read(operation) ? operation->max_staleness_ms : 0;
}

static inline bool kv_is_weak_read(const struct operation *operation)
{
    return kv_is_read(operation) && (operation->consistency == CAIRN__V1__CONSISTENCY__LEASE ||
                                     operation->consistency == CAIRN__V1__CONSISTENCY__STALE);
}

static inline bool kv_is_follow(const struct operation *operation)
{
    return operation->space == CAIRN__V1__SPACE__NOTES;
}

static inline bool kv_is_stale_read(const struct operation *operation)
{
    return kv_is_read(operation) && operation->consistency == CAIRN__V1__CONSISTENCY__STALE;
}

/* --- verb_kv_fetch.c */

/* Whether the request must not propose its writes yet. If so, it is_delayed, and must be parked. */
bool kv_delay_writes(struct request *request);
void kv_end_delay(struct request *request);

/* --- verb_kv.c */

void kv_dispatch(struct request *request);
/* A refusal says nothing of an earlier forward whose answer was lost. */
void kv_finish(struct operation *operation, int status);
/* It is asked again, a read at the primary this time. */
void kv_ask_again(struct operation *operation);
/* Whether the replica here may answer (or has just rightly answered) this weak read by itself. */
bool kv_may_read_alone(struct operation *operation, struct replica *replica);
/* A read that has leave, and finds its key locked by a transaction. */
bool kv_waits_for_lock(const struct operation *operation);
/* From now on it is a linearizable read. */
void kv_bar_weak_way(struct operation *operation);

/* --- verb_kv_take.c */

void kv_start(struct request *request, const struct frame *frame);
/* One operation on a key of the control group, which another verb asks for. */
void kv_start_control(struct request *request, const Operation *operation, struct span value);

/* --- verb_kv_forward.c */

void kv_forward_answered(struct forward *forward, const struct frame *frame);
/* Its link broke before an answer came. */
void kv_forward_lost(struct forward *forward);
/* As request_link_to; a stale read goes to any replica. */
struct peer_link *kv_choose_link(struct operation *operation, int *status);
/* Sends the new operations that go to `link` on their way, beginning with number `first`. False:
 * there is no memory. */
bool kv_forward_to(struct request *request, struct peer_link *link, size_t first);

/* --- verb_kv_follow.c */

/* Reads a note into operation->record. Returns 0, ERR_NOT_FOUND or the store's error. */
int kv_follow_read(struct operation *operation, struct store_replica *store, struct err *err);
/* Turns a note that was found into ERR_NOT_FOUND if the user may not read its new key. */
void kv_follow_hide(struct request *request, struct operation *operation);

/* --- verb_kv_answer.c */

/* Answers when nothing is open any more. May free the request. */
void kv_settle(struct request *request);

#endif
