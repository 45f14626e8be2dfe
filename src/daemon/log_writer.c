/* See log_writer.h. The queue is a pair of buffers: callers append to one while the thread writes
 * the other. The mutex is never held during a write.
 *
 * Standard error keeps its flags. O_NONBLOCK would affect every process that shares it, and does
 * nothing for a file. Each line gets its own write, so that it does not mix with the lines of other
 * processes in the same pipe.
 *
 * The thread is never joined, because it may be blocked for good. It ends with the process. */
#include "daemon/log_writer.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"

enum {
    LINE_BYTES = 1200, /* the logger's longest line and the time */
    CRASH_FLUSH_MS = 1000,
    PANIC_DEADLINE_S = 3,
};

struct batch {
    char text[LOG_WRITER_QUEUE_BYTES + LOG_WRITER_AUDIT_BYTES]; /* complete lines */
    size_t size;
    uint64_t dropped; /* lines that did not fit */
};

static struct {
    pthread_mutex_t mutex;
    pthread_cond_t has_work;
    struct batch *filling; /* under the mutex */
    atomic_bool is_busy;   /* lines are queued or being written; changes under the mutex */
    _Atomic uint64_t dropped;
} writer = { .mutex = PTHREAD_MUTEX_INITIALIZER, .has_work = PTHREAD_COND_INITIALIZER };

static struct batch batches[2];
static const int crash_signals[] = { SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGABRT };
static struct sigaction previous_actions[NSIG];

/* Writes the time, the line and a line feed. Returns their size. */
static size_t format_line(char out[LINE_BYTES], const char *line)
{
    struct timespec now;
    struct tm tm;

    clock_gettime(CLOCK_REALTIME, &now);
    gmtime_r(&now.tv_sec, &tm);
    size_t size = strftime(out, LINE_BYTES, "%Y-%m-%dT%H:%M:%S", &tm);
    int rest =
        snprintf(out + size, LINE_BYTES - size, ".%06ldZ %.1100s\n", now.tv_nsec / 1000, line);
    CHECK(rest > 0 && size + (size_t)rest < LINE_BYTES);
    return size + (size_t)rest;
}

/* --- The thread */

/* Returns false if standard error refuses the text, for example because its disk is full. */
static bool write_all(const char *text, size_t size)
{
    while (size > 0) {
        ssize_t written = write(STDERR_FILENO, text, size);
        if (written > 0) {
            text += written;
            size -= (size_t)written;
        } else if (written < 0 && errno == EAGAIN) { /* inherited with O_NONBLOCK */
            poll(&(struct pollfd){ .fd = STDERR_FILENO, .events = POLLOUT }, 1, -1);
        } else if (written == 0 || errno != EINTR) {
            return false;
        }
    }
    return true;
}

/* Reports the dropped lines, if there are any, and then sets *unreported to 0. */
static void report_dropped(uint64_t *unreported)
{
    char line[160], text[LINE_BYTES];

    if (*unreported == 0) {
        return;
    }
    snprintf(line, sizeof line,
             "warn event=log_lines_dropped count=%llu standard error was blocked or failed",
             (unsigned long long)*unreported);
    if (write_all(text, format_line(text, line))) {
        *unreported = 0;
    }
}

static void write_batch(struct batch *batch, uint64_t *unreported)
{
    for (size_t at = 0, size; at < batch->size; at += size) {
        const char *line = batch->text + at, *end = memchr(line, '\n', batch->size - at);
        size = (size_t)(end - line) + 1;
        report_dropped(unreported);
        if (!write_all(line, size)) {
            ++*unreported;
            writer.dropped++;
        }
    }
    *unreported += batch->dropped;
    report_dropped(unreported);
    batch->size = batch->dropped = 0;
}

static void *writer_main(void *unused)
{
    uint64_t unreported = 0;

    for (;;) {
        pthread_mutex_lock(&writer.mutex);
        while (writer.filling->size == 0 && writer.filling->dropped == 0) {
            writer.is_busy = false;
            pthread_cond_wait(&writer.has_work, &writer.mutex);
        }
        struct batch *full = writer.filling;
        writer.filling = &batches[full == &batches[0]];
        pthread_mutex_unlock(&writer.mutex);
        write_batch(full, &unreported);
    }
    return NULL;
}

/* --- Queueing */

static void enqueue(struct span text, enum logger_level level, uint64_t lines)
{
    size_t limit = level == LOGGER_AUDIT ? LOG_WRITER_QUEUE_BYTES + LOG_WRITER_AUDIT_BYTES
                   : level > LOGGER_WARN ? LOG_WRITER_QUEUE_BYTES - LOG_WRITER_RESERVE_BYTES
                                         : LOG_WRITER_QUEUE_BYTES;

    CHECK(text.size > 0 && text.data[text.size - 1] == '\n');
    pthread_mutex_lock(&writer.mutex);
    struct batch *batch = writer.filling;
    if (batch->size + text.size <= limit) {
        memcpy(batch->text + batch->size, text.data, text.size);
        batch->size += text.size;
    } else {
        batch->dropped += lines;
        writer.dropped += lines;
    }
    writer.is_busy = true;
    pthread_mutex_unlock(&writer.mutex);
    pthread_cond_signal(&writer.has_work);
}

void log_writer_line(void *ctx, enum logger_level level, const char *line)
{
    char text[LINE_BYTES];

    enqueue(span_of(text, format_line(text, line)), level, 1);
}

void log_writer_text(struct span text)
{
    uint64_t lines = 0;

    for (size_t i = 0; i < text.size; i++) {
        lines += text.data[i] == '\n';
    }
    enqueue(text, LOGGER_INFO, lines);
}

uint64_t log_writer_dropped(void)
{
    return writer.dropped;
}

/* --- The end of the process */

void log_writer_flush(unsigned timeout_ms)
{
    for (unsigned waited_ms = 0; writer.is_busy && waited_ms < timeout_ms; waited_ms++) {
        poll(NULL, 0, 1);
    }
}

static void on_crash(int signal_number, siginfo_t *info, void *context)
{
    log_writer_flush(CRASH_FLUSH_MS);
    sigaction(signal_number, &previous_actions[signal_number], NULL);
    /* A fault recurs by itself, which keeps its address for the core file or a sanitizer. */
    if (info->si_code <= 0) {
        raise(signal_number);
    }
}

static void on_panic_deadline(int signal_number)
{
    abort();
}

void log_writer_prepare_panic(void)
{
    sigset_t alarm_only;

    sigaction(SIGALRM, &(struct sigaction){ .sa_handler = on_panic_deadline }, NULL);
    sigemptyset(&alarm_only);
    sigaddset(&alarm_only, SIGALRM);
    pthread_sigmask(SIG_UNBLOCK, &alarm_only, NULL);
    alarm(PANIC_DEADLINE_S);
    log_writer_flush(CRASH_FLUSH_MS);
}

void log_writer_start(void)
{
    struct sigaction crash = { .sa_sigaction = on_crash, .sa_flags = SA_SIGINFO | SA_ONSTACK };
    sigset_t all, old;
    pthread_t thread;

    CHECK(!writer.filling);
    writer.filling = &batches[0];
    sigfillset(&all);
    CHECK(pthread_sigmask(SIG_BLOCK, &all, &old) == 0);
    CHECK(pthread_create(&thread, NULL, writer_main, NULL) == 0);
    CHECK(pthread_sigmask(SIG_SETMASK, &old, NULL) == 0);
    pthread_setname_np(thread, "cairn-log");
    CHECK(pthread_detach(thread) == 0);
    for (size_t i = 0; i < sizeof crash_signals / sizeof *crash_signals; i++) {
        CHECK(sigaction(crash_signals[i], &crash, &previous_actions[crash_signals[i]]) == 0);
    }
}
