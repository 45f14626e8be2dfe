/* Reads and writes CSV: RFC 4180, plus the common variants that people and spreadsheets produce.
 *
 * table.c is the caller. To read, it calls csv_begin, then csv_next for each row and csv_cell for
 * its cells, and csv_fini at the end. The struct borrows the input and holds only the current row,
 * so a cell is valid until the next csv_next. An unclosed quote, text after a closing quote, or
 * invalid UTF-8 is an error and is never repaired by guessing. */
#ifndef TOOLS_CSV_H
#define TOOLS_CSV_H

#include "base/bytes.h"
#include "base/err.h"
#include "tools/cli/ctl_input.h"

struct csv {
    struct input *input;
    char separator;
    bool skips_spaces;  /* set by the caller to drop leading spaces of cells */
    uint64_t from_line; /* set by the caller to skip the rows that start before this line */
    uint64_t line;      /* line on which the current row starts, from 1 */
    uint64_t next;      /* line on which the next row starts */
    size_t count;       /* cells in the row */
    size_t capacity;
    size_t *ends; /* end offset of each cell in `bytes` */
    struct buf bytes;
};

/* Call it after input_open. The separator is whichever of comma, semicolon and tab is most frequent
 * in the first line. A first line such as "sep=;" sets it explicitly, and is skipped. */
void csv_begin(struct csv *csv, struct input *input);
/* Reads the next non-empty row. Returns 1, 0 at the end, or ERR_USAGE with a text that names the
 * line. Cells are UTF-8. */
int csv_next(struct csv *csv, struct err *err);
static inline struct span csv_cell(const struct csv *csv, size_t at)
{
    size_t from = at > 0 ? csv->ends[at - 1] : 0;
    return at < csv->count ? span_of(csv->bytes.data + from, csv->ends[at] - from)
                           : span_of(NULL, 0);
}
void csv_fini(struct csv *csv);

/* Appends a cell, with quotes if it needs them. */
void csv_write(struct buf *out, struct span cell);

#endif
