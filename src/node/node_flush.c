/* When the node flushes, and what bounds its log: looked at by every tick.
 *
 * Flushing: the overlay is frozen when it is large, when the log is long, or when little was
 * written for a while; the flush begins when the log is durable to where the frozen generation
 * reaches; when it is done, every group tells its peers, and the log is cut below what all hold.
 * How much the log may hold meanwhile, log_budget.h says; how far it is cut without the peers, cut_level_of. */
#include "env/memory_fit.h"
#include "node/node_private.h"
#include "store/compact/store_compact.h"

enum {
    /* The log keeps files for reuse while the disk has room for so many logs more. */
    LOG_KEEP_ROOM = 4,
    /* See log_wants_flush. */
    LOG_NEW_PART = 4,
    /* See is_log_cramped: the log asks for flushes, and then keeps nothing for other nodes. */
    CRAMPED_FLUSH_PERCENT = 100,
    CRAMPED_CUT_PERCENT = 150,
    /* See has_chunks_for and node_log_bytes. Parts of --flush-bytes: 8 and 32 MiB as a rule. */
    CHUNKS_FLUSH_PART = 32,
    CHUNKS_REFUSE_PART = 8,
    CHUNKS_PATIENCE_US = 2 * 1000 * 1000,
    CHUNKS_KEPT_BUDGETS = 4,
    /* See trickle_wants_flush. */
    TRICKLE_OPERATIONS = 1000,
    TRICKLE_MS = 10 * 1000,
    /* See mark_wants_flush. */
    MARK_FLUSHES = 16,
    /* What a load has left behind, in the log's memory, in requests kept for reuse and in the allocator,
     * is given back when so many bytes went through the overlay and nothing was written since they were
     * flushed, for so long. */
    TRIM_BYTES = 2 << 20,
    TRIM_AFTER_US = 1000 * 1000,
    /* A node that is not idle returns the allocator's free memory after each period in which its
     * log wrote less than TRIM_HEAVY_BYTES. A heavier load soon reuses what each flush frees, and
     * returning that would stall it for 10 to 20 ms. The allocator is not asked how much is free,
     * because mallinfo2 visits every free block. */
    TRIM_PERIOD_US = 15 * 1000 * 1000,
    TRIM_HEAVY_BYTES = 128 << 20,
    /* See pace_flush. */
    FLUSH_BYTES_PER_US = 24,
    FLUSH_IN_PART = 2,
    FLUSH_IN_LOG_PART = 5,
    /* Above this, the smallest overlay refuses the largest write. */
    OVERLAY_FELT_PERCENT = 80,
    /* See is_flush_urgent. Of the log's budget, and of the overlay's limit. */
    URGENT_LOG_PERCENT = 150,
    URGENT_OVERLAY_PERCENT = 50,
};

/* --- Flushes */

/* The flusher never runs ahead of the log. */
static bool log_covers_frozen(struct node *node)
{
    for (size_t i = 0; i < node->groups.count; i++) {
        struct replica *replica = node->groups.replicas[i];
        if (replica &&
            replica_raft(replica)->durable_index < store_replica_frozen(replica_store(replica))) {
            return false;
        }
    }
    return true;
}

void node_flush_continue(struct node *node)
{
    if (node->flush_is_waiting && log_covers_frozen(node)) {
        node->flush_is_waiting = !store_flush_start(node->store);
        node->flush_began_us = node->flush_is_waiting ? 0 : env_now_us(node->env);
        node->flush_pauses_us = store_flush_paused_us(node->store);
    }
}

/* How long the flush under way has been at work. Its pauses are our own choice (pace_flush), and say nothing of the disk. */
static uint64_t flush_age_us(const struct node *node)
{
    uint64_t paused_us = store_flush_paused_us(node->store) - node->flush_pauses_us;
    return env_now_us(node->env) - node->flush_began_us - paused_us;
}

void node_flush_ended(struct node *node)
{
    node->flushed_us = env_now_us(node->env);
    node->flush_took_us = flush_age_us(node);
    node->flush_began_us = 0;
    node->flushed_log_bytes = node->frozen_log_bytes;
    node->kept_chunk_bytes += node->frozen_chunk_bytes;
    node->frozen_chunk_bytes = 0;
}

uint64_t node_flush_us(const struct node *node)
{
    uint64_t age_us = node->flush_began_us ? flush_age_us(node) : 0;
    return age_us > node->flush_took_us ? age_us : node->flush_took_us;
}

/* A small node's overlay is full long before its log. */
static bool lacks_memory(const struct node *node)
{
    return memory_is_small(node->env) && !node->is_tight && store_overlay_exceeds(node->store, 100);
}

bool node_flush_is_felt(const struct node *node)
{
    return node->flush_began_us != 0 &&
           (node_log_is_full(node) || store_overlay_exceeds(node->store, OVERLAY_FELT_PERCENT));
}

/* Replicas are compared at a mark once all have flushed it: where little is written, that would take
 * long by itself. Several marks share a flush, so there are at most MARK_FLUSHES more in a round of
 * the scrub. */
static bool mark_wants_flush(struct node *node)
{
    uint64_t now_us = env_now_us(node->env);
    uint64_t patience_ms = node->config.scrub_interval_ms / MARK_FLUSHES;
    if (patience_ms < node->config.flush_idle_ms) {
        patience_ms = node->config.flush_idle_ms;
    }
    if (store_active_marks(node->store) == 0) {
        node->marked_us = 0;
    } else if (node->marked_us == 0) {
        node->marked_us = now_us;
    }
    return node->marked_us != 0 && now_us - node->marked_us > patience_ms * 1000;
}

/* Whether the log must free a segment before it has filled the current one, because the disk
 * cannot spare another. */
static bool is_log_cramped(const struct node *node, unsigned segment_percent)
{
    return !disk_reserve_lets_log_grow(node->reserve) &&
           node_log_bytes(node) > node_log_segment_bytes(node) / 100 * segment_percent;
}

/* A node that restarts without a majority can serve only what it has flushed, and a trickle of
 * writes never lets it be idle. A busy overlay is not flushed by age, because that would write each
 * page many times. A longer --flush-idle-ms applies here too. */
static bool trickle_wants_flush(struct node *node)
{
    uint64_t now_us = env_now_us(node->env);
    node->dirty_us = node->dirty_us ? node->dirty_us : now_us;
    uint64_t age_ms = (now_us - node->dirty_us) / 1000;
    return age_ms >= TRICKLE_MS && age_ms >= node->config.flush_idle_ms &&
           store_active_operations(node->store) <= TRICKLE_OPERATIONS;
}

/* A log may stay long after a flush: it is kept for replicas that lag, or are being filled. Another flush at once would free next to nothing, and
 * write a page for each key. So some part of the log must be new, unless writers feel its length. */
static bool log_wants_flush(const struct node *node)
{
    uint64_t new_bytes = log_stats(node->log)->bytes - node->frozen_log_bytes;
    if (is_log_cramped(node, CRAMPED_FLUSH_PERCENT) &&
        new_bytes >= node_log_segment_bytes(node) / LOG_NEW_PART) {
        return true;
    }
    return node_log_bytes(node) >= node->config.log_bytes &&
           (new_bytes >= node->config.log_bytes / LOG_NEW_PART || node_log_is_full(node) ||
            node->frozen_log_bytes == 0);
}

/* Chunks of large values gain nothing by waiting in memory: none is overwritten, and they share no pages. So where they are most of what is there, a
 * small part of the usual is enough for a flush. */
static bool has_chunks_for(const struct node *node, uint64_t part)
{
    uint64_t bytes = store_active_chunk_bytes(node->store);
    return bytes >= node->config.flush_bytes / part && bytes >= store_active_bytes(node->store) / 2;
}

static bool is_flush_due(struct node *node)
{
    bool is_idle = env_now_us(node->env) - node->last_write_us > node->config.flush_idle_ms * 1000;
    return store_active_operations(node->store) > 0 &&
           (store_active_bytes(node->store) >= node->config.flush_bytes || is_idle ||
            node->flush_is_wanted || mark_wants_flush(node) || log_wants_flush(node) ||
            store_indexes_want_flush(node->store) || trickle_wants_flush(node) ||
            has_chunks_for(node, CHUNKS_FLUSH_PART) || disk_reserve_wants_flush(node->reserve));
}

/* Whether writes would soon have to wait if no flush began. Only the end of a flush makes room, so
 * these limits leave some for the writes that arrive while it runs. */
static bool is_flush_urgent(const struct node *node)
{
    return node_log_bytes(node) >= node_log_budget(node) / 100 * URGENT_LOG_PERCENT ||
           node_log_is_full(node) || is_log_cramped(node, CRAMPED_FLUSH_PERCENT) ||
           store_overlay_exceeds(node->store, URGENT_OVERLAY_PERCENT) ||
           store_admit(node->store, 1) == ERR_BUSY;
}

/* Flushes as quick as they can be come in bursts, and as all nodes get about the same, all nodes' at a time: hundreds of MB
 * of scattered pages, behind which the logs' syncs waited for up to 0.7 s. So a flush is spread. It goes on at a gentle rate, or so
 * quickly that it ends when the generation that fills meanwhile is half full: then a disk that becomes slower leaves as much time
 * again before anybody has to wait for it. Likewise it ends when the log is a fifth above its budget: at a moderate load, whose batches leave
 * their blocks half empty, it is the log that begins each flush. Where its end is waited for, it doesn't pause: `is_urgent`. */
static void pace_flush(struct node *node, bool is_urgent)
{
    uint64_t active = store_active_bytes(node->store);
    uint64_t frozen = store_unflushed_bytes(node->store) - active;
    uint64_t by_time = (env_now_us(node->env) - node->flush_began_us) * FLUSH_BYTES_PER_US;
    uint64_t filled_percent = active / (node->config.flush_bytes / 100 + 1);
    uint64_t by_fill = frozen / 100 * FLUSH_IN_PART * filled_percent;
    uint64_t log_percent = node_log_bytes(node) / (node_log_budget(node) / 100 + 1);
    uint64_t by_log =
        log_percent > 100 ? frozen / 100 * FLUSH_IN_LOG_PART * (log_percent - 100) : 0;
    uint64_t pace = by_time > by_fill ? by_time : by_fill;
    pace = by_log > pace ? by_log : pace;
    is_urgent |= log_percent >= 100 + 100 / FLUSH_IN_LOG_PART;
    store_flush_pace(node->store, is_urgent ? UINT64_MAX : pace);
}

static void begin_flush(struct node *node)
{
    uint64_t bytes = store_active_bytes(node->store);
    uint64_t chunk_bytes = store_active_chunk_bytes(node->store);
    if (!store_freeze(node->store)) {
        return; /* no memory now: at the next tick */
    }
    node->untrimmed_bytes += bytes;
    node->frozen_chunk_bytes = chunk_bytes;
    node->frozen_log_bytes = log_stats(node->log)->bytes;
    node->flush_is_waiting = true;
    node->flush_is_wanted = false;
    node->dirty_us = 0;
    node->marked_us = 0;
    requests_advance_watchers(&node->requests);
    node_flush_continue(node);
}

static void consider_flush(struct node *node)
{
    node_flush_continue(node); /* there may have been no memory when the log was ready */
    /* A stopping node refuses watchers, so it could not advance them past the flush. */
    bool is_due = !node->flush_is_waiting && !node->is_stopping && is_flush_due(node);
    store_prefer_flush(node->store, is_due);
    if (is_due && !store_is_flushing(node->store) &&
        !store_compaction_delays_flush(node->store, is_flush_urgent(node))) {
        begin_flush(node);
        is_due = false; /* it was this one */
    }
    if (node->flush_began_us != 0) {
        pace_flush(node, is_due || node->is_tight);
    }
    /* An upload keeps step with the flushes, unless this disk is in trouble: then it shall not stop all. */
    node->are_chunks_awaited = has_chunks_for(node, CHUNKS_REFUSE_PART) &&
                               node->flush_began_us != 0 && flush_age_us(node) < CHUNKS_PATIENCE_US;
}

static void consider_trim(struct node *node)
{
    uint64_t now_us = env_now_us(node->env);
    bool has_load_ended = node->untrimmed_bytes >= TRIM_BYTES && !store_is_flushing(node->store) &&
                          store_active_operations(node->store) == 0 &&
                          now_us - node->flushed_us >= TRIM_AFTER_US;
    if (has_load_ended) {
        node->untrimmed_bytes = 0;
        log_trim(node->log);
        requests_trim(&node->requests);
    }
    bool was_load_light = false;
    if (now_us - node->trim_period_us >= TRIM_PERIOD_US) {
        uint64_t log_bytes = log_stats(node->log)->bytes;
        was_load_light = log_bytes - node->trim_log_bytes < TRIM_HEAVY_BYTES;
        node->trim_period_us = now_us;
        node->trim_log_bytes = log_bytes;
    }
    if (has_load_ended || was_load_light) {
        env_memory_trim(node->env);
    }
}

/* --- The log's room */

uint64_t node_log_segment_bytes(const struct node *node)
{
    uint64_t bytes = node->config.log_segment_bytes;
    return bytes ? bytes : LIMIT_LOG_SEGMENT_BYTES;
}

_Static_assert((int)NODE_LOG_SEGMENTS_LEAST == (int)LOG_LIVE_SEGMENTS_LEAST, "as the log has it");

uint64_t node_log_budget(const struct node *node)
{
    uint64_t least = log_live_bytes_least(node->log);
    return node->config.log_bytes > least ? node->config.log_bytes : least;
}

static uint64_t less(uint64_t bytes, uint64_t by)
{
    return bytes > by ? bytes - by : 0;
}

/* Of all chunks that were flushed: as many as the log may still hold, and the disk can well spare. */
static void count_kept_chunks(struct node *node)
{
    uint64_t unflushed = log_stats(node->log)->bytes - node->flushed_log_bytes;
    uint64_t bounds[] = { less(log_live_bytes(node->log), unflushed),
                          CHUNKS_KEPT_BUDGETS * node->config.log_bytes,
                          disk_reserve_room(node->reserve) / LOG_KEEP_ROOM };
    for (size_t i = 0; i < sizeof bounds / sizeof *bounds; i++) {
        node->kept_chunk_bytes -= less(node->kept_chunk_bytes, bounds[i]);
    }
}

uint64_t node_log_bytes(const struct node *node)
{
    return less(log_live_bytes(node->log), node->kept_chunk_bytes);
}

/* With what is on its way there. */
static uint64_t log_load(const struct node *node)
{
    return less(log_load_bytes(node->log), node->kept_chunk_bytes);
}

bool node_log_is_full(const struct node *node)
{
    return log_load(node) >= node_log_budget(node) / 100 * LIMIT_LOG_SLOW_PERCENT;
}

/* A log that outgrows its budget though the store was flushed is pinned by replicas that are dead
 * or far behind. They are spared as long as there is room: an image costs more than entries. Half a
 * budget above it only the own store counts, and half way between the lines where writes are slowed
 * and where they are refused no image on its way either: so an image is given up only where writes
 * go on though they are slowed, and none can hold them up for long. On a full disk there is no room
 * to spare anybody: deletes must go on. */
static enum raft_cut cut_level_of(const struct node *node)
{
    uint64_t live = node_log_bytes(node), budget = node_log_budget(node);
    if (disk_reserve_is_spent(node->reserve)) {
        return log_admit_vital(node->log, 0) == ERR_DISK_FULL ? RAFT_CUT_ALL : RAFT_CUT_OWN;
    }
    if (is_log_cramped(node, CRAMPED_CUT_PERCENT)) {
        return RAFT_CUT_ALL;
    }
    uint64_t none = budget / 200 * (LIMIT_LOG_SLOW_PERCENT + LIMIT_LOG_REFUSE_PERCENT);
    return live <= budget           ? RAFT_CUT_SPARING
           : live <= budget / 2 * 3 ? RAFT_CUT_HEARD
           : live <= none           ? RAFT_CUT_OWN
                                    : RAFT_CUT_ALL;
}

/* How many ticks more the flush under way may take: half as long again as the last one, and where it takes longer, half of that from now. */
static uint32_t flush_ticks_left(const struct node *node)
{
    uint64_t took_us = node->flush_took_us, age_us = node->flush_began_us ? flush_age_us(node) : 0;
    uint64_t most_us = took_us + took_us / 2;
    uint64_t left_us = most_us > age_us ? most_us - age_us : 0;
    left_us = left_us > took_us / 2 ? left_us : took_us / 2;
    return (uint32_t)(left_us / NODE_TICK_US);
}

void node_look_at_budget(struct node *node)
{
    count_kept_chunks(node);
    struct log_budget_view view = {
        .load = log_load(node),
        .budget = node_log_budget(node),
        .node_count = node->groups.topology->node_count,
        .may_shrink = node->flush_is_waiting || store_is_flushing(node->store) ||
                      store_active_operations(node->store) > 0,
        .flush_looks = flush_ticks_left(node),
        .room = log_room(node->log),
        .segment_bytes = node_log_segment_bytes(node),
        .lacks_memory = lacks_memory(node),
    };
    bool was_refusing = node->is_refusing;
    log_budget_look(&node->budget, &view);
    node->is_refusing = log_budget_admit(&node->budget, false) != 0;
    if (node->is_refusing && !was_refusing) {
        node->counters.log_refusals++;
        LOG_WARN(node->logger,
                 "event=log_refuses log=%lu budget=%lu the store flushes more slowly than clients "
                 "write: writes are refused until the next flush ends",
                 view.load, view.budget);
    }
}

/* Groups at rest have no turns of their own. */
static void consider_cut(struct node *node)
{
    node->cut_level = cut_level_of(node);
    log_tighten(node->log, node->cut_level >= RAFT_CUT_OWN);
    if (node->cut_level == RAFT_CUT_SPARING || node->ticks % NODE_CUT_TICKS != 0) {
        return;
    }
    for (size_t i = 0; i < node->groups.count; i++) {
        if (node->groups.replicas[i]) {
            replica_cut_log(node->groups.replicas[i]);
        }
    }
}

static void tick_reserve(struct node *node)
{
    bool is_short =
        log_admit(node->log, 0) == ERR_DISK_FULL || store_admit(node->store, 1) == ERR_DISK_FULL;
    node->is_tight = disk_reserve_is_tight(node->reserve);
    disk_reserve_tick(node->reserve, store_unflushed_bytes(node->store),
                      store_used_bytes(node->store), is_short);
    /* Where there is room, the log keeps its files from flush to flush. */
    uint64_t budget = node_log_budget(node);
    bool is_ample = !is_short && disk_reserve_room(node->reserve) / LOG_KEEP_ROOM >= budget;
    log_keep_bytes(node->log, is_ample ? budget : 0);
    log_release_freed(node->log, node->is_tight);
}

void node_flush_tick(struct node *node)
{
    if (!node->host.is_data_lost) { /* else the path may lead to another disk */
        tick_reserve(node);
    }
    consider_flush(node);
    consider_cut(node);
    consider_trim(node);
}
