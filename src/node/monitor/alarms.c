/* Logs when a problem begins and when it ends; see alarms.h. */
#include "node/monitor/alarms.h"

#include <stdio.h>

#include "node/node_private.h"
#include "node/monitor/reach.h"

enum {
    CHECK_US = 250 * 1000,
    /* A burst is logged after a pause, or BURST_MAX_US after its first change. Replicas move in
     * rounds, so they get a longer pause than primaries. */
    PRIMARIES_PAUSE_US = 500 * 1000,
    MOVES_PAUSE_US = 2 * 1000 * 1000,
    BURST_MAX_US = 5 * 1000 * 1000,
    /* A link that is reconnected within this time is not worth a warning. */
    UNREACHABLE_US = 1000 * 1000,
    STALL_US = 2 * 1000 * 1000, /* a longer gap between two checks is logged */
    COPIES_US = 1000 * 1000,    /* the replica count must be stable for this long */
    /* A full store or disk briefly has room after each flush, so the alarm ends only after
     * ROOM_US. */
    FULL_US = 250 * 1000,
    ROOM_US = 3 * 1000 * 1000,
    WAITING_FIRST_US = 500 * 1000,
    WAITING_AGAIN_US = 60 * 1000 * 1000,
};

bool alarm_update(struct alarm *alarm, bool is_bad, uint64_t now_us, uint64_t on_us,
                  uint64_t off_us)
{
    if (is_bad == alarm->is_on) {
        alarm->since_us = 0;
        return false;
    }
    if (alarm->since_us == 0) {
        alarm->since_us = now_us;
    }
    if (now_us - alarm->since_us < (is_bad ? on_us : off_us)) {
        return false;
    }
    alarm->is_on = is_bad;
    alarm->changed_us = now_us;
    alarm->since_us = 0;
    return true;
}

/* --- Other nodes */

static void check_peer(struct node *node, struct peer_link *link, uint64_t now_us)
{
    char reason[sizeof link->failure];

    if (peer_link_works(link)) {
        if (link->is_logged_broken) {
            LOG_INFO(node->logger, "event=peer_reachable name=%s after_ms=%lu", link->name,
                     (now_us - link->broken_us) / 1000);
        }
        link->broken_us = 0;
        link->is_logged_broken = false;
        return;
    }
    if (link->broken_us == 0) {
        link->broken_us = link->peer.conn ? link->heard_us : now_us;
    }
    /* A removed node keeps its link for a while, and is expected to be gone. */
    if (!link->is_logged_broken && now_us - link->broken_us >= UNREACHABLE_US &&
        topology_find_node(node->groups.topology, link->node_id)) {
        link->is_logged_broken = true;
        peer_link_explain(link, reason, sizeof reason);
        LOG_WARN(node->logger, "event=peer_unreachable name=%s address=%s %s", link->name,
                 link->address, reason);
    }
}

/* `gap_us` is the time since the previous check. */
static void check_peers(struct node *node, uint64_t now_us, uint64_t gap_us)
{
    if (gap_us >= STALL_US) { /* otherwise the log shows only that the others went away */
        LOG_WARN(node->logger,
                 "event=stalled ms=%lu this node did not run; its process or machine was paused, "
                 "overloaded, or waiting for the disk",
                 gap_us / 1000);
    }
    if (gap_us >= UNREACHABLE_US) {
        return; /* their answers may have arrived and not have been read yet */
    }
    for (size_t i = 0; i < node->links.count; i++) {
        check_peer(node, node->links.items[i], now_us);
    }
}

/* --- The majority */

/* Writes the names of the missing nodes: "n2, n3 (silent)". A silent node is still connected, but
 * is paused or behind a broken network. */
static void list_missing(const struct node *node, uint64_t now_us, char *out, size_t size)
{
    size_t at = 0;
    out[0] = 0;
    for (size_t i = 0; i < node->links.count; i++) {
        const struct peer_link *link = node->links.items[i];
        bool is_silent = now_us - link->heard_us >= node->links.silence_us;
        if ((!link->peer.conn || is_silent) && at < size) {
            at += (size_t)snprintf(out + at, size - at, "%s%s%s", at ? ", " : "", link->name,
                                   link->peer.conn ? " (silent)" : "");
        }
    }
}

static void check_majority(struct node *node, uint64_t now_us)
{
    struct alarms *alarms = &node->alarms;
    struct alarm *alarm = &alarms->majority;
    size_t count = reach_count_without_majority(node);
    reach_tick(node);
    /* An election takes up to twice the election timeout, and begins late after a start. */
    uint64_t patience_us = 3000 * (uint64_t)node->config.election_timeout_ms;
    uint64_t lost_us = alarm->changed_us;
    if (alarm_update(alarm, count > 0, now_us, patience_us, 0)) {
        char missing[160];
        list_missing(node, now_us, missing, sizeof missing);
        if (alarm->is_on) {
            LOG_WARN(node->logger,
                     "event=majority_lost partitions=%zu not connected: %s (these partitions take "
                     "no writes and serve only stale reads; check those nodes and the network)",
                     count, missing[0] ? missing : "none");
        } else {
            LOG_INFO(node->logger, "event=majority_found after_ms=%lu", (now_us - lost_us) / 1000);
        }
    }
    if (!alarm_update(&alarms->control, !reach_has_control(node), now_us, patience_us, 0)) {
        return;
    }
    if (alarms->control.is_on) {
        LOG_WARN(node->logger, "event=control_group_lost it has no majority, so backups, reads of "
                               "the past and changes of settings fail; `cairn health` says more");
    } else {
        LOG_INFO(node->logger, "event=control_group_found");
    }
}

size_t alarms_without_majority(const struct node *node)
{
    return node->alarms.majority.is_on ? reach_count_without_majority(node) : 0;
}

/* --- Missing and suspect replicas */

static void check_copies(struct node *node, uint64_t now_us)
{
    struct alarm *alarm = &node->alarms.copies;
    size_t count = node_count_under_replicated(node);
    uint64_t began_us = alarm->changed_us;

    if (!alarm_update(alarm, count > 0, now_us, COPIES_US, COPIES_US)) {
        return;
    }
    if (alarm->is_on) {
        LOG_WARN(node->logger,
                 "event=under_replicated partitions=%zu have fewer than %u replicas; `cairn "
                 "health` says what to do",
                 count, node->groups.topology->replicas);
    } else {
        LOG_INFO(node->logger, "event=fully_replicated after_ms=%lu", (now_us - began_us) / 1000);
    }
}

/* Healed replicas are counted too, because a repair can begin and end between two checks. */
static void check_suspects(struct node *node)
{
    struct alarms *alarms = &node->alarms;
    uint64_t healed = log_stats(node->log)->healed, waiting = 0;

    for (size_t i = 0; i < node->groups.count; i++) {
        waiting += node->groups.replicas[i] && replica_raft(node->groups.replicas[i])->is_suspect;
    }
    uint64_t count = waiting + healed - alarms->healed;
    if (count > alarms->suspects) {
        LOG_WARN(node->logger,
                 "event=replicas_suspect count=%lu this node's disk may have lost acknowledged "
                 "writes; these replicas cannot vote until the others have repaired them, so stop "
                 "no other node",
                 count);
        alarms->suspects = count;
    }
    if (alarms->suspects > 0 && waiting == 0) {
        LOG_INFO(node->logger, "event=replicas_healed count=%lu no replica is suspect any more",
                 count);
        alarms->suspects = 0;
        alarms->healed = healed;
    }
}

/* --- Summaries */

void burst_extend(struct burst *burst, uint64_t now_us)
{
    burst->last_us = now_us;
    burst->first_us = burst->first_us ? burst->first_us : now_us;
}

bool burst_take(struct burst *burst, uint64_t now_us, uint64_t pause_us)
{
    bool is_due = burst->first_us != 0 && (now_us >= burst->last_us + pause_us ||
                                           now_us >= burst->first_us + BURST_MAX_US);
    if (is_due) {
        burst->first_us = 0;
    }
    return is_due;
}

void alarms_primary(struct node *node)
{
    burst_extend(&node->alarms.primary_changes, env_now_us(node->env));
}

void alarms_replica_left(struct node *node)
{
    node->alarms.replicas_left++;
    burst_extend(&node->alarms.departures, env_now_us(node->env));
}

static void log_primaries(struct node *node)
{
    struct alarms *alarms = &node->alarms;
    size_t count = 0;
    for (size_t i = 1; i < node->groups.count; i++) {
        count += node->leads[i];
    }
    if (count != alarms->primaries) {
        LOG_INFO(node->logger, "event=primaries now=%zu before=%zu", count, alarms->primaries);
    }
    alarms->primaries = count;
}

static void log_images(struct node *node, uint64_t now_us)
{
    struct alarms *alarms = &node->alarms;
    uint64_t offered = node->counters.images_offered, received = node->counters.images_received;

    if (offered + received != alarms->images_seen) {
        alarms->images_seen = offered + received;
        burst_extend(&alarms->images, env_now_us(node->env));
    }
    if (burst_take(&alarms->images, now_us, MOVES_PAUSE_US)) {
        LOG_INFO(node->logger, "event=replica_snapshots offered=%lu installed=%lu",
                 offered - alarms->images_offered, received - alarms->images_received);
        alarms->images_offered = offered;
        alarms->images_received = received;
    }
}

/* With now_us UINT64_MAX, logs everything that is pending. */
static void log_summaries(struct node *node, uint64_t now_us)
{
    struct alarms *alarms = &node->alarms;

    if (burst_take(&alarms->primary_changes, now_us, PRIMARIES_PAUSE_US)) {
        log_primaries(node);
    }
    log_images(node, now_us);
    if (burst_take(&alarms->departures, now_us, MOVES_PAUSE_US)) {
        LOG_INFO(node->logger, "event=replicas_left count=%zu", alarms->replicas_left);
        alarms->replicas_left = 0;
    }
}

void alarms_end(struct node *node)
{
    log_summaries(node, UINT64_MAX);
}

/* --- Free space */

static void check_space(struct node *node, uint64_t now_us)
{
    struct alarms *alarms = &node->alarms;
    struct counters counters;
    node_count_refusals(node, &counters);
    if (alarm_update(&alarms->store, counters.store_full, now_us, FULL_US, ROOM_US)) {
        const struct store_stats *stats = store_stats(node->store);
        uint64_t used = store_stored_bytes(node->store) + store_unflushed_bytes(node->store);
        if (alarms->store.is_on) {
            LOG_WARN(node->logger,
                     "event=store_full used_bytes=%lu of %lu replaced_bytes=%lu: this node stores "
                     "no new data until keys are deleted, replaced values have expired "
                     "(--keep-replaced), or it is restarted with a larger --map-bytes",
                     used, stats->quota_bytes, store_replaced_bytes(node->store));
        } else {
            LOG_INFO(node->logger, "event=store_has_room used_bytes=%lu of %lu", used,
                     stats->quota_bytes);
        }
    }
    if (alarm_update(&alarms->disk, counters.disk_full, now_us, FULL_US, ROOM_US)) {
        uint64_t room = disk_reserve_room(node->reserve);
        if (alarms->disk.is_on) {
            LOG_WARN(node->logger,
                     "event=disk_full free_bytes=%lu: this node stores no new data until space is "
                     "freed on its disk",
                     room);
        } else {
            LOG_INFO(node->logger, "event=disk_has_room free_bytes=%lu", room);
        }
    }
}

/* --- No cluster yet */

/* Writes the nodes that have not greeted yet: "n2 (HOST:PORT), n3 (HOST:PORT)". If all have, it
 * names the founder, which is still waiting for some of them. */
static void list_awaited(const struct node *node, char *out, size_t size)
{
    size_t at = 0;
    const struct peer_link *founder = node->links.items[0]; /* links are sorted by name */
    for (size_t i = 0; i < node->links.count && at < size; i++) {
        const struct peer_link *link = node->links.items[i];
        if (!link->is_introduced) {
            bool is_named = strcmp(link->name, link->address) != 0;
            at += (size_t)snprintf(out + at, size - at, is_named ? "%s%s (%s)" : "%s%s",
                                   at ? ", " : "", link->name, link->address);
        }
    }
    if (at == 0) {
        snprintf(out, size, "%s (%s), which has not reached all other nodes yet", founder->name,
                 founder->address);
    }
}

static void log_waiting(struct node *node, uint64_t now_us)
{
    struct alarms *alarms = &node->alarms;
    char awaited[sizeof alarms->missing - 72], text[sizeof alarms->missing];
    if (now_us - node->started_us < WAITING_FIRST_US) {
        return;
    }
    list_awaited(node, awaited, sizeof awaited);
    snprintf(text, sizeof text, "%s %s",
             join_is_under_way(node->join)
                 ? "not joined yet (joining needs a majority of the cluster): waiting for"
                 : "the cluster is not formed yet: waiting for",
             awaited);
    if (strcmp(text, alarms->missing) != 0 || now_us - alarms->logged_us >= WAITING_AGAIN_US) {
        memcpy(alarms->missing, text, sizeof text);
        alarms->logged_us = now_us;
        LOG_INFO(node->logger, "%s", text);
        requests_admit(&node->requests, ERR_UNAVAILABLE, alarms->missing);
    }
}

void alarms_tick(struct node *node)
{
    uint64_t now_us = env_now_us(node->env);
    if (node->is_stopped || node->is_stopping || now_us - node->alarms.checked_us < CHECK_US) {
        return;
    }
    uint64_t gap_us = node->alarms.checked_us ? now_us - node->alarms.checked_us : 0;
    node->alarms.checked_us = now_us;
    if (node->log) {
        check_peers(node, now_us, gap_us);
        address_check_tick(node->addresses);
        check_majority(node, now_us);
        check_copies(node, now_us);
        check_suspects(node);
        log_summaries(node, now_us);
        check_space(node, now_us);
        node_update_topology(node);
    } else if (!node->genesis) {
        log_waiting(node, now_us);
    }
}
