/* What this node has promised to clients that keep what they read (*holders*): its replicas here give no vote for an entry that changes a name in a
 * folder which the holder holds before he has dropped what he kept of that name, or was not heard of for CACHE_LEASE_US. docs/concepts/caching.md says why that is enough.
 *
 *   H1  An entry is asked about when it comes into the log here, before its replica can count it as durable (replica_durable). A vote that was given stays.
 *   H2  Who begins to hold a folder hears when every entry that was in the logs before is committed, or replaced (request/verb_promise.c): only
 *       those were not asked about.
 *   H3  An ask is *settled* when its entry is committed, as known here, or replaced. Until then the holder keeps nothing of its names: he might read what was.
 *   H4  What there is no memory or room to ask is waited for: the holder isn't heard any more, and the entry counts when his time is over.
 *
 * Whether the process before this one had promised something says a file; see node/lease_grace.c. */
#ifndef REPLICA_CACHE_LEASES_H
#define REPLICA_CACHE_LEASES_H

#include "base/hashtab.h"
#include "base/list.h"
#include "base/cache_lease.h"
#include "env/env.h"
#include "raft/raft.h"

struct holder;

/* Of one replica: embedded in it. */
struct lease_gate {
    struct list asks;       /* by index, those that aren't settled */
    const struct raft *raft;
    uint64_t barred_from;   /* H4: entries from there on, 0: none */
    uint64_t barred_until_us;
    struct list link;       /* in promises->barred */
};

struct cache_leases {
    struct env *env;
    /* Entries may count that had to wait. */
    void (*opened)(void *ctx, struct lease_gate *gate);
    void *ctx;

    struct list holders;
    size_t holder_count;
    size_t ask_count;
    struct hashtab folders; /* by promise_folder: how many hold it */
    struct list barred;
    uint64_t asked, lapsed; /* for people: asks; those that were not answered in time */
};

enum {
    CACHE_LEASES_HOLDERS_MAX = 1024,
    CACHE_LEASES_DIRECTORIES_MAX = 16384, /* of one holder; muted names likewise */
    CACHE_LEASES_ASKS_MAX = 65536,    /* of all, not settled */
};

/* What waits for news of a holder; the request layer's. holder: NULL when he isn't there any more. */
struct holder_question {
    struct holder *holder;
};

struct holder {
    struct list link;
    uint64_t id, reign;   /* his; of the time for which he was here without a break */
    uint64_t rights;      /* what he may read, as a number */
    uint64_t until_us;
    uint64_t refused_until_us; /* 0: he is not refused */
    struct list asks;     /* by number; with those that are not settled, or whose end he wasn't told */
    uint64_t last, told, settled;
    struct hashtab folders, muted;
    struct holder_question *question; /* NULL: none */
};

void cache_leases_init(struct cache_leases *cache_leases, struct env *env, void (*opened)(void *ctx, struct lease_gate *gate), void *ctx);
void cache_leases_fini(struct cache_leases *cache_leases);
static inline bool cache_leases_has_holders(const struct cache_leases *cache_leases)
{
    return cache_leases->holder_count > 0;
}
/* Ends what is over. To be called with every tick. */
void cache_leases_tick(struct cache_leases *cache_leases);

/* --- Replicas */

void lease_gate_init(struct lease_gate *gate, const struct raft *raft);
void lease_gate_fini(struct lease_gate *gate, struct cache_leases *cache_leases);
/* Entries from `first` on are replaced, or gone. */
void lease_gate_cut(struct lease_gate *gate, uint64_t first);
/* An entry comes into the log. */
void lease_gate_ask(struct lease_gate *gate, struct cache_leases *cache_leases, uint64_t index, struct span payload);
/* The first entry that must not count yet; UINT64_MAX: none. */
uint64_t lease_gate_first(struct lease_gate *gate);

/* --- Holders */

/* NULL: he isn't here, or his time is over. */
struct holder *cache_leases_find(struct cache_leases *cache_leases, uint64_t id);
/* He was heard. Begins a new reign where the last one is over, or is another than `reign`. ERR_BUSY: he is refused for a while, or there are too many;
 * ERR_NO_MEMORY. */
int cache_leases_hear(struct cache_leases *cache_leases, uint64_t id, uint64_t reign, uint64_t rights, struct holder **out);
/* He has dropped what he was asked for up to this number. */
void holder_dropped(struct cache_leases *cache_leases, struct holder *holder, uint64_t number);
/* He isn't to be asked when this name is touched below. */
void holder_mute(struct cache_leases *cache_leases, struct holder *holder, uint64_t name);
/* ERR_LIMIT, ERR_NO_MEMORY. */
int holder_hold(struct cache_leases *cache_leases, struct holder *holder, struct span folder);
void holder_leave(struct cache_leases *cache_leases, struct holder *holder, struct span folder);
/* His time is over: he has dropped everything, or will not be waited for. */
void holder_end(struct cache_leases *cache_leases, struct holder *holder);
/* There is something that he wasn't told. */
static inline bool holder_has_news(const struct holder *holder)
{
    return holder->told < holder->last;
}
/* Names of what he is to drop, as they travel, and counts them as told; as many as fit. */
size_t holder_tell(struct holder *holder, uint8_t *names, size_t max);
/* All up to this number is settled (H3). */
uint64_t holder_settled(struct cache_leases *cache_leases, struct holder *holder);

#endif
