/* `cairn import`: decides what kind of source it is given, and imports tables (JSON lines and CSV).
 * import_sources.h has the other kinds. Rows are stored as they are read, so after an invalid row
 * the user can fix it and continue with --from-line.
 *
 * main calls ctl_import through the command table and exits with its result. table.h parses the
 * rows, and ctl_load.h copies them into batches and stores them. An import is not atomic. After a
 * failure it prints a line number before which all rows are stored; some later rows may be stored
 * too. With --check it only parses the file. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <time.h>

#include "base/hash.h"
#include "base/internal_key.h"
#include "tools/cli/ctl.h"
#include "tools/cli/ctl_memory.h"
#include "tools/watch/ctl_follow.h"
#include "tools/transfer/ctl_load.h"
#include "tools/cli/ctl_progress.h"
#include "query/generation_list.h"
#include "tools/import/import_databases.h"
#include "tools/import/import_sources.h"
#include "tools/import/import_target.h"
#include "tools/index/index_duplicates.h"
#include "tools/transfer/privacy.h"
#include "tools/transfer/table.h"
#include "tools/transfer/table_definition.h"
#include "tools/transfer/xattrs.h"

struct import {
    struct ctl *ctl;
    struct span strip, prefix; /* --strip-prefix and --prefix */
    struct buf key;            /* of the current row, with both applied */
    struct table_reader *reader;
    struct load load;
    struct index_check indexes;
    struct import_databases databases;
    struct buf definition; /* of a published table that moves to another prefix */
    struct progress progress;
    bool is_check;
    bool is_parsing; /* in table_next, so `load` and the client are not in use */
    uint64_t rows, expired;
    uint64_t open_line;     /* first row that may not be stored yet; 0 if none */
    json_t *links;          /* for each linked inode, a hash of its first row */
    struct buf private_key; /* of the last directory for which flush_if_private has waited */
    struct cairn_attributes private_attributes;
    struct buf parent;    /* the last directory that close_like_source has looked at */
    mode_t parent_closed; /* the closed bits of that directory and those above it */
    size_t denied_size;   /* see privacy_read_above */
};

static uint64_t hash_row(const struct table_row *row, const struct cairn_request *put)
{
    char *xattrs = row->xattrs ? json_dumps(row->xattrs, JSON_SORT_KEYS) : NULL;
    struct span attributes = span_of(&put->attributes, sizeof put->attributes);
    uint64_t hash = hash_key(hash_bytes(put->value, put->value_size), attributes);
    hash = xattrs ? hash_key(hash, span_of_string(xattrs)) : hash;
    free(xattrs);
    return hash;
}

/* Stores a hard link. A row that differs from the first row of its inode was edited after the
 * export, and becomes a separate file. */
static int store_name(struct import *import, const struct table_row *row, struct cairn_request *put)
{
    char id[24];
    uint64_t hash = hash_row(row, put);
    snprintf(id, sizeof id, "%016llx", (unsigned long long)row->link);
    const json_t *first = json_object_get(import->links, id);
    bool is_same = first && (uint64_t)json_integer_value(first) == hash;
    int exit_code = row->xattrs && !is_same ? xattrs_store(import->ctl, row->xattrs, put, true) : 0;
    if (exit_code || (first && !is_same)) {
        return exit_code ? exit_code : load_put(&import->load, put);
    }
    json_object_set_new(import->links, id, json_integer((json_int_t)hash));
    return load_name(&import->load, span_of(put->key, put->key_size), row->link,
                     put->attributes.mode, first ? NULL : put);
}

/* Storing such a row would only delete the key's present value. */
static bool has_expired(const struct cairn_attributes *attributes)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (attributes->mask & CAIRN_ATTR_EXPIRES) && attributes->expires_at_us != 0 &&
           attributes->expires_at_us <=
               (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

/* Sets import->key. It is empty only for the top directory, which needs no key. Returns 0 or an
 * error. */
static int map_key(struct import *import, const struct table_row *row, struct err *err)
{
    struct span name = span_of(row->key, row->put.key_size), strip = import->strip;
    unsigned long long line = import->reader->line;
    char shown[100];
    if (!span_has_prefix(name, strip)) {
        return err_set(err, ERR_USAGE,
                       "line %llu: the key %s does not begin with --strip-prefix; export only "
                       "that prefix",
                       line, ctl_escape(name.data, name.size, shown, sizeof shown));
    }
    buf_clear(&import->key);
    buf_append_span(&import->key, import->prefix);
    buf_append(&import->key, name.data + strip.size, name.size - strip.size);
    struct span key = buf_span(&import->key);
    if (key.size > CAIRN_KEY_BYTES_MAX) {
        return err_set(err, CAIRN_KEY_TOO_LONG, "line %llu: with the prefix, %s", line,
                       cairn_error(CAIRN_KEY_TOO_LONG)->text);
    }
    bool is_directory = row->put.attributes.flags & CAIRN_FLAG_DIRECTORY;
    if (strip.size > 0 &&
        (key.size == 0 ? !is_directory : span_has_prefix(key, span_of_string(INTERNAL_PREFIX)))) {
        return err_set(err, ERR_USAGE, "line %llu: the key %s would become %s; add --prefix", line,
                       ctl_escape(name.data, name.size, shown, sizeof shown),
                       key.size == 0 ? "empty" : "one of Cairn's own");
    }
    if (key.size == 0 && privacy_of_key(&row->put.attributes) != 0) {
        return err_set(err, ERR_USAGE, "line %llu: " TARGET_PRIVATE_ROOT, line,
                       row->put.attributes.mode & 07777);
    }
    /* --prefix x would put the files of the stripped directory beside x, and not into it. */
    if (privacy_is_directory_mode(name, &row->put.attributes) &&
        privacy_of_key(&row->put.attributes) != 0 && key.data[key.size - 1] != '/') {
        return err_set(err, ERR_USAGE,
                       "line %llu: the directory has mode %04o, but its files would be stored "
                       "outside it, without that protection; end --prefix with /",
                       line, row->put.attributes.mode & 07777);
    }
    return 0;
}

/* Keeps out those whom directories above the export had kept out, unless the key's new directories
 * do so. Returns 0 or an exit code. */
static int close_like_source(struct import *import, mode_t closed, struct cairn_request *put)
{
    struct span key = span_of(put->key, put->key_size), known = buf_span(&import->parent);
    if ((closed & ~(span_has_prefix(key, known) ? import->parent_closed : 0)) == 0) {
        return 0;
    }
    const uint8_t *slash = memrchr(key.data, '/', key.size - 1);
    struct span parent = span_of(key.data, slash ? (size_t)(slash + 1 - key.data) : 0);
    if (!span_equal(parent, known)) {
        int status = privacy_read_above(ctl_open(import->ctl), NULL, key, 0, &import->denied_size,
                                        &import->parent_closed);
        if (status != 0) {
            return ctl_fail_last(import->ctl, status);
        }
        buf_clear(&import->parent);
        buf_append_span(&import->parent, parent);
    }
    privacy_close(&put->attributes, closed & ~import->parent_closed);
    return 0;
}

/* A private directory's marker must be stored before its files, but the puts of a batch arrive in
 * any order. The import need not wait if the last such directory contains this one and protects
 * it. */
static int flush_if_private(struct import *import, const struct cairn_request *put)
{
    struct span key = span_of(put->key, put->key_size);
    const struct cairn_attributes *own = &put->attributes, *last = &import->private_attributes;
    if (!privacy_is_directory_mode(key, own) || privacy_of_key(own) == 0) {
        return 0;
    }
    if (import->private_key.size > 0 && span_has_prefix(key, buf_span(&import->private_key)) &&
        own->uid == last->uid && own->gid == last->gid &&
        (privacy_of_key(own) & ~privacy_of_entering(last->mode)) == 0) {
        return 0;
    }
    buf_clear(&import->private_key);
    buf_append_span(&import->private_key, key);
    import->private_attributes = *own;
    return load_flush(&import->load);
}

/* Stores a row under import->key. */
static int store(struct import *import, const struct table_row *row)
{
    const void *key = import->key.data;
    struct cairn_request put = row->put;
    put.key = key;
    put.key_size = import->key.size;
    import->rows++;
    if (has_expired(&put.attributes)) {
        import->expired++;
        return 0;
    }
    /* The mounts' lock tables and sessions would replace those of living mounts. */
    if (import->is_check || put.key_size == 0 ||
        span_has_prefix(span_of(key, put.key_size), span_of_string(INTERNAL_LOCKS))) {
        return 0;
    }
    import->open_line = import->open_line ? import->open_line : import->reader->line;
    int exit_code =
        import_databases_note(&import->databases, import->ctl, span_of(key, put.key_size),
                              span_of(put.value, put.value_size));
    if (exit_code == 0) {
        exit_code = close_like_source(import, row->closed_above, &put);
    }
    if (exit_code != 0) {
        return exit_code;
    }
    index_check_note_key(&import->indexes, span_of(key, put.key_size));
    if (!span_equal(import->strip, import->prefix) &&
        generation_key_is_possible(span_of(key, put.key_size))) {
        buf_clear(&import->definition);
        buf_append(&import->definition, put.value, put.value_size);
        table_definition_move(span_of(key, put.key_size), &import->definition, import->strip,
                              import->prefix);
        put.value = import->definition.data;
        put.value_size = import->definition.size;
    }
    bool may_have_names = !(put.attributes.mask & (CAIRN_ATTR_EXPIRES | CAIRN_ATTR_FLAGS));
    if (row->link && may_have_names) { /* directories and keys with a TTL cannot have hard links */
        exit_code = store_name(import, row, &put);
    } else {
        exit_code = row->xattrs ? xattrs_store(import->ctl, row->xattrs, &put, true) : 0;
        exit_code = exit_code ? exit_code : load_put(&import->load, &put);
    }
    exit_code = exit_code ? exit_code : flush_if_private(import, &put);
    import_databases_expect(&import->databases, &put);
    import->open_line = exit_code == 0 && import->load.batch.count == 0 ? 0 : import->open_line;
    return exit_code;
}

static int next_row(struct import *import, struct table_row *row, struct err *err)
{
    import->is_parsing = true;
    int got = table_next(import->reader, row, err);
    import->is_parsing = false;
    int status = got == 1 ? map_key(import, row, err) : 0;
    return status ? status : got;
}

/* Returns 0 or an exit code. The rows before an invalid row are stored. */
static int store_all(struct import *import, struct err *err)
{
    struct table_row row;
    int exit_code = 0, got = 0;
    while (exit_code == 0 && (got = next_row(import, &row, err)) == 1) {
        exit_code = store(import, &row);
        table_row_fini(&row);
        progress_update(&import->progress, table_position(import->reader));
        if (follow_is_over() && exit_code == 0) {
            exit_code = ctl_fail(CAIRN_CANCELLED, "interrupted");
        }
    }
    table_row_fini(&row);
    progress_end(&import->progress);
    if (exit_code == 0 || follow_is_over()) {
        int flushed = import->is_check ? 0 : load_flush(&import->load);
        import->open_line = flushed ? import->open_line : 0;
        exit_code = exit_code ? exit_code : flushed;
    }
    if (got < 0) {
        import->open_line = import->open_line ? import->open_line : import->reader->line;
        return ctl_fail(got, "%s", err->text);
    }
    if (exit_code && !import->open_line) {
        import->open_line = import->reader->line + 1; /* the line after the last one read */
    }
    return exit_code;
}

static uint64_t size_of(FILE *file)
{
    struct stat stat;
    return fstat(fileno(file), &stat) == 0 && S_ISREG(stat.st_mode) ? (uint64_t)stat.st_size : 0;
}

static void print_stored_part(const struct import *import)
{
    if (import->rows == 0) {
        fprintf(stderr, "cairn: nothing was stored\n");
    } else if (import->open_line > 1) {
        fprintf(stderr,
                "cairn: all rows before line %llu are stored; continue with --from-line %llu\n",
                (unsigned long long)import->open_line, (unsigned long long)import->open_line);
    }
}

static int print_count(const struct import *import, int exit_code)
{
    return ctl_print_count(import->ctl, import->is_check ? "rows" : "stored",
                           import->is_check ? import->rows : import->load.stored, exit_code);
}

/* Ends the import as an invalid row does. The parser never continues (ctl_memory.h), so its buffers
 * can make room for storing the earlier rows. */
static void report_no_memory(void *arg)
{
    struct import *import = arg;
    struct table_reader *reader = import->reader;
    uint64_t line = reader->format == TABLE_CSV ? reader->csv.line : reader->input.line;
    input_fini(&reader->input);
    csv_fini(&reader->csv);
    progress_end(&import->progress);
    ctl_memory_print_error(line);
    if (!import->is_check) {
        if (import->is_parsing && load_flush(&import->load) == 0) {
            import->open_line = line;
        }
        print_stored_part(import);
    }
    print_count(import, 0);
}

static int run(struct import *import, FILE *file, enum table_format format)
{
    struct err err;
    int code = table_begin(import->reader, format, &err);
    if (code != 0) {
        return ctl_fail(code, "%s", err.text);
    }
    int exit_code = import->is_check ? 0 : index_check_begin(&import->indexes, import->ctl);
    if (exit_code != 0) {
        return exit_code;
    }
    progress_begin(&import->progress, import->is_check ? "checking" : "importing", NULL,
                   size_of(file));
    exit_code = store_all(import, &err);
    if (ferror(file)) {
        exit_code = ctl_fail(-4, "reading %s: %s", import->ctl->argv[0], strerror(errno));
    }
    if (import->expired > 0) {
        ctl_warn("%llu %s left out, because expires_at has passed",
                 (unsigned long long)import->expired, import->expired == 1 ? "row is" : "rows are");
    }
    if (exit_code == 0 && import->rows == 0) {
        fprintf(stderr, "cairn: warning: the input has no rows to import\n");
    } else if (exit_code && !import->is_check) {
        print_stored_part(import);
    }
    return exit_code;
}

static int import_table(struct ctl *ctl, struct table_reader *reader, enum table_format format)
{
    const char *from = ctl_option(ctl, "from-line"), *prefix = ctl_option(ctl, "prefix");
    const char *strip = ctl_option(ctl, "strip-prefix");
    struct import import = { .ctl = ctl,
                             .strip = span_of_string(strip ? strip : ""),
                             .prefix = span_of_string(prefix ? prefix : ""),
                             .reader = reader,
                             .is_check = ctl_flag(ctl, "check") };
    if (from && !ctl_parse_u64("--from-line", from, &reader->from_line)) {
        return CTL_USAGE_EXIT;
    }
    reader->key_name = ctl_option(ctl, "key");
    reader->value_name = ctl_option(ctl, "value");
    import.links = json_object();
    import.databases.is_continued = from != NULL;
    follow_until_signal();
    load_begin(&import.load, ctl);
    import.load.over = LOAD_AS_TYPE;
    ctl_memory_set_report(report_no_memory, &import);
    int exit_code = run(&import, reader->input.file, format);
    ctl_memory_set_report(NULL, NULL);
    exit_code = exit_code ? exit_code : import_databases_check(&import.databases, ctl);
    int duplicates = index_check_end(&import.indexes);
    exit_code = exit_code ? exit_code : duplicates;
    exit_code = print_count(&import, exit_code);
    load_fini(&import.load);
    import_databases_fini(&import.databases);
    buf_fini(&import.key);
    buf_fini(&import.definition);
    buf_fini(&import.private_key);
    buf_fini(&import.parent);
    json_decref(import.links);
    return exit_code;
}

/* --- The kind of source */

enum source { TABLE = 1, EXPORT = 2, TREE = 4 };

/* Refuses an option that would have no effect. */
static int check_options(const struct ctl *ctl, enum source source)
{
    static const struct {
        const char *name;
        unsigned sources;
    } options[] = {
        { "format", TABLE | EXPORT }, { "encoding", TABLE | EXPORT },
        { "from-line", TABLE },       { "key", TABLE },
        { "value", TABLE },           { "strip-prefix", TABLE | EXPORT },
        { "exclude", TREE },          { "accept", EXPORT | TREE },
    };
    for (size_t i = 0; i < sizeof options / sizeof *options; i++) {
        if (ctl_option(ctl, options[i].name) && !(options[i].sources & source)) {
            return ctl_usage("--%s does not apply to %s", options[i].name,
                             source == TREE     ? "a directory"
                             : source == EXPORT ? "an export of Consul or etcd"
                                                : "JSON lines or CSV");
        }
    }
    return 0;
}

static int parse_format(const struct ctl *ctl, enum table_format *table, enum kv_format *export)
{
    const char *option = ctl_option(ctl, "format"), *name = option ? option : "";
    *table = TABLE_UNKNOWN;
    *export = strcasecmp(name, "consul") == 0 ? KV_CONSUL
              : strcasecmp(name, "etcd") == 0 ? KV_ETCD
                                              : KV_NONE;
    if (*export != KV_NONE) {
        return 0;
    }
    if (option && strcasecmp(name, "jsonl") != 0 && strcasecmp(name, "csv") != 0) {
        return ctl_usage("--format: \"%s\" is not valid; use jsonl, csv, consul or etcd", option);
    }
    return table_choose(option, ctl->argv[0], table) ? 0 : CTL_USAGE_EXIT;
}

static int import_file(struct ctl *ctl, FILE *file, enum table_format table, enum kv_format export)
{
    struct table_reader reader = { .encoding = ctl_option(ctl, "encoding") };
    struct err err;
    int exit_code = table_open_input(&reader, file, &err);
    if (exit_code != 0) {
        exit_code = ctl_print_count(ctl, ctl_flag(ctl, "check") ? "rows" : "stored", 0,
                                    ctl_fail(exit_code, "%s", err.text));
    } else if (!ctl_option(ctl, "format")) {
        export = kv_export_detect(&reader.input);
    }
    exit_code = exit_code ? exit_code : check_options(ctl, export == KV_NONE ? TABLE : EXPORT);
    if (exit_code == 0) {
        exit_code = export == KV_NONE ? import_table(ctl, &reader, table)
                                      : import_export(ctl, &reader, export, size_of(file));
    }
    table_fini(&reader);
    return exit_code;
}

int ctl_import(struct ctl *ctl)
{
    const char *path = ctl->argv[0];
    bool is_stdin = strcmp(path, "-") == 0;
    struct stat found;
    if (!is_stdin && stat(path, &found) == 0 && S_ISDIR(found.st_mode)) {
        int exit_code = check_options(ctl, TREE);
        return exit_code ? exit_code : import_tree(ctl, path);
    }
    if (is_stdin && fstat(fileno(stdin), &found) == 0 && S_ISDIR(found.st_mode)) {
        return ctl_fail(-4, "standard input is a directory; pass its path instead of -");
    }
    enum table_format table;
    enum kv_format export;
    int exit_code = parse_format(ctl, &table, &export);
    if (exit_code != 0) {
        return exit_code;
    }
    FILE *file = is_stdin ? stdin : fopen(path, "re");
    if (!file) {
        return ctl_fail(errno == ENOENT ? CAIRN_NOT_FOUND : -4, "opening %s: %s", path,
                        strerror(errno));
    }
    exit_code = import_file(ctl, file, table, export);
    fclose(file);
    return exit_code;
}
