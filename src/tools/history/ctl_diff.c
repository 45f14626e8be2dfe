/* `cairn diff`: lists the keys that differ between two points, and with --unified also the lines.
 *
 * A rename is a deleted key and a created key that have the same file id. To find those pairs, all
 * differences are collected first. Without renames, each is printed as it arrives. */
#include <stdlib.h>
#include <unistd.h>

#include "base/hashtab.h"
#include "base/mem.h"
#include "base/undo_key.h"
#include "tools/history/ctl_filter.h"
#include "tools/history/ctl_past.h"
#include "tools/history/ctl_patch.h"

enum { EXIT_DIFFERENT = 1, EXIT_TROUBLE = 2 }; /* with --exit-code, as those of diff(1) */

struct difference {
    struct cairn_diff_entry entry;
    struct difference *next; /* in key order */
    /* Of a deletion: the next one with this file id. Hard links share their id. */
    struct difference *next_link;
    const struct difference *origin; /* of a creation that is a rename: the deletion */
    bool is_origin;
};

struct comparison {
    struct ctl *ctl;
    uint64_t times[2]; /* 0 stands for the present */
    uint64_t count;    /* of the differences that were printed */
    /* With renames. */
    struct arena arena;
    struct difference *first, **end;
    struct hashtab deletions; /* by file id */
};

static struct span key_of(const struct cairn_diff_entry *entry)
{
    return span_of(entry->key, entry->key_size);
}

/* --- Output */

static bool have_same_rights(const struct cairn_meta *from, const struct cairn_meta *to)
{
    return from->attributes.mode == to->attributes.mode &&
           from->attributes.uid == to->attributes.uid && from->attributes.gid == to->attributes.gid;
}

/* What else has happened to a renamed file: "update", "attributes", or NULL. */
static const char *change_of(const struct cairn_meta *from, const struct cairn_meta *to,
                             const struct patch *patch)
{
    if (patch->is_different || from->size != to->size) {
        return cairn_log_kind_name(CAIRN_LOG_UPDATE);
    }
    return have_same_rights(from, to) ? NULL : cairn_log_kind_name(CAIRN_LOG_ATTRIBUTES);
}

static json_t *side_json(const struct cairn_meta *meta)
{
    if (meta->version == 0) {
        return json_null();
    }
    json_t *object = json_object();
    ctl_json_meta(object, meta);
    return object;
}

static json_t *entry_json(const struct cairn_diff_entry *entry,
                          const struct cairn_diff_entry *origin, const struct patch *patch)
{
    json_t *object =
        json_pack("{s:s}", "kind", origin ? "rename" : cairn_log_kind_name(entry->kind));
    ctl_json_bytes(object, "key", entry->key, entry->key_size);
    if (origin) {
        const char *change = change_of(&origin->from, &entry->to, patch);
        ctl_json_bytes(object, "renamed_from", origin->key, origin->key_size);
        json_object_set_new(object, "change", change ? json_string(change) : json_null());
    }
    json_object_set_new(object, "from", side_json(origin ? &origin->from : &entry->from));
    json_object_set_new(object, "to", side_json(&entry->to));
    patch_add_json(patch, object);
    return object;
}

static void print_text(const struct cairn_diff_entry *entry, const struct cairn_diff_entry *origin,
                       const struct patch *patch)
{
    const char *change = origin ? change_of(&origin->from, &entry->to, patch) : NULL;
    printf("%-10s  ", origin ? "rename" : cairn_log_kind_name(entry->kind));
    if (origin) {
        ctl_print_escaped(origin->key, origin->key_size);
        fputs(" -> ", stdout);
    }
    ctl_print_escaped(entry->key, entry->key_size);
    if (change) {
        printf("  (%s)", change);
    }
    if (patch->omitted) {
        printf("  (%s)", patch->omitted);
    }
    putchar('\n');
    patch_print(patch);
}

/* `origin` is NULL unless the entry is the new key of a rename. */
static int show(struct comparison *comparison, const struct cairn_diff_entry *entry,
                const struct cairn_diff_entry *origin)
{
    struct ctl *ctl = comparison->ctl;
    const struct cairn_diff_entry *old = origin ? origin : entry;
    struct span none = { 0 };
    struct patch patch = {
        .sides = { { old->kind == CAIRN_LOG_CREATE ? none : key_of(old), comparison->times[0] },
                   { entry->kind == CAIRN_LOG_DELETE ? none : key_of(entry),
                     comparison->times[1] } },
        .wants_lines = ctl_flag(ctl, "unified"),
    };
    bool needs_values = entry->kind != CAIRN_LOG_ATTRIBUTES &&
                        (old->from.size > 0 || entry->to.size > 0) &&
                        (patch.wants_lines || (origin && old->from.size == entry->to.size));
    int exit_code = needs_values ? patch_compare(ctl, &patch) : 0;
    if (exit_code == 0 && ctl_is_json(ctl)) {
        past_json_add(ctl, entry_json(entry, origin, &patch), &comparison->count);
    } else if (exit_code == 0) {
        print_text(entry, origin, &patch);
        comparison->count++;
    }
    patch_fini(&patch);
    return exit_code;
}

/* --- Renames */

static void collect(struct comparison *comparison, const struct cairn_diff_entry *entry)
{
    struct difference *kept = arena_alloc(&comparison->arena, sizeof *kept + entry->key_size);
    *kept = (struct difference){ .entry = *entry };
    kept->entry.key = memcpy(kept + 1, entry->key, entry->key_size);
    *comparison->end = kept;
    comparison->end = &kept->next;
    if (entry->kind == CAIRN_LOG_DELETE) {
        uint64_t id = cairn_file_id(entry->key, entry->key_size, &entry->from);
        kept->next_link = hashtab_put(&comparison->deletions, id, kept);
    }
}

static void find_origin(struct comparison *comparison, struct difference *created)
{
    const struct cairn_diff_entry *entry = &created->entry;
    uint64_t id = cairn_file_id(entry->key, entry->key_size, &entry->to);
    struct difference *deleted = hashtab_take(&comparison->deletions, id);
    if (!deleted) {
        return;
    }
    if (deleted->next_link) {
        hashtab_put(&comparison->deletions, id, deleted->next_link);
    }
    deleted->is_origin = true;
    created->origin = deleted;
}

static int show_collected(struct comparison *comparison)
{
    int exit_code = 0;
    for (struct difference *at = comparison->first; at; at = at->next) {
        if (at->entry.kind == CAIRN_LOG_CREATE) {
            find_origin(comparison, at);
        }
    }
    for (struct difference *at = comparison->first; at && exit_code == 0; at = at->next) {
        if (!at->is_origin) {
            exit_code = show(comparison, &at->entry, at->origin ? &at->origin->entry : NULL);
        }
    }
    return exit_code;
}

/* --- The command */

static int compare(struct comparison *comparison, const struct past_scope *scope)
{
    struct ctl *ctl = comparison->ctl;
    /* Scripts rely on the four other kinds, so only a terminal gets renames unasked. */
    bool finds_renames = ctl_flag(ctl, "renames") || (!ctl_is_json(ctl) && isatty(STDOUT_FILENO));
    struct cairn_diff_options options = { .prefix = scope->prefix.data,
                                          .prefix_size = scope->prefix.size,
                                          .key = scope->key.data,
                                          .key_size = scope->key.size,
                                          .from = comparison->times[0],
                                          .to = comparison->times[1] };
    struct cairn_diff *diff;
    struct cairn_diff_entry entry;
    int exit_code = 0, status = cairn_diff_open(ctl->cairn, &options, &diff);
    if (status != 0) {
        return past_fail(ctl, status, scope);
    }
    while (exit_code == 0 && (status = cairn_diff_next(diff, &entry)) == 1) {
        if (undo_key_is_copy(key_of(&entry))) {
            continue;
        }
        if (finds_renames) {
            collect(comparison, &entry);
        } else {
            exit_code = show(comparison, &entry, NULL);
        }
    }
    cairn_diff_close(diff);
    if (status == 0 && finds_renames) {
        exit_code = show_collected(comparison);
    }
    if ((status == 0 && exit_code == 0) || comparison->count > 0) {
        past_json_end(ctl, comparison->count);
    }
    return status < 0 ? past_fail(ctl, status, scope) : exit_code;
}

int ctl_diff(struct ctl *ctl)
{
    struct comparison comparison = { .ctl = ctl, .end = &comparison.first };
    struct past_scope scope = past_scope_of(ctl, ctl->argv[0]);
    /* The present needs no history, so a second point "now" is not resolved. */
    int points = ctl->argc == 3 && strcmp(ctl->argv[2], "now") != 0 ? 2 : 1;
    int exit_code = 0;
    for (int side = 0; side < points && exit_code == 0; side++) {
        struct past_point point;
        exit_code = past_resolve(ctl, ctl->argv[1 + side], &point);
        comparison.times[side] = point.time;
    }
    exit_code = exit_code ? exit_code : compare(&comparison, &scope);
    if (exit_code == 0 && scope.key.size == 0) {
        filter_note_skipped(ctl, scope.prefix);
    }
    hashtab_fini(&comparison.deletions);
    arena_fini(&comparison.arena);
    if (!ctl_flag(ctl, "exit-code")) {
        return exit_code;
    }
    if (exit_code != 0) {
        return exit_code == EXIT_DIFFERENT ? EXIT_TROUBLE : exit_code;
    }
    return comparison.count > 0 ? EXIT_DIFFERENT : 0;
}
