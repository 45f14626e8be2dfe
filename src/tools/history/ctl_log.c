/* `cairn log`: lists changes, newest first.
 *
 * JSON output has one element for each change. Text output groups the changes by transaction. A
 * command such as `rm -r` makes hundreds of transactions, so the text also collects a *burst*:
 * consecutive transactions of one author that follow each other closely, and that either all delete
 * or all do not. A long burst is abridged.
 *
 * The command that undoes a long burst of writes follows that burst. For deletions, it follows the
 * whole *series* (ctl_series.h), which can span pauses and other authors' changes. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/undo_key.h"
#include "tools/history/ctl_filter.h"
#include "tools/history/ctl_past.h"
#include "tools/history/ctl_patch.h"
#include "tools/history/ctl_series.h"

enum {
    BURST_WHOLE_MAX = 20, /* a burst with more changes is abridged */
    BURST_SHOWN = 8,      /* to this many */
    BURST_GAP_US = 1000 * 1000,
    OPEN_SERIES_MAX = 16,
    KIND_RENAME = CAIRN_LOG_EXPIRE + 1,
    LINE_BYTES = 2 * PAST_KEY_TEXT_BYTES + 80,
};

struct line {
    struct cairn_commit commit;
    uint64_t time_us;
    char text[LINE_BYTES];
};

struct burst {
    char author[PAST_AUTHOR_BYTES];
    char by[SERIES_BY_BYTES];
    int deletes; /* 1 or 0 once it is known, and -1 before */
    uint64_t changes, transactions, kinds[KIND_RENAME + 1];
    struct cairn_commit oldest;
    uint64_t oldest_us;
    struct line lines[BURST_WHOLE_MAX]; /* the newest changes */
};

/* A series whose oldest deletion may not have been read yet. It is unused while it is empty. */
struct open_series {
    char by[SERIES_BY_BYTES];
    struct deletion_series deletions;
};

struct listing {
    struct ctl *ctl;
    struct past_scope scope;
    bool shows_all;
    int exit_code; /* of an error that has been printed */
    uint64_t count;
    uint64_t since;             /* the commit time at which the listed period begins */
    struct cairn_commit headed; /* the transaction whose heading was printed last */
    struct burst burst;
    struct open_series series[OPEN_SERIES_MAX];
    const char *label, *host; /* of the entry that is being shown */
};

static bool is_same_commit(struct cairn_commit a, struct cairn_commit b)
{
    return a.time == b.time && a.partition == b.partition;
}

static const char *kind_name(int kind)
{
    return kind == KIND_RENAME ? "rename" : cairn_log_kind_name((enum cairn_log_kind)kind);
}

static int kind_of(const struct cairn_log_entry *entry)
{
    return entry->other_key_size > 0 ? KIND_RENAME : (int)entry->kind;
}

static json_t *entry_json(const struct cairn_log_entry *entry)
{
    json_t *object = json_object();
    char date[PAST_DATE_BYTES];
    ctl_format_time((int64_t)entry->time_us, date);
    json_object_set_new(object, "time", json_string(date));
    past_json_change(object, entry->commit, entry->user, entry->claim);
    json_object_set_new(object, "kind", json_string(cairn_log_kind_name(entry->kind)));
    ctl_json_bytes(object, "key", entry->key, entry->key_size);
    if (entry->other_key_size > 0) {
        ctl_json_bytes(object, entry->kind == CAIRN_LOG_DELETE ? "renamed_to" : "renamed_from",
                       entry->other_key, entry->other_key_size);
    }
    json_object_set_new(object, "version", json_integer((json_int_t)(entry->version & INT64_MAX)));
    json_object_set_new(object, "size", json_integer((json_int_t)entry->size));
    json_object_set_new(object, "old_size", json_integer((json_int_t)entry->old_size));
    if (entry->is_purged) {
        json_object_set_new(object, "purged", json_true());
    }
    return object;
}

static void format_line(const struct cairn_log_entry *entry, struct line *line)
{
    char key[PAST_KEY_TEXT_BYTES], other[PAST_KEY_TEXT_BYTES];
    const char *purged = entry->is_purged ? "  (old value purged)" : "";
    const char *kind = kind_name(kind_of(entry));
    bool has_left = entry->kind == CAIRN_LOG_DELETE;
    line->commit = entry->commit;
    line->time_us = entry->time_us;
    ctl_escape(entry->key, entry->key_size, key, sizeof key);
    ctl_escape(entry->other_key, entry->other_key_size, other, sizeof other);
    if (entry->other_key_size > 0) {
        snprintf(line->text, sizeof line->text, "%-10s  %s -> %s%s", kind, has_left ? key : other,
                 has_left ? other : key, purged);
    } else {
        snprintf(line->text, sizeof line->text, "%-10s  %s%s", kind, key, purged);
    }
}

/* Prints the line, after a heading if it begins a transaction. */
static void print_line(struct listing *listing, const struct line *line, const char *author)
{
    if (!is_same_commit(listing->headed, line->commit)) {
        char id[CAIRN_COMMIT_ID_BYTES], date[PAST_DATE_BYTES];
        cairn_commit_format(line->commit, id);
        printf("%s  %s  %s\n", past_date(line->time_us, date), id, author);
        listing->headed = line->commit;
    }
    printf("    %s\n", line->text);
}

static void print_undo_command(const struct listing *listing, const char *what, const char *by,
                               struct cairn_commit first)
{
    printf("    to undo %s and %s later changes: ", what, by[0] ? "this author's" : "all");
    series_print_undo(listing->ctl, stdout, &listing->scope, by, first);
}

static void print_abridged(struct listing *listing)
{
    const struct burst *burst = &listing->burst;
    if (burst->transactions > 1) {
        char date[PAST_DATE_BYTES];
        printf("%s  %" PRIu64 " transactions  %s\n", past_date(burst->lines[0].time_us, date),
               burst->transactions, burst->author);
    }
    for (size_t i = 0; i < BURST_SHOWN; i++) {
        if (burst->transactions > 1) {
            listing->headed = burst->lines[i].commit;
        }
        print_line(listing, &burst->lines[i], burst->author);
    }
    printf("    ... %" PRIu64 " changes in all (", burst->changes);
    const char *separator = "";
    for (int kind = CAIRN_LOG_CREATE; kind <= KIND_RENAME; kind++) {
        if (burst->kinds[kind] > 0) {
            printf("%s%" PRIu64 " %s", separator, burst->kinds[kind], kind_name(kind));
            separator = ", ";
        }
    }
    puts("); --all lists them");
}

static void end_burst(struct listing *listing)
{
    struct burst *burst = &listing->burst;
    if (burst->changes > BURST_WHOLE_MAX) {
        print_abridged(listing);
    } else {
        for (size_t i = 0; i < burst->changes; i++) {
            print_line(listing, &burst->lines[i], burst->author);
        }
    }
    if (burst->changes > BURST_WHOLE_MAX && burst->transactions > 1 && burst->deletes != 1) {
        print_undo_command(listing, "these", burst->by, burst->oldest);
    }
    burst->changes = burst->transactions = 0;
    memset(burst->kinds, 0, sizeof burst->kinds);
}

/* `shown` is the number of its deletions that the listing has. */
static void end_series(struct listing *listing, struct open_series *series, uint64_t shown)
{
    const struct deletion_series *deletions = &series->deletions;
    /* Scripts read the log of a key, so a short series gets no extra line there. */
    if ((deletions->count > BURST_WHOLE_MAX && deletions->transactions > 1) ||
        (deletions->count > 0 && listing->ctl->path)) {
        char what[80] = "these";
        if (deletions->count > shown) {
            snprintf(what, sizeof what, "these and %" PRIu64 " earlier deletion%s,",
                     deletions->count - shown, past_plural(deletions->count - shown));
        } else if (listing->burst.deletes != 1 || strcmp(listing->burst.by, series->by) != 0) {
            snprintf(what, sizeof what, "%" PRIu64 " deletion%s above", shown, past_plural(shown));
        }
        end_burst(listing);
        if (deletions->is_trimmed) {
            puts("    " SERIES_TRIMMED_TEXT);
            snprintf(what, sizeof what, "it partially,");
        }
        print_undo_command(listing, what, series->by, deletions->oldest);
        if (deletions->may_lack_log) {
            char name[PAST_KEY_TEXT_BYTES];
            printf("    " SERIES_CLEANUP_FORMAT "\n    " SERIES_CRASH_TEXT,
                   past_prefix(deletions->log.key, deletions->log.key_size, name));
            series_print_undo(listing->ctl, stdout, &listing->scope, series->by,
                              deletions->log.commit);
        }
    }
    series_clear(&series->deletions);
}

static void add_to_series(struct listing *listing, const struct cairn_log_entry *entry)
{
    struct open_series *own = NULL, *spare = &listing->series[0];
    char by[SERIES_BY_BYTES];
    series_author(entry, listing->label, by);
    for (size_t i = 0; i < OPEN_SERIES_MAX; i++) {
        struct open_series *series = &listing->series[i];
        bool is_own = series->deletions.count > 0 && strcmp(series->by, by) == 0;
        if (is_own && !series_is_deletion(entry)) {
            series_take(&series->deletions, entry);
        }
        if (series_ends_at(&series->deletions, entry, is_own && series_is_deletion(entry))) {
            end_series(listing, series, series->deletions.count);
        }
        own = is_own ? series : own;
        spare = series->deletions.count < spare->deletions.count ? series : spare;
    }
    if (!series_is_deletion(entry)) {
        return;
    }
    if (!own) {
        own = spare;
        end_series(listing, own, own->deletions.count);
        memcpy(own->by, by, sizeof by);
    }
    series_take(&own->deletions, entry);
}

/* --limit and --since can cut a series, but its undo must begin at its first deletion. */
static void end_all_series(struct listing *listing, bool may_be_cut)
{
    for (size_t i = 0; i < OPEN_SERIES_MAX; i++) {
        struct open_series *series = &listing->series[i];
        struct deletion_series *deletions = &series->deletions;
        uint64_t shown = deletions->count;
        int status =
            shown > 0 && may_be_cut
                ? series_extend(listing->ctl, &listing->scope, series->by,
                                deletions->oldest.time - 1, deletions)
                : series_check_start(listing->ctl, &listing->scope, listing->since, deletions);
        if (status == 0) {
            end_series(listing, series, shown);
        }
    }
}

/* Changes of attributes and new directories fit any burst, because a mount that deletes a file
 * updates or creates the marker of its directory. */
static void add_to_burst(struct listing *listing, const struct cairn_log_entry *entry,
                         const char *author)
{
    struct burst *burst = &listing->burst;
    int kind = kind_of(entry);
    bool is_neutral =
        kind == CAIRN_LOG_ATTRIBUTES || (kind == CAIRN_LOG_CREATE && !series_is_write(entry));
    int deletes = is_neutral ? -1 : kind == CAIRN_LOG_DELETE;
    bool is_new = burst->changes == 0 || !is_same_commit(burst->oldest, entry->commit);
    bool fits = strcmp(author, burst->author) == 0 &&
                entry->time_us + BURST_GAP_US >= burst->oldest_us &&
                (deletes < 0 || burst->deletes < 0 || deletes == burst->deletes);
    if (is_new && (!fits || burst->changes == 0)) {
        end_burst(listing);
        snprintf(burst->author, sizeof burst->author, "%s", author);
        series_author(entry, listing->label, burst->by);
        burst->deletes = -1;
    }
    if (burst->changes < BURST_WHOLE_MAX) {
        format_line(entry, &burst->lines[burst->changes]);
    }
    burst->deletes = burst->deletes < 0 ? deletes : burst->deletes;
    burst->changes++;
    burst->transactions += is_new;
    burst->kinds[kind]++;
    burst->oldest = entry->commit;
    burst->oldest_us = entry->time_us;
}

/* A file that has replaced another is compared with that one, because editors save by a rename. A
 * file that was only renamed is compared with itself, unless it came from outside the listing. */
static int compare_versions(struct listing *listing, const struct cairn_log_entry *entry,
                            struct patch *patch)
{
    struct span key = span_of(entry->key, entry->key_size), none = { 0 };
    struct span other = span_of(entry->other_key, entry->other_key_size);
    bool is_gone = entry->kind == CAIRN_LOG_DELETE || entry->kind == CAIRN_LOG_EXPIRE;
    bool is_moved = other.size > 0 &&
                    (ctl_flag(listing->ctl, "follow") || past_scope_has(&listing->scope, other));
    if (entry->kind == CAIRN_LOG_ATTRIBUTES || (is_gone && other.size > 0)) {
        return 0;
    }
    struct span before = entry->kind != CAIRN_LOG_CREATE ? key : is_moved ? other : none;
    *patch = (struct patch){ .sides = { { before, entry->commit.time - 1 },
                                        { is_gone ? none : key, entry->commit.time } },
                             .wants_lines = true,
                             .allows_gaps = true };
    return patch_compare(listing->ctl, patch);
}

static void show_change(struct listing *listing, const struct cairn_log_entry *entry,
                        const struct patch *patch)
{
    struct span other = span_of(entry->other_key, entry->other_key_size);
    char author[PAST_AUTHOR_BYTES];
    if (undo_key_is_copy(span_of(entry->key, entry->key_size))) {
        return;
    }
    if (ctl_is_json(listing->ctl)) {
        json_t *object = entry_json(entry);
        patch_add_json(patch, object);
        past_json_label(object, listing->label, listing->host);
        past_json_add(listing->ctl, object, &listing->count);
        return;
    }
    /* A rename is one line, which the entry of its new key prints. A transaction's listing has no
     * scope that says whether that key is kept, so it shows both entries. */
    if (entry->kind == CAIRN_LOG_DELETE && other.size > 0 &&
        !ctl_option(listing->ctl, "transaction") && past_scope_has(&listing->scope, other)) {
        return;
    }
    listing->count++;
    past_author(entry->user, entry->claim, author);
    past_add_label(listing->label, listing->host, author);
    if (listing->shows_all) {
        struct line line;
        format_line(entry, &line);
        print_line(listing, &line, author);
        if (patch->omitted) {
            printf("    (lines not shown: %s)\n", patch->omitted);
        }
        patch_print(patch);
    } else {
        add_to_series(listing, entry);
        add_to_burst(listing, entry, author);
    }
}

static void show(struct listing *listing, const struct cairn_log_entry *entry)
{
    struct patch patch = { 0 };
    if (ctl_flag(listing->ctl, "patch")) {
        listing->exit_code = compare_versions(listing, entry, &patch);
    }
    if (listing->exit_code == 0) {
        show_change(listing, entry, &patch);
    }
    patch_fini(&patch);
}

static int read_time(struct ctl *ctl, const char *option, uint64_t *time)
{
    const char *when = ctl_option(ctl, option);
    struct past_point point = { 0 };
    int exit_code = when ? past_resolve(ctl, when, &point) : 0;
    *time = point.time;
    return exit_code;
}

static int read_options(struct ctl *ctl, struct cairn_log_options *options)
{
    const char *limit = ctl_option(ctl, "limit"), *id = ctl_option(ctl, "transaction");
    if (id && (ctl->argc > 0 || ctl_option(ctl, "since") || ctl_option(ctl, "until"))) {
        return ctl_usage("--transaction cannot be combined with a key, --since or --until");
    }
    if (id && !cairn_commit_parse(id, &options->commit)) {
        return ctl_usage("--transaction needs an id as `cairn log` prints it");
    }
    if (!id && ctl->argc == 0) {
        return ctl_usage("name a key or a prefix; `cairn history list` shows what is kept");
    }
    if (ctl_flag(ctl, "follow") && options->key_size == 0) {
        return ctl_usage("--follow needs one file or key, not a directory or a transaction");
    }
    if (limit && !ctl_parse_u64("--limit", limit, &options->limit)) {
        return CTL_USAGE_EXIT;
    }
    int exit_code = read_time(ctl, "since", &options->since);
    /* "now" is the default. Resolved, it is the latest write's time, which can precede --since. */
    const char *until = ctl_option(ctl, "until");
    bool is_until_now = until && strcmp(until, "now") == 0;
    return exit_code || is_until_now ? exit_code : read_time(ctl, "until", &options->until);
}

/* Shows the changes in (after, options->until]. */
static int read_log(struct listing *listing, const struct cairn_log_options *options,
                    uint64_t after)
{
    struct cairn_log *log;
    struct cairn_log_entry entry;
    int status = cairn_log_open(ctl_open(listing->ctl), options, &log);
    if (status != 0) {
        return status;
    }
    while ((status = cairn_log_next(log, &entry)) == 1) {
        if (entry.commit.time > after) {
            listing->label = cairn_log_label(log);
            listing->host = cairn_log_host(log);
            show(listing, &entry);
        }
        if (listing->exit_code != 0) {
            status = CAIRN_CANCELLED;
            break;
        }
    }
    listing->since = cairn_log_since(log);
    cairn_log_close(log);
    return status;
}

/* --- --follow */

struct rename {
    uint64_t time; /* 0: there is none */
    size_t from_size;
    char from[CAIRN_KEY_BYTES_MAX];
};

/* Finds the last rename in the period that created the key, whoever made it. A rename over an
 * existing file does not count, because editors save that way. */
static int find_rename(struct ctl *ctl, struct cairn_log_options options, struct rename *out)
{
    struct cairn_log *log;
    struct cairn_log_entry entry;
    options.by = NULL;
    options.limit = 0;
    out->time = 0;
    int status = cairn_log_open(ctl_open(ctl), &options, &log);
    if (status != 0) {
        return status;
    }
    while (out->time == 0 && (status = cairn_log_next(log, &entry)) == 1) {
        if (entry.kind == CAIRN_LOG_CREATE && entry.other_key_size > 0 &&
            entry.other_key_size <= sizeof out->from) {
            out->time = entry.commit.time;
            out->from_size = entry.other_key_size;
            memcpy(out->from, entry.other_key, entry.other_key_size);
        }
    }
    cairn_log_close(log);
    return status < 0 ? status : 0;
}

/* Like read_log, but before each rename it goes on with the file's earlier name. */
static int follow_log(struct listing *listing, const struct cairn_log_options *options,
                      uint64_t after)
{
    struct cairn_log_options part = *options;
    struct rename rename, followed = { 0 };
    int status;
    while ((status = find_rename(listing->ctl, part, &rename)) == 0) {
        part.since = rename.time != 0 ? rename.time - 1 : options->since;
        part.limit = options->limit != 0 ? options->limit - listing->count : 0;
        status = read_log(listing, &part, after);
        uint64_t floor = options->since > after ? options->since : after;
        if (status != 0 || rename.time == 0 || rename.time - 1 <= floor ||
            (options->limit != 0 && listing->count >= options->limit)) {
            return status;
        }
        followed = rename;
        part.key = followed.from;
        part.key_size = followed.from_size;
        part.since = options->since;
        part.until = followed.time - 1;
    }
    if (followed.time != 0 && (status == CAIRN_NO_HISTORY || status == CAIRN_DENIED)) {
        char key[PAST_KEY_TEXT_BYTES];
        fflush(stdout);
        ctl_warn("cannot read the history of the file's earlier name %s",
                 ctl_escape(followed.from, followed.from_size, key, sizeof key));
        return options->since == 0 ? 0 : status; /* all that is kept has been shown */
    }
    return status;
}

/* --- The command */

static int read_changes(struct listing *listing, const struct cairn_log_options *options,
                        uint64_t after)
{
    return (ctl_flag(listing->ctl, "follow") ? follow_log : read_log)(listing, options, after);
}

static void explain_nothing(const struct listing *listing, const struct cairn_log_options *options)
{
    char date[PAST_DATE_BYTES];
    fprintf(stderr, "cairn: no changes%s", options->key_size > 0 ? " of this key" : "");
    if (options->since == 0 && options->commit.time == 0) {
        fprintf(stderr, " since its history begins, at %s",
                past_date_since(past_date_of(listing->since), date));
    }
    fputc('\n', stderr);
}

/* If the history begins after --since, the kept changes are still what the user wants to see. The
 * command fails after them, because a script must know that the list is not complete. */
static int list(struct listing *listing, const struct cairn_log_options *options)
{
    struct ctl *ctl = listing->ctl;
    int status = read_changes(listing, options, 0);
    bool is_short = status == CAIRN_NO_HISTORY && options->since != 0 && listing->count == 0;
    if (is_short) {
        struct cairn_log_options kept = *options;
        kept.since = 0;
        status = read_changes(listing, &kept, options->since);
    }
    if (status == 0) {
        end_all_series(listing, options->limit != 0 || options->since != 0);
    }
    end_burst(listing);
    if ((status == 0 && !is_short) || listing->count > 0) {
        past_json_end(ctl, listing->count);
    }
    fflush(stdout);
    if (status != 0) {
        return listing->exit_code ? listing->exit_code : past_fail(ctl, status, &listing->scope);
    }
    if (is_short) {
        char date[PAST_DATE_BYTES];
        return ctl_fail(CAIRN_NO_HISTORY,
                        "no history is kept before %s, so earlier changes are not shown",
                        past_date_since(past_date_of(listing->since), date));
    }
    if (listing->count == 0 && !ctl_is_json(ctl)) {
        explain_nothing(listing, options);
    }
    return 0;
}

int ctl_log(struct ctl *ctl)
{
    struct past_scope scope = past_scope_of(ctl, ctl->argc > 0 ? ctl->argv[0] : "");
    bool shows_all = ctl_flag(ctl, "all") || ctl_option(ctl, "transaction");
    struct cairn_log_options options = { .prefix = scope.prefix.data,
                                         .prefix_size = scope.prefix.size,
                                         .key = scope.key.data,
                                         .key_size = scope.key.size,
                                         .by = ctl_option(ctl, "by"),
                                         .newest_first = true,
                                         .folds = !shows_all && !ctl_is_json(ctl) };
    int exit_code = read_options(ctl, &options);
    if (exit_code) {
        return exit_code;
    }
    struct listing *listing = calloc(1, sizeof *listing);
    if (!listing) {
        return ctl_fail(CAIRN_NO_MEMORY, "out of memory");
    }
    listing->ctl = ctl;
    listing->scope = scope;
    listing->shows_all = shows_all || ctl_flag(ctl, "patch") || ctl_flag(ctl, "follow");
    exit_code = list(listing, &options);
    for (size_t i = 0; i < OPEN_SERIES_MAX; i++) {
        series_clear(&listing->series[i].deletions);
    }
    free(listing);
    if (exit_code == 0 && ctl->argc > 0 && scope.key.size == 0) {
        filter_note_skipped(ctl, scope.prefix);
    }
    return exit_code;
}
