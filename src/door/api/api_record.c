/* Converts attributes and records between the messages of service.proto and the client library.
 * See api.h. */
#include "base/attributes.h"
#include "door/api/api.h"
#include "door/door_private.h"

enum {
    MODE_MAX = 0177777,
    ENCODED_TIMES = 2, /* a value is held by the library and again in the response */
};

/* --- Keys */

bool api_check_key(struct api_call *call, ProtobufCBinaryData key)
{
    if (key.len == 0) {
        api_refuse(call, ERR_KEY_EMPTY, "the key is missing or empty");
    } else if (key.len > LIMIT_KEY_BYTES) {
        api_refuse(call, ERR_KEY_TOO_LONG, "the key has %zu bytes; the limit is %d bytes", key.len,
                   LIMIT_KEY_BYTES);
    } else {
        return true;
    }
    return false;
}

bool api_check_keys(struct api_call *call, const char *name, const ProtobufCBinaryData *keys,
                    size_t count)
{
    call->item_array = name;
    for (size_t i = 0; i < count; i++) {
        call->item_index = i;
        if (!api_check_key(call, keys[i])) {
            return false;
        }
    }
    call->item_array = NULL;
    return true;
}

/* --- Writes */

/* The library would silently shorten a longer TTL. */
#define TTL_MAX_MS 1073741823000ull

/* Returns NULL, or why the expiry is invalid. */
static const char *take_expiry(const Cairn__V1__KeyAttributes *from, struct cairn_request *write)
{
    struct cairn_attributes *to = &write->attributes;

    switch (from->expiry_case) {
    case CAIRN__V1__KEY_ATTRIBUTES__EXPIRY_TTL_MS:
        to->mask |= CAIRN_ATTR_TTL;
        to->expires_at_us = from->ttl_ms * 1000;
        _Static_assert((ATTRIBUTES_TTL_SECONDS - 1) * 1000ull == TTL_MAX_MS,
                       "the encoding's limit");
        return from->ttl_ms > 0 && from->ttl_ms <= TTL_MAX_MS
                   ? NULL
                   : "ttl_ms must be positive and at most 1073741823000 (about 34 years); to "
                     "remove an expiry, set expires_at_us to 0";
    case CAIRN__V1__KEY_ATTRIBUTES__EXPIRY_EXPIRES_AT_US:
        to->mask |= CAIRN_ATTR_EXPIRES;
        to->expires_at_us = from->expires_at_us;
        return from->expires_at_us <= INT64_MAX ? NULL : "expires_at_us must be below 2^63";
    case CAIRN__V1__KEY_ATTRIBUTES__EXPIRY_KEEP_EXPIRY:
        to->mask |= CAIRN_ATTR_EXPIRES;
        to->expires_at_us = CAIRN_END_KEPT;
        return from->keep_expiry && write->verb == CAIRN_PUT
                   ? NULL
                   : "keep_expiry must be true, and is allowed only with a value";
    default:
        return NULL;
    }
}

bool api_take_attributes(struct api_call *call, const Cairn__V1__KeyAttributes *from,
                         struct cairn_request *write)
{
    struct cairn_attributes *to = &write->attributes;
    const char *mistake = NULL;

    if (from) {
        *to = (struct cairn_attributes){
            .mask = (from->optional_mode_case ? CAIRN_ATTR_MODE : 0) |
                    (from->optional_uid_case ? CAIRN_ATTR_UID : 0) |
                    (from->optional_gid_case ? CAIRN_ATTR_GID : 0) |
                    (from->optional_mtime_case ? CAIRN_ATTR_MTIME : 0),
            .mode = from->mode,
            .uid = from->uid,
            .gid = from->gid,
            .mtime_us = from->mtime_us,
        };
        mistake = from->mode > MODE_MAX ? "mode must be at most 65535 (octal 177777)"
                                      : take_expiry(from, write);
    }
    if (write->verb == CAIRN_DELETE && from) {
        mistake = "a delete cannot have attributes";
    } else if (write->verb == CAIRN_SETATTR && to->mask == 0) {
        mistake = "the write changes nothing: it has no value, delete or attribute";
    }
    if (mistake) {
        api_refuse(call, ERR_USAGE, "%s", mistake);
    }
    return !mistake;
}

void api_require_version(struct cairn_request *write, uint64_t version)
{
    write->condition = version ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT;
    write->version = version;
}

/* --- Reads */

struct cairn_request *api_reads_of(struct api_call *call, const ProtobufCBinaryData *keys,
                                   size_t count)
{
    struct cairn_request *reads = api_alloc(call, count, sizeof *reads);

    for (size_t i = 0; i < count; i++) {
        reads[i] = (struct cairn_request){ .verb = CAIRN_GET_META,
                                           .key = keys[i].data,
                                           .key_size = keys[i].len,
                                           .timeout_ms = call->timeout_ms };
    }
    return reads;
}

uint64_t api_value_bytes(const struct cairn_result *results, size_t count)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < count; i++) {
        bytes += results[i].status == 0 ? results[i].meta.size : 0;
    }
    return bytes;
}

bool api_reserve_values(struct api_call *call, uint64_t bytes)
{
    if (!exchange_reserve(call->exchange, bytes)) {
        api_refuse(call, ERR_BUSY, "%s", exchange_no_room_text);
        return false;
    }
    return true;
}

bool api_check_reads(struct api_call *call, const struct cairn_result *results, size_t count,
                     bool has_values)
{
    uint64_t bytes = has_values ? api_value_bytes(results, count) : 0;

    for (size_t i = 0; i < count; i++) {
        if (results[i].status != 0 && results[i].status != ERR_NOT_FOUND) {
            api_fail(call, results[i].status);
            return false;
        }
    }
    if (bytes > API_VALUE_BYTES_MAX) {
        api_refuse(call, ERR_LIMIT,
                   "the values to read have %llu bytes; the limit is %d bytes for one request. "
                   "GET /v1/kv/KEY reads a value of any size",
                   (unsigned long long)bytes, API_VALUE_BYTES_MAX);
        return false;
    }
    if (!exchange_has_room(call->exchange, ENCODED_TIMES * bytes)) {
        api_refuse(call, ERR_BUSY, "%s", exchange_no_room_text);
        return false;
    }
    return true;
}

static Cairn__V1__KeyAttributes *attributes_of(struct api_call *call,
                                               const struct cairn_attributes *from)
{
    Cairn__V1__KeyAttributes *to = api_alloc(call, 1, sizeof *to);

    cairn__v1__key_attributes__init(to);
    if (from->mask & CAIRN_ATTR_MODE) {
        to->optional_mode_case = CAIRN__V1__KEY_ATTRIBUTES__OPTIONAL_MODE_MODE;
        to->mode = from->mode;
    }
    if (from->mask & CAIRN_ATTR_UID) {
        to->optional_uid_case = CAIRN__V1__KEY_ATTRIBUTES__OPTIONAL_UID_UID;
        to->uid = from->uid;
    }
    if (from->mask & CAIRN_ATTR_GID) {
        to->optional_gid_case = CAIRN__V1__KEY_ATTRIBUTES__OPTIONAL_GID_GID;
        to->gid = from->gid;
    }
    if (from->mask & CAIRN_ATTR_MTIME) {
        to->optional_mtime_case = CAIRN__V1__KEY_ATTRIBUTES__OPTIONAL_MTIME_MTIME_US;
        to->mtime_us = from->mtime_us;
    }
    if (from->mask & CAIRN_ATTR_EXPIRES && from->expires_at_us != 0) {
        to->expiry_case = CAIRN__V1__KEY_ATTRIBUTES__EXPIRY_EXPIRES_AT_US;
        to->expires_at_us = from->expires_at_us;
    }
    return to;
}

Cairn__V1__Record *api_record_of(struct api_call *call, ProtobufCBinaryData key,
                                 const struct cairn_result *result)
{
    Cairn__V1__Record *record = api_alloc(call, 1, sizeof *record);

    cairn__v1__record__init(record);
    record->key = key;
    record->exists = result->status == 0;
    if (!record->exists) {
        return record;
    }
    record->version = result->meta.version;
    record->size = result->meta.size;
    record->modified_at_us = result->meta.time_us;
    record->attributes = attributes_of(call, &result->meta.attributes);
    if (result->value) {
        record->optional_value_case = CAIRN__V1__RECORD__OPTIONAL_VALUE_VALUE;
        record->value = (ProtobufCBinaryData){ result->value_size, (uint8_t *)result->value };
    }
    if (record->attributes->expiry_case) {
        uint64_t now_us = env_wall_us(call->exchange->door->env);
        uint64_t expires_at_us = record->attributes->expires_at_us;
        record->optional_ttl_case = CAIRN__V1__RECORD__OPTIONAL_TTL_TTL_MS;
        record->ttl_ms = expires_at_us > now_us ? (expires_at_us - now_us) / 1000 : 0;
    }
    return record;
}

Cairn__V1__Record **api_records_of(struct api_call *call, const ProtobufCBinaryData *keys,
                                   const struct cairn_result *results, size_t count)
{
    Cairn__V1__Record **records = api_alloc(call, count, sizeof(Cairn__V1__Record *));

    for (size_t i = 0; i < count; i++) {
        records[i] = api_record_of(call, keys[i], &results[i]);
    }
    return records;
}
