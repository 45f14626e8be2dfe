/* A batch is the serialized form of a transaction's conditions and writes, which are its items. The
 * client builds it and sends it in a frame. The node splits it by partition, and the commands in
 * the log hold those parts unchanged.
 *
 * A batch is a sequence of items with this layout:
 *   offset size field
 *        0    1 kind (enum batch_kind), plus 128 if attributes follow, 64 if a fence does, and 32
 *               if ancestors do
 *        1    1 condition (enum batch_condition)
 *        2    2 key size
 *        4    4 value size, for a put
 *        8    4 size of the expected value, for BATCH_IF_VALUE
 *       12    4 CRC32C of key and value (a record's checksum continues from it)
 *       16    8 version, for BATCH_IF_VERSION; a write with BATCH_IF_VALUE checks it unless 0;
 *               the file id, for BATCH_IF_ID
 *        …    … attributes (attributes_pack)
 *        …    8 fence: the write is refused if the key has seen a greater one
 *        …    2 size of the ancestors of a put, and then these (base/file_id.h)
 *        …      key, value, expected value
 *
 * All conditions are evaluated before the first write, so the order of items does not matter. No
 * key may be written twice.
 *
 * A conditional delete may have ATTRIBUTE_FLAGS. That is a further condition: the
 * record must refer to the same list of extended attributes as these flags (request/files/tickets.c).
 *
 * A BATCH_RANGE item is a condition on a key range. Its key is not a user's key
 * (batch_range.h).
 *
 * A *fence* is a number that grows with each holder of a lock. The client packs items with
 * batch_item_pack (client/txn/txn.c); the node that receives them and every replica read them
 * with batch_next. An unpacked item points into the batch, which must
 * outlive it. A node refuses the whole transaction with ERR_BAD_REQUEST if an item is malformed or
 * has a wrong checksum. */
#ifndef BASE_BATCH_H
#define BASE_BATCH_H

#include "base/attributes.h"
#include "base/bytes.h"
#include "base/name.h"

enum batch_kind {
    BATCH_CHECK,
    BATCH_PUT,
    BATCH_DELETE,
    BATCH_SETATTR,
    BATCH_RANGE,
    BATCH_FILE_NOTE,
    BATCH_DIRECTORY_NOTE,
};

enum { BATCH_GROUP_BYTES = 4 };

/* All but BATCH_IF_VALUE have the same numbers as the conditions in commands and messages. */
enum batch_condition {
    BATCH_ALWAYS,
    BATCH_IF_ABSENT,
    BATCH_IF_VERSION,
    BATCH_IF_PRESENT,
    BATCH_IF_VALUE,
    BATCH_IF_ID,
    /* For BATCH_CHECK: the row lock whose token is `version` is still held, unless
     * that is 0, and the part's writes meet no other owner's lock (request/lock/row_locks.h).
     * `expected` may declare the unique indexes that were enforced (request/lock/unique_guard.h). */
    BATCH_IF_LOCKED,
    /* For BATCH_SETATTR: as BATCH_IF_ID, and the record is no directory marker and
     * refers to no list of extended attributes (T7 in request/files/tickets.c). */
    BATCH_IF_UNNUMBERED = 8,
};

struct batch_item {
    uint8_t kind, condition;
    uint64_t version;
    struct attributes attributes;     /* for puts and setattrs; mask 0 if none */
    uint64_t fence;                   /* for writes; 0 if none */
    struct span key, value, expected; /* borrowed */
    struct span ancestors;            /* for puts; borrowed */
    uint32_t checksum;
};

static inline bool batch_writes(const struct batch_item *item)
{
    return item->kind >= BATCH_PUT && item->kind <= BATCH_SETATTR;
}

/* Whether the item checks or writes the record of its key. */
static inline bool batch_has_record(const struct batch_item *item)
{
    return item->kind <= BATCH_SETATTR;
}

static inline bool batch_is_note(const struct batch_item *item)
{
    return item->kind == BATCH_FILE_NOTE || item->kind == BATCH_DIRECTORY_NOTE;
}

/* Whether the item's key is the group number of a partition, in BATCH_GROUP_BYTES. */
static inline bool batch_names_group(const struct batch_item *item)
{
    return item->kind == BATCH_RANGE || item->kind == BATCH_DIRECTORY_NOTE;
}

/* Whether the item addresses a hard link's own record, and not its inode (base/name.h). */
static inline bool batch_addresses_link(const struct batch_item *item)
{
    return item->condition < BATCH_IF_ID && (item->version & NAME_VERSION);
}

/* Whether the item can end its key's reference to a list of extended attributes. */
static inline bool batch_may_detach_xattrs(const struct batch_item *item)
{
    bool sets_flags = item->kind == BATCH_PUT && (item->attributes.mask & ATTRIBUTE_FLAGS);
    return (item->kind == BATCH_DELETE || sets_flags) && item->condition != BATCH_IF_ABSENT;
}

size_t batch_item_size(const struct batch_item *item);
/* Writes batch_item_size(item) bytes at `at` and returns their end. It computes the checksum and
 * ignores item->checksum. */
uint8_t *batch_item_pack(uint8_t *at, const struct batch_item *item);
/* Packs the item at the end of `batch`. Returns false if out of memory. */
bool batch_try_append(struct buf *batch, struct mem_gate *gate, const struct batch_item *item);
/* Unpacks the first item of *rest and advances *rest. Returns false at the end, or if the item is
 * malformed; in that case *rest is not empty. Does not verify the checksum. */
bool batch_next(struct span *rest, struct batch_item *out);
/* Returns whether the item's checksum is correct. */
bool batch_item_is_whole(const struct batch_item *item);

#endif
