/* The daemon's life and its event loop: see machine.h. */
#include "sim/mount/machine.h"

#include "base/check.h"
#include "base/mem.h"
#include "fuse/mount_options.h"
#include "fuse/names/name_cache.h"
#include "fuse/ops/tick.h"
#include "fuse/sys/notifier.h"

enum { MESSAGES_PER_TURN = 32, TURN_US = 10 };

/* Never freed: a daemon ends by exiting, and so has no code to free its state. */
struct machine_daemon {
    struct machine_daemon *previous;
    struct vfs *vfs;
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

/* One turn of the loop in fuse/mount.c. */
static void machine_turn(struct env_task *task)
{
    struct machine *machine = container_of(task, struct machine, caller.step);
    struct mount *mount = &machine->daemon->mount;
    struct env *env = &machine->caller.env->env;
    mount_keep_access(mount);
    for (int i = 0; i < MESSAGES_PER_TURN && vfs_dispatch(machine->vfs); i++) {
        mount_tick(mount);
    }
    notifier_step(mount->notifier);
    cairn_step(mount->cairn);
    mount_tick(mount);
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

void machine_mount(struct machine *machine)
{
    struct env_sim *env = machine->caller.env;
    if (env->is_dead) {
        env_sim_boot(env);
    }
    LOG_INFO(machine->logger, "%s mounts with -o %s", machine->name, machine->options);
    struct machine_daemon *daemon = MEM_NEW(struct machine_daemon);
    daemon->previous = machine->daemon;
    machine->daemon = daemon;
    machine->vfs = daemon->vfs =
        vfs_new(&(struct vfs_config){ .name = machine->name,
                                      .clock = env,
                                      .logger = machine->logger,
                                      .random = random_stream(random_u64(&machine->random), 0),
                                      .is_linux_6_1 = machine->is_linux_6_1,
                                      .jiffy_us = machine->jiffy_us,
                                      .preempted_every = machine->preempted_every,
                                      .wake_daemon = on_request,
                                      .violated = on_violation,
                                      .ctx = machine });
    char error[MOUNT_OPTIONS_ERROR_MAX];
    char *argv[] = { "cairn-fuse", "-o", machine->options, machine->source, "/mnt", NULL };
    CHECK(mount_options_parse(5, argv, &daemon->options, error));

    env->schedule->running = env;
    struct mount *mount = &daemon->mount;
    uint32_t timeout_ms = daemon->options.is_hard ? TIMEOUT_NEVER : daemon->options.timeout_ms;
    mount_init(mount, machine_open_client(machine, daemon->options.endpoints, timeout_ms),
               &daemon->options.mapping);
    mount->timeout_ms = timeout_ms;
    mount->is_inplace = daemon->options.is_inplace;
    mount->pool.writeback.is_on = daemon->options.writes_back;
    mount->pool.unlinks.is_on = daemon->options.defers_unlinks;
    if (machine->chunk_bytes > 0) {
        mount->pool.budget.array_bytes_max = machine->chunk_bytes;
    }
    mount->maps_direct = !machine->is_linux_6_1;
    mount->notifier = notifier_new(NULL, "");
    if (daemon->options.caching != MOUNT_CACHES_NEVER) {
        cache_enable(mount->cache, UINT32_MAX, machine->names_max);
    }
    daemon->first_inode_count = mount->inodes.count;
    vfs_handshake(machine->vfs, mount);
    machine_wake(machine);
}

void machine_kill(struct machine *machine, enum env_sim_end end)
{
    caller_end_process(&machine->caller, end);
    machine->caller.due.due_us = 0;
    vfs_abort(machine->vfs);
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
    return mount->ops                         ? "an operation"
           : !list_is_empty(&mount->pool.all) ? "a file's data"
           : mount->inodes.count > inodes_max ? "an inode"
                                              : NULL;
}
