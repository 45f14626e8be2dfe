/* See backup_source.h. */
#include "tools/backup/backup_source.h"

#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/mem.h"
#include "cluster/backup_report.h"
#include "health/cluster_view.h"
#include "health/standby_lag.h"
#include "tools/cli/mount_path.h"

enum { ID_AT = BACKUP_SNAPSHOT_ID_AT, SHORT_TIMEOUT_MS = 2000 };
/* Partitions lift an exclusion a little after the catalog. */
enum { LIFTING_US = 10 * 1000 * 1000 };

static void parse_cluster_id(const char *text, uint8_t id[16])
{
    for (size_t i = 0; i < 16 && strlen(text) >= 2 * (i + 1); i++) {
        char digits[3] = { text[2 * i], text[2 * i + 1], 0 };
        id[i] = (uint8_t)strtoul(digits, NULL, 16);
    }
}

int source_load(struct backup_source *source, bool *is_standby)
{
    char *text;
    int status = cairn_status_json(ctl_open(source->ctl), NULL, &text);
    if (status) {
        return status;
    }
    json_t *cluster = json_loads(text, 0, NULL);
    free(text);
    parse_cluster_id(cluster_text(cluster, "cluster_id"), source->cluster_id);
    snprintf(source->cluster_name, sizeof source->cluster_name, "%s",
             cluster_text(cluster, "cluster_name"));
    source->key_estimate = (uint64_t)cluster_count_keys(cluster);
    json_t *standby = standby_lag_describe(cluster);
    if (is_standby) {
        *is_standby = standby != NULL;
    }
    json_decref(standby);
    json_decref(cluster);
    return 0;
}

int source_identify(struct backup_source *source)
{
    bool is_standby = false;
    int status = source_load(source, &is_standby);
    if (is_standby) {
        ctl_warn("this cluster is a standby, so the backup will lack its source's users, fences, "
                 "history rules and schedules; back up the source, or copy its backup directory");
    }
    return status;
}

/* Like realpath, but the last component may be missing. */
static char *resolve(const char *path)
{
    char *resolved = realpath(path, NULL);
    if (resolved) {
        return resolved;
    }
    char *above = mem_strdup(path), *last = mem_strdup(path);
    char *parent = realpath(dirname(above), NULL);
    if (parent && asprintf(&resolved, "%s/%s", parent[1] ? parent : "", basename(last)) < 0) {
        resolved = NULL;
    }
    free(parent);
    mem_free(last);
    mem_free(above);
    return resolved;
}

void source_name(struct backup_source *source)
{
    enum { PATH_SHOWN = BACKUP_NAME_BYTES_MAX - HOST_NAME_MAX - 1 };
    char host[HOST_NAME_MAX + 1] = "";
    char *resolved = resolve(source->directory);
    const char *path = resolved ? resolved : source->directory;
    size_t size = strlen(path);
    gethostname(host, HOST_NAME_MAX);
    source->tag = hash_crc32c(hash_crc32c(0, host, strlen(host)), path, size);
    /* Long paths differ at their ends. */
    snprintf(source->name, sizeof source->name, "%s:%.*s", host, PATH_SHOWN,
             path + (size > PATH_SHOWN ? size - PATH_SHOWN : 0));
    free(resolved);
}

int source_check_directory(const struct backup_source *source, struct err *err)
{
    struct mountinfo table;
    struct mount_path found;
    char id[2 * sizeof source->cluster_id + 1];
    uint8_t mounted[sizeof source->cluster_id] = { 0 };
    char *inside = mem_printf("%s/.", source->directory);
    mountinfo_init(&table);
    if (mount_path_find(&table, inside, &found) != MOUNT_PATH_ELSEWHERE &&
        mount_path_cluster(found.mount, id, sizeof id)) {
        parse_cluster_id(id, mounted);
    }
    mountinfo_fini(&table);
    mem_free(inside);
    return memcmp(mounted, source->cluster_id, sizeof mounted) != 0
               ? 0
               : err_set(err, ERR_FAILED,
                         "%s is on a mount of the cluster itself, so a backup there would be lost "
                         "with the cluster; use a directory on another disk",
                         source->directory);
}

static void format_name(const struct backup_source *source, uint64_t layer_id,
                        char out[SOURCE_SNAPSHOT_NAME_BYTES])
{
    snprintf(out, SOURCE_SNAPSHOT_NAME_BYTES, BACKUP_SNAPSHOT_PREFIX "%08" PRIx32 "-%016" PRIx64,
             source->tag, layer_id);
}

int source_create_snapshot(const struct backup_source *source, uint64_t layer_id,
                           struct source_snapshot *out)
{
    struct cairn_history_report *report = NULL;
    format_name(source, layer_id, out->name);
    int status = snapshot_create_expiring(ctl_open(source->ctl), out->name, span_of(NULL, 0),
                                          source->life_us, &report);
    if (status == 0) {
        out->time = report->time;
        out->date_us = report->snapshot_count > 0 ? report->snapshots[0].created_us : 0;
        free(report);
    }
    return status;
}

int source_list(const struct backup_source *source, struct cairn_history_report **out)
{
    const struct cairn_rules_options options = { .is_unmeasured = true };
    return cairn_history_rules(ctl_open(source->ctl), &options, out);
}

static void remove_named(const struct backup_source *source, const char *name, uint32_t timeout_ms)
{
    struct cairn_history_report *report = NULL;
    const struct cairn_history_request request = { .verb = CAIRN_HISTORY_SNAPSHOT_REMOVE,
                                                   .name = name,
                                                   .timeout_ms = timeout_ms };
    if (cairn_history_call(ctl_open(source->ctl), &request, &report) == 0) {
        free(report);
    }
}

static bool is_unanswered(int status)
{
    return status != 0 && (cairn_error(status)->is_retryable || status == CAIRN_UNKNOWN_OUTCOME);
}

void source_remove_snapshot(const struct backup_source *source,
                            const struct source_snapshot *snapshot, int status)
{
    if (snapshot->name[0]) {
        remove_named(source, snapshot->name, is_unanswered(status) ? SHORT_TIMEOUT_MS : 0);
    }
}

int source_keep_only(const struct backup_source *source, uint64_t layer_id, uint64_t time,
                     struct source_snapshot *out)
{
    struct cairn_history_report *report;
    char wanted[SOURCE_SNAPSHOT_NAME_BYTES];
    *out = (struct source_snapshot){ 0 };
    int status = source_list(source, &report);
    if (status != 0) {
        return status;
    }
    format_name(source, layer_id, wanted);
    for (size_t i = 0; i < report->snapshot_count; i++) {
        const struct cairn_named_snapshot *found = &report->snapshots[i];
        if (strlen(found->name) != strlen(wanted) || found->prefix_size != 0) {
            continue;
        }
        /* The tag differs if the directory has been moved. */
        if (layer_id != 0 && found->time == time &&
            strcmp(found->name + ID_AT, wanted + ID_AT) == 0) {
            memcpy(out->name, found->name, strlen(wanted) + 1);
            out->time = time;
        } else if (strncmp(found->name, wanted, ID_AT) == 0) {
            remove_named(source, found->name, 0);
        }
    }
    free(report);
    return 0;
}

int source_check_snapshots(const struct backup_source *source,
                           const struct source_snapshot *snapshots, size_t count)
{
    struct cairn_history_report *report;
    int status = source_list(source, &report);
    if (status != 0) {
        return status;
    }
    for (size_t i = 0; i < count; i++) {
        bool is_there = snapshots[i].name[0] == '\0';
        for (size_t j = 0; j < report->snapshot_count && !is_there; j++) {
            is_there = report->snapshots[j].time == snapshots[i].time &&
                       strcmp(report->snapshots[j].name, snapshots[i].name) == 0;
        }
        status = is_there ? status : CAIRN_SNAPSHOT_LOST;
    }
    free(report);
    return status;
}

int source_find_record(const struct backup_source *source, struct backup_record *out)
{
    struct cairn_history_report *report;
    *out = (struct backup_record){ 0 };
    int status = source_list(source, &report);
    if (status != 0) {
        return status;
    }
    const struct history_extras *extras = history_extras_of(report);
    for (size_t i = 0; i < extras->backup_count; i++) {
        const struct backup_record *record = &extras->backups[i];
        bool has_no_backup = record->time == BACKUP_TIME_NONE && record->troubles != 0 &&
                             !(record->troubles & BACKUP_DAMAGED);
        if (strcmp(record->name, source->name) == 0 && !has_no_backup) {
            *out = *record;
            out->name = out->user = out->cause = NULL;
        }
    }
    free(report);
    return 0;
}

int source_has_exclusions(const struct backup_source *source, bool *out)
{
    struct cairn_history_report *report;
    *out = false;
    if (!source->ctl->is_past_ruled) {
        return 0;
    }
    int status = source_list(source, &report);
    if (status != 0) {
        return status;
    }
    for (size_t i = 0; i < report->rule_count; i++) {
        const struct cairn_rule_details *rule = cairn_rule_details(report, i);
        *out |= rule->filter.exclusion_count > 0 || source->past_us < rule->lifted_us + LIFTING_US;
    }
    free(report);
    return 0;
}

int source_report(const struct backup_source *source, uint64_t time, uint32_t troubles,
                  const struct err *cause)
{
    return source_report_until(source, time, 0, troubles, cause);
}

int source_report_until(const struct backup_source *source, uint64_t time, uint64_t until,
                        uint32_t troubles, const struct err *cause)
{
    _Static_assert(sizeof cause->text <= BACKUP_CAUSE_BYTES_MAX + 1, "every error fits");
    int code = cause && (troubles & BACKUP_FAILED) ? cause->code : 0;
    const struct backup_record record = { .name = source->name,
                                          .time = time,
                                          .unchanged_until = until,
                                          .every_us = source->every_us,
                                          .troubles = troubles,
                                          .cause = cause && cause->code ? cause->text : "" };
    return backup_record_send(ctl_open(source->ctl), &record,
                              is_unanswered(code) ? SHORT_TIMEOUT_MS : 0);
}

void source_expect_backup(struct ctl *ctl, const char *directory)
{
    struct backup_source source = { .ctl = ctl, .directory = directory };
    source_name(&source);
    (void)source_report(&source, BACKUP_TIME_NONE, BACKUP_MISSING, NULL);
}

int source_describe_error(const struct backup_source *source, int status, struct err *err)
{
    if (status == 0) {
        return 0;
    }
    const char *text = cairn_last_error(ctl_open(source->ctl)), *plain = cairn_error(status)->text;
    return err_set(err, status, "%s", strncmp(text, plain, strlen(plain)) == 0 ? text : plain);
}
