/* The clients of the bias `health`; see world_health.h. Each is a new process that knows only the
 * endpoints, like a command that the operator types. */
#include "sim/world/world_health.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "client/history/history_admin.h"
#include "client/overview.h"
#include "health/cluster_view.h"
#include "sim/env/caller.h"

enum {
    TIMEOUT_MS = 5000, /* the default of the command line */
    STEP_US = 20 * 1000,
    WATCH_EVERY_US = 1000,
    WATCH_ASKS_MAX = 20,
    SNAPSHOT_LIFE_US = 60 * SECOND_US,
    KEY_BYTES = 24,
    PARTITIONS = LIMIT_PARTITIONS_BASE + 1,
};

struct probe {
    struct probe *next; /* in world->health.probes */
    struct world *world;
    struct caller caller;
    uint32_t waiting; /* calls that have not ended */
    struct diagnosis diagnosis;
    struct trial {
        struct probe *probe;
        char key[KEY_BYTES];
    } trials[PARTITIONS];
    uint64_t served;
    int history_status;
    uint64_t snapshot_time;
};

static struct probe *probe_start(struct world *world, uint32_t machine)
{
    struct probe *probe = MEM_NEW(struct probe);
    probe->world = world;
    probe->next = world->health.probes;
    world->health.probes = probe;
    caller_init(&probe->caller, &(struct caller_config){ .schedule = &world->schedule,
                                                         .network = &world->network,
                                                         .random = &world->nemesis,
                                                         .machine = machine,
                                                         .seed = random_u64(&world->nemesis),
                                                         .endpoints = world->endpoints,
                                                         .timeout_ms = TIMEOUT_MS });
    return probe;
}

static void note_call(struct probe *probe, int status)
{
    CHECK(status == 0);
    probe->waiting++;
    caller_rouse(&probe->caller);
}

/* Waits for its calls, and ends its process. The results stay readable. */
static void probe_finish(struct probe *probe)
{
    struct world *world = probe->world;
    while (probe->waiting > 0 && world->report->violations == 0) {
        world_run_until(world, world->schedule.now_us + STEP_US, NULL);
    }
    caller_kill(&probe->caller);
    world->network.machines[probe->caller.env->machine] = NULL; /* for the next process there */
}

void world_fini_probes(struct world *world)
{
    while (world->health.probes) {
        struct probe *probe = world->health.probes;
        world->health.probes = probe->next;
        caller_fini(&probe->caller);
        mem_free(probe);
    }
}

/* --- The diagnosis */

void diagnosis_fini(struct diagnosis *diagnosis)
{
    json_decref(diagnosis->cluster);
    json_decref(diagnosis->troubles);
    *diagnosis = (struct diagnosis){ 0 };
}

bool diagnosis_says(const struct diagnosis *diagnosis, const char *part)
{
    size_t i;
    json_t *trouble;
    json_array_foreach(diagnosis->troubles, i, trouble)
    {
        if (strstr(cluster_text(trouble, "trouble"), part)) {
            return true;
        }
    }
    return false;
}

/* Keeps the newest diagnosis, or the first that says `down`. */
static void on_status(void *arg, int status, char *text)
{
    struct probe *probe = arg;
    struct diagnosis *out = &probe->diagnosis;
    probe->waiting--;
    if (out->health != HEALTH_DOWN) {
        diagnosis_fini(out);
        out->health = HEALTH_DOWN;
        if (status == 0) {
            out->cluster = json_loads(text, 0, NULL);
            out->troubles = json_array();
            CHECK(out->cluster != NULL);
            cluster_settle(out->cluster);
            out->health = troubles_of_cluster(out->cluster, 0, out->troubles);
            out->has_survival = survival_find(out->cluster, &out->survival);
        }
    }
    free(text);
}

static void ask_status(struct probe *probe)
{
    struct overview *overview;
    note_call(probe, overview_begin(probe->caller.core, 0, caller_now_us(&probe->caller), on_status,
                                    probe, &overview));
}

void probe_diagnose(struct world *world, struct diagnosis *out)
{
    struct probe *probe = probe_start(world, OPERATOR_MACHINE);
    ask_status(probe);
    probe_finish(probe);
    *out = probe->diagnosis;
}

static bool is_electing(const struct world *world)
{
    for (uint32_t i = 0; i < world->node_count; i++) {
        if (world->nodes[i].server && !node_is_ready(server_node(world->nodes[i].server))) {
            return true;
        }
    }
    return false;
}

struct diagnosis probe_watch(struct world *world, uint64_t for_us)
{
    struct probe *probe = probe_start(world, OPERATOR_MACHINE);
    uint32_t asks = 0;
    for (uint64_t us = 0; us < for_us && asks < WATCH_ASKS_MAX; us += WATCH_EVERY_US) {
        if (asks == 0 || (is_electing(world) && random_one_in(&world->nemesis, 3))) {
            ask_status(probe);
            asks++;
        }
        world_run_until(world, world->schedule.now_us + WATCH_EVERY_US, NULL);
    }
    probe_finish(probe);
    if (probe->diagnosis.health != HEALTH_DOWN) {
        diagnosis_fini(&probe->diagnosis);
    }
    return probe->diagnosis;
}

/* --- Keys */

static void submit(struct trial *trial, enum cairn_verb verb, cairn_done done)
{
    struct caller *caller = &trial->probe->caller;
    struct cairn_request request = { .verb = verb, .key = trial->key };
    request.key_size = strlen(trial->key);
    note_call(trial->probe,
              core_submit(caller->core, &request, done, trial, caller_now_us(caller), NULL));
}

static void on_get(void *arg, struct cairn_result *result)
{
    struct trial *trial = arg;
    trial->probe->waiting--;
    trial->probe->served |= (uint64_t)(result->status == 0) << (trial - trial->probe->trials);
}

static void on_put(void *arg, struct cairn_result *result)
{
    struct trial *trial = arg;
    trial->probe->waiting--;
    if (result->status == 0 && trial->probe->caller.core) {
        submit(trial, CAIRN_GET, on_get);
    } else {
        LOG_INFO(&trial->probe->world->logger, "health: %s cannot write to partition %td: %s",
                 trial->probe->caller.env->host, trial - trial->probe->trials,
                 err_info(result->status)->name);
    }
}

/* Writes and then reads a key of each partition. */
static void try_keys(struct probe *probe, const struct topology *topology)
{
    CHECK(topology->partition_count == PARTITIONS);
    for (uint32_t number = 0, left = PARTITIONS - 1; left > 0; number++) {
        struct trial trial = { .probe = probe };
        snprintf(trial.key, sizeof trial.key, "probe/%u/%u", probe->caller.env->machine, number);
        struct trial *slot = &probe->trials[topology_locate(topology, span_of_string(trial.key))];
        if (!slot->probe) {
            *slot = trial;
            submit(slot, CAIRN_PUT, on_put);
            left--;
        }
    }
}

/* --- Backups */

static void on_history(void *arg, int status, struct cairn_history_report *report)
{
    struct probe *probe = arg;
    probe->waiting--;
    probe->history_status = status;
    if (status == 0 && report->snapshot_count > 0) {
        probe->snapshot_time = report->snapshots[0].time;
    }
    LOG_INFO(&probe->world->logger, "health: a backup's request ends with %d", status);
    free(report);
}

static void ask_history(struct probe *probe, const struct history_admin_request *request)
{
    note_call(probe, history_admin_submit(probe->caller.core, request, on_history, probe,
                                          caller_now_us(&probe->caller), NULL));
}

/* A backup begins with a named snapshot, which needs the control group and all partitions. */
static void try_backup(struct probe *probe)
{
    char name[KEY_BYTES];
    snprintf(name, sizeof name, "backup-%lu", probe->world->schedule.now_us);
    ask_history(probe, &(struct history_admin_request){
                           .base = { .verb = CAIRN_HISTORY_SNAPSHOT_CREATE, .name = name },
                           .life_us = SNAPSHOT_LIFE_US });
}

bool probe_report_backup(struct world *world)
{
    struct probe *taker = probe_start(world, OPERATOR_MACHINE);
    try_backup(taker);
    probe_finish(taker);
    struct probe *reporter = probe_start(world, OPERATOR_MACHINE);
    ask_history(reporter, &(struct history_admin_request){ .base.name = "site:/backups",
                                                           .action = HISTORY_ADMIN_BACKUP_REPORT,
                                                           .time = taker->snapshot_time });
    probe_finish(reporter);
    return taker->history_status == 0 && reporter->history_status == 0;
}

void probe_abilities(struct world *world, struct abilities *out)
{
    struct probe *gateways[NODES_MAX] = { 0 }, *own = probe_start(world, OPERATOR_MACHINE);
    *out = (struct abilities){ .all = (1ULL << PARTITIONS) - 2 };
    try_keys(own, world->health.topology);
    for (uint32_t i = 0; i < world->node_count; i++) {
        if (world->nodes[i].server) {
            gateways[i] = probe_start(world, GATEWAY_MACHINES + i);
            try_keys(gateways[i], world->health.topology);
        }
    }
    probe_finish(own);
    out->served = own->served;
    for (uint32_t i = 0; i < world->node_count; i++) {
        if (gateways[i]) {
            probe_finish(gateways[i]);
            out->through[i] = gateways[i]->served;
        }
    }
    if (out->served == out->all) {
        struct probe *backup = probe_start(world, OPERATOR_MACHINE);
        try_backup(backup);
        probe_finish(backup);
        out->can_back_up = backup->history_status == 0;
    }
}
