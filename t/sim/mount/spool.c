/* A scripted race: two hosts take jobs from one spool directory by renaming them.
 *
 * Each rename holds its host's directory lock while the other host is recalled. A recall that
 * needed that lock would wait for the other rename, until a lease lapses. No fault strikes, so no
 * lease may lapse. t/mount/caching/560_mount_cache_leases.t runs the same race on a real kernel, where a
 * stall causes a lapse too. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>

#include "base/check.h"
#include "fuse/names/name_cache.h"
#include "node/node_private.h"
#include "server/server.h"
#include "sim/mount/run.h"

enum { HOSTS = 2, JOBS = 12, LATENCY_US = 100, POLL_US = 1000 };

/* Fibers have no argument. */
static struct {
    struct actor *takers[HOSTS];
    uint32_t taken[JOBS];
} spool;

static void name_job(char path[RUN_PATH_BYTES], uint32_t job, const char *suffix)
{
    snprintf(path, RUN_PATH_BYTES, "/spool/job%u%s", job, suffix);
}

/* The hosts begin at opposite ends. Before each rename, a host caches all names. */
static void take_jobs(struct fiber *fiber)
{
    struct actor *actor = container_of(fiber, struct actor, process.fiber);
    bool is_first = actor == spool.takers[0];
    char source[RUN_PATH_BYTES], target[RUN_PATH_BYTES];
    struct stat attr;
    for (uint32_t turn = 0; turn < JOBS; turn++) {
        for (uint32_t job = 0; job < JOBS; job++) {
            name_job(source, job, "");
            int result = vfs_stat(&actor->process, source, &attr);
            actor_expect(actor, result == -ENOENT ? 0 : result, "looking for a job");
        }
        uint32_t job = is_first ? turn : JOBS - 1 - turn;
        name_job(source, job, "");
        name_job(target, job, is_first ? ".a" : ".b");
        spool.taken[job] += vfs_rename(&actor->process, source, target, 0) == 0;
    }
}

struct actor *run_remount(struct run *run, struct machine *machine, uint32_t latency_us)
{
    struct actor *last = NULL;
    for (uint32_t node = 0; node < run->world->node_count; node++) {
        run->world->network.latency_us[node][machine->caller.env->machine] = latency_us;
        run->world->network.latency_us[machine->caller.env->machine][node] = latency_us;
    }
    machine_kill(machine, ENV_SIM_CRASH);
    snprintf(machine->options, sizeof machine->options, "ac");
    machine->names_max = CACHE_NAMES_MAX;
    machine_mount(machine);
    for (uint32_t i = 0; i < run->actor_count; i++) {
        if (run->actors[i].machine == machine) {
            last = &run->actors[i];
            vfs_attach(&last->process, machine->vfs);
        }
    }
    return last;
}

struct counts {
    uint64_t recalls, lapses;
};

static struct counts count(const struct world *world)
{
    struct counts sum = { 0 };
    for (uint32_t i = 0; i < world->node_count; i++) {
        const struct node *node = server_node(world->nodes[i].server);
        sum.recalls += node->cache_leases.asked;
        sum.lapses += node->cache_leases.lapsed;
    }
    return sum;
}

void script_share_spool(struct fiber *fiber)
{
    struct actor *director = container_of(fiber, struct actor, process.fiber);
    struct run *run = director->run;
    char path[RUN_PATH_BYTES];
    CHECK(vfs_mkdir(&director->process, "/spool") == 0);
    for (uint32_t job = 0; job < JOBS; job++) {
        name_job(path, job, "");
        CHECK(actor_write_file(director, path, O_WRONLY | O_CREAT, "job", 3) == 0);
        spool.taken[job] = 0;
    }
    for (uint32_t host = 0; host < HOSTS; host++) {
        spool.takers[host] = run_remount(run, &run->machines[host], LATENCY_US);
        CHECK(spool.takers[host] != director);
    }
    fiber_sleep(fiber, 2 * (uint64_t)CACHE_LEASE_US); /* the former mounts' leases expire */

    struct counts before = count(run->world);
    for (uint32_t host = 0; host < HOSTS; host++) {
        fiber_start(&spool.takers[host]->process.fiber, &run->world->schedule, take_jobs);
    }
    while (!spool.takers[0]->process.fiber.is_done || !spool.takers[1]->process.fiber.is_done) {
        fiber_sleep(fiber, POLL_US);
    }
    struct counts after = count(run->world);
    for (uint32_t job = 0; job < JOBS; job++) {
        if (spool.taken[job] != 1) {
            run_fail(run, "job %u was taken %u times", job, spool.taken[job]);
        }
    }
    if (after.recalls == before.recalls) {
        run_fail(run, "two hosts share a spool without a recall");
    }
    if (after.lapses != before.lapses) {
        run_fail(run, "a recall was stuck while two hosts renamed in one directory");
    }
}
