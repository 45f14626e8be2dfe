/* The verb watch: returns the changes that follow a position ("place") in each requested partition.
 *
 * Any current replica answers, from the node's ring of changes (store/changes.h). What a replica
 * has applied is committed, so a later read sees it. A request waits until there is something to
 * report:
 *
 *   start → a majority confirms the primaries, where A2 or A4 needs that
 *         → judge each partition → a change matches, or a verdict is not WELL → answer
 *                                → wait → a turn applies a change that matches → answer
 *                                       → a flush begins, or time is up → answer with places
 *
 * The node keeps nothing of a watcher between two requests. The work for one answer is bounded, so
 * a watcher that is far behind asks repeatedly, and may get answers that only advance its places.
 *
 * The client is client/watch/watcher.c. request.c calls the handlers in verb_watch, and the node
 * wakes waiting requests with requests_advance_watchers and requests_notify_watchers, which finds
 * the concerned ones in an index (watch_index.h). A struct watching is freed with its request. Each
 * partition gets its own *verdict*: WELL (the answer covers it), ELSEWHERE (ask another replica) or
 * TOO_OLD (this replica cannot continue from that place). The request as a whole fails only if it
 * is malformed, denied or beyond its user's share, or if memory or room on the connection is short.
 *
 * A client that cannot reach a node names it in a request to any other, which *relays* the request.
 * The named node answers as it would answer the client, but knows no user. So the relay applies the
 * user's grants to the answer. A relayed request also fails if the named node does not answer.
 *
 * Invariants
 *   A1  The verdict WELL requires proof that the replica is current (is_current), whatever its
 *       role. It is checked when the request arrives and again at its deadline. Otherwise the
 *       verdict is ELSEWHERE, and the watcher asks another replica or reports an outage.
 *   A2  No request waits at a place that the replica has not reached. If the place does not exist
 *       in the partition's log at all, the watcher would otherwise wait silently for ever.
 *   A3  No request waits at a place that a flush has passed. A node that restarts remembers only
 *       the changes after its last flush, so the watcher must hold a later place by then.
 *   A4  "From now on" is answered by a primary that has a read lease, or that a majority has
 *       confirmed since the request arrived: every write acknowledged earlier is before that place,
 *       and every write sent later is after it. A watch asks for no lease.
 *
 * A replica is current if it is at most 3 seconds behind its partition. A3 lets a running watch
 * survive a restart of all nodes, but does not advance a watcher that was stopped or disconnected
 * during the flush. A node that received a partition as a replica snapshot has no earlier changes.
 * Waiting watches do not count toward the 4,096 requests at which a connection is paused. */
#include "base/check.h"
#include "base/hash.h"
#include "request/request_private.h"
#include "request/watch_index.h"
#include "store/changes.h"
#include "wire/change_page.h"

enum {
    EXAMINED_MAX = 8192,            /* changes examined per answer: a few hundred µs */
    STALENESS_MAX_MS = 3000,        /* A1; longer than an election */
    PAGE_BYTES_FIRST = 1024,        /* initial size of a page */
    WAIT_MAX_US = 10 * 1000 * 1000, /* bounds the life of a vanished client's request */
    PARTITION_BYTES = 128,          /* the most that a request needs for each partition */
    WATCHES_SLACK = 32,             /* see judge_share */
    /* Raft shares the connection to a relay. No page is added while this much is queued on it. */
    RELAY_BACKLOG_BYTES = 8 << 20,
};

typedef Cairn__V1__WatchPlace Place;
typedef Cairn__V1__WatchPlace__Verdict Verdict;
#define WELL CAIRN__V1__WATCH_PLACE__VERDICT__WELL
#define TOO_OLD CAIRN__V1__WATCH_PLACE__VERDICT__TOO_OLD
#define ELSEWHERE CAIRN__V1__WATCH_PLACE__VERDICT__ELSEWHERE

/* One watched partition. Its "slot" is its index in the request's list of places. */
struct watched {
    Verdict verdict;
    uint64_t base;  /* the version base that `index` is relative to; it may rise meanwhile */
    uint64_t index; /* the log entry of the next change wanted, or an earlier one */
    uint32_t seen;  /* changes of that entry that were already seen */
};

/* A linearizable read, which shows that the primary here has every acknowledged write. */
struct proof {
    struct replica_read read;
    struct watching *watching;
    struct replica *replica; /* not NULL while the read is pending */
    bool is_given;
};

struct watching {
    struct list link; /* in requests->watching while the request waits, else zeroed */
    struct watch_entry entry; /* in the index while it waits and no change has matched */
    struct list due_link;     /* in requests_notify_watchers */
    struct request *request;
    const Cairn__V1__WatchRequest *asked;
    struct changes *changes; /* NULL if no requested group has a current replica here */
    struct watched *watched;
    struct proof *proofs; /* by slot; NULL if none is needed, and after the verdicts */
    size_t pending_proofs;
    uint32_t *slots; /* by group number: its slot plus 1, or 0 if not requested */
    size_t slot_count;
    uint64_t at;     /* ring offset before which all changes have been examined */
    uint64_t begun;  /* see changes_begun */
    uint64_t rights, watched_rights; /* see WatchResponse */
    bool has_news;   /* answer even if no change matches */
};

/* --- Places */

static struct store_replica *store_of(const struct watching *watching, size_t slot)
{
    struct replica *replica =
        groups_find(watching->request->host->groups, watching->asked->places[slot]->group);
    return replica ? replica_store(replica) : NULL;
}

/* Whether watching->at is still valid. It is not after a replica snapshot was installed, or after
 * so many changes that the ring has overwritten that offset. Only the places noted before the wait
 * are valid then. */
static bool can_continue(const struct watching *watching)
{
    const struct changes *changes = watching->changes;
    return changes && changes_begun(changes) == watching->begun &&
           watching->at >= changes_oldest(changes);
}

/* Advances each place past the changes that were examined and did not match. */
static void move_places(struct watching *watching)
{
    if (!can_continue(watching)) {
        return;
    }
    for (size_t i = 0; i < watching->asked->n_places; i++) {
        struct watched *watched = &watching->watched[i];
        const struct store_replica *store = store_of(watching, i);
        uint64_t next = store ? store_replica_applied(store) + 1 : 0;
        if (watched->verdict == WELL && next > watched->index &&
            !changes_are_behind(watching->changes, watching->asked->places[i]->group,
                                watching->at)) {
            watched->index = next;
            watched->seen = 0;
        }
    }
}

/* Takes the watch out of the index, and passes the changes that the index has examined for it. */
static void leave_index(struct watching *watching)
{
    struct watch_index *index = request_owner(watching->request)->watch_index;
    if (!list_is_linked(&watching->entry.link)) {
        return;
    }
    watch_index_remove(index, &watching->entry);
    if (index->begun != watching->begun || index->at <= watching->at) {
        return;
    }
    for (size_t i = 0; i < watching->asked->n_places; i++) {
        const struct watch_mark *mark = &index->marks[watching->asked->places[i]->group];
        struct watched *watched = &watching->watched[i];
        if (mark->end > watching->at &&
            (mark->index > watched->index ||
             (mark->index == watched->index && mark->ordinal >= watched->seen))) {
            watched->index = mark->index;
            watched->seen = mark->ordinal + 1;
        }
    }
    watching->at = index->at;
}

/* Whether the replica has applied every write that was acknowledged before the request arrived. */
static bool has_all(const struct watching *watching, size_t slot, struct replica *replica)
{
    const struct proof *proof = watching->proofs ? &watching->proofs[slot] : NULL;
    return replica_has_lease(replica) ||
           (proof && proof->is_given &&
            proof->read.index <= store_replica_applied(replica_store(replica)));
}

/* A1 */
static bool is_current(const struct replica *replica)
{
    return replica && replica_is_readable(replica) &&
           replica_staleness_ms(replica) <= STALENESS_MAX_MS;
}

static Verdict judge(struct watching *watching, size_t slot)
{
    const Place *place = watching->asked->places[slot];
    struct watched *watched = &watching->watched[slot];
    struct replica *replica = groups_find(watching->request->host->groups, place->group);
    if (!is_current(replica)) {
        return ELSEWHERE;
    }
    struct store_replica *store = replica_store(replica);
    uint64_t next = store_replica_applied(store) + 1, at;
    watched->base = store_replica_partition(store)->version_base;
    watching->changes = store_replica_changes(store);
    if (place->from == 0) {
        watched->index = next;
        return has_all(watching, slot, replica) ? WELL : ELSEWHERE; /* A4 */
    }
    watched->index = place->from > watched->base ? place->from - watched->base : 0;
    watched->seen = place->seen;
    if (watched->index > next) { /* A2. No replica is ahead of a confirmed primary. */
        return has_all(watching, slot, replica) ? TOO_OLD : ELSEWHERE;
    }
    if (!changes_seek(watching->changes, place->group, watched->index, watched->seen, &at)) {
        return TOO_OLD;
    }
    watching->at = at < watching->at ? at : watching->at;
    return WELL;
}

/* --- Answers */

static void answer(struct watching *watching, struct buf *page)
{
    struct request *request = watching->request;
    const Cairn__V1__WatchRequest *asked = watching->asked;
    Cairn__V1__WatchResponse response = CAIRN__V1__WATCH_RESPONSE__INIT;
    move_places(watching);
    /* The answer reuses the request's list of places. */
    response.rights = watching->rights;
    response.watched_rights = watching->watched_rights;
    response.node_id = asked->node_id;
    response.n_places = asked->n_places;
    response.places = asked->places;
    for (size_t i = 0; i < asked->n_places; i++) {
        Place *place = asked->places[i];
        const struct watched *watched = &watching->watched[i];
        place->verdict = watched->verdict;
        if (place->verdict == WELL) {
            place->from = watched->base + watched->index;
            place->seen = watched->seen;
        }
    }
    request->started_us = env_now_us(request->host->env); /* the wait does not count as latency */
    struct conn_piece piece = { buf_span(page), NULL };
    request_answer(request, 0, 0, &response.base, &piece, page->size > 0);
}

/* Whether the change matches the watch. As in a listing, keys that the user may not read are left
 * out. */
static bool is_wanted(const struct watching *watching, struct span key)
{
    const Cairn__V1__WatchRequest *asked = watching->asked;
    const struct request *request = watching->request;
    bool matches = asked->key.len > 0
                       ? span_equal(key, span_of(asked->key.data, asked->key.len))
                       : span_has_prefix(key, span_of(asked->prefix.data, asked->prefix.len));
    return matches &&
           (!request_is_judged(request) || rights_list(request->origin->principal->user, key));
}

/* Finds the value of a change in the ring, or in the store if the key has not changed since.
 * Returns false if it is gone. */
static bool find_value(const struct watching *watching, const struct change *change, size_t slot,
                       struct span *out)
{
    struct store_replica *store = store_of(watching, slot);
    struct record record;
    struct err err;
    *out = change->value;
    if (change->value.size == change->value_size) {
        return true;
    }
    uint64_t version = store ? store_replica_partition(store)->version_base + change->index : 0;
    if (!store || store_get(store, change->key, &record, &err) != 0 || record.version != version) {
        return false;
    }
    *out = record.value;
    return true;
}

static struct change_page_entry make_entry(const struct watching *watching,
                                           const struct change *change, size_t slot)
{
    struct change_page_entry made = {
        .kind = (uint8_t)change->kind,
        .group = change->group,
        .seen = change->ordinal + 1,
        .entry = { .flags = SCAN_PAGE_META,
                   .key = change->key,
                   .version = watching->watched[slot].base + change->index,
                   .time = change->time,
                   .size = change->size },
    };
    if (change->attributes.mask != 0) {
        made.entry.flags |= SCAN_PAGE_ATTRIBUTES;
        made.entry.attributes = change->attributes;
    }
    bool is_there = change->kind != CHANGE_DELETE && change->kind != CHANGE_EXPIRE;
    bool wants_value = !watching->asked->meta_only;
    if (wants_value) {
        changes_note_wanted(watching->changes, change);
    }
    size_t bytes_max = watching->asked->value_bytes_max;
    if (is_there && wants_value && (bytes_max == 0 || change->value_size <= bytes_max) &&
        find_value(watching, change, slot, &made.entry.value)) {
        made.entry.flags |= SCAN_PAGE_VALUE;
        made.entry.size = change->value_size;
    }
    return made;
}

/* Returns the slot of the change's group, or -1 if the group is not watched or the client has seen
 * the change. */
static int64_t find_slot(const struct watching *watching, const struct change *change)
{
    uint32_t slot = change->group < watching->slot_count ? watching->slots[change->group] : 0;
    const struct watched *watched = slot > 0 ? &watching->watched[slot - 1] : NULL;
    bool is_new = watched && watched->verdict == WELL &&
                  (change->index > watched->index ||
                   (change->index == watched->index && change->ordinal >= watched->seen));
    return is_new ? (int64_t)slot - 1 : -1;
}

/* Adds the matching changes to the page, and sets *has_more if more remain to be examined. Returns
 * 0, ERR_NO_MEMORY, or ERR_BUSY if the first change must wait for its turn (share/outflow.h), or
 * ERR_COLD if for its value. */
static int fill_page(struct watching *watching, struct buf *page, bool *has_more)
{
    struct mem_gate *gate = env_gate(watching->request->host->env, MEM_SCAN);
    uint32_t bytes = watching->asked->page_bytes;
    size_t bytes_max = bytes && bytes < LIMIT_SCAN_PAGE_BYTES ? bytes : LIMIT_SCAN_PAGE_BYTES;
    struct change change;
    uint64_t at = watching->at;
    bool is_admitted = false;
    for (size_t examined = 0; changes_next(watching->changes, &at, &change); examined++) {
        int64_t slot = find_slot(watching, &change);
        if (examined == EXAMINED_MAX) {
            *has_more = true;
            return 0;
        }
        if (slot >= 0 && is_wanted(watching, change.key)) {
            struct change_page_entry entry = make_entry(watching, &change, (size_t)slot);
            if (store_fetch_has_missed(watching->request->host->store)) {
                if (page->size == 0) {
                    return ERR_COLD;
                }
                store_fetch_forgo(watching->request->host->store);
                *has_more = true;
                return 0;
            }
            size_t size = change_page_entry_size(&entry);
            if (page->size > 0 && page->size + size > bytes_max) {
                *has_more = true;
                return 0;
            }
            if (!is_admitted && !outflow_is_small(watching->request, page->size + size)) {
                is_admitted = outflow_admits(watching->request);
                if (!is_admitted) {
                    *has_more = true;
                    return page->size > 0 ? 0 : ERR_BUSY;
                }
            }
            if (!buf_try_reserve(page, gate, size > PAGE_BYTES_FIRST ? size : PAGE_BYTES_FIRST)) {
                return ERR_NO_MEMORY;
            }
            change_page_add(page, &entry);
        }
        if (slot >= 0) {
            watching->watched[slot].index = change.index;
            watching->watched[slot].seen = change.ordinal + 1;
        }
        watching->at = at;
    }
    watching->at = at;
    return 0;
}

/* Returns a hash of the ranges of watched keys that the user may list. It is never 0. */
static uint64_t mark_watched(const struct rights_user *user, const Cairn__V1__WatchRequest *asked)
{
    if (asked->key.len > 0) {
        return rights_list(user, span_of(asked->key.data, asked->key.len)) ? 1 : 2;
    }
    struct span prefix = span_of(asked->prefix.data, asked->prefix.len), next = prefix;
    uint64_t mark = 0;
    do {
        struct span from = next, to = { 0 };
        if (!rights_narrow(user, false, &from, &to, &next) || !span_has_prefix(from, prefix)) {
            break;
        }
        mark = hash_u64(mark + hash_bytes(from.data, from.size));
        if (to.size > 0 && span_has_prefix(to, prefix)) {
            mark = hash_u64(mark + hash_bytes(to.data, to.size));
        }
    } while (next.size > 0);
    return mark | 1;
}

/* A mark that has changed during the request stays different from both of its values. */
static void note_mark(struct watching *watching, uint64_t *mark, uint64_t now)
{
    bool has_changed = *mark != 0 && now != *mark;
    *mark = has_changed ? hash_u64(*mark + now) | 1 : now;
    watching->has_news = watching->has_news || has_changed;
}

/* Reports a change of the user's grants. Without that, the watcher would never learn of keys that
 * changed before it was allowed to read them. */
static void note_rights(struct watching *watching)
{
    const struct request *request = watching->request;
    const struct rights_user *user =
        request_is_judged(request) ? request->origin->principal->user : NULL;
    note_mark(watching, &watching->rights, user ? rights_mark(user, RIGHTS_READ) : 0);
    note_mark(watching, &watching->watched_rights, user ? mark_watched(user, watching->asked) : 0);
}

static bool is_relay_backlogged(const struct request *request)
{
    return request->origin && request->origin->is_node &&
           request_room(request) < LIMIT_CONN_OUT_BYTES - RELAY_BACKLOG_BYTES;
}

static void wait_for_changes(struct watching *watching)
{
    struct requests *requests = request_owner(watching->request);
    if (!requests->watch_index) {
        requests->watch_index =
            MEM_TRY_NEW(env_gate(requests->host.env, MEM_SCAN), struct watch_index);
        if (!requests->watch_index) {
            request_fail(watching->request, ERR_NO_MEMORY, NULL);
            return;
        }
        watch_index_init(requests->watch_index);
    }
    if (!list_is_linked(&watching->link)) {
        for (size_t i = 0; i < watching->asked->n_places; i++) {
            CHECK(watching->watched[i].verdict == WELL); /* A1, A2 */
        }
        move_places(watching);
        list_append(&requests->watching, &watching->link);
    }
    watch_index_add(requests->watch_index, &watching->entry, watching->changes);
}

/* Answers the request if there is something to report, and lets it wait otherwise. */
static void poll_changes(struct watching *watching)
{
    struct request *request = watching->request;
    struct buf page = { 0 };
    bool has_more = false;
    const char *text = NULL;
    leave_index(watching);
    /* the user may have changed during the wait */
    int status = request_judge_asker(request, &text);
    if (status != 0) {
        request_fail(request, status, text);
        return;
    }
    note_rights(watching);
    if (can_continue(watching)) {
        struct arena_mark mark = request_fetch_begin_page(request, &(struct store_forecast){ 0 });
        status = fill_page(watching, &page, &has_more);
        if (request_fetch_end_page(request, &mark, status)) {
            return;
        }
    } else {
        has_more = true; /* the client must ask again from its last places */
    }
    if (status == ERR_BUSY && outflow_wait(request)) {
        return;
    }
    if (status != 0) {
        request_fail(request, status, NULL);
    } else if (page.size > 0 && is_relay_backlogged(request)) {
        request_fail(request, ERR_BUSY, NULL);
    } else if (page.size > 0 || has_more || watching->has_news) {
        answer(watching, &page);
    } else {
        wait_for_changes(watching);
    }
    buf_fini(&page);
}

/* One write can concern thousands of a user's watches, so they take turns with other users. */
static void poll_in_turn(struct request *request)
{
    struct pacing_work work;
    if (pacing_may_scan(request, &work)) {
        poll_changes(request->watching);
        pacing_end_scan(&work);
    }
}

static void note_due(void *due, struct watch_entry *entry)
{
    struct watching *watching = container_of(entry, struct watching, entry);
    leave_index(watching);
    list_append(due, &watching->due_link);
}

void requests_notify_watchers(struct requests *requests)
{
    if (list_is_empty(&requests->watching)) {
        return;
    }
    const struct watching *first = container_of(requests->watching.next, struct watching, link);
    struct list due, *link;
    list_init(&due);
    watch_index_advance(requests->watch_index, first->changes,
                        requests->watched_users != requests->access.changes, note_due, &due);
    requests->watched_users = requests->access.changes;
    while ((link = list_take_first(&due))) {
        poll_in_turn(container_of(link, struct watching, due_link)->request);
    }
}

/* A3: whether a restart after the newest flush would make one of the requested places too old. */
static bool is_passed_by_flush(const struct watching *watching)
{
    for (size_t i = 0; i < watching->asked->n_places; i++) {
        const struct store_replica *store = store_of(watching, i);
        if (store && watching->asked->places[i]->from <=
                         watching->watched[i].base + store_replica_frozen(store)) {
            return true;
        }
    }
    return false;
}

void requests_advance_watchers(struct requests *requests)
{
    LIST_FOR_SAFE(at, &requests->watching)
    {
        struct watching *watching = container_of(at, struct watching, link);
        if (is_passed_by_flush(watching)) {
            watching->has_news = true;
            poll_changes(watching);
        }
    }
}

/* --- Relaying */

/* Copies the changes that the user may see. Returns 0, ERR_PROTOCOL or ERR_NO_MEMORY. */
static int filter_page(const struct watching *watching, struct span from, struct buf *to)
{
    struct change_page_entry change;
    if (!buf_try_reserve(to, env_gate(watching->request->host->env, MEM_SCAN), from.size)) {
        return ERR_NO_MEMORY;
    }
    for (const uint8_t *at = from.data; change_page_next(&from, &change); at = from.data) {
        if (is_wanted(watching, change.entry.key)) {
            buf_append(to, at, (size_t)(from.data - at));
        }
    }
    return from.size == 0 ? 0 : ERR_PROTOCOL;
}

static void relay_answered(struct forward *forward, const struct frame *frame)
{
    struct request *request = forward->request;
    struct watching *watching = request->watching;
    request->started_us = env_now_us(request->host->env); /* the wait does not count as latency */
    if (frame->status != 0) {
        request_answer_packed(request, frame->status, 0, frame->message, NULL, 0);
        return;
    }
    Cairn__V1__WatchResponse *response =
        message_unpack(&cairn__v1__watch_response__descriptor, &request->allocator, frame->message);
    if (!response) {
        request_fail_unpack(request);
        return;
    }
    struct buf page = { 0 };
    const char *text = NULL;
    int status = request_judge_asker(request, &text); /* the user may have changed meanwhile */
    status = status == 0 ? filter_page(watching, frame->payload, &page) : status;
    if (status != 0) {
        request_fail(request, status, text);
    } else {
        note_rights(watching);
        response->rights = watching->rights;
        response->watched_rights = watching->watched_rights;
        response->node_id = watching->asked->node_id;
        struct conn_piece piece = { buf_span(&page), NULL };
        request_answer(request, 0, 0, &response->base, &piece, page.size > 0);
    }
    buf_fini(&page);
}

static void relay_fail(struct request *request)
{
    request_fail(request, ERR_UNAVAILABLE,
                 "a node that has some of the watched keys does not respond; see `cairn health`");
}

static void relay_lost(struct forward *forward)
{
    relay_fail(forward->request);
}

static void forget_proofs(struct watching *watching)
{
    for (size_t i = 0; watching->proofs && i < watching->asked->n_places; i++) {
        if (watching->proofs[i].replica) {
            replica_read_forget(watching->proofs[i].replica, &watching->proofs[i].read);
        }
    }
    watching->proofs = NULL;
}

static void watch_drop(struct request *request)
{
    struct requests *requests = request_owner(request);
    if (!request->watching) {
        return;
    }
    if (list_is_linked(&request->watching->entry.link)) {
        watch_index_remove(requests->watch_index, &request->watching->entry);
    }
    list_remove(&request->watching->link);
    forget_proofs(request->watching);
    account_release(request->account, SHARE_WATCHES);
    requests->watch_count--;
}

static const struct request_verb verb_relay = {
    .answered = relay_answered,
    .lost = relay_lost,
    .expire = relay_fail,
    .drop = watch_drop,
};

static void relay(struct watching *watching)
{
    struct request *request = watching->request;
    struct peer_link *link = peer_links_find(request->host->links, watching->asked->node_id);
    Cairn__V1__WatchRequest message = *watching->asked;
    message.node_id = 0;
    request->handler = &verb_relay;
    note_rights(watching);
    if (!link || !link->peer.conn || link->doubted_us != 0) {
        relay_fail(request);
    } else if (!request_forward_patient(request, link, VERB_WATCH, &message.base)) {
        request_fail(request, ERR_NO_MEMORY, NULL);
    } else {
        request->deadline_us += CHANGE_PAGE_RELAY_US; /* the other node may use all of the time */
    }
}

/* --- Starting a request */

/* Validates the request and allocates its slots. Returns 0, ERR_BAD_REQUEST or ERR_NO_MEMORY. */
static int read_question(struct watching *watching)
{
    const Cairn__V1__WatchRequest *asked = watching->asked;
    struct request *request = watching->request;
    size_t count = asked->n_places;
    if (count == 0 || count > LIMIT_PARTITIONS_MAX || asked->prefix.len > LIMIT_KEY_BYTES ||
        asked->key.len > LIMIT_KEY_BYTES) {
        return ERR_BAD_REQUEST;
    }
    watching->slot_count = request->host->groups->count;
    /* Watches wait for seconds, so many ordinary ones must not pause their connection. */
    request->exempt_bytes = watching->slot_count * PARTITION_BYTES;
    watching->watched = request_try_alloc(request, count * sizeof *watching->watched);
    watching->slots =
        request_try_alloc(request, (watching->slot_count + 1) * sizeof *watching->slots);
    if (!watching->watched || !watching->slots) {
        return ERR_NO_MEMORY;
    }
    for (size_t i = 0; i < count; i++) {
        uint32_t group = asked->places[i]->group;
        if (group == 0 || (group < watching->slot_count && watching->slots[group] != 0)) {
            return ERR_BAD_REQUEST; /* the control group, or a group that is listed twice */
        }
        if (group < watching->slot_count) {
            watching->slots[group] = (uint32_t)i + 1;
        }
    }
    return 0;
}

/* Returns 0 if the user may read at least some of the watched keys, else ERR_DENIED. */
static int judge_asked(struct request *request, const Cairn__V1__WatchRequest *asked)
{
    struct span key = span_of(asked->key.data, asked->key.len);
    struct span prefix = span_of(asked->prefix.data, asked->prefix.len);
    if (!request_is_judged(request)) {
        return 0;
    }
    const struct rights_user *user = request->origin->principal->user;
    bool is_some = key.size > 0 ? rights_list(user, key) : rights_list_some(user, prefix);
    return is_some ? 0 : request_deny(request, "read", key.size > 0 ? key : prefix);
}

/* A running watch holds nothing between two requests, so a new one may have taken its place. It is
 * therefore refused only somewhat beyond the limits, as after many have started at once. */
static int judge_share(const struct request *request, bool is_new, struct err *err)
{
    const struct requests *requests = request_owner(request);
    const struct share_limits *limits = &request->host->shares;
    struct share_claim claim =
        accounts_claim(requests, request->account, SHARE_WATCHES, requests->watch_count);
    uint64_t slack = is_new ? 0 : share_each(limits, SHARE_WATCHES) / 64 + WATCHES_SLACK;
    claim.held -= claim.held < slack ? claim.held : slack;
    claim.used -= claim.used < slack ? claim.used : slack;
    return share_judge(limits, &claim, err);
}

static void judge_all(struct watching *watching)
{
    const Cairn__V1__WatchRequest *asked = watching->asked;
    watching->has_news = asked->at_once;
    for (size_t i = 0; i < asked->n_places; i++) {
        watching->watched[i].verdict = judge(watching, i);
        watching->has_news = watching->has_news || asked->places[i]->from == 0 ||
                             watching->watched[i].verdict != WELL;
    }
    forget_proofs(watching);
    watching->has_news = watching->has_news || is_passed_by_flush(watching);
    if (watching->changes) {
        uint64_t end = changes_end(watching->changes);
        watching->at = watching->at < end ? watching->at : end;
        watching->begun = changes_begun(watching->changes);
    }
    poll_changes(watching);
}

static void on_proof(struct replica_read *read, int status)
{
    struct proof *proof = container_of(read, struct proof, read);
    proof->replica = NULL;
    proof->is_given = status == 0;
    if (--proof->watching->pending_proofs == 0) {
        request_park(proof->watching->request);
        request_owner(proof->watching->request)->freed++; /* it goes on in this turn */
    }
}

/* Whether the verdict for the place will depend on has_all, and only a majority can decide that. */
static bool needs_proof(const Place *place, struct replica *replica)
{
    if (!replica || !replica_is_primary(replica)) {
        return false;
    }
    struct store_replica *store = replica_store(replica);
    uint64_t next = store_replica_partition(store)->version_base + store_replica_applied(store) + 1;
    return (place->from == 0 || place->from > next) && !replica_has_lease(replica);
}

/* Returns false if out of memory. */
static bool ask_proofs(struct watching *watching)
{
    struct request *request = watching->request;
    size_t count = watching->asked->n_places;
    for (size_t i = 0; i < count; i++) {
        const Place *place = watching->asked->places[i];
        struct replica *replica = groups_find(request->host->groups, place->group);
        if (!needs_proof(place, replica)) {
            continue;
        }
        if (!watching->proofs) {
            request->exempt_bytes += count * sizeof *watching->proofs;
            watching->proofs = request_try_alloc(request, count * sizeof *watching->proofs);
        }
        if (!watching->proofs) {
            return false;
        }
        watching->proofs[i] =
            (struct proof){ .read.done = on_proof, .watching = watching, .replica = replica };
        watching->pending_proofs++;
        replica_read(replica, &watching->proofs[i].read);
    }
    return true;
}

static void watch_start(struct request *request, const struct frame *frame)
{
    request_set_kind(request, MEM_SCAN);
    const Cairn__V1__WatchRequest *asked =
        message_unpack(&cairn__v1__watch_request__descriptor, &request->allocator, frame->message);
    if (!asked) {
        request_fail_unpack(request);
        return;
    }
    struct watching *watching = request_try_alloc(request, sizeof *watching);
    if (!watching) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    *watching = (struct watching){ .request = request, .asked = asked, .at = UINT64_MAX };
    int status = read_question(watching);
    if (status != 0) {
        request_fail(request, status, status == ERR_BAD_REQUEST ? "malformed watch request" : NULL);
        return;
    }
    if (request_room(request) < LIMIT_SCAN_PAGE_BYTES + LIMIT_FRAME_BYTES) {
        request_fail(request, ERR_BUSY, NULL); /* the client is not reading its answers */
        return;
    }
    status = judge_asked(request, asked);
    if (status != 0) {
        request_fail(request, status, NULL);
        return;
    }
    struct err err;
    if (judge_share(request, asked->at_once, &err) != 0) {
        request_fail(request, err.code, err.text);
        return;
    }
    request_owner(request)->watch_count++;
    account_take(request->account, SHARE_WATCHES);
    request_set_waiting(request);
    request->watching = watching;
    watching->entry.is_key = asked->key.len > 0;
    watching->entry.filter = watching->entry.is_key
                                 ? span_of(asked->key.data, asked->key.len)
                                 : span_of(asked->prefix.data, asked->prefix.len);
    uint64_t latest_us = request->started_us + WAIT_MAX_US;
    request->deadline_us = request->deadline_us < latest_us ? request->deadline_us : latest_us;
    if (asked->node_id != 0 && asked->node_id != request->host->node_id) {
        relay(watching);
        return;
    }
    if (!ask_proofs(watching)) {
        request_fail(request, ERR_NO_MEMORY, NULL);
    } else if (!watching->proofs) {
        judge_all(watching);
    }
}

static void watch_look_again(struct request *request)
{
    if (!request->watching->proofs) {
        poll_in_turn(request);
    } else if (request->watching->pending_proofs == 0) {
        judge_all(request->watching);
    }
}

static void watch_expire(struct request *request)
{
    struct watching *watching = request->watching;
    if (watching->proofs) {
        judge_all(watching); /* a partition without its proof gets ELSEWHERE */
        return;
    }
    leave_index(watching);
    for (size_t i = 0; i < watching->asked->n_places; i++) {
        if (!is_current(groups_find(request->host->groups, watching->asked->places[i]->group))) {
            watching->watched[i].verdict = ELSEWHERE; /* A1 */
        }
    }
    struct buf none = { 0 };
    answer(watching, &none);
}

const struct request_verb verb_watch = {
    .start = watch_start,
    .look_again = watch_look_again,
    .expire = watch_expire,
    .drop = watch_drop,
};
