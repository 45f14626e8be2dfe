/* `cairn restore DIR --promote`: makes a standby the live cluster.
 *
 *   step                                                what a repetition finds afterwards
 *   1  apply the newest intact backup, or the chosen one
 *   2  set the mark's flag, which stops all followers   a mark with that flag
 *   3  restore users, versions, fences and settings
 *   4  change the role, which also releases the TTLs    the role "promoted"
 *   5  delete the mark, as an ordinary client           no mark
 *   6  remove the command's own user, if there is one
 *
 * So a standby lacks its mark only after a recovery, or after an unfinished promotion by 0.3.0.
 *
 * Step 6 may lock out the caller (restore/ctl_restore_users.h). An unfinished promotion from before
 * 0.8.0 can have left the cluster without users, so a repetition also closes such a cluster.
 *
 * Fences, history rules and schedules are restored before the role changes, so they apply to the
 * first write of any client. */

#include "base/units.h"
#include "tools/backup/backup_copy.h"
#include "tools/backup/backup_io.h"
#include "tools/backup/backup_source.h"
#include "tools/backup/backup_walk.h"
#include "tools/backup/ctl_fences.h"
#include "tools/backup/ctl_settings.h"
#include "tools/cli/iso_time.h"
#include "tools/standby/ctl_standby.h"
#include "tools/standby/standby_choose.h"
#include "tools/standby/standby_large.h"
#include "tools/watch/ctl_follow.h"

enum { RETRY_US = 60 * 1000 * 1000, PAUSE_US = 200 * 1000 };

struct promotion {
    struct standby *standby;
    const char *at;     /* --at, or NULL; it gives one of the next two */
    uint64_t at_number; /* 0 for a time */
    int64_t at_us;
    bool is_as_is, skips_damaged;
    struct backup_set set;
    /* From one layer: the users and settings, and the fences. They are empty if it is unreadable. */
    struct backup_walk walk;
    struct fences fences;
    size_t saved_at; /* that layer, in the set */
    uint64_t version_max;
    bool has_users;    /* the cluster has */
    bool was_promoted; /* before this run */
};

/* Runs a step, and repeats it for a minute after temporary errors. Returns 0 or an exit code. */
static int run_step(struct promotion *promotion, int (*step)(struct promotion *promotion))
{
    uint64_t until = 0;
    int status;
    while ((status = step(promotion)) != 0) {
        if (!standby_may_retry(status) || follow_is_over() ||
            (until && backup_io_monotonic_us() > until)) {
            return ctl_fail(status, "%s", promotion->standby->err.text);
        }
        if (!until) {
            until = backup_io_monotonic_us() + RETRY_US;
            ctl_warn("retrying for a minute: %s", promotion->standby->err.text);
        }
        backup_io_sleep_us(PAUSE_US);
    }
    return 0;
}

/* --- The layer */

static int read_layer(struct promotion *promotion, size_t at, struct err *err)
{
    backup_walk_fini(&promotion->walk);
    fences_fini(&promotion->fences);
    promotion->fences = (struct fences){ 0 };
    promotion->saved_at = at;
    promotion->version_max = promotion->set.layers[at].end.version_max;
    int status = backup_walk_open_range(&promotion->walk, &promotion->set, at, at, err);
    return status
               ? status
               : fences_read_layer(&promotion->fences, &promotion->set, at, span_of(NULL, 0), err);
}

/* Reads the standby's own layer. If that was merged since an earlier run, a later one will do, as
 * its fences are no lower. Without a mark or a whole layer, it reads the newest. */
static int read_saved(struct promotion *promotion)
{
    struct standby *standby = promotion->standby;
    const struct backup_set *set = &promotion->set;
    struct err err = standby->damage;
    bool has_layer = standby->mark_version != 0 && !standby->mark.is_loading;
    for (size_t i = 0; i < set->backup_count; i++) {
        size_t at = set->backups[has_layer ? i : set->backup_count - 1 - i];
        const struct backup_layer *layer = &set->layers[at];
        bool is_fit =
            standby->mark_version == 0 || layer->head.id == standby->mark.layer_id ||
            (standby_is_behind(standby, set, layer) && standby_is_of_series(standby, layer));
        if (is_fit && read_layer(promotion, at, &err) == 0) {
            return 0;
        }
    }
    backup_walk_fini(&promotion->walk);
    fences_fini(&promotion->fences);
    promotion->fences = (struct fences){ 0 };
    if (!promotion->skips_damaged) {
        return err_set(&standby->err, err.code ? err.code : ERR_NOT_FOUND,
                       "cannot read the users, fences and rules of the standby's backup: %s; "
                       "if the directory is really lost, --skip-damaged promotes without them",
                       err.code ? err.text : "the directory has only older backups");
    }
    return 0;
}

/* --- The backup to promote */

static int refuse_passed(const struct promotion *promotion)
{
    struct standby *standby = promotion->standby;
    return err_set(&standby->err, ERR_USAGE,
                   standby->mark.is_promoting
                       ? "--at %s: a promotion with backup %u has begun; finish it without --at"
                       : "--at %s: the standby has passed that, and has backup %u; `cairn restore` "
                         "can restore an earlier backup into an empty cluster",
                   promotion->at, standby->mark.layer_number);
}

/* Sets standby->chosen_id to the backup that --at names. That may be the standby's own, even if the
 * directory no longer has it. */
static int find_chosen(struct promotion *promotion)
{
    struct standby *standby = promotion->standby;
    const struct standby_mark *mark = &standby->mark;
    const struct backup_set *set = &promotion->set;
    uint64_t number = promotion->at_number;
    bool is_own =
        number ? number == mark->layer_number : (int64_t)mark->data_us <= promotion->at_us;
    standby->chosen_id = is_own ? mark->layer_id : 0;
    for (size_t i = 0; i < set->backup_count; i++) {
        const struct backup_layer *layer = &set->layers[set->backups[i]];
        bool is_named =
            number ? layer->number == number : (int64_t)layer->end.snapshot_us <= promotion->at_us;
        /* After an idle period, the standby's own layer is older than the mark's date. */
        if (is_named && standby_is_of_series(standby, layer) &&
            (layer->head.id == mark->layer_id || standby_is_behind(standby, set, layer))) {
            standby->chosen_id = layer->head.id;
        }
    }
    if (standby->chosen_id != 0) {
        return mark->is_promoting && standby->chosen_id != mark->layer_id ? refuse_passed(promotion)
                                                                          : 0;
    }
    for (size_t i = 0; number > mark->layer_number && i < set->count; i++) {
        const struct err *err = &set->layers[i].err;
        if (set->layers[i].number == number && err->code != 0) {
            return err_set(&standby->err, err->code, "cannot use the chosen backup: %s", err->text);
        }
    }
    return mark->layer_id != 0 && number < mark->layer_number
               ? refuse_passed(promotion)
               : err_set(&standby->err, ERR_NOT_FOUND,
                         "--at %s: %s has no such backup of the standby's source; --list "
                         "shows them",
                         promotion->at, standby->directory);
}

static const char *name_obstacle(const struct standby *standby)
{
    return standby->damage.code ? standby->damage.text : "the directory lacks that backup";
}

/* A promotion cannot be undone. So it passes over a damaged backup, but not over one that another
 * user, another release or a larger standby may be able to use. */
static int check_passed_over(const struct promotion *promotion)
{
    struct standby *standby = promotion->standby;
    int code = standby->damage.code;
    return code == 0 || code == ERR_CORRUPT || promotion->skips_damaged || standby->chosen_id != 0
               ? 0
               : err_set(&standby->err, code,
                         "cannot use a newer backup: %s; --skip-damaged promotes without it",
                         standby->damage.text);
}

/* Step 1. With --as-is, a standby that has part of a layer returns to its last whole one. */
static int catch_up(struct promotion *promotion)
{
    struct standby *standby = promotion->standby;
    int status = 0;
    if (promotion->is_as_is) {
        standby->chosen_id = standby->mark.layer_id;
    }
    if (!promotion->is_as_is || (standby->mark.is_loading && standby->chosen_id != 0)) {
        status = ctl_standby_catch_up(standby, &promotion->set);
    }
    if (status != 0 || (promotion->is_as_is && promotion->skips_damaged)) {
        return status;
    }
    if (standby->mark.is_loading && promotion->is_as_is && standby->chosen_id == 0) {
        return err_set(&standby->err, ERR_CORRUPT,
                       "the standby has only part of a backup, and knows of no whole one to return "
                       "to; without --as-is, it finishes the newest backup");
    }
    if (standby->mark.is_loading) {
        return err_set(&standby->err, ERR_CORRUPT,
                       "the standby has only part of a backup, and cannot finish it: %s",
                       name_obstacle(standby));
    }
    if (standby->chosen_id != 0 && standby->chosen_id != standby->mark.layer_id) {
        return err_set(&standby->err, standby->damage.code ? standby->damage.code : ERR_NOT_FOUND,
                       "cannot use the chosen backup: %s", name_obstacle(standby));
    }
    return 0;
}

/* Tells the user what is left to do after step 1 has failed. */
static void advise(const struct promotion *promotion)
{
    const struct standby_mark *mark = &promotion->standby->mark;
    if (promotion->standby->mark_version == 0 || promotion->was_promoted) {
        return;
    }
    int code = promotion->standby->err.code;
    if (code == ERR_STORE_FULL || code == ERR_DISK_FULL) {
        fprintf(stderr, "cairn: a promotion needs some room; stop `cairn restore --follow`, make "
                        "room as `cairn health` says, and repeat the command\n");
    } else if (mark->is_promoting) {
        fprintf(stderr, "cairn: the promotion has begun; repeat the command to finish it\n");
    } else if (follow_is_over()) {
        fprintf(stderr, "cairn: the standby is not promoted yet; repeat the command\n");
    } else if (!mark->is_loading && !promotion->is_as_is) {
        fprintf(stderr, "cairn: the standby holds backup %u; --as-is promotes it with that\n",
                mark->layer_number);
    } else if (mark->is_loading && mark->layer_id != 0 && !promotion->is_as_is) {
        fprintf(stderr, "cairn: the standby holds no whole backup; --as-is returns to backup %u\n",
                mark->layer_number);
    } else if (mark->is_loading && !(promotion->is_as_is && promotion->skips_damaged)) {
        fprintf(stderr, "cairn: the standby holds no whole backup; as a last resort, --as-is "
                        "--skip-damaged promotes it with the keys that it has\n");
    }
}

/* --- The steps */

static int check_role(struct promotion *promotion)
{
    struct standby *standby = promotion->standby;
    struct restorer_role found;
    int status = standby_change_role(standby, NULL, &found);
    if (status == 0 && found.role == STANDBY_NONE) {
        return err_set(&standby->err, ERR_USAGE,
                       "the cluster is not a standby; `cairn restore --follow` makes it one");
    }
    if (status == 0 && found.role == STANDBY_LOADING && standby->mark_version == 0) {
        return err_set(&standby->err, ERR_USAGE,
                       "the standby has no data yet; run `cairn restore --follow` first");
    }
    promotion->was_promoted = status == 0 && found.role == STANDBY_PROMOTED;
    return status;
}

/* Steps 1 and 2. */
static int stop_following(struct promotion *promotion)
{
    struct standby *standby = promotion->standby;
    int status = standby_read_checked(standby);
    status = status ? status : check_role(promotion);
    if (status != 0) {
        return status;
    }
    standby->damage.code = 0;
    backup_set_fini(&promotion->set);
    promotion->set = (struct backup_set){ .lock = -1 };
    (void)backup_set_read(&promotion->set, standby->directory, false, &standby->damage);
    if (standby->mark_version == 0 || promotion->was_promoted) {
        return read_saved(promotion);
    }
    status = standby_announce(standby);
    status = status || !promotion->at ? status : find_chosen(promotion);
    if (status != 0 || standby->mark.is_promoting) {
        return status ? status : read_saved(promotion);
    }
    status = catch_up(promotion);
    status = status ? status : read_saved(promotion);
    status = status ? status : check_passed_over(promotion);
    struct standby_mark next = standby_next_mark(standby);
    next.is_promoting = true;
    next.turn += next.is_loading; /* only a readable standby can be promoted */
    status = status ? status : standby_write(standby, &next);
    return status ? status : standby_announce(standby);
}

static int raise_versions(struct promotion *promotion)
{
    struct standby *standby = promotion->standby;
    uint64_t above = promotion->version_max, raised;
    above = above > standby->mark.data_us ? above : standby->mark.data_us;
    above = above > standby->mark.versions_above ? above : standby->mark.versions_above;
    int status = large_delete_all(standby);
    return status ? status
                  : standby_raise(standby, fences_raise_floor(&promotion->fences, above), &raised);
}

static int find_users(struct promotion *promotion)
{
    struct standby *standby = promotion->standby;
    struct rights *users = NULL;
    int status = standby_resume_users(standby);
    status = status ? status : restore_users_read(standby->ctl, &users, &standby->err);
    promotion->has_users = users && users->count > 0;
    rights_free(users);
    return status;
}

static int add_users(struct promotion *promotion)
{
    struct standby *standby = promotion->standby;
    struct span saved = buf_span(&promotion->walk.users);
    if (promotion->walk.count == 0 || (promotion->was_promoted && promotion->has_users)) {
        return 0;
    }
    int status = standby_follow_users(standby, saved);
    return status || saved.size == 0
               ? status
               : restore_users_add(&standby->users, saved, true, &standby->err);
}

static int finish_users(struct promotion *promotion)
{
    return restore_users_finish(&promotion->standby->users, &promotion->standby->err);
}

/* The rest of step 3. Returns 0 or an exit code. */
static int restore_rest(struct promotion *promotion)
{
    struct ctl *ctl = promotion->standby->ctl;
    int exit_code = promotion->walk.count > 0
                        ? copy_name_broken(&promotion->set, promotion->saved_at, span_of(NULL, 0))
                        : 0;
    exit_code = exit_code ? exit_code : run_step(promotion, raise_versions);
    exit_code = exit_code ? exit_code : fences_raise(ctl, &promotion->fences, FENCES_ALL_KEYS);
    return exit_code ? exit_code
                     : settings_restore(ctl, buf_span(&promotion->walk.settings), SETTINGS_ALL);
}

static int go_live(struct promotion *promotion)
{
    struct restorer_role wanted = { .role = STANDBY_PROMOTED }, got;
    int status = standby_change_role(promotion->standby, &wanted, &got);
    if (status == 0 && got.role != STANDBY_PROMOTED) {
        return err_set(&promotion->standby->err, ERR_FAILED,
                       "the cluster's role has changed meanwhile; repeat the command");
    }
    return status;
}

/* The restorer may no longer write. */
static void become_client(struct standby *standby)
{
    cairn_close(standby->ctl->cairn);
    standby->ctl->cairn = NULL;
    standby->cairn = ctl_open(standby->ctl);
}

static int delete_mark(struct promotion *promotion)
{
    struct cairn_request request = { .verb = CAIRN_DELETE,
                                     .key = STANDBY_MARK_KEY,
                                     .key_size = strlen(STANDBY_MARK_KEY) };
    struct cairn_result result;
    int status = cairn_call(promotion->standby->cairn, &request, &result);
    cairn_result_free(&result);
    return standby_note(promotion->standby, status == ERR_NOT_FOUND ? 0 : status);
}

static int print_result(const struct promotion *promotion)
{
    const struct standby *standby = promotion->standby;
    char when[40];
    bool is_partial = standby->mark_version != 0 && standby->mark.is_loading;
    bool is_known = standby->mark_version != 0 && standby->mark.is_promoting && !is_partial;
    ctl_format_time((int64_t)standby->mark.data_us, when);
    if (standby->damage.code != 0) {
        ctl_warn("%s; nothing of it was applied", standby->damage.text);
    }
    if (promotion->walk.count == 0) {
        ctl_warn("no users, fences, history rules or schedules were restored");
    }
    if (ctl_is_json(standby->ctl)) {
        ctl_print_json(json_pack("{s:b, s:o?, s:s?}", "promoted", true, "number",
                                 is_known ? json_integer(standby->mark.layer_number) : NULL,
                                 "moment", is_known ? when : NULL),
                       false);
    } else if (is_known) {
        printf("promoted: the cluster is live, with the data of backup %u of %s\n",
               standby->mark.layer_number, when);
    } else {
        printf("%spromoted: the cluster is live\n", promotion->was_promoted ? "already " : "");
    }
    return ctl_finish_output(
        is_partial ? ctl_fail(ERR_CORRUPT, "the cluster holds no whole backup: any key may be "
                                           "missing, or be of another backup than the others")
                   : 0);
}

/* Returns 0 or an exit code. */
static int take_options(struct promotion *promotion)
{
    const struct ctl *ctl = promotion->standby->ctl;
    const char *at = ctl_option(ctl, "at"), *warning = NULL, *problem = NULL;
    promotion->at = at;
    promotion->is_as_is = ctl_flag(ctl, "as-is");
    promotion->skips_damaged = ctl_flag(ctl, "skip-damaged");
    if (at && !units_parse_number(at, &promotion->at_number)) {
        problem = iso_time_parse_when(at, &promotion->at_us, &warning);
    }
    if (at && warning) {
        ctl_warn("--at %s: %s", at, warning);
    }
    return problem
               ? ctl_usage("--at: \"%s\" is neither a backup number (see --list) nor a time: %s",
                           at, problem)
               : 0;
}

int ctl_promote(struct standby *standby)
{
    struct promotion promotion = { .standby = standby, .set.lock = -1 };
    standby->is_hurried = true;
    int exit_code = take_options(&promotion);
    exit_code = exit_code ? exit_code : run_step(&promotion, find_users);
    exit_code = exit_code ? exit_code : run_step(&promotion, stop_following);
    exit_code = exit_code ? exit_code : run_step(&promotion, add_users);
    if (exit_code == 0 && standby->mark_version != 0 && !promotion.was_promoted) {
        exit_code = restore_rest(&promotion);
    }
    exit_code = exit_code ? exit_code : run_step(&promotion, go_live);
    if (exit_code == 0 && standby->mark_version != 0) {
        become_client(standby);
        source_expect_backup(standby->ctl, standby->directory);
        exit_code = run_step(&promotion, delete_mark);
    }
    exit_code = exit_code ? exit_code : run_step(&promotion, finish_users);
    if (exit_code == 0) {
        exit_code = print_result(&promotion);
    } else {
        advise(&promotion);
    }
    backup_walk_fini(&promotion.walk);
    fences_fini(&promotion.fences);
    backup_set_fini(&promotion.set);
    return exit_code;
}
