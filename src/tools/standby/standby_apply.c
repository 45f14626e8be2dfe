/* See standby_apply.h.
 *
 * Incremental layers list the keys that have changed. A full layer does not, so it is compared with
 * a scan of the standby. Either way the writes are gathered into one transaction. If they do not
 * fit, the standby is closed to readers, and they are committed in parts.
 *
 * The standby is also compared if its own layer is no longer in the directory. After a crash during
 * a load, the restorer applies changes that include those of the unfinished layer. Writing a change
 * twice does no harm. If there are no such changes, it compares a full backup.
 *
 * Invariants
 *   S1  Unless the mark says that the standby is loading, its data equals the mark's layer.
 *   S2  Every write of a key is in a transaction that replaces the mark, if that is unchanged. So
 *       all that was read after the mark is still true when it commits.
 *   S3  No part of a layer is committed before all nodes that answer refuse readers.
 *   S4  No key of a layer is written while the standby is more open than the layer's users allow.
 *
 * Before it applies a layer, the restorer raises the versions above those in the layer and above
 * the time in µs, if they are not that high already. Promotion raises them again, above the fences
 * too.
 *
 * Revocations do not wait for the promotion. The restorer adds those of each layer before it
 * commits the layer, and never removes one, because the standby may have its own. */
#include "tools/standby/standby_apply.h"

#include "base/check.h"
#include "tools/backup/backup_record.h"
#include "tools/backup/ctl_settings.h"
#include "tools/cli/ctl_progress.h"
#include "tools/standby/standby_large.h"
#include "tools/standby/standby_part.h"
#include "tools/watch/ctl_follow.h"

/* Once the standby is closed, smaller transactions cost the nodes less. */
enum { LOADING_KEYS = 20000, LOADING_BYTES = 32 << 20 };

struct applying {
    struct standby *standby;
    const struct backup_layer *layer; /* the last one */
    struct backup_walk walk;
    struct part part;
    struct progress progress;
    uint64_t seen, changed, versions_above;
};

static struct standby_mark make_mark(struct applying *applying, bool is_loading)
{
    const struct backup_layer *layer = applying->layer;
    struct standby_mark next = standby_next_mark(applying->standby);
    next.turn += next.is_loading != is_loading;
    next.is_loading = is_loading;
    memcpy(next.source_id, layer->head.cluster_id, sizeof next.source_id);
    next.versions_above = applying->versions_above;
    if (is_loading) {
        next.target_id = applying->walk.is_full ? STANDBY_ANY_TARGET : layer->head.id;
    } else {
        next.target_id = 0;
        next.layer_id = layer->head.id;
        next.layer_number = layer->number;
        next.data_us = layer->end.snapshot_us;
    }
    return next;
}

/* Call this before each write is added. */
static int make_room(struct applying *applying)
{
    struct standby *standby = applying->standby;
    const struct part *part = &applying->part;
    bool is_full =
        part->count >= standby->keys_max || part->bytes >= PART_BYTES_MAX ||
        (standby->mark.is_loading && (part->count >= LOADING_KEYS || part->bytes >= LOADING_BYTES));
    int status = 0;
    applying->changed++;
    if (is_full && !standby->mark.is_loading) {
        struct standby_mark closed = make_mark(applying, true);
        status = standby_write(standby, &closed);
        status = status ? status : standby_announce(standby);
    }
    if (is_full && status == 0) {
        CHECK(standby->announced_turn == standby->mark.turn); /* S3 */
        struct standby_mark next = make_mark(applying, true);
        status = part_commit(&applying->part, standby, &next);
    }
    return status;
}

static int add_put(struct applying *applying, const struct layer_record *record,
                   const struct cairn_meta *there)
{
    int status = make_room(applying);
    return status
               ? status
               : part_add_put(&applying->part, applying->standby, &applying->walk, record, there);
}

/* The keys below INTERNAL_LOCKS are the restorers' own. */
static int add_delete(struct applying *applying, struct span key, const struct cairn_meta *there)
{
    if (span_has_prefix(key, span_of_string(INTERNAL_LOCKS))) {
        return 0;
    }
    int status = make_room(applying);
    if (status == 0) {
        part_add_delete(&applying->part, key, there);
    }
    return status;
}

/* Returns 1 with the next record, 0 at the end, or an error. The standby leaves out locks and the
 * keys of mounts, so their records get the kind LAYER_GONE. */
static int next_record(struct applying *applying, struct layer_record *record)
{
    struct standby *standby = applying->standby;
    bool is_lock = false;
    if (follow_is_over()) {
        return err_set(&standby->err, ERR_CANCELLED, "interrupted");
    }
    progress_update(&applying->progress, applying->seen++);
    int got = backup_walk_next(&applying->walk, record, &standby->err);
    int status = got == 1 ? record_is_lock(&applying->walk, record, &is_lock, &standby->err) : 0;
    if (is_lock || (got == 1 && span_has_prefix(record->key, span_of_string(INTERNAL_LOCKS)))) {
        record->kind = LAYER_GONE;
    }
    return status ? status : got;
}

static int add_changes(struct applying *applying)
{
    struct layer_record record = { 0 };
    int status = 0;
    while (status == 0 && (status = next_record(applying, &record)) == 1) {
        status = layer_is_key(&record) ? add_put(applying, &record, NULL)
                                       : add_delete(applying, record.key, NULL);
    }
    return status;
}

/* --- Comparing a full layer with the standby */

/* `entry` is the standby's record of the same key, or NULL. */
static int add_difference(struct applying *applying, const struct layer_record *record,
                          const struct cairn_entry *entry)
{
    if (!layer_is_key(record)) {
        return entry ? add_delete(applying, record->key, &entry->meta) : 0;
    }
    if (!entry) {
        return add_put(applying, record, &(struct cairn_meta){ 0 });
    }
    struct cairn_result there = { .value = entry->value,
                                  .value_size = entry->value_size,
                                  .meta = entry->meta };
    bool is_same = record_has_attributes(&entry->meta, record);
    int status = is_same && record->kind == LAYER_VALUE
                     ? large_compare(applying->standby, &applying->walk, record, &there, &is_same)
                     : 0;
    return status != 0 || is_same ? status : add_put(applying, record, &entry->meta);
}

static int next_entry(struct applying *applying, struct cairn_scan *scan, struct cairn_entry *entry)
{
    int status = cairn_scan_next(scan, entry);
    return status < 0 ? standby_note(applying->standby, status) : status;
}

/* Parts that are committed meanwhile write only keys that the scan has passed. */
static int add_differences(struct applying *applying)
{
    struct cairn_scan_options options = { .references = true };
    struct cairn_scan *scan;
    struct cairn_entry entry = { 0 };
    struct layer_record record = { 0 };
    int status = cairn_scan_open(applying->standby->cairn, &options, &scan);
    if (status != 0) {
        return standby_note(applying->standby, status);
    }
    int has_record = next_record(applying, &record);
    int has_entry = has_record < 0 ? 0 : next_entry(applying, scan, &entry);
    while (status == 0 && has_record >= 0 && has_entry >= 0 && has_record + has_entry > 0) {
        struct span key = span_of(entry.key, entry.key_size);
        int order = !has_entry ? -1 : !has_record ? 1 : span_compare(record.key, key);
        status = order > 0 ? add_delete(applying, key, &entry.meta)
                           : add_difference(applying, &record, order == 0 ? &entry : NULL);
        if (status == 0 && order <= 0) {
            has_record = next_record(applying, &record);
        }
        if (status == 0 && order >= 0 && has_record >= 0) {
            has_entry = next_entry(applying, scan, &entry);
        }
    }
    cairn_scan_close(scan);
    return status ? status : has_record ? has_record : has_entry;
}

/* --- The whole layer */

int standby_apply(struct standby *standby, const struct backup_set *set, size_t first, size_t last,
                  uint64_t *changed)
{
    const struct backup_layer *layer = &set->layers[last];
    struct applying applying = { .standby = standby,
                                 .layer = layer,
                                 .versions_above = standby->mark.versions_above };
    int status = backup_walk_open_range(&applying.walk, set, first, last, &standby->err);
    status =
        status ? status : standby_follow_users(standby, buf_span(&applying.walk.users)); /* S4 */
    /* A version that a client has from the source must not match a key here. */
    if (status == 0 && layer->end.version_max >= applying.versions_above) {
        status = standby_raise(standby, layer->end.version_max, &applying.versions_above);
    }
    if (status == 0) {
        bool is_full = applying.walk.is_full;
        progress_begin(&applying.progress, "applying", "keys", is_full ? layer->end.keys : 0);
        status = is_full ? add_differences(&applying) : add_changes(&applying);
        progress_end(&applying.progress);
    }
    if (status == 0) { /* before the mark, so that it is repeated after a failure */
        status =
            standby_note(standby, settings_mirror(standby->ctl, buf_span(&applying.walk.settings)));
    }
    if (status == 0) {
        struct standby_mark whole = make_mark(&applying, false); /* S1 */
        status = part_commit(&applying.part, standby, &whole);
    }
    part_discard(&applying.part, standby);
    backup_walk_fini(&applying.walk);
    *changed = applying.changed;
    return status;
}
