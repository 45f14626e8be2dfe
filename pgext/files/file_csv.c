/* file_csv.c: splits the text of a CSV file into records and fields.
 *
 * COPY's parser cannot be used here. It cannot continue after a malformed record, which on_invalid
 * and a half-written last line need. It refuses mixed line ends, and before PostgreSQL 18 it stops
 * silently at a line of `\.`. This parser reads what COPY writes as COPY does. It differs where
 * COPY would misread a file from another program:
 *
 * - A quote starts a quoted field only at the start of the field. In `5" disk` it is data.
 * - Spaces around a quoted field are dropped. Other text after the closing quote is an error.
 * - Empty lines are not records. Neither are lines of delimiters, which spreadsheets write.
 *
 * If a record's quotes are malformed, only its first line is consumed, so that an unclosed quote
 * does not swallow the records after it. The exception is a quote that is still open at the end of
 * the file: its writer may be in the middle of a field of several lines (has_stray_quote).
 *
 * I1: The cost is linear. If malformed records have caused too much rereading, a record may not
 *     span lines until the parser has caught up. */
#include "pgext/files/file_csv.h"

#include "miscadmin.h"

enum { FIELDS_MAX = 100000 };
enum { REREAD_FACTOR = 4, REREAD_BYTES_FREE = 4096 };

/* Bits of file_csv.classes. */
enum { ENDS_FIELD = 1, SPECIAL_IN_QUOTES = 2, PADDING = 4 };

enum outcome { PARSED, NEEDS_TEXT, UNCLOSED, TEXT_AFTER_QUOTE, TOO_MANY_FIELDS };

/* The position in one record. */
struct parse {
    const char *at, *end;
    int line_breaks; /* inside quotes */
    bool is_one_line;
};

void file_csv_init(struct file_csv *csv, const struct file_options *options, struct file_text *text)
{
    *csv = (struct file_csv){ .options = options, .text = text, .capacity = 32 };
    csv->fields = palloc(sizeof *csv->fields * csv->capacity);
}

void file_csv_set_delimiter(struct file_csv *csv, char delimiter)
{
    csv->delimiter = delimiter;
    csv->is_padded = false;
    csv->reread_bytes = 0;
    memset(csv->classes, 0, sizeof csv->classes);
    csv->classes[' '] = PADDING;
    csv->classes['\n'] = csv->classes['\r'] = ENDS_FIELD | SPECIAL_IN_QUOTES;
    csv->classes[(uint8)delimiter] = ENDS_FIELD;
    csv->classes[(uint8)csv->options->quote] = SPECIAL_IN_QUOTES;
    csv->classes[(uint8)csv->options->escape] |= SPECIAL_IN_QUOTES;
}

/* These two stop at the end of the text, because a line feed follows it. */
static inline const char *skip_to(const struct file_csv *csv, const char *at, int class)
{
    while ((csv->classes[(uint8)*at] & class) == 0) {
        at++;
    }
    return at;
}

static inline const char *skip_padding(const struct file_csv *csv, const char *at)
{
    while ((csv->classes[(uint8)*at] & PADDING) != 0) {
        at++;
    }
    return at;
}

/* Parses from after the opening quote to the end of the field. */
static enum outcome parse_quoted(const struct file_csv *csv, struct parse *parse,
                                 struct file_field *field)
{
    const char quote = csv->options->quote, escape = csv->options->escape;
    const char *at = parse->at;

    *field = (struct file_field){ .text = at, .is_quoted = true };
    for (;; at++) {
        parse->at = at = skip_to(csv, at, SPECIAL_IN_QUOTES);
        if (at == parse->end) {
            return csv->text->is_complete ? UNCLOSED : NEEDS_TEXT;
        }
        if (*at == escape && (at[1] == quote || at[1] == escape)) {
            field->has_escapes = true;
            at++;
        } else if (*at == quote) {
            break;
        } else if (*at != escape && parse->is_one_line) {
            return UNCLOSED;
        } else {
            parse->line_breaks += *at == '\n' || (*at == '\r' && at[1] != '\n');
        }
    }
    field->size = (int)(at - field->text);
    parse->at = skip_padding(csv, at + 1);
    return (csv->classes[(uint8)*parse->at] & ENDS_FIELD) != 0 ? PARSED : TEXT_AFTER_QUOTE;
}

/* Parses up to the record's line end. */
static enum outcome parse_record(struct file_csv *csv, struct parse *parse)
{
    for (csv->count = 0;; parse->at++) {
        const char *start = parse->at, *first = skip_padding(csv, start);
        struct file_field *field;

        if (csv->count == csv->capacity) {
            if (csv->count == FIELDS_MAX) {
                return TOO_MANY_FIELDS;
            }
            csv->capacity = Min(2 * csv->capacity, FIELDS_MAX);
            csv->fields = repalloc(csv->fields, sizeof *csv->fields * csv->capacity);
        }
        field = &csv->fields[csv->count++];
        if (*first == csv->options->quote) {
            enum outcome outcome;

            parse->at = first + 1;
            outcome = parse_quoted(csv, parse, field);
            if (outcome != PARSED) {
                return outcome;
            }
        } else {
            start = csv->is_padded ? first : start;
            parse->at = skip_to(csv, first, ENDS_FIELD);
            *field = (struct file_field){ .text = start, .size = (int)(parse->at - start) };
        }
        if (*parse->at != csv->delimiter) {
            bool may_continue = parse->at + (*parse->at == '\r') >= parse->end;

            return may_continue && !csv->text->is_complete ? NEEDS_TEXT : PARSED;
        }
    }
}

static const char *describe(enum outcome outcome, const struct file_csv *csv, uint64 last_line,
                            bool is_multiline)
{
    switch (outcome) {
    case TOO_MANY_FIELDS:
        return psprintf("it has more than %d fields", FIELDS_MAX);
    case NEEDS_TEXT:
        return psprintf("the quotes of field %d are not closed within %d MiB", csv->count,
                        LINE_MEBIBYTES_MAX);
    case TEXT_AFTER_QUOTE:
        return is_multiline ? psprintf("the quotes of field %d end in the middle of a field, in "
                                       "line " UINT64_FORMAT,
                                       csv->count, last_line)
                            : psprintf("field %d has text after its closing quote", csv->count);
    default:
        return psprintf("the quotes of field %d are not closed", csv->count);
    }
}

/* The text ends inside the quotes of the record at `start`. Returns true if the quote is a mistake:
 * the file ends with a line end, and each line after the first has the fields of a whole record. */
static bool has_stray_quote(const struct file_csv *csv, const char *start, const char *end)
{
    int lines = 0, count = 1, size = 0;

    if (end[-1] != '\n' && end[-1] != '\r') {
        return false;
    }
    for (const char *at = start; at < end; at++) {
        if (*at != '\n' && *at != '\r') {
            count += *at == csv->delimiter;
            size++;
        } else if (size > 0) {
            if (lines++ > 0 && csv->width > 0 && count != csv->width) {
                return false;
            }
            count = 1;
            size = 0;
        }
    }
    return lines > 1;
}

/* Consumes the rest of the file as one record. */
static void take_open_record(struct file_csv *csv, const struct parse *parse,
                             struct file_line *record)
{
    struct file_text *text = csv->text;
    int lines = parse->line_breaks + (parse->end[-1] != '\n' && parse->end[-1] != '\r');

    *record = (struct file_line){
        .text = text->data + text->at,
        .size = text->end - text->at,
        .number = text->line,
        .is_in_quotes = true,
        .problem = psprintf("the quotes of field %d are not closed%s", csv->count,
                            lines > 1 ? psprintf(" in the last %d lines of the file", lines) : ""),
    };
    text->at = text->end;
    text->line += lines;
}

static bool read_record(struct file_csv *csv, struct file_line *record)
{
    struct file_text *text = csv->text;
    struct parse parse;
    enum outcome outcome;
    const char *start;

    do {
        start = text->data + text->at;
        parse = (struct parse){
            .at = start,
            .end = text->data + text->end,
            .is_one_line =
                csv->reread_bytes > REREAD_FACTOR * file_text_position(text) + REREAD_BYTES_FREE,
        };
        outcome = parse_record(csv, &parse);
    } while (outcome == NEEDS_TEXT && file_text_fill(text));
    if (outcome == UNCLOSED && parse.at == parse.end && !has_stray_quote(csv, start, parse.end)) {
        take_open_record(csv, &parse, record);
        return true;
    }
    if (outcome != PARSED) {
        csv->reread_bytes += parse.at - start;
        file_text_line(text, record);
        if (record->problem == NULL) {
            record->problem =
                describe(outcome, csv, record->number + parse.line_breaks, parse.line_breaks > 0);
        }
        return true;
    }
    *record = (struct file_line){ .text = start,
                                  .size = (int)(parse.at - start),
                                  .number = text->line,
                                  .has_end = parse.at < parse.end };
    parse.at += parse.at + 1 < parse.end && parse.at[0] == '\r' && parse.at[1] == '\n';
    text->at = (int)(parse.at - text->data) + record->has_end;
    text->line += 1 + parse.line_breaks;
    return start < parse.end;
}

bool file_csv_next(struct file_csv *csv, struct file_line *record)
{
    /* With another marker for NULL, a line of delimiters is a row of empty strings. */
    const char blank[] = { ' ', (char)(csv->options->null_size == 0 ? csv->delimiter : 0), 0 };

    do {
        if (csv->options->comment != NULL) {
            file_text_skip_comments(csv->text, csv->options->comment);
        }
        if (!read_record(csv, record)) {
            return false;
        }
    } while (file_line_has_only(record, blank + (csv->width > 0)));
    return true;
}

void file_csv_look_ahead(const struct file_csv *csv, struct file_csv *ahead, struct file_text *text)
{
    *text = *csv->text;
    text->is_complete = true; /* so it never reads, which would move the shared buffer */
    file_csv_init(ahead, csv->options, text);
    ahead->fixed_delimiter = csv->fixed_delimiter;
    file_csv_set_delimiter(ahead, csv->delimiter);
}

/* Excel reads and some programs write a first line such as `sep=;`, with or without quotes. */
static char named_delimiter(const struct file_line *line)
{
    int quotes = line->size == 7 && line->text[0] == '"' && line->text[6] == '"';

    if (line->size != 5 + 2 * quotes || pg_strncasecmp(line->text + quotes, "sep=", 4) != 0) {
        return '\0';
    }
    return line->text[quotes + 4];
}

/* The start of a line in a file's text. */
struct position {
    uint64 offset, line; /* line is 0 for no position */
};

/* Consumes empty lines, comments and a `sep=` line. Returns the first empty line with a space. */
static struct position skip_preamble(struct file_csv *csv)
{
    const struct file_options *options = csv->options;
    const char *blank =
        options->delimiter == '\0' && options->null_size == 0 ? " " FILE_CSV_DELIMITERS : " ";
    struct position spaces = { 0 };
    struct file_line line;

    while (file_text_next(csv->text, options->comment, &line)) {
        char named;

        if (line.text == NULL) {
            ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
                            errmsg("the first line of a CSV file is longer than %d MiB",
                                   LINE_MEBIBYTES_MAX)));
        }
        named = named_delimiter(&line);
        if (named != '\0' && named != options->quote) {
            csv->fixed_delimiter = named;
            spaces.line = 0;
        } else if (!file_line_has_only(&line, blank)) {
            file_text_unread(csv->text, &line);
            break;
        } else if (spaces.line == 0 && memchr(line.text, ' ', line.size) != NULL) {
            spaces.offset = csv->text->offset + (line.text - csv->text->data);
            spaces.line = line.number;
        }
    }
    return spaces;
}

static char detect_delimiter(struct file_csv *csv,
                             int (*score)(void *arg, const struct file_csv *csv), void *arg)
{
    static const char usual[] = FILE_CSV_DELIMITERS;
    const struct file_options *options = csv->options;
    struct file_text *text = csv->text;
    struct file_line line;
    int best = -1;
    /* A comma in a file with one column may be a decimal comma. */
    const char fallback = usual[options->quote == usual[0] ||
                                (options->decimal == ',' && options->quote != usual[1])];
    char delimiter = fallback;

    for (const char *candidate = usual; *candidate != '\0'; candidate++) {
        file_csv_set_delimiter(csv, *candidate);
        if (*candidate != options->quote && read_record(csv, &line)) {
            /* A delimiter that does not occur can only be the default. */
            bool is_possible = line.problem == NULL && (csv->count > 1 || *candidate == fallback);
            int points = is_possible ? 2 * score(arg, csv) + (csv->count > 1) : -1;

            if (points > best) {
                best = points;
                delimiter = *candidate;
            }
            file_text_unread(text, &line);
        }
    }
    return delimiter;
}

void file_csv_reopen(struct file_csv *csv, int (*score)(void *arg, const struct file_csv *csv),
                     void *arg)
{
    struct position spaces = skip_preamble(csv);

    file_csv_set_delimiter(csv, (char)(csv->fixed_delimiter != '\0'
                                           ? csv->fixed_delimiter
                                           : detect_delimiter(csv, score, arg)));
    /* Spaces do not show the delimiter, but without a header they may be the first row. */
    if (csv->options->header == HEADER_NONE && spaces.line > 0 &&
        spaces.offset >= csv->text->offset) {
        csv->text->at = (int)(spaces.offset - csv->text->offset);
        csv->text->line = spaces.line;
    }
}

void file_csv_open(struct file_csv *csv, int (*score)(void *arg, const struct file_csv *csv),
                   void *arg)
{
    csv->fixed_delimiter = csv->options->delimiter;
    csv->width = 0;
    file_csv_reopen(csv, score, arg);
}

const char *file_csv_value(const struct file_csv *csv, const struct file_field *field, int *size)
{
    const char quote = csv->options->quote, escape = csv->options->escape;
    const char *end = field->text + field->size;
    char *out;

    *size = field->size;
    if (!field->has_escapes) {
        return field->text;
    }
    out = palloc(field->size);
    *size = 0;
    for (const char *at = field->text; at < end; at++) {
        at += *at == escape && at + 1 < end && (at[1] == quote || at[1] == escape);
        out[(*size)++] = *at;
    }
    return out;
}

char *file_csv_name(const struct file_csv *csv, const struct file_field *field)
{
    int size;
    const char *name = file_csv_value(csv, field, &size);

    for (; size > 0 && name[0] == ' '; size--) {
        name++;
    }
    while (size > 0 && name[size - 1] == ' ') {
        size--;
    }
    return pnstrdup(name, size);
}

const char **file_csv_names(const struct file_csv *csv)
{
    const char **names = palloc(sizeof *names * csv->count);

    for (int k = 0; k < csv->count; k++) {
        names[k] = file_csv_name(csv, &csv->fields[k]);
        names[k] = names[k][0] != '\0' ? names[k] : psprintf("column%d", k + 1);
    }
    return names;
}

int file_csv_count_filled(const struct file_csv *csv)
{
    int count = 0;

    for (int k = 0; k < csv->count; k++) {
        struct file_line field = { .text = csv->fields[k].text, .size = csv->fields[k].size };

        count += !file_line_has_only(&field, " ");
    }
    return count;
}

bool file_csv_has_trailing_delimiter(const struct file_csv *csv, int count)
{
    return csv->count == count + 1 && csv->fields[count].size == 0 && !csv->fields[count].is_quoted;
}

bool file_csv_has_padding(const struct file_csv *csv)
{
    for (int k = 1; k < csv->count; k++) {
        if (csv->fields[k].text[csv->fields[k].is_quoted ? -2 : 0] != ' ') {
            return false;
        }
    }
    return csv->count > 1 && csv->delimiter != ' ';
}

static bool is_total_word(const struct file_field *field)
{
    static const char *const words[] = { "total", "totals", "subtotal",    "grand total",  "sum",
                                         "summe", "gesamt", "gesamtsumme", "zwischensumme" };
    int size = field->size - (field->text[field->size - 1] == ':');

    for (size_t i = 0; i < lengthof(words); i++) {
        if ((size_t)size == strlen(words[i]) && pg_strncasecmp(field->text, words[i], size) == 0) {
            return true;
        }
    }
    return false;
}

int file_csv_total_label(const struct file_csv *csv, const struct file_line *record)
{
    const struct file_field *field = csv->fields, *last = csv->fields + csv->count - 1;

    while (field < last && field->size == 0) {
        field++;
    }
    /* This runs for every row. A lower-case word is rather a value, such as a metric's name. */
    if (field == last ||
        (*field->text != 'T' && *field->text != 'S' && *field->text != 'G' &&
         *field->text != 'Z') ||
        !is_total_word(field)) {
        return 0;
    }
    return (int)(skip_to(csv, field->text + field->size, ENDS_FIELD) + 1 - record->text);
}

bool file_csv_looks_like_comment(const struct file_line *record)
{
    return record->size > 0 &&
           (record->text[0] == '#' || (record->size > 1 && memcmp(record->text, "//", 2) == 0));
}
