/* Runs the transfer workload (accounts.h) against Cairn, and prints one line of JSON with the same
 * member names as load.c. One thread drives all clients, each with one transaction in flight.
 *
 *   transfer ENDPOINTS CLIENTS SECONDS WARMUP_SECONDS
 *
 * The first transaction that does not commit ends the program with exit code 1. */
#include <stdlib.h>
#include <string.h>

#include "accounts.h"
#include "client/cairn.h"
#include "tools/bench/histogram.h"

struct run {
    uint64_t random, measure_ns, end_ns;
    size_t in_flight;
    struct histogram latency_us;
};

struct client {
    struct run *run;
    struct cairn *cairn;
    struct accounts accounts;
    uint64_t start_ns;
};

static void fail(const char *what, const char *why)
{
    fprintf(stderr, "transfer: %s: %s\n", what, why);
    exit(1);
}

static void on_outcome(void *arg, struct cairn_outcome *outcome);

static void submit(struct client *client)
{
    struct transfer transfer;
    struct cairn_check checks[2];
    struct cairn_request writes[2];
    next_transfer(&client->accounts, &client->run->random, &transfer);
    for (int i = 0; i < 2; i++) {
        const char *key = transfer.side[i].key;
        checks[i] = (struct cairn_check){ .key = key,
                                          .key_size = strlen(key),
                                          .condition = CAIRN_IF_VALUE,
                                          .value = transfer.side[i].before,
                                          .value_size = strlen(transfer.side[i].before) };
        writes[i] = (struct cairn_request){ .verb = CAIRN_PUT,
                                            .key = key,
                                            .key_size = strlen(key),
                                            .value = transfer.side[i].after,
                                            .value_size = strlen(transfer.side[i].after) };
    }
    struct cairn_transaction transaction = { .checks = checks,
                                             .check_count = transfer.is_conditional ? 2 : 0,
                                             .writes = writes,
                                             .write_count = 2 };
    client->start_ns = clock_ns(CLOCK_MONOTONIC);
    client->run->in_flight++;
    int status = cairn_submit_transaction(client->cairn, &transaction, on_outcome, client);
    if (status) {
        fail("cannot start a transaction", cairn_error(status)->name);
    }
}

static void on_outcome(void *arg, struct cairn_outcome *outcome)
{
    struct client *client = arg;
    struct run *run = client->run;
    uint64_t now = clock_ns(CLOCK_MONOTONIC);
    if (outcome->status) {
        fail("a transaction did not commit", cairn_error(outcome->status)->name);
    }
    run->in_flight--;
    if (now >= run->end_ns) {
        return;
    }
    if (now >= run->measure_ns) {
        histogram_add(&run->latency_us, (now - client->start_ns) / 1000);
    }
    submit(client);
}

int main(int argc, char **argv)
{
    static struct run run = { .random = 1 };
    int count = argc == 5 ? atoi(argv[2]) : 0;
    double seconds = argc == 5 ? atof(argv[3]) : 0;
    if (count <= 0 || seconds <= 0) {
        fprintf(stderr, "usage: transfer ENDPOINTS CLIENTS SECONDS WARMUP_SECONDS\n");
        return 2;
    }
    struct client *clients = calloc((size_t)count, sizeof *clients);
    if (!clients) {
        fail("cannot create the clients", "out of memory");
    }
    struct cairn_options options = { .endpoints = argv[1],
                                     .program = "bench-transfer",
                                     .timeout_ms = 20000 };
    for (int i = 0; i < count; i++) {
        char text[256];
        clients[i] = (struct client){ .run = &run, .accounts.client = (unsigned)i };
        if (cairn_open(&options, &clients[i].cairn, text) != 0) {
            fail("cannot open a handle", text);
        }
        options.beside = clients[0].cairn;
    }

    run.measure_ns = clock_ns(CLOCK_MONOTONIC) + (uint64_t)(atof(argv[4]) * 1e9);
    run.end_ns = run.measure_ns + (uint64_t)(seconds * 1e9);
    for (int i = 0; i < count; i++) {
        submit(&clients[i]);
    }
    while (run.in_flight > 0) {
        cairn_run(clients[0].cairn, 100000);
    }

    printf("{\"ops_per_s\":%.1f,\"latency_us\":{\"p50\":%llu,\"p99\":%llu}}\n",
           (double)run.latency_us.count / seconds,
           (unsigned long long)histogram_quantile(&run.latency_us, 0.5),
           (unsigned long long)histogram_quantile(&run.latency_us, 0.99));
    for (int i = 0; i < count; i++) {
        cairn_close(clients[i].cairn);
    }
    free(clients);
    return 0;
}
