/* The node's side of cache leases. docs/concepts/caching.md explains why these rules are enough.
 *
 * A *holder* is a client that caches what it reads and holds leases on directories. When a log
 * entry changes a name in such a directory, the node sends the holder a *recall*. The replicas on
 * this node do not acknowledge the entry until the holder has dropped the name from its cache, or
 * has been silent for CACHE_LEASE_US. Each replica has a *gate* that holds back such entries.
 *
 * H1 Recalls are issued when an entry enters the local log, before the replica can count it as
 *    durable (replica_durable). An acknowledgement is never withdrawn.
 * H2 A client that acquires a lease is notified when all entries that were already in the logs are
 *    committed or replaced (request/verb_promise.c). Only those entries caused no recall.
 * H3 A recall is *settled* when this node knows that its entry is committed or replaced. Until then
 *    the holder must not cache its names, because it might read the old values.
 * H4 If there is no memory or room for a recall, the node stops renewing the holder's lease, and
 *    the entry waits until that lease has expired.
 *
 * node/lease_grace.h handles the leases that the node's previous process granted.
 *
 * The node embeds one struct cache_leases, which owns the holders and recalls. replica.c calls the
 * lease_gate functions as entries enter the log and become durable. request/verb_promise.c serves
 * the clients with cache_leases_renew and the holder functions. */
#ifndef REPLICA_CACHE_LEASES_H
#define REPLICA_CACHE_LEASES_H

#include "base/hashtab.h"
#include "base/list.h"
#include "base/cache_lease.h"
#include "env/env.h"
#include "raft/raft.h"

struct holder;

/* Holds back the entries of one replica. It is embedded in struct replica. */
struct lease_gate {
    struct list recalls; /* unsettled recalls, by log index */
    const struct raft *raft;
    uint64_t barred_from; /* H4: the first blocked entry; 0: none */
    uint64_t barred_until_us;
    struct list link; /* in cache_leases->barred */
};

struct cache_leases {
    struct env *env;
    /* Called when entries that the gate held back may now be acknowledged. */
    void (*opened)(void *ctx, struct lease_gate *gate);
    void *ctx;

    struct list holders;
    size_t holder_count;
    size_t recall_count;
    struct hashtab directories; /* number of holders, by hash of the directory */
    struct list barred;
    /* metrics: recalls issued; leases that expired with a recall unanswered */
    uint64_t asked, lapsed;
};

enum {
    CACHE_LEASES_HOLDERS_MAX = 1024,
    CACHE_LEASES_DIRECTORIES_MAX = 16384, /* per holder; also limits muted names */
    CACHE_LEASES_RECALLS_MAX = 65536,     /* unsettled recalls of all holders */
};

/* A request that waits for a holder's recalls. The request layer owns it. `holder` becomes NULL
 * when the holder ends. */
struct holder_question {
    struct holder *holder;
};

struct holder {
    struct list link;
    /* The client's id, and a random id for its current period of uninterrupted lease. */
    uint64_t id, reign;
    uint64_t rights; /* identifies its read permissions */
    uint64_t until_us;
    uint64_t refused_until_us; /* no renewal before this time; 0: not refused */
    /* Recalls by number. One stays until it is settled and that is reported to the holder. */
    struct list recalls;
    uint64_t last, sent, settled;
    struct hashtab directories, muted;
    struct holder_question *question; /* NULL: none */
};

void cache_leases_init(struct cache_leases *cache_leases, struct env *env,
                       void (*opened)(void *ctx, struct lease_gate *gate), void *ctx);
void cache_leases_fini(struct cache_leases *cache_leases);
static inline bool cache_leases_has_holders(const struct cache_leases *cache_leases)
{
    return cache_leases->holder_count > 0;
}
/* Ends expired leases and unblocks the entries that waited for them. Call it on every tick. */
void cache_leases_tick(struct cache_leases *cache_leases);

/* --- Replicas */

void lease_gate_init(struct lease_gate *gate, const struct raft *raft);
void lease_gate_fini(struct lease_gate *gate, struct cache_leases *cache_leases);
/* Notes that the entries from `first` on were replaced or removed. */
void lease_gate_cut(struct lease_gate *gate, uint64_t first);
/* Issues the recalls for an entry that enters the log. */
void lease_gate_recall(struct lease_gate *gate, struct cache_leases *cache_leases, uint64_t index,
                       struct span payload);
/* Returns the first entry that must not be acknowledged yet, or UINT64_MAX if there is none. */
uint64_t lease_gate_first(struct lease_gate *gate);

/* --- Holders */

/* Returns NULL if the holder is unknown or its lease has expired. */
struct holder *cache_leases_find(struct cache_leases *cache_leases, uint64_t id);
/* Starts or renews a holder's lease. A new period (`reign`) begins if the lease has expired, or if
 * `reign` or `rights` differs. Returns 0, ERR_NO_MEMORY, or ERR_BUSY if the holder is refused for a
 * while or there are too many holders. */
int cache_leases_renew(struct cache_leases *cache_leases, uint64_t id, uint64_t reign,
                       uint64_t rights, struct holder **out);
/* Notes that the holder has dropped the names of all recalls up to this number. */
void holder_dropped(struct cache_leases *cache_leases, struct holder *holder, uint64_t number);
/* Stops recalls of this name for writes to keys below it. */
void holder_mute(struct cache_leases *cache_leases, struct holder *holder, uint64_t name);
/* Adds a directory to the holder's lease. Returns 0, ERR_LIMIT or ERR_NO_MEMORY. */
int holder_hold(struct cache_leases *cache_leases, struct holder *holder, struct span directory);
void holder_leave(struct cache_leases *cache_leases, struct holder *holder, struct span directory);
/* Ends the lease, because the holder has dropped everything or is no longer waited for. May free
 * the holder. */
void holder_end(struct cache_leases *cache_leases, struct holder *holder);
/* Whether there are recalls that have not been sent yet. */
static inline bool holder_has_news(const struct holder *holder)
{
    return holder->sent < holder->last;
}
/* Writes the name hashes of unsent recalls, u64 each and as many as fit, and marks those recalls as
 * sent. Returns the number of names. */
size_t holder_take_recalls(struct holder *holder, uint8_t *names, size_t max);
/* Returns the number up to which all recalls are settled (H3), and frees those recalls. */
uint64_t holder_settled(struct cache_leases *cache_leases, struct holder *holder);

#endif
