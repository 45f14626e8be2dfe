/* The daemon's life and its event loop: see machine.h. */
#include "sim/mount/machine.h"

#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "fuse/dispatch/kernel_features.h"
#include "fuse/daemon/mount_setup.h"
#include "fuse/names/name_cache.h"
#include "fuse/ops/tick.h"
#include "fuse/recovery/mount_recovery.h"
#include "fuse/sys/notifier.h"

enum { MESSAGES_PER_TURN = 32, TURN_US = 10 };
enum { LEDGER_BYTES = 4 << 20, RESTART_US = 10 * 1000, CRASHES_AGAIN_EVERY = 3 };

/* Never freed: a daemon ends by exiting, and so has no code to free its state. */
struct machine_daemon {
    struct machine_daemon *previous;
    struct vfs *vfs;
    char option_text[96];
    struct mount_options options;
    struct mount mount;
    size_t first_inode_count;
};

static struct machine *machines;

struct machine *machine_current(void)
{
    struct machine *machine = machines;
    while (machine && machine->caller.env != machine->caller.env->schedule->running) {
        machine = machine->next;
    }
    CHECK(machine);
    return machine;
}

static void serve_unannounced(struct machine *machine)
{
    struct mount *mount = &machine->daemon->mount;
    while (mount->recovery && recovery_has_requests(mount)) {
        vfs_dispatch_request(machine->vfs);
        mount_tick(mount);
    }
}

/* One turn of the loop in fuse/mount.c. */
static void take_turn(struct machine *machine)
{
    struct mount *mount = &machine->daemon->mount;
    struct env *env = &machine->caller.env->env;
    mount_keep_access(mount);
    if (mount->recovery) {
        machine_operate(machine, mount);
    }
    for (int i = 0; i < MESSAGES_PER_TURN && vfs_dispatch(machine->vfs); i++) {
        mount_tick(mount);
    }
    notifier_step(mount->notifier);
    serve_unannounced(machine);
    cairn_step(mount->cairn);
    mount_tick(mount);
    if (mount->recovery) {
        recovery_tick(mount, env_now_us(env));
        machine_note_unstored(machine, mount);
    }
    CHECK(cache_count(mount->cache) <= machine->names_max);

    uint64_t now_us = env_now_us(env), due_us = core_due_us(machine->caller.core);
    int timeout_ms = vfs_has_requests(machine->vfs) ? 0 : mount_timeout_ms(mount);
    if (timeout_ms >= 0 && now_us + timeout_ms * 1000ull < due_us) {
        due_us = now_us + timeout_ms * 1000ull;
    }
    if (due_us == UINT64_MAX) {
        env_timer_stop(env, &machine->caller.due);
    } else {
        env_timer_start(env, &machine->caller.due, due_us > now_us ? due_us - now_us : TURN_US);
    }
}

static void run_until_crash(struct machine *machine, void (*code)(struct machine *machine))
{
    jmp_buf crash;
    machine->crash = &crash;
    if (setjmp(crash) == 0) {
        code(machine);
    } else {
        machine_crash(machine);
    }
    machine->crash = NULL;
}

void machine_may_crash(struct machine *machine)
{
    if (machine->crash && machine->steps_left > 0 && --machine->steps_left == 0) {
        longjmp(*machine->crash, 1);
    }
}

static void machine_turn(struct env_task *task)
{
    run_until_crash(container_of(task, struct machine, caller.step), take_turn);
}

static void machine_woken(struct schedule_event *event)
{
    caller_wake(&container_of(event, struct machine, wake)->caller);
}

void machine_wake(struct machine *machine)
{
    struct env_sim *env = machine->caller.env;
    if (!env->is_dead && !schedule_is_waiting(&machine->wake)) {
        uint64_t delay_us = random_delay(&machine->random, TURN_US);
        schedule_add(env->schedule, &machine->wake, env->schedule->now_us + delay_us);
    }
}

void machine_init(struct machine *machine, const struct caller_config *config)
{
    caller_init_process(&machine->caller, config);
    machine->next = machines;
    machines = machine;
    machine->caller.step.run = machine_turn;
    machine->wake = (struct schedule_event){ .run = machine_woken, .owner = machine->caller.env };
}

static void on_request(void *ctx)
{
    machine_wake(ctx);
}

static void on_violation(void *ctx, const char *text)
{
    struct machine *machine = ctx;
    machine->violated(machine->ctx, text);
}

static struct machine_daemon *add_daemon(struct machine *machine)
{
    struct machine_daemon *daemon = MEM_NEW(struct machine_daemon);
    daemon->previous = machine->daemon;
    machine->daemon = daemon;
    if (machine->caller.env->is_dead) {
        env_sim_boot(machine->caller.env);
    }
    char error[MOUNT_OPTIONS_ERROR_MAX];
    snprintf(daemon->option_text, sizeof daemon->option_text, "%s%s",
             machine->is_soft ? "soft,norecover," : "", machine->options);
    char *argv[] = { "cairn-fuse", "-o", daemon->option_text, machine->source, "/mnt", NULL };
    CHECK(mount_options_parse(5, argv, &daemon->options, error));
    return daemon;
}

static void take_over(struct machine *machine)
{
    struct mount *mount = &machine->daemon->mount;
    struct ledger *ledger = ledger_open(machine->ledger_memory, LEDGER_BYTES);
    ledger_totals(ledger)->recoveries = machine->crashes;
    const char *doubt = recovery_start(mount, ledger, -1, "/mnt");
    if (doubt) {
        machine->violated(machine->ctx, doubt);
        machine_kill(machine, ENV_SIM_CRASH);
        return;
    }
    serve_unannounced(machine);
    recovery_finish(mount);
    recovery_use_cluster(mount);
}

static void start_daemon(struct machine *machine, struct machine_daemon *daemon)
{
    struct env_sim *env = machine->caller.env;
    env->schedule->running = env;
    struct mount *mount = &daemon->mount;
    uint32_t timeout_ms = mount_setup_timeout_ms(&daemon->options);
    mount_setup(mount, machine_open_client(machine, daemon->options.endpoints, timeout_ms),
                &daemon->options);
    if (machine->chunk_bytes > 0) {
        mount->pool.budget.chunk_bytes = machine->chunk_bytes;
        mount->pool.budget.array_bytes_max = machine->whole_bytes;
    }
    mount->notifier = notifier_new(-1, "");
    mount_setup_cache(mount, &daemon->options, machine->names_max);
    daemon->first_inode_count = mount->inodes.count;
    mount->maps_direct = vfs_handshake(machine->vfs, mount) & FEATURE_MAPS_DIRECT;
    if (daemon->options.recovers) {
        run_until_crash(machine, take_over);
    }
    machine_wake(machine);
}

void machine_mount(struct machine *machine)
{
    struct env_sim *env = machine->caller.env;
    struct machine_daemon *daemon = add_daemon(machine);
    LOG_INFO(machine->logger, "%s mounts with -o %s", machine->name, daemon->option_text);
    machine->vfs = daemon->vfs =
        vfs_new(&(struct vfs_config){ .name = machine->name,
                                      .clock = env,
                                      .logger = machine->logger,
                                      .random = random_stream(random_u64(&machine->random), 0),
                                      .is_linux_6_1 = machine->is_linux_6_1,
                                      .has_keeper = daemon->options.recovers,
                                      .jiffy_us = machine->jiffy_us,
                                      .preempted_every = machine->preempted_every,
                                      .wake_daemon = on_request,
                                      .violated = on_violation,
                                      .ctx = machine });
    mem_free(machine->ledger_memory);
    machine->ledger_memory = daemon->options.recovers ? mem_zalloc(LEDGER_BYTES) : NULL;
    start_daemon(machine, daemon);
}

void machine_kill(struct machine *machine, enum env_sim_end end)
{
    caller_end_process(&machine->caller, end);
    machine->caller.due.due_us = 0;
    vfs_abort(machine->vfs);
}

static void restart_worker(struct schedule_event *event)
{
    struct machine *machine = container_of(event, struct machine, restart);
    LOG_INFO(machine->logger, "%s starts another worker", machine->name);
    start_daemon(machine, add_daemon(machine));
}

/* Some of the next workers crash too, mostly while they recover. */
void machine_crash(struct machine *machine)
{
    struct schedule *schedule = machine->caller.env->schedule;
    struct random *random = &machine->random;
    LOG_INFO(machine->logger, "world: the worker of %s crashes", machine->name);
    caller_end_process(&machine->caller, ENV_SIM_CRASH);
    machine->caller.due.due_us = 0;
    vfs_lose_worker(machine->vfs);
    machine_note_crash(machine, &machine->daemon->mount);
    machine->crashes++;
    machine->steps_left =
        random_one_in(random, CRASHES_AGAIN_EVERY) ? (uint32_t)random_between(random, 1, 100) : 0;
    machine->restart.run = restart_worker;
    schedule_add(schedule, &machine->restart, schedule->now_us + random_delay(random, RESTART_US));
}

void machine_break_links(struct machine *machine)
{
    machine->caller.env->schedule->running = machine->caller.env;
    caller_break_links(&machine->caller);
    machine_wake(machine);
}

const char *machine_find_leak(const struct machine *machine)
{
    const struct machine_daemon *daemon = machine->daemon;
    const struct mount *mount = &daemon->mount;
    /* A lost file keeps its directory, which is at most two levels deep. */
    size_t inodes_max = daemon->first_inode_count + 2 * (size_t)mount->pool.writeback.loss_count;
    /* An unfinished rechunking keeps its file too. */
    LIST_FOR(link, &mount->pool.rechunkings)
    {
        inodes_max += 3;
    }
    if (mount->ledger && ledger_count(mount->ledger, LEDGER_REQUEST) +
                                 ledger_count(mount->ledger, LEDGER_HANDLE) +
                                 ledger_count(mount->ledger, LEDGER_TENURE) +
                                 ledger_count(mount->ledger, LEDGER_UNSTORED) +
                                 ledger_count(mount->ledger, LEDGER_UNLINK) +
                                 ledger_count(mount->ledger, LEDGER_LISTING) >
                             0) {
        return "a record in its ledger";
    }
    inodes_max += (size_t)machine->crashes * 24; /* a crash can take the reply to a listing */
    return mount->ops                         ? "an operation"
           : !list_is_empty(&mount->pool.all) ? "a file's data"
           : mount->inodes.count > inodes_max ? "an inode"
                                              : NULL;
}
