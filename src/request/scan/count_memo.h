/* A cache of key counts, so that counting a range again only walks the partitions that have changed
 * since. A "question" is a range and a key shape. Its "memo" holds one answer per replica.
 *
 * An answer is valid for one state of a replica, identified by a struct store_view. It is therefore
 * as exact as a new walk, both for the current state and for a read snapshot of the same state. All
 * answers in a memo cover the range up to the same bound, as those of a page do (count_page.h).
 *
 * count_page.c is the only user. It gets a memo with count_memos_take, tries count_memo_find for
 * each replica, and stores the result of a walk with count_memo_set. The node's struct requests
 * owns the cache, and a memo has its own copy of the question. Without memory for a memo, the scan
 * counts uncached. */
#ifndef REQUEST_COUNT_MEMO_H
#define REQUEST_COUNT_MEMO_H

#include <stdbool.h>

#include "base/bytes.h"
#include "base/mem.h"
#include "store/store.h"

struct count_memos;
struct count_memo;

struct count_question {
    struct span from, to; /* empty means unbounded */
    struct span shape;    /* wire/key_shape.h */
    size_t shape_from;
};

struct count_tally {
    uint64_t keys, bytes;
};

struct count_memos *count_memos_new(void);
void count_memos_free(struct count_memos *memos); /* NULL allowed */

/* Returns the memo for this question and number of replicas, and creates it if necessary, which may
 * evict the least recently used one. The memo is borrowed until the next call. Returns NULL if out
 * of memory. */
struct count_memo *count_memos_take(struct count_memos *memos, struct mem_gate *gate,
                                    const struct count_question *question, size_t replica_count);
/* Returns the key up to which the answers count, or an empty span for the end of the question's
 * range. The span is borrowed until the bound moves. */
struct span count_memo_bound(const struct count_memo *memo);
/* Sets a new bound and discards all answers. */
void count_memo_move_bound(struct count_memo *memo, struct span bound);
bool count_memo_find(const struct count_memo *memo, size_t replica, const struct store_view *view,
                     struct count_tally *out);
void count_memo_set(struct count_memo *memo, size_t replica, const struct store_view *view,
                    const struct count_tally *tally);

#endif
