/* See backup_cycle.h. */
#include "tools/backup/backup_cycle.h"

#include "base/check.h"
#include "client/users.h"
#include "tools/backup/backup_copy.h"
#include "tools/backup/backup_tiers.h"
#include "tools/backup/ctl_fences.h"
#include "tools/backup/ctl_settings.h"
#include "tools/cli/ctl_outage.h"
#include "tools/history/ctl_past.h"
#include "tools/watch/ctl_follow.h"

enum { OLD, NEW };
/* How far this host's clock may date a layer ahead of the cluster's. */
enum { CLOCK_LEAD_US = 60 * 1000 * 1000 };

struct cycle {
    const struct backup_source *source;
    const struct backup_set *set;
    const struct backup_layer *last; /* NULL if the set is empty */
    struct cycle_result *result;
    struct layer_head head;
    struct layer_writer writer;
    struct backup_walk base;
    struct backup_idle *idle; /* NULL without --follow */
    struct idle_clocks dated;
    struct layer_extras extras;
    struct source_snapshot named[2]; /* of the last layer, and of the new one */
    struct cairn_snapshot *before;   /* reads named[OLD]; the new snapshot is ctl->snapshot */
};

static bool is_following(const struct cycle *cycle)
{
    return cycle->source->every_us != 0;
}

/* --- Snapshots */

static int open_old_snapshot(struct cycle *cycle)
{
    const struct backup_layer *last = cycle->last;
    bool is_wanted = is_following(cycle) && !cycle->head.is_full && last->end.is_complete &&
                     !last->end.has_broken;
    struct source_snapshot *old = &cycle->named[OLD];
    int status = source_keep_only(cycle->source, is_wanted ? last->head.id : 0,
                                  is_wanted ? last->end.commit_time : 0, old);
    if (status == 0 && old->name[0]) {
        status = cairn_snapshot_at(ctl_open(cycle->source->ctl), old->time, &cycle->before);
    }
    return status;
}

/* A read snapshot writes nothing, so it still works when the catalog or the stores are full, and
 * when the nodes can no longer write. It does not help without a majority. */
static bool needs_read_snapshot(const struct cycle *cycle, int status)
{
    char outage[OUTAGE_TEXT_BYTES];
    return status != 0 && !is_following(cycle) && !follow_is_over() &&
           !outage_find(cycle->source->ctl, status, outage);
}

static int open_new_snapshot(struct cycle *cycle)
{
    const struct backup_source *source = cycle->source;
    struct ctl *ctl = source->ctl;
    struct source_snapshot *new = &cycle->named[NEW];
    if (source->past_time != 0) {
        new->time = source->past_time;
        return past_open_time(ctl, new->time);
    }
    int status = source_create_snapshot(source, cycle->head.id, new);
    if (needs_read_snapshot(cycle, status)) {
        if (status == CAIRN_UNKNOWN_OUTCOME) {
            source_remove_snapshot(source, new, status);
        }
        *new = (struct source_snapshot){ 0 };
        return cairn_snapshot_open(ctl_open(ctl), ctl->timeout_ms, &ctl->snapshot);
    }
    return status ? status : past_open_time(ctl, new->time);
}

/* A standby may have the date of an idle cycle, and must see the next layer as newer. */
static uint64_t find_last_date(const struct cycle *cycle)
{
    uint64_t layer_us = tiers_now_us(cycle->set);
    uint64_t idle_us = unchanged_read(cycle->set->directory, cycle->head.before).date_us;
    return idle_us > layer_us ? idle_us : layer_us;
}

/* The dates of --follow decide which layers are merged. So they never fall, and one clock that
 * jumps ahead cannot make all earlier layers look expired. */
static void choose_date(struct cycle *cycle)
{
    struct layer_end *end = &cycle->result->end;
    end->commit_time = cycle->named[NEW].time;
    end->is_past = cycle->source->past_time != 0;
    cycle->dated = idle_read_clocks();
    end->snapshot_us = end->is_past ? cycle->source->past_us : cycle->dated.wall_us;
    if (is_following(cycle)) {
        uint64_t most_us = cycle->named[NEW].date_us + CLOCK_LEAD_US;
        uint64_t least_us = find_last_date(cycle) + 1;
        end->snapshot_us = end->snapshot_us < most_us ? end->snapshot_us : most_us;
        end->snapshot_us = end->snapshot_us > least_us ? end->snapshot_us : least_us;
    }
    if (!end->is_past && cycle->head.begun_us > end->snapshot_us) {
        cycle->head.begun_us = end->snapshot_us; /* or readers take it for a backup of the past */
    }
}

/* --- The layer */

static int add_unless_empty(struct cycle *cycle, enum layer_kind kind, const struct buf *body)
{
    return body->size == 0 ? 0
                           : layer_add(&cycle->writer, kind, span_of(NULL, 0), buf_span(body),
                                       &cycle->result->err);
}

/* Only an administrator or a backup user may read the user list, so this also stops other users.
 * They cannot see all keys, and would make a partial backup without noticing. */
static int read_front(struct cycle *cycle)
{
    uint64_t version;
    int status = users_read(ctl_open(cycle->source->ctl), false, &cycle->extras.users, &version);
    return status ? status : settings_read_cluster(cycle->source->ctl, &cycle->extras.settings);
}

static int begin_layer(struct cycle *cycle)
{
    struct cycle_result *result = cycle->result;
    int code = backup_set_next_number(cycle->set, &result->number, &result->err);
    code = code ? code
                : layer_create(&cycle->writer, cycle->set->directory, result->number, &cycle->head,
                               &result->err);
    code = code ? code : add_unless_empty(cycle, LAYER_USERS, &cycle->extras.users);
    return code ? code : add_unless_empty(cycle, LAYER_SETTINGS, &cycle->extras.settings);
}

/* Returns 1 if the journal has given all changed keys, 0 if a scan is needed, or an error. */
static int list_changes(struct cycle *cycle, struct changed_keys *changes)
{
    if (!cycle->before) {
        return 0;
    }
    int status = changes_list(ctl_open(cycle->source->ctl), cycle->named[OLD].time,
                              cycle->named[NEW].time, changes);
    if (status == CAIRN_NO_HISTORY) { /* the snapshot has just expired, or a recovery has cut it */
        source_remove_snapshot(cycle->source, &cycle->named[OLD], status);
        cycle->named[OLD] = (struct source_snapshot){ 0 };
        cairn_snapshot_close(cycle->before);
        cycle->before = NULL;
    }
    if (status != 0) {
        changes_fini(changes);
    }
    return status == 0 ? 1 : status == CAIRN_NO_HISTORY || status == CAIRN_LIMIT ? 0 : status;
}

static int add_keys(struct cycle *cycle)
{
    struct cycle_result *result = cycle->result;
    struct changed_keys changes = { 0 };
    struct progress progress;
    int status = list_changes(cycle, &changes);
    result->is_scanned = status == 0;
    if (result->is_scanned && !cycle->head.is_full) {
        status = backup_walk_open(&cycle->base, cycle->set, cycle->set->count - 1, &result->err);
    }
    backup_set_release(cycle->set);
    if (status < 0) {
        return status;
    }
    bool is_rescue = cycle->named[NEW].time == 0; /* needs_read_snapshot */
    const struct backup_copy copy = { .cairn = ctl_open(cycle->source->ctl),
                                      .snapshot = cycle->source->ctl->snapshot,
                                      .before = cycle->before,
                                      .has_named_broken = is_following(cycle) && cycle->last &&
                                                          cycle->last->end.has_broken,
                                      .has_exclusions = result->end.lacks_keys,
                                      .unreadable = is_rescue ? &result->unreadable : NULL,
                                      .writer = &cycle->writer,
                                      .end = &result->end,
                                      .progress = &progress,
                                      .err = &result->err };
    progress_begin(&progress, "backing up", "keys",
                   result->is_scanned ? cycle->source->key_estimate : changes.count);
    if (result->is_scanned) {
        status = copy_by_scan(&copy, cycle->head.is_full ? NULL : &cycle->base);
    } else {
        CHECK(cycle->last); /* a full layer is always scanned */
        result->end.keys = cycle->last->end.keys;
        result->end.bytes = cycle->last->end.bytes;
        result->end.version_max = cycle->last->end.version_max;
        status = copy_by_list(&copy, &changes);
    }
    progress_end(&progress);
    changes_fini(&changes);
    return status;
}

/* Runs after the keys were read. By then every transaction of the snapshot has been applied, with
 * its fences. */
static int add_fences(struct cycle *cycle)
{
    struct ctl *ctl = cycle->source->ctl;
    struct fences *fences = &cycle->extras.fences;
    fences->is_known = true;
    int status =
        is_following(cycle) ? fences_list_cluster(ctl, fences) : fences_read_cluster(ctl, fences);
    return status ? status : fences_write_layer(fences, &cycle->writer, &cycle->result->err);
}

static int fill_layer(struct cycle *cycle)
{
    int status = layer_new_id(&cycle->head.id, &cycle->result->err);
    status = status ? status : open_old_snapshot(cycle);
    status = status ? status : open_new_snapshot(cycle);
    status = status ? status : source_has_exclusions(cycle->source, &cycle->result->end.lacks_keys);
    if (status != 0) {
        return status;
    }
    choose_date(cycle);
    status = begin_layer(cycle);
    status = status ? status : add_keys(cycle);
    status = status ? status : add_fences(cycle);
    if (status == 0 && cycle->named[NEW].name[0]) {
        status = source_check_snapshots(cycle->source, cycle->named, 2); /* C1 */
    }
    return status;
}

/* Records the text of an error, before further calls replace it. */
static int note_error(struct cycle *cycle, int status)
{
    struct cycle_result *result = cycle->result;
    result->is_local = result->err.code != 0;
    if (status == 0 || result->is_local) {
        return status;
    }
    if (status == CAIRN_DENIED && cycle->extras.settings.size == 0) { /* in read_front */
        return err_set(&result->err, status,
                       "permission denied: only an administrator or a backup user may take a "
                       "backup (grant the right with: cairn user grant NAME --backup)");
    }
    if (cycle->named[NEW].name[0] &&
        (status == CAIRN_NO_HISTORY || status == CAIRN_SNAPSHOT_LOST)) {
        return err_set(&result->err, CAIRN_SNAPSHOT_LOST,
                       "the backup's snapshot has expired or was removed; if a backup takes that "
                       "long, raise --expire");
    }
    return source_describe_error(cycle->source, status, &result->err);
}

static int commit(struct cycle *cycle, int status)
{
    struct cycle_result *result = cycle->result;
    bool has_progress = !cycle->before && cycle->writer.added + cycle->writer.gone > 0; /* C3 */
    bool has_room =
        !is_following(cycle) || cycle->head.is_full || tiers_allow_incomplete(cycle->set);
    if (result->is_local || (status != 0 && !(has_progress && has_room))) {
        return status;
    }
    result->end.is_complete = status == 0;
    int code = layer_finish(&cycle->writer, &result->end, &result->err);
    result->is_local = code != 0;
    result->file_bytes = cycle->writer.is_there ? layer_file_bytes(&cycle->writer) : 0;
    return code ? code : status;
}

/* Returns 0, or a status with its text in the result. */
static int add_layer(struct cycle *cycle)
{
    const struct backup_source *source = cycle->source;
    int status = commit(cycle, note_error(cycle, fill_layer(cycle)));
    if (status == 0 && cycle->idle) {
        idle_note_layer(cycle->idle, cycle->head.id, &cycle->result->end, cycle->dated,
                        &cycle->extras);
    }
    cairn_snapshot_close(source->ctl->snapshot);
    source->ctl->snapshot = NULL;
    cairn_snapshot_close(cycle->before);
    layer_writer_fini(&cycle->writer);
    backup_walk_fini(&cycle->base);
    source_remove_snapshot(source, &cycle->named[status == 0 && is_following(cycle) ? OLD : NEW],
                           status);
    if (status == CAIRN_SNAPSHOT_LOST || status == CAIRN_PURGED) {
        source_remove_snapshot(source, &cycle->named[OLD],
                               status); /* it may be the unreadable one */
    }
    return status;
}

/* Returns like add_layer. */
static int confirm_last_layer(struct cycle *cycle)
{
    struct cycle_result *result = cycle->result;
    const struct unchanged *known = &cycle->idle->known;
    result->number = cycle->last->number;
    result->unchanged_until = known->time;
    result->end = cycle->last->end;
    result->end.snapshot_us = known->date_us;
    result->end.added = result->end.gone = result->end.values_size = result->end.count_bytes = 0;
    return note_error(cycle, unchanged_write(cycle->set->directory, known, &result->err));
}

int cycle_run(const struct backup_source *source, const struct backup_set *set, bool is_full,
              struct backup_idle *idle, struct cycle_result *result)
{
    const struct backup_layer *last = set->count ? &set->layers[set->count - 1] : NULL;
    struct cycle cycle = {
        .source = source, .set = set, .last = last, .idle = idle, .result = result
    };
    struct idle_clocks begun = idle_read_clocks();
    struct layer_head *head = &cycle.head;
    *result = (struct cycle_result){ .end.has_counts = true };
    head->is_full = is_full || !last;
    head->is_followed = is_following(&cycle);
    head->is_format_2 = head->is_followed || (!head->is_full && last->head.is_format_2);
    head->before = last ? last->head.id : 0;
    head->begun_us = begun.wall_us;
    memcpy(head->cluster_id, source->cluster_id, sizeof head->cluster_id);
    memcpy(head->cluster_name, source->cluster_name, sizeof head->cluster_name);

    int status = read_front(&cycle);
    if (status == 0 && idle && !head->is_full) {
        status = idle_check(idle, source, last, &cycle.extras, begun);
    }
    status = status == 0   ? add_layer(&cycle)
             : status == 1 ? confirm_last_layer(&cycle)
                           : note_error(&cycle, status);
    layer_extras_fini(&cycle.extras);
    return status;
}
