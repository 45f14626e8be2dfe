/* `cairn backup`: adds one backup to a directory (backup_set.h), or with --follow hands over to
 * ctl_backup_follow.c.
 *
 * It runs cycles (backup_cycle.h) until one completes the backup. If the snapshot is lost or the
 * run is interrupted, the partial layer is committed, so the next attempt need not fetch its values
 * again. A cluster that is too large to read within one snapshot's lifetime is thus backed up in
 * several attempts. With --at, every attempt reads the same point in the past.
 *
 * main calls ctl_backup through the command table and exits with its result. ctl_backup owns struct
 * run, and holds the directory's lock until it returns. Temporary errors of the cluster are retried
 * for up to 60 seconds without progress, unless a majority is lost. After an error of the local
 * directory, the unfinished layer is removed. Earlier backups stay intact in every case. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/units.h"
#include "tools/backup/backup_base.h"
#include "tools/backup/backup_io.h"
#include "tools/backup/backup_prune.h"
#include "tools/backup/ctl_backup_follow.h"
#include "tools/cli/ctl.h"
#include "tools/cli/shell_word.h"
#include "tools/history/ctl_filter.h"
#include "tools/watch/ctl_follow.h"
#include "tools/cli/ctl_outage.h"
#include "tools/history/ctl_past.h"
#include "tools/transfer/local_file.h"

enum {
    LAYERS_MAX = 400,            /* per backup, because reading it opens them all */
    RETRY_US = 60 * 1000 * 1000, /* how long to retry without progress, while there is a majority */
    PAUSE_US = 300 * 1000,
    SECOND_US = 1000 * 1000,
    READERS_WAIT_S = 600, /* how long --keep waits for a pause between readers */
    EVERY_S = 10,
    LIFE_S = 24 * 3600,
};

struct run {
    struct ctl *ctl;
    struct backup_source source;
    uint64_t keep;      /* number of backups to retain; 0 keeps all */
    bool has_made_room; /* --keep has been applied because the disk was full */
    struct err merge;   /* why that has failed */
    struct backup_set set;
    struct backup_base base;
    struct cycle_result last;       /* of the last attempt */
    uint64_t added, gone;           /* totals over all layers of this run */
    uint64_t bytes_added;           /* the same */
    uint64_t file_bytes;            /* the size of their files */
    uint64_t until;                 /* deadline for retries */
    char outage[OUTAGE_TEXT_BYTES]; /* why the cluster is unavailable; empty if unknown */
};

/* Writes one layer. Returns 0 if it completes the backup. */
static int run_once(struct run *run)
{
    int status = base_check(&run->base, &run->source, &run->set, &run->last);
    run->base.needs_full |= run->base.length >= LAYERS_MAX;
    status = status ? status : base_run_cycle(&run->base, &run->source, &run->set, &run->last);
    run->file_bytes += run->last.file_bytes;
    run->added += run->last.end.added;
    run->gone += run->last.end.gone;
    run->bytes_added += layer_bytes_added(&run->last.end);
    return status;
}

/* The cluster shows the age of a directory's newest data, which a backup of the past may not be.
 * A backup that lacks keys does not count. */
static void report(struct run *run, const struct err *merge)
{
    const struct backup_set *set = &run->set;
    const struct layer_end *end = &run->last.end;
    bool is_older =
        end->is_past && set->backup_count > 0 &&
        set->layers[set->backups[set->backup_count - 1]].end.snapshot_us > end->snapshot_us;
    if (end->commit_time != 0 && !is_older && !end->lacks_keys &&
        base_report(&run->base, &run->source, &run->last, merge) != 0) {
        ctl_warn("the backup succeeded, but the cluster has no record of it: %s",
                 cairn_last_error(ctl_open(run->ctl)));
    }
}

static bool goes_on(void *ctx, uint64_t done)
{
    return !follow_is_over();
}

/* Applies --keep. Returns 0, or an error with its text in `err`. */
static int prune(const struct run *run, bool is_disk_full, struct err *err)
{
    struct prune_result result;
    struct prune prune = { .directory = run->source.directory,
                           .keep = run->keep,
                           .is_disk_full = is_disk_full,
                           .before_us = INT64_MAX,
                           .wait_us = (uint64_t)READERS_WAIT_S * SECOND_US,
                           .goes_on = goes_on };
    memcpy(prune.cluster_id, run->source.cluster_id, sizeof prune.cluster_id);
    backup_set_release(&run->set);
    if (backup_prune(&prune, &result) == 0) {
        return 0;
    }
    if (result.damage.code != 0) {
        return err_set(err, ERR_CORRUPT,
                       "their replacement cannot be read back: %s; run `cairn verify`",
                       result.damage.text);
    }
    /* The exit code of ERR_BUSY would blame the cluster. */
    return result.err.code != 0 ? err_set(err, result.err.code, "%s", result.err.text)
                                : err_set(err, ERR_FAILED, "%s", result.readers.text);
}

/* Returns whether to try again after a run has found the disk full. */
static bool make_room(struct run *run)
{
    struct err err = { 0 };
    if (run->keep == 0 || run->has_made_room || !local_file_is_full(&run->last.err)) {
        return false;
    }
    run->has_made_room = true;
    ctl_warn("%s; applying --keep now, and trying again", run->last.err.text);
    if (prune(run, true, &err) != 0) {
        ctl_warn("not all old backups could be removed: %s", err.text);
        run->merge = err;
    }
    return !follow_is_over();
}

static int print_summary(const struct run *run, uint32_t number)
{
    const struct layer_end *end = &run->last.end;
    char all[UNITS_TEXT_BYTES], added[UNITS_TEXT_BYTES], files[UNITS_TEXT_BYTES], when[40];
    if (run->ctl->output == CTL_JSON || run->ctl->output == CTL_JSONL) {
        json_t *object = json_object();
        ctl_format_time((int64_t)end->snapshot_us, when);
        json_object_set_new(object, "number", json_integer(number));
        json_object_set_new(object, "moment", json_string(when));
        json_object_set_new(object, "keys", json_integer((json_int_t)end->keys));
        json_object_set_new(object, "bytes", json_integer((json_int_t)end->bytes));
        json_object_set_new(object, "changed", json_integer((json_int_t)run->added));
        json_object_set_new(object, "gone", json_integer((json_int_t)run->gone));
        json_object_set_new(object, "bytes_added", json_integer((json_int_t)run->bytes_added));
        json_object_set_new(object, "bytes_written", json_integer((json_int_t)run->file_bytes));
        json_object_set_new(object, "has_fences", json_true());
        ctl_print_json(object, run->ctl->output == CTL_JSON);
        return ctl_finish_output(0);
    }
    printf("backup %u: %llu keys, %s of values; %llu changed, %llu gone, %s of values added; "
           "%s written to disk\n",
           number, (unsigned long long)end->keys, units_format_bytes(end->bytes, all),
           (unsigned long long)run->added, (unsigned long long)run->gone,
           units_format_bytes(run->bytes_added, added), units_format_bytes(run->file_bytes, files));
    return ctl_finish_output(0);
}

static int print_failure(struct run *run, int status)
{
    if (run->last.is_local) {
        return ctl_fail(status, "%s%s", run->last.err.text,
                        status == ERR_CORRUPT || status == ERR_FORMAT
                            ? "; use --full to take a new full backup"
                            : "");
    }
    if (status == CAIRN_CANCELLED && follow_is_over()) {
        return ctl_fail(status, "interrupted; the last backup is unchanged, and the next run "
                                "reuses what this one fetched");
    }
    if (run->outage[0]) {
        return ctl_fail(CAIRN_UNAVAILABLE, "%s", run->outage);
    }
    /* Only an error of --at needs the advice on history. */
    return run->source.past_time ? ctl_fail_last(run->ctl, status)
                                 : ctl_fail(status, "%s", run->last.err.text);
}

static int fail_run(struct run *run, int status)
{
    int exit_code = print_failure(run, status);
    bool is_locked = run->last.is_local && status == ERR_BUSY;
    if (status == CAIRN_CANCELLED && follow_is_over()) {
        err_set(&run->last.err, ERR_FAILED, "interrupted by a signal");
    }
    if (!is_locked && !run->outage[0]) {
        base_report_failure(&run->base, &run->source, &run->last.err, &run->merge);
    }
    return exit_code;
}

/* Returns whether to retry with a new snapshot, after the last snapshot or a node was lost. There
 * is no retry without a majority: no election can help, and the request has already waited for
 * --timeout. */
static bool should_retry(struct run *run, int status)
{
    if (run->last.is_local || follow_is_over() ||
        (status != CAIRN_SNAPSHOT_LOST && !cairn_error(status)->is_retryable)) {
        return false;
    }
    if (status != CAIRN_SNAPSHOT_LOST && outage_find(run->ctl, status, run->outage)) {
        return false;
    }
    uint64_t now = backup_io_monotonic_us();
    if (run->last.end.added > 0) {
        run->until = now + RETRY_US;
    }
    if (status != CAIRN_SNAPSHOT_LOST) {
        backup_io_sleep_us(PAUSE_US);
    }
    return now < run->until;
}

/* Writes layers until one snapshot lasts long enough to complete the backup. */
static int take_backup(struct run *run)
{
    int exit_code = 0, status = 0;
    run->until = backup_io_monotonic_us() + RETRY_US;
    do {
        backup_set_fini(&run->set);
        status = backup_set_read(&run->set, run->source.directory, true, &run->last.err);
        run->last.is_local = status != 0;
        status = status ? status : run_once(run);
    } while (status != 0 && (make_room(run) || should_retry(run, status)));
    if (status != 0) {
        return fail_run(run, status);
    }
    if (run->last.unreadable > 0) {
        err_set(&run->last.err, CAIRN_UNAVAILABLE, "the nodes cannot read some large values");
        base_report_failure(&run->base, &run->source, &run->last.err, &run->merge);
        return ctl_fail(ERR_IO,
                        "the nodes cannot read the large values named above, because they have "
                        "lost their data directories; backup %u has all other keys",
                        run->last.number);
    }
    report(run, &run->merge); /* now, because pruning may take long */
    struct err err = { 0 };
    if (run->keep != 0 && prune(run, false, &err) != 0) {
        report(run, &err);
        exit_code = ctl_fail(err.code, "%s: %s",
                             err.code == ERR_CORRUPT
                                 ? "old backups were not removed"
                                 : "the backup succeeded, but old ones could not be removed",
                             err.text);
    }
    status = print_summary(run, run->last.number);
    return exit_code ? exit_code : status;
}

/* Resolves --at. Returns 0 or an exit code. */
static int choose_point(struct run *run)
{
    struct past_point at = { 0 };
    const char *when = ctl_option(run->ctl, "at");
    int exit_code = when ? past_resolve(run->ctl, when, &at) : 0;
    if (exit_code == cairn_error(CAIRN_NO_HISTORY)->exit_code) {
        err_set(&run->last.err, CAIRN_NO_HISTORY, "cannot use --at %s: %s", when,
                cairn_last_error(ctl_open(run->ctl)));
        base_report_failure(&run->base, &run->source, &run->last.err, &run->merge);
    }
    if (exit_code == 0 && at.prefix[0]) {
        char prefix[sizeof at.prefix];
        memcpy(prefix, at.prefix, sizeof prefix);
        long size = ctl_unescape(prefix, strlen(prefix));
        CHECK(size > 0); /* ctl_escape has written it */
        prefix[size] = '\0';
        return ctl_usage("a backup needs all keys, but the snapshot %s has only %s; use `cairn "
                         "export --at %s FILE %s`, or create a snapshot without a prefix",
                         when, at.prefix, shell_word(when).text, shell_word(prefix).text);
    }
    run->source.past_time = at.time;
    run->source.past_us = at.date_us;
    return exit_code;
}

/* Returns 0 or an exit code. */
static int take_options(struct run *run)
{
    const struct ctl *ctl = run->ctl;
    struct backup_source *source = &run->source;
    const char *keep = ctl_option(ctl, "keep"), *every = ctl_option(ctl, "every"),
               *life = ctl_option(ctl, "expire");
    bool is_following = ctl_flag(ctl, "follow");
    source->new_series = ctl_option(ctl, "new-series");
    if (is_following && (keep || ctl_option(ctl, "at"))) {
        return ctl_usage(keep ? "--keep cannot be used with --follow; use --retain"
                              : "--at cannot be used with --follow");
    }
    if (!is_following && (every || ctl_option(ctl, "retain"))) {
        return ctl_usage("--%s needs --follow", every ? "every" : "retain");
    }
    if (keep && (!units_parse_number(keep, &run->keep) || run->keep == 0)) {
        return ctl_usage("--keep: \"%s\" is not a positive number of backups", keep);
    }
    source->every_us = is_following ? EVERY_S * SECOND_US : 0;
    if (every && !past_parse_period("--every", every, &source->every_us)) {
        return CTL_USAGE_EXIT;
    }
    if (every && source->every_us < SECOND_US) {
        return ctl_usage("--every: the shortest interval is 1s");
    }
    source->life_us = (uint64_t)LIFE_S * SECOND_US;
    source->life_us =
        source->life_us > 2 * source->every_us ? source->life_us : 2 * source->every_us;
    if (life && !past_parse_period("--expire", life, &source->life_us)) {
        return CTL_USAGE_EXIT;
    }
    if (source->life_us < 2 * source->every_us) {
        return ctl_usage("--expire must be at least twice --every");
    }
    return 0;
}

/* Other tools take these names for a pipe or for another machine, so the user would believe that
 * the backup is there. A colon before a digit is more likely part of a time of day. Returns 0 or an
 * exit code. */
static int check_destination(const char *directory)
{
    if (strcmp(directory, "-") == 0) {
        return ctl_usage("cannot write a backup to standard output; pass a directory, or use "
                         "`cairn export -` for a stream of the keys");
    }
    const char *separator = directory + strcspn(directory, ":/");
    if (separator[0] == ':' && !isdigit((unsigned char)separator[1])) {
        ctl_warn("%s is a local directory, not a remote; begin it with ./ if you mean that, or see "
                 "--offsite in `cairn help protect`",
                 directory);
    }
    return 0;
}

int ctl_backup(struct ctl *ctl)
{
    struct run run = { .ctl = ctl,
                       .source = { .ctl = ctl, .directory = ctl->argv[0] },
                       .set.lock = -1,
                       .base.needs_full = ctl_flag(ctl, "full") };
    struct backup_set lock = { .lock = -1 };
    source_name(&run.source);
    int exit_code = take_options(&run);
    exit_code = exit_code ? exit_code : check_destination(run.source.directory);
    exit_code = exit_code ? exit_code : choose_point(&run);
    if (exit_code) {
        return exit_code;
    }
    if (run.source.every_us != 0) {
        return backup_follow(&run.source);
    }
    int status = source_identify(&run.source);
    if (status) {
        exit_code = ctl_fail_last(ctl, status);
    } else if ((status = backup_set_lock(&lock, run.source.directory, &run.last.err)) != 0) {
        run.last.is_local = true;
        exit_code = fail_run(&run, status);
    } else {
        follow_until_signal();
        exit_code = take_backup(&run);
        if (exit_code != 0) {
            backup_set_withdraw(&lock, run.source.directory);
        }
    }
    if (exit_code == 0 && ctl->is_past_ruled) {
        filter_note_skipped(ctl, span_of(NULL, 0));
    }
    backup_set_fini(&run.set);
    backup_set_fini(&lock);
    return exit_code;
}
