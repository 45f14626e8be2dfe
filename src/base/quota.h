/* Quotas: limits on the keys with one prefix (request/usage/meter.h). A packed list has its quotas
 * in the order of their prefixes, each with this layout:
 *
 *   offset size field
 *        0    8 limit on bytes; QUOTA_NONE if there is none
 *        8    8 limit on keys; the same
 *       16    8 bytes in use
 *       24    8 keys in use
 *       32    8 bytes of replaced values
 *       40    1 flags: 1 all partitions have been measured; 2 has a full charge; 4 space is short
 *       41    1 number of linked inodes
 *       42    2 size of the prefix
 *       44    … the inodes' numbers, 8 bytes each and ascending; the prefix
 *        …    8 the full charge, with flag 2
 *
 * Nothing here allocates, except to extend the caller's buffer.
 *
 * The list is a setting (node/node_settings.h). It has each quota's usage as
 * of its last change of state. Every node derives the state from these numbers. A new limit
 * therefore takes effect with the write that sets it. */
#ifndef BASE_QUOTA_H
#define BASE_QUOTA_H

#include "base/batch.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/internal_key.h"
#include "base/limits.h"

#define QUOTA_NONE UINT64_MAX

enum { QUOTA_HEAD_BYTES = 44, QUOTA_INODES_MAX = 16 };
enum { QUOTA_IS_MEASURED = 1, QUOTA_HAS_CHARGE = 2, QUOTA_IS_SPACE_SHORT = 4 };
enum { QUOTA_ALARMS_BYTES = 8 << 10 }; /* of the list of quotas that a node's status names */

struct quota {
    struct span prefix;
    uint64_t max_bytes, max_keys;
    uint64_t used_bytes, used_keys, replaced_bytes; /* lower bounds, unless is_measured */
    uint64_t charge_bytes; /* the *full charge*: all that the prefix takes in a store; 0: unknown */
    bool is_measured;
    bool is_space_short; /* on some node; only set while the quota is overcharged */
    /* While the bytes or the replaced bytes exceed the limit: the linked inodes that have a name with
     * the prefix and were changed last. The quota applies to them too. */
    struct span inodes;
};

enum quota_state {
    QUOTA_BYTES_EXCEEDED = 1,
    QUOTA_KEYS_EXCEEDED = 2,
    QUOTA_EXCEEDED = QUOTA_BYTES_EXCEEDED | QUOTA_KEYS_EXCEEDED,
    QUOTA_NEARLY_FULL = 4,       /* 90% of a limit are in use, and none is exceeded */
    QUOTA_REPLACED_EXCEEDED = 8, /* only large values that add size are refused */
    /* It is overcharged, and space is short. This comes with QUOTA_BYTES_EXCEEDED. */
    QUOTA_CHARGE_EXCEEDED = 16,
};

static inline bool quota_is_overcharged(const struct quota *quota)
{
    return quota->charge_bytes > quota->max_bytes;
}

/* Replaced values beyond twice the limit are freed early (request/usage/quota_replaced.h). */
static inline uint64_t quota_replaced_allowance(uint64_t max_bytes)
{
    return max_bytes <= QUOTA_NONE / 2 ? 2 * max_bytes : QUOTA_NONE;
}

/* Three times the limit is reached only by what cannot be freed early. */
static inline bool quota_has_too_many_replaced(uint64_t replaced_bytes, uint64_t max_bytes)
{
    return replaced_bytes / 3 > max_bytes;
}

static inline bool quota_is_nearly_full(uint64_t used, uint64_t max)
{
    return max != QUOTA_NONE && used > 0 && used >= max - max / 10;
}

/* Returns bits of enum quota_state. */
static inline unsigned quota_state(const struct quota *quota)
{
    unsigned state = (quota->used_bytes > quota->max_bytes ? QUOTA_BYTES_EXCEEDED : 0) |
                     (quota->used_keys > quota->max_keys ? QUOTA_KEYS_EXCEEDED : 0);
    if (quota_has_too_many_replaced(quota->replaced_bytes, quota->max_bytes)) {
        state |= QUOTA_REPLACED_EXCEEDED;
    }
    if (quota->is_space_short && quota_is_overcharged(quota)) {
        state |= QUOTA_CHARGE_EXCEEDED | QUOTA_BYTES_EXCEEDED;
    }
    bool is_near = quota_is_nearly_full(quota->used_bytes, quota->max_bytes) ||
                   quota_is_nearly_full(quota->used_keys, quota->max_keys);
    return state == 0 && is_near ? QUOTA_NEARLY_FULL : state;
}

/* Names a state other than 0 for metrics and the status. */
static inline const char *quota_alarm_name(unsigned state)
{
    return state & QUOTA_CHARGE_EXCEEDED     ? "charge_exceeded"
           : state & QUOTA_EXCEEDED          ? "exceeded"
           : state & QUOTA_REPLACED_EXCEEDED ? "replaced_exceeded"
                                             : "nearly_full";
}

/* Appends the prefix in a form that is safe in JSON, in a metric's label and on a terminal. */
static inline void quota_append_label(const struct quota *quota, struct buf *out)
{
    for (size_t i = 0; i < quota->prefix.size; i++) {
        uint8_t byte = quota->prefix.data[i];
        bool is_plain = byte >= ' ' && byte <= '~' && !strchr("\"%\\", byte);
        buf_printf(out, is_plain ? "%c" : "%%%02X", byte);
    }
}

static inline size_t quota_packed_size(const struct quota *quota)
{
    return QUOTA_HEAD_BYTES + quota->inodes.size + quota->prefix.size +
           (quota->charge_bytes > 0 ? 8 : 0);
}

/* Appends the quota. Returns false if out of memory. */
static inline bool quota_pack(const struct quota *quota, struct mem_gate *gate, struct buf *out)
{
    CHECK(quota->prefix.size <= LIMIT_KEY_BYTES && quota->inodes.size / 8 <= QUOTA_INODES_MAX);
    if (!buf_try_reserve(out, gate, quota_packed_size(quota))) {
        return false;
    }
    uint8_t *head = buf_extend(out, QUOTA_HEAD_BYTES);
    put_u64(head, quota->max_bytes);
    put_u64(head + 8, quota->max_keys);
    put_u64(head + 16, quota->used_bytes);
    put_u64(head + 24, quota->used_keys);
    put_u64(head + 32, quota->replaced_bytes);
    head[40] = (quota->is_measured ? QUOTA_IS_MEASURED : 0) |
               (quota->charge_bytes > 0 ? QUOTA_HAS_CHARGE : 0) |
               (quota->is_space_short ? QUOTA_IS_SPACE_SHORT : 0);
    head[41] = (uint8_t)(quota->inodes.size / 8);
    put_u16(head + 42, (uint16_t)quota->prefix.size);
    buf_append_span(out, quota->inodes);
    buf_append_span(out, quota->prefix);
    if (quota->charge_bytes > 0) {
        put_u64(buf_extend(out, 8), quota->charge_bytes);
    }
    return true;
}

/* Unpacks the next quota, which borrows from the list. Returns false at the end, and with
 * list->bad if the list is malformed. */
static inline bool quota_next(struct reader *list, struct quota *out)
{
    if (list->left == 0) {
        return false;
    }
    out->max_bytes = reader_u64(list);
    out->max_keys = reader_u64(list);
    out->used_bytes = reader_u64(list);
    out->used_keys = reader_u64(list);
    out->replaced_bytes = reader_u64(list);
    unsigned flags = reader_u8(list);
    out->is_measured = flags & QUOTA_IS_MEASURED;
    out->is_space_short = flags & QUOTA_IS_SPACE_SHORT;
    size_t inode_count = reader_u8(list), prefix_size = reader_u16(list);
    out->inodes = reader_span(list, 8 * inode_count);
    out->prefix = reader_span(list, prefix_size);
    out->charge_bytes = flags & QUOTA_HAS_CHARGE ? reader_u64(list) : 0;
    list->bad = list->bad || inode_count > QUOTA_INODES_MAX || prefix_size > LIMIT_KEY_BYTES;
    return !list->bad;
}

/* A large value for a transaction is first stored under a temporary key (client/large/upload.h).
 * The put that creates this key may *announce* the value, so that a quota can refuse it before its
 * chunks are sent: its own value is then the size (8 bytes) and the final key. Returns that key, or
 * an empty span if the write announces nothing. */
static inline struct span quota_announced_key(const struct batch_item *write)
{
    struct span value = write->value;
    bool announces = write->condition == BATCH_IF_ABSENT && write->attributes.form == FORM_INLINE &&
                     value.size > 8 && value.size <= 8 + LIMIT_KEY_BYTES &&
                     span_has_prefix(write->key, span_of_string(INTERNAL_UPLOAD));
    return announces ? span_of(value.data + 8, value.size - 8) : span_of(NULL, 0);
}

/* A temporary key is INTERNAL_UPLOAD, 32 random digits and a slash. It may go on with the key for
 * which its value is meant, cut to fit, and another slash. Its chunks are then charged to that key,
 * even if the transaction fails. */
enum {
    QUOTA_CHARGED_AT = sizeof INTERNAL_UPLOAD + 32,
    QUOTA_CHARGED_BYTES_MAX = LIMIT_KEY_BYTES - QUOTA_CHARGED_AT - 1,
};

/* Returns the part of a temporary key that names the charged key. Returns any other key as is. */
static inline struct span quota_charged_key(struct span key)
{
    return key.size > QUOTA_CHARGED_AT + 1 && span_has_prefix(key, span_of_string(INTERNAL_UPLOAD))
               ? span_of(key.data + QUOTA_CHARGED_AT, key.size - QUOTA_CHARGED_AT - 1)
               : key;
}

/* *Marks* tell a mount which quotas are exceeded, without naming other users' prefixes. Each has
 * the bits of QUOTA_MARKED (1 byte), and the prefix's size (2) and hash (8). */
enum { QUOTA_MARK_BYTES = 11, QUOTA_MARKED = QUOTA_EXCEEDED | QUOTA_CHARGE_EXCEEDED };
static inline void quota_pack_mark(const struct quota *quota, uint8_t out[QUOTA_MARK_BYTES])
{
    out[0] = quota_state(quota) & QUOTA_MARKED;
    put_u16(out + 1, (uint16_t)quota->prefix.size);
    put_u64(out + 3, hash_key(0, quota->prefix));
}

/* Returns the bits of QUOTA_MARKED that apply to the key. */
static inline unsigned quota_marks_find(struct span marks, struct span key)
{
    unsigned state = 0;
    for (size_t at = 0; at + QUOTA_MARK_BYTES <= marks.size; at += QUOTA_MARK_BYTES) {
        size_t size = get_u16(marks.data + at + 1);
        if (size <= key.size &&
            get_u64(marks.data + at + 3) == hash_key(0, span_of(key.data, size))) {
            state |= marks.data[at];
        }
    }
    return state & QUOTA_MARKED;
}

#endif
