/* `cairn backups copy`: runs a program that copies a backup directory, and reports the outcome. The
 * cluster is contacted only afterwards, because the copy matters most when the cluster is down. */
#include "base/level.h"
#include "tools/backup/backup_step.h"
#include "tools/history/ctl_past.h"
#include "tools/protect/helper_program.h"
#include "tools/protect/protect.h"

static int report(struct backup_source *source, const struct backup_set *set, const struct err *err)
{
    const struct backup_layer *newest =
        set->backup_count > 0 ? &set->layers[set->backups[set->backup_count - 1]] : NULL;
    int status = source_load(source, NULL);
    if (status != 0 || source->feature_level < LEVEL_0_5) {
        return status ? status : CAIRN_UNSUPPORTED;
    }
    bool has_time = err->code == 0 && newest && step_is_own(newest, source->cluster_id) &&
                    newest->end.commit_time != 0;
    return source_report(source, has_time ? newest->end.commit_time : BACKUP_TIME_NONE,
                         BACKUP_COPY | (err->code ? BACKUP_FAILED : 0), err);
}

int ctl_backups_copy(struct ctl *ctl)
{
    struct backup_source source = { .ctl = ctl, .directory = ctl->argv[0] };
    struct backup_set set = { .lock = -1 };
    struct err err = { 0 }, unreported;
    const char *every = ctl_option(ctl, "every");
    if (every && !past_parse_period("--every", every, &source.every_us)) {
        return CTL_USAGE_EXIT;
    }
    source_name(&source);
    size_t size = strlen(source.name);
    snprintf(source.name + size, sizeof source.name - size, PROTECT_COPY_INFIX "%s", ctl->argv[1]);
    /* The set's shared lock keeps its files there while they are copied. */
    if (backup_set_read(&set, source.directory, false, &err) == 0) {
        const char **arguments = (const char **)mem_zalloc((size_t)ctl->argc * sizeof *arguments);
        memcpy((void *)arguments, (void *)(ctl->argv + 2),
               (size_t)(ctl->argc - 2) * sizeof *arguments);
        helper_program_run(arguments, stderr, &err);
        mem_free((void *)arguments);
    }
    if (source_describe_error(&source, report(&source, &set, &err), &unreported) != 0) {
        ctl_warn("cannot report the copy to the cluster: %s", unreported.text);
    }
    backup_set_fini(&set);
    return err.code ? ctl_fail(err.code, "cannot copy to %s: %s", ctl->argv[1], err.text) : 0;
}
