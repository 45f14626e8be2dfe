/* The gRPC service cairn.v1.KV: Get, Put, Delete and Scan (proto/service.proto).
 *
 * grpc.c finds the methods in grpc_kv_methods. Each uses the client library as the user who sent
 * the call, and ends the call from its completion callback. Errors become gRPC statuses through
 * grpc_fail, and a failed condition also returns the key's current version in the trailer
 * cairn-version. A scan streams through api_cursor.h. */
#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/hlc.h"
#include "door/api/api.h"
#include "door/grpc/grpc.h"
#include "proto/service.pb-c.h"

enum { SCAN_BYTES = 256 << 10 }; /* a scan pauses when this much output is unsent */

_Static_assert((int)CAIRN__V1__CONSISTENCY__STALE == (int)CAIRN_STALE &&
                   (int)CAIRN__V1__CONSISTENCY__LEASE == (int)CAIRN_LEASE &&
                   (int)CAIRN__V1__CONDITION__ABSENT == (int)CAIRN_IF_ABSENT &&
                   (int)CAIRN__V1__CONDITION__VERSION == (int)CAIRN_IF_VERSION &&
                   (int)CAIRN__V1__CONDITION__PRESENT == (int)CAIRN_IF_PRESENT &&
                   (int)CAIRN__V1__ACK__ALL == (int)CAIRN_ACK_ALL,
               "the messages' numbers are the library's");

/* --- Attributes */

/* A mask selects fields, so that a caller can send back only some of the attributes that it has
 * read. Without one, all fields that are set count. */
static uint32_t mask_of(const Cairn__V1__Attributes *from)
{
    if (from->mask != 0) { /* the library refuses unknown bits, unless they are cut off or its own */
        return from->mask < 2 * CAIRN_ATTR_UNFINISHED ? from->mask : UINT16_MAX;
    }
    return (from->mode ? CAIRN_ATTR_MODE : 0) | (from->uid ? CAIRN_ATTR_UID : 0) |
           (from->gid ? CAIRN_ATTR_GID : 0) | (from->mtime_us ? CAIRN_ATTR_MTIME : 0) |
           (from->flags ? CAIRN_ATTR_FLAGS : 0) | (from->expires_at_us ? CAIRN_ATTR_EXPIRES : 0);
}

static struct cairn_attributes attributes_of(const Cairn__V1__Attributes *from)
{
    struct cairn_attributes to = { 0 };

    if (from) {
        to = (struct cairn_attributes){ .mask = mask_of(from),
                                        .mode = from->mode,
                                        .uid = from->uid,
                                        .gid = from->gid,
                                        .flags = from->flags,
                                        .mtime_us = from->mtime_us,
                                        .expires_at_us = from->expires_at_us };
    }
    if (from && from->ttl_ms != 0) {
        to.mask |= CAIRN_ATTR_TTL;
        to.expires_at_us = from->ttl_ms < UINT64_MAX / 1000 ? from->ttl_ms * 1000 : UINT64_MAX;
    }
    return to;
}

void grpc_meta(const struct cairn_meta *from, Cairn__V1__Meta *to,
               Cairn__V1__Attributes *attributes)
{
    const struct cairn_attributes *own = &from->attributes;

    cairn__v1__meta__init(to);
    cairn__v1__attributes__init(attributes);
    to->version = from->version;
    to->time = hlc_from_us(from->time_us);
    to->size = from->size;
    if (own->mask) {
        attributes->mask = own->mask;
        attributes->mode = own->mode;
        attributes->uid = own->uid;
        attributes->gid = own->gid;
        attributes->flags = own->flags;
        attributes->mtime_us = own->mtime_us;
        attributes->expires_at_us = own->expires_at_us;
        to->attributes = attributes;
    }
}

/* --- Get */

/* Refuses SNAPSHOT and PAST: the library would take max_staleness_ms for a pointer. Returns false
 * after ending the call. */
static bool check_consistency(struct grpc_call *call, Cairn__V1__Consistency consistency)
{
    if (consistency == CAIRN__V1__CONSISTENCY__SNAPSHOT ||
        consistency == CAIRN__V1__CONSISTENCY__PAST) {
        grpc_fail(call, ERR_USAGE, "this method cannot read a snapshot; use cairn.v1.Snapshots");
        return false;
    }
    return true;
}

static void get_done(void *arg, struct cairn_result *result)
{
    struct grpc_call *call = arg;
    Cairn__V1__GetResponse answer = CAIRN__V1__GET_RESPONSE__INIT;
    Cairn__V1__Meta meta;
    Cairn__V1__Attributes attributes;

    const char *detail = NULL;
    int status = result->status ? result->status
                                : exchange_check_room(call->exchange, result->value_size, &detail);
    if (status) {
        grpc_fail(call, status, detail);
        return;
    }
    grpc_meta(&result->meta, &meta, &attributes);
    answer.meta = &meta;
    answer.value = (ProtobufCBinaryData){ result->value_size, (uint8_t *)(uintptr_t)result->value };
    answer.staleness_ms = result->staleness_ms;
    grpc_answer(call, &answer.base);
}

static void get_run(struct grpc_call *call)
{
    const Cairn__V1__GetRequest *params = (const Cairn__V1__GetRequest *)call->request;
    struct cairn_request request = {
        .verb = params->meta_only ? CAIRN_GET_META : CAIRN_GET,
        .key = params->key.data,
        .key_size = params->key.len,
        .consistency = (enum cairn_consistency)params->consistency,
        .max_staleness_ms = params->max_staleness_ms,
    };
    if (check_consistency(call, params->consistency)) {
        grpc_submit(call, &request, get_done);
    }
}

/* --- Put and delete */

static void fail_write(struct grpc_call *call, const struct cairn_result *result)
{
    if (result->status == CAIRN_EXISTS || result->status == CAIRN_CONDITION_FAILED) {
        buf_printf(&call->exchange->trailers, "cairn-version: %llu\r\n",
                   (unsigned long long)result->meta.version); /* the key's current version */
    }
    grpc_fail(call, result->status, NULL);
}

/* A version is a condition by itself, as in Append and in transactions. */
static void submit_write(struct grpc_call *call, struct cairn_request *request, cairn_done done)
{
    /* ABSENT replaces no value, and callers that reuse a message leave a version beside it. */
    if (request->version != 0 &&
        (request->condition == CAIRN_ALWAYS || request->condition == CAIRN_IF_PRESENT)) {
        request->condition = CAIRN_IF_VERSION;
    }
    grpc_submit(call, request, done);
}

static void put_done(void *arg, struct cairn_result *result)
{
    struct grpc_call *call = arg;
    Cairn__V1__PutResponse answer = CAIRN__V1__PUT_RESPONSE__INIT;

    if (result->status) {
        fail_write(call, result);
        return;
    }
    answer.version = result->meta.version;
    answer.time = hlc_from_us(result->meta.time_us);
    grpc_answer(call, &answer.base);
}

static void put_run(struct grpc_call *call)
{
    const Cairn__V1__PutRequest *params = (const Cairn__V1__PutRequest *)call->request;
    struct cairn_request request = {
        .verb = CAIRN_PUT,
        .key = params->key.data,
        .key_size = params->key.len,
        .value = params->value.data,
        .value_size = params->value.len,
        .condition = (enum cairn_condition)params->condition,
        .version = params->version,
        .attributes = attributes_of(params->attributes),
        .ack = (enum cairn_ack)params->ack,
        .fence = params->fence,
    };
    submit_write(call, &request, put_done);
}

static void delete_done(void *arg, struct cairn_result *result)
{
    struct grpc_call *call = arg;
    Cairn__V1__DeleteResponse answer = CAIRN__V1__DELETE_RESPONSE__INIT;

    if (result->status) {
        fail_write(call, result);
        return;
    }
    answer.existed = result->existed;
    grpc_answer(call, &answer.base);
}

static void delete_run(struct grpc_call *call)
{
    const Cairn__V1__DeleteRequest *params = (const Cairn__V1__DeleteRequest *)call->request;
    struct cairn_request request = {
        .verb = CAIRN_DELETE,
        .key = params->key.data,
        .key_size = params->key.len,
        .condition = (enum cairn_condition)params->condition,
        .version = params->version,
        .ack = (enum cairn_ack)params->ack,
        .fence = params->fence,
    };
    submit_write(call, &request, delete_done);
}

/* --- Scan */

static bool scan_take(struct api_call *call, const union api_item *item)
{
    const struct cairn_entry *entry = &item->entry;
    Cairn__V1__Entry message = CAIRN__V1__ENTRY__INIT;
    Cairn__V1__Meta meta;
    Cairn__V1__Attributes attributes;

    message.key = (ProtobufCBinaryData){ entry->key_size, (uint8_t *)(uintptr_t)entry->key };
    message.value = (ProtobufCBinaryData){ entry->value_size, (uint8_t *)(uintptr_t)entry->value };
    if (entry->meta.version) {
        grpc_meta(&entry->meta, &meta, &attributes);
        message.meta = &meta;
    }
    grpc_send(call->exchange->state, &message.base);
    return true;
}

static void scan_end(struct api_call *call, int status)
{
    struct grpc_call *grpc = call->exchange->state;

    if (status < 0) {
        api_fail_scan(call, status);
    } else if (!api_stops(call, status)) {
        api_finish(call);
        grpc_end(grpc, GRPC_OK, NULL);
    }
}

static const struct api_reader scan_reader = {
    .kind = API_SCAN,
    .take = scan_take,
    .end = scan_end,
    .piece_bytes = SCAN_BYTES,
    .needs_room = true,
};

static void scan_run(struct grpc_call *call)
{
    const Cairn__V1__KeyRange *params = (const Cairn__V1__KeyRange *)call->request;
    struct cairn_scan_options options = {
        .prefix = params->prefix.data,
        .prefix_size = params->prefix.len,
        .from = params->from.data,
        .from_size = params->from.len,
        .to = params->to.data,
        .to_size = params->to.len,
        .reverse = params->reverse,
        .limit = params->limit,
        .keys_only = params->keys_only,
        .meta_only = params->meta_only,
        .consistency = (enum cairn_consistency)params->consistency,
        .max_staleness_ms = params->max_staleness_ms,
        .timeout_ms = call->timeout_ms,
    };
    if (!check_consistency(call, params->consistency)) {
        return;
    }
    struct api_call *api = grpc_api_call_new(call);
    struct span where = span_of_string(params->where);
    if (api_check_filter(api, where)) {
        api_cursor_start(api, &scan_reader, api_open_scan(api, &options, where));
    }
}

const struct grpc_method grpc_kv_methods[] = {
    { .path = "/cairn.v1.KV/Get", .request = &cairn__v1__get_request__descriptor, .run = get_run },
    { .path = "/cairn.v1.KV/Put",
      .request = &cairn__v1__put_request__descriptor,
      .run = put_run,
      .writes_keys = true },
    { .path = "/cairn.v1.KV/Delete",
      .request = &cairn__v1__delete_request__descriptor,
      .run = delete_run,
      .writes_keys = true },
    { .path = "/cairn.v1.KV/Scan",
      .request = &cairn__v1__key_range__descriptor,
      .run = scan_run,
      .on_drained = grpc_api_drained,
      .on_gone = grpc_api_gone },
    { 0 },
};
