/* Processes that share a mapped file expect each other's changes at once, without a system call.
 * Only one host's kernel can give them that. So the mount takes locks of its own for such a file,
 * which keep other mounts out but not its own processes (LOCK_OWNER_MOUNT).
 *
 * The descriptions of the mapped file are the ownership's *members*. A mapping keeps its
 * description open, so a member lasts as long as its memory can be used. Unlike a process's fcntl
 * locks, it does not end when the process closes some other descriptor of the file.
 *
 * Invariants:
 * M1. The locks are released only after all members have left, and the files that they have changed
 *     are stored or saved.
 * M2. In STAGE_OWNING, each member has a tenure (op/fence.h). It ends only after those stores.
 * M3. A lost ownership stays lost. Its members and the open descriptions of its other files count
 *     as having lost a lock.
 * M4. A database's mapped file is local from STAGE_READING until its last member leaves. Its bytes
 *     are then discarded, so the cluster never has an index of the log.
 * M5. Other mounts leave the files alone (lock/owners.c), but other clients know nothing of locks.
 *     If one has changed or removed a database's file, the ownership is lost before the next sync
 *     returns.
 *
 * The mount's own lock is a line in an ordinary lock table. So the session, the rivals and the
 * fence work as for any lock. For M5, file/versions.c marks a file whose bytes have given way to
 * another client's. */
#include "ownership.h"

#include <errno.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"
#include "fuse/file/backlog.h"
#include "fuse/file/pages.h"
#include "fuse/file/unstored.h"
#include "fuse/lock/link_tag.h"

enum { PAGES_HELD_US = 2000 * 1000 };

#define OWNERSHIP(link_) container_of(link_, struct ownership, link)

static void count_in_files(struct ownership *self, bool is_counted)
{
    struct data *files[] = { self->memory, self->database, self->log };
    if (is_counted && !self->is_counted) {
        self->is_counted_as_database = self->database != NULL || self->is_data_file;
    }
    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        if (files[i] != NULL && is_counted != self->is_counted) {
            files[i]->ownerships += is_counted ? 1 : -1;
            files[i]->databases += !self->is_counted_as_database ? 0 : is_counted ? 1 : -1;
            if (is_counted) {
                data_handle(files[i], ON_OWNED);
            }
        }
    }
    self->is_counted = is_counted;
}

/* --- Loss */

static void expel_descriptions(struct data *data)
{
    LIST_FOR(link, &data->descriptions)
    {
        description_handle(DESCRIPTION(link), FD_EXPELLED);
    }
    if (data_is_dirty(data)) {
        data_abandon(data, "lock-lost");
    }
}

/* SQLite retries a refused read lock for ten seconds, and then reports "locking protocol". If the
 * index's header is invalid, it reports "database is locked" instead. The kernel reloads the header
 * from the buffer, which takes no more writes from expelled descriptions. */
static void invalidate_index(const struct ownership *self)
{
    const uint8_t invalid = 0xff;
    size_t done = 0;
    if (data_is_local_memory(self->memory) && data_size(self->memory) > 0 &&
        buffer_write(&self->memory->buffer, 0, &invalid, 1, &done) == 0) {
        pages_drop(self->mount, MEMBER(self->members.next)->description->knode);
    }
}

/* M3 */
static void lose(void *arg)
{
    struct ownership *self = arg;
    if (self->is_lost) {
        return;
    }
    self->is_lost = true;
    count_in_files(self, false);
    LIST_FOR(link, &self->members)
    {
        description_handle(MEMBER(link)->description, FD_EXPELLED);
    }
    if (self->database != NULL && !list_is_empty(&self->members)) {
        expel_descriptions(self->log);
        expel_descriptions(self->database);
        invalidate_index(self);
    } else if (self->is_data_file && !list_is_empty(&self->members)) {
        expel_descriptions(self->memory);
    }
}

void ownership_break(struct ownership *self, const struct data *file)
{
    if (!self->is_lost) {
        char *path = knode_find_path(self->mount, file->inode);
        host_log(LOG_ERR,
                 "database file was changed or removed while in use path=%s advice=\"its "
                 "connections fail until they are closed; check the database before using it\"",
                 path);
        mem_free(path);
    }
    lose(self);
}

/* --- Life cycle */

struct ownership *ownership_find(const struct data *data)
{
    LIST_FOR(link, &data->mount->ownerships)
    {
        struct ownership *self = OWNERSHIP(link);
        if (self->memory == data || self->database == data || self->log == data) {
            return self;
        }
    }
    return NULL;
}

struct ownership *ownership_new(struct data *memory, struct data *database, struct data *log)
{
    struct mount *mount = memory->mount;
    struct ownership *self = mem_alloc(sizeof *self);
    *self = (struct ownership){ .mount = mount,
                                .owner = link_tag_make_owner(mount, memory->inode),
                                .memory = data_ref(memory),
                                .on_memory = holder_open_for_mount(memory, lose, self) };
    if (database != NULL) {
        self->database = data_ref(database);
        self->log = data_ref(log);
        self->on_database = holder_open_for_mount(database, lose, self);
        self->on_log = holder_open_for_mount(log, lose, self);
    }
    list_init(&self->members);
    list_append(&mount->ownerships, &self->link);
    return self;
}

struct ownership *ownership_ref(struct ownership *self)
{
    self->references++;
    return self;
}

void ownership_unref(struct ownership *self)
{
    if (--self->references > 0) {
        return;
    }
    CHECK(list_is_empty(&self->members) && !self->is_busy); /* M1 */
    count_in_files(self, false);
    if (self->on_database != NULL) {
        holder_close_locker(self->on_log);
        holder_close_locker(self->on_database);
    }
    holder_close_locker(self->on_memory);
    data_close(self->log);
    data_close(self->database);
    data_close(self->memory);
    free(self);
}

/* --- Members */

static bool has_index(const struct ownership *self)
{
    return self->database != NULL && self->stage != STAGE_NEW && self->stage != STAGE_BORROWING;
}

static void update_member(struct member *member)
{
    const struct ownership *self = member->ownership;
    struct description *description = member->description;
    if (self->is_lost) {
        description_handle(description, FD_EXPELLED);
    }
    if (has_index(self)) {
        description_handle(description, FD_MADE_LOCAL);
    }
    if (self->stage == STAGE_OWNING && member->tenure == NULL && !self->is_lost) { /* M2 */
        member->tenure = tenure_begin(self->mount, description->opener.process.thread,
                                      &description->knode->shown);
    }
    if (member->tenure != NULL && ownership_is_confirmed(self)) {
        tenure_bind(member->tenure, description_kernel_handle(description));
    }
    unstored_touch_description(description);
}

void ownership_join(struct ownership *self, struct description *description)
{
    CHECK(description->member == NULL && description->data == self->memory);
    struct member *member = description->member = mem_alloc(sizeof *member);
    *member = (struct member){ .ownership = ownership_ref(self), .description = description };
    list_append(&self->members, &member->link);
    update_member(member);
}

void ownership_enter(struct ownership *self, enum ownership_stage stage)
{
    self->stage = stage;
    count_in_files(self, !self->is_lost);
    self->has_page_writes = false;
    /* A change of the database can still be waiting when the last member leaves. */
    if (has_index(self) && !list_is_empty(&self->members)) {
        data_handle(self->memory, ON_MADE_LOCAL); /* M4 */
    }
    LIST_FOR(link, &self->members)
    {
        update_member(MEMBER(link));
    }
}

void ownership_confirm(struct ownership *self)
{
    if (!self->is_confirmed) {
        self->is_confirmed = true;
        LIST_FOR(link, &self->members)
        {
            update_member(MEMBER(link));
        }
    }
}

static void member_stored(void *arg, int error)
{
    struct member *member = arg;
    tenure_end(member->tenure);
    ownership_unref(member->ownership);
    free(member);
}

/* M4 */
static void discard_index(struct data *memory)
{
    if (!memory->inode->is_detached) {
        data_handle(memory, ON_LINKED);
        data_cancel(memory);
    }
}

void ownership_leave(struct description *description, bool is_closing)
{
    struct member *member = description->member;
    if (member == NULL) {
        return;
    }
    struct ownership *self = member->ownership;
    list_remove(&member->link);
    if (list_is_empty(&self->members)) {
        list_remove(&self->link);
        if (description->memory_use == MEMORY_LOCAL) {
            discard_index(self->memory);
        }
    }
    description->member = NULL;
    tenure_note_close(member->tenure);
    if (!is_closing || member->tenure == NULL) {
        member_stored(member, 0);
        return;
    }
    if (self->database != NULL) {
        backlog_add(self->log, BACKLOG_UNATTENDED);
        backlog_add(self->database, BACKLOG_UNATTENDED);
    } else {
        backlog_add(self->memory, BACKLOG_UNATTENDED);
    }
    data_await_closed(self->mount, member_stored, member); /* M1, M2 */
}

/* --- Time */

void ownership_wake_at(struct ownership *self, uint64_t due_us,
                       void (*on_due)(struct ownership *self))
{
    self->due_us = due_us;
    self->on_due = on_due;
    mount_tick_at(self->mount, due_us);
}

void ownership_tick(struct mount *mount, uint64_t now_us)
{
    LIST_FOR(link, &mount->ownerships)
    {
        struct ownership *self = OWNERSHIP(link);
        if (self->due_us == 0 || self->is_busy || self->is_lost) {
            continue;
        }
        if (self->due_us > now_us) {
            mount_tick_at(mount, self->due_us);
        } else {
            self->due_us = 0;
            self->on_due(self);
            mount_tick_at(mount, 0); /* the list may have changed */
            return;
        }
    }
}

/* --- Calls that wait */

static void held_call_finish(struct op *op)
{
    struct held_call *self = HELD(op);
    if (self->is_serialized) {
        self->ownership->is_busy = false;
        op_queue_wake(&self->ownership->waiters);
        mount_tick_at(op->mount, 0); /* ownership_tick has skipped it */
    }
    if (self->call.change != NULL) {
        self->call.on_refused(self->call.change);
    }
    if (self->ownership != NULL) {
        ownership_unref(self->ownership);
    }
}

struct held_call *held_call_start(fuse_req_t request, const struct shm_call *call,
                                  struct ownership *ownership)
{
    struct held_call *self = OP_START(struct held_call, request, held_call_finish);
    self->call = *call;
    if (call->holds_pages) {
        op_set_limit(&self->placing.op, PAGES_HELD_US);
    }
    if (ownership != NULL) {
        self->ownership = ownership_ref(ownership);
        self->placing.data = ownership->memory;
        self->placing.inode = ownership->memory->inode;
    }
    return self;
}

/* A lock that is ahead in the file's queue may be waiting for the very pages that the call holds
 * (ops/file_lock.c). So such a call has a deadline, even under `-o hard`. */
static enum op_until limit_of(const struct held_call *self)
{
    return self->call.holds_pages ? OP_UNTIL_DEADLINE : OP_UNTIL_KILLED;
}

static void serialize(struct op *op, int error)
{
    struct held_call *self = HELD(op);
    if (error == 0 && self->ownership->is_busy) {
        op_queue_wait(op, &self->ownership->waiters, limit_of(self), serialize);
    } else if (!op_failed(op, error != 0 ? error : self->ownership->is_lost ? EIO : 0)) {
        self->ownership->is_busy = self->is_serialized = true;
        self->serialized(op, 0);
    }
}

void held_call_serialize(struct op *op, op_step step)
{
    HELD(op)->serialized = step;
    serialize(op, 0);
}

static void interrupt(struct op *op)
{
    lock_request_interrupt(&HELD(op)->request);
}

static void prepare(struct lock_request *request)
{
    lock_request_prepared(request, 0);
}

static void locked(struct lock_request *request, int error)
{
    op_wake(&container_of(request, struct held_call, request)->placing.op, error);
}

void held_call_lock(struct op *op, struct locker *locker, const struct lock_place *place,
                    struct lock lock, op_step step)
{
    struct held_call *self = HELD(op);
    struct locks *locks = holder_locks(op->mount);
    lock.owner = self->ownership->owner;
    lock.pid = op->thread;
    self->request = (struct lock_request){ .verb = LOCK_TAKE,
                                           .locker = locker,
                                           .lock = lock,
                                           .patience_us = holder_patience_us(op->mount),
                                           .prepare = prepare,
                                           .done = locked };
    op_wait(op, step, limit_of(self), interrupt, NULL);
    locks_submit(locks, place, &self->request);
    locks_run(locks);
}

void held_call_resume(struct op *op)
{
    held_call_pass(op, HELD(op)->call.handle);
}

void held_call_pass(struct op *op, shm_handler next)
{
    fuse_req_t request = op->request;
    struct shm_call call = HELD(op)->call;
    HELD(op)->call.change = NULL;
    fuse_req_interrupt_func(request, NULL, NULL);
    op_free(op);
    next(request, &call);
}
