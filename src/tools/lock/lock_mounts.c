/* Each mount has a thread that delivers the newest report, so that a mount which hangs delays
 * neither the others nor the lock's renewal. The thread opens the mount for each report: a
 * descriptor that stayed open would keep it from being unmounted.
 *
 * A report that arrives late is harmless. It has absolute times, and the mount holds the command's
 * changes back until it has a limit that lies in the future. */
#include "tools/lock/lock_mounts.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/mem.h"
#include "client/file_access.h"
#include "client/lock/lock.h"
#include "tools/cli/mount_path.h"
#include "tools/history/ctl_path.h"
#include "tools/lock/job.h"

enum { RETRY_MS = 50 };

struct courier {
    struct courier *next;
    struct lock_mounts *all;
    const struct mount_path_entry *mount;
    uint64_t delivered; /* the number of the last report that the mount has taken */
    int error;          /* of the last attempt; ETIMEDOUT before the first has ended */
    bool is_given_up;   /* by lock_mounts_warn */
};

struct lock_mounts {
    pthread_mutex_t mutex; /* for the report, its number, and the couriers' results */
    pthread_cond_t changed;
    struct lock_report report;
    uint64_t number;
    struct courier *couriers;
    struct mount_path_table table;
    const char *endpoints;
    atomic_bool is_closing; /* the inherited files */
};

/* Signals must interrupt the main thread, so the new one blocks them. */
static bool start_thread(void *(*run)(void *), void *arg)
{
    sigset_t blocked, before;
    pthread_t thread;
    sigfillset(&blocked);
    pthread_sigmask(SIG_BLOCK, &blocked, &before);
    bool is_started = pthread_create(&thread, NULL, run, arg) == 0;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (is_started) {
        pthread_detach(thread);
    }
    return is_started;
}

/* Returns 0 or an errno. The ioctl comes first, because mounts of 0.4.0 know only that. */
static int deliver_at(const char *path, const struct lock_report *report)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0 && (errno == EACCES || errno == ENOTDIR)) {
        char name[LOCK_XATTR_BYTES];
        lock_xattr_pack(report, name);
        return getxattr(path, name, NULL, 0) < 0 ? errno : 0;
    }
    int error = fd < 0 || ioctl(fd, LOCK_IOCTL_REPORT, report) != 0 ? errno : 0;
    if (fd >= 0) {
        close(fd);
    }
    return error;
}

/* Tries the ways by which the command can reach the mount: its mount points, and the working
 * directory. Returns EACCES if none of them is open to this user. */
static int deliver(const struct courier *self, const struct lock_report *report)
{
    const struct mount_path_table *table = &self->all->table;
    dev_t device = self->mount->device;
    struct stat here;
    int error = EACCES;
    for (size_t i = 0; i < table->count && error == EACCES; i++) {
        if (table->entries[i].is_cairn && table->entries[i].device == device) {
            error = deliver_at(table->entries[i].mountpoint, report);
        }
    }
    if (error == EACCES && stat(".", &here) == 0 && here.st_dev == device) {
        error = deliver_at(".", report);
    }
    return error;
}

/* EIO means that the mount cannot reach the cluster now. */
static bool is_final(int error)
{
    return error != 0 && error != EAGAIN && error != EIO && error != EINTR && error != ETIMEDOUT;
}

static void *run_courier(void *arg)
{
    struct courier *self = arg;
    struct lock_mounts *all = self->all;
    for (int error = 0; !is_final(error);) {
        pthread_mutex_lock(&all->mutex);
        while (self->delivered == all->number) {
            pthread_cond_wait(&all->changed, &all->mutex);
        }
        struct lock_report report = all->report;
        uint64_t number = all->number;
        pthread_mutex_unlock(&all->mutex);
        error = deliver(self, &report);
        pthread_mutex_lock(&all->mutex);
        self->error = error;
        self->delivered = error == 0 ? number : self->delivered;
        pthread_mutex_unlock(&all->mutex);
        if (error != 0) {
            poll(NULL, 0, RETRY_MS);
        }
    }
    return NULL;
}

static void add_courier(struct lock_mounts *all, const struct mount_path_entry *mount)
{
    for (const struct courier *other = all->couriers; other != NULL; other = other->next) {
        if (other->mount->device == mount->device) {
            return; /* a bind mount */
        }
    }
    struct courier *courier = mem_alloc(sizeof *courier);
    *courier = (struct courier){ all->couriers, all, mount, .error = ETIMEDOUT };
    all->couriers = courier;
    if (!start_thread(run_courier, courier)) {
        courier->error = ENOMEM;
    }
}

struct lock_mounts *lock_mounts_start(struct ctl *ctl)
{
    static struct lock_mounts all = { .mutex = PTHREAD_MUTEX_INITIALIZER,
                                      .changed = PTHREAD_COND_INITIALIZER };
    all.endpoints = ctl->endpoints;
    all.report.pid = getpid();
    file_access_cluster(ctl_open(ctl), all.report.cluster);
    mount_path_table_init(&all.table);
    for (size_t i = 0; i < all.table.count; i++) {
        if (all.table.entries[i].is_cairn) {
            add_courier(&all, &all.table.entries[i]);
        }
    }
    return all.couriers != NULL ? &all : NULL;
}

/* Whether the descriptor is a file on a mount that has taken a report. */
static bool is_on_mount(struct lock_mounts *all, int fd)
{
    struct stat file;
    bool is_found = false;
    if (fstat(fd, &file) != 0) {
        return errno != EBADF; /* a mount that cannot reach the cluster, or a removed file */
    }
    pthread_mutex_lock(&all->mutex);
    for (const struct courier *at = all->couriers; at != NULL; at = at->next) {
        is_found |= at->mount->device == file.st_dev && at->delivered != 0;
    }
    pthread_mutex_unlock(&all->mutex);
    return is_found && S_ISREG(file.st_mode);
}

/* If the close fails, the mount keeps the file, and says so in its answer to the last report. */
static void replace_output(struct lock_mounts *all, int fd, int nothing)
{
    int flags = fcntl(fd, F_GETFL);
    if (flags >= 0 && (flags & O_ACCMODE) != O_RDONLY && is_on_mount(all, fd)) {
        dup2(nothing, fd);
    }
}

static void *close_output(void *arg)
{
    struct lock_mounts *all = arg;
    int nothing = open("/dev/null", O_WRONLY | O_CLOEXEC);
    DIR *descriptors = nothing >= 0 ? opendir("/proc/self/fd") : NULL;
    for (const struct dirent *at; descriptors != NULL && (at = readdir(descriptors)) != NULL;) {
        if (at->d_name[0] != '.') {
            replace_output(all, (int)strtol(at->d_name, NULL, 10), nothing);
        }
    }
    if (descriptors != NULL) {
        closedir(descriptors);
    }
    if (nothing >= 0) {
        close(nothing);
    }
    atomic_store(&all->is_closing, false);
    return NULL;
}

void lock_mounts_close_output(struct lock_mounts *mounts)
{
    if (mounts == NULL) {
        return;
    }
    atomic_store(&mounts->is_closing, true);
    if (!start_thread(close_output, mounts)) {
        close_output(mounts);
    }
}

bool lock_mounts_is_closing(struct lock_mounts *mounts)
{
    return mounts != NULL && atomic_load(&mounts->is_closing);
}

void lock_mounts_report(struct lock_mounts *mounts, const struct cairn_lock *lock,
                        enum lock_ioctl_state state)
{
    if (mounts == NULL) {
        return;
    }
    struct lock_report *report = &mounts->report;
    pthread_mutex_lock(&mounts->mutex);
    if (report->state != state || report->until_nodes_us != lock_nodes_until_us(lock)) {
        uint64_t now_ms = job_now_ms(); /* first, so that a pause makes the limit earlier */
        report->until_boot_us = (now_ms + cairn_lock_left_ms(lock)) * 1000;
        report->until_nodes_us = lock_nodes_until_us(lock);
        report->state = state;
        mounts->number++;
        pthread_cond_broadcast(&mounts->changed);
    }
    pthread_mutex_unlock(&mounts->mutex);
}

enum lock_mounts_status lock_mounts_status(struct lock_mounts *mounts)
{
    enum lock_mounts_status status = LOCK_MOUNTS_DONE;
    if (mounts == NULL) {
        return status;
    }
    pthread_mutex_lock(&mounts->mutex);
    for (const struct courier *at = mounts->couriers; at != NULL; at = at->next) {
        bool is_done = at->delivered == mounts->number || is_final(at->error) ||
                       (at->is_given_up && at->delivered == 0);
        if (at->error == EAGAIN) {
            status = LOCK_MOUNTS_STORING;
        } else if (!is_done && status == LOCK_MOUNTS_DONE) {
            status = LOCK_MOUNTS_SILENT;
        }
    }
    pthread_mutex_unlock(&mounts->mutex);
    return status;
}

bool lock_mounts_have_refused(struct lock_mounts *mounts)
{
    bool has_refused = false;
    if (mounts == NULL) {
        return false;
    }
    pthread_mutex_lock(&mounts->mutex);
    for (const struct courier *at = mounts->couriers; at != NULL; at = at->next) {
        has_refused |= at->error == ESTALE;
    }
    pthread_mutex_unlock(&mounts->mutex);
    return has_refused;
}

/* Returns NULL if the command cannot write there anyway, or if the mount shows another cluster. */
static const char *explain(const struct courier *courier)
{
    switch (courier->error) {
    case EXDEV:
    case ENOTCONN:
        return NULL;
    case EACCES:
        return courier->mount->owner == geteuid() ? strerror(EACCES) : NULL;
    case ENOTTY:
    case ENOSYS:
        return "its cairn-fuse is older than 0.4.0; upgrade it and mount again";
    case EOPNOTSUPP:
        return "this user cannot read its top directory, and its cairn-fuse is older than 0.5.0; "
               "upgrade it and mount again";
    case ESRCH:
        return "its cairn-fuse cannot see this process; run both in the same PID namespace, or "
               "cairn-fuse in an outer one";
    case EUSERS:
        return "too many commands hold locks there";
    case EIO:
    case ETIMEDOUT:
        return "it has not answered yet";
    default:
        return strerror(courier->error);
    }
}

void lock_mounts_warn(struct lock_mounts *mounts)
{
    if (mounts == NULL) {
        return;
    }
    pthread_mutex_lock(&mounts->mutex);
    for (struct courier *at = mounts->couriers; at != NULL; at = at->next) {
        char endpoints[MOUNT_SOURCE_BYTES_MAX];
        const char *source = at->mount->source;
        snprintf(endpoints, sizeof endpoints, "%.*s", (int)strcspn(source, "/"), source);
        at->is_given_up = at->delivered == 0;
        if (at->is_given_up && explain(at) != NULL &&
            (mount_path_hides_endpoints(at->mount) ||
             path_share_endpoint(endpoints, mounts->endpoints))) {
            ctl_warn("if the lock is lost, %s may still store the command's writes: %s",
                     at->mount->mountpoint, explain(at));
        }
    }
    pthread_mutex_unlock(&mounts->mutex);
}
