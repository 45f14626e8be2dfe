/* Tests of the simulator itself: what finds bugs in others must not have these. TAP on stdout. Here: the schedule;
 * self_test_disk.c, self_test_network.c (and the env over both), self_test_linear.c and self_test_world.c have the rest,
 * the files named *_test.c a whole cluster. */
#include "sim/scenarios/self_test.h"

#include <stdio.h>
#include <string.h>

#include "base/list.h"
#include "base/mem.h"
#include "sim/scenarios/compaction_test.h"
#include "sim/scenarios/deposed_test.h"
#include "sim/scenarios/directory_test.h"
#include "sim/scenarios/distance_test.h"
#include "sim/scenarios/drain_test.h"
#include "sim/scenarios/endless_test.h"
#include "sim/scenarios/failover_test.h"
#include "sim/scenarios/guard_test.h"
#include "sim/scenarios/handover_test.h"
#include "sim/scenarios/hold_test.h"
#include "sim/scenarios/gather_test.h"
#include "sim/scenarios/one_round_test.h"
#include "sim/scenarios/outage_test.h"
#include "sim/scenarios/unique_test.h"
#include "sim/scenarios/verdict_test.h"
#include "sim/scenarios/lease_test.h"
#include "sim/scenarios/lookup_test.h"
#include "sim/scenarios/majority_test.h"
#include "sim/scenarios/memory_test.h"
#include "sim/scenarios/quota_test.h"
#include "sim/scenarios/repair_test.h"
#include "sim/env/random.h"
#include "sim/env/schedule.h"
#include "sim/scenarios/self_test_private.h"

void self_test_ok(struct tally *tally, bool passed, const char *name)
{
    tally->count++;
    tally->failed += !passed;
    printf("%sok %d - %s\n", passed ? "" : "not ", tally->count, name);
}

/* --- Schedule */

struct noted {
    struct schedule_event event;
    uint64_t at, order;
};

static void nothing(struct schedule_event *event)
{
}

static void test_schedule(struct tally *tally)
{
    enum { COUNT = 2000 };
    struct schedule schedule;
    struct random random = random_stream(1, 1);
    struct noted *events = mem_zalloc(COUNT * sizeof *events);
    schedule_init(&schedule, 1);
    for (uint64_t i = 0; i < COUNT; i++) {
        events[i].event.run = nothing;
        events[i].at = random_below(&random, 100);
        events[i].order = i;
        schedule_add(&schedule, &events[i].event, events[i].at);
    }
    for (uint64_t i = 0; i < COUNT; i += 3) {
        schedule_remove(&schedule, &events[i].event);
    }
    bool ordered = true;
    uint64_t last_at = 0, last_order = 0, seen = 0;
    struct schedule_event *event;
    while ((event = schedule_next(&schedule, 1000)) != NULL) {
        struct noted *noted = container_of(event, struct noted, event);
        uint64_t at = noted->at ? noted->at : 1;
        ordered = ordered && noted->order % 3 != 0 &&
                  (at > last_at || (at == last_at && noted->order > last_order));
        last_at = at;
        last_order = noted->order;
        seen++;
    }
    self_test_ok(tally, ordered && seen == COUNT - (COUNT + 2) / 3,
                 "schedule: events come by time, then by the order of asking; removed ones do not");
    self_test_ok(tally, schedule.now_us == 1000, "schedule: time moves on to the limit");
    schedule_fini(&schedule);
    mem_free(events);
}

/* --- All */

static void tell(void *ctx, bool passed, const char *name)
{
    self_test_ok(ctx, passed, name);
}

/* Each part is either a test of the simulator or a scenario on a cluster. */
static const struct {
    const char *name;
    void (*test)(struct tally *tally);
    void (*scenario)(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);
} parts[] = {
    { "schedule", .test = test_schedule },
    { "disk", .test = self_test_disk },
    { "network", .test = self_test_network },
    { "handover", .scenario = handover_test },
    { "failover", .scenario = failover_test },
    { "outage", .scenario = outage_test },
    { "endless", .scenario = endless_test },
    { "guard", .scenario = guard_test },
    { "verdict", .scenario = verdict_test },
    { "unique", .scenario = unique_test },
    { "quota", .scenario = quota_test },
    { "hold", .scenario = hold_test },
    { "linear", .test = self_test_linear },
    { "world", .test = self_test_world },
    { "memory", .scenario = memory_test },
    { "repair", .scenario = repair_test },
    { "lookup", .scenario = lookup_test },
    { "deposed", .scenario = deposed_test },
    { "directory", .scenario = directory_test },
    { "majority", .scenario = majority_test },
    { "lease", .scenario = lease_test },
    { "distance", .scenario = distance_test },
    { "drain", .scenario = drain_test },
    { "one-round", .scenario = one_round_test },
    { "gather", .scenario = gather_test },
    { "compaction", .scenario = compaction_test },
};

int self_test(const char *part)
{
    struct tally tally = { 0 };
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++) {
        if (part && strcmp(part, parts[i].name) != 0) {
            continue;
        }
        if (parts[i].test) {
            parts[i].test(&tally);
        } else {
            parts[i].scenario(tell, &tally);
        }
    }
    if (tally.count == 0) {
        fprintf(stderr, "the self-test has no part \"%s\"; its parts are:", part ? part : "");
        for (size_t i = 0; i < sizeof parts / sizeof *parts; i++) {
            fprintf(stderr, " %s", parts[i].name);
        }
        fputc('\n', stderr);
        return 2;
    }
    printf("1..%d\n", tally.count);
    return tally.failed > 0;
}
