/* Answers the queries of unmount_query.h. The caller does the waiting, so the mount keeps no state
 * for an unmount that fails or is interrupted.
 *
 * An open file keeps the daemon running, whether or not it makes the unmount fail. So its changes
 * count as pending only while the machine shuts down. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "client/file_access.h"
#include "fuse/file/background.h"
#include "fuse/file/backlog.h"
#include "fuse/file/safety_copy.h"
#include "fuse/file/unlinks.h"
#include "fuse/file/writeback.h"
#include "fuse/names/dir_time.h"
#include "fuse/sys/rescuer.h"
#include "fuse/sys/system.h"
#include "handlers.h"
#include "unmount_query.h"

enum { SENDING_US = 1000 * 1000 };

static bool is_open_and_unstored(const struct data *data)
{
    return data->closes == 0 && data_needs_commit(data);
}

static bool is_pending_open(const struct data *data)
{
    return is_open_and_unstored(data) && system_state() != SYSTEM_RUNNING;
}

/* The backlog does this for closed files. */
static void store(struct data *data)
{
    if (is_open_and_unstored(data) && system_state() == SYSTEM_STOPPING && data->failures == 0 &&
        background_is_due_for_snapshot(data)) {
        background_start(data);
    }
}

static void copy(struct data *data)
{
    if (data->closes > 0 || is_pending_open(data)) {
        safety_copy_make(data, "unmount");
    }
}

static uint64_t count_pending(const struct mount *mount, uint64_t serial)
{
    uint64_t count = backlog_count(mount, serial);
    LIST_FOR(link, &mount->pool.all)
    {
        count += is_pending_open(container_of(link, struct data, link));
    }
    return count + (unlinks_oldest(mount) <= serial ? mount->pool.unlinks.count : 0);
}

static void answer(fuse_req_t request, uint64_t serial, bool copies)
{
    struct mount *mount = mount_of(request);
    bool is_tidying = dir_time_flush(mount, UINT64_MAX);
    data_visit_all(mount, store);
    if (copies) {
        data_visit_all(mount, copy);
    }
    enum rescue_progress rescue = rescue_progress();
    struct unmount_status status = {
        .serial = serial,
        .pending = count_pending(mount, serial),
        .dropped = mount->pool.dropped_count,
        .flags = (file_access_idle_us(mount->cairn) < SENDING_US ? UNMOUNT_IS_SENDING : 0) |
                 (is_tidying ? UNMOUNT_IS_TIDYING : 0) |
                 (rescue == RESCUE_WRITING ? UNMOUNT_IS_SAVING : 0) |
                 (rescue == RESCUE_STUCK ? UNMOUNT_CANNOT_SAVE : 0) |
                 (writeback_has_unreported_loss(mount) ? UNMOUNT_HAS_FAILURE : 0),
    };
    snprintf(status.rescue_directory, sizeof status.rescue_directory, "%s", rescue_path());
    fuse_reply_buf(request, (const char *)&status, sizeof status);
}

bool unmount_take_xattr(fuse_req_t request, const char *name, size_t size)
{
    uint64_t serial;
    if (size != sizeof(struct unmount_status)) {
        return false;
    }
    bool copies = sscanf(name, UNMOUNT_COPY_XATTR "%19" SCNu64, &serial) == 1;
    if (!copies && sscanf(name, UNMOUNT_STORE_XATTR "%19" SCNu64, &serial) != 1) {
        return false;
    }
    if (system_is_owner(fuse_req_ctx(request)->uid)) {
        answer(request, serial != 0 ? serial : mount_of(request)->pool.last_serial, copies);
    } else {
        fuse_reply_err(request, EPERM);
    }
    return true;
}
