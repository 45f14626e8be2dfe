/* The batch: what a transaction checks and writes, as bytes. Clients make it, frames carry it, nodes divide it among partitions, and the
 * commands in the log hold the parts as they came.
 *
 * Items, one after another:
 *   offset size field
 *        0    1 kind (enum batch_kind); 128 added: attributes follow; 64: a fence
 *        1    1 condition (enum batch_condition)
 *        2    2 key size
 *        4    4 value size: of a put
 *        8    4 expected size: with BATCH_IF_VALUE
 *       12    4 CRC32C of key and value (a record's checksum continues from it)
 *       16    8 version: with BATCH_IF_VERSION; with BATCH_IF_VALUE of a write: that too must be right, unless it is 0
 *        …   40 attributes, as commands have them (attributes_pack)
 *        …    8 fence, of a write: refused if the key has seen a greater one
 *        …      key, value, expected value
 *
 * All conditions hold before the first write: the order of items means nothing, and no key is written twice.
 *
 * From LEVEL_0_2, a conditional delete may have ATTRIBUTE_FLAGS. That is a further condition: the
 * record must refer to the same list of extended attributes as these flags (request/tickets.c). */
#ifndef BASE_BATCH_H
#define BASE_BATCH_H

#include "base/attributes.h"
#include "base/bytes.h"

enum batch_kind { BATCH_CHECK, BATCH_PUT, BATCH_DELETE, BATCH_SETATTR };

/* The first four are those of commands and messages. */
enum batch_condition { BATCH_ALWAYS, BATCH_IF_ABSENT, BATCH_IF_VERSION, BATCH_IF_PRESENT, BATCH_IF_VALUE };

struct batch_item {
    uint8_t kind, condition;
    uint64_t version;
    struct attributes attributes; /* of puts and setattrs; mask 0: none */
    uint64_t fence;               /* of writes; 0: none */
    struct span key, value, expected; /* borrowed */
    uint32_t checksum;
};

static inline bool batch_writes(const struct batch_item *item)
{
    return item->kind != BATCH_CHECK;
}

size_t batch_item_size(const struct batch_item *item);
/* Writes as many bytes, with a checksum of its own making, and returns where they end. */
uint8_t *batch_item_pack(uint8_t *at, const struct batch_item *item);
/* Takes the item at the beginning of *rest. False when nothing is left, or (and then *rest is not empty) when what is there is no item that
 * may be. The checksum is not looked at. */
bool batch_next(struct span *rest, struct batch_item *out);
/* Whether the item's checksum is right. */
bool batch_item_is_whole(const struct batch_item *item);

#endif
