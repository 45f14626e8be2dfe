/* flat_header.c: decides which field of a CSV file's records each column reads.
 *
 * With header 'true', a column takes the first free field with exactly its name. The remaining
 * columns then take fields whose names differ only in case and punctuation. */
#include "flat_header.h"
#include "document.h"
#include "segment.h"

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

/* Maps the columns that have no field yet, and sets the names that they take to NULL. Returns the
 * number of those columns. */
static int take_names(const struct table *table, char **names, int count, bool is_folded,
                      int *fields)
{
    int found = 0;

    for (int i = 0; i < table->column_count; i++) {
        const struct column *column = &table->columns[i];
        const char *name;

        if (column->role != ROLE_FIELD || fields[i] >= 0) {
            continue;
        }
        CHECK_FOR_INTERRUPTS();
        name = is_folded ? flat_csv_fold_name(column->field) : column->field;
        for (int k = 0; k < count && fields[i] < 0 && name[0] != '\0'; k++) {
            if (names[k] != NULL && strcmp(names[k], name) == 0) {
                names[k] = NULL;
                fields[i] = k;
                found++;
            }
        }
    }
    return found;
}

/* Returns the number of columns that the header names. A field without a name is called columnN. */
static int map_by_name(const struct table *table, const struct flat_csv *csv, int *fields)
{
    char **names = palloc(sizeof *names * csv->count);
    int found;

    memset(fields, -1, sizeof *fields * table->column_count);
    for (int k = 0; k < csv->count; k++) {
        names[k] = flat_csv_name(csv, &csv->fields[k]);
        names[k] = names[k][0] != '\0' ? names[k] : psprintf("column%d", k + 1);
    }
    found = take_names(table, names, csv->count, false, fields);
    for (int k = 0; k < csv->count; k++) {
        names[k] = names[k] != NULL ? flat_csv_fold_name(names[k]) : NULL;
    }
    return found + take_names(table, names, csv->count, true, fields);
}

/* Prefers the delimiter that shows the most column names, and then the right number of fields. */
static int score_delimiter(void *arg, const struct flat_csv *csv)
{
    const struct table *table = arg;
    int *fields = palloc(sizeof *fields * (table->column_count + 1));
    int score = map_by_position(table, fields) == csv->count;

    return table->flat->header == HEADER_NAMES ? score + 2 * map_by_name(table, csv, fields)
                                               : score;
}

static const char *check_match(const struct flat_layout *layout, const struct table *table,
                               const struct flat_csv *csv)
{
    if (csv->count != layout->count_max) {
        return psprintf("the header has %d fields instead of %d", csv->count, layout->count_max);
    }
    for (int i = 0; i < table->column_count; i++) {
        const struct column *column = &table->columns[i];
        const char *name =
            layout->fields[i] >= 0 ? flat_csv_name(csv, &csv->fields[layout->fields[i]]) : NULL;

        if (name != NULL && strcmp(name, column->field) != 0) {
            return psprintf("field %d of the header is %s instead of %s", layout->fields[i] + 1,
                            key_quote(name, Min((int)strlen(name), NAMEDATALEN)),
                            key_quote(column->field, column->field_size));
        }
    }
    return NULL;
}

/* Returns true if a space follows each delimiter of the record that was just read. */
static bool is_padded(const struct flat_csv *csv)
{
    for (int k = 1; k < csv->count; k++) {
        if (csv->fields[k].text[csv->fields[k].is_quoted ? -2 : 0] != ' ') {
            return false;
        }
    }
    return csv->count > 1 && csv->delimiter != ' ';
}

static const char *use_names(struct flat_layout *layout, const struct table *table,
                             const struct flat_csv *csv)
{
    int column_count = layout->count_max;

    if (!pg_verify_mbstr(PG_UTF8, layout->header.text, layout->header.size, true)) {
        return "the header is not valid text in the table's encoding";
    }
    if (map_by_name(table, csv, layout->fields) == 0 && column_count > 0) {
        layout->is_guessed = csv->count == column_count;
        for (int k = 0; k < csv->count; k++) {
            layout->is_guessed &= csv->fields[k].size > 0; /* else it is probably a title */
        }
        map_by_position(table, layout->fields);
        return layout->is_guessed
                   ? NULL
                   : psprintf("the header %s names none of the table's columns",
                              key_quote(layout->header.text, Min(layout->header.size, 100)));
    }
    /* A delimiter at the end of the header need not be repeated in the records. */
    layout->count_min = layout->count_max = csv->count;
    while (layout->count_min > 1 && csv->fields[layout->count_min - 1].size == 0) {
        layout->count_min--;
    }
    return NULL;
}

const char *flat_layout_read(struct flat_layout *layout, const struct table *table,
                             struct flat_csv *csv)
{
    struct flat_line *header = &layout->header;

    *layout = (struct flat_layout){ .fields = palloc(sizeof(int) * (table->column_count + 1)) };
    layout->count_min = layout->count_max = map_by_position(table, layout->fields);
    flat_csv_open(csv, score_delimiter, (void *)table);
    if (table->flat->header == HEADER_NONE || !flat_csv_next(csv, header)) {
        header->text = NULL;
        return NULL;
    }
    if (header->problem != NULL) {
        return header->problem;
    }
    csv->is_padded = table->flat->header == HEADER_NAMES && is_padded(csv);
    header->text = memcpy(palloc(header->size), header->text, header->size);
    return table->flat->header == HEADER_MATCH   ? check_match(layout, table, csv)
           : table->flat->header == HEADER_NAMES ? use_names(layout, table, csv)
                                                 : NULL;
}

/* With one field, a value may well equal the column's name. */
bool flat_layout_is_header(const struct flat_layout *layout, const struct flat_line *record)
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
