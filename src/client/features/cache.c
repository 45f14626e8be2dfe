/* The client side of cache leases: tracks which of the caller's cached reads are still valid.
 * cairn.h has the interface (cairn_keep_…), replica/cache_leases.c the node side, and
 * docs/concepts/caching.md explains why a cached read is never stale.
 *
 * The client *holds* a directory at every node that answers. A node that holds it recalls a name in
 * that directory before a change to the name becomes visible. An *entry* (struct cairn_kept) is one
 * cached read. It records which nodes held the directory before the read began, and is valid while
 * all nodes of the cluster but `spare` are among those and have an unexpired lease. Every majority
 * that can commit a change then includes one of them, which recalls the entry first.
 *
 * One long-poll request (VERB_PROMISE) waits at each node. Its response renews the lease and lists
 * the recalled names, and the next request acknowledges them. A recalled name is *in doubt* at that
 * node until the node reports the write as settled. Directories are held and released with a
 * separate request (VERB_HOLD). Sets of nodes are bitmaps, indexed by slot in cache->nodes.
 *
 * Invariants
 * K1  A node counts for an entry only if it has held the directory without a break since before the
 *     read began.
 * K2  A node does not count for a read of a name that is in doubt at that node.
 * K3  A recall is acknowledged only after the caller has confirmed that it dropped the data.
 * K4  A lease is timed from when its request was sent, which is before any node received it.
 * K5  A directory is released at the nodes only after everything that the caller derived from its
 *     entries has expired. */
#include "client/features/cache.h"

#include "base/hashtab.h"
#include "base/cache_lease.h"
#include "client/core_private.h"

enum {
    DIRECTORIES_MAX = 8192,
    MUTED_MAX = 16384,
    DOUBTS_MAX = 65536, /* per node; beyond that, the node stops counting for all entries */
    SLACK_US = 200 * 1000,
    AGAIN_US = 50 * 1000,         /* retry delay when a node is unreachable */
    REFUSED_US = 2 * 1000 * 1000, /* retry delay after a node has refused */
    DROPPING_US = 30 * 1000,      /* renew the lease if the caller needs this long for a recall */
    REVIEW_US = 1000 * 1000,
    UNUSED_US = 10 * 1000 * 1000,   /* a directory that is unused this long is released */
    BUSY_MIN_US = 1000 * 1000,      /* how long a busy directory is not held again */
    BUSY_MAX_US = 10 * 1000 * 1000, /* that time doubles up to this while it stays busy */
    LISTING_DOUBTS_MAX = 4096,      /* beyond that, nothing from the listing is cached */
    /* A directory with this many recalls within REVIEW_US is *busy* and is released. That many
     * round trips cost its writers a few percent of their time. */
    DROPS_MAX = 128,
};

struct keep_folder {
    struct core_cache *cache;
    struct list link; /* in cache->directories */
    struct cairn_kept *entries;
    uint64_t hash;
    uint64_t nodes, asked; /* nodes that hold it; nodes with a VERB_HOLD in flight for it */
    uint64_t used_us;
    uint64_t left_us;                        /* when its release began; 0 while it is in use */
    /* The directory is not held again before barred_until_us. barred_for_us is the length of the
     * last such ban. */
    uint64_t barred_until_us, barred_for_us;
    uint32_t drops;                          /* recalls since the last review */
    uint64_t doubted_at; /* cache->asked when a name in it was last read while in doubt */
    size_t size;
    uint8_t bytes[];
};

struct doubt {
    uint64_t number, name;
};

struct cache_node {
    struct core_cache *cache;
    uint64_t id; /* 0 if the slot is free */
    struct question question, hold;
    struct timer timer;
    uint64_t reign; /* identifies the node's current lease; 0 if there is none */
    uint64_t sent_us, until_us;
    uint64_t heard, dropped;
    uint64_t retry_us; /* send no request before this time */
    uint32_t spare;
    struct hashtab doubted; /* K2: name → number of doubts; includes CACHE_LEASE_ALL */
    struct doubt *doubts;   /* the same doubts in order of recall number, from first_doubt on */
    size_t first_doubt, doubt_count, doubt_capacity;
    struct buf muted; /* names to mute with the next request, a u64 each */
};

/* A directory listing in progress. Its names are not known in advance, so it records the names that
 * must not be cached. */
struct cairn_listing {
    struct core_cache *cache;
    struct list link;           /* in cache->listings */
    struct keep_folder *directory; /* NULL once nothing from the listing may be cached */
    uint64_t nodes;             /* K1 */
    struct hashtab
        doubted; /* K2: name → nodes that do not count for it (all, if it was recalled) */
};

struct core_cache {
    struct core *core;
    struct cairn_keep_events events;
    void *arg;
    uint64_t id;
    uint64_t turns;
    uint32_t drops_max;
    uint64_t asked; /* number of recalled names received so far */
    bool is_ending; /* requests now give up the leases */
    uint64_t epoch; /* of the topology that `nodes` reflects */
    struct cache_node nodes[LIMIT_NODES];
    struct list directories, listings;
    size_t directory_count;
    struct hashtab by_directory, by_name; /* values: struct keep_folder; struct name_head */
    struct hashtab muted;
    struct timer timer;
};

static void node_ask(struct cache_node *node);
static void node_hold(struct cache_node *node);

/* --- Entries */

static void unlink_entry(struct core_cache *cache, struct cairn_kept *entry)
{
    if (!entry->folder) {
        return;
    }
    *entry->link = entry->next;
    if (entry->next) {
        entry->next->link = entry->link;
    }
    *entry->folder_link = entry->folder_next;
    if (entry->folder_next) {
        entry->folder_next->folder_link = entry->folder_link;
    }
    *entry = (struct cairn_kept){ 0 };
}

/* The head of the list of one name's entries. It stays in by_name while the name has entries,
 * because the first entry's `link` points into it. */
struct name_head {
    struct cairn_kept *first;
};

static void forget_name(struct core_cache *cache, uint64_t name)
{
    struct name_head *head = hashtab_find(&cache->by_name, name);
    if (head && !head->first) {
        mem_free(hashtab_take(&cache->by_name, name));
    }
}

static bool link_entry(struct core_cache *cache, struct cairn_kept *entry,
                       struct keep_folder *directory, uint64_t name)
{
    struct mem_gate *gate = cache->core->gate;
    struct name_head *head = hashtab_find(&cache->by_name, name);
    if (!head) {
        head =
            hashtab_try_reserve(&cache->by_name, gate) ? MEM_TRY_NEW(gate, struct name_head) : NULL;
        if (!head) {
            return false;
        }
        hashtab_put(&cache->by_name, name, head);
    }
    *entry = (struct cairn_kept){ .folder = directory, .name = name };
    entry->next = head->first;
    entry->link = &head->first;
    if (entry->next) {
        entry->next->link = &entry->next;
    }
    head->first = entry;
    entry->folder_next = directory->entries;
    entry->folder_link = &directory->entries;
    if (entry->folder_next) {
        entry->folder_next->folder_link = &entry->folder_next;
    }
    directory->entries = entry;
    return true;
}

void core_cache_forget(struct core_cache *cache, struct cairn_kept *entry)
{
    uint64_t name = entry->name;
    if (entry->folder) {
        unlink_entry(cache, entry);
        forget_name(cache, name);
    }
}

static void void_listing(struct cairn_listing *listing)
{
    hashtab_fini(&listing->doubted);
    listing->doubted = (struct hashtab){ 0 };
    listing->directory = NULL;
}

static void release_directory(struct keep_folder *directory)
{
    LIST_FOR(at, &directory->cache->listings)
    {
        struct cairn_listing *listing = container_of(at, struct cairn_listing, link);
        if (listing->directory == directory) {
            void_listing(listing);
        }
    }
    directory->left_us = directory->left_us ? directory->left_us : directory->cache->core->now_us;
}

/* Releases a busy directory and bars it for a while. Caching names that change constantly costs the
 * writers more than it saves, and usually the writer is the caller itself. */
static void release_busy(struct keep_folder *directory)
{
    uint64_t now_us = directory->cache->core->now_us, for_us = 2 * directory->barred_for_us;
    bool is_calm = now_us - directory->barred_until_us > BUSY_MAX_US;
    for_us = is_calm || for_us < BUSY_MIN_US ? BUSY_MIN_US : for_us;
    directory->barred_for_us = for_us < BUSY_MAX_US ? for_us : BUSY_MAX_US;
    directory->barred_until_us = now_us + directory->barred_for_us;
    release_directory(directory);
}

static void count_drop(struct keep_folder *directory)
{
    if (++directory->drops == directory->cache->drops_max) {
        release_busy(directory);
    }
}

static void drop_entry(struct core_cache *cache, struct cairn_kept *entry)
{
    count_drop(entry->folder);
    core_cache_forget(cache, entry);
    cache->events.drop(cache->arg, entry);
}

static void drop_name(struct core_cache *cache, uint64_t name)
{
    struct name_head *head;
    while ((head = hashtab_find(&cache->by_name, name)) && head->first) {
        drop_entry(cache, head->first);
    }
}

/* Drops the entries of a name that depend on the keys below it, or whose read is in flight. */
static void drop_below(struct core_cache *cache, uint64_t name)
{
    const struct name_head *head = hashtab_find(&cache->by_name, name);
    struct cairn_kept *entry = head ? head->first : NULL;
    while (entry) {
        struct cairn_kept *next = entry->next;
        if (!entry->has_come || entry->depends_below) {
            drop_entry(cache, entry);
        }
        entry = next;
    }
}

static void drop_all(struct core_cache *cache)
{
    LIST_FOR(at, &cache->directories)
    {
        struct keep_folder *directory = container_of(at, struct keep_folder, link);
        while (directory->entries) {
            drop_entry(cache, directory->entries);
        }
    }
}

/* --- Doubts */

/* Records that `nodes` do not count for this name in the listing. */
static void doubt_listed(struct cairn_listing *listing, uint64_t name, uint64_t nodes)
{
    uintptr_t before = (uintptr_t)hashtab_find(&listing->doubted, name);
    if (listing->doubted.count >= LISTING_DOUBTS_MAX ||
        !hashtab_try_reserve(&listing->doubted, listing->cache->core->gate)) {
        void_listing(listing);
    } else {
        hashtab_put(&listing->doubted, name, (void *)(before | nodes));
    }
}

/* Records in all running listings that the name, or CACHE_LEASE_ALL, was recalled. */
static void doubt_listings(struct core_cache *cache, uint64_t name)
{
    LIST_FOR(at, &cache->listings)
    {
        struct cairn_listing *listing = container_of(at, struct cairn_listing, link);
        if (name == CACHE_LEASE_ALL) {
            void_listing(listing);
        } else if (listing->directory) {
            doubt_listed(listing, name, UINT64_MAX);
        }
    }
}

static void count_doubt(struct cache_node *node, uint64_t name, intptr_t by)
{
    uintptr_t count = (uintptr_t)hashtab_take(&node->doubted, name) + (uintptr_t)by;
    if (count > 0) {
        hashtab_put(&node->doubted, name, (void *)count);
    }
}

static bool add_doubt(struct cache_node *node, uint64_t number, uint64_t name)
{
    struct mem_gate *gate = node->cache->core->gate;
    if (node->first_doubt > node->doubt_count / 2) {
        node->doubt_count -= node->first_doubt;
        memmove(node->doubts, node->doubts + node->first_doubt,
                node->doubt_count * sizeof *node->doubts);
        node->first_doubt = 0;
    }
    size_t capacity = mem_try_grow(gate, &node->doubts, node->doubt_capacity, node->doubt_count + 1,
                                   sizeof *node->doubts);
    if (!capacity || node->doubt_count == DOUBTS_MAX ||
        !hashtab_try_reserve(&node->doubted, gate)) {
        return false;
    }
    node->doubt_capacity = capacity;
    node->doubts[node->doubt_count++] = (struct doubt){ number, name };
    count_doubt(node, name, 1);
    return true;
}

static void settle_doubts(struct cache_node *node, uint64_t number)
{
    while (node->first_doubt < node->doubt_count &&
           node->doubts[node->first_doubt].number <= number) {
        count_doubt(node, node->doubts[node->first_doubt++].name, -1);
    }
}

/* Returns those of `nodes` at which the name is not in doubt. */
static uint64_t without_doubts(const struct core_cache *cache, uint64_t nodes, uint64_t name)
{
    for (size_t i = 0; nodes >> i && i < LIMIT_NODES; i++) {
        const struct hashtab *doubted = &cache->nodes[i].doubted;
        bool is_doubtful = doubted->count > 0 &&
                           (hashtab_find(doubted, name) || hashtab_find(doubted, CACHE_LEASE_ALL));
        nodes &= ~((uint64_t)is_doubtful << i);
    }
    return nodes;
}

/* --- Nodes */

static uint64_t bit_of(const struct cache_node *node)
{
    return 1ull << (node - node->cache->nodes);
}

/* Forgets the node's lease: it no longer counts for any directory, entry or listing (K1). */
static void node_forget(struct cache_node *node)
{
    uint64_t bit = bit_of(node);
    LIST_FOR(at, &node->cache->directories)
    {
        struct keep_folder *directory = container_of(at, struct keep_folder, link);
        directory->nodes &= ~bit;
        for (struct cairn_kept *entry = directory->entries; entry; entry = entry->folder_next) {
            entry->nodes &= ~bit;
        }
    }
    LIST_FOR(at, &node->cache->listings)
    {
        container_of(at, struct cairn_listing, link)->nodes &= ~bit;
    }
    settle_doubts(node, UINT64_MAX);
    node->reign = node->until_us = node->heard = node->dropped = 0;
    buf_clear(&node->muted);
}

static void node_unhold(struct cache_node *node)
{
    question_withdraw(&node->hold);
    LIST_FOR(at, &node->cache->directories)
    {
        container_of(at, struct keep_folder, link)->asked &= ~bit_of(node);
    }
}

static struct link *link_of(const struct cache_node *node)
{
    const struct core *core = node->cache->core;
    const struct topology_node *found =
        core->topology ? topology_find_node(core->topology, node->id) : NULL;
    struct link *link = found ? core->node_links[found - core->topology->nodes] : NULL;
    return link && link_is_usable(link) ? link : NULL;
}

static void node_end(struct cache_node *node)
{
    node_unhold(node);
    question_withdraw(&node->question);
    timer_clear(node->cache->core, &node->timer);
    node_forget(node);
    hashtab_fini(&node->doubted);
    node->doubted = (struct hashtab){ 0 };
    mem_free(node->doubts);
    buf_fini(&node->muted);
    node->doubts = NULL;
    node->muted = (struct buf){ 0 };
    node->doubt_capacity = node->first_doubt = node->doubt_count = 0;
    node->id = 0;
}

static struct cache_node *find_node(struct core_cache *cache, uint64_t id)
{
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        if (cache->nodes[i].id == id) {
            return &cache->nodes[i];
        }
    }
    return NULL;
}

/* Updates the node slots after a change of the topology. */
static void follow_topology(struct core_cache *cache)
{
    const struct topology *topology = cache->core->topology;
    if (!topology || cache->epoch == topology->epoch) {
        return;
    }
    cache->epoch = topology->epoch;
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        if (cache->nodes[i].id != 0 && !topology_find_node(topology, cache->nodes[i].id)) {
            node_end(&cache->nodes[i]);
        }
    }
    for (size_t i = 0; i < topology->node_count; i++) {
        if (!find_node(cache, topology->nodes[i].id)) {
            struct cache_node *node = find_node(cache, 0);
            node->id = topology->nodes[i].id;
            node->retry_us = 0;
            node_ask(node);
        }
    }
}

/* --- The lease request */

static void lease_send(struct core *core, struct question *question, uint64_t request_id)
{
    struct cache_node *node = container_of(question, struct cache_node, question);
    Cairn__V1__PromiseRequest request = CAIRN__V1__PROMISE_REQUEST__INIT;
    request.holder = node->cache->id;
    request.reign = node->reign;
    request.heard = node->heard;
    request.dropped = node->dropped;
    request.muted = (ProtobufCBinaryData){ node->muted.size, node->muted.data };
    request.at_once = node->until_us <= core->now_us;
    request.ends = node->cache->is_ending;
    struct frame frame = {
        .type = FRAME_REQUEST, .verb = VERB_PROMISE, .request_id = request_id, .deadline_ms = 1000
    };
    node->sent_us = core->now_us; /* K4 */
    link_send_frame(core, question->link, &frame, &request.base, NULL, 0);
    buf_clear(&node->muted);
}

static void node_retry(struct cache_node *node, uint64_t in_us)
{
    struct core *core = node->cache->core;
    node->retry_us = core->now_us + in_us;
    timer_set(core, &node->timer, node->retry_us);
}

static void node_ask(struct cache_node *node)
{
    struct core *core = node->cache->core;
    struct link *link = link_of(node);
    question_withdraw(&node->question);
    if (node->cache->directory_count == 0) {
        return; /* no lease is needed */
    }
    if (!link || core->now_us < node->retry_us) {
        node_retry(node, link ? node->retry_us - core->now_us : AGAIN_US);
        return;
    }
    timer_set(core, &node->timer, core->now_us + CACHE_LEASE_WAIT_US + SLACK_US);
    question_ask(core, &node->question, link);
}

static void node_timer_fired(struct core *core, struct timer *timer)
{
    struct cache_node *node = container_of(timer, struct cache_node, timer);
    node_ask(node); /* the response is overdue, or a retry is due */
}

/* Mutes a name: asks the node to stop recalling it for writes below it. From now on, no entry of
 * that name is cached if it depends on the keys below. */
static void mute(struct cache_node *node, uint64_t name)
{
    struct core_cache *cache = node->cache;
    struct mem_gate *gate = cache->core->gate;
    if (cache->muted.count >= MUTED_MAX || !buf_try_reserve(&node->muted, gate, 8) ||
        !hashtab_try_reserve(&cache->muted, gate)) {
        return;
    }
    put_u64(buf_extend(&node->muted, 8), name);
    hashtab_put(&cache->muted, name, cache);
}

/* Handles one recalled name. Returns false if the doubt could not be recorded. */
static bool take_name(struct cache_node *node, uint64_t number, uint64_t name)
{
    struct core_cache *cache = node->cache;
    doubt_listings(cache, name & ~CACHE_LEASE_BELOW);
    if (name == CACHE_LEASE_ALL) {
        drop_all(cache);
    } else if (name & CACHE_LEASE_BELOW) {
        name &= ~CACHE_LEASE_BELOW;
        drop_below(cache, name);
        mute(node, name);
        if (hashtab_find(&cache->muted, name)) {
            return true; /* K2 needs no doubt: entries that depend on keys below are not cached */
        }
    } else {
        drop_name(cache, name);
    }
    return add_doubt(node, number, name);
}

static void take_lease(struct cache_node *node, const Cairn__V1__PromiseResponse *response)
{
    struct core_cache *cache = node->cache;
    if (response->reign != node->reign) {
        node_unhold(node);
        node_forget(node);
        node->reign = response->reign;
    }
    node->until_us = node->sent_us + CACHE_LEASE_TRUSTED_US;
    node->spare = response->spare;
    bool is_noted = true;
    for (size_t at = 0; at + 8 <= response->names.len; at += 8) {
        cache->asked++;
        is_noted = take_name(node, response->asked, get_u64(response->names.data + at)) && is_noted;
    }
    settle_doubts(node, response->settled);
    bool has_names = response->names.len > 0;
    uint64_t ticket = response->asked << 6 | (uint64_t)(node - cache->nodes);
    node->heard = response->asked;
    if (!has_names) {
        return;
    }
    if (cache->events.dropped(cache->arg, ticket)) {
        node->dropped = response->asked;
    }
    if (!is_noted) { /* K2 cannot be upheld, so stop counting this node for existing entries */
        uint64_t reign = node->reign, heard = node->heard, dropped = node->dropped;
        node_forget(node);
        node->reign = reign;
        node->heard = heard;
        node->dropped = dropped;
    }
}

static int lease_answered(struct core *core, struct question *question, const struct frame *frame)
{
    struct cache_node *node = container_of(question, struct cache_node, question);
    follow_topology(node->cache);
    if (node->id == 0) {
        return 0; /* the node has left the cluster */
    }
    if (node->cache->is_ending) {
        return 0;
    }
    if (!frame || frame->status != 0) {
        node_retry(node, frame ? REFUSED_US : AGAIN_US);
        return 0;
    }
    const Cairn__V1__PromiseResponse *response =
        message_unpack(&cairn__v1__promise_response__descriptor, &core->allocator, frame->message);
    if (!response) {
        return ERR_PROTOCOL;
    }
    take_lease(node, response);
    node_hold(node);
    if (node->dropped < node->heard) {
        /* Wait for the caller to confirm the recall, but renew the lease if that takes long. */
        timer_set(core, &node->timer, core->now_us + DROPPING_US);
    } else {
        node_ask(node);
    }
    return 0;
}

void core_cache_dropped(struct core_cache *cache, uint64_t ticket, uint64_t now_us)
{
    struct cache_node *node = &cache->nodes[ticket % LIMIT_NODES];
    uint64_t number = ticket >> 6;
    cache->core->now_us = now_us > cache->core->now_us ? now_us : cache->core->now_us;
    if (node->id != 0 && number > node->dropped && number <= node->heard) {
        node->dropped = number;
        node_ask(node);
    }
}

/* --- Directories */

static bool is_missing(const struct keep_folder *directory, uint64_t bit)
{
    bool is_held = directory->nodes & bit;
    return !(directory->asked & bit) &&
           (directory->left_us == 0 ? !is_held : is_held && !directory->entries);
}

static void hold_send(struct core *core, struct question *question, uint64_t request_id)
{
    struct cache_node *node = container_of(question, struct cache_node, hold);
    Cairn__V1__HoldRequest request = CAIRN__V1__HOLD_REQUEST__INIT;
    struct buf names[2] = { 0 }; /* directories to hold, and directories to release */
    size_t count = 0;
    request.holder = node->cache->id;
    request.reign = node->reign;
    LIST_FOR(at, &node->cache->directories)
    {
        struct keep_folder *directory = container_of(at, struct keep_folder, link);
        struct buf *out = &names[directory->left_us != 0];
        if (count == CACHE_LEASE_DIRECTORIES_MAX) {
            break;
        }
        if (is_missing(directory, bit_of(node)) &&
            buf_try_reserve(out, core->gate, 2 + directory->size)) {
            put_u16(buf_extend(out, 2), (uint16_t)directory->size);
            buf_append(out, directory->bytes, directory->size);
            directory->asked |= bit_of(node);
            count++;
        }
    }
    request.folders = (ProtobufCBinaryData){ names[0].size, names[0].data };
    request.left = (ProtobufCBinaryData){ names[1].size, names[1].data };
    struct frame frame = {
        .type = FRAME_REQUEST, .verb = VERB_HOLD, .request_id = request_id, .deadline_ms = 2000
    };
    link_send_frame(core, question->link, &frame, &request.base, NULL, 0);
    buf_fini(&names[0]);
    buf_fini(&names[1]);
}

static void free_directory(struct keep_folder *directory)
{
    hashtab_take(&directory->cache->by_directory, directory->hash);
    list_remove(&directory->link);
    directory->cache->directory_count--;
    mem_free(directory);
}

static int hold_answered(struct core *core, struct question *question, const struct frame *frame)
{
    struct cache_node *node = container_of(question, struct cache_node, hold);
    struct core_cache *cache = node->cache;
    uint64_t bit = bit_of(node);
    bool is_ok = frame && frame->status == 0;
    LIST_FOR_SAFE(at, &cache->directories)
    {
        struct keep_folder *directory = container_of(at, struct keep_folder, link);
        if (directory->asked & bit) {
            directory->asked &= ~bit;
            directory->nodes = is_ok && directory->left_us == 0 ? directory->nodes | bit
                               : is_ok                          ? directory->nodes & ~bit
                                                                : directory->nodes;
        }
    }
    if (is_ok) {
        node_hold(node);
    } /* otherwise it is retried after the next lease response */
    return 0;
}

/* Sends VERB_HOLD if the node has directories to hold or to release. */
static void node_hold(struct cache_node *node)
{
    const struct core_cache *cache = node->cache;
    struct link *link = link_of(node);
    if (node->reign == 0 || node->hold.link || !link) {
        return;
    }
    LIST_FOR(at, &cache->directories)
    {
        if (is_missing(container_of(at, struct keep_folder, link), bit_of(node))) {
            question_ask(cache->core, &node->hold, link);
            return;
        }
    }
}

static struct keep_folder *get_directory(struct core_cache *cache, struct span name)
{
    uint64_t hash = cache_lease_directory_hash(name);
    struct mem_gate *gate = cache->core->gate;
    struct keep_folder *directory = hashtab_find(&cache->by_directory, hash);
    if (directory || cache->directory_count == DIRECTORIES_MAX ||
        !hashtab_try_reserve(&cache->by_directory, gate)) {
        return directory;
    }
    directory = mem_try_zalloc(gate, sizeof *directory + name.size);
    if (!directory) {
        return NULL;
    }
    directory->cache = cache;
    directory->hash = hash;
    directory->size = name.size;
    memcpy(directory->bytes, name.data, name.size);
    hashtab_put(&cache->by_directory, hash, directory);
    list_append(&cache->directories, &directory->link);
    if (cache->directory_count++ == 0) {
        timer_set(cache->core, &cache->timer, cache->core->now_us + REVIEW_US);
        for (size_t i = 0; i < LIMIT_NODES; i++) {
            if (cache->nodes[i].id != 0) {
                node_ask(&cache->nodes[i]);
            }
        }
    }
    return directory;
}

/* Releases an unused directory, and frees a released one once a lease period has passed. Until then
 * the nodes still recall its names, and entries are dropped as usual (K5). */
static void review_directory(struct keep_folder *directory)
{
    struct core_cache *cache = directory->cache;
    uint64_t now_us = cache->core->now_us;
    directory->drops = 0;
    if (directory->left_us == 0 && now_us - directory->used_us > UNUSED_US) {
        release_directory(directory);
    }
    if (directory->left_us == 0 || now_us - directory->left_us <= CACHE_LEASE_US) {
        return;
    }
    while (directory->entries) {
        core_cache_forget(cache, directory->entries);
    }
    if (directory->nodes == 0 && directory->asked == 0 && now_us >= directory->barred_until_us) {
        free_directory(directory);
    }
}

static void cache_timer_fired(struct core *core, struct timer *timer)
{
    struct core_cache *cache = container_of(timer, struct core_cache, timer);
    follow_topology(cache);
    LIST_FOR_SAFE(at, &cache->directories)
    {
        review_directory(container_of(at, struct keep_folder, link));
    }
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        if (cache->nodes[i].id != 0) {
            node_hold(&cache->nodes[i]);
        }
    }
    if (cache->directory_count > 0) {
        timer_set(core, timer, core->now_us + REVIEW_US);
    }
}

void core_cache_stand(struct core_cache *cache, uint32_t drops_max)
{
    cache->drops_max = drops_max;
}

void core_cache_leave(struct core_cache *cache, struct span name, uint64_t now_us)
{
    struct keep_folder *directory =
        hashtab_find(&cache->by_directory, cache_lease_directory_hash(name));
    cache->core->now_us = now_us > cache->core->now_us ? now_us : cache->core->now_us;
    if (directory) {
        directory->barred_until_us = cache->core->now_us + BUSY_MAX_US;
        release_directory(directory);
    }
}

/* --- Reads */

/* Returns how many nodes must count for an entry to be valid. */
static size_t count_needed(const struct core_cache *cache)
{
    size_t count = cache->core->topology ? cache->core->topology->node_count : 0;
    size_t spare = count;
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        const struct cache_node *node = &cache->nodes[i];
        if (node->id != 0 && node->reign != 0 && node->spare < spare) {
            spare = node->spare;
        }
    }
    return count - spare > 0 ? count - spare : 1;
}

/* Returns the time at which fewer than count_needed of these nodes will have a lease, or 0 if there
 * are too few already. */
static uint64_t find_end(const struct core_cache *cache, uint64_t nodes)
{
    uint64_t ends[LIMIT_NODES];
    size_t count = 0, needed = count_needed(cache);
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        if (!(nodes >> i & 1)) {
            continue;
        }
        uint64_t end = cache->nodes[i].until_us;
        size_t at = count++;
        for (; at > 0 && ends[at - 1] < end; at--) { /* insertion sort, latest expiry first */
            ends[at] = ends[at - 1];
        }
        ends[at] = end;
    }
    return count >= needed ? ends[needed - 1] : 0;
}

/* Returns the directory for a new entry, and asks the nodes that do not hold it yet to do so.
 * Returns NULL if it is released or cannot be added. */
static struct keep_folder *use_directory(struct core_cache *cache, struct span name,
                                         uint64_t now_us)
{
    struct core *core = cache->core;
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    follow_topology(cache);
    struct keep_folder *directory = get_directory(cache, name);
    if (!directory) {
        return NULL;
    }
    directory->used_us = core->now_us;
    if (directory->left_us != 0 && directory->nodes == 0 &&
        core->now_us >= directory->barred_until_us &&
        core->now_us - directory->left_us > CACHE_LEASE_US) {
        directory->left_us = 0; /* hold it again */
    }
    if (directory->left_us != 0) {
        return NULL;
    }
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        if (cache->nodes[i].id != 0 && !(directory->nodes >> i & 1)) {
            node_hold(&cache->nodes[i]);
        }
    }
    return directory;
}

/* Attaches the entry to this directory and name. Returns false if out of memory. */
static bool relink_entry(struct core_cache *cache, struct cairn_kept *entry,
                         struct keep_folder *directory, uint64_t name)
{
    if (entry->folder == directory && entry->name == name) {
        return true;
    }
    core_cache_forget(cache, entry);
    return link_entry(cache, entry, directory, name);
}

uint64_t core_cache_begin(struct core_cache *cache, struct cairn_kept *entry,
                          struct span directory_name, struct span name, uint64_t now_us)
{
    struct core *core = cache->core;
    struct keep_folder *directory = use_directory(cache, directory_name, now_us);
    uint64_t hash = cache_lease_name_hash(name);
    if (!directory) {
        return 0;
    }
    uint64_t nodes = without_doubts(cache, directory->nodes, hash); /* K1, K2 */
    /* A name that is in doubt at every read is never cached and so never dropped, yet it makes the
     * directory busy. Count it as a drop, but only once between recalls, because such reads all see
     * the same change. */
    if (nodes != directory->nodes && directory->doubted_at != cache->asked) {
        directory->doubted_at = cache->asked;
        count_drop(directory);
    }
    if (find_end(cache, nodes) <= core->now_us || !relink_entry(cache, entry, directory, hash)) {
        return 0;
    }
    entry->has_come = false;
    entry->nodes = nodes;
    return entry->turn = ++cache->turns;
}

bool core_cache_came(struct core_cache *cache, struct cairn_kept *entry, uint64_t turn,
                     bool depends_below)
{
    if (!entry->folder || entry->turn != turn) {
        return false; /* it was recalled meanwhile, or a newer read has begun */
    }
    if (depends_below && hashtab_find(&cache->muted, entry->name)) {
        core_cache_forget(cache, entry);
        return false;
    }
    entry->has_come = true;
    entry->depends_below = depends_below;
    return true;
}

struct cairn_listing *core_cache_list(struct core_cache *cache, struct span name, uint64_t now_us)
{
    struct keep_folder *directory = use_directory(cache, name, now_us);
    struct cairn_listing *listing =
        directory && find_end(cache, directory->nodes) > cache->core->now_us
            ? MEM_TRY_NEW(cache->core->gate, struct cairn_listing)
            : NULL;
    if (!listing) {
        return NULL;
    }
    listing->cache = cache;
    listing->directory = directory;
    listing->nodes = directory->nodes;
    list_append(&cache->listings, &listing->link);
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        uint64_t doubted;
        for (size_t at = 0;
             listing->directory && hashtab_next(&cache->nodes[i].doubted, &at, &doubted);) {
            if (doubted == CACHE_LEASE_ALL) {
                listing->nodes &= ~(1ull << i);
            } else {
                doubt_listed(listing, doubted, 1ull << i);
            }
        }
    }
    return listing;
}

bool core_cache_listed(struct cairn_listing *listing, struct cairn_kept *entry, struct span name,
                       bool depends_below, uint64_t now_us)
{
    struct core_cache *cache = listing->cache;
    uint64_t hash = cache_lease_name_hash(name);
    if (!listing->directory || (depends_below && hashtab_find(&cache->muted, hash))) {
        return false;
    }
    uint64_t nodes = listing->nodes & ~(uint64_t)(uintptr_t)hashtab_find(&listing->doubted, hash);
    if (find_end(cache, nodes) <= now_us || !relink_entry(cache, entry, listing->directory, hash)) {
        return false;
    }
    entry->nodes = nodes;
    entry->turn = ++cache->turns; /* a read still in flight must not replace this entry */
    entry->has_come = true;
    entry->depends_below = depends_below;
    return true;
}

void core_cache_list_end(struct cairn_listing *listing)
{
    if (listing) {
        list_remove(&listing->link);
        hashtab_fini(&listing->doubted);
        mem_free(listing);
    }
}

uint64_t core_cache_left_us(const struct core_cache *cache, const struct cairn_kept *entry,
                            uint64_t now_us)
{
    if (!entry->folder || !entry->has_come || entry->folder->left_us != 0) {
        return 0;
    }
    entry->folder->used_us = now_us;
    uint64_t end_us = find_end(cache, entry->nodes);
    return end_us > now_us ? end_us - now_us : 0;
}

/* --- Opening and closing */

int core_cache_open(struct core *core, const struct cairn_keep_events *events, void *arg,
                    uint64_t now_us, struct core_cache **out)
{
    struct core_cache *cache = core->keep ? NULL : MEM_TRY_NEW(core->gate, struct core_cache);
    if (!cache || !timers_reserve(core, LIMIT_NODES + 1)) {
        mem_free(cache);
        return core->keep ? ERR_USAGE : ERR_NO_MEMORY;
    }
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    cache->core = core;
    cache->events = *events;
    cache->arg = arg;
    cache->drops_max = DROPS_MAX;
    cache->id = core_random(core) | 1;
    cache->timer.fire = cache_timer_fired;
    list_init(&cache->directories);
    list_init(&cache->listings);
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        struct cache_node *node = &cache->nodes[i];
        node->cache = cache;
        node->question.send = lease_send;
        node->question.answered = lease_answered;
        node->question.is_patient = node->hold.is_patient = true;
        node->hold.send = hold_send;
        node->hold.answered = hold_answered;
        node->timer.fire = node_timer_fired;
    }
    core->keep = *out = cache;
    return 0;
}

void core_cache_end(struct core_cache *cache)
{
    cache->is_ending = true;
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        if (cache->nodes[i].reign != 0) {
            node_ask(&cache->nodes[i]);
        }
    }
}

void core_cache_close(struct core_cache *cache)
{
    if (!cache) {
        return;
    }
    struct core *core = cache->core;
    core->keep = NULL;
    while (!list_is_empty(&cache->listings)) {
        core_cache_list_end(container_of(cache->listings.next, struct cairn_listing, link));
    }
    while (!list_is_empty(&cache->directories)) {
        struct keep_folder *directory =
            container_of(cache->directories.next, struct keep_folder, link);
        while (directory->entries) {
            core_cache_forget(cache, directory->entries);
        }
        free_directory(directory);
    }
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        node_end(&cache->nodes[i]);
    }
    timer_clear(core, &cache->timer);
    timers_release(core, LIMIT_NODES + 1);
    hashtab_fini(&cache->by_directory);
    hashtab_fini(&cache->by_name);
    hashtab_fini(&cache->muted);
    mem_free(cache);
}
