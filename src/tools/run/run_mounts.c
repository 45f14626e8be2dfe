/* Which cluster a run uses, and its registration with the host's mounts.
 *
 * Besides the working directory's mount, it registers only with mounts whose line in the mount table
 * has an endpoint of the cluster. A mount of another cluster is never touched: the undo could not cover it, and it may
 * be hung. The exception is a line without endpoints (":/PREFIX"): that mount is asked for them. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fsformat/run_ioctl.h"
#include "tools/history/ctl_path.h"
#include "tools/run/run.h"

/* Whether a `cairn` command without options would use this cluster. */
static bool are_default(const char *endpoints)
{
    const char *const none[SETTING_COUNT] = { NULL };
    struct ctl plain = { 0 };
    ctl_find_cluster(&plain, none);
    bool is_shared = path_share_endpoint(plain.endpoints, endpoints);
    ctl_free_cluster(&plain);
    return is_shared;
}

bool run_find_directory(struct run *run)
{
    enum mount_path_status status = mount_path_find(&run->mounts, ".", &run->directory);
    if (status != MOUNT_PATH_OK && status != MOUNT_PATH_ELSEWHERE) {
        ctl_fail(CAIRN_USAGE, "cannot run in this directory: %s", mount_path_status_text(status));
        return false;
    }
    run->is_on_mount = status == MOUNT_PATH_OK;
    if (run->is_on_mount && path_use_endpoints(run->ctl, &run->directory) != 0) {
        return false;
    }
    run->names_endpoints = !are_default(run->ctl->endpoints);
    return true;
}

/* Returns 0 or an errno. */
static int ask_mount(const char *directory, unsigned long command, void *argument)
{
    int fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int error = fd < 0 || ioctl(fd, command, argument) != 0 ? errno : 0;
    if (fd >= 0) {
        close(fd);
    }
    return error;
}

static int register_at(const char *directory, const char *label)
{
    struct run_registration registration = { .pid = getpid() };
    snprintf(registration.label, sizeof registration.label, "%s", label);
    return ask_mount(directory, RUN_IOCTL_REGISTER, &registration);
}

static const char *explain(int error)
{
    switch (error) {
    case ENOTTY:
    case ENOSYS:
        return "its cairn-fuse is older than 0.3.0; upgrade it, stop its programs, and mount again";
    case EPROTONOSUPPORT:
        return "it has not yet seen that all nodes run 0.3.0; write a file there, and try again";
    case ESRCH:
        return "its cairn-fuse cannot see this process; run both in the same PID namespace, or "
               "cairn-fuse in an outer one";
    case EUSERS:
        return "it has too many runs; wait until one has ended";
    default:
        return strerror(error);
    }
}

static bool is_of_cluster(const struct run *run, const struct mount_path_entry *mount)
{
    char endpoints[MOUNT_SOURCE_BYTES_MAX];
    mount_path_endpoints(mount, endpoints);
    return mount->is_cairn &&
           (path_share_endpoint(endpoints, run->ctl->endpoints) ||
            (run->is_on_mount && path_share_endpoint(endpoints, run->directory.endpoints)));
}

bool run_register(const struct run *run)
{
    const struct mount_path_entry *own = run->is_on_mount ? run->directory.mount : NULL;
    int error = own ? register_at(".", run->label) : 0;
    if (error != 0) {
        ctl_fail(error == ESRCH || error == EUSERS ? CAIRN_FAILED : CAIRN_UNSUPPORTED,
                 "cannot label the writes to %s: %s", own->mountpoint, explain(error));
        return false;
    }
    if (own && path_check_cluster(run->ctl, &run->directory) != 0) {
        return false;
    }
    for (size_t i = 0; i < run->mounts.count; i++) {
        const struct mount_path_entry *mount = &run->mounts.entries[i];
        if (!is_of_cluster(run, mount) || (own && mount->device == own->device)) {
            continue;
        }
        error = register_at(mount->mountpoint, run->label);
        /* The command cannot write to a dead mount or to another user's private one either. */
        bool is_unusable = error == ENOTCONN || (error == EACCES && mount->owner != geteuid());
        if (error != 0 && !is_unusable) {
            ctl_warn("writes to %s will not be labelled: %s", mount->mountpoint, explain(error));
        }
    }
    return true;
}

bool run_settle(const struct run *run)
{
    bool is_settled = true;
    for (size_t i = 0; i < run->mounts.count; i++) {
        const struct mount_path_entry *mount = &run->mounts.entries[i];
        /* The command may have removed the working directory, so this asks at the mountpoint. Other
         * errors than a timeout or a signal come from a mount that is older, gone or private. */
        int error =
            is_of_cluster(run, mount) ? ask_mount(mount->mountpoint, RUN_IOCTL_SETTLE, NULL) : 0;
        if (error == EIO || error == EINTR) {
            ctl_warn("%s has not stored all changes yet; to wait for them, run: sync %s",
                     mount->mountpoint, mount->mountpoint);
            is_settled = false;
        }
    }
    return is_settled;
}
