/* A hash table of partial aggregates, by group. Nodes add rows and pack the table. Clients merge
 * the packed tables, and add the rows that nodes did not aggregate.
 *
 * A group may appear more than once: a sum that would exceed 64 bits starts another partial result.
 * The caller has to combine partial results anyway, because the table is emptied when it is full. */
#ifndef QUERY_QUERY_GROUPS_H
#define QUERY_QUERY_GROUPS_H

#include "base/hashchain.h"
#include "query/query_program.h"

/* The state of one aggregate. */
struct query_cell {
    uint64_t count;           /* rows, or values that are not null */
    struct query_value value; /* their sum, minimum or maximum; null for a count, or without values */
};

struct query_group {
    struct query_group *next; /* the next younger one */
    struct hashchain_node node;
    struct span key; /* the packed values of the program's `groups` */
    struct query_cell cells[];
};

struct query_groups {
    const struct query_program *program;
    struct arena arena; /* the groups, and the texts that they refer to */
    struct hashchain by_key; /* the youngest partial result of each key */
    struct query_group *first, *last;
    size_t bytes; /* the memory in use, roughly */
};

void query_groups_init(struct query_groups *groups, const struct query_program *program,
                       struct mem_gate *gate);
/* Frees all groups. The table is empty afterwards, and may be used again. */
void query_groups_fini(struct query_groups *groups);

/* Adds a row, given the values of its fields. Returns false, and changes nothing, if a text is
 * longer than LIMIT_QUERY_TEXT_BYTES or there is no memory. */
bool query_groups_add_row(struct query_groups *groups, const struct query_value *values);

size_t query_groups_packed_size(const struct query_groups *groups);
void query_groups_pack(const struct query_groups *groups, uint8_t *out);
/* Adds packed groups. Returns 0, ERR_PROTOCOL or ERR_NO_MEMORY; some may be added before an
 * error. */
int query_groups_merge(struct query_groups *groups, struct span packed);

#endif
