/* Sums the accounts of t/lib/bank.c from read snapshots, for a given time.
 *
 *   snapshots ENDPOINTS ACCOUNTS SUM SECONDS PER_SECOND
 *
 * Each snapshot is read twice: immediately by a scan, and later by gets. The output is "seen N
 * wrong N lost N none N longest MS": the sums computed, the sums that differed from SUM, the
 * snapshots lost before the second read, the failed attempts to take one, and the longest time to
 * take one. Exits with 1 on any other error. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "client/cairn.h"

enum { ACCOUNTS_MAX = 1000, NAME_BYTES = 32 };

static double now(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

static void rest(double seconds)
{
    struct timespec time = { (time_t)seconds, (long)((seconds - (double)(time_t)seconds) * 1e9) };
    if (seconds > 0) {
        nanosleep(&time, NULL);
    }
}

static long number(const void *value, size_t size)
{
    char text[32] = "";
    memcpy(text, value, size < sizeof text ? size : 0);
    return strtol(text, NULL, 10);
}

static int sum_by_scan(struct cairn *cairn, const struct cairn_snapshot *snapshot, long *sum)
{
    struct cairn_scan_options options = { .prefix = "account/",
                                          .prefix_size = 8,
                                          .page_entries = 7,
                                          .consistency = CAIRN_SNAPSHOT,
                                          .snapshot = snapshot };
    struct cairn_scan *scan;
    struct cairn_entry entry;
    int status = cairn_scan_open(cairn, &options, &scan);
    *sum = 0;
    if (status) {
        return status;
    }
    while ((status = cairn_scan_next(scan, &entry)) == 1) {
        *sum += number(entry.value, entry.value_size);
    }
    cairn_scan_close(scan);
    return status;
}

static int sum_by_gets(struct cairn *cairn, const struct cairn_snapshot *snapshot, long accounts,
                       long *sum)
{
    static char names[ACCOUNTS_MAX][NAME_BYTES];
    static struct cairn_request requests[ACCOUNTS_MAX];
    static struct cairn_result results[ACCOUNTS_MAX];
    for (long i = 0; i < accounts; i++) {
        int size = snprintf(names[i], NAME_BYTES, "account/%ld", i);
        requests[i] = (struct cairn_request){ .verb = CAIRN_GET,
                                              .key = names[i],
                                              .key_size = (size_t)size,
                                              .consistency = CAIRN_SNAPSHOT,
                                              .snapshot = snapshot };
    }
    int status = cairn_call_many(cairn, requests, (size_t)accounts, results);
    *sum = 0;
    for (long i = 0; i < accounts; i++) {
        *sum += results[i].status ? 0 : number(results[i].value, results[i].value_size);
        cairn_result_free(&results[i]);
    }
    return status;
}

int main(int argc, char **argv)
{
    if (argc != 6) {
        return 2;
    }
    struct cairn_options options = { .endpoints = argv[1], .program = "snapshots" };
    struct cairn *cairn;
    long accounts = strtol(argv[2], NULL, 10), wanted = strtol(argv[3], NULL, 10);
    double end = now() + strtod(argv[4], NULL), pause = 1 / strtod(argv[5], NULL), longest = 0;
    unsigned seen = 0, wrong = 0, lost = 0, none = 0;
    if (accounts > ACCOUNTS_MAX || cairn_open(&options, &cairn, NULL) != 0) {
        return 2;
    }
    while (now() < end) {
        struct cairn_snapshot *snapshot = NULL;
        double begin = now();
        long sums[2] = { wanted, wanted };
        int status = cairn_snapshot_open(cairn, 0, &snapshot);
        double took = now() - begin;
        longest = took > longest ? took : longest;
        if (status) {
            none++;
            continue;
        }
        status = sum_by_scan(cairn, snapshot, &sums[0]);
        if (status == 0) {
            rest(pause / 2);
            status = sum_by_gets(cairn, snapshot, accounts, &sums[1]);
        }
        cairn_snapshot_close(snapshot);
        bool is_away = status == CAIRN_SNAPSHOT_LOST || status == CAIRN_UNAVAILABLE ||
                       status == CAIRN_TIMEOUT || status == CAIRN_BUSY;
        lost += is_away;
        seen += status == 0;
        wrong += status == 0 && (sums[0] != wanted || sums[1] != wanted);
        if (status && !is_away) {
            printf("%s: %s\n", cairn_error(status)->name, cairn_last_error(cairn));
            return 1;
        }
        rest(begin + pause - now());
    }
    cairn_close(cairn);
    printf("seen %u wrong %u lost %u none %u longest %.0f\n", seen, wrong, lost, none,
           longest * 1e3);
    return 0;
}
