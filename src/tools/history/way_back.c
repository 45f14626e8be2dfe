/* See way_back.h. A snapshot's name is before-COMMAND-DATE-TAG, such as
 * before-undo-20260301T120000.123456Z-5f3a9c01. */
#include "tools/history/way_back.h"

#include <fnmatch.h>
#include <inttypes.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/internal_key.h"
#include "client/history/schedules.h"
#include "client/undo_plan/undo_record.h"
#include "tools/cli/shell_word.h"

#define NAME_PATTERN "before-*-????????T??????.??????Z-????????"
#define LIFE_US (24ULL * 3600 * 1000 * 1000)

enum { SNAPSHOTS_MAX = 20 }; /* W3 */

/* A rule with a limit could discard what a large restore replaces. An undo to any other point than
 * a snapshot changes only keys that a rule keeps. */
static bool needs_snapshot(const struct way_back *way, const struct cairn_history_report *catalog)
{
    bool is_restore = way->command == WAY_BACK_FROM_RESTORE;
    for (size_t i = 0; i < catalog->rule_count; i++) {
        const struct cairn_history_rule *rule = &catalog->rules[i];
        const struct cairn_rule_filter *filter = &cairn_rule_details(catalog, i)->filter;
        bool has_limit = rule->max_bytes != 0 || filter->max_versions != 0;
        if (span_has_prefix(span_of_string(way->scope.text),
                            span_of(rule->prefix, rule->prefix_size)) &&
            filter->exclusion_count == 0 && !(is_restore && has_limit)) {
            return false;
        }
    }
    for (size_t i = 0; i < catalog->snapshot_count; i++) {
        if (catalog->snapshots[i].time == way->target) {
            return true;
        }
    }
    return is_restore;
}

static bool remove_snapshot(struct ctl *ctl, const char *name)
{
    struct cairn_history_request request = { .verb = CAIRN_HISTORY_SNAPSHOT_REMOVE, .name = name };
    struct cairn_history_report *report = NULL;
    int status = cairn_history_call(ctl_open(ctl), &request, &report);
    if (status != 0 && status != CAIRN_NOT_FOUND) {
        ctl_warn("cannot remove the snapshot %s, which expires within a day: %s", name,
                 cairn_last_error(ctl->cairn));
    }
    free(report);
    return status == 0;
}

static bool is_automatic(const struct cairn_named_snapshot *snapshot, const char *user)
{
    return strcmp(snapshot->user, user) == 0 && fnmatch(NAME_PATTERN, snapshot->name, 0) == 0;
}

/* Sets way->first (W2), and removes the oldest others (W3). The catalog lists the snapshots before
 * this run's, in the order of their creation. */
static void review_earlier(struct way_back *way, const struct cairn_history_report *catalog,
                           const char *user)
{
    size_t count = 1;
    for (size_t i = 0; i < catalog->snapshot_count; i++) {
        count += is_automatic(&catalog->snapshots[i], user);
    }
    for (size_t i = 0; i < catalog->snapshot_count; i++) {
        const struct cairn_named_snapshot *snapshot = &catalog->snapshots[i];
        if (!is_automatic(snapshot, user) || snapshot->time == way->target) {
            continue;
        }
        if (!way->first[0] && strcmp(strrchr(snapshot->name, '-'), strrchr(way->point, '-')) == 0) {
            (void)snprintf(way->first, sizeof way->first, "%s", snapshot->name);
            way->first_reach = snapshot->prefix_size;
        } else if (count-- > SNAPSHOTS_MAX && remove_snapshot(way->ctl, snapshot->name)) {
            ctl_warn("removed the snapshot %s, because a user keeps only %d of its kind",
                     snapshot->name, SNAPSHOTS_MAX);
        }
    }
}

/* W4. If the dry run fails, the undo itself will report why. */
static size_t find_reach(const struct way_back *way)
{
    struct span keys = span_of_string(way->scope.text);
    struct cairn_undo_options options = *way->undo;
    struct cairn_undo_report *report;
    options.is_dry_run = true;
    int status = cairn_undo(ctl_open(way->ctl), &options, &report);
    for (size_t i = 0; status == 0 && i < report->item_count; i++) {
        struct span key = span_of(report->items[i].key, report->items[i].key_size);
        while (!internal_key_is_inside(key) && !span_has_prefix(key, keys)) {
            keys = undo_parent(keys);
        }
    }
    free(report);
    return keys.size;
}

/* Returns a status. Each run draws its name from the clock, so that a command which was printed for
 * a removed snapshot finds no other. */
static int take_snapshot(struct way_back *way, const struct cairn_history_report *catalog)
{
    struct span keys = span_of_string(way->scope.text);
    uint32_t tag = (uint32_t)hash_u64(hash_bytes(keys.data, keys.size) ^ way->target);
    struct cairn_history_report *report;
    struct timespec now;
    char date[PAST_DATE_BYTES];
    clock_gettime(CLOCK_REALTIME, &now);
    (void)strftime(date, sizeof date, "%Y%m%dT%H%M%S", gmtime(&now.tv_sec));
    (void)snprintf(way->point, sizeof way->point, "before-%s-%.15s.%06dZ-%08" PRIx32,
                   way->command == WAY_BACK_FROM_UNDO ? "undo" : "restore", date,
                   (int)(now.tv_nsec / 1000), tag);
    keys.size = way->reach;
    int status = snapshot_create_expiring(ctl_open(way->ctl), way->point, keys, LIFE_US, &report);
    if (status == 0) {
        CHECK(report->snapshot_count == 1);
        way->kind = WAY_BACK_SNAPSHOT;
        way->time = report->time;
        review_earlier(way, catalog, report->snapshots[0].user);
        free(report);
    }
    return status;
}

/* After any other error, such as a timeout, a repetition of the command may get its snapshot. */
static bool is_refusal(int status)
{
    return status == CAIRN_QUOTA || status == CAIRN_SHARE || status == CAIRN_LIMIT ||
           status == CAIRN_DENIED || status == CAIRN_UNSUPPORTED || status == CAIRN_STORE_FULL ||
           status == CAIRN_DISK_FULL;
}

static int go_on_without(struct way_back *way, int status)
{
    char answer[8] = "";
    way->kind = WAY_BACK_NONE;
    ctl_warn("this cannot be undone, because the cluster refuses a snapshot of the keys: %s",
             cairn_last_error(way->ctl->cairn));
    if (way->command == WAY_BACK_FROM_RESTORE) {
        return ctl_flag(way->ctl, "force")
                   ? 0
                   : ctl_fail(status, "nothing was restored; --force goes on without a snapshot");
    }
    if (!isatty(STDIN_FILENO) || !isatty(STDERR_FILENO)) {
        return 0;
    }
    (void)fputs("Undo anyway? [y/N] ", stderr);
    return fgets(answer, sizeof answer, stdin) && (answer[0] == 'y' || answer[0] == 'Y')
               ? 0
               : ctl_fail(CAIRN_CANCELLED, "nothing was undone");
}

int way_back_begin(struct way_back *way)
{
    struct cairn_rules_options options = { .is_unmeasured = true };
    struct cairn_history_report *catalog = NULL;
    struct past_point now;
    int status = cairn_history_rules(ctl_open(way->ctl), &options, &catalog);
    size_t scope_size = way->reach = strlen(way->scope.text);
    if (status == 0 && needs_snapshot(way, catalog)) {
        way->reach = way->undo ? find_reach(way) : scope_size;
        status = take_snapshot(way, catalog);
    }
    if (is_refusal(status) && way->reach < scope_size) {
        ctl_warn("the keys outside the prefix get no snapshot, so they may not all go back: %s",
                 cairn_last_error(way->ctl->cairn));
        way->reach = scope_size;
        status = take_snapshot(way, catalog);
    }
    free(catalog);
    if (status != 0) {
        return is_refusal(status) ? go_on_without(way, status) : ctl_fail_last(way->ctl, status);
    }
    if (way->kind == WAY_BACK_SNAPSHOT || way->command == WAY_BACK_FROM_UNDO) {
        return 0;
    }
    int exit_code = past_resolve(way->ctl, "now", &now);
    way->time = now.time;
    cairn_commit_format((struct cairn_commit){ .time = now.time }, way->point);
    return exit_code;
}

/* A path stays a path, because its mount may be all that names the cluster. */
static void print_undo(const struct way_back *way, FILE *file, const char *what, const char *point)
{
    const char *path = way->command == WAY_BACK_FROM_UNDO ? way->ctl->path : NULL;
    const char *keys = path ? path : way->scope.text;
    struct span prefix = way->scope.prefix;
    (void)fprintf(file, "to undo %s: cairn undo --to %s%s%s%s ", what, point,
                  way->is_large ? " --in-parts" : "",
                  prefix.size > 0 && prefix.data[prefix.size - 1] != '/' ? " --prefix" : "",
                  !path && strspn(keys, "-./~") > 0 ? " --" : "");
    (void)fprintf(file, "%s\n", shell_word(keys).text);
}

/* W4 */
static void print_wider_undo(const struct way_back *way, FILE *file, const char *point,
                             size_t reach)
{
    if (reach < strlen(way->scope.text)) {
        char prefix[CAIRN_KEY_BYTES_MAX + 1];
        (void)snprintf(prefix, sizeof prefix, "%.*s", (int)reach, way->scope.text);
        (void)fprintf(file,
                      "  or, to undo the outside keys too, and all later changes under this wider "
                      "prefix: cairn undo --to %s%s -- ",
                      point, way->is_large ? " --in-parts" : "");
        (void)fprintf(file, "%s\n", shell_word(prefix).text);
    }
}

void way_back_print(const struct way_back *way, FILE *file, bool may_change)
{
    if (may_change && way->kind == WAY_BACK_SNAPSHOT) {
        (void)fprintf(file,
                      "a snapshot keeps the replaced keys for a day; to remove it sooner: cairn "
                      "snapshot remove %s\n",
                      way->point);
    }
    if (may_change && way->time != 0) {
        print_undo(way, file, "this", way->point);
        print_wider_undo(way, file, way->point, way->reach);
    }
    if (way->first[0]) {
        print_undo(way, file, "the earlier runs too", way->first);
        print_wider_undo(way, file, way->first, way->first_reach);
    }
}

void way_back_end(const struct way_back *way, bool may_have_changed)
{
    if (way->kind == WAY_BACK_SNAPSHOT && !may_have_changed) {
        remove_snapshot(way->ctl, way->point);
    }
}
