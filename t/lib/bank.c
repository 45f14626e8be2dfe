/* Transfers money between accounts for a given time. Each transfer is a transaction on two keys.
 *
 *   bank ENDPOINTS ACCOUNTS SECONDS SEED [CALM_FILE]
 *
 * While CALM_FILE exists, it pauses between transfers. A test creates that file to save CPU time
 * while nothing happens to the cluster.
 *
 * Prints "done N lost N unknown N longest MS": the transfers that committed, that lost a conflict
 * and that have an unknown outcome, and the longest call in milliseconds. Exits with 1 on any other
 * error. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "client/cairn.h"

enum { CALM_PAUSE_US = 20000 };

static double now(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

/* Returns an account's balance, or -1 if it cannot be read. */
static long read_account(struct cairn_txn *txn, const char *name)
{
    struct cairn_result result;
    int status = cairn_txn_get(txn, name, strlen(name), &result);
    char text[32] = "-1";
    if (status == 0 && result.value_size < sizeof text) {
        memcpy(text, result.value, result.value_size);
        text[result.value_size] = 0;
    }
    cairn_result_free(&result);
    return strtol(text, NULL, 10);
}

static void write_account(struct cairn_txn *txn, const char *name, long balance)
{
    char text[32];
    int size = snprintf(text, sizeof text, "%ld", balance);
    struct cairn_request put = { .verb = CAIRN_PUT,
                                 .key = name,
                                 .key_size = strlen(name),
                                 .value = text,
                                 .value_size = (size_t)size };
    cairn_txn_write(txn, &put);
}

static int transfer(struct cairn *cairn, long accounts)
{
    char from[32], to[32];
    long a = random() % accounts, b = (a + 1 + random() % (accounts - 1)) % accounts;
    struct cairn_txn *txn;
    struct cairn_outcome outcome;
    snprintf(from, sizeof from, "account/%ld", a);
    snprintf(to, sizeof to, "account/%ld", b);
    if (cairn_txn_begin(cairn, &txn) != 0) {
        return CAIRN_NO_MEMORY;
    }
    long have = read_account(txn, from), has = read_account(txn, to);
    if (have < 0 || has < 0) {
        cairn_txn_abandon(txn);
        return CAIRN_UNAVAILABLE;
    }
    long amount = have > 0 ? random() % have + 1 : 0;
    write_account(txn, from, have - amount);
    write_account(txn, to, has + amount);
    int status = cairn_txn_commit(txn, &outcome);
    if (status == CAIRN_UNKNOWN_OUTCOME && outcome.id[0]) {
        status = cairn_txn_outcome(cairn, outcome.id);
    }
    cairn_outcome_free(&outcome);
    return status;
}

int main(int argc, char **argv)
{
    struct cairn *cairn;
    char text[256];
    if (argc != 5 && argc != 6) {
        fprintf(stderr, "usage: bank ENDPOINTS ACCOUNTS SECONDS SEED [CALM_FILE]\n");
        return 2;
    }
    struct cairn_options options = { .endpoints = argv[1], .program = "bank" };
    if (cairn_open(&options, &cairn, text) != 0) {
        fprintf(stderr, "bank: %s\n", text);
        return 2;
    }
    srandom((unsigned)atoi(argv[4]));
    long done = 0, lost = 0, unknown = 0;
    int exit_code = 0;
    double end = now() + atof(argv[3]), longest = 0;
    while (now() < end) {
        if (argc == 6 && access(argv[5], F_OK) == 0) {
            usleep(CALM_PAUSE_US);
        }
        double begin = now();
        int status = transfer(cairn, atol(argv[2]));
        double took = now() - begin;
        longest = took > longest ? took : longest;
        done += status == 0;
        lost += status == CAIRN_ABORTED || status == CAIRN_CONDITION_FAILED;
        unknown += status == CAIRN_UNKNOWN_OUTCOME;
        if (status != 0 && !cairn_error(status)->is_retryable && status != CAIRN_UNKNOWN_OUTCOME &&
            status != CAIRN_CONDITION_FAILED) {
            fprintf(stderr, "bank: %s: %s\n", cairn_error(status)->name, cairn_last_error(cairn));
            exit_code = 1;
        }
    }
    printf("done %ld lost %ld unknown %ld longest %.0f\n", done, lost, unknown, longest * 1e3);
    cairn_close(cairn);
    return exit_code;
}
