/* flat_rows.c: turns the lines of a file table's files into rows, and applies on_invalid.
 *
 *                         unset, 'error'   'null'                 'skip'
 *   a field or member     error            the column is NULL     the line is skipped
 *   a malformed line      error            its columns are NULL   the line is skipped
 *   a file or its header  error            the file is skipped    the file is skipped
 *
 * A file's last line is *unfinished* if it has no line end, and is malformed or ends in an invalid
 * field. Its writer may not have written the rest yet, so it is always skipped, with a warning.
 *
 * I1: Whether a line is a row does not depend on the columns that a statement uses.
 * I2: No error is caught except those of built-in input functions (member_errors_are_caught), so an
 *     invalid line needs no subtransaction. */
#include "flat_rows.h"
#include "column_default.h"
#include "document.h"
#include "flat_csv.h"
#include "flat_header.h"
#include "member.h"
#include "row.h"
#include "segment.h"
#include "text.h"

#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "parser/parse_coerce.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

/* What a statement warns of, once for each kind. */
enum notice {
    NOTICE_NULL,
    NOTICE_SKIPPED_LINE,
    NOTICE_SKIPPED_FILE,
    NOTICE_UNFINISHED,
    NOTICE_MISSING,
    NOTICE_GUESSED,
    NOTICE_COUNT
};

enum verdict { LINE_VALID, LINE_IGNORED, LINE_INVALID, LINE_UNFINISHED };

/* How a column of a CSV or lines table is converted from text. */
struct input {
    FmgrInfo function;
    Oid parameter;
    bool is_string;    /* an empty string is one of its values */
    bool is_catchable; /* I2 */
    bool is_required;  /* NOT NULL without a default */
};

struct flat_rows {
    const struct table *table;
    struct flat_source *source;
    struct flat_text text;
    struct flat_csv csv;
    struct input *inputs;
    bool *wanted;
    AttrNumber line_attnum; /* 0 if there is no such column */
    bool is_lenient;        /* on_invalid is 'null' or 'skip' */
    MemoryContext context, file_context, row_context;

    /* The position, for messages. */
    const struct flat_file *file; /* NULL between files */
    struct flat_line line;
    const struct column *column;

    /* Of the current file. */
    struct flat_layout layout;
    Datum *file_values;
    bool *file_isnull;

    uint64 counts[NOTICE_COUNT];
    char *firsts[NOTICE_COUNT];
};

static void init_input(struct input *input, const struct table *table, const struct column *column,
                       Form_pg_attribute attribute)
{
    struct table lenient = *table;
    Oid function;

    lenient.on_invalid = INVALID_IS_NULL;
    getTypeInputInfo(column->declared, &function, &input->parameter);
    fmgr_info(function, &input->function);
    input->is_string = TypeCategory(column->type) == TYPCATEGORY_STRING ||
                       TypeCategory(column->type) == TYPCATEGORY_ENUM || column->type == BYTEAOID;
    input->is_catchable = member_errors_are_caught(&lenient, column);
    input->is_required = attribute->attnotnull && !column->has_default;
}

struct flat_rows *flat_rows_new(const struct table *table, struct flat_source *source,
                                TupleDesc desc, const List *wanted)
{
    struct flat_rows *rows = palloc0(sizeof *rows);
    int count = table->column_count;

    rows->table = table;
    rows->source = source;
    rows->is_lenient =
        table->on_invalid == INVALID_IS_NULL || table->on_invalid == INVALID_IS_SKIPPED;
    rows->inputs = palloc0(sizeof *rows->inputs * count);
    rows->wanted = palloc0(sizeof *rows->wanted * count);
    rows->file_values = palloc0(sizeof *rows->file_values * count);
    rows->file_isnull = palloc0(sizeof *rows->file_isnull * count);
    for (int i = 0; i < count; i++) {
        const struct column *column = &table->columns[i];

        if (column->role == ROLE_LINE) {
            rows->line_attnum = (AttrNumber)(i + 1);
        } else if (column_is_of_value(column)) {
            init_input(&rows->inputs[i], table, column, TupleDescAttr(desc, i));
            rows->wanted[i] =
                list_member_int(wanted, i + 1) ||
                (table->on_invalid == INVALID_IS_SKIPPED && rows->inputs[i].is_catchable); /* I1 */
        }
    }
    flat_text_init(&rows->text, source);
    flat_csv_init(&rows->csv, table->flat, &rows->text);
    rows->context = CurrentMemoryContext;
    rows->file_context =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw file", ALLOCSET_DEFAULT_SIZES);
    rows->row_context =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw line", ALLOCSET_DEFAULT_SIZES);
    return rows;
}

void flat_rows_start(struct flat_rows *rows, const struct flat_pass *pass)
{
    rows->file = NULL;
    flat_source_start(rows->source, pass);
}

/* --- Messages */

static char *describe_place(const struct flat_rows *rows)
{
    char *key = key_quote(rows->file->key, rows->file->key_size);

    return rows->line.number > 0
               ? psprintf("line " UINT64_FORMAT " of file %s", rows->line.number, key)
               : psprintf("file %s", key);
}

static void add_context(void *arg)
{
    const struct flat_rows *rows = arg;

    if (rows->file != NULL && rows->column != NULL) {
        errcontext("column \"%s\" in %s of foreign table \"%s\"", rows->column->name,
                   describe_place(rows), rows->table->name);
    } else if (rows->file != NULL) {
        errcontext("file %s of foreign table \"%s\"",
                   key_quote(rows->file->key, rows->file->key_size), rows->table->name);
    }
}

static void note(struct flat_rows *rows, enum notice notice, const char *problem)
{
    if (rows->counts[notice]++ == 0) {
        rows->firsts[notice] =
            MemoryContextStrdup(rows->context, psprintf("%s: %s", describe_place(rows), problem));
    }
}

/* Raises the error, unless on_invalid allows the scan to continue. */
static void note_invalid(struct flat_rows *rows, enum notice notice, const char *problem)
{
    const char *hint =
        strstr(problem, "not valid UTF-8") != NULL || strstr(problem, "'s encoding") != NULL
            ? "Set the table's option \"encoding\" to that of the file, such as 'WIN1252', or set "
              "\"on_invalid\" to 'skip' or 'null'."
        : notice == NOTICE_SKIPPED_FILE
            ? "Correct the file, or leave it out with the table's option \"pattern\" or "
              "\"exclude\"."
        : rows->table->flat->format == FLAT_JSONL && rows->line.number == 1 &&
                strstr(problem, "JSON") != NULL
            ? "Each line must be one whole JSON object, as `jq -c` writes it. To pass over other "
              "lines, set the table's option \"on_invalid\" to 'skip'."
            : "Correct the file, or set the table's option \"on_invalid\" to 'skip' or 'null'.";
    char *place;

    if (rows->is_lenient) {
        note(rows, notice, problem);
        return;
    }
    place = describe_place(rows);
    rows->file = NULL; /* the context would repeat it */
    ereport(ERROR,
            (errcode(ERRCODE_INVALID_TEXT_REPRESENTATION),
             errmsg("foreign table \"%s\" cannot read %s: %s", rows->table->name, place, problem),
             errhint("%s", hint)));
}

void flat_rows_warn(struct flat_rows *rows)
{
    static const struct {
        const char *verb, *one, *many, *rest, *hint;
    } texts[NOTICE_COUNT] = {
        [NOTICE_NULL] = { "read", "line", "lines", " with NULL for invalid data", NULL },
        [NOTICE_SKIPPED_LINE] = { "skipped", "invalid line", "invalid lines", "", NULL },
        [NOTICE_SKIPPED_FILE] = { "skipped", "invalid file", "invalid files", "", NULL },
        [NOTICE_UNFINISHED] = { "skipped", "unfinished last line", "unfinished last lines", "",
                                "The line has no line end, so it may still be being written." },
        [NOTICE_MISSING] = { "read", "file", "files", " with NULL for a missing column",
                             "If the header has another name for it, set the column's option "
                             "\"field\"." },
        [NOTICE_GUESSED] = { "read", "file", "files", " by the position of the columns",
                             "If that is intended, set the option \"header\" to 'skip'." },
    };

    for (int i = 0; i < NOTICE_COUNT; i++) {
        if (rows->counts[i] > 0) {
            ereport(WARNING,
                    (errcode(ERRCODE_WARNING),
                     errmsg("foreign table \"%s\" %s " UINT64_FORMAT " %s%s", rows->table->name,
                            texts[i].verb, rows->counts[i],
                            rows->counts[i] == 1 ? texts[i].one : texts[i].many, texts[i].rest),
                     errdetail("The first one is %s.", rows->firsts[i]),
                     texts[i].hint != NULL ? errhint("%s", texts[i].hint) : 0));
            rows->counts[i] = 0;
        }
    }
}

/* --- Files */

bool flat_column_is_of_file(const struct column *column)
{
    return column->role == ROLE_KEY || column->role == ROLE_SIZE || column->role == ROLE_VERSION ||
           column->role == ROLE_MODIFIED_AT;
}

static Datum count_datum(const struct column *column, uint64 count)
{
    Datum wide = Int64GetDatum((int64)count);

    return column->type == INT8OID ? wide : DirectFunctionCall1(int84, wide);
}

const char *flat_file_columns(const struct table *table, const struct flat_file *file,
                              Datum *values, bool *isnull)
{
    const char *problem = NULL;

    for (int i = 0; i < table->column_count; i++) {
        const struct column *column = &table->columns[i];

        isnull[i] = !flat_column_is_of_file(column);
        if (column->role == ROLE_KEY) {
            isnull[i] = !key_decode(table, file->key, file->key_size, &values[i], &problem);
        } else if (column->role == ROLE_SIZE) {
            values[i] = count_datum(column, file->meta.size);
        } else if (!isnull[i]) {
            isnull[i] = file->own != NULL;
            values[i] = column->role == ROLE_VERSION ? Int64GetDatum((int64)file->meta.version)
                                                     : row_time(file->meta.time_us);
        }
    }
    return problem;
}

/* Gives their defaults to the columns that the header lacks. Returns a problem if one needs a value
 * and has none. */
static const char *fill_missing(struct flat_rows *rows)
{
    const char *missing = NULL;

    for (int i = 0; i < rows->table->column_count; i++) {
        struct column *column = &rows->table->columns[i];
        const char *problem;

        if (column->role != ROLE_FIELD || rows->layout.fields[i] >= 0) {
            continue;
        }
        problem =
            psprintf("the header has no field %s", key_quote(column->field, column->field_size));
        if (rows->inputs[i].is_required) {
            return psprintf("%s, and its column is NOT NULL", problem);
        }
        if (column->has_default) {
            rows->file_values[i] =
                column_default_absent(rows->table, column, &rows->file_isnull[i]);
        } else if (rows->wanted[i] && missing == NULL) {
            missing = problem;
        }
    }
    if (missing != NULL) {
        note(rows, NOTICE_MISSING, missing);
    }
    return NULL;
}

/* Returns false if the file is skipped. */
static bool open_file(struct flat_rows *rows)
{
    const char *problem =
        flat_file_columns(rows->table, rows->file, rows->file_values, rows->file_isnull);

    rows->line = (struct flat_line){ .has_end = true };
    if (problem == NULL) {
        problem = flat_text_open(&rows->text, rows->table->flat);
    }
    if (problem == NULL && rows->table->flat->format == FLAT_CSV) {
        problem = flat_layout_read(&rows->layout, rows->table, &rows->csv);
        rows->line = rows->layout.header;
        if (problem == NULL && rows->line.has_end) {
            problem = fill_missing(rows);
        }
        if (problem == NULL && rows->layout.is_guessed) {
            note(rows, NOTICE_GUESSED, "the header names none of the table's columns");
        }
    }
    if (problem != NULL && !rows->line.has_end) {
        note(rows, NOTICE_UNFINISHED, problem);
    } else if (problem != NULL) {
        note_invalid(rows, NOTICE_SKIPPED_FILE, problem);
    }
    return problem == NULL;
}

/* Returns false after the last file. */
static bool next_file(struct flat_rows *rows)
{
    MemoryContext old = MemoryContextSwitchTo(rows->file_context);

    do {
        rows->file = NULL;
        MemoryContextReset(rows->file_context);
        rows->file = flat_source_next(rows->source);
    } while (rows->file != NULL && !open_file(rows));
    MemoryContextSwitchTo(old);
    return rows->file != NULL;
}

/* --- Fields */

/* Calls the input function. Returns NULL, or the message of its error about the data. */
static const char *try_input(struct input *input, const struct column *column, char *text,
                             Datum *value)
{
    MemoryContext context = CurrentMemoryContext;
    const char *volatile problem = NULL;

    PG_TRY();
    {
        *value = InputFunctionCall(&input->function, text, input->parameter, column->typmod);
    }
    PG_CATCH();
    {
        ErrorData *error;

        MemoryContextSwitchTo(context);
        error = CopyErrorData();
        if (ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_DATA_EXCEPTION) {
            PG_RE_THROW();
        }
        FlushErrorState();
        problem = error->message;
    }
    PG_END_TRY();
    return problem;
}

/* Converts text to column i's type. Returns NULL, or the reason why the text does not fit. Without
 * `catches`, the input function raises its own error instead. */
static const char *convert(struct flat_rows *rows, int i, const char *text, int size,
                           bool is_valid_text, bool catches, TupleTableSlot *slot)
{
    const struct column *column = rows->column = &rows->table->columns[i];
    struct input *input = &rows->inputs[i];
    Datum *value = &slot->tts_values[i];
    const char *problem = NULL;
    int64 number;

    if (!is_valid_text) {
        text = text_from_cluster(text, size, &size, &problem);
    }
    if (text == NULL) {
        *value = (Datum)0;
    } else if (column->declared == TEXTOID) {
        *value = PointerGetDatum(cstring_to_text_with_len(text, size));
    } else if (column->declared == INT8OID && read_small_integer(text, size, &number)) {
        *value = Int64GetDatum(number);
    } else if (column->declared == INT4OID && size <= 9 &&
               read_small_integer(text, size, &number)) {
        *value = Int32GetDatum((int32)number);
    } else if (catches && input->is_catchable) {
        problem = try_input(input, column, pnstrdup(text, size), value);
    } else {
        *value = InputFunctionCall(&input->function, pnstrdup(text, size), input->parameter,
                                   column->typmod);
    }
    slot->tts_isnull[i] = problem != NULL;
    rows->column = NULL;
    return problem != NULL ? psprintf("column \"%s\": %s", column->name, problem) : NULL;
}

/* A program that quotes every field writes "" for a missing number. */
static bool field_is_null(const struct flat_rows *rows, int i, const struct flat_field *field)
{
    const struct flat_options *options = rows->table->flat;
    const struct column *column = &rows->table->columns[i];

    if (field->size != options->null_size || memcmp(field->text, options->null, field->size) != 0) {
        return false;
    }
    return field->is_quoted
               ? column->forces_null || (field->size == 0 && !rows->inputs[i].is_string)
               : !column->forces_not_null;
}

/* --- Lines. Each decoder sets *problem unless the line is valid or ignored. */

static enum verdict malformed(const struct flat_rows *rows)
{
    return rows->line.has_end ? LINE_INVALID : LINE_UNFINISHED;
}

/* Returns true if the line's bytes need no further check or conversion. Sets *problem if they are
 * not text in the file's encoding. */
static bool check_text(const struct flat_rows *rows, const char **problem)
{
    const struct flat_line *line = &rows->line;

    if (pg_verify_mbstr(PG_UTF8, line->text, line->size, true)) {
        return GetDatabaseEncoding() == PG_UTF8;
    }
    *problem = memchr(line->text, '\0', line->size) != NULL ? "it contains a zero byte"
               : rows->text.encoding == PG_UTF8             ? "it is not valid UTF-8"
                                                : "it is not valid in the file's encoding";
    return false;
}

static enum verdict decode_csv(struct flat_rows *rows, TupleTableSlot *slot, const char **problem)
{
    const struct flat_layout *layout = &rows->layout;
    const struct flat_csv *csv = &rows->csv;
    bool is_valid_text;

    if (csv->count < layout->count_min || csv->count > layout->count_max) {
        *problem = psprintf("it has %d field%s instead of %d", csv->count,
                            csv->count == 1 ? "" : "s", layout->count_max);
        return malformed(rows);
    }
    is_valid_text = check_text(rows, problem);
    if (*problem != NULL && (!rows->line.has_end || rows->table->on_invalid != INVALID_IS_NULL)) {
        return malformed(rows);
    }
    for (int i = 0; i < rows->table->column_count; i++) {
        int at = layout->fields[i], size;
        bool may_be_cut = !rows->line.has_end && at == csv->count - 1 && !csv->fields[at].is_quoted;
        const char *text, *reason;

        if (at < 0 || at >= csv->count ||
            !(rows->wanted[i] || (may_be_cut && rows->inputs[i].is_catchable)) ||
            field_is_null(rows, i, &csv->fields[at])) {
            continue;
        }
        text = flat_csv_value(csv, &csv->fields[at], &size);
        reason = convert(rows, i, text, size, is_valid_text, rows->is_lenient || may_be_cut, slot);
        if (reason != NULL && may_be_cut) {
            *problem = reason;
            return LINE_UNFINISHED;
        }
        *problem = *problem != NULL ? *problem : reason;
    }
    return *problem != NULL ? LINE_INVALID : LINE_VALID;
}

static void ignore_member(void *arg, const char *name, int name_size, const char *value, int size)
{
}

static enum verdict decode_jsonl(struct flat_rows *rows, TupleTableSlot *slot, const char **problem)
{
    const struct table *table = rows->table;
    Bitmapset *refused = NULL;

    if (flat_line_has_only(&rows->line, " \t\r")) {
        return LINE_IGNORED;
    }
    *problem = document_decode(table, rows->line.text, rows->line.size, rows->wanted,
                               slot->tts_values, slot->tts_isnull, &rows->column, &refused);
    rows->column = NULL;
    if (*problem == NULL) {
        return LINE_VALID;
    }
    (void)check_text(rows, problem); /* it tells a zero byte from a wrong encoding */
    return document_each(rows->line.text, rows->line.size, ignore_member, NULL) == NULL
               ? LINE_INVALID
               : malformed(rows);
}

static enum verdict decode_line(struct flat_rows *rows, TupleTableSlot *slot, const char **problem)
{
    const struct flat_line *line = &rows->line;
    int i = rows->table->value_attnum - 1;
    bool is_valid_text;

    if (i < 0) {
        return LINE_VALID;
    }
    if (rows->table->columns[i].type == BYTEAOID) {
        slot->tts_values[i] = PointerGetDatum(cstring_to_text_with_len(line->text, line->size));
        slot->tts_isnull[i] = false;
        return LINE_VALID;
    }
    is_valid_text = check_text(rows, problem);
    if (*problem == NULL && (rows->wanted[i] || !line->has_end)) {
        *problem = convert(rows, i, line->text, line->size, is_valid_text,
                           rows->is_lenient || !line->has_end, slot);
    }
    return *problem != NULL ? malformed(rows) : LINE_VALID;
}

static enum verdict decode(struct flat_rows *rows, TupleTableSlot *slot, const char **problem)
{
    enum flat_format format = rows->table->flat->format;

    if (format == FLAT_CSV && flat_layout_is_header(&rows->layout, &rows->line)) {
        return LINE_IGNORED;
    }
    *problem = rows->line.problem;
    if (*problem != NULL) { /* a line that is too long does not become valid by growing */
        return rows->line.text != NULL ? malformed(rows) : LINE_INVALID;
    }
    return format == FLAT_CSV     ? decode_csv(rows, slot, problem)
           : format == FLAT_JSONL ? decode_jsonl(rows, slot, problem)
                                  : decode_line(rows, slot, problem);
}

/* Fills the slot from the current line. Returns false if the line is not a row. */
static bool store_line(struct flat_rows *rows, TupleTableSlot *slot)
{
    const struct table *table = rows->table;
    bool skips = table->on_invalid == INVALID_IS_SKIPPED;
    const char *problem;

    memcpy(slot->tts_values, rows->file_values, sizeof(Datum) * table->column_count);
    memcpy(slot->tts_isnull, rows->file_isnull, sizeof(bool) * table->column_count);
    if (rows->line_attnum != 0) {
        slot->tts_values[rows->line_attnum - 1] =
            count_datum(table_column(table, rows->line_attnum), rows->line.number);
        slot->tts_isnull[rows->line_attnum - 1] = false;
    }
    switch (decode(rows, slot, &problem)) {
    case LINE_VALID:
        return true;
    case LINE_INVALID:
        note_invalid(rows, skips ? NOTICE_SKIPPED_LINE : NOTICE_NULL, problem);
        return !skips;
    case LINE_UNFINISHED:
        note(rows, NOTICE_UNFINISHED, problem);
        return false;
    default:
        return false;
    }
}

bool flat_rows_next(struct flat_rows *rows, TupleTableSlot *slot)
{
    ErrorContextCallback callback = { .previous = error_context_stack,
                                      .callback = add_context,
                                      .arg = rows };
    MemoryContext old = MemoryContextSwitchTo(rows->row_context);
    bool is_csv = rows->table->flat->format == FLAT_CSV;

    ExecClearTuple(slot);
    error_context_stack = &callback;
    while (rows->file != NULL || next_file(rows)) {
        CHECK_FOR_INTERRUPTS();
        MemoryContextReset(rows->row_context);
        if (is_csv ? !flat_csv_next(&rows->csv, &rows->line)
                   : !flat_text_line(&rows->text, &rows->line)) {
            rows->file = NULL;
        } else if (store_line(rows, slot)) {
            ExecStoreVirtualTuple(slot);
            break;
        }
    }
    error_context_stack = callback.previous;
    MemoryContextSwitchTo(old);
    return rows->file != NULL;
}
