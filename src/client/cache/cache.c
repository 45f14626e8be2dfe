/* Decides which of the caller's cached reads are still valid, from the leases of lease_holder.c and
 * the changes that they report. cairn.h has the interface, docs/internals/safety.md#cache-leases
 * the argument.
 *
 * The cache is a tree of names. Each name is also the directory below it; the root is only that. A
 * name carries the caller's entries, the leases on its directory, and a *stamp* for each way in
 * which it can change. A change is open from its recall until it is settled. An own write is open
 * from before it is sent until its reply. All these events are ordered by one counter, the turn.
 *
 * Invariants
 * K1  Data from a turn is valid only under a lease that has covered it since before that turn.
 * K2  Data is cached only if no change that affects it was open at any time since its turn. A
 *     change that opens later drops the entry, or outdates it if only attributes change.
 * K3  In a complete directory, every name that exists is in the tree and has `exists` set.
 * K4  Data that depends on the keys below a suppressed name is valid only under a tree lease.
 * K5  An own write is sent only after the caller has confirmed the drops of its names.
 * K6  Names are freed only from the timer, and leave their stamps to their directory.
 * K7  A name lease, and a lease that is valid only for some partitions, cover only data that does
 *     not depend on the keys below the name.
 *
 * A node reports that a change is settled with its next answer. A client that reads the name
 * meanwhile therefore asks for an answer, at most every 5 ms.
 *
 * A directory is *complete* after the client has listed or created it: every other name in it is
 * known to be absent. A recall carries the key, so a foreign write makes only that name unknown.
 * The client remembers up to 8192 unknown names. When it forgets one, the directory stops being
 * complete.
 *
 * Creating `a/b/c` can make the name `a/b` appear, and deleting it can make that name vanish. The
 * holder of `a/` therefore gets a recall for "a key added below `a/b`". So that a busy subdirectory
 * does not cause a recall for each write, the holder answers with a *suppression*, which stops the
 * recalls of that kind for that name. Additions and removals are suppressed separately. A directory
 * with a marker key depends on neither, and one without a marker only on removals. What does depend
 * on a suppressed kind is not cached, unless a tree lease covers it. A suppression that prevents
 * caching is lifted after five seconds.
 *
 * A recall does not say whether a put creates its key. So a name counts as added or removed when a
 * change contradicts what the caller last read. That is reported once for each read, although every
 * replica sends a recall. A read that overlaps the change can still see the old state, and the
 * change is then reported again when it has closed.
 *
 * A holder can register its session with its leases. The nodes then send it no recalls for that
 * session's writes. Instead, the client opens the change itself: it drops the affected entries,
 * waits until the caller has confirmed that, and only then sends the write. After the reply, the
 * caller may cache what it wrote, unless another change of the name overlapped.
 *
 * A write with an unknown outcome may land at any later time. The client then invalidates all its
 * leases and acquires them again, with an exemption that starts after that write. Each node either
 * has the write in its log already, so that the grant waits for it, or recalls it when it arrives.
 * Staged transactions are never exempt. */
#include "client/cache/cache.h"

#include <limits.h>

#include "base/batch.h"
#include "client/cache/lease_holder.h"

enum {
    IDLE_MAX = 8192,
    RECALLS_MAX = 16, /* per second and lease, unless its hits outnumber them */
    HITS_HALF_LIFE_US = 1000 * 1000,
    /* A recall that ends in a suppression weighs only 1, as it will not come again. */
    RECALL_WEIGHT = 16,
    IDLE_RECALLS_MIN = 2, /* that a directory lease tolerates, plus one for each entry in it */
    /* With this many leases, a client takes no more for single keys. The rest of its limit is for
     * directories and suppressions. */
    KEY_LEASES_MAX = 6144,
    SUPPRESSION_MIN_US = 5 * 1000 * 1000,
    ENTRY_IS_READING = 32, /* beside the CAIRN_KEEP_ flags: its data has not come yet */
};

/* Keys are added or removed below the name; its own keys change; anything below it changes. */
enum { STAMP_ADDED, STAMP_REMOVED, STAMP_SELF, STAMP_ALL, STAMPS };
_Static_assert(CAIRN_KEEP_NONE_BELOW == 1 << STAMP_ADDED && CACHE_LEASE_ADDS == 1 << STAMP_ADDED &&
                   CAIRN_KEEP_SOME_BELOW == 1 << STAMP_REMOVED &&
                   CACHE_LEASE_REMOVES == 1 << STAMP_REMOVED,
               "an entry's flags, a change's kind and a set of stamps use the same bits");

enum presence { PRESENCE_UNKNOWN, PRESENCE_ABSENT, PRESENCE_PRESENT };

struct cache_name {
    struct cache_name *parent;
    struct list children, sibling;
    struct list idle; /* in cache->idle while nothing but its stamps needs it */
    struct cairn_kept *entries;
    struct lease *leases[CACHE_LEASE_KINDS];
    uint64_t hash;
    uint64_t changed[STAMPS]; /* the turn at which the last change closed */
    uint32_t open[STAMPS];
    uint64_t written;    /* the same for the last own write, which changed[STAMP_SELF] omits */
    uint64_t exists;     /* the last turn at which it was seen or may have appeared; 0: absent */
    uint64_t filled;     /* the latest turn of its entries */
    uint64_t drop_id;    /* of its last drop */
    uint64_t complete;   /* the turn of its directory's listing; 0: not complete */
    uint64_t incomplete; /* when one of its freed children may last have appeared */
    uint64_t pruned;     /* the latest stamp of its freed descendants */
    uint64_t hits, hits_us; /* of its children; halved every second since then */
    uint64_t seen_turn;     /* of the caller's last read; 0: only `complete` tells of the name */
    enum presence seen;     /* by that read; unknown once a change has contradicted it */
    enum presence expected; /* after the change that opened last */
    uint32_t entry_count; /* of its children */
    uint32_t tree_entry_count; /* of all its descendants */
    uint16_t size;
    uint8_t component[];
};

struct own_write {
    uint64_t drop_id;
    struct buf items;
};

struct core_cache {
    struct leases leases;
    struct hashtab names;  /* by hash; without the root */
    struct hashtab writes; /* struct own_write, by session number */
    struct list idle;      /* oldest first */
    uint32_t idle_count, idle_max, recalls_max;
    uint64_t stale_until; /* the last turn at which reads may have been stale */
    bool has_drops;       /* in the current own write */
    struct cache_name *root;
    void (*outdated)(void *arg, struct cairn_kept *entry, bool is_own); /* or NULL */
    void (*names_changed)(void *arg, const void *name, size_t size);    /* or NULL */
};

/* How a change reaches the names. */
struct change {
    int by;               /* 1: it opens; -1: it closes; 0: its names get `drop_id` */
    bool is_own, is_void; /* is_void: it closes without having taken effect */
    bool is_setattr;      /* it changes only attributes */
    uint64_t drop_id;     /* the last drop of any of its names */
};

static uint64_t later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static struct core_cache *cache_of(struct leases *leases)
{
    return container_of(leases, struct core_cache, leases);
}

static void set_now(struct core_cache *cache, uint64_t now_us)
{
    cache->leases.core->now_us = later(cache->leases.core->now_us, now_us);
}

/* --- The tree of names */

static void update_idle(struct core_cache *cache, struct cache_name *name)
{
    bool is_idle = name->parent && !name->entries && list_is_empty(&name->children);
    for (int i = 0; i < STAMPS; i++) {
        is_idle = is_idle && name->open[i] == 0;
    }
    for (int i = 0; i < CACHE_LEASE_KINDS; i++) {
        is_idle = is_idle && !name->leases[i];
    }
    cache->idle_count -= list_is_linked(&name->idle);
    list_remove(&name->idle);
    if (is_idle) {
        list_append(&cache->idle, &name->idle);
        cache->idle_count++;
    }
    if (cache->idle_count > cache->idle_max + cache->idle_max / 4) {
        leases_wake(&cache->leases);
    }
}

/* Returns NULL if the name is not in the tree and, with `makes`, cannot be added. */
static struct cache_name *child_of(struct core_cache *cache, struct cache_name *parent,
                                   struct span component, bool makes)
{
    struct mem_gate *gate = cache->leases.core->gate;
    uint64_t hash = hash_key(parent->hash, component);
    struct cache_name *name = hashtab_find(&cache->names, hash);
    if (name) {
        bool is_same = span_equal(span_of(name->component, name->size), component);
        return is_same && name->parent == parent ? name : NULL;
    }
    if (!makes || !hashtab_try_reserve(&cache->names, gate) ||
        !(name = mem_try_zalloc(gate, sizeof *name + component.size))) {
        return NULL;
    }
    name->parent = parent;
    name->hash = hash;
    name->pruned = name->incomplete = parent->pruned; /* K6 */
    for (int i = 0; i < STAMPS; i++) {
        name->changed[i] = parent->pruned;
    }
    name->size = (uint16_t)component.size;
    memcpy(name->component, component.data, component.size);
    list_init(&name->children);
    list_append(&parent->children, &name->sibling);
    hashtab_put(&cache->names, hash, name);
    update_idle(cache, parent);
    update_idle(cache, name);
    return name;
}

static struct cache_name *name_of(struct core_cache *cache, struct span path, bool makes)
{
    struct cache_name *name = path.size <= LIMIT_KEY_BYTES ? cache->root : NULL;
    struct span directory, whole;
    bool is_below;
    for (size_t at = 0; name && cache_lease_next_name(path, &at, &directory, &whole, &is_below);) {
        struct span component = span_of(whole.data + directory.size, whole.size - directory.size);
        name = child_of(cache, name, component, makes);
    }
    return name;
}

static struct cache_name *directory_of(struct core_cache *cache, struct span path, bool makes)
{
    return path.size == 0 ? cache->root
           : cache_lease_is_directory(path)
               ? name_of(cache, span_of(path.data, path.size - 1), makes)
               : NULL;
}

/* Returns the last turn at which the name may have come to exist. A change sets `exists` when it
 * opens, but a listing that begins before it closes may still miss the name. */
static uint64_t last_may_appear(const struct cache_name *name)
{
    return later(later(name->exists, name->written),
                 later(name->changed[STAMP_SELF], name->changed[STAMP_ADDED]));
}

static void prune(struct leases *leases)
{
    struct core_cache *cache = cache_of(leases);
    while (cache->idle_count > cache->idle_max) {
        struct cache_name *name = container_of(cache->idle.next, struct cache_name, idle);
        struct cache_name *parent = name->parent;
        if (name->drop_id > leases->confirmed) { /* K5 */
            return;
        }
        parent->pruned = later(parent->pruned, later(name->pruned, name->written));
        parent->pruned = later(parent->pruned, name->incomplete);
        for (int i = 0; i < STAMPS; i++) {
            CHECK(name->open[i] == 0); /* K2: an open change is never forgotten */
            parent->pruned = later(parent->pruned, name->changed[i]);
        }
        if (name->exists != 0) { /* K3 */
            parent->complete = 0;
            parent->incomplete = later(parent->incomplete, last_may_appear(name));
        }
        CHECK(!name->entries && list_is_empty(&name->children)); /* K6 */
        list_remove(&name->idle);
        list_remove(&name->sibling);
        cache->idle_count--;
        mem_free(hashtab_take(&cache->names, name->hash));
        update_idle(cache, parent);
    }
}

/* --- Validity */

static bool is_calm(const struct cache_name *name, unsigned stamps, uint64_t turn)
{
    for (int i = 0; i < STAMPS; i++) {
        if (stamps >> i & 1 && (name->open[i] > 0 || name->changed[i] > turn)) {
            return false;
        }
    }
    return true;
}

static bool was_linearizable(const struct core_cache *cache, uint64_t turn)
{
    return !cache->leases.core->reads_stale && turn > cache->stale_until;
}

void core_cache_note_stale(struct core_cache *cache)
{
    cache->stale_until = ++cache->leases.turns;
}

/* Writes the name's marker key, and returns its size. `out` has room for LIMIT_KEY_BYTES + 1. */
static size_t write_marker(const struct cache_name *name, uint8_t *out)
{
    size_t size = 0;
    for (const struct cache_name *at = name; at->parent; at = at->parent) {
        size += at->size + 1u;
    }
    CHECK(size <= LIMIT_KEY_BYTES + 1);
    for (size_t end = size; name->parent; name = name->parent) {
        out[--end] = '/';
        end -= name->size;
        memcpy(out + end, name->component, name->size);
    }
    return size;
}

/* The data for which a lease is sought. */
struct datum {
    uint64_t turn, now_us;
    unsigned flags;
    const struct cache_name *only; /* K7: the data depends only on this name's own keys; or NULL */
};

/* Under a partial lease, what the user wrote may be unreadable and so never recalled. */
static uint64_t lease_covers_until(const struct core_cache *cache, const struct lease *lease,
                                   const struct datum *datum)
{
    const struct leases *leases = &cache->leases;
    bool counts = lease && lease->since < datum->turn && /* K1 */
                  !(lease->is_partial && datum->flags & CAIRN_KEEP_WRITTEN);
    uint64_t end_us = counts ? lease_end_us(leases, lease, datum->turn, datum->now_us) : 0;
    if (!counts || end_us > datum->now_us || !datum->only || leases->short_since_us == 0) {
        return end_us;
    }
    uint8_t key[LIMIT_KEY_BYTES + 1];
    size_t size = write_marker(datum->only, key);
    end_us = lease_partition_end_us(leases, lease, span_of(key, size), datum->turn);
    if (!(datum->flags & CAIRN_KEEP_MARKER)) {
        uint64_t own_us =
            lease_partition_end_us(leases, lease, span_of(key, size - 1), datum->turn);
        end_us = own_us < end_us ? own_us : end_us;
    }
    return end_us;
}

/* Returns until when a lease covers the datum in this directory, or 0 if none does now. */
static uint64_t datum_until(const struct core_cache *cache, const struct cache_name *directory,
                            int scope, const struct datum *datum)
{
    struct lease *best = datum->only ? datum->only->leases[CACHE_LEASE_NAME] : NULL;
    uint64_t now_us = datum->now_us;
    uint64_t until_us = later(now_us, lease_covers_until(cache, best, datum));
    best = until_us > now_us ? best : NULL;
    for (const struct cache_name *name = directory; name; name = name->parent) {
        if (!is_calm(name, 1 << STAMP_ALL, datum->turn)) {
            return 0;
        }
        for (int kind = name == directory ? scope : CACHE_LEASE_TREE; kind <= CACHE_LEASE_TREE;
             kind++) {
            struct lease *lease = name->leases[kind];
            uint64_t end_us = lease_covers_until(cache, lease, datum);
            best = end_us >= until_us && end_us > now_us ? lease : best; /* prefer the widest */
            until_us = later(until_us, end_us);
        }
    }
    if (best) {
        best->used_us = now_us;
    }
    return best ? until_us : 0;
}

/* The same for the whole directory, and for data from this turn. */
static uint64_t covered_until(const struct core_cache *cache, const struct cache_name *directory,
                              int scope, uint64_t turn, unsigned flags, uint64_t now_us)
{
    return datum_until(cache, directory, scope, &(struct datum){ turn, now_us, flags, NULL });
}

static uint64_t valid_until(const struct core_cache *cache, const struct cache_name *name,
                            uint64_t turn, unsigned flags, uint64_t now_us)
{
    bool needs_below = flags & (CAIRN_KEEP_NONE_BELOW | CAIRN_KEEP_SOME_BELOW);
    struct datum datum = { turn, now_us, flags, needs_below ? NULL : name }; /* K7 */
    uint64_t until_us = datum_until(cache, name->parent, CACHE_LEASE_DIRECTORY, &datum);
    if (until_us == 0 && (flags & ~(unsigned)CAIRN_KEEP_WRITTEN) == CAIRN_KEEP_MARKER) {
        until_us = datum_until(cache, name, CACHE_LEASE_DIRECTORY, &datum);
    }
    if ((flags & CAIRN_KEEP_NONE_BELOW && name->leases[CACHE_LEASE_SUPPRESS_ADDS]) ||
        (flags & CAIRN_KEEP_SOME_BELOW && name->leases[CACHE_LEASE_SUPPRESS_REMOVES])) { /* K4 */
        uint64_t tree_us = covered_until(cache, name, CACHE_LEASE_TREE, turn, flags, now_us);
        until_us = tree_us < until_us ? tree_us : until_us;
    }
    return until_us;
}

uint64_t core_cache_left_us(const struct core_cache *cache, const struct cairn_kept *entry,
                            uint64_t now_us)
{
    uint64_t until_us = entry->name && !(entry->flags & ENTRY_IS_READING)
                            ? valid_until(cache, entry->name, entry->turn, entry->flags, now_us)
                            : 0;
    return until_us > now_us ? until_us - now_us : 0;
}

/* --- Added and removed names */

void core_cache_report_names(struct core_cache *cache,
                             void (*changed)(void *arg, const void *name, size_t size))
{
    cache->names_changed = changed;
}

/* Unlike covered_until, this does not count as a use of the lease. */
static bool is_leased_since(const struct core_cache *cache, const struct cache_name *directory,
                            uint64_t turn)
{
    struct datum datum = { .turn = turn, .now_us = cache->leases.core->now_us };
    uint64_t until_us = lease_covers_until(cache, directory->leases[CACHE_LEASE_DIRECTORY], &datum);
    for (const struct cache_name *at = directory; at; at = at->parent) {
        until_us = later(until_us, lease_covers_until(cache, at->leases[CACHE_LEASE_TREE], &datum));
    }
    return until_us > datum.now_us;
}

/* Reports the name if its last change contradicts the caller's last read. */
static void compare_presence(struct core_cache *cache, struct cache_name *name, bool is_own)
{
    if (name->seen_turn == 0 && name->parent->complete != 0) { /* K3 */
        name->seen_turn = name->parent->complete;
        name->seen = PRESENCE_ABSENT;
    }
    if (name->seen == PRESENCE_UNKNOWN || name->expected == PRESENCE_UNKNOWN ||
        name->seen == name->expected) {
        return;
    }
    name->seen = PRESENCE_UNKNOWN;
    if (!is_own && cache->names_changed && is_leased_since(cache, name->parent, name->seen_turn)) {
        uint8_t marker[LIMIT_KEY_BYTES + 1];
        size_t size = write_marker(name, marker);
        cache->names_changed(cache->leases.options.arg, marker, size - 1);
    }
}

static void note_seen(struct core_cache *cache, struct cache_name *name, enum presence seen,
                      uint64_t turn)
{
    if (turn < name->seen_turn) {
        return;
    }
    name->seen = seen;
    name->seen_turn = turn;
    if (later(name->changed[STAMP_SELF], name->changed[STAMP_ADDED]) > turn) {
        compare_presence(cache, name, false);
    }
}

static void note_change(struct core_cache *cache, struct cache_name *name, unsigned kind,
                        bool is_self, const struct change *change)
{
    /* After a removal below the name, other keys may keep it. */
    if (change->is_setattr || (!is_self && kind != CACHE_LEASE_ADDS)) {
        return;
    }
    if (change->by > 0) {
        name->expected = kind == CACHE_LEASE_ADDS      ? PRESENCE_PRESENT
                         : kind == CACHE_LEASE_REMOVES ? PRESENCE_ABSENT
                                                       : PRESENCE_UNKNOWN;
    }
    compare_presence(cache, name, change->is_own);
}

/* --- Entries */

static void count_entry(struct cache_name *name, int by)
{
    name->parent->entry_count += (uint32_t)by;
    for (struct cache_name *above = name->parent; above; above = above->parent) {
        above->tree_entry_count += (uint32_t)by;
    }
}

void core_cache_forget(struct core_cache *cache, struct cairn_kept *entry)
{
    if (!entry->name) {
        return;
    }
    *entry->link = entry->next;
    if (entry->next) {
        entry->next->link = entry->link;
    }
    count_entry(entry->name, -1);
    update_idle(cache, entry->name);
    *entry = (struct cairn_kept){ 0 };
}

/* Drops the name's entries that one of these stamps affects, or that have one of these flags. */
static void drop(struct core_cache *cache, struct cache_name *name, unsigned stamps, bool is_own)
{
    const struct cairn_keep_options *options = &cache->leases.options;
    struct cairn_kept *entry = name->entries;
    while (entry) {
        if (!(stamps & (entry->flags | 1 << STAMP_SELF))) {
            entry = entry->next;
            continue;
        }
        core_cache_forget(cache, entry);
        name->drop_id = is_own ? name->drop_id : cache->leases.issued + 1;
        cache->has_drops = true;
        (is_own ? options->drop_own : options->events.drop)(options->arg, entry);
        entry = name->entries; /* the callback may have forgotten others */
    }
}

/* Invalidates the name's entries, but keeps them, so that a later change still drops them. */
static void outdate(struct core_cache *cache, struct cache_name *name, bool is_own)
{
    for (struct cairn_kept *entry = name->entries; entry; entry = entry->next) {
        entry->flags |= ENTRY_IS_READING;
        name->drop_id = is_own ? name->drop_id : cache->leases.issued + 1;
        cache->has_drops = true;
        cache->outdated(cache->leases.options.arg, entry, is_own);
    }
}

void core_cache_keep_names(struct core_cache *cache,
                           void (*outdated)(void *arg, struct cairn_kept *entry, bool is_own))
{
    cache->outdated = outdated;
}

/* Drops the names in a directory that have an entry from this turn or later. The depth of the
 * recursion is bounded by the length of a key. */
static void drop_children(struct core_cache *cache, struct cache_name *directory, bool is_deep,
                          uint64_t turn)
{
    if (directory->tree_entry_count == 0) {
        return; /* every replica of every partition recalls the prefix of a large transaction */
    }
    LIST_FOR(at, &directory->children)
    {
        struct cache_name *name = container_of(at, struct cache_name, sibling);
        if (name->filled >= turn) {
            drop(cache, name, 1 << STAMP_SELF, false);
        }
        if (is_deep) {
            drop_children(cache, name, true, turn);
        }
    }
}

/* Gives back the name's suppressions of these stamps that are older than age_us. */
static void unsuppress(struct core_cache *cache, struct cache_name *name, unsigned stamps,
                       uint64_t age_us)
{
    for (int i = STAMP_ADDED; i <= STAMP_REMOVED; i++) {
        struct lease *suppression = name->leases[CACHE_LEASE_SUPPRESS_ADDS + i];
        if (stamps >> i & 1 && suppression && suppression->is_wanted &&
            cache->leases.core->now_us - suppression->used_us >= age_us) {
            lease_give_back(&cache->leases, suppression, false);
        }
    }
}

static bool is_wanted(const struct cache_name *name, int kind)
{
    return name->leases[kind] && name->leases[kind]->is_wanted;
}

/* A name lease has turned out too narrow (K7), so its directory is leased after all. */
static void widen(struct core_cache *cache, struct cache_name *name)
{
    struct lease *wide = name->parent->leases[CACHE_LEASE_DIRECTORY];
    if (wide) {
        wide->is_optional = wide->is_avoided = false;
        lease_want(&cache->leases, wide);
    }
}

static bool fill(struct core_cache *cache, struct cairn_kept *entry, struct cache_name *name,
                 uint64_t turn, unsigned flags, uint64_t now_us)
{
    set_now(cache, now_us);
    flags |= flags & CAIRN_KEEP_ABSENT ? CAIRN_KEEP_NONE_BELOW : 0;
    unsigned below = flags & (CAIRN_KEEP_NONE_BELOW | CAIRN_KEEP_SOME_BELOW);
    bool is_current = is_calm(name, below | 1 << STAMP_SELF, turn) && /* K2 */
                      (name->written < turn || flags & CAIRN_KEEP_WRITTEN);
    bool is_valid = is_current && was_linearizable(cache, turn) &&
                    valid_until(cache, name, turn, flags, now_us) > 0;
    if (!(flags & (CAIRN_KEEP_ABSENT | ENTRY_IS_READING))) {
        name->exists = ++cache->leases.turns; /* K3 */
    } else if (is_valid && flags & CAIRN_KEEP_ABSENT && !name->leases[CACHE_LEASE_SUPPRESS_ADDS]) {
        name->exists = 0;
    }
    if (!(flags & ENTRY_IS_READING)) {
        note_seen(cache, name, flags & CAIRN_KEEP_ABSENT ? PRESENCE_ABSENT : PRESENCE_PRESENT,
                  turn);
    }
    if (name->open[STAMP_SELF] > 0) {
        leases_hurry(&cache->leases); /* until the change is closed, each use costs a read */
    }
    if (!is_valid && below != 0 && is_wanted(name, CACHE_LEASE_NAME)) {
        widen(cache, name);
    }
    if (!is_valid) {
        unsuppress(cache, name, below, SUPPRESSION_MIN_US);
        return false;
    }
    core_cache_forget(cache, entry);
    *entry = (struct cairn_kept){
        .next = name->entries, .link = &name->entries, .name = name, .turn = turn, .flags = flags
    };
    if (entry->next) {
        entry->next->link = &entry->next;
    }
    name->entries = entry;
    count_entry(name, 1);
    name->filled = later(name->filled, turn);
    update_idle(cache, name);
    return true;
}

bool core_cache_fill(struct core_cache *cache, struct cairn_kept *entry, struct span path,
                     uint64_t turn, unsigned flags, uint64_t now_us)
{
    struct cache_name *name = name_of(cache, path, true);
    if (!name && path.size <= LIMIT_KEY_BYTES) { /* K3 cannot be upheld for running listings */
        leases_break(&cache->leases);
    }
    return name && fill(cache, entry, name, turn, flags, now_us);
}

uint64_t core_cache_turn(struct core_cache *cache)
{
    return ++cache->leases.turns;
}

uint64_t core_cache_begin(struct core_cache *cache, struct cairn_kept *entry, struct span path,
                          uint64_t now_us)
{
    uint64_t turn = core_cache_turn(cache);
    core_cache_acquire(cache, cache_lease_parent(path), CAIRN_KEEP_DIRECTORY, NULL, NULL, now_us);
    if (!core_cache_fill(cache, entry, path, turn, ENTRY_IS_READING, now_us)) {
        return 0;
    }
    /* What the caller derived from the entry's earlier data may still need any recall. */
    entry->flags |= CAIRN_KEEP_NONE_BELOW | CAIRN_KEEP_SOME_BELOW;
    return turn;
}

bool core_cache_came(struct core_cache *cache, struct cairn_kept *entry, uint64_t turn,
                     unsigned flags, uint64_t now_us)
{
    return entry->name && entry->turn == turn &&
           fill(cache, entry, entry->name, turn, flags, now_us);
}

struct cairn_kept *core_cache_find(struct core_cache *cache, struct span path)
{
    const struct cache_name *name = name_of(cache, path, false);
    return name ? name->entries : NULL;
}

/* --- Complete directories */

bool core_cache_complete(struct core_cache *cache, struct span path, uint64_t turn, uint64_t now_us)
{
    struct cache_name *directory = directory_of(cache, path, true);
    if (!directory || directory->incomplete > turn || !was_linearizable(cache, turn) ||
        covered_until(cache, directory, CACHE_LEASE_DIRECTORY, turn, 0, now_us) == 0) {
        return false;
    }
    directory->complete = later(directory->complete, turn);
    LIST_FOR(at, &directory->children)
    {
        struct cache_name *name = container_of(at, struct cache_name, sibling);
        if (name->seen_turn < turn) {
            note_seen(cache, name, PRESENCE_ABSENT, turn);
        }
        if (name->exists < turn && name->written < turn &&
            !name->leases[CACHE_LEASE_SUPPRESS_ADDS] &&
            is_calm(name, 1 << STAMP_SELF | 1 << STAMP_ADDED, turn)) {
            name->exists = 0;
        }
    }
    return true;
}

static struct cache_name *find_complete(struct core_cache *cache, struct span path, uint64_t now_us)
{
    struct cache_name *directory = directory_of(cache, path, false);
    bool is_complete = directory && covered_until(cache, directory, CACHE_LEASE_DIRECTORY,
                                                  directory->complete, 0, now_us) > 0;
    return is_complete ? directory : NULL;
}

bool core_cache_is_absent(struct core_cache *cache, struct span path, uint64_t now_us)
{
    struct span parent = cache_lease_parent(path);
    struct cache_name *directory = find_complete(cache, parent, now_us);
    if (!directory || parent.size == path.size) {
        return false;
    }
    /* Under a partial lease, the listing omitted the names that the user may not read. */
    if (covered_until(cache, directory, CACHE_LEASE_DIRECTORY, directory->complete,
                      CAIRN_KEEP_WRITTEN, now_us) == 0) {
        return false;
    }
    struct span component = span_of(path.data + parent.size, path.size - parent.size);
    const struct cache_name *name = child_of(cache, directory, component, false);
    return !name || name->exists == 0;
}

bool core_cache_names(struct core_cache *cache, struct span path, cairn_keep_visit visit, void *arg,
                      uint64_t now_us)
{
    struct cache_name *directory = find_complete(cache, path, now_us);
    if (!directory) {
        return false;
    }
    LIST_FOR(at, &directory->children)
    {
        const struct cache_name *name = container_of(at, struct cache_name, sibling);
        if (name->exists != 0) {
            bool is_known = name->entries && core_cache_left_us(cache, name->entries, now_us) > 0;
            visit(arg, name->component, name->size, is_known ? name->entries : NULL);
        }
    }
    return true;
}

/* --- Leases */

static struct lease *get_lease(struct core_cache *cache, struct cache_name *name, int kind,
                               struct span path)
{
    if (!name->leases[kind]) {
        struct cache_lease_item item = { (uint8_t)kind, path };
        name->leases[kind] = lease_new(&cache->leases, item);
    }
    if (name->leases[kind]) {
        name->leases[kind]->name = name;
        update_idle(cache, name);
    }
    return name->leases[kind];
}

/* Returns the widest wanted tree lease on the directory or above it, or NULL. */
static struct lease *find_tree(const struct cache_name *directory)
{
    struct lease *tree = NULL;
    for (; directory; directory = directory->parent) {
        tree = is_wanted(directory, CACHE_LEASE_TREE) ? directory->leases[CACHE_LEASE_TREE] : tree;
    }
    return tree;
}

static int await(struct core_cache *cache, struct lease *lease, void (*done)(void *arg), void *arg,
                 uint64_t now_us)
{
    /* If it is valid, all is in doubt. */
    bool is_valid = lease_end_us(&cache->leases, lease, UINT64_MAX, now_us) > now_us;
    return is_valid ? CAIRN_KEEP_HELD : lease_wait(&cache->leases, lease, done, arg);
}

int core_cache_acquire(struct core_cache *cache, struct span path, enum cairn_keep_scope scope,
                       void (*done)(void *arg), void *arg, uint64_t now_us)
{
    if (!cache_lease_is_directory(path) || (unsigned)scope > CAIRN_KEEP_TREE) {
        return ERR_USAGE;
    }
    set_now(cache, now_us);
    struct cache_name *directory = directory_of(cache, path, true);
    for (int kind = (int)scope; directory && kind >= CACHE_LEASE_DIRECTORY; kind--) {
        if (covered_until(cache, directory, kind, UINT64_MAX, 0, now_us) > 0) {
            return CAIRN_KEEP_HELD;
        }
        struct lease *lease = find_tree(directory);
        lease = lease ? lease : get_lease(cache, directory, kind, path);
        if (lease) {
            lease->is_optional = lease->is_avoided = false;
        }
        if (lease && lease_want(&cache->leases, lease)) {
            return await(cache, lease, done, arg, now_us);
        }
    }
    return directory ? ERR_UNAVAILABLE : ERR_NO_MEMORY;
}

/* Returns a wanted lease on the directory or above it. NULL: that is avoided, or not to be had. */
static struct lease *want_unless_shared(struct core_cache *cache, struct cache_name *directory,
                                        struct span path)
{
    struct lease *lease = find_tree(directory);
    lease = lease ? lease : get_lease(cache, directory, CACHE_LEASE_DIRECTORY, path);
    if (!lease || lease->is_avoided) {
        return NULL;
    }
    lease->is_optional |= !lease->is_wanted;
    return lease_want(&cache->leases, lease) ? lease : NULL;
}

/* Returns the wanted lease on the name, or NULL if it is not to be had. */
static struct lease *want_name(struct core_cache *cache, struct cache_name *name)
{
    uint8_t marker[LIMIT_KEY_BYTES + 1];
    struct span own = span_of(marker, write_marker(name, marker));
    struct lease *lease = get_lease(cache, name, CACHE_LEASE_NAME, own);
    return lease && lease_want(&cache->leases, lease) ? lease : NULL;
}

int core_cache_acquire_name(struct core_cache *cache, struct span path, bool is_directory,
                            void (*done)(void *arg), void *arg, uint64_t now_us)
{
    set_now(cache, now_us);
    struct cache_name *name = name_of(cache, path, true);
    if (!name) {
        return path.size > LIMIT_KEY_BYTES ? ERR_USAGE : ERR_NO_MEMORY;
    }
    if (covered_until(cache, name->parent, CACHE_LEASE_DIRECTORY, UINT64_MAX, 0, now_us) > 0) {
        return CAIRN_KEEP_HELD;
    }
    struct lease *lease = want_unless_shared(cache, name->parent, cache_lease_parent(path));
    const struct lease *wide = name->parent->leases[CACHE_LEASE_DIRECTORY];
    /* Most names in a contended directory are files, for which a name lease would be in vain. */
    bool is_promising = is_directory || (wide && now_us >= wide->barred_until_us);
    if (!lease && is_promising && path.size < LIMIT_KEY_BYTES) {
        lease = want_name(cache, name);
    }
    if (lease &&
        lease_covers_until(cache, lease, &(struct datum){ UINT64_MAX, now_us, 0, name }) > now_us) {
        return CAIRN_KEEP_HELD;
    }
    return lease ? await(cache, lease, done, arg, now_us) : ERR_UNAVAILABLE;
}

/* A contended lease is remembered until it has been unused for a minute. */
static bool prefers_name_lease(const struct core_cache *cache, const struct cache_name *name)
{
    const struct lease *wide = name->parent->leases[CACHE_LEASE_DIRECTORY];
    return is_wanted(name, CACHE_LEASE_NAME) ||
           (wide && wide->is_contended && cache->leases.count < KEY_LEASES_MAX);
}

bool core_cache_acquire_key(struct core_cache *cache, struct span key, uint64_t now_us)
{
    set_now(cache, now_us);
    struct cache_name *name = key.size < LIMIT_KEY_BYTES ? name_of(cache, key, true) : NULL;
    if (!name) {
        return false;
    }
    if (valid_until(cache, name, UINT64_MAX, 0, now_us) > 0) {
        return true;
    }
    if (prefers_name_lease(cache, name)) {
        want_name(cache, name);
    } else {
        core_cache_acquire(cache, cache_lease_parent(key), CAIRN_KEEP_DIRECTORY, NULL, NULL,
                           now_us);
    }
    return false;
}

void core_cache_acquire_ahead(struct core_cache *cache, struct span path, uint64_t now_us)
{
    set_now(cache, now_us);
    struct cache_name *directory = directory_of(cache, path, true);
    if (directory) {
        want_unless_shared(cache, directory, path);
    }
}

static void on_returning(struct leases *leases, struct lease *lease)
{
    struct core_cache *cache = cache_of(leases);
    struct cache_name *directory = lease ? lease->name : cache->root;
    bool is_tree = !lease || lease->kind == CACHE_LEASE_TREE;
    /* Nothing that the caller still uses was derived from a lease that is unused for long. */
    bool is_used = !lease || leases->core->now_us < lease->used_us + 10 * CACHE_LEASE_US;
    if (lease && lease->kind == CACHE_LEASE_NAME) {
        if (is_used) {
            drop(cache, lease->name, 1 << STAMP_SELF, false);
        }
        return;
    }
    if (is_used) {
        drop_children(cache, directory, is_tree, lease ? lease->wanted : 0);
        unsigned below = is_tree ? CAIRN_KEEP_NONE_BELOW | CAIRN_KEEP_SOME_BELOW : 0; /* K4 */
        drop(cache, directory, below | CAIRN_KEEP_MARKER, false);
    }
    LIST_FOR(at, &directory->children)
    {
        unsuppress(cache, container_of(at, struct cache_name, sibling), is_tree ? 0 : UINT_MAX, 0);
    }
}

static void on_freeing(struct leases *leases, struct lease *lease)
{
    if (cache_lease_is_suppression(lease->kind)) { /* changes may have gone unreported until now */
        lease->name->changed[lease->kind - CACHE_LEASE_SUPPRESS_ADDS] = ++leases->turns;
        drop(cache_of(leases), lease->name, 1u << (lease->kind - CACHE_LEASE_SUPPRESS_ADDS), false);
        leases_end_drops(leases);
    }
    CHECK(lease->name->leases[lease->kind] == lease); /* K6: a lease keeps its name */
    lease->name->leases[lease->kind] = NULL;
    update_idle(cache_of(leases), lease->name);
}

/* --- Changes */

static uint64_t decay_hits(struct cache_name *directory, uint64_t now_us)
{
    uint64_t periods = (now_us - directory->hits_us) / HITS_HALF_LIFE_US;
    directory->hits_us += periods * HITS_HALF_LIFE_US;
    directory->hits = periods < 64 ? directory->hits >> periods : 0;
    return directory->hits;
}

void core_cache_note_hits(struct core_cache *cache, struct span path, uint32_t count,
                          uint64_t now_us)
{
    struct cache_name *directory = directory_of(cache, cache_lease_parent(path), false);
    set_now(cache, now_us);
    if (directory) {
        directory->hits = decay_hits(directory, cache->leases.core->now_us) + count;
    }
}

static void add_load(struct core_cache *cache, struct cache_name *name, int kind, uint32_t weight)
{
    struct lease *lease = is_wanted(name, kind) ? name->leases[kind] : NULL;
    if (!lease) {
        return;
    }
    /* Each replica of a key sends its own recall. */
    uint64_t nodes = later(1, (uint64_t)__builtin_popcountll(lease->nodes));
    uint32_t replicas = cache->leases.core->topology->replicas;
    nodes = replicas > 0 && replicas < nodes ? replicas : nodes;
    lease->load += weight;
    lease->waited_us += cache->leases.recall_us;
    /* At a steady rate, the sum has the hits of one to two seconds. */
    uint64_t hits = decay_hits(name, cache->leases.core->now_us) / 2;
    bool pays = lease->load <= nodes * RECALL_WEIGHT * hits &&
                lease->waited_us <= nodes * LEASE_RECALL_BUDGET_US;
    if (lease->load > nodes * RECALL_WEIGHT * cache->recalls_max && !pays) {
        cache->leases.stats.contended++;
        lease->is_contended = true;
        lease_give_back(&cache->leases, lease, true);
    }
}

/* Counts a recall against the leases of the name's directory. Asks the nodes not to report further
 * changes below the name, unless a tree lease needs them anyway. */
static void note_recall(struct core_cache *cache, struct cache_name *name, unsigned stamps,
                        struct span below)
{
    /* From a distance, fewer recalls use up the writers' patience. */
    uint64_t recall_us = cache->leases.options.round_trip_max_us == 0 ? cache->leases.recall_us : 0;
    uint64_t cost = recall_us * RECALL_WEIGHT * RECALLS_MAX / LEASE_RECALL_BUDGET_US;
    uint32_t weight = (uint32_t)later(RECALL_WEIGHT, cost);
    add_load(cache, name->parent, CACHE_LEASE_TREE, weight);
    if (stamps & 1 << STAMP_SELF) {
        add_load(cache, name->parent, CACHE_LEASE_DIRECTORY, weight);
        add_load(cache, name, CACHE_LEASE_DIRECTORY, weight); /* it covers the marker */
        add_load(cache, name, CACHE_LEASE_TREE, weight);
        add_load(cache, name, CACHE_LEASE_NAME, weight);
        return;
    }
    for (int i = STAMP_ADDED; i <= STAMP_REMOVED; i++) {
        int kind = CACHE_LEASE_SUPPRESS_ADDS + i;
        if (!(stamps >> i & 1) || !is_wanted(name->parent, CACHE_LEASE_DIRECTORY) ||
            is_wanted(name, kind) || find_tree(name)) {
            continue;
        }
        struct lease *suppression = get_lease(cache, name, kind, below);
        if (suppression) {
            suppression->drop_id = cache->leases.issued + 1;
            lease_want(&cache->leases, suppression);
        }
        add_load(cache, name->parent, CACHE_LEASE_DIRECTORY, suppression ? 1 : weight);
    }
}

/* The time of the directory `name` changes. That recall is *idle* if the directory is not cached.
 * The lease on its parent is given up for name leases once its idle recalls have cost more than
 * reading the parent's entries again would. */
static void note_time_recall(struct core_cache *cache, struct cache_name *name)
{
    bool is_idle = name->open[STAMP_SELF] == 0 && /* else another replica was first */
                   (!name->entries || name->entries->flags & ENTRY_IS_READING) &&
                   !is_wanted(name, CACHE_LEASE_DIRECTORY) && !find_tree(name);
    struct lease *lease = name->parent->leases[CACHE_LEASE_DIRECTORY];
    if (is_idle && lease && lease->is_wanted &&
        ++lease->idle_recalls > IDLE_RECALLS_MIN + name->parent->entry_count) {
        cache->leases.stats.contended++;
        lease->is_avoided = true;
        lease_give_back(&cache->leases, lease, true);
    }
}

/* The same for the tree leases above a changed name that is not cached. Otherwise the mount that
 * has created a shared directory would be recalled for every file in it, as long as it runs. */
static void note_tree_recall(struct core_cache *cache, const struct cache_name *name)
{
    if (name->open[STAMP_SELF] > 0 || name->entries) {
        return;
    }
    for (const struct cache_name *above = name->parent; above; above = above->parent) {
        struct lease *lease = above->leases[CACHE_LEASE_TREE];
        if (is_wanted(above, CACHE_LEASE_TREE) &&
            ++lease->idle_recalls > (uint64_t)cache->recalls_max + above->tree_entry_count) {
            cache->leases.stats.contended++;
            lease_give_back(&cache->leases, lease, true);
        }
    }
}

static void stamp(struct core_cache *cache, struct cache_name *name, unsigned stamps,
                  struct change *change)
{
    for (int i = 0; i < STAMPS; i++) {
        if (!(stamps >> i & 1)) {
            continue;
        }
        CHECK(change->by >= 0 || name->open[i] > 0);
        name->open[i] += (uint32_t)change->by;
        if (change->by > 0 || change->is_void) {
            continue;
        }
        if (change->is_own && i == STAMP_SELF) {
            name->changed[i] = later(name->changed[i], name->written);
            name->written = ++cache->leases.turns;
        } else {
            name->changed[i] = ++cache->leases.turns;
        }
    }
    if (change->by > 0 && change->is_setattr && stamps == 1 << STAMP_SELF && cache->outdated) {
        outdate(cache, name, change->is_own);
    } else if (change->by > 0) {
        drop(cache, name, stamps, change->is_own);
    }
    name->drop_id = change->by == 0 ? change->drop_id : name->drop_id;
    change->drop_id = later(change->drop_id, name->drop_id);
    update_idle(cache, name);
}

/* Opens or closes a change at all names along its path. Returns false if out of memory. */
static bool apply(struct core_cache *cache, struct cache_lease_item item, struct change *change)
{
    /* A path that ends in a slash has a last, empty name, which stands for the marker alone. */
    struct cache_name *name = name_of(cache, item.path, change->by > 0);
    size_t end = item.path.size;
    bool is_marker = cache_lease_is_directory(item.path);
    bool is_found = name != NULL;
    change->is_setattr = item.kind & CACHE_LEASE_ATTRIBUTES;
    for (int up = 0; name && name->parent; end -= name->size + 1u, name = name->parent, up++) {
        bool is_self = up <= is_marker && !(item.kind & CACHE_LEASE_BELOW);
        unsigned stamps = is_self ? 1 << STAMP_SELF : item.kind & CACHE_LEASE_CHANGES;
        if (up == 0 && is_marker) {
            stamp(cache, name, is_self ? stamps : 0, change);
            if (item.kind & CACHE_LEASE_PREFIX) {
                stamp(cache, name->parent, 1 << STAMP_ALL, change);
            }
            if (item.kind & CACHE_LEASE_PREFIX && change->by > 0) {
                drop_children(cache, name->parent, true, 0);
            }
            continue;
        }
        if (change->by > 0 && !change->is_own && change->is_setattr && is_self && is_marker) {
            note_time_recall(cache, name);
        }
        if (change->by > 0 && !change->is_own && is_self) {
            note_tree_recall(cache, name);
        }
        note_change(cache, name, item.kind & CACHE_LEASE_CHANGES, is_self, change);
        stamp(cache, name, stamps, change);
        if (change->by > 0 && stamps != 1 << STAMP_REMOVED) {
            name->exists = ++cache->leases.turns; /* K3 */
        }
        if (change->by > 0 && !change->is_own) {
            note_recall(cache, name, stamps, span_of(item.path.data, end + 1));
        }
    }
    return is_found;
}

static bool on_change(struct leases *leases, struct cache_lease_item item, int by)
{
    return apply(cache_of(leases), item, &(struct change){ .by = by });
}

void core_cache_dropped(struct core_cache *cache, uint64_t drop_id, uint64_t now_us)
{
    set_now(cache, now_us);
    leases_confirm(&cache->leases, drop_id);
    if (cache->writes.count > 0) {
        call_wake(cache->leases.core, &cache->leases.core->window, UINT64_MAX);
    }
}

/* --- Own writes */

static bool add_key(struct core_cache *cache, struct own_write *write, struct span key,
                    enum cairn_verb verb)
{
    struct cache_lease_item item = { verb == CAIRN_DELETE ? CACHE_LEASE_REMOVES : CACHE_LEASE_ADDS,
                                     key };
    item.kind |= verb == CAIRN_SETATTR ? CACHE_LEASE_ATTRIBUTES : 0;
    bool has_room = name_of(cache, key, true) &&
                    buf_try_reserve(&write->items, cache->leases.core->gate, 3 + key.size);
    if (has_room) {
        cache_lease_append_item(&write->items, item);
    }
    return has_room;
}

static bool add_keys(struct core_cache *cache, struct own_write *write,
                     const struct operation *operation)
{
    if (operation->verb != CORE_TXN) {
        return add_key(cache, write, operation->key, operation->verb);
    }
    struct batch_item item;
    for (struct span rest = operation->value; batch_next(&rest, &item);) {
        if (batch_writes(&item) && !add_key(cache, write, item.key,
                                            item.kind == BATCH_DELETE ? CAIRN_DELETE : CAIRN_PUT)) {
            return false;
        }
    }
    return true;
}

static void apply_write(struct core_cache *cache, const struct own_write *write,
                        struct change *change)
{
    struct cache_lease_item item;
    for (struct span rest = buf_span(&write->items); cache_lease_next_item(&rest, &item);) {
        CHECK(apply(cache, item, change));
    }
}

static void free_write(struct own_write *write)
{
    if (write) {
        buf_fini(&write->items);
        mem_free(write);
    }
}

int core_cache_begin_write(struct core_cache *cache, const struct operation *operation)
{
    struct leases *leases = &cache->leases;
    if (!leases->options.drop_own || leases->is_ending || operation->is_staged ||
        operation->space != CAIRN__V1__SPACE__KEYS) {
        return 0;
    }
    struct own_write *write = hashtab_find(&cache->writes, operation->number);
    if (!write) {
        write = MEM_TRY_NEW(leases->core->gate, struct own_write);
        if (!write || !add_keys(cache, write, operation) ||
            !hashtab_try_reserve(&cache->writes, leases->core->gate)) {
            free_write(write);
            return ERR_NO_MEMORY;
        }
        hashtab_put(&cache->writes, operation->number, write);
        struct change change = { .by = 1, .is_own = true };
        cache->has_drops = false;
        apply_write(cache, write, &change);
        write->drop_id = change.drop_id;
        if (cache->has_drops && !leases_end_drops(leases)) {
            write->drop_id = leases->issued;
            apply_write(cache, write,
                        &(struct change){ .is_void = true, .drop_id = write->drop_id });
        }
    }
    return write->drop_id <= leases->confirmed ? 0 : ERR_BUSY; /* K5 */
}

void core_cache_end_write(struct core_cache *cache, const struct operation *operation, int status)
{
    struct own_write *write = hashtab_take(&cache->writes, operation->number);
    if (!write) {
        return;
    }
    bool is_open = operation->may_have_happened || operation->flight_count > 0;
    bool is_unknown = status == ERR_UNKNOWN_OUTCOME ||
                      (is_open && !err_is_answer(status) && status != ERR_ABORTED);
    struct change change = { .by = -1, .is_own = true, .is_void = status != 0 && !is_unknown };
    apply_write(cache, write, &change);
    free_write(write);
    if (is_unknown) { /* It may still land. The new grants wait for it, or the nodes recall it. */
        cache->leases.exempt_from = later(cache->leases.exempt_from, operation->number + 1);
        leases_break(&cache->leases);
    }
}

/* --- Opening and closing */

int core_cache_open(struct core *core, const struct cairn_keep_options *options,
                    struct core_cache **out)
{
    static const struct lease_events events = { on_change, on_returning, on_freeing, prune };
    if (core->keep || !options->events.drop || !options->events.dropped) {
        return ERR_USAGE;
    }
    struct core_cache *cache = MEM_TRY_NEW(core->gate, struct core_cache);
    struct cache_name *root = MEM_TRY_NEW(core->gate, struct cache_name);
    if (!cache || !root || !leases_init(&cache->leases, core, &events, options)) {
        mem_free(cache);
        mem_free(root);
        return ERR_NO_MEMORY;
    }
    cache->root = root;
    root->hash = core_random(core); /* so that nobody can choose names that collide */
    list_init(&root->children);
    list_init(&cache->idle);
    core_cache_tune(cache, RECALLS_MAX, IDLE_MAX);
    core->keep = *out = cache;
    return 0;
}

void core_cache_tune(struct core_cache *cache, uint32_t recalls_max, uint32_t idle_max)
{
    cache->recalls_max = recalls_max;
    cache->idle_max = idle_max;
}

void core_cache_stats(const struct core_cache *cache, struct cairn_keep_stats *out, uint64_t now_us)
{
    *out = cache->leases.stats;
    LIST_FOR(at, &cache->leases.all)
    {
        const struct lease *lease = container_of(at, struct lease, link);
        out->leases += !cache_lease_is_suppression(lease->kind) &&
                       lease_end_us(&cache->leases, lease, UINT64_MAX, now_us) > now_us;
    }
}

void core_cache_end(struct core_cache *cache, uint64_t now_us)
{
    set_now(cache, now_us);
    leases_end(&cache->leases);
    call_wake(cache->leases.core, &cache->leases.core->window, UINT64_MAX);
}

void core_cache_disown(struct core_cache *cache)
{
    leases_disown(&cache->leases);
}

void core_cache_close(struct core_cache *cache)
{
    if (!cache) {
        return;
    }
    struct core *core = cache->leases.core;
    struct cache_name *name;
    struct own_write *write;
    uint64_t key;
    core->keep = NULL;
    call_wake(core, &core->window, UINT64_MAX);
    leases_fini(&cache->leases);
    for (size_t at = 0; (name = hashtab_next(&cache->names, &at, &key));) {
        for (struct cairn_kept *entry = name->entries; entry; entry = entry->next) {
            entry->name = NULL;
        }
        mem_free(name);
    }
    for (size_t at = 0; (write = hashtab_next(&cache->writes, &at, &key));) {
        free_write(write);
    }
    hashtab_fini(&cache->names);
    hashtab_fini(&cache->writes);
    mem_free(cache->root);
    mem_free(cache);
}
