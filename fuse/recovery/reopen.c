/* Makes the descriptions of a dead worker again, from the records of their handles.
 *
 * They get their data without its bytes, but with the record that those bytes had. The first load
 * then acts like any refresh: descriptions follow appends and edits, and readers stay behind if
 * another client has rewritten or removed the file (file/versions.c). A description that stays
 * behind has no bytes, so its reads fail. Files are loaded soon, to keep that rare.
 *
 * A *lost* description gets a read-only placeholder, which serves fstat and close. filter.c fails
 * its other calls. A knode is retired, with an old version that has no bytes, in three cases:
 *
 *   - Only the dead worker had its bytes: the file was removed, or it was an old version already.
 *   - Its readers may have seen edits that are lost. They never see unstored appends.
 *   - A lost description may have mapped it. The kernel writes pages back through any mapper.
 *
 * Only the kernel knows whether such a mapping has changes. It writes them when the pages are
 * dropped, so until then filter.c holds back what a stop could forbid. */
#include "recovery_private.h"

#include <fcntl.h>

#include "base/check.h"
#include "base/mem.h"
#include "fuse/file/pages.h"
#include "fuse/file/unstored.h"
#include "fuse/sys/notifier.h"

enum { LOADS_MAX = 16 }; /* at a time */

struct reopening {
    struct mount *mount;
    /* Knodes, by number. */
    struct hashtab without_bytes, mapped, with_lost_mapper;
};

static bool can_write(const struct handle_record *record)
{
    return (record->opener.process.flags & O_ACCMODE) != O_RDONLY;
}

static const struct unstored_record *find_unstored(const struct mount *mount,
                                                   const struct knode *knode)
{
    return ledger_find(mount->ledger, LEDGER_UNSTORED, knode->inode->number);
}

/* --- What is lost */

static void forget_unopened(void *arg, uint64_t handle, const void *body)
{
    struct mount *mount = arg;
    const struct handle_record *record = body;
    if (ledger_find(mount->ledger, LEDGER_REQUEST, record->unique) != NULL) {
        ledger_drop(mount->ledger, LEDGER_HANDLE, handle); /* the kernel never got it */
    }
}

static void set_loss(struct mount *mount, uint64_t handle, struct handle_record record,
                     enum handle_loss loss)
{
    if (loss > record.loss) {
        record.crash = stop_last_crash(mount);
        record.loss = loss;
        handles_put(mount, handle, &record);
    }
}

static void judge(void *arg, uint64_t handle, const void *body)
{
    struct reopening *self = arg;
    struct mount *mount = self->mount;
    struct handle_record record = *(const struct handle_record *)body;
    if (record.is_past) {
        set_loss(mount, handle, record, LOSS_FILE);
        return;
    }
    struct knode *knode = knode_find(mount, record.knode);
    CHECK(knode != NULL); /* the kernel forgets none that is open */
    const struct unstored_record *unstored = find_unstored(mount, knode);
    bool is_local = record.state.marks & MARK_LOCAL;
    bool lacks_changes = unstored != NULL && !unstored->is_blank && !is_local;
    enum handle_loss loss = record.loss;
    if ((lacks_changes && (can_write(&record) || unstored->has_edits)) ||
        (is_local && (record.state.marks & MARK_STALE))) {
        loss = LOSS_CHANGES;
    } else if (loss < LOSS_LOCK &&
               ((record.state.marks & MARK_MEMBER) || fence_has_handle(mount, handle))) {
        loss = LOSS_LOCK;
    }
    if (is_local || (lacks_changes && unstored->has_edits)) {
        hashtab_put(&self->without_bytes, knode->number, knode);
    }
    if (record.state.marks & MARK_MAPPED) {
        hashtab_put(&self->mapped, knode->number, knode);
    }
    if (loss != LOSS_NONE && (record.opener.process.flags & O_ACCMODE) == O_RDWR) {
        hashtab_put(&self->with_lost_mapper, knode->number, knode);
    }
    set_loss(mount, handle, record, loss);
}

/* A mapping can use pages that another description has loaded. */
static bool must_retire(const struct reopening *self, uint64_t knode)
{
    return hashtab_find(&self->without_bytes, knode) != NULL ||
           (hashtab_find(&self->mapped, knode) != NULL &&
            hashtab_find(&self->with_lost_mapper, knode) != NULL);
}

/* --- Descriptions */

/* Returns a reference. */
static struct data *open_old_version(struct mount *mount, struct knode *knode,
                                     const struct handle_record *record)
{
    if (!list_is_empty(&knode->descriptions)) {
        return data_ref(pages_data(knode));
    }
    struct data *working = data_open(mount, knode->inode);
    struct data *old = data_open_old(working);
    data_close(working);
    old->meta = record->state.meta;
    old->was_loaded = true;
    old->shown_number = record->state.shown_number;
    return old;
}

/* Returns a reference. The records of one file differ only if the crash came between their writes.
 * The oldest then counts, so that no reader misses a rewrite. */
static struct data *open_working_copy(struct mount *mount, struct knode *knode,
                                      const struct handle_record *record)
{
    struct data *data = data_open(mount, knode->inode);
    const struct unstored_record *unstored = find_unstored(mount, knode);
    if (unstored != NULL && unstored->is_blank && unstored->is_new) {
        if (!data_is_unstored(data)) {
            struct creator creator = record->opener.process;
            creator.flags &= ~O_EXCL;
            creator.mode = record->state.meta.attributes.mode;
            data->meta = record->state.meta;
            data_create(data, &creator);
            data_note_label(data, &record->opener.label);
        }
    } else if ((record->state.marks & MARK_LOADED) &&
               (!data->was_loaded || record->state.meta.time_us < data->meta.time_us)) {
        data->meta = data->origin = record->state.meta;
        data->was_loaded = true;
        data->inode->shown_number = record->state.shown_number;
    }
    return data;
}

static void restore_custody(struct description *description, const struct handle_record *record)
{
    static const enum description_event events[] = {
        [CUSTODY_OPENER] = FD_WRITTEN_BY_OPENER,
        [CUSTODY_STREAM] = FD_KEPT_AS_STREAM,
        [CUSTODY_SHARED] = FD_KEPT_OTHERWISE,
        [CUSTODY_NONE] = FD_GIVEN_UP,
    };
    if (record->state.custody != CUSTODY_IDLE) {
        description_handle(description, events[record->state.custody]);
    }
    description_handle(description, record->state.marks & MARK_MAKER ? FD_CREATED : FD_FINISHED);
    if (record->state.marks & MARK_FLUSHED) {
        description_handle(description, FD_FLUSHED);
    }
}

static void restore_state(struct description *description, const struct handle_record *record)
{
    unsigned marks = record->state.marks;
    if (marks & MARK_LOCKED) {
        description_note_lock(description);
    }
    if (marks & MARK_TRUNCATED) {
        description_handle(description, FD_TRUNCATED);
        description_handle(description, FD_CHANGE_BEGUN); /* it may have written since */
    }
    if (marks & MARK_POSTPONED) {
        description_handle(description, FD_TRUNCATION_POSTPONED);
    } else if (!data_is_unstored(description->data)) {
        description_handle(description, FD_REPLACEMENT_ENDED);
    }
    restore_custody(description, record);
    if (marks & (MARK_UNCHANGED | MARK_EXEMPT)) {
        description_handle(description, FD_FAULTED);
        description_handle(description, marks & MARK_EXEMPT ? FD_EXEMPTED : FD_FOUND_UNCHANGED);
    }
    if (marks & MARK_STALE) {
        description_handle(description, FD_CHANGES_DROPPED);
    }
    if (marks & MARK_OLD_PAGES) {
        description->new_pages = mem_zalloc(sizeof *description->new_pages);
    }
    description->has_pages = marks & MARK_MAPPED;
}

static void reopen(void *arg, uint64_t handle, const void *body)
{
    struct reopening *self = arg;
    struct mount *mount = self->mount;
    struct recovery *recovery = mount->recovery;
    struct handle_record record = *(const struct handle_record *)body;
    if (record.is_past) {
        return;
    }
    struct knode *knode = knode_find(mount, record.knode);
    bool is_retired = must_retire(self, knode->number);
    if (is_retired && can_write(&record)) {
        set_loss(mount, handle, record, LOSS_FILE);
    }
    bool is_lost = handles_find(mount, handle)->loss != LOSS_NONE;
    struct data *data = (is_retired ? open_old_version : open_working_copy)(mount, knode, &record);
    struct fuse_file_info file = { .flags = is_lost ? O_RDONLY : record.opener.process.flags };
    struct description *description = description_open(knode, data, &file, &record.opener);
    description->old_handle = handle;
    description->caching = record.caching; /* the kernel has not forgotten it */
    if (!is_lost && !is_retired) {
        restore_state(description, &record);
    }
    /* The knode's record lacks the writes since its last lookup. */
    knode->larger_size = UINT64_MAX;
    knode->size = record.state.meta.size;
    knode->shown.last[0] = record.state.shown_number;
    hashtab_put(&recovery->descriptions, handle, description);
    if (!is_lost && !is_retired && data->was_loaded) {
        recovery->unloaded[recovery->unloaded_count++] = handle;
    }
    unstored_touch_description(description);
    data_close(data);
}

void reopen_all(struct mount *mount)
{
    struct recovery *recovery = mount->recovery;
    struct reopening self = { .mount = mount };
    ledger_visit(mount->ledger, LEDGER_HANDLE, forget_unopened, mount);
    fence_restore(mount);
    recovery->unloaded =
        mem_alloc((ledger_count(mount->ledger, LEDGER_HANDLE) + 1) * sizeof *recovery->unloaded);
    ledger_visit(mount->ledger, LEDGER_HANDLE, judge, &self);
    ledger_visit(mount->ledger, LEDGER_HANDLE, reopen, &self);
    hashtab_fini(&self.without_bytes);
    hashtab_fini(&self.mapped);
    hashtab_fini(&self.with_lost_mapper);
    recovery->drops = 1;
}

struct description *reopen_find(const struct mount *mount, uint64_t handle)
{
    return hashtab_find(&mount->recovery->descriptions, handle);
}

bool reopen_lacks_bytes(const struct description *description)
{
    const struct data *data = description->data;
    return !data_is_loaded(data) && (data_is_local(data) || data->inode->is_detached);
}

/* --- Pages. Those of a removed file or an old version stay, because they are still right. */

static void pages_dropped(void *arg, int error)
{
    struct mount *mount = arg;
    mount->recovery->drops--;
}

static void drop_pages(void *arg, uint64_t handle, const void *body)
{
    struct mount *mount = arg;
    const struct handle_record *record = body;
    const struct description *description = reopen_find(mount, handle);
    if (record->loss < LOSS_LOCK || description == NULL) {
        return;
    }
    if (description->data->role != DATA_OLD_VERSION) {
        pages_drop(mount, description->knode); /* it may wait for a read from the cluster */
        return;
    }
    mount->recovery->drops++;
    /* The root has no pages, so it can stand for all these files in the notifier's queue. */
    notifier_drop_pages(mount->notifier, mount->inodes.root, record->knode, pages_dropped, mount);
}

void reopen_drop_pages(struct mount *mount)
{
    ledger_visit(mount->ledger, LEDGER_HANDLE, drop_pages, mount);
    pages_dropped(mount, 0);
}

/* --- Loads. One that fails is repeated by the file's next use. */

static void loaded(void *arg, int error)
{
    struct mount *mount = arg;
    mount->recovery->loads--;
    mount_tick_at(mount, 0);
}

void reopen_tick(struct mount *mount)
{
    struct recovery *self = mount->recovery;
    while (self->may_load && self->unloaded_count > 0 && self->loads < LOADS_MAX) {
        const struct description *description =
            reopen_find(mount, self->unloaded[--self->unloaded_count]);
        if (description != NULL && !data_is_loaded(description->data)) {
            self->loads++;
            data_request(description->data, DATA_LOAD, loaded, mount);
        }
    }
}
