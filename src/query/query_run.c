/* Runs a program; see query_run.h. */
#include "query/query_run.h"

void query_run_init(struct query_run *run, const struct query_program *program, struct span bound,
                    struct mem_gate *gate)
{
    query_row_init(&run->row, program, gate);
    query_groups_init(&run->groups, program, gate);
    query_top_init(&run->top, program, bound, gate);
}

void query_run_fini(struct query_run *run)
{
    query_row_fini(&run->row);
    query_groups_fini(&run->groups);
    query_top_fini(&run->top);
}

enum query_verdict query_run_feed(struct query_run *run, const struct scan_page_entry *entry,
                                  uint32_t tag)
{
    const struct query_program *program = run->row.program;
    run->displaced = QUERY_NO_TAG;
    if (entry->flags & SCAN_PAGE_ATTRIBUTES && !query_can_read(&entry->attributes)) {
        return QUERY_UNDECIDED;
    }
    enum query_verdict verdict = query_row_judge(&run->row, entry->key, entry->value);
    if (verdict != QUERY_YES) {
        return verdict;
    }
    if (query_program_aggregates(program)) {
        return query_groups_add_row(&run->groups, run->row.values) ? QUERY_NO : QUERY_YES;
    }
    if (program->top > 0 &&
        !query_top_offer(&run->top, entry->key, run->row.values, tag, &run->displaced)) {
        return QUERY_NO;
    }
    return QUERY_YES;
}
