/* `cairn restore DIR --follow`: applies the layers of a backup directory as they arrive.
 *
 * Each round begins by reading the mark, and keeps nothing of the round before. So a failed round is
 * simply repeated, and several copies of the command can run at once. The command ends at a signal,
 * when the standby is promoted, or at an error that only a user can correct. */
#include "tools/standby/ctl_standby.h"

#include <inttypes.h>

#include "tools/backup/backup_io.h"
#include "tools/backup/backup_unchanged.h"
#include "tools/backup/backup_walk.h"
#include "tools/standby/standby_apply.h"
#include "tools/standby/standby_choose.h"
#include "tools/standby/standby_large.h"
#include "tools/watch/ctl_follow.h"

enum {
    TICK_US = 100 * 1000, /* between two looks at the directory's time */
    RETRY_TICKS = 10,
    /* A file that is copied in place does not change that time. */
    IDLE_TICKS = 50,
    PROMOTED = 1,
};

static void print_applied(const struct standby *standby, uint64_t changed)
{
    char when[40];
    ctl_format_time((int64_t)standby->mark.data_us, when);
    if (ctl_is_json(standby->ctl)) {
        ctl_print_json(json_pack("{s:I, s:s, s:I}", "number",
                                 (json_int_t)standby->mark.layer_number, "moment", when, "changed",
                                 (json_int_t)changed),
                       false);
    } else {
        printf("applied backup %u of %s: %" PRIu64 " keys changed\n", standby->mark.layer_number,
               when, changed);
    }
    fflush(stdout);
}

/* Calls `use` with the users of a layer. */
static int use_users(struct standby *standby, const struct backup_set *set, size_t at,
                     int (*use)(struct standby *standby, struct span saved))
{
    struct backup_walk walk = { 0 };
    int status = backup_walk_open_range(&walk, set, at, at, &standby->err);
    status = status ? status : use(standby, buf_span(&walk.users));
    backup_walk_fini(&walk);
    return status;
}

/* A standby from before 0.8.0 may be open, and an idle source sends no further layer. */
static int check_own_users(struct standby *standby, const struct backup_set *set)
{
    for (size_t i = 0; !standby->has_checked_users && i < set->backup_count; i++) {
        size_t at = set->backups[i];
        if (standby->mark_version != 0 && set->layers[at].head.id == standby->mark.layer_id) {
            return use_users(standby, set, at, standby_follow_users);
        }
    }
    return 0;
}

/* A command that could not close the cluster must fail before that becomes a standby. */
static int create(struct standby *standby, const struct backup_set *set, size_t last)
{
    int status = use_users(standby, set, last, standby_prepare_users);
    return status ? status : standby_create(standby, set->layers[last].head.cluster_id);
}

int ctl_standby_catch_up(struct standby *standby, const struct backup_set *set)
{
    size_t first, last;
    uint64_t changed;
    int status = standby_choose(standby, set, &first, &last);
    if (status != 1) {
        return status || standby->is_hurried ? status : check_own_users(standby, set);
    }
    status = standby->mark_version ? 0 : create(standby, set, last);
    status = status ? status : standby_announce(standby);
    status = status ? status : standby_apply(standby, set, first, last, &changed);
    if (status != 0) {
        return status;
    }
    status = standby_announce(standby);
    print_applied(standby, changed);
    return status;
}

/* Finishes what an earlier process may have left undone. */
static int resume(struct standby *standby)
{
    int status = standby_announce(standby);
    if (status == 0 && standby->has_leftovers) {
        status = large_delete_all(standby);
    }
    if (status == 0 && standby->lag_limit_s && standby->lag_limit_s != standby->mark.lag_limit_s) {
        struct standby_mark next = standby_next_mark(standby);
        status = standby_write(standby, &next);
    }
    return status;
}

/* An idle source adds no layer, but says until when the last one was current. */
static int advance_date(struct standby *standby)
{
    const struct standby_mark *mark = &standby->mark;
    uint64_t date_us = unchanged_read(standby->directory, mark->layer_id).date_us;
    if (standby->mark_version == 0 || mark->is_loading || date_us <= mark->data_us) {
        return 0;
    }
    struct standby_mark next = standby_next_mark(standby);
    next.data_us = date_us;
    return standby_write(standby, &next);
}

/* Returns 0, PROMOTED or an error. */
static int follow_once(struct standby *standby)
{
    standby->damage.code = 0;
    int status = standby_resume_users(standby);
    status = status ? status : standby_read_checked(standby);
    if (status != 0) {
        return status;
    }
    if (standby->mark_version ? standby->mark.is_promoting : standby->mark.turn != 0) {
        return PROMOTED;
    }
    status = standby->mark_version ? resume(standby) : standby_check_empty(standby);
    if (status != 0) {
        return status;
    }
    struct backup_set set = { .lock = -1 };
    if (backup_set_read(&set, standby->directory, false, &standby->damage) == 0) {
        status = ctl_standby_catch_up(standby, &set);
    }
    backup_set_fini(&set);
    return status ? status : advance_date(standby);
}

/* The last three are errors of the directory, which changes while it is read. */
static bool is_temporary(int status)
{
    return standby_may_retry(status) || status == ERR_CANCELLED || status == ERR_CORRUPT ||
           status == ERR_IO || status == ERR_NOT_FOUND;
}

/* Whether a write was denied because the standby has been promoted meanwhile. */
static bool was_promoted(struct standby *standby, int status)
{
    struct standby probe = *standby;
    return (status == ERR_DENIED || status == ERR_EXISTS) && standby->mark.turn != 0 &&
           standby_read(&probe) == 0 && (probe.mark_version == 0 || probe.mark.is_promoting);
}

static struct timespec directory_time(const struct standby *standby)
{
    struct stat found;
    return backup_io_stat(standby->directory, &found) == 0 ? found.st_mtim : (struct timespec){ 0 };
}

static void await_change(const struct standby *standby, struct timespec before, int ticks)
{
    for (int i = 0; i < ticks && !follow_is_over(); i++) {
        backup_io_sleep_us(TICK_US);
        struct timespec now = directory_time(standby);
        if (now.tv_sec != before.tv_sec || now.tv_nsec != before.tv_nsec) {
            return;
        }
    }
}

/* A trouble is printed when it has lasted for two rounds, and then not again. Every layer is
 * incomplete for a moment, while it is written or copied. */
struct warning {
    struct err err;
    unsigned rounds;
};

static void warn(struct warning *warning, const struct err *err, unsigned rounds,
                 const char *effect)
{
    if (err->code != warning->err.code || strcmp(err->text, warning->err.text) != 0) {
        warning->rounds = 0;
    }
    warning->rounds++;
    warning->err = *err;
    if (err->code != 0 && warning->rounds == rounds) {
        ctl_warn("%s; %s", err->text, effect);
    }
}

static int follow(struct standby *standby)
{
    struct warning failure = { 0 }, damage = { 0 };
    while (!follow_is_over()) {
        struct timespec before = directory_time(standby);
        uint64_t layer_id = standby->mark.layer_id;
        int status = follow_once(standby);
        if (status == PROMOTED || was_promoted(standby, status)) {
            fprintf(stderr, "cairn: the standby was promoted, and follows no backup any more\n");
            return 0;
        }
        if (status == ERR_UNAUTHENTICATED && standby->mark.turn != 0) {
            ctl_warn("the standby was promoted, or its users have changed");
            standby->users.is_token_listed = false;
        }
        if (status != 0 && !is_temporary(status)) {
            return ctl_fail(status, "%s", standby->err.text);
        }
        standby->err.code = follow_is_over() ? 0 : status;
        warn(&failure, &standby->err, 1, "trying again");
        warn(&damage, &standby->damage, 2, "the standby waits for an intact backup");
        bool is_new = standby->damage.code != 0 && damage.rounds == 1;
        if (status != 0 || standby->mark.layer_id == layer_id) {
            await_change(standby, before, status != 0 || is_new ? RETRY_TICKS : IDLE_TICKS);
        }
    }
    return 0;
}

bool ctl_standby_is_asked(const struct ctl *ctl)
{
    return ctl_flag(ctl, "follow") || ctl_flag(ctl, "promote") || ctl_option(ctl, "max-lag") ||
           ctl_option(ctl, "max-keys") || ctl_flag(ctl, "as-is");
}

static bool is_among(const char *name, const char *const *names)
{
    while (*names && strcmp(*names, name) != 0) {
        names++;
    }
    return *names != NULL;
}

static int check_options(const struct ctl *ctl)
{
    static const char *const of_follow[] = { "follow", "max-keys", "max-lag", NULL };
    static const char *const of_promote[] = { "promote", "max-keys",     "at",
                                              "as-is",   "skip-damaged", NULL };
    bool is_promotion = ctl_flag(ctl, "promote");
    const char *mode = is_promotion ? "promote" : "follow";
    if (is_promotion == ctl_flag(ctl, "follow")) {
        return ctl_usage(is_promotion             ? "--follow and --promote exclude each other"
                         : ctl_flag(ctl, "as-is") ? "--as-is needs --promote"
                                                  : "--max-lag and --max-keys need --follow");
    }
    if (ctl_flag(ctl, "as-is") && ctl_option(ctl, "at")) {
        return ctl_usage("--as-is and --at exclude each other");
    }
    if (ctl->argc > 1) {
        return ctl_usage("--%s takes no PREFIX: a standby has all keys", mode);
    }
    for (size_t i = 0; i < CTL_OPTIONS_MAX; i++) {
        const char *name = ctl->command->options[i].name;
        if (ctl->values[i] && !is_among(name, is_promotion ? of_promote : of_follow)) {
            return ctl_usage("--%s cannot be used with --%s", name, mode);
        }
    }
    return 0;
}

int ctl_standby(struct ctl *ctl)
{
    struct standby standby;
    int exit_code = check_options(ctl);
    exit_code = exit_code ? exit_code : standby_init(&standby, ctl);
    if (exit_code != 0) {
        return exit_code;
    }
    follow_until_signal();
    exit_code = ctl_flag(ctl, "promote") ? ctl_promote(&standby) : follow(&standby);
    restore_users_fini(&standby.users);
    return exit_code;
}
