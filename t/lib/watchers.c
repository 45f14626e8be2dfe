/* Runs many watchers, for tests and measurements. Each has its own handle and connections, and each
 * put reaches several of them. The program compares what each watcher received with what was
 * written, key by key, and measures the latency of each event.
 *
 *   watchers ENDPOINTS WATCHERS GROUPS PUTS_PER_SECOND SECONDS
 *
 * Watcher i watches the keys "w/GROUP/…" of group i % GROUPS. A key has only one put in flight at a
 * time. The first watcher runs in its own process, whose pid is printed ("alone PID") before
 * "ready". A test may stop that process, and continue it when "written" is printed. The last line
 * is:
 *
 *   puts N events N per_second N p50_ms X p99_ms X max_ms X wrong N
 *
 * Latency is measured from the submission of the put, for all watchers but the first. A *stream* is
 * one key's changes as one watcher received them. `wrong` counts the streams with a missing, extra
 * or reordered change. The exit code is 0 if there are none. */
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "client/cairn.h"

enum {
    KEYS = 4, /* per group */
    PROCESSES = 10,
    BUCKETS = 100 * 1000, /* 0.1 ms each */
    GRACE_S = 60,
    TURN_MS = 10,
};

/* The sequence of versions that were written to a key or received for it, as a hash. */
struct stream {
    _Atomic uint64_t count, last, hash;
};

/* Shared by all processes. */
struct shared {
    _Atomic int ready;
    _Atomic bool is_over; /* all puts have finished */
    _Atomic uint64_t events, buckets[BUCKETS];
    /* By key: a put had an unknown outcome, so the watchers are compared with each other. */
    bool is_unsure[1 << 16];
    struct stream streams[]; /* written, by key; then received, by watcher */
};

static struct shared *shared;
static long watchers, groups, rate, seconds;
static const char *endpoints;

static struct stream *written(long group, long key)
{
    return &shared->streams[group * KEYS + key];
}

static struct stream *heard(long watcher, long key)
{
    return &shared->streams[groups * KEYS + watcher * KEYS + key];
}

static void stream_add(struct stream *stream, uint64_t version)
{
    stream->hash = (stream->hash ^ version) * 1099511628211u;
    stream->last = version;
    stream->count++;
}

static uint64_t now_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

static struct cairn *open_handle(void)
{
    struct cairn_options options = { .endpoints = endpoints,
                                     .program = "watchers",
                                     .timeout_ms = 30000 };
    struct cairn *cairn;
    char text[256];
    if (cairn_open(&options, &cairn, text) != 0) {
        fprintf(stderr, "%s\n", text);
        exit(1);
    }
    return cairn;
}

/* --- Watching */

struct watcher {
    long number;
    struct cairn *cairn;
    struct cairn_watch *watch;
    bool has_news;
};

static void on_news(void *arg, int status)
{
    struct watcher *watcher = arg;
    watcher->has_news = true;
    if (status != 0) {
        fprintf(stderr, "watcher %ld: %s\n", watcher->number, cairn_error(status)->name);
        exit(1);
    }
}

static void take(const struct watcher *watcher, const struct cairn_change *change)
{
    uint64_t sent_us;
    if (change->kind == CAIRN_CHANGE_READY) {
        shared->ready++;
    } else if (change->kind == CAIRN_CHANGE_PUT && change->value_size >= sizeof sent_us) {
        memcpy(&sent_us, change->value, sizeof sent_us);
        uint64_t bucket = (now_us() - sent_us) / 100;
        stream_add(heard(watcher->number, ((const char *)change->key)[change->key_size - 1] - '0'),
                   change->meta.version);
        if (watcher->number != 0) {
            shared->buckets[bucket < BUCKETS ? bucket : BUCKETS - 1]++;
        }
        shared->events++;
    }
}

static void drain(struct watcher *watcher)
{
    while (watcher->has_news) {
        struct cairn_change change;
        int status = cairn_watch_try(watcher->watch, &change);
        if (status == 1) {
            take(watcher, &change);
            continue;
        }
        watcher->has_news = false;
        if (status != CAIRN_BUSY || cairn_watch_fetch(watcher->watch, on_news, watcher) != 0) {
            on_news(watcher, status);
        }
    }
}

static bool has_heard_all(const struct watcher *watcher)
{
    for (long key = 0; key < KEYS; key++) {
        if (heard(watcher->number, key)->last < written(watcher->number % groups, key)->last) {
            return false;
        }
    }
    return true;
}

/* Runs the watchers first, first + step, and so on, up to `end`. */
static void watch(long first, long step, long end)
{
    struct watcher *all = calloc((size_t)(end - first) / (size_t)step + 1, sizeof *all);
    struct epoll_event events[64];
    int epoll = epoll_create1(0);
    long count = 0, left;
    for (long number = first; number < end; number += step, count++) {
        char prefix[48];
        struct watcher *watcher = &all[count];
        struct cairn_watch_options options = { .prefix = prefix, .timeout_ms = 30000 };
        options.prefix_size = (size_t)snprintf(prefix, sizeof prefix, "w/%03ld/", number % groups);
        *watcher = (struct watcher){ .number = number, .cairn = open_handle(), .has_news = true };
        if (cairn_watch_open(watcher->cairn, &options, &watcher->watch) != 0) {
            exit(1);
        }
        drain(watcher);
        epoll_ctl(epoll, EPOLL_CTL_ADD, cairn_fd(watcher->cairn),
                  &(struct epoll_event){ .events = EPOLLIN, .data.ptr = watcher });
    }
    uint64_t all_us = 0;
    do {
        int got = epoll_wait(epoll, events, 64, TURN_MS);
        for (int i = 0; i < got; i++) {
            struct watcher *watcher = events[i].data.ptr;
            cairn_step(watcher->cairn);
            drain(watcher);
        }
        left = count;
        if (now_us() - all_us > TURN_MS * 1000) { /* run the handles' timers */
            all_us = now_us();
            left = 0;
            for (long i = 0; i < count; i++) {
                cairn_step(all[i].cairn);
                drain(&all[i]);
                left += !shared->is_over || !has_heard_all(&all[i]);
            }
        }
    } while (left > 0);
    exit(0);
}

/* --- Writing */

struct slot {
    long group, key;
    bool is_busy;
    char name[48];
};

static long answered;

static void on_put(void *arg, struct cairn_result *result)
{
    struct slot *slot = arg;
    slot->is_busy = false;
    if (result->status == 0) {
        stream_add(written(slot->group, slot->key), result->meta.version);
        answered++;
    } else {
        shared->is_unsure[slot->group * KEYS + slot->key] = true;
        fprintf(stderr, "%s: %s\n", slot->name, cairn_error(result->status)->name);
    }
}

static void put(struct cairn *cairn, struct slot *slot)
{
    uint64_t value[16] = { now_us() };
    struct cairn_request request = { .verb = CAIRN_PUT,
                                     .key = slot->name,
                                     .key_size = strlen(slot->name),
                                     .value = value,
                                     .value_size = sizeof value };
    slot->is_busy = cairn_submit(cairn, &request, on_put, slot, NULL) == 0;
}

static void turn(struct cairn *cairn, int wait_ms)
{
    int own_ms = cairn_timeout_ms(cairn);
    struct pollfd readable = { cairn_fd(cairn), POLLIN, 0 };
    poll(&readable, 1, own_ms >= 0 && own_ms < wait_ms ? own_ms : wait_ms);
    cairn_step(cairn);
}

static void write_all(void)
{
    struct cairn *cairn = open_handle();
    long count = groups * KEYS, next = 0, sent = 0;
    struct slot *slots = calloc((size_t)count, sizeof *slots);
    for (long i = 0; i < count; i++) {
        slots[i] = (struct slot){ .group = i % groups, .key = i / groups };
        snprintf(slots[i].name, sizeof slots[i].name, "w/%03ld/%ld", i % groups, i / groups);
    }
    uint64_t began_us = now_us(), passed_us;
    while ((passed_us = now_us() - began_us) < (uint64_t)seconds * 1000000) {
        long due = (long)((double)passed_us * (double)rate / 1e6);
        for (long i = 0; i < count && sent < due; i++) {
            struct slot *slot = &slots[next++ % count];
            if (!slot->is_busy) {
                put(cairn, slot);
                sent++;
            }
        }
        sent = due; /* skip the puts that could not be sent in time */
        turn(cairn, 1);
    }
    for (long i = 0; i < count; i++) {
        while (slots[i].is_busy) {
            turn(cairn, 100);
        }
    }
    cairn_close(cairn);
    free(slots);
}

/* --- Results */

static double percentile(double part)
{
    uint64_t all = 0, seen = 0;
    for (long i = 0; i < BUCKETS; i++) {
        all += shared->buckets[i];
    }
    for (long i = 0; i < BUCKETS; i++) {
        seen += shared->buckets[i];
        if (seen > 0 && (double)seen >= part * (double)all) {
            return (double)(i + 1) / 10;
        }
    }
    return 0;
}

static bool is_same(const struct stream *one, const struct stream *other)
{
    return one->count == other->count && one->hash == other->hash;
}

static long count_wrong(void)
{
    long wrong = 0;
    for (long watcher = 0; watcher < watchers; watcher++) {
        for (long key = 0; key < KEYS; key++) {
            long group = watcher % groups;
            const struct stream *right =
                shared->is_unsure[group * KEYS + key] ? heard(group, key) : written(group, key);
            wrong += !is_same(heard(watcher, key), right);
        }
    }
    return wrong;
}

int main(int argc, char **argv)
{
    if (argc != 6) {
        fprintf(stderr, "usage: watchers ENDPOINTS WATCHERS GROUPS PUTS_PER_SECOND SECONDS\n");
        return 2;
    }
    endpoints = argv[1];
    watchers = atol(argv[2]);
    groups = atol(argv[3]);
    rate = atol(argv[4]);
    seconds = atol(argv[5]);
    if (watchers < 0 || groups < 1 || groups > 999) {
        return 2;
    }
    struct rlimit files;
    getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = files.rlim_max;
    setrlimit(RLIMIT_NOFILE, &files);
    size_t size = sizeof *shared + (size_t)(groups + watchers) * KEYS * sizeof *shared->streams;
    shared = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED) {
        return 1;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    int children = 0;
    for (long i = -1; i < PROCESSES && watchers > 0; i++, children++) {
        pid_t pid = fork();
        if (pid == 0) {
            watch(i < 0 ? 0 : i + 1, i < 0 ? 1 : PROCESSES, i < 0 ? 1 : watchers);
        } else if (i < 0) {
            printf("alone %ld\n", (long)pid);
        }
    }
    uint64_t until_us = now_us() + GRACE_S * 1000000ull;
    while (shared->ready < watchers && now_us() < until_us) {
        usleep(10000);
    }
    printf("ready %d\n", shared->ready);
    write_all();
    uint64_t in_time = shared->events;
    shared->is_over = true;
    printf("written\n");
    alarm(GRACE_S); /* a watcher that is incomplete by then has failed */
    for (int status, bad = 0; children > 0; children--) {
        if (wait(&status) < 0 || status != 0) {
            bad++;
        }
        if (bad) {
            return 1;
        }
    }
    long wrong = count_wrong();
    printf("puts %ld events %llu per_second %llu p50_ms %.1f p99_ms %.1f max_ms %.1f wrong %ld\n",
           answered, (unsigned long long)shared->events,
           (unsigned long long)in_time / (unsigned long long)seconds, percentile(0.5),
           percentile(0.99), percentile(1), wrong);
    return wrong != 0;
}
