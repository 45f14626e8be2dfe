/* `cairn du`: keys and bytes by directory. The nodes send sums for the deepest directories that are
 * shown (client/usage.h), and this file adds each sum to the directories above it.
 *
 * A directory gets a row in memory only if the nodes name it, or if it has several entries. Any
 * other has the sums of its only entry, and is printed from that row. So there are at most two rows
 * for each name that the nodes send, however deep it is.
 *
 * The size of a file with hard links is in its linked inode, and its extended attributes are in a
 * list. Each is read once, through the first of the file's names in byte order, and counted there.
 *
 * Scripts read the table by position, so further columns appear only with --wide. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/hash.h"
#include "base/hashtab.h"
#include "base/internal_key.h"
#include "base/mem.h"
#include "base/units.h"
#include "client/files/side_records.h"
#include "client/usage.h"
#include "tools/cli/ctl_progress.h"
#include "tools/history/ctl_past.h"

enum { FILES_AT_ONCE = 512, NOTED_BYTES = 1 << 20 };

struct directory {
    struct directory *parent; /* the nearest row above it; NULL for the prefix itself */
    uint64_t keys, bytes[USAGE_KINDS];
    int64_t rank; /* the size by which it is sorted */
    size_t size;
    uint8_t name[];
};

/* The first name of a linked inode or an attribute list. */
struct file {
    size_t size, directory_size;
    bool is_link;
    uint8_t key[];
};

struct tally {
    struct span prefix;
    struct hashtab directories; /* by the hash of the name, rehashed after a collision */
    struct hashtab files;       /* by the number of the inode or the list */
    uint64_t keys;
    struct progress progress;
};

static struct span name_of(const struct directory *directory)
{
    return span_of(directory->name, directory->size);
}

/* Returns the row of that name, after adding it if it is new. */
static struct directory *get_directory(struct tally *tally, struct span name)
{
    struct directory *directory;
    uint64_t hash = hash_key(0, name);
    for (; (directory = hashtab_find(&tally->directories, hash)); hash++) {
        if (span_equal(name_of(directory), name)) {
            return directory;
        }
    }
    directory = mem_zalloc(sizeof *directory + name.size);
    directory->size = name.size;
    memcpy(directory->name, name.data, name.size);
    hashtab_put(&tally->directories, hash, directory);
    return directory;
}

static void add_file(struct tally *tally, const struct usage_row *row)
{
    struct file *file = hashtab_find(&tally->files, row->count);
    if (!file || span_compare(row->name, span_of(file->key, file->size)) < 0) {
        file = mem_alloc(sizeof *file + row->name.size);
        *file = (struct file){ row->name.size, row->bytes, row->kind == USAGE_LINK };
        memcpy(file->key, row->name.data, file->size);
        mem_free(hashtab_put(&tally->files, row->count, file));
    }
}

static void add_row(void *arg, const struct usage_row *row)
{
    struct tally *tally = arg;
    if (row->kind == USAGE_LINK || row->kind == USAGE_XATTRS) {
        add_file(tally, row);
        return;
    }
    struct directory *directory = get_directory(tally, row->name);
    uint64_t keys = row->kind == USAGE_KEYS ? row->count : 0;
    directory->keys += keys;
    directory->bytes[row->kind] += row->bytes;
    progress_update(&tally->progress, tally->keys += keys);
}

/* --- Linked inodes and attribute lists */

struct reading {
    const struct file *files[FILES_AT_ONCE];
    struct directory *owners[FILES_AT_ONCE]; /* of the lists */
    char lists[FILES_AT_ONCE][INTERNAL_KEY_BYTES];
    struct cairn_request requests[FILES_AT_ONCE];
    struct cairn_result results[FILES_AT_ONCE];
};

static struct cairn_request get_meta(struct span key)
{
    return (struct cairn_request){ .verb = CAIRN_GET_META, .key = key.data, .key_size = key.size };
}

/* Reads the files first, which also gives access to their lists. What has been removed meanwhile
 * adds nothing. */
static int read_files(struct cairn *cairn, struct tally *tally, struct reading *reading,
                      size_t count)
{
    size_t list_count = 0;
    for (size_t i = 0; i < count; i++) {
        reading->requests[i] = get_meta(span_of(reading->files[i]->key, reading->files[i]->size));
    }
    int status = cairn_call_many(cairn, reading->requests, count, reading->results);
    for (size_t i = 0; i < count; i++) {
        const struct file *file = reading->files[i];
        struct cairn_result *result = &reading->results[i];
        struct directory *owner = get_directory(tally, span_of(file->key, file->directory_size));
        uint32_t number = result->status == 0 ? side_records_number(&result->meta) : 0;
        owner->bytes[USAGE_KEYS] += result->status == 0 && file->is_link ? result->meta.size : 0;
        if (number != 0) {
            struct internal_id id = { INTERNAL_XATTR_LIST, number };
            reading->requests[list_count] =
                get_meta(internal_key_format(id, reading->lists[list_count]));
            reading->owners[list_count++] = owner;
        }
        cairn_result_free(result);
    }
    if (status != 0 || list_count == 0) {
        return status;
    }
    status = cairn_call_many(cairn, reading->requests, list_count, reading->results);
    for (size_t i = 0; i < list_count; i++) {
        struct cairn_result *result = &reading->results[i];
        reading->owners[i]->bytes[USAGE_XATTRS] += result->status == 0 ? result->meta.size : 0;
        cairn_result_free(result);
    }
    return status;
}

static int add_files(struct ctl *ctl, struct tally *tally)
{
    struct reading *reading = MEM_NEW(struct reading);
    size_t position = 0;
    uint64_t number;
    int status = 0;
    progress_begin(&tally->progress, "reading", "files", tally->files.count);
    for (size_t done = 0; status == 0 && done < tally->files.count;) {
        size_t count = 0;
        for (; count < FILES_AT_ONCE && done < tally->files.count; count++, done++) {
            reading->files[count] = hashtab_next(&tally->files, &position, &number);
        }
        status = read_files(ctl_open(ctl), tally, reading, count);
        progress_update(&tally->progress, done);
    }
    progress_end(&tally->progress);
    mem_free(reading);
    return status;
}

/* --- The tree */

/* Returns the longest directory that `name` begins with, or the prefix. */
static struct span directory_of(const struct tally *tally, struct span name)
{
    while (name.size > tally->prefix.size && name.data[name.size - 1] != '/') {
        name.size--;
    }
    return name;
}

static int compare_names(const void *left, const void *right)
{
    return span_compare(name_of(*(struct directory *const *)left),
                        name_of(*(struct directory *const *)right));
}

/* The caller frees the array. */
static struct directory **list_by_name(const struct tally *tally)
{
    size_t count = tally->directories.count, position = 0;
    struct directory **rows = (struct directory **)mem_alloc(count * sizeof(void *));
    uint64_t hash;
    for (size_t i = 0; i < count; i++) {
        rows[i] = hashtab_next(&tally->directories, &position, &hash);
    }
    qsort((void *)rows, count, sizeof(void *), compare_names);
    return rows;
}

/* Adds the directories that have several entries. Each is the common one of two adjacent names. */
static void add_forks(struct tally *tally)
{
    size_t count = tally->directories.count;
    struct directory **rows = list_by_name(tally);
    for (size_t i = 1; i < count; i++) {
        size_t size = 0;
        while (size < rows[i - 1]->size && rows[i - 1]->name[size] == rows[i]->name[size]) {
            size++;
        }
        get_directory(tally, directory_of(tally, span_of(rows[i]->name, size)));
    }
    mem_free((void *)rows);
}

/* Finds each row's parent, and adds its sums to it. The first row is that of the prefix. */
static void sum_up(struct directory *const *rows, size_t count)
{
    for (size_t i = 1; i < count; i++) {
        struct directory *above = rows[i - 1];
        while (above->parent && !(above->name[above->size - 1] == '/' &&
                                  span_has_prefix(name_of(rows[i]), name_of(above)))) {
            above = above->parent;
        }
        rows[i]->parent = above;
    }
    for (size_t i = count - 1; i > 0; i--) {
        rows[i]->parent->keys += rows[i]->keys;
        for (size_t kind = 0; kind < USAGE_KINDS; kind++) {
            rows[i]->parent->bytes[kind] += rows[i]->bytes[kind];
        }
    }
}

/* --- Output */

static const struct {
    const char *title, *member;
} columns[] = {
    { "VALUES", "bytes" },        { "HISTORY", "history_bytes" }, { "REPLACED", "replaced_bytes" },
    { "TOTAL", "total_bytes" },   { "NAMES", "name_bytes" },      { "XATTRS", "xattr_bytes" },
    { "INDEXES", "index_bytes" }, { "STORED", "stored_bytes" },   { "SNAPSHOTS", "snapshot_bytes" },
};
enum { COLUMNS = sizeof columns / sizeof *columns, COLUMNS_NARROW = 4 };
enum { COLUMN_TOTAL = 3, COLUMN_STORED = 7 };

struct line {
    uint64_t keys;
    int64_t bytes[COLUMNS]; /* only the unattributed rest can be negative */
};

static struct line line_of(const struct directory *directory)
{
    const uint64_t *bytes = directory->bytes;
    uint64_t total = bytes[USAGE_KEYS] + bytes[USAGE_HISTORY] + bytes[USAGE_REPLACED];
    uint64_t stored = total - bytes[USAGE_ELSEWHERE] + bytes[USAGE_NAMES] + bytes[USAGE_XATTRS] +
                      bytes[USAGE_INDEXES];
    return (struct line){
        directory->keys,
        { (int64_t)bytes[USAGE_KEYS], (int64_t)bytes[USAGE_HISTORY], (int64_t)bytes[USAGE_REPLACED],
          (int64_t)total, (int64_t)bytes[USAGE_NAMES], (int64_t)bytes[USAGE_XATTRS],
          (int64_t)bytes[USAGE_INDEXES], (int64_t)stored, (int64_t)bytes[USAGE_SNAPSHOTS] }
    };
}

/* The largest comes last, where it stays on the screen. A parent is never before its children. */
static int compare_directories(const void *left, const void *right)
{
    const struct directory *a = *(struct directory *const *)left;
    const struct directory *b = *(struct directory *const *)right;
    if (a->rank != b->rank) {
        return a->rank < b->rank ? -1 : 1;
    }
    if (span_has_prefix(name_of(a), name_of(b)) || span_has_prefix(name_of(b), name_of(a))) {
        return span_compare(name_of(b), name_of(a));
    }
    return span_compare(name_of(a), name_of(b));
}

struct printer {
    const struct ctl *ctl;
    size_t column_count;
    int width;
    uint64_t printed;
};

static void print_text(const struct printer *printer, const struct line *line, const char *name)
{
    printf("%10" PRIu64, line->keys);
    for (size_t i = 0; i < printer->column_count; i++) {
        char text[1 + UNITS_TEXT_BYTES] = "-";
        if (ctl_flag(printer->ctl, "bytes")) {
            snprintf(text, sizeof text, "%" PRId64, line->bytes[i]);
        } else if (line->bytes[i] != 0) {
            units_format_bytes((uint64_t)llabs(line->bytes[i]), text + (line->bytes[i] < 0));
        }
        printf(" %*s", printer->width, text);
    }
    printf("  %s\n", name);
}

/* `rest` is NULL except for the line of all keys, which includes it. */
static void print_line(struct printer *printer, struct line line, struct span name,
                       const int64_t *rest)
{
    char text[PAST_KEY_TEXT_BYTES];
    line.bytes[COLUMN_STORED] += rest ? *rest : 0;
    if (!ctl_is_json(printer->ctl)) {
        if (rest && printer->column_count == COLUMNS) {
            print_text(printer, &(struct line){ .bytes[COLUMN_STORED] = *rest }, "(unattributed)");
        }
        print_text(printer, &line, past_prefix(name.data, name.size, text));
        return;
    }
    json_t *object = json_object();
    ctl_json_bytes(object, "prefix", name.data, name.size);
    json_object_set_new(object, "keys", json_integer((json_int_t)line.keys));
    for (size_t i = 0; i < printer->column_count; i++) {
        json_object_set_new(object, columns[i].member, json_integer(line.bytes[i]));
    }
    if (rest) {
        json_object_set_new(object, "unattributed_bytes", json_integer(*rest));
    }
    past_json_add(printer->ctl, object, &printer->printed);
}

/* Prints a row, and the directories between it and its parent. */
static void print_row(struct printer *printer, const struct tally *tally,
                      const struct directory *row)
{
    struct line line = line_of(row);
    struct span name = name_of(row);
    int64_t rest = (int64_t)row->bytes[USAGE_STORE] - line.bytes[COLUMN_STORED];
    print_line(printer, line, name, row->bytes[USAGE_STORE] > 0 ? &rest : NULL);
    while (row->parent && (name = directory_of(tally, span_of(name.data, name.size - 1))).size >
                              row->parent->size) {
        print_line(printer, line, name, NULL);
    }
}

/* Points to --wide if the table leaves out more than a tenth. */
static void note_omitted(const struct line *whole)
{
    char text[UNITS_TEXT_BYTES];
    int64_t omitted = whole->bytes[COLUMN_STORED] - whole->bytes[COLUMN_TOTAL];
    if (omitted >= NOTED_BYTES && omitted > whole->bytes[COLUMN_STORED] / 10) {
        fflush(stdout);
        fprintf(stderr, "note: keys, attributes and indexes take another %s; --wide shows them\n",
                units_format_bytes((uint64_t)omitted, text));
    }
}

static void print_tally(const struct ctl *ctl, struct tally *tally)
{
    bool is_wide = ctl_flag(ctl, "wide");
    bool has_all = is_wide || ctl_is_json(ctl);
    struct printer printer = { .ctl = ctl,
                               .column_count = has_all ? COLUMNS : COLUMNS_NARROW,
                               .width = ctl_flag(ctl, "bytes") ? 14 : 10 };
    add_forks(tally);
    size_t count = tally->directories.count;
    struct directory **rows = list_by_name(tally);
    sum_up(rows, count);
    struct line whole = line_of(rows[0]);
    for (size_t i = 0; i < count; i++) {
        rows[i]->rank = line_of(rows[i]).bytes[is_wide ? COLUMN_STORED : COLUMN_TOTAL];
    }
    qsort((void *)rows, count, sizeof(void *), compare_directories);
    if (!ctl_is_json(ctl)) {
        printf("%10s", "KEYS");
        for (size_t i = 0; i < printer.column_count; i++) {
            printf(" %*s", printer.width, columns[i].title);
        }
        printf("  PREFIX\n");
    }
    for (size_t i = 0; i < count; i++) {
        if (is_wide || !rows[i]->parent || rows[i]->keys > 0 || rows[i]->rank > 0) {
            print_row(&printer, tally, rows[i]);
        }
    }
    if (!has_all) {
        note_omitted(&whole);
    }
    if (ctl_is_json(ctl)) {
        past_json_end(ctl, printer.printed);
    }
    mem_free((void *)rows);
}

static void free_table(struct hashtab *table)
{
    size_t position = 0;
    uint64_t key;
    for (void *item; (item = hashtab_next(table, &position, &key));) {
        mem_free(item);
    }
    hashtab_fini(table);
}

int ctl_du(struct ctl *ctl)
{
    const char *prefix = ctl->argc > 0 ? ctl->argv[0] : "", *depth_text = ctl_option(ctl, "depth");
    struct tally tally = { .prefix = span_of_string(prefix) };
    uint64_t depth = 1;
    if (depth_text && !ctl_parse_u64("--depth", depth_text, &depth)) {
        return CTL_USAGE_EXIT;
    }
    if (tally.prefix.size > CAIRN_KEY_BYTES_MAX) {
        return ctl_fail(ERR_KEY_TOO_LONG, "the prefix is longer than %d bytes",
                        CAIRN_KEY_BYTES_MAX);
    }
    struct usage_options options = {
        .prefix = tally.prefix,
        .depth = depth < CAIRN_KEY_BYTES_MAX ? (uint32_t)depth : CAIRN_KEY_BYTES_MAX,
        .lists_keys = ctl_flag(ctl, "all"),
        .visit = add_row,
        .arg = &tally,
    };
    get_directory(&tally, tally.prefix);
    progress_begin(&tally.progress, "counting", "keys", 0);
    int status = usage_read(ctl_open(ctl), &options);
    progress_end(&tally.progress);
    status = status ? status : add_files(ctl, &tally);
    if (status == 0) {
        print_tally(ctl, &tally);
    }
    free_table(&tally.directories);
    free_table(&tally.files);
    return status ? ctl_fail_last(ctl, status) : 0;
}
