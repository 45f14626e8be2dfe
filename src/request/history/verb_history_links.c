/* Releases the old values of linked inodes and attribute lists (*targets*) that no rule or snapshot
 * needs, on the coordinator.
 *
 * A partition cannot know the names of a target, so it records its changes for every scope
 * (store/history/history_table.h). A *release* searches all partitions for the present and past
 * names that refer to some targets. It then has each target's values purged, unless one of those
 * names' scopes needs them. The *collector* does that in the background, and a purge for its own
 * targets.
 *
 * Invariants
 *
 * L1 Only values that were replaced up to a time `until` are released, and a partition is searched
 *    only when its state at that time is final. A name that appears later never showed those
 *    values.
 * L2 The search and the release happen under one generation of the policy, or they fail.
 * L3 An attribute list has all the scopes of an inode that refers to it. That inode becomes a
 *    target of a second search. A list whose inode cannot be followed has every scope.
 *
 * A release takes up to 4,096 targets. A name that its rule excludes does not count. The collector
 * takes the targets with at least 4 KiB of old values. A node asks for it when 64 KiB of such
 * history have been written or trimmed in its primaries, and after a start or a change of the
 * policy. Each run reads all keys under the prefixes, so the collector then rests ten times as long
 * as it has worked, and at least two seconds. */
#include <stdlib.h>

#include "base/check.h"
#include "request/history/verb_history_private.h"

enum {
    EDGE_BYTES = 2 * LINK_TARGET_BYTES, /* a list, and the inode that refers to it */
    EDGES_MAX = LINK_TARGETS_MAX,
    TARGET_BYTES_LEAST = 4096, /* the collector leaves targets with fewer bytes of old values */
    REST_LEAST_US = 2 * 1000 * 1000,
    REST_FACTOR = 10, /* the collector rests this many times as long as it has worked */
};

void link_target_pack(struct internal_id id, uint8_t out[LINK_TARGET_BYTES])
{
    out[0] = (uint8_t)id.kind;
    put_u64(out + 1, id.number);
}

int link_target_compare(const void *a, const void *b)
{
    return memcmp(a, b, LINK_TARGET_BYTES);
}

/* --- A release */

static bool append(const struct link_release *release, struct buf *to, const void *bytes,
                   size_t size)
{
    if (!buf_try_reserve(to, env_gate(release->pager.requests->host.env, MEM_REQUEST), size)) {
        return false;
    }
    buf_append(to, bytes, size);
    return true;
}

static void finish(struct link_release *release, bool is_complete)
{
    pager_stop(&release->pager);
    release->done(release, is_complete);
}

/* Returns the target's bitmap of scopes, or NULL if it was not searched for. */
static uint8_t *find_scopes(const struct link_release *release, const uint8_t *target)
{
    const uint8_t *found =
        bsearch(target, release->searched.data, release->searched.size / LINK_TARGET_BYTES,
                LINK_TARGET_BYTES, link_target_compare);
    return found ? release->scopes.data +
                       (size_t)(found - release->searched.data) / LINK_TARGET_BYTES * release->width
                 : NULL;
}

static void released(struct pager *pager, const StepResponse *answer);

static void release_next(struct link_release *release, uint64_t after)
{
    struct pager *pager = &release->pager;
    const struct topology *topology = pager->requests->host.groups->topology;
    if (release->at == release->targets.size) {
        finish(release, true);
        return;
    }
    const uint8_t *target = release->targets.data + release->at;
    struct span key = internal_key_format(
        (struct internal_id){ (enum internal_kind)target[0], get_u64(target + 1) }, release->key);
    pager->heard = released;
    pager->place.size = 0;
    pager->message.step = HISTORY_STEP(PURGE);
    pager->message.targets.len = 0;
    pager->message.key = field_of_span(key);
    pager->message.time = after;
    pager->message.scopes = (ProtobufCBinaryData){ release->width, find_scopes(release, target) };
    pager->message.group = topology->partitions[topology_locate(topology, key)].group;
    pager_send(pager);
}

static void released(struct pager *pager, const StepResponse *answer)
{
    struct link_release *release = container_of(pager, struct link_release, pager);
    if (!answer || (answer->n_holds > 0 && !append(release, &release->holds, answer->holds,
                                                   answer->n_holds * sizeof *answer->holds))) {
        finish(release, false);
        return;
    }
    release->purged += answer->purged;
    release->at += answer->time == 0 ? LINK_TARGET_BYTES : 0;
    release_next(release, answer->time);
}

static bool add_edge(struct link_release *release, const uint8_t *list, uint64_t inode)
{
    uint8_t edge[EDGE_BYTES];
    memcpy(edge, list, LINK_TARGET_BYTES);
    link_target_pack((struct internal_id){ INTERNAL_CONTENT, inode }, edge + LINK_TARGET_BYTES);
    for (size_t at = release->edges.size; at > 0; at -= EDGE_BYTES) {
        if (memcmp(release->edges.data + at - EDGE_BYTES, edge, EDGE_BYTES) == 0) {
            return true;
        }
    }
    return release->edges.size / EDGE_BYTES < EDGES_MAX &&
           append(release, &release->edges, edge, EDGE_BYTES);
}

static void note_references(struct link_release *release, struct span packed)
{
    for (size_t at = 0; at + LINK_REFERENCE_BYTES <= packed.size; at += LINK_REFERENCE_BYTES) {
        size_t index = get_u16(packed.data + at);
        uint64_t number = get_u64(packed.data + at + 3);
        bool is_inode = packed.data[at + 2];
        if (index >= release->searched.size / LINK_TARGET_BYTES) {
            continue;
        }
        uint8_t *scopes = release->scopes.data + index * release->width;
        if (!is_inode && number / 8 < release->width) {
            scopes[number / 8] |= (uint8_t)(1u << (number % 8));
        } else if (!is_inode ||
                   !add_edge(release, release->searched.data + index * LINK_TARGET_BYTES, number)) {
            memset(scopes, 0xff, release->width); /* L3 */
        }
    }
}

/* L3. Returns whether all inodes were searched for. */
static bool follow_edges(struct link_release *release)
{
    bool is_known = true;
    for (size_t at = 0; at < release->edges.size; at += EDGE_BYTES) {
        uint8_t *list = find_scopes(release, release->edges.data + at);
        const uint8_t *inode = find_scopes(release, release->edges.data + at + LINK_TARGET_BYTES);
        CHECK(list); /* note_references adds edges only from targets that were searched for */
        for (size_t i = 0; i < release->width; i++) {
            list[i] |= inode ? inode[i] : 0xff;
        }
        is_known = is_known && inode;
    }
    return is_known;
}

static void searched(struct pager *pager, const StepResponse *answer);

/* Searches for the targets and for the inodes of the edges. Returns false if out of memory. */
static bool search(struct link_release *release)
{
    struct pager *pager = &release->pager;
    struct buf *all = &release->searched;
    buf_clear(all);
    bool has_memory = append(release, all, release->targets.data, release->targets.size);
    for (size_t at = 0; has_memory && at < release->edges.size; at += EDGE_BYTES) {
        has_memory =
            append(release, all, release->edges.data + at + LINK_TARGET_BYTES, LINK_TARGET_BYTES);
    }
    size_t count = all->size / LINK_TARGET_BYTES, kept = 1;
    buf_clear(&release->scopes);
    if (!has_memory ||
        !buf_try_reserve(&release->scopes, env_gate(pager->requests->host.env, MEM_REQUEST),
                         count * release->width)) {
        return false;
    }
    qsort(all->data, count, LINK_TARGET_BYTES, link_target_compare);
    for (size_t i = 1; i < count; i++) {
        const uint8_t *target = all->data + i * LINK_TARGET_BYTES;
        if (link_target_compare(target, all->data + (kept - 1) * LINK_TARGET_BYTES) != 0) {
            memmove(all->data + kept++ * LINK_TARGET_BYTES, target, LINK_TARGET_BYTES);
        }
    }
    all->size = kept * LINK_TARGET_BYTES;
    memset(buf_extend(&release->scopes, kept * release->width), 0, kept * release->width);
    release->searches++;
    pager->heard = searched;
    pager->message.step = HISTORY_STEP(REFERENCES);
    pager->message.targets = field_of_span(buf_span(all));
    pager_rewind(pager);
    pager_send(pager);
    return true;
}

static void searched(struct pager *pager, const StepResponse *answer)
{
    struct link_release *release = container_of(pager, struct link_release, pager);
    if (!answer) {
        finish(release, false);
        return;
    }
    note_references(release, span_of_field(answer->references));
    if (pager_turn(pager, answer)) {
        pager_send(pager);
    } else if (follow_edges(release) || release->searches > 1) {
        release_next(release, 0);
    } else if (!search(release)) {
        finish(release, false);
    }
}

/* Returns the current catalog, or NULL if this node is not the coordinator. */
static const HistoryCatalog *load_catalog(struct history_admin *admin)
{
    const struct request_host *host = &admin->requests->host;
    struct replica *control = groups_find(host->groups, 0);
    return control && replica_is_primary(control) &&
                   catalog_load(&admin->catalog, host, control) == 0
               ? admin->catalog.message
               : NULL;
}

bool link_release_begin(struct link_release *release, struct history_admin *admin,
                        uint64_t until_us)
{
    const HistoryCatalog *catalog = load_catalog(admin);
    CHECK(release->targets.size > 0 &&
          release->targets.size <= (size_t)LINK_TARGETS_MAX * LINK_TARGET_BYTES);
    if (!catalog) {
        return false;
    }
    pager_stop(&release->pager);
    release->pager = (struct pager){ .requests = admin->requests,
                                     .message = CAIRN__V1__HISTORY_STEP_REQUEST__INIT,
                                     .until_us = until_us };
    release->pager.message.id = catalog->generation;                     /* L2 */
    release->pager.message.until = request_time(&admin->requests->host); /* L1 */
    release->pager.message.spares_rules = !release->is_purge;
    release->width = (catalog->n_rules + catalog->n_snapshots) / 8 + 1;
    release->at = release->searches = 0;
    release->purged = 0;
    buf_clear(&release->edges);
    buf_clear(&release->holds);
    return search(release);
}

void link_release_fini(struct link_release *release)
{
    pager_stop(&release->pager);
    buf_fini(&release->targets);
    buf_fini(&release->searched);
    buf_fini(&release->scopes);
    buf_fini(&release->edges);
    buf_fini(&release->holds);
    *release = (struct link_release){ 0 };
}

/* --- The collector
 *
 * Each run surveys the targets from where the last one stopped, and releases one batch of them. */

static void rest(struct link_collector *collector, bool is_complete)
{
    const struct request_host *host = &collector->pager.requests->host;
    uint64_t now_us = env_now_us(host->env), rest_us = (now_us - collector->began_us) * REST_FACTOR;
    pager_stop(&collector->pager);
    link_release_fini(&collector->release);
    collector->is_running = false;
    collector->is_due = collector->is_due || !is_complete;
    collector->next_us =
        now_us + (is_complete && rest_us > REST_LEAST_US ? rest_us : REST_LEAST_US);
}

static void collected(struct link_release *release, bool is_complete)
{
    rest(container_of(release, struct link_collector, release), is_complete);
}

/* A page has fewer keys than the half of a batch that is left for it. */
static bool add_targets(struct link_collector *collector, const StepResponse *answer)
{
    struct buf *targets = &collector->release.targets;
    for (size_t i = 0; i < answer->n_usages; i++) {
        /* The first and the last may have further values on other pages. */
        bool is_split = (i == 0 && collector->pager.place.size > 0) ||
                        (i + 1 == answer->n_usages && answer->place.len > 0);
        if ((answer->usages[i]->bytes < TARGET_BYTES_LEAST && !is_split) ||
            targets->size == (size_t)LINK_TARGETS_MAX * LINK_TARGET_BYTES) {
            continue;
        }
        uint8_t target[LINK_TARGET_BYTES];
        link_target_pack(internal_key_parse(span_of_field(answer->usages[i]->key)), target);
        bool is_known =
            targets->size > 0 &&
            link_target_compare(targets->data + targets->size - sizeof target, target) == 0;
        if (target[0] != INTERNAL_CONTENT && target[0] != INTERNAL_XATTR_LIST) {
            return false;
        }
        if (!is_known &&
            !buf_try_reserve(targets, env_gate(collector->pager.requests->host.env, MEM_REQUEST),
                             sizeof target)) {
            return false;
        }
        if (!is_known) {
            buf_append(targets, target, sizeof target);
        }
    }
    return true;
}

static void surveyed(struct pager *pager, const StepResponse *answer)
{
    struct link_collector *collector = container_of(pager, struct link_collector, pager);
    struct link_release *release = &collector->release;
    if (!answer || !add_targets(collector, answer)) {
        rest(collector, false);
        return;
    }
    collector->is_midway = pager_turn(pager, answer);
    if (collector->is_midway && release->targets.size / LINK_TARGET_BYTES < LINK_TARGETS_MAX / 2) {
        pager_send(pager);
        return;
    }
    release->done = collected;
    if (release->targets.size == 0) {
        rest(collector, true);
    } else if (!link_release_begin(release, pager->requests->history, UINT64_MAX)) {
        rest(collector, false);
    }
}

/* Whether some scope could do without a target. One that contains them all needs them all. */
static bool has_narrow_scope(const HistoryCatalog *catalog)
{
    for (size_t i = 0; i < catalog->n_rules + catalog->n_snapshots; i++) {
        ProtobufCBinaryData prefix = i < catalog->n_rules
                                         ? catalog->rules[i]->prefix
                                         : catalog->snapshots[i - catalog->n_rules]->prefix;
        if (!span_has_prefix(span_of_string(INTERNAL_PREFIX), span_of_field(prefix))) {
            return true;
        }
    }
    return false;
}

void link_collector_tend(struct history_admin *admin)
{
    struct link_collector *collector = &admin->collector;
    uint64_t now_us = env_now_us(admin->requests->host.env);
    if (collector->is_running || !(collector->is_due || collector->is_midway) ||
        now_us < collector->next_us) {
        return;
    }
    const HistoryCatalog *catalog = load_catalog(admin);
    if (!catalog || !has_narrow_scope(catalog)) {
        collector->is_due = collector->is_midway = false;
        return;
    }
    if (!collector->is_midway) {
        collector->is_due = false;
        collector->pager = (struct pager){ .requests = admin->requests,
                                           .heard = surveyed,
                                           .message = CAIRN__V1__HISTORY_STEP_REQUEST__INIT,
                                           .until_us = UINT64_MAX };
        collector->pager.message.step = HISTORY_STEP(LINKED);
        pager_rewind(&collector->pager);
    }
    collector->is_running = true;
    collector->began_us = now_us;
    pager_send(&collector->pager);
}

void link_collector_fini(struct link_collector *collector)
{
    pager_stop(&collector->pager);
    link_release_fini(&collector->release);
}
