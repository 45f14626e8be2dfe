/* Tests that fault injection stays within the conditions of the product's guarantees. A fault
 * outside them makes the checkers report a loss that the product cannot prevent. */
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "sim/scenarios/self_test_private.h"
#include "sim/world/world_private.h"

enum { WAIT_US = 30 * SECOND_US }; /* the guest crashes every 5 s on average */

static bool is_guest_in(struct world *world)
{
    return world->guest.id != 0 && world->guest.node->server;
}

static bool is_guest_down(struct world *world)
{
    return world->guest.node->env->is_dead;
}

static bool wait_for(struct world *world, bool (*is_done)(struct world *world))
{
    return world_run_until(world, world->schedule.now_us + WAIT_US, is_done);
}

static void test_guest_crashes(struct tally *tally, struct world *world)
{
    CHECK(world->guest.node); /* a seed that draws a single node has no guest */
    CHECK(wait_for(world, world_is_formed));
    world_begin_guest(world);
    CHECK(wait_for(world, is_guest_in));
    world->guest.until_us = UINT64_MAX;
    world->old.is_healing = true;
    self_test_ok(tally, !wait_for(world, is_guest_down),
                 "world: the guest does not crash while an old disk is being repaired");
    world->old.is_with_all = true;
    self_test_ok(tally, wait_for(world, is_guest_down),
                 "world: it does crash if the old disk lacks a start that the others have stored");
    world->old.is_healing = world->old.is_with_all = false;
    CHECK(wait_for(world, is_guest_in));
    self_test_ok(tally, wait_for(world, is_guest_down), "world: it crashes after the repair");
}

void self_test_world(struct tally *tally)
{
    char scratch[64];
    const char *base = access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp";
    snprintf(scratch, sizeof scratch, "%s/cairn-sim-%d-world", base, (int)getpid());
    CHECK(mkdir(scratch, 0700) == 0);
    struct world_options options = { .seed = 2, .bias = BIAS_MEMBERS, .scratch = scratch };
    struct world_report report = { 0 };
    struct world *world = MEM_NEW(struct world);
    world->options = &options;
    world->report = &report;
    world_init(world);
    test_guest_crashes(tally, world);
    world_fini(world);
    mem_free(world);
}
