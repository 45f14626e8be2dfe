/* Restores a mount from the ledger.
 *
 * The new worker can die at any point too. So restoring leaves the records in place, and one that
 * turns into others goes only after those are written. At worst, a loss is then reported twice. */
#include "recovery_private.h"

#include <inttypes.h>

#include "base/mem.h"
#include "fuse/file/damage.h"
#include "fuse/file/unstored.h"
#include "fuse/file/writeback.h"
#include "fuse/inode/inode_record.h"
#include "fuse/inode/knode_record.h"

enum { SWEEP_EVERY_US = 1000 * 1000 };

/* --- Losses */

static void count_losses(struct mount *mount, uint64_t count)
{
    struct ledger_totals *totals = ledger_totals(mount->ledger);
    totals->lost_us = clock_now_us();
    totals->lost_files += count;
    mount->pool.dropped_count += count; /* a waiting umount must fail */
    totals->dropped_count = mount->pool.dropped_count;
}

void recovery_note_loss(struct mount *mount, const char *path)
{
    host_log(LOG_ERR, "changes lost path=%s reason=crash", path);
    count_losses(mount, 1);
}

/* An inode is freed only after its changes are stored or dropped. Their record can outlast it. */
static void log_loss(void *arg, uint64_t number, const void *body)
{
    struct mount *mount = arg;
    const struct inode *inode = inode_find(&mount->inodes, number);
    if (inode != NULL) {
        char *path = knode_find_path(mount, inode);
        recovery_note_loss(mount, path);
        mem_free(path);
    }
}

static void log_unsaved(struct mount *mount)
{
    struct ledger_totals *totals = ledger_totals(mount->ledger);
    if (totals->unsaved_files > 0) {
        host_log(LOG_ERR, "files that waited for the rescue directory are lost count=%" PRIu64,
                 totals->unsaved_files);
        count_losses(mount, totals->unsaved_files);
        totals->unsaved_files = 0;
    }
}

static void lose(struct mount *mount, enum ledger_kind kind, uint64_t number,
                 const struct unstored_record *record)
{
    const struct inode *inode = inode_find(&mount->inodes, number);
    uint32_t count = record->session_count;
    if (!record->is_blank && !stop_is_on(mount)) { /* the search reads /proc */
        pid_t hit = count > 0 ? bans_find_member(record->sessions[count - 1], record->thread) : 0;
        stop_note_loss(mount, stop_last_crash(mount), hit);
    }
    for (uint32_t i = 0; i < count; i++) {
        bans_add(mount, record->sessions[i], record->thread, BAN_USE);
    }
    if (!record->is_blank && inode != NULL) {
        char *path = knode_find_path(mount, inode);
        bool has_name = kind == LEDGER_UNLINK || !inode->is_detached;
        stop_add_file(mount, stop_identify(inode, has_name), path);
        mem_free(path);
    }
    ledger_drop(mount->ledger, kind, number);
}

static void lose_changes(void *mount, uint64_t number, const void *record)
{
    lose(mount, LEDGER_UNSTORED, number, record);
}

static void lose_unlink(void *mount, uint64_t number, const void *record)
{
    lose(mount, LEDGER_UNLINK, number, record);
}

/* --- Starting */

/* The ban of init's session, or of one that began outside this PID namespace, would never end. */
static void check_writers(void *arg, uint64_t number, const void *body)
{
    const struct unstored_record *record = body;
    for (uint32_t i = 0; i < record->session_count; i++) {
        if (record->sessions[i] <= 1) {
            *(const char **)arg = "a process that has lost changes is hidden, or in init's session";
        }
    }
}

static void restore_tree(struct mount *mount, struct ledger *ledger)
{
    mount->ledger = mount->inodes.ledger = ledger;
    mount->virtual_count = inode_restore_all(&mount->inodes);
    knode_restore_all(mount);
}

static void inherit(void *arg, uint64_t unique, const void *body)
{
    struct recovery *self = arg;
    self->inherited[self->inherited_count++] = unique;
}

const char *recovery_start(struct mount *mount, struct ledger *ledger, int fd,
                           const char *mountpoint)
{
    const char *doubt = ledger_flaw(ledger);
    ledger_visit(ledger, LEDGER_UNSTORED, check_writers, (void *)&doubt);
    ledger_visit(ledger, LEDGER_UNLINK, check_writers, (void *)&doubt);
    if (doubt != NULL) {
        return doubt;
    }
    struct ledger_totals *totals = ledger_totals(ledger);
    totals->started_us = totals->started_us != 0 ? totals->started_us : mount->started_us;
    mount->started_us = totals->started_us;
    mount->pool.dropped_count = totals->dropped_count;

    struct recovery *self = mount->recovery = MEM_NEW(struct recovery);
    self->fd = fd;
    self->mountpoint = mountpoint;
    list_init(&self->held);
    requests_take_over(ledger, fd);
    self->inherited = mem_alloc((ledger_count(ledger, LEDGER_REQUEST) + 1) * sizeof(uint64_t));
    ledger_visit(ledger, LEDGER_REQUEST, inherit, self);

    restore_tree(mount, ledger);
    damage_restore(mount);
    writeback_restore(mount);
    ledger_visit(ledger, LEDGER_UNSTORED, lose_changes, mount);
    ledger_visit(ledger, LEDGER_UNLINK, lose_unlink, mount);
    if (totals->unsaved_files > 0) {
        stop_note_loss(mount, stop_last_crash(mount), 0);
    }
    log_unsaved(mount);
    handles_retire(mount);
    inode_end_restoring(&mount->inodes);
    fence_restore(mount);
    runs_restore(&mount->runs, ledger);
    return NULL;
}

void recovery_finish(struct mount *mount)
{
    const struct ledger_totals *totals = ledger_totals(mount->ledger);
    handles_drop_pages(mount);
    if (totals->recoveries > 0) {
        host_log(LOG_WARNING,
                 "the mount has recovered recoveries=%" PRIu64 " lost_files=%" PRIu64
                 " known_files=%zu ledger_bytes=%zu",
                 totals->recoveries, totals->lost_files, mount->knodes.by_number.count,
                 ledger_used_bytes(mount->ledger));
    }
}

static void sweep_event_children(struct ledger *ledger)
{
    for (int i = 0; i < LEDGER_EVENT_CHILDREN; i++) {
        _Atomic pid_t *child = &ledger_totals(ledger)->event_children[i];
        if (child != ledger_event_child(ledger) && *child != 0 && !process_exists(*child)) {
            *child = 0;
        }
    }
}

/* The ids of runs and sessions that have ended must leave the ledger before they are used again. */
void recovery_tick(struct mount *mount, uint64_t now_us)
{
    struct recovery *self = mount->recovery;
    unstored_settle(mount);
    if (mount->runs.first == NULL && ledger_totals(mount->ledger)->recoveries == 0) {
        return;
    }
    if (now_us >= self->swept_us + SWEEP_EVERY_US) {
        self->swept_us = now_us;
        runs_sweep(&mount->runs);
        bans_sweep(mount);
        sweep_event_children(mount->ledger);
    }
    mount_tick_at(mount, self->swept_us + SWEEP_EVERY_US);
}

void recovery_log_losses(struct mount *mount, struct ledger *ledger)
{
    if (ledger_flaw(ledger) == NULL) {
        inode_table_init(&mount->inodes);
        knode_table_init(mount);
        restore_tree(mount, ledger);
        ledger_visit(ledger, LEDGER_UNSTORED, log_loss, mount);
        ledger_visit(ledger, LEDGER_UNLINK, log_loss, mount);
        log_unsaved(mount);
    }
}
