/* The backlog: closed files that are not stored yet. Each close that leaves changes behind gets an
 * *entry*, which holds the file's data. That is a close that has failed, one that `-o writeback`
 * has answered early (a *deferred* entry), or one of which the mount has learned only at RELEASE.
 *
 * B1  An entry ends when its changes are stored, superseded by a local replacement or removal, or
 *     saved. Until then the commit is repeated, however long an outage lasts.
 * B2  The changes are overdue (data.h) once their close has failed, or has long returned.
 * B3  A file for which the nodes have no room stays too. It is saved only if it is refused again
 *     after it was *forced*: by an unlock, by a full backlog, or by the end of the mount. Any
 *     other refusal is final as soon as the file has no writer.
 * B4  No other entry's commit begins before the deferred entries ahead of it have ended
 *     (writeback.c, W3). An entry is no longer deferred once writeback.c has recorded its loss.
 * B5  While the backlog is full, writes that make a file grow wait.
 * B6  A file that has lost bytes is *damaged* (damage.c). If the nodes have refused a closed file
 *     for good, the directories above it are incomplete too (writeback.c, W5).
 * B7  A wait for all entries also lasts until no earlier change that has timed out, such as the
 *     unlink of a lock file, can be applied any more, and until earlier deferred unlinks have
 *     ended.
 *
 * Entries and waits end only in backlog_tick, so no caller meets a callback or a freed data. */
#include "backlog.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "background.h"
#include "base/check.h"
#include "base/mem.h"
#include "client/write_guard.h"
#include "damage.h"
#include "fuse/op/errors.h"
#include "task.h"
#include "unlinks.h"
#include "writeback.h"

enum {
    ENTRIES_MAX = 4096,
    BYTES_MAX = 256 << 20,
    FILE_BYTES_MAX = 16 << 20, /* of a longer file, the other chunks are on the nodes */
    OVERDUE_AFTER_US = 5 * 1000 * 1000,
    DOUBT_POLL_US = 10 * 1000,
};

struct entry {
    struct list link;  /* in backlog.entries */
    struct data *data; /* a reference */
    uint64_t serial;
    uint64_t deferred_bytes;
    bool is_deferred;
    unsigned failures_max; /* if it is forced: data->failures at which it is saved; else 0 */
};

struct wait {
    struct list link; /* in backlog.waits */
    uint64_t serial;
    uint64_t doubts;    /* B7: how many writes had ended in doubt */
    bool is_for_deferred; /* and not for all entries */
    data_done done;
    void *arg;
};

#define ENTRY(link_) container_of(link_, struct entry, link)
#define WAIT(link_) container_of(link_, struct wait, link)

/* --- Entries */

static void count_bytes(struct data *data, uint64_t bytes)
{
    struct backlog *self = &data->mount->pool.backlog;
    CHECK(self->bytes >= data->backlog_bytes);
    self->bytes -= data->backlog_bytes;
    data->backlog_bytes = bytes < FILE_BYTES_MAX ? bytes : FILE_BYTES_MAX;
    self->bytes += data->backlog_bytes;
}

static void add_entry(struct data *data, bool is_deferred)
{
    struct backlog *self = &data->mount->pool.backlog;
    count_bytes(data, data_size(data));
    mount_tick_at(data->mount, 0);
    /* The next put is the first for the last entry, and takes the new changes along. */
    if (data->closes > 0 && data->close_serial > data->sent_serial &&
        data->close_serial > data->stored_serial && (!is_deferred || data->deferred_closes > 0)) {
        return;
    }
    struct entry *entry = mem_alloc(sizeof *entry);
    *entry = (struct entry){
        .data = data_ref(data),
        .serial = ++data->mount->pool.last_serial,
        .deferred_bytes = is_deferred && data->deferred_closes == 0 ? data_size(data) : 0,
        .is_deferred = is_deferred,
    };
    list_append(&self->entries, &entry->link);
    self->entry_count++;
    self->deferred_count += is_deferred;
    self->deferred_bytes += entry->deferred_bytes;
    data->closes++;
    data->deferred_closes += is_deferred;
    data->close_serial = entry->serial;
}

static void end_deferred(struct entry *entry)
{
    struct backlog *self = &entry->data->mount->pool.backlog;
    if (entry->is_deferred) {
        CHECK(self->deferred_count > 0 && self->deferred_bytes >= entry->deferred_bytes);
        entry->is_deferred = false;
        entry->data->deferred_closes--;
        self->deferred_count--;
        self->deferred_bytes -= entry->deferred_bytes;
    }
}

static void end_entry(struct backlog *self, struct entry *entry)
{
    struct data *data = entry->data;
    CHECK(data->closes > 0 && self->entry_count > 0);
    CHECK(entry->serial < data->stored_serial || !data_needs_commit(data)); /* B1 */
    end_deferred(entry);
    list_remove(&entry->link);
    CHECK(self->entries.next != &entry->link); /* for the static analyzer */
    free(entry);
    self->entry_count--;
    self->progress_us = clock_now_us();
    if (--data->closes == 0) {
        count_bytes(data, 0);
        data->retry_us = data->failures > 0 ? data->retry_us : 0; /* B3 forces only closed files */
    }
    if (data->closes == 0 && data_is_dirty(data)) {
        background_note_change(data); /* of another writer */
    }
    data_close(data);
}

void backlog_add(struct data *data, enum backlog_close close)
{
    if (!data_needs_commit(data) || data->torn_error != 0) {
        return;
    }
    if (close == BACKLOG_FAILED && data->closes == 0 && data->store_error == 0) {
        background_log_failure(data, EIO);
    }
    if (close == BACKLOG_FAILED || data->writers == 0 || close == BACKLOG_DEFERRED) {
        data_set_overdue(data, clock_now_us() + (close == BACKLOG_FAILED ? 0 : OVERDUE_AFTER_US));
    }
    add_entry(data, close == BACKLOG_DEFERRED);
    if (data->failures == 0 &&
        (close == BACKLOG_DEFERRED || data->mount->pool.backlog.deferred_count == 0)) {
        background_start(data);
    }
}

void backlog_note_late_change(struct data *data)
{
    if (data->closes > 0) {
        add_entry(data, data->deferred_closes > 0);
    }
}

void backlog_note_stored(struct data *data, bool is_replacement)
{
    if (data->sent_serial > data->stored_serial) {
        data->stored_serial = data->sent_serial;
    }
    if (is_replacement) {
        damage_forget(data->mount, data->inode);
    }
}

void backlog_note_superseded(struct data *data)
{
    if (data->closes > 0) {
        data->stored_serial = ++data->mount->pool.last_serial;
        mount_tick_at(data->mount, 0);
    }
}

void backlog_note_dropped(struct data *data, int error)
{
    bool is_loss = false;
    for (struct list *link = data->mount->pool.backlog.entries.next; data->deferred_closes > 0;
         link = link->next) {
        if (ENTRY(link)->data == data) {
            is_loss |= ENTRY(link)->is_deferred && ENTRY(link)->serial > data->stored_serial;
            end_deferred(ENTRY(link));
        }
    }
    if (is_loss) {
        writeback_note_loss(data, error);
        mount_tick_at(data->mount, 0);
    }
}

/* --- Waits */

/* B3. A file that was refused gets one more attempt, at once. */
static void force(struct mount *mount)
{
    LIST_FOR(link, &mount->pool.backlog.entries)
    {
        struct entry *entry = ENTRY(link);
        if (entry->failures_max == 0) {
            entry->failures_max = entry->data->failures + 1;
            entry->data->retry_us = 1;
            mount_tick_at(mount, 0);
        }
    }
}

static bool is_full(const struct backlog *self)
{
    return self->entry_count >= ENTRIES_MAX || self->bytes >= BYTES_MAX;
}

bool backlog_blocks_writes(struct mount *mount)
{
    struct backlog *self = &mount->pool.backlog;
    if (is_full(self)) {
        self->has_blocked_writes = true;
        force(mount);
    }
    return is_full(self);
}

struct data *backlog_next(const struct mount *mount, const struct inode *inode, uint64_t *cursor,
                          uint64_t last)
{
    LIST_FOR(link, &mount->pool.backlog.entries)
    {
        const struct entry *entry = ENTRY(link);
        if (entry->serial > *cursor && entry->serial <= last &&
            entry->serial > entry->data->stored_serial && data_is_dirty(entry->data) &&
            inode_is_within(entry->data->inode, inode)) {
            *cursor = entry->serial;
            return entry->data;
        }
    }
    return NULL;
}

bool backlog_has(const struct mount *mount, const struct inode *inode)
{
    return backlog_next(mount, inode, &(uint64_t){ 0 }, UINT64_MAX) != NULL;
}

unsigned backlog_count(const struct mount *mount, uint64_t last)
{
    unsigned count = 0;
    LIST_FOR(link, &mount->pool.backlog.entries)
    {
        count += ENTRY(link)->serial <= last;
    }
    return count;
}

static struct wait *add_wait(struct mount *mount, struct wait model)
{
    struct wait *wait = mem_alloc(sizeof *wait);
    *wait = model;
    wait->serial = ++mount->pool.last_serial;
    list_append(&mount->pool.backlog.waits, &wait->link);
    return wait;
}

static void end_wait(struct wait *wait, int error)
{
    struct wait ended = *wait;
    list_remove(&wait->link);
    free(wait);
    ended.done(ended.arg, error);
}

void data_await_closed(struct mount *mount, data_done done, void *arg)
{
    uint64_t doubts = write_guard_doubts(mount->cairn);
    bool is_empty = mount->pool.backlog.entry_count == 0 && mount->pool.unlinks.count == 0;
    if (is_empty && write_guard_is_settled(mount->cairn, doubts)) {
        done(arg, 0);
    } else {
        add_wait(mount, (struct wait){ .doubts = doubts, .done = done, .arg = arg });
        mount_tick_at(mount, 0);
        force(mount);
    }
}

static void cancel(struct op *op)
{
    uint64_t limit_us =
        op->mount->pool.backlog.progress_us + (uint64_t)op->mount->timeout_ms * 1000;
    int error = op->is_expired ? EIO : EINTR;
    op->is_expired = false;
    if (error == EIO && clock_now_us() < limit_us) {
        op->ends_us = limit_us;
    } else {
        end_wait(op->awaited, error);
    }
}

void op_await_deferred(struct op *op, data_done done, op_step step)
{
    if (op->mount->pool.backlog.deferred_count == 0) {
        op->step = step;
        done(op, 0);
    } else {
        struct wait wait = { .is_for_deferred = true, .done = done, .arg = op };
        op_wait(op, step, OP_UNTIL_DEADLINE, cancel, add_wait(op->mount, wait));
    }
}

/* Returns a wait that has nothing of its kind ahead of it, or NULL. */
static struct wait *find_ended_wait(struct mount *mount)
{
    const struct backlog *self = &mount->pool.backlog;
    uint64_t first = UINT64_MAX;
    uint64_t first_deferred = UINT64_MAX;
    for (struct list *link = self->entries.next;
         link != &self->entries && first_deferred == UINT64_MAX; link = link->next) {
        first = first == UINT64_MAX ? ENTRY(link)->serial : first;
        first_deferred = ENTRY(link)->is_deferred ? ENTRY(link)->serial : first_deferred;
    }
    first = unlinks_oldest(mount) < first ? unlinks_oldest(mount) : first;
    LIST_FOR(link, &self->waits)
    {
        /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): end_wait unlinks what it frees */
        if (WAIT(link)->serial >= (WAIT(link)->is_for_deferred ? first_deferred : first)) {
            continue;
        }
        if (WAIT(link)->is_for_deferred ||
            write_guard_is_settled(mount->cairn, WAIT(link)->doubts)) {
            return WAIT(link);
        }
        mount_tick_at(mount, clock_now_us() + DOUBT_POLL_US); /* B7 */
    }
    return NULL;
}

static void end_waits(struct mount *mount)
{
    struct backlog *self = &mount->pool.backlog;
    for (struct wait *wait;
         !list_is_empty(&self->waits) && (wait = find_ended_wait(mount)) != NULL;) {
        if (wait->is_for_deferred) {
            struct op *op = wait->arg;
            op->ends_us += clock_now_us() - op->started_us; /* its own work is still to come */
        }
        end_wait(wait, 0);
    }
}

/* --- Time */

static bool is_over(const struct entry *entry)
{
    return entry->serial < entry->data->stored_serial || !data_needs_commit(entry->data);
}

static bool is_refusal(int error)
{
    return error != 0 && error != EIO && error != EBUSY && error != ENOMEM && error != EINTR &&
           error != EPROTO;
}

/* B3. Those who still write the file keep their changes, as if a lock had ended. */
static void settle_refusal(struct entry *entry)
{
    struct data *data = entry->data;
    int error = data->store_error;
    const char *reason = error == EDQUOT ? "quota" : error == ENOSPC ? "no-space" : "refused";
    bool is_forced = entry->failures_max != 0 && data->failures >= entry->failures_max;
    bool has_writers = data->writers > 0 && !data->mount->pool.backlog.is_ending;
    backlog_note_dropped(data, error);
    if (!has_writers && (is_forced || !error_lacks_room(error))) {
        writeback_note_gap(data);
        data_abandon(data, reason);
    } else if (is_forced) {
        if (data_has_bytes_to_store(data) && data_size(data) > 0) {
            data_rescue(data, reason); /* a copy, so the file is not damaged */
        }
        data_outlive_lock(data);
        backlog_note_superseded(data);
    }
}

static void wake(struct data *data)
{
    op_queue_wake(&data->progress);
}

void backlog_tick(struct mount *mount, uint64_t now_us)
{
    struct backlog *self = &mount->pool.backlog;
    bool is_behind_deferred = false;
    LIST_FOR_SAFE(link, &self->entries)
    {
        struct entry *entry = ENTRY(link);
        struct data *data = entry->data;
        bool is_idle = data->task == NULL && !data->is_in_background && data_can_be_stored(data);
        if (is_idle && !is_over(entry) && is_refusal(data->store_error)) {
            settle_refusal(entry);
        }
        if (is_over(entry)) {
            end_entry(self, entry);
            continue;
        }
        if (is_idle && (entry->is_deferred || !is_behind_deferred) && /* B4 */
            (data->failures == 0 || data->retry_us <= now_us)) {
            background_start(data);
        }
        is_behind_deferred |= entry->is_deferred;
    }
    end_waits(mount);
    if (self->has_blocked_writes && !is_full(self)) {
        self->has_blocked_writes = false;
        data_visit_all(mount, wake);
    }
}

static void close_for_end(struct data *data)
{
    if (data->closes == 0 && data_can_be_stored(data)) {
        backlog_add(data, BACKLOG_UNATTENDED);
    }
}

bool backlog_finish(struct mount *mount)
{
    struct backlog *self = &mount->pool.backlog;
    self->is_ending = true;
    data_visit_all(mount, close_for_end);
    force(mount);
    backlog_tick(mount, clock_now_us());
    return self->entry_count > 0;
}

static void save_at_end(struct data *data)
{
    if (data_needs_commit(data)) {
        data_save(data, "mount-ended");
        data->mount->pool.backlog.has_saved_at_end = true;
    }
}

bool backlog_end(struct mount *mount)
{
    data_visit_all(mount, save_at_end);
    return !mount->pool.backlog.has_saved_at_end;
}
