/* `cairn backups list` and `forget`: what the cluster remembers of its backups
 * (request/history/verb_history_backups.c). Neither command touches a backup's files. */
#include "tools/history/ctl_backups.h"

#include <stdlib.h>

#include "health/cluster_view.h"
#include "tools/history/ctl_past.h"

enum { NAME_TEXT_BYTES = 4 * BACKUP_NAME_BYTES_MAX + 1 };

json_t *backups_json(const struct backup_record *backup)
{
    json_t *object = json_object();
    ctl_json_bytes(object, "name", backup->name, strlen(backup->name));
    ctl_json_bytes(object, "user", backup->user, strlen(backup->user));
    json_object_set_new(object, "state_at",
                        backup->time == BACKUP_TIME_NONE ? json_null()
                                                         : past_json_date(backup->state_us));
    json_object_set_new(object, "reported_at", past_json_date(backup->reported_us));
    json_object_set_new(object, "every_ms",
                        backup->every_us ? json_integer((json_int_t)(backup->every_us / 1000))
                                         : json_null());
    json_object_set_new(object, "silent", json_boolean(backup->is_silent));
    json_object_set_new(object, "damaged", json_boolean(backup->troubles & BACKUP_DAMAGED));
    json_object_set_new(object, "unmerged", json_boolean(backup->troubles & BACKUP_UNMERGED));
    json_object_set_new(object, "missing", json_boolean(backup->troubles & BACKUP_MISSING));
    json_object_set_new(object, "restore", json_boolean(backup->troubles & BACKUP_RESTORING));
    json_object_set_new(object, "failed", json_boolean(backup->troubles & BACKUP_FAILED));
    json_object_set_new(object, "copy", json_boolean(backup->troubles & BACKUP_COPY));
    ctl_json_bytes(object, "cause", backup->cause, strlen(backup->cause));
    return object;
}

void backups_print(const struct history_extras *extras)
{
    printf("%-20s  %-20s %6s  %s\n", "STATE", "REPORTED", "EVERY", "NAME");
    for (size_t i = 0; i < extras->backup_count; i++) {
        const struct backup_record *backup = &extras->backups[i];
        char state[PAST_DATE_BYTES], reported[PAST_DATE_BYTES], every[PAST_DURATION_BYTES];
        char name[NAME_TEXT_BYTES];
        printf("%-20s  %-20s %6s  %s%s%s%s%s%s\n",
               backup->time == BACKUP_TIME_NONE ? "none" : past_date(backup->state_us, state),
               past_date(backup->reported_us, reported),
               backup->every_us ? past_duration(backup->every_us, every) : "-",
               ctl_escape(backup->name, strlen(backup->name), name, sizeof name),
               backup->is_silent ? "  (silent: its report is overdue)" : "",
               backup->troubles & BACKUP_DAMAGED ? "  (its newest backup is damaged or lost)" : "",
               backup->troubles & BACKUP_UNMERGED ? "  (it cannot be pruned)" : "",
               backup->troubles & BACKUP_MISSING ? "  (the cluster was restored from it)" : "",
               backup->troubles & BACKUP_RESTORING ? "  (unfinished restore)" : "");
        if (backup->cause[0]) {
            printf("  failed: %s\n",
                   ctl_escape(backup->cause, strlen(backup->cause), name, sizeof name));
        }
    }
}

static void add_cause(json_t *cluster, const struct backup_record *backup)
{
    char name[NAME_TEXT_BYTES], cause[4 * BACKUP_CAUSE_BYTES_MAX + 1];
    const char *member = backup->troubles & BACKUP_FAILED ? "backups_failed" : "backups_unmerged";
    const char *others = json_string_value(json_object_get(cluster, member));
    ctl_escape(backup->name, strlen(backup->name), name, sizeof name);
    ctl_escape(backup->cause, strlen(backup->cause), cause, sizeof cause);
    json_object_set_new(cluster, member,
                        json_sprintf("%s (%s: %s)", others ? others : "", name, cause));
}

void backups_add_causes(struct ctl *ctl, json_t *cluster)
{
    const json_t *control = json_array_get(json_object_get(cluster, "partitions"), 0);
    const json_t *counters =
        json_object_get(cluster_node(cluster, cluster_text(control, "primary")), "counters");
    struct cairn_rules_options options = { .is_unmeasured = true };
    struct cairn_history_report *report;
    bool has_causes =
        cluster_number(counters, "backups_failed") || cluster_number(counters, "backups_unmerged");
    if (!has_causes || cairn_history_rules(ctl_open(ctl), &options, &report) != 0) {
        return;
    }
    json_int_t silent = 0;
    for (size_t i = 0; i < history_extras_of(report)->backup_count; i++) {
        const struct backup_record *backup = &history_extras_of(report)->backups[i];
        silent += backup->is_silent && (backup->troubles & BACKUP_FAILED);
        if (backup->cause[0]) {
            add_cause(cluster, backup);
        }
    }
    json_object_set_new(cluster, "silent_failures", json_integer(silent));
    free(report);
}

int ctl_backups_list(struct ctl *ctl)
{
    struct cairn_rules_options options = { .is_unmeasured = true };
    struct cairn_history_report *report;
    int status = cairn_history_rules(ctl_open(ctl), &options, &report);
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    const struct history_extras *extras = history_extras_of(report);
    if (ctl_is_json(ctl)) {
        uint64_t count = 0;
        for (size_t i = 0; i < extras->backup_count; i++) {
            past_json_add(ctl, backups_json(&extras->backups[i]), &count);
        }
        past_json_end(ctl, count);
    } else if (extras->backup_count > 0) {
        backups_print(extras);
    } else {
        puts("no backup has reported, or you are neither an administrator nor a backup user");
    }
    free(report);
    return 0;
}

int ctl_backups_forget(struct ctl *ctl)
{
    const char *name = ctl->argv[0];
    char shown[NAME_TEXT_BYTES];
    int status = backup_record_forget(ctl_open(ctl), name);
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    if (ctl_is_json(ctl)) {
        json_t *object = json_object();
        ctl_json_bytes(object, "forgotten", name, strlen(name));
        ctl_print_json(object, false);
    } else {
        printf("forgot the backup %s; its files are untouched\n",
               ctl_escape(name, strlen(name), shown, sizeof shown));
    }
    return 0;
}
