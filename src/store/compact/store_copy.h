/* Copies all databases of an LMDB environment into another one, while the source is being written.
 *
 * The copy proceeds in *rounds*, each of which reads one transaction of the source. The first round
 * appends every pair, which fills the target's pages completely. A later round writes only what
 * differs from the previous round's transaction. After a round, the target equals that state.
 *
 * It knows nothing about the contents of the databases. Each gets the same handle (MDB_dbi) in the
 * target as it has in the source, so the handles in the store stay valid when the target takes the
 * source's place. No handle of the source may be closed meanwhile.
 *
 * Records are copied with their checksums, so a damaged record stays recognizable. After each
 * round, every database must have as many keys in the copy as in the store. With an LMDB other than
 * 0.9, a round compares all keys (store_shared_pages.c), so the last one holds the flushes for
 * longer.
 *
 * Thread: the flush thread, or the loop while no job uses the copy. */
#ifndef STORE_COMPACT_STORE_COPY_H
#define STORE_COMPACT_STORE_COPY_H

#include "store/store_private.h"

enum { COPY_KEY_BYTES = 511 }; /* LMDB's limit, also for the names of databases */

struct copy_key {
    size_t size; /* 0: before all keys */
    uint8_t bytes[COPY_KEY_BYTES];
};

/* Zero it, and set the first two. */
struct store_copy {
    struct store_map source;
    MDB_env *target;          /* empty at first; the caller's */
    struct buf databases;     /* struct copy_database, by name */
    MDB_txn *before, *now;    /* of the previous round and of this one; NULL: there is none */
    bool is_in_round;
    size_t at;                /* the database that is being copied */
    struct copy_key from;     /* its first key that is still to be compared */
    uint64_t entries;         /* that the first round has copied of it */
    uint64_t finished_bytes;  /* the source's size of the databases before it */
    uint64_t done_bytes;      /* how much of the source the first round has covered */
    uint64_t round_bytes;     /* the work of this round so far, in the unit of a step */
};

/* Does about `bytes` of work in one transaction of the target. It begins a round if none is under
 * way, and clears is_in_round at its end. ERR_BUSY: the source has other databases than at first.
 * After any error the copy is of no use. */
int store_copy_step(struct store_copy *copy, uint64_t bytes, struct err *err);
/* Whether the target equals the source's newest state. */
bool store_copy_is_current(const struct store_copy *copy);
/* Ends its transactions. It may be called again. */
void store_copy_fini(struct store_copy *copy);

/* --- store_shared_pages.c */

/* Advances *from past keys whose page both transactions share, and which are therefore the same in
 * both. It reads no leaf. Returns 1 if it has advanced, 2 if all remaining keys are the same, and 0
 * if it cannot tell. `name` is the database's. */
int store_skip_shared(const struct store_map *map, MDB_txn *before, MDB_txn *now, const char *name,
                      struct copy_key *from);

#endif
