/* The coordinator of history. It changes the catalog, pushes the resulting policy to all
 * partitions, and chooses the times of named snapshots. It works in cycles, and each cycle serves
 * all requests that are waiting:
 *
 *   edit ──▶ write the catalog ──▶ PUSH ──▶ answer ──▶ PAUSE ──▶ RESUME ──▶ edit ──▶ …
 *
 * Steps with nothing to do are skipped. A step that fails leads to a rest and then to the next
 * edit. No progress is kept outside the catalog, so a new coordinator simply begins with an edit.
 *
 * In a push, each node proposes the difference in the partitions whose primary it has. It is
 * repeated until every partition is covered, and writes nothing where the generation is already in
 * effect.
 *
 * A snapshot takes two cycles. The first installs it as pending and makes a *barrier*: all
 * primaries pause, the latest of their clocks is the barrier's time, and each resumes with a later
 * entry. The second cycle stores that time and pushes it.
 *
 * A pause times out after 15 ms plus twice the round trip to the most distant node
 * (peer/round_trip.h), and after at most 1 s. A barrier that is not valid is repeated. If A5
 * removes the snapshot of a client that is still there, its retry starts over.
 *
 * Invariants
 *
 * A1 Only a committed catalog is pushed. So a deposed coordinator can push nothing but an older
 *    generation, which partitions ignore.
 * A2 A barrier gives its time only to snapshots that every partition had before the pause began.
 * A3 A barrier is valid only if every partition is covered by a node that paused before the first
 *    one resumed, and that committed its next entry in the same term. At one instant no time was
 *    being given anywhere; all earlier entries are at or below the barrier's time, and all later
 *    ones above.
 * A4 Writes are paused only right after all primaries have answered a broadcast. So a dead or
 *    stalled node causes at most one pause, and each node ends its pause by its own timer.
 * A5 A pending snapshot for which no request or schedule waits is removed. */
#include "base/check.h"
#include "request/history/verb_history_private.h"
#include "request/large/chunk_holds.h"

enum {
    PAUSE_SLACK_US = 15 * 1000, /* of a pause, beyond the time for the slowest link */
    BROADCAST_US = 2 * 1000 * 1000,
    REST_US = 50 * 1000,
    IDLE_REST_US = 500 * 1000, /* while no request waits */
    EDITS_MAX = 256, /* per cycle; well below the number of tokens that the catalog remembers */
};

static void wake(struct history_admin *admin)
{
    admin->phase = ADMIN_IDLE;
    env_timer_start(admin->requests->host.env, &admin->timer, 0);
}

static void rest(struct history_admin *admin)
{
    admin->phase = ADMIN_RESTING;
    env_timer_start(admin->requests->host.env, &admin->timer,
                    list_is_empty(&admin->changes) ? IDLE_REST_US : REST_US);
}

static void run_broadcast(struct history_admin *admin, const struct broadcast_plan *plan,
                          void (*done)(struct broadcast *broadcast))
{
    admin->phase = ADMIN_BROADCASTING;
    admin->broadcast.done = done;
    broadcast_begin(&admin->broadcast, admin->requests, plan);
}

/* Returns the control group's replica with the catalog loaded, or NULL if this node is not the
 * coordinator or cannot read the catalog. */
static struct replica *load(struct history_admin *admin)
{
    const struct request_host *host = &admin->requests->host;
    struct replica *control = groups_find(host->groups, 0);
    if (!control || !replica_is_primary(control) || replica_is_damaged(control) ||
        replica_applied(control) < replica_raft(control)->noop_index ||
        catalog_load(&admin->catalog, host, control) != 0) {
        return NULL;
    }
    uint64_t term = replica_raft(control)->term, epoch = host->groups->topology->epoch;
    admin->pushed = term == admin->term && epoch == admin->epoch ? admin->pushed : 0;
    admin->term = term;
    admin->epoch = epoch;
    return control;
}

/* Sets the gauges from the loaded catalog. Only the coordinator reports them. */
static void count_troubles(struct history_admin *admin, bool is_coordinator)
{
    struct counters *counters = admin->requests->host.counters;
    const HistoryCatalog *all = admin->catalog.message;
    counters->snapshot_schedules_late = counters->backups_silent = counters->backup_age_ms = 0;
    counters->backups_damaged = counters->backups_unmerged = counters->backup_missing = 0;
    counters->restores_unfinished = counters->backups_failed = 0;
    if (!is_coordinator) {
        counters->backup_age_ms = COUNTER_UNKNOWN; /* node_count applies this to all of them */
        return;
    }
    for (size_t i = 0; i < all->n_schedules; i++) {
        counters->snapshot_schedules_late += schedule_is_late(admin, all->schedules[i]);
    }
    backups_count(admin, counters);
}

static void note_missing(struct history_admin *admin)
{
    LIST_FOR(link, &admin->changes)
    {
        container_of(link, struct history_request, link)->missing = admin->broadcast.missing;
    }
}

/* --- The barrier */

static void ignore(struct broadcast *broadcast)
{
    rest(container_of(broadcast, struct history_admin, broadcast));
}

static void void_barrier(struct history_admin *admin)
{
    StepRequest message = CAIRN__V1__HISTORY_STEP_REQUEST__INIT;
    message.step = HISTORY_STEP(CANCEL);
    message.id = admin->barrier.id;
    admin->requests->host.counters->named_snapshots_void++;
    note_missing(admin);
    run_broadcast(admin,
                  &(struct broadcast_plan){ .message = &message, .timeout_us = PAUSE_SLACK_US },
                  ignore);
}

static void resumed(struct broadcast *broadcast)
{
    struct history_admin *admin = container_of(broadcast, struct history_admin, broadcast);
    if (!broadcast->is_complete) {
        void_barrier(admin);
        return;
    }
    CHECK(!admin->barrier.is_valid && coverage_find_missing(&broadcast->coverage) == 0); /* A3 */
    admin->barrier.is_valid = true;
    wake(admin);
}

static void paused(struct broadcast *broadcast)
{
    struct history_admin *admin = container_of(broadcast, struct history_admin, broadcast);
    if (!broadcast->is_complete) {
        void_barrier(admin);
        return;
    }
    uint64_t nodes[LIMIT_NODES];
    for (size_t i = 0; i < broadcast->answer_count; i++) {
        nodes[i] = broadcast->answers[i]->node_id; /* A3: a node that pauses later does not count */
    }
    StepRequest message = CAIRN__V1__HISTORY_STEP_REQUEST__INIT;
    message.step = HISTORY_STEP(RESUME);
    message.id = admin->barrier.id;
    message.time = admin->barrier.time = broadcast->time;
    struct broadcast_plan plan = { .message = &message,
                                   .timeout_us = BROADCAST_US,
                                   .nodes = nodes,
                                   .node_count = broadcast->answer_count };
    run_broadcast(admin, &plan, resumed);
}

static void begin_barrier(struct history_admin *admin)
{
    CHECK(admin->broadcast.is_complete); /* A4 */
    StepRequest message = CAIRN__V1__HISTORY_STEP_REQUEST__INIT;
    admin->barrier.id = env_random_u64(admin->requests->host.env) | 1;
    admin->barrier.generation = admin->pushed; /* A2 */
    admin->barrier.is_valid = false;
    message.step = HISTORY_STEP(PAUSE);
    message.id = admin->barrier.id;
    message.pause_us = request_pause_us(&admin->requests->host, PAUSE_SLACK_US);
    run_broadcast(admin,
                  &(struct broadcast_plan){ .message = &message, .timeout_us = message.pause_us },
                  paused);
}

static void confirmed(struct broadcast *broadcast)
{
    struct history_admin *admin = container_of(broadcast, struct history_admin, broadcast);
    if (!broadcast->is_complete) {
        note_missing(admin);
        rest(admin);
        return;
    }
    begin_barrier(admin);
}

static bool has_pending(const struct catalog *catalog)
{
    for (size_t i = 0; i < catalog->message->n_snapshots; i++) {
        if (catalog->message->snapshots[i]->time == 0) {
            return true;
        }
    }
    return false;
}

/* --- Pushing and answering */

static void answer_change(struct history_admin *admin, struct history_request *history)
{
    const HistoryRequest *asked = history->asked;
    const NamedSnapshot *snapshot = catalog_find_snapshot(&admin->catalog, asked->name);
    HistoryReport report = CAIRN__V1__HISTORY_REPORT__INIT;
    list_remove(&history->link);
    if (asked->action == HISTORY_ACTION(KEEP)) {
        history_list(history);
    } else if (asked->action != HISTORY_ACTION(SNAPSHOT_CREATE)) {
        history_answer(history->request, &report);
    } else if (snapshot && snapshot->token == asked->token) {
        history_answer_snapshot(history->request, snapshot);
    } else {
        request_fail(history->request, ERR_NOT_FOUND,
                     "the snapshot was created, and another request has removed it since");
    }
}

/* Answers the requests that have taken effect. Only a KEEP must wait for all partitions. The others
 * are durable, and the push is repeated until it is complete. */
static void answer_changes(struct history_admin *admin)
{
    bool is_pushed = admin->pushed >= admin->catalog.message->generation;
    LIST_FOR_SAFE(link, &admin->changes)
    {
        struct history_request *history = container_of(link, struct history_request, link);
        if (catalog_has_token(&admin->catalog, history->asked->token) &&
            (is_pushed || history->asked->action != HISTORY_ACTION(KEEP))) {
            answer_change(admin, history);
        }
    }
}

static void pushed(struct broadcast *broadcast)
{
    struct history_admin *admin = container_of(broadcast, struct history_admin, broadcast);
    if (broadcast->is_complete) {
        admin->pushed = admin->pushing;
        admin->sizer.is_due = true;
    }
    note_missing(admin);
    if (!load(admin)) {
        rest(admin);
        return;
    }
    count_troubles(admin, true); /* before a client can act on its answer */
    answer_changes(admin);
    if (admin->pushed < admin->catalog.message->generation) {
        rest(admin);
    } else if (has_pending(&admin->catalog)) {
        confirmed(broadcast); /* A4: a push of the same generation may be incomplete */
    } else {
        broadcast_stop(broadcast);
        wake(admin);
    }
}

/* Pushes the loaded catalog, which has no edits (A1). */
static void push(struct history_admin *admin)
{
    CHECK(!admin->catalog.is_edited); /* A1 */
    HistoryCatalog policy = *admin->catalog.message;
    StepRequest message = CAIRN__V1__HISTORY_STEP_REQUEST__INIT;
    message.step = HISTORY_STEP(PUSH);
    policy.n_tokens = policy.n_schedules = policy.n_backups = policy.n_periods = 0;
    admin->pushing = policy.generation;
    struct broadcast_plan plan = { .message = &message,
                                   .catalog = &policy,
                                   .timeout_us = BROADCAST_US };
    run_broadcast(admin, &plan, pushed);
}

/* --- Editing */

static void written(struct replica_write *write, int status, const struct store_result *result)
{
    struct history_admin *admin = container_of(write, struct history_admin, write);
    admin->control = NULL;
    if (status == 0 && result->status == 0 && load(admin)) {
        push(admin);
    } else {
        rest(admin);
    }
}

static bool is_awaited(const struct history_admin *admin, uint64_t token)
{
    LIST_FOR(link, &admin->changes)
    {
        if (container_of(link, struct history_request, link)->asked->token == token) {
            return true;
        }
    }
    return false;
}

/* Gives pending snapshots the time of the barrier, or removes them (A5). */
static bool edit_pending(struct history_admin *admin)
{
    struct catalog *catalog = &admin->catalog;
    uint64_t date_us = history_date_us(&admin->requests->host);
    for (size_t i = catalog->message->n_snapshots; i > 0; i--) {
        NamedSnapshot *snapshot = catalog->message->snapshots[i - 1];
        if (snapshot->time != 0) {
            continue;
        }
        if (!is_awaited(admin, snapshot->token) && !schedule_awaits(admin, snapshot)) {
            catalog_remove_snapshot(catalog, snapshot);
        } else if (admin->barrier.is_valid && snapshot->id <= admin->barrier.generation) {
            if (!catalog_finish_snapshot(catalog, snapshot, admin->barrier.time, date_us)) {
                return false;
            }
            schedule_note_finished(admin, snapshot);
        }
    }
    admin->barrier.is_valid = false;
    return true;
}

/* Fails the requests that the committed catalog refuses, and those whose client is gone. */
static void refuse_changes(struct history_admin *admin)
{
    struct err err;
    LIST_FOR_SAFE(link, &admin->changes)
    {
        struct history_request *history = container_of(link, struct history_request, link);
        if (!history->request->origin) {
            request_fail(history->request, ERR_CANCELLED, NULL);
        } else if (catalog_judge(&admin->catalog, history->asked, &err) < 0) {
            request_fail(history->request, err.code, err.text);
        }
    }
}

/* Returns the local store with the newest policy, or NULL if none has one. */
static const struct store_replica *find_newest_policy(const struct groups *groups)
{
    const struct store_replica *newest = NULL;
    for (size_t i = 1; i < groups->count; i++) {
        const struct store_replica *store =
            groups->replicas[i] ? replica_store(groups->replicas[i]) : NULL;
        if (store &&
            store_history_generation(store) > (newest ? store_history_generation(newest) : 0)) {
            newest = store;
        }
    }
    return newest;
}

/* A recovery may have lost the latest catalogs while partitions still have their policies. It sets
 * versions_above far above every generation, so the catalog continues from there. If the whole
 * catalog is lost, a partition's policy replaces it; an empty one would delete all history. */
static bool edit_after_recovery(struct history_admin *admin)
{
    const struct groups *groups = admin->requests->host.groups;
    HistoryCatalog *all = admin->catalog.message;
    uint64_t recovery = groups->topology->versions_above;
    bool is_absent = admin->catalog.version == 0;
    const struct store_replica *store =
        is_absent && recovery != 0 ? find_newest_policy(groups) : NULL;
    if (all->recovery == recovery || (is_absent && !store && list_is_empty(&admin->changes))) {
        return true;
    }
    all->recovery = recovery;
    all->generation = (all->generation > recovery ? all->generation : recovery) + 1;
    admin->catalog.is_edited = true;
    return !store || catalog_adopt(&admin->catalog, store);
}

/* Returns false if out of memory. A request that an edit of this cycle refuses stays for the next
 * cycle, because that edit may not be committed. */
static bool edit(struct history_admin *admin)
{
    size_t count = 0;
    struct err err;
    bool is_pushed = admin->pushed >= admin->catalog.message->generation;
    if (!edit_after_recovery(admin) || !history_note_skew(admin) || !dates_edit(admin) ||
        !edit_pending(admin)) {
        return false;
    }
    LIST_FOR(link, &admin->changes)
    {
        const HistoryRequest *asked = container_of(link, struct history_request, link)->asked;
        if (catalog_judge(&admin->catalog, asked, &err) == CATALOG_APPLIES && count++ < EDITS_MAX &&
            !catalog_apply(admin, asked)) {
            return false;
        }
    }
    return schedule_edit(admin, is_pushed);
}

static void write_catalog(struct history_admin *admin, struct replica *control)
{
    struct blob *command = catalog_make_command(&admin->catalog, &admin->requests->host);
    if (!command) {
        rest(admin);
        return;
    }
    admin->phase = ADMIN_WRITING;
    admin->control = control;
    admin->write = (struct replica_write){ .payload = command, .done = written };
    replica_write(control, &admin->write);
}

/* Makes the waiting requests look for the coordinator again. */
static void hand_on_changes(struct history_admin *admin)
{
    struct list *link;
    while ((link = list_take_first(&admin->changes))) {
        request_park(container_of(link, struct history_request, link)->request);
    }
}

static void run_cycle(struct env_timer *timer)
{
    struct history_admin *admin = container_of(timer, struct history_admin, timer);
    CHECK(admin->phase == ADMIN_IDLE || admin->phase == ADMIN_RESTING);
    admin->phase = ADMIN_IDLE;
    broadcast_stop(&admin->broadcast);
    struct replica *control = admin->requests->refusal == 0 ? load(admin) : NULL;
    count_troubles(admin, control != NULL);
    if (!control) {
        admin->barrier.is_valid = false;
        hand_on_changes(admin);
        return;
    }
    refuse_changes(admin);
    if (!edit(admin)) {
        admin->catalog.is_edited = true;
        rest(admin);
    } else if (admin->catalog.is_edited) {
        write_catalog(admin, control);
    } else if (admin->pushed < admin->catalog.message->generation) {
        push(admin);
    } else {
        answer_changes(admin);
        if (has_pending(&admin->catalog)) {
            StepRequest message = CAIRN__V1__HISTORY_STEP_REQUEST__INIT;
            message.step = HISTORY_STEP(CONFIRM); /* A4 */
            run_broadcast(
                admin, &(struct broadcast_plan){ .message = &message, .timeout_us = BROADCAST_US },
                confirmed);
        }
    }
}

void history_change(struct history_request *history)
{
    struct history_admin *admin = history_of(history->request);
    bool is_first = list_is_empty(&admin->changes);
    list_append(&admin->changes, &history->link);
    if (admin->phase == ADMIN_IDLE || (admin->phase == ADMIN_RESTING && is_first)) {
        wake(admin);
    }
}

/* --- The node */

bool requests_tend_history(struct requests *requests, const struct history_view *view)
{
    struct history_admin *admin = requests->history;
    if (view->is_full) {
        chunk_holds_note_full(requests->chunk_holds);
    }
    history_watch_clock(admin, view);
    admin->trimmer.has_read = false;
    history_trim(admin, view);
    const struct replica *control = groups_find(requests->host.groups, 0);
    if (!control || !replica_is_primary(control)) {
        count_troubles(admin, false);
    } else if (admin->phase == ADMIN_IDLE) {
        env_timer_stop(requests->host.env, &admin->timer);
        run_cycle(&admin->timer);
    }
    return admin->trimmer.has_read || admin->catalog.version != 0;
}

struct history_admin *history_admin_new(struct requests *requests)
{
    struct history_admin *admin = MEM_NEW(struct history_admin);
    admin->requests = requests;
    admin->timer.fire = run_cycle;
    list_init(&admin->changes);
    history_trim_init(admin);
    history_pause_init(admin);
    return admin;
}

void history_admin_free(struct history_admin *admin)
{
    if (!admin) {
        return;
    }
    if (admin->control) {
        replica_write_forget(admin->control, &admin->write);
    }
    env_timer_stop(admin->requests->host.env, &admin->timer);
    broadcast_stop(&admin->broadcast);
    history_pause_fini(admin);
    history_trim_fini(admin);
    catalog_fini(&admin->catalog);
    mem_free(admin);
}
