/* See table.h. A row of either format is first converted to a JSON object, so field names mean the
 * same in both. */
#include "tools/transfer/table.h"

#include <stdlib.h>
#include <strings.h>
#include <sys/stat.h>

#include "base/base64.h"
#include "base/mem.h"
#include "base/units.h"
#include "tools/cli/ctl_typed.h"
#include "tools/transfer/csv_formula.h"
#include "tools/cli/iso_time.h"
#include "tools/cli/json_line.h"

static const char *const columns[] = { "key",          "value",     "version", "modified_at",
                                       "mode",         "uid",       "gid",     "mtime",
                                       "expires_at",   "directory", "type",    "size",
                                       "key_b64",      "value_b64", "xattrs",  "link",
                                       "closed_above", "escaped" };
enum {
    COLUMN_COUNT = sizeof columns / sizeof *columns,
    WRITTEN_COUNT = COLUMN_COUNT - 3, /* CSV omits "link", and the others are no fields of a key */
};

static bool has_end(const char *text, const char *end)
{
    size_t size = strlen(text), end_size = strlen(end);
    return size >= end_size && strcasecmp(text + size - end_size, end) == 0;
}

bool table_choose(const char *option, const char *path, enum table_format *out)
{
    const char *name = option ? option : "";
    bool is_csv = option ? strcasecmp(name, "csv") == 0 : has_end(path, ".csv");
    bool is_json = option ? strcasecmp(name, "jsonl") == 0
                          : has_end(path, ".jsonl") || has_end(path, ".ndjson");
    if (option && !is_csv && !is_json) {
        ctl_usage("--format: \"%s\" is neither jsonl nor csv", option);
        return false;
    }
    *out = is_csv ? TABLE_CSV : is_json ? TABLE_JSONL : TABLE_UNKNOWN;
    return true;
}

/* --- Writing */

void table_write_head(const struct table_writer *writer, struct buf *out)
{
    if (writer->format != TABLE_CSV) {
        return;
    }
    for (size_t i = 0; i < WRITTEN_COUNT; i++) {
        buf_printf(out, "%s%s", i ? "," : "", columns[i]);
    }
    buf_printf(out, "%s,escaped\r\n", writer->closed_above ? ",closed_above" : "");
}

/* Returns true if the cell was escaped. */
static bool write_text(struct buf *out, struct span text)
{
    if (!csv_needs_escape(text)) {
        csv_write(out, text);
        return false;
    }
    struct buf escaped = { 0 };
    buf_append(&escaped, "'", 1);
    buf_append_span(&escaped, text);
    csv_write(out, buf_span(&escaped));
    buf_fini(&escaped);
    return true;
}

/* Returns true if the cell was escaped. */
static bool write_cell(struct buf *out, const json_t *value)
{
    if (json_is_string(value)) {
        return write_text(out, span_of(json_string_value(value), json_string_length(value)));
    }
    if (json_is_integer(value)) {
        buf_printf(out, "%lld", (long long)json_integer_value(value));
    } else if (json_is_true(value)) {
        buf_append(out, "true", 4);
    } else if (json_is_object(value)) {
        char *text = json_dumps(value, JSON_COMPACT);
        csv_write(out, span_of_string(text));
        free(text);
    }
    return false;
}

static void write_cells(struct buf *out, const json_t *row)
{
    bool is_escaped = false;
    for (size_t i = 0; i < WRITTEN_COUNT; i++) {
        if (i) {
            buf_append(out, ",", 1);
        }
        is_escaped |= write_cell(out, json_object_get(row, columns[i]));
    }
    const char *closed_above = json_string_value(json_object_get(row, "closed_above"));
    if (closed_above) {
        buf_printf(out, ",%s", closed_above);
    }
    buf_printf(out, ",%s\r\n", is_escaped ? "true" : "");
}

static int append_piece(const char *text, size_t size, void *out)
{
    buf_append(out, text, size);
    return 0;
}

void table_write(const struct table_writer *writer, struct buf *out,
                 const struct cairn_entry *entry, json_t *xattrs, uint64_t link)
{
    json_t *row = json_object();
    ctl_json_bytes(row, "key", entry->key, entry->key_size);
    ctl_json_bytes(row, "value", entry->value, entry->value_size);
    ctl_json_meta(row, &entry->meta);
    json_object_del(row, "unfinished"); /* an import is a rewrite, and cannot set it */
    if (xattrs) {
        json_object_set(row, "xattrs", xattrs);
    }
    if (link) {
        json_object_set_new(row, "link", json_sprintf("%016llx", (unsigned long long)link));
    }
    if (writer->closed_above) {
        json_object_set_new(row, "closed_above", json_sprintf("%04o", writer->closed_above));
    }
    if (writer->format == TABLE_CSV) {
        write_cells(out, row);
    } else {
        json_line_dump(row, append_piece, out);
        buf_append(out, "\n", 1);
    }
    json_decref(row);
}

/* --- Reading */

static int refuse(const struct table_reader *reader, struct err *err, const char *what)
{
    return err_set(err, ERR_USAGE, "line %llu: %s", (unsigned long long)reader->line, what);
}

static int refuse_head(struct table_reader *reader, uint64_t line, struct err *err)
{
    reader->line = line;
    return refuse(reader, err,
                  "the first row must name the columns, among them \"key\" and \"value\"; use "
                  "--key and --value if they have other names");
}

static bool is_named(struct span cell, const char *name)
{
    while (cell.size > 0 && (cell.data[0] == ' ' || cell.data[0] == '\t')) {
        cell = span_of(cell.data + 1, cell.size - 1);
    }
    while (cell.size > 0 && cell.data[cell.size - 1] == ' ') {
        cell.size--;
    }
    return cell.size == strlen(name) && strncasecmp((const char *)cell.data, name, cell.size) == 0;
}

static const char *find_column(const struct table_reader *reader, struct span cell)
{
    if (reader->key_name && is_named(cell, reader->key_name)) {
        return "key";
    }
    if (reader->value_name && is_named(cell, reader->value_name)) {
        return "value";
    }
    for (size_t i = 0; i < COLUMN_COUNT; i++) {
        bool is_taken = (i == 0 && reader->key_name) || (i == 1 && reader->value_name);
        if (!is_taken && is_named(cell, columns[i])) {
            return columns[i];
        }
    }
    return NULL;
}

/* Returns whether the current row is the header. Other rows, such as a title, may precede it. */
static bool is_head(struct table_reader *reader, struct span *unknown)
{
    const struct csv *csv = &reader->csv;
    bool has_key = false, has_value = false;
    *unknown = span_of(NULL, 0);
    mem_free(reader->names);
    reader->name_count = csv->count;
    reader->names = mem_zalloc(csv->count * sizeof *reader->names);
    for (size_t i = 0; i < csv->count; i++) {
        struct span cell = csv_cell(csv, i);
        const char *name = reader->names[i] = find_column(reader, cell);
        *unknown = !name && cell.size > 0 ? cell : *unknown;
        has_key = has_key || (name && strncmp(name, "key", 3) == 0);
        has_value = has_value || (name && strncmp(name, "value", 5) == 0);
    }
    return has_key && has_value;
}

/* Returns a column that the header names twice, or NULL. */
static const char *find_repeated(const struct table_reader *reader)
{
    for (size_t i = 0; i < reader->name_count; i++) {
        for (size_t j = 0; reader->names[i] && j < i; j++) {
            if (reader->names[j] && strcmp(reader->names[i], reader->names[j]) == 0) {
                return reader->names[i];
            }
        }
    }
    return NULL;
}

/* Finds and reads the header. Unknown columns are ignored only if --key or --value was given. */
static int take_names(struct table_reader *reader, struct err *err)
{
    enum { ROWS_MAX = 10 };
    struct span unknown;
    uint64_t first = 1;
    for (int i = 0; i < ROWS_MAX; i++) {
        int code = csv_next(&reader->csv, err);
        if (code <= 0) {
            return i == 0 || code < 0 ? code : refuse_head(reader, first, err);
        }
        reader->line = reader->csv.line;
        first = i == 0 ? reader->line : first;
        if (is_head(reader, &unknown)) {
            const char *repeated = find_repeated(reader);
            if (repeated) {
                return err_set(err, ERR_USAGE,
                               "line %llu: two columns are named \"%s\"; rename or remove one",
                               (unsigned long long)reader->line, repeated);
            }
            struct span second = csv_cell(&reader->csv, 1);
            reader->csv.skips_spaces = second.size > 0 && *second.data == ' ';
            bool is_chosen = reader->key_name || reader->value_name;
            return unknown.size == 0 || is_chosen
                       ? 1
                       : err_set(err, ERR_USAGE,
                                 "line %llu: unknown column \"%.*s\"; use --key and --value to "
                                 "choose columns and ignore the others",
                                 (unsigned long long)reader->line,
                                 (int)(unknown.size < 60 ? unknown.size : 60),
                                 (const char *)unknown.data);
        }
    }
    return refuse_head(reader, first, err);
}

int table_open(struct table_reader *reader, FILE *file, enum table_format format, struct err *err)
{
    int code = table_open_input(reader, file, err);
    return code ? code : table_begin(reader, format, err);
}

int table_open_input(struct table_reader *reader, FILE *file, struct err *err)
{
    /* The longest line is a 1 GiB value with every byte escaped ("\u0000"), plus a margin. */
    reader->input = (struct input){ .file = file,
                                    .encoding = reader->encoding,
                                    .line_bytes_max = (size_t)7 << 30 };
    return input_open(&reader->input, err);
}

int table_begin(struct table_reader *reader, enum table_format format, struct err *err)
{
    if (format == TABLE_UNKNOWN) {
        format = input_begins_with(&reader->input, '{') || input_begins_with(&reader->input, '[')
                     ? TABLE_JSONL
                     : TABLE_CSV;
    }
    reader->format = format;
    if (format == TABLE_JSONL && input_begins_with(&reader->input, '[')) {
        return err_set(err, ERR_USAGE,
                       "the file is one JSON array; if its values are base64, as Consul writes "
                       "them, pass --format consul, and otherwise load it with `cairn mput "
                       "--format json`");
    }
    if (format == TABLE_JSONL) {
        return 0;
    }
    csv_begin(&reader->csv, &reader->input);
    int code = take_names(reader, err);
    reader->csv.from_line = reader->from_line;
    return code < 0 ? code : 0;
}

/* Returns 1 with an object, 0 at the end, or an error. */
static int next_object(struct table_reader *reader, json_t **out, struct err *err)
{
    char *line;
    size_t size;
    int code = input_skip_to(&reader->input, reader->from_line, err);
    if (code != 0) {
        return code;
    }
    int got = input_line(&reader->input, &line, &size, err);
    reader->line = reader->input.line;
    if (got <= 0) {
        return got;
    }
    *out = input_json_line(&reader->input, span_of(line, size), err);
    return *out ? 1 : ERR_USAGE;
}

/* Reads the row's "escaped" cell. Returns false if it is not a valid boolean. */
static bool read_escaped(const struct table_reader *reader, bool *is_escaped)
{
    *is_escaped = false;
    for (size_t i = 0; i < reader->name_count; i++) {
        struct span cell = csv_cell(&reader->csv, i);
        char text[16] = "";
        if (cell.size > 0 && reader->names[i] && strcmp(reader->names[i], "escaped") == 0) {
            memcpy(text, cell.data, cell.size < sizeof text ? cell.size : 0);
            return units_parse_flag(text, is_escaped);
        }
    }
    return true;
}

static int next_cells(struct table_reader *reader, json_t **out, struct err *err)
{
    struct csv *csv = &reader->csv;
    int code = reader->names ? csv_next(csv, err) : 0;
    reader->line = csv->line;
    if (code <= 0) {
        return code;
    }
    bool is_escaped;
    if (!read_escaped(reader, &is_escaped)) {
        return refuse(reader, err, "escaped is neither true nor false");
    }
    json_t *row = json_object();
    for (size_t i = 0; i < csv->count; i++) {
        struct span cell = is_escaped ? csv_unescape(csv_cell(csv, i)) : csv_cell(csv, i);
        const char *name = i < reader->name_count ? reader->names[i] : NULL;
        if (i >= reader->name_count && cell.size > 0) {
            json_decref(row);
            return refuse(reader, err,
                          "the row has more cells than the header; put quotes around a cell that "
                          "contains the separator");
        }
        if (name && (cell.size > 0 || strcmp(name, "value") == 0)) {
            json_t *text = json_stringn((const char *)cell.data, cell.size);
            json_t *object =
                strcmp(name, "xattrs") == 0 && text
                    ? json_loadb((const char *)cell.data, cell.size, JSON_ALLOW_NUL, NULL)
                    : NULL;
            json_object_set_new(row, name, object ? object : text);
            json_decref(object ? text : NULL);
        }
    }
    if (json_object_get(row, "value_b64")) {
        json_object_del(row, "value"); /* its cell is empty */
    }
    *out = row;
    return 1;
}

/* Accepts a JSON string or number. */
static bool take_number(const json_t *value, int base, uint32_t *out)
{
    char text[32], *end;
    if (json_is_integer(value) && base == 10) {
        snprintf(text, sizeof text, "%lld", (long long)json_integer_value(value));
    } else if (json_is_real(value) && base == 10) {
        snprintf(text, sizeof text, "%.17g", json_real_value(value));
    } else {
        snprintf(text, sizeof text, "%s", json_is_string(value) ? json_string_value(value) : "");
    }
    unsigned long long number = strtoull(text, &end, base);
    if (*end == '.') { /* data frame libraries write 5.0 in a column with missing values */
        end += 1 + strspn(end + 1, "0");
    }
    *out = (uint32_t)number;
    return text[0] >= '0' && text[0] <= '9' && *end == '\0' && number <= UINT32_MAX;
}

/* Returns NULL if the field is absent or null. Some programs write null for an absent field. */
static const json_t *find_field(const json_t *row, const char *name)
{
    const json_t *value = json_object_get(row, name);
    return json_is_null(value) ? NULL : value;
}

/* Parses a time field, if it is present. Returns false if it is invalid. */
static bool take_time(const json_t *row, const char *name, uint64_t *out, struct err *err)
{
    enum { SHOWN_BYTES = 40 };
    const json_t *value = find_field(row, name);
    int64_t time_us = 0;
    if (!value) {
        return true;
    }
    if (json_is_string(value) && iso_time_parse(json_string_value(value), &time_us)) {
        *out = (uint64_t)time_us;
        return true;
    }
    char *text = json_dumps(value, JSON_ENCODE_ANY | JSON_ENSURE_ASCII);
    err_set(err, ERR_USAGE, "%s is not a time such as 2026-01-31T12:34:56Z: %.*s", name,
            SHOWN_BYTES, text ? text : "");
    free(text);
    return false;
}

/* Adds the mode bits for a type name as returned by cairn_type. */
static bool take_type(const json_t *value, uint32_t *mode)
{
    static const uint32_t types[] = { S_IFLNK, S_IFIFO, S_IFSOCK, S_IFCHR, S_IFBLK };
    for (size_t i = 0; i < sizeof types / sizeof *types; i++) {
        struct cairn_meta meta = { .attributes = { .mask = CAIRN_ATTR_MODE, .mode = types[i] } };
        if (json_is_string(value) && strcmp(json_string_value(value), cairn_type(&meta)) == 0) {
            *mode |= types[i];
            return true;
        }
    }
    return false;
}

int table_take_attributes(const json_t *row, struct cairn_attributes *out, json_t **xattrs,
                          struct err *err)
{
    const json_t *mode = find_field(row, "mode"), *type = find_field(row, "type"),
                 *uid = find_field(row, "uid"), *gid = find_field(row, "gid"),
                 *directory = find_field(row, "directory");
    const char *mtime = find_field(row, "mtime") ? "mtime" : "modified_at";
    bool is_directory = json_is_true(directory);
    out->mask = (mode ? CAIRN_ATTR_MODE : 0) | (uid ? CAIRN_ATTR_UID : 0) |
                (gid ? CAIRN_ATTR_GID : 0) | (find_field(row, mtime) ? CAIRN_ATTR_MTIME : 0) |
                (find_field(row, "expires_at") ? CAIRN_ATTR_EXPIRES : 0);
    uint32_t bits = out->mode;
    if (mode && (!take_number(mode, 8, &bits) || bits > 07777)) {
        return err_set(err, ERR_USAGE, "mode is not an octal number such as 0644");
    }
    if (type && !take_type(type, &bits)) {
        return err_set(err, ERR_USAGE, "unknown type; omit it for a regular file");
    }
    out->mode = (uint16_t)bits;
    out->mask |= type ? CAIRN_ATTR_MODE : 0;
    if ((uid && !take_number(uid, 10, &out->uid)) || (gid && !take_number(gid, 10, &out->gid))) {
        return err_set(err, ERR_USAGE, "uid or gid is not a number");
    }
    if (!take_time(row, mtime, &out->mtime_us, err) ||
        !take_time(row, "expires_at", &out->expires_at_us, err)) {
        return ERR_USAGE;
    }
    if (json_is_string(directory) &&
        !units_parse_flag(json_string_value(directory), &is_directory)) {
        return err_set(err, ERR_USAGE, "directory is neither true nor false");
    }
    out->mask |= is_directory ? CAIRN_ATTR_FLAGS : 0;
    out->flags = is_directory ? CAIRN_FLAG_DIRECTORY : 0;
    *xattrs = (json_t *)(uintptr_t)find_field(row, "xattrs");
    return *xattrs && !json_is_object(*xattrs)
               ? err_set(err, ERR_USAGE, "xattrs is not a JSON object")
               : 0;
}

static bool is_base64(const json_t *value)
{
    struct span text = span_of(json_string_value(value), json_string_length(value));
    struct buf bytes = { 0 };
    bool is_valid = text.size > 0 && text.size % 4 == 0 && base64_decode(text, &bytes);
    buf_fini(&bytes);
    return is_valid;
}

/* Returns why the object looks like an entry of Consul's or etcd's export, or NULL. */
static const char *describe_entry(const json_t *row)
{
    if (json_is_number(json_object_get(row, "flags")) && is_base64(json_object_get(row, "value"))) {
        return "it looks like an entry of a Consul export, whose value is base64; to decode it, "
               "use `cairn import --format consul`, and otherwise remove \"flags\"";
    }
    if (json_object_get(row, "create_revision") && json_object_get(row, "mod_revision") &&
        is_base64(json_object_get(row, "key"))) {
        return "it looks like an entry of an etcd export, whose key and value are base64; to "
               "decode it, use `cairn import --format etcd`, and otherwise remove \"mod_revision\"";
    }
    return NULL;
}

/* A script may have decoded the entry already: "true" and "5432" are valid base64 too. */
const char *table_find_foreign(const json_t *row, bool *has_warned)
{
    if (json_is_array(json_object_get(row, "kvs")) && !json_object_get(row, "key") &&
        !json_object_get(row, "key_b64")) {
        return "it is an export of etcd; use `cairn import --format etcd`";
    }
    const char *why = *has_warned ? NULL : describe_entry(row);
    if (why && !typed_at_prompt()) {
        ctl_warn("a row is stored without decoding, but %s", why);
        *has_warned = true;
        return NULL;
    }
    return why;
}

void table_warn_unknown(const json_t *row, uint64_t line, json_t **reported)
{
    enum { REPORTED_MAX = 10 };
    const char *name;
    json_t *value;
    json_object_foreach((json_t *)(uintptr_t)row, name, value)
    {
        size_t i = 0;
        while (i < COLUMN_COUNT && strcmp(columns[i], name) != 0) {
            i++;
        }
        if (i < COLUMN_COUNT || json_object_get(*reported, name) ||
            (*reported && json_object_size(*reported) >= REPORTED_MAX)) {
            continue;
        }
        *reported = *reported ? *reported : json_object();
        json_object_set_new(*reported, name, json_true());
        fprintf(stderr, "cairn: line %llu: unknown field \"%.60s\" is ignored\n",
                (unsigned long long)line, name);
    }
}

/* Parses the field "link" as table_write writes it. */
static bool take_link(const json_t *row, uint64_t *out)
{
    const json_t *value = find_field(row, "link");
    const char *text = json_is_string(value) ? json_string_value(value) : "";
    *out = strtoull(text, NULL, 16);
    return !value || (strlen(text) == 16 && strspn(text, "0123456789abcdef") == 16 && *out != 0);
}

/* Reports why the row has no usable "key" or "value" field. */
static int refuse_field(const struct table_reader *reader, const json_t *object, const char *name,
                        struct err *err)
{
    char encoded[16], text[160];
    const json_t *field = find_field(object, name);
    snprintf(encoded, sizeof encoded, "%s_b64", name);
    if (field && !json_is_string(field)) {
        snprintf(text, sizeof text,
                 "the %s is not a JSON string; convert it with `jq -c '.%s |= tostring'`", name,
                 name);
    } else if (!field && find_field(object, encoded)) {
        snprintf(text, sizeof text, "%s is empty or not valid base64", encoded);
    } else {
        snprintf(text, sizeof text, "the row has no %s", name);
    }
    return refuse(reader, err, text);
}

static int take_row(struct table_reader *reader, const json_t *object, struct table_row *row,
                    struct err *err)
{
    struct cairn_request *put = &row->put;
    *row = (struct table_row){ .put = { .verb = CAIRN_PUT } };
    put->key = row->key = ctl_json_take(object, "key", &put->key_size);
    put->value = row->value = ctl_json_take(object, "value", &put->value_size);
    if (!row->key || put->key_size == 0) {
        return refuse_field(reader, object, "key", err);
    }
    if (!row->value) {
        return refuse_field(reader, object, "value", err);
    }
    if (put->key_size > CAIRN_KEY_BYTES_MAX) { /* the nodes check the size of the value */
        return refuse(reader, err, cairn_error(CAIRN_KEY_TOO_LONG)->text);
    }
    struct err wrong;
    int code = table_take_attributes(object, &put->attributes, &row->xattrs, &wrong);
    json_incref(row->xattrs);
    if (code == 0 && !take_link(object, &row->link)) {
        return refuse(reader, err, "link must be 16 hexadecimal digits, as export writes it");
    }
    const json_t *closed = find_field(object, "closed_above");
    if (code == 0 && closed &&
        (!take_number(closed, 8, &row->closed_above) || row->closed_above > 077)) {
        return refuse(reader, err, "closed_above is not an octal number such as 0077");
    }
    return code ? refuse(reader, err, wrong.text) : 1;
}

int table_next(struct table_reader *reader, struct table_row *row, struct err *err)
{
    json_t *object = NULL;
    *row = (struct table_row){ 0 };
    int code = reader->format == TABLE_CSV ? next_cells(reader, &object, err)
                                           : next_object(reader, &object, err);
    if (code != 1) {
        return code;
    }
    const char *foreign = table_find_foreign(object, &reader->has_warned);
    if (!foreign) {
        table_warn_unknown(object, reader->line, &reader->unknown);
    }
    code = foreign ? refuse(reader, err, foreign) : take_row(reader, object, row, err);
    json_decref(object);
    return code;
}

uint64_t table_position(const struct table_reader *reader)
{
    off_t read = ftello(reader->input.file);
    uint64_t left = reader->input.filled - reader->input.at + reader->input.raw.size;
    return read > 0 && (uint64_t)read > left ? (uint64_t)read - left : 0;
}

void table_row_fini(struct table_row *row)
{
    free(row->key);
    free(row->value);
    json_decref(row->xattrs);
    *row = (struct table_row){ 0 };
}

void table_fini(struct table_reader *reader)
{
    csv_fini(&reader->csv);
    mem_free(reader->names);
    json_decref(reader->unknown);
    input_fini(&reader->input);
}
