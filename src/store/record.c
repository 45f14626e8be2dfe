/* The record's bytes in LMDB.
 *
 *   offset size field
 *        0    1 kind (FORMAT_RECORD_INLINE: the value follows; FORMAT_RECORD_REFERENCE: what names it, base/reference.h)
 *        1    1 format (FORMAT_RECORD)
 *        2    1 attribute mask: which of the optional fields follow
 *        3    1 zero
 *        4    4 checksum: CRC32C over key, value, then this head without the checksum
 *        8    8 version
 *       16    8 time (HLC)
 *       24    … mode 4, uid 4, gid 4, flags 4, mtime 8, expiry 8: each only if the mask names it
 *        …      fence 8: reserved, with FORMAT_RECORD_HAS_FENCE
 *        …      with FORMAT_RECORD_HAS_MORE: the size of the further fields 4, file id 8, the
 *               change time 8 unless it is 0, and the stamp 4 unless it is 0. Other sizes are left
 *               to later versions
 *        …      value, to the end
 *
 * Checksum, version and time keep their places in all kinds and formats, and the mask says where the head ends. So a record can be
 * told to be whole by builds that don't know its kind.
 *
 * Most records have no attributes, and one head is written per key and flush: hence the optional
 * fields. The checksum begins with key and value, because a command brings that part ready-made:
 * packing a record doesn't read its value for it. */
#include "store/record.h"

#include "base/check.h"
#include "base/format.h"
#include "base/hash.h"
#include "base/hlc.h"
#include "base/reference.h"

enum {
    RECORD_CHECKSUM_OFFSET = 4,
    RECORD_HEAD_BYTES = 24,
    MORE_HEAD_BYTES = 4,
    MORE_ID_BYTES = 8,
};
_Static_assert((ATTRIBUTE_ALL & FORMAT_RECORD_HAS_MORE) == 0, "they share the stored mask");

uint32_t record_content_checksum(struct span key, struct span value)
{
    return hash_crc32c(hash_crc32c(0, key.data, key.size), value.data, value.size);
}

/* head, four times 4, twice 8, identity, stamp */
_Static_assert(RECORD_HEAD_BYTES_MAX == RECORD_HEAD_BYTES + 16 + 16 + MORE_HEAD_BYTES +
                                            ATTRIBUTES_IDENTITY_BYTES + ATTRIBUTES_STAMP_BYTES,
               "all attributes");

static size_t head_size(uint32_t mask)
{
    return RECORD_HEAD_BYTES +
           4 * (size_t)__builtin_popcount(
                   mask & (ATTRIBUTE_MODE | ATTRIBUTE_UID | ATTRIBUTE_GID | ATTRIBUTE_FLAGS)) +
           8 * (size_t)__builtin_popcount(mask & (ATTRIBUTE_MTIME | ATTRIBUTE_EXPIRES));
}

static uint32_t head_checksum(uint32_t content_checksum, const uint8_t *head, size_t size)
{
    uint32_t crc = hash_crc32c(content_checksum, head, RECORD_CHECKSUM_OFFSET);
    return hash_crc32c(crc, head + RECORD_CHECKSUM_OFFSET + 4, size - RECORD_CHECKSUM_OFFSET - 4);
}

static bool has_more(const struct attributes *attributes)
{
    return attributes->mask & (ATTRIBUTE_IDENTITY | ATTRIBUTE_STAMP);
}

static uint32_t more_size(const struct attributes *attributes)
{
    return (attributes->ctime_us != 0 ? ATTRIBUTES_IDENTITY_BYTES : MORE_ID_BYTES) +
           (attributes->stamp != 0 ? ATTRIBUTES_STAMP_BYTES : 0);
}

size_t record_packed_size(const struct record *record)
{
    const struct attributes *attributes = &record->attributes;
    size_t more = has_more(attributes) ? MORE_HEAD_BYTES + more_size(attributes) : 0;
    return head_size(attributes->mask) + more + record->value.size;
}

static uint8_t *pack_u32_if(uint8_t *at, bool present, uint32_t value)
{
    if (!present) {
        return at;
    }
    put_u32(at, value);
    return at + 4;
}

static uint8_t *pack_u64_if(uint8_t *at, bool present, uint64_t value)
{
    if (!present) {
        return at;
    }
    put_u64(at, value);
    return at + 8;
}

void record_pack(const struct record *record, uint32_t content_checksum, void *out)
{
    const struct attributes *attributes = &record->attributes;
    uint32_t mask = attributes->mask;
    CHECK((mask & ~(uint32_t)(ATTRIBUTE_ALL | ATTRIBUTE_IDENTITY | ATTRIBUTE_STAMP)) == 0 &&
          attributes->form <= FORM_REFERENCE);
    uint8_t *head = out;
    head[0] = attributes->form == FORM_REFERENCE ? FORMAT_RECORD_REFERENCE : FORMAT_RECORD_INLINE;
    head[1] = FORMAT_RECORD;
    head[2] = (uint8_t)((mask & ATTRIBUTE_ALL) | (has_more(attributes) ? FORMAT_RECORD_HAS_MORE : 0));
    head[3] = 0;
    put_u64(head + 8, record->version);
    put_u64(head + 16, record->time);
    uint8_t *at = head + RECORD_HEAD_BYTES;
    at = pack_u32_if(at, mask & ATTRIBUTE_MODE, attributes->mode);
    at = pack_u32_if(at, mask & ATTRIBUTE_UID, attributes->uid);
    at = pack_u32_if(at, mask & ATTRIBUTE_GID, attributes->gid);
    at = pack_u32_if(at, mask & ATTRIBUTE_FLAGS, attributes->flags);
    at = pack_u64_if(at, mask & ATTRIBUTE_MTIME, attributes->mtime_us);
    at = pack_u64_if(at, mask & ATTRIBUTE_EXPIRES, attributes->expires_at_us);
    if (has_more(attributes)) {
        put_u32(at, more_size(attributes));
        put_u64(at + MORE_HEAD_BYTES, attributes->id);
        at += MORE_HEAD_BYTES + MORE_ID_BYTES;
        at = pack_u64_if(at, attributes->ctime_us != 0, attributes->ctime_us);
        at = pack_u32_if(at, attributes->stamp != 0, attributes->stamp);
    }
    put_u32(head + RECORD_CHECKSUM_OFFSET,
            head_checksum(content_checksum, head, (size_t)(at - head)));
    if (record->value.size > 0) {
        memcpy(at, record->value.data, record->value.size);
    }
}

static void unpack_attributes(struct reader *reader, struct attributes *out)
{
    uint32_t mask = out->mask;
    out->mode = mask & ATTRIBUTE_MODE ? reader_u32(reader) : 0;
    out->uid = mask & ATTRIBUTE_UID ? reader_u32(reader) : 0;
    out->gid = mask & ATTRIBUTE_GID ? reader_u32(reader) : 0;
    out->flags = mask & ATTRIBUTE_FLAGS ? reader_u32(reader) : 0;
    out->mtime_us = mask & ATTRIBUTE_MTIME ? reader_u64(reader) : 0;
    out->expires_at_us = mask & ATTRIBUTE_EXPIRES ? reader_u64(reader) : 0;
    if (mask & FORMAT_RECORD_HAS_MORE) {
        uint32_t size = reader_u32(reader);
        uint64_t id = reader_u64(reader);
        attributes_set_identity(out, id, size >= ATTRIBUTES_IDENTITY_BYTES ? reader_u64(reader) : 0);
        attributes_set_stamp(out, size & ATTRIBUTES_STAMP_BYTES ? reader_u32(reader) : 0);
    }
}

/* Where the head of a record of any kind and format ends; false when it is cut off. */
static bool find_head_end(struct span bytes, size_t *out)
{
    const uint8_t *head = bytes.data;
    uint32_t mask = head[2];
    size_t size = head_size(mask) + (mask & FORMAT_RECORD_HAS_FENCE ? 8 : 0);
    if (mask & FORMAT_RECORD_HAS_MORE) {
        size += 4;
        size += size <= bytes.size ? get_u32(head + size - 4) : 0;
    }
    *out = size;
    return size <= bytes.size;
}

/* The head has no fence, and find_head_end has checked its size. */
static bool is_more_known(const uint8_t *head)
{
    uint32_t size = get_u32(head + head_size(head[2])) & ~(uint32_t)ATTRIBUTES_STAMP_BYTES;
    return size == MORE_ID_BYTES || size == ATTRIBUTES_IDENTITY_BYTES;
}

/* Whether all of it is what this build writes and reads. */
static bool is_known(const uint8_t *head)
{
    return (head[0] == FORMAT_RECORD_INLINE || head[0] == FORMAT_RECORD_REFERENCE) &&
           head[1] >= 1 && head[1] <= FORMAT_RECORD_READ &&
           !(head[2] & FORMAT_RECORD_HAS_FENCE) && head[3] == 0 &&
           (!(head[2] & FORMAT_RECORD_HAS_MORE) || is_more_known(head));
}

static int check_sum(struct span key, struct span bytes, size_t head_bytes,
                     uint32_t *content_checksum, struct err *err)
{
    struct span value = span_of(bytes.data + head_bytes, bytes.size - head_bytes);
    uint32_t content = record_content_checksum(key, value);
    uint32_t expected = head_checksum(content, bytes.data, head_bytes);
    if (get_u32(bytes.data + RECORD_CHECKSUM_OFFSET) != expected) {
        return err_set(err, ERR_CORRUPT, "record checksum does not match (version %llu, %zu bytes)",
                       (unsigned long long)get_u64(bytes.data + 8), value.size);
    }
    *content_checksum = content;
    return 0;
}

static int refuse_unknown(struct span key, struct span bytes, size_t head_bytes, struct err *err)
{
    const uint8_t *head = bytes.data;
    uint32_t content;
    int rc = check_sum(key, bytes, head_bytes, &content, err);
    return rc != 0 ? rc
                   : err_set(err, ERR_FORMAT,
                             "a record was written by a newer version of Cairn (kind %u, format "
                             "%u, fields %#x)",
                             head[0], head[1], head[2]);
}

static void unpack(struct span bytes, size_t head_bytes, struct record *out)
{
    const uint8_t *head = bytes.data;
    uint32_t mask = head[2];
    *out = (struct record){ .version = get_u64(head + 8),
                            .time = get_u64(head + 16),
                            .attributes.mask = mask,
                            .attributes.form =
                                head[0] == FORMAT_RECORD_REFERENCE ? FORM_REFERENCE : FORM_INLINE,
                            .value = span_of(head + head_bytes, bytes.size - head_bytes) };
    if (mask != 0) {
        struct reader reader =
            reader_of(span_of(head + RECORD_HEAD_BYTES, head_bytes - RECORD_HEAD_BYTES));
        unpack_attributes(&reader, &out->attributes);
        CHECK(!reader.bad && reader.left == 0); /* head_size counts the same fields */
    }
}

/* Finds the head's end, so that the checksum can be judged before the format. */
static int check_form(struct span bytes, size_t *head_bytes, struct err *err)
{
    if (bytes.size < RECORD_HEAD_BYTES) {
        return err_set(err, ERR_CORRUPT, "record of %zu bytes is too short", bytes.size);
    }
    return find_head_end(bytes, head_bytes)
               ? 0
               : err_set(err, ERR_CORRUPT, "record has a malformed header");
}

int record_unpack(struct span key, struct span bytes, struct record *out, struct err *err)
{
    size_t head_bytes;
    int rc = check_form(bytes, &head_bytes, err);
    if (rc != 0) {
        return rc;
    }
    if (!is_known(bytes.data)) {
        return refuse_unknown(key, bytes, head_bytes, err);
    }
    unpack(bytes, head_bytes, out);
    return 0;
}

int record_unpack_checked(struct span key, struct span bytes, struct record *out,
                          uint32_t *content_checksum, struct err *err)
{
    size_t head_bytes;
    uint32_t content;
    int rc = check_form(bytes, &head_bytes, err);
    rc = rc == 0 ? check_sum(key, bytes, head_bytes, &content, err) : rc;
    if (rc != 0) {
        return rc;
    }
    if (!is_known(bytes.data)) {
        return refuse_unknown(key, bytes, head_bytes, err);
    }
    unpack(bytes, head_bytes, out);
    if (content_checksum) {
        *content_checksum = content;
    }
    return 0;
}

uint64_t record_size(const struct record *record)
{
    return record->attributes.form == FORM_INLINE || !record->value.data
               ? record->value.size
               : reference_size(record->value);
}

void record_show(struct record *record)
{
    const struct attributes *attributes = &record->attributes;
    if (!hlc_is_dated(record->time)) {
        return;
    }
    if (attributes->ctime_us != 0) {
        record->time = hlc_from_us(attributes->ctime_us);
    } else if (attributes->mask & ATTRIBUTE_MTIME && attributes->mtime_us != 0) {
        record->time = hlc_from_us(attributes->mtime_us);
    }
}

void attributes_for_put(const struct attributes *old, const struct attributes *given,
                        struct attributes *out)
{
    struct attributes result = { 0 };
    uint32_t end = given->mask & ATTRIBUTE_EXPIRES && given->expires_at_us == ATTRIBUTE_END_KEPT
                       ? ATTRIBUTE_EXPIRES
                       : 0;
    if (old) {
        uint32_t rights =
            given->mask & ATTRIBUTE_REPLACES ? 0 : ATTRIBUTE_MODE | ATTRIBUTE_UID | ATTRIBUTE_GID;
        attributes_merge(&result, old, rights | ATTRIBUTE_FLAGS | end);
    }
    attributes_merge(&result, given, ATTRIBUTE_ALL & ~end);
    result.form = given->form == FORM_INLINE ? FORM_INLINE : FORM_REFERENCE;
    if (result.form != FORM_INLINE && result.mask == 0) {
        result.mask = ATTRIBUTE_FLAGS; /* a form goes only where attributes do */
    }
    *out = result;
}

void attributes_for_setattr(const struct attributes *old, uint64_t old_time,
                            const struct attributes *given, struct attributes *out)
{
    struct attributes result = { .mask = ATTRIBUTE_MTIME,
                                 .mtime_us = hlc_to_us(old_time),
                                 .form = old->form };
    attributes_merge(&result, old, ATTRIBUTE_ALL);
    attributes_merge(&result, given, ATTRIBUTE_ALL);
    *out = result;
}
