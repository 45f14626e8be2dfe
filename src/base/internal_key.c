/* Parses and formats internal keys. See internal_key.h. */
#include "base/internal_key.h"

#include <inttypes.h>
#include <stdio.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "base/check.h"
#include "base/name.h"

/* Set in the flags of a renamed file that has no extended attributes. */
enum { FLAG_ORIGIN = 2 };

static const struct form {
    enum internal_kind kind;
    int digits;
    const char *prefix, *suffix;
} forms[] = {
    { INTERNAL_CONTENT, 16, INTERNAL_LINKS, "" },
    { INTERNAL_CONTENT, 16, INTERNAL_LINKS, ".names" },
    { INTERNAL_XATTR_LIST, 8, INTERNAL_XATTRS, "/" },
    { INTERNAL_SESSION, 16, INTERNAL_LOCKS "mount-", "/" },
    { INTERNAL_LOCK_TABLE, 32, INTERNAL_LOCKS, "/" },
};
enum { FORM_COUNT = sizeof forms / sizeof *forms };

bool internal_key_is_inside(struct span key)
{
    return key.size > 0 && key.data[0] == '.' &&
           (span_has_prefix(key, span_of_string(INTERNAL_LINKS)) ||
            span_has_prefix(key, span_of_string(INTERNAL_LOCKS)) ||
            span_has_prefix(key, span_of_string(INTERNAL_XATTRS)));
}

static bool matches(const struct form *form, struct span key, uint64_t *number)
{
    struct span prefix = span_of_string(form->prefix), suffix = span_of_string(form->suffix);
    if (key.size != prefix.size + (size_t)form->digits + suffix.size ||
        !span_has_prefix(key, prefix) ||
        !span_equal(span_of(key.data + key.size - suffix.size, suffix.size), suffix)) {
        return false;
    }
    *number = 0;
    for (int i = 0; i < form->digits; i++) {
        uint8_t digit = key.data[prefix.size + (size_t)i];
        bool is_decimal = digit >= '0' && digit <= '9';
        if (!is_decimal && (digit < 'a' || digit > 'f')) {
            return false;
        }
        if (i < 16) {
            *number = *number << 4 | (uint64_t)(is_decimal ? digit - '0' : digit - 'a' + 10);
        }
    }
    return true;
}

struct internal_id internal_key_parse(struct span key)
{
    for (size_t i = internal_key_is_inside(key) ? 0 : FORM_COUNT; i < FORM_COUNT; i++) {
        uint64_t number;
        if (matches(&forms[i], key, &number)) {
            return (struct internal_id){ forms[i].kind, number };
        }
    }
    return (struct internal_id){ 0 };
}

struct span internal_key_format(struct internal_id id, char out[INTERNAL_KEY_BYTES])
{
    const struct form *form = forms;
    CHECK(id.kind >= INTERNAL_CONTENT && id.kind <= INTERNAL_SESSION);
    while (form->kind != id.kind) {
        form++;
    }
    snprintf(out, INTERNAL_KEY_BYTES, "%s%0*" PRIx64 "%s", form->prefix, form->digits, id.number,
             form->suffix);
    return span_of_string(out);
}

struct span internal_key_of_place(struct span place, char out[INTERNAL_KEY_BYTES])
{
    XXH128_hash_t hash = XXH3_128bits(place.data, place.size);
    snprintf(out, INTERNAL_KEY_BYTES, INTERNAL_LOCKS "%016" PRIx64 "%016" PRIx64 "/", hash.high64,
             hash.low64);
    return span_of_string(out);
}

struct internal_id internal_content_of(const struct attributes *attributes)
{
    uint64_t number = (uint64_t)attributes->uid << 32 | attributes->gid;
    return attributes_are_name(attributes) ? (struct internal_id){ INTERNAL_CONTENT, number }
                                           : (struct internal_id){ 0 };
}

struct internal_id internal_xattrs_of(const struct attributes *attributes)
{
    uint32_t flags = attributes->mask & ATTRIBUTE_FLAGS ? attributes->flags : 0;
    uint32_t number = flags & FLAG_ORIGIN ? 0 : flags & ~(uint32_t)RECORD_DIRECTORY;
    return (struct internal_id){ number != 0 ? INTERNAL_XATTR_LIST : INTERNAL_NONE, number };
}
