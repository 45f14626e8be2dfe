/* `cairn du`: keys and bytes by directory. The nodes send sums for the deepest directories that are
 * shown (client/usage.h), and this file adds each sum to the directories above it.
 *
 * The size of a file with hard links is in its linked inode. It is read once, through the first of
 * the file's names in byte order, and counted there. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/hash.h"
#include "base/hashtab.h"
#include "base/mem.h"
#include "base/units.h"
#include "client/usage.h"
#include "tools/cli/ctl_progress.h"
#include "tools/history/ctl_past.h"

enum { LINKS_AT_ONCE = 512 };

struct directory {
    struct directory *parent; /* NULL for the prefix itself */
    uint64_t keys, bytes, history_bytes, replaced_bytes;
    size_t size;
    uint8_t name[];
};

/* The first name of a linked inode. */
struct link {
    size_t size, directory_size;
    uint8_t key[];
};

struct tally {
    struct span prefix;
    struct hashtab directories; /* by the hash of the name, rehashed after a collision */
    struct hashtab links;       /* by the number of the inode */
    struct directory *root;
    struct progress progress;
};

static struct span name_of(const struct directory *directory)
{
    return span_of(directory->name, directory->size);
}

/* Returns the row of that name, after adding it and its parents if it is new. */
static struct directory *get_directory(struct tally *tally, struct span name)
{
    struct directory *lowest = NULL, **slot = &lowest;
    for (;;) {
        uint64_t hash = hash_key(0, name);
        while ((*slot = hashtab_find(&tally->directories, hash))) {
            if (span_equal(name_of(*slot), name)) {
                return lowest;
            }
            hash++;
        }
        struct directory *made = *slot = mem_zalloc(sizeof *made + name.size);
        made->size = name.size;
        memcpy(made->name, name.data, name.size);
        hashtab_put(&tally->directories, hash, made);
        if (name.size <= tally->prefix.size) {
            return lowest;
        }
        do {
            name.size--;
        } while (name.size > tally->prefix.size && name.data[name.size - 1] != '/');
        slot = &made->parent;
    }
}

static void add_link(struct tally *tally, const struct usage_row *row)
{
    struct link *link = hashtab_find(&tally->links, row->count);
    if (!link || span_compare(row->name, span_of(link->key, link->size)) < 0) {
        link = mem_alloc(sizeof *link + row->name.size);
        *link = (struct link){ row->name.size, row->bytes };
        memcpy(link->key, row->name.data, link->size);
        mem_free(hashtab_put(&tally->links, row->count, link));
    }
}

static void add_row(void *arg, const struct usage_row *row)
{
    struct tally *tally = arg;
    if (row->kind == USAGE_LINK) {
        add_link(tally, row);
        return;
    }
    for (struct directory *at = get_directory(tally, row->name); at; at = at->parent) {
        at->keys += row->kind == USAGE_KEYS ? row->count : 0;
        at->bytes += row->kind == USAGE_KEYS ? row->bytes : 0;
        at->history_bytes += row->kind == USAGE_HISTORY ? row->bytes : 0;
        at->replaced_bytes += row->kind == USAGE_REPLACED ? row->bytes : 0;
    }
    progress_update(&tally->progress, tally->root->keys);
}

/* Adds the sizes of the linked inodes. A name that has been removed meanwhile adds nothing. */
static int add_linked(struct ctl *ctl, struct tally *tally)
{
    struct cairn_request *requests = mem_alloc(LINKS_AT_ONCE * sizeof *requests);
    struct cairn_result *results = mem_alloc(LINKS_AT_ONCE * sizeof *results);
    const struct link *links[LINKS_AT_ONCE];
    size_t position = 0, count = LINKS_AT_ONCE, done = 0;
    uint64_t number;
    int status = 0;
    progress_begin(&tally->progress, "reading", "linked files", tally->links.count);
    while (status == 0 && count == LINKS_AT_ONCE) {
        for (count = 0; count < LINKS_AT_ONCE &&
                        (links[count] = hashtab_next(&tally->links, &position, &number));
             count++) {
            requests[count] = (struct cairn_request){ .verb = CAIRN_GET_META,
                                                      .key = links[count]->key,
                                                      .key_size = links[count]->size };
        }
        status = count > 0 ? cairn_call_many(ctl_open(ctl), requests, count, results) : 0;
        for (size_t i = 0; i < count; i++) {
            struct directory *at =
                get_directory(tally, span_of(links[i]->key, links[i]->directory_size));
            for (; at && results[i].status == 0; at = at->parent) {
                at->bytes += results[i].meta.size;
            }
            cairn_result_free(&results[i]);
        }
        progress_update(&tally->progress, done += count);
    }
    progress_end(&tally->progress);
    mem_free(requests);
    mem_free(results);
    return status;
}

/* --- Output */

static uint64_t total_of(const struct directory *directory)
{
    return directory->bytes + directory->history_bytes + directory->replaced_bytes;
}

/* The largest comes last, where it stays on the screen. A parent is never before its children. */
static int compare_directories(const void *left, const void *right)
{
    const struct directory *a = *(struct directory *const *)left;
    const struct directory *b = *(struct directory *const *)right;
    if (total_of(a) != total_of(b)) {
        return total_of(a) < total_of(b) ? -1 : 1;
    }
    if (span_has_prefix(name_of(a), name_of(b)) || span_has_prefix(name_of(b), name_of(a))) {
        return span_compare(name_of(b), name_of(a));
    }
    return span_compare(name_of(a), name_of(b));
}

static void print_size(const struct ctl *ctl, uint64_t bytes)
{
    char text[UNITS_TEXT_BYTES];
    if (ctl_flag(ctl, "bytes")) {
        printf(" %14" PRIu64, bytes);
    } else {
        printf(" %10s", bytes > 0 ? units_format_bytes(bytes, text) : "-");
    }
}

static void print_table(const struct ctl *ctl, struct directory *const *rows, size_t count)
{
    int width = ctl_flag(ctl, "bytes") ? 14 : 10;
    printf("%10s %*s %*s %*s %*s  PREFIX\n", "KEYS", width, "VALUES", width, "HISTORY", width,
           "REPLACED", width, "TOTAL");
    for (size_t i = 0; i < count; i++) {
        char name[PAST_KEY_TEXT_BYTES];
        printf("%10" PRIu64, rows[i]->keys);
        print_size(ctl, rows[i]->bytes);
        print_size(ctl, rows[i]->history_bytes);
        print_size(ctl, rows[i]->replaced_bytes);
        print_size(ctl, total_of(rows[i]));
        printf("  %s\n", past_prefix(rows[i]->name, rows[i]->size, name));
    }
}

static void print_json(const struct ctl *ctl, struct directory *const *rows, size_t count)
{
    uint64_t printed = 0;
    for (size_t i = 0; i < count; i++) {
        json_t *object = json_object();
        ctl_json_bytes(object, "prefix", rows[i]->name, rows[i]->size);
        json_object_update_new(
            object, json_pack("{s:I, s:I, s:I, s:I, s:I}", "keys", (json_int_t)rows[i]->keys,
                              "bytes", (json_int_t)rows[i]->bytes, "history_bytes",
                              (json_int_t)rows[i]->history_bytes, "replaced_bytes",
                              (json_int_t)rows[i]->replaced_bytes, "total_bytes",
                              (json_int_t)total_of(rows[i])));
        past_json_add(ctl, object, &printed);
    }
    past_json_end(ctl, printed);
}

static void print_tally(const struct ctl *ctl, const struct tally *tally)
{
    size_t count = tally->directories.count, position = 0;
    struct directory **rows = (struct directory **)mem_alloc(count * sizeof(void *));
    uint64_t hash;
    for (size_t i = 0; i < count; i++) {
        rows[i] = hashtab_next(&tally->directories, &position, &hash);
    }
    qsort((void *)rows, count, sizeof(void *), compare_directories);
    (ctl_is_json(ctl) ? print_json : print_table)(ctl, rows, count);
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
    tally.root = get_directory(&tally, tally.prefix);
    progress_begin(&tally.progress, "counting", "keys", 0);
    int status = usage_read(ctl_open(ctl), &options);
    progress_end(&tally.progress);
    status = status ? status : add_linked(ctl, &tally);
    if (status == 0) {
        print_tally(ctl, &tally);
    }
    free_table(&tally.directories);
    free_table(&tally.links);
    return status ? ctl_fail_last(ctl, status) : 0;
}
