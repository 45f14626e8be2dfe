/* What is known of a key beside its value: as files have it, and when it ends. Stored in records, carried by commands, messages and pages. */
#ifndef BASE_ATTRIBUTES_H
#define BASE_ATTRIBUTES_H

#include <stdbool.h>
#include <stdint.h>

enum { ATTRIBUTES_PACKED_BYTES = 40 };

enum attribute_mask {
    ATTRIBUTE_MODE = 1,
    ATTRIBUTE_UID = 2,
    ATTRIBUTE_GID = 4,
    ATTRIBUTE_MTIME = 8,
    ATTRIBUTE_FLAGS = 16,
    ATTRIBUTE_EXPIRES = 32,
    ATTRIBUTE_ALL = 63,
};

enum record_flags { RECORD_DIRECTORY = 1 };

/* What a record's value is. Not for users to set: it comes with the value (base/reference.h). */
enum record_form {
    FORM_INLINE,    /* the bytes themselves */
    FORM_REFERENCE, /* what names them */
    FORM_MOVED,     /* the same, in a transaction: taken from another key, which the transaction deletes */
};

/* Only those named in mask mean something. Who has a form other than FORM_INLINE has some. */
struct attributes {
    uint32_t mask;
    uint32_t mode;
    uint32_t uid, gid;
    uint32_t flags;
    uint32_t ttl; /* in commands and batches, with ATTRIBUTE_EXPIRES: expires_at_us is so long after the write (attributes_ttl_us); 0: it is a date */
    uint32_t form; /* enum record_form */
    uint64_t mtime_us; /* without ATTRIBUTE_MTIME: hlc_to_us of the record's time */
    uint64_t expires_at_us;
};

/* A time to live in 32 bits: ms, and beyond 12 days seconds, rounded up; 0: none. Beyond 34 years it is as long as that. */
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

/* Of a put of a large value. A form goes only where attributes do: if there are none, "no end" stands in, which is what a put says anyway. */
static inline void attributes_carry_reference(struct attributes *attributes)
{
    if (attributes->mask == 0) {
        *attributes = (struct attributes){ .mask = ATTRIBUTE_EXPIRES };
    }
    attributes->form = FORM_REFERENCE;
}

/* As expires_at_us of a put: the end stays as it is. */
#define ATTRIBUTE_END_KEPT UINT64_MAX

/* Copies those of `from` that it has and `mask` names, over what `to` has. An expiry of 0 is none. The time to live is no part of what is kept, and the form stays. */
void attributes_merge(struct attributes *to, const struct attributes *from, uint32_t mask);

/* As commands have them: mask 2, form 2, mode 4, uid 4, gid 4, flags 4, time to live 4, mtime 8, expiry 8; what the mask does not name is zero. False: what is
 * there can't have been packed, or names nothing. */
struct reader; /* base/bytes.h */
void attributes_pack(const struct attributes *attributes, uint8_t *at);
bool attributes_unpack(struct reader *reader, struct attributes *out);

#endif
