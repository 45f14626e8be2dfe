/* The course of a run of the checker for locks and unstored data: see site.h.
 *
 *   create the files → workers start jobs while faults strike → the faults and the jobs end →
 *   all writes are stored or saved → each lock is free, and its files are current */
#include "sim/mount/locks/site.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/hlc.h"
#include "sim/mount/machine_rescue.h"

enum {
    FIRST_PID = 10000,
    RING_BYTES = 1 << 20, /* the ledger needs all changes of an entry, with their values */
    TICK_US = 250 * MS_US,
    SETTLE_US = 3 * SECOND_US, /* without a fault, until a lock that has ended is gone */
    FINISH_MAX_US = 150 * SECOND_US,
    FAR_US = 10 * MS_US,
    PROBE_US = 500 * MS_US,
};

/* Starts one job after the other on a host. */
struct worker {
    struct fiber fiber;
    struct list link;
    struct host *host;
    struct random random;
    bool only_probes;
};

#define X(name, text) text,
static const char *const rule_names[RULE_COUNT] = { SITE_RULES(X) };
#undef X

/* A process runs one seed, and the hooks of the world and of the mounts have no context. */
static struct site *the_site;

struct site *site_current(void)
{
    return the_site;
}

void *site_alloc(struct site *site, size_t size)
{
    return memset(arena_alloc(&site->arena, size), 0, size);
}

/* --- Rules */

/* Parses "a,b", or "all,+a" for all but a. */
static uint32_t parse_rules(const char *text)
{
    uint32_t rules = 0;
    for (size_t size; text && *text; text += size + (text[size] == ',')) {
        bool is_exception = *text == '+';
        text += is_exception;
        size = strcspn(text, ",");
        uint32_t named = size == 3 && strncmp(text, "all", size) == 0 ? UINT32_MAX : 0;
        for (int i = 0; i < RULE_COUNT; i++) {
            bool matches = strlen(rule_names[i]) == size && strncmp(text, rule_names[i], size) == 0;
            named |= (uint32_t)matches << i;
        }
        if (named == 0) {
            fprintf(stderr, "--skip: no rule is named \"%.*s\"\n", (int)size, text);
            exit(2);
        }
        rules = is_exception ? rules & ~named : rules | named;
    }
    return rules;
}

bool site_checks(const struct site *site, enum site_rule rule)
{
    return !(site->skipped >> rule & 1);
}

void site_fail(struct site *site, enum site_rule rule, const char *format, ...)
{
    char text[360];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    if (site_checks(site, rule)) {
        run_fail(site->run, "%s: %s", rule_names[rule], text);
    } else {
        LOG_INFO(&site->run->world->logger, "checker: skipped %s: %s", rule_names[rule], text);
    }
}

/* --- What the nodes store and the mounts save */

uint64_t site_nodes_time(const struct site *site)
{
    const struct world *world = site->run->world;
    uint64_t time = site->ledger.newest_time;
    for (uint32_t i = 0; i < world->node_count; i++) {
        const struct world_node *node = &world->nodes[i];
        if (node->server) {
            struct env *env = &node->env->env;
            uint64_t own =
                hlc_now(&server_node(node->server)->hlc, env_wall_us(env), env_now_us(env));
            time = own > time ? own : time;
        }
    }
    return time;
}

static void on_applied(struct world_node *node, uint32_t group, uint64_t index, struct span payload)
{
    struct site *site = the_site;
    struct replica *replica = node_find_replica(server_node(node->server), group);
    size_t known = site->ledger.changes.count;
    const char *problem =
        ledger_note_entry(&site->ledger, replica, index, payload, site_now_us(site));
    if (problem) {
        run_fail(site->run, "entry %lu of group %u is wrong: %s", index, group, problem);
    }
    for (; known < site->ledger.changes.count; known++) {
        stamps_note_stored(site, site->ledger.changes.items[known]);
    }
}

static void on_rescue(const struct machine *machine, const struct machine_saved *saved)
{
    stamps_note_saved(the_site, span_of(saved->bytes, saved->size));
}

/* --- What a run is like */

static void draw_area(struct site *site, enum area_kind kind)
{
    struct random *shape = &site->run->shape;
    struct area *area = &site->areas[site->area_count++];
    char name[16];
    area->kind = kind;
    area->uses_flock =
        kind != AREA_RANGES && random_percent(shape, kind == AREA_DATA_FILE ? 40 : 75);
    area->has_sqlite_bytes = kind == AREA_RANGES && site->favorite_step % 3 == 0;
    list_init(&area->owners);
    list_init(&area->asks);
    snprintf(name, sizeof name, "data%u", site->area_count);
    area->lock = area->data = stamps_new_file(site, FILE_CELLS, area, name);
    if (kind == AREA_LOCK_FILE || kind == AREA_REMOVED) {
        snprintf(name, sizeof name, "lock%u", site->area_count);
        area->lock = stamps_new_file(site, FILE_OUTPUT, NULL, name);
        snprintf(name, sizeof name, "log%u", site->area_count);
        area->log = stamps_new_file(site, FILE_LOG, area, name);
    }
}

static void draw_load(struct site *site)
{
    static const enum area_kind kinds[] = { AREA_LOCK_FILE, AREA_LOCK_FILE, AREA_REMOVED,
                                            AREA_DATA_FILE, AREA_DATA_FILE, AREA_RANGES,
                                            AREA_RANGES,    AREA_RANGES };
    static const uint32_t unlocked_percents[] = { 0, 0, 0, 20, 50, 90 };
    struct random *shape = &site->run->shape;
    site->is_busy = site->run->is_calm && random_one_in(shape, 4);
    site->unlocked_percent = site->is_busy ? 0 : unlocked_percents[random_below(shape, 6)];
    site->think_us = site->is_busy ? 100 : (75 * MS_US) << random_below(shape, 4);
    site->favorite_step = (uint32_t)random_u64(shape);
    site->spares_stopped = !random_one_in(shape, 3);
    site->has_slow_editors = random_one_in(shape, site->run->is_calm ? 2 : 8);
    draw_area(site, site->is_busy ? AREA_LOCK_FILE : kinds[random_below(shape, 8)]);
    if (!site->is_busy && random_one_in(shape, 2)) {
        draw_area(site, kinds[random_below(shape, 8)]);
    }
    site->log = stamps_new_file(site, FILE_LOG, NULL, "log");
    site->edited = stamps_new_file(site, FILE_CELLS, NULL, "edited");
    site->output = stamps_new_file(site, FILE_OUTPUT, NULL, "out");
    site->report = stamps_new_file(site, FILE_REPORT, NULL, "report");
}

void site_bend(struct run *run)
{
    struct world *world = run->world;
    struct random *shape = &run->shape;
    struct site *site = the_site = MEM_NEW(struct site);
    site->run = run;
    run->site = site;
    site->skipped = parse_rules(world->options->skip);
    site->last_pid = FIRST_PID;
    list_init(&site->jobs);
    list_init(&site->workers);
    list_init(&site->files);
    list_init(&site->pending);
    run->prefix = LEDGER_PREFIX;
    run->is_calm = random_percent(shape, 15);
    run->timeout_ms = run->is_calm || random_one_in(shape, 8) ? 5000
                      : random_one_in(shape, 8)               ? 30000
                                                              : 1000;
    uint64_t seconds = run->is_calm ? 8 : random_between(shape, 20, 35);
    world->trouble_us =
        (world->options->fault_seconds ? world->options->fault_seconds : seconds) * SECOND_US;
    world->node_count = world->replicas = random_one_in(shape, 3) ? 3 : 1;
    world->watch_bytes = RING_BYTES;
    world->on_applied = on_applied;
    machine_on_rescue = on_rescue;
    draw_load(site);
    site_draw_faults(site);
    uint32_t hard_percent = random_one_in(shape, 2) ? 0 : 60;
    for (int i = 0; i < SITE_HOSTS; i++) {
        struct host *host = &site->hosts[i];
        host->site = site;
        host->machine = &run->machines[i];
        host->is_hard = random_percent(shape, hard_percent) && site_checks(site, RULE_HARD);
        host->is_hard |= !run->is_soft;
        host->distance_us = i == 0 && (site->is_busy || random_one_in(shape, 8)) ? FAR_US : 0;
        run->hard_hosts |= (uint32_t)host->is_hard << i;
    }
}

/* --- Workers */

void site_note_mount(struct host *host)
{
    host->life = site_alloc(host->site, sizeof *host->life);
    *host->life = (struct life){ host, host->machine->vfs };
}

static void worker_main(struct fiber *fiber)
{
    struct worker *worker = container_of(fiber, struct worker, fiber);
    struct site *site = worker->host->site;
    struct random *random = &worker->random;
    for (;;) {
        fiber_sleep(fiber,
                    random_below(random, 2ull * (worker->only_probes ? PROBE_US : site->think_us)));
        if (site->run->is_ending) {
            return;
        }
        bool is_stopped = worker->host->machine->caller.env->paused_until_us > site_now_us(site);
        if (site_now_us(site) < site->rest_until_us || life_has_ended(worker->host->life) ||
            (is_stopped && site->spares_stopped)) {
            continue;
        }
        if (random_one_in(random, 30)) {
            vfs_shrink(worker->host->life->vfs, 100);
        }
        struct area *area = &site->areas[random_below(random, site->area_count)];
        bool takes_locks = worker->only_probes || !random_percent(random, site->unlocked_percent);
        job_wait(job_start(worker->host, takes_locks ? area : NULL,
                           worker->only_probes ? program_probe : program_work));
    }
}

static void start_workers(struct site *site)
{
    struct run *run = site->run;
    uint64_t stream = 0x5300;
    for (int i = 0; i < SITE_HOSTS; i++) {
        uint64_t count = random_between(&run->shape, 1, 2);
        bool has_prober = !site->is_busy && random_one_in(&run->shape, 4);
        for (uint64_t j = 0; j < count + has_prober; j++) {
            struct worker *worker = site_alloc(site, sizeof *worker);
            worker->host = &site->hosts[i];
            worker->random = random_stream(run->world->options->seed, stream++);
            worker->only_probes = j == count;
            list_append(&site->workers, &worker->link);
            fiber_start(&worker->fiber, &run->world->schedule, worker_main);
        }
    }
}

/* --- The phases */

static void site_tick(struct schedule_event *event)
{
    struct site *site = container_of(event, struct site, tick);
    uint64_t now_us = site_now_us(site);
    if (now_us >= site->quiet_us + SETTLE_US) {
        site->settled_us = now_us - SETTLE_US;
    }
    stamps_check_pending(site);
    schedule_add(&site->run->world->schedule, event, now_us + TICK_US);
}

static bool are_jobs_done(struct world *world)
{
    LIST_FOR(link, &the_site->jobs)
    {
        if (!container_of(link, struct job, link)->has_ended) {
            return false;
        }
    }
    return true;
}

static bool is_quiet(struct world *world)
{
    uint64_t now_us = site_now_us(the_site);
    return now_us >= the_site->quiet_us && now_us >= the_site->rest_until_us;
}

static bool is_all_stored(struct world *world)
{
    return !stamps_check_pending(the_site);
}

static void run_alone(struct host *host, struct area *area, job_main main)
{
    job_detach(job_start(host, area, main));
    run_expect(host->site->run, FINISH_MAX_US, are_jobs_done, "a system call hangs");
}

void site_run(struct run *run)
{
    struct site *site = the_site;
    struct world *world = run->world;
    CHECK(run->machine_count == SITE_HOSTS);
    for (int i = 0; i < SITE_HOSTS; i++) {
        site_note_mount(&site->hosts[i]);
    }
    run_alone(&site->hosts[0], NULL, program_prepare);
    site->tick.run = site_tick;
    site_tick(&site->tick);
    LOG_INFO(&world->logger,
             "world: timeout_ms=%u nodes=%u area=%d flock=%d areas=%u unlocked=%u%% faults=%#x",
             run->timeout_ms, world->node_count, site->areas[0].kind, site->areas[0].uses_flock,
             site->area_count, site->unlocked_percent, site->faults);
    start_workers(site);
    site_begin_faults(site);
    world_run_until(world, site_now_us(site) + world->trouble_us, NULL);
    site_end_faults(site);
    run_expect(run, FINISH_MAX_US, is_quiet, "a fault does not end");
    run->is_ending = true;
    run_expect(run, FINISH_MAX_US, are_jobs_done, "a system call hangs");
    run_expect(run, FINISH_MAX_US, is_all_stored, "a write stays unstored");
    world_run_until(world, site_now_us(site) + SETTLE_US + TICK_US, NULL);
    for (uint32_t i = 0; i < site->area_count; i++) {
        run_alone(&site->hosts[random_below(&run->nemesis, SITE_HOSTS)], &site->areas[i],
                  program_verify);
    }
    stamps_check_synced(site);
    schedule_remove(&world->schedule, &site->tick);
}
