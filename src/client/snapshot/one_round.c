/* Decides whether tentative scans need a validation; see one_round.h. */
#include "client/snapshot/one_round.h"

/* Returns the position of the node's mark, or the number of marks if it has none. */
static size_t find_mark(const struct ring_marks *marks, uint64_t node_id)
{
    size_t at = 0;
    while (at < marks->count && marks->items[at].node_id != node_id) {
        at++;
    }
    return at;
}

void one_round_begin(const struct core *core, struct one_round *reads)
{
    if (core->ring_marks) {
        reads->marks = *core->ring_marks; /* O1 */
    }
}

void one_round_ask(const struct core *core, const struct one_round *reads, uint64_t node_id,
                   Cairn__V1__ScanRequest *request)
{
    request->client_confirms = true;
    request->known_terms = quorum_known_version(core, node_id);
    request->wants_instant = reads->wants_instant && reads->count == 0 &&
                             request->n_groups == core->topology->partition_count - 1;
    const struct ring_marks *marks = &reads->marks;
    size_t at = find_mark(marks, node_id);
    if (at < marks->count && !reads->needs_validation) {
        request->ring_id = marks->items[at].ring_id;
        request->ring_offset = marks->items[at].offset;
    }
}

static void keep_mark(struct core *core, struct ring_mark mark)
{
    if (!core->ring_marks) {
        core->ring_marks = MEM_TRY_NEW(core->gate, struct ring_marks);
    }
    struct ring_marks *marks = core->ring_marks;
    if (!marks) {
        return;
    }
    size_t at = find_mark(marks, mark.node_id);
    if (at == LIMIT_NODES) { /* some of those nodes have left the cluster */
        at = marks->count = 0;
    }
    marks->count += at == marks->count;
    marks->items[at] = mark;
}

/* Returns false if the page's partitions cannot be confirmed with those of the earlier pages. */
static bool add_answer(struct core *core, struct one_round *reads, struct arena *arena,
                       const Cairn__V1__ScanResponse *response)
{
    struct quorum_round *round = &reads->round;
    size_t at = 0;
    while (at < round->count && round->answers[at].node_id != response->terms->node_id) {
        at++;
    }
    if (at == round->count) {
        struct group_set *groups = at < LIMIT_NODES ? arena_try_alloc(arena, sizeof *groups) : NULL;
        if (!groups) {
            return false;
        }
        *groups = (struct group_set){ 0 };
        reads->to_confirm[at] = groups;
        quorum_add(core, round, response->terms);
    }
    bool is_added = round->answers[at].version == response->terms->version;
    for (size_t i = 0; is_added && i < response->n_to_confirm; i++) {
        is_added = group_set_add(reads->to_confirm[at], response->to_confirm[i]);
    }
    return is_added;
}

void one_round_note_page(struct core *core, struct one_round *reads, struct arena *arena,
                         const Cairn__V1__ScanResponse *response)
{
    if (reads->count++ == 0) {
        reads->has_instant = response->is_instant;
    }
    if (!response->terms) {
        reads->needs_validation = true;
        return;
    }
    keep_mark(core, (struct ring_mark){ response->terms->node_id, response->ring_id,
                                        response->ring_offset });
    if (!add_answer(core, reads, arena, response) || !response->is_unchanged) { /* O2 */
        reads->needs_validation = true;
    }
}

void one_round_note_get(struct one_round *reads)
{
    reads->count++;
    reads->needs_validation = true;
}

enum core_exactness one_round_judge(struct core *core, struct one_round *reads)
{
    struct quorum_round *round = &reads->round;
    bool is_exact = !reads->needs_validation;
    quorum_count(core, round);
    /* The node of such a first page has confirmed all partitions, and its terms have not changed. */
    size_t confirmed = reads->has_instant ? 1 : 0;
    for (size_t i = confirmed; is_exact && i < round->count; i++) {
        struct group_set groups = *reads->to_confirm[i];
        is_exact = quorum_confirm(core, round, round->answers[i], &groups); /* O3 */
    }
    if (is_exact) {
        return CORE_EXACT_AT_OPEN;
    }
    return reads->has_instant && reads->count == 1 ? CORE_EXACT_AT_READ : CORE_INEXACT; /* O4 */
}
