/* See ctl_backup_follow.h. */
#include "tools/backup/ctl_backup_follow.h"

#include "base/units.h"
#include "tools/backup/backup_base.h"
#include "tools/backup/backup_io.h"
#include "tools/backup/backup_merger.h"
#include "tools/transfer/local_file.h"
#include "tools/watch/ctl_follow.h"

enum {
    TICK_US = 100 * 1000,
    RETRY_US = 1000 * 1000,
};

struct follower {
    struct backup_source *source;
    struct tiers tiers;
    struct backup_set lock; /* lists no layers */
    bool is_identified;
    struct backup_base base;
    struct backup_idle idle;
    uint32_t damaged;  /* as in struct merger_result, until a cycle has considered it */
    struct err damage; /* the same */
    struct merger *merger;
    struct err failure, merge_failure, report_failure; /* each as it was printed last */
};

/* Prints an error, unless it is the one that was printed last. A code of 0 ends the repetition. */
static void warn_once(struct err *last, const struct err *err, const char *doing)
{
    bool is_same = (err->code == last->code && strcmp(err->text, last->text) == 0) ||
                   (local_file_is_full(err) && local_file_is_full(last)); /* whatever the file */
    if (err->code != 0 && !is_same) {
        ctl_warn("%s: %s; trying again", doing, err->text);
    }
    *last = *err;
}

/* --- Merging */

static void collect_merger(struct follower *follower)
{
    struct merger_result result;
    if (merger_take_result(follower->merger, &result)) {
        follower->damaged = result.damaged;
        follower->damage = result.damage;
        warn_once(&follower->merge_failure, &result.err, "cannot merge old backups");
    }
}

/* --- Cycles */

static void print_layer(const struct follower *follower, const struct cycle_result *result)
{
    const struct layer_end *end = &result->end;
    char when[40], files[UNITS_TEXT_BYTES];
    ctl_format_time((int64_t)end->snapshot_us, when);
    if (ctl_is_json(follower->source->ctl)) {
        ctl_print_json(json_pack("{s:I, s:s, s:I, s:I, s:I, s:I, s:I, s:I, s:b, s:b}", "number",
                                 (json_int_t)result->number, "moment", when, "keys",
                                 (json_int_t)end->keys, "bytes", (json_int_t)end->bytes, "changed",
                                 (json_int_t)end->added, "gone", (json_int_t)end->gone,
                                 "bytes_added", (json_int_t)layer_bytes_added(end), "bytes_written",
                                 (json_int_t)result->file_bytes, "has_fences", true, "scanned",
                                 result->is_scanned),
                       false);
    } else if (result->unchanged_until != 0) {
        printf("backup %u is still current at %s\n", result->number, when);
    } else {
        printf("backup %u of %s: %llu keys; %llu changed, %llu gone; %s written to disk%s\n",
               result->number, when, (unsigned long long)end->keys, (unsigned long long)end->added,
               (unsigned long long)end->gone, units_format_bytes(result->file_bytes, files),
               result->is_scanned ? "; scanned all keys" : "");
    }
    fflush(stdout);
}

/* Locks the directory again if its lock file was removed or replaced. A directory that is missing
 * is not created, because its disk may be gone. */
static int renew_lock(struct follower *follower, struct err *err)
{
    const char *directory = follower->source->directory;
    struct backup_set lock;
    struct stat file;
    int code = backup_set_check_lock(&follower->lock, directory, err);
    if (code == 0 || backup_io_stat(directory, &file) != 0) {
        return code;
    }
    merger_free(follower->merger);
    follower->merger = merger_new(directory, &follower->tiers);
    follower->damaged = 0;
    code = backup_set_lock(&lock, directory, err);
    if (code != 0) {
        backup_set_fini(&lock);
        return code;
    }
    backup_set_fini(&follower->lock);
    follower->lock = lock;
    follower->base.is_checked = false;
    return 0;
}

static int run_cycle(struct follower *follower, struct cycle_result *result)
{
    struct backup_source *source = follower->source;
    struct backup_base *base = &follower->base;
    struct backup_set set = { .lock = -1 };
    *result = (struct cycle_result){ 0 };
    int status = follower->is_identified ? 0 : source_identify(source);
    if (status != 0) {
        return source_describe_error(source, status, &result->err);
    }
    follower->is_identified = true;
    status = renew_lock(follower, &result->err);
    status = status ? status : backup_set_read(&set, source->directory, true, &result->err);
    result->is_local = status != 0;
    if (status != 0) {
        if (status != ERR_BUSY) { /* otherwise the record is the other command's */
            base_report_lost(base, source);
        }
        backup_set_fini(&set);
        return status;
    }
    status = base_check(base, source, &set, result);
    if (status == 0) {
        if (!base->needs_full && follower->damaged >= set.layers[set.count - base->length].number) {
            base_replace(base, source, follower->damage.text);
        }
        follower->damaged = 0;
        status = base_run_cycle(base, source, &set, result);
    }
    backup_set_fini(&set);
    if (backup_set_check_lock(&follower->lock, source->directory, NULL) != 0) {
        result->is_local = true; /* the next cycle finds out what is left */
        return err_set(&result->err, ERR_IO, "%s was removed or replaced during a backup",
                       source->directory);
    }
    return status;
}

/* A directory that is missing is permanent, because its lock is gone with it. */
static bool is_permanent(const struct cycle_result *result, int status)
{
    if (result->is_local) {
        return status != ERR_IO && status != ERR_CORRUPT && status != ERR_PURGED;
    }
    return status == CAIRN_DENIED || status == ERR_UNAUTHENTICATED ||
           status == ERR_CLUSTER_MISMATCH || status == CAIRN_USAGE || status == CAIRN_UNSUPPORTED ||
           status == ERR_UNKNOWN_VERB || status == ERR_PROTOCOL_VERSION;
}

/* An error of the cluster, such as an election, is reported only if the retry fails too. */
static void report(struct follower *follower, const struct cycle_result *result, int status)
{
    struct err err = { 0 };
    const struct err *merge = &follower->merge_failure;
    bool counts = result->is_local ? status != ERR_BUSY
                                   : follower->failure.code != 0 || is_permanent(result, status);
    if (status == 0) {
        status = base_report(&follower->base, follower->source, result, merge);
        source_describe_error(follower->source, status, &err);
        warn_once(&follower->report_failure, &err, "cannot report the backup to the cluster");
    } else if (counts && !follow_is_over()) {
        base_report_failure(&follower->base, follower->source, &result->err, merge);
    }
}

static void wait_until(struct follower *follower, uint64_t until_us)
{
    for (;;) {
        collect_merger(follower);
        uint64_t now_us = backup_io_monotonic_us();
        if ((now_us >= until_us && !merger_needs_disk(follower->merger)) || follow_is_over()) {
            return;
        }
        uint64_t left_us = now_us < until_us ? until_us - now_us : TICK_US;
        backup_io_sleep_us(left_us < TICK_US ? left_us : TICK_US);
    }
}

static int follow(struct follower *follower)
{
    while (!follow_is_over()) {
        struct cycle_result result;
        uint64_t next_us = backup_io_monotonic_us() + follower->source->every_us;
        int status = run_cycle(follower, &result);
        report(follower, &result, status);
        if (status == 0) {
            result.err.code = 0;
            print_layer(follower, &result);
        } else if (follow_is_over()) {
            break;
        } else if (is_permanent(&result, status)) {
            return ctl_fail(status, "%s", result.err.text);
        } else if (!result.is_local) {
            next_us = backup_io_monotonic_us() + RETRY_US;
        }
        warn_once(&follower->failure, &result.err, "cannot back up");
        if (follower->is_identified) { /* also after a failure: it may free space */
            merger_start(follower->merger, follower->source->cluster_id, &result.err);
        }
        wait_until(follower, next_us);
    }
    return 0;
}

int backup_follow(struct backup_source *source)
{
    struct follower follower = { .source = source,
                                 .base.needs_full = ctl_flag(source->ctl, "full") };
    struct err err = { 0 };
    const char *policy = ctl_option(source->ctl, "retain");
    policy = policy ? policy : TIERS_DEFAULT;
    if (tiers_parse(policy, source->every_us, &follower.tiers, &err) != 0) {
        return ctl_usage("--retain \"%s\": %s", policy, err.text);
    }
    int exit_code;
    if (backup_set_lock(&follower.lock, source->directory, &err) != 0) {
        exit_code = ctl_fail(err.code, "%s", err.text);
        report(&follower, &(struct cycle_result){ .is_local = true, .err = err }, err.code);
    } else {
        follow_until_signal();
        follower.merger = merger_new(source->directory, &follower.tiers);
        idle_init(&follower.idle, source, &follower.tiers);
        follower.base.idle = &follower.idle;
        exit_code = follow(&follower);
        idle_fini(&follower.idle);
        merger_free(follower.merger);
        if (exit_code != 0) {
            backup_set_withdraw(&follower.lock, source->directory);
        }
    }
    backup_set_fini(&follower.lock);
    return exit_code;
}
