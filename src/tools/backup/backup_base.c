/* See backup_base.h. */
#include "tools/backup/backup_base.h"

#include <errno.h>
#include <fcntl.h>
#include <time.h>

#include "base/cluster_tag.h"
#include "base/mem.h"
#include "tools/backup/backup_io.h"
#include "tools/backup/backup_small_file.h"
#include "tools/backup/backup_verify.h"
#include "tools/transfer/local_file.h"
#include "tools/watch/ctl_follow.h"

enum {
    STEP_BYTES = 1 << 20,
    /* --follow reads a step for each such part of its interval: 4 MiB per second. */
    STEP_EVERY_US = 250 * 1000,
    /* On a slow disk, it stops after this fraction of the interval. */
    READING_SHARE = 10,
    VERDICT_TIMEOUT_MS = 3000, /* `cairn verify` is often run because the cluster is gone */
};

static bool is_own(const struct backup_source *source, const struct backup_layer *layer)
{
    return memcmp(layer->head.cluster_id, source->cluster_id, sizeof source->cluster_id) == 0;
}

/* B3. The last layer may be the recorded one if it is unreadable or has no commit time. Layers of
 * other clusters count, because a recovered cluster has a new id but its old records. A record of
 * damage has the time of the backup before the damage, so a further layer must exist. */
static bool has_lost(const struct backup_set *set, const struct backup_record *record)
{
    for (size_t i = 0; i < set->count; i++) {
        const struct backup_layer *layer = &set->layers[i];
        bool is_last = i + 1 == set->count;
        bool is_unknown = layer->err.code != 0 || layer->end.commit_time == 0;
        uint64_t least = record->time + (is_last && (record->troubles & BACKUP_DAMAGED));
        if ((is_unknown && is_last) || layer->end.commit_time >= least) {
            return false;
        }
    }
    return record->time != 0;
}

/* --- Reports */

static void report_restorable(const struct backup_base *base, const struct backup_source *source,
                              uint32_t troubles, const struct err *cause)
{
    (void)source_report(source, base->restorable ? base->restorable : BACKUP_TIME_NONE,
                        troubles | (base->is_damaged ? BACKUP_DAMAGED : 0), cause);
}

void base_report_failure(const struct backup_base *base, const struct backup_source *source,
                         const struct err *failure, const struct err *merge)
{
    report_restorable(base, source, BACKUP_FAILED | (merge->code ? BACKUP_UNMERGED : 0), failure);
}

int base_report(struct backup_base *base, const struct backup_source *source,
                const struct cycle_result *result, const struct err *merge)
{
    uint64_t time = result->end.commit_time;
    struct backup_record record = { 0 };
    bool may_be_marked = source->every_us != 0 && !base->is_damaged; /* during the cycle: B4 */
    int status = may_be_marked ? source_find_record(source, &record) : 0;
    if (status != 0 || (record.troubles & BACKUP_DAMAGED)) {
        return status;
    }
    status = source_report_until(source, time, result->unchanged_until,
                                 merge->code ? BACKUP_UNMERGED : 0, merge);
    base->restorable = time;
    base->is_damaged &= status != 0;
    return status;
}

static void report_damage(struct backup_base *base, const struct backup_source *source,
                          uint64_t restorable)
{
    base->is_damaged = true;
    base->restorable = restorable;
    report_restorable(base, source, 0, NULL);
}

static void replace(struct backup_base *base, const struct backup_source *source,
                    const char *reason, uint64_t restorable)
{
    ctl_warn("%s; taking a full backup (`cairn verify` lists the damaged ones)", reason);
    base->needs_full = true;
    report_damage(base, source, restorable);
}

void base_replace(struct backup_base *base, const struct backup_source *source, const char *reason)
{
    replace(base, source, reason, 0);
}

void base_report_lost(struct backup_base *base, const struct backup_source *source)
{
    report_damage(base, source, 0);
}

/* Lists the directory again, because the record may be that of a backup that is newer than `set`. */
static bool is_still_lost(const struct backup_set *set, const struct backup_record *record)
{
    struct backup_set now = { .lock = -1 };
    struct err err = { 0 };
    bool is_lost = backup_set_read(&now, set->directory, true, &err) == 0 && has_lost(&now, record);
    backup_set_fini(&now);
    return is_lost;
}

/* ctl_open exits if, for example, a certificate file is missing. */
static bool can_open(const struct ctl *ctl)
{
    char text[256];
    struct cairn *cairn = NULL;
    struct cairn_options options = { .endpoints = ctl->endpoints, .program = "cairn" };
    if (ctl_open_handle(ctl, &options, &cairn, text) != 0) {
        return false;
    }
    cairn_close(cairn);
    return true;
}

bool base_report_verdict(struct ctl *ctl, const char *directory, const struct backup_set *set,
                         const bool *is_bad)
{
    struct backup_source source = { .ctl = ctl, .directory = directory };
    struct backup_record record;
    if (!ctl->has_endpoints || !can_open(ctl)) {
        return false;
    }
    ctl->timeout_ms = VERDICT_TIMEOUT_MS;
    source_name(&source);
    if (source_load(&source, NULL) != 0 || source_find_record(&source, &record) != 0 ||
        record.time == 0) {
        return false;
    }
    bool is_lost = set->count > 0 && has_lost(set, &record) && is_still_lost(set, &record);
    size_t good = set->count; /* the newest good backup of the present */
    bool is_newest = true;
    while (good-- > 0) {
        const struct backup_layer *layer = &set->layers[good];
        if (!is_bad[good] && is_own(&source, layer) && layer->end.is_complete &&
            !layer->end.is_past) {
            break;
        }
        is_newest &= !is_bad[good] || (layer->head.id != 0 && !is_own(&source, layer));
    }
    if (is_newest && set->count > 0 && !is_lost) {
        return false;
    }
    uint64_t time = good < set->count ? set->layers[good].end.commit_time : 0;
    source.every_us = record.every_us;
    if (source_report(&source, time ? time : BACKUP_TIME_NONE, BACKUP_DAMAGED, NULL) == 0) {
        ctl_warn("the cluster now knows that its newest backup in %s cannot be restored",
                 directory);
    }
    return is_lost;
}

/* --- Damage */

/* A file of the base can vanish after the set has been read. */
static bool is_damage(int code)
{
    return code == ERR_CORRUPT || code == ERR_NOT_FOUND;
}

/* Returns the commit time of the last backup before set->layers[at] in the same chain, or 0. An
 * earlier chain does not count, because it may have been replaced for damage too. */
static uint64_t find_time_before(const struct backup_set *set, size_t at)
{
    size_t first;
    for (; at > 0; at--) {
        const struct backup_layer *layer = &set->layers[at], *before = layer - 1;
        if (layer->head.is_full || layer->head.before != before->head.id) {
            break;
        }
        if (before->end.is_complete && !before->end.lacks_keys &&
            backup_set_chain(set, at - 1, &first, NULL) == 0) {
            return before->end.commit_time;
        }
    }
    return 0;
}

/* Reads on in the layers from `first` (B2). A pass ends with the layer that was the last at its
 * start, or a busy cluster would never let it end. *at is the layer of an error. */
static int reread(struct backup_base *base, const struct backup_source *source,
                  const struct backup_set *set, size_t first, size_t *at, struct err *err)
{
    bool is_whole = source->every_us == 0;
    uint64_t until_us = backup_io_monotonic_us() + source->every_us / READING_SHARE;
    uint64_t done = 0, most = source->every_us / STEP_EVERY_US * STEP_BYTES;
    if (base->pass_end < set->layers[first].number) {
        base->pass_end = set->layers[set->count - 1].number;
        base->name = (struct layer_name){ 0 };
    }
    for (*at = first; *at < set->count && base->name.number <= base->pass_end;) {
        struct layer_name name = backup_layer_name(&set->layers[*at]);
        if (name.number < base->name.number) {
            (*at)++;
            continue;
        }
        if (follow_is_over() ||
            (!is_whole && done > 0 && (done >= most || backup_io_monotonic_us() >= until_us))) {
            return 0;
        }
        bool is_same = name.number == base->name.number && name.first == base->name.first;
        uint64_t from = base->position = is_same ? base->position : 0;
        int more = backup_verify_part(set, *at, &base->position, STEP_BYTES, err);
        if (more < 0) {
            return more;
        }
        done += base->position - from;
        base->name = more ? name : (struct layer_name){ 0, name.number + 1 };
        base->position = more ? base->position : 0;
    }
    base->pass_end = 0;
    return 0;
}

static int check_layers(struct backup_base *base, const struct backup_source *source,
                        const struct backup_set *set, struct err *err)
{
    size_t first = 0, at = set->count - 1;
    int code = backup_set_chain(set, at, &first, err);
    base->length = set->count - first;
    if (code == 0 && (source->every_us != 0 || !base->is_checked)) {
        code = reread(base, source, set, first, &at, err);
    }
    if (!is_damage(code)) {
        return code;
    }
    replace(base, source, err->text, find_time_before(set, at));
    *err = (struct err){ 0 };
    return 0;
}

/* --- Series */

enum { LINE_BYTES = sizeof "3f9a12c4-20260131T120000Z-07be\n" - 1 };

const char *base_format_series(const uint8_t cluster_id[16], char out[SERIES_CLUSTER_BYTES])
{
    return cluster_tag_format(cluster_id, out);
}

static bool is_series(const uint8_t cluster_id[16], const char *series)
{
    char name[SERIES_CLUSTER_BYTES];
    return series && strcmp(base_format_series(cluster_id, name), series) == 0;
}

static bool has_word(const char *path, const char *cluster)
{
    char line[LINE_BYTES + 2] = "";
    int fd = backup_io_open(path, O_RDONLY);
    if (fd < 0) {
        return false;
    }
    ssize_t size = backup_io_pread(fd, line, LINE_BYTES + 1, 0);
    backup_io_close(fd);
    return size == LINE_BYTES && strspn(line, "0123456789abcdef-TZ") == LINE_BYTES - 1 &&
           strncmp(line, cluster, strlen(cluster)) == 0;
}

static int write_word(const char *path, const char *cluster, struct err *err)
{
    char date[20], line[64];
    uint64_t random = 0;
    struct tm now;
    time_t now_s = (time_t)(backup_io_wall_us() / 1000000);
    int code = layer_new_id(&random, err);
    if (code != 0) {
        return code;
    }
    strftime(date, sizeof date, "%Y%m%dT%H%M%SZ", gmtime_r(&now_s, &now));
    snprintf(line, sizeof line, "%s-%s-%04x\n", cluster, date, (unsigned)(random & 0xffff));
    return small_file_replace(path, span_of(line, LINE_BYTES), true, err);
}

/* Gives the file `series` a new word unless it has one of this cluster. The commit of the next layer
 * syncs the directory. */
static int continue_series(const char *directory, const uint8_t cluster_id[16], struct err *err)
{
    char cluster[SERIES_CLUSTER_BYTES];
    char *path = mem_printf("%s/series", directory);
    base_format_series(cluster_id, cluster);
    int code = has_word(path, cluster) ? 0 : write_word(path, cluster, err);
    mem_free(path);
    return code;
}

/* Removes the file `series`, which also works on a full disk. */
static int end_series(const char *directory, struct err *err)
{
    char *path = mem_printf("%s/series", directory);
    bool is_gone = backup_io_unlink(path) == 0 || errno == ENOENT;
    int code = is_gone ? 0 : local_file_fail(err, path, "removing");
    mem_free(path);
    return code;
}

/* Whether set->backups[at] is its cluster's newest backup. */
static bool is_newest_of_series(const struct backup_set *set, size_t at)
{
    const struct layer_head *head = &set->layers[set->backups[at]].head;
    for (size_t i = at + 1; i < set->backup_count; i++) {
        if (memcmp(set->layers[set->backups[i]].head.cluster_id, head->cluster_id,
                   sizeof head->cluster_id) == 0) {
            return false;
        }
    }
    return true;
}

void base_name_other_series(const struct backup_set *set, const uint8_t cluster_id[16])
{
    for (size_t i = set->backup_count; i-- > 0;) {
        const struct backup_layer *layer = &set->layers[set->backups[i]];
        const struct layer_head *head = &layer->head;
        char cluster[SERIES_CLUSTER_BYTES], when[40];
        if (memcmp(head->cluster_id, cluster_id, sizeof head->cluster_id) == 0 ||
            !is_newest_of_series(set, i)) {
            continue;
        }
        ctl_format_time((int64_t)layer->end.snapshot_us, when);
        ctl_warn("%s also holds a series of backups of another cluster (%s); its newest has %llu "
                 "keys of %s, and `cairn restore --at %u` chooses it",
                 set->directory, base_format_series(head->cluster_id, cluster),
                 (unsigned long long)layer->end.keys, when, layer->number);
    }
}

const struct backup_layer *base_find_foreign(const struct backup_source *source,
                                             const struct backup_set *set)
{
    for (size_t i = set->count; i-- > 0;) {
        if (set->layers[i].head.id != 0) {
            return is_own(source, &set->layers[i]) ? NULL : &set->layers[i];
        }
    }
    return NULL;
}

static int check_series(struct backup_base *base, const struct backup_source *source,
                        const struct backup_set *set, const struct backup_record *record,
                        struct err *err)
{
    const struct backup_layer *foreign = base_find_foreign(source, set);
    base->needs_full |= foreign && is_series(source->cluster_id, source->new_series);
    bool is_lost = has_lost(set, record);
    int code = !foreign && (is_lost || set->count == 0) ? end_series(set->directory, err) : 0;
    if (is_lost && !base->is_damaged) {
        ctl_warn("%s no longer holds the last backup that this cluster wrote there%s; keep any "
                 "copy of the directory",
                 set->directory, foreign ? "" : ", so a new series begins");
        base_report_lost(base, source);
    }
    if (foreign && !base->needs_full) {
        return err_set(err, ERR_FAILED,
                       "%s holds backups of another cluster (%s); restore from it first if you "
                       "need them, and use --full to back up this cluster there too (for the "
                       "service: cairn protect DIR --new-series)",
                       set->directory, foreign->head.cluster_name);
    }
    if (foreign && !base->is_checked) {
        ctl_warn("starting a new series of backups, which `cairn restore` will choose from now on");
        base_name_other_series(set, source->cluster_id);
    }
    return code;
}

int base_check(struct backup_base *base, const struct backup_source *source,
               const struct backup_set *set, struct cycle_result *result)
{
    struct err *err = &result->err;
    struct backup_record record;
    *result = (struct cycle_result){ 0 };
    int code = source_find_record(source, &record);
    if (code != 0) {
        return source_describe_error(source, code, err);
    }
    base->length = 0;
    base->restorable = base->is_damaged ? base->restorable : record.time;
    code = base->is_checked ? 0 : source_check_directory(source, err);
    code = code ? code : check_series(base, source, set, &record, err);
    base->needs_full |= set->count == 0;
    code = code || base->needs_full ? code : check_layers(base, source, set, err);
    if (code == 0 && (record.troubles & BACKUP_DAMAGED) && !base->is_damaged) { /* B4 */
        base->is_damaged = true;
        if (!base->needs_full) {
            replace(base, source, "the newest backup was reported as damaged", record.time);
        }
    }
    code = code ? code : continue_series(set->directory, source->cluster_id, err);
    base->is_checked |= code == 0;
    result->is_local = code != 0;
    return code;
}

int base_run_cycle(struct backup_base *base, const struct backup_source *source,
                   const struct backup_set *set, struct cycle_result *result)
{
    bool is_full = base->needs_full;
    int status = cycle_run(source, set, is_full, base->idle, result);
    base->needs_full &= result->file_bytes == 0;
    if (is_damage(status) && result->is_local && !is_full) {
        status = ERR_CORRUPT;
        base_replace(base, source, result->err.text);
    }
    return status;
}
