/* Runs a program over a sequence of scan entries: judges each, and then aggregates or ranks it.
 * A node has one run for each page, and a client one for the whole scan. */
#ifndef QUERY_QUERY_RUN_H
#define QUERY_QUERY_RUN_H

#include "query/query_groups.h"
#include "query/query_row.h"
#include "query/query_top.h"
#include "wire/scan_page.h"

struct query_run {
    struct query_row row;
    struct query_groups groups;
    struct query_top top;
    uint32_t displaced; /* of the last entry; see query_top_offer */
};

/* `bound` is as in query_top_init. `gate` may be NULL. */
void query_run_init(struct query_run *run, const struct query_program *program, struct span bound,
                    struct mem_gate *gate);
void query_run_fini(struct query_run *run);

/* Returns QUERY_NO if the entry need not be passed on, because it does not match, is now part of a
 * group, or is not among the first N. Large values, hard links and directories are undecided. */
enum query_verdict query_run_feed(struct query_run *run, const struct scan_page_entry *entry,
                                  uint32_t tag);

#endif
