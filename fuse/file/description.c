/* The rules for open files.
 *
 * O1  All descriptions of a knode have the same data, because they share its size and its pages.
 *     That is the file's *working copy*, unless O2 has retired the knode. So local programs see each
 *     other's writes and truncations at once.
 * O2  If another client rewrites or shortens a file that has only readers here, their knodes are
 *     *retired* with the old bytes, as if a rename had replaced the file (versions.c). A lock, or an
 *     open that cannot be refused, brings all descriptions of such a knode back (pages_rejoin).
 * O3  A description never continues in a file that has taken its file's name. Only a new file, which
 *     the cluster does not have yet, joins the one that another host has stored first
 *     (merge_step.c).
 * O4  Attributes and lookups do not wait for unstored data (ops/attr.c). custody.c says which closes
 *     store it, and background.c when the mount does so by itself.
 * O5  Writes through one description that leave no byte of the stored file are a rewrite, also
 *     without a truncation. Go's build cache and others write so, to let concurrent writers agree.
 *     Appends do not count, and neither do mapped pages, which have bytes that nobody has written.
 *     If they keep the size and meet no conflict, they are stored as an edit. That is how programs
 *     update a counter or a status record, whose readers must not stay behind.
 * O6  A slow rewrite does not continue in another client's rewrite, or the two would mix. That needs
 *     a rule because an fstat, as by stdio, loads the other version before a commit can meet it.
 */
#include "description.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"
#include "fuse/inode/meta.h"
#include "fuse/keeper/ledger.h"
#include "fuse/sys/sharers.h"
#include "pages.h"
#include "task.h"
#include "unstored.h"

enum { WRITTEN_RANGES_MAX = 1024 }; /* adding a range takes time in proportion to their number */

static void join_data(struct description *description, struct data *data)
{
    bool is_writer = description_can_write(description) || description->has_locked;
    description->data = data;
    list_append(&data->descriptions, &description->link);
    data->readers += !is_writer;
    data->writers += is_writer;
}

static void leave_data(struct description *description)
{
    struct data *data = description->data;
    bool is_writer = description_can_write(description) || description->has_locked;
    CHECK(is_writer ? data->writers > 0 : data->readers > 0);
    list_remove(&description->link);
    if (description_has_written(description) && data_is_unstored(data)) {
        openers_note_absent(data, &description->opener);
    }
    data->readers -= !is_writer;
    data->writers -= is_writer;
    data_close(data);
}

struct description *description_open(struct knode *knode, struct data *data,
                                     struct fuse_file_info *file, const struct opener *opener)
{
    CHECK(knode->inode == data->inode);
    CHECK(!pages_are_of_other(knode, data)); /* O1 */
    int access = file->flags & O_ACCMODE;
    struct description *description = mem_alloc(sizeof *description);
    *description = (struct description){
        .is_append = (file->flags & O_APPEND) != 0,
        .access = access == O_RDONLY   ? OPEN_READ_ONLY
                  : access == O_WRONLY ? OPEN_WRITE_ONLY
                                       : OPEN_READ_WRITE,
        .knode = knode,
        .opened_us = clock_now_us(),
        .opener = *opener,
    };
    if (description_can_write(description)) {
        description->opener.process.thread = sharers_process_of(opener->process.thread);
    }
    join_data(description, data_ref(data));
    description->caching = pages_choose_caching(description);
    list_append(&knode->descriptions, &description->in_knode);
    knode->lookups++;
    file->fh = (uintptr_t)description;
    file->keep_cache = description->caching == CACHING_KEPT;
    file->direct_io = description->caching == CACHING_DIRECT;
    bool is_creator = data_is_unstored(data) && data->readers + data->writers == 1;
    file->noflush = !description_can_write(description) && !is_creator;
    return description;
}

void description_close(struct description *description)
{
    struct mount *mount = description->data->mount;
    list_remove(&description->in_knode);
    pages_note_close(description);
    leave_data(description);
    knode_forget(mount, description->knode, 1);
    if (description->new_pages != NULL) {
        ranges_clear(description->new_pages);
        free(description->new_pages);
    }
    ranges_clear(&description->written);
    free(description);
}

uint64_t description_kernel_handle(const struct description *description)
{
    const struct ledger *ledger = description->data->mount->ledger;
    if (description->old_handle != 0) {
        return description->old_handle;
    }
    return (ledger != NULL ? ledger_first_number(ledger) : 0) + (uintptr_t)description;
}

void description_move(struct description *description, struct data *data)
{
    CHECK(!description_can_write(description)); /* O2 */
    op_queue_wake(&description->data->progress);
    data_ref(data);
    leave_data(description);
    join_data(description, data);
    unstored_touch_description(description);
}

/* --- Changes */

void description_truncate(struct description *description, bool is_stored)
{
    struct data *data = description->data;
    description_handle(description, FD_TRUNCATED);
    description_handle(description, FD_EDITED);
    data_replace(data);
    if (!is_stored) {
        truncation_begin(data);
    }
    data_note_label(data, &description->opener.label);
}

void description_end_truncation(struct data *data, bool is_refused)
{
    LIST_FOR(link, &data->descriptions)
    {
        struct description *at = DESCRIPTION(link);
        if (at->is_replacing && is_refused) {
            description_handle(at, FD_REPLACEMENT_ENDED);
            description_handle(at, FD_CHANGES_DROPPED);
        } else if (at->is_replacing) {
            description_handle(at, FD_TRUNCATION_POSTPONED);
        }
    }
}

/* Whether its truncation was stored before its first write, and the working copy is still empty. An
 * outdated copy would be loaded first, which only another client's appends or edits need (O6). */
static bool begins_late(const struct description *description)
{
    const struct data *data = description->data;
    if (description->writing != WRITING_REPLACEMENT || !description->is_maker ||
        description->has_locked || data->changes.kind != DATA_CLEAN || data_size(data) > 0) {
        return false;
    }
    if (data_is_ready(data) && data->inode->meta.size == 0) {
        return true;
    }
    enum meta_change change = meta_change_since(&data->origin, &data->inode->meta);
    return description->is_untouched && !description_can_read(description) &&
           (change == META_SAME || change == META_REWRITTEN);
}

/* Of two hosts' rewrites, one must stay whole. An appender's lines follow the other host's. */
void description_begin_change(struct description *description)
{
    if ((description->writing == WRITING_POSTPONED || begins_late(description)) &&
        !description->is_append && description_write_error(description) == 0) {
        description_truncate(description, false);
    }
    description_handle(description, FD_CHANGE_BEGUN);
}

void description_note_change(struct description *description, enum data_change kind)
{
    struct data *data = description->data;
    description_handle(description, kind == DATA_APPENDED ? FD_APPENDED : FD_EDITED);
    data->truncation.is_filled |= description->is_replacing && data_size(data) > 0;
    data_note_label(data, &description->opener.label);
}

/* A client that overwrites an owned file takes no lock, so its version must be neither patched nor
 * replaced. */
static bool is_owner(const struct description *description)
{
    const struct data *data = description->data;
    return data->databases > 0 ||
           (data->ownerships > 0 && description->memory_use != MEMORY_EXEMPT);
}

void description_note_range(struct description *description, uint64_t start, uint64_t end)
{
    if (description->data->changes.kind == DATA_EDITED &&
        description->written.count < WRITTEN_RANGES_MAX) {
        ranges_add(&description->written, start, end);
    }
}

bool description_has_overwritten(const struct data *data, uint64_t size)
{
    if (data->changes.kind != DATA_EDITED || data->changes.appends.count > 0) {
        return false;
    }
    uint64_t kept = data->base.size < data_size(data) ? data->base.size : data_size(data);
    uint64_t end = kept > size ? kept : size;
    LIST_FOR(link, &data->descriptions)
    {
        const struct description *at = DESCRIPTION(link);
        if (at->written.count > 0 && !at->is_stale && !is_owner(at) &&
            (end == 0 || ranges_cover(&at->written, 0, end))) {
            return true;
        }
    }
    return false;
}

void description_forget_ranges(struct data *data)
{
    LIST_FOR(link, &data->descriptions)
    {
        ranges_clear(&DESCRIPTION(link)->written);
    }
}

enum data_change description_change_kind(const struct description *description)
{
    return description_has_range_lock(description) && !is_owner(description) ? DATA_PATCHED
                                                                             : DATA_EDITED;
}

int description_write_error(const struct description *description)
{
    bool is_expelled =
        description_lock_is_lost(description) || description->data->inode->writers.is_expelled;
    return is_expelled ? EIO : description->is_stale || description->is_overtaken ? ESTALE : 0;
}

bool description_may_store(const struct description *description)
{
    const struct data *data = description->data;
    return description_can_write(description) || data_is_new(data) ||
           data->changes.kind != DATA_REPLACED;
}

int description_store_error(const struct description *description, int error)
{
    return description->is_stale ? ESTALE : error == ESTALE ? description->data->lost_error : error;
}

void description_note_stored(struct data *data, enum data_change rest)
{
    description_forget_ranges(data);
    LIST_FOR(link, &data->descriptions)
    {
        if (rest != DATA_REPLACED) {
            description_handle(DESCRIPTION(link), FD_REPLACEMENT_ENDED);
        }
        if (rest == DATA_CLEAN || rest == DATA_APPENDED) {
            description_handle(DESCRIPTION(link),
                               rest == DATA_CLEAN ? FD_ALL_STORED : FD_EDITS_STORED);
        } else if (rest != DATA_REPLACED && data->changes.appends.count == 0) {
            description_handle(DESCRIPTION(link), FD_APPENDS_STORED);
        }
    }
}

void description_note_dropped(struct data *data, bool with_appends)
{
    LIST_FOR(link, &data->descriptions)
    {
        struct description *at = DESCRIPTION(link);
        if (description_has_edits(at) || (with_appends && description_has_appends(at))) {
            description_handle(at, FD_CHANGES_DROPPED);
        }
    }
}

void description_refuse_editors(struct data *data)
{
    LIST_FOR(link, &data->descriptions)
    {
        struct description *at = DESCRIPTION(link);
        if (description_can_write(at) && !at->is_append && !at->has_locked &&
            at->writing != WRITING_POSTPONED && at->old_handle != 0) {
            description_handle(at, FD_CHANGES_DROPPED);
        }
    }
}

/* O6. One that has not begun truncates again at its first write, unless it can have read the file. */
void description_overtake_rewrites(struct data *data)
{
    LIST_FOR(link, &data->descriptions)
    {
        struct description *at = DESCRIPTION(link);
        if (at->writing != WRITING_REPLACEMENT || !at->is_maker || at->is_append ||
            at->has_locked) {
            continue;
        }
        if (!at->is_untouched) {
            description_handle(at, FD_OVERTAKEN);
        } else if (!description_can_read(at)) {
            description_handle(at, FD_TRUNCATION_POSTPONED);
        }
    }
}

static bool any_description(const struct data *data, bool (*test)(const struct description *))
{
    LIST_FOR(link, &data->descriptions)
    {
        if (test(DESCRIPTION(link))) {
            return true;
        }
    }
    return false;
}

static bool appends(const struct description *description)
{
    return description_can_write(description) && description->is_append;
}

static bool has_changes(const struct description *description)
{
    return description->is_replacing || description->pending != PENDING_NOTHING;
}

bool description_has_changer(const struct data *data)
{
    return any_description(data, has_changes);
}

bool description_has_appender(const struct data *data)
{
    return any_description(data, appends);
}

/* --- Locks */

void description_note_lock(struct description *description)
{
    bool was_reader = !description_can_write(description) && !description->has_locked;
    description->data->readers -= was_reader;
    description->data->writers += was_reader;
    description_handle(description, FD_LOCKED);
}
