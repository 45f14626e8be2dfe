/* The attributes of a key: file metadata (mode, owner, modification time) and the expiry. They are
 * stored in records and carried by commands, messages and scan pages.
 *
 * store/record.c merges a write's attributes into those of the record, and commands, transaction
 * batches and backups use the packed form. The struct holds no pointers, and nothing here
 * allocates. */
#ifndef BASE_ATTRIBUTES_H
#define BASE_ATTRIBUTES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { ATTRIBUTES_PACKED_BYTES = 40, ATTRIBUTES_IDENTITY_BYTES = 16, ATTRIBUTES_STAMP_BYTES = 4 };

enum attribute_mask {
    ATTRIBUTE_MODE = 1,
    ATTRIBUTE_UID = 2,
    ATTRIBUTE_GID = 4,
    ATTRIBUTE_MTIME = 8,
    ATTRIBUTE_FLAGS = 16,
    ATTRIBUTE_EXPIRES = 32,
    ATTRIBUTE_ALL = 63, /* those that users see, and the only ones in the mask of a message */
    /* `id` or `ctime_us` is not 0 (file_id.h). */
    ATTRIBUTE_IDENTITY = 128,
    /* Only in a transaction's put: the record keeps no old mode or owner. */
    ATTRIBUTE_REPLACES = 256,
    /* `stamp` is not 0. From LEVEL_0_8 on. */
    ATTRIBUTE_STAMP = 512,
};

enum record_flags { RECORD_DIRECTORY = 1 };

/* What a record's value holds. Users cannot set the form; it follows from the value
 * (base/reference.h). */
enum record_form {
    FORM_INLINE,    /* the value's own bytes */
    FORM_REFERENCE, /* a reference to the chunks of a large value */
    FORM_MOVED,     /* a reference that a transaction takes over from a key that it deletes */
};

/* Only the fields named in `mask` are valid. If the form is not FORM_INLINE, the mask is never
 * 0. */
struct attributes {
    uint32_t mask;
    uint32_t mode;
    uint32_t uid, gid;
    uint32_t flags;
    /* Used in commands and batches, with ATTRIBUTE_EXPIRES: the key expires this long after the
     * write (decode with attributes_ttl_us). 0 means that expires_at_us is an absolute time. */
    uint32_t ttl;
    uint32_t form; /* enum record_form */
    uint32_t stamp; /* base/stamp.h; 0: none. Set by attributes_set_stamp */
    uint64_t mtime_us; /* without ATTRIBUTE_MTIME, this is hlc_to_us of the record's time */
    uint64_t expires_at_us;
    uint64_t id, ctime_us; /* file id and change time; 0: none. Set by attributes_set_identity */
};

static inline void attributes_set_identity(struct attributes *attributes, uint64_t id,
                                           uint64_t ctime_us)
{
    attributes->id = id;
    attributes->ctime_us = ctime_us;
    attributes->mask &= ATTRIBUTE_ALL | ATTRIBUTE_STAMP;
    attributes->mask |= id != 0 || ctime_us != 0 ? ATTRIBUTE_IDENTITY : 0;
}

static inline void attributes_set_stamp(struct attributes *attributes, uint32_t stamp)
{
    attributes->stamp = stamp;
    attributes->mask &= ~(uint32_t)ATTRIBUTE_STAMP;
    attributes->mask |= stamp != 0 ? ATTRIBUTE_STAMP : 0;
}

/* A TTL is encoded in 32 bits: as milliseconds up to about 12 days, and above that as seconds,
 * rounded up, with this bit set. 0 means no TTL. A TTL above 34 years is cut to 34 years. */
enum { ATTRIBUTES_TTL_SECONDS = 1 << 30 };
static inline uint32_t attributes_ttl_ms(uint64_t ms)
{
    uint64_t s = ms / 1000 + (ms % 1000 != 0);
    uint64_t most = ATTRIBUTES_TTL_SECONDS - 1;
    return (uint32_t)(ms <= most ? ms : ATTRIBUTES_TTL_SECONDS + (s <= most ? s : most));
}
static inline uint64_t attributes_ttl_us(uint32_t ttl)
{
    return ttl & ATTRIBUTES_TTL_SECONDS ? (uint64_t)(ttl - ATTRIBUTES_TTL_SECONDS) * 1000000
                                        : (uint64_t)ttl * 1000;
}

/* Marks the attributes of a put as those of a large value. The form is sent only together with
 * attributes, so an empty set becomes "no expiry", which is the default of a put anyway. */
static inline void attributes_carry_reference(struct attributes *attributes)
{
    if (attributes->mask == 0) {
        *attributes = (struct attributes){ .mask = ATTRIBUTE_EXPIRES };
    }
    attributes->form = FORM_REFERENCE;
}

/* As the expires_at_us of a put: leave the key's expiry unchanged. */
#define ATTRIBUTE_END_KEPT UINT64_MAX

/* Copies into `to` the attributes that are present in `from` and named in `mask`. An expiry of 0
 * removes the expiry. The TTL, the form, the identity and the stamp are not copied. */
void attributes_merge(struct attributes *to, const struct attributes *from, uint32_t mask);

/* The packed form that commands use, with sizes in bytes: mask 2, form 2, mode 4, uid 4, gid 4,
 * flags 4, TTL 4, mtime 8, expiry 8. Fields that the mask does not name are zero. With
 * ATTRIBUTE_IDENTITY, id 8 and change time 8 follow, and then with ATTRIBUTE_STAMP the stamp 4.
 * attributes_unpack returns false if the bytes are not a valid packing or the mask is empty. */
static inline size_t attributes_packed_size(uint32_t mask)
{
    return ATTRIBUTES_PACKED_BYTES + (mask & ATTRIBUTE_IDENTITY ? ATTRIBUTES_IDENTITY_BYTES : 0) +
           (mask & ATTRIBUTE_STAMP ? ATTRIBUTES_STAMP_BYTES : 0);
}
struct reader; /* base/bytes.h */
void attributes_pack(const struct attributes *attributes, uint8_t *at);
bool attributes_unpack(struct reader *reader, struct attributes *out);

#endif
