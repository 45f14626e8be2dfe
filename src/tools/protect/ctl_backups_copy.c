/* `cairn backups copy`: runs a program that copies a backup directory, and reports the outcome. The
 * program never waits for the cluster, because the copy matters most when the cluster is down.
 *
 * While it runs, the last good report is repeated in every interval, so that a long upload does not
 * count as silent. That ends after a day, so that a program which hangs does. */
#include <errno.h>
#include <pthread.h>
#include <time.h>

#include "tools/backup/backup_step.h"
#include "tools/backup/backup_unchanged.h"
#include "tools/history/ctl_past.h"
#include "tools/protect/helper_program.h"
#include "tools/protect/protect.h"

enum { PATIENCE_S = 24 * 3600 };

struct copy {
    const char *const *arguments;
    struct err *err;
};

static void *run_program(void *arg)
{
    const struct copy *copy = arg;
    helper_program_run(copy->arguments, stderr, copy->err);
    return NULL;
}

/* A failure stays in the record until a copy has succeeded. */
static void repeat_report(const struct backup_source *source)
{
    struct backup_record last;
    if (source_find_record(source, &last) == 0 && last.troubles == BACKUP_COPY) {
        (void)source_report(source, last.time, BACKUP_COPY, NULL);
    }
}

static void run_copy(const struct backup_source *source, struct copy *copy)
{
    time_t every_s = (time_t)((source->every_us + 999999) / 1000000);
    pthread_t thread;
    if (every_s == 0 || pthread_create(&thread, NULL, run_program, copy) != 0) {
        run_program(copy);
        return;
    }
    for (time_t waited_s = 0; waited_s < PATIENCE_S; waited_s += every_s) {
        struct timespec deadline;
        clock_gettime(CLOCK_REALTIME, &deadline);
        deadline.tv_sec += every_s;
        if (pthread_timedjoin_np(thread, NULL, &deadline) != ETIMEDOUT) {
            return;
        }
        repeat_report(source);
    }
    pthread_join(thread, NULL);
}

static int report(struct backup_source *source, const struct backup_set *set, const struct err *err)
{
    const struct backup_layer *newest =
        set->backup_count > 0 ? &set->layers[set->backups[set->backup_count - 1]] : NULL;
    int status = source_load(source, NULL);
    if (status != 0) {
        return status;
    }
    bool has_time = err->code == 0 && newest && step_is_own(newest, source->cluster_id) &&
                    newest->end.commit_time != 0;
    uint64_t until = has_time ? unchanged_read(set->directory, newest->head.id).time : 0;
    return source_report_until(source, has_time ? newest->end.commit_time : BACKUP_TIME_NONE, until,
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
        run_copy(&source, &(struct copy){ arguments, &err });
        mem_free((void *)arguments);
    }
    if (source_describe_error(&source, report(&source, &set, &err), &unreported) != 0) {
        ctl_warn("cannot report the copy to the cluster: %s", unreported.text);
    }
    backup_set_fini(&set);
    return err.code ? ctl_fail(err.code, "cannot copy to %s: %s", ctl->argv[1], err.text) : 0;
}
