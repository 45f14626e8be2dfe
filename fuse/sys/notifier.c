/* Pages, names, events and each kind of visit have a worker, which keeps the order of submission. So
 * an open never waits for the lock of some directory, and a recall never waits for an event.
 *
 * For pages, that order holds only within a file, and each busy file has a thread. A read keeps its
 * pages locked while it waits for a chunk, which lasts as long as the chunk's partition is lost. */
#include "notifier.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fuse.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/list.h"
#include "device.h"
#include "event_call.h"
#include "submounts.h"

enum { PAGE_THREADS_MAX = 256 }; /* further files wait for one of them */

struct job {
    struct list link;
    struct worker *worker;
    const struct inode *file; /* whose pages it changes; only compared */
    uint64_t number;          /* of the inode, or of the name's directory */
    notifier_done done;
    void *arg;
    int error;
    _Atomic pid_t child; /* that makes its call; 0: none */
    struct notifier_call call;
    int64_t offset, length;      /* of the pages to drop; a length of 0: all that follow */
    uint64_t grows_to;           /* not 0: `name` is the last byte of a file of this size */
    struct notifier_visit visit; /* its path is in `name` */
    size_t size;                 /* of the name or path */
    char name[];
};

struct worker {
    struct notifier *notifier;
    pthread_cond_t has_jobs;
    struct list jobs, running;
    unsigned thread_count, running_count;
};

struct notifier {
    int device_fd;
    int event_fd;
    pthread_mutex_t lock; /* protects the lists, and the counts of the workers */
    struct worker pages, names, events, visits[VISIT_KINDS];
    const char *mountpoint;
    struct list finished;
    size_t job_count; /* submitted, and not yet taken from `finished` */
    bool is_unmounted;
};

/* Returns 0 or a negative errno. */
static int send_notice(const struct notifier *notifier, enum fuse_notify_code code, void *body,
                       size_t body_size, const char *tail, size_t tail_size)
{
    struct fuse_out_header header = { .len = (uint32_t)(sizeof header + body_size + tail_size),
                                      .error = (int32_t)code };
    struct iovec parts[] = { { &header, sizeof header },
                             { body, body_size },
                             { (void *)tail, tail_size } };
    ssize_t size = device_write(notifier->device_fd, parts, tail_size > 0 ? 3 : 2);
    return size < 0 ? (int)size : 0;
}

/* Drops an inode's attributes, and its pages in the range. */
static int invalidate(const struct notifier *notifier, uint64_t number, int64_t offset,
                      int64_t length)
{
    struct fuse_notify_inval_inode_out range = { .ino = number, .off = offset, .len = length };
    return send_notice(notifier, FUSE_NOTIFY_INVAL_INODE, &range, sizeof range, NULL, 0);
}

static void store_last_byte(const struct notifier *notifier, const struct job *job)
{
    struct fuse_notify_store_out place = { job->number, job->grows_to - 1, .size = 1 };
    send_notice(notifier, FUSE_NOTIFY_STORE, &place, sizeof place, job->name, 1);
}

/* A kernel that cannot expire a name ignores the flag. It invalidates the name, which also detaches
 * whatever is mounted on it. Older kernel headers lack the flag and its field. */
static void expire_name(const struct notifier *notifier, const struct job *job)
{
    enum { EXPIRE_ONLY = 1 };
    struct {
        uint64_t parent;
        uint32_t name_size, flags;
    } entry = { job->number, (uint32_t)job->size, EXPIRE_ONLY };
    _Static_assert(sizeof entry == sizeof(struct fuse_notify_inval_entry_out), "the same layout");
    send_notice(notifier, FUSE_NOTIFY_INVAL_ENTRY, &entry, sizeof entry, job->name, job->size + 1);
}

/* A FUSE file handle begins with the two halves of the node id. */
static bool has_number(int fd, uint64_t number)
{
    _Alignas(struct file_handle) char room[sizeof(struct file_handle) + MAX_HANDLE_SZ];
    struct file_handle *handle = (struct file_handle *)room;
    uint32_t halves[2];
    int mount_id;
    handle->handle_bytes = MAX_HANDLE_SZ;
    if (name_to_handle_at(fd, "", handle, &mount_id, AT_EMPTY_PATH) != 0) {
        return false;
    }
    memcpy(halves, handle->f_handle, sizeof halves);
    return ((uint64_t)halves[0] << 32 | halves[1]) == number;
}

/* On another file system, chown would change the ctime and clear set-ID bits. The path can lead
 * there if a link or a mount has taken its place, or if the descriptor was closed. */
static bool visit_file(const char *path, const struct notifier_visit *visit, bool is_in_proc)
{
    if (visit->kind == VISIT_STAT) {
        struct stat found;
        return fstatat(AT_FDCWD, path, &found, is_in_proc ? 0 : AT_SYMLINK_NOFOLLOW) == 0;
    }
    struct statx found;
    int fd = open(path, O_PATH | (is_in_proc ? 0 : O_NOFOLLOW));
    if (fd < 0 || statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_SIZE, &found) != 0 ||
        makedev(found.stx_dev_major, found.stx_dev_minor) != visit->device) {
        return false;
    }
    if (visit->kind == VISIT_CHOWN) {
        return fchownat(fd, "", (uid_t)-1, (gid_t)-1, AT_EMPTY_PATH) == 0;
    }
    if (!has_number(fd, visit->number)) {
        return false;
    }
    if (visit->kind == VISIT_REFRESH) {
        return statx(fd, "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_SIZE, &found) == 0;
    }
    *visit->size = found.stx_size;
    return true;
}

static int run_child(void *arg)
{
    struct job *job = arg;
    const struct notifier *notifier = job->worker->notifier;
    char path[PATH_MAX];
    job->child = getpid();
    close(notifier->device_fd);
    syscall(SYS_close_range, 0, ~0U, 0); /* the sockets; this call needs Linux 5.9 */
    if (job->call.child != NULL) {
        *job->call.child = job->child;
        prctl(PR_SET_PDEATHSIG, SIGKILL); /* only its own worker can answer it */
    }
    if (job->worker == &notifier->events) {
        return event_call_make(notifier->mountpoint, job->name, &job->call);
    }
    if (job->visit.path == NULL) {
        return visit_file(job->name, &job->visit, true) ? 0 : ENOENT;
    }
    bool fits = snprintf(path, sizeof path, "%s/%s", notifier->mountpoint, job->name) < PATH_MAX;
    return fits && visit_file(path, &job->visit, false) ? 0 : ENOENT;
}

/* The child is a process that shares this one's memory, but not its descriptors. A thread would
 * keep /dev/fuse open while it waits for a reply, so that a killed mount would hang for ever. */
static void call_in_child(struct job *job)
{
    _Alignas(16) char stack[64 << 10];
    int status = 0;
    pid_t child = clone(run_child, stack + sizeof stack, CLONE_VM | CLONE_VFORK | SIGCHLD, job);
    job->child = 0;
    if (job->call.child != NULL) {
        *job->call.child = 0;
    }
    bool has_exited = child > 0 && waitpid(child, &status, 0) == child && WIFEXITED(status);
    job->error = ECHILD;
    if (has_exited) {
        job->error = WEXITSTATUS(status);
    }
}

static void *work(void *arg);

static bool add_thread(struct worker *worker)
{
    pthread_t thread;
    bool is_started = pthread_create(&thread, NULL, work, worker) == 0;
    worker->thread_count += is_started;
    return is_started;
}

static bool is_busy(const struct worker *worker, const struct inode *file)
{
    LIST_FOR(link, &worker->running)
    {
        if (container_of(link, struct job, link)->file == file) {
            return true;
        }
    }
    return false;
}

static struct job *find_ready_job(const struct worker *worker)
{
    LIST_FOR(link, &worker->jobs)
    {
        struct job *job = container_of(link, struct job, link);
        if (job->visit.kind == VISIT_REFRESH || !is_busy(worker, job->file)) {
            return job;
        }
    }
    return NULL;
}

/* Any job for pages and any refresh may block, so the last idle thread starts another first. */
static struct job *await_job(struct worker *worker)
{
    struct job *job;
    pthread_mutex_lock(&worker->notifier->lock);
    while ((job = find_ready_job(worker)) == NULL) {
        pthread_cond_wait(&worker->has_jobs, &worker->notifier->lock);
    }
    list_remove(&job->link);
    list_append(&worker->running, &job->link);
    bool is_parallel = worker == &worker->notifier->pages || job->visit.kind == VISIT_REFRESH;
    if (++worker->running_count == worker->thread_count && is_parallel &&
        worker->thread_count < PAGE_THREADS_MAX) {
        add_thread(worker);
    }
    pthread_mutex_unlock(&worker->notifier->lock);
    return job;
}

static void finish_job(struct worker *worker, struct job *job, bool has_run)
{
    struct notifier *notifier = worker->notifier;
    pthread_mutex_lock(&notifier->lock);
    if (has_run) {
        list_remove(&job->link);
        worker->running_count--;
    }
    list_append(&notifier->finished, &job->link);
    pthread_mutex_unlock(&notifier->lock);
    eventfd_write(notifier->event_fd, 1);
}

static void *work(void *arg)
{
    struct worker *worker = arg;
    struct notifier *notifier = worker->notifier;
    for (;;) {
        struct job *job = await_job(worker);
        if (worker == &notifier->names) {
            expire_name(notifier, job);
        } else if (job->call.may_detach && submounts_exist(job->call.device, job->name)) {
            job->error = EEXIST;
        } else if (worker != &notifier->pages) {
            call_in_child(job);
        } else if (job->grows_to > 0) {
            store_last_byte(notifier, job);
            /* The byte has left a page that is not filled. A reader would fill it itself, and go on
             * using it even if it is dropped at that moment, padding included. */
            invalidate(notifier, job->number, 0, 0);
        } else {
            invalidate(notifier, job->number, job->offset, job->length);
        }
        finish_job(worker, job, true);
    }
    return NULL;
}

static bool start_worker(struct notifier *notifier, struct worker *worker)
{
    worker->notifier = notifier;
    list_init(&worker->jobs);
    list_init(&worker->running);
    return pthread_cond_init(&worker->has_jobs, NULL) == 0 && add_thread(worker);
}

struct notifier *notifier_new(int fd, const char *mountpoint)
{
    struct notifier *notifier = calloc(1, sizeof *notifier);
    CHECK(notifier != NULL);
    signal(SIGCHLD, SIG_DFL); /* if it is ignored, waitpid returns no status */
    notifier->device_fd = fd;
    notifier->mountpoint = mountpoint;
    notifier->event_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    list_init(&notifier->finished);
    bool is_started = notifier->event_fd >= 0 && pthread_mutex_init(&notifier->lock, NULL) == 0 &&
                      start_worker(notifier, &notifier->pages) &&
                      start_worker(notifier, &notifier->names) &&
                      start_worker(notifier, &notifier->visits[VISIT_STAT]);
    return is_started ? notifier : NULL; /* not freed: one thread may be running */
}

int notifier_fd(const struct notifier *notifier)
{
    return notifier->event_fd;
}

void notifier_step(struct notifier *notifier)
{
    eventfd_t count;
    if (eventfd_read(notifier->event_fd, &count) != 0) {
        return;
    }
    for (; count > 0; count--) {
        pthread_mutex_lock(&notifier->lock);
        struct list *link = list_take_first(&notifier->finished);
        pthread_mutex_unlock(&notifier->lock);
        CHECK(link != NULL); /* a job is counted after it was appended */
        struct job *job = container_of(link, struct job, link);
        notifier->job_count--;
        if (job->done != NULL) {
            job->done(job->arg, job->error);
        }
        free(job);
    }
}

bool notifier_is_idle(const struct notifier *notifier)
{
    return notifier->job_count == 0;
}

bool notifier_is_working(struct notifier *notifier)
{
    size_t finished_count = 0;
    pthread_mutex_lock(&notifier->lock);
    LIST_FOR(link, &notifier->finished)
    {
        finished_count++;
    }
    pthread_mutex_unlock(&notifier->lock);
    return finished_count < notifier->job_count;
}

void notifier_note_unmount(struct notifier *notifier)
{
    notifier->is_unmounted = true;
}

/* With a negative offset the kernel touches no page and takes no lock that a request can hold. */
int notifier_drop_attributes(struct notifier *notifier, uint64_t number)
{
    return notifier->is_unmounted ? 0 : invalidate(notifier, number, -1, 0);
}

static struct job *job_new(uint64_t number, uint64_t grows_to, const char *name, size_t size,
                           notifier_done done, void *arg)
{
    struct job *job = calloc(1, sizeof *job + size + 1);
    CHECK(job != NULL);
    *job = (struct job){
        .number = number, .grows_to = grows_to, .done = done, .arg = arg, .size = size
    };
    memcpy(job->name, name, size);
    return job;
}

static void submit(struct worker *worker, struct job *job)
{
    job->worker = worker;
    worker->notifier->job_count++;
    if (worker->notifier->is_unmounted) {
        finish_job(worker, job, false);
        return;
    }
    pthread_mutex_lock(&worker->notifier->lock);
    list_append(&worker->jobs, &job->link);
    pthread_cond_signal(&worker->has_jobs);
    pthread_mutex_unlock(&worker->notifier->lock);
}

void notifier_drop_pages(struct notifier *notifier, const struct inode *file, uint64_t number,
                         notifier_done done, void *arg)
{
    struct job *job = job_new(number, 0, "", 0, done, arg);
    job->file = file;
    submit(&notifier->pages, job);
}

void notifier_drop_range(struct notifier *notifier, const struct inode *file, uint64_t number,
                         uint64_t start, uint64_t end, notifier_done done, void *arg)
{
    CHECK(start < end && end <= INT64_MAX);
    struct job *job = job_new(number, 0, "", 0, done, arg);
    job->file = file;
    job->offset = (int64_t)start;
    job->length = (int64_t)(end - start);
    submit(&notifier->pages, job);
}

void notifier_grow(struct notifier *notifier, const struct inode *file, uint64_t number,
                   uint64_t size, uint8_t last, notifier_done done, void *arg)
{
    CHECK(size > 0);
    struct job *job = job_new(number, size, (const char *)&last, 1, done, arg);
    job->file = file;
    submit(&notifier->pages, job);
}

void notifier_expire_name(struct notifier *notifier, uint64_t parent, const char *name, size_t size,
                          notifier_done done, void *arg)
{
    CHECK(size > 0);
    submit(&notifier->names, job_new(parent, 0, name, size, done, arg));
}

void notifier_visit(struct notifier *notifier, const struct notifier_visit *visit,
                    notifier_done done, void *arg)
{
    char in_proc[48];
    snprintf(in_proc, sizeof in_proc, "/proc/%ld/fd/%d", (long)visit->thread, visit->fd);
    const char *path = visit->path != NULL ? visit->path : in_proc;
    struct job *job = job_new(0, 0, path, strlen(path), done, arg);
    struct worker *worker = &notifier->visits[visit->kind];
    job->visit = *visit;
    if (visit->path != NULL) {
        job->visit.path = job->name;
    }
    /* Most mounts never need the other kinds. */
    if (worker->thread_count > 0 || start_worker(notifier, worker)) {
        submit(worker, job);
    } else {
        notifier->job_count++;
        job->error = ENOENT;
        finish_job(worker, job, false);
    }
}

/* The job whose child is this thread, or NULL. Only the event loop frees jobs. */
static const struct job *find_job_of(const struct worker *worker, pid_t thread)
{
    const struct job *found = NULL;
    if (worker->notifier == NULL || thread <= 0) {
        return NULL;
    }
    pthread_mutex_lock(&worker->notifier->lock);
    LIST_FOR(link, &worker->running)
    {
        if (container_of(link, struct job, link)->child == thread) {
            found = container_of(link, struct job, link);
        }
    }
    pthread_mutex_unlock(&worker->notifier->lock);
    return found;
}

void *notifier_visit_of(const struct notifier *notifier, pid_t thread)
{
    for (int kind = 0; kind < VISIT_KINDS; kind++) {
        const struct job *job = find_job_of(&notifier->visits[kind], thread);
        if (job != NULL) {
            return job->arg;
        }
    }
    return NULL;
}

bool notifier_start_events(struct notifier *notifier)
{
    return start_worker(notifier, &notifier->events);
}

void notifier_raise(struct notifier *notifier, const char *path, const struct notifier_call *call,
                    notifier_done done, void *arg)
{
    struct job *job = job_new(0, 0, path, strlen(path), done, arg);
    CHECK(notifier->events.notifier != NULL);
    job->call = *call;
    submit(&notifier->events, job);
}

bool notifier_is_raising(const struct notifier *notifier, pid_t thread)
{
    return find_job_of(&notifier->events, thread) != NULL;
}
