/* A *region* is a file that processes change through mappings without telling the mount. Usually
 * it has the mutexes that protect other files, so two hosts with a copy each would damage those.
 * The kernel reports neither mmap nor munmap, so the mount goes by what it does see:
 *
 * R1  A page fault through a read-write description waits until the mount owns the file. That does
 *     not apply under a lock of more than one byte, which makes mappings coherent by itself
 *     (ops/file_lock.c). A lock of one byte is only a sign that a process has the file open.
 * R2  A moment later, the mount has the kernel write the changed pages back. If it has written none
 *     since R1, and there is no such sign, the members leave. An open, a close, a read or another
 *     mmap can write pages back earlier. If a page is written back later, the mount drops the
 *     pages. The next fault then makes the file a region, unless R3 applies by then.
 * R3  Neither is it a region for a description that unlocks or syncs it after a fault.
 * R4  Otherwise the mount owns it until all its read-write descriptions are closed. One that is
 *     opened later may find its pages loaded, so it is a member even without a fault.
 * R5  Other mounts wait for a short time. Then they refuse to open the file for writing, or to
 *     change it otherwise (lock/owners.c). A fault through a descriptor that is already open fails,
 *     which raises SIGBUS.
 * R6  The name of Berkeley DB's files is such a sign too. It changes __db.001 only after it has
 *     mapped the others, which can take longer than R2 waits.
 * R7  The *data files* of LMDB and Berkeley DB are regions from their first read or sync on,
 *     whether they are mapped or not. R2 and R3 do not apply to them.
 * R8  If parts of the file are locked (file/pages.c, P9), R3 extends from one description to all that
 *     ask for locks. They may find their pages loaded, and fault only much later. R1 would then make
 *     them wait for a host that needs their locks.
 *
 * Nothing that is stored depends on the time of R2. If two hosts change the file before either has
 * it as a region, the second store is a conflict (file/pages.c, P7).
 *
 * The lock has a table of its own. So it is independent of the processes' locks, and a fault never
 * queues behind a lock request that is waiting for that page.
 *
 * Berkeley DB takes no file lock, so the only sign of its mapping is a request for a page, whose
 * caller `/proc/TID/syscall` shows in a fault. The mount does not read `/proc/PID/maps`, because
 * that can wait for the very fault that it is serving. R1 takes the lock before the first page is
 * served, so that two short programs alternate too.
 *
 * Keeping the pages coherent between hosts would not be enough. A futex wakes no process on another
 * host, and LMDB also maps its data file. */
#include "region.h"

#include <errno.h>

#include "base/check.h"
#include "base/file_family.h"
#include "base/mem.h"
#include "fsformat/xattr_list.h"
#include "fuse/file/pages.h"
#include "fuse/lock/owners.h"
#include "fuse/sys/caller.h"
#include "fuse/sys/notifier.h"

enum {
    PROBE_AFTER_US = 200 * 1000,   /* R2 */
    REFUSE_AFTER_US = 2000 * 1000, /* R5 */
    NEW_FILE_US = 5500 * 1000,     /* file/background.c has stored it by then */
    POLL_US = 20 * 1000,
    UNSURE_READS_MAX = 8,
};

/* A flock(2) lock, which any user may take. */
static const struct lock whole = { .last = UINT64_MAX, .is_write = true, .is_flock = true };

static bool may_be_region(const struct description *description)
{
    const struct data *data = description->data;
    return description->access == OPEN_READ_WRITE && description->memory_use != MEMORY_EXEMPT &&
           description->memory_use != MEMORY_UNCHANGED && data->role == DATA_WORKING_COPY &&
           !data_is_local(data);
}

/* R6 */
static bool is_berkeley_file(const struct data *data)
{
    struct known_name names[KNOWN_NAMES_MAX];
    for (size_t i = knode_list_names(data->mount, data->inode, names); i-- > 0;) {
        if (berkeley_is_region(names[i].text)) {
            return true;
        }
    }
    return false;
}

static bool has_process(const struct ownership *self, const struct description *description)
{
    LIST_FOR(link, &self->members)
    {
        if (MEMBER(link)->description->opener.process.thread ==
            description->opener.process.thread) {
            return true;
        }
    }
    return false;
}

/* Berkeley DB's data files and logs can have any name. */
static bool is_data_file_of(const struct ownership *self, const struct description *description,
                            struct known_name region, struct known_name file)
{
    return region.directory == file.directory &&
           (berkeley_is_region(region.text)
                ? !berkeley_is_region(file.text) && has_process(self, description) &&
                      !lock_object_has_wide(lockers_object(description->data->inode))
                : lmdb_is_lock_of(region.text, file.text));
}

/* R7. Either file can have hard links. */
static bool is_data_file(const struct description *description)
{
    const struct mount *mount = description->data->mount;
    struct known_name files[KNOWN_NAMES_MAX], regions[KNOWN_NAMES_MAX];
    LIST_FOR(link, &mount->ownerships)
    {
        const struct ownership *self = container_of(link, struct ownership, link);
        if (self->database != NULL) {
            continue;
        }
        size_t file_count = knode_list_names(mount, description->data->inode, files);
        for (size_t i = knode_list_names(mount, self->memory->inode, regions); i-- > 0;) {
            for (size_t j = 0; j < file_count; j++) {
                if (is_data_file_of(self, description, regions[i], files[j])) {
                    return true;
                }
            }
        }
    }
    return false;
}

/* Whether this mount has the locks that the file needs. */
static bool is_protected(const struct data *data)
{
    const struct ownership *self = ownership_find(data);
    return data_is_local(data) ||
           (self != NULL && (self->database != NULL || self->stage == STAGE_OWNING));
}

/* --- Members */

void region_note_open(struct description *description)
{
    struct ownership *self = ownership_find(description->data);
    if (self != NULL && self->database == NULL && description->member == NULL &&
        may_be_region(description)) {
        ownership_join(self, description);
    }
}

void region_note_page_write(const struct description *description)
{
    if (description->member != NULL) {
        description->member->ownership->has_page_writes = true;
        ownership_confirm(description->member->ownership);
    }
    bool is_late = false;
    LIST_FOR(link, &description->knode->descriptions)
    {
        struct description *at = KNODE_DESCRIPTION(link);
        is_late |= at->memory_use == MEMORY_UNCHANGED;
        description_handle(at, FD_PAGE_WRITTEN);
    }
    if (is_late) {
        pages_drop(description->data->mount, description->knode);
    }
}

static void exempt(struct description *description)
{
    description_handle(description, FD_EXEMPTED);
    if (description->member != NULL && description->member->ownership->database == NULL) {
        /* Any other member that still changes its mapping shows that at R2. */
        description->member->ownership->has_page_writes = false;
        ownership_leave(description, false);
    }
}

void region_note_sync(struct description *description)
{
    if (description->member == NULL || !description->member->ownership->is_data_file) {
        exempt(description);
    }
}

static bool has_exempt_locker(const struct knode *knode)
{
    LIST_FOR(link, &knode->descriptions)
    {
        const struct description *at = KNODE_DESCRIPTION(link);
        if (at->has_locked && at->memory_use == MEMORY_EXEMPT) {
            return true;
        }
    }
    return false;
}

void region_note_lock_call(const struct description *description)
{
    const struct knode *knode = description->knode;
    if (knode->twins == NULL || description->data->databases > 0 || !has_exempt_locker(knode)) {
        return;
    }
    LIST_FOR(link, &knode->descriptions)
    {
        struct description *at = KNODE_DESCRIPTION(link);
        if (at->locker != NULL && at->memory_use == MEMORY_UNTOUCHED) {
            description_handle(at, FD_FAULTED);
            exempt(at);
        }
    }
}

/* R2 */
static void probed(void *arg, int error)
{
    struct ownership *self = arg;
    const struct lock_object *locks = lockers_object(self->memory->inode);
    bool is_region = self->has_page_writes || locks != NULL || is_berkeley_file(self->memory);
    LIST_FOR(link, &self->members)
    {
        is_region |= MEMBER(link)->description->memory_use == MEMORY_CHANGED_LATE;
    }
    while (!list_is_empty(&self->members) && !self->is_data_file &&
           (!is_region || lock_object_has_wide(locks))) {
        struct description *description = MEMBER(self->members.next)->description;
        description_handle(description,
                           lock_object_has_wide(locks) ? FD_EXEMPTED : FD_FOUND_UNCHANGED);
        ownership_leave(description, false);
    }
    ownership_confirm(self); /* for the members that are left */
    ownership_unref(self);
}

static void drop_pages(struct ownership *self)
{
    LIST_FOR(link, &self->members)
    {
        pages_drop(self->mount, MEMBER(link)->description->knode);
    }
}

static void probe(struct ownership *self)
{
    drop_pages(self);
    notifier_drop_pages(self->mount->notifier, self->memory->inode, 0, probed, ownership_ref(self));
}

/* --- Faults (R1) */

static void refreshed(struct op *op, int error)
{
    data_handle(HELD(op)->ownership->memory, ON_OWNED);
    if (!op_failed(op, error == ESTALE ? 0 : error)) {
        held_call_resume(op);
    }
}

static void take(struct op *op, int error);

/* R5 */
static void wait_or_refuse(struct op *op)
{
    struct held_call *self = HELD(op);
    self->until_us = self->until_us != 0 ? self->until_us : clock_now_us() + REFUSE_AFTER_US;
    if (clock_now_us() < self->until_us) {
        op_sleep(op, POLL_US, take);
        return;
    }
    char *path = knode_find_path(op->mount, self->placing.inode);
    locks_log_holder(op->mount->locks, &self->request.obstacle,
                     "file is shared memory of another or a crashed mount", path);
    mem_free(path);
    /* The kernel repeats a failed read. */
    description_handle(description_of(&self->call.file), FD_EXPELLED);
    op_fail(op, EIO);
}

/* Where nobody can lock the file, as on a standby, nobody else has it as a region either. */
static void taken(struct op *op, int error)
{
    struct ownership *self = HELD(op)->ownership;
    if (error == EAGAIN) {
        wait_or_refuse(op);
    } else if (error == EIO || error == EINTR) {
        op_fail(op, error);
    } else if (error != 0) {
        exempt(description_of(&HELD(op)->call.file));
        held_call_resume(op);
    } else {
        ownership_enter(self, STAGE_OWNING);
        ownership_wake_at(self, self->is_data_file ? 0 : clock_now_us() + PROBE_AFTER_US, probe);
        op_data(op, self->memory, DATA_REFRESH, refreshed);
    }
}

static void take(struct op *op, int error)
{
    struct held_call *self = HELD(op);
    struct description *description = description_of(&self->call.file);
    if (description->is_stale) {
        description_handle(description, FD_EXPELLED); /* another host has created the file first */
        op_fail(op, EIO);
    } else if (error != 0) {
        taken(op, error);
    } else {
        const struct inode *inode = self->placing.inode;
        owner_region_place(op->mount->cairn, inode->id, xattr_id(&inode->meta),
                           &self->placing.place);
        held_call_lock(op, self->ownership->on_memory, &self->placing.place, whole, taken);
    }
}

static void begin(struct op *op, int error)
{
    if (HELD(op)->ownership->stage == STAGE_OWNING) {
        held_call_resume(op);
    } else {
        op_find_lock_place(&HELD(op)->placing, true, take);
    }
}

static void admit_use(fuse_req_t request, struct shm_call *call)
{
    struct description *description = description_of(&call->file);
    struct data *data = description->data;
    if (description->member == NULL) {
        if (ownership_find(data) == NULL) {
            ownership_new(data, NULL, NULL);
        }
        LIST_FOR(link, &data->descriptions)
        {
            region_note_open(DESCRIPTION(link)); /* R4 */
        }
    }
    CHECK(description->member != NULL);
    struct ownership *self = description->member->ownership;
    self->is_data_file |= is_data_file(description);
    if (self->is_data_file || description->memory_use == MEMORY_CHANGED_LATE ||
        is_berkeley_file(data)) {
        ownership_confirm(self);
    }
    if (data_is_unstored(data) && (data->creator.flags & O_TRUNC) && !self->is_data_file) {
        /* Its creator shares it with nobody, and a lock would store it half-written. Its pages are
         * dropped once it is stored anyway, so that there is another fault. */
        ownership_wake_at(self, self->due_us != 0 ? self->due_us : clock_now_us() + NEW_FILE_US,
                          drop_pages);
        call->handle(request, call);
    } else {
        description_handle(description, FD_FAULTED);
        held_call_serialize(&held_call_start(request, call, self)->placing.op, begin);
    }
}

/* R7 */
void region_admit_data(fuse_req_t request, struct shm_call *call)
{
    struct description *description = description_of(&call->file);
    const struct data *data = description->data;
    struct ownership *self = description->member != NULL ? description->member->ownership : NULL;
    if (self != NULL && self->is_data_file && !self->is_busy && self->stage == STAGE_OWNING &&
        ownership_has_lost_file(data)) {
        ownership_break(self, data);
    }
    if (may_be_region(description) && is_data_file(description) && !is_protected(data) &&
        !description_lock_is_lost(description) && data->mount->outage.began_us == 0) {
        admit_use(request, call);
    } else {
        call->handle(request, call);
    }
}

static void look_again(struct op *op, int error)
{
    if (!op_failed(op, error)) {
        held_call_pass(op, region_admit_page);
    }
}

/* A description that bypasses the pages needs them only for mappings and splices. Before Linux 6.6
 * read uses them too, so the caller must be seen in a fault. */
void region_admit_page(fuse_req_t request, struct shm_call *call)
{
    struct description *description = description_of(&call->file);
    const struct data *data = description->data;
    bool is_settled = !may_be_region(description) || description_lock_is_lost(description) ||
                      data->mount->outage.began_us != 0 ||
                      lock_object_has_wide(lockers_object(data->inode)) || is_protected(data);
    enum caller_reads reads =
        is_settled ? CALLER_READS_IN_CALL : caller_reads(fuse_req_ctx(request)->pid);
    if (reads == CALLER_READS_MAPPING ||
        (reads == CALLER_READS_UNSEEN && description->caching == CACHING_DIRECT)) {
        admit_use(request, call);
    } else if (reads == CALLER_READS_UNSEEN && description->unsure_reads < UNSURE_READS_MAX) {
        description->unsure_reads++;
        op_poll(&held_call_start(request, call, NULL)->placing.op, look_again);
    } else {
        region_admit_data(request, call);
    }
}
