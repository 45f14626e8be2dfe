/* The operator of a host whose workers crash, and the checks of the mount's stops:
 *   the mount stops only if a crash has taken unstored changes, a change in flight or a lock, or
 *   the
 *   bytes of an open file that was removed or rewritten
 *   after the acceptance, only a failed read stops it again
 *
 * The losses are taken from the worker's memory and from its replies, and not from its ledger. */
#include "fuse/file/data.h"
#include "fuse/recovery/mount_recovery.h"

/* syslog.h and base/logger.h both define these. */
#undef LOG_INFO
#undef LOG_DEBUG
#include "sim/mount/machine.h"

static bool has_unstored(const struct mount *mount)
{
    LIST_FOR(link, &mount->pool.all)
    {
        if (data_needs_commit(container_of(link, struct data, link))) {
            return true;
        }
    }
    return mount->pool.unlinks.count > 0;
}

void machine_note_unstored(struct machine *machine, const struct mount *mount)
{
    machine->had_unstored = has_unstored(mount);
}

static bool has_lock(const struct mount *mount)
{
    LIST_FOR(link, &mount->pool.all)
    {
        const struct data *data = container_of(link, struct data, link);
        if (data->inode->lockers != NULL) {
            return true;
        }
    }
    return !fence_is_open(&mount->fence);
}

/* The next worker cannot know of a store that has ended since the last reply. */
void machine_note_crash(struct machine *machine, const struct mount *mount)
{
    machine->has_lost |= machine->had_unstored || has_unstored(mount);
    machine->had_unstored = false;
    machine->has_lost_lock |= has_lock(mount);
}

/* Only a workload with scripts says when one has a file open that is gone. */
void machine_note_failed_call(struct machine *machine, uint64_t handle, bool is_read)
{
    bool is_old = handle >> LEDGER_WORKER_SHIFT < machine->crashes;
    bool may_be_gone = machine->scripts == 0 || machine->scripts_with_old_file > 0;
    machine->has_lost |=
        is_old && may_be_gone && (is_read || machine->crashes > machine->accepted_crashes);
}

void machine_note_stop(struct machine *machine, struct mount *mount)
{
    machine->is_stopped = ledger_totals(mount->ledger)->is_stopped;
}

void machine_operate(struct machine *machine, struct mount *mount)
{
    machine_note_stop(machine, mount);
    if (machine->is_stopped && !machine->has_lost && !machine->has_lost_lock) {
        machine->violated(machine->ctx, machine->accepted_crashes == machine->crashes
                                            ? "crash: the mount stops after the acceptance"
                                            : "crash: the mount stops without a loss");
    }
    if (machine->scripts == 0) {
        recovery_accept(mount, 0);
        machine->accepted_crashes = machine->crashes;
        machine->has_lost = machine->is_stopped = false;
        machine->has_lost_lock &= !fence_is_open(&mount->fence);
    }
}
