/* import_files.c: guesses file tables for a directory of CSV files, JSON lines or logs.
 *
 * The files' extensions decide: most of the files must have one of `extensions`. Files with
 * the same extension and the same name up to the first digit form a *series*, such as
 * sales-2026-01.csv and sales-2026-02.csv. If all series of an extension have nearly the same
 * columns, they are one table. Otherwise each series is a table. A rotated file, such as app.log.1
 * or app.log-20260102.gz, belongs to the series of app.log, and so does a dated log such as
 * app-2026-01-02.log. The table of a log includes such files even if none exists yet.
 *
 * I1: The sample is bounded. It covers SERIES_MAX series of each extension. It reads the start of
 *     each of their files, or of evenly spaced ones if that would fetch too much.
 *
 * IMPORT FOREIGN SCHEMA adds file tables beside the table with a row per file. That one keeps the
 * directory's name, because users' scripts query it by that name. */
#include "pgext/import/import_files.h"
#include "pgext/row/document.h"
#include "pgext/files/header_name.h"
#include "pgext/import/import_csv.h"
#include "pgext/import/import_sample.h"
#include "pgext/import/import_type.h"
#include "pgext/row/json_repair.h"
#include "pgext/row/member.h"
#include "pgext/row/segment.h"
#include "pgext/row/text.h"

#include <ctype.h>

#include "commands/defrem.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"

enum { KEYS_LISTED = 3000, SERIES_MAX = 100, SERIES_FILES_MIN = 8 };
/* The text that is sampled of all series together, and at least of each. */
enum { SAMPLE_BYTES = 16 << 20, SERIES_BYTES_MIN = 2 << 20 };
/* Reading the start of a file fetches up to FETCHED_BYTES_MAX. A series may fetch FETCH_FACTOR times
 * as much as it samples. */
enum { FETCHED_BYTES_MAX = 8 << 20, FETCH_FACTOR = 8 };
enum { COLUMNS_MAX = MaxHeapAttributeNumber - KEY_COLUMNS_MAX };

static const struct extension {
    const char *suffix, *pattern;
    enum file_format format;
} extensions[] = {
    { ".csv", ".[cC][sS][vV]", FILE_FORMAT_CSV },
    { ".tsv", ".[tT][sS][vV]", FILE_FORMAT_CSV },
    { ".jsonl", ".[jJ][sS][oO][nN][lL]", FILE_FORMAT_JSONL },
    { ".ndjson", ".[nN][dD][jJ][sS][oO][nN]", FILE_FORMAT_JSONL },
    { ".log", ".[lL][oO][gG]", FILE_FORMAT_LINES },
};

struct series {
    const struct extension *extension;
    char *stem;            /* the name up to its first digit or its extension */
    bool is_numbered;      /* a digit follows the stem */
    bool is_rotated;       /* a file's name continues after the extension, or may do so later */
    List *keys;            /* struct key_item * */
    uint64 fetched_bytes;  /* if all files were sampled */
    const char *gzip_copy; /* the first compressed file that is beside its original, or NULL */
    /* What the sample shows. */
    MemoryContext context;
    struct csv_sample csv;
    struct guess json;
    int lines, objects, comments;
    const char *legacy_file; /* the first that is not all UTF-8, or NULL */
};

struct listing {
    struct connection *connection;
    List *given; /* DefElem * */
    int prefix_size, keys;
    int majority; /* files with one of the extensions, minus other files that are not notes */
    List *series; /* struct series * */
    struct file_guesses result;
};

/* --- Options and remarks */

static bool has_option(const List *options, const char *name)
{
    ListCell *cell;

    foreach (cell, options) {
        if (strcmp(lfirst_node(DefElem, cell)->defname, name) == 0) {
            return true;
        }
    }
    return false;
}

static DefElem *make_option(const char *name, const char *value)
{
    return makeDefElem(pstrdup(name), (Node *)makeString(pstrdup(value)), -1);
}

static List *options_for(const List *given, enum file_format format)
{
    List *options = NIL;
    ListCell *cell;

    foreach (cell, given) {
        if (file_option_applies(lfirst_node(DefElem, cell)->defname, format)) {
            options = lappend(options, lfirst(cell));
        }
    }
    return options;
}

struct file_options *import_files_options(List *given, enum file_format format)
{
    return file_options_parse(
        lappend(options_for(given, format), make_option("format", file_format_name(format))));
}

void file_guess_set(struct file_guess *guess, const char *name, const char *value)
{
    if (!has_option(guess->options, name)) {
        guess->options = lappend(guess->options, make_option(name, value));
    }
}

void file_guess_remark(struct file_guess *guess, int level, const char *message, const char *detail,
                       const char *hint)
{
    struct file_remark *remark = palloc(sizeof *remark);

    *remark = (struct file_remark){ level, message, detail, hint };
    guess->remarks = lappend(guess->remarks, remark);
}

/* --- Names */

/* Returns the name's last known extension, or NULL. *rest is what follows it: nothing, or a suffix
 * that begins with a dot or a hyphen. */
static const struct extension *find_extension(const char *name, const char **rest)
{
    for (const char *at = name + strlen(name) - 1; at > name; at--) {
        for (size_t i = 0; *at == '.' && i < lengthof(extensions); i++) {
            size_t length = strlen(extensions[i].suffix);

            if (pg_strncasecmp(at, extensions[i].suffix, length) == 0 &&
                strchr(".-", at[length]) != NULL) {
                *rest = at + length;
                return &extensions[i];
            }
        }
    }
    return NULL;
}

static bool is_log(const struct extension *extension)
{
    return extension->format != FILE_FORMAT_CSV;
}

/* Returns the series of a file, given its name without the extension. */
static struct series *find_series(struct listing *listing, const struct extension *extension,
                                  const char *name, int size)
{
    char *stem = pnstrdup(name, size);
    int stem_size = (int)strcspn(stem, "0123456789");
    bool is_numbered = stem_size < size;
    struct series *series;
    ListCell *cell;

    if (is_log(extension) && is_numbered && stem_size > 1 &&
        strchr("-_.", stem[stem_size - 1]) != NULL) {
        stem_size--;
        is_numbered = false;
    }
    stem[stem_size] = '\0';
    foreach (cell, listing->series) {
        series = lfirst(cell);
        if (series->extension == extension && series->is_numbered == is_numbered &&
            strcmp(series->stem, stem) == 0) {
            return series;
        }
    }
    series = palloc0(sizeof *series);
    *series = (struct series){ .extension = extension,
                               .stem = stem,
                               .is_numbered = is_numbered,
                               .is_rotated = is_log(extension),
                               .context = CurrentMemoryContext,
                               .csv.context = CurrentMemoryContext };
    listing->series = lappend(listing->series, series);
    return series;
}

/* Counts the file for or against the majority. Returns its series, or NULL if it has none. */
static struct series *place_file(struct listing *listing, const char *name, int size)
{
    const char *problem, *rest;
    bool is_note = sample_is_note(name, size);
    bool is_gzip = file_name_is_gzip(name, size);
    const struct extension *extension;
    struct series *series;

    name = text_from_cluster(name, size - (is_gzip ? 3 : 0), &size, &problem);
    name = name != NULL ? pnstrdup(name, size) : "?";
    extension = find_extension(name, &rest);
    if (extension == NULL) {
        listing->majority -= !is_note;
        return NULL;
    }
    if (rest[0] != '\0' &&
        (rest[strspn(rest, "0123456789.-_")] != '\0' || !isdigit((unsigned char)name[size - 1]))) {
        return NULL; /* such as app.log.2.xz, which is at home among logs */
    }
    listing->majority++;
    series = find_series(listing, extension, name, (int)(rest - name - strlen(extension->suffix)));
    series->is_rotated |= rest[0] != '\0' || is_gzip;
    return series;
}

/* Keys come in order, so only rotated files can lie between a file and its compressed copy. */
static bool is_gzip_copy(const struct series *series, const char *key, int size)
{
    for (int i = list_length(series->keys) - 1; i >= 0 && file_name_is_gzip(key, size); i--) {
        const struct key_item *other = list_nth(series->keys, i);
        int order = key_compare(other->bytes, other->size, key, size - 3);

        if (order <= 0) {
            return order == 0;
        }
    }
    return false;
}

static void add_file(struct series *series, const struct cairn_entry *entry)
{
    struct key_item *item = palloc(sizeof *item);
    int size = (int)entry->key_size;
    bool is_link = entry->meta.attributes.form == CAIRN_NAME; /* its size is not known */

    if (is_gzip_copy(series, entry->key, size)) {
        series->gzip_copy =
            series->gzip_copy != NULL ? series->gzip_copy : key_quote(entry->key, size);
        return;
    }
    *item = (struct key_item){ memcpy(palloc(size), entry->key, size), size };
    series->keys = lappend(series->keys, item);
    series->fetched_bytes += is_link ? FETCHED_BYTES_MAX : Min(entry->meta.size, FETCHED_BYTES_MAX);
}

static enum walk_step visit_key(void *arg, const struct cairn_entry *entry, int *directory_end)
{
    struct listing *listing = arg;
    const char *key = entry->key, *end = key + entry->key_size, *name = key + listing->prefix_size;
    const char *slash;
    struct series *series;

    if (listing->keys++ == KEYS_LISTED) {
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
    series = place_file(listing, name, (int)(end - name));
    if (series == NULL && listing->result.other_count++ == 0) {
        listing->result.first_other = key_quote(key, (int)entry->key_size);
    }
    if (series != NULL) {
        add_file(series, entry);
    }
    return WALK_NEXT;
}

/* --- Sampling */

/* A line that is being sampled. */
struct visit {
    struct series *series;
    struct place place;
};

static void visit_member(void *arg, const char *name, int name_size, const char *value, int size)
{
    const struct visit *visit = arg;
    const char *type = sample_member_type(value, size), *problem;
    MemoryContext old = MemoryContextSwitchTo(visit->series->context);
    struct member_guess *member = sample_add_member(&visit->series->json, name, name_size, type);

    if (member != NULL && value[0] == '"' && member->strings == NULL) {
        member->strings = import_type_new_column("");
    }
    MemoryContextSwitchTo(old);
    if (member != NULL && value[0] == '"') {
        value = json_unescape(value + 1, size - 2, &size, &problem);
        import_type_add(member->strings, value != NULL ? value : "", visit->place);
    }
}

static void sample_lines(struct series *series, struct file_text *text, const char *comment,
                         const char *file, uint64 bytes)
{
    MemoryContext scratch =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw line", ALLOCSET_DEFAULT_SIZES);
    MemoryContext old = MemoryContextSwitchTo(scratch);
    struct file_line line;

    while (file_text_position(text) < bytes && file_text_next(text, comment, &line) &&
           line.problem == NULL) {
        if (!file_line_has_only(&line, " \t\r")) {
            struct visit visit = { series, { file, line.number } };
            bool is_object = document_each(line.text, line.size, visit_member, &visit) == NULL;

            if (!is_object && line.text[0] == '{' && memchr(line.text, '\0', line.size) == NULL) {
                line.text = json_repair_bytes(line.text, &line.size); /* as a scan does */
                is_object = document_each(line.text, line.size, visit_member, &visit) == NULL;
            }
            series->objects += is_object;
            series->comments += line.text[0] == '#' && line.has_end;
            series->lines += is_object || line.has_end;
        }
        MemoryContextReset(scratch);
    }
    MemoryContextSwitchTo(old);
}

/* Returns up to `count` of the series' files, evenly spaced from the first to the last. */
static struct key_set choose_files(const struct series *series, int count)
{
    int all = list_length(series->keys);
    struct key_set set = { .key_count = Min(count, all) };

    set.keys = palloc(sizeof *set.keys * set.key_count);
    for (int i = 0; i < set.key_count; i++) {
        int index = set.key_count > 1 ? i * (all - 1) / (set.key_count - 1) : 0;

        set.keys[i] = *(struct key_item *)list_nth(series->keys, index);
    }
    return set;
}

/* Shares `bytes` of text among the files. With 0, it only looks whether CSV files have a header. */
static void read_files(const struct listing *listing, struct series *series,
                       const struct file_options *options, struct key_set set, uint64 bytes)
{
    MemoryContext scratch =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw file", ALLOCSET_DEFAULT_SIZES);
    struct table table = { .prefix_size = listing->prefix_size, .file_options = options };
    struct file_source *source = file_source_new(&table, listing->connection);
    struct file_pass pass = { .set = set };
    const struct listed_file *file;
    struct file_text text;
    struct file_csv csv;

    file_text_init(&text, source);
    file_csv_init(&csv, options, &text);
    file_source_start(source, &pass, NULL);
    for (int left = set.key_count; (file = file_source_next(source)) != NULL; left--) {
        MemoryContext old = MemoryContextSwitchTo(scratch);
        const char *name = key_quote(file->key, file->key_size);
        uint64 share = Max(bytes / Max(left, 1), 1);

        if (file_text_open(&text, options) != NULL) {
            share = 0;
        } else if (options->format != FILE_FORMAT_CSV) {
            sample_lines(series, &text, options->comment, name, share);
        } else if (bytes == 0) {
            import_csv_read_head(&series->csv, &csv, name);
        } else {
            import_csv_sample(&series->csv, &csv, name, share);
        }
        bytes -= bytes > 0 ? Min(Min(share, file_text_position(&text)), bytes - 1) : 0;
        if (text.has_used_fallback && series->legacy_file == NULL) {
            series->legacy_file = MemoryContextStrdup(series->context, name);
        }
        MemoryContextSwitchTo(old);
        MemoryContextReset(scratch);
    }
    file_source_stop(source);
}

static void sample(const struct listing *listing, struct series *series)
{
    MemoryContext context =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw series", ALLOCSET_DEFAULT_SIZES);
    MemoryContext old = MemoryContextSwitchTo(context);
    struct file_options *options = import_files_options(listing->given, series->extension->format);
    uint64 bytes = Max(SAMPLE_BYTES / list_length(listing->series), SERIES_BYTES_MIN);
    uint64 count = FETCH_FACTOR * bytes * list_length(series->keys) / Max(series->fetched_bytes, 1);

    if (options->fallback_encoding == PG_SQL_ASCII && !has_option(listing->given, "encoding")) {
        options->fallback_encoding = PG_WIN1252;
    }
    if (has_option(listing->given, "header")) {
        series->csv.first = options->header == HEADER_NONE ? SURELY_ROW : SURELY_HEADER;
    } else if (options->format == FILE_FORMAT_CSV) {
        read_files(listing, series, options, choose_files(series, SERIES_FILES_MIN), 0);
    }
    count = Min(Max(count, SERIES_FILES_MIN), KEYS_LISTED);
    read_files(listing, series, options, choose_files(series, (int)count), bytes);
    MemoryContextSwitchTo(old);
    MemoryContextDelete(context);
}

/* --- Tables */

/* A log is JSON lines if at least nine in ten of its lines, apart from comments, are objects. */
static enum file_format format_of(const struct series *series)
{
    return series->extension->format == FILE_FORMAT_LINES && series->objects > 0 &&
                   series->objects * 10 >= (series->lines - series->comments) * 9
               ? FILE_FORMAT_JSONL
               : series->extension->format;
}

static struct member_guess *find_member(const List *members, const char *name)
{
    ListCell *cell;

    foreach (cell, members) {
        if (strcmp(((struct member_guess *)lfirst(cell))->name, name) == 0) {
            return lfirst(cell);
        }
    }
    return NULL;
}

static int count_columns(const struct series *series)
{
    return list_length(format_of(series) == FILE_FORMAT_CSV ? series->csv.columns
                                                            : series->json.members);
}

/* Two series are alike if they share more than two thirds of their columns. Without a header, they
 * must have the same number. */
static bool are_alike(const struct series *a, const struct series *b)
{
    int most = Max(count_columns(a), count_columns(b)), shared = 0;
    ListCell *cell;

    if (format_of(a) != format_of(b) || format_of(a) == FILE_FORMAT_LINES) {
        return format_of(a) == format_of(b);
    }
    if (format_of(a) == FILE_FORMAT_CSV) {
        bool has_header = import_csv_has_header(&a->csv);

        shared = import_csv_count_shared(&a->csv, &b->csv);
        if (!has_header || !import_csv_has_header(&b->csv)) {
            return has_header == import_csv_has_header(&b->csv) && shared == most;
        }
    }
    foreach (cell, a->json.members) {
        CHECK_FOR_INTERRUPTS();
        shared += find_member(b->json.members, ((struct member_guess *)lfirst(cell))->name) != NULL;
    }
    return shared * 3 > most * 2;
}

/* Adds what the sample of another series shows. */
static void merge(struct series *series, const struct series *other)
{
    ListCell *cell;

    series->is_rotated |= other->is_rotated;
    series->gzip_copy = series->gzip_copy != NULL ? series->gzip_copy : other->gzip_copy;
    series->legacy_file = series->legacy_file != NULL ? series->legacy_file : other->legacy_file;
    series->lines += other->lines;
    series->objects += other->objects;
    series->comments += other->comments;
    import_csv_merge(&series->csv, &other->csv);
    foreach (cell, other->json.members) {
        struct member_guess *member = lfirst(cell);
        struct member_guess *known = find_member(series->json.members, member->name);

        if (known != NULL) {
            known->type = sample_join_types(known->type, member->type);
            if (known->strings == NULL) {
                known->strings = member->strings;
            } else if (member->strings != NULL) {
                import_type_merge(known->strings, member->strings);
            }
        } else if (list_length(series->json.members) < COLUMNS_MAX) {
            series->json.members = lappend(series->json.members, member);
        }
    }
}

/* A pattern cannot make the suffix of rotated files optional, so it takes any suffix, and `exclude`
 * removes those that end neither in a number nor in .gz. The same goes for a date before the
 * extension, which the table of a single log (`is_dated`) allows. */
static void set_pattern(struct file_guess *guess, const struct series *series, const char *stem,
                        bool is_dated)
{
    const char *suffix = series->extension->pattern, *exclude = ".*";

    if (series->is_rotated) {
        exclude = psprintf(".* *~ *%s[.-]*[!0-9z] *%s*[!g]z *%s*[!.]gz *.tar.gz *.bz2 *.lz4%s",
                           suffix, suffix, suffix, series->gzip_copy != NULL ? " *.gz" : "");
    }
    if (is_dated) {
        char *spaceless = pstrdup(stem); /* spaces separate the patterns of `exclude` */

        for (char *space = spaceless; (space = strchr(space, ' ')) != NULL;) {
            *space = '?';
        }
        suffix++; /* the dot may be the one after the stem */
        exclude = psprintf("%s %s[-_.][!0-9]*%s*", exclude, spaceless, suffix);
        stem = psprintf("%s[-_.]*", stem);
    }
    file_guess_set(guess, "pattern",
                   psprintf("%s%s%s", stem, suffix, series->is_rotated ? "*" : ""));
    file_guess_set(guess, "exclude", exclude);
    if (series->gzip_copy != NULL) {
        file_guess_remark(guess, WARNING, "leaves out all compressed files",
                          psprintf("File %s is beside its original, so its rows would count twice.",
                                   series->gzip_copy),
                          "To read them, remove *.gz from the table's option \"exclude\".");
    }
}

static void decide_json(struct file_guess *guess, const struct series *series, List *given)
{
    guess->members = series->json.members;
    import_type_decide_strings(guess, import_files_options(given, FILE_FORMAT_JSONL));
    if (series->objects + series->comments < series->lines) {
        file_guess_set(guess, "on_invalid", "skip");
        file_guess_remark(guess, NOTICE, "skips invalid lines",
                          "Some lines of its files are not JSON objects.", NULL);
    }
    if (series->comments > 0) {
        file_guess_set(guess, "comment", "#");
    }
}

/* Returns one table for the series in the list. `stem` is a pattern for the start of their names. */
static struct file_guess *guess_table(const struct listing *listing, const List *all,
                                      const char *stem, bool is_dated)
{
    struct series *series = linitial(all);
    struct file_guess *guess = palloc0(sizeof *guess);

    guess->format = format_of(series);
    for (int i = 1; i < list_length(all); i++) {
        merge(series, list_nth(all, i));
    }
    set_pattern(guess, series, stem, is_dated);
    guess->options = list_concat(guess->options, options_for(listing->given, guess->format));
    if (guess->format == FILE_FORMAT_CSV) {
        import_csv_decide(guess, &series->csv,
                          import_files_options(listing->given, FILE_FORMAT_CSV));
    } else if (guess->format == FILE_FORMAT_JSONL) {
        decide_json(guess, series, listing->given);
    }
    if (series->legacy_file != NULL && !has_option(guess->options, "fallback_encoding")) {
        file_guess_set(guess, "fallback_encoding", "WIN1252");
        file_guess_remark(guess, NOTICE, "reads text that is not UTF-8 as WIN1252",
                          psprintf("File %s has such text.", series->legacy_file),
                          "If that is wrong, import again with the option \"encoding\" or "
                          "\"fallback_encoding\".");
    }
    return guess;
}

static struct file_guess *guess_of_series(const struct listing *listing, struct series *series)
{
    struct file_guess *guess;
    StringInfoData pattern;

    initStringInfo(&pattern);
    for (const char *at = series->stem; *at != '\0'; at++) {
        appendStringInfo(&pattern, "%s%c", strchr("*?[{!\\", *at) != NULL ? "\\" : "", *at);
    }
    appendStringInfoString(&pattern, series->is_numbered ? "[0-9]*" : "");
    guess = guess_table(listing, list_make1(series), pattern.data,
                        is_log(series->extension) && !series->is_numbered);
    guess->name = header_name_of_column(series->stem);
    guess->name = guess->name[0] != '\0' ? guess->name : NULL;
    return guess;
}

/* Returns the tables for the series of one extension. */
static List *guess_extension(const struct listing *listing, const struct extension *extension,
                             bool is_one_table)
{
    List *sampled = NIL, *tables = NIL;
    bool is_uniform = true;
    ListCell *cell;

    foreach (cell, listing->series) {
        struct series *series = lfirst(cell);

        if (series->extension != extension) {
            continue;
        }
        if (list_length(sampled) == SERIES_MAX) {
            return list_make1(guess_table(listing, sampled, "*", false));
        }
        sample(listing, series);
        if (count_columns(series) > 0 ||
            (format_of(series) == FILE_FORMAT_LINES && series->lines > 0)) {
            sampled = lappend(sampled, series);
            is_uniform &= are_alike(linitial(sampled), series);
        }
    }
    if (sampled != NIL && (is_uniform || is_one_table)) {
        return list_make1(guess_table(listing, sampled, "*", false));
    }
    foreach (cell, sampled) {
        tables = lappend(tables, guess_of_series(listing, lfirst(cell)));
    }
    return tables;
}

static int count_files(const struct listing *listing, const struct extension *extension)
{
    int count = 0;
    ListCell *cell;

    foreach (cell, listing->series) {
        const struct series *series = lfirst(cell);

        count += series->extension == extension ? list_length(series->keys) : 0;
    }
    return count;
}

struct file_guesses import_files_guess(struct connection *connection, const char *prefix,
                                       bool is_one_table, List *given)
{
    struct listing listing = { .connection = connection,
                               .given = given,
                               .prefix_size = (int)strlen(prefix) };
    const struct extension *commonest = extensions;

    sample_walk(connection, prefix, false, visit_key, &listing);
    if (listing.majority <= 0) {
        return listing.result;
    }
    for (const struct extension *at = extensions; at < extensions + lengthof(extensions); at++) {
        commonest = count_files(&listing, at) > count_files(&listing, commonest) ? at : commonest;
    }
    listing.result.tables = guess_extension(&listing, commonest, is_one_table);
    for (const struct extension *at = extensions; at < extensions + lengthof(extensions); at++) {
        ListCell *cell;

        if (at == commonest || is_one_table) {
            continue;
        }
        foreach (cell, guess_extension(&listing, at, false)) {
            struct file_guess *guess = lfirst(cell);

            guess->name = guess->name != NULL ? guess->name : header_name_of_column(at->suffix);
            listing.result.tables = lappend(listing.result.tables, guess);
        }
    }
    return listing.result;
}
