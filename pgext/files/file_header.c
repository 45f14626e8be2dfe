/* file_header.c: decides which field of a CSV file's records each column reads.
 *
 * With header 'true', columns take the fields that have their names (header_name.h). If the first
 * record is not clearly the header, a later one that names more columns is taken, and the lines
 * above it are a title.
 *
 * I1: Columns are taken by position only if the header gives no sign of another order. */
#include "pgext/files/file_header.h"
#include "pgext/row/document.h"
#include "pgext/files/header_name.h"
#include "pgext/row/segment.h"

#include "miscadmin.h"

/* Gives each column the next field. Returns their number. */
static int map_by_position(const struct table *table, int *fields)
{
    int count = 0;

    for (int i = 0; i < table->column_count; i++) {
        fields[i] = table->columns[i].role == ROLE_FIELD ? count++ : -1;
    }
    return count;
}

/* Returns the number of columns that the record names. */
static int map_by_name(const struct table *table, const struct file_csv *csv, int *fields)
{
    const char **wanted = palloc(sizeof *wanted * table->column_count);

    for (int i = 0; i < table->column_count; i++) {
        wanted[i] = table->columns[i].role == ROLE_FIELD ? table->columns[i].field : NULL;
    }
    return header_name_match(wanted, table->column_count, file_csv_names(csv), csv->count, fields);
}

static bool uses_names(const struct table *table)
{
    return table->file_options->header == HEADER_NAMES ||
           table->file_options->header == HEADER_MATCH;
}

static char *quote_start(const char *text, int size)
{
    return key_quote(text, Min(size, 100));
}

/* Prefers the delimiter that shows the most column names, and then the right number of fields. */
static int score_delimiter(void *arg, const struct file_csv *csv)
{
    const struct table *table = arg;
    int *fields = palloc(sizeof *fields * (table->column_count + 1));
    int count = map_by_position(table, fields);
    int score = count == csv->count || (table->file_options->has_trailing_delimiter &&
                                        file_csv_has_trailing_delimiter(csv, count));

    return uses_names(table) ? score + 2 * map_by_name(table, csv, fields) : score;
}

/* --- Titles */

/* A record that may be the header. */
struct candidate {
    struct file_line record;
    int count, filled, named; /* its fields; those with text; those that name a column */
    bool is_comment;
};

static struct candidate assess(const struct table *table, const struct file_csv *csv,
                               const struct file_line *record)
{
    struct candidate candidate = { *record, .is_comment = file_csv_looks_like_comment(record) };

    if (record->problem == NULL) {
        candidate.count = csv->count;
        candidate.filled = file_csv_count_filled(csv);
        candidate.named = map_by_name(table, csv, palloc(sizeof(int) * table->column_count));
    }
    return candidate;
}

static bool is_clearly_header(const struct candidate *candidate, int column_count)
{
    return !candidate->is_comment &&
           (candidate->named == column_count ||
            (candidate->named > 1 && 2 * candidate->named > Min(column_count, candidate->count)));
}

/* Returns the first of the records above candidates[header] that could be a row, or NULL. */
static const struct candidate *find_row_above(const struct candidate *candidates, int header)
{
    for (const struct candidate *above = candidates; above < candidates + header; above++) {
        if (!above->is_comment && above->count == candidates[header].count &&
            2 * above->filled > candidates[header].filled) {
            return above;
        }
    }
    return NULL;
}

/* A row may happen to contain one column's name, so that is not enough to skip rows. */
static bool is_better(const struct candidate *candidates, int next, int best, int column_count)
{
    const struct candidate *candidate = &candidates[next];
    bool wins_tie = candidates[best].is_comment && !candidate->is_comment && candidate->named > 0;

    return candidate->named + wins_tie > candidates[best].named &&
           (find_row_above(candidates, next) == NULL ||
            (candidate->named > 1 && is_clearly_header(candidate, column_count)));
}

/* Returns the number of the header's line. layout->header is the record that `csv` has just read. */
static uint64 find_header(struct file_layout *layout, const struct table *table,
                          const struct file_csv *csv)
{
    struct candidate candidates[HEADER_RECORDS_MAX];
    const struct candidate *row;
    int column_count = layout->count_max, best = 0;
    struct file_line record;
    struct file_text text;
    struct file_csv ahead;

    candidates[0] = assess(table, csv, &layout->header);
    file_csv_look_ahead(csv, &ahead, &text);
    for (int i = 1; i < HEADER_RECORDS_MAX && !is_clearly_header(&candidates[best], column_count);
         i++) {
        file_csv_reopen(&ahead, score_delimiter, (void *)table);
        if (!file_csv_next(&ahead, &record)) {
            break;
        }
        candidates[i] = assess(table, &ahead, &record);
        best = is_better(candidates, i, best, column_count) ? i : best;
    }
    row = find_row_above(candidates, best);
    if (row != NULL) {
        layout->skipped =
            psprintf("it is the header, but line " UINT64_FORMAT " above it is %s",
                     row->record.number, quote_start(row->record.text, row->record.size));
    }
    return candidates[best].record.number;
}

/* --- Order */

static char *describe_order(const struct file_csv *csv, int field, const char *other)
{
    const char *name = file_csv_name(csv, &csv->fields[field]);

    return psprintf("field %d of the header is %s, which %s", field + 1,
                    quote_start(name, (int)strlen(name)), other);
}

/* Returns a text if the header has a column's name at another position than `fields` gives it. */
static const char *find_reordered(const struct table *table, const struct file_csv *csv,
                                  const int *fields)
{
    int *named = palloc(sizeof *named * table->column_count);

    map_by_name(table, csv, named);
    for (int i = 0; i < table->column_count; i++) {
        if (named[i] >= 0 && named[i] != fields[i]) {
            return describe_order(csv, named[i],
                                  psprintf("is column %d of the table", fields[i] + 1));
        }
    }
    return NULL;
}

/* As "Price" resembles unit_price. A single letter resembles nothing. */
static bool resembles(const char *a, const char *b)
{
    return strlen(a) > 1 && strlen(b) > 1 && (strstr(a, b) != NULL || strstr(b, a) != NULL);
}

static bool equals(const char *a, const char *b)
{
    return strcmp(a, b) == 0;
}

/* Returns the index of a name that fits one of `expected`, but not the one at its own position, and
 * sets *other to that one's index. Returns -1 if there is none. The lists have the same length. */
static int find_misplaced(const List *names, const List *expected,
                          bool (*fits)(const char *a, const char *b), int *other)
{
    ListCell *name, *own, *cell;

    forboth(name, names, own, expected)
    {
        CHECK_FOR_INTERRUPTS();
        if (fits(lfirst(name), lfirst(own))) {
            continue;
        }
        foreach (cell, expected) {
            if (fits(lfirst(name), lfirst(cell))) {
                *other = foreach_current_index(cell);
                return list_cell_number(names, name);
            }
        }
    }
    return -1;
}

static List *list_letters(const struct file_csv *csv)
{
    List *letters = NIL;

    for (int k = 0; k < csv->count; k++) {
        letters = lappend(letters, header_name_letters(file_csv_name(csv, &csv->fields[k])));
    }
    return letters;
}

/* The header has a field for each column, and names none. Returns NULL, or a sign of another order
 * (I1). */
static const char *check_guess(struct file_layout *layout, const struct table *table,
                               const struct file_csv *csv)
{
    List *names = list_letters(csv), *columns = NIL;
    int field, other = 0;

    for (int i = 0; i < table->column_count; i++) {
        if (table->columns[i].role == ROLE_FIELD) {
            columns = lappend(columns, header_name_letters(table->columns[i].field));
        }
    }
    field = find_misplaced(names, columns, resembles, &other);
    if (field >= 0) {
        return describe_order(csv, field, psprintf("resembles column %d of the table", other + 1));
    }
    if (layout->first_guessed == NIL) {
        MemoryContext old = MemoryContextSwitchTo(layout->context);

        layout->first_guessed = list_letters(csv);
        MemoryContextSwitchTo(old);
    }
    field = find_misplaced(names, layout->first_guessed, equals, &other);
    return field >= 0
               ? describe_order(csv, field, psprintf("is field %d in an earlier file", other + 1))
               : NULL;
}

/* --- The header */

static const char *check_match(const struct file_layout *layout, const struct table *table,
                               const struct file_csv *csv)
{
    if (csv->count != layout->count_max) {
        return psprintf("the header has %d fields instead of %d", csv->count, layout->count_max);
    }
    for (int i = 0; i < table->column_count; i++) {
        const struct column *column = &table->columns[i];
        const char *name =
            layout->fields[i] >= 0 ? file_csv_name(csv, &csv->fields[layout->fields[i]]) : NULL;

        if (name != NULL && strcmp(name, column->field) != 0) {
            return psprintf("field %d of the header is %s instead of %s", layout->fields[i] + 1,
                            key_quote(name, Min((int)strlen(name), NAMEDATALEN)),
                            key_quote(column->field, column->field_size));
        }
    }
    return NULL;
}

static const char *use_names(struct file_layout *layout, const struct table *table,
                             const struct file_csv *csv)
{
    int column_count = layout->count_max;

    if (!pg_verify_mbstr(PG_UTF8, layout->header.text, layout->header.size, true)) {
        return "the header is not valid text in the table's encoding";
    }
    if (map_by_name(table, csv, layout->fields) == 0 && column_count > 0) {
        /* With an empty field, it is probably a title. */
        bool fits = csv->count == column_count && file_csv_count_filled(csv) == column_count;
        const char *other_order = fits ? check_guess(layout, table, csv) : NULL;

        map_by_position(table, layout->fields);
        layout->is_guessed = fits && other_order == NULL;
        return layout->is_guessed ? NULL
                                  : psprintf("the header %s names none of the table's columns%s%s",
                                             quote_start(layout->header.text, layout->header.size),
                                             fits ? ", and " : "", fits ? other_order : "");
    }
    /* A delimiter at the end of the header need not be repeated in the records. */
    layout->count_min = layout->count_max = csv->count;
    while (layout->count_min > 1 && csv->fields[layout->count_min - 1].size == 0) {
        layout->count_min--;
    }
    return NULL;
}

static const char *read_header(struct file_layout *layout, const struct table *table,
                               struct file_csv *csv)
{
    struct file_line *header = &layout->header;
    uint64 number;

    if (table->file_options->header == HEADER_NONE || !file_csv_next(csv, header)) {
        *header = (struct file_line){ 0 };
        return NULL;
    }
    number = uses_names(table) ? find_header(layout, table, csv) : header->number;
    if (number != header->number) {
        file_text_skip_to(csv->text, number);
        file_csv_reopen(csv, score_delimiter, (void *)table);
        (void)file_csv_next(csv, header); /* find_header has seen it */
    }
    if (header->problem != NULL) {
        return header->problem;
    }
    csv->is_padded = table->file_options->header == HEADER_NAMES && file_csv_has_padding(csv);
    header->text = memcpy(palloc(header->size), header->text, header->size);
    if (table->file_options->header == HEADER_SKIPPED) {
        layout->reordered = find_reordered(table, csv, layout->fields);
        return NULL;
    }
    return table->file_options->header == HEADER_MATCH ? check_match(layout, table, csv)
                                                       : use_names(layout, table, csv);
}

void file_layout_init(struct file_layout *layout)
{
    *layout = (struct file_layout){ .context = CurrentMemoryContext };
}

const char *file_layout_read(struct file_layout *layout, const struct table *table,
                             struct file_csv *csv)
{
    const char *problem;

    *layout = (struct file_layout){ .fields = palloc(sizeof(int) * (table->column_count + 1)),
                                    .context = layout->context,
                                    .first_guessed = layout->first_guessed };
    layout->count_min = layout->count_max = map_by_position(table, layout->fields);
    file_csv_open(csv, score_delimiter, (void *)table);
    problem = read_header(layout, table, csv);
    csv->width = Max(layout->count_max, 1);
    return problem;
}

/* With one field, a value may well equal the column's name. */
bool file_layout_is_header(const struct file_layout *layout, const struct file_line *record)
{
    int size = record->size;
    const char *text;

    if (layout->header.text == NULL || layout->count_max < 2 || layout->is_guessed ||
        record->text == NULL) {
        return false;
    }
    text = text_skip_mark(record->text, &size);
    return size == layout->header.size && memcmp(text, layout->header.text, size) == 0;
}
