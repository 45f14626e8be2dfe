/* import_csv.c: guesses where the rows of CSV files begin, and whether they have a header.
 *
 * The first records of each file decide. The delimiter is the one that gives most of them the same
 * number of fields, the *width*. Comments, and records that have fewer fields or values than a
 * header after them, are a title. The first record after the title is a header if it differs from
 * the records below it, as a name above numbers does.
 *
 * I1: No line is left out without a remark, except a header for which there is evidence. */
#include "pgext/import/import_csv.h"
#include "pgext/row/document.h"
#include "pgext/files/header_name.h"
#include "pgext/import/import_sample.h"
#include "pgext/import/import_type.h"
#include "pgext/row/text.h"

#include <ctype.h>

#include "miscadmin.h"

enum { COLUMNS_MAX = MaxHeapAttributeNumber - KEY_COLUMNS_MAX };
enum { YEAR_MIN = 1900, YEAR_MAX = 2100 };

struct record {
    struct file_line line;
    const char **values; /* without surrounding spaces */
    int count, filled;
    bool is_comment;
};

/* The first records of a file, as one delimiter splits them. */
struct head {
    struct record records[HEADER_RECORDS_MAX];
    int count;
    char delimiter;
    int width, votes; /* the most common number of fields, and how many records have it */
    int start;        /* the index of the first record after the title */
};

/* --- The delimiter */

/* Returns true for a comment, and for a line such as `Account:;123` of a bank's export. */
static bool is_remark(const struct record *record)
{
    size_t size = record->count > 0 ? strlen(record->values[0]) : 0;

    return file_csv_looks_like_comment(&record->line) ||
           (size > 2 && record->values[0][size - 1] == ':');
}

static void read_records(struct head *head, const struct file_csv *csv)
{
    struct file_text text;
    struct file_csv ahead;
    struct file_line line;
    int comments = 0;

    file_csv_look_ahead(csv, &ahead, &text);
    file_csv_set_delimiter(&ahead, head->delimiter);
    while (head->count < HEADER_RECORDS_MAX && file_csv_next(&ahead, &line)) {
        struct record *record = &head->records[head->count];

        if (!line.has_end && !csv->text->is_complete) {
            break;
        }
        *record = (struct record){ .line = line };
        if (line.problem == NULL) {
            record->count = ahead.count;
            record->filled = file_csv_count_filled(&ahead);
            record->values = palloc(sizeof *record->values * ahead.count);
        }
        for (int k = 0; k < record->count; k++) {
            record->values[k] = file_csv_name(&ahead, &ahead.fields[k]);
        }
        record->is_comment = comments == head->count++ && is_remark(record);
        comments += record->is_comment;
    }
    for (int i = 0; comments == head->count && i < comments; i++) {
        head->records[i].is_comment = false; /* they are values, such as colors */
    }
}

/* A width counts if the first record has it, or at least two thirds of the records from its first
 * one on. So a comma in some values of a file with one column is no delimiter. */
static void find_width(struct head *head)
{
    head->width = 1;
    for (int i = 0; i < head->count; i++) {
        const struct record *record = &head->records[i];
        bool is_first = i == 0 || head->records[i - 1].is_comment;
        int votes = 0;

        for (int k = i; k < head->count; k++) {
            votes += head->records[k].count == record->count;
        }
        if (record->count > 1 && !record->is_comment && votes > head->votes &&
            (is_first || (votes > 1 && 3 * votes >= 2 * (head->count - i)))) {
            head->width = record->count;
            head->votes = votes;
        }
    }
}

/* Returns true if each comma of the last record is between digits, as in 1,5;2,5. */
static bool has_decimal_commas(const struct head *head)
{
    const struct file_line *line = &head->records[head->count - 1].line;

    for (int i = 0; i < line->size; i++) {
        if (line->text[i] == ',' &&
            (i == 0 || i + 1 == line->size || !isdigit((unsigned char)line->text[i - 1]) ||
             !isdigit((unsigned char)line->text[i + 1]))) {
            return false;
        }
    }
    return true;
}

static bool is_better(const struct head *head, const struct head *best)
{
    if (head->votes != best->votes || head->votes == 0) {
        return head->votes > best->votes;
    }
    return head->width > best->width || (best->delimiter == ',' && has_decimal_commas(best));
}

/* --- The header */

static bool is_typed(const char *text)
{
    return import_type_read(text).kinds != 0;
}

static int count_typed(const struct record *record)
{
    int count = 0;

    for (int k = 0; k < record->count; k++) {
        count += is_typed(record->values[k]);
    }
    return count;
}

static bool is_year(const char *text)
{
    long year = strtol(text, NULL, 10);

    return strlen(text) == 4 && year >= YEAR_MIN && year <= YEAR_MAX;
}

static bool is_usual_name(const char *text)
{
    static const char words[] =
        " address amount author category city code comment count country customer date day"
        " description email file firstname group host id item key label lastname level message"
        " month name note number path phone price product region state status text time title"
        " total type url user username value year ";

    return strstr(words, psprintf(" %s ", header_name_letters(text))) != NULL;
}

/* What the fields of a record suggest, when each is compared with the values below it. */
struct evidence {
    int for_header, for_row; /* by type */
    int years;               /* above values that are not all years */
    int texts, usual_names, identifiers, values;
    bool starts_as_row;
};

static void weigh_field(struct evidence *evidence, const struct head *head, int first, int k)
{
    const char *text = head->records[first].values[k];
    unsigned kinds = import_type_read(text).kinds, kinds_below = 0;
    int below = 0, typed = 0, years = 0, capitals = 0, repeats = 0;

    for (int i = first + 1; i < head->count; i++) {
        const struct record *record = &head->records[i];
        const char *value = k < record->count ? record->values[k] : "";
        unsigned value_kinds = import_type_read(value).kinds;

        if (!import_type_is_placeholder(value)) {
            below++;
            kinds_below |= value_kinds;
            typed += value_kinds != 0;
            years += is_year(value);
            capitals += isupper((unsigned char)value[0]) != 0;
            repeats += strcmp(value, text) == 0;
        }
    }
    if (typed > 0 && 2 * typed >= below && (kinds & kinds_below) == 0) {
        evidence->for_header++;
    } else if (is_year(text) && years < below) {
        evidence->years++;
    } else if (kinds != 0) {
        evidence->for_row++;
        evidence->starts_as_row |= k == 0;
    } else {
        evidence->texts++;
        evidence->usual_names += is_usual_name(text);
        evidence->identifiers += islower((unsigned char)text[0]) && capitals == below;
        evidence->values += repeats > 0 || strchr(text, '@') != NULL || strstr(text, "://") != NULL;
    }
}

static enum first_record classify_record(const struct head *head, int first)
{
    const struct record *record = &head->records[first];
    struct evidence evidence = { 0 };

    for (int k = 0; k < Min(record->count, COLUMNS_MAX); k++) {
        CHECK_FOR_INTERRUPTS();
        if (!import_type_is_placeholder(record->values[k])) {
            weigh_field(&evidence, head, first, k);
        }
    }
    if (evidence.starts_as_row) {
        return evidence.for_header > evidence.for_row ? MAYBE_HEADER : SURELY_ROW;
    }
    evidence.for_header += evidence.years > 1 ? evidence.years : 0;
    if (evidence.for_header > 0 && evidence.for_header >= evidence.for_row) {
        return SURELY_HEADER;
    }
    if (evidence.usual_names > 0 && 2 * evidence.usual_names >= evidence.texts) {
        return evidence.for_row == 0 ? SURELY_HEADER : MAYBE_HEADER;
    }
    if (evidence.for_row + evidence.years > 0) {
        return MAYBE_ROW;
    }
    if (evidence.values > 0 && evidence.usual_names == 0) {
        return SURELY_ROW;
    }
    return evidence.usual_names + evidence.identifiers > 0 ? SURELY_HEADER : MAYBE_HEADER;
}

static bool is_header(enum first_record first)
{
    return first == MAYBE_HEADER || first == SURELY_HEADER;
}

/* --- The title */

/* Returns true if the record is a header that makes all records above it a title. */
static bool ends_title(const struct head *head, int index, int most_filled)
{
    const struct record *record = &head->records[index], *first = &head->records[head->start];
    enum first_record verdict;

    if (record->count != head->width || index + 1 == head->count ||
        (record->filled <= most_filled && first->count == head->width) ||
        (record->filled < head->width - 1 && first->count != head->width)) {
        return false;
    }
    verdict = classify_record(head, index);
    return verdict == SURELY_HEADER || (verdict == MAYBE_HEADER && first->filled == 1 &&
                                        first->values[0][0] != '\0' && count_typed(first) == 0);
}

static void find_start(struct head *head)
{
    const struct record *records = head->records;
    int most_filled = 0;

    /* A header may lack the delimiter that ends each row. */
    while (head->start + 1 < head->count &&
           (records[head->start].is_comment || records[head->start].count == 0 ||
            records[head->start].count < Min(head->width, records[head->start + 1].filled) ||
            (records[head->start].count == 1 && head->width > 1))) {
        head->start++;
    }
    for (int i = head->start; i < head->count; i++) {
        if (i > head->start && ends_title(head, i, most_filled)) {
            head->start = i;
        }
        most_filled = Max(most_filled, records[i].filled);
        if (records[i].filled == head->width) {
            break;
        }
    }
    /* Some programs write the header as a comment, and a first column may be named #. */
    if (head->start > 0 && records[head->start - 1].is_comment && head->width > 1 &&
        records[head->start - 1].filled == head->width &&
        classify_record(head, head->start) != SURELY_HEADER) {
        head->start--;
    }
}

static int count_fields(void *arg, const struct file_csv *csv)
{
    return csv->count;
}

/* Leaves `csv` before the first record after the title. The head is empty if the file is, or if its
 * first record is longer than the buffered text. */
static struct head *read_head(struct file_csv *csv)
{
    struct head *best = NULL;

    file_csv_open(csv, count_fields, NULL);
    for (const char *usual = FILE_CSV_DELIMITERS; *usual != '\0'; usual++) {
        struct head *head = palloc0(sizeof *head);

        head->delimiter = (char)(csv->fixed_delimiter != '\0' ? csv->fixed_delimiter : *usual);
        if (head->delimiter != csv->options->quote) {
            read_records(head, csv);
            find_width(head);
            best = best == NULL || is_better(head, best) ? head : best;
        }
    }
    CHECK(best != NULL);
    if (best->count > 0) {
        if (csv->options->skip_lines == 0) {
            find_start(best);
        }
        file_csv_set_delimiter(csv, best->delimiter);
        file_text_skip_to(csv->text, best->records[best->start].line.number);
    }
    return best;
}

/* --- Files */

static char *example_of(const struct csv_sample *sample, const char *file,
                        const struct file_line *line)
{
    return MemoryContextStrdup(sample->context, import_example((struct place){ file, line->number },
                                                               line->text, line->size));
}

/* Files of one series repeat their header, but hardly their first row. */
static enum first_record compare_first(const List *names, const struct record *record)
{
    int same = 0;

    if (list_length(names) != record->count) {
        return MAYBE_HEADER;
    }
    for (int k = 0; k < record->count; k++) {
        for (int other = 0; other < Min(record->count, COLUMNS_MAX); other++) {
            if (pg_strcasecmp(list_nth(names, other), record->values[k]) == 0) {
                same++;
                break;
            }
        }
    }
    return same == record->count ? SURELY_HEADER : same == 0 ? MAYBE_ROW : MAYBE_HEADER;
}

void import_csv_read_head(struct csv_sample *sample, struct file_csv *csv, const char *file)
{
    const struct head *head;
    const struct record *record;
    enum first_record first;

    if (sample->first >= SURELY_ROW) {
        return;
    }
    head = read_head(csv);
    record = &head->records[head->start];
    if (head->count == 0 || record->count == 0 || record->count > COLUMNS_MAX) {
        return;
    }
    first = classify_record(head, head->start);
    if (sample->first == FIRST_UNKNOWN) {
        MemoryContext old = MemoryContextSwitchTo(sample->context);

        for (int k = 0; k < record->count; k++) {
            sample->first_names = lappend(sample->first_names, pstrdup(record->values[k]));
        }
        MemoryContextSwitchTo(old);
        sample->first_example = example_of(sample, file, &record->line);
        sample->first = first;
    } else if (first >= SURELY_ROW) {
        sample->first = first;
    } else if (sample->first == MAYBE_HEADER && first == MAYBE_HEADER) {
        sample->first = compare_first(sample->first_names, record);
    }
}

bool import_csv_has_header(const struct csv_sample *sample)
{
    return sample->first == FIRST_UNKNOWN || is_header(sample->first);
}

static void note_title(struct csv_sample *sample, const struct head *head, const char *file)
{
    int lines = head->start > 0 ? (int)head->records[head->start].line.number - 1 : 0;

    sample->has_other_title_sizes |= sample->file_count++ > 0 && lines != sample->title_lines;
    sample->title_lines = lines;
    for (int i = 0; i < head->start; i++) {
        sample->has_other_than_comments |= head->records[i].line.text[0] != '#';
    }
    if (head->start > 0 && sample->title_example == NULL) {
        sample->title_example = example_of(sample, file, &head->records[0].line);
    }
}

/* One such row is not enough: a stray delimiter before an empty last field looks the same. */
static void note_trailing_delimiter(struct csv_sample *sample, const struct head *head,
                                    const char *file)
{
    const struct record *header = &head->records[head->start];

    if (sample->trailing_example != NULL || head->count - head->start < 3) {
        return;
    }
    for (const struct record *row = header + 1; row < head->records + head->count; row++) {
        if (row->count != header->count + 1 ||
            row->line.text[row->line.size - 1] != head->delimiter) {
            return;
        }
    }
    sample->trailing_example = example_of(sample, file, &header[1].line);
}

static const char **list_names(const List *columns)
{
    const char **names = palloc(sizeof *names * list_length(columns));
    ListCell *cell;

    foreach (cell, columns) {
        names[foreach_current_index(cell)] = ((struct column_sample *)lfirst(cell))->name;
    }
    return names;
}

/* Returns the column for each name, as a scan would match them, and adds those that are new. The
 * result is NULL for a name that no column can have. */
static struct column_sample **find_columns(struct csv_sample *sample, const char **names, int count)
{
    struct column_sample **columns = palloc0(sizeof(struct column_sample *) * count);
    int known = list_length(sample->columns), *fields = palloc(sizeof *fields * known), size;
    const char *problem;

    header_name_match(list_names(sample->columns), known, names, count, fields);
    for (int i = 0; i < known; i++) {
        if (fields[i] >= 0) {
            columns[fields[i]] = list_nth(sample->columns, i);
        }
    }
    for (int k = 0; k < count && list_length(sample->columns) < COLUMNS_MAX; k++) {
        if (columns[k] == NULL &&
            text_from_cluster(names[k], (int)strlen(names[k]), &size, &problem) != NULL) {
            MemoryContext old = MemoryContextSwitchTo(sample->context);

            columns[k] = import_type_new_column(names[k]);
            sample->columns = lappend(sample->columns, columns[k]);
            MemoryContextSwitchTo(old);
        }
    }
    return columns;
}

static void add_record(struct column_sample **columns, const struct file_csv *csv,
                       struct place place)
{
    const struct file_options *options = csv->options;

    for (int k = 0; k < csv->count; k++) {
        const struct file_field *field = &csv->fields[k];
        int size;
        const char *value = file_csv_value(csv, field, &size);
        bool is_null = size == options->null_size && memcmp(value, options->null, size) == 0 &&
                       (!field->is_quoted || size == 0);

        if (columns[k] != NULL && !is_null) {
            import_type_add(columns[k], pnstrdup(value, size), place);
        }
    }
}

/* `csv` has just read the first record. */
static void add_records(struct column_sample **columns, struct file_csv *csv,
                        const struct file_line *header, bool has_trailing_delimiter,
                        const char *file, uint64 bytes)
{
    MemoryContext scratch =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw record", ALLOCSET_DEFAULT_SIZES);
    MemoryContext old = MemoryContextSwitchTo(scratch);
    int count_min = file_csv_count_filled(csv), count_max = csv->count;
    struct file_line record;

    /* At least one record is read, even below a long header. */
    while (file_csv_next(csv, &record)) {
        int size = record.size;
        const char *text = record.text != NULL ? text_skip_mark(record.text, &size) : "";
        bool is_header_again =
            header->text != NULL && size == header->size && memcmp(text, header->text, size) == 0;

        if (record.problem == NULL && has_trailing_delimiter &&
            file_csv_has_trailing_delimiter(csv, count_max)) {
            csv->count--;
        }
        if (record.problem == NULL && !is_header_again && csv->count >= count_min &&
            csv->count <= count_max) {
            add_record(columns, csv, (struct place){ file, record.number });
        }
        MemoryContextReset(scratch);
        if (file_text_position(csv->text) >= bytes) {
            break;
        }
    }
    MemoryContextSwitchTo(old);
}

void import_csv_sample(struct csv_sample *sample, struct file_csv *csv, const char *file,
                       uint64 bytes)
{
    const struct head *head = read_head(csv);
    bool has_header = import_csv_has_header(sample);
    struct file_line first;
    const char **names;

    /* A later file may lack the header. Its first row must not become the names of new columns. */
    if (has_header && sample->columns != NIL && head->count > 0 &&
        head->records[head->start].count == list_length(sample->columns) &&
        count_typed(&head->records[head->start]) > 0 &&
        classify_record(head, head->start) == SURELY_ROW) {
        return;
    }
    note_title(sample, head, file);
    if (!file_csv_next(csv, &first) || first.problem != NULL) {
        return;
    }
    if (sample->delimiter == '\0') {
        sample->delimiter = csv->delimiter;
    }
    sample->has_other_delimiters |= csv->delimiter != sample->delimiter;
    names = file_csv_names(csv);
    if (has_header) {
        note_trailing_delimiter(sample, head, file);
        csv->is_padded = file_csv_has_padding(csv);
        first.text = memcpy(palloc(first.size), first.text, first.size);
    } else {
        for (int k = 0; k < csv->count; k++) {
            names[k] = psprintf("column%d", k + 1);
        }
        file_text_unread(csv->text, &first);
        first.text = NULL;
    }
    add_records(find_columns(sample, names, csv->count), csv, &first,
                csv->options->has_trailing_delimiter || sample->trailing_example != NULL, file,
                bytes);
}

/* --- Tables */

int import_csv_count_shared(const struct csv_sample *a, const struct csv_sample *b)
{
    return header_name_match(list_names(a->columns), list_length(a->columns),
                             list_names(b->columns), list_length(b->columns),
                             palloc(sizeof(int) * list_length(a->columns)));
}

void import_csv_merge(struct csv_sample *sample, const struct csv_sample *other)
{
    int count = list_length(other->columns);
    struct column_sample **columns = find_columns(sample, list_names(other->columns), count);

    for (int k = 0; k < count; k++) {
        if (columns[k] != NULL) {
            import_type_merge(columns[k], list_nth(other->columns, k));
        }
    }
    if (is_header(sample->first) == is_header(other->first)) {
        sample->first = Max(sample->first, other->first);
    }
    sample->has_other_title_sizes |=
        other->has_other_title_sizes || other->title_lines != sample->title_lines;
    sample->has_other_delimiters |=
        other->has_other_delimiters || other->delimiter != sample->delimiter;
    sample->has_other_than_comments |= other->has_other_than_comments;
    if (sample->title_example == NULL) {
        sample->title_example = other->title_example;
    }
    if (sample->trailing_example == NULL) {
        sample->trailing_example = other->trailing_example;
    }
}

/* A scan finds a header by its names, so only other tables need an option to skip a title. */
static void decide_title(struct file_guess *guess, const struct csv_sample *sample, bool has_names)
{
    const char *detail = psprintf("For example, %s.", sample->title_example);
    const char *hint = "If they are rows or the header, correct the table's definition.";

    if (has_names) {
        file_guess_remark(guess, NOTICE, "skips the lines above the header", detail, hint);
    } else if (!sample->has_other_title_sizes) {
        file_guess_set(guess, "skip_lines", psprintf("%d", sample->title_lines));
        file_guess_remark(guess, NOTICE, "skips the first lines of each file", detail, hint);
    } else if (!sample->has_other_than_comments) {
        file_guess_set(guess, "comment", "#");
        file_guess_remark(guess, NOTICE, "skips lines that start with #", detail, hint);
    } else {
        file_guess_remark(guess, WARNING, "has files with titles of different lengths", detail,
                          "Set the table's option \"comment\" or \"on_invalid\".");
    }
}

void import_csv_decide(struct file_guess *guess, const struct csv_sample *sample,
                       const struct file_options *given)
{
    bool has_header = import_csv_has_header(sample);

    if (has_header) {
        file_guess_set(guess, "header", "true");
    } else {
        file_guess_set(guess, "delimiter", psprintf("%c", sample->delimiter));
    }
    if (sample->first == MAYBE_HEADER) {
        file_guess_remark(guess, WARNING, "takes the first line of each file as a header",
                          psprintf("It could also be a row: %s.", sample->first_example),
                          "If it is a row, import again with the option header 'false'.");
    } else if (sample->first == MAYBE_ROW) {
        file_guess_remark(guess, NOTICE, "takes the first line of each file as a row",
                          psprintf("It could also be a header: %s.", sample->first_example),
                          "If it is a header, import again with the option header 'true'.");
    }
    if (sample->title_example != NULL) {
        decide_title(guess, sample, has_header && given->header != HEADER_SKIPPED);
    }
    if (sample->trailing_example != NULL) {
        file_guess_set(guess, "trailing_delimiter", "true");
        file_guess_remark(
            guess, NOTICE, "ignores the delimiter at the end of each record",
            psprintf("The header has one field less, and %s.", sample->trailing_example),
            "If a value has an unquoted delimiter instead, correct the file.");
    }
    import_type_decide(guess, sample->columns, given,
                       (char)(sample->has_other_delimiters ? '\0' : sample->delimiter));
}
