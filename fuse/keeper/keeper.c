/* The keeper serves no request and has no connection to the cluster, so little can make it crash. */
#include "keeper.h"

#include "fuse/sys/host.h"
#include "fuse/sys/worker.h"
#include "requests.h"

enum {
    CRASHES_MAX = 5, /* in CRASHES_US */
    CRASHES_US = 60 * 1000 * 1000,
    RECOVERIES_MAX = 16000, /* the two highest bits of a node id belong to past/ and notify/ */
    DRAIN_MS = 10,
};

static struct ledger *open_ledger(void)
{
    size_t size;
    void *memory = worker_memory(&size);
    return ledger_open(memory, size);
}

/* Notes the crash of the worker with this number. Returns why it gets no successor, or NULL. */
static const char *judge_crash(uint64_t crashed_us[CRASHES_MAX], uint64_t number)
{
    uint64_t now_us = crashed_us[number % CRASHES_MAX] = clock_now_us();
    if (number + 1 >= CRASHES_MAX && now_us < crashed_us[(number + 1) % CRASHES_MAX] + CRASHES_US) {
        return "five crashes within a minute";
    }
    return number == RECOVERIES_MAX ? "too many crashes" : NULL;
}

/* A thread of a dead worker may be waiting, unkillably, for a lock whose holder waits for a reply.
 * That thread keeps /dev/fuse open, so the kernel would never fail the request by itself. */
static void drain(struct ledger *ledger, int fd)
{
    requests_take_over(ledger, fd);
    do {
        requests_fail_all(ledger, fd);
    } while (!worker_await_exits(DRAIN_MS));
}

enum keeper_result keeper_run(int fd, struct ledger **ledger)
{
    uint64_t crashed_us[CRASHES_MAX] = { 0 };
    const char *reason = NULL;
    for (uint64_t number = 0; reason == NULL; number++) {
        struct worker_end end;
        if (worker_run(&end)) {
            *ledger = open_ledger();
            ledger_totals(*ledger)->recoveries = number;
            return KEEPER_IS_WORKER;
        }
        if (end.is_orderly) {
            return KEEPER_ENDED;
        }
        if (end.cause != NULL) {
            host_log(LOG_ERR, "the worker has died pid=%ld cause=\"%s\"", (long)end.pid, end.cause);
        }
        reason = end.veto != NULL ? end.veto : judge_crash(crashed_us, number);
    }
    *ledger = open_ledger();
    bool has_served = ledger_totals(*ledger)->started_us != 0;
    if (has_served) {
        host_log(LOG_ERR,
                 "the mount cannot recover reason=\"%s\" advice=\"stop the programs that use it, "
                 "unmount it, and mount again\"",
                 reason);
    } else {
        host_log(LOG_ERR, "not mounted reason=\"%s\"", reason);
    }
    drain(*ledger, fd);
    return has_served ? KEEPER_GAVE_UP : KEEPER_ENDED;
}
