/* Scripts in which host B looks at files while a plain client changes their neighbours. No fault
 * strikes, so they can count requests and waits (fuse/names/grant.c, G3; client/cache/cache.c). */
#include <fcntl.h>
#include <stdio.h>

#include "base/check.h"
#include "node/node_private.h"
#include "server/server.h"
#include "sim/mount/run.h"
#include "sim/mount/vfs_private.h"

enum {
    NEAR_US = 50,
    FAR_US = 2000, /* one way; 20 recalls a second use up the writers' budget */
    STAT_EVERY_US = 500,
    PUT_EVERY_US = 8000,
    PUTS = 300,
    REQUESTS_MAX = 30, /* for two names and the root, whose timeouts last at least 0.5 s */
    OPENED_FILES = 5,
    WAIT_US = 70 * 1000, /* a put that takes longer has waited for a name */
};

static const char still[] = "/near/still", changing[] = "/near/changing";

/* Fibers have no argument. */
static bool is_reader_ending;

struct counts {
    uint64_t requests; /* from host B's kernel */
    uint64_t reads, recalls;
};

static struct counts count_since(const struct run *run, struct counts before)
{
    struct counts sum = { .requests = run->machines[1].vfs->request_count };
    for (uint32_t i = 0; i < run->world->node_count; i++) {
        const struct node *node = server_node(run->world->nodes[i].server);
        sum.reads += node->counters.gets + node->counters.looks + node->counters.scans;
        sum.recalls += node->cache_leases.asked;
    }
    return (struct counts){ sum.requests - before.requests, sum.reads - before.reads,
                            sum.recalls - before.recalls };
}

static void put(struct actor *director, const char *path)
{
    CHECK(actor_request(director, CAIRN_PUT, path, "v", 1, NULL) == 0);
}

static void look_at(struct actor *reader, const char *path)
{
    struct stat attr;
    CHECK(vfs_stat(&reader->process, path, &attr) == 0);
}

/* Returns host B's reader, on a new mount. Only that host can have leases then. */
static struct actor *begin(struct actor *director, uint32_t latency_us)
{
    struct run *run = director->run;
    run_remount(run, &run->machines[0], latency_us);
    struct actor *reader = run_remount(run, &run->machines[1], latency_us);
    fiber_sleep(&director->process.fiber, 2 * (uint64_t)CACHE_LEASE_US);
    return reader;
}

static void join(struct actor *director, const struct actor *reader)
{
    while (!reader->process.fiber.is_done) {
        fiber_sleep(&director->process.fiber, STAT_EVERY_US);
    }
}

/* --- One file is looked at all the time */

static void keep_looking(struct fiber *fiber)
{
    struct actor *reader = container_of(fiber, struct actor, process.fiber);
    look_at(reader, changing); /* so that its recall makes the directory busy */
    while (!is_reader_ending) {
        look_at(reader, still);
        fiber_sleep(fiber, STAT_EVERY_US);
    }
}

static struct actor *start_looking(struct actor *director, uint32_t latency_us)
{
    struct actor *reader = begin(director, latency_us);
    is_reader_ending = false;
    fiber_start(&reader->process.fiber, &director->run->world->schedule, keep_looking);
    fiber_sleep(&director->process.fiber, 2 * (uint64_t)SECOND_US);
    return reader;
}

static struct counts keep_changing(struct actor *director)
{
    struct counts before = count_since(director->run, (struct counts){ 0 });
    for (int i = 0; i < PUTS; i++) {
        put(director, changing);
        fiber_sleep(&director->process.fiber, PUT_EVERY_US);
    }
    return count_since(director->run, before);
}

static void expect_returned(struct actor *director, const char *why)
{
    struct counts cost = keep_changing(director);
    if (cost.recalls > (uint64_t)PUTS * director->run->world->node_count / 2) {
        run_fail(director->run, "a lease is kept although %s: %lu recalls", why, cost.recalls);
    }
}

void script_stat_beside_writer(struct fiber *fiber)
{
    struct actor *director = container_of(fiber, struct actor, process.fiber);
    CHECK(vfs_mkdir(&director->process, "/near") == 0);
    put(director, still);
    put(director, changing);

    struct actor *reader = start_looking(director, NEAR_US);
    struct counts cost = keep_changing(director);
    if (cost.requests > REQUESTS_MAX || cost.reads > 0) {
        run_fail(director->run, "stat beside a writer takes %lu requests and %lu reads",
                 cost.requests, cost.reads);
    }
    is_reader_ending = true;
    join(director, reader);
    fiber_sleep(fiber, 10 * (uint64_t)SECOND_US);
    expect_returned(director, "it has no hits");

    reader = start_looking(director, FAR_US);
    expect_returned(director, "writers wait too long");
    is_reader_ending = true;
    join(director, reader);
}

/* --- Files get a timeout, are opened, and are then changed */

static void open_timed_files(struct fiber *fiber)
{
    struct actor *reader = container_of(fiber, struct actor, process.fiber);
    struct run *run = reader->run;
    int waits = 0;
    look_at(reader, changing);
    put(reader, changing);
    for (int i = 0; i < OPENED_FILES; i++) {
        char path[RUN_PATH_BYTES];
        struct vfs_file *file;
        snprintf(path, sizeof path, "/near/opened%d", i);
        put(reader, path);
        fiber_sleep(fiber, WAIT_US); /* until the nodes have settled that change */
        look_at(reader, path);
        fiber_sleep(fiber, CACHE_LEASE_US);
        CHECK(vfs_open(&reader->process, path, O_RDONLY, &file) == 0);
        uint64_t began_us = run_now_us(run);
        put(reader, path);
        waits += run_now_us(run) > began_us + WAIT_US;
        vfs_close(file);
    }
    if (waits != 1) {
        run_fail(run, "%d writes have waited for files that were timed and then opened", waits);
    }
}

void script_open_timed_files(struct fiber *fiber)
{
    struct actor *director = container_of(fiber, struct actor, process.fiber);
    struct actor *reader = begin(director, NEAR_US);
    fiber_start(&reader->process.fiber, &director->run->world->schedule, open_timed_files);
    join(director, reader);
}
