/* Chooses what history a node gives up when its disk or store is full. The rounds of
 * verb_history_trim.c carry that out.
 *
 * The node takes an eighth of the largest consumer in its primaries, oldest first. It then waits
 * for two flushes, which show how much room that has made, and chooses again.
 *
 * A consumer is a rule with its own keys, or all linked inodes and extended attributes together.
 * The latter are *shed*: their oldest values are purged, and no rule's position moves. A node trims
 * nothing while its consumers together have less than 256 KiB, or less than 1/256 of its store.
 *
 * A node is full when a write was refused for lack of room, the largest entry would not fit on the
 * disk, or the store is 95% full. It logs history_trimmed_for_space. A prefix spans all partitions,
 * so one such node shortens the reach of that rule in the whole cluster, although the other
 * primaries free nothing. It stops when it has room, or when it is so full that it hands its
 * primaries over. `cairn health` reports the trimming for ten minutes.
 *
 * Invariants
 *
 * S1 A rule is trimmed only while no other consumer is larger, and only if all of them together are
 *    large enough to matter. A node that is full of present data keeps its little history.
 * S2 Linked inodes and extended attributes are a consumer of their own. Every rule has their
 *    changes, so counting them would trim a rule for the files of others.
 * S3 The period of a log that was read in the last SPARED_US is spared in its rules, unless the
 *    node has been short of space for SPARED_MOST_US. Every undo begins with a log. One that does
 *    not fit fills the store until its staged writes expire, and must not thereby destroy the
 *    versions that it was to restore.
 * S4 Rules within a quota whose full charge is exceeded go first, whatever S1 says. Deletes and
 *    changes of metadata are never refused there, and must not cost other tenants their history.
 * S5 Replaced values go before any history. The node waits for them for at most a minute
 *    (request/large/chunk_holds.h).
 *
 * S3 spares a period for three to six minutes, and writes may be refused meanwhile. The staged
 * writes of an undo that did not fit expire after a minute. The entries of history are admitted
 * like deletes, so all of this works on a full store. */
#include "request/history/verb_history_private.h"
#include "request/large/chunk_holds.h"
#include "request/usage/quota_guard.h"

enum {
    SECOND_US = 1000 * 1000,
    SPACE_PARTS = 8,
    SPACE_LEAST_BYTES = 1 << 20,
    /* S1: history matters from this share of the store on, and from this size. */
    MATTERS_PARTS = 256,
    MATTERS_BYTES = 256 << 10,
    SPACE_FLUSHES = 2, /* the first may have begun before the trimming */
    SPACE_WAIT_US = 10 * SECOND_US,
    SPARED_US = 180 * SECOND_US, /* at least, and at most twice as long */
    SPARED_MOST_US = 600 * SECOND_US,
    SPACE_REPORTED_US = 600 * SECOND_US, /* how long `cairn health` reports a trimming for space */
};

void history_space_init(struct history_space *space)
{
    memset(space->spared, 0xff, sizeof space->spared);
}

/* --- Sparing */

static void age_spared(struct history_space *space, uint64_t now_us, uint64_t generation)
{
    uint64_t period = now_us / SPARED_US;
    for (size_t i = 0; period != space->spared_period && i <= SPACE_LINKED; i++) {
        space->spared[1][i] = period == space->spared_period + 1 ? space->spared[0][i] : UINT64_MAX;
        space->spared[0][i] = UINT64_MAX;
    }
    /* The rules may have other indexes now, so each is spared as much as any was. */
    for (size_t i = 0; generation != space->spared_generation && i < SPACE_LINKED; i++) {
        space->spared[0][i] = space->spared[0][SPACE_LINKED];
        space->spared[1][i] = space->spared[1][SPACE_LINKED];
    }
    space->spared_period = period;
    space->spared_generation = generation;
}

void history_spare(struct requests *requests, const struct store_replica *store, struct span keys,
                   uint64_t since)
{
    struct history_space *space = &requests->history->space;
    const struct history_snapshot_state *stored;
    const struct history_rule_state *rule;
    for (size_t i = 0; (stored = store_history_snapshot(store, i)); i++) {
        if (stored->snapshot.time == since) {
            return; /* a named snapshot keeps that state, and may be very old */
        }
    }
    age_spared(space, env_now_us(requests->host.env), store_history_generation(store));
    uint64_t *spared = space->spared[0];
    spared[SPACE_LINKED] = since < spared[SPACE_LINKED] ? since : spared[SPACE_LINKED];
    for (size_t i = 0; (rule = store_history_rule(store, i)); i++) {
        if (span_has_prefix(keys, rule->rule.prefix) || span_has_prefix(rule->rule.prefix, keys)) {
            spared[i] = since < spared[i] ? since : spared[i];
        }
    }
}

/* Returns the latest commit time up to which the chosen consumer may be trimmed (S3). */
static uint64_t space_horizon(struct history_admin *admin)
{
    struct history_space *space = &admin->space;
    uint64_t now_us = env_now_us(admin->requests->host.env);
    age_spared(space, now_us, space->generation);
    if (space->short_us != 0 && now_us - space->short_us >= SPARED_MOST_US) {
        return UINT64_MAX;
    }
    uint64_t now = space->spared[0][space->consumer], last = space->spared[1][space->consumer];
    return now < last ? now : last;
}

/* --- Consumers */

static struct store_replica *find_store(const struct request_host *host, uint32_t group,
                                        uint64_t generation)
{
    struct replica *replica = history_find_primary(host, group);
    return replica && store_history_generation(replica_store(replica)) == generation
               ? replica_store(replica)
               : NULL;
}

static uint64_t consumer_bytes(const struct store_replica *store, size_t consumer)
{
    const struct history_rule_state *rule;
    if (consumer != SPACE_LINKED) {
        rule = store_history_rule(store, consumer);
        return rule->bytes - rule->shared_bytes; /* S2 */
    }
    uint64_t bytes = 0;
    for (size_t i = 0; (rule = store_history_rule(store, i)); i++) {
        bytes = rule->shared_bytes > bytes ? rule->shared_bytes : bytes;
    }
    return bytes;
}

struct share {
    uint64_t bytes, oldest;
    uint32_t primaries;                    /* in which it has any */
    const struct history_rule_state *rule; /* in one of them; NULL for SPACE_LINKED */
};

/* Measures the chosen consumer in this node's primaries. */
static struct share measure_share(const struct history_admin *admin)
{
    const struct history_space *space = &admin->space;
    const struct request_host *host = &admin->requests->host;
    struct share share = { .oldest = UINT64_MAX };
    for (uint32_t group = 1; group < host->groups->count; group++) {
        struct store_replica *store = find_store(host, group, space->generation);
        uint64_t bytes = store ? consumer_bytes(store, space->consumer) : 0, oldest, wall_us;
        struct err err;
        if (bytes == 0 ||
            (space->consumer == SPACE_LINKED
                 ? store_history_oldest_unshed(store, &oldest, &err)
                 : store_history_oldest(store, space->consumer, &oldest, &wall_us, &err)) != 0) {
            continue;
        }
        share.bytes += bytes;
        share.oldest = oldest < share.oldest ? oldest : share.oldest;
        share.primaries++;
        share.rule = store_history_rule(store, space->consumer);
    }
    return share;
}

/* Chooses the largest consumer. Returns false if trimming would not matter (S1). */
static bool choose_consumer(struct history_admin *admin, uint64_t used_bytes)
{
    struct history_space *space = &admin->space;
    const struct request_host *host = &admin->requests->host;
    uint64_t bytes[SPACE_LINKED + 1] = { 0 }, total = 0;
    const struct store_replica *any = NULL;
    space->generation = history_newest_generation(host);
    for (uint32_t group = 1; group < host->groups->count; group++) {
        const struct store_replica *store = find_store(host, group, space->generation);
        any = store ? store : any;
        for (size_t i = 0; store && store_history_rule(store, i); i++) {
            bytes[i] += consumer_bytes(store, i);
        }
        bytes[SPACE_LINKED] += store ? consumer_bytes(store, SPACE_LINKED) : 0;
    }
    if (space->stuck_bytes > bytes[SPACE_LINKED]) {
        space->stuck_bytes = bytes[SPACE_LINKED];
    }
    bytes[SPACE_LINKED] -= space->stuck_bytes;
    space->consumer = 0;
    for (size_t i = 0; i <= SPACE_LINKED; i++) {
        space->consumer = bytes[i] > bytes[space->consumer] ? i : space->consumer;
        total += bytes[i];
    }
    const struct history_rule_state *rule;
    uint64_t most = MATTERS_BYTES - 1;
    for (size_t i = 0; any && (rule = store_history_rule(any, i)); i++) { /* S4 */
        struct err err;
        if (bytes[i] > most && quota_guard_prefix(admin->requests, rule->rule.prefix, &err) != 0) {
            space->consumer = i;
            most = bytes[i];
        }
    }
    return total >= MATTERS_BYTES && total >= used_bytes / MATTERS_PARTS;
}

/* --- Freeing */

static void log_freeing(const struct history_admin *admin, const struct share *share)
{
    char prefix[ACCESS_TEXT_BYTES];
    LOG_WARN(admin->requests->host.logger,
             "event=history_trimmed_for_space prefix=\"%s\" bytes=%llu left=%llu this node's disk "
             "or store is nearly full, so the history of these keys reaches less far back in the "
             "whole cluster; named snapshots are kept",
             share->rule ? access_escape_quoted(share->rule->rule.prefix, prefix) : INTERNAL_PREFIX,
             (unsigned long long)(share->bytes - admin->space.goal_bytes),
             (unsigned long long)admin->space.goal_bytes);
}

void history_space_look(struct history_admin *admin, const struct history_view *view)
{
    struct history_space *space = &admin->space;
    const struct request_host *host = &admin->requests->host;
    uint64_t now_us = env_now_us(host->env);
    space->short_us = !view->is_full ? 0 : space->short_us ? space->short_us : now_us;
    host->counters->history_trimmed_early =
        space->freed_us != 0 && now_us - space->freed_us < SPACE_REPORTED_US;
    bool awaits_room = /* S5 */
        view->is_full && chunk_holds_expect_room(admin->requests->chunk_holds, view->used_bytes);
    if (space->is_freeing) {
        space->flushes = view->flushes;
        space->freed_us = now_us;
        return;
    }
    bool awaits_flush = space->freed_us != 0 && now_us - space->freed_us < SPACE_WAIT_US &&
                        view->flushes < space->flushes + SPACE_FLUSHES;
    if (!view->is_full || awaits_room || awaits_flush ||
        !choose_consumer(admin, view->used_bytes)) {
        return;
    }
    struct share share = measure_share(admin);
    if (share.oldest == UINT64_MAX && space->consumer == SPACE_LINKED) {
        space->stuck_bytes = share.bytes;
    }
    if (share.oldest == UINT64_MAX || share.oldest > space_horizon(admin)) {
        return;
    }
    uint64_t part = share.bytes / SPACE_PARTS > SPACE_LEAST_BYTES ? share.bytes / SPACE_PARTS
                                                                  : (uint64_t)SPACE_LEAST_BYTES;
    space->is_freeing = true;
    space->goal_bytes = share.bytes > part ? share.bytes - part : 0;
    space->until = request_time(host);
    space->flushes = view->flushes;
    space->freed_us = now_us;
    host->counters->history_trims_for_space++;
    log_freeing(admin, &share);
}

struct history_step history_space_plan(struct history_admin *admin)
{
    struct history_space *space = &admin->space;
    bool is_linked = space->consumer == SPACE_LINKED;
    struct history_step step = { .action = is_linked ? HISTORY_SHED : HISTORY_TRIM,
                                 .generation = space->generation };
    if (!space->is_freeing) {
        return step;
    }
    struct share share = measure_share(admin);
    uint64_t horizon = space_horizon(admin);
    horizon = horizon < space->until ? horizon : space->until;
    if (is_linked && share.oldest > space->until) {
        space->stuck_bytes = share.bytes;
    }
    space->is_freeing = share.bytes > space->goal_bytes && share.oldest <= horizon;
    if (space->is_freeing) {
        step.time =
            history_guess_horizon(&admin->requests->host, share.oldest, TRIM_PARTS / SPACE_PARTS);
        step.time = step.time < horizon ? step.time : horizon;
        step.number = (share.bytes - space->goal_bytes) / share.primaries + 1;
    }
    return step;
}
