/* Decides when history is trimmed. Only rules are trimmed, never named snapshots.
 *
 * By age: each primary trims its own partition, in *rounds*. A round proposes one entry for each
 * rule that has something due, and the next round begins when all have been applied. Nothing is
 * proposed while nothing is due.
 *
 * For space: verb_history_space.c chooses what the rounds of a full node give up.
 *
 * By size: a rule's limit is for all partitions together, so that one busy key can use all of it.
 * A node whose share has changed tells the coordinator (GROWN), whose *sizer* then measures all
 * partitions and trims them.
 *
 * Invariants
 *
 * T1 Age is measured against the earliest that the date can be according to most clocks, never
 *    against the log's time alone, which one wrong clock can move ahead.
 * T2 A forward jump of that date is ignored until the rule's retention time has passed on the
 *    monotonic clock. All changes from before the jump are then old enough in any case.
 *
 * A node without other replicas treats the time for which it was stopped as a jump. A change that a
 * wrong clock has dated in the future ages by the log's time instead. Retention thus holds beside
 * one wrong clock, but not beside two, nor on a single node that restarts after a jump.
 *
 * Each node looks for work four times per second. Where rules overlap, a change stays until all
 * have given it up. The sizer aims at a tenth below the limit. Every rule also keeps all linked
 * inodes and extended attributes. Only a rule for all keys counts them, because they may belong to
 * any key.
 *
 * A trim by size or for space stores the rule's new beginning as its *cut*. The rule is *short*
 * while its cut is younger than its retention time. A change of the rule's settings clears the cut.
 */
#include "base/date.h"
#include "base/hash.h"
#include "request/history/verb_history_private.h"

enum {
    SECOND_US = 1000 * 1000,
    JUMP_US = 2 * SECOND_US,
    ROUND_RULES_MAX = 8, /* entries of one round in one partition */
    CHURN_BYTES = 64 << 10,
    BROADCAST_US = 2 * SECOND_US,
};

struct trim_proposal {
    struct list link;
    struct history_admin *admin;
    struct replica *replica;
    struct replica_write write;
    bool is_trim;
};

struct replica *history_find_primary(const struct request_host *host, uint32_t group)
{
    struct replica *replica = groups_find(host->groups, group);
    return replica && replica_is_primary(replica) && !replica_is_damaged(replica) &&
                   replica_applied(replica) >= replica_raft(replica)->noop_index &&
                   store_history_generation(replica_store(replica)) != 0
               ? replica
               : NULL;
}

uint64_t history_newest_generation(const struct request_host *host)
{
    uint64_t newest = 0;
    for (uint32_t group = 1; group < host->groups->count; group++) {
        struct replica *replica = history_find_primary(host, group);
        uint64_t generation = replica ? store_history_generation(replica_store(replica)) : 0;
        newest = generation > newest ? generation : newest;
    }
    return newest;
}

uint64_t history_guess_horizon(const struct request_host *host, uint64_t oldest, uint32_t parts)
{
    uint64_t now = request_time(host);
    return now > oldest ? oldest + (now - oldest) / TRIM_PARTS * parts : oldest;
}

static void on_applied(struct replica_write *write, int status, const struct store_result *result)
{
    struct trim_proposal *proposal = container_of(write, struct trim_proposal, write);
    struct history_trimmer *trimmer = &proposal->admin->trimmer;
    const struct request_host *host = &proposal->admin->requests->host;
    bool is_applied = status == 0 && result->status == 0;
    host->counters->history_trimmed_bytes += is_applied && proposal->is_trim ? result->version : 0;
    trimmer->has_failed |= !is_applied;
    list_remove(&proposal->link);
    mem_free(proposal);
    if (list_is_empty(&trimmer->proposals) && !trimmer->has_failed) {
        env_timer_start(host->env, &trimmer->timer, 1000);
    }
}

static void propose(struct history_admin *admin, struct replica *replica,
                    const struct history_step *step)
{
    const struct request_host *host = &admin->requests->host;
    struct trim_proposal *proposal =
        request_has_majority(host, replica_group(replica))
            ? MEM_TRY_NEW(env_gate(host->env, MEM_REQUEST), struct trim_proposal)
            : NULL;
    struct blob *command = proposal ? history_make_command(host, step) : NULL;
    if (!command) {
        mem_free(proposal);
        return;
    }
    *proposal = (struct trim_proposal){ .admin = admin,
                                        .replica = replica,
                                        .write = { .payload = command, .done = on_applied },
                                        .is_trim = step->action != HISTORY_SWEEP };
    list_append(&admin->trimmer.proposals, &proposal->link);
    replica_write(replica, &proposal->write);
}

/* --- By age */

static uint64_t newest_time(const struct groups *groups)
{
    uint64_t newest = 0;
    for (size_t i = 0; i < groups->count; i++) {
        uint64_t time =
            groups->replicas[i] ? store_replica_time(replica_store(groups->replicas[i])) : 0;
        newest = time > newest ? time : newest;
    }
    return newest;
}

/* Notes the date and its jumps (T2). A node without witnesses cannot tell the time for which it was
 * stopped from a jump, so it continues from its newest entry. */
static void watch_date(struct history_admin *admin, const struct history_view *view)
{
    struct history_trimmer *trimmer = &admin->trimmer;
    const struct request_host *host = &admin->requests->host;
    uint64_t now_us = env_now_us(host->env);
    uint64_t log_offset_us = hlc_to_us(request_time(host)) - now_us;
    if (trimmer->log_offset_us != 0 &&
        (int64_t)(log_offset_us - trimmer->log_offset_us) > JUMP_US) {
        trimmer->log_jumped_us = now_us;
    }
    trimmer->log_offset_us = log_offset_us;
    if (view->earliest_us == 0) {
        trimmer->date_us = 0;
        return;
    }
    if (trimmer->offset_us == 0) {
        uint64_t newest_us = view->has_witnesses ? 0 : hlc_to_us(newest_time(host->groups));
        trimmer->offset_us = newest_us ? (int64_t)(newest_us - now_us) : view->earliest_us;
    }
    int64_t jump_us = view->earliest_us - trimmer->offset_us;
    if (jump_us > JUMP_US) {
        trimmer->jump_us += (uint64_t)jump_us;
        trimmer->jumped_us = now_us;
    } else if (jump_us < -JUMP_US) {
        trimmer->jump_us -=
            (uint64_t)-jump_us < trimmer->jump_us ? (uint64_t)-jump_us : trimmer->jump_us;
    }
    trimmer->offset_us = view->earliest_us;
    trimmer->date_us = now_us + (uint64_t)view->earliest_us; /* T1 */
    trimmer->latest_us = now_us + (uint64_t)view->latest_us;
}

uint64_t history_latest_us(const struct history_admin *admin)
{
    const struct request_host *host = &admin->requests->host;
    uint64_t own_us = history_date_us(host);
    uint64_t latest_us = env_now_us(host->env) + (uint64_t)admin->clock.latest_us;
    return admin->clock.latest_us != 0 && latest_us > own_us ? latest_us : own_us;
}

uint64_t history_earliest_us(const struct history_admin *admin)
{
    uint64_t now_us = env_now_us(admin->requests->host.env);
    return admin->trimmer.date_us != 0 ? now_us + (uint64_t)admin->trimmer.offset_us : 0;
}

uint64_t history_trusted_us(const struct history_admin *admin, uint64_t period_us)
{
    const struct history_trimmer *trimmer = &admin->trimmer;
    uint64_t now_us = env_now_us(admin->requests->host.env);
    bool is_jump_old = now_us - trimmer->jumped_us >= period_us + JUMP_US;
    uint64_t ignored_us = is_jump_old ? 0 : trimmer->jump_us; /* T2 */
    return trimmer->date_us > ignored_us ? trimmer->date_us - ignored_us : 0;
}

/* A date after the latest possible one is from a wrong clock. The log's time then decides alone,
 * unless it has jumped within the period. */
static bool is_aged_by_log(const struct history_admin *admin, uint64_t period_us, uint64_t date_us)
{
    const struct history_trimmer *trimmer = &admin->trimmer;
    uint64_t now_us = env_now_us(admin->requests->host.env);
    bool is_steady =
        trimmer->log_jumped_us == 0 || now_us - trimmer->log_jumped_us >= period_us + JUMP_US;
    return is_steady && date_us > trimmer->latest_us + JUMP_US;
}

static bool has_passed_at(const struct history_admin *admin, uint64_t today_us, uint64_t period_us,
                          uint64_t date_us, uint64_t time)
{
    uint64_t log_us = hlc_to_us(request_time(&admin->requests->host));
    return date_us + period_us <= today_us ||
           (today_us != 0 && is_aged_by_log(admin, period_us, date_us) &&
            hlc_to_us(time) + period_us + SECOND_US <= log_us);
}

bool history_has_passed(const struct history_admin *admin, uint64_t period_us, uint64_t date_us,
                        uint64_t time)
{
    return has_passed_at(admin, history_trusted_us(admin, period_us), period_us, date_us, time);
}

bool history_has_elapsed(const struct history_admin *admin, uint64_t period_us, uint64_t date_us,
                         uint64_t time)
{
    return has_passed_at(admin, history_earliest_us(admin), period_us, date_us, time);
}

/* Returns the commit time up to which a rule's changes are too old; 0 if none is. The oldest of
 * them has the commit time `oldest` and the date `wall_us`. */
static uint64_t age_horizon(const struct history_admin *admin, uint64_t keep_us, uint64_t oldest,
                            uint64_t wall_us)
{
    const struct request_host *host = &admin->requests->host;
    uint64_t trusted_us = history_trusted_us(admin, keep_us);
    if (trusted_us <= keep_us) {
        return 0;
    }
    uint64_t limit_us = trusted_us - keep_us;
    if (oldest <= hlc_from_us(limit_us)) {
        return hlc_from_us(limit_us);
    }
    /* The log's time may have been ahead. Such changes go about a second at a time, when both their
     * date and the log's time say that they are old. */
    bool is_old = (wall_us + SECOND_US <= limit_us || is_aged_by_log(admin, keep_us, wall_us)) &&
                  hlc_to_us(oldest) + keep_us + SECOND_US <= hlc_to_us(request_time(host));
    return is_old ? oldest + hlc_from_us(SECOND_US / 2) : 0;
}

/* --- Rules that are too short */

bool history_rule_is_short(const struct request_host *host, const struct history_rule_state *rule)
{
    return rule->cut != 0 &&
           hlc_to_us(rule->cut) + rule->rule.keep_us > hlc_to_us(request_time(host));
}

static void log_short_rule(const struct request_host *host, const struct history_rule_state *rule)
{
    char prefix[ACCESS_TEXT_BYTES], date[DATE_TEXT_BYTES];
    LOG_WARN(host->logger,
             "event=history_rule_short prefix=\"%s\" since=%s keep_s=%llu trimming by size or for "
             "space has removed changes that are younger than the rule's retention time",
             access_escape_quoted(rule->rule.prefix, prefix),
             date_format(hlc_to_us(rule->cut), date),
             (unsigned long long)(rule->rule.keep_us / SECOND_US));
}

/* Counts the short rules of the newest policy in this node's primaries, and logs the new ones. */
static void note_short_rules(struct history_admin *admin)
{
    struct history_trimmer *trimmer = &admin->trimmer;
    const struct request_host *host = &admin->requests->host;
    const struct history_rule_state *found[HISTORY_RULES_MAX] = { 0 }, *rule;
    uint64_t generation = history_newest_generation(host);
    for (uint32_t group = 1; group < host->groups->count; group++) {
        struct replica *replica = history_find_primary(host, group);
        if (!replica || store_history_generation(replica_store(replica)) != generation) {
            continue;
        }
        for (size_t i = 0; (rule = store_history_rule(replica_store(replica), i)); i++) {
            found[i] = history_rule_is_short(host, rule) ? rule : found[i];
        }
    }
    uint64_t known[HISTORY_RULES_MAX];
    size_t known_count = trimmer->short_count, count = 0;
    memcpy(known, trimmer->short_rules, known_count * sizeof *known);
    for (size_t i = 0; i < HISTORY_RULES_MAX; i++) {
        if (!found[i]) {
            continue;
        }
        uint64_t hash = hash_key(0, found[i]->rule.prefix);
        size_t at = 0;
        while (at < known_count && known[at] != hash) {
            at++;
        }
        if (at == known_count) {
            log_short_rule(host, found[i]);
        }
        trimmer->short_rules[count++] = hash;
    }
    host->counters->history_rules_short = trimmer->short_count = count;
}

/* --- Rounds */

static void trim_partition(struct history_admin *admin, struct replica *replica,
                           const struct history_step *for_space)
{
    struct store_replica *store = replica_store(replica);
    const struct history_rule_state *rule;
    size_t count = 0;
    uint64_t oldest, wall_us;
    struct err err;
    bool frees = for_space->time != 0 && for_space->generation == store_history_generation(store);
    admin->trimmer.has_read |= store_history_bytes(store) > 0;
    if (store_history_has_garbage(store) ||
        (admin->trimmer.has_ticked && store_history_awaits_sweep(store))) {
        propose(admin, replica, &(struct history_step){ .action = HISTORY_SWEEP });
    }
    if (frees && admin->space.consumer == SPACE_LINKED &&
        store_history_oldest_unshed(store, &oldest, &err) == 0 && oldest <= for_space->time) {
        propose(admin, replica, for_space);
    }
    for (size_t i = 0; count < ROUND_RULES_MAX && (rule = store_history_rule(store, i)); i++) {
        if (store_history_oldest(store, i, &oldest, &wall_us, &err) != 0 || oldest == UINT64_MAX) {
            continue;
        }
        struct history_step step = { .action = HISTORY_TRIM,
                                     .time =
                                         age_horizon(admin, rule->rule.keep_us, oldest, wall_us) };
        step = step.time == 0 && frees && admin->space.consumer == i ? *for_space : step;
        step.bytes = rule->rule.prefix;
        step.generation = store_history_generation(store);
        if (step.time >= oldest) {
            propose(admin, replica, &step);
            count++;
        }
    }
}

static void run_round(struct env_timer *timer)
{
    struct history_admin *admin = container_of(timer, struct history_admin, trimmer.timer);
    const struct request_host *host = &admin->requests->host;
    if (!list_is_empty(&admin->trimmer.proposals) || admin->requests->refusal != 0) {
        return;
    }
    admin->trimmer.has_failed = false;
    struct history_step for_space = history_space_plan(admin);
    for (uint32_t group = 1; group < host->groups->count; group++) {
        struct replica *replica = history_find_primary(host, group);
        if (replica) {
            trim_partition(admin, replica, &for_space);
        }
    }
    admin->trimmer.has_ticked = false;
}

/* --- By size, on each node */

/* Returns a number that changes with the sizes of the limited rules in this node's primaries; 0 if
 * they are empty. */
static uint64_t mark_sizes(const struct request_host *host)
{
    uint64_t mark = 0;
    for (uint32_t group = 1; group < host->groups->count; group++) {
        struct replica *replica = history_find_primary(host, group);
        const struct history_rule_state *rule;
        for (size_t i = 0; replica && (rule = store_history_rule(replica_store(replica), i)); i++) {
            mark += rule->rule.max_bytes > 0 ? history_rule_bytes(rule) * (2 * (i + group) + 1) : 0;
        }
    }
    return mark;
}

/* Returns a number that changes when the collector (verb_history_links.c) may find more to free. */
static uint64_t mark_churn(const struct request_host *host)
{
    uint64_t churn = 0;
    for (uint32_t group = 1; group < host->groups->count; group++) {
        struct replica *replica = history_find_primary(host, group);
        churn += replica ? store_history_churn(replica_store(replica)) : 0;
    }
    return churn / CHURN_BYTES;
}

static void growth_reported(struct broadcast *broadcast)
{
    struct history_trimmer *trimmer = container_of(broadcast, struct history_trimmer, broadcast);
    if (broadcast->answer_count > 0) {
        trimmer->reported_mark = trimmer->mark;
        trimmer->reported_churn = trimmer->churn;
    }
    trimmer->is_reporting = false;
    broadcast_stop(broadcast);
}

static void report_growth(struct history_admin *admin)
{
    struct history_trimmer *trimmer = &admin->trimmer;
    if (trimmer->is_reporting) {
        return;
    }
    trimmer->mark = mark_sizes(&admin->requests->host);
    trimmer->churn = mark_churn(&admin->requests->host);
    bool has_churn = trimmer->churn != 0 && trimmer->churn != trimmer->reported_churn;
    if (has_churn || (trimmer->mark != 0 && trimmer->mark != trimmer->reported_mark)) {
        StepRequest message = CAIRN__V1__HISTORY_STEP_REQUEST__INIT;
        message.step = HISTORY_STEP(GROWN);
        message.has_churn = has_churn;
        trimmer->is_reporting = true;
        trimmer->broadcast.done = growth_reported;
        broadcast_begin(
            &trimmer->broadcast, admin->requests,
            &(struct broadcast_plan){ .message = &message, .timeout_us = BROADCAST_US / 4 });
    }
}

/* --- By size, on the coordinator */

static void measure(struct history_admin *admin);

static void stop_sizing(struct history_sizer *sizer)
{
    sizer->limited = NULL;
    broadcast_stop(&sizer->broadcast);
    arena_fini(&sizer->arena);
}

static void trimmed(struct broadcast *broadcast)
{
    struct history_admin *admin = container_of(broadcast, struct history_admin, sizer.broadcast);
    bool goes_on = broadcast->is_complete && admin->sizer.has_progressed;
    stop_sizing(&admin->sizer);
    admin->sizer.is_due = true;
    if (goes_on) {
        measure(admin);
    }
}

/* Trims one rule that is above its limit, to a tenth below it. The rules take turns. */
static void measured(struct broadcast *broadcast)
{
    struct history_admin *admin = container_of(broadcast, struct history_admin, sizer.broadcast);
    struct history_sizer *sizer = &admin->sizer;
    const HistoryCatalog *limited = sizer->limited;
    const HistoryRule *rule = NULL;
    uint64_t total = 0;
    history_add_usage(sizer->limited, broadcast);
    sizer->is_due |= !broadcast->is_complete;
    for (size_t i = 0; i < limited->n_rules; i++) {
        const HistoryRule *next = limited->rules[(sizer->turn + i) % limited->n_rules];
        rule = !rule && next->bytes > next->max_bytes && next->oldest != UINT64_MAX ? next : rule;
        total += next->bytes + next->oldest;
    }
    sizer->turn++;
    sizer->has_progressed = total != sizer->mark;
    sizer->mark = total;
    if (!rule) {
        stop_sizing(sizer);
        return;
    }
    double kept = 0.9 * (double)rule->max_bytes / (double)rule->bytes;
    StepRequest message = CAIRN__V1__HISTORY_STEP_REQUEST__INIT;
    message.step = HISTORY_STEP(TRIM);
    message.id = limited->generation;
    message.key = rule->prefix;
    message.parts = (uint32_t)((1 - kept) * TRIM_PARTS);
    message.time = history_guess_horizon(&admin->requests->host, rule->oldest, message.parts);
    broadcast->done = trimmed;
    broadcast_begin(broadcast, admin->requests,
                    &(struct broadcast_plan){ .message = &message, .timeout_us = BROADCAST_US });
}

static void measure(struct history_admin *admin)
{
    struct history_sizer *sizer = &admin->sizer;
    const struct request_host *host = &admin->requests->host;
    struct replica *control = groups_find(host->groups, 0);
    if (!control || !replica_is_primary(control) ||
        catalog_load(&admin->catalog, host, control) != 0) {
        return;
    }
    sizer->arena.gate = env_gate(host->env, MEM_REQUEST);
    HistoryCatalog *limited = catalog_copy(&admin->catalog, &sizer->arena);
    size_t count = 0;
    for (size_t i = 0; limited && i < limited->n_rules; i++) {
        if (limited->rules[i]->max_bytes > 0) {
            limited->rules[count++] = limited->rules[i];
        }
    }
    sizer->is_due = !limited;
    if (count == 0) {
        stop_sizing(sizer);
        return;
    }
    limited->n_rules = count;
    limited->n_snapshots = limited->n_schedules = limited->n_backups = 0;
    sizer->limited = limited;
    StepRequest message = CAIRN__V1__HISTORY_STEP_REQUEST__INIT;
    message.step = HISTORY_STEP(MEASURE);
    struct broadcast_plan plan = { .message = &message,
                                   .catalog = limited,
                                   .timeout_us = BROADCAST_US };
    sizer->broadcast.done = measured;
    broadcast_begin(&sizer->broadcast, admin->requests, &plan);
}

/* --- The node */

void history_trim_init(struct history_admin *admin)
{
    list_init(&admin->trimmer.proposals);
    admin->trimmer.timer.fire = run_round;
    history_space_init(&admin->space);
}

/* All partitions get the same policy, so a cluster without history pays for one look per tick. */
static bool is_needed(struct history_admin *admin)
{
    struct history_trimmer *trimmer = &admin->trimmer;
    const struct groups *groups = admin->requests->host.groups;
    for (size_t i = 0; !trimmer->is_needed && i < groups->count; i++) {
        trimmer->sampled = (uint32_t)((trimmer->sampled + 1) % groups->count);
        struct replica *replica = trimmer->sampled ? groups->replicas[trimmer->sampled] : NULL;
        if (replica) {
            trimmer->is_needed = store_history_generation(replica_store(replica)) != 0;
            break;
        }
    }
    return trimmer->is_needed || admin->sizer.is_due || admin->collector.is_due;
}

void history_trim(struct history_admin *admin, const struct history_view *view)
{
    watch_date(admin, view);
    if (admin->requests->refusal != 0 || !is_needed(admin)) {
        return;
    }
    history_space_look(admin, view);
    note_short_rules(admin);
    admin->trimmer.has_ticked = true;
    run_round(&admin->trimmer.timer);
    report_growth(admin);
    link_collector_tend(admin);
    if (admin->sizer.is_due && !admin->sizer.limited) {
        measure(admin);
    }
}

void history_trim_fini(struct history_admin *admin)
{
    struct list *link;
    while ((link = list_take_first(&admin->trimmer.proposals))) {
        struct trim_proposal *proposal = container_of(link, struct trim_proposal, link);
        replica_write_forget(proposal->replica, &proposal->write);
        mem_free(proposal);
    }
    env_timer_stop(admin->requests->host.env, &admin->trimmer.timer);
    broadcast_stop(&admin->trimmer.broadcast);
    link_collector_fini(&admin->collector);
    stop_sizing(&admin->sizer);
}
