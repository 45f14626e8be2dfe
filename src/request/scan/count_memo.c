/* The cache of key counts; see count_memo.h. It holds up to MEMOS_MAX questions and evicts the
 * least recently used one. */
#include "request/scan/count_memo.h"

#include <string.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/list.h"

enum { MEMOS_MAX = 64 }; /* enough for the pages of a large table, or many small tables */

struct count_answer {
    struct store_view view; /* view.applied is 0 if there is no answer */
    struct count_tally tally;
};

struct count_memo {
    struct list link;
    uint64_t asked;                 /* count_memos.asked at the last use */
    struct count_question question; /* its spans point into the bytes after `answers` */
    size_t bound_size;
    uint8_t bound[LIMIT_KEY_BYTES];
    size_t replica_count;
    struct count_answer answers[];
};

struct count_memos {
    struct list memos;
    size_t count;
    uint64_t asked;
};

struct count_memos *count_memos_new(void)
{
    struct count_memos *memos = MEM_NEW(struct count_memos);
    list_init(&memos->memos);
    return memos;
}

static void forget(struct count_memos *memos, struct count_memo *memo)
{
    list_remove(&memo->link);
    memos->count--;
    mem_free(memo);
}

void count_memos_free(struct count_memos *memos)
{
    while (memos && !list_is_empty(&memos->memos)) {
        forget(memos, container_of(memos->memos.next, struct count_memo, link));
    }
    mem_free(memos);
}

static bool is_same(const struct count_question *a, const struct count_question *b)
{
    return a->shape_from == b->shape_from && span_compare(a->from, b->from) == 0 &&
           span_compare(a->to, b->to) == 0 && span_compare(a->shape, b->shape) == 0;
}

static struct count_memo *find_oldest(const struct count_memos *memos)
{
    struct count_memo *oldest = container_of(memos->memos.next, struct count_memo, link);
    LIST_FOR(link, &memos->memos)
    {
        struct count_memo *memo = container_of(link, struct count_memo, link);
        oldest = memo->asked < oldest->asked ? memo : oldest;
    }
    return oldest;
}

static struct span keep(uint8_t **room, struct span bytes)
{
    uint8_t *at = *room;
    if (bytes.size > 0) {
        memcpy(at, bytes.data, bytes.size);
    }
    *room += bytes.size;
    return span_of(at, bytes.size);
}

struct count_memo *count_memos_take(struct count_memos *memos, struct mem_gate *gate,
                                    const struct count_question *question, size_t replica_count)
{
    LIST_FOR(link, &memos->memos)
    {
        struct count_memo *memo = container_of(link, struct count_memo, link);
        if (memo->replica_count == replica_count && is_same(&memo->question, question)) {
            memo->asked = ++memos->asked;
            return memo;
        }
    }
    size_t answers_bytes = replica_count * sizeof(struct count_answer);
    struct count_memo *memo =
        mem_try_zalloc(gate, sizeof *memo + answers_bytes + question->from.size +
                                 question->to.size + question->shape.size);
    if (!memo) {
        return NULL;
    }
    uint8_t *room = (uint8_t *)memo->answers + answers_bytes;
    memo->question.from = keep(&room, question->from);
    memo->question.to = keep(&room, question->to);
    memo->question.shape = keep(&room, question->shape);
    memo->question.shape_from = question->shape_from;
    memo->replica_count = replica_count;
    if (memos->count == MEMOS_MAX) {
        forget(memos, find_oldest(memos));
    }
    memo->asked = ++memos->asked;
    list_append(&memos->memos, &memo->link);
    memos->count++;
    return memo;
}

struct span count_memo_bound(const struct count_memo *memo)
{
    return span_of(memo->bound, memo->bound_size);
}

void count_memo_move_bound(struct count_memo *memo, struct span bound)
{
    CHECK(bound.size > 0 && bound.size <= sizeof memo->bound);
    memcpy(memo->bound, bound.data, bound.size);
    memo->bound_size = bound.size;
    memset(memo->answers, 0, memo->replica_count * sizeof memo->answers[0]);
}

bool count_memo_find(const struct count_memo *memo, size_t replica, const struct store_view *view,
                     struct count_tally *out)
{
    CHECK(replica < memo->replica_count);
    const struct count_answer *answer = &memo->answers[replica];
    if (view->applied == 0 || answer->view.applied != view->applied ||
        answer->view.replica != view->replica || answer->view.generation != view->generation) {
        return false;
    }
    *out = answer->tally;
    return true;
}

void count_memo_set(struct count_memo *memo, size_t replica, const struct store_view *view,
                    const struct count_tally *tally)
{
    CHECK(replica < memo->replica_count);
    memo->answers[replica] = (struct count_answer){ *view, *tally };
}
