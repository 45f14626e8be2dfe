/* Each mount has a thread that delivers the newest report, so that a mount which hangs delays
 * neither the others nor the lock's renewal. The thread opens the mount for each report: a
 * descriptor that stayed open would keep it from being unmounted.
 *
 * Each report goes to the mounts of that moment, so a new mount is fenced from the next report on.
 * A thread serves a device number, which the kernel gives to another mount after an unmount.
 *
 * A report that arrives late is harmless. It has absolute times, and the mount holds the command's
 * changes back until it has a limit that lies in the future.
 *
 * With --fence-mounts, the answers also show whether the command has *lost* a mount:
 *
 * L1. A mount that was fencing the command is dead, or refuses its changes. One that has recovered
 *     from a crash counts only once the command has used it, or if no other original one is left.
 * L2. An original mount is gone or replaced, and the command has written there, or no other original
 *     one is left. It may have died unnoticed, which looks the same as an orderly unmount. Other
 *     mounts may come and go.
 *
 * A loss is final. From then on, only the remaining original mounts accept the command's changes. */
#include "tools/lock/lock_mounts.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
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

enum { RETRY_MS = 50, PROBE_MS = 1000 };

struct courier {
    struct courier *next;
    struct lock_mounts *all;
    dev_t device;
    const struct mountinfo_entry *mount; /* NULL if it was made after the start */
    uint64_t delivered;            /* the number of the last report that the mount has taken */
    uint64_t settled;              /* the number of the last one that needs no further attempt */
    int error;                     /* of the last attempt; ETIMEDOUT before the first has ended */
    bool is_given_up;              /* by lock_mounts_check, or because it was made later */
    bool is_fencing;               /* the mount with this device number has taken a report */
    bool is_original;              /* it has been fencing the command since the start */
    struct lock_standing standing; /* with is_fencing; zero if it could not be read */
};

struct lock_mounts {
    pthread_mutex_t mutex; /* for the report, its number, and the couriers' results */
    pthread_cond_t changed;
    struct lock_report report;
    uint64_t number;
    struct courier *couriers;
    struct mountinfo table; /* at the start */
    const char *endpoints;
    bool is_shared;
    bool is_checked;        /* by lock_mounts_check */
    atomic_bool is_closing; /* the inherited files */
    bool has_refusal;       /* a mount has answered ESTALE */
    bool has_strays;        /* a mount that no longer fences may have sent the command's writes */
    bool is_strict;
    int table_fd; /* with is_strict: has POLLPRI when the mount table has changed */
    uint64_t sent_ms;
    char loss[PATH_MAX + 64]; /* written once */
};

static void read_standing(const char *path, struct lock_standing *standing)
{
    if (getxattr(path, LOCK_STANDING_XATTR, standing, sizeof *standing) != sizeof *standing) {
        *standing = (struct lock_standing){ 0 };
    }
}

/* The ioctl needs an open directory. A user who cannot open it sends the attribute instead. */
static int send_report(const char *path, const struct lock_report *report)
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

/* Returns 0 or an errno. A mount names its cluster even while it waits for it, which an open may
 * not. */
static int deliver_at(const char *path, const struct lock_report *report,
                      struct lock_standing *standing)
{
    char cluster[sizeof report->cluster] = "";
    if (getxattr(path, MOUNT_CLUSTER_XATTR, cluster, sizeof cluster - 1) > 0 &&
        strcmp(cluster, report->cluster) != 0) {
        return EXDEV;
    }
    read_standing(path, standing);
    int error = send_report(path, report);
    if (error == ESTALE) {
        read_standing(path, standing); /* only now is `may_have_sent` final */
    }
    return error;
}

/* Tries the ways by which the command can reach the mount: its mount points, and the working
 * directory. Returns EACCES if none of them is open to this user. */
static int deliver(const struct courier *self, const struct lock_report *report,
                   struct lock_standing *standing)
{
    struct mountinfo table;
    dev_t device = self->device;
    struct stat here;
    int error = EACCES;
    mountinfo_init(&table);
    for (size_t i = 0; i < table.count && error == EACCES; i++) {
        if (table.entries[i].is_cairn && table.entries[i].device == device) {
            error = deliver_at(table.entries[i].mountpoint, report, standing);
        }
    }
    mountinfo_fini(&table);
    if (error == EACCES && stat(".", &here) == 0 && here.st_dev == device) {
        error = deliver_at(".", report, standing);
    }
    return error;
}

/* EIO means that the mount cannot reach the cluster now. */
static bool is_final(int error)
{
    return error != 0 && error != EAGAIN && error != EIO && error != EINTR && error != ETIMEDOUT;
}

static bool has_died(const struct courier *courier)
{
    return courier->error == ENOTCONN || courier->error == ECONNABORTED;
}

/* After a crash, a mount's next worker refuses every command, also one that never uses it. */
static bool is_unaffected(const struct courier *self, struct lock_standing standing)
{
    return standing.instance != 0 && standing.instance != self->standing.instance &&
           !standing.has_written;
}

static bool has_other_original(const struct courier *self)
{
    const struct courier *at = self->all->couriers;
    while (at != NULL && (at == self || !at->is_original)) {
        at = at->next;
    }
    return at != NULL;
}

/* Applies L1 and L2 to the attempt that has just ended. The caller has the mutex. */
static void judge_answer(struct courier *self, struct lock_standing standing)
{
    struct lock_mounts *all = self->all;
    int error = self->error;
    bool is_taken = error == 0 || error == EAGAIN, was_original = self->is_original;
    bool is_dead = has_died(self);
    bool is_gone = error == EACCES || error == EXDEV ||
                   (is_taken && standing.instance != self->standing.instance);
    bool refuses = error == ESTALE && !(is_unaffected(self, standing) && has_other_original(self));
    if (self->is_fencing && (is_dead || is_gone || refuses)) {
        self->is_fencing = self->is_original = false;
        all->has_strays |= !refuses || standing.instance == 0 || standing.may_have_sent;
        bool was_needed = was_original && (self->standing.has_written || !has_other_original(self));
        if (all->is_strict && all->loss[0] == '\0' && (!is_gone || was_needed)) {
            snprintf(all->loss, sizeof all->loss, "%s %s",
                     was_original ? self->mount->mountpoint : "a mount",
                     is_dead   ? "has lost its cairn-fuse process"
                     : is_gone ? "was unmounted or cannot be reached"
                               : "refuses the command's writes");
            all->number++;
            pthread_cond_broadcast(&all->changed);
        }
    }
    if (is_taken) {
        self->is_fencing = true;
        self->standing = standing;
    }
}

static void *run_courier(void *arg)
{
    struct courier *self = arg;
    struct lock_mounts *all = self->all;
    for (;;) {
        pthread_mutex_lock(&all->mutex);
        while (self->settled == all->number) {
            pthread_cond_wait(&all->changed, &all->mutex);
        }
        struct lock_report report = all->report;
        uint64_t number = all->number;
        if (all->loss[0] != '\0' && !self->is_original) {
            report.state = LOCK_IOCTL_LOST;
        }
        pthread_mutex_unlock(&all->mutex);
        struct lock_standing standing = { 0 };
        int error = deliver(self, &report, &standing);
        pthread_mutex_lock(&all->mutex);
        self->error = error;
        self->delivered = error == 0 ? number : self->delivered;
        self->settled = error == 0 || is_final(error) ? number : self->settled;
        all->has_refusal |= error == ESTALE && !is_unaffected(self, standing);
        judge_answer(self, standing);
        pthread_mutex_unlock(&all->mutex);
        if (self->settled != number) {
            poll(NULL, 0, RETRY_MS);
        }
    }
    return NULL;
}

static void add_courier(struct lock_mounts *all, const struct mountinfo_entry *mount)
{
    for (const struct courier *other = all->couriers; other != NULL; other = other->next) {
        if (other->device == mount->device) {
            return; /* a bind mount */
        }
    }
    struct courier *courier = mem_alloc(sizeof *courier);
    *courier = (struct courier){ all->couriers, all, mount->device, .error = ETIMEDOUT };
    courier->is_given_up = all->is_checked;
    courier->mount = all->is_checked ? NULL : mount;
    all->couriers = courier;
    if (!job_start_thread(run_courier, courier)) {
        courier->error = ENOMEM;
    }
}

static void add_couriers(struct lock_mounts *all, struct mountinfo *table)
{
    mountinfo_init(table);
    for (size_t i = 0; i < table->count; i++) {
        if (table->entries[i].is_cairn && !all->is_shared) {
            add_courier(all, &table->entries[i]);
        }
    }
}

struct lock_mounts *lock_mounts_start(struct ctl *ctl, bool is_shared)
{
    static struct lock_mounts all = { .mutex = PTHREAD_MUTEX_INITIALIZER,
                                      .changed = PTHREAD_COND_INITIALIZER };
    all.is_shared = is_shared;
    all.endpoints = ctl->endpoints;
    all.report.pid = getpid();
    file_access_cluster(ctl_open(ctl), all.report.cluster);
    add_couriers(&all, &all.table);
    return &all;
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
        is_found |= at->device == file.st_dev && at->delivered != 0;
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
    if (mounts->couriers == NULL) {
        return;
    }
    atomic_store(&mounts->is_closing, true);
    if (!job_start_thread(close_output, mounts)) {
        close_output(mounts);
    }
}

bool lock_mounts_is_closing(struct lock_mounts *mounts)
{
    return atomic_load(&mounts->is_closing);
}

/* Renewals are too rare to notice a dead mount, or to fence the one that replaces it. */
static bool is_probe_due(const struct lock_mounts *all)
{
    struct pollfd table = { .fd = all->table_fd, .events = POLLPRI };
    return all->is_strict && all->report.state == LOCK_IOCTL_HELD &&
           (poll(&table, 1, 0) > 0 || job_now_ms() >= all->sent_ms + PROBE_MS);
}

void lock_mounts_report(struct lock_mounts *mounts, const struct cairn_lock *lock,
                        enum lock_ioctl_state state)
{
    struct lock_report *report = &mounts->report;
    pthread_mutex_lock(&mounts->mutex);
    if (report->state != state || report->until_nodes_us != lock_nodes_until_us(lock) ||
        is_probe_due(mounts)) {
        uint64_t now_ms = job_now_ms(); /* first, so that a pause makes the limit earlier */
        report->until_boot_us = (now_ms + cairn_lock_left_ms(lock)) * 1000;
        report->until_nodes_us = lock_nodes_until_us(lock);
        report->state = state;
        mounts->number++;
        mounts->sent_ms = now_ms;
        if (mounts->is_checked && state != LOCK_IOCTL_ENDS) {
            struct mountinfo table;
            add_couriers(mounts, &table);
            mountinfo_fini(&table);
        }
        pthread_cond_broadcast(&mounts->changed);
    }
    pthread_mutex_unlock(&mounts->mutex);
}

void lock_mounts_repeat(struct lock_mounts *mounts)
{
    pthread_mutex_lock(&mounts->mutex);
    mounts->number++;
    pthread_cond_broadcast(&mounts->changed);
    pthread_mutex_unlock(&mounts->mutex);
}

enum lock_mounts_status lock_mounts_status(struct lock_mounts *mounts)
{
    enum lock_mounts_status status = LOCK_MOUNTS_DONE;
    pthread_mutex_lock(&mounts->mutex);
    for (const struct courier *at = mounts->couriers; at != NULL; at = at->next) {
        bool is_done = at->settled == mounts->number ||
                       (is_final(at->error) && at->error != ESTALE) ||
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
    pthread_mutex_lock(&mounts->mutex);
    bool has_refused = mounts->has_refusal;
    pthread_mutex_unlock(&mounts->mutex);
    return has_refused;
}

bool lock_mounts_may_still_write(struct lock_mounts *mounts)
{
    pthread_mutex_lock(&mounts->mutex);
    bool has_strays = mounts->has_strays;
    pthread_mutex_unlock(&mounts->mutex);
    return has_strays;
}

const char *lock_mounts_peek_loss(struct lock_mounts *mounts)
{
    pthread_mutex_lock(&mounts->mutex);
    bool is_lost = mounts->loss[0] != '\0';
    pthread_mutex_unlock(&mounts->mutex);
    return is_lost ? mounts->loss : NULL;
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

static bool may_share_cluster(const struct lock_mounts *all, const struct mountinfo_entry *mount)
{
    char endpoints[MOUNT_SOURCE_BYTES_MAX];
    snprintf(endpoints, sizeof endpoints, "%.*s", (int)strcspn(mount->source, "/"), mount->source);
    return mount_path_hides_endpoints(mount) || path_share_endpoint(endpoints, all->endpoints);
}

/* Returns whether the command may start. If it needs the dead mount, it would hold the lock without
 * working. Such a mount cannot name its cluster, and its source has no endpoints if SOURCE was left
 * out or `-o fsname` replaced it. */
static bool check_dead(const struct lock_mounts *all, const struct mountinfo_entry *mount)
{
    if (mount_path_is_source(mount->source) && !may_share_cluster(all, mount)) {
        ctl_warn(
            "%s has lost its cairn-fuse process; it is ignored, because it has other endpoints",
            mount->mountpoint);
        return true;
    }
    ctl_fail(CAIRN_FAILED,
             "the command was not started, because %s has lost its cairn-fuse process; stop the "
             "programs that use it, unmount it, and mount again",
             mount->mountpoint);
    return false;
}

bool lock_mounts_check(struct lock_mounts *mounts, bool is_strict)
{
    bool has_fence = false, has_gap = false;
    pthread_mutex_lock(&mounts->mutex);
    mounts->is_checked = true;
    mounts->is_strict = is_strict;
    mounts->table_fd = is_strict ? open(MOUNTINFO_OWN, O_RDONLY | O_CLOEXEC) : -1;
    for (struct courier *at = mounts->couriers; at != NULL; at = at->next) {
        at->is_given_up = at->delivered == 0;
        at->is_original = at->is_fencing;
        has_fence |= at->is_original;
        const char *reason = at->is_given_up ? explain(at) : NULL;
        if (is_strict && has_died(at)) {
            has_gap |= !check_dead(mounts, at->mount);
        } else if (reason != NULL && is_strict) { /* other endpoints may still be of this cluster */
            has_gap = true;
            ctl_fail(CAIRN_FAILED, "the command was not started, because %s cannot fence it: %s",
                     at->mount->mountpoint, reason);
        } else if (reason != NULL && may_share_cluster(mounts, at->mount)) {
            ctl_warn("if the lock is lost, %s may still store the command's writes: %s",
                     at->mount->mountpoint, reason);
        }
    }
    pthread_mutex_unlock(&mounts->mutex);
    if (is_strict && !has_fence && !has_gap) {
        ctl_fail(CAIRN_FAILED, "the command was not started, because this user can reach no mount "
                               "of the lock's cluster; mount it first");
    }
    return !is_strict || (has_fence && !has_gap);
}
