/* The node's side of cache leases. docs/internals/safety.md#cache-leases explains why these rules
 * suffice.
 *
 * A *holder* is a client that caches what it reads and holds leases on names, directories or trees.
 * When a log entry changes a key under a lease, the node sends the holder a *recall*. The replicas
 * on this node do not acknowledge the entry until the holder has dropped the name from its cache,
 * or has been silent for CACHE_LEASE_US. Each replica has a *gate* that holds back such entries.
 *
 * H1 Recalls are issued when an entry enters the local log, before the replica can count it as
 *    durable (replica_durable). An acknowledgement is never withdrawn.
 * H2 A client that acquires a lease is notified when all entries that were already in the logs are
 *    committed or replaced (request/cache/verb_cache_lease.c). Only those entries caused no recall.
 * H3 A recall is *settled* when this node knows that its entries are committed or replaced. Until
 *    then the holder must not cache its names, because it might read the old values.
 * H4 If there is no memory or room for a recall, the node stops renewing the holder's lease, and
 *    the entry waits until that lease has expired.
 * H5 A holder gets no recall for the writes of its exempt session, or for keys that it may not read.
 * H6 The node ends a holder's leases early only when the holder says that it has dropped everything.
 * H7 After the node has confirmed a group's members to a holder, it neither proposes nor
 *    acknowledges a change of that group's members for CACHE_LEASE_US.
 *
 * The node embeds one struct cache_leases, which owns the holders and recalls. cache_leases.c keeps
 * the holders and the index of their leases. lease_gate.c turns entries into recalls.
 * request/cache/verb_cache_lease.c serves the clients. node/lease_grace.h handles restarts.
 *
 * A node grants 256 leases on one directory and 16,384 on its names, and serves 4096 holders of
 * each user. Further clients read without caching. Once a holder has 128 unsettled recalls, the
 * node merges new ones into one prefix for each partition.
 *
 * Replicas acknowledge by log index, so an entry that waits also holds up the later entries of its
 * partition. A holder is *overdue* when it has owed a request or an acknowledgement for 0.1 s. A
 * primary parks writes under an overdue holder's leases instead of proposing them. A write that
 * arrives before the holder is overdue does hold up its partition.
 *
 * A client that needs more than 0.3 s for a recall, or lets a write wait until the lease expires,
 * gets no lease for ten seconds.
 *
 * The metrics holders_asked, holders_lapsed, leases_granted and lease_renewals count what happens
 * at a node, and cairn_keep_stats what happens at a client. */
#ifndef REPLICA_CACHE_LEASES_H
#define REPLICA_CACHE_LEASES_H

#include "base/cache_lease.h"
#include "base/hashtab.h"
#include "base/list.h"
#include "base/mem.h"
#include "env/env.h"
#include "raft/raft.h"
#include "store/command.h"

enum {
    CACHE_LEASES_SHARERS_MAX = 256, /* leases on one directory */
    CACHE_LEASES_NAMES_MAX = 16384, /* name leases in one directory; a write there visits all */
    CACHE_LEASES_DIRECTORIES_MAX =
        16384, /* leases of one holder; it may have twice as many suppressions */
    /* Once a holder has this many unsettled recalls, further ones are merged into prefixes. */
    CACHE_LEASES_EXACT_MAX = 128,
    CACHE_LEASES_RECALLS_MAX = 1 << 18, /* unsettled recalls of all holders */
    /* A holder is *overdue* if it has owed an acknowledgement or a request for this long. */
    CACHE_LEASES_OVERDUE_US = 100 * 1000,
    CACHE_LEASES_QUIET_SLOTS = 256,
};

/* Holds back the entries of one replica. It is embedded in struct replica. */
struct lease_gate {
    struct list recalls;  /* all that refer to its entries */
    struct list blocking; /* those that are not acknowledged, by their first index */
    struct list stagings; /* struct staged_prefixes, oldest first */
    const struct raft *raft;
    uint64_t last_index;  /* no recall refers to a later entry */
    uint64_t barred_from; /* H4, H7: the first blocked entry; 0: none */
    uint64_t barred_until_us;
    uint64_t members_fixed_until_us; /* H7; 0: the members were never confirmed */
    struct list link; /* in cache_leases->barred */
};

struct cache_leases {
    struct env *env;
    /* Called when entries that the gate held back may now be acknowledged. */
    void (*opened)(void *ctx, struct lease_gate *gate);
    void *ctx;

    struct hashtab holders;     /* by id */
    struct hashtab directories; /* struct leased_directory, by the hash of its path */
    uint32_t count_by_size[LIMIT_KEY_BYTES + 1]; /* of those paths; 0 saves a lookup */
    struct list news;                            /* holders that may have something to be sent */
    struct list barred;
    size_t live_count, overdue_count, recall_count;
    bool is_handing_back; /* the node is stopping */
    uint64_t visits;
    /* Remembers suppressions that all holders of a directory have, each mixed with quiet_salt. The
     * salt changes whenever one of them may no longer be true. */
    uint64_t quiet[CACHE_LEASES_QUIET_SLOTS], quiet_salt;
    /* metrics: recalls issued; leases that expired while a write waited; leases granted; renewals */
    uint64_t asked, lapsed, granted, renewed;
};

struct leased_directory {
    struct list leases[CACHE_LEASE_TREE + 1]; /* struct granted_lease, by kind */
    struct list names;                        /* the name leases in it */
    uint32_t count, name_count;
    uint16_t size;
    uint8_t path[];
};

struct granted_lease {
    struct list link;
    struct leased_directory *directory;
    struct holder *holder;
    uint64_t name_hash; /* of a name lease; otherwise 0 */
    bool is_partial;    /* holder->readable decides which keys it covers */
};

/* A request that waits for a holder's recalls. The request layer owns it. `holder` becomes NULL
 * when the holder ends. */
struct holder_question {
    struct holder *holder;
};

struct holder {
    /* The client's id, and a random id for its current period of uninterrupted lease. */
    uint64_t id, incarnation;
    uint64_t sequence; /* of its latest request */
    uint64_t rights;   /* identifies its read permissions */
    uint64_t *share;   /* counts its user's holders, and is decremented at its end; NULL: none */
    /* For partial leases: the key ranges that it may read, as pairs of items (first key, end). */
    struct buf readable;
    struct session_id session; /* H5: its writes from number exempt_from on; 0: none */
    uint64_t exempt_from;
    uint64_t until_us;         /* 0: it has ended, and the record only remembers a refusal */
    uint64_t refused_until_us; /* no new lease before this time */
    uint64_t seen_us;          /* when it last sent a request or was answered */
    bool is_ending;            /* H6: it is asked to drop everything, and is not renewed */
    bool is_overdue, has_delayed;
    /* Recalls by number: before their acknowledgement, and from then until they are settled. */
    struct list open, dropped;
    uint32_t recall_count;
    uint64_t last, sent, ever_sent, settled;
    uint64_t visit;               /* the last key for which it was found */
    struct hashtab leases;        /* by the path's hash plus the kind */
    struct hashtab suppressed;    /* by cache_leases_suppression */
    struct list in_news;
    struct holder_question *question; /* NULL: none */
};

void cache_leases_init(struct cache_leases *cache_leases, struct env *env,
                       void (*opened)(void *ctx, struct lease_gate *gate), void *ctx);
void cache_leases_fini(struct cache_leases *cache_leases);
static inline bool cache_leases_has_holders(const struct cache_leases *cache_leases)
{
    return cache_leases->live_count > 0;
}
/* Ends expired leases and unblocks the entries that waited for them. Call it on every tick. */
void cache_leases_tick(struct cache_leases *cache_leases);
/* Asks all holders to hand their leases back, and grants no more. */
void cache_leases_hand_back(struct cache_leases *cache_leases);

/* --- Holders (cache_leases.c) */

/* Returns NULL if the holder is unknown or its lease has expired. */
struct holder *cache_leases_find(struct cache_leases *cache_leases, uint64_t id);
/* Starts or renews a holder's lease. A new period begins if the lease has expired or `incarnation`
 * differs. A holder that is slow or has other `rights` than before is not renewed, but gets
 * is_ending. Returns 0, ERR_NO_MEMORY, or ERR_BUSY if the holder is refused for a while. The caller
 * bounds the number of holders. */
int cache_leases_renew(struct cache_leases *cache_leases, uint64_t id, uint64_t incarnation,
                       uint64_t rights, struct holder **out);
/* Adds a lease or a suppression, or removes it if the kind has CACHE_LEASE_RETURN. Returns 0,
 * ERR_LIMIT or ERR_NO_MEMORY. */
int holder_change(struct cache_leases *cache_leases, struct holder *holder,
                  struct cache_lease_item item, bool is_partial);
/* Returns the key in holder->suppressed for a name's hash and CACHE_LEASE_ADDS or _REMOVES. */
static inline uint64_t cache_leases_suppression(uint64_t name_hash, uint8_t change)
{
    return name_hash | (change == CACHE_LEASE_REMOVES);
}
/* Sets is_ending. */
void holder_hand_back(struct cache_leases *cache_leases, struct holder *holder);
/* Ends the lease, because the holder has dropped everything or is no longer waited for. May free
 * the holder. */
void holder_end(struct cache_leases *cache_leases, struct holder *holder);
static inline bool holder_has_news(const struct holder *holder)
{
    return holder->sent < holder->last || holder->is_ending;
}
static inline void holder_note_news(struct cache_leases *cache_leases, struct holder *holder)
{
    if (!list_is_linked(&holder->in_news)) {
        list_append(&cache_leases->news, &holder->in_news);
    }
}

/* --- Recalls (lease_gate.c) */

void lease_gate_init(struct lease_gate *gate, const struct raft *raft);
void lease_gate_fini(struct lease_gate *gate, struct cache_leases *cache_leases);
/* Notes that the entries from `first` on were replaced or removed. */
void lease_gate_truncate(struct lease_gate *gate, uint64_t first);
/* Issues the recalls for an entry that enters the log. */
void lease_gate_recall(struct lease_gate *gate, struct cache_leases *cache_leases, uint64_t index,
                       const struct blob *payload);
/* Holds back that entry if it changes the group's members (H7). */
void lease_gate_hold_members(struct lease_gate *gate, struct cache_leases *cache_leases,
                             uint64_t index, const struct blob *payload);
/* Returns the first entry that must not be acknowledged yet, or UINT64_MAX if there is none. */
uint64_t lease_gate_first(struct lease_gate *gate);
/* Whether this command would have to wait for an overdue holder. The primary then parks it instead
 * of proposing it, because all later entries of the partition would wait too. */
bool lease_gate_would_stall(struct lease_gate *gate, struct cache_leases *cache_leases,
                            const struct blob *payload);

/* Appends unsent recalls to `out` as items, and marks them as sent.
 * Returns false if out of memory. */
bool holder_take_recalls(struct cache_leases *cache_leases, struct holder *holder, struct buf *out);
/* Notes that the holder has dropped the names of all recalls up to this number. */
void holder_dropped(struct cache_leases *cache_leases, struct holder *holder, uint64_t number);
/* Returns the number up to which all recalls are settled (H3), and frees those recalls. With
 * is_ended, it frees all acknowledged recalls. */
uint64_t holder_settled(struct cache_leases *cache_leases, struct holder *holder, bool is_ended);
/* Returns for how long the holder has left a recall unacknowledged, or 0. */
uint64_t holder_owed_us(const struct cache_leases *cache_leases, const struct holder *holder);

#endif
