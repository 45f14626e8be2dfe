/* `cairn verify`: reports which backups in a directory (backup_set.h) can be restored, and what to
 * do about the others. It never advises deleting a file, because it cannot know whether older data
 * is still wanted. */
#include "tools/restore/ctl_verify.h"

#include "base/mem.h"
#include "base/units.h"
#include "tools/backup/backup_base.h"
#include "tools/backup/backup_links.h"
#include "tools/backup/backup_verify.h"
#include "tools/backup/ctl_losses.h"
#include "tools/cli/ctl.h"
#include "tools/cli/printed_command.h"
#include "tools/cli/shell_word.h"
#include "tools/watch/ctl_follow.h"
#include "tools/cli/ctl_progress.h"

int verify_open(struct backup_set *set, const char *directory)
{
    struct err err = { 0 };
    *set = (struct backup_set){ .lock = -1 };
    int code = backup_set_read(set, directory, false, &err);
    return code ? ctl_fail(code, "%s", err.text) : 0;
}

static bool report_progress(void *ctx, uint64_t done)
{
    progress_update(ctx, done);
    return !follow_is_over();
}

int verify_layers(const struct backup_set *set, size_t from, size_t last, int *codes)
{
    struct progress progress;
    struct err err = { 0 };
    uint64_t done = 0, all = 0;
    int exit_code = 0;
    for (size_t i = from; i <= last; i++) {
        all += set->layers[i].end.values_size;
    }
    progress_begin(&progress, "verifying", NULL, all);
    for (size_t i = from; i <= last && !follow_is_over(); i++) {
        err = set->layers[i].err;
        int code =
            err.code ? err.code : backup_verify(set, i, report_progress, &progress, &done, &err);
        size_t first;
        bool is_gap = i == 0 || (set->layers[i - 1].err.code == 0 &&
                                 set->layers[i - 1].head.id != set->layers[i].head.before);
        if (code == 0 && is_gap) { /* any other break of the chain is already reported */
            code = backup_set_chain(set, i, &first, &err);
        }
        if (code != 0) {
            progress_end(&progress);
            exit_code = ctl_fail(code, "%s", err.text);
        }
        if (codes) {
            codes[i] = code;
        }
    }
    progress_end(&progress);
    return exit_code ? exit_code : follow_is_over() ? ctl_fail(CAIRN_CANCELLED, "interrupted") : 0;
}

/* Marks each layer that depends on a bad one as bad. Afterwards no good layer needs a bad one. */
static void spread_damage(const struct backup_set *set, bool *is_bad)
{
    for (size_t i = 1; i < set->count; i++) {
        is_bad[i] = is_bad[i] || (is_bad[i - 1] && !set->layers[i].head.is_full);
    }
}

/* Checks that every hard link in the newest good backup has its inode. The layers themselves have
 * been verified already. */
static int verify_links(const struct backup_set *set, bool *is_bad)
{
    struct backup_links links = { 0 };
    struct err err = { 0 };
    size_t count = set->backup_count;
    while (count > 0 && is_bad[set->backups[count - 1]]) {
        count--;
    }
    if (count == 0) {
        return 0;
    }
    size_t at = set->backups[count - 1];
    int code = backup_links_open(&links, set, at, span_of(NULL, 0), &err);
    backup_links_fini(&links);
    if (code == 0) {
        return 0;
    }
    is_bad[at] = true;
    spread_damage(set, is_bad);
    return ctl_fail(code, "%s", err.text);
}

/* --- The verdict */

/* Lists the numbers of the good backups or, with wants_bad, of all bad layers. */
static json_t *list_numbers(const struct backup_set *set, const bool *is_bad, bool wants_bad)
{
    json_t *numbers = json_array();
    for (size_t i = 0; i < set->count; i++) {
        if (wants_bad ? is_bad[i] : !is_bad[i] && set->layers[i].end.is_complete) {
            json_array_append_new(numbers, json_integer(set->layers[i].number));
        }
    }
    return numbers;
}

static long long number_at(const json_t *numbers, size_t index)
{
    return json_integer_value(json_array_get(numbers, index));
}

/* Prints ranges, such as "1 to 4, 7". */
static void print_numbers(const char *title, const json_t *numbers)
{
    size_t count = json_array_size(numbers);
    printf("%s: %s", title, count ? "" : "none");
    for (size_t first = 0, last = 0; first < count; first = ++last) {
        while (last + 1 < count && number_at(numbers, last + 1) == number_at(numbers, last) + 1) {
            last++;
        }
        printf("%s%lld", first ? ", " : "", number_at(numbers, first));
        if (last > first) {
            printf(" to %lld", number_at(numbers, last));
        }
    }
    putchar('\n');
}

/* Returns a merged layer that is the first bad one of its backup, and hides layers that may be
 * good. Returns NULL if there is none. */
static const struct backup_layer *find_hiding(const struct backup_set *set, const bool *is_bad)
{
    for (size_t i = 0; i < set->count; i++) {
        bool is_first = is_bad[i] && (i == 0 || !is_bad[i - 1] || set->layers[i].head.is_full);
        for (size_t j = 0; is_first && j < set->replaced_count; j++) {
            if (set->replaced[j].name.number == set->layers[i].number) {
                return &set->layers[i];
            }
        }
    }
    return NULL;
}

/* Prints the advice and patterns for the files of the bad layers with an index in [from, to).
 * Returns whether there are any. */
static bool print_files(const struct backup_set *set, const bool *is_bad, size_t from, size_t to,
                        const char *advice)
{
    bool has_any = false;
    for (size_t i = from; i < to; i++) {
        const struct backup_layer *layer = &set->layers[i];
        if (!is_bad[i]) {
            continue;
        }
        if (!has_any) {
            printf("these files of %s %s:", set->directory, advice);
        }
        has_any = true;
        if (layer->head.first != 0) {
            printf(" %06u-%06u*", layer->head.first, layer->number);
        } else {
            printf(" %06u*", layer->number);
        }
    }
    if (has_any) {
        putchar('\n');
    }
    return has_any;
}

/* Whether a bad layer completes a backup, or may do so. The set must accept damage. */
static bool is_bad_backup(const struct backup_set *set, const bool *is_bad, size_t at)
{
    return is_bad[at] && (set->layers[at].end.is_complete || set->layers[at].err.code != 0);
}

/* Names what the last damaged backup has lost. Returns its index, or set->count if there is none or
 * it cannot be read. */
static size_t name_losses(const struct backup_set *set, const bool *is_bad,
                          struct losses_counts *counts)
{
    for (size_t i = set->count; i-- > 0;) {
        if (is_bad_backup(set, is_bad, i)) {
            const struct losses_query query = { .reads_values = true };
            return losses_name_all(set, i, &query, counts) == 0 ? i : set->count;
        }
    }
    return set->count;
}

static void print_rescue(const struct backup_set *set, const bool *is_bad, size_t named,
                         const struct losses_counts *counts)
{
    json_t *numbers = json_array();
    for (size_t i = 0; i < set->count; i++) {
        if (is_bad_backup(set, is_bad, i) && (i != named || counts->readable > 0)) {
            json_array_append_new(numbers, json_integer(set->layers[i].number));
        }
    }
    if (named < set->count) {
        printf("backup %u still has %llu key%s; %s\n", set->layers[named].number,
               (unsigned long long)counts->readable, counts->readable == 1 ? "" : "s",
               counts->named ? "its losses are named on standard error" : "it has lost nothing");
    }
    if (json_array_size(numbers) > 0) {
        print_numbers("damaged backups whose intact values can be restored", numbers);
        printf("to restore one of them: cairn restore --skip-damaged --at NUMBER %s\n",
               shell_word(set->directory).text);
    }
    json_decref(numbers);
}

/* Returns the index of the last good backup that was not taken with --at, or 0 if there is none. */
static size_t find_newest_good(const struct backup_set *set, const bool *is_bad)
{
    size_t at = set->count - 1;
    while (at > 0 &&
           (is_bad[at] || !set->layers[at].end.is_complete || set->layers[at].end.is_past)) {
        at--;
    }
    return at;
}

/* A full backup of another cluster would start a new series, which a restore then prefers. */
static struct printed_command backup_command(const struct backup_set *set)
{
    char series[SERIES_CLUSTER_BYTES];
    for (size_t i = set->count; i-- > 0;) {
        const struct layer_head *head = &set->layers[i].head;
        if (head->id != 0) {
            return printed_command_for(base_format_series(head->cluster_id, series), "backup");
        }
    }
    return (struct printed_command){ "cairn backup" }; /* no file tells the cluster */
}

static void print_advice(const struct backup_set *set, const bool *is_bad, bool is_newest_bad)
{
    const char *directory = set->directory;
    const struct backup_layer *hiding = find_hiding(set, is_bad);
    if (hiding) {
        printf("move the files %06u-%06u* out of %s but keep them, and verify again; the layers "
               "that they were merged from are still there\n",
               hiding->head.first, hiding->number, directory);
        return;
    }
    size_t good = find_newest_good(set, is_bad);
    if (print_files(set, is_bad, 0, good,
                    "are needed by no good backup, but may have the only copy of older data")) {
        printf("first restore what you need from them; then move them into another directory, so "
               "that verify and backup --keep work again\n");
    }
    print_files(set, is_bad, good, set->count,
                "may have the only copy of some data; keep them where they are");
    if (is_newest_bad) {
        printf("if the cluster still has its data, take a new backup: %s --full %s\n",
               backup_command(set).text, shell_word(directory).text);
    }
}

/* Whether the newest data may be damaged, or the layer on which the next backup would build is. */
static bool needs_new_backup(const struct backup_set *set, const bool *is_bad)
{
    return is_bad[set->count - 1] || backup_set_find_newer_damage(set, INT64_MAX) ||
           (set->backup_count > 0 && is_bad[set->backups[set->backup_count - 1]]);
}

/* Names the layers that have lost their keys file unnoticed, and appends their numbers. */
static int name_strays(const struct backup_set *set, json_t *numbers)
{
    struct layer_name name = { 0 };
    int exit_code = 0;
    while ((name = backup_set_find_stray(set, name.number)).number != 0) {
        char *path = layer_keys_path(set->directory, name);
        exit_code = ctl_fail(ERR_CORRUPT,
                             "%s is missing, and no other backup needs it; put it back from a "
                             "copy, or move its .values file into another directory",
                             path);
        mem_free(path);
        size_t at = 0;
        while (at < json_array_size(numbers) && number_at(numbers, at) < name.number) {
            at++;
        }
        json_array_insert_new(numbers, at, json_integer(name.number));
    }
    return exit_code;
}

/* Returns an exit code for the losses that no layer of the set shows. */
static int print_verdict(const struct ctl *ctl, struct backup_set *set, const bool *is_bad,
                         bool is_lost)
{
    struct losses_counts counts = { 0 };
    bool is_newest_bad = needs_new_backup(set, is_bad);
    backup_damage_accept(set);
    size_t named = name_losses(set, is_bad, &counts);
    json_t *good = list_numbers(set, is_bad, false), *bad = list_numbers(set, is_bad, true);
    size_t count = json_array_size(good);
    int exit_code = name_strays(set, bad);
    if (is_lost) {
        exit_code = ctl_fail(ERR_CORRUPT,
                             "%s no longer holds the last backup that the cluster wrote there; "
                             "put its files back from a copy, or run `cairn backup` again",
                             set->directory);
    }
    bool is_whole = json_array_size(bad) == 0 && !is_lost;
    char text[UNITS_TEXT_BYTES];
    uint64_t bytes = 0;
    for (size_t i = 0; i < set->count; i++) {
        bytes += is_bad[i] ? 0 : layer_bytes_added(&set->layers[i].end);
    }
    if (ctl_is_json(ctl)) {
        ctl_print_json(json_pack("{s:b, s:O, s:O, s:I}", "whole", is_whole, "good", good, "damaged",
                                 bad, "bytes", (json_int_t)bytes),
                       ctl->output == CTL_JSON);
    } else if (is_whole) {
        printf("%zu backup%s, %s of values: intact\n", count, count == 1 ? "" : "s",
               units_format_bytes(bytes, text));
    } else {
        print_numbers("good backups", good);
        print_numbers("damaged, or dependent on a damaged one", bad);
        print_rescue(set, is_bad, named, &counts);
        print_advice(set, is_bad, is_newest_bad);
    }
    json_decref(good);
    json_decref(bad);
    return exit_code;
}

static int verify_all(struct ctl *ctl, struct backup_set *set)
{
    bool *is_bad = mem_zalloc(set->count * sizeof *is_bad);
    int *codes = mem_zalloc(set->count * sizeof *codes);
    follow_until_signal();
    for (size_t i = 0; i < set->unused_count; i++) {
        ctl_warn("%s; the layers that it was merged from are used instead",
                 set->unused[i].err.text);
    }
    int exit_code = verify_layers(set, 0, set->count - 1, codes);
    /* A layer that could not be read (no permission, or a newer format) may be good or
     * damaged, so there is no verdict then. */
    bool is_all_read = !follow_is_over();
    for (size_t i = 0; i < set->count; i++) {
        uint64_t position = 0;
        if (codes[i] == ERR_IO &&
            backup_verify_part(set, i, &position, UINT64_MAX, NULL) == ERR_CORRUPT) {
            codes[i] = ERR_CORRUPT; /* a bad sector */
        }
        is_bad[i] = codes[i] != 0;
        is_all_read = is_all_read && (codes[i] == 0 || codes[i] == ERR_CORRUPT);
    }
    if (is_all_read) {
        spread_damage(set, is_bad);
        int links = verify_links(set, is_bad);
        exit_code = exit_code ? exit_code : links;
        bool is_lost = base_report_verdict(ctl, ctl->argv[0], set, is_bad);
        int losses = print_verdict(ctl, set, is_bad, is_lost);
        exit_code = exit_code ? exit_code : losses;
    }
    mem_free(is_bad);
    mem_free(codes);
    return ctl_finish_output(exit_code);
}

int ctl_verify(struct ctl *ctl)
{
    struct backup_set set;
    int exit_code = verify_open(&set, ctl->argv[0]);
    if (exit_code == err_info(ERR_NOT_FOUND)->exit_code) {
        base_report_verdict(ctl, ctl->argv[0], &set, NULL);
    }
    exit_code = exit_code ? exit_code : verify_all(ctl, &set);
    backup_set_fini(&set);
    return exit_code;
}
