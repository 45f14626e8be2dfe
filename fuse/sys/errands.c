/* Errands to the kernel: see errands.h.
 *
 * An answer that is older than the last invalidation the kernel takes for what it is, but only of a node that it has: one that it lacks it may be making from a
 * lookup's answer, so that is tried again.
 *
 * To make an entry invalid takes the folder's lock, which an operation may hold whose answer waits for the very write that waits until attributes are dropped.
 * To drop pages waits for those that are being read. So each of these has a line of its own. */
#include "errands.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#define FUSE_USE_VERSION 314
#include <fuse_lowlevel.h>

#include "host.h"

enum errand_kind { DROP_ATTRIBUTES, DROP_PAGES, EXPIRE_NAME, CALL_BACK };

struct errand {
    struct errand *next;
    enum errand_kind kind;
    uint64_t number, until_us; /* of the node, or the folder */
    bool is_forgotten;         /* the kernel doesn't have the node any more */
    void (*done)(void *arg, uint64_t ticket);
    void *arg;
    uint64_t ticket;
    size_t size;
    char name[];
};

struct queue {
    struct errand *first, **last;
};

struct worker {
    struct errands *errands;
    pthread_t thread;
    pthread_cond_t news;
    struct queue waiting;
    struct errand *current; /* NULL: the thread waits */
};

struct errands {
    struct fuse_session *session;
    int event_fd;
    pthread_mutex_t lock; /* for what follows */
    struct worker workers[ERRAND_LINES];
    struct queue called; /* to be called back on the main thread */
};

static void put(struct queue *queue, struct errand *errand)
{
    errand->next = NULL;
    *queue->last = errand;
    queue->last = &errand->next;
}

static struct errand *take(struct queue *queue)
{
    struct errand *first = queue->first;
    if (first != NULL) {
        queue->first = first->next;
        queue->last = queue->first != NULL ? queue->last : &queue->first;
    }
    return first;
}

/* --- The threads */

/* With the lock, which is given up meanwhile. */
static void drop_attributes(struct errands *errands, const struct errand *errand)
{
    enum { PAUSE_US = 500 };
    int status = -ENOENT;
    while (status == -ENOENT && !errand->is_forgotten) {
        pthread_mutex_unlock(&errands->lock);
        status = fuse_lowlevel_notify_inval_inode(errands->session, errand->number, -1, 0);
        bool is_over = clock_now_us() >= errand->until_us;
        if (status == -ENOENT && !is_over) {
            usleep(PAUSE_US);
        }
        pthread_mutex_lock(&errands->lock);
        if (is_over) {
            return;
        }
    }
}

/* Makes the kernel look the name up again. A kernel that cannot expire a name invalidates it, which
 * also detaches whatever is mounted on it. libfuse 3.14 leaves that fallback to the kernel; later
 * versions return ENOSYS and send nothing. */
static void expire_name(struct fuse_session *session, const struct errand *errand)
{
#ifdef CAIRN_FUSE_EXPIRE_WITHOUT_FLAGS
    int status =
        fuse_lowlevel_notify_expire_entry(session, errand->number, errand->name, errand->size);
#else
    int status = fuse_lowlevel_notify_expire_entry(session, errand->number, errand->name,
                                                   errand->size, FUSE_LL_EXPIRE_ONLY);
#endif
    if (status == -ENOSYS) {
        fuse_lowlevel_notify_inval_entry(session, errand->number, errand->name, errand->size);
    }
}

static void run(struct errands *errands, struct errand *errand)
{
    if (errand->kind == DROP_ATTRIBUTES) {
        drop_attributes(errands, errand);
        return;
    }
    pthread_mutex_unlock(&errands->lock);
    if (errand->kind == DROP_PAGES) {
        fuse_lowlevel_notify_inval_inode(errands->session, errand->number, 0, 0);
    } else if (errand->kind == EXPIRE_NAME) {
        expire_name(errands->session, errand);
    }
    pthread_mutex_lock(&errands->lock);
}

static void *work(void *arg)
{
    struct worker *worker = arg;
    struct errands *errands = worker->errands;
    const uint64_t one = 1;
    pthread_mutex_lock(&errands->lock);
    for (;;) {
        worker->current = take(&worker->waiting);
        if (worker->current == NULL) {
            pthread_cond_wait(&worker->news, &errands->lock);
            continue;
        }
        run(errands, worker->current);
        if (worker->current->kind != CALL_BACK) {
            free(worker->current);
            continue;
        }
        put(&errands->called, worker->current);
        if (write(errands->event_fd, &one, sizeof one) != sizeof one) {
            continue; /* it is readable already */
        }
    }
    return NULL;
}

/* --- The main thread */

static void give(struct errands *errands, enum errand_line line, struct errand errand,
                 const char *name)
{
    struct worker *worker = &errands->workers[line];
    struct errand *copy = malloc(sizeof *copy + errand.size + 1);
    if (copy == NULL) {
        abort(); /* others would be told that it was done */
    }
    *copy = errand;
    memcpy(copy->name, name, errand.size);
    copy->name[errand.size] = 0;
    pthread_mutex_lock(&errands->lock);
    put(&worker->waiting, copy);
    pthread_cond_signal(&worker->news);
    pthread_mutex_unlock(&errands->lock);
}

void errands_drop_attributes(struct errands *errands, uint64_t number, uint64_t until_us)
{
    give(errands, ERRANDS_ATTRIBUTES,
         (struct errand){ .kind = DROP_ATTRIBUTES, .number = number, .until_us = until_us }, "");
}

void errands_drop_pages(struct errands *errands, uint64_t number)
{
    give(errands, ERRANDS_PAGES, (struct errand){ .kind = DROP_PAGES, .number = number }, "");
}

void errands_expire_name(struct errands *errands, uint64_t folder, const char *name, size_t size)
{
    give(errands, ERRANDS_NAMES,
         (struct errand){ .kind = EXPIRE_NAME, .number = folder, .size = size }, name);
}

void errands_then(struct errands *errands, enum errand_line line,
                  void (*done)(void *arg, uint64_t ticket), void *arg, uint64_t ticket)
{
    give(errands, line,
         (struct errand){ .kind = CALL_BACK, .done = done, .arg = arg, .ticket = ticket }, "");
}

bool errands_are_done(struct errands *errands, enum errand_line line)
{
    const struct worker *worker = &errands->workers[line];
    pthread_mutex_lock(&errands->lock);
    bool are_done = worker->waiting.first == NULL && worker->current == NULL;
    pthread_mutex_unlock(&errands->lock);
    return are_done;
}

void errands_forgot(struct errands *errands, uint64_t number)
{
    struct worker *worker = &errands->workers[ERRANDS_ATTRIBUTES];
    pthread_mutex_lock(&errands->lock);
    for (struct errand *errand = worker->waiting.first; errand != NULL; errand = errand->next) {
        errand->is_forgotten = errand->is_forgotten || errand->number == number;
    }
    if (worker->current != NULL && worker->current->number == number) {
        worker->current->is_forgotten = true;
    }
    pthread_mutex_unlock(&errands->lock);
}

int errands_fd(const struct errands *errands)
{
    return errands != NULL ? errands->event_fd : -1;
}

void errands_step(struct errands *errands)
{
    uint64_t count;
    if (read(errands->event_fd, &count, sizeof count) != sizeof count) {
        return;
    }
    pthread_mutex_lock(&errands->lock);
    struct errand *errand;
    while ((errand = take(&errands->called)) != NULL) {
        pthread_mutex_unlock(&errands->lock);
        errand->done(errand->arg, errand->ticket);
        free(errand);
        pthread_mutex_lock(&errands->lock);
    }
    pthread_mutex_unlock(&errands->lock);
}

struct errands *errands_new(struct fuse_session *session)
{
    struct errands *errands = calloc(1, sizeof *errands);
    if (errands == NULL) {
        return NULL;
    }
    errands->session = session;
    errands->called.last = &errands->called.first;
    errands->event_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    bool is_well = errands->event_fd >= 0 && pthread_mutex_init(&errands->lock, NULL) == 0;
    for (int i = 0; i < ERRAND_LINES && is_well; i++) {
        struct worker *worker = &errands->workers[i];
        worker->errands = errands;
        worker->waiting.last = &worker->waiting.first;
        is_well = pthread_cond_init(&worker->news, NULL) == 0 &&
                  pthread_create(&worker->thread, NULL, work, worker) == 0;
    }
    return is_well ? errands : NULL; /* a thread that has begun keeps it, and does nothing */
}
