/* See compaction.h. */
#include "node/compaction.h"

#include <inttypes.h>

#include "node/node_private.h"
#include "store/compact/store_compact.h"

enum {
    QUEUED_US = 100 * 1000, /* time for greetings to cross, beyond the slowest link's round trip */
    ATTEMPTS_MAX = 5,
    SPARE_SEGMENTS = 4,
    /* A node that is short of space is advised to compact from this part of --compact-bytes on. */
    SHORT_PART = 16,
};

uint32_t compaction_report(const struct node *node)
{
    return node->compaction.state == COMPACTION_FLUSHING ? COMPACTION_IDLE : node->compaction.state;
}

static void enter(struct node *node, enum compaction_state state)
{
    uint32_t reported = compaction_report(node);
    node->compaction.state = state;
    node->compaction.since_us = env_now_us(node->env);
    if (compaction_report(node) != reported) {
        node_greet_again(node);
    }
}

/* Deletes free their pages only when they are flushed. */
static void begin_attempt(struct node *node)
{
    node->compaction.attempts++;
    node->compaction.flushes =
        store_counters(node->store)->flushes + store_is_flushing(node->store) + 1;
    enter(node, COMPACTION_FLUSHING);
}

static void end(struct node *node, const struct err *result)
{
    struct node_compaction *compaction = &node->compaction;
    if (result->code == 0) {
        LOG_INFO(node->logger,
                 "event=compaction_done before_bytes=%" PRIu64 " file_bytes=%" PRIu64
                 " took_ms=%" PRIu64,
                 compaction->bytes_before, store_file_bytes(node->store),
                 (env_now_us(node->env) - compaction->since_us) / 1000);
    } else {
        LOG_WARN(node->logger, "event=compaction_failed %s; the store is unchanged (%s)",
                 result->text, err_info(result->code)->name);
        node->counters.store_compaction_failures += result->code != ERR_CANCELLED;
    }
    compaction->result = *result;
    compaction->ended++;
    compaction->is_requested = false;
    compaction->attempts = 0;
    compaction->advised_us = 0;
    enter(node, COMPACTION_IDLE);
}

static void on_compacted(void *ctx, const struct err *err)
{
    struct node *node = ctx;
    disk_reserve_flushed(node->reserve); /* the disk's free space has changed */
    if (err->code == ERR_BUSY && node->compaction.attempts < ATTEMPTS_MAX) {
        LOG_INFO(node->logger, "event=compaction_postponed %s", err->text);
        begin_attempt(node);
    } else {
        end(node, err);
    }
}

/* The log needs room beside the copy. If the disk is short of that room, only compaction can help. */
static uint64_t choose_spare_bytes(const struct node *node)
{
    return disk_reserve_is_tight(node->reserve) ? 0 : SPARE_SEGMENTS * node_log_segment_bytes(node);
}

static void start(struct node *node)
{
    uint64_t spare_bytes = choose_spare_bytes(node);
    node->compaction.bytes_before = store_file_bytes(node->store);
    LOG_INFO(node->logger,
             "event=compaction_started reason=%s file_bytes=%" PRIu64 " used_bytes=%" PRIu64,
             node->compaction.is_requested ? "request" : "free_space",
             node->compaction.bytes_before, store_used_bytes(node->store));
    enter(node, COMPACTION_RUNNING);
    store_compact(node->store, spare_bytes, on_compacted, node);
}

/* Returns the link to a node that goes first, or NULL. */
static const struct peer_link *find_rival(const struct node *node)
{
    bool is_running = node->compaction.state == COMPACTION_RUNNING;
    for (size_t i = 0; i < node->links.count; i++) {
        const struct peer_link *link = node->links.items[i];
        bool is_lower = link->node_id < node->id;
        if (peer_link_works(link) &&
            (link->compaction == COMPACTION_RUNNING
                 ? is_lower || !is_running
                 : link->compaction == COMPACTION_QUEUED && is_lower && !is_running)) {
            return link;
        }
    }
    return NULL;
}

static bool is_advised(const struct node *node)
{
    uint64_t used = store_used_bytes(node->store), file = store_file_bytes(node->store);
    uint64_t least =
        node->config.compact_bytes / (disk_reserve_is_tight(node->reserve) ? SHORT_PART : 1);
    return least > 0 && file > 2 * used && file - used >= least;
}

/* The extra load on this disk must not delay commits, so the other nodes must be a majority. */
static bool may_compact_unasked(const struct node *node)
{
    struct err ignored;
    return admin_check_leave(node, node->id, &ignored) == 0;
}

static void look_at_space(struct node *node, uint64_t now_us)
{
    struct node_compaction *compaction = &node->compaction;
    if (!is_advised(node)) {
        compaction->advised_us = 0;
    } else if (compaction->advised_us == 0) {
        compaction->advised_us = now_us;
    } else if (node->config.compact_after_ms != 0 &&
               (now_us - compaction->advised_us) / 1000 >= node->config.compact_after_ms &&
               may_compact_unasked(node)) {
        begin_attempt(node);
    }
}

static void cancel(struct node *node, int code, const char *text)
{
    struct err err;
    if (node->compaction.state == COMPACTION_RUNNING) {
        store_compaction_cancel(node->store, code, text);
        if (code != ERR_BUSY) { /* the attempt may already be giving way, and must be the last */
            node->compaction.attempts = ATTEMPTS_MAX;
        }
    } else if (node->compaction.state != COMPACTION_IDLE) {
        err_set(&err, code, "%s", text);
        end(node, &err);
    }
}

static bool is_flushed(const struct node *node)
{
    return store_counters(node->store)->flushes >= node->compaction.flushes ||
           (store_active_operations(node->store) == 0 && !store_is_flushing(node->store));
}

static void wait_for_flush(struct node *node)
{
    struct err err;
    if (store_compaction_check_flush(node->store, &err) != 0) {
        end(node, &err);
    } else if (!is_flushed(node)) {
        node->flush_is_wanted |= !store_is_flushing(node->store);
    } else if (store_can_compact(node->store)) {
        enter(node, COMPACTION_QUEUED);
    }
}

static void wait_for_turn(struct node *node, uint64_t now_us)
{
    if (!node->compaction.is_requested && !(is_advised(node) && may_compact_unasked(node))) {
        node->compaction.attempts = 0;
        enter(node, COMPACTION_IDLE);
    } else if (!store_can_compact(node->store)) {
        enter(node, COMPACTION_FLUSHING); /* others need not wait for this node */
    } else if (now_us - node->compaction.since_us >= QUEUED_US + node->links.distance_us &&
               !find_rival(node)) {
        start(node);
    }
}

void compaction_tick(struct node *node)
{
    uint64_t now_us = env_now_us(node->env);
    if (node->host.is_data_lost) {
        cancel(node, ERR_IO, "the data directory is lost");
    } else if (node->is_stopping) {
        cancel(node, ERR_CANCELLED, "the node is stopping");
    } else if (node->compaction.state == COMPACTION_IDLE) {
        if (node->ticks % NODE_TELL_TICKS == 0) {
            look_at_space(node, now_us);
        }
    } else if (node->compaction.state == COMPACTION_FLUSHING) {
        wait_for_flush(node);
    } else if (node->compaction.state == COMPACTION_QUEUED) {
        wait_for_turn(node, now_us);
    } else if (find_rival(node)) {
        cancel(node, ERR_BUSY, "another node is compacting");
    }
    store_compaction_continue(node->store);
}

void compaction_request(struct node *node)
{
    node->compaction.is_requested = true;
    if (node->compaction.state == COMPACTION_IDLE) {
        begin_attempt(node);
    }
}

static const char *describe(const struct node *node)
{
    switch (node->compaction.state) {
    case COMPACTION_IDLE:
        return node->compaction.result.code != 0 ? node->compaction.result.text : "";
    case COMPACTION_FLUSHING:
        return is_flushed(node) ? "waiting for replicas that are being moved or repaired"
                                : "waiting for a flush";
    case COMPACTION_QUEUED:
        return find_rival(node) ? "waiting for another node's compaction" : "starting";
    case COMPACTION_RUNNING:
        break;
    }
    if (find_rival(node)) {
        return "giving way to another node's compaction";
    }
    return store_compaction_phase(node->store) == STORE_COMPACTION_COPYING ? "copying"
                                                                           : "catching up";
}

void compaction_serve(void *ctx, Cairn__V1__CompactRequest__Action action,
                      Cairn__V1__CompactResponse *out)
{
    struct node *node = ctx;
    const struct node_compaction *compaction = &node->compaction;
    if (action == CAIRN__V1__COMPACT_REQUEST__ACTION__START) {
        compaction_request(node);
    } else if (action == CAIRN__V1__COMPACT_REQUEST__ACTION__CANCEL) {
        cancel(node, ERR_CANCELLED, "it was cancelled");
    }
    out->boot_id = node->boot_id;
    out->is_active = compaction->state != COMPACTION_IDLE;
    out->ended = compaction->ended;
    out->status = compaction->result.code;
    out->text = (char *)(uintptr_t)describe(node);
    out->copied_bytes = store_compaction_bytes(node->store);
    out->used_bytes = store_used_bytes(node->store);
    out->before_bytes = compaction->bytes_before;
    out->file_bytes = store_file_bytes(node->store);
    out->replaced_bytes = store_replaced_bytes(node->store);
}

void compaction_count(struct node *node, struct counters *out)
{
    out->store_compaction_advised = is_advised(node);
    out->store_compacting = node->compaction.state == COMPACTION_RUNNING;
    /* The log may take a segment before the operator acts. */
    uint64_t needed =
        store_compaction_room(store_used_bytes(node->store) + store_unflushed_bytes(node->store),
                              choose_spare_bytes(node) + node_log_segment_bytes(node));
    out->store_compaction_lacks_room =
        !out->store_compacting && disk_reserve_room(node->reserve) < needed;
    out->store_compactions = store_counters(node->store)->compactions;
}
