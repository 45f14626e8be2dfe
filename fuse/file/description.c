/* The rules for open files.
 *
 * O1  Writers that do not truncate share one *working copy*, and readers see their edits. A conflict
 *     with another host refuses the edits, never the appends (merge_step.c).
 * O2  Each truncating open has its own *draft*, which only its opener's process, that one's
 *     descendants and the heirs of its descriptor see (draft.c). The last draft to be finished wins,
 *     and discards the changes in the working copy (versions.c). So each later change of the working
 *     copy is made in the drafts too, unless it belongs to another replacement (carry.c). An empty
 *     draft gives way to any other draft or file, and to other hosts' writes since its open.
 *     Only the two opens of `job >f 2>f` share a draft (ops/open.c). A truncation of the working
 *     copy, as with -o inplace, is empty and gives way likewise until its own description writes.
 *     What others have written into it then counts as under O1.
 * O3  Only its writer finishes a draft: by the last close, by fsync, or by its own unlock or rename.
 *     A draft that only orphans hold has lost its writer, and is finished too (orphans.c).
 * O4  A read-only description reads one version and what is appended to it, until it takes a lock.
 *     A lock brings any description up to date, but never to a file that took the name.
 * O5  Attributes and lookups do not wait for unstored data (ops/attr.c), and appends are stored
 *     within 100 ms (background.c).
 * O6  An inode with a held or awaited lock never becomes another file. Its data moves to a new inode
 *     instead (successor.c), so a description's data and its knode can have different inodes.
 *
 * Versions that are open at once need separate knodes; pages.c says what happens if they share one. */
#include "description.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "fuse/keeper/ledger.h"
#include "fuse/names/name_cache.h"
#include "pages.h"
#include "task.h"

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
    if (description_has_written(description) && data_is_dirty(data)) {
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
        .sharers = { .opener = opener->process.thread, .process = opener->process.thread },
    };
    if (description_can_write(description)) {
        sharers_note(&description->sharers, opener->process.thread);
        description->opener.process.thread = description->sharers.process; /* it lives longer */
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
    free(description);
}

void description_move(struct description *description, struct data *data)
{
    CHECK(data->role != DATA_DRAFT || description_has_truncated(description)); /* O2 */
    CHECK(data->role != DATA_OLD_VERSION || !description->has_locked ||
          description->is_superseded); /* O4 */
    op_queue_wake(&description->data->progress);
    data_ref(data);
    leave_data(description);
    join_data(description, data);
}

/* --- Changes */

/* In the first run of `job >f 2>f`, the file's creator or a descendant truncates it again. A draft
 * would have no old contents to preserve, and would wipe the creator's output at its close. */
static bool has_just_created(const struct data *working, pid_t process)
{
    if (!data_is_new(working) || process <= 0) {
        return false;
    }
    LIST_FOR(link, &working->descriptions)
    {
        const struct description *at = DESCRIPTION(link);
        bool has_stored_nothing = at->writing == WRITING_POSTPONED
                                      ? data_size(working) == 0
                                      : description_has_truncated(at) && data_is_unstored(working);
        if (has_stored_nothing && !at->has_locked &&
            sharers_are_family(at->sharers.process, process)) {
            return true;
        }
    }
    return false;
}

/* A caller in another PID namespace could not be recognized when it opens its draft again. A
 * program that asks to read what it writes is likely to do that, so it gets none. */
bool description_needs_draft(const struct data *working, int flags, pid_t opener)
{
    return (flags & O_TRUNC) && !working->mount->is_inplace &&
           (opener > 0 || (flags & O_ACCMODE) != O_RDWR) && !has_just_created(working, opener);
}

/* No close would store a reader's truncation. An appender's working copy is a log, which is never
 * kept whole for its readers, and other hosts' lines must go after the truncation. A draft has its
 * origin for that. */
bool description_is_stored_by_open(const struct description *description)
{
    const struct data *data = description->data;
    return !description_can_write(description) ||
           (description->is_append && data->role == DATA_WORKING_COPY && !data_is_unstored(data));
}

void description_truncate(struct description *description, bool is_opening)
{
    pid_t opener = is_opening ? description->sharers.opener : description->sharers.process;
    description_handle(description,
                       sharers_are_visible(opener) ? FD_TRUNCATED : FD_TRUNCATED_HIDDEN);
    if (description->is_hidden && is_opening) {
        host_log_once(
            LOG_WARNING,
            "cannot see a writer's descriptors in /proc, so a file that several processes "
            "write may appear before the last close advice=\"run cairn-fuse in the PID "
            "namespace of its users, with CAP_SYS_PTRACE\"");
    }
    /* A description that can read may be mapped, and cannot leave the pages of its knode. */
    struct data *data = description->data;
    if (!is_opening && !description_can_read(description) && !description->is_append &&
        data->role == DATA_WORKING_COPY && !data_is_local(data) && !data_is_new(data) &&
        description_needs_draft(data, O_WRONLY | O_TRUNC, opener)) {
        data = data_open_copy(data, DATA_DRAFT);
        description_move(description, data);
        data_close(data);
    }
    if (is_opening && description->is_append && data->role == DATA_DRAFT &&
        data_is_unstored(data)) {
        draft_keep_origin(data); /* nothing is stored yet; otherwise ops/open.c has loaded it */
    }
    mode_t mode = data->creator.mode;
    data->creator = description->opener.process;
    data->creator.mode = mode;
    description_handle(description, FD_EDITED);
    data->draft.has_own_bytes = false;
    data_replace(data);
    if (is_opening && !data_is_unstored(data) && !description_is_stored_by_open(description)) {
        data->draft.truncated = data->inode->meta;
        data->draft.opened_us = description->opened_us;
        data->draft.had_lease = cache_record(data->mount->cache, data->key, data->key_size) != NULL;
    }
    data_note_label(data, &description->opener.label);
}

void description_defer_truncation(struct data *data)
{
    LIST_FOR(link, &data->descriptions)
    {
        struct description *at = DESCRIPTION(link);
        if (at->is_replacing || data->role == DATA_DRAFT) {
            description_handle(at, FD_TRUNCATION_POSTPONED);
            description_handle(at, FD_REPLACEMENT_ENDED);
            at->was_overtaken = data->task != NULL && data->task->is_refresh;
        }
    }
}

void description_begin_change(struct description *description)
{
    struct data *data = description->data;
    /* A file that was created with O_TRUNC may have been stored while it was blank. Its first write
     * still replaces what other hosts have stored since. With -o inplace there is no draft for that,
     * and what is in the working copy stays, as on a disk. But a mere reader must not turn a rewrite
     * into an edit of the other host's version. */
    if (description->writing == WRITING_POSTPONED &&
        (!description->is_append || data->role == DATA_DRAFT)) {
        if (!data_is_new(data) && (!data->mount->is_inplace || description->was_overtaken)) {
            description_truncate(description, false);
        } else if (data_size(data) == 0) {
            data_replace(data);
        }
    }
    description_handle(description, FD_CHANGE_BEGUN);
}

void description_note_change(struct description *description, enum data_change kind)
{
    struct data *data = description->data;
    description_handle(description, kind == DATA_APPENDED ? FD_APPENDED : FD_EDITED);
    if (description->is_replacing || data->role == DATA_DRAFT || kind == DATA_REPLACED) {
        data->draft.has_own_bytes = data_size(data) > 0;
    }
    data_note_label(data, &description->opener.label);
}

enum data_change description_change_kind(const struct description *description)
{
    const struct data *data = description->data;
    /* Any close of a copied descriptor may have stored the replacement too early. */
    if (description->is_hidden && !description_can_read(description) &&
        data->buffer.content == NULL) {
        return DATA_REPLACED;
    }
    /* A client that overwrites an owned file takes no lock, so its version must not be patched. */
    bool is_owner =
        data->databases > 0 || (data->ownerships > 0 && description->memory_use != MEMORY_EXEMPT);
    return description_has_range_lock(description) && !is_owner ? DATA_PATCHED : DATA_EDITED;
}

int description_write_error(const struct description *description)
{
    bool is_stale = description->is_stale || description->is_superseded;
    bool is_expelled =
        description_lock_is_lost(description) || description->data->inode->writers.is_expelled;
    return is_expelled ? EIO : is_stale ? ESTALE : 0;
}

bool description_may_store(const struct description *description)
{
    const struct data *data = description->data;
    if (data->role == DATA_DRAFT) {
        return description_has_truncated(description) ||
               (description_can_write(description) && data->writers == 1);
    }
    return description_can_write(description) || data_is_new(data) ||
           data->changes.kind != DATA_REPLACED;
}

int description_store_error(const struct description *description, int error)
{
    return description->is_stale ? ESTALE : error == ESTALE ? description->data->lost_error : error;
}

void description_note_succession(struct data *data)
{
    LIST_FOR(link, &data->descriptions)
    {
        struct description *at = DESCRIPTION(link);
        if (data->role != DATA_DRAFT && !at->is_append && !description_has_truncated(at)) {
            description_handle(at, FD_SUPERSEDED);
        }
        if (at->is_superseded && description_has_edits(at) && data->changes.kind != DATA_REPLACED) {
            description_handle(at, FD_CHANGES_DROPPED);
        }
    }
    if (data->role == DATA_OLD_VERSION) {
        data_handle(data, ON_NAME_TAKEN);
    }
}

void description_note_stored(struct data *data, enum data_change rest)
{
    LIST_FOR(link, &data->descriptions)
    {
        if (rest != DATA_REPLACED) {
            description_handle(DESCRIPTION(link), FD_REPLACEMENT_ENDED);
        }
        if (rest == DATA_CLEAN || rest == DATA_APPENDED) {
            description_handle(DESCRIPTION(link),
                               rest == DATA_CLEAN ? FD_ALL_STORED : FD_EDITS_STORED);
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

static bool is_hidden(const struct description *description)
{
    return description->is_hidden && !description_can_read(description);
}

static bool appends(const struct description *description)
{
    return description_can_write(description) && description->is_append;
}

static bool replaces(const struct description *description)
{
    return description->is_replacing && description->closing != CLOSING_ALL;
}

static bool has_changes(const struct description *description)
{
    return description->is_replacing || description->pending != PENDING_NOTHING;
}

bool description_has_changer(const struct data *data)
{
    return any_description(data, has_changes);
}

bool description_has_replacer(const struct data *data)
{
    return any_description(data, replaces);
}

bool description_has_appender(const struct data *data)
{
    return any_description(data, appends);
}

bool description_has_hidden(const struct data *data)
{
    return any_description(data, is_hidden);
}

/* --- Versions and locks */

static bool is_reader(const struct description *description)
{
    return !description_can_write(description) && !description->has_locked;
}

bool description_keeps_version(const struct description *description)
{
    return is_reader(description) &&
           (description->caching == CACHING_DIRECT ||
            (is_reader(pages_owner(description->knode)) &&
             !pages_may_be_written(description->knode, description->data)));
}

void description_note_lock(struct description *description)
{
    description->data->readers -= is_reader(description);
    description->data->writers += is_reader(description);
    description_handle(description, FD_LOCKED);
}

/* --- Copies of the descriptor */

/* The other writable descriptions of the same file, whose descriptors /proc shows alike. */
struct rivals {
    unsigned writers;    /* with this one, and with readers that have locked */
    unsigned lookalikes; /* see struct held_file */
};

/* Whether /proc can also show a writable descriptor of this file from before a crash. */
static bool has_retired_rival(const struct description *description)
{
    const struct ledger *ledger = description->data->mount->ledger;
    const uint64_t *shown = description->knode->shown.last;
    for (int i = 0; ledger != NULL && i < SHOWN_NUMBERS; i++) {
        if (ledger_find(ledger, LEDGER_RETIRED_WRITERS, shown[i]) != NULL) {
            return true;
        }
    }
    return false;
}

static struct rivals count_rivals(const struct description *description)
{
    struct rivals rivals = { .writers = has_retired_rival(description) };
    for (const struct data *data = NULL;
         (data = data_next(description->data->inode, data)) != NULL;) {
        rivals.writers += data->writers;
        LIST_FOR(link, &data->descriptions)
        {
            const struct description *at = DESCRIPTION(link);
            rivals.lookalikes +=
                at != description && at->closing == CLOSING_NONE && description_can_write(at) &&
                description_can_read(at) == description_can_read(description) &&
                at->is_append == description->is_append &&
                at->sharers.process == description->sharers.process &&
                shown_numbers_have(&description->knode->shown, at->knode->shown.last[0]);
        }
    }
    return rivals;
}

/* Whether the thread's process, or one of its ancestors, has opened a rival. */
static bool may_have_rival(const struct description *description, pid_t thread)
{
    for (const struct data *data = NULL;
         (data = data_next(description->data->inode, data)) != NULL;) {
        LIST_FOR(link, &data->descriptions)
        {
            const struct description *at = DESCRIPTION(link);
            if (at != description && description_can_write(at) &&
                description_can_read(at) == description_can_read(description) &&
                sharers_are_family(at->sharers.process, thread)) {
                return true;
            }
        }
    }
    return false;
}

static struct held_file as_held_file(const struct description *description)
{
    const struct data *data = description->data;
    struct rivals rivals = count_rivals(description);
    return (struct held_file){
        .device = data->mount->device,
        .shown = description->knode->shown,
        .is_append = description->is_append,
        .can_read = description_can_read(description),
        .position = description->position,
        .is_only_writer = data->changes.kind == DATA_REPLACED && rivals.writers == 1,
        .lookalikes = rivals.lookalikes,
    };
}

pid_t description_find_copy(const struct description *description, pid_t closing, pid_t ancestor)
{
    const struct data *data = description->data;
    bool is_replacement = data->changes.kind == DATA_REPLACED;
    if (description->is_hidden) {
        return is_replacement && data_size(data) == 0 ? -1 : 0;
    }
    /* /proc cannot tell a copy from another writer. Only a replacement must not be stored early. */
    if ((data->writers > 1 || has_retired_rival(description)) && !is_replacement) {
        return 0;
    }
    struct held_file file = as_held_file(description);
    file.is_rewritten = is_replacement && !data_is_new(data);
    file.is_openers_only = is_replacement && !file.is_only_writer &&
                           !has_retired_rival(description) &&
                           !may_have_rival(description, description->sharers.process);
    file.ancestor = ancestor;
    return sharers_find_copy(&description->sharers, closing, &file);
}

bool description_is_inherited(const struct description *description, pid_t thread)
{
    struct held_file file = as_held_file(description);
    return description_can_write(description) && !may_have_rival(description, thread) &&
           sharers_have_heir(&description->sharers, thread, &file);
}
