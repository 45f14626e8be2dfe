/* The open files of the kernel, from the reply to their open until their RELEASE.
 *
 * A handle's record has what reopen.c needs to make its description again. An open costs one
 * record, and no system call. The record is written again only when the file's version or a mark
 * changes. */
#include "recovery_private.h"

#include "base/hash.h"
#include "base/mem.h"
#include "fuse/file/unstored.h"
#include "fuse/past/past_inode.h"
#include "fuse/shm/ownership.h"

const struct handle_record *handles_find(const struct mount *mount, uint64_t handle)
{
    return ledger_find(mount->ledger, LEDGER_HANDLE, handle);
}

void handles_put(struct mount *mount, uint64_t handle, const struct handle_record *record)
{
    ledger_put(mount->ledger, LEDGER_HANDLE, handle, record, sizeof *record);
}

/* --- Recording */

static unsigned marks_of(const struct description *description)
{
    const struct data *data = description->data;
    enum description_memory_use use = description->memory_use;
    bool is_member =
        description->member != NULL && ownership_is_confirmed(description->member->ownership);
    bool is_unchanged = use == MEMORY_UNCHANGED || (description->member != NULL && !is_member);
    bool is_mapped = description->access == OPEN_READ_WRITE &&
                     (description->has_pages || use != MEMORY_UNTOUCHED);
    return (data_was_seen(data) ? MARK_LOADED : 0) |
           (data_is_local(data) && data->naming != NAMING_UNLINKING ? MARK_LOCAL : 0) |
           (description->has_locked ? MARK_LOCKED : 0) |
           (is_member || description->is_expelled ? MARK_MEMBER : 0) |
           (is_unchanged ? MARK_UNCHANGED : 0) | (use == MEMORY_EXEMPT ? MARK_EXEMPT : 0) |
           (use == MEMORY_LOCAL ? MARK_INDEX : 0) | (is_mapped ? MARK_MAPPED : 0) |
           (description->new_pages != NULL ? MARK_OLD_PAGES : 0) |
           (description->is_stale || description->is_overtaken || data->lost_error != 0 ? MARK_STALE
                                                                                        : 0) |
           (description_has_truncated(description) ? MARK_TRUNCATED : 0) |
           (description->writing == WRITING_POSTPONED ? MARK_POSTPONED : 0) |
           (description->is_maker ? MARK_MAKER : 0) | (description->is_flushed ? MARK_FLUSHED : 0);
}

/* After a conflict, data->meta can be the record of another client's bytes. */
static const struct cairn_meta *seen_record(const struct data *data)
{
    bool may_differ = !data_is_local(data) && !data_is_unstored(data) &&
                      data->origin.version != 0 &&
                      (data_is_dirty(data) || data->freshness == FRESHNESS_OUTDATED);
    return may_differ ? &data->origin : &data->meta;
}

static struct handle_state state_of(const struct description *description)
{
    const struct data *data = description->data;
    struct handle_state state = { .meta = *seen_record(data),
                                  .marks = marks_of(description),
                                  .custody = description->custody };
    if (data_is_local(data) && data_is_loaded(data)) {
        state.meta.size = data_size(data);
    }
    state.shown_number =
        data->role == DATA_OLD_VERSION ? data->shown_number : data->inode->shown_number;
    return state;
}

/* Each change of a record moves its version or its time. */
static uint64_t hash_state(const struct handle_state *state)
{
    const uint64_t words[] = { state->meta.version, state->meta.time_us, state->meta.size,
                               state->shown_number, (uint64_t)state->marks << 8 | state->custody };
    return hash_bytes(words, sizeof words);
}

void handles_add(struct mount *mount, uint64_t handle, const struct fuse_in_header *request)
{
    struct handle_record record = { .knode = request->nodeid, .unique = request->unique };
    record.is_past = mount->past != NULL && past_owns(mount, request->nodeid);
    if (!record.is_past) {
        struct fuse_file_info file = { .fh = handle - ledger_first_number(mount->ledger) };
        struct description *description = description_of(&file);
        record.knode = description->knode->number;
        record.opener = description->opener;
        record.caching = description->caching;
        record.state = state_of(description);
        description->recorded_hash = hash_state(&record.state);
    }
    handles_put(mount, handle, &record);
}

static void settle_description(struct mount *mount, struct description *description)
{
    struct handle_state state = state_of(description);
    uint64_t hash = hash_state(&state);
    if (hash == description->recorded_hash) {
        return;
    }
    uint64_t handle = description_kernel_handle(description);
    const struct handle_record *found = handles_find(mount, handle);
    if (found == NULL) {
        return; /* its open has no reply yet */
    }
    struct handle_record record = *found;
    if (record.loss != LOSS_NONE) { /* the description is only a placeholder */
        state.marks |= record.state.marks & (MARK_INDEX | MARK_MAPPED);
    }
    record.state = state;
    handles_put(mount, handle, &record);
    description->recorded_hash = hash;
}

/* Any open touches its file, which may have thousands of descriptions. So the first one shows
 * whether the data has changed for all. */
static void settle_inode(struct mount *mount, const struct inode *inode)
{
    for (struct data *data = NULL; (data = data_next(inode, data)) != NULL;) {
        if (list_is_empty(&data->descriptions)) {
            continue;
        }
        struct handle_state state = state_of(DESCRIPTION(data->descriptions.next));
        state.marks &= MARK_LOADED | MARK_LOCAL | MARK_STALE;
        state.custody = CUSTODY_IDLE;
        uint64_t hash = hash_state(&state);
        if (hash == data->recorded_hash) {
            continue;
        }
        data->recorded_hash = hash;
        LIST_FOR(link, &data->descriptions)
        {
            settle_description(mount, DESCRIPTION(link));
        }
    }
}

/* The handles come first: a file counts as unstored until they have the version that it got. */
void handles_settle(struct mount *mount)
{
    const struct touched *touched = &mount->pool.touched;
    for (size_t i = 0; i < touched->count; i++) {
        const struct inode *inode = inode_find(&mount->inodes, touched->numbers[i]);
        if (inode != NULL) {
            settle_inode(mount, inode);
        }
    }
    unstored_settle(mount);
}

void handles_release(struct mount *mount, uint64_t handle)
{
    ledger_drop(mount->ledger, LEDGER_HANDLE, handle);
    if (handle < ledger_first_number(mount->ledger)) {
        hashtab_take(&mount->recovery->descriptions, handle);
        fence_release_handle(mount, handle);
    }
}

/* --- Calls that fail */

/* The operator could not know of this reader, so no earlier acceptance covers it. */
void handles_lose_read(struct mount *mount, uint64_t handle, pid_t thread)
{
    const struct handle_record *found = handles_find(mount, handle);
    if (found == NULL || found->has_failed_read || (found->state.marks & MARK_INDEX)) {
        return;
    }
    struct handle_record record = *found;
    const struct description *description = reopen_find(mount, handle);
    char *path = description != NULL ? knode_find_path(mount, description->knode->inode) : NULL;
    host_log(LOG_ERR, "a read has failed path=%s reason=crash", path != NULL ? path : "(the past)");
    mem_free(path);
    stop_begin(mount, thread);
    record.has_failed_read = true;
    handles_put(mount, handle, &record);
}

/* Later writes fail too, so that they leave no hole in the file. */
void handles_lose_write(struct mount *mount, uint64_t handle, pid_t thread)
{
    const struct handle_record *found = handles_find(mount, handle);
    const struct description *description = reopen_find(mount, handle);
    if (description == NULL || (found->state.marks & MARK_INDEX)) {
        return;
    }
    struct handle_record record = *found;
    const struct inode *inode = description->knode->inode;
    record.crash = record.loss != LOSS_NONE ? record.crash : stop_last_crash(mount);
    stop_note_loss(mount, record.crash, thread != 0 ? thread : record.opener.process.thread);
    stop_add_file(mount, inode, !inode->is_detached);
    if (record.loss != LOSS_CHANGES) {
        record.loss = LOSS_CHANGES;
        handles_put(mount, handle, &record);
    }
}

/* Few scripts check `flock 9`, because it waits until it succeeds. */
void handles_lose_lock(struct mount *mount, uint64_t handle, pid_t thread)
{
    const struct handle_record *record = handles_find(mount, handle);
    if (record != NULL && !record->is_past) {
        fence_refuse_lock(mount, handle, record->opener.process.thread, thread,
                          &(struct shown_numbers){ { record->state.shown_number } });
    }
}
