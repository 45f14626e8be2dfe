/* The payload of an answer to VERB_WATCH: a sequence of changes, each in this layout.
 *
 *   offset size field
 *        0    1 kind (enum change_page_kind)
 *        1    3 zero
 *        4    4 group
 *        8    4 position of this change among the group's changes with the same version, from 1
 *       12    … a scan page entry (scan_page.h), always with SCAN_PAGE_META; its version and time
 *               are those of the change
 *
 * If a requested value is missing (no SCAN_PAGE_VALUE), the key has changed again since, and that
 * later change follows. A delete has neither value nor size.
 *
 * The node appends changes with change_page_add (request/verb_watch.c), after reserving
 * change_page_entry_size bytes. The client reads them with change_page_next
 * (client/watch/watcher.c); keys and values then point into the page. If that function returns
 * false while bytes remain, the page is malformed. A *group* is the Raft group of the key's
 * partition. */
#ifndef WIRE_CHANGE_PAGE_H
#define WIRE_CHANGE_PAGE_H

#include "wire/scan_page.h"

enum change_page_kind {
    CHANGE_PAGE_PUT = 1,
    CHANGE_PAGE_DELETE = 2,
    CHANGE_PAGE_SETATTR = 3,
    CHANGE_PAGE_EXPIRE = 4 /* the key expired */
};

/* How much longer than its deadline a watch request may take if a node relays it to another. */
enum { CHANGE_PAGE_RELAY_US = 400 * 1000 };

struct change_page_entry {
    uint8_t kind;
    uint32_t group, seen;
    struct scan_page_entry entry;
};

size_t change_page_entry_size(const struct change_page_entry *change);
void change_page_add(struct buf *page, const struct change_page_entry *change);
/* Takes the first change from *page, like scan_page_next. */
bool change_page_next(struct span *page, struct change_page_entry *out);

#endif
