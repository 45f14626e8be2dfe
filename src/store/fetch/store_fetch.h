/* Keeps the event loop from waiting for data that is not in memory.
 *
 * A caller brackets an *attempt* with store_fetch_begin and store_fetch_end. Within it, a read asks
 * the page cache about each page before LMDB touches it. A missing page is noted, and the read
 * fails with ERR_COLD. store_fetch_end lets a thread *fetch* all that was noted, and then calls the
 * waiter, which begins again with all its checks.
 *
 *   F1  The threads only read ranges of files into the page cache. They have no LMDB transaction
 *       and return no data, so a compaction or a growing map need not wait for them.
 *   F2  ERR_COLD occurs only within an attempt, and only if store_fetch_end then waits. It says
 *       nothing about the data, and never leaves the node.
 *   F3  Every other read blocks: outside an attempt, if LMDB's layout is unknown, if there is no
 *       memory to note a page, or after STORE_FETCH_STALLS attempts that got no further. So a page
 *       that cannot be read, or is evicted again and again, makes nobody wait for ever.
 *   F4  store_apply returns ERR_COLD only while it may also return ERR_NO_MEMORY: the entry is not
 *       applied, and must be tried again.
 *
 * Some small reads are made outside attempts: LMDB's list of databases, settings, the oldest entry of
 * history, and the notes of replaced large values. Regular use tends to keep them in memory.
 *
 * Asking costs a system call, so a store asks only while it is *wary*: for ten seconds after a miss
 * or a major fault of the loop, and for the first reads after a rest. A busy node whose data is
 * cached pays only for a look at its count of faults every millisecond. */
#ifndef STORE_STORE_FETCH_H
#define STORE_STORE_FETCH_H

#include "store/store.h"

enum { ERR_COLD = -1000 };        /* not in tbl/errors.def, because no client ever sees it */
enum { STORE_FETCH_STALLS = 12 }; /* each level of a tree can take one */

/* Embed it. Zeroed is idle. */
struct store_wait {
    void (*ready)(struct store_wait *wait); /* called from an event of its own */
    struct fetch *fetch;                    /* NULL unless it is waiting */
    uint32_t tries;                         /* attempts in a row that had to wait */
    uint32_t stalls;                        /* the last of them that got no further */
    uint64_t most_hits;                     /* reads that the best of them found in memory */
};

static inline bool store_is_awaited(const struct store_wait *wait)
{
    return wait->fetch != NULL;
}
/* `ready` is not called afterwards. Closing the store does this for all waiters. */
void store_wait_cancel(struct store_wait *wait);

/* Attempts do not nest, so answer no request within one. It cancels an earlier wait. */
void store_fetch_begin(struct store *store, struct store_wait *wait);
/* Returns whether a read has missed. If so, wait->ready will be called. */
bool store_fetch_end(struct store *store);

/* --- Within an attempt */

/* What the attempt's cursors are likely to read together. It decides how far they read ahead. */
struct store_forecast {
    size_t cursors;
    size_t records;
    size_t value_bytes; /* the cursors also stop at this size; 0: they read no values */
    bool is_bulk;       /* many such attempts will follow, and each page is needed only once */
};
void store_fetch_forecast(struct store *store, const struct store_forecast *forecast);

bool store_fetch_has_missed(const struct store *store);
/* Forgets the misses so far, because the caller can do without that data. */
void store_fetch_forgo(struct store *store);

/* Whether the next two functions would do anything. */
bool store_fetch_is_wary(struct store *store);
/* These note what a get of the key, or applying the entry, would miss among the records. One fetch
 * can then serve many reads. */
void store_fetch_key(struct store_replica *replica, struct span key);
void store_fetch_entry(struct store_replica *replica, const struct blob *payload);

#endif
