/* The rows of a page of usage (VERB_USAGE), one after another:
 *
 *   offset size field
 *        0    1 enum usage_kind
 *        1    8 count
 *        9    8 bytes
 *       17    2 size of the name
 *       19    … name
 *
 * A row holds what lies below its name and in no row with a longer name. A name can have several
 * rows of one kind, which add up. request/usage/verb_usage.c writes them, and client/usage.c reads
 * them. */
#ifndef WIRE_USAGE_PAGE_H
#define WIRE_USAGE_PAGE_H

#include "base/bytes.h"

enum usage_kind {
    USAGE_KEYS,     /* `count` keys, whose values have `bytes` */
    USAGE_HISTORY,  /* `count` changes, which take `bytes` */
    USAGE_REPLACED, /* `count` old or unfinished large values, which take `bytes` */
    /* One hard link, which a USAGE_KEYS row counts without bytes. The name is its key, `count` is
     * the number of its inode, and `bytes` is the size of that row's name. */
    USAGE_LINK,
    USAGE_XATTRS, /* like USAGE_LINK, for a key that has an attribute list; its row has its bytes */
    USAGE_NAMES,  /* `bytes` of keys and of the heads of their records */
    USAGE_SNAPSHOTS, /* the part of USAGE_HISTORY that no rule needs */
    USAGE_INDEXES,   /* `bytes` of the indexes with this prefix */
    USAGE_ELSEWHERE, /* the part of USAGE_KEYS that is attribute lists, which count for their files */
    /* This partition's share of what its node's store holds. Only for all keys, and for a user who
     * may list them all. */
    USAGE_STORE,
    USAGE_KINDS,
};

enum { USAGE_ROW_COUNT_AT = 1, USAGE_ROW_BYTES_AT = 9, USAGE_ROW_HEAD_BYTES = 19 };

struct usage_row {
    uint8_t kind;
    uint64_t count, bytes;
    struct span name; /* borrowed */
};

/* Returns false if out of memory. */
static inline bool usage_page_add(struct buf *page, struct mem_gate *gate,
                                  const struct usage_row *row)
{
    if (!buf_try_reserve(page, gate, USAGE_ROW_HEAD_BYTES + row->name.size)) {
        return false;
    }
    uint8_t *head = buf_extend(page, USAGE_ROW_HEAD_BYTES);
    head[0] = row->kind;
    put_u64(head + USAGE_ROW_COUNT_AT, row->count);
    put_u64(head + USAGE_ROW_BYTES_AT, row->bytes);
    put_u16(head + USAGE_ROW_HEAD_BYTES - 2, (uint16_t)row->name.size);
    buf_append_span(page, row->name);
    return true;
}

/* Returns false at the end of the page, and with page->bad if the page is malformed. */
static inline bool usage_page_next(struct reader *page, struct usage_row *out)
{
    if (page->left == 0) {
        return false;
    }
    out->kind = reader_u8(page);
    out->count = reader_u64(page);
    out->bytes = reader_u64(page);
    out->name = reader_span(page, reader_u16(page));
    bool names_key = out->kind == USAGE_LINK || out->kind == USAGE_XATTRS;
    page->bad = page->bad || out->kind >= USAGE_KINDS || (names_key && out->bytes > out->name.size);
    return !page->bad;
}

#endif
