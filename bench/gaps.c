/* Measures how long partitions are unavailable for writes while replicas move. It writes a set of
 * keys at regular intervals and records the longest wait of each key.
 *
 *   gaps ENDPOINTS SECONDS [KEYS [INTERVAL_MS]]
 *
 * The keys are spread over all partitions. A wait is measured from when the put was due, so a put
 * that is delayed by an outage counts the whole delay. The output is:
 *
 *   puts N failed N p50_ms X p99_ms X longest_p50_ms X longest_p99_ms X longest_ms X
 *
 * The first percentiles are over all puts, and the longest_* ones over each key's longest wait. */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "client/cairn.h"
#include "tools/bench/histogram.h"

struct key {
    struct load *load;
    char name[32];
    double due; /* when the current or next put is due */
    double longest;
    int busy;
};

struct load {
    struct cairn *cairn;
    struct key *keys;
    long key_count, puts, failed;
    double interval_ms;
    struct histogram all;
};

static double now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec * 1000 + (double)now.tv_nsec / 1e6;
}

static void on_done(void *arg, struct cairn_result *result)
{
    struct key *key = arg;
    double took = now_ms() - key->due;
    key->load->puts++;
    key->load->failed += result->status != 0;
    key->longest = took > key->longest ? took : key->longest;
    histogram_add(&key->load->all, (uint64_t)(took * 1000));
    key->due += key->load->interval_ms;
    key->busy = 0;
}

static void submit(struct key *key)
{
    struct cairn_request request = { .verb = CAIRN_PUT, .key = key->name, .key_size = strlen(key->name), .value = "x", .value_size = 1 };
    int status = cairn_submit(key->load->cairn, &request, on_done, key, NULL);
    if (status != 0) {
        fprintf(stderr, "submit: %s\n", cairn_error(status)->name);
        exit(1);
    }
    key->busy = 1;
}

/* Submits the puts that are due. Returns the time until the next one is. */
static int turn(struct load *load, double now)
{
    double next = now + 100;
    for (long i = 0; i < load->key_count; i++) {
        struct key *key = &load->keys[i];
        if (!key->busy && key->due <= now) {
            submit(key);
        } else if (!key->busy && key->due < next) {
            next = key->due;
        }
    }
    return (int)(next - now) + 1;
}

static int by_longest(const void *a, const void *b)
{
    double left = ((const struct key *)a)->longest, right = ((const struct key *)b)->longest;
    return (left > right) - (left < right);
}

int main(int argc, char **argv)
{
    if (argc < 3) {
        fprintf(stderr, "usage: gaps ENDPOINTS SECONDS [KEYS [INTERVAL_MS]]\n");
        return 2;
    }
    struct load load = { .key_count = argc > 3 ? atol(argv[3]) : 64, .interval_ms = argc > 4 ? atof(argv[4]) : 20 };
    struct cairn_options options = { .endpoints = argv[1], .program = "gaps", .timeout_ms = 10000 };
    char text[256];
    if (load.key_count < 1 || load.interval_ms <= 0 || cairn_open(&options, &load.cairn, text) != 0) {
        fprintf(stderr, "%s\n", load.cairn ? "no keys" : text);
        return 1;
    }
    load.keys = calloc((size_t)load.key_count, sizeof *load.keys);
    double begin = now_ms() + 500, end = begin + atof(argv[2]) * 1000;
    for (long i = 0; i < load.key_count; i++) {
        load.keys[i] = (struct key){ .load = &load, .due = begin + load.interval_ms * (double)i / (double)load.key_count };
        snprintf(load.keys[i].name, sizeof load.keys[i].name, "gaps/%ld", i);
    }
    for (double now; (now = now_ms()) < end;) {
        int wait = turn(&load, now), library = cairn_timeout_ms(load.cairn);
        struct pollfd poll_fd = { cairn_fd(load.cairn), POLLIN, 0 };
        poll(&poll_fd, 1, library >= 0 && library < wait ? library : wait);
        cairn_step(load.cairn);
    }
    qsort(load.keys, (size_t)load.key_count, sizeof *load.keys, by_longest);
    printf("puts %ld failed %ld p50_ms %.2f p99_ms %.2f longest_p50_ms %.1f longest_p99_ms %.1f longest_ms %.1f\n", load.puts, load.failed,
           (double)histogram_quantile(&load.all, 0.5) / 1000, (double)histogram_quantile(&load.all, 0.99) / 1000, load.keys[load.key_count / 2].longest,
           load.keys[load.key_count * 99 / 100].longest, load.keys[load.key_count - 1].longest);
    exit(0); /* abandons the puts that are still in flight */
}
