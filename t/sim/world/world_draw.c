/* What a run is like, drawn from its seed: the cluster, its settings, which faults may strike, what clients do. */
#include "sim/world/world_private.h"

#include <ftw.h>
#include <stdio.h>
#include <sys/stat.h>

#include "base/level.h"
#include "env/whole_file.h"
#include "sim/checkers/checker.h"
#include "sim/checkers/checker_state.h"
#include "sim/env/env_sim.h"
#include "sim/workloads/workload.h"

enum {
    ROT_PERCENT = 30,   /* of the runs */
    MOVER_PERCENT = 30, /* likewise */
    GUEST_PERCENT = 25, /* a node comes and goes */
    WATCHERS_PERCENT = 25,
    OLDER_PERCENT = 40,    /* nodes begin as the previous release */
    KEPT_PERCENT = 10,     /* of those without a bias: WORKLOAD_KEPT beside others */
    EXPIRY_PERCENT = 10,   /* of those without a bias: WORKLOAD_EXPIRY beside others */
    LOCKS_PERCENT = 5,     /* ... WORKLOAD_LOCKS */
    LOOK_PERCENT = 10,     /* the same of WORKLOAD_LOOK */
    RANGES_PERCENT = 10,   /* ... WORKLOAD_RANGES, from RANGES_SEED on */
    RANGES_SEED = 100000,  /* lower seeds are recorded for mutants, and keep their traces */
    HISTORY_PERCENT = 15,  /* ... WORKLOAD_HISTORY, from RANGES_SEED on */
    COMPACT_PERCENT = 25,  /* of all runs from RANGES_SEED on: nodes compact */
    ROW_LOCKS_RATE = 300,  /* with BIAS_ROW_LOCKS and BIAS_CONGESTION, whose runs are to be cheap */
    INDEXES_RATE = 300,    /* likewise */
    GREY_RATE = 50,        /* likewise */
    HISTORY_RATE = 700,    /* with BIAS_HISTORY; its calls count as several */
    HISTORY_RING_BYTES = 1 << 20, /* the ledger needs all changes of an entry, with their values */
    CHUNKS_PERCENT = 10,   /* ... and puts that go as large values */
    FILES_PERCENT = 60,    /* of the runs with large values, from RANGES_SEED on: chunk files */
    FILES_RATE = 600,      /* with BIAS_FILES, before CHUNKS_FACTOR */
    CHUNKS_FACTOR = 4,     /* so many fewer operations there: each is several */
    SNAPSHOTS_PERCENT = 8, /* of those without a bias: BIAS_SNAPSHOTS */
    DISTANCE_PERCENT = 10, /* ... BIAS_DISTANCE, from RANGES_SEED on */
    TENTATIVE_PERCENT = 30, /* of all runs from RANGES_SEED on: transactions have validated reads */
    SHARES_PERCENT = 15,   /* of all runs from RANGES_SEED on: the clients are paced */
    DISTANCE_RATE = 1000,  /* about the most; more writes would leave few reads valid */
    RATE_LEAST = 450,      /* see draw_rate */
    RATE_MOST = 5000,
    SCANS_LARGE_FACTOR = 20, /* so many fewer where scans read many MB */
    MAP_BYTES = 64 << 20,
    ELEMENT_ROOM_BYTES = 256, /* of a map: some 100 take the users', the rest is for images */
};

/* For what a run is like: nodes, settings, workloads and kinds of faults. What then happens in it
 * always comes from the run's own seed. */
static struct random shape_stream(const struct world *world, uint64_t purpose)
{
    const struct world_options *options = world->options;
    return random_stream(options->like ? options->like : options->seed, purpose);
}

/* One to four workloads. */
static uint32_t draw_mix(struct random *draw)
{
    uint32_t mix = 0;
    for (uint64_t left = random_between(draw, 1, 4); left > 0; left--) {
        mix |= 1u << random_below(draw, WORKLOAD_DRAWN);
    }
    return mix;
}

static enum world_bias draw_bias(struct random *draw)
{
    static const uint32_t percents[BIAS_COUNT] = {
        [BIAS_REIGNS] = 6, [BIAS_LEADERS] = 6, [BIAS_IMAGES] = 6, [BIAS_SCANS] = 4,
        [BIAS_DISKS] = 6,  [BIAS_CUTOFF] = 4,  [BIAS_LOGS] = 4,   [BIAS_TXNS] = 8
    };
    uint32_t left = (uint32_t)random_below(draw, 100);
    int bias = BIAS_COUNT - 1;
    for (; bias > BIAS_NONE && left >= percents[bias]; bias--) {
        left -= percents[bias];
    }
    return (enum world_bias)bias;
}

static void allow_only(struct world *world, uint64_t faults)
{
    for (int i = 0; i < FAULT_COUNT; i++) {
        world->may_strike[i] = faults >> i & 1;
    }
}

/* A short run with the faults of any other, and more wrong clocks. */
static void bend_history(struct world *world, struct random *draw)
{
    static const uint32_t others[] = { 1U << WORKLOAD_TXN, 1U << WORKLOAD_EXPIRY,
                                       1U << WORKLOAD_LOCKS,
                                       1U << WORKLOAD_RANGES | 1U << WORKLOAD_RENAMES };
    world->mix = random_percent(draw, 80) ? 0 : others[random_below(draw, 4)];
    world->mix |= 1U << WORKLOAD_HISTORY;
    world->may_strike[FAULT_CLOCK_JUMP] |= random_percent(draw, 30);
    world->may_strike[FAULT_DISK_FULL] &= random_percent(draw, 40); /* it voids all retention */
    world->fault_interval_us = (uint32_t)random_between(draw, 100000, 2ULL * SECOND_US);
    if (!world->options->fault_seconds) {
        world->trouble_us = random_between(draw, 8, 20) * SECOND_US;
    }
}

/* Transactions and validated reads, often beside reads that depend on clocks and round trips. */
static void bend_distance(struct world *world, struct random *draw)
{
    static const uint32_t others[] = { 1U << WORKLOAD_CONSISTENCY, 1U << WORKLOAD_KEPT,
                                       1U << WORKLOAD_LOOK, 1U << WORKLOAD_SET };
    allow_only(world, random_u64(draw) & (1ULL << FAULT_ISOLATE | 1ULL << FAULT_ONE_WAY |
                                          1ULL << FAULT_PAUSE | 1ULL << FAULT_RESTART |
                                          1ULL << FAULT_CRASH | 1ULL << FAULT_REIGNS |
                                          1ULL << FAULT_ABSENCE | 1ULL << FAULT_CLOCK_DRIFT |
                                          1ULL << FAULT_FRAME_LOST | 1ULL << FAULT_NO_MEMORY));
    world->may_strike[FAULT_BREAK] = true;
    world->mix = random_percent(draw, 50) ? 0 : others[random_below(draw, 4)];
    world->mix |= 1U << WORKLOAD_TXN;
    world->fault_interval_us = (uint32_t)random_between(draw, SECOND_US / 2, 4ULL * SECOND_US);
    if (!world->options->fault_seconds) {
        world->trouble_us = random_between(draw, 15, 30) * SECOND_US;
    }
}

/* Everything that relies on time, mostly without other faults. All clocks are right. */
static void bend_congestion(struct world *world, struct random *draw)
{
    static const uint32_t others[] = { 1U << WORKLOAD_EXPIRY, 1U << WORKLOAD_LOCKS,
                                       1U << WORKLOAD_KEPT, 1U << WORKLOAD_CONSISTENCY };
    uint64_t faults = random_percent(draw, 70) ? 0 : random_u64(draw);
    allow_only(world, faults & (1ULL << FAULT_CRASH | 1ULL << FAULT_RESTART | 1ULL << FAULT_PAUSE));
    world->may_strike[FAULT_BREAK] = true;
    if (world->node_count == 1) {
        world->node_count = world->replicas = 3;
    }
    world->mix = 1U << WORKLOAD_EXPIRY | others[random_below(draw, 4)];
    world->fault_interval_us = (uint32_t)random_between(draw, 5, 30) * SECOND_US;
    if (!world->options->fault_seconds) {
        world->trouble_us = random_between(draw, 40, 70) * SECOND_US;
    }
}

/* Lease readers that are constant, or so rare that primaries begin and cease to ask for leases. */
static void bend_closes(struct world *world, struct random *draw)
{
    static const uint32_t others[] = { 1U << WORKLOAD_CONSISTENCY, 1U << WORKLOAD_KEPT,
                                       1U << WORKLOAD_TXN, 1U << WORKLOAD_ROW_LOCKS };
    static const uint32_t lease_percents[] = { 0, 1, 3, 50 };
    allow_only(world, random_u64(draw) & (1ULL << FAULT_CRASH | 1ULL << FAULT_PAUSE |
                                          1ULL << FAULT_CLOCK_DRIFT | 1ULL << FAULT_FRAME_DELAYED));
    world->may_strike[FAULT_BREAK] = true;
    world->may_strike[FAULT_RESTART] = random_percent(draw, 60); /* it upgrades nodes */
    if (world->node_count == 1) {
        world->node_count = world->replicas = 5;
    }
    world->mix = 1U << WORKLOAD_REGISTER | others[random_below(draw, 4)];
    world->lease_percent = lease_percents[random_below(draw, 4)];
    world->hurry_percent = (uint32_t)random_between(draw, 0, 60);
    world->fault_interval_us = (uint32_t)random_between(draw, 300000, SECOND_US);
    if (!world->options->fault_seconds) {
        world->trouble_us = random_between(draw, 10, 20) * SECOND_US;
    }
}

/* Two of five nodes share a partition. Two of eight often share only one, or none, and then cache
 * leases stay valid as a whole. The first seeds are recorded, so they keep five. */
static uint32_t lost_node_count(const struct world *world)
{
    uint64_t like = world->options->like ? world->options->like : world->options->seed;
    return like > 10 && like % 2 == 1 && !world_program.live ? 8 : 5;
}

/* A short run with the faults of any other, frequent flushes, and often a short log. */
static void bend_indexes(struct world *world, struct random *draw)
{
    world->mix = 1U << WORKLOAD_INDEXES;
    world->partitions = LIMIT_PARTITIONS_BASE;
    world->may_strike[FAULT_CRASH] = true;
    world->flush_bytes = (16 << 10) << random_below(draw, 4);
    world->scrub_interval_ms = (uint32_t)random_between(draw, 2000, 10000);
    world->segment_bytes = 1 << 16;
    world->log_bytes = 4 * world->segment_bytes * (world->partitions / LIMIT_PARTITIONS_BASE);
    world->fault_interval_us = (uint32_t)random_between(draw, 300000, 2ULL * SECOND_US);
    if (!world->options->fault_seconds) {
        world->trouble_us = random_between(draw, 3, 7) * SECOND_US;
    }
}

/* A short run in which primaries fail, beside the faults of any other. */
static void bend_pages(struct world *world, struct random *draw)
{
    world->mix = 1U << WORKLOAD_PAGES;
    world->partitions = LIMIT_PARTITIONS_BASE;
    world->may_strike[random_percent(draw, 50) ? FAULT_CRASH : FAULT_ISOLATE] = true;
    world->fault_interval_us = (uint32_t)random_between(draw, SECOND_US / 2, 3ULL * SECOND_US);
    if (!world->options->fault_seconds) {
        world->trouble_us = random_between(draw, 5, 12) * SECOND_US;
    }
}

/* A short run with large values. It has crashes and power losses, a short log, frequent scrubs,
 * slow replica snapshots, and the other faults of any run. */
static void bend_files(struct world *world, struct random *draw)
{
    world->mix = 1U << WORKLOAD_REGISTER | 1U << WORKLOAD_MOVES;
    world->may_strike[FAULT_CRASH] = world->may_strike[FAULT_POWER] = true;
    world->may_strike[FAULT_ABSENCE] = true;
    world->may_strike[FAULT_FLIP_RECORD] = world->options->damage || random_percent(draw, 30);
    world->partitions = LIMIT_PARTITIONS_BASE;
    world->segment_bytes = 1 << 16;
    world->log_bytes = 4 * world->segment_bytes;
    world->scrub_interval_ms = (uint32_t)random_between(draw, 500, 8000);
    world->image_chunk_bytes = 1024U << random_below(draw, 4);
    world->fault_interval_us = (uint32_t)random_between(draw, 200000, 2ULL * SECOND_US);
    if (!world->options->fault_seconds) {
        world->trouble_us = random_between(draw, 8, 20) * SECOND_US;
    }
}

/* Bends what was drawn, see enum world_bias. */
static void bend_run(struct world *world, struct random *draw)
{
    switch (world->bias) {
    case BIAS_REIGNS:
        allow_only(world, 1ull << FAULT_REIGNS);
        return;
    case BIAS_LEADERS:
        allow_only(world, random_u64(draw) &
                              (1ull << FAULT_ISOLATE | 1ull << FAULT_ONE_WAY | 1ull << FAULT_PAUSE |
                               1ull << FAULT_RESTART | 1ull << FAULT_CLOCK_DRIFT |
                               1ull << FAULT_CRASH | 1ull << FAULT_BREAK));
        world->may_strike[FAULT_ISOLATE] = true;
        world->mix = random_u64(draw) & (1u << WORKLOAD_REGISTER | 1u << WORKLOAD_RECREATE |
                                         1u << WORKLOAD_COUNTER | 1u << WORKLOAD_APPEND);
        world->mix |= 1u << WORKLOAD_CONSISTENCY;
        world->fault_interval_us = (uint32_t)random_between(draw, 300000, 2 * SECOND_US);
        world->hurry_percent = (uint32_t)random_between(draw, 0, 60);
        world->lease_percent = (uint32_t)random_between(draw, 30, 100);
        return;
    case BIAS_IMAGES:
        allow_only(world, random_u64(draw) &
                              (1ull << FAULT_ISOLATE | 1ull << FAULT_BREAK | 1ull << FAULT_CRASH |
                               1ull << FAULT_POWER | 1ull << FAULT_REIGNS | 1ull << FAULT_SPLIT |
                               1ull << FAULT_FRAME_LOST | 1ull << FAULT_NO_MEMORY));
        world->may_strike[FAULT_ABSENCE] = world->may_strike[FAULT_SWAP] = true;
        world->mix &= ~(1u << WORKLOAD_LARGE);
        world->mix |= 1u << (random_percent(draw, 50) ? WORKLOAD_SET : WORKLOAD_SCAN);
        world->segment_bytes = 1 << 16;
        world->log_bytes = 4 * world->segment_bytes * (world->partitions / LIMIT_PARTITIONS_BASE);
        world->flush_bytes = 64 << 10;
        world->flush_idle_ms = (uint32_t)random_between(draw, 100, 500);
        world->image_chunk_bytes = 4096u << random_below(draw, 3);
        world->image_bytes_per_second = 1u << random_between(draw, 16, 20);
        world->map_bytes = MAP_BYTES >> random_between(draw, 1, 4);
        world->has_small_map = true;
        return;
    case BIAS_SCANS:
        allow_only(world, random_u64(draw) & (1ull << FAULT_ISOLATE | 1ull << FAULT_BREAK |
                                              1ull << FAULT_CRASH | 1ull << FAULT_PAUSE |
                                              1ull << FAULT_CRASH_ALL | 1ull << FAULT_NO_MEMORY));
        world->may_strike[FAULT_RESTART] = true;
        world->mix = 1u << WORKLOAD_SCAN;
        world->scans_large = random_percent(draw, 60);
        world->segment_bytes = 1 << 20;
        world->log_bytes = 6 * world->segment_bytes * (world->partitions / LIMIT_PARTITIONS_BASE);
        world->fault_interval_us = (uint32_t)random_between(draw, 300000, 2 * SECOND_US);
        return;
    case BIAS_DISKS:
        allow_only(world, random_u64(draw) &
                              (1ull << FAULT_ISOLATE | 1ull << FAULT_CRASH | 1ull << FAULT_REIGNS |
                               1ull << FAULT_RESTART | 1ull << FAULT_FRAME_LOST));
        world->may_strike[FAULT_OLD_IMAGE] = true;
        world->fault_interval_us = (uint32_t)random_between(draw, 300000, 2 * SECOND_US);
        return;
    case BIAS_CUTOFF:
        allow_only(world, 1ull << FAULT_HANG | 1ull << FAULT_LULL);
        world->mix &= 1u << WORKLOAD_REGISTER | 1u << WORKLOAD_SET;
        world->mix |= 1u << WORKLOAD_MULTI | 1u << WORKLOAD_RECREATE;
        world->segment_bytes = random_percent(draw, 50) ? 1 << 16 : 1 << 20;
        world->log_bytes = 4 * world->segment_bytes * (world->partitions / LIMIT_PARTITIONS_BASE);
        world->flush_bytes = 64 << 10;
        world->flush_idle_ms = (uint32_t)random_between(draw, 100, 500);
        world->fault_interval_us = (uint32_t)random_between(draw, 300000, 2 * SECOND_US);
        world->hurry_percent = (uint32_t)random_between(draw, 50, 100);
        return;
    case BIAS_LOGS:
        allow_only(world,
                   random_u64(draw) &
                       (1ull << FAULT_ISOLATE | 1ull << FAULT_CRASH | 1ull << FAULT_POWER |
                        1ull << FAULT_CRASH_ALL | 1ull << FAULT_REIGNS | 1ull << FAULT_ABSENCE |
                        1ull << FAULT_SLOW_DISK | 1ull << FAULT_PAUSE | 1ull << FAULT_FRAME_LOST));
        world->may_strike[FAULT_SLOW_FLUSH] = true;
        world->mix &= ~(1u << WORKLOAD_LARGE);
        world->mix |= 1u << (random_percent(draw, 50) ? WORKLOAD_SET : WORKLOAD_MULTI);
        world->segment_bytes = 1 << 16;
        world->log_bytes = 4 * world->segment_bytes * (world->partitions / LIMIT_PARTITIONS_BASE);
        world->fault_interval_us = (uint32_t)random_between(draw, SECOND_US, 4 * SECOND_US);
        return;
    case BIAS_SNAPSHOTS:
        allow_only(world, random_u64(draw) & (1ull << FAULT_ISOLATE | 1ull << FAULT_PAUSE |
                                              1ull << FAULT_RESTART | 1ull << FAULT_REIGNS));
        world->mix = 1u << WORKLOAD_TXN;
        world->snapshot_percent = 50;
        world->fault_interval_us = (uint32_t)random_between(draw, SECOND_US, 5 * SECOND_US);
        return;
    case BIAS_TXNS:
        allow_only(world, random_u64(draw) & (1ull << FAULT_ISOLATE | 1ull << FAULT_ONE_WAY |
                                              1ull << FAULT_PAUSE | 1ull << FAULT_RESTART |
                                              1ull << FAULT_POWER | 1ull << FAULT_CRASH_ALL |
                                              1ull << FAULT_BREAK | 1ull << FAULT_REIGNS |
                                              1ull << FAULT_ABSENCE | 1ull << FAULT_FRAME_LOST |
                                              1ull << FAULT_NO_MEMORY | 1ull << FAULT_CLOCK_JUMP));
        world->may_strike[FAULT_CRASH] = true;
        world->mix = 1u << WORKLOAD_TXN;
        world->mix |= random_percent(draw, 30) ? 1u << WORKLOAD_BANK : 0;
        world->fault_interval_us = (uint32_t)random_between(draw, 200000, 2 * SECOND_US);
        world->lease_percent =
            random_percent(draw, 50) ? 0 : (uint32_t)random_between(draw, 1, 100);
        return;
    case BIAS_WATCHES:
        allow_only(world, random_u64(draw) & (1ull << FAULT_ISOLATE | 1ull << FAULT_PAUSE |
                                              1ull << FAULT_POWER | 1ull << FAULT_CRASH_ALL |
                                              1ull << FAULT_BREAK | 1ull << FAULT_REIGNS |
                                              1ull << FAULT_RESTART | 1ull << FAULT_ABSENCE |
                                              1ull << FAULT_NO_MEMORY | 1ull << FAULT_FLIP_RECORD));
        world->may_strike[FAULT_CRASH] = true;
        world->mix = 1u << WORKLOAD_RECREATE | 1u << WORKLOAD_TXN | 1u << WORKLOAD_REGISTER;
        world->segment_bytes = 1 << 16;
        world->log_bytes = 4 * world->segment_bytes * (world->partitions / LIMIT_PARTITIONS_BASE);
        world->flush_bytes = 64 << 10;
        world->fault_interval_us = (uint32_t)random_between(draw, 300000, 2 * SECOND_US);
        return;
    case BIAS_RESTARTS:
        allow_only(world, 1ull << FAULT_CRASH_ALL | 1ull << FAULT_POWER_ALL);
        world->mix = 1u << WORKLOAD_RECREATE | 1u << WORKLOAD_REGISTER;
        world->flush_bytes = 64 << 10;
        world->fault_interval_us = 10 * SECOND_US;
        return;
    case BIAS_EXPIRY:
        /* A wrong clock alone, restarts alone, or both. Together they may delay an expiry, but never
         * advance it. A node that has no memory for connections counts as absent. */
        if (random_percent(draw, 40)) {
            allow_only(world, random_u64(draw) & (1ull << FAULT_CRASH_ALL | 1ull << FAULT_ABSENCE |
                                                  1ull << FAULT_ISOLATE | 1ull << FAULT_SPLIT));
            world->may_strike[FAULT_CRASH] = world->may_strike[FAULT_CLOCK_JUMP] = true;
        } else if (random_percent(draw, 50)) {
            allow_only(world, random_u64(draw) & (1ull << FAULT_BREAK | 1ull << FAULT_FRAME_LOST |
                                                  1ull << FAULT_SLOW_FLUSH));
            world->may_strike[FAULT_CLOCK_JUMP] = true;
        } else {
            allow_only(world, random_u64(draw) & (1ull << FAULT_RESTART | 1ull << FAULT_POWER |
                                                  1ull << FAULT_CRASH_ALL | 1ull << FAULT_ABSENCE |
                                                  1ull << FAULT_NO_MEMORY | 1ull << FAULT_BREAK));
            world->may_strike[FAULT_CRASH] = world->may_strike[FAULT_REIGNS] = true;
        }
        world->mix = 1u << (random_percent(draw, 50) ? WORKLOAD_EXPIRY : WORKLOAD_LOCKS);
        world->mix |= 1u << (random_percent(draw, 50) ? WORKLOAD_EXPIRY : WORKLOAD_LOCKS);
        world->fault_interval_us = (uint32_t)random_between(draw, 300000, 3 * SECOND_US);
        return;
    case BIAS_KEPT:
        allow_only(world, random_u64(draw) & (1ull << FAULT_ISOLATE | 1ull << FAULT_ONE_WAY |
                                              1ull << FAULT_PAUSE | 1ull << FAULT_RESTART |
                                              1ull << FAULT_POWER | 1ull << FAULT_CRASH_ALL |
                                              1ull << FAULT_BREAK | 1ull << FAULT_REIGNS |
                                              1ull << FAULT_CLOCK_DRIFT | 1ull << FAULT_NO_MEMORY));
        world->may_strike[FAULT_CRASH] = true;
        world->mix = 1u << WORKLOAD_KEPT;
        world->fault_interval_us = (uint32_t)random_between(draw, 200000, 3 * SECOND_US);
        return;
    case BIAS_LOST:
        allow_only(world, random_u64(draw) & (1ULL << FAULT_PAUSE | 1ULL << FAULT_RESTART |
                                              1ULL << FAULT_BREAK | 1ULL << FAULT_CLOCK_DRIFT));
        world->may_strike[FAULT_ABSENCE] = true;
        world->node_count = lost_node_count(world);
        world->replicas = 3;
        world->mix = 1U << WORKLOAD_KEPT;
        world->fault_interval_us = (uint32_t)random_between(draw, 500000, 2ULL * SECOND_US);
        if (!world->options->fault_seconds) {
            world->trouble_us = random_between(draw, 8, 16) * SECOND_US;
        }
        return;
    case BIAS_CHUNKS:
        world->mix = 0;
        for (uint64_t left = random_between(draw, 1, 3); left > 0; left--) {
            static const enum workload_kind kinds[] = { WORKLOAD_REGISTER, WORKLOAD_RECREATE,
                                                        WORKLOAD_APPEND, WORKLOAD_EXPIRY,
                                                        WORKLOAD_MOVES };
            world->mix |= 1u << kinds[random_below(draw, sizeof kinds / sizeof kinds[0])];
        }
        return;
    case BIAS_REJOINS:
        allow_only(world, 1ULL << FAULT_BREAK);
        world->mix = 1U << WORKLOAD_REGISTER;
        world->fault_interval_us = 5 * SECOND_US;
        return;
    case BIAS_MEMBERS:
        allow_only(world, random_u64(draw) & (1ULL << FAULT_POWER | 1ULL << FAULT_POWER_ALL |
                                              1ULL << FAULT_ISOLATE | 1ULL << FAULT_SLOW_FLUSH |
                                              1ULL << FAULT_REIGNS | 1ULL << FAULT_BREAK));
        world->may_strike[FAULT_ABSENCE] = world->may_strike[FAULT_CRASH] = true;
        world->mix = 1U << WORKLOAD_REGISTER;
        world->fault_interval_us = (uint32_t)random_between(draw, SECOND_US, 5ULL * SECOND_US);
        return;
    case BIAS_HANDOVERS:
        allow_only(world, 1ULL << FAULT_RESTART);
        world->mix = 1U << WORKLOAD_TXN;
        world->snapshot_percent = 50;
        world->fault_interval_us = (uint32_t)random_between(draw, SECOND_US, 3ULL * SECOND_US);
        return;
    case BIAS_LEAPS:
    case BIAS_PINS:
        allow_only(world, 1ULL << FAULT_BREAK);
        world->mix = 1U << WORKLOAD_TXN;
        world->fault_interval_us = (uint32_t)random_between(draw, SECOND_US, 3ULL * SECOND_US);
        return;
    case BIAS_LOOKS:
        world->mix = 1u << WORKLOAD_LOOK;
        return;
    case BIAS_ROW_LOCKS:
        world->mix = 1u << WORKLOAD_ROW_LOCKS;
        world->fault_interval_us = (uint32_t)random_between(draw, 100000, SECOND_US);
        if (!world->options->fault_seconds) {
            world->trouble_us = random_between(draw, 3, 6) * SECOND_US;
        }
        return;
    case BIAS_PATCHES:
        world->mix = 1u << WORKLOAD_PATCH;
        world->segment_bytes = 1 << 20;
        world->log_bytes = 4 * world->segment_bytes * (world->partitions / LIMIT_PARTITIONS_BASE);
        if (!world->options->fault_seconds) {
            world->trouble_us = random_between(draw, 5, 15) * SECOND_US;
        }
        return;
    case BIAS_RANGES:
        world->mix = random_percent(draw, 70) ? 0 : 1u << random_below(draw, WORKLOAD_DRAWN);
        world->mix &= ~(1u << WORKLOAD_LARGE); /* the log's segments may be too small for it */
        world->mix |= 1u << WORKLOAD_RANGES | 1u << WORKLOAD_RENAMES;
        return;
    case BIAS_DISTANCE:
        bend_distance(world, draw);
        return;
    case BIAS_ROOM:
        world_bend_room(world, draw);
        return;
    case BIAS_GREY:
        world_bend_grey(world, draw);
        return;
    case BIAS_HEALTH:
        world_bend_health(world, draw);
        return;
    case BIAS_REPLICAS:
        world_bend_replicas(world, draw);
        return;
    case BIAS_CLOSES:
        bend_closes(world, draw);
        return;
    case BIAS_FILES:
        bend_files(world, draw);
        return;
    case BIAS_CONGESTION:
        bend_congestion(world, draw);
        return;
    case BIAS_INDEXES:
        bend_indexes(world, draw);
        return;
    case BIAS_PAGES:
        bend_pages(world, draw);
        return;
    case BIAS_SHARES:
        world->mix |= 1U << WORKLOAD_MULTI | 1U << WORKLOAD_SET;
        if (!world->options->fault_seconds) {
            world->trouble_us = random_between(draw, 5, 10) * SECOND_US;
        }
        return;
    case BIAS_HISTORY:
        bend_history(world, draw);
        return;
    default:
        return;
    }
}

/* Each client's host counts as a user, with shares so small that it often waits. */
static void draw_shares(struct world *world)
{
    struct random draw = shape_stream(world, 24);
    uint64_t like = world->options->like ? world->options->like : world->options->seed;
    if (world->bias == BIAS_SHARES ||
        (like >= RANGES_SEED && !world_program.live && world->bias != BIAS_GREY &&
         random_percent(&draw, SHARES_PERCENT))) {
        world->shares.each[SHARE_WRITES] = random_between(&draw, 1, 4);
        world->shares.each[SHARE_SCAN_MS] = random_between(&draw, 10, 40);
    }
}

static void draw_run(struct world *world)
{
    struct random *draw = &world->draw;
    uint32_t nodes = (uint32_t)random_below(draw, 20);
    world->node_count = nodes == 0 ? 1 : nodes < 3 ? 5 : 3;
    for (int i = 0; i < FAULT_COUNT; i++) {
        world->may_strike[i] = random_percent(draw, 40);
    }
    world->may_strike[random_below(draw, FAULT_COUNT)] = true;
    /* Not in most: of a damaged node C9 and C11 ask nothing. */
    bool may_rot = random_percent(draw, ROT_PERCENT) || world->options->damage;
    for (int i = FAULT_FLIP_LOG; i <= FAULT_MISDIRECTED; i++) {
        world->may_strike[i] = may_rot && random_percent(draw, 60);
    }
    world->partitions = LIMIT_PARTITIONS_BASE << random_percent(draw, 15);
    world->replicas = world->node_count < 5 ? world->node_count : random_percent(draw, 50) ? 3 : 5;
    world->victim = (uint32_t)random_below(draw, world->node_count);
    world->fault_interval_us = (uint32_t)random_between(draw, 100000, 5 * SECOND_US);
    uint64_t seconds = world->options->fault_seconds ? world->options->fault_seconds
                                                     : random_between(draw, 10, 60);
    world->trouble_us = seconds * SECOND_US;
    world->flush_bytes = random_percent(draw, 50) ? 64 << 10 : 1 << 20;
    world->flush_idle_ms = (uint32_t)random_between(draw, 100, 3000);
    world->scrub_interval_ms = (uint32_t)random_between(
        draw, 500, random_percent(draw, 20) ? COMPARE_ROUND_MAX_MS : 60000);
    world->image_chunk_bytes = 4096u << random_below(draw, 8);
    world->image_bytes_per_second = 1u << random_between(draw, 20, 26);
    world->map_bytes = MAP_BYTES;
    world->mix = draw_mix(draw);
    world->hurry_percent = random_percent(draw, 50) ? 0 : (uint32_t)random_between(draw, 1, 30);
    world->lease_percent = random_percent(draw, 50) ? 0 : (uint32_t)random_between(draw, 1, 100);
    bool has_large_values = world->mix >> WORKLOAD_LARGE & 1;
    world->segment_bytes = (uint64_t)1 << random_between(draw, has_large_values ? 20 : 16, 20);
    world->log_bytes = world->segment_bytes * random_between(draw, 4, 8) *
                       (world->partitions / LIMIT_PARTITIONS_BASE);
    world->bias = draw_bias(draw);
    if (world->options->bias != BIAS_DRAWN) {
        world->bias = world->options->bias;
    }
    if (world->bias == BIAS_NONE && world->options->bias == BIAS_DRAWN) {
        struct random rare = shape_stream(world, 5); /* others are what they were */
        world->bias = random_percent(&rare, SNAPSHOTS_PERCENT) ? BIAS_SNAPSHOTS : BIAS_NONE;
        uint64_t like = world->options->like ? world->options->like : world->options->seed;
        if (world->bias == BIAS_NONE && like >= RANGES_SEED && !world_program.live &&
            random_percent(&rare, DISTANCE_PERCENT)) {
            world->bias = BIAS_DISTANCE;
        }
    }
    bend_run(world, draw);
    draw_shares(world);
    LOG_INFO(&world->logger, "world: bias %s", world_bias_name(world->bias));
    world->grain_us =
        random_percent(draw, 30) ? 0 : 50u << random_below(draw, 6); /* to 1.6 ms: a busy loop */
    /* small: entries are read back from the disk */
    world->log_cache_bytes = random_percent(draw, 30) ? 4096u << random_below(draw, 6) : 0;
    struct network *network = &world->network;
    network->cut_percent = (uint32_t)random_below(draw, 30);
    network->patience_us = (uint32_t)random_between(draw, SECOND_US, 15 * SECOND_US);
    network->window_bytes = 4096u << random_below(draw, 8);
    uint32_t typical = (uint32_t)random_between(draw, 30, 3000);
    for (uint32_t i = 0; i < NETWORK_MACHINES_MAX; i++) {
        for (uint32_t j = 0; j < NETWORK_MACHINES_MAX; j++) {
            network->latency_us[i][j] = (uint32_t)random_between(draw, typical / 2, typical * 2);
        }
    }
}

/* Some ways between nodes take long, one way only, and clients are near: what nodes are told together they hear apart. */
static void draw_slow_ways(struct world *world)
{
    struct random *draw = &world->draw;
    for (uint32_t i = 0; i < NETWORK_MACHINES_MAX; i++) {
        for (uint32_t j = 0; j < NETWORK_MACHINES_MAX; j++) {
            bool is_slow =
                i < world->node_count && j < world->node_count && random_percent(draw, 40);
            world->network.latency_us[i][j] = (uint32_t)(is_slow ? random_between(draw, 3000, 12000)
                                                                 : random_between(draw, 50, 300));
        }
    }
}

/* In some runs nodes begin as the previous release, and become the newest by and by: the cluster's level rises in the middle of trouble. */
static void draw_builds(struct world *world)
{
    struct random draw = shape_stream(world, 4); /* the others are what they were */
    if (random_percent(&draw, OLDER_PERCENT)) {
        for (uint32_t i = 0; i < world->node_count; i++) {
            world->nodes[i].known_level = random_percent(&draw, 70) ? LEVEL_FLOOR : 0;
        }
    }
}

/* Operations a second. Five hundred, on average, are asked of the simulator: more of
 * them cost time in which other runs could show more. Faults, and what follows the load, take half of
 * what is drawn: some 520 are left. Most runs ask fewer than the mean, some three times as many. */
static uint32_t draw_rate(struct world *world)
{
    struct random *draw = &world->draw;
    bool fills_logs = world->bias == BIAS_LOGS || world->bias == BIAS_CUTOFF ||
                      world->bias == BIAS_IMAGES || world->bias == BIAS_WATCHES;
    uint64_t most = random_between(draw, RATE_LEAST, RATE_MOST);
    uint64_t rate = random_between(draw, fills_logs ? most / 2 : RATE_LEAST, most);
    if (world->bias == BIAS_HISTORY) {
        return HISTORY_RATE;
    }
    if (world->bias == BIAS_DISTANCE) {
        return (uint32_t)(rate * DISTANCE_RATE / RATE_MOST) + RATE_LEAST / 2;
    }
    if (world->bias == BIAS_GREY) {
        return GREY_RATE;
    }
    if (world->bias == BIAS_FILES) {
        return FILES_RATE;
    }
    if (world->bias == BIAS_INDEXES || world->bias == BIAS_PAGES) {
        return INDEXES_RATE;
    }
    if (world->bias == BIAS_ROW_LOCKS || world->bias == BIAS_CONGESTION ||
        world->bias == BIAS_CLOSES || world->bias == BIAS_REPLICAS) {
        return ROW_LOCKS_RATE;
    }
    return (uint32_t)(world->scans_large ? rate / SCANS_LARGE_FACTOR : rate);
}

/* On the last machine: behind all clients. */
static void draw_watchers(struct world *world)
{
    struct random draw = shape_stream(world, 5); /* runs without any are what they were */
    world->watch_bytes = 1ull << random_between(&draw, 12, world->bias == BIAS_WATCHES ? 14 : 20);
    bool has_only_restarts = world->bias == BIAS_RESTARTS;
    world->watch_bytes =
        has_only_restarts || world->bias == BIAS_GREY ? 8 << 20 : world->watch_bytes;
    if (world->workload.parts[WORKLOAD_HISTORY]) {
        world->watch_bytes = HISTORY_RING_BYTES;
    }
    if (!random_percent(&draw, WATCHERS_PERCENT) && world->bias != BIAS_WATCHES && !has_only_restarts &&
        world->bias != BIAS_EXPIRY && world->bias != BIAS_SHARES) {
        return;
    }
    world->workload.is_watched = true;
    /* A client that reaches only one node is disconnected while that node restarts, and would lose
     * the cluster if the node changed its address. */
    const struct world_node *relay = &world->nodes[0];
    bool is_relayed = !has_only_restarts && relay != world->mover && random_one_in(&draw, 4);
    const char *only_address = is_relayed ? relay->address : NULL;
    /* With BIAS_GREY, the operator has the last machine. */
    uint32_t machine = NETWORK_MACHINES_MAX - 1 - (world->bias == BIAS_GREY);
    world->watchers =
        watchers_new(&(struct watchers_config){ .schedule = &world->schedule,
                                                .network = &world->network,
                                                .logger = &world->logger,
                                                .machine = machine,
                                                .seed = world->options->seed,
                                                .endpoints = world->endpoints,
                                                .only_address = only_address,
                                                .has_only_restarts = has_only_restarts,
                                                .violated = world_note_violation,
                                                .ctx = world });
}

/* A replica that restarts or joins knows only the dates of expiries. Beside a wrong clock it may
 * have to wait until it is sure of the date, so keys may last longer. */
static bool judges_lives(const struct world *world)
{
    bool has_dates = world->guest.node || world->may_strike[FAULT_CRASH];
    return world->bias == BIAS_EXPIRY && !(has_dates && world->may_strike[FAULT_CLOCK_JUMP]);
}

/* A single node has no other clock to compare its own with after a restart. */
static bool judges_early(const struct world *world)
{
    return judges_lives(world) || world->bias == BIAS_CONGESTION ||
           (world->bias == BIAS_EXPIRY && world->node_count > 1);
}

static void on_snapshot_opened(void *ctx, uint64_t id)
{
    struct world *world = ctx;
    checker_state_snapshot(&world->checker, id);
}

static void init_workload(struct world *world)
{
    struct random rare = shape_stream(world, 6); /* others are what they were */
    if (world->bias == BIAS_NONE && random_percent(&rare, EXPIRY_PERCENT)) {
        world->mix |= 1u << WORKLOAD_EXPIRY;
    }
    struct random locks = shape_stream(world, 7); /* likewise */
    if (world->bias == BIAS_NONE && random_percent(&locks, LOCKS_PERCENT)) {
        world->mix |= 1u << WORKLOAD_LOCKS;
    }
    struct random kept = shape_stream(world, 8); /* likewise */
    if (world->bias == BIAS_NONE && random_percent(&kept, KEPT_PERCENT)) {
        world->mix |= 1u << WORKLOAD_KEPT;
    }
    /* What others promise holds only for clients whose process runs. */
    bool may_stop = (world->mix & ~(1u << WORKLOAD_EXPIRY | 1u << WORKLOAD_LOCKS)) == 0;
    bool is_chunked =
        world->bias == BIAS_CHUNKS || world->bias == BIAS_FILES ||
        (world->bias == BIAS_HISTORY && random_percent(&rare, 50)) ||
        (world->bias == BIAS_INDEXES && random_percent(&rare, 20)) ||
        (world->bias == BIAS_NONE && random_percent(&rare, CHUNKS_PERCENT));
    world->chunk_bytes = is_chunked ? (uint32_t)random_between(&rare, 100, 500) : 0;
    world->mix |= is_chunked && world->bias == BIAS_NONE ? 1u << WORKLOAD_MOVES : 0;
    struct random looks = shape_stream(world, 8); /* likewise */
    if (world->bias == BIAS_NONE && random_percent(&looks, LOOK_PERCENT)) {
        world->mix |= 1u << WORKLOAD_LOOK;
    }
    struct random ranges = shape_stream(world, 10); /* likewise */
    uint64_t like = world->options->like ? world->options->like : world->options->seed;
    if (world->bias == BIAS_NONE && like >= RANGES_SEED &&
        random_percent(&ranges, RANGES_PERCENT)) {
        world->mix |= 1u << WORKLOAD_RANGES | 1u << WORKLOAD_RENAMES;
        may_stop = false;
    }
    struct random history = shape_stream(world, 11); /* likewise */
    if (world->bias == BIAS_NONE && like >= RANGES_SEED && !world_program.live &&
        random_percent(&history, HISTORY_PERCENT)) {
        world->mix |= 1U << WORKLOAD_HISTORY;
        may_stop = false;
    }
    bool is_slowed = is_chunked && world->bias != BIAS_HISTORY && world->bias != BIAS_INDEXES;
    struct random *draw = &world->draw;
    struct workload_config config = {
        .seed = world->options->seed,
        .endpoints = world->endpoints,
        .mix = world->mix,
        .clients = (uint32_t)random_between(draw, 2, 5),
        .sessions = (uint32_t)random_between(draw, 10, 30),
        .rate = draw_rate(world) / (is_slowed ? CHUNKS_FACTOR : 1),
        .grain_us = world->grain_us,
        .burst_us = random_percent(draw, 30) ? 0 : (uint32_t)random_between(draw, 2000, 30000),
        .timeout_ms = (uint32_t)random_between(draw, 1000, 6000),
        .hurry_percent = world->hurry_percent,
        .elements_max = (uint32_t)(world->map_bytes / ELEMENT_ROOM_BYTES),
        .scans_large = world->scans_large,
        .lease_percent = world->lease_percent,
        .snapshot_percent = world->snapshot_percent,
        .takes_name_leases = world->bias == BIAS_LOST,
        .validate_percent = world->bias == BIAS_DISTANCE || world->bias == BIAS_CLOSES
                                ? (uint32_t)random_between(draw, 30, 85)
                                : 0,
        .judges_lives = judges_lives(world),
        .judges_early = judges_early(world),
        .has_long_lives = world->bias == BIAS_CONGESTION,
        .has_slow_links = world->bias == BIAS_CONGESTION,
        .stops_until_us = may_stop ? BEGIN_US + world->trouble_us : 0,
        .chunk_bytes = world->chunk_bytes,
        .keeps_all_keys = world->bias == BIAS_HISTORY && world->mix != 1U << WORKLOAD_HISTORY,
        .break_per_mille = random_percent(draw, 70) ? 0 : (uint32_t)random_below(draw, 50),
        .company_percent = random_percent(draw, 50) ? 0 : (uint32_t)random_between(draw, 10, 100),
    };
    if (world->bias != BIAS_DISTANCE && like >= RANGES_SEED && !world_program.live) {
        struct random tentative = shape_stream(world, 228); /* likewise */
        config.validate_percent = random_percent(&tentative, TENTATIVE_PERCENT) ? 30 : 0;
    }
    if (config.has_long_lives) { /* many calls wait for the congested node */
        config.sessions = WORKLOAD_SESSIONS_MAX;
        config.timeout_ms *= 2;
    }
    workload_init(&world->workload, &config, &world->schedule, &world->network,
                  world->machine_count, &world->logger, world_note_violation, world);
    world->workload.ack_all = world_on_ack_all;
    world->workload.snapshot_opened = on_snapshot_opened;
}

/* Whole chunks get files. Some disks have no hard links, and all have so few inodes that chunks
 * often find none. That also keeps their directories short, which are searched linearly. */
static void draw_chunk_files(struct world *world)
{
    struct random draw = shape_stream(world, 140); /* others are what they were */
    uint64_t like = world->options->like ? world->options->like : world->options->seed;
    bool has_files = world->bias == BIAS_FILES ||
                     (world->chunk_bytes > 0 && world->options->bias == BIAS_DRAWN &&
                      like >= RANGES_SEED && random_percent(&draw, FILES_PERCENT));
    for (uint32_t i = 0; has_files && i < world->machine_count; i++) {
        struct disk_faults *faults = disk_faults(world->nodes[i].disk);
        world->nodes[i].env->has_chunk_files = true;
        faults->refuses_links = random_percent(&draw, 20);
        faults->inodes = WHOLE_FILE_SPARE_INODES + (uint32_t)random_between(&draw, 300, 1500);
    }
}

static void draw_compactions(struct world *world)
{
    struct random rare = shape_stream(world, 20); /* others are what they were */
    uint64_t like = world->options->like ? world->options->like : world->options->seed;
    world->compaction.is_on =
        world->bias == BIAS_COMPACT ||
        ((world->bias == BIAS_FILES || (world->options->bias == BIAS_DRAWN && like >= RANGES_SEED)) &&
         random_percent(&rare, COMPACT_PERCENT));
    world->compaction.random = random_stream(world->options->seed, 21);
    world->compaction.next.run = world_run_compaction;
}

/* One seed in 17 has few partitions. The remainder is one that no recorded seed had. The rest of the
 * run, such as the size of its logs, is drawn as for 16 or 32. */
static void draw_few_partitions(struct world *world)
{
    static const uint32_t counts[] = { 1, 1, 2, 4, 8 };
    uint64_t like = world->options->like ? world->options->like : world->options->seed;
    uint32_t drawn = like >= RANGES_SEED && like % 17 == 14 ? counts[like / 17 % 5] : 0;
    uint32_t few = world->options->few_partitions ? world->options->few_partitions : drawn;
    /* Their probes are made for 16. */
    if (few != 0 && world->bias != BIAS_HEALTH && world->bias != BIAS_REPLICAS) {
        world->partitions = few;
    }
}

void world_init(struct world *world)
{
    uint64_t seed = world->options->seed;
    schedule_init(&world->schedule, BEGIN_US);
    network_init(&world->network, &world->schedule, seed);
    world->network.on_fate = world_on_frame_fate;
    world->network.ctx = world;
    checker_init(&world->checker, world_note_violation, world);
    world->logger = world_make_logger(world, NULL);
    world->draw = shape_stream(world, 1);
    world->nemesis = random_stream(seed, 2);
    draw_run(world);
    if (world_program.bend) {
        world_program.bend(world);
    }
    draw_few_partitions(world);
    if (world->bias == BIAS_SNAPSHOTS || world->bias == BIAS_HANDOVERS ||
        world->bias == BIAS_PINS ||
        (world->bias == BIAS_HISTORY && random_percent(&world->draw, 30))) {
        world->grain_us = 0;
        draw_slow_ways(world);
    }
    size_t at = 0, to = 0;
    for (uint32_t i = 0; i < world->node_count; i++) {
        world_init_node(world, i);
        at += (size_t)snprintf(world->bootstrap + at, sizeof world->bootstrap - at, "%s%s=%s",
                               i ? "," : "", world->nodes[i].name, world->nodes[i].address);
        to += (size_t)snprintf(world->endpoints + to, sizeof world->endpoints - to, "%s%s",
                               i ? "," : "", world->nodes[i].address);
    }
    bool has_own_course = world->bias == BIAS_HEALTH || world->bias == BIAS_ROOM;
    bool is_plain = world_program.live != NULL || has_own_course;
    if (!is_plain && world->partitions >= LIMIT_PARTITIONS_BASE) {
        draw_builds(world);
    }
    struct random guests = shape_stream(world, 3); /* runs without one are what they were */
    /* The guest may be lost for good, which fewer than three replicas do not survive. */
    bool is_thin = world->bias == BIAS_REPLICAS && world->replicas < 3;
    if (!is_plain && world->node_count > 1 && world->bias != BIAS_RESTARTS && !is_thin &&
        world->bias != BIAS_GREY &&
        (random_percent(&guests, GUEST_PERCENT) || world->bias == BIAS_MEMBERS ||
         world->bias == BIAS_REJOINS)) {
        world_init_guest(world);
    }
    if (world->bias == BIAS_ROOM) {
        world_init_guest(world);
    }
    world->machine_count = world->node_count + (world->guest.node ? 1 : 0);
    init_workload(world);
    draw_chunk_files(world);
    draw_compactions(world);
    world_draw_cold(world);
    if (world->node_count > 1 && !has_own_course && world->bias != BIAS_GREY &&
        random_percent(&world->draw, MOVER_PERCENT)) {
        /* Clients find one that moved by what the others tell. */
        world->mover = &world->nodes[random_below(&world->draw, world->node_count)];
    }
    if (!is_plain && world->bias != BIAS_REPLICAS) { /* its operator has the watchers' machine */
        draw_watchers(world);
    }
    world->congestion.next.run = world_run_congestion;
    world->strike.run = world_run_strike;
    world->heal_links.run = world_run_heal_links;
    world->reigns.end.run = world_run_reign_end;
    world->amnesia.end.run = world_run_amnesia;
    world->old.put.run = world_run_put;
}

static int remove_one(const char *path, const struct stat *stat_of, int flag, struct FTW *ftw)
{
    return remove(path);
}

void world_fini(struct world *world)
{
    world_end_old_image(world);
    workload_kill(&world->workload);
    if (world->watchers) {
        watchers_kill(world->watchers);
    }
    for (uint32_t i = 0; i < world->node_count; i++) {
        if (!world->nodes[i].env->is_dead) {
            world_end_process(&world->nodes[i], ENV_SIM_CRASH);
        }
    }
    struct world_node *guest = world->guest.node;
    if (guest && !guest->env->is_dead) {
        world_end_process(guest, ENV_SIM_CRASH);
    }
    network_fini(&world->network);
    workload_fini(&world->workload);
    world_fini_grey(world);
    world_fini_probes(world);
    world_fini_room(world);
    if (world->watchers) {
        watchers_free(world->watchers);
    }
    for (uint32_t i = 0; i < world->machine_count; i++) {
        world_fini_node(&world->nodes[i]);
    }
    checker_fini(&world->checker);
    schedule_fini(&world->schedule);
    nftw(world->options->scratch, remove_one, 16, FTW_DEPTH | FTW_PHYS);
}
