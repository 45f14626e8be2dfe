/* The kernel has one size and one set of pages for each knode. Mappings, sendfile and splice use
 * them even if a description bypasses the pages for read and write.
 *
 * P1  They stand for the data that all its descriptions share (description.c, O1). Lookups do not
 *     return a retired knode, and an open of one is refused once, so that its retry gets another.
 * P2  If a lock, or an open or a truncation that cannot be refused, needs the working copy in a
 *     retired knode, all its readers move to that.
 * P3  sendfile does not ask for the size. A size that is too small is raised, but only after the
 *     pages are dropped, because the rest of the last page would read as zeros. The kernel corrects
 *     a size that is too large at the next reply or short read, unless an invalidation overtakes
 *     that. The read then waits (P10). So it causes only one invalidation, which opens await.
 * P4  An invalidation makes the kernel ignore the replies that are on their way, and so end a read
 *     at the old size. A file that has only grown therefore gets none until a request needs the size.
 * P5  The pages of a read-only description never get an unstored append, because another host's
 *     append can take its position. A read has it stored first (ops/io.c). The size is raised by
 *     placing the last byte, so it is raised only over the settled bytes. The open or write that
 *     needs more has the appends stored, and then raises it again.
 * P6  The kernel fills the last page with zeros, its *padding*. When a reply gives it a larger size,
 *     it takes the size first and drops that page afterwards, so a reader can get the zeros. Beside
 *     a reader, the size is therefore raised as in P3 before attributes show it. A write does so
 *     only if there is padding, because it may have to wait for a commit (P5).
 * P7  The kernel writes a mapped page back whole, and does not say when it was changed. If the page
 *     was loaded before the data moved on to another client's version, it would undo that client's
 *     changes. So it is a conflict, as if the data had not moved on: it is saved and not stored.
 * P8  When a reply gives the kernel a smaller size, it zeroes the rest of the last page in place.
 *     sendfile may have left that page in a socket, also beyond the close. So a closed file's pages
 *     are dropped first, and the kernel is made to ignore smaller sizes until then.
 * P9  Hosts that lock different ranges may change one page at once. So from the first write lock on
 *     a part of the file, the pages have twins (twins.c). Under a write lock, a page that is written
 *     back counts as a write of only its changed bytes, and P7 does not apply. The lock's range
 *     cannot tell which bytes those are: TDB locks one byte for a whole chain of records.
 * P10 A short read shows zeros up to the kernel's size, unless it lowers that size itself. It cannot
 *     if a write, a truncation or an invalidation overtakes it. So beside these, a short read is
 *     answered only when a visitor has seen that the kernel's size fits (ops/revisit.c). After the
 *     file has shrunk, appends *pin* the old size: each begins there, and raises it again when its
 *     caller runs. What a visitor sees therefore counts only if the latest write has returned. A
 *     write that has no reply yet gets it after the read's pages are dropped.
 *     Newer kernels drop a write's own pages before they raise the size, and so wait for a read of
 *     them. That read cannot wait for the write to return, but its zeros are dropped in time. Zeros
 *     in other pages would stay, so a read-ahead fails. The kernel then reads single pages. Reads
 *     of other pages go on waiting until the write has had its time after that read.
 * P11 A mapping can load a page while a write that bypasses the pages is on its way, and would then
 *     write the old bytes back. So if the file may be mapped, such a write drops its own pages before
 *     it returns. Until they are gone, a page that is written back leaves the write's bytes alone.
 * P12 The kernel cuts the pages only when the caller of a truncation runs again, but it passes other
 *     replies with the new size on at once. A follower would rewind, and read the old bytes again.
 *     So beside a reader, a truncation drops the pages, and GETATTR waits for that.
 *
 * The kernel ignores the reply that follows a raise by P6 or a drop by P8. A new mode or owner
 * therefore comes with a lookup, which shows the old size.
 *
 * Only a reply can lower the kernel's size, and an append's position begins at that size. If it may
 * be too large when an O_APPEND descriptor takes a lock, ops/revisit.c corrects it. */
#include "pages.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file_family.h"
#include "base/mem.h"
#include "fuse/lock/locker.h"
#include "fuse/names/name_cache.h"
#include "fuse/sys/host.h"
#include "fuse/sys/notifier.h"
#include "twins.h"
#include "unstored.h"

enum {
    /* Until the caller of truncate has run again, the kernel ignores all sizes and would fill its
     * pages with zeros up to the old one. */
    SIZE_UNSTABLE_US = 1000 * 1000,
};

struct drop {
    struct mount *mount;
    struct knode *knode; /* with a lookup */
    uint64_t grows_to;
    uint64_t of_twins;    /* from twins_begin_drop; 0 if only some pages are dropped */
    struct range written; /* P11; otherwise empty */
    struct list link;     /* in knode->bypasses, if `written` is not empty */
};

static int claim_to_pages(const struct description *description)
{
    if (!description_can_read(description)) {
        return 0;
    }
    return 2 + (description_can_write(description) || description->has_locked) +
           2 * (description->caching != CACHING_DIRECT);
}

const struct description *pages_owner(const struct knode *knode)
{
    const struct description *owner = NULL;
    LIST_FOR(link, &knode->descriptions)
    {
        if (owner == NULL || claim_to_pages(KNODE_DESCRIPTION(link)) > claim_to_pages(owner)) {
            owner = KNODE_DESCRIPTION(link);
        }
    }
    return owner;
}

struct data *pages_data(const struct knode *knode)
{
    return list_is_empty(&knode->descriptions) ? knode->inode->data
                                               : KNODE_DESCRIPTION(knode->descriptions.next)->data;
}

bool pages_are_of_other(const struct knode *knode, const struct data *data)
{
    return !list_is_empty(&knode->descriptions) && pages_data(knode) != data;
}

bool pages_are_retired(const struct knode *knode)
{
    return pages_are_of_other(knode, knode->inode->data);
}

bool pages_may_be_written(const struct knode *knode)
{
    LIST_FOR(link, &knode->descriptions)
    {
        const struct description *at = KNODE_DESCRIPTION(link);
        if (at->access == OPEN_READ_WRITE && !at->is_append) {
            return true;
        }
    }
    return false;
}

bool pages_have_reader(const struct knode *knode)
{
    LIST_FOR(link, &knode->descriptions)
    {
        if (!description_can_write(KNODE_DESCRIPTION(link))) {
            return true;
        }
    }
    return false;
}

/* A list of chunks stays the same if only the file's name or attributes change. Without one, the time
 * tells apart equal versions of two keys that the file has had. */
static uint64_t version_of(const struct data *data)
{
    uint64_t version = data->buffer.chunks_hash != 0
                           ? data->buffer.chunks_hash
                           : data->base_version ^ data->meta.time_us << 20;
    return data_is_changed(data) ? PAGES_MIXED : version | (uint64_t)1 << 63;
}

/* The kernel keeps its size if an invalidation overtakes the reply (P3). */
static void note_size(struct knode *knode, uint64_t size)
{
    if (size < knode->size && knode->larger_size < knode->size) {
        knode->larger_size = knode->size;
    }
    knode->size = size;
}

bool pages_may_exceed(const struct knode *knode, const struct data *data)
{
    return knode->size > data_size(data) || knode->larger_size > data_size(data);
}

bool pages_may_misplace_appends(const struct description *description)
{
    return description->is_append && pages_may_exceed(description->knode, description->data);
}

/* --- Padding (P6) */

static uint64_t least_size(uint64_t known, uint64_t size)
{
    return known != 0 && known < size ? known : size;
}

void pages_note_padding(struct knode *knode, uint64_t size)
{
    note_size(knode, size < knode->size ? size : knode->size); /* the read was short (P3) */
    knode->padding_size = least_size(knode->padding_size, size + 1);
    knode->new_padding_size = least_size(knode->new_padding_size, size + 1);
}

/* The byte that raises the size could replace one that was just written through a mapping. */
static bool is_followed(const struct knode *knode, const struct data *data)
{
    return pages_have_reader(knode) && pages_data(knode) == data && data_is_loaded(data) &&
           !pages_may_be_written(knode);
}

bool pages_would_show_padding(const struct knode *knode, const struct data *data)
{
    return knode->padding_size != 0 && is_followed(knode, data) &&
           data_size(data) >= knode->padding_size;
}

/* --- A size that appends pin (P10) */

/* A write that ends beyond the data leaves the kernel's size too large. */
static bool is_too_large(const struct knode *knode, uint64_t size)
{
    return !list_is_empty(&knode->descriptions) && size > data_size(pages_data(knode));
}

static void note_raise(struct knode *knode, uint64_t size)
{
    if (is_too_large(knode, size)) {
        knode->raised_us = clock_now_us();
    }
}

void pages_note_inode_lock(struct knode *knode)
{
    note_raise(knode, knode->write_end);
    knode->write_end = 0;
}

/* The position shows which size the kernel really has. */
void pages_begin_append(struct description *description, uint64_t position)
{
    struct knode *knode = description->knode;
    pages_note_inode_lock(knode);
    knode->larger_size = position;
    description->pins_until_us = UINT64_MAX;
}

void pages_note_write(struct description *description, uint64_t start, uint64_t end)
{
    struct knode *knode = description->knode;
    if (description->pins_until_us != UINT64_MAX) {
        return;
    }
    pages_note_inode_lock(knode);
    knode->write_start = start;
    knode->write_end = end;
    if (end > knode->larger_size) {
        knode->larger_size = end;
    }
}

/* On a busy host, its caller can wait long before it runs again. */
void pages_end_write(struct description *description)
{
    if (description->pins_until_us == UINT64_MAX) {
        description->pins_until_us = clock_now_us() + SIZE_UNSTABLE_US;
        note_raise(description->knode, description->knode->write_end);
    }
}

static bool has_pinning_writer(const struct knode *knode, uint64_t since_us)
{
    LIST_FOR(link, &knode->descriptions)
    {
        if (since_us < KNODE_DESCRIPTION(link)->pins_until_us) {
            return true;
        }
    }
    return false;
}

static bool size_is_pinned(const struct knode *knode, const struct data *data, uint64_t since_us)
{
    if (!pages_may_exceed(knode, data)) {
        return false;
    }
    LIST_FOR(link, &knode->inode->knodes)
    {
        if (has_pinning_writer(container_of(link, struct knode, sibling), since_us)) {
            return true;
        }
    }
    return false;
}

static bool is_being_resized(const struct inode *inode)
{
    return inode->resizes > 0 ||
           (inode->resized_us != 0 && clock_now_us() < inode->resized_us + SIZE_UNSTABLE_US);
}

bool pages_outlast_cut(const struct knode *knode)
{
    return knode->is_cut && is_being_resized(knode->inode) && pages_have_reader(knode);
}

bool pages_await_unpin(const struct description *description)
{
    return description_can_read(description) &&
           size_is_pinned(description->knode, description->data, clock_now_us());
}

void pages_begin_unpin(struct knode *knode)
{
    knode->is_unpinning = true;
    knode->set_size = UINT64_MAX;
}

/* The kernel never ignores this reply. */
void pages_note_setattr(struct knode *knode)
{
    knode->larger_size = 0;
    knode->set_size = knode->size < knode->set_size ? knode->size : knode->set_size;
}

/* The reply may have undone a later raise. */
void pages_end_unpin(struct knode *knode)
{
    knode->is_unpinning = false;
    knode->has_other_size |= knode->set_size < knode->size;
    if (is_followed(knode, pages_data(knode))) {
        pages_raise_size(knode, pages_data(knode));
    }
}

static bool has_unanswered_write(const struct knode *knode)
{
    return has_pinning_writer(knode, UINT64_MAX - 1);
}

bool pages_await_long_write(const struct knode *knode)
{
    return has_unanswered_write(knode) && is_too_large(knode, knode->write_end);
}

bool pages_await_peek(const struct knode *knode, uint64_t at_us)
{
    return is_too_large(knode, knode->write_end) && description_can_read(pages_owner(knode)) &&
           !has_unanswered_write(knode) && has_pinning_writer(knode, at_us);
}

/* A size that is the end of the latest write shows that it has returned. */
void pages_note_peek(struct knode *knode, uint64_t size, uint64_t began_us)
{
    knode->peeked_size = size;
    knode->peeked_us = began_us;
    if (began_us > knode->raised_us && size == knode->write_end && !has_unanswered_write(knode)) {
        knode->write_end = 0;
    }
}

/* A read that was under way when the file shrank is overtaken by that invalidation (P3). A writer's
 * does not count: it is probably for a mapping, which has zeros after the end in any case. */
bool pages_would_get_zeros(const struct description *description, uint64_t end, uint64_t arrived_us)
{
    const struct knode *knode = description->knode;
    uint64_t size = data_size(description->data);
    bool is_overtaken =
        knode->size > size && knode->drops > 0 && !description_can_write(description);
    return end > size && (is_overtaken || size_is_pinned(knode, description->data, arrived_us));
}

/* The kernel takes the reply to a SETATTR only when its caller runs again. */
static bool is_size_in_doubt(const struct description *description)
{
    const struct knode *knode = description->knode;
    return knode->is_unpinning ||
           (!description_can_write(description) &&
            (pages_outlast_cut(knode) ||
             (knode->drops > 0 && pages_may_exceed(knode, description->data))));
}

/* The latest write may be waiting for a read, and can raise the size only after that. */
static void prolong_pins(struct knode *knode)
{
    LIST_FOR(link, &knode->descriptions)
    {
        struct description *at = KNODE_DESCRIPTION(link);
        if (knode->peeked_us < at->pins_until_us && at->pins_until_us != UINT64_MAX) {
            at->pins_until_us = clock_now_us() + SIZE_UNSTABLE_US;
        }
    }
}

enum pages_size pages_judge_size(const struct description *description, uint64_t start,
                                 uint64_t end, uint64_t arrived_us)
{
    struct knode *knode = description->knode;
    uint64_t size = data_size(description->data);
    if (end <= size) {
        return SIZE_FITS;
    }
    bool is_pinned = size_is_pinned(knode, description->data, arrived_us);
    if (!is_pinned && !is_size_in_doubt(description) && arrived_us > knode->raised_us) {
        return SIZE_FITS;
    }
    bool may_raise = pages_await_peek(knode, knode->peeked_us);
    if (may_raise && start < knode->write_end && knode->write_start < end) {
        if (end - start > (uint64_t)getpagesize()) {
            return SIZE_RETRIED;
        }
        uint64_t since_us = arrived_us > knode->raised_us ? arrived_us : knode->raised_us;
        may_raise = knode->peeked_us < since_us + SIZE_UNSTABLE_US;
        if (may_raise) {
            prolong_pins(knode);
        }
    }
    if (may_raise || knode->peeked_us < arrived_us || knode->peeked_us <= knode->raised_us) {
        return is_pinned ? SIZE_PINNED : SIZE_DOUBTED;
    }
    return knode->peeked_size <= size ? SIZE_FITS : SIZE_TOO_LARGE;
}

/* --- Pages of a former version (P7) */

void pages_note_foreign_version(struct data *data, uint64_t same_size)
{
    LIST_FOR(link, &data->descriptions)
    {
        struct description *at = DESCRIPTION(link);
        if (at->new_pages == NULL && at->access == OPEN_READ_WRITE) {
            at->new_pages = mem_zalloc(sizeof *at->new_pages);
            ranges_add(at->new_pages, 0, UINT64_MAX);
        }
        if (at->new_pages != NULL) {
            ranges_limit(at->new_pages, 0, same_size);
        }
    }
}

void pages_note_filled(struct knode *knode, const struct data *data, uint64_t start, uint64_t end)
{
    /* The file can return to a former list of chunks, as when an edit of its tail is reversed. */
    if (knode->pages_version != 0 && knode->pages_version != version_of(data)) {
        knode->pages_version = PAGES_MIXED;
    }
    LIST_FOR(link, &knode->descriptions)
    {
        if (!KNODE_DESCRIPTION(link)->has_pages &&
            KNODE_DESCRIPTION(link)->access == OPEN_READ_WRITE) {
            unstored_touch_description(KNODE_DESCRIPTION(link));
        }
        KNODE_DESCRIPTION(link)->has_pages = true;
        if (KNODE_DESCRIPTION(link)->new_pages != NULL) {
            ranges_add(KNODE_DESCRIPTION(link)->new_pages, start, end);
        }
    }
}

static bool pages_are_old(const struct knode *knode, uint64_t start, uint64_t end)
{
    LIST_FOR(link, &knode->descriptions)
    {
        const struct description *at = KNODE_DESCRIPTION(link);
        if (at->new_pages != NULL && !ranges_cover(at->new_pages, start, end)) {
            return true;
        }
    }
    return false;
}

/* --- Pages that several hosts change (P9) */

/* SQLite's locks stand for the whole file. */
void pages_note_write_lock(const struct description *description, uint64_t first, uint64_t last)
{
    struct knode *knode = description->knode;
    bool is_whole = (first == 0 && last >= data_size(description->data)) ||
                    (first >= SQLITE_PENDING_BYTE && last <= SQLITE_SHARED_LAST);
    if (knode->twins == NULL && !is_whole && pages_may_be_written(knode)) {
        knode->twins = twins_new();
        pages_drop(description->data->mount, knode); /* those that are loaded have no twins */
    }
}

/* Dropping the pages frees their twins. An owned file needs none, so it keeps its pages instead. */
void pages_note_bytes(const struct description *description, uint64_t start, uint64_t end,
                      struct span bytes)
{
    struct knode *knode = description->knode;
    if (twins_are_many(knode->twins) && description->data->ownerships == 0) {
        pages_drop(description->data->mount, knode);
    }
    twins_note_bytes(knode->twins, start, end, bytes, !twins_are_many(knode->twins));
}

/* The kernel writes a page back through any description that has mapped the file. */
static bool has_patching_writer(const struct knode *knode)
{
    LIST_FOR(link, &knode->descriptions)
    {
        const struct description *at = KNODE_DESCRIPTION(link);
        if (at->locker != NULL && (at->locker->holds & HOLDS_WRITE_RANGE) &&
            description_change_kind(at) == DATA_PATCHED) {
            return true;
        }
    }
    return false;
}

/* Returns the first part of [start, end) that no write has bypassed (P11). It may be empty. */
static struct range find_unbypassed(const struct knode *knode, uint64_t start, uint64_t end)
{
    struct range part = { start, end };
    for (const struct list *link = knode->bypasses.next; link != &knode->bypasses;) {
        struct range written = container_of(link, struct drop, link)->written;
        link = link->next;
        if (written.start <= part.start && part.start < written.end && part.start < end) {
            part = (struct range){ written.end < end ? written.end : end, end };
            link = knode->bypasses.next;
        } else if (part.start < written.start && written.start < part.end) {
            part.end = written.start;
        }
    }
    return part;
}

int pages_write_back(const struct knode *knode, struct data *data, struct data_write *write)
{
    uint64_t end = write->offset + write->size;
    bool is_patch = twins_cover(knode->twins, write->offset, end) && has_patching_writer(knode);
    write->kind = is_patch ? DATA_PATCHED : DATA_EDITED;
    write->is_old_page = !is_patch && pages_are_old(knode, write->offset, end);
    int error = 0;
    while (error == 0 && write->done < write->size) {
        struct range part = find_unbypassed(knode, write->offset + write->done, end);
        write->done = part.start - write->offset;
        write->size = part.end - write->offset;
        if (part.start < part.end) {
            error = is_patch ? twins_write(knode->twins, data, write) : data_write(data, write);
        }
        write->size = end - write->offset;
    }
    return error;
}

/* A drop that is under way must not end on a later set of twins. */
static void free_unused_twins(struct knode *knode)
{
    if (list_is_empty(&knode->descriptions) && knode->drops == 0) {
        twins_free(knode->twins);
        knode->twins = NULL;
    }
}

void pages_note_close(const struct description *description)
{
    struct knode *knode = description->knode;
    /* Its last write has returned, perhaps after the latest visit (P10). */
    if (description->pins_until_us != 0) {
        note_raise(knode, knode->write_end);
    }
    /* P6 does not apply beside a writer that may map the file, so the kernel's size may have passed
     * the padding. A lookup with new rights would take it back there, and cut a reader's splice. */
    if (description->access == OPEN_READ_WRITE && !description->is_append &&
        pages_would_show_padding(knode, description->data)) {
        pages_remove_padding(knode, description->data);
    }
    free_unused_twins(knode);
}

/* --- Invalidation */

static void dropped(void *arg, int error)
{
    struct drop *drop = arg;
    struct knode *knode = drop->knode;
    if (drop->grows_to > knode->size) { /* a truncation has overtaken the stored byte */
        knode->has_other_size = true;
        pages_drop(drop->mount, knode);
    }
    if (knode->is_revisiting) { /* the kernel may ignore the visitor's size (ops/replay.c) */
        knode->replayed.most = UINT64_MAX;
    }
    if (drop->written.start < drop->written.end) {
        list_remove(&drop->link);
    }
    CHECK(knode->drops > 0);
    if (--knode->drops == 0) {
        knode->padding_size = knode->new_padding_size;
    }
    twins_end_drop(knode->twins, drop->of_twins);
    free_unused_twins(knode);
    knode->inode->page_drops--;
    knode_forget(drop->mount, knode, 1);
    free(drop);
}

static struct drop *drop_begin(struct mount *mount, struct knode *knode)
{
    struct drop *drop = mem_alloc(sizeof *drop);
    *drop = (struct drop){ .mount = mount, .knode = knode };
    knode->lookups++;
    knode->drops++;
    knode->inode->page_drops++;
    return drop;
}

/* Of all pages. */
static struct drop *drop_new(struct mount *mount, struct knode *knode, uint64_t grows_to)
{
    struct drop *drop = drop_begin(mount, knode);
    drop->grows_to = grows_to;
    drop->of_twins = twins_begin_drop(knode->twins);
    return drop;
}

void pages_drop(struct mount *mount, struct knode *knode)
{
    knode->new_padding_size = 0;
    notifier_drop_pages(mount->notifier, knode->inode, knode->number, dropped,
                        drop_new(mount, knode, 0));
}

static bool may_be_below(const struct knode *knode, uint64_t size)
{
    return size > (knode->has_other_size ? 0 : knode->size);
}

bool pages_lag(const struct knode *knode, const struct data *data)
{
    return is_followed(knode, data) && (knode->drops > 0 || may_be_below(knode, data_size(data)) ||
                                        pages_would_show_padding(knode, data));
}

bool pages_would_be_cut(const struct knode *knode, uint64_t size)
{
    return list_is_empty(&knode->descriptions) && size < knode->size &&
           (knode->pages_version != 0 || knode->drops > 0);
}

bool pages_prepare_size(struct mount *mount, struct knode *knode, uint64_t size)
{
    bool is_closed = list_is_empty(&knode->descriptions);
    if (pages_would_be_cut(knode, size) && knode->pages_version != 0) {
        knode->pages_version = 0;
        pages_drop(mount, knode);
    }
    return knode->drops > 0 && (size < knode->size || size < knode->larger_size) &&
           (is_closed || !description_can_write(pages_owner(knode)));
}

/* P5 */
static uint64_t size_to_raise(const struct knode *knode, const struct data *data)
{
    return pages_have_reader(knode) ? data_settled_size(data) : data_size(data);
}

static int read_last_byte(struct data *data, uint64_t size, uint8_t *out)
{
    size_t done = 0;
    return buffer_read(&data->buffer, size - 1, out, 1, &done);
}

bool pages_await_chunk(const struct knode *knode, struct data *data)
{
    uint64_t size = size_to_raise(knode, data);
    uint8_t last;
    return may_be_below(knode, size) && read_last_byte(data, size, &last) == EAGAIN;
}

/* P3 */
static void reload(struct knode *knode, struct data *data)
{
    uint64_t size = size_to_raise(knode, data);
    uint8_t last;
    CHECK(!pages_have_reader(knode) || size <= data_settled_size(data)); /* P5 */
    knode->pages_version = version_of(data);
    knode->lacks_appends = size < data_size(data) && may_be_below(knode, data_size(data));
    pages_drop(data->mount, knode);
    if (may_be_below(knode, size) && read_last_byte(data, size, &last) == 0) {
        knode->size = size > knode->size ? size : knode->size;
        knode->has_other_size &= knode->lacks_appends;
        notifier_grow(data->mount->notifier, knode->inode, knode->number, size, last, dropped,
                      drop_new(data->mount, knode, size));
    }
}

void pages_raise_size(struct knode *knode, struct data *data)
{
    if (may_be_below(knode, data_size(data))) {
        reload(knode, data);
    }
}

void pages_remove_padding(struct knode *knode, struct data *data)
{
    if (knode->new_padding_size != 0 && knode->new_padding_size <= data_size(data)) {
        reload(knode, data);
    } else {
        pages_raise_size(knode, data);
    }
}

static bool lacks_appends(const struct description *description)
{
    return description->knode->lacks_appends && pages_owner(description->knode) == description;
}

/* While the cluster does not answer, writers go on with a size that is too small. */
bool pages_await_commit(const struct data *data)
{
    LIST_FOR(link, &data->descriptions)
    {
        if (lacks_appends(DESCRIPTION(link))) {
            return data->store_health == STORE_HEALTHY;
        }
    }
    return false;
}

void pages_note_commit(struct data *data)
{
    LIST_FOR(link, &data->descriptions)
    {
        if (lacks_appends(DESCRIPTION(link))) {
            DESCRIPTION(link)->knode->lacks_appends = false;
            pages_raise_size(DESCRIPTION(link)->knode, data);
        }
    }
}

/* The notifier keeps the order within a file, and no knode has the number 0. */
void op_await_pages(struct op *op, const struct inode *inode, op_step step)
{
    if (inode->page_drops == 0) {
        step(op, 0);
        return;
    }
    op_wait(op, step, OP_UNTIL_KILLED, NULL, NULL);
    notifier_drop_pages(op->mount->notifier, inode, 0, op_wake, op);
}

/* --- Opening */

/* Whether the cluster has just confirmed the list of chunks, and no earlier open had another. That
 * counts like a lease, which could also end right after the open. A lease does not cover a name
 * whose last change is still open (client/cache/cache.c, K2), such as another host's chmod or its
 * creation of the file. */
static bool has_same_chunks(const struct knode *knode, const struct data *data)
{
    return cache_is_enabled(data->mount->cache) && data->mount->outage.began_us == 0 &&
           data->task == NULL && data_is_ready(data) && data->buffer.chunks_hash != 0 &&
           (knode->pages_version == 0 || knode->pages_version == version_of(data));
}

/* Reads use the pages of earlier opens if nobody here writes the file and a cache lease covers it.
 * Other descriptions bypass the pages. Before Linux 6.6 that prevents shared mappings, so there they
 * bypass them only if they cannot be mapped, or if they append. */
enum description_caching pages_choose_caching(const struct description *description)
{
    struct data *data = description->data;
    const struct inode *inode = data->inode;
    bool may_use = description_can_read(description) && !description->is_append;
    bool is_resized = is_being_resized(inode);
    if (may_use && data->writers == 0 && !data_is_changed(data) && !is_resized &&
        !inode->is_detached &&
        (data_is_current(data) || has_same_chunks(description->knode, data))) {
        return CACHING_KEPT;
    }
    return data->mount->maps_direct || !may_use ? CACHING_DIRECT : CACHING_FRESH;
}

/* The kernel drops the pages itself if an open does not keep them, but perhaps only after the next
 * open has kept them. */
void pages_note_open(const struct description *description)
{
    struct knode *knode = description->knode;
    struct data *data = description->data;
    if (!data_is_loaded(data)) {
        return;
    }
    bool has_other_pages = knode->pages_version != 0 && knode->pages_version != version_of(data);
    bool is_reloaded = knode->pages_version == version_of(data) && !data_is_changed(data);
    bool is_too_large = knode->size > data_size(data) && !is_reloaded; /* P3 */
    if (knode->size < data_size(data) ||
        (description_can_read(description) && (knode->has_other_size || is_too_large)) ||
        (has_other_pages && description->caching == CACHING_KEPT)) {
        reload(knode, data);
    } else if (description_can_read(description)) {
        knode->pages_version = has_other_pages ? PAGES_MIXED : version_of(data);
    }
}

void pages_note_attributes(struct knode *knode, const struct stat *attributes)
{
    uint64_t *numbers = knode->shown.last;
    knode->has_other_size |= numbers[0] != 0 && knode->size < (uint64_t)attributes->st_size;
    note_size(knode, (uint64_t)attributes->st_size);
    if (knode->is_revisiting && !knode->is_unpinning && knode->drops == 0) {
        knode->larger_size = 0; /* the visitor brings this size */
    }
    knode->mode = attributes->st_mode;
    knode->uid = attributes->st_uid;
    knode->gid = attributes->st_gid;
    if (numbers[0] != attributes->st_ino) {
        memmove(numbers + 1, numbers, (SHOWN_NUMBERS - 1) * sizeof *numbers);
        numbers[0] = attributes->st_ino;
    }
}

/* --- Changes */

/* P2. If nobody has seen the new st_ino through a descriptor, the file gets the old one back. Other
 * readers that stay behind must have a lower number than the file, for the sake of tail -F. */
void pages_rejoin(struct knode *knode, struct data *working)
{
    if (!pages_are_of_other(knode, working)) {
        return;
    }
    struct data *old = data_ref(pages_data(knode));
    bool is_unseen = working->readers == 0 && old->shown_number + 1 == working->inode->shown_number;
    CHECK(working->role == DATA_WORKING_COPY && data_is_loaded(working));
    LIST_FOR(link, &knode->descriptions)
    {
        description_move(KNODE_DESCRIPTION(link), working);
    }
    if (is_unseen && list_is_empty(&old->descriptions)) {
        working->inode->shown_number = old->shown_number;
    }
    data_close(old);
    reload(knode, working);
}

void pages_note_lock(const struct description *description)
{
    struct knode *knode = description->knode;
    struct data *data = description->data;
    bool has_other_pages = knode->pages_version == PAGES_MIXED ||
                           (knode->pages_version != 0 && knode->pages_version != version_of(data));
    if (data_is_loaded(data) &&
        (has_other_pages || knode->has_other_size || knode->size != data_size(data))) {
        reload(knode, data);
    }
}

/* Reloads the knodes whose owner reads the data or appends to it, except one. */
static void reload_readers(struct data *data, const struct knode *except, bool only_marks)
{
    LIST_FOR(link, &data->descriptions)
    {
        const struct description *at = DESCRIPTION(link);
        bool is_same = only_marks && at->knode->pages_version == version_of(data);
        if (at->knode->pages_version != 0 && !is_same) {
            at->knode->pages_version = PAGES_MIXED;
        }
        if (!only_marks && (description_can_read(at) || at->is_append) && at->knode != except &&
            pages_owner(at->knode) == at) {
            reload(at->knode, data);
        }
    }
}

static bool may_have_mapped_pages(const struct knode *knode)
{
    LIST_FOR(link, &knode->descriptions)
    {
        const struct description *at = KNODE_DESCRIPTION(link);
        if (at->access == OPEN_READ_WRITE && at->has_pages) {
            return true;
        }
    }
    return false;
}

void pages_note_bypass(struct data *data, uint64_t start, uint64_t end)
{
    LIST_FOR(link, &data->inode->knodes)
    {
        struct knode *knode = container_of(link, struct knode, sibling);
        if (may_have_mapped_pages(knode)) {
            struct drop *drop = drop_begin(data->mount, knode);
            drop->written = (struct range){ start, end };
            list_append(&knode->bypasses, &drop->link);
            notifier_drop_range(data->mount->notifier, knode->inode, knode->number, start, end,
                                dropped, drop);
        }
    }
}

void pages_note_change(struct data *data, struct knode *knode, bool is_applied)
{
    reload_readers(data, knode, false);
    const struct description *owner = knode != NULL ? pages_owner(knode) : NULL;
    if (owner == NULL || !description_can_read(owner)) {
        return;
    }
    /* Readers may have read the old bytes again while a write that bypasses them was on its way. */
    if (!is_applied && (owner->caching != CACHING_DIRECT || knode->size < data_size(data) ||
                        pages_would_show_padding(knode, data))) {
        reload(knode, data);
    }
}

void pages_note_version(struct data *data, bool is_extension)
{
    reload_readers(data, NULL, is_extension); /* P4 */
}
