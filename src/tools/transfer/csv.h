/* CSV as people and spreadsheets write it (RFC 4180, and what is near it): rows of cells, which may stand in quotes. */
#ifndef TOOLS_CSV_H
#define TOOLS_CSV_H

#include "base/bytes.h"
#include "base/err.h"
#include "tools/cli/ctl_input.h"

struct csv {
    struct input *input;
    char separator;
    bool skips_spaces; /* in front of cells: the caller has seen that they are no part of them */
    uint64_t line;     /* where the row began, from 1 */
    uint64_t next;     /* where the next one does */
    size_t count;      /* cells of the row */
    size_t capacity;
    size_t *ends;      /* where each ends in `bytes`; the next begins there */
    struct buf bytes;
};

/* Behind input_open. Takes the separator from the first line: what it has most of. A line "sep=;" says it, and is left out. */
void csv_begin(struct csv *csv, struct input *input);
/* The next row that isn't empty: 1; 0: no more; ERR_USAGE with a text that names the line. Cells are UTF-8. */
int csv_next(struct csv *csv, struct err *err);
static inline struct span csv_cell(const struct csv *csv, size_t at)
{
    size_t from = at > 0 ? csv->ends[at - 1] : 0;
    return at < csv->count ? span_of(csv->bytes.data + from, csv->ends[at] - from) : span_of(NULL, 0);
}
void csv_fini(struct csv *csv);

/* Appends a cell, in quotes where it needs them. */
void csv_write(struct buf *out, struct span cell);

#endif
