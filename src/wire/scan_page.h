/* A scan's page: the payload of the answer to a scan. Entries one after another, without a message for each: a page has
 * thousands.
 *
 *   offset size field
 *        0    2 key size
 *        2    1 flags (enum scan_page_flags)
 *        3    1 zero
 *        …    8 version, 8 time (HLC), 8 value size           only with SCAN_PAGE_META
 *        …   40 attributes                                    only with SCAN_PAGE_ATTRIBUTES:
 *               mask 4, mode 4, uid 4, gid 4, flags 4, form 4, mtime 8, expiry 8
 *        …    8 file id, 8 change time                        only with SCAN_PAGE_IDENTITY
 *        …    4 stamp (base/stamp.h)                          only with SCAN_PAGE_STAMP
 *        …      key
 *        …      value                                         only with SCAN_PAGE_VALUE
 *
 * Attributes and value come with META only. A node sends the identity only if ScanRequest.wants_ids is set,
 * and the stamp only with wants_stamps. Bit 16 of the mask always says whether the file is unfinished. */
#ifndef WIRE_SCAN_PAGE_H
#define WIRE_SCAN_PAGE_H

#include <stdbool.h>

#include "base/attributes.h"
#include "base/bytes.h"

enum scan_page_flags {
    SCAN_PAGE_META = 1,
    SCAN_PAGE_ATTRIBUTES = 2,
    SCAN_PAGE_VALUE = 4,
    SCAN_PAGE_IDENTITY = 8,
    SCAN_PAGE_STAMP = 16,
    /* These depend on the record. */
    SCAN_PAGE_OPTIONAL = SCAN_PAGE_ATTRIBUTES | SCAN_PAGE_IDENTITY | SCAN_PAGE_STAMP,
};

struct scan_page_entry {
    uint8_t flags;
    struct span key;               /* borrowed, as is the value */
    uint64_t version, time, size;  /* with META; size is the value's, whether or not it is here */
    struct attributes attributes;  /* zero without ATTRIBUTES */
    struct span value;             /* empty without VALUE */
};

/* Removes the entry's value if it takes more than value_bytes_max, unless that is 0. */
void scan_page_limit_value(struct scan_page_entry *entry, size_t value_bytes_max);
/* Whether the entry has exactly the parts that were asked for. With a value_bytes_max above 0, it
 * may lack its value. */
static inline bool scan_page_has_wanted(const struct scan_page_entry *entry, uint8_t wanted,
                                        size_t value_bytes_max)
{
    unsigned has = entry->flags & ~SCAN_PAGE_OPTIONAL;
    return has == wanted || (value_bytes_max > 0 && (has | SCAN_PAGE_VALUE) == wanted);
}

/* Bytes that the entry takes in a page. */
size_t scan_page_entry_size(const struct scan_page_entry *entry);
/* Appends it. With VALUE, size must be the value's (CHECK). */
void scan_page_add(struct buf *page, const struct scan_page_entry *entry);
/* The same for an entry that is nothing but its key: its bytes, and to append it. */
size_t scan_page_key_size(struct span key);
void scan_page_add_key(struct buf *page, struct span key);
/* A *folded* scan lists one directory: of each subdirectory it has only the first key in the scan's
 * order. Unless that key is the subdirectory's own marker, its attributes are left out.
 *
 * Returns the key's subdirectory, which ends with its first '/' at or after byte `fold_from`. The
 * span is empty if there is no such '/'. */
struct span scan_page_subdirectory(struct span key, size_t fold_from);
/* Takes the entry at the beginning of *page: false when nothing is left, or (and then *page is not empty) when what is there is
 * no entry. Keys are of 1 to LIMIT_KEY_BYTES bytes. */
bool scan_page_next(struct span *page, struct scan_page_entry *out);

#endif
