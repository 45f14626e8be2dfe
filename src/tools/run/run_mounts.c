/* Which cluster a run uses, and its registration with the host's mounts.
 *
 * A mount belongs to the cluster if its line in the mount table has one of the cluster's endpoints.
 * Every other mount is asked for its cluster's id, by a thread, because it may be hung. The run
 * starts without those that do not answer in time. A mount through which the command has written has
 * answered by the end, so the warning is left until then. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "client/file_access.h"
#include "fsformat/run_ioctl.h"
#include "tools/history/ctl_path.h"
#include "tools/lock/job.h"
#include "tools/run/run.h"

enum { PROBE_WAIT_MS = 2000 };
enum probe_answer { PROBE_OTHER, PROBE_SILENT, PROBE_OURS };

struct run_probe {
    struct mountinfo_entry mount; /* only a copy of the mountpoint */
    char cluster[FILE_ACCESS_CLUSTER_BYTES];
    _Atomic enum probe_answer answer;
    bool is_used; /* it was known to be of the cluster before the command started */
};

bool run_find_directory(struct run *run)
{
    enum mount_path_status status = mount_path_find(&run->mounts, ".", &run->directory);
    if (status != MOUNT_PATH_OK && status != MOUNT_PATH_ELSEWHERE) {
        ctl_fail(CAIRN_USAGE, "cannot run in this directory: %s", mount_path_status_text(status));
        return false;
    }
    run->is_on_mount = status == MOUNT_PATH_OK;
    return !run->is_on_mount || path_use_endpoints(run->ctl, &run->directory) == 0;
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
    case EPROTONOSUPPORT:
        return "it has not reached the cluster yet; write a file there, and try again";
    case ESRCH:
        return "its cairn-fuse cannot see this process; run both in the same PID namespace, or "
               "cairn-fuse in an outer one";
    case EUSERS:
        return "it has too many runs; wait until one has ended";
    default:
        return strerror(error);
    }
}

static bool shows_endpoint(const struct run *run, const struct mountinfo_entry *mount)
{
    char endpoints[MOUNT_SOURCE_BYTES_MAX];
    snprintf(endpoints, sizeof endpoints, "%.*s", (int)strcspn(mount->source, "/"), mount->source);
    return !mount_path_hides_endpoints(mount) &&
           (path_share_endpoint(endpoints, run->ctl->endpoints) ||
            (run->is_on_mount && path_share_endpoint(endpoints, run->directory.endpoints)));
}

static void *ask_for_cluster(void *arg)
{
    struct run_probe *probe = arg;
    char its[FILE_ACCESS_CLUSTER_BYTES];
    bool is_ours =
        mount_path_cluster(&probe->mount, its, sizeof its) && strcmp(its, probe->cluster) == 0;
    probe->answer = is_ours ? PROBE_OURS : PROBE_OTHER;
    return NULL;
}

static void probe_mounts(struct run *run)
{
    static struct run_probe *volatile probes; /* never freed: a thread may wait until the exit */
    run->probes = probes = mem_zalloc((run->mounts.count + 1) * sizeof *probes);
    for (size_t i = 0; i < run->mounts.count; i++) {
        const struct mountinfo_entry *mount = &run->mounts.entries[i];
        struct run_probe *probe = &probes[i];
        if (!mount->is_cairn) {
            continue;
        }
        if (shows_endpoint(run, mount) ||
            (run->is_on_mount && mount->device == run->directory.mount->device)) {
            probe->answer = PROBE_OURS;
            continue;
        }
        probe->mount.mountpoint = mem_printf("%s", mount->mountpoint);
        file_access_cluster(ctl_open(run->ctl), probe->cluster);
        probe->answer = PROBE_SILENT;
        if (!job_start_thread(ask_for_cluster, probe)) {
            ctl_warn("writes to %s will not be labelled: cannot start a thread", mount->mountpoint);
            probe->answer = PROBE_OTHER;
        }
    }
    uint64_t until_ms = job_now_ms() + PROBE_WAIT_MS;
    for (size_t i = 0; i < run->mounts.count; i++) {
        while (probes[i].answer == PROBE_SILENT && job_now_ms() < until_ms) {
            poll(NULL, 0, 1);
        }
        probes[i].is_used = probes[i].answer == PROBE_OURS;
    }
}

bool run_register(struct run *run)
{
    const struct mountinfo_entry *own = run->is_on_mount ? run->directory.mount : NULL;
    int error = own ? register_at(".", run->label) : 0;
    if (error != 0) {
        ctl_fail(error == ESRCH || error == EUSERS ? CAIRN_FAILED : CAIRN_UNSUPPORTED,
                 "cannot label the writes to %s: %s", own->mountpoint, explain(error));
        return false;
    }
    if (own && path_check_cluster(run->ctl, &run->directory) != 0) {
        return false;
    }
    probe_mounts(run);
    for (size_t i = 0; i < run->mounts.count; i++) {
        const struct mountinfo_entry *mount = &run->mounts.entries[i];
        if (!run->probes[i].is_used || (own && mount->device == own->device)) {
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

enum run_storage run_settle(const struct run *run)
{
    enum run_storage storage = RUN_STORED;
    for (size_t i = 0; i < run->mounts.count; i++) {
        const struct mountinfo_entry *mount = &run->mounts.entries[i];
        if (!run->probes[i].is_used && run->probes[i].answer == PROBE_OURS) {
            ctl_warn("writes to %s were not labelled: it did not answer when the run began",
                     mount->mountpoint);
        }
        /* The command may have removed the working directory, so this asks at the mountpoint. Other
         * errors than those below come from a mount that is gone or private. */
        int error =
            run->probes[i].is_used ? ask_mount(mount->mountpoint, RUN_IOCTL_SETTLE, NULL) : 0;
        if (error == ENOTRECOVERABLE) {
            ctl_fail(CAIRN_FAILED,
                     "the command's changes in %s may be lost, because a crash has stopped that "
                     "mount or failed a call; see the mount's log",
                     mount->mountpoint);
            storage = RUN_LOST;
        } else if (error == EIO || error == EINTR) {
            ctl_warn("%s has not stored all changes yet; to wait for them, run: sync %s",
                     mount->mountpoint, mount->mountpoint);
            storage = storage == RUN_LOST ? RUN_LOST : RUN_PENDING;
        }
    }
    return storage;
}
