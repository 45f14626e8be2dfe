/* Reads and states the stamp of a record (base/stamp.h). Not part of the public interface.
 *
 * The public structs cannot grow, so the stamp travels in the unused upper halves of
 * cairn_attributes.mask and .mode, which have names of their own inside Cairn. Other programs
 * expect zeroes there. So the library fills them in only after file_access_show_stamps, or for a
 * read whose mask has RECORD_STAMP_STATED. Watches never have counters. The order of the halves
 * needs a little-endian host, which base/bytes.h asserts.
 *
 * A write states its stamp only if its mask has that bit, which no result has. So copying
 * attributes never brings old counters back. Below LEVEL_0_8 the library sends no stamp.
 *
 * The functions are inline for the same reason as those of record_move.h. */
#ifndef CLIENT_RECORD_STAMP_H
#define CLIENT_RECORD_STAMP_H

#include "base/stamp.h"
#include "client/cairn.h"

enum { RECORD_STAMP_STATED = 2 * CAIRN_ATTR_UNFINISHED };

/* Returns the stamp of a result; 0 if it has none. */
static inline uint32_t record_stamp(const struct cairn_attributes *attributes)
{
    return (uint32_t)attributes->stamp_high << 16 | attributes->stamp_low;
}

/* Returns the stamp that a write states; 0 if it states none. */
static inline uint32_t record_stamp_stated(const struct cairn_attributes *attributes)
{
    return attributes->mask & RECORD_STAMP_STATED ? record_stamp(attributes) : 0;
}

/* Sets the stamp as a result has it. */
static inline void record_stamp_set(struct cairn_attributes *attributes, uint32_t stamp)
{
    attributes->stamp_high = (uint16_t)(stamp >> 16);
    attributes->stamp_low = (uint16_t)stamp;
    attributes->mask &= (uint16_t)~(CAIRN_ATTR_UNFINISHED | RECORD_STAMP_STATED);
    attributes->mask |= stamp & STAMP_UNFINISHED ? CAIRN_ATTR_UNFINISHED : 0;
}

/* Makes a write state this stamp, or none if it is 0. */
static inline void record_stamp_state(struct cairn_attributes *attributes, uint32_t stamp)
{
    record_stamp_set(attributes, stamp);
    attributes->mask |= stamp != 0 ? RECORD_STAMP_STATED : 0;
}

/* Makes a put that has a record's attributes keep only its mark, so that it counts as a rewrite. */
static inline void record_stamp_keep_mark(struct cairn_attributes *attributes)
{
    bool is_unfinished = attributes->mask & CAIRN_ATTR_UNFINISHED;
    record_stamp_state(attributes, is_unfinished ? STAMP_MARK_ONLY | STAMP_UNFINISHED : 0);
}

/* Makes a put that has a record's attributes keep its stamp, as far as it was read. */
static inline void record_stamp_keep(struct cairn_attributes *attributes)
{
    if (record_stamp(attributes) != 0) {
        record_stamp_state(attributes, record_stamp(attributes));
    } else {
        record_stamp_keep_mark(attributes);
    }
}

/* Returns what the functions of base/stamp.h need of a record. */
static inline struct stamped record_stamped(const struct cairn_meta *meta)
{
    const struct cairn_attributes *attributes = &meta->attributes;
    uint64_t mtime_us = attributes->mask & CAIRN_ATTR_MTIME ? attributes->mtime_us : 0;
    return (struct stamped){ .stamp = record_stamp(attributes),
                             .size = meta->size,
                             .mtime_us = mtime_us != 0 ? mtime_us : meta->time_us };
}

/* Makes a put state that it appends to `old`, on whose version it is conditional. The mark stays. A
 * plain key stores its derived id, or it would become another file for the programs on a mount. */
static inline void record_stamp_append(struct cairn_request *put, const void *key, size_t key_size,
                                       const struct cairn_meta *old)
{
    if (old->id == 0 && !(old->attributes.mask & (CAIRN_ATTR_MODE | CAIRN_ATTR_FLAGS))) {
        put->id = cairn_file_id(key, key_size, old);
    }
    record_stamp_state(&put->attributes, stamp_of(record_stamped(old)) | STAMP_APPENDED);
}

/* Gives `written`, the record that a PUT or SETATTR makes of `old`, the stamp that the nodes store.
 * `old` may be NULL. Returns false if the result depends on whether they store stamps yet. */
static inline bool record_stamp_predict(const struct cairn_request *request,
                                        const struct cairn_meta *old, struct cairn_meta *written)
{
    struct cairn_attributes *to = &written->attributes;
    uint32_t stated = record_stamp_stated(&request->attributes), stamp;
    bool keeps_id = old && (old->id != 0 || old->attributes.mask != 0) &&
                    written->id == cairn_file_id(request->key, request->key_size, old);
    struct stamped before = { 0 };

    if (old && (keeps_id || request->verb == CAIRN_SETATTR)) {
        before = record_stamped(old);
    }
    if ((to->mask & CAIRN_ATTR_FLAGS) && (to->flags & CAIRN_FLAG_DIRECTORY)) {
        stamp = 0;
    } else if (request->verb == CAIRN_SETATTR) {
        stamp = stamp_after_setattr(before, stated, to->mtime_us);
    } else {
        stamp = stamp_after_put(before, stated, keeps_id);
    }
    record_stamp_set(to, stamp);
    return stamp == 0 || stated != 0 || before.stamp != 0;
}

#endif
