/* The node: see node.h. It is several files: node_open.c opens and frees it, node_events.c hears log, store and partitions,
 * node_flush.c flushes and bounds the log, node_topology.c knows the cluster, node_state.c answers questions; genesis.c forms the
 * cluster, greeting.c meets other nodes. Links (peer/), read rounds (peer/read_index.h) and requests (request/) stand below.
 *
 * This file owns the turn: events mark partitions as awake and reads as waiting; at the end of the turn each awake partition
 * proposes, sends, applies and answers, read rounds are asked, and one frame leaves per peer; but see send_frames. And the tick,
 * which does what no event asks for. Also here: how a node ends, and what its links carry. */
#include "base/check.h"
#include "base/level.h"
#include "node/node_private.h"
#include "replica/service_clock.h"
#include "request/lock/row_locks.h"

enum {
    STOP_TIMEOUT_US = 3 * 1000 * 1000,
    /* See send_frames. */
    HOLD_RECORDS = 8,
    HOLD_US = 300,
    HOLD_LATENCY_US = 1000,
    /* See look_ahead: what the cache has room for. */
    AHEAD_TURNS = 6,
    AHEAD_ENTRIES = 8,
    /* Logs are measured so often at least: while one of them counts as slow; while a verdict is being formed. */
    PROBE_US = 500 * 1000,
    PROBE_SOON_US = 150 * 1000,
    /* Otherwise, so that `cairn health` does not count on an idle node whose disk hangs. */
    PROBE_IDLE_US = 30 * 1000 * 1000,
};

/* --- Failure and stopping */

static void node_stopped(struct node *node, int status, const char *text)
{
    if (node->is_stopped) {
        return;
    }
    alarms_end(node);
    node->is_stopped = true;
    node->cache_leases.is_handing_back = false; /* their holders are no longer served */
    env_timer_stop(node->env, &node->tick);
    pacing_fini(&node->requests.pacing);
    read_index_stop(&node->reads);
    node->links.is_stopped = true;
    requests_admit(&node->requests, ERR_SHUTDOWN, NULL);
    if (node->config.on_stopped) {
        node->config.on_stopped(node->config.ctx, status, text);
    }
}

void node_fail(struct node *node, const struct err *err)
{
    if (!node->has_failed) {
        node->has_failed = true;
        node_stopped(node, err->code, err->text);
    }
}

static bool leads_anything(const struct node *node)
{
    for (size_t i = 0; i < node->groups.count; i++) {
        if (node->groups.replicas[i] && replica_is_primary(node->groups.replicas[i]) &&
            replica_topology(node->groups.replicas[i])->replica_count > 1) {
            return true;
        }
    }
    return false;
}

/* Called from the tick while stopping: hand over, then wait for the log. */
static void continue_stop(struct node *node)
{
    bool is_late = env_now_us(node->env) > node->stop_deadline_us;
    is_late = is_late || (node->log && log_is_suspended(node->log)); /* waiting would not help */
    if (node->log && !is_late && leads_anything(node)) {
        for (size_t i = 0; i < node->groups.count; i++) {
            if (node->groups.replicas[i] && replica_is_primary(node->groups.replicas[i]) &&
                !row_locks_are_arriving(node->requests.row_locks, node->groups.replicas[i])) {
                replica_resign(node->groups.replicas[i]);
            }
        }
        return;
    }
    if (node->log && !is_late &&
        (log_is_busy(node->log) || !list_is_empty(&node->requests.all) ||
         cache_leases_has_holders(&node->cache_leases) ||
         row_locks_are_leaving(node->requests.row_locks))) {
        return;
    }
    row_locks_close(node->requests.row_locks);
    lease_grace_stop(node);
    alarms_end(node);
    LOG_INFO(node->logger, "stopped");
    node_stopped(node, 0, "stopped");
}

void node_stop(struct node *node)
{
    if (!node->is_stopping) {
        LOG_INFO(node->logger, "stopping: handing primaries over");
        node->is_stopping = true;
        requests_admit(&node->requests, ERR_SHUTDOWN, NULL);
        if (node->log) {
            cache_leases_hand_back(&node->cache_leases);
            node_wake(node);
        }
        node->stop_deadline_us = env_now_us(node->env) + STOP_TIMEOUT_US;
    }
}

/* --- Links */

void node_link_up(struct node *node, struct peer_link *link)
{
    if (!node->log) {
        return;
    }
    node_use_level(node);
    peer_link_open(link);
    read_index_lost(&node->reads, link);
    bool has_restarted = rollback_take_restart(node->recall, link);
    for (size_t i = 0; i < node->groups.count; i++) {
        if (node->groups.replicas[i]) {
            replica_peer_reset(node->groups.replicas[i], link->node_id);
        }
        if (node->groups.replicas[i] && has_restarted) {
            replica_peer_restarted(node->groups.replicas[i], link->node_id);
        }
    }
    node_wake(node);
}

static void on_lost(void *ctx, struct peer_link *link, bool was_open)
{
    struct node *node = ctx;
    rollback_link_lost(node->recall, link);
    link->sent_epoch = 0;
    memset(link->setting_versions, 0, sizeof link->setting_versions);
    memset(link->sent_settings, 0, sizeof link->sent_settings);
    if (was_open) {
        read_index_lost(&node->reads, link);
    }
    request_peer_lost(&node->requests, link, was_open);
    if (node->log && !node->is_stopped && !link->is_replaced && !rollback_is_asleep(node->recall)) {
        for (size_t i = 0; i < node->groups.count; i++) {
            if (node->groups.replicas[i]) {
                replica_peer_lost(node->groups.replicas[i], link->node_id);
            }
        }
    }
    if (!was_open) {
        return;
    }
    node->requests.freed++; /* what was forwarded there may go to another node */
    if (node->images) {
        images_link_lost(node->images, link);
    }
    for (size_t i = 0; i < node->groups.count; i++) {
        if (node->groups.replicas[i]) {
            replica_peer_reset(node->groups.replicas[i], link->node_id);
        }
    }
    node_wake(node);
}

static struct node *node_of(const struct peer_link *link)
{
    return link->links->ctx;
}

/* What a group says or hears so leaves no work behind, so it needs no turn. */
static void on_raft_beat(void *ctx, const struct peer_beat *beat, uint64_t stamp)
{
    struct peer_link *link = ctx;
    struct node *node = node_of(link);
    struct replica *replica = node_find_replica(node, beat->group);
    node->counters.raft_beats_received++;
    if (!replica || rollback_is_asleep(node->recall)) {
        return;
    }
    struct raft_beat heard = {
        .term = beat->term, .stamp = stamp, .echo = beat->echo, .no_lease = beat->no_lease
    };
    if (beat->kind == PEER_BEAT) {
        bool is_followed = replica_beat(replica, link->node_id, &heard);
        struct peer_beat answer = { .group = beat->group,
                                    .kind = is_followed ? PEER_BEAT_FOLLOWED : PEER_BEAT_REFUSED,
                                    .term = beat->term,
                                    .echo = stamp,
                                    .no_lease = beat->no_lease };
        peer_beat(&link->peer, &answer, node->now_ms);
    } else {
        replica_beat_answered(replica, link->node_id, &heard, beat->kind == PEER_BEAT_FOLLOWED);
    }
    node_observe_turn(node, replica);
}

static void on_raft_message(void *ctx, const struct peer_message *message)
{
    struct node *node = node_of(ctx);
    struct replica *replica = node_find_replica(node, message->message.group);
    node->counters.raft_messages_received++;
    if (!replica || rollback_is_asleep(node->recall)) {
        return;
    }
    replica_message(replica, ((struct peer_link *)ctx)->node_id, &message->message,
                    message->entries, message->payloads);
    if (message->message.type == RAFT_READ || message->message.type == RAFT_READ_REPLY) {
        node_observe_turn(node, replica);
    }
}

static void on_raft_ahead_of_beat(void *ctx, uint32_t group)
{
    struct replica *replica = node_find_replica(node_of(ctx), group);
    if (replica) {
        replica_prefetch_beat(replica);
    }
}

static void on_raft_ahead(void *ctx, uint32_t group)
{
    struct replica *replica = node_find_replica(node_of(ctx), group);
    if (replica) {
        replica_prefetch(replica);
    }
}

/* A follower there reads, and asks how far its leader here has committed. */
static void on_raft_asked(void *ctx, uint32_t group, uint64_t member, uint64_t term)
{
    struct peer_link *link = ctx;
    struct replica *replica = node_find_replica(node_of(link), group);
    uint64_t commit = replica ? replica_grant(replica, member, term) : 0;
    peer_tell(&link->peer, group, commit);
}

static void on_raft_told(void *ctx, uint32_t group, uint64_t commit)
{
    read_index_note_commit(&node_of(ctx)->reads, ctx, group, commit);
}

static const struct peer_events raft_events = { .beat = on_raft_beat,
                                                .ahead_of_beat = on_raft_ahead_of_beat,
                                                .message = on_raft_message,
                                                .ahead = on_raft_ahead,
                                                .asked = on_raft_asked,
                                                .told = on_raft_told };

static void on_raft_frame(void *ctx, struct peer_link *link, const struct frame *frame)
{
    struct node *node = ctx;
    bool round_answered;
    link->heard_us = env_now_us(node->env);
    node->now_ms = link->heard_us / 1000;
    distance_hear(&link->peer.distance, frame->request_id, frame->deadline_ms, link->heard_us);
    if (frame->trace_id != 0) {
        node_hear_clock(node, link, frame);
    }
    int status = peer_receive_frame(&link->peer, frame, &raft_events, link, &round_answered);
    if (status != 0 && status != ERR_NO_MEMORY) { /* without memory it counts as lost */
        LOG_WARN(node->logger, "peer=%s sent a malformed Raft frame", link->name);
        node->counters.frames_refused++;
        conn_close(link->conn);
        return;
    }
    link->epoch = frame->epoch;
    if (frame->epoch < node->groups.topology->epoch &&
        link->sent_epoch < node->groups.topology->epoch) {
        peer_link_greet(link); /* not every node has a replica of the control group */
    }
    if (round_answered) {
        read_index_answered(&node->reads, link);
    }
    node_wake(node);
}

static void on_time(void *ctx, uint64_t time)
{
    node_hear_time(ctx, time);
}

static void on_request(void *ctx, struct peer_link *link, const struct frame *frame)
{
    struct node *node = ctx;
    if (frame->verb == VERB_IMAGE) {
        images_question(node->images, link, frame);
    } else {
        request_from_peer(&node->requests, link, frame);
    }
}

static void on_response(void *ctx, struct peer_link *link, const struct frame *frame)
{
    struct node *node = ctx;
    if (link->peer.conn && frame->verb == VERB_IMAGE) {
        images_answer(node->images, link, frame);
    } else {
        request_forward_answered(&node->requests, link, frame);
    }
}

void node_hear_links(struct peer_link_events *events)
{
    events->time = on_time;
    events->raft = on_raft_frame;
    events->request = on_request;
    events->response = on_response;
    events->lost = on_lost;
}

/* --- The turn */

/* Fetches what the next turns will touch, for several of them side by side. */
static void look_ahead(struct replica *const *awake, size_t count)
{
    const struct replica *applying[AHEAD_TURNS];
    struct store_ahead items[AHEAD_ENTRIES];
    size_t kept = 0, found = 0;
    for (size_t i = 0; i < count; i++) {
        if (replica_prefetch_turn(awake[i])) {
            applying[kept++] = awake[i];
        }
    }
    for (size_t i = 0; i < kept; i++) {
        found += replica_look_ahead(applying[i], items + found, AHEAD_ENTRIES - found);
    }
    if (found > 1) { /* one alone would only wait here instead */
        store_ahead(items, found);
    }
}

static void run_awake(struct node *node)
{
    /* A partition may wake again while its turn runs; it then runs in the next turn. */
    size_t count = node->awake_count;
    for (size_t i = 0; i < count; i++) {
        if (i % AHEAD_TURNS == 0 && count > 1) {
            look_ahead(&node->awake[i], count - i < AHEAD_TURNS ? count - i : AHEAD_TURNS);
        }
        node_observe_turn(node, node->awake[i]);
        replica_turn(node->awake[i]);
        if (node->is_stopped) {
            return;
        }
    }
    node->awake_count -= count;
    memmove(node->awake, node->awake + count, node->awake_count * sizeof *node->awake);
}

/* One frame per peer. While the own log writes a batch of many records, entries wait for its end: they
 * can't be in a batch here before, and gathered they cost each node a frame, a turn and a sync for
 * many turns of this one. Not so under little load, nor for longer than a sync takes on a sound disk:
 * then the others' disks are quicker than this one, and a majority of them suffices. Nor at all where
 * the disk is known to be slow: if no other event comes, only the next tick ends the wait. */
static void send_frames(struct node *node, uint64_t now_us)
{
    uint64_t held_us = node->held_us ? node->held_us : now_us;
    bool may_hold =
        node->may_hold && log_in_flight(node->log) >= HOLD_RECORDS && now_us - held_us < HOLD_US;
    node->held_us = 0;
    node_tell_clock(node);
    for (size_t i = 0; i < node->awake_count; i++) {
        replica_before_send(node->awake[i]);
    }
    for (size_t i = 0; i < node->links.count; i++) {
        struct peer *peer = &node->links.items[i]->peer;
        if (may_hold && peer_may_wait(peer)) {
            node->held_us = held_us;
        } else {
            peer->own_now_us = now_us;
            peer_flush(peer, node->groups.topology->epoch, node->hlc.time, node->changes);
        }
    }
}

/* Who waits for a lock or a primary need not wait for the tick. */
static void look_behind_locks(struct node *node)
{
    uint64_t settled = store_settled(node->store) + node->requests.freed;
    if (settled != node->settled) {
        node->settled = settled;
        requests_sweep(&node->requests, false);
    }
}

static void node_turn(struct env_task *task)
{
    struct node *node = container_of(task, struct node, turn);
    if (node->is_stopped || !node->log) {
        return;
    }
    node->counters.turns++;
    uint64_t now_us = env_now_us(node->env);
    node->now_ms = now_us / 1000;
    node->is_in_turn = true;
    run_awake(node);
    node->is_in_turn = false;
    if (node->is_stopped) {
        return;
    }
    requests_pin(&node->requests);
    look_behind_locks(node);
    if (!list_is_empty(&node->requests.pacing.waiting)) {
        pacing_serve(&node->requests.pacing);
    }
    requests_notify_watchers(&node->requests);
    requests_notify_holders(&node->requests);
    read_index_ask(&node->reads);
    send_frames(node, now_us);
    store_turn_end(node->store);
    CHECK_TURN(node, request_check(&node->requests));
    if (node->awake_count > 0) {
        node_wake(node);
    }
}

/* --- The tick */

static void tell_verdict(struct node *node, const char *measure,
                         const struct slow_disk_verdict *verdict, uint64_t own_us)
{
    LOG_WARN(node->logger, "event=%s_%s own_us=%lu median_us=%lu %s", measure,
             verdict->is_slow ? "slow" : "well", own_us, verdict->middle_us,
             verdict->is_slow ? "this node's primaries move to other nodes; check its disk"
                              : "primaries may return");
}

static uint32_t u32_at_most(uint64_t value)
{
    return value < UINT32_MAX ? (uint32_t)value : UINT32_MAX;
}

static uint64_t probe_pause_us(const struct node *node)
{
    const struct slow_disk_verdict *log = &node->disks.log;
    bool is_one_slow = log->is_slow;
    for (size_t i = 0; i < node->links.count; i++) {
        is_one_slow = is_one_slow || node->links.items[i]->peer.disk.is_slow;
    }
    uint64_t idle_us = node->links.count > 0 ? PROBE_IDLE_US : UINT64_MAX;
    return log->since_us != 0 ? PROBE_SOON_US : is_one_slow ? PROBE_US : idle_us;
}

/* Without writes nothing is measured. A log that was slow once, perhaps only for want of processor time, would stay so, or be compared
 * with what the others took in better times: so they measure, too. */
static void probe_disk(struct node *node, uint64_t now_us)
{
    bool is_due = now_us - node->probed_us >= probe_pause_us(node);
    bool has_room = !node_log_is_full(node) && !node->disks.room.is_full;
    if (is_due && has_room) {
        node->probed_us = now_us;
        log_probe(node->log);
    }
}

void node_tell_room(struct node *node)
{
    if (node->disks.room.is_full) {
        LOG_WARN(node->logger, "event=room_short the disk or the store is full: primaries move to "
                               "replicas that have free space");
    } else {
        LOG_INFO(node->logger, "event=room_found primaries may return");
    }
}

static void look_at_room(struct node *node, uint64_t now_us)
{
    uint64_t bytes = slow_disk_room_wanted(&node->disks, now_us);
    int store = store_admit(node->store, bytes);
    bool is_full = store == ERR_STORE_FULL || store == ERR_DISK_FULL ||
                   log_admit(node->log, bytes) == ERR_DISK_FULL ||
                   disk_reserve_refuses(node->reserve, bytes) ||
                   replica_admit_adjacent(&node->host, bytes) != 0;
    if (slow_disk_look_room(&node->disks, now_us, !is_full)) {
        node_tell_room(node);
    }
}

bool node_is_exhausted(const struct node *node)
{
    return (node->disks.room.is_full && log_admit_vital(node->log, 0) == ERR_DISK_FULL) ||
           (node->disks.flush.is_slow && node_flush_is_felt(node));
}

/* What other nodes say of their disks is compared with the own one, and they are told of it. */
static void look_at_disks(struct node *node)
{
    uint64_t logs_us[LIMIT_NODES], flushes_us[LIMIT_NODES];
    uint64_t log_us = log_latency_us(node->log), flush_us = node_flush_us(node);
    uint64_t now_us = env_now_us(node->env);
    for (size_t i = 0; i < node->links.count; i++) {
        logs_us[i] = node->links.items[i]->peer.disk.log_us;
        flushes_us[i] = node->links.items[i]->peer.disk.flush_us;
    }
    node->may_hold = log_us != 0 && log_us <= HOLD_LATENCY_US;
    if (slow_disk_look_log(&node->disks, now_us, log_us, logs_us, node->links.count)) {
        tell_verdict(node, "disk", &node->disks.log, log_us);
    }
    look_at_room(node, now_us);
    probe_disk(node, now_us);
    if (slow_disk_look_flush(&node->disks, now_us, flush_us, node_flush_is_felt(node), flushes_us,
                             node->links.count)) {
        tell_verdict(node, "flush", &node->disks.flush, flush_us);
    }
    node->host.is_disk_slow = slow_disk_is_slow(&node->disks);
    for (size_t i = 0; i < node->links.count; i++) {
        node->links.items[i]->peer.own_disk = (struct peer_disk){
            .log_us = u32_at_most(log_us),
            .flush_us = u32_at_most(flush_us),
            /* Who stops should lead as little: else the others hand back what it has handed over. */
            .is_slow = node_is_unfit(node) || node->host.is_data_lost,
            .is_exhausted = node_is_exhausted(node) || node->host.is_data_lost,
            .has_cut_link = node->cut.verdict.is_on || node->cut.is_suspected,
        };
    }
}

/* At every second tick: the core's time is coarse enough, and the heartbeats of all groups share a
 * frame (see raft_lead.c, raft_note_sent). */
static void tick_partitions(struct node *node)
{
    uint64_t now_ms = env_now_us(node->env) / 1000;
    size_t begun = 0;
    if (node->ticks % 2 != 0) {
        return;
    }
    staged_pace_tick(&node->staged_pace);
    struct replica *due = NULL; /* has its tick when the next one is on its way to the cache */
    for (size_t i = 0; i < node->groups.count; i++) {
        if (node->quiet_until_ms[i] <= now_ms && node->groups.replicas[i]) {
            replica_prefetch_beat(node->groups.replicas[i]);
            if (due) {
                replica_tick(due, now_ms);
            }
            due = node->groups.replicas[i];
        }
    }
    if (due) {
        replica_tick(due, now_ms);
    }
    bool may_prefer = node->ticks % NODE_PREFER_TICKS == 0 && !node->is_stopping;
    for (size_t i = 0; may_prefer && i < node->groups.count; i++) {
        if (node->leads[i] && begun < NODE_PREFER_AT_ONCE) {
            begun += !row_locks_are_arriving(node->requests.row_locks, node->groups.replicas[i]) &&
                     replica_prefer(node->groups.replicas[i], now_ms);
            if (node->followed == node->groups.topology) { /* I10 of replica.c */
                replica_steer(node->groups.replicas[i]);
            }
        }
    }
}

static void expire_keys(struct node *node)
{
    uint64_t now_us = env_now_us(node->env);
    store_tell_date(node->store, now_us + (uint64_t)node_date(node).earliest_us, now_us);
    if (store_has_due(node->store, now_us)) {
        requests_expire(&node->requests, now_us);
    }
}

/* History counts as too large shortly before the disk or the store is full, so that writes need not
 * fail. It also does after a burst of writes was refused, although a single one would fit again. */
static void tend_history(struct node *node)
{
    struct counters refusals;
    struct clock_date date = node_date(node);
    const struct store_stats *store = store_counters(node->store);
    uint64_t used_bytes = store_stored_bytes(node->store);
    node_count_refusals(node, &refusals);
    struct history_view view = {
        .earliest_us = date.earliest_us,
        .latest_us = date.latest_us,
        .is_split = node->clocks.split.is_wrong != (node->clocks.split.since_us != 0),
        .has_witnesses = node->groups.topology->partitions[1].replica_count > 1,
        .is_full = node->has_lacked_room || refusals.store_full || refusals.disk_full ||
                   disk_reserve_refuses(node->reserve, LIMIT_ENTRY_BYTES) ||
                   used_bytes > store->quota_bytes - store->quota_bytes / 20,
        .flushes = store->flushes,
        .used_bytes = used_bytes,
    };
    node->has_lacked_room = false;
    /* The reserve wants room for three times the size of a write. */
    uint64_t spare_bytes = used_bytes / (QUOTA_SPARE_PARTS - 1);
    node->requests.is_disk_short =
        view.is_full || disk_reserve_refuses(node->reserve, LIMIT_ENTRY_BYTES + spare_bytes / 3);
    if (requests_tend_history(&node->requests, &view)) {
        node_wake(node); /* the end of the turn releases what was read */
    }
}

static void look_at_moves(struct node *node)
{
    const struct counters *counters = &node->counters;
    struct move_pace_view view = {
        .now_us = env_now_us(node->env),
        .operations = counters->gets + counters->puts + counters->deletes + counters->scans +
                      counters->looks + counters->txns,
        .gentle_bytes_per_second = node->config.move_bytes_per_second,
        .bytes_per_second = node->config.image_bytes_per_second,
        .held_below = node->groups.topology->held_below,
        .log_bytes = node_log_bytes(node),
        .log_budget = node_log_budget(node),
    };
    move_pace_update(&node->move_pace, &view);
}

static void node_tick(struct env_timer *timer)
{
    struct node *node = container_of(timer, struct node, tick);
    node->ticks++;
    env_timer_start(node->env, &node->tick, NODE_TICK_US);
    if (node->ticks % NODE_TELL_TICKS == 0) {
        join_tick(node->join);
    }
    if (node->log) {
        node_follow_tick(node);
        if (node->is_stopped) {
            return;
        }
        if (node->ticks % NODE_SETTINGS_TICKS == 0) {
            node_check_settings(node);
            requests_add_ticket_secret(&node->requests);
        }
        data_watch_tick(node->data_watch);
        node_look_at_budget(node);
        if (node->ticks % NODE_TELL_TICKS == 0) {
            slow_network_tick(&node->network, &node->links);
        }
        cut_link_tick(node);
        look_at_disks(node);
        node_check_clocks(node);
        expire_keys(node);
        if (node->ticks % NODE_HISTORY_TICKS == 1) {
            tend_history(node);
            requests_tend_quotas(&node->requests);
        }
        if (node->ticks % (SERVICE_CLOCK_SAMPLE_US / NODE_TICK_US) == 0) {
            requests_count_service(&node->requests);
        }
        lease_grace_tick(node);
        rollback_tick(node->recall);
        if (!rollback_is_asleep(node->recall)) {
            tick_partitions(node);
        }
        look_at_moves(node);
        images_tick(node->images);
        compaction_tick(node);
        scrub_tick(node->scrub);
        node_flush_tick(node);
        store_directories_step(node->store);
        store_indexes_step(node->store);
        if (node->held_us != 0) {
            node_wake(node);
        }
    }
    if (node->ticks % NODE_SWEEP_TICKS == 0) {
        requests_settle(&node->requests);
        requests_free_large(&node->requests);
    }
    if (node->ticks % NODE_SWEEP_TICKS == 0 || !list_is_empty(&node->requests.parked)) {
        requests_sweep(&node->requests, node->ticks % NODE_SWEEP_TICKS == 0);
    }
    if (node->log && store_has_lent(node->store)) {
        node_wake(node); /* only the end of a turn releases what was read */
    }
    trust_tick(node->trust);
    alarms_tick(node);
    if (node->is_stopping) {
        continue_stop(node);
    }
}

void node_arm(struct node *node)
{
    node->turn.run = node_turn;
    node->tick.fire = node_tick;
}
