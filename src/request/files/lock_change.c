/* See lock_change.h. The lines that the user may not touch must be the same before and after. */
#include "request/files/lock_change.h"

#include <stdlib.h>

#include "base/lock_line.h"

enum { LINES_MAX = 10000 }; /* LOCK_TABLE_MAX of the mount */

static bool has_ended(const struct lock_change *change, uint64_t session)
{
    for (size_t i = 0; i < change->ended_count; i++) {
        if (change->ended[i] == session) {
            return true;
        }
    }
    return false;
}

static int compare_spans(const void *left, const void *right)
{
    return span_compare(*(const struct span *)left, *(const struct span *)right);
}

/* Stores the lines that the user may not touch, sorted. Returns their number, or -1. */
static long find_fixed(const struct lock_change *change, bool is_after, struct span *out)
{
    struct span table = is_after ? change->after : change->before;
    struct lock_line line;
    long count = 0;
    for (size_t i = 0; table.size > 0; i++) {
        if (i == LINES_MAX || !lock_line_take(&table, &line)) {
            return -1;
        }
        bool is_free = change->owns(change->owner, line.session)
                           ? !is_after || !line.needs_write
                           : !is_after && has_ended(change, line.session);
        if (!is_free && line.session != LOCK_WAITER_SESSION) {
            out[count++] = line.text;
        }
    }
    qsort(out, (size_t)count, sizeof *out, compare_spans);
    return count;
}

bool lock_change_is_allowed(const struct lock_change *change, struct mem_gate *gate)
{
    struct span *before = mem_try_alloc(gate, sizeof *before * 2 * LINES_MAX);
    if (!before) {
        return false;
    }
    struct span *after = before + LINES_MAX;
    long count = find_fixed(change, false, before);
    bool is_allowed = count >= 0 && find_fixed(change, true, after) == count;
    for (long i = 0; is_allowed && i < count; i++) {
        is_allowed = span_equal(before[i], after[i]);
    }
    mem_free(before);
    return is_allowed;
}
