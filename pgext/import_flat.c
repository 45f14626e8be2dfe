/* import_flat.c: guesses file tables for a directory of CSV files, JSON lines or logs.
 *
 * The files' extensions decide: most of the files must have one of `extensions`. Files with
 * the same extension and the same name up to the first digit form a *series*, such as
 * sales-2026-01.csv and sales-2026-02.csv. If all series of an extension have nearly the same
 * columns, they are one table. Otherwise each series is a table. A rotated file, such as app.log.1
 * or app.log-20260102, belongs to the series of app.log, unless it has been compressed.
 *
 * I1: The sample is bounded: SERIES_MAX series, SERIES_FILES files of each, and FILE_BYTES of each
 *     file or its first line. */
#include "import_flat.h"
#include "document.h"
#include "flat_csv.h"
#include "import_sample.h"
#include "segment.h"
#include "text.h"

#include <ctype.h>

#include "catalog/pg_type.h"
#include "miscadmin.h"

enum { KEYS_LISTED = 3000, SERIES_MAX = 100, SERIES_FILES = 8, FILE_BYTES = 256 << 10 };
enum { COLUMNS_MAX = MaxHeapAttributeNumber - KEY_COLUMNS_MAX };

static const struct extension {
    const char *suffix;
    enum flat_format format;
} extensions[] = {
    { ".csv", FLAT_CSV },     { ".CSV", FLAT_CSV },      { ".tsv", FLAT_CSV },
    { ".jsonl", FLAT_JSONL }, { ".ndjson", FLAT_JSONL }, { ".log", FLAT_LINES },
};

struct series {
    const struct extension *extension;
    char *stem;       /* the name up to its first digit or its extension */
    bool is_numbered; /* a digit follows the stem */
    bool is_rotated;  /* some file's name continues after the extension */
    int file_count;
    struct key_item keys[SERIES_FILES];
    /* What the sample shows. */
    struct guess columns;
    int lines, objects;
    bool has_header, is_legacy_text;
    char delimiter;
};

struct survey {
    int prefix_size, keys;
    int majority; /* files with one of the extensions, minus other files that are not notes */
    List *series; /* struct series * */
    struct flat_guesses result;
};

/* --- Names */

/* Returns the name's last known extension, or NULL. *rest is what follows it: nothing, or a suffix
 * that begins with a dot or a hyphen. */
static const struct extension *find_extension(const char *name, const char **rest)
{
    for (const char *at = name + strlen(name) - 1; at > name; at--) {
        for (size_t i = 0; *at == '.' && i < lengthof(extensions); i++) {
            size_t length = strlen(extensions[i].suffix);

            if (strncmp(at, extensions[i].suffix, length) == 0 &&
                strchr(".-", at[length]) != NULL) {
                *rest = at + length;
                return &extensions[i];
            }
        }
    }
    return NULL;
}

/* Returns the series of a file, given its name without the extension. */
static struct series *find_series(struct survey *survey, const struct extension *extension,
                                  const char *name, int size)
{
    char *stem = pnstrdup(name, size);
    int stem_size = (int)strcspn(stem, "0123456789");
    struct series *series;
    ListCell *cell;

    stem[stem_size] = '\0';
    foreach (cell, survey->series) {
        series = lfirst(cell);
        if (series->extension == extension && series->is_numbered == (stem_size < size) &&
            strcmp(series->stem, stem) == 0) {
            return series;
        }
    }
    series = palloc0(sizeof *series);
    *series =
        (struct series){ .extension = extension, .stem = stem, .is_numbered = stem_size < size };
    survey->series = lappend(survey->series, series);
    return series;
}

/* Counts the file for or against the majority. Returns its series, or NULL if it has none. */
static struct series *place_file(struct survey *survey, const char *name, int size)
{
    const char *problem, *rest;
    bool is_note = sample_is_note(name, size);
    const struct extension *extension;
    struct series *series;

    name = text_from_cluster(name, size, &size, &problem);
    name = name != NULL ? pnstrdup(name, size) : "?";
    extension = find_extension(name, &rest);
    if (extension == NULL) {
        survey->majority -= !is_note;
        return NULL;
    }
    if (rest[0] != '\0' &&
        (rest[strspn(rest, "0123456789.-_")] != '\0' || !isdigit((unsigned char)name[size - 1]))) {
        return NULL; /* such as app.log.2.gz, which is at home among logs */
    }
    survey->majority++;
    series = find_series(survey, extension, name, (int)(rest - name - strlen(extension->suffix)));
    series->is_rotated |= rest[0] != '\0';
    return series;
}

static enum walk_step visit_key(void *arg, const struct cairn_entry *entry, int *directory_end)
{
    struct survey *survey = arg;
    const char *key = entry->key, *end = key + entry->key_size, *name = key + survey->prefix_size;
    const char *slash;
    struct series *series;

    if (survey->keys++ == KEYS_LISTED) {
        return WALK_STOP;
    }
    for (; (slash = memchr(name, '/', end - name)) != NULL; name = slash + 1) {
        if (name[0] == '.') {
            *directory_end = (int)(slash - key);
            return WALK_SKIP_DIRECTORY;
        }
    }
    if (name == end || sample_stray_pattern(name, (int)(end - name)) != NULL ||
        strcmp(cairn_type(&entry->meta), "file") != 0) {
        return WALK_NEXT;
    }
    series = place_file(survey, name, (int)(end - name));
    if (series == NULL && survey->result.other_count++ == 0) {
        survey->result.first_other = key_quote(key, (int)entry->key_size);
    }
    if (series != NULL && series->file_count++ < SERIES_FILES) {
        series->keys[series->file_count - 1] =
            (struct key_item){ memcpy(palloc(entry->key_size), key, entry->key_size),
                               (int)entry->key_size };
    }
    return WALK_NEXT;
}

/* --- Types */

/* Returns true if the text starts with the shape, in which 9 stands for any digit. */
static bool has_shape(const char *text, const char *shape)
{
    for (; *shape != '\0'; text++, shape++) {
        if (*shape == '9' ? !isdigit((unsigned char)*text) : *text != *shape) {
            return false;
        }
    }
    return true;
}

/* Recognizes ISO 8601 only, because other forms depend on DateStyle. */
static const char *type_of_time(const char *text)
{
    const char *rest;

    if (strlen(text) < 16 || sample_key_type(text, 10) != DATEOID || !strchr("T ", text[10]) ||
        !has_shape(text + 11, "99:99")) {
        return NULL;
    }
    rest = text + 16 + strspn(text + 16, "0123456789:.");
    if (rest[0] == '\0') {
        return "timestamp";
    }
    return strcmp(rest, "Z") == 0 || ((has_shape(rest, "+99") || has_shape(rest, "-99")) &&
                                      rest[1 + strspn(rest + 1, "0123456789:")] == '\0')
               ? "timestamptz"
               : NULL;
}

/* A number with a leading zero is a code, such as a postcode, and stays text. */
static bool is_decimal(const char *text)
{
    const char *digits = text + (text[0] == '-');
    size_t whole = strspn(digits, "0123456789");
    const char *rest = digits + whole;

    if (whole == 0 || (whole > 1 && digits[0] == '0')) {
        return false;
    }
    return rest[0] == '\0' ||
           (rest[0] == '.' && rest[1] != '\0' && rest[1 + strspn(rest + 1, "0123456789")] == '\0');
}

static const char *type_of_field(const char *text)
{
    Oid type = sample_key_type(text, (int)strlen(text));
    const char *time = type_of_time(text);

    if (text[0] == '\0') {
        return NULL;
    }
    if (pg_strcasecmp(text, "true") == 0 || pg_strcasecmp(text, "false") == 0) {
        return "boolean";
    }
    return time != NULL       ? time
           : type == INT8OID  ? "bigint"
           : type == UUIDOID  ? "uuid"
           : type == DATEOID  ? "date"
           : is_decimal(text) ? "numeric"
                              : "text";
}

/* Any field of CSV can be read as text, so that is the widest type there. */
static const char *join_types(enum flat_format format, const char *a, const char *b)
{
    const char *type = sample_join_types(a, b);

    return format == FLAT_CSV && type != NULL && strcmp(type, "jsonb") == 0 ? "text" : type;
}

/* --- Sampling */

static void visit_member(void *arg, const char *name, int name_size, const char *value, int size)
{
    const char *time = value[0] == '"' ? type_of_time(pnstrdup(value + 1, size - 2)) : NULL;

    sample_add_member(arg, name, name_size, time != NULL ? time : sample_member_type(value, size));
}

static bool has_sampled(const struct flat_text *text)
{
    return text->offset + text->at >= FILE_BYTES;
}

static void sample_lines(struct series *series, struct flat_text *text)
{
    struct flat_line line;

    while (!has_sampled(text) && flat_text_line(text, &line) && line.problem == NULL) {
        if (!flat_line_has_only(&line, " \t\r")) {
            bool is_object =
                document_each(line.text, line.size, visit_member, &series->columns) == NULL;

            series->objects += is_object;
            series->lines += is_object || line.has_end;
        }
    }
}

static int count_fields(void *arg, const struct flat_csv *csv)
{
    return csv->count;
}

/* Returns the column of each field of the first record, which is NULL if the name cannot be used. */
static struct member_guess **read_columns(struct series *series, const struct flat_csv *csv)
{
    struct member_guess **columns = palloc0(sizeof(struct member_guess *) * csv->count);

    for (int k = 0; k < csv->count && k < COLUMNS_MAX; k++) {
        const char *name = series->has_header ? flat_csv_name(csv, &csv->fields[k]) : "";

        name = name[0] != '\0' ? name : psprintf("column%d", k + 1);
        columns[k] = sample_find_member(&series->columns, name, (int)strlen(name));
        for (int before = 0; before < k; before++) {
            columns[k] = columns[before] == columns[k] ? NULL : columns[k];
        }
    }
    return columns;
}

/* The first record is a header unless its first field, or half of them, look like data. */
static bool is_header(const struct flat_csv *csv)
{
    int typed = 0;

    for (int k = 0; k < csv->count; k++) {
        const char *type = type_of_field(flat_csv_name(csv, &csv->fields[k]));

        if (type != NULL && strcmp(type, "text") != 0) {
            if (k == 0) {
                return false;
            }
            typed++;
        }
    }
    return typed * 2 < csv->count;
}

static void sample_records(struct series *series, struct flat_csv *csv)
{
    struct member_guess **columns = NULL;
    struct flat_line record;
    int count = 0;

    flat_csv_open(csv, count_fields, NULL);
    while (!has_sampled(csv->text) && flat_csv_next(csv, &record)) {
        if (record.problem == NULL && columns == NULL) {
            if (series->delimiter == '\0') {
                series->delimiter = csv->delimiter;
                series->has_header = is_header(csv);
            }
            columns = read_columns(series, csv);
            count = csv->count;
            if (series->has_header) {
                continue;
            }
        }
        for (int k = 0; record.problem == NULL && csv->count == count && k < count; k++) {
            int size;
            const char *value = flat_csv_value(csv, &csv->fields[k], &size);

            if (columns[k] != NULL) {
                columns[k]->type =
                    join_types(FLAT_CSV, columns[k]->type, type_of_field(pnstrdup(value, size)));
            }
        }
    }
}

/* Returns true if the text that has been read so far is not UTF-8. Its last line may be cut. */
static bool is_legacy_text(const struct flat_text *text)
{
    int valid = pg_encoding_verifymbstr(PG_UTF8, text->data, text->end);

    return text->encoding == PG_UTF8 && valid + 4 <= text->end && text->data[valid] != '\0';
}

/* Returns false if the files must be read again, in another encoding. */
static bool sample_series(struct connection *connection, int prefix_size, struct series *series)
{
    struct flat_options options = { .format = series->extension->format,
                                    .encoding = series->is_legacy_text ? PG_WIN1252 : PG_UTF8,
                                    .quote = '"',
                                    .escape = '"',
                                    .null = "" };
    struct table table = { .prefix_size = prefix_size, .flat = &options };
    struct flat_pass pass = { .set = { .keys = series->keys,
                                       .key_count = Min(series->file_count, SERIES_FILES) } };
    struct flat_source *source = flat_source_new(&table, connection);
    struct flat_text text;
    struct flat_csv csv;

    flat_text_init(&text, source);
    flat_csv_init(&csv, &options, &text);
    flat_source_start(source, &pass);
    while (flat_source_next(source) != NULL) {
        if (flat_text_open(&text, &options) != NULL) {
            continue;
        }
        if (options.format != FLAT_CSV) {
            sample_lines(series, &text);
        } else if (!series->is_legacy_text && is_legacy_text(&text)) {
            series->is_legacy_text = true;
            series->columns.members = NIL;
            return false;
        } else {
            sample_records(series, &csv);
        }
    }
    return true;
}

/* Samples the series in a memory context of its own, and keeps only the columns. */
static void sample(struct connection *connection, int prefix_size, struct series *series)
{
    MemoryContext context =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw series", ALLOCSET_DEFAULT_SIZES);
    MemoryContext old = MemoryContextSwitchTo(context);
    List *members = NIL;
    ListCell *cell;

    if (!sample_series(connection, prefix_size, series)) {
        sample_series(connection, prefix_size, series);
    }
    MemoryContextSwitchTo(old);
    foreach (cell, series->columns.members) {
        const struct member_guess *member = lfirst(cell);
        struct member_guess *copy = palloc(sizeof *copy);

        *copy = (struct member_guess){ pstrdup(member->name), member->type };
        members = lappend(members, copy);
    }
    series->columns.members = members;
    MemoryContextDelete(context);
}

/* --- Tables */

/* A log is JSON lines if at least nine in ten of its lines are objects. */
static enum flat_format format_of(const struct series *series)
{
    return series->extension->format == FLAT_LINES && series->objects > 0 &&
                   series->objects * 10 >= series->lines * 9
               ? FLAT_JSONL
               : series->extension->format;
}

/* The names in a CSV header are matched without regard to case. */
static struct member_guess *find_member(enum flat_format format, const List *members,
                                        const char *name)
{
    ListCell *cell;

    foreach (cell, members) {
        const char *known = ((struct member_guess *)lfirst(cell))->name;

        if ((format == FLAT_CSV ? pg_strcasecmp(known, name) : strcmp(known, name)) == 0) {
            return lfirst(cell);
        }
    }
    return NULL;
}

/* Two series are alike if they share more than two thirds of their columns. */
static bool are_alike(const struct series *a, const struct series *b)
{
    int most = Max(list_length(a->columns.members), list_length(b->columns.members)), shared = 0;
    ListCell *cell;

    if (format_of(a) != format_of(b) || format_of(a) == FLAT_LINES) {
        return format_of(a) == format_of(b);
    }
    foreach (cell, a->columns.members) {
        CHECK_FOR_INTERRUPTS();
        shared += find_member(format_of(a), b->columns.members,
                              ((struct member_guess *)lfirst(cell))->name) != NULL;
    }
    return a->has_header == b->has_header && a->is_legacy_text == b->is_legacy_text &&
           (a->has_header || format_of(a) != FLAT_CSV ? shared * 3 > most * 2 : shared == most);
}

static struct flat_guess *guess_of(const struct series *series)
{
    struct flat_guess *guess = palloc0(sizeof *guess);

    guess->format = format_of(series);
    guess->members = guess->format != FLAT_LINES ? series->columns.members : NIL;
    guess->has_header = series->has_header;
    guess->has_invalid_lines = guess->format == FLAT_JSONL && series->objects < series->lines;
    guess->delimiter = series->delimiter;
    guess->is_legacy_text = series->is_legacy_text;
    return guess;
}

/* A pattern cannot make the suffix of rotated files optional, so it takes any suffix, and `exclude`
 * removes those that do not end in a number. */
static void set_pattern(struct flat_guess *guess, const char *stem, const char *suffix,
                        bool is_rotated)
{
    guess->pattern = psprintf("%s%s%s", stem, suffix, is_rotated ? "*" : "");
    guess->exclude = is_rotated ? psprintf(".* *~ *%s[.-]*[!0-9] *.bz2 *.lz4", suffix) : ".*";
}

static struct flat_guess *guess_of_series(const struct series *series)
{
    struct flat_guess *guess = guess_of(series);
    StringInfoData pattern;

    initStringInfo(&pattern);
    for (const char *at = series->stem; *at != '\0'; at++) {
        appendStringInfo(&pattern, "%s%c", strchr("*?[{!\\", *at) != NULL ? "\\" : "", *at);
    }
    appendStringInfoString(&pattern, series->is_numbered ? "[0-9]*" : "");
    set_pattern(guess, pattern.data, series->extension->suffix, series->is_rotated);
    guess->name = flat_csv_fold_name(series->stem);
    guess->name = guess->name[0] != '\0' ? guess->name : NULL;
    return guess;
}

static struct flat_guess *guess_of_all(const List *all)
{
    const struct series *first = linitial(all);
    struct flat_guess *guess = guess_of(first);
    bool is_rotated = first->is_rotated;
    ListCell *cell, *inner;

    for_each_from(cell, all, 1)
    {
        const struct series *series = lfirst(cell);

        is_rotated |= series->is_rotated;
        guess->has_invalid_lines |= guess->format == FLAT_JSONL && series->objects < series->lines;
        foreach (inner, guess->format != FLAT_LINES ? series->columns.members : NIL) {
            struct member_guess *member = lfirst(inner);
            struct member_guess *known = find_member(guess->format, guess->members, member->name);

            if (known != NULL) {
                known->type = join_types(guess->format, known->type, member->type);
            } else if (list_length(guess->members) < COLUMNS_MAX) {
                guess->members = lappend(guess->members, member);
            }
        }
    }
    set_pattern(guess, "*", first->extension->suffix, is_rotated);
    return guess;
}

/* Returns the tables for the series of one extension. */
static List *guess_extension(struct connection *connection, const struct survey *survey,
                             const struct extension *extension, bool is_one_table)
{
    List *sampled = NIL, *tables = NIL;
    bool is_uniform = true;
    ListCell *cell;

    foreach (cell, survey->series) {
        struct series *series = lfirst(cell);

        if (series->extension != extension) {
            continue;
        }
        if (list_length(sampled) == SERIES_MAX) {
            return list_make1(guess_of_all(sampled));
        }
        sample(connection, survey->prefix_size, series);
        if (series->columns.members != NIL ||
            (format_of(series) == FLAT_LINES && series->lines > 0)) {
            sampled = lappend(sampled, series);
            is_uniform &= are_alike(linitial(sampled), series);
        }
    }
    if (sampled != NIL && (is_uniform || is_one_table)) {
        return list_make1(guess_of_all(sampled));
    }
    foreach (cell, sampled) {
        tables = lappend(tables, guess_of_series(lfirst(cell)));
    }
    return tables;
}

static int count_files(const struct survey *survey, const struct extension *extension)
{
    int count = 0;
    ListCell *cell;

    foreach (cell, survey->series) {
        const struct series *series = lfirst(cell);

        count += series->extension == extension ? series->file_count : 0;
    }
    return count;
}

struct flat_guesses import_flat_guess(struct connection *connection, const char *prefix,
                                      bool is_one_table)
{
    struct survey survey = { .prefix_size = (int)strlen(prefix) };
    const struct extension *commonest = extensions;

    sample_walk(connection, prefix, false, visit_key, &survey);
    if (survey.majority <= 0) {
        return survey.result;
    }
    for (const struct extension *at = extensions; at < extensions + lengthof(extensions); at++) {
        commonest = count_files(&survey, at) > count_files(&survey, commonest) ? at : commonest;
    }
    survey.result.tables = guess_extension(connection, &survey, commonest, is_one_table);
    for (const struct extension *at = extensions; at < extensions + lengthof(extensions); at++) {
        ListCell *cell;

        if (at == commonest || is_one_table) {
            continue;
        }
        foreach (cell, guess_extension(connection, &survey, at, false)) {
            struct flat_guess *guess = lfirst(cell);

            guess->name = guess->name != NULL ? guess->name : flat_csv_fold_name(at->suffix);
            survey.result.tables = lappend(survey.result.tables, guess);
        }
    }
    return survey.result;
}
