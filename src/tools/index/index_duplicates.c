/* See index_duplicates.h. client/index/duplicates.h does the search. */
#include "tools/index/index_duplicates.h"

#include <inttypes.h>

#include "base/hash.h"
#include "base/mem.h"
#include "client/index/duplicates.h"
#include "client/index/index_edit.h"
#include "client/index/indexes.h"
#include "tools/cli/ctl_progress.h"
#include "tools/history/ctl_past.h"

struct search {
    struct ctl *ctl;
    const struct index_definition *index;
    FILE *text; /* where the sets are printed; NULL: as JSON */
    uint64_t *sets;
    const struct hashtab *keys; /* only the sets with one of these hashes count; NULL: all */
    uint64_t other_sets;
    struct progress progress;
};

static void show_progress(void *ctx, bool is_first_pass, uint64_t seen)
{
    struct search *search = ctx;
    if (seen == 1) {
        progress_end(&search->progress);
        progress_begin(&search->progress, is_first_pass ? "checking" : "listing duplicates", "keys",
                       0);
    }
    progress_update(&search->progress, seen);
}

static bool is_wanted(const struct search *search, const struct duplicate *set, size_t count)
{
    for (size_t i = 0; search->keys && i < count; i++) {
        if (hashtab_find(search->keys, hash_bytes(set[i].key.data, set[i].key.size))) {
            return true;
        }
    }
    return !search->keys;
}

static void print_set(void *ctx, const struct duplicate *set, size_t count)
{
    struct search *search = ctx;
    uint64_t *sets = search->sets;
    const struct index_definition *index = search->index;
    if (!is_wanted(search, set, count)) {
        search->other_sets++;
        return;
    }
    progress_end(&search->progress);
    if (search->text) {
        fputs(index->name, search->text);
        for (size_t i = 0; i < count; i++) {
            char key[4 * CAIRN_KEY_BYTES_MAX + 8];
            fprintf(search->text, "\t%s",
                    ctl_escape(set[i].key.data, set[i].key.size, key, sizeof key));
        }
        fputc('\n', search->text);
        ++*sets;
        return;
    }
    json_t *object = json_pack("{s:s}", "index", index->name), *records = json_array();
    ctl_json_bytes(object, "prefix", index->prefix.data, index->prefix.size);
    for (size_t i = 0; i < count; i++) {
        json_t *record = json_object();
        ctl_json_bytes(record, "key", set[i].key.data, set[i].key.size);
        json_array_append_new(records, record);
    }
    json_object_set_new(object, "records", records);
    past_json_add(search->ctl, object, sets);
}

static int print_to(struct ctl *ctl, const struct index_definition *index, FILE *text,
                    const struct hashtab *keys, uint64_t *sets)
{
    struct search search = { .ctl = ctl, .index = index, .text = text, .sets = sets, .keys = keys };
    struct duplicates_query query = {
        .index = index, .on_set = print_set, .on_progress = show_progress, .ctx = &search
    };
    int status = duplicates_find(ctl_open(ctl), &query);
    progress_end(&search.progress);
    if (status == 0 && query.undecided > 0 && text != stderr) {
        char key[PAST_KEY_TEXT_BYTES];
        ctl_warn(
            "index %s: %" PRIu64 " record%s could not be compared, such as %s; a record must be "
            "a JSON object whose fields have the index's types",
            index->name, query.undecided, past_plural(query.undecided),
            ctl_escape(query.first_undecided.data, query.first_undecided.size, key, sizeof key));
    }
    if (search.other_sets > 0) {
        ctl_warn("the unique index %s has duplicates among keys that this command did not write; "
                 "`cairn index check` lists them",
                 index->name);
    }
    buf_fini(&query.first_undecided);
    return status;
}

int index_duplicates_print(struct ctl *ctl, const struct index_definition *index, uint64_t *sets)
{
    return print_to(ctl, index, ctl_is_json(ctl) ? NULL : stdout, NULL, sets);
}

/* --- After writes that do not enforce indexes */

int index_check_begin(struct index_check *check, struct ctl *ctl)
{
    *check = (struct index_check){ .ctl = ctl };
    int status = indexes_read(ctl_open(ctl), &check->list);
    if (status == 0) {
        check->is_due = mem_zalloc(check->list->count + 1);
        return 0;
    }
    check->list = NULL;
    return ctl_fail_last(ctl, status);
}

void index_check_note_key(struct index_check *check, struct span key)
{
    for (size_t i = index_list_first(check->list, key); i != INDEX_NONE;
         i = check->list->enclosing[i]) {
        if (check->list->items[i].is_unique) {
            check->is_due[i] = true;
            hashtab_put(&check->keys, hash_bytes(key.data, key.size), check);
        }
    }
}

bool index_check_is_suspect(const struct index_check *check, struct span key)
{
    for (size_t i = index_list_first(check->list, key); i != INDEX_NONE;
         i = check->list->enclosing[i]) {
        if (check->list->items[i].is_unique && !check->list->items[i].is_valid) {
            return true;
        }
    }
    return false;
}

void index_check_note_created(struct index_check *check, const struct index_check *earlier,
                              struct span prefix)
{
    check->has_all_keys = true;
    for (size_t i = 0; check->list && i < check->list->count; i++) {
        const struct index_definition *index = &check->list->items[i];
        check->is_due[i] = index->is_unique && span_has_prefix(index->prefix, prefix) &&
                           !index_list_find(earlier->list, index->id);
    }
}

static int check_one(const struct index_check *check, const struct index_definition *index)
{
    struct ctl *ctl = check->ctl;
    uint64_t sets = 0;
    int status = print_to(ctl, index, stderr, check->has_all_keys ? NULL : &check->keys, &sets);
    if (status == CAIRN_DENIED) {
        ctl_warn("the unique index %s was not checked, because you may not read all of its keys",
                 index->name);
        return 0;
    }
    if (status != 0 || sets == 0) {
        return status ? ctl_fail(status, "cannot check the unique index %s: %s", index->name,
                                 cairn_last_error(ctl->cairn))
                      : 0;
    }
    if (cairn_index_invalidate(ctl_open(ctl), index->id) != 0) {
        ctl_warn("cannot mark the index as not valid: %s", cairn_last_error(ctl->cairn));
    }
    return ctl_fail(CAIRN_EXISTS,
                    "the keys were written, but %" PRIu64 " value%s duplicated under the unique "
                    "index %s; change or delete all but one key of each line above, and run "
                    "`cairn index check`",
                    sets, sets == 1 ? " is" : "s are", index->name);
}

int index_check_end(struct index_check *check)
{
    int exit_code = 0;
    for (size_t i = 0; check->list && i < check->list->count; i++) {
        const struct index_definition *index = &check->list->items[i];
        int found = check->is_due[i] ? check_one(check, index) : 0;
        exit_code = exit_code ? exit_code : found;
    }
    index_check_fini(check);
    return exit_code;
}

void index_check_fini(struct index_check *check)
{
    index_list_unref(check->list);
    mem_free(check->is_due);
    hashtab_fini(&check->keys);
    *check = (struct index_check){ 0 };
}
