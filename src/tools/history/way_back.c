/* See way_back.h. A snapshot's name is before-COMMAND-DATE-TAG, such as
 * before-undo-20260301T120000.123456Z-5f3a9c01. */
#include "tools/history/way_back.h"

#include <fnmatch.h>
#include <inttypes.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file_family.h"
#include "base/file_id.h"
#include "base/hash.h"
#include "base/internal_key.h"
#include "client/history/schedules.h"
#include "client/undo_plan/undo_record.h"
#include "tools/cli/printed_command.h"
#include "tools/cli/shell_word.h"

#define NAME_PATTERN "before-*-????????T??????.??????Z-????????"
#define LIFE_US (24ULL * 3600 * 1000 * 1000)

enum { SNAPSHOTS_MAX = 20 }; /* W3 */

/* What the rules keep of a key or prefix. Each value is better than those before it. */
enum cover { COVER_NONE, COVER_SOME_NAMES, COVER_UNTIL_TRIMMED, COVER_WHOLE };

static enum cover cover_of(const struct cairn_history_report *catalog, struct span keys)
{
    enum cover best = COVER_NONE;
    for (size_t i = 0; i < catalog->rule_count; i++) {
        const struct cairn_history_rule *rule = &catalog->rules[i];
        const struct cairn_rule_filter *filter = &cairn_rule_details(catalog, i)->filter;
        bool has_limit = rule->max_bytes != 0 || filter->max_versions != 0;
        enum cover cover = filter->exclusion_count > 0 ? COVER_SOME_NAMES
                           : has_limit                 ? COVER_UNTIL_TRIMMED
                                                       : COVER_WHOLE;
        if (cover > best && span_has_prefix(keys, span_of(rule->prefix, rule->prefix_size))) {
            best = cover;
        }
    }
    return best;
}

/* A command line cannot have a NUL, so such a key gives way to its directory. SQLite's log goes back
 * only together with its database, so it gives way to the prefix of both. */
static void set_scope(struct way_back *way, struct span keys, bool is_prefix)
{
    if (!is_prefix && sqlite_file_of(keys) != SQLITE_DATABASE) {
        keys.size -= sqlite_suffix_size(keys);
        is_prefix = true;
    }
    while (keys.size > 0 && memchr(keys.data, '\0', keys.size)) {
        keys = undo_parent(keys);
    }
    CHECK(keys.size < sizeof way->keys);
    if (keys.size > 0) {
        memmove(way->keys, keys.data, keys.size);
    }
    way->keys[keys.size] = '\0';
    way->scope = (struct past_scope){ .text = way->keys };
    is_prefix = is_prefix || keys.size == 0 || key_is_directory(keys);
    *(is_prefix ? &way->scope.prefix : &way->scope.key) = span_of_string(way->keys);
}

static void widen_scope(struct way_back *way, struct span key)
{
    if (!way->scope.text) {
        set_scope(way, key, false);
    }
    while (!past_scope_has(&way->scope, key)) {
        set_scope(way, undo_parent(span_of_string(way->keys)), true);
    }
}

/* Widens the scope to the transaction's keys that a rule covers. Returns a status. */
static int survey_commit(struct way_back *way, const struct cairn_history_report *catalog,
                         struct cairn_commit commit, bool *needs_snapshot)
{
    struct cairn_log *log;
    struct cairn_log_entry entry;
    int status =
        cairn_log_open(ctl_open(way->ctl), &(struct cairn_log_options){ .commit = commit }, &log);
    if (status != 0) {
        return status;
    }
    while ((status = cairn_log_next(log, &entry)) == 1) {
        struct span key = span_of(entry.key, entry.key_size);
        enum cover cover = cover_of(catalog, key);
        if (!internal_key_is_inside(key) && cover != COVER_NONE) {
            widen_scope(way, key);
            /* SQLite uses up a restored journal, after which no id reverses the undo. */
            *needs_snapshot |= cover != COVER_WHOLE || sqlite_file_of(key) == SQLITE_JOURNAL;
        }
    }
    cairn_log_close(log);
    return status;
}

/* After these errors, the undo itself will fail and report why. */
static bool is_hopeless(int status)
{
    return status == CAIRN_NO_HISTORY || status == CAIRN_NOT_FOUND || status == CAIRN_DENIED;
}

/* Sets the undo's scope, and corrects has_ids. Returns a status. */
static int survey_undo(struct way_back *way, const struct cairn_history_report *catalog,
                       bool *needs_snapshot)
{
    const struct cairn_undo_options *undo = way->undo;
    if (undo->to == 0) {
        int status = 0;
        for (size_t i = 0; i < way->commit_count && status == 0; i++) {
            status = survey_commit(way, catalog, way->commits[i], needs_snapshot);
        }
        return is_hopeless(status) ? 0 : status;
    }
    struct span keys = undo->key_size > 0 ? span_of(undo->key, undo->key_size)
                                          : span_of(undo->prefix, undo->prefix_size);
    if (keys.size > CAIRN_KEY_BYTES_MAX) {
        return 0; /* the undo refuses it */
    }
    set_scope(way, keys, undo->key_size == 0);
    enum cover cover = cover_of(catalog, keys);
    /* Only an undo to a snapshot can change keys that no rule keeps. */
    for (size_t i = 0; i < catalog->snapshot_count && cover < COVER_UNTIL_TRIMMED; i++) {
        way->has_ids &= catalog->snapshots[i].time != undo->to;
    }
    *needs_snapshot = !way->has_ids || (cover != COVER_WHOLE && cover != COVER_NONE);
    return 0;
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

/* Returns the prefix that also has the outside keys of one undo (W4). If the dry run fails, the undo
 * itself will report why. */
static struct span add_outside(const struct way_back *way, struct cairn_commit commit,
                               struct span keys)
{
    struct cairn_undo_options options = *way->undo;
    struct cairn_undo_report *report;
    options.is_dry_run = true;
    options.commit = commit;
    if (way->commit_count > 1) { /* the undos before this one may remove its conflicts */
        options.on_conflict = CAIRN_CONFLICT_OVERWRITE;
    }
    int status = cairn_undo(ctl_open(way->ctl), &options, &report);
    for (size_t i = 0; status == 0 && i < report->item_count; i++) {
        struct span key = span_of(report->items[i].key, report->items[i].key_size);
        while (!internal_key_is_inside(key) && !span_has_prefix(key, keys)) {
            keys = undo_parent(keys);
        }
    }
    free(report);
    return keys;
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
        way->has_snapshot = true;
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
           status == CAIRN_DENIED || status == CAIRN_STORE_FULL || status == CAIRN_DISK_FULL;
}

static int go_on_without(struct way_back *way, int status)
{
    char answer[8] = "";
    ctl_warn(
        "%s: %s",
        way->has_ids
            ? "this can be undone only until history is trimmed, because the keys get no snapshot"
            : "this cannot be undone, because the cluster refuses a snapshot of the keys",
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

/* Returns a status. */
static int keep_keys(struct way_back *way, const struct cairn_history_report *catalog)
{
    struct span keys = span_of_string(way->scope.text);
    size_t scope_size = keys.size;
    for (size_t i = 0; way->undo && i < way->commit_count; i++) {
        keys = add_outside(way, way->commits[i], keys);
    }
    way->reach = keys.size;
    int status = take_snapshot(way, catalog);
    if (is_refusal(status) && way->reach < scope_size) {
        ctl_warn("the keys outside the prefix get no snapshot, so they may not all go back: %s",
                 cairn_last_error(way->ctl->cairn));
        way->reach = scope_size;
        status = take_snapshot(way, catalog);
    }
    return status;
}

int way_back_begin(struct way_back *way)
{
    struct cairn_rules_options options = { .is_unmeasured = true };
    struct cairn_history_report *catalog = NULL;
    struct past_point now;
    bool needs_snapshot = false;
    int status = cairn_history_rules(ctl_open(way->ctl), &options, &catalog);
    way->has_ids = way->undo && (status == 0 || way->undo->to == 0);
    if (status == 0 && way->undo) {
        status = survey_undo(way, catalog, &needs_snapshot);
    } else if (status == 0) {
        way->reach = strlen(way->scope.text);
        needs_snapshot = cover_of(catalog, span_of_string(way->scope.text)) != COVER_WHOLE;
    }
    if (status == 0 && needs_snapshot) {
        status = keep_keys(way, catalog);
    }
    free(catalog);
    if (status != 0) {
        bool may_go_on = is_refusal(status) || (way->has_ids && status != CAIRN_CANCELLED);
        return may_go_on ? go_on_without(way, status) : ctl_fail_last(way->ctl, status);
    }
    if (way->has_snapshot || way->undo) {
        return 0;
    }
    int exit_code = past_resolve(way->ctl, "now", &now);
    way->time = now.time;
    cairn_commit_format((struct cairn_commit){ .time = now.time }, way->point);
    return exit_code;
}

/* A path stays a path, as the user has typed it. */
static void print_undo(const struct way_back *way, FILE *file, const char *what, const char *point)
{
    bool is_path = way->undo && way->ctl->path && strcmp(way->scope.text, way->ctl->path_key) == 0;
    const char *path = is_path ? way->ctl->path : NULL;
    const char *keys = path ? path : way->scope.text;
    struct span prefix = way->scope.prefix;
    (void)fprintf(file, "to undo %s: %s --to %s%s%s%s ", what,
                  printed_command(way->ctl, "undo").text, point, way->is_large ? " --in-parts" : "",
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
                      "prefix: %s --to %s%s -- ",
                      printed_command(way->ctl, "undo").text, point,
                      way->is_large ? " --in-parts" : "");
        (void)fprintf(file, "%s\n", shell_word(prefix).text);
    }
}

void way_back_print(const struct way_back *way, FILE *file, bool may_change)
{
    if (may_change && way->has_snapshot) {
        (void)fprintf(file,
                      "a snapshot keeps the replaced keys for a day; to remove it sooner: %s %s\n",
                      printed_command(way->ctl, "snapshot remove").text, way->point);
    }
    if (may_change && way->time != 0) {
        const char *later = "this and all later changes there after history is trimmed";
        print_undo(way, file, way->has_ids ? later : "this", way->point);
        print_wider_undo(way, file, way->point, way->reach);
    }
    if (way->first[0]) {
        print_undo(way, file, "the earlier runs too", way->first);
        print_wider_undo(way, file, way->first, way->first_reach);
    }
}

void way_back_end(const struct way_back *way, bool may_have_changed)
{
    if (way->has_snapshot && !may_have_changed) {
        remove_snapshot(way->ctl, way->point);
    }
}
