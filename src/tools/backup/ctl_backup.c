/* `cairn backup`: writes a read snapshot of the cluster as a new layer in a backup directory
 * (backup_set.h). A read snapshot shows all keys as of one point in time, and a layer is the pair
 * of files that one attempt adds.
 *
 * It compares the snapshot with the base, which is the directory's existing layers, in key order. A
 * key with the same version, time and size has not changed, because within one cluster a version
 * identifies one value of a key. A full backup scans the keys with their values. An incremental one
 * scans only metadata, and then fetches the changed values.
 *
 * If the snapshot is lost or the run is interrupted, the partial layer is committed. It does not
 * complete a backup, but the next attempt need not fetch its values again. A cluster that is too
 * large to read within one snapshot's lifetime is thus backed up in several attempts. With
 * --at, every attempt reads the same point in the past, which has no such lifetime.
 *
 * main calls ctl_backup through the command table and exits with its result. ctl_backup owns struct
 * run, and holds the directory's lock until it returns. Temporary errors of the cluster are retried
 * for up to 60 seconds without progress, unless a majority is lost. After an error of the local
 * directory, the unfinished layer is removed. Earlier backups stay intact in every case. */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/internal_key.h"
#include "base/mem.h"
#include "base/name.h"
#include "base/units.h"
#include "client/files/names.h"
#include "client/users.h"
#include "health/cluster_view.h"
#include "tools/backup/backup_retention.h"
#include "tools/backup/backup_walk.h"
#include "tools/cli/ctl.h"
#include "tools/cli/ctl_batch.h"
#include "tools/backup/ctl_fences.h"
#include "tools/history/ctl_filter.h"
#include "tools/watch/ctl_follow.h"
#include "tools/cli/ctl_outage.h"
#include "tools/history/ctl_past.h"
#include "tools/cli/ctl_progress.h"

enum {
    LAYERS_MAX = 400, /* per backup, because reading it opens them all */
    RETRY_S = 60,     /* how long to retry without progress, while there is a majority */
    PAUSE_US = 300 * 1000,
    FETCH_KEYS = 1024,
    FETCH_BYTES = 8 << 20,
};

/* A changed key that is written once the values of its batch have been fetched. */
struct change {
    struct span key; /* owned */
    enum layer_kind kind;
    struct cairn_meta name; /* for LAYER_NAME */
};

struct run {
    struct ctl *ctl;
    const char *directory;
    uint64_t keep;        /* number of backups to retain; 0 keeps all */
    struct past_point at; /* its time is 0 without --at */
    json_t *cluster;
    struct layer_head head;
    struct backup_set set;
    struct layer_writer writer;
    struct layer_end end;
    struct backup_walk base;
    struct layer_record known; /* the base's next key */
    bool has_known;
    struct change changes[FETCH_KEYS];
    size_t change_count;
    uint64_t change_bytes;
    struct progress progress;
    bool is_local;                  /* the error came from the backup directory */
    bool has_begun;                 /* this run has committed a layer */
    struct layer_end all;           /* totals over all layers of this run */
    uint64_t file_bytes;            /* the size of their files */
    bool lacks_fences;              /* the cluster could not list them */
    size_t rule_count;              /* of the cluster's history rules */
    time_t until;                   /* deadline for retries */
    char outage[OUTAGE_TEXT_BYTES]; /* why the cluster is unavailable; empty if unknown */
    struct err err;
};

static uint64_t now_us(void)
{
    struct timespec time;
    clock_gettime(CLOCK_REALTIME, &time);
    return (uint64_t)time.tv_sec * 1000000 + (uint64_t)time.tv_nsec / 1000;
}

/* Records that `code`, if it is an error, came from the backup directory. Returns `code`. */
static int local(struct run *run, int code)
{
    run->is_local = run->is_local || code < 0;
    return code;
}

/* --- The cluster */

/* Estimates the number of keys, for the progress display. */
static uint64_t count_keys(const json_t *cluster)
{
    uint64_t count = 0;
    size_t i, j;
    json_t *node, *group;
    json_array_foreach(json_object_get(cluster, "nodes"), i, node)
    {
        json_array_foreach(json_object_get(node, "groups"), j, group)
        {
            bool is_counted = strcmp(cluster_text(group, "role"), "leader") == 0 &&
                              cluster_number(group, "group") != 0;
            count += is_counted ? (uint64_t)cluster_number(group, "keys") : 0;
        }
    }
    return count;
}

static int read_cluster(struct run *run)
{
    char *text;
    int status = cairn_status_json(ctl_open(run->ctl), NULL, &text);
    if (status) {
        return status;
    }
    run->cluster = json_loads(text, 0, NULL);
    free(text);
    const char *id = cluster_text(run->cluster, "cluster_id");
    for (size_t i = 0; i < sizeof run->head.cluster_id && strlen(id) >= 2 * (i + 1); i++) {
        char digits[3] = { id[2 * i], id[2 * i + 1], 0 };
        run->head.cluster_id[i] = (uint8_t)strtoul(digits, NULL, 16);
    }
    snprintf(run->head.cluster_name, sizeof run->head.cluster_name, "%s",
             cluster_text(run->cluster, "cluster_name"));
    return 0;
}

/* Only an administrator may read the user list, so this also stops other users. They cannot see all
 * keys, and would make a partial backup without noticing. */
static int add_users(struct run *run)
{
    struct buf users = { 0 };
    uint64_t version;
    int status = users_read(ctl_open(run->ctl), false, &users, &version);
    if (status == 0 && users.size > 0) {
        status = local(run, layer_add(&run->writer, LAYER_USERS, span_of(NULL, 0), buf_span(&users),
                                      &run->err));
    }
    buf_fini(&users);
    return status;
}

/* Runs after the keys were read. By then every transaction of the snapshot has been applied, with
 * its fences. */
static int add_fences(struct run *run)
{
    struct fences fences = { .is_known = true };
    int status = fences_read_cluster(run->ctl, &fences);
    if (status == 0) {
        status = local(run, fences_write_layer(&fences, &run->writer, &run->err));
    }
    fences_fini(&fences);
    run->lacks_fences = status == CAIRN_UNSUPPORTED;
    return run->lacks_fences ? 0 : status;
}

/* A backup has no rules and no named snapshots, so it records whether a restore must say so. */
static void note_history(struct run *run)
{
    struct cairn_history_report *catalog = run->lacks_fences ? NULL : past_catalog(run->ctl);
    run->rule_count = catalog ? catalog->rule_count : 0;
    run->end.had_no_history = catalog && catalog->rule_count + catalog->snapshot_count == 0;
    free(catalog);
}

/* --- Keys */

static int add_value(struct run *run, struct span key, const struct cairn_meta *meta,
                     const void *value, size_t size)
{
    if (size != meta->size) { /* a kind of record that this client cannot read completely */
        char text[100];
        return local(run, err_set(&run->err, ERR_UNSUPPORTED,
                                  "the value of %s was not received completely",
                                  ctl_escape(key.data, key.size, text, sizeof text)));
    }
    run->end.added++;
    return local(run, layer_add_value(&run->writer, key, meta, span_of(value, size), &run->err));
}

static int add_fetched(struct run *run, struct cairn_result *results)
{
    int status = 0;
    for (size_t i = 0, at = 0; i < run->change_count && status == 0; i++) {
        const struct change *change = &run->changes[i];
        if (change->kind == LAYER_GONE) {
            run->end.gone++;
            status = local(
                run, layer_add(&run->writer, LAYER_GONE, change->key, span_of(NULL, 0), &run->err));
            continue;
        }
        if (change->kind == LAYER_NAME) {
            status = add_value(run, change->key, &change->name, NULL, 0);
            continue;
        }
        const struct cairn_result *result = &results[at++];
        if (result->status == CAIRN_PURGED) {
            char key[PAST_KEY_TEXT_BYTES];
            return local(run,
                         err_set(&run->err, ERR_PURGED, "%s: %s", err_info(ERR_PURGED)->text,
                                 ctl_escape(change->key.data, change->key.size, key, sizeof key)));
        }
        status = result->status ? result->status
                                : add_value(run, change->key, &result->meta, result->value,
                                            result->value_size);
    }
    return status;
}

/* Fetches the values of the pending changes, and writes the changes. */
static int fetch(struct run *run)
{
    struct cairn_request *requests = calloc(FETCH_KEYS, sizeof *requests);
    struct cairn_result *results = calloc(FETCH_KEYS, sizeof *results);
    size_t count = 0;
    if (!requests || !results) {
        exit(ctl_fail(CAIRN_NO_MEMORY, "out of memory"));
    }
    for (size_t i = 0; i < run->change_count; i++) {
        if (run->changes[i].kind == LAYER_VALUE) {
            requests[count++] = (struct cairn_request){ .verb = CAIRN_GET,
                                                        .key = run->changes[i].key.data,
                                                        .key_size = run->changes[i].key.size,
                                                        .consistency = CAIRN_SNAPSHOT,
                                                        .snapshot = run->ctl->snapshot };
        }
    }
    int status = count ? cairn_call_many(ctl_open(run->ctl), requests, count, results) : 0;
    status = status == 0 || status == CAIRN_PURGED ? add_fetched(run, results) : status;
    for (size_t i = 0; i < count; i++) {
        cairn_result_free(&results[i]);
    }
    for (size_t i = 0; i < run->change_count; i++) {
        free((void *)(uintptr_t)run->changes[i].key.data);
    }
    free(requests);
    free(results);
    run->change_count = run->change_bytes = 0;
    return status;
}

/* Queues a change. `meta` is the key's current metadata, or NULL if the key was deleted. */
static int queue_change(struct run *run, struct span key, const struct cairn_meta *meta)
{
    struct change *change = &run->changes[run->change_count++];
    *change = (struct change){ .key = span_of(batch_copy(key.data, key.size), key.size),
                               .kind = !meta                                 ? LAYER_GONE
                                       : meta->attributes.form == CAIRN_NAME ? LAYER_NAME
                                                                             : LAYER_VALUE };
    if (change->kind == LAYER_NAME) {
        change->name = *meta;
    }
    run->change_bytes += meta ? meta->size : 0;
    bool is_full = run->change_count == FETCH_KEYS || run->change_bytes >= FETCH_BYTES;
    return is_full ? fetch(run) : 0;
}

static int next_known(struct run *run)
{
    int code = run->base.count ? backup_walk_next(&run->base, &run->known, &run->err) : 0;
    run->has_known = code == 1;
    return local(run, code < 0 ? code : 0);
}

/* Records as deleted each key of the base that sorts before `key`, or all remaining ones if it is
 * NULL. */
static int pass_known(struct run *run, const struct span *key)
{
    int status = 0;
    while (status == 0 && run->has_known && (!key || span_compare(run->known.key, *key) < 0)) {
        status = queue_change(run, run->known.key, NULL);
        status = status ? status : next_known(run);
    }
    return status;
}

/* A full backup writes each entry as it arrives. For a large value the scan returns only a
 * reference, so the value is fetched first. */
static int take_first(struct run *run, struct span key, const struct cairn_meta *meta,
                      const struct cairn_entry *entry)
{
    if (meta->attributes.form != CAIRN_LARGE) {
        return add_value(run, key, meta, entry->value, entry->value_size);
    }
    int status = queue_change(run, key, meta);
    return status || run->change_count == 0 ? status : fetch(run);
}

static int take(struct run *run, const struct cairn_entry *entry)
{
    struct span key = span_of(entry->key, entry->key_size);
    struct cairn_meta meta = entry->meta;
    bool is_name = meta.attributes.form == CAIRN_NAME;
    bool is_shared = span_has_prefix(key, span_of_string(CAIRN_NAMES_FOLDER));
    if (span_has_prefix(key, span_of_string(INTERNAL_UPLOAD))) {
        return 0; /* its transaction has not committed */
    }
    meta.version &= ~NAME_VERSION;
    run->end.keys += !is_shared;
    run->end.bytes += layer_is_count(key) ? 0 : meta.size;
    run->end.version_max =
        meta.version > run->end.version_max ? meta.version : run->end.version_max;
    progress_update(&run->progress, run->end.keys);
    if (run->base.count == 0) {
        return take_first(run, key, &meta, entry);
    }
    int status = pass_known(run, &key);
    if (status || !run->has_known || !span_equal(run->known.key, key)) {
        return status ? status : queue_change(run, key, &meta);
    }
    /* A backup made by a version without hard links stores the inode's value under the link's key,
     * possibly with the same version. The kinds must therefore match too. */
    const struct cairn_meta *known = &run->known.meta;
    bool is_same = known->version == meta.version && known->time_us == meta.time_us &&
                   known->size == meta.size && is_name == (run->known.kind == LAYER_NAME);
    status = is_same ? 0 : queue_change(run, key, &meta);
    return status ? status : next_known(run);
}

static int walk_cluster(struct run *run)
{
    struct cairn_scan_options options = { .consistency = CAIRN_SNAPSHOT,
                                          .snapshot = run->ctl->snapshot,
                                          .meta_only = run->base.count > 0,
                                          .references = true }; /* do not resolve hard links */
    struct cairn_scan *scan;
    struct cairn_entry entry;
    int status = cairn_scan_open(ctl_open(run->ctl), &options, &scan);
    if (status) {
        return status;
    }
    status = next_known(run);
    while (status == 0 && (status = cairn_scan_next(scan, &entry)) == 1) {
        status = follow_is_over() ? CAIRN_CANCELLED : take(run, &entry);
    }
    cairn_scan_close(scan);
    status = status ? status : pass_known(run, NULL);
    return status ? status : fetch(run);
}

/* --- Layers */

/* Decides between a full and an incremental layer. Returns 0 or an exit code. */
static int choose_base(struct run *run)
{
    struct backup_set *set = &run->set;
    size_t first = 0;
    run->head.is_full = set->count == 0 || (ctl_flag(run->ctl, "full") && !run->has_begun);
    run->head.before = set->count ? set->layers[set->count - 1].head.id : 0;
    if (run->head.is_full) {
        return 0;
    }
    int code = backup_set_chain(set, set->count - 1, &first, &run->err);
    if (code != 0) {
        return ctl_fail(code, "%s; use --full to take a new full backup", run->err.text);
    }
    const struct layer_head *last = &set->layers[set->count - 1].head;
    if (memcmp(last->cluster_id, run->head.cluster_id, sizeof last->cluster_id) != 0) {
        return ctl_fail(CAIRN_FAILED,
                        "%s holds backups of another cluster (%s); use --full to back up this "
                        "cluster there too",
                        run->directory, last->cluster_name);
    }
    run->head.is_full = set->count - first >= LAYERS_MAX;
    return 0;
}

static int begin_layer(struct run *run)
{
    struct backup_set *set = &run->set;
    uint32_t number = set->count > 0 ? set->layers[set->count - 1].number + 1 : 1;
    run->end = (struct layer_end){ .has_counts = true };
    run->head.begun_us = now_us();
    int code = layer_new_id(&run->head.id, &run->err);
    if (code == 0 && !run->head.is_full) {
        code = backup_walk_open(&run->base, set, set->count - 1, &run->err);
    }
    code = code ? code : layer_create(&run->writer, run->directory, number, &run->head, &run->err);
    return local(run, code);
}

static int open_snapshot(struct run *run)
{
    struct ctl *ctl = run->ctl;
    int status = run->at.time ? past_open_time(ctl, run->at.time)
                              : cairn_snapshot_open(ctl_open(ctl), ctl->timeout_ms, &ctl->snapshot);
    run->end.snapshot_us = run->at.time ? run->at.date_us : now_us();
    run->end.is_past = run->at.time != 0;
    return status;
}

/* Writes one layer. Returns 0 if it completes the backup. */
static int run_once(struct run *run)
{
    int status = begin_layer(run);
    status = status ? status : add_users(run);
    status = status ? status : open_snapshot(run);
    if (status == 0) {
        status = walk_cluster(run);
        status = status ? status : add_fences(run);
    }
    cairn_snapshot_close(run->ctl->snapshot);
    run->ctl->snapshot = NULL;
    for (size_t i = 0; i < run->change_count; i++) {
        free((void *)(uintptr_t)run->changes[i].key.data);
    }
    run->change_count = run->change_bytes = 0;
    run->end.is_complete = status == 0;
    if (run->end.is_complete) {
        note_history(run);
    }
    if (!run->is_local && (status == 0 || run->end.added + run->end.gone > 0)) {
        int code = local(run, layer_finish(&run->writer, &run->end, &run->err));
        status = code ? code : status;
        run->has_begun = true;
        run->file_bytes += layer_file_bytes(&run->writer);
        run->all.added += run->end.added;
        run->all.gone += run->end.gone;
        run->all.values_size += run->end.values_size;
    }
    layer_writer_fini(&run->writer);
    backup_walk_fini(&run->base);
    return status;
}

/* Applies --keep. Returns 0 or an exit code; the new backup exists in either case. */
static int apply_retention(struct run *run, uint64_t keep)
{
    struct backup_set set = { .lock = -1 };
    int code = keep ? backup_set_read(&set, run->directory, true, &run->err) : 0;
    code = code || !keep ? code : backup_retain(&set, keep, &run->err);
    backup_set_fini(&set);
    return code ? ctl_fail(code, "the backup succeeded, but old ones could not be removed: %s",
                           run->err.text)
                : 0;
}

static int print_summary(const struct run *run, uint32_t number)
{
    const struct layer_end *end = &run->end;
    char all[UNITS_TEXT_BYTES], added[UNITS_TEXT_BYTES], files[UNITS_TEXT_BYTES], when[40];
    if (run->lacks_fences) {
        fprintf(stderr, "cairn: warning: this backup has all keys but no fences, because a node is "
                        "older than 0.2.0; upgrade all nodes to back up fences\n");
    }
    /* cron would mail this warning every night. */
    if (run->rule_count > 0 && (number == 1 || isatty(STDERR_FILENO))) {
        fprintf(stderr,
                "cairn: warning: this backup has neither the history nor the cluster's %zu history "
                "rule%s; save the output of `cairn history list` with it\n",
                run->rule_count, past_plural(run->rule_count));
    }
    if (run->ctl->output == CTL_JSON || run->ctl->output == CTL_JSONL) {
        json_t *object = json_object();
        ctl_format_time((int64_t)end->snapshot_us, when);
        json_object_set_new(object, "number", json_integer(number));
        json_object_set_new(object, "moment", json_string(when));
        json_object_set_new(object, "keys", json_integer((json_int_t)end->keys));
        json_object_set_new(object, "bytes", json_integer((json_int_t)end->bytes));
        json_object_set_new(object, "changed", json_integer((json_int_t)run->all.added));
        json_object_set_new(object, "gone", json_integer((json_int_t)run->all.gone));
        json_object_set_new(object, "bytes_added", json_integer((json_int_t)run->all.values_size));
        json_object_set_new(object, "bytes_written", json_integer((json_int_t)run->file_bytes));
        json_object_set_new(object, "has_fences", json_boolean(!run->lacks_fences));
        ctl_print_json(object, run->ctl->output == CTL_JSON);
        return ctl_finish_output(0);
    }
    printf("backup %u: %llu keys, %s of values; %llu changed, %llu gone, %s of values added; "
           "%s written to disk\n",
           number, (unsigned long long)end->keys, units_format_bytes(end->bytes, all),
           (unsigned long long)run->all.added, (unsigned long long)run->all.gone,
           units_format_bytes(run->all.values_size, added),
           units_format_bytes(run->file_bytes, files));
    return ctl_finish_output(0);
}

static int fail_run(struct run *run, int status)
{
    if (run->is_local) {
        return ctl_fail(status, "%s", run->err.text);
    }
    if (status == CAIRN_CANCELLED && follow_is_over()) {
        return ctl_fail(status, "interrupted; the last backup is unchanged, and the next run "
                                "reuses what this one fetched");
    }
    if (status == ERR_UNKNOWN_VERB || status == CAIRN_UNSUPPORTED) {
        return ctl_fail(status, "cannot back up: a node runs a version of Cairn without snapshots; "
                                "upgrade all nodes first");
    }
    return run->outage[0] ? ctl_fail(CAIRN_UNAVAILABLE, "%s", run->outage)
                          : ctl_fail_last(run->ctl, status);
}

/* Returns whether to retry with a new snapshot, after the last snapshot or a node was lost. There
 * is no retry without a majority: no election can help, and the request has already waited for
 * --timeout. */
static bool should_retry(struct run *run, int status)
{
    if (run->is_local || follow_is_over() ||
        (status != CAIRN_SNAPSHOT_LOST && !cairn_error(status)->is_retryable)) {
        return false;
    }
    if (status != CAIRN_SNAPSHOT_LOST && outage_find(run->ctl, status, run->outage)) {
        return false;
    }
    time_t now = time(NULL);
    if (run->end.added > 0) {
        run->until = now + RETRY_S;
    }
    if (status != CAIRN_SNAPSHOT_LOST) {
        usleep(PAUSE_US);
    }
    return now < run->until;
}

/* Writes layers until one snapshot lasts long enough to complete the backup. */
static int take_backup(struct run *run)
{
    int exit_code = 0, status = 0;
    run->until = time(NULL) + RETRY_S;
    do {
        int lock = run->set.lock;
        run->set.lock = -1;
        backup_set_fini(&run->set);
        run->set.lock = lock;
        status = local(run, backup_set_read(&run->set, run->directory, true, &run->err));
        exit_code = status ? 0 : choose_base(run);
        status = status || exit_code ? status : run_once(run);
    } while (exit_code == 0 && status != 0 && should_retry(run, status));
    progress_end(&run->progress);
    if (exit_code || status) {
        return exit_code ? exit_code : fail_run(run, status);
    }
    exit_code = apply_retention(run, run->keep);
    status =
        print_summary(run, run->set.count > 0 ? run->set.layers[run->set.count - 1].number + 1 : 1);
    return exit_code ? exit_code : status;
}

/* Resolves --at. Returns 0 or an exit code. */
static int choose_point(struct run *run)
{
    const char *when = ctl_option(run->ctl, "at");
    int exit_code = when ? past_resolve(run->ctl, when, &run->at) : 0;
    if (exit_code == 0 && run->at.prefix[0]) {
        return ctl_usage("a backup needs all keys, but the snapshot %s has only %s; use `cairn "
                         "export --at %s FILE %s`, or create a snapshot without a prefix",
                         when, run->at.prefix, when, run->at.prefix);
    }
    return exit_code;
}

int ctl_backup(struct ctl *ctl)
{
    struct run *run = calloc(1, sizeof *run);
    if (!run) {
        return ctl_fail(CAIRN_NO_MEMORY, "out of memory");
    }
    run->ctl = ctl;
    run->directory = ctl->argv[0];
    const char *keep = ctl_option(ctl, "keep");
    if (keep && (!units_parse_number(keep, &run->keep) || run->keep == 0)) {
        free(run);
        return ctl_usage("--keep: \"%s\" is not a positive number of backups", keep);
    }
    int exit_code = choose_point(run);
    if (exit_code) {
        free(run);
        return exit_code;
    }
    int status = read_cluster(run);
    if (status) {
        exit_code = ctl_fail_last(ctl, status);
    } else if ((status = backup_set_lock(&run->set, run->directory, &run->err)) != 0) {
        exit_code = ctl_fail(status, "%s", run->err.text);
    } else {
        follow_until_signal();
        progress_begin(&run->progress, "backing up", "keys", count_keys(run->cluster));
        exit_code = take_backup(run);
    }
    if (exit_code == 0 && ctl->is_past_ruled) {
        filter_note_skipped(ctl, span_of(NULL, 0));
    }
    backup_set_fini(&run->set);
    json_decref(run->cluster);
    free(run);
    return exit_code;
}
