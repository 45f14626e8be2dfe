/* Watches: follows the changes of all partitions by long polling.
 *
 * For each partition (struct part), a watch stores its *place*: the position up to which changes
 * were delivered. A place means the same on every replica. Each partition is assigned to a node
 * (struct source), usually its primary. One request (VERB_WATCH) per node covers all its
 * partitions, and waits there until something changes. The response has a *page* of changes, or
 * only new places if other keys changed. If a node is unreachable, silent or lagging, or its
 * history is too short, its partitions are reassigned and continue from their places. So no change
 * is missed or repeated, and the watch buffers at most one response per node.
 *
 *   unassigned → assigned → requested → answered → page consumed → requested …
 *       ▲                       └── lost, silent, wrong node, too old ──┐
 *       └───────────────────────────────────────────────────────────────┘
 *
 * If the client cannot connect to a node, it sends that node's request to any connected node, which
 * *relays* it. The answer is that of the named node, so the rest of the watch works the same.
 *
 * With `initial`, the watch first gets the places and then scans the keys. A scanned version that
 * is newer than its partition's place will arrive again as a change. The watch remembers only those
 * versions (`known`) and skips them when they arrive.
 *
 * client_watch.c and lock.c call core_watch_open, then core_watch_try for each change, and
 * cursor_fetch to wait after ERR_BUSY. core_step sends the requests (watch_drive). A watch that
 * has started survives outages. It ends with ERR_TOO_OLD if no replica has the history that it
 * needs, or if the partitions or the user's grants of the watched keys change. core_watch_try then
 * keeps returning that error. The caller must free every watch with core_watch_close before it
 * closes the core.
 *
 * Invariants
 * W1  A partition is requested from one node at a time, and only when none of its changes are
 *     buffered.
 * W2  A place advances when a change is returned to the caller, or to the place in a response once
 *     that response has no more changes for the partition.
 * W3  A returned change stays valid until the next call on the watch.
 *
 * A request waits at its node for up to a second. A handle with more than 1,000 watches lets each
 * request wait for a millisecond per watch, up to 4 seconds. While no replica of a partition is
 * current, cairn_watch_silence_ms grows. When one replica answers "too old", the client asks the
 * others, and waits up to its timeout for those that are down. Whichever timeout then ends the
 * watch, the error is ERR_TOO_OLD, because the caller would retry any other in vain.
 *
 * No timeout runs while the program is away (core_set_now), so it may poll a watch as rarely as it
 * likes. An answer that it reads after such an absence counts as being as old as its request.
 *
 * A request is also relayed if its connection takes longer than 300 ms to open. The client keeps
 * trying to connect, and asks the named node, the *target*, directly as soon as it can. A new watch
 * gets its places from the primaries, through a relay if necessary. A resumed watch prefers a
 * replica that the client can reach.
 *
 * The client reports ERR_CLUSTER_MISMATCH only when no node of its own cluster answers. It does so
 * at once if the other cluster holds most members' addresses, and otherwise after 4 seconds. */
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/hashtab.h"
#include "base/hlc.h"
#include "base/name.h"
#include "base/reference.h"
#include "client/core_private.h"
#include "client/cursor.h"
#include "wire/change_page.h"

enum {
    WAIT_US = 1000 * 1000, /* how long a request waits at a node; bounds the age of places */
    /* A handle with very many watches lets each wait longer, so that it asks less often. */
    WAIT_EACH_US = 1000,
    WAIT_MAX_US = 4 * WAIT_US,
    SLACK_US = 300 * 1000, /* extra time, after which other nodes are asked */
    RETRY_MAX_US = 500 * 1000,
    PAGE_BYTES_MIN = 2 << 10,
    PARTITIONS_USUAL = 128,
    NO_NODE = -1,
};

struct part {
    struct watch_place place;
    struct watch_place next; /* the place once the node's page is consumed; from is 0 if none */
    int32_t node;            /* index into core->topology->nodes, or NO_NODE */
    uint64_t tried,
        too_old; /* node bitmaps: failed since the last success; history too short */
    uint32_t failures;
    uint64_t retry_us; /* stays unassigned until then */
    uint64_t heard_us;
    uint64_t too_old_us; /* time of the first "too old" since the last success, or 0 */
    bool is_heard; /* a node has confirmed that it can continue from this place */
};

/* One node from which the watch requests changes. */
struct source {
    struct core_watch *watch;
    struct question question;
    struct timer timer;
    uint64_t asked_us;
    uint64_t due_us;     /* when the request counts as lost */
    bool was_away;       /* its answer may have waited unread, and so may be old */
    uint32_t wait_us;    /* how long it may wait at the node */
    uint64_t relayed_to; /* this node's id if the request goes through a relay, else 0 */
    uint32_t *parts; /* its partitions, as indexes into watch->parts */
    size_t part_count;
    bool is_changed; /* more partitions were assigned since the request was sent */
    uint8_t *memory; /* the buffered page, or NULL */
    bool is_new_page; /* none of its changes has been returned */
    struct span rest;
};

struct core_watch {
    struct cursor cursor;
    bool is_listed; /* in core->dirty_watches, and not in core->watches */
    bool is_dirty;  /* it has changed since it was last driven */
    struct buf filter;
    bool is_key, is_initial, meta_only;
    uint64_t rights, watched_rights; /* hashes of the user's grants, from WatchResponse */
    uint64_t first_version;          /* see core_watch_begin_at; 0: none */
    size_t pages_bytes_max;          /* see core_watch_limit_pages; 0: none */
    bool is_built, is_ready; /* is_ready: CAIRN_CHANGE_READY was returned */
    int trouble;             /* the last error before it was ready */
    uint64_t timeout_us, opened_us;
    uint64_t start_us;  /* from when the timeout of the start counts */
    struct timer timer; /* for unassigned partitions and the timeout of the start */
    struct part *parts; /* sorted by group */
    size_t part_count;
    struct source *sources; /* indexed like the topology's nodes */
    size_t source_count;
    uint64_t epoch;            /* of the topology that `sources` reflects */
    size_t turn;               /* the source whose page is read next */
    struct watch_token since;  /* of a resumed watch; else zeroed */
    uint64_t batch; /* see client_watch_batch */
    uint8_t *last; /* the page that holds the last returned change */
    uint8_t *lent; /* that page once consumed; the next call frees it (W3) */
    struct core_scan *scan;
    bool is_scan_fetched; /* a page of the scan was requested; scan_has_more will be called */
    struct hashtab
        known; /* key hash → version that the scan returned and that will come again */
    /* the last token returned; until a resumed watch is ready, the one passed in */
    struct buf token;
};

static void source_send(struct core *core, struct question *question, uint64_t request_id);
static int source_answered(struct core *core, struct question *question, const struct frame *frame);
static void source_timer_fired(struct core *core, struct timer *timer);

/* Makes the next step drive the watch. A step costs nothing for each of the other watches. */
static void mark(struct core_watch *watch)
{
    watch->is_dirty = true;
    if (!watch->is_listed) {
        watch->is_listed = true;
        list_remove(&watch->cursor.node);
        list_append(&watch->cursor.core->dirty_watches, &watch->cursor.node);
    }
}

void watches_mark_all(struct core *core)
{
    LIST_FOR_SAFE(at, &core->watches)
    {
        mark(container_of(at, struct core_watch, cursor.node));
    }
}

static void watch_fail(struct core_watch *watch, int status, const char *text)
{
    struct core *core = watch->cursor.core;
    if (watch->cursor.status == 0) {
        watch->cursor.status = status;
        core_set_error(core, status, text ? text : core_trouble(core));
        mark(watch);
    }
}

/* The cluster has rejected the client's credentials. Only watches that have not started fail,
 * because a node that has just restarted may not know the users yet. */
void watches_refused(struct core *core, int status)
{
    watches_mark_all(core);
    LIST_FOR(at, &core->dirty_watches)
    {
        struct core_watch *watch = container_of(at, struct core_watch, cursor.node);
        if (!watch->is_built) {
            watch_fail(watch, status, NULL);
        }
    }
}

void watches_fail_all(struct core *core, int status)
{
    watches_mark_all(core);
    LIST_FOR(at, &core->dirty_watches)
    {
        watch_fail(container_of(at, struct core_watch, cursor.node), status, NULL);
    }
}

/* The timers stay, because each compares its deadline with the time when it fires. */
void watches_excuse_all(struct core *core, uint64_t away_us)
{
    watches_mark_all(core);
    LIST_FOR(at, &core->dirty_watches)
    {
        struct core_watch *watch = container_of(at, struct core_watch, cursor.node);
        watch->start_us = core_excuse(core, watch->start_us, away_us);
        for (size_t i = 0; i < watch->part_count; i++) {
            struct part *part = &watch->parts[i];
            part->too_old_us = part->too_old_us ? core_excuse(core, part->too_old_us, away_us) : 0;
        }
        for (size_t i = 0; i < watch->source_count; i++) {
            struct source *source = &watch->sources[i];
            if (source->question.link) {
                source->due_us += away_us;
                source->was_away = true;
            }
        }
    }
}

/* --- Partitions and nodes */

static struct part *find_part(const struct core_watch *watch, uint32_t group)
{
    size_t low = 0, high = watch->part_count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (watch->parts[middle].place.group < group) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    bool is_there = low < watch->part_count && watch->parts[low].place.group == group;
    return is_there ? &watch->parts[low] : NULL;
}

static void drop_page(struct core_watch *watch, struct source *source)
{
    if (source->memory && source->memory == watch->last) {
        CHECK(!watch->lent); /* W3 */
        watch->lent = source->memory;
    } else {
        mem_free(source->memory);
    }
    source->memory = NULL;
}

static void free_sources(struct core_watch *watch)
{
    for (size_t i = 0; i < watch->source_count; i++) {
        struct source *source = &watch->sources[i];
        question_withdraw(&source->question);
        timer_clear(watch->cursor.core, &source->timer);
        timers_release(watch->cursor.core, 1);
        drop_page(watch, source);
        mem_free(source->parts);
    }
    mem_free(watch->sources);
    watch->sources = NULL;
    watch->source_count = 0;
}

/* Creates one source for each node. Returns false if out of memory. */
static bool make_sources(struct core_watch *watch)
{
    struct core *core = watch->cursor.core;
    size_t count = core->topology->node_count;
    watch->sources = mem_try_zalloc(core->gate, count * sizeof *watch->sources);
    if (!watch->sources) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        struct source *source = &watch->sources[i];
        source->parts = mem_try_alloc(core->gate, watch->part_count * sizeof *source->parts);
        if (!source->parts || !timers_reserve(core, 1)) {
            mem_free(source->parts);
            return false; /* free_sources frees the earlier ones */
        }
        watch->source_count++;
        source->watch = watch;
        source->question.send = source_send;
        source->question.answered = source_answered;
        source->question.is_patient = true;
        source->timer.fire = source_timer_fired;
    }
    return true;
}

/* Finds the group's place in the token that the watch resumes from. False if it has none. */
static bool find_since(const struct core_watch *watch, uint32_t group, struct watch_place *out)
{
    for (size_t i = 0; i < watch->since.place_count; i++) {
        if (watch->since.places[i].group == group) {
            *out = watch->since.places[i];
            return true;
        }
    }
    return false;
}

static int compare_parts(const void *a, const void *b)
{
    const struct part *first = a, *second = b;
    return first->place.group < second->place.group ? -1 : first->place.group > second->place.group;
}

/* Creates the watched partitions, with places from the token if any. Returns 0 or an error. */
static int make_parts(struct core_watch *watch)
{
    struct core *core = watch->cursor.core;
    const struct topology *topology = core->topology;
    size_t first = 1, end = topology->partition_count;
    if (watch->is_key) {
        first = topology_locate(topology, buf_span(&watch->filter));
        end = first + 1;
    }
    watch->parts = mem_try_zalloc(core->gate, (end - first) * sizeof *watch->parts);
    if (!watch->parts) {
        return ERR_NO_MEMORY;
    }
    watch->part_count = end - first;
    for (size_t i = 0; i < watch->part_count; i++) {
        struct part *part = &watch->parts[i];
        part->place.group = topology->partitions[first + i].group;
        part->place.from = watch->first_version;
        if (watch->since.places && !find_since(watch, part->place.group, &part->place)) {
            return watch->since.place_count == 1 ? ERR_USAGE : ERR_TOO_OLD;
        }
    }
    qsort(watch->parts, watch->part_count, sizeof *watch->parts, compare_parts);
    return 0;
}

/* Returns whether the topology still has the partitions that are being watched. */
static bool are_parts_there(const struct core_watch *watch)
{
    for (size_t i = 0; i < watch->part_count; i++) {
        if (!topology_find_group(watch->cursor.core->topology, watch->parts[i].place.group)) {
            return false;
        }
    }
    size_t count = watch->cursor.core->topology->partition_count - 1;
    return watch->is_key || watch->part_count == count;
}

/* Sets up the partitions and sources, at the start and after each change of the topology. */
static void watch_build(struct core_watch *watch)
{
    struct core *core = watch->cursor.core;
    int status = 0;
    if (watch->since.places && core->has_cluster &&
        watch->since.cluster != watch_token_cluster(core->cluster_id)) {
        watch_fail(watch, ERR_USAGE, "the watch token belongs to another cluster");
        return;
    }
    if (!watch->is_built) {
        status = make_parts(watch);
    } else if (!are_parts_there(watch)) {
        status = ERR_TOO_OLD;
    }
    free_sources(watch);
    if (status == 0 && !make_sources(watch)) {
        status = ERR_NO_MEMORY;
    }
    if (status != 0) {
        watch_fail(watch, status,
                   status == ERR_TOO_OLD ? "the partitions have changed; start a new watch"
                   : status == ERR_USAGE ? "the token belongs to a watch on other keys"
                                         : NULL);
        return;
    }
    watch->is_built = true;
    watch->epoch = core->topology->epoch;
    for (size_t i = 0; i < watch->part_count; i++) {
        struct part *part = &watch->parts[i];
        part->node = NO_NODE;
        part->tried = part->too_old = part->retry_us = 0;
        part->next.from = 0;
        part->heard_us = part->heard_us ? part->heard_us : core->now_us;
    }
}

/* --- Assigning partitions to nodes */

/* Whether the link is connected, or there is no sign yet that connecting will fail. */
static bool is_direct(const struct core *core, const struct link *link)
{
    return link->state == LINK_READY || (link_is_usable(link) && !link_is_doubtful(core, link));
}

/* Returns the link on which to ask a node: its own, or else that of a relay. Returns NULL if there
 * is none. The relay is chosen at random, because it may be cut off from that node. */
static struct link *choose_link(struct core *core, size_t node)
{
    struct link *own = core->node_links[node], *relay = NULL;
    uint64_t count = 0;
    if (is_direct(core, own)) {
        return own;
    }
    LIST_FOR(at, &core->links)
    {
        struct link *link = container_of(at, struct link, node);
        if (link->state == LINK_READY && !link_is_doubtful(core, link) &&
            core_random(core) % ++count == 0) {
            relay = link;
        }
    }
    return relay ? relay : link_is_usable(own) ? own : NULL;
}

/* Lists the nodes that may serve a partition, its presumed primary first. During a membership
 * change, the primary may not be among the topology's replicas. Returns their number. */
static size_t list_nodes(const struct core *core, const struct part *part,
                         size_t nodes[1 + LIMIT_REPLICAS])
{
    size_t partition = route_find_group(core, part->place.group), count = 0;
    const struct topology_partition *of = &core->topology->partitions[partition];
    nodes[count++] = route_preferred(core, partition);
    for (int i = 0; i < of->replica_count; i++) {
        const struct topology_node *node =
            topology_find_node(core->topology, of->replicas[i].node_id);
        if (node) {
            nodes[count++] = (size_t)(node - core->topology->nodes);
        }
    }
    return count;
}

/* Returns the node to ask next, or NO_NODE if all were tried. Sets *remember if some replica may
 * still have the history that the partition needs. A node that needs no relay is preferred, except
 * that only the primary can give a new watch its place. */
static int32_t choose_node(struct core *core, const struct part *part, bool *remember)
{
    size_t nodes[1 + LIMIT_REPLICAS], count = list_nodes(core, part, nodes);
    int32_t best = NO_NODE, other = NO_NODE;
    *remember = false;
    for (size_t i = 0; i < count; i++) {
        size_t node = nodes[i];
        *remember = *remember || !(part->too_old >> node & 1);
        if (best != NO_NODE || (part->tried | part->too_old) >> node & 1 ||
            !choose_link(core, node)) {
            continue;
        }
        if (is_direct(core, core->node_links[node]) || (i == 0 && part->place.from == 0)) {
            best = (int32_t)node;
        } else if (other == NO_NODE) {
            other = (int32_t)node;
        }
    }
    return best != NO_NODE ? best : other;
}

static void fail_too_old(struct core_watch *watch)
{
    watch_fail(watch, ERR_TOO_OLD, "start a new watch without the token");
}

static void assign_part(struct core_watch *watch, uint32_t number)
{
    struct core *core = watch->cursor.core;
    struct part *part = &watch->parts[number];
    bool remember;
    int32_t node = choose_node(core, part, &remember);
    if (node != NO_NODE) {
        struct source *source = &watch->sources[node];
        CHECK(part->node == NO_NODE && source->part_count < watch->part_count); /* W1 */
        part->node = node;
        part->next.from = 0;
        source->parts[source->part_count++] = number;
        source->is_changed = true;
        return;
    }
    /* A replica that may have the history gets the watch's timeout to come back, but no longer,
     * because it may be gone for good. The time counts from the first "too old", not from the start
     * of an outage: only a partition with a majority gives that answer. */
    bool is_over = part->too_old != 0 && core->now_us - part->too_old_us > watch->timeout_us;
    if (!remember || is_over) {
        fail_too_old(watch);
        return;
    }
    part->tried = 0;
    part->retry_us =
        core->now_us + 1 + core_backoff(core, part->failures++, CORE_RETRY_MIN_US, RETRY_MAX_US);
}

/* Takes the partition from its node, so that it is assigned to another. */
static void unassign(struct core_watch *watch, struct part *part)
{
    part->tried |= 1ull << part->node;
    part->node = NO_NODE;
    part->retry_us = 0;
    mark(watch);
}

/* The node cannot be used now: unassigns all its partitions. */
static void source_lost(struct source *source)
{
    struct core_watch *watch = source->watch;
    question_withdraw(&source->question);
    timer_clear(watch->cursor.core, &source->timer);
    for (size_t i = 0; i < source->part_count; i++) {
        unassign(watch, &watch->parts[source->parts[i]]);
    }
    source->part_count = 0;
    source->is_changed = false;
    watch->cursor.core->stats.retries++;
    route_want_topology(watch->cursor.core, NULL);
}

static void source_timer_fired(struct core *core, struct timer *timer)
{
    struct source *source = container_of(timer, struct source, timer);
    if (core->now_us >= source->due_us || !source->question.link) {
        source_lost(source);
    } else if (source->question.link->state != LINK_READY &&
               choose_link(core, (size_t)(source - source->watch->sources)) !=
                   source->question.link) {
        question_withdraw(&source->question); /* connecting takes too long: ask through a relay */
        mark(source->watch);
    } else {
        timer_set(core, timer, source->due_us);
    }
}

/* --- Requests */

static void source_ask(struct core *core, struct source *source)
{
    size_t node = (size_t)(source - source->watch->sources);
    struct link *link = choose_link(core, node);
    source->is_changed = false;
    if (!link) {
        source_lost(source);
        return;
    }
    source->relayed_to = 0;
    uint64_t wait_us = core->watch_count * WAIT_EACH_US;
    source->wait_us = wait_us < WAIT_US ? WAIT_US : wait_us < WAIT_MAX_US ? wait_us : WAIT_MAX_US;
    source->due_us = core->now_us + source->wait_us + SLACK_US * (source->wait_us / WAIT_US);
    if (link != core->node_links[node]) {
        source->relayed_to = core->topology->nodes[node].id;
        source->due_us += CHANGE_PAGE_RELAY_US;
        link_probe(core, core->node_links[node]);
    }
    timer_set(core, &source->timer,
              link->state == LINK_READY ? source->due_us : core->now_us + CORE_HEDGE_US);
    question_ask(core, &source->question, link);
}

/* Returns the limit for one node's page, and for a value in it, or 0 if there is none. */
static uint32_t page_bytes_max(const struct core_watch *watch)
{
    size_t nodes =
        watch->source_count < watch->part_count ? watch->source_count : watch->part_count;
    size_t bytes = watch->pages_bytes_max / (nodes ? nodes : 1);
    return watch->pages_bytes_max == 0 ? 0 : bytes < PAGE_BYTES_MIN ? PAGE_BYTES_MIN : bytes;
}

static void source_send(struct core *core, struct question *question, uint64_t request_id)
{
    struct source *source = container_of(question, struct source, question);
    struct core_watch *watch = source->watch;
    size_t count = source->part_count;
    Cairn__V1__WatchRequest request = CAIRN__V1__WATCH_REQUEST__INIT;
    Cairn__V1__WatchPlace *places = arena_try_alloc(&core->arena, count * sizeof *places);
    request.places = arena_try_alloc(&core->arena, count * sizeof *request.places);
    if (!places || !request.places) {
        question->link->is_starved = true; /* the link then fails and reports that */
        return;
    }
    request.n_places = count;
    request.at_once = source->was_away; /* or the lag would look like an outage for a second */
    source->was_away = false;
    source->asked_us = core->now_us;
    for (size_t i = 0; i < count; i++) {
        const struct part *part = &watch->parts[source->parts[i]];
        CHECK(part->node == source - watch->sources && !source->memory); /* W1 */
        cairn__v1__watch_place__init(&places[i]);
        places[i].group = part->place.group;
        places[i].from = part->place.from;
        places[i].seen = part->place.seen;
        request.places[i] = &places[i];
        request.at_once = request.at_once || !part->is_heard;
    }
    *(watch->is_key ? &request.key : &request.prefix) =
        (ProtobufCBinaryData){ watch->filter.size, watch->filter.data };
    request.meta_only = watch->meta_only;
    request.node_id = source->relayed_to;
    request.value_bytes_max = page_bytes_max(watch);
    request.page_bytes = watch->first_version      ? 1
                         : request.value_bytes_max ? request.value_bytes_max
                                                   : core->watch_bytes;
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_WATCH,
                           .request_id = request_id,
                           .deadline_ms = source->wait_us / 1000 };
    link_send_frame(core, question->link, &frame, &request.base, NULL, 0);
}

/* --- Responses */

/* Validates a page: each change must belong to a partition of this source and not precede its
 * place. Returns 0 or ERR_PROTOCOL. */
static int check_page(const struct core_watch *watch, const struct source *source, struct span page)
{
    struct change_page_entry change;
    int32_t node = (int32_t)(source - watch->sources);
    while (change_page_next(&page, &change)) {
        const struct part *part = find_part(watch, change.group);
        if (!part || part->node != node || change.entry.version < part->place.from) {
            return ERR_PROTOCOL;
        }
    }
    return page.size == 0 ? 0 : ERR_PROTOCOL;
}

/* Validates that the response lists the requested groups, and that no place has moved backwards. */
static int check_places(const struct source *source, const Cairn__V1__WatchResponse *response)
{
    if (response->n_places != source->part_count) {
        return ERR_PROTOCOL;
    }
    for (size_t i = 0; i < source->part_count; i++) {
        const struct watch_place *place = &source->watch->parts[source->parts[i]].place;
        if (response->places[i]->group != place->group || response->places[i]->from < place->from) {
            return ERR_PROTOCOL;
        }
    }
    return 0;
}

static void take_places(struct source *source)
{
    CHECK(!source->memory); /* W2 */
    struct core_watch *watch = source->watch;
    for (size_t i = 0; i < source->part_count; i++) {
        struct part *part = &watch->parts[source->parts[i]];
        if (part->next.from != 0) {
            part->place = part->next;
            part->next.from = 0;
        }
    }
}

/* Applies the node's verdict on each partition: records its next place, or unassigns it. */
static void take_verdicts(struct source *source, const Cairn__V1__WatchResponse *response)
{
    struct core_watch *watch = source->watch;
    uint64_t bit = 1ull << (source - watch->sources);
    size_t kept = 0;
    bool is_elsewhere = false;
    for (size_t i = 0; i < source->part_count; i++) {
        uint32_t number = source->parts[i];
        struct part *part = &watch->parts[number];
        const Cairn__V1__WatchPlace *place = response->places[i];
        if (place->verdict != CAIRN__V1__WATCH_PLACE__VERDICT__WELL) {
            bool is_too_old = place->verdict == CAIRN__V1__WATCH_PLACE__VERDICT__TOO_OLD;
            part->too_old |= is_too_old ? bit : 0;
            if (is_too_old && part->too_old_us == 0) {
                part->too_old_us = watch->cursor.core->now_us;
            }
            is_elsewhere = is_elsewhere || !is_too_old;
            unassign(watch, part);
            continue;
        }
        part->next = (struct watch_place){ place->group, place->seen, place->from };
        if (part->place.from == 0) { /* a new watch starts here; the page has no changes for it */
            part->place = part->next;
        }
        part->tried = part->too_old = part->too_old_us = 0;
        part->failures = 0;
        part->heard_us = source->was_away ? source->asked_us : watch->cursor.core->now_us;
        part->is_heard = true;
        source->parts[kept++] = number;
    }
    source->part_count = kept;
    if (is_elsewhere) {
        route_want_topology(watch->cursor.core, NULL); /* to learn the current primaries */
    }
}

/* Whether the user may now read other keys of the watch than before. Nodes of 0.7.0 tell only
 * whether any grant has changed. */
static bool have_grants_changed(const struct core_watch *watch,
                                const Cairn__V1__WatchResponse *response)
{
    if (watch->watched_rights != 0 && response->watched_rights != 0) {
        return response->watched_rights != watch->watched_rights;
    }
    return watch->rights != 0 && response->rights != watch->rights;
}

/* Like core_take_payload, but drops the values above the watch's limit, which nodes of 0.7.0
 * ignore. */
static uint8_t *take_page(const struct core_watch *watch, struct span page, struct span *out)
{
    struct core *core = watch->cursor.core;
    uint32_t bytes_max = page_bytes_max(watch);
    if (bytes_max == 0 || page.size <= bytes_max) {
        return core_take_payload(core, page, out);
    }
    struct buf kept = { 0 };
    for (struct change_page_entry change; change_page_next(&page, &change);) {
        scan_page_limit_value(&change.entry, bytes_max);
        if (!buf_try_reserve(&kept, core->gate, change_page_entry_size(&change))) {
            buf_fini(&kept);
            return NULL;
        }
        change_page_add(&kept, &change);
    }
    *out = buf_span(&kept);
    return kept.data;
}

static int source_take(struct core *core, struct source *source, const struct frame *frame)
{
    Cairn__V1__WatchResponse *response =
        message_unpack(&cairn__v1__watch_response__descriptor, &core->allocator, frame->message);
    if (!response || response->node_id != source->relayed_to) {
        return ERR_PROTOCOL;
    }
    int status = check_places(source, response);
    status = status == 0 ? check_page(source->watch, source, frame->payload) : status;
    struct core_watch *watch = source->watch;
    if (status == 0 && have_grants_changed(watch, response)) {
        watch_fail(watch, ERR_TOO_OLD,
                   "the user's grants of the watched keys have changed; start a new watch");
        return 0;
    }
    watch->rights = response->rights;
    watch->watched_rights =
        response->watched_rights ? response->watched_rights : watch->watched_rights;
    if (status == 0 && frame->payload.size > 0) {
        source->memory = take_page(watch, frame->payload, &source->rest);
        source->is_new_page = true;
        status = source->memory ? 0 : ERR_NO_MEMORY;
    }
    if (status == 0) {
        take_verdicts(source, response);
        if (!source->memory) {
            take_places(source);
        }
    }
    return status;
}

static int source_answered(struct core *core, struct question *question, const struct frame *frame)
{
    struct source *source = container_of(question, struct source, question);
    struct core_watch *watch = source->watch;
    mark(watch);
    timer_clear(core, &source->timer);
    if (frame && frame->status == 0) {
        int status = source_take(core, source, frame);
        if (status == ERR_NO_MEMORY) {
            source_lost(source);
        }
        return status == ERR_NO_MEMORY ? 0 : status;
    }
    if (frame) {
        exchange_error_info(core, NULL, frame);
        watch->trouble = frame->status;
        if (!exchange_is_retryable(frame->status)) {
            watch_fail(watch, frame->status, NULL);
            return 0;
        }
    }
    source_lost(source);
    return 0;
}

/* --- Driving */

/* Returns whether a node has confirmed the place of every partition. */
static bool has_places(const struct core_watch *watch)
{
    for (size_t i = 0; i < watch->part_count; i++) {
        if (!watch->parts[i].is_heard) {
            return false;
        }
    }
    return watch->is_built;
}

/* Returns whether the watch has failed to start within its timeout. */
static bool is_late(const struct core_watch *watch)
{
    return !watch->is_ready && !watch->scan && !has_places(watch) &&
           watch->cursor.core->now_us >= watch->start_us + watch->timeout_us;
}

static void fail_late(struct core_watch *watch)
{
    for (size_t i = 0; i < watch->part_count; i++) {
        if (watch->parts[i].too_old_us != 0) {
            fail_too_old(watch);
            return;
        }
    }
    watch_fail(watch,
               watch->trouble                    ? watch->trouble
               : watch->cursor.core->was_reached ? ERR_UNAVAILABLE
                                                 : ERR_CONNECT,
               NULL);
}

static void watch_timer_fired(struct core *core, struct timer *timer)
{
    mark(container_of(timer, struct core_watch, timer));
}

static void assign_all(struct core_watch *watch)
{
    struct core *core = watch->cursor.core;
    uint64_t due_us = UINT64_MAX;
    for (uint32_t i = 0; i < watch->part_count && watch->cursor.status == 0; i++) {
        struct part *part = &watch->parts[i];
        if (part->node == NO_NODE && part->retry_us <= core->now_us) {
            assign_part(watch, i);
        }
        if (part->node == NO_NODE && part->retry_us < due_us) {
            due_us = part->retry_us;
        }
    }
    uint64_t late_us = watch->start_us + watch->timeout_us;
    if (!watch->is_ready && late_us > core->now_us && late_us < due_us) {
        due_us = late_us;
    }
    if (due_us != UINT64_MAX) {
        timer_set(core, &watch->timer, due_us);
    } else {
        timer_clear(core, &watch->timer);
    }
}

/* Discards a page that arrived before the watch was ready, because its node was assigned another
 * partition and must be asked again. Otherwise the watch would deadlock: the page cannot be
 * consumed until that partition's place is confirmed. No change of the page was returned, so the
 * places are still those of the request. */
static void return_page(struct core_watch *watch, struct source *source)
{
    drop_page(watch, source);
    for (size_t i = 0; i < source->part_count; i++) {
        watch->parts[source->parts[i]].next.from = 0;
    }
}

static void drive(struct core_watch *watch)
{
    struct core *core = watch->cursor.core;
    if (watch->cursor.status != 0) {
        return;
    }
    if (is_late(watch)) {
        fail_late(watch);
        return;
    }
    if (!core->topology) {
        core->topology_wanted = true;
        timer_set(core, &watch->timer, watch->start_us + watch->timeout_us);
        return;
    }
    if (!watch->is_built || watch->epoch != core->topology->epoch) {
        watch_build(watch);
    }
    if (watch->cursor.status == 0) {
        assign_all(watch);
    }
    for (size_t i = 0; i < watch->source_count && watch->cursor.status == 0; i++) {
        struct source *source = &watch->sources[i];
        if (source->is_changed && source->question.link) {
            question_withdraw(&source->question); /* the new request returns the same changes */
        }
        if (source->is_changed && source->memory && !watch->is_ready) {
            return_page(watch, source);
        }
        if (!source->question.link && !source->memory && source->part_count > 0) {
            source_ask(core, source);
        }
    }
}

static bool has_buffered_page(const struct core_watch *watch)
{
    for (size_t i = 0; i < watch->source_count; i++) {
        if (watch->sources[i].memory) {
            return true;
        }
    }
    return false;
}

static void scan_has_more(void *arg, int status)
{
    struct core_watch *watch = arg;
    mark(watch);
    watch->is_scan_fetched = false;
    cursor_notify(&watch->cursor);
}

/* Returns whether core_watch_try would return a change or an error. The initial scan reports its
 * entries through scan_has_more instead. */
static bool has_news(const struct cursor *cursor)
{
    const struct core_watch *watch = container_of(cursor, struct core_watch, cursor);
    return watch->cursor.status != 0 ||
           (!watch->scan && (watch->is_ready ? has_buffered_page(watch) : has_places(watch)));
}

void watch_drive(struct core *core)
{
    LIST_FOR_SAFE(at, &core->dirty_watches)
    {
        struct core_watch *watch = container_of(at, struct core_watch, cursor.node);
        watch->is_dirty = false;
        drive(watch);
        if (!watch->is_dirty && !cursor_is_due(&watch->cursor)) {
            watch->is_listed = false;
            list_remove(at);
            list_append(&core->watches, at);
        }
    }
}

/* A callback may close any watch, so the list is rotated instead of being walked. */
int watch_callbacks(struct core *core)
{
    int calls = 0;
    while (!list_is_empty(&core->dirty_watches)) {
        struct cursor *cursor = container_of(core->dirty_watches.next, struct cursor, node);
        if (cursor->called_step == core->steps) {
            break;
        }
        cursor->called_step = core->steps;
        list_remove(&cursor->node);
        list_append(&core->dirty_watches, &cursor->node);
        if (cursor_is_due(cursor)) {
            cursor_notify(cursor);
            calls++;
        }
    }
    return calls;
}

static int wake(struct cursor *cursor)
{
    struct core_watch *watch = container_of(cursor, struct core_watch, cursor);
    mark(watch);
    if (!watch->scan || watch->is_scan_fetched) {
        return 0;
    }
    watch->is_scan_fetched = true;
    return cursor_fetch(core_scan_cursor(watch->scan), scan_has_more, watch, cursor->core->now_us);
}

static const struct cursor_kind watch_kind = { .wake = wake, .has_news = has_news };

/* --- The caller's side */

/* Continues from a token. On failure the caller frees what was filled in. */
static int resume(struct core *core, struct core_watch *watch, const char *token)
{
    size_t size = strlen(token) + 1;
    int status = watch_token_read(core->gate, token, &watch->since);
    if (status == ERR_USAGE) {
        core_set_error(core, status, "malformed token");
    }
    if (status != 0) {
        return status;
    }
    watch->known = watch->since.known;
    watch->since.known = (struct hashtab){ 0 };
    if (!buf_try_reserve(&watch->token, core->gate, size)) {
        return ERR_NO_MEMORY;
    }
    buf_append(&watch->token, token, size);
    return 0;
}

static void watch_free(struct core_watch *watch)
{
    hashtab_fini(&watch->known);
    watch_token_fini(&watch->since);
    buf_fini(&watch->filter);
    buf_fini(&watch->token);
    mem_free(watch->lent);
    mem_free(watch->parts);
    mem_free(watch);
}

int core_watch_open(struct core *core, const struct cairn_watch_options *options, uint64_t now_us,
                    struct core_watch **out)
{
    bool is_key = options->key_size > 0;
    size_t size = is_key ? options->key_size : options->prefix_size;
    const void *filter = is_key ? options->key : options->prefix;
    if ((is_key && options->prefix_size > 0) || (size > 0 && !filter) ||
        (options->since && options->initial)) {
        return ERR_USAGE;
    }
    if (size > LIMIT_KEY_BYTES) {
        return ERR_KEY_TOO_LONG;
    }
    struct core_watch *watch = MEM_TRY_NEW(core->gate, struct core_watch);
    int status = watch && buf_try_reserve(&watch->filter, core->gate, size + 1) ? 0 : ERR_NO_MEMORY;
    if (status == 0 && options->since) {
        status = resume(core, watch, options->since);
    }
    if (status == 0 && !timers_reserve(core, 1)) {
        status = ERR_NO_MEMORY;
    }
    if (status != 0) {
        if (watch) {
            watch_free(watch);
        }
        return status;
    }
    buf_append(&watch->filter, filter, size);
    cursor_init(&watch->cursor, core, &watch_kind, now_us);
    watch->is_key = is_key;
    watch->is_initial = options->initial;
    watch->meta_only = options->meta_only;
    watch->opened_us = watch->start_us = core->now_us;
    watch->timeout_us =
        core_timeout_us(options->timeout_ms ? options->timeout_ms : core->timeout_ms);
    watch->timer.fire = watch_timer_fired;
    core->watch_count++;
    mark(watch);
    core->stats.requests++;
    *out = watch;
    return 0;
}

void core_watch_begin_at(struct core_watch *watch, uint64_t version)
{
    CHECK(watch->is_key && !watch->is_built && !watch->is_initial && !watch->since.places);
    watch->first_version = version;
}

void core_watch_limit_pages(struct core_watch *watch, size_t bytes)
{
    watch->pages_bytes_max = bytes;
    if (watch->scan) {
        core_scan_limit_pages(watch->scan, page_bytes_max(watch));
    }
}

size_t core_watch_partitions(const struct core_watch *watch)
{
    const struct topology *topology = watch->cursor.core->topology;
    return watch->is_key ? 1 : topology ? topology->partition_count - 1 : PARTITIONS_USUAL;
}

/* Tokens contain these hashes, so the function must not change. */
static uint64_t hash_of(struct span key)
{
    return hash_key(0x5eed, key);
}

/* Records a scanned version that is newer than its partition's place, because it will arrive again
 * as a change. */
static int remember(struct core_watch *watch, const struct cairn_entry *entry)
{
    const struct topology *topology = watch->cursor.core->topology;
    struct span key = span_of(entry->key, entry->key_size);
    uint32_t group = topology->partitions[topology_locate(topology, key)].group;
    const struct part *part = find_part(watch, group);
    uint64_t version = entry->meta.version & ~NAME_VERSION; /* changes have no such mark */
    if (!part || version < part->place.from) {
        return 0;
    }
    if (!hashtab_try_reserve(&watch->known, watch->cursor.core->gate)) {
        return ERR_NO_MEMORY;
    }
    watch->batch++;
    hashtab_put(&watch->known, hash_of(key), (void *)(uintptr_t)version);
    return 0;
}

/* Returns whether the scan has already returned this version of the key, or a later one. */
static bool is_known(struct core_watch *watch, const struct scan_page_entry *entry)
{
    if (watch->known.count == 0) {
        return false;
    }
    uint64_t hash = hash_of(entry->key);
    uint64_t version = (uint64_t)(uintptr_t)hashtab_find(&watch->known, hash);
    if (version != 0 && entry->version >= version) {
        hashtab_take(&watch->known, hash);
    }
    return entry->version <= version;
}

static int open_scan(struct core_watch *watch)
{
    uint8_t end[LIMIT_KEY_BYTES + 1];
    struct span filter = buf_span(&watch->filter);
    struct cairn_scan_options options = { .meta_only = watch->meta_only,
                                          .timeout_ms = core_left_ms(0, watch->timeout_us) };
    if (watch->is_key) {
        memcpy(end, filter.data, filter.size);
        end[filter.size] = 0;
        options.from = filter.data;
        options.from_size = filter.size;
        options.to = end;
        options.to_size = filter.size + 1;
    } else {
        options.prefix = filter.data;
        options.prefix_size = filter.size;
    }
    struct core *core = watch->cursor.core;
    int status = core_scan_open(core, &options, core->now_us, &watch->scan);
    if (status == 0) {
        core_scan_limit_pages(watch->scan, page_bytes_max(watch));
    }
    return status;
}

/* Like core_watch_try, for the initial scan. Returns 0 when the scan has ended. */
static int try_scan(struct core_watch *watch, struct cairn_change *change)
{
    struct cairn_entry entry = { 0 };
    int status = watch->scan ? 0 : open_scan(watch);
    status = status == 0 ? core_scan_try(watch->scan, &entry) : status;
    if (status == 1) {
        int remembered = remember(watch, &entry);
        *change = (struct cairn_change){ .kind = CAIRN_CHANGE_PRESENT,
                                         .key = entry.key,
                                         .key_size = entry.key_size,
                                         .value = entry.value,
                                         .value_size = entry.value_size,
                                         .meta = entry.meta };
        status = remembered ? remembered : 1;
    } else if (status == 0) {
        core_scan_close(watch->scan);
        watch->scan = NULL;
    }
    if (status < 0 && status != ERR_BUSY) {
        watch_fail(watch, status, NULL);
    }
    return status;
}

static void give(const struct change_page_entry *from, struct cairn_change *to)
{
    const struct scan_page_entry *entry = &from->entry;
    static const enum cairn_change_kind kinds[] = {
        [CHANGE_PAGE_PUT] = CAIRN_CHANGE_PUT,
        [CHANGE_PAGE_DELETE] = CAIRN_CHANGE_DELETE,
        [CHANGE_PAGE_SETATTR] = CAIRN_CHANGE_ATTRIBUTES,
        [CHANGE_PAGE_EXPIRE] = CAIRN_CHANGE_DELETE,
    };
    bool has_value = entry->flags & SCAN_PAGE_VALUE;
    *to = (struct cairn_change){ .kind = kinds[from->kind],
                                 .key = entry->key.data,
                                 .key_size = entry->key.size,
                                 .value = has_value ? entry->value.data : NULL,
                                 .value_size = entry->value.size,
                                 .meta = { .version = entry->version,
                                           .time_us = hlc_to_us(entry->time),
                                           .size = entry->size },
                                 .has_expired = from->kind == CHANGE_PAGE_EXPIRE };
    if (entry->flags & SCAN_PAGE_ATTRIBUTES) {
        to->meta.attributes = attributes_for_caller(&entry->attributes, false);
        meta_note_name(&to->meta);
    }
    if (has_value && entry->attributes.form != FORM_INLINE) {
        to->meta.size = reference_size(entry->value);
    }
}

/* Takes the next change from the source's page. Returns false if the page is consumed. */
static bool take_change(struct core_watch *watch, struct source *source,
                        struct cairn_change *change)
{
    struct change_page_entry entry;
    while (change_page_next(&source->rest, &entry)) {
        struct part *part = find_part(watch, entry.group);
        part->place.from = entry.entry.version;
        part->place.seen = entry.seen;
        if (!is_known(watch, &entry.entry)) {
            give(&entry, change);
            return true;
        }
    }
    return false;
}

static int try_pages(struct core_watch *watch, struct cairn_change *change)
{
    for (size_t i = 0; i < watch->source_count; i++) {
        struct source *source = &watch->sources[watch->turn % watch->source_count];
        bool has_page = source->memory != NULL;
        bool is_given = has_page && take_change(watch, source, change);
        if (is_given) {
            watch->last = source->memory;
            watch->batch += source->is_new_page;
            source->is_new_page = false;
        }
        if (has_page && source->rest.size == 0) { /* consumed, so the node can be asked again */
            drop_page(watch, source);
            take_places(source);
            mark(watch);
        }
        if (!source->memory) {
            watch->turn++; /* after each page, or a busy node would starve the others */
        }
        if (is_given) {
            return 1;
        }
    }
    return ERR_BUSY;
}

int core_watch_try(struct core_watch *watch, struct cairn_change *change)
{
    mem_free(watch->lent);
    watch->lent = watch->last = NULL;
    if (watch->cursor.status != 0) {
        return watch->cursor.status;
    }
    if (watch->is_ready) {
        return try_pages(watch, change);
    }
    if (!has_places(watch)) {
        return ERR_BUSY;
    }
    int status = watch->is_initial ? try_scan(watch, change) : 0;
    if (status == 0) {
        *change = (struct cairn_change){ .kind = CAIRN_CHANGE_READY };
        watch->is_ready = true;
        mark(watch);
        return 1;
    }
    return status;
}

struct cursor *core_watch_cursor(struct core_watch *watch)
{
    return &watch->cursor;
}

const char *core_watch_token(struct core_watch *watch)
{
    struct core *core = watch->cursor.core;
    if (!watch->is_ready) {
        return watch->since.places ? (const char *)watch->token.data : "";
    }
    if (watch->known.count > WATCH_TOKEN_KNOWN_MAX) {
        return "";
    }
    struct watch_token token = {
        .cluster = watch_token_cluster(core->cluster_id),
        .places = mem_try_alloc(core->gate, watch->part_count * sizeof *token.places),
        .place_count = watch->part_count,
        .known = watch->known, /* borrowed */
    };
    for (size_t i = 0; token.places && i < watch->part_count; i++) {
        token.places[i] = watch->parts[i].place;
    }
    buf_clear(&watch->token);
    bool is_made = token.places && watch_token_make(core->gate, &token, &watch->token);
    mem_free(token.places);
    return is_made ? (const char *)watch->token.data : "";
}

uint64_t core_watch_batch(const struct core_watch *watch)
{
    return watch->batch;
}

const char *core_watch_last_token(const struct core_watch *watch)
{
    return watch->token.size > 0 ? (const char *)watch->token.data : "";
}

int core_watch_has_reached(struct core_watch *watch, const char *token)
{
    struct watch_token other;
    int status = watch_token_read(watch->cursor.core->gate, token, &other);
    if (status != 0) {
        return status;
    }
    bool has = watch->is_ready;
    for (size_t i = 0; i < other.place_count && has; i++) {
        const struct watch_place *place = &other.places[i];
        const struct part *part = find_part(watch, place->group);
        has = part && (part->place.from > place->from ||
                       (part->place.from == place->from && part->place.seen >= place->seen));
    }
    watch_token_fini(&other);
    return has;
}

uint64_t core_watch_silence_ms(const struct core_watch *watch, uint64_t now_us)
{
    uint64_t oldest_us = watch->part_count > 0 ? UINT64_MAX : watch->opened_us;
    for (size_t i = 0; i < watch->part_count; i++) {
        uint64_t heard_us = watch->parts[i].heard_us;
        oldest_us = heard_us < oldest_us ? heard_us : oldest_us;
    }
    return now_us > oldest_us ? (now_us - oldest_us) / 1000 : 0;
}

void core_watch_close(struct core_watch *watch)
{
    struct core *core = watch->cursor.core;
    if (watch->scan) {
        core_scan_close(watch->scan);
    }
    free_sources(watch);
    timer_clear(core, &watch->timer);
    timers_release(core, 1);
    cursor_fini(&watch->cursor);
    core->watch_count--;
    watch_free(watch);
}
