/* What `cairn protect` prints: the cluster's backups and copies, the prefixes that have history, and
 * the old series in this machine's backup directories. */
#include <stdlib.h>

#include "base/units.h"
#include "health/cluster_view.h"
#include "tools/backup/backup_base.h"
#include "tools/backup/backup_io.h"
#include "tools/backup/backup_step.h"
#include "tools/history/ctl_backups.h"
#include "tools/history/ctl_past.h"
#include "tools/protect/protect.h"

/* Returns an object with the bytes of each other cluster's series. */
static json_t *measure_old_series(const struct backup_source *source, const char *directory)
{
    struct backup_set set = { .lock = -1 };
    struct err err;
    json_t *sizes = json_object();
    if (backup_set_read(&set, directory, true, &err) != 0) {
        ctl_warn("cannot look for old series: %s", err.text);
    }
    for (size_t i = 0; i < set.count; i++) {
        const struct backup_layer *layer = &set.layers[i];
        char name[SERIES_CLUSTER_BYTES],
            *path = layer_keys_path(directory, backup_layer_name(layer));
        struct stat keys;
        if (layer->head.id != 0 && !step_is_own(layer, source->cluster_id) &&
            backup_io_stat(path, &keys) == 0) {
            base_format_series(layer->head.cluster_id, name);
            json_int_t bytes = keys.st_size + (json_int_t)layer->end.values_size;
            json_object_set_new(sizes, name, json_integer(cluster_number(sizes, name) + bytes));
        }
        mem_free(path);
    }
    backup_set_fini(&set);
    return sizes;
}

/* Returns an object with those sizes for each directory. */
static json_t *find_old_series(const struct backup_source *source,
                               const struct history_extras *extras)
{
    json_t *all = json_object();
    size_t host_size = strcspn(source->name, ":") + 1;
    for (size_t i = 0; i < extras->backup_count; i++) {
        const struct backup_record *backup = &extras->backups[i];
        if (!(backup->troubles & (BACKUP_COPY | BACKUP_RESTORING)) &&
            backup->time != BACKUP_TIME_NONE &&
            strncmp(backup->name, source->name, host_size) == 0) {
            const char *directory = backup->name + host_size;
            json_object_set_new(all, directory, measure_old_series(source, directory));
        }
    }
    return all;
}

static void print_backups(const struct history_extras *extras)
{
    bool is_followed = false, is_copied = false;
    for (size_t i = 0; i < extras->backup_count; i++) {
        const struct backup_record *backup = &extras->backups[i];
        is_copied |= (backup->troubles & BACKUP_COPY) != 0;
        is_followed |= backup->every_us != 0 && !backup->is_silent &&
                       !(backup->troubles & ~(uint32_t)BACKUP_UNMERGED);
    }
    puts(is_followed ? "All keys are backed up continuously, up to the time under STATE."
                     : "No continuous backup works. Start one: sudo cairn protect DIR");
    if (extras->backup_count > 0) {
        backups_print(extras);
    }
    if (!is_copied) {
        puts("There is no off-site copy. Add one: sudo cairn protect DIR --offsite REMOTE");
    }
}

static void print_text(const struct cairn_history_report *report, json_t *old_series)
{
    char period[PAST_DURATION_BYTES], size[UNITS_TEXT_BYTES], prefix[200];
    const char *directory, *series;
    json_t *sizes, *bytes;
    print_backups(history_extras_of(report));
    for (size_t i = 0; i < report->rule_count; i++) {
        const struct cairn_history_rule *rule = &report->rules[i];
        printf("History is kept under \"%s\" for up to %s.\n",
               ctl_escape(rule->prefix, rule->prefix_size, prefix, sizeof prefix),
               past_duration(rule->keep_us, period));
    }
    if (report->rule_count == 0) {
        puts("No history is kept, so `cairn undo` has none. Keep it: cairn history keep PREFIX "
             "--for 30d");
    }
    json_object_foreach(old_series, directory, sizes)
    {
        json_object_foreach(sizes, series, bytes)
        {
            printf("The earlier series %s takes %s, and never expires. To free that, protect a "
                   "new directory, and later delete %s.\n",
                   series, units_format_bytes((uint64_t)json_integer_value(bytes), size),
                   directory);
        }
    }
}

static void print_json(const struct ctl *ctl, const struct cairn_history_report *report,
                       json_t *old_series)
{
    json_t *backups = json_array();
    for (size_t i = 0; i < history_extras_of(report)->backup_count; i++) {
        json_array_append_new(backups, backups_json(&history_extras_of(report)->backups[i]));
    }
    ctl_print_json(json_pack("{s:o, s:I, s:O}", "backups", backups, "history_rules",
                             (json_int_t)report->rule_count, "old_series_bytes", old_series),
                   ctl->output == CTL_JSON);
}

int protect_print_status(struct ctl *ctl)
{
    struct backup_source source = { .ctl = ctl, .directory = "/" };
    struct cairn_history_report *report = NULL;
    bool has_users;
    int exit_code = protect_find_users(ctl, &has_users); /* other users would see no backups */
    if (exit_code) {
        return exit_code;
    }
    source_name(&source);
    int status = source_load(&source, NULL);
    status = status ? status : source_list(&source, &report);
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    json_t *old_series = find_old_series(&source, history_extras_of(report));
    if (ctl_is_json(ctl)) {
        print_json(ctl, report, old_series);
    } else {
        print_text(report, old_series);
    }
    json_decref(old_series);
    free(report);
    return ctl_finish_output(0);
}
