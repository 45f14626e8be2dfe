/* Reads by date, while clocks go wrong by seconds or years and are corrected, and nodes restart.
 *
 * One client writes a few keys. Between two writes it makes a *mark* of the true date and the
 * values. Whenever all clocks are right again, it reads the keys at the dates of marks. While one
 * clock is wrong, it reads them at the newest mark, and resolves an age.
 *
 * D1 A date is refused, or gives exactly the values of its mark. It may give those of
 *    a. up to 8/7 s earlier, if the log's time was at most 1 s ahead, and so served as the date;
 *    b. up to 50 ms later, within a fault or 6 s after it. The nodes' times then run at different
 *       rates between heartbeats, so commit times in different partitions can be out of order.
 * D2 A date is not refused, unless it lies
 *    a. within a fault, at most 4 s before it, or at most 10 s after it;
 *    b. in the 75 s before several nodes, or the only one, crashed at once;
 *    c. before all clocks went wrong together, unless that was the first fault and set them ahead;
 *    d. before an outage of all nodes in which the date caught up with the log's time; or
 *    e. before an outage of all nodes, if all clocks were once ahead by as much as outages can
 *       last. The two can look the same (S1 in verb_history_dates.c).
 * D3 While one clock is wrong, an age is refused, or counts back from the true date. */
#include "sim/scenarios/dates.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/date.h"
#include "client/history/history_admin.h"
#include "node/node_private.h"
#include "server/server.h"
#include "sim/env/caller.h"
#include "sim/scenarios/small_cluster.h"

#define MS ((uint64_t)1000)
#define SECOND (1000 * MS)
#define HOUR (3600 * SECOND)
#define YEAR (8760 * HOUR)

enum { KEYS = 6, MARKS_MAX = 4096, FAULTS = 4, CHECKS = 60, WRITE_TRIES = 5, WAITING = 1 };

struct mark {
    uint64_t date_us, written_us; /* the last write began at written_us */
    uint64_t early_us, late_us;   /* D1a and D1b */
    uint64_t values[KEYS];        /* 0: absent */
    bool may_be_refused;
};

struct dates {
    struct small_cluster cluster;
    struct caller client;
    struct random random;
    const struct world_options *options;
    struct world_report *report;
    uint64_t epoch_us; /* the true date at the virtual time 0 */
    uint32_t fault_count;
    bool is_one_clock_wrong;
    bool has_short_jump; /* D2e */
    int status;          /* of the client's last call */
    uint64_t found;      /* its value or commit time */
    struct mark present, marks[MARKS_MAX];
    size_t mark_count;
};

static uint64_t today_us(const struct dates *self)
{
    return self->epoch_us + self->cluster.schedule.now_us;
}

static void expect(struct dates *self, bool is_true, const char *text, uint64_t date_us)
{
    if (!is_true && self->report->violations++ == 0) {
        snprintf(self->report->violation, sizeof self->report->violation,
                 "at %.3f s: %s (date %.3f s, status %d)",
                 (double)self->cluster.schedule.now_us / 1e6, text,
                 (double)(date_us - self->epoch_us) / 1e6, self->status);
    }
}

static void trace(const struct dates *self, const char *text, int64_t number)
{
    if (self->options->trace) {
        fprintf(stderr, "%.3f s: %s %ld\n", (double)self->cluster.schedule.now_us / 1e6, text,
                number);
    }
}

/* --- The client */

static void on_result(void *arg, struct cairn_result *result)
{
    struct dates *self = arg;
    self->status = result->status == ERR_NOT_FOUND ? 0 : result->status;
    self->found = result->value_size == sizeof self->found ? get_u64(result->value) : 0;
}

static void on_report(void *arg, int status, struct cairn_history_report *report)
{
    struct dates *self = arg;
    self->status = status;
    self->found = status == 0 ? report->time : 0;
    free(report);
}

/* Performs one of the two requests, and returns whether it has succeeded. */
static bool call(struct dates *self, const struct cairn_request *plain,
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
        small_cluster_run(&self->cluster, MS);
    }
    self->report->calls++;
    self->report->ok += self->status == 0;
    return self->status == 0;
}

static void write_key(struct dates *self)
{
    uint8_t key = (uint8_t)random_below(&self->random, KEYS), value[sizeof(uint64_t)];
    bool is_put = random_percent(&self->random, 80);
    struct cairn_request request = { .verb = is_put ? CAIRN_PUT : CAIRN_DELETE,
                                     .key = &key,
                                     .key_size = 1,
                                     .value = is_put ? value : NULL,
                                     .value_size = is_put ? sizeof value : 0 };
    self->present.values[key] = is_put ? today_us(self) : 0;
    put_u64(value, self->present.values[key]);
    self->present.written_us = today_us(self);
    bool is_written = false;
    for (int i = 0; i < WRITE_TRIES && !is_written; i++) {
        is_written = call(self, &request, NULL); /* a jump can end the client's session */
    }
    expect(self, is_written, "a write fails", today_us(self));
    self->report->history[CHECKED_WRITES]++;
}

static void rest(struct dates *self)
{
    uint64_t most_us = random_percent(&self->random, 4)    ? 4 * SECOND
                       : random_percent(&self->random, 50) ? 300 * MS
                                                           : MS;
    small_cluster_run(&self->cluster, 2 * MS + random_below(&self->random, most_us));
}

static void add_mark(struct dates *self)
{
    CHECK(self->mark_count < MARKS_MAX);
    struct mark *mark = &self->marks[self->mark_count++];
    *mark = self->present;
    mark->date_us = today_us(self);
    for (uint32_t i = 0; i < self->cluster.node_count; i++) {
        const struct test_node *node = &self->cluster.nodes[i];
        uint64_t log_us = node->env->is_dead ? 0 : hlc_to_us(node_time(server_node(node->server)));
        if (log_us > mark->date_us + MS && log_us <= mark->date_us + SECOND) {
            mark->early_us = SECOND * 8 / 7;
        }
    }
}

static void work(struct dates *self, uint64_t us)
{
    for (uint64_t end_us = today_us(self) + us; today_us(self) < end_us;) {
        write_key(self);
        rest(self);
        add_mark(self);
        rest(self);
    }
}

/* --- The rules */

static void allow_refusals(struct dates *self, uint64_t since_us)
{
    for (size_t i = 0; i < self->mark_count; i++) {
        self->marks[i].may_be_refused |= self->marks[i].date_us >= since_us;
    }
}

static bool is_found_right(const struct dates *self, const struct mark *mark, uint8_t key)
{
    const struct mark *at = mark, *end = self->marks + self->mark_count;
    while (at > self->marks && at->written_us + mark->early_us > mark->date_us) {
        at--;
    }
    for (; at < end && at->written_us < mark->date_us + mark->late_us; at++) {
        if (at->values[key] == self->found) {
            return true;
        }
    }
    return false;
}

static void check_mark(struct dates *self, const struct mark *mark)
{
    char seconds[DATE_TEXT_BYTES], date[2 * DATE_TEXT_BYTES];
    snprintf(date, sizeof date, "%.19s.%06luZ", date_format(mark->date_us, seconds),
             mark->date_us % SECOND);
    struct history_admin_request resolve = { .base = { .verb = CAIRN_HISTORY_RESOLVE,
                                                       .name = date } };
    if (!call(self, NULL, &resolve)) {
        expect(self, self->status == ERR_NO_HISTORY && mark->may_be_refused,
               "D2: a date is refused", mark->date_us);
        self->report->history[CHECKED_MISSING]++;
        return;
    }
    struct cairn_snapshot at = { .id = self->found, .is_past = true };
    for (uint8_t key = 0; key < (uint8_t)KEYS; key++) {
        struct cairn_request get = { .verb = CAIRN_GET,
                                     .key = &key,
                                     .key_size = 1,
                                     .consistency = CAIRN_SNAPSHOT,
                                     .snapshot = &at };
        expect(self, call(self, &get, NULL) && is_found_right(self, mark, key),
               "D1: a date gives a wrong value", mark->date_us);
        self->report->history[CHECKED_GETS]++;
    }
}

/* D3. The age reaches back to before the first fault, when commit times were dates. */
static void check_age(struct dates *self)
{
    char age[DATE_TEXT_BYTES];
    uint64_t seconds = (today_us(self) - self->marks[0].date_us) / SECOND;
    uint64_t date_us = today_us(self) - seconds * SECOND;
    snprintf(age, sizeof age, "%lus", seconds);
    struct history_admin_request resolve = { .base = { .verb = CAIRN_HISTORY_RESOLVE,
                                                       .name = age } };
    bool is_resolved = call(self, NULL, &resolve);
    uint64_t found_us = hlc_to_us(self->found), last_us = today_us(self) - seconds * SECOND;
    bool is_right = found_us + 50 * MS >= date_us && found_us <= last_us + 50 * MS;
    expect(self, is_resolved ? is_right : self->status == ERR_NO_HISTORY,
           "D3: an age gives a wrong time", date_us);
}

/* --- Faults */

static void crash_node(struct dates *self, uint32_t number)
{
    struct test_node *node = &self->cluster.nodes[number];
    trace(self, "crash of node", number);
    self->report->fetches += store_counters(server_node(node->server)->store)->fetches;
    env_sim_kill(node->env, ENV_SIM_CRASH);
    server_abandon(node->server);
    env_sim_reap(node->env);
}

static uint32_t draw_node(struct dates *self)
{
    return (uint32_t)random_below(&self->random, self->cluster.node_count);
}

static int64_t draw_offset_us(struct dates *self)
{
    static const uint64_t scales_us[] = { 5 * SECOND, 60 * SECOND, HOUR, YEAR };
    uint64_t scale_us = scales_us[random_below(&self->random, 4)];
    int64_t us = (int64_t)(scale_us + random_below(&self->random, scale_us));
    return random_percent(&self->random, 80) ? us : -us;
}

static void set_clock(struct dates *self, uint32_t number, int64_t offset_us)
{
    trace(self, "clock of node", number);
    trace(self, "  is off by ms:", offset_us / 1000);
    self->cluster.nodes[number].env->wall_offset_us = offset_us;
}

static void set_all_clocks(struct dates *self)
{
    int64_t offset_us = draw_offset_us(self);
    self->has_short_jump |= offset_us > 0 && offset_us < (int64_t)(60 * SECOND);
    if (offset_us < 0 || self->fault_count > 0) {
        allow_refusals(self, 0); /* D2c */
    }
    for (uint32_t i = 0; i < self->cluster.node_count; i++) {
        set_clock(self, i, offset_us);
    }
}

/* Another node is down, so that of three nodes no majority can correct the clock. */
static void set_one_clock(struct dates *self)
{
    uint32_t number = draw_node(self);
    crash_node(self, (number + 1) % self->cluster.node_count);
    set_clock(self, number, draw_offset_us(self));
    self->is_one_clock_wrong = true;
    if (random_percent(&self->random, 30)) {
        allow_refusals(self, today_us(self) - 75 * SECOND); /* D2b */
        crash_node(self, number);
        small_cluster_boot(&self->cluster, number);
        if (random_percent(&self->random, 40)) { /* of three nodes, none remembers the date */
            uint32_t third = (number + 2) % self->cluster.node_count;
            crash_node(self, third);
            small_cluster_boot(&self->cluster, third);
        }
    }
}

static bool is_log_ahead(const struct dates *self)
{
    uint64_t time = node_time(server_node(self->cluster.nodes[0].server));
    return hlc_to_us(time) > today_us(self) + SECOND;
}

static void restart_all(struct dates *self)
{
    bool was_ahead = is_log_ahead(self);
    allow_refusals(self, today_us(self) - 75 * SECOND); /* D2b */
    for (uint32_t i = 0; i < self->cluster.node_count; i++) {
        crash_node(self, i);
    }
    small_cluster_run(&self->cluster, random_below(&self->random, 20 * SECOND));
    for (uint32_t i = 0; i < self->cluster.node_count; i++) {
        small_cluster_boot(&self->cluster, i);
    }
    small_cluster_run(&self->cluster, 3 * SECOND);
    if (was_ahead && (!is_log_ahead(self) || self->has_short_jump)) {
        allow_refusals(self, 0); /* D2d, D2e */
    }
}

static void strike(struct dates *self)
{
    bool is_of_all = self->cluster.node_count == 1 || random_percent(&self->random, 25);
    bool is_of_clocks = self->fault_count == 0 || random_percent(&self->random, 50);
    if (is_of_clocks && is_of_all) {
        set_all_clocks(self);
    } else if (is_of_clocks) {
        set_one_clock(self);
    } else if (is_of_all) {
        restart_all(self);
    } else {
        crash_node(self, draw_node(self));
    }
    self->fault_count++;
}

static void heal(struct dates *self)
{
    trace(self, "end of fault", self->fault_count);
    self->is_one_clock_wrong = false;
    for (uint32_t i = 0; i < self->cluster.node_count; i++) {
        self->cluster.nodes[i].env->wall_offset_us = 0;
        if (self->cluster.nodes[i].env->is_dead) {
            small_cluster_boot(&self->cluster, i);
        }
    }
}

/* --- The run */

static void live_through_fault(struct dates *self)
{
    uint64_t began_us = today_us(self);
    self->present.late_us = 50 * MS; /* D1b */
    strike(self);
    work(self, random_between(&self->random, SECOND, 12 * SECOND));
    if (self->is_one_clock_wrong) {
        allow_refusals(self, began_us); /* D2a */
        check_mark(self, &self->marks[self->mark_count - 1]);
        check_age(self);
    }
    heal(self);
    work(self, 6 * SECOND);
    self->present.late_us = 0;
    small_cluster_run(&self->cluster, 4 * SECOND);
    allow_refusals(self, began_us - 4 * SECOND); /* D2a */
    work(self, (random_percent(&self->random, 20) ? 100 : 10) * SECOND);
    check_mark(self, &self->marks[self->mark_count - 1]);
    for (int i = 0; i < CHECKS; i++) {
        check_mark(self, &self->marks[random_below(&self->random, self->mark_count)]);
    }
}

static void begin(struct dates *self)
{
    static const uint32_t node_counts[] = { 3, 1, 3, 5 };
    struct small_cluster *cluster = &self->cluster;
    uint64_t seed = self->options->seed;
    self->random = random_stream(seed, 1);
    cluster->node_count = node_counts[seed % 4];
    cluster->replicas = cluster->node_count == 1 ? 1 : 0;
    cluster->partitions = 4;
    cluster->cold_seed = self->options->cold ? seed + 1 : 0;
    small_cluster_begin(cluster, "dates");
    self->epoch_us = env_wall_us(&cluster->nodes[0].env->env) - cluster->schedule.now_us;
    caller_init(&self->client, &(struct caller_config){ .schedule = &cluster->schedule,
                                                        .network = &cluster->network,
                                                        .random = &cluster->random,
                                                        .machine = cluster->node_count,
                                                        .seed = seed,
                                                        .endpoints = cluster->endpoints,
                                                        .timeout_ms = 10000 });
    small_cluster_run(cluster, 5 * SECOND);
    struct history_admin_request keep = { .base = { .verb = CAIRN_HISTORY_KEEP,
                                                    .keep_us = 10 * YEAR } };
    expect(self, call(self, NULL, &keep), "the rule is refused", today_us(self));
    work(self, 8 * SECOND);
}

void dates_run(const struct world_options *options, struct world_report *report)
{
    struct dates *self = MEM_NEW(struct dates);
    *report = (struct world_report){ 0 };
    self->options = options;
    self->report = report;
    begin(self);
    while (report->violations == 0 && self->fault_count < FAULTS) {
        live_through_fault(self);
    }
    report->hash = self->cluster.schedule.hash;
    report->steps = self->cluster.schedule.steps;
    report->virtual_us = self->cluster.schedule.now_us;
    report->nodes = self->cluster.node_count;
    caller_kill(&self->client);
    small_cluster_end(&self->cluster);
    caller_fini(&self->client);
    schedule_fini(&self->cluster.schedule);
    mem_free(self);
}
