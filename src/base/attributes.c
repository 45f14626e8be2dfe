/* Merges, packs and unpacks the attributes of keys. See attributes.h. */
#include "base/attributes.h"

#include "base/bytes.h"

void attributes_merge(struct attributes *to, const struct attributes *from, uint32_t mask)
{
    mask &= from->mask & ATTRIBUTE_ALL;
    to->mask |= mask;
    to->mode = mask & ATTRIBUTE_MODE ? from->mode : to->mode;
    to->uid = mask & ATTRIBUTE_UID ? from->uid : to->uid;
    to->gid = mask & ATTRIBUTE_GID ? from->gid : to->gid;
    to->flags = mask & ATTRIBUTE_FLAGS ? from->flags : to->flags;
    to->mtime_us = mask & ATTRIBUTE_MTIME ? from->mtime_us : to->mtime_us;
    to->expires_at_us = mask & ATTRIBUTE_EXPIRES ? from->expires_at_us : to->expires_at_us;
    if (to->expires_at_us == 0) {
        to->mask &= ~(uint32_t)ATTRIBUTE_EXPIRES;
    }
}

enum { FORM_SHIFT = 16 };

void attributes_pack(const struct attributes *attributes, uint8_t *at)
{
    uint32_t mask = attributes->mask;
    put_u32(at, mask | attributes->form << FORM_SHIFT);
    put_u32(at + 4, mask & ATTRIBUTE_MODE ? attributes->mode : 0);
    put_u32(at + 8, mask & ATTRIBUTE_UID ? attributes->uid : 0);
    put_u32(at + 12, mask & ATTRIBUTE_GID ? attributes->gid : 0);
    put_u32(at + 16, mask & ATTRIBUTE_FLAGS ? attributes->flags : 0);
    put_u32(at + 20, mask & ATTRIBUTE_EXPIRES ? attributes->ttl : 0);
    put_u64(at + 24, mask & ATTRIBUTE_MTIME ? attributes->mtime_us : 0);
    put_u64(at + 32, mask & ATTRIBUTE_EXPIRES ? attributes->expires_at_us : 0);
    if (mask & ATTRIBUTE_IDENTITY) {
        put_u64(at + 40, attributes->id);
        put_u64(at + 48, attributes->ctime_us);
    }
    if (mask & ATTRIBUTE_STAMP) {
        put_u32(at + attributes_packed_size(mask) - ATTRIBUTES_STAMP_BYTES, attributes->stamp);
    }
}

bool attributes_unpack(struct reader *reader, struct attributes *out)
{
    uint32_t mask = reader_u32(reader);
    out->form = mask >> FORM_SHIFT;
    out->mask = mask &= (1u << FORM_SHIFT) - 1;
    out->mode = reader_u32(reader);
    out->uid = reader_u32(reader);
    out->gid = reader_u32(reader);
    out->flags = reader_u32(reader);
    out->ttl = reader_u32(reader);
    out->mtime_us = reader_u64(reader);
    out->expires_at_us = reader_u64(reader);
    out->id = mask & ATTRIBUTE_IDENTITY ? reader_u64(reader) : 0;
    out->ctime_us = mask & ATTRIBUTE_IDENTITY ? reader_u64(reader) : 0;
    out->stamp = mask & ATTRIBUTE_STAMP ? reader_u32(reader) : 0;
    uint32_t known = ATTRIBUTE_ALL | (out->stamp != 0 ? ATTRIBUTE_STAMP : 0) |
                     (out->id != 0 || out->ctime_us != 0 ? ATTRIBUTE_IDENTITY : 0);
    return out->form <= FORM_MOVED && out->ttl < 2u * ATTRIBUTES_TTL_SECONDS && mask != 0 &&
           (mask & ~(known | ATTRIBUTE_REPLACES)) == 0 &&
           (mask & ATTRIBUTE_MODE || out->mode == 0) &&
           (mask & ATTRIBUTE_UID || out->uid == 0) && (mask & ATTRIBUTE_GID || out->gid == 0) &&
           (mask & ATTRIBUTE_FLAGS || out->flags == 0) &&
           (mask & ATTRIBUTE_MTIME || out->mtime_us == 0) &&
           (mask & ATTRIBUTE_EXPIRES || (out->expires_at_us == 0 && out->ttl == 0));
}
