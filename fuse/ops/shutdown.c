/* A process that exits with unstored files waits in the kernel, where no signal reaches it. That is
 * right while the machine runs: nobody would see an error, so `job >out && rm source` would go on.
 * But a shutdown would spend all of systemd's timeouts on that process.
 *
 * So the mount fails its close, if all of this holds:
 *
 * S1. The close has waited for five seconds, in which no bulk data has moved. A process closes its
 *     files one by one, so those that follow a released one do not wait again.
 * S2. The machine is shutting down.
 * S3. All bytes that were unstored when the close began have a durable safety copy. That includes
 *     other files, such as those that the process has closed under `-o writeback`.
 *
 * The changes then stay in the backlog, as after any failed close. */
#include "shutdown.h"

#include "client/file_access.h"
#include "fuse/file/safety_copy.h"
#include "fuse/sys/caller.h"
#include "fuse/sys/rescuer.h"
#include "fuse/sys/system.h"

enum {
    PATIENCE_US = 5 * 1000 * 1000,
    SERIES_US = 1000 * 1000, /* between two closes of one exit */
    LOOK_AGAIN_US = 1000 * 1000,
    POLL_US = 20 * 1000,
};

static void look_at(struct mount *mount, uint64_t due_us)
{
    if (mount->shutdown.due_us == 0 || due_us < mount->shutdown.due_us) {
        mount->shutdown.due_us = due_us;
    }
    mount_tick_at(mount, mount->shutdown.due_us);
}

/* S1 */
static uint64_t patient_until_us(const struct mount *mount, uint64_t started_us)
{
    return started_us + (started_us < mount->shutdown.series_until_us ? 0 : PATIENCE_US);
}

/* With a short timeout, the close fails by itself. */
void shutdown_watch(struct mount *mount)
{
    if ((uint64_t)mount->timeout_ms * 1000 > PATIENCE_US) {
        look_at(mount, patient_until_us(mount, clock_now_us()));
    }
}

/* Returns the oldest close that holds up an exit (S1), or NULL. The kernel writes a mapping back in
 * nobody's name, so the mount cannot tell an exit from munmap there. */
static struct op *find_stuck(struct mount *mount, uint64_t now_us)
{
    bool is_silent = file_access_idle_us(mount->cairn) >= PATIENCE_US;
    struct op *oldest = NULL;
    for (struct op *op = mount->ops; op != NULL; op = op->next) {
        if (!op->is_close) {
            continue;
        }
        uint64_t until_us = patient_until_us(mount, op->started_us);
        look_at(mount, now_us < until_us ? until_us : now_us + LOOK_AGAIN_US);
        if (is_silent && now_us >= until_us && op->cancel != NULL &&
            (op->stores_mapping || caller_is_exiting(op->thread))) {
            oldest = op;
        }
    }
    return oldest;
}

static void copy(struct data *data)
{
    safety_copy_make(data, "shutdown");
}

/* S3. Other writers cannot delay a close for ever, because it causes only one round of copies. */
static bool has_copies(struct op *op)
{
    if (!op->has_made_copies) {
        op->has_made_copies = true;
        data_visit_all(op->mount, copy);
    }
    return rescue_progress() == RESCUE_DONE;
}

void shutdown_tick(struct mount *mount, uint64_t now_us)
{
    struct shutdown *self = &mount->shutdown;
    if (self->due_us == 0 || now_us < self->due_us) {
        mount_tick_at(mount, self->due_us != 0 ? self->due_us : UINT64_MAX);
        return;
    }
    self->due_us = 0;
    struct op *op = find_stuck(mount, now_us);
    if (op == NULL || system_state() != SYSTEM_STOPPING) { /* S2 */
        return;
    }
    look_at(mount, now_us + POLL_US);
    if (has_copies(op)) {
        host_log_once(LOG_WARNING,
                      "shutdown without the cluster: exiting processes no longer wait");
        self->series_until_us = now_us + SERIES_US;
        op->cancel(op);
    }
}
