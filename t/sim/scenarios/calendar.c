/* Hourly, daily and weekly schedules, expiring snapshots and a backup's reports, over days of
 * virtual time. An idle hour would take a million ticks, so all processes are paused except for
 * some seconds around each full hour. The seed chooses a fault for each such hour.
 *
 * After every hour, a listing is compared with a model that knows only the true date:
 *
 * K1 Each slot in which the cluster ran has exactly one snapshot, which is not taken early.
 * K2 A schedule has exactly its newest snapshots.
 * K3 A snapshot's name has the date at which it was taken, and the snapshot has that state.
 * K4 An expiring snapshot lasts for its lifetime, and then goes.
 * K5 The backup's age is true, and it is silent exactly when its report is overdue.
 * K6 While a partition is down, the schedules are late, and no snapshot stays pending.
 * K7 A jump of all clocks costs each schedule one snapshot at most, and ends no lifetime. The
 *    schedules continue when the clocks are set back.
 * K8 When the schedules are removed, no replica keeps a snapshot. */
#include "sim/scenarios/calendar.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "client/history/history_admin.h"
#include "node/node_private.h"
#include "request/history/verb_history_private.h"
#include "server/server.h"
#include "sim/env/caller.h"
#include "sim/scenarios/small_cluster.h"

#define MS ((uint64_t)1000)
#define SECOND (1000 * MS)
#define MINUTE (60 * SECOND)
#define HOUR (60 * MINUTE)
#define DAY (24 * HOUR)

enum { PARTITIONS = 16, TIERS = 3, KEEP_MAX = 24, NAME_BYTES = 32, WAITING = 1 };

static const struct tier {
    const char *name;
    uint64_t every_us;
    uint32_t keep_count;
} tiers[TIERS] = { { "hourly", HOUR, KEEP_MAX }, { "daily", DAY, 7 }, { "weekly", 7 * DAY, 4 } };

struct kept {
    char name[NAME_BYTES];
    uint64_t time, value;
};

struct calendar {
    struct small_cluster cluster;
    struct caller client;
    struct random random;
    const struct world_options *options;
    struct world_report *report;
    uint64_t epoch_us; /* the true date at the virtual time 0 */
    /* The client's last call. */
    int status;
    struct cairn_history_report *listing;
    uint64_t found;
    /* The model. */
    uint64_t value;    /* of the one key */
    uint64_t since_us; /* the date since which the cluster can have taken the next snapshots */
    struct series {
        struct kept kept[KEEP_MAX]; /* oldest first */
        size_t count;
        uint64_t slot; /* of the newest */
    } series[TIERS];
    uint64_t expires_us; /* of the snapshot "brief"; 0: there is none */
    uint64_t backup_us;  /* the date of the backup's state and of its report */
};

static uint64_t today_us(const struct calendar *self)
{
    return self->epoch_us + self->cluster.schedule.now_us;
}

__attribute__((format(printf, 3, 4))) static bool expect(struct calendar *self, bool is_true,
                                                         const char *format, ...)
{
    struct world_report *report = self->report;
    if (!is_true && report->violations++ == 0) {
        va_list arguments;
        va_start(arguments, format);
        int used = snprintf(report->violation, sizeof report->violation,
                            "at %.3f s: ", (double)self->cluster.schedule.now_us / 1e6);
        vsnprintf(report->violation + used, sizeof report->violation - (size_t)used, format,
                  arguments);
        va_end(arguments);
    }
    return is_true;
}

/* Slots are counted from Monday, 29 December 1969. */
static uint64_t slot_of(const struct tier *tier, uint64_t date_us)
{
    return (date_us + 3 * DAY) / tier->every_us;
}

static void format_name(const struct tier *tier, uint64_t date_us, char out[NAME_BYTES])
{
    time_t seconds = (time_t)(date_us / SECOND);
    struct tm date;
    int used = snprintf(out, NAME_BYTES, "%s-", tier->name);
    strftime(out + used, NAME_BYTES - (size_t)used, "%Y%m%dT%H%MZ", gmtime_r(&seconds, &date));
}

/* --- Nodes */

static void run(struct calendar *self, uint64_t us)
{
    small_cluster_run(&self->cluster, us);
}

static void run_until(struct calendar *self, uint64_t date_us)
{
    run(self, date_us > today_us(self) ? date_us - today_us(self) : 0);
}

static void sleep_until(struct calendar *self, uint64_t date_us)
{
    for (uint32_t i = 0; i < self->cluster.node_count; i++) {
        env_sim_pause(self->cluster.nodes[i].env, date_us - self->epoch_us);
    }
    env_sim_pause(self->client.env, date_us - self->epoch_us);
    run_until(self, date_us);
}

/* Returns NULL if the node is down. */
static struct node *node_at(const struct calendar *self, uint32_t number)
{
    const struct test_node *node = &self->cluster.nodes[number];
    return node->env->is_dead ? NULL : server_node(node->server);
}

static uint32_t find_coordinator(struct calendar *self)
{
    for (int turn = 0; turn < 200; turn++) {
        for (uint32_t i = 0; i < self->cluster.node_count; i++) {
            struct node *node = node_at(self, i);
            const struct replica *control = node ? node_find_replica(node, 0) : NULL;
            if (control && replica_is_primary(control)) {
                return i;
            }
        }
        run(self, 100 * MS);
    }
    expect(self, false, "there is no coordinator");
    return 0;
}

static bool has_pending(const struct node *node)
{
    const HistoryCatalog *all = node->requests.history->catalog.message;
    return all && all->n_snapshots > 0 && all->snapshots[all->n_snapshots - 1]->time == 0;
}

static void kill_node(struct calendar *self, uint32_t number)
{
    struct test_node *node = &self->cluster.nodes[number];
    env_sim_kill(node->env, ENV_SIM_CRASH);
    server_abandon(node->server);
    env_sim_reap(node->env);
}

static void boot_nodes(struct calendar *self)
{
    for (uint32_t i = 0; i < self->cluster.node_count; i++) {
        if (!node_at(self, i)) {
            small_cluster_boot(&self->cluster, i);
            self->report->boots++;
        }
    }
}

static void set_clocks(struct calendar *self, int64_t offset_us)
{
    for (uint32_t i = 0; i < self->cluster.node_count; i++) {
        self->cluster.nodes[i].env->wall_offset_us = offset_us;
    }
}

/* --- The client */

static void on_result(void *arg, struct cairn_result *result)
{
    struct calendar *self = arg;
    self->status = result->status;
    self->found = result->value_size == sizeof self->found ? get_u64(result->value) : 0;
}

static void on_report(void *arg, int status, struct cairn_history_report *report)
{
    struct calendar *self = arg;
    self->status = status;
    if (status == 0) {
        free(self->listing);
        self->listing = report;
    }
}

/* Performs one of the two requests. */
static bool call(struct calendar *self, const struct cairn_request *plain,
                 const struct history_admin_request *admin)
{
    struct caller *client = &self->client;
    uint64_t now_us = caller_now_us(client);
    int status = plain ? core_submit(client->core, plain, on_result, self, now_us, NULL)
                       : history_admin_submit(client->core, admin, on_report, self, now_us, NULL);
    CHECK(status == 0);
    self->status = WAITING;
    caller_rouse(client);
    while (self->status == WAITING) {
        run(self, MS);
    }
    self->report->calls++;
    self->report->ok += self->status == 0;
    return expect(self, self->status == 0, "a call fails with %s", err_info(self->status)->name);
}

static void write_value(struct calendar *self)
{
    uint8_t value[sizeof self->value];
    put_u64(value, ++self->value);
    struct cairn_request put = {
        .verb = CAIRN_PUT, .key = "k", .key_size = 1, .value = value, .value_size = sizeof value
    };
    call(self, &put, NULL);
}

static void check_value(struct calendar *self, const struct kept *kept)
{
    struct cairn_snapshot at = { .id = kept->time, .is_past = true };
    struct cairn_request get = {
        .verb = CAIRN_GET, .key = "k", .key_size = 1, .consistency = CAIRN_SNAPSHOT, .snapshot = &at
    };
    call(self, &get, NULL);
    self->report->history[CHECKED_AT_SNAPSHOTS]++;
    expect(self, self->found == kept->value, "K3: %s has the value %lu, not %lu", kept->name,
           self->found, kept->value);
}

static bool list(struct calendar *self)
{
    struct history_admin_request request = { .base.verb = CAIRN_HISTORY_LIST,
                                             .listing.is_unmeasured = true };
    return call(self, NULL, &request);
}

/* Returns the listing's snapshots whose names begin with `stem`, oldest first. */
static size_t select_listed(const struct calendar *self, const char *stem,
                            struct kept out[KEEP_MAX + 1])
{
    size_t count = 0;
    for (size_t i = 0; i < self->listing->snapshot_count && count <= KEEP_MAX; i++) {
        const struct cairn_named_snapshot *snapshot = &self->listing->snapshots[i];
        if (strncmp(snapshot->name, stem, strlen(stem)) == 0) {
            out[count] = (struct kept){ .time = snapshot->time, .value = self->value };
            snprintf(out[count++].name, NAME_BYTES, "%s", snapshot->name);
        }
    }
    return count;
}

/* --- The model */

static const struct kept *newest_of(const struct series *series)
{
    return &series->kept[series->count ? series->count - 1 : 0];
}

/* Adds the tier's new snapshot to the model. Returns false if the listing has none. */
static bool take_new(struct calendar *self, size_t index)
{
    struct series *series = &self->series[index];
    struct kept listed[KEEP_MAX + 1];
    size_t count = select_listed(self, tiers[index].name, listed);
    if (count == 0 || listed[count - 1].time == newest_of(series)->time) {
        return false;
    }
    if (series->count == tiers[index].keep_count) {
        memmove(series->kept, series->kept + 1, --series->count * sizeof *series->kept);
    }
    series->kept[series->count++] = listed[count - 1];
    self->report->history[CHECKED_SNAPSHOTS]++;
    return true;
}

static void check_kept(struct calendar *self, size_t index)
{
    const struct series *series = &self->series[index];
    struct kept listed[KEEP_MAX + 1];
    size_t count = select_listed(self, tiers[index].name, listed);
    expect(self, count == series->count, "K1, K2: there are %zu %s snapshots, not %zu", count,
           tiers[index].name, series->count);
    for (size_t i = 0; i < count && i < series->count; i++) {
        expect(self, listed[i].time == series->kept[i].time, "K1, K2: %s is in the place of %s",
               listed[i].name, series->kept[i].name);
    }
}

/* Waits for the snapshots that are due, and compares all with the model. */
static void check_schedules(struct calendar *self)
{
    uint64_t deadline_us = today_us(self) + 40 * SECOND;
    for (size_t i = 0; i < TIERS && (i > 0 || list(self)); i++) {
        struct series *series = &self->series[i];
        uint64_t slot = slot_of(&tiers[i], today_us(self));
        char first[NAME_BYTES], last[NAME_BYTES];
        if (slot != series->slot) {
            while (!take_new(self, i) && expect(self, today_us(self) < deadline_us,
                                                "K1: no %s snapshot", tiers[i].name)) {
                run(self, 50 * MS);
                list(self);
            }
            const char *name = newest_of(series)->name;
            format_name(&tiers[i], self->since_us, first);
            format_name(&tiers[i], today_us(self), last);
            expect(self, strcmp(first, name) <= 0 && strcmp(name, last) <= 0,
                   "K3: %s was taken between %s and %s", name, first, last);
            series->slot = slot;
        }
        check_kept(self, i);
    }
}

static void change_schedules(struct calendar *self, enum history_admin_action action)
{
    for (size_t i = 0; i < TIERS; i++) {
        struct history_admin_request request = { .base = { .name = tiers[i].name,
                                                           .is_forced = true },
                                                 .action = action,
                                                 .every_us = tiers[i].every_us,
                                                 .keep_count = tiers[i].keep_count };
        call(self, NULL, &request);
    }
}

static void check_values(struct calendar *self)
{
    const struct series *series = &self->series[random_below(&self->random, TIERS)];
    check_value(self, newest_of(&self->series[0]));
    check_value(self, &series->kept[random_below(&self->random, series->count)]);
}

static void create_brief(struct calendar *self, uint64_t life_us)
{
    struct history_admin_request create = {
        .base = { .verb = CAIRN_HISTORY_SNAPSHOT_CREATE, .name = "brief" }, .life_us = life_us
    };
    self->expires_us = today_us(self) + life_us;
    call(self, NULL, &create);
}

static bool has_brief(struct calendar *self)
{
    struct kept listed[KEEP_MAX + 1];
    return list(self) && select_listed(self, "brief", listed) > 0;
}

/* A corrected clock can look like a jump of the date, so the end may come a lifetime late. */
static void check_brief(struct calendar *self)
{
    enum { LIFE_HOURS_MAX = 9 };
    if (has_brief(self)) {
        expect(self, today_us(self) < self->expires_us + (LIFE_HOURS_MAX + 2) * HOUR,
               "K4: a snapshot has outlived its lifetime");
        return;
    }
    expect(self, today_us(self) >= self->expires_us, "K4: a snapshot has expired early");
    create_brief(self, (1 + random_below(&self->random, LIFE_HOURS_MAX)) * HOUR + 30 * MINUTE);
}

static void report_backup(struct calendar *self)
{
    struct history_admin_request request = { .base.name = "site:/backups",
                                             .action = HISTORY_ADMIN_BACKUP_REPORT,
                                             .every_us = HOUR,
                                             .time = newest_of(&self->series[0])->time };
    self->backup_us = today_us(self);
    call(self, NULL, &request);
}

static void check_backup(struct calendar *self)
{
    uint64_t age_us = today_us(self) - self->backup_us, overdue_us = 2 * HOUR + 5 * MINUTE;
    const struct history_extras *extras = history_extras_of(self->listing);
    if (!expect(self, extras->backup_count == 1, "K5: the backup is forgotten")) {
        return;
    }
    const struct backup_record *backup = extras->backups;
    expect(self, backup->is_silent ? age_us + MINUTE > overdue_us : age_us < overdue_us + MINUTE,
           "K5: after %lu min, the backup is %s", age_us / MINUTE,
           backup->is_silent ? "silent" : "not silent");
    expect(self,
           backup->state_us < self->backup_us + MINUTE &&
               self->backup_us < backup->state_us + MINUTE,
           "K5: the backup's date is wrong by %ld s",
           (int64_t)(backup->state_us - self->backup_us) / (int64_t)SECOND);
}

/* --- Faults. Each begins shortly before the full hour `hour_us`. */

/* Returns the coordinator at some step of the hour's snapshot. */
static uint32_t catch_coordinator(struct calendar *self, uint64_t hour_us)
{
    uint32_t number = find_coordinator(self);
    run_until(self, hour_us);
    while (!has_pending(node_at(self, number)) && today_us(self) < hour_us + SECOND) {
        run(self, 100);
    }
    run(self, random_below(&self->random, 12 * MS));
    return number;
}

static void crash_coordinator(struct calendar *self, uint64_t hour_us)
{
    kill_node(self, catch_coordinator(self, hour_us));
    run(self, random_below(&self->random, 2 * SECOND));
    boot_nodes(self);
}

static void cut_off_coordinator(struct calendar *self, uint64_t hour_us)
{
    uint32_t number = catch_coordinator(self, hour_us);
    for (uint32_t i = 0; i < self->cluster.node_count; i++) {
        network_block(&self->cluster.network, number, i, true);
        network_block(&self->cluster.network, i, number, true);
    }
    run(self, 3 * SECOND);
    network_unblock_all(&self->cluster.network);
}

static void kill_nodes(struct calendar *self)
{
    for (uint32_t i = 0; i < self->cluster.node_count; i++) {
        kill_node(self, i);
    }
}

/* The nodes start again in the middle of a later hour. */
static void stay_down(struct calendar *self, uint64_t hour_us, uint64_t hours)
{
    self->since_us = hour_us + hours * HOUR + (10 + random_below(&self->random, 40)) * MINUTE;
    sleep_until(self, self->since_us);
    boot_nodes(self);
}

static void stop_for_hours(struct calendar *self, uint64_t hour_us)
{
    kill_nodes(self);
    stay_down(self, hour_us, random_below(&self->random, 6));
}

/* The snapshot may have been finished just in time, and is otherwise taken after the restart. */
static void stop_in_snapshot(struct calendar *self, uint64_t hour_us)
{
    uint32_t number = find_coordinator(self);
    run_until(self, hour_us);
    while (!has_pending(node_at(self, number)) && today_us(self) < hour_us + SECOND) {
        run(self, 100);
    }
    while (has_pending(node_at(self, number)) &&
           node_at(self, number)->requests.history->phase == ADMIN_WRITING) {
        run(self, 100);
    }
    bool is_pending = has_pending(node_at(self, number));
    kill_nodes(self);
    stay_down(self, hour_us, 0);
    self->since_us = is_pending ? self->since_us : hour_us;
}

static void set_one_clock(struct calendar *self, uint64_t hour_us)
{
    uint32_t number = random_below(&self->random, 2)
                          ? find_coordinator(self)
                          : (uint32_t)random_below(&self->random, self->cluster.node_count);
    int64_t us = (int64_t)(HOUR + random_below(&self->random, 9 * DAY));
    self->cluster.nodes[number].env->wall_offset_us = random_below(&self->random, 3) ? us : -us;
    run_until(self, hour_us + 2 * SECOND);
    set_clocks(self, 0);
    run(self, 3 * SECOND);
}

/* Whether the group has a majority without these two nodes. */
static bool survives(const struct calendar *self, uint32_t group, uint32_t a, uint32_t b)
{
    int balance = 0;
    for (uint32_t i = 0; i < self->cluster.node_count; i++) {
        if (node_find_replica(node_at(self, i), group)) {
            balance += i == a || i == b ? -1 : 1;
        }
    }
    return balance > 0;
}

/* Kills two nodes without which some partition has no majority, but the control group has. */
static void kill_partition(struct calendar *self)
{
    uint32_t count = self->cluster.node_count, first = (uint32_t)random_below(&self->random, count);
    for (uint32_t pair = 0; pair < count * count; pair++) {
        uint32_t a = (first + pair / count) % count, b = pair % count;
        for (uint32_t group = 1; group <= PARTITIONS; group++) {
            if (!survives(self, group, a, b) && survives(self, 0, a, b)) {
                kill_node(self, a);
                kill_node(self, b);
                return;
            }
        }
    }
    expect(self, false, "no partition can be lost without the control group");
}

static void lose_partition(struct calendar *self, uint64_t hour_us)
{
    run_until(self, hour_us - 20 * MS);
    kill_partition(self);
    run(self, 5 * SECOND);
    change_schedules(self, HISTORY_ADMIN_SCHEDULE_SET); /* an edit beside the pending snapshot */
    sleep_until(self, hour_us + 20 * MINUTE);
    run(self, 8 * SECOND);
    const struct node *coordinator = node_at(self, find_coordinator(self));
    run(self, 3 * SECOND);
    expect(self, !has_pending(coordinator), "K6: a snapshot stays pending");
    expect(self, coordinator->counters.snapshot_schedules_late > 0, "K6: no schedule is late");
    if (list(self)) {
        check_kept(self, 0);
    }
    self->since_us = today_us(self);
    boot_nodes(self);
}

static void strike(struct calendar *self, uint64_t hour_us)
{
    static const struct {
        const char *name;
        void (*run)(struct calendar *self, uint64_t hour_us);
    } faults[] = {
        { "the coordinator crashes", crash_coordinator },
        { "the coordinator crashes", crash_coordinator },
        { "the coordinator is cut off", cut_off_coordinator },
        { "all nodes stop for hours", stop_for_hours },
        { "all nodes stop in a snapshot", stop_in_snapshot },
        { "one clock is wrong", set_one_clock },
        { "a partition is lost", lose_partition }, /* needs more nodes than replicas */
    };
    size_t count = sizeof faults / sizeof *faults - (self->cluster.node_count == 3);
    size_t drawn = random_below(&self->random, 4 * count);
    if (drawn < count) {
        if (self->options->trace) {
            fprintf(stderr, "%lu s: %s\n", self->cluster.schedule.now_us / SECOND,
                    faults[drawn].name);
        }
        faults[drawn].run(self, hour_us);
    }
}

/* --- The run */

static uint64_t next_hour_us(const struct calendar *self)
{
    return (today_us(self) / HOUR + 1) * HOUR;
}

static void live_hour(struct calendar *self)
{
    uint64_t hour_us = self->since_us = next_hour_us(self);
    write_value(self);
    sleep_until(self, hour_us - 2 * SECOND);
    run(self, SECOND);
    strike(self, hour_us);
    run_until(self, hour_us);
    check_schedules(self);
    check_backup(self);
    if (self->report->violations == 0) {
        write_value(self);
        check_values(self);
        check_brief(self);
    }
    if (random_below(&self->random, 2)) {
        report_backup(self);
    }
}

/* Returns how many new hourly snapshots it finds after some seconds: 0 or 1. */
static int follow_schedules(struct calendar *self)
{
    int count = 0;
    run(self, 5 * SECOND);
    for (size_t i = 0; i < TIERS && list(self); i++) {
        count += take_new(self, i) && i == 0;
        check_kept(self, i);
    }
    return count;
}

static void jump_all_clocks(struct calendar *self)
{
    struct history_admin_request removal = { .base = { .verb = CAIRN_HISTORY_SNAPSHOT_REMOVE,
                                                       .name = "brief" } };
    if (has_brief(self)) {
        call(self, NULL, &removal);
    }
    create_brief(self, DAY);
    run(self, 5 * SECOND);
    set_clocks(self, (int64_t)(400 * DAY));
    expect(self, follow_schedules(self) == 1, "K7: no snapshot at the new date");
    set_clocks(self, 0);
    int count = follow_schedules(self);
    for (int i = 0; i < 4; i++) {
        sleep_until(self, today_us(self) + HOUR);
        count += follow_schedules(self);
    }
    expect(self, count >= 2, "K7: %d snapshots in 4 hours after the clocks were set back", count);
    expect(self, has_brief(self), "K7: a jump of all clocks has ended a lifetime");
    call(self, NULL, &removal);
}

static void remove_schedules(struct calendar *self)
{
    change_schedules(self, HISTORY_ADMIN_SCHEDULE_REMOVE);
    run(self, 10 * SECOND);
    for (uint32_t i = 0; i < self->cluster.node_count; i++) {
        for (uint32_t group = 1; group <= PARTITIONS; group++) {
            struct replica *replica = node_find_replica(node_at(self, i), group);
            expect(self, !replica || !store_history_snapshot(replica_store(replica), 0),
                   "K8: n%u keeps a snapshot in partition %u", i + 1, group);
        }
    }
}

static void begin(struct calendar *self)
{
    struct small_cluster *cluster = &self->cluster;
    self->random = random_stream(self->options->seed, 1);
    cluster->node_count = self->options->seed % 2 ? 5 : 3;
    small_cluster_begin(cluster, "calendar");
    self->epoch_us = env_wall_us(&cluster->nodes[0].env->env) - cluster->schedule.now_us;
    struct caller_config config = { .schedule = &cluster->schedule,
                                    .network = &cluster->network,
                                    .random = &cluster->random,
                                    .machine = cluster->node_count,
                                    .seed = self->options->seed,
                                    .endpoints = cluster->endpoints,
                                    .timeout_ms = 30000 };
    caller_init(&self->client, &config);
    run(self, 5 * SECOND);
    sleep_until(self, next_hour_us(self) + random_below(&self->random, 168) * HOUR + 20 * MINUTE);
    write_value(self);
    self->since_us = today_us(self);
    change_schedules(self, HISTORY_ADMIN_SCHEDULE_SET);
    check_schedules(self);
    report_backup(self);
}

void calendar_run(const struct world_options *options, uint32_t days, struct world_report *report)
{
    struct calendar *self = MEM_NEW(struct calendar);
    *report = (struct world_report){ 0 };
    self->options = options;
    self->report = report;
    begin(self);
    uint64_t began_us = today_us(self);
    while (report->violations == 0 && today_us(self) < began_us + days * DAY) {
        live_hour(self);
    }
    if (report->violations == 0) {
        jump_all_clocks(self);
        remove_schedules(self);
    }
    report->hash = self->cluster.schedule.hash;
    report->steps = self->cluster.schedule.steps;
    report->virtual_us = today_us(self) - began_us;
    report->nodes = self->cluster.node_count;
    caller_kill(&self->client);
    small_cluster_end(&self->cluster);
    caller_fini(&self->client);
    schedule_fini(&self->cluster.schedule);
    free(self->listing);
    mem_free(self);
}
