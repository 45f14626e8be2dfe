/* See ctl_undo_files.h. */
#include "tools/history/ctl_undo_files.h"

#include <stdlib.h>

#include "base/internal_key.h"
#include "tools/history/ctl_past.h"

struct file_key {
    size_t size; /* 0: not found */
    char bytes[CAIRN_KEY_BYTES_MAX];
};

/* Returns true to end the search. */
typedef bool visit_fn(void *arg, const struct cairn_log_entry *entry);

/* Returns true if `visit` did. */
static bool search_log(struct ctl *ctl, struct cairn_log_options options, visit_fn *visit,
                       void *arg)
{
    struct cairn_log *log;
    struct cairn_log_entry entry;
    bool is_done = false;
    if (cairn_log_open(ctl_open(ctl), &options, &log) != 0) {
        return false;
    }
    while (!is_done && cairn_log_next(log, &entry) == 1) {
        is_done = visit(arg, &entry);
    }
    cairn_log_close(log);
    return is_done;
}

/* Visits the changes at the transaction's commit time, under the names of their files. */
static void search_rules(struct ctl *ctl, struct cairn_commit commit, visit_fn *visit, void *arg)
{
    struct cairn_history_report *catalog = past_catalog(ctl);
    bool is_done = false;
    for (size_t i = 0; catalog && i < catalog->rule_count && !is_done; i++) {
        struct cairn_log_options options = { .prefix = catalog->rules[i].prefix,
                                             .prefix_size = catalog->rules[i].prefix_size,
                                             .since = commit.time - 1,
                                             .until = commit.time };
        is_done = search_log(ctl, options, visit, arg);
    }
    free(catalog);
}

static struct span internal_key_of(const struct cairn_log_entry *entry)
{
    return span_of(entry->internal_key, entry->internal_key_size);
}

/* --- The files of a report */

struct naming {
    const struct cairn_undo_item *items; /* sorted by key */
    size_t count, missing;
    char **files;
};

static int compare_with_item(const void *key, const void *element)
{
    const struct cairn_undo_item *item = element;
    return span_compare(*(const struct span *)key, span_of(item->key, item->key_size));
}

static bool name_item(void *arg, const struct cairn_log_entry *entry)
{
    struct naming *naming = arg;
    struct span key = internal_key_of(entry);
    const struct cairn_undo_item *item =
        key.size > 0 ? bsearch(&key, naming->items, naming->count, sizeof *item, compare_with_item)
                     : NULL;
    if (item && !naming->files[item - naming->items]) {
        char shown[PAST_KEY_TEXT_BYTES];
        naming->files[item - naming->items] =
            strdup(ctl_escape(entry->key, entry->key_size, shown, sizeof shown));
        naming->missing--;
    }
    return naming->missing == 0;
}

char **undo_files_find(struct ctl *ctl, struct cairn_commit commit,
                       const struct cairn_undo_item *items, size_t count)
{
    struct naming naming = { .items = items, .count = count };
    for (size_t i = 0; commit.time != 0 && i < count; i++) {
        naming.missing += internal_key_is_inside(span_of(items[i].key, items[i].key_size));
    }
    naming.files = naming.missing > 0 ? (char **)calloc(count, sizeof *naming.files) : NULL;
    if (naming.files) {
        search_rules(ctl, commit, name_item, &naming);
    }
    return naming.files;
}

void undo_files_free(char **files, size_t count)
{
    for (size_t i = 0; files && i < count; i++) {
        free(files[i]);
    }
    free((void *)files);
}

/* --- The two transactions of a change of extended attributes */

static bool take_key(struct file_key *file, const struct cairn_log_entry *entry)
{
    file->size = entry->key_size <= sizeof file->bytes ? entry->key_size : 0;
    memcpy(file->bytes, entry->key, file->size);
    return true;
}

static bool take_if_attributes(void *arg, const struct cairn_log_entry *entry)
{
    return entry->kind != CAIRN_LOG_ATTRIBUTES || take_key(arg, entry);
}

/* Replaces the key of a linked inode by that of one of its links. */
static bool take_if_link(void *arg, const struct cairn_log_entry *entry)
{
    struct file_key *file = arg;
    return span_equal(internal_key_of(entry), span_of(file->bytes, file->size)) &&
           take_key(file, entry);
}

static bool take_if_xattrs(void *arg, const struct cairn_log_entry *entry)
{
    if (internal_key_parse(internal_key_of(entry)).kind == INTERNAL_XATTR_LIST) {
        *(struct cairn_commit *)arg = entry->commit;
    }
    return true;
}

bool undo_files_find_xattr_change(struct ctl *ctl, struct cairn_commit commit,
                                  struct cairn_commit *out)
{
    struct file_key file = { 0 };
    *out = (struct cairn_commit){ 0 };
    search_log(ctl, (struct cairn_log_options){ .commit = commit }, take_if_attributes, &file);
    if (internal_key_is_inside(span_of(file.bytes, file.size))) {
        search_rules(ctl, commit, take_if_link, &file);
    }
    if (file.size > 0) {
        struct cairn_log_options previous = { .key = file.bytes,
                                              .key_size = file.size,
                                              .until = commit.time - 1,
                                              .newest_first = true,
                                              .limit = 1 };
        search_log(ctl, previous, take_if_xattrs, out);
    }
    return out->time != 0;
}
