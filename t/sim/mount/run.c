/* The course of a run of the mount's simulator (t/sim/README.md):
 *
 *   form the cluster → mount → prepare files → actors work while faults strike → heal →
 *   every host reads everything → kernels forget everything → judge
 *
 * Checks on every run, whatever its workloads:
 *   M1  without a fault, no system call fails with EIO or takes long (a deadlock shows here)
 *   M2  every system call ends once the faults have healed
 *   M3  a daemon whose kernel has closed and forgotten everything holds nothing any more */
#include "sim/mount/run.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/level.h"
#include "fuse/names/name_cache.h"
#include "sim/mount/order.h"

enum {
    FIRST_MACHINE = 16, /* of the network; nodes and the world's clients come before */
    FIRST_PID = 100,
    CALM_PERCENT = 35,            /* of the runs */
    CALM_CALL_US = 4 * SECOND_US, /* M1 */
    FORM_MAX_US = 30 * SECOND_US,
    FINISH_MAX_US = 90 * SECOND_US, /* M2; a dead host's locks last 12 s */
    SETTLE_US = 2 * SECOND_US,      /* until writes with an unknown outcome have landed */
    EMPTY_MAX_US = 20 * SECOND_US,  /* M3 */
    STEPS_PER_ACTOR = 200,          /* in a run, about */
    BURST_STEPS_MAX = 5,
    SHRINK_EVERY = 30,    /* steps */
    SCRIPTED_EVERY = 100, /* seeds: 99, 199 and so on */
    FILES_EVERY = 10,     /* seeds: 5, 15 and so on */
    WRITEBACK_EVERY = 20, /* seeds: 20, 40 and so on */
    REMOVALS_EVERY = 20,  /* seeds: 8, 28 and so on */
    LOCKS_EVERY = 20,     /* seeds: 4, 24 and so on */
    CHUNKS_EVERY = 50,    /* seeds: 12, 17, 62, 67 and so on */
    CONTEST_EVERY = 50,   /* seeds: 33, 83 and so on */
    LARGE_EVERY = 70,     /* seeds: 65, 135 and so on, which check open files */
    FILES_MAX_S = 3600,   /* with all replays */
    SOFT_EVERY = 3,       /* seeds, by a hash */
    LINUX_6_1_EVERY = 3,  /* seeds: 2, 5 and so on */
};

static const struct mount_workload *const workloads[RUN_WORKLOADS] = {
    &mount_names, &mount_log, &mount_counter,  &mount_rmdir,
    &mount_trees, &mount_wal, &mount_removals, &mount_jobs,
};

/* A process runs one seed. Daemons cannot be freed, so the run stays reachable from here. */
static struct run *the_run;

/* --- What a run is like */

/* Two of five nodes are out of reach most of the time, beside the faults that were drawn. */
static void lose_partitions(struct run *run)
{
    struct world *world = run->world;
    run->is_scripted = run->checks_files = run->is_calm = false;
    world->bias = BIAS_LOST;
    world->node_count = 5;
    world->replicas = 3;
    world->may_strike[FAULT_ABSENCE] = true;
    world->fault_interval_us /= 3;
    world->trouble_us += world->options->fault_seconds ? 0 : 6 * SECOND_US;
}

/* Links between live nodes are closed most of the time, beside the faults that were drawn. */
static void close_links(struct run *run)
{
    struct world *world = run->world;
    run->is_scripted = run->checks_files = run->is_calm = false;
    world->bias = BIAS_CLOSES;
    world->node_count = world->replicas = 3;
    world->may_strike[FAULT_BREAK] = true;
    world->fault_interval_us /= 4;
}

/* A crash leaves the worker's memory unreachable. */
void __lsan_disable(void) __attribute__((weak)); /* NOLINT: the sanitizer's name */

/* The workers crash beside the faults that were drawn. The seed's last digit picks the workload. */
static void crash_workers(struct run *run, uint64_t like)
{
    static const int sole_workloads[10] = { RUN_TREES, RUN_REMOVALS, RUN_WAL, RUN_COUNTER,
                                            RUN_JOBS,  RUN_JOBS,     RUN_JOBS };
    run->sole_workload = sole_workloads[like % 10];
    run->has_keepers = true;
    run->has_only_crashes = run->is_calm;
    run->is_scripted = run->checks_files = run->is_calm = false;
    run->writes_back = run->sole_workload == RUN_TREES;
    run->defers_unlinks = run->sole_workload == RUN_REMOVALS;
    run->has_chunks = run->rechunks = run->sole_workload == RUN_COUNTER;
    run->has_scripts = run->writes_back || run->defers_unlinks || run->sole_workload == RUN_JOBS;
    run->hard_hosts = run->sole_workload == RUN_JOBS ? UINT32_MAX : 0;
    run->last_pid = 10000;
    if (__lsan_disable) {
        __lsan_disable();
    }
}

/* The draw has a stream of its own, so it is independent of the seed's digits and changes nothing
 * else about the run. */
static bool draws_soft(const struct world_options *options, uint64_t like)
{
    struct random random = random_stream(like, 0x5002);
    if (options->mounts == MOUNTS_DRAWN) {
        return random_one_in(&random, SOFT_EVERY);
    }
    return options->mounts == MOUNTS_SOFT;
}

static bool draws_two_forms(uint64_t like)
{
    struct random random = random_stream(like, 0x5003);
    return random_one_in(&random, 2);
}

/* Leases need a short round trip, and runs are short to keep them cheap. */
static void run_bend(struct world *world)
{
    static const enum world_fault faults[] = { FAULT_CRASH,      FAULT_POWER,      FAULT_CRASH_ALL,
                                               FAULT_RESTART,    FAULT_PAUSE,      FAULT_ISOLATE,
                                               FAULT_SPLIT,      FAULT_ONE_WAY,    FAULT_BREAK,
                                               FAULT_REIGNS,     FAULT_SLOW_DISK,  FAULT_HANG,
                                               FAULT_CLOCK_JUMP, FAULT_CLOCK_DRIFT };
    const struct world_options *options = world->options;
    struct run *run = the_run = MEM_NEW(struct run);
    struct random *shape = &run->shape;
    run->world = world;
    uint64_t like = options->like ? options->like : options->seed;
    run->shape = random_stream(like, 0x5000);
    run->nemesis = random_stream(options->seed, 0x5001);
    run->is_soft = draws_soft(options, like);
    run->is_scripted = like % SCRIPTED_EVERY == SCRIPTED_EVERY - 1;
    run->is_linux_6_1 = like % LINUX_6_1_EVERY == LINUX_6_1_EVERY - 1;
    run->checks_files = like % FILES_EVERY == FILES_EVERY / 2;
    run->writes_back = like % WRITEBACK_EVERY == 0;
    run->defers_unlinks = options->bias == BIAS_DRAWN && like % REMOVALS_EVERY == 8;
    run->rechunks = options->bias == BIAS_DRAWN && like % CHUNKS_EVERY == 12;
    run->is_contested = options->bias == BIAS_DRAWN && like % CONTEST_EVERY == 33;
    run->has_chunks = options->bias == BIAS_DRAWN &&
                      (run->rechunks || like % CHUNKS_EVERY == 17 || like % LARGE_EVERY == 65 ||
                       (run->is_contested && random_one_in(shape, 4)));
    run->has_two_forms = run->has_chunks && !run->rechunks && draws_two_forms(like);
    run->is_calm = run->is_scripted || run->checks_files || random_percent(shape, CALM_PERCENT);
    bool strikes_nodes = !run->is_calm && random_percent(shape, 60);
    memset(world->may_strike, 0, sizeof world->may_strike);
    for (size_t i = 0; i < sizeof faults / sizeof faults[0]; i++) {
        world->may_strike[faults[i]] = random_percent(shape, 30) && strikes_nodes;
    }
    run_draw_faults(run);
    uint64_t seconds = random_between(shape, run->is_calm ? 2 : 5, run->is_calm ? 5 : 10);
    world->trouble_us = (options->fault_seconds ? options->fault_seconds : seconds) * SECOND_US;
    world->fault_interval_us = (uint32_t)random_between(shape, SECOND_US, 4 * SECOND_US);
    world->bias = BIAS_NONE;
    world->node_count = world->replicas = random_one_in(shape, 8) ? 1 : 3;
    if (options->bias == BIAS_LOST) {
        lose_partitions(run);
    }
    if (options->bias == BIAS_CLOSES) {
        close_links(run);
    }
    if (options->bias == BIAS_WORKERS) {
        crash_workers(run, like);
    }
    if (options->bias == BIAS_WAL) {
        run->is_scripted = run->checks_files = false;
        world->trouble_us *= 2;
    }
    run->checks_locks =
        options->bias == BIAS_LOCKS || (options->bias == BIAS_DRAWN && like % LOCKS_EVERY == 4);
    if (run->checks_locks) {
        run->is_scripted = run->checks_files = run->writes_back = false;
        site_bend(run);
    }
    world->victim = 0;
    world->partitions = LIMIT_PARTITIONS_BASE;
    world->segment_bytes = 1 << 20;
    world->log_bytes = 8 * world->segment_bytes;
    world->flush_bytes = 1 << 20;
    world->flush_idle_ms = 3000;
    world->scrub_interval_ms = 60000;
    world->map_bytes = 64 << 20;
    world->has_small_map = false;
    world->grain_us = random_one_in(shape, 2) ? 0 : 50u << random_below(shape, 3);
    uint32_t typical_us = (uint32_t)random_between(shape, 30, 700);
    for (uint32_t i = 0; i < NETWORK_MACHINES_MAX; i++) {
        for (uint32_t j = 0; j < NETWORK_MACHINES_MAX; j++) {
            world->network.latency_us[i][j] =
                (uint32_t)random_between(shape, typical_us / 3, typical_us * 2);
        }
    }
}

static void draw_load(struct run *run)
{
    static const uint32_t write_percents[] = { 4, 10, 25, 50 };
    struct random *shape = &run->shape;
    run->prefix = random_one_in(shape, 2) ? "" : "mnt/";
    run->write_percent = write_percents[random_below(shape, 4)];
    run->rouse_percent = (uint32_t)random_between(shape, 20, 100);
    run->timeout_ms = run->is_calm || random_one_in(shape, 2) ? 5000 : 1000;
    run->burst_us =
        (uint32_t)(run->world->trouble_us * (BURST_STEPS_MAX + 1) / 2 / STEPS_PER_ACTOR);
    run->sole_workload = run->world->options->bias == BIAS_WAL ? RUN_WAL
                         : run->writes_back                    ? RUN_TREES
                         : run->defers_unlinks                 ? RUN_REMOVALS
                         : run->rechunks                       ? RUN_COUNTER
                                                               : run->sole_workload;
    run->weights[run->sole_workload] = run->sole_workload != 0 || run->is_contested;
    if (run->is_scripted || run->checks_files || run->weights[run->sole_workload] != 0) {
        return;
    }
    for (int i = 1; i < RUN_MIXED_WORKLOADS; i++) {
        run->weights[i] = random_percent(shape, 25) ? 1 : 0;
    }
    bool has_others = run->weights[1] + run->weights[2] + run->weights[3] > 0;
    run->weights[0] = has_others && random_one_in(shape, 3) ? 0 : 4;
}

/* --- Hosts and actors */

void run_count_call(struct run *run, int result)
{
    struct workload_stats *stats = &run->world->workload.stats;
    stats->calls++;
    stats->ok += result >= 0;
    stats->unknown += run_is_outage(result);
    stats->refused += result < 0 && !run_is_outage(result);
}

/* M1 */
static void on_returned(struct vfs_process *process, int result)
{
    struct run *run = container_of(process, struct actor, process)->run;
    uint64_t took_us = run_now_us(run) - process->began_us;
    run_count_call(run, result);
    /* The model of open files knows when this is allowed (F6). */
    bool is_modeled = run->checks_files && result == -EIO &&
                      (strcmp(process->call, "fsync") == 0 || strcmp(process->call, "rename") == 0);
    /* A host that gives a database up to another gets EIO. */
    if (run->is_calm && run_is_outage(result) && run->sole_workload != RUN_WAL && !is_modeled) {
        run_fail(run, "failure without a fault: %s of pid %d returned %s after %lu ms",
                 process->call, process->pid, strerrorname_np(-result), took_us / 1000);
    } else if (run->is_calm && took_us > CALM_CALL_US && strcmp(process->call, "lock") != 0) {
        run_fail(run, "delay without a fault: %s of pid %d took %lu ms", process->call,
                 process->pid, took_us / 1000);
    }
}

static void add_actor(struct run *run, struct machine *machine)
{
    uint32_t number = run->actor_count++;
    struct actor *actor = &run->actors[number];
    actor->run = run;
    actor->machine = machine;
    actor->random = random_stream(run->world->options->seed, 0x5100 + number);
    actor->process.pid = FIRST_PID + (pid_t)number;
    actor->process.returned = on_returned;
}

static void add_machine(struct run *run)
{
    static const uint32_t jiffies_us[] = { 1000, 4000, 10000 };
    struct world *world = run->world;
    uint32_t number = run->machine_count++;
    struct machine *machine = &run->machines[number];
    machine->random = random_stream(world->options->seed, 0x5200 + number);
    machine_init(machine, &(struct caller_config){ .schedule = &world->schedule,
                                                   .network = &world->network,
                                                   .random = &machine->random,
                                                   .machine = FIRST_MACHINE + number,
                                                   .seed = world->options->seed });
    snprintf(machine->name, sizeof machine->name, "host%c", 'A' + number);
    snprintf(machine->source, sizeof machine->source, "%s%s%s", world->endpoints,
             run->prefix[0] ? "/" : "", run->prefix);
    snprintf(machine->options, sizeof machine->options, "timeout=%ums,%s%s%s%s%s", run->timeout_ms,
             run->is_scripted || random_one_in(&run->shape, run->checks_locks ? 3 : 8) ? "noac"
                                                                                       : "ac",
             run->writes_back ? ",writeback" : "", run->defers_unlinks ? ",defer_unlink" : "",
             run->hard_hosts >> number & 1 ? ",hard" : "", run->has_keepers ? ",recover" : "");
    machine->is_soft = run->is_soft;
    machine->is_linux_6_1 = run->is_linux_6_1;
    machine->jiffy_us = jiffies_us[random_below(&run->shape, 3)];
    machine->preempted_every = random_one_in(&run->shape, 3) ? 4 : 60;
    machine->stages_transactions = random_one_in(&run->shape, 6);
    machine->names_max = (world->options->seed + (uint64_t)number) % 5 == 0 ? 12 : CACHE_NAMES_MAX;
    machine->chunk_bytes = run->has_chunks ? VFS_PAGE_BYTES : 0;
    machine->whole_bytes = (run->has_two_forms ? 4 : 1) * VFS_PAGE_BYTES;
    machine->logger = &world->logger;
    machine->violated = world_note_violation;
    machine->ctx = world;
    machine_mount(machine);
    uint64_t least = run->checks_files ? RUN_PROCESSES_MAX : 2;
    for (uint64_t left = random_between(&run->shape, least, RUN_PROCESSES_MAX); left > 0; left--) {
        add_actor(run, machine);
    }
}

static struct actor *actor_of(struct fiber *fiber)
{
    return container_of(fiber, struct actor, process.fiber);
}

static void attach(struct actor *actor)
{
    vfs_attach(&actor->process, actor->machine->vfs);
    actor->home = NULL;
    actor_log_in(actor);
}

static void take_step(struct actor *actor)
{
    struct run *run = actor->run;
    if (actor->machine && actor->process.vfs != actor->machine->vfs) {
        attach(actor);
    }
    if (actor->machine && vfs_is_aborted(actor->process.vfs)) {
        return;
    }
    if (actor->machine && random_one_in(&actor->random, SHRINK_EVERY)) {
        vfs_shrink(actor->process.vfs, (uint32_t)random_between(&actor->random, 30, 100));
    }
    actor_log_in(actor);
    int chosen = run->sole_workload;
    while (!actor->suggestion && run->sole_workload == 0) {
        chosen = (int)random_below(&actor->random, RUN_MIXED_WORKLOADS);
        if (random_below(&actor->random, 4) < run->weights[chosen]) {
            break;
        }
    }
    const struct mount_workload *workload = workloads[chosen];
    if (actor->machine && !(run->has_scripts && actor->machine->is_stopped)) {
        actor->machine->scripts += run->has_scripts;
        workload->step(run->states[chosen], actor);
        actor->machine->scripts -= run->has_scripts;
    } else if (!actor->machine && workload->client_step) {
        workload->client_step(run->states[chosen], actor);
    }
}

/* All actors work in bursts at the same moments, so that their few steps collide. */
static void actor_work(struct fiber *fiber)
{
    struct actor *actor = actor_of(fiber);
    struct run *run = actor->run;
    while (!run->is_ending) {
        uint64_t left = actor->suggestion ? 1 : random_between(&actor->random, 1, BURST_STEPS_MAX);
        for (; left > 0 && !run->is_ending; left--) {
            take_step(actor);
            actor->suggestion = NULL;
        }
        uint64_t spread_us = random_one_in(&actor->random, 4) ? run->burst_us : 3000;
        actor->is_dozing = true;
        fiber_sleep(fiber, run->burst_us - run_now_us(run) % run->burst_us +
                               random_below(&actor->random, spread_us));
        actor->is_dozing = false;
    }
}

static void actor_prepare(struct fiber *fiber)
{
    struct actor *actor = actor_of(fiber);
    attach(actor);
    for (int i = 0; i < RUN_WORKLOADS; i++) {
        if (actor->run->weights[i] > 0) {
            LOG_INFO(&actor->run->world->logger, "world: workload %s", workloads[i]->name);
            actor->run->states[i] = workloads[i]->prepare(actor);
        }
    }
}

static void actor_verify(struct fiber *fiber)
{
    struct actor *actor = actor_of(fiber);
    attach(actor);
    for (int i = 0; i < RUN_WORKLOADS; i++) {
        if (actor->run->weights[i] > 0 && workloads[i]->verify) {
            workloads[i]->verify(actor->run->states[i], actor);
        }
    }
}

/* --- The phases */

static bool are_actors_done(struct world *world)
{
    for (uint32_t i = 0; i < the_run->actor_count; i++) {
        const struct fiber *fiber = &the_run->actors[i].process.fiber;
        if (fiber->stack && !fiber->is_done) {
            return false;
        }
    }
    return true;
}

static bool is_upgraded(struct world *world)
{
    bool is_ready = world_is_formed(world);
    for (uint32_t i = 0; i < world->node_count && is_ready; i++) {
        const struct node *node = server_node(world->nodes[i].server);
        is_ready = node->groups.topology->feature_level >= node_known_level(node);
    }
    return is_ready;
}

static bool are_daemons_running(struct world *world)
{
    for (uint32_t i = 0; i < the_run->machine_count; i++) {
        if (the_run->machines[i].caller.env->paused_until_us > world->schedule.now_us) {
            return false;
        }
    }
    return true;
}

/* What some host still holds, or NULL. */
static const char *find_leak(struct run *run)
{
    const char *leak = NULL;
    for (uint32_t i = 0; i < run->machine_count && !leak; i++) {
        const struct machine *machine = &run->machines[i];
        vfs_shrink(machine->vfs, 100);
        leak = vfs_is_empty(machine->vfs) ? machine_find_leak(machine) : "a request";
    }
    return leak;
}

static bool has_no_leak(struct world *world)
{
    return find_leak(the_run) == NULL;
}

/* world_run_until looks at a condition too rarely for an idle cluster. */
static bool await(struct run *run, uint64_t most_us, bool (*is_done)(struct world *world))
{
    struct world *world = run->world;
    uint64_t end_us = run_now_us(run) + most_us;
    while (world->report->violations == 0 && !is_done(world)) {
        if (run_now_us(run) >= end_us) {
            return false;
        }
        world_run_until(world, run_now_us(run) + 10000, NULL);
    }
    return true;
}

void run_expect(struct run *run, uint64_t most_us, bool (*is_done)(struct world *world),
                const char *what)
{
    if (!await(run, most_us, is_done)) {
        for (uint32_t i = 0; i < run->machine_count; i++) {
            vfs_log_requests(run->machines[i].vfs);
        }
        run_fail(run, "no progress: %s", what);
    }
}

static void expect_writable(struct run *run)
{
    run_expect(run, FORM_MAX_US, is_upgraded, "the cluster does not form");
    workload_probe(&run->world->workload);
    caller_rouse(&run->world->workload.callers[0]);
    run_expect(run, FORM_MAX_US, world_is_writable, "a partition takes no writes");
}

static void run_alone(struct actor *actor, void (*main)(struct fiber *fiber))
{
    if (actor->run->world->report->violations == 0) {
        fiber_start(&actor->process.fiber, &actor->run->world->schedule, main);
        run_expect(actor->run, FINISH_MAX_US, are_actors_done, "a system call hangs");
    }
}

static void run_load(struct run *run)
{
    struct world *world = run->world;
    for (uint32_t i = 0; i < run->actor_count; i++) {
        fiber_start(&run->actors[i].process.fiber, &world->schedule, actor_work);
    }
    run_begin_faults(run);
    world_run_until(world, run_now_us(run) + world->trouble_us, NULL);
    run->is_ending = true;
    run_end_faults(run);
    run_expect(run, FINISH_MAX_US, are_daemons_running, "a daemon stays stopped");
    run_expect(run, FINISH_MAX_US, are_actors_done, "a system call hangs"); /* M2 */
    if (!run->is_calm && world->report->violations == 0) {
        expect_writable(run);
        world_run_until(world, run_now_us(run) + SETTLE_US, NULL);
    }
}

static void attach_all(struct run *run)
{
    for (uint32_t i = 0; i < run->actor_count; i++) {
        if (run->actors[i].machine) {
            attach(&run->actors[i]);
        }
    }
}

static void run_files(struct run *run)
{
    attach_all(run);
    fiber_start(&run->actors[run->actor_count - 1].process.fiber, &run->world->schedule,
                files_direct);
    run_expect(run, (uint64_t)FILES_MAX_S * SECOND_US, are_actors_done,
               "the checker for open files");
    run_alone(&run->actors[run->actor_count - 1], reruns_direct);
}

static void run_scripts(struct run *run)
{
    attach_all(run);
    run_alone(&run->actors[0], script_open_during_rename);
    run_alone(&run->actors[0], script_link_over_source);
    run_alone(&run->actors[0], script_rename_link_twice);
    run_alone(&run->actors[0], script_stat_returning_directory);
    run_alone(&run->actors[0], script_raise_size_late);
    run_alone(&run->actors[0], script_read_before_append);
    if (run->is_soft) { /* a call must time out */
        run_alone(&run->actors[0], script_rename_unknown_create);
    }
    run_alone(&run->actors[0], script_rename_to_vacated_name);
    run_alone(&run->actors[0], script_recall_behind_lock);
    run_alone(&run->actors[0], script_shrink_during_opens);
    run_alone(&run->actors[0], script_share_spool);
    run_alone(&run->actors[0], script_create_during_removals);
    run_alone(&run->actors[0], script_unlink_after_unlock);
    run_alone(&run->actors[0], script_stat_beside_writer);
    run_alone(&run->actors[0], script_open_timed_files);
    run_alone(&run->actors[0], script_empty_followed_log);
    run_alone(&run->actors[0], script_exit_in_outage);
    run_alone(&run->actors[0], script_read_ahead);
    run_alone(&run->actors[0], script_rename_during_open);
    run_alone(&run->actors[0], script_create_in_returning_directory);
    run_alone(&run->actors[0], script_lock_after_failed_rewrite);
    run_alone(&run->actors[0], script_new_mode_after_growth);
    run_alone(&run->actors[0], script_lock_removed_log);
}

static void run_live(struct world *world)
{
    struct run *run = the_run;
    if (!run->checks_locks) {
        draw_load(run);
    }
    expect_writable(run);
    uint64_t least = run->checks_locks ? RUN_MACHINES_MAX : 2;
    for (uint64_t left = random_between(&run->shape, least, RUN_MACHINES_MAX); left > 0; left--) {
        add_machine(run);
    }
    add_actor(run, NULL);
    run_alone(&run->actors[0], actor_prepare);
    (run->checks_locks   ? site_run
     : run->is_scripted  ? run_scripts
     : run->checks_files ? run_files
                         : run_load)(run);
    for (uint32_t i = 0; i < run->actor_count; i++) {
        struct actor *actor = &run->actors[i];
        if (actor->machine && (i == 0 || actor->machine != actor[-1].machine)) {
            run_alone(actor, actor_verify);
        }
        if (actor->machine && world->report->violations == 0) {
            attach(actor);
        }
    }
    for (int i = 0; i < RUN_WORKLOADS && world->report->violations == 0; i++) {
        if (run->weights[i] > 0 && workloads[i]->judge) {
            workloads[i]->judge(run->states[i], run);
        }
    }
    if (!await(run, EMPTY_MAX_US, has_no_leak)) { /* M3 */
        run_fail(run, "leak: a daemon still holds %s", find_leak(run));
    }
    for (uint32_t i = 0; i < run->machine_count; i++) {
        if (!run->machines[i].caller.env->is_dead) {
            machine_kill(&run->machines[i], ENV_SIM_CRASH);
        }
    }
}

const struct world_program world_program = { "simfs", run_bend, run_live, order_self_test };
