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

/* A new, empty file is not lost if reopen.c has created it again. */
static void lose_changes(void *arg, uint64_t number, const void *body)
{
    struct mount *mount = arg;
    const struct unstored_record *record = body;
    const struct inode *inode = inode_find(&mount->inodes, number);
    bool is_back = inode != NULL && inode->data != NULL && data_is_unstored(inode->data);
    if (!record->is_blank || (record->is_new && !is_back)) {
        stop_note_loss(mount, stop_last_crash(mount), record->thread);
        if (inode != NULL) {
            stop_add_file(mount, inode, !inode->is_detached);
        }
    }
    if (inode != NULL) {
        unstored_touch(mount, inode); /* the record goes after those of the file's handles */
    } else {
        ledger_drop(mount->ledger, LEDGER_UNSTORED, number);
    }
}

static void lose_unlink(void *arg, uint64_t number, const void *body)
{
    struct mount *mount = arg;
    const struct inode *inode = inode_find(&mount->inodes, number);
    stop_note_loss(mount, stop_last_crash(mount), ((const struct unstored_record *)body)->thread);
    if (inode != NULL) {
        stop_add_file(mount, inode, true);
    }
    ledger_drop(mount->ledger, LEDGER_UNLINK, number);
}

/* --- Starting */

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
    runs_restore(&mount->runs, ledger);
    reopen_all(mount);
    ledger_visit(ledger, LEDGER_UNSTORED, lose_changes, mount);
    ledger_visit(ledger, LEDGER_UNLINK, lose_unlink, mount);
    if (totals->unsaved_files > 0) {
        stop_note_loss(mount, stop_last_crash(mount), 0);
    }
    log_unsaved(mount);
    handles_settle(mount);
    inode_end_restoring(&mount->inodes);
    return NULL;
}

void recovery_finish(struct mount *mount)
{
    const struct ledger_totals *totals = ledger_totals(mount->ledger);
    reopen_drop_pages(mount);
    if (totals->recoveries > 0) {
        host_log(LOG_WARNING,
                 "the mount has recovered recoveries=%" PRIu64 " lost_files=%" PRIu64
                 " known_files=%zu ledger_bytes=%zu",
                 totals->recoveries, totals->lost_files, mount->knodes.by_number.count,
                 ledger_used_bytes(mount->ledger));
    }
}

void recovery_use_cluster(struct mount *mount)
{
    mount->recovery->may_load = true;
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

/* The ids of processes that have ended must leave the ledger before they are used again. */
void recovery_tick(struct mount *mount, uint64_t now_us)
{
    struct recovery *self = mount->recovery;
    reopen_tick(mount);
    handles_settle(mount);
    if (mount->runs.first == NULL && ledger_totals(mount->ledger)->recoveries == 0) {
        return;
    }
    if (now_us >= self->swept_us + SWEEP_EVERY_US) {
        self->swept_us = now_us;
        runs_sweep(&mount->runs);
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
