/* Open file descriptions and drafts.
 *
 * A write-only description that truncates an existing file writes a *draft*: other bytes for the
 * same inode. Until the draft is stored, only its opener and that process's descendants see it,
 * because they expect to read what they wrote, as in `exec >log; ...; grep error log`. Everybody else
 * reads the stored version. Each truncating opener has its own draft, and the last one stored wins.
 *
 * The inode stays the same, so the kernel's locks hold between them all. The kernel's pages and file
 * size are those of the stored version, and a draft bypasses them. A description that can also read
 * may be mapped, which needs the pages, so it truncates the shared data instead.
 */
#include "description.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "fuse/lock/locks.h"
#include "fuse/sys/notifier.h"

#define DESCRIPTION(link_) container_of(link_, struct description, link)

enum { OPENING_US = 100 * 1000 }; /* from OPEN to its truncation, on a busy host */

static void join_data(struct description *description, struct data *data)
{
    bool is_writer = description->can_write || description->is_sharing;
    description->data = data;
    list_append(&data->descriptions, &description->link);
    data->readers += !is_writer;
    data->writers += is_writer;
    data->page_readers += description->has_pages;
}

static void leave_data(struct description *description)
{
    struct data *data = description->data;
    bool is_writer = description->can_write || description->is_sharing;
    CHECK(is_writer ? data->writers > 0 : data->readers > 0);
    list_remove(&description->link);
    if (description->is_used && data_is_dirty(data)) {
        openers_note_absent(data, &description->opener);
    }
    data->readers -= !is_writer;
    data->writers -= is_writer;
    data->page_readers -= description->has_pages;
    data_close(data);
}

/* The kernel has one size and one set of pages for all versions that are open, so a description
 * bypasses them unless it has a lease on them. Before Linux 6.6 that prevents shared mappings. There
 * it bypasses them only if it cannot be mapped, if it appends, or if the file may get a draft. */
static bool bypasses_pages(const struct description *description, const struct data *data)
{
    if (description->has_pages) {
        return false;
    }
    if (data->mount->maps_direct || description->is_append || !description->can_read ||
        data->inode->drafts != NULL) {
        return true;
    }
    LIST_FOR(link, &data->descriptions)
    {
        if (!DESCRIPTION(link)->can_read && !DESCRIPTION(link)->is_append) {
            return true;
        }
    }
    return false;
}

struct description *description_open(struct data *data, struct fuse_file_info *file,
                                     const struct opener *opener, bool has_pages)
{
    struct inode *inode = data->inode;
    struct description *description = mem_alloc(sizeof *description);
    *description = (struct description){
        .is_append = (file->flags & O_APPEND) != 0,
        .can_read = (file->flags & O_ACCMODE) != O_WRONLY,
        .can_write = (file->flags & O_ACCMODE) != O_RDONLY,
        .has_pages = has_pages,
        .was_nameless = inode_is_nameless(inode),
        .opened_us = clock_now_us(),
        .opener = *opener,
        .holders.opener = opener->process.thread,
    };
    description->is_direct = bypasses_pages(description, data);
    if (description->can_write) {
        holders_note(&description->holders, opener->process.thread);
    }
    if (description->can_read) {
        inode->pages_version = has_pages ? description_pages_version(data) : PAGES_MIXED;
    }
    join_data(description, data_ref(data));
    file->fh = (uintptr_t)description;
    file->keep_cache = has_pages;
    file->direct_io = description->is_direct;
    bool is_creator = data->is_created && data->readers + data->writers == 1;
    file->noflush = !description->can_write && !is_creator;
    return description;
}

void description_close(struct description *description)
{
    leave_data(description);
    free(description);
}

struct description *description_find_opened(const struct inode *inode, pid_t opener)
{
    struct description *found = NULL;
    for (const struct data *data = NULL; (data = data_next(inode, data)) != NULL;) {
        LIST_FOR(link, &data->descriptions)
        {
            struct description *at = DESCRIPTION(link);
            if (at->holders.opener == opener && at->can_write && !at->is_used &&
                !at->has_truncated && (found == NULL || at->opened_us >= found->opened_us)) {
                found = at;
            }
        }
    }
    return found;
}

bool description_may_be_opening(const struct data *data)
{
    LIST_FOR(link, &data->descriptions)
    {
        const struct description *at = DESCRIPTION(link);
        if (!at->can_read && !at->is_append && !at->is_used && !at->has_truncated &&
            at->lock_generation == 0 && clock_now_us() < at->opened_us + OPENING_US) {
            return true;
        }
    }
    return false;
}

/* --- Changes */

static bool needs_draft(const struct description *description, bool is_opening)
{
    const struct data *data = description->data;
    if (description->can_read) {
        return false;
    }
    if (data->is_local) {
        /* The open found the file by its name, so its readers are not this program's concern. */
        return is_opening && !description->was_nameless && data->readers > 0;
    }
    if (data != data->inode->data) {
        return is_opening && data->writers > 1;
    }
    return data->writers > 1 || !data_is_dirty(data);
}

void description_truncate(struct description *description, bool is_opening)
{
    pid_t opener = description->holders.opener;
    description->has_truncated = description->is_used = true;
    description->is_stale &= !is_opening; /* O_TRUNC means the name, whichever file has it now */
    description->is_blind = !holders_are_visible(opener);
    if (description->is_blind && is_opening) {
        host_log_once(
            LOG_WARNING,
            "cannot see a writer's descriptors in /proc, so a file that several processes "
            "write may appear before the last close advice=\"run cairn-fuse in the PID "
            "namespace of its users, with CAP_SYS_PTRACE\"");
    }
    if (needs_draft(description, is_opening)) {
        struct data *draft = data_open_draft(description->data, opener);
        leave_data(description);
        join_data(description, draft);
    }
    data_replace(description->data);
}

void description_begin_change(struct description *description)
{
    struct data *data = description->data;
    /* A file that was created with O_TRUNC may have been stored while it was blank. Its first write
     * still replaces what other hosts have stored since. */
    if (description->has_truncated && !description->is_used && !description->is_append) {
        if (!data->is_new) {
            description_truncate(description, false);
        } else if (data_size(data) == 0) {
            data_replace(data);
        }
    }
    description->is_used = true;
}

enum data_change description_change_kind(const struct description *description)
{
    const struct data *data = description->data;
    const struct inode *inode = data->inode;
    /* Any close of a copied descriptor may have stored the replacement too early. */
    if (description->is_blind && !description->can_read && data->buffer.content == NULL) {
        return DATA_REPLACED;
    }
    struct lock_id place = { inode->lock_place[0], inode->lock_place[1] };
    bool has_range_lock = description->lock_owner != 0 &&
                          locks_count(data->mount->locks, place, description->lock_owner) > 0;
    return has_range_lock ? DATA_PATCHED : DATA_EDITED;
}

int description_write_error(const struct description *description)
{
    return description_lock_is_lost(description) ? EIO : description->is_stale ? ESTALE : 0;
}

void description_note_succession(struct data *data)
{
    LIST_FOR(link, &data->descriptions)
    {
        struct description *at = DESCRIPTION(link);
        at->is_stale |= !at->is_append && !at->has_truncated;
    }
}

void description_note_abandoned(struct data *data)
{
    LIST_FOR(link, &data->descriptions)
    {
        DESCRIPTION(link)->is_stale |= DESCRIPTION(link)->is_used;
    }
}

/* --- The kernel's pages */

uint64_t description_pages_version(const struct data *data)
{
    /* The time tells apart equal versions of two keys that the file has had. */
    return (data->base_version ^ data->meta.time_us << 20) | (uint64_t)1 << 63;
}

bool description_has_page_readers(const struct inode *inode)
{
    return inode->data != NULL && inode->data->page_readers > 0;
}

void description_note_changed(struct inode *inode, bool drops_pages)
{
    inode->pages_version = inode->pages_version != 0 ? PAGES_MIXED : 0;
    if (drops_pages && description_has_page_readers(inode)) {
        notifier_drop_pages(inode->data->mount->notifier, inode->number, NULL, NULL);
    }
}

/* --- Locks */

bool description_lock_is_lost(const struct description *description)
{
    return description->lock_generation != 0 &&
           description->lock_generation != locks_generation(description->data->mount->locks);
}

static bool any_description(const struct data *data, bool (*test)(const struct description *))
{
    if (data->mount->locks == NULL) {
        return false;
    }
    LIST_FOR(link, &data->descriptions)
    {
        if (test(DESCRIPTION(link))) {
            return true;
        }
    }
    return false;
}

static bool holds_lock(const struct description *description)
{
    return description->lock_generation != 0;
}

bool description_has_lock(const struct data *data)
{
    return any_description(data, holds_lock);
}

bool description_has_lost_lock(const struct data *data)
{
    return any_description(data, description_lock_is_lost);
}

/* --- Drafts */

struct data *drafts_find(const struct inode *inode, pid_t caller)
{
    for (struct data *draft = inode->drafts; draft != NULL; draft = draft->next_draft) {
        /* A closed draft is being stored, and its writer may have told others so. */
        if (data_is_dirty(draft) &&
            (draft->writers == 0 || holders_are_family(draft->author, caller))) {
            return draft;
        }
    }
    return NULL;
}

struct data *drafts_or_data(const struct inode *inode, pid_t caller)
{
    struct data *draft = drafts_find(inode, caller);
    return draft != NULL ? draft : inode->data;
}

struct inode *drafts_find_apart(const struct inode *directory, const char *name, pid_t caller,
                                const struct mount *mount)
{
    const struct list *all = &mount->pool.all;
    for (struct list *link = all->next; link != all && mount->pool.draft_count > 0;
         link = link->next) {
        struct inode *inode = container_of(link, struct data, link)->inode;
        if (inode->is_apart && inode->parent == directory && strcmp(inode->name, name) == 0 &&
            drafts_find(inode, caller) != NULL) {
            return inode;
        }
    }
    return NULL;
}
