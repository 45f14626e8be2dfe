/* Packs and unpacks the changes in the answer to a watch. change_page.h has the layout. */
#include "wire/change_page.h"

enum { HEAD_BYTES = 12 };

size_t change_page_entry_size(const struct change_page_entry *change)
{
    return HEAD_BYTES + scan_page_entry_size(&change->entry);
}

void change_page_add(struct buf *page, const struct change_page_entry *change)
{
    uint8_t *at = buf_extend(page, HEAD_BYTES);
    put_u32(at, change->kind);
    put_u32(at + 4, change->group);
    put_u32(at + 8, change->seen);
    scan_page_add(page, &change->entry);
}

bool change_page_next(struct span *page, struct change_page_entry *out)
{
    if (page->size < HEAD_BYTES) {
        return false;
    }
    uint32_t kind = get_u32(page->data);
    struct span rest = span_of(page->data + HEAD_BYTES, page->size - HEAD_BYTES);
    *out = (struct change_page_entry){ .kind = (uint8_t)kind,
                                       .group = get_u32(page->data + 4),
                                       .seen = get_u32(page->data + 8) };
    if (kind < CHANGE_PAGE_PUT || kind > CHANGE_PAGE_EXPIRE ||
        !scan_page_next(&rest, &out->entry) || !(out->entry.flags & SCAN_PAGE_META)) {
        return false;
    }
    *page = rest;
    return true;
}
