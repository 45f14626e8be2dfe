/* Switches one service of `cairn protect` to new settings; see protect.h. */
#include <limits.h>
#include <stdlib.h>

#include "tools/dev/dev_process.h"
#include "tools/protect/helper_program.h"
#include "tools/protect/protect.h"
#include "tools/setup/setup.h"
#include "tools/setup/setup_config.h"

enum { POLL_MS = 400 };

bool protect_ask(const char *verb, const char *unit)
{
    struct err err;
    return helper_program_run((const char *[]){ "systemctl", verb, unit, NULL }, NULL, &err) == 0;
}

/* `unit` may be NULL. */
static int systemctl(const char *verb, const char *unit)
{
    struct err err;
    int code = helper_program_run((const char *[]){ "systemctl", verb, unit, NULL }, NULL, &err);
    return code ? ctl_fail(code, "`systemctl %s` failed: %s", verb, err.text) : 0;
}

static const char *settings_path(struct protect *protect, const char *unit)
{
    return setup_text(&protect->files, PROTECT_HOME "/%s.env", unit);
}

const char *protect_get_setting(struct protect *protect, const char *unit, const char *name)
{
    const char *text;
    setup_read(&protect->files, settings_path(protect, unit), &text);
    return setup_config_get(&protect->files, text ? text : "", name);
}

/* Gets the service's record without its texts, or zeros. Returns the library's error. */
static int find_record(struct protect *protect, const struct protect_service *service,
                       struct backup_record *out, char cause[BACKUP_CAUSE_BYTES_MAX + 1])
{
    struct cairn_history_report *report = NULL;
    int status = source_list(&protect->source, &report);
    *out = (struct backup_record){ 0 };
    for (size_t i = 0; status == 0 && i < history_extras_of(report)->backup_count; i++) {
        const struct backup_record *record = &history_extras_of(report)->backups[i];
        if (strcmp(record->name, service->record) == 0) {
            *out = *record;
            out->name = out->user = out->cause = NULL;
            ctl_escape(record->cause, strlen(record->cause), cause, BACKUP_CAUSE_BYTES_MAX + 1);
        }
    }
    free(report);
    return status;
}

/* The script cairn-offsite has a second record, for its pruning. */
static void forget(struct protect *protect, const char *name)
{
    struct cairn *cairn = ctl_open(protect->ctl);
    (void)backup_record_forget(cairn, name);
    (void)backup_record_forget(cairn, setup_text(&protect->files, "%s (pruning)", name));
}

/* There is no deadline, because a first backup may take hours. A report counts only if it has a
 * new state, because a copy that is still running repeats the old one. */
static int start_and_await(struct protect *protect, const struct protect_service *service,
                           bool *is_interrupted)
{
    const char *unit = service->unit;
    const char *awaited = setup_text(&protect->files, "%s, which goes on", unit);
    char cause[BACKUP_CAUSE_BYTES_MAX + 1] = "";
    struct backup_record before, now;
    int status = find_record(protect, service, &before, cause);
    int exit_code = status ? ctl_fail_last(protect->ctl, status) : systemctl("start", unit);
    while (exit_code == 0) {
        process_sleep_ms(POLL_MS);
        bool is_active = protect_ask("is-active", unit); /* first, so that no report is missed */
        exit_code = setup_pause(LLONG_MAX, awaited);
        if (exit_code) {
            *is_interrupted = true;
            break;
        }
        (void)find_record(protect, service, &now, cause); /* the service waits out an outage too */
        if (now.failed_us != 0 && now.failed_us != before.failed_us) {
            exit_code = ctl_fail(CAIRN_FAILED, "%s has failed: %s", unit, cause);
        } else if (!is_active) {
            exit_code = ctl_fail(CAIRN_FAILED, "%s has stopped; its log says why", unit);
        } else if (now.time > BACKUP_TIME_NONE && now.time != before.time &&
                   now.reported_us != before.reported_us &&
                   !(now.troubles & (BACKUP_FAILED | BACKUP_DAMAGED))) {
            break;
        }
    }
    return exit_code;
}

static int write_settings(struct protect *protect, const struct protect_service *service)
{
    static const char head[] = "# Written by `cairn protect`, which replaces any change.";
    struct setup_files *files = &protect->files;
    const char *path = settings_path(protect, service->unit);
    const char *directory = setup_text(files, "/etc/systemd/system/%s.service.d", service->unit);
    const char *settings =
        setup_text(files, "%s\nRECORD=\"%s\"\n%s", head, service->record, service->settings);
    const char *drop_in =
        setup_text(files, "%s\n[Unit]\nRequiresMountsFor=%s\n[Service]\nEnvironmentFile=%s\n", head,
                   protect->source.directory, path);
    int exit_code = setup_write(files, path, settings, 0644, NULL);
    exit_code = exit_code ? exit_code : setup_make_directory(files, directory, 0755);
    exit_code = exit_code ? exit_code
                          : setup_write(files, setup_path(files, directory, "protect.conf"),
                                        drop_in, 0644, NULL);
    return exit_code ? exit_code : systemctl("daemon-reload", NULL);
}

int protect_switch(struct protect *protect, const struct protect_service *service)
{
    const char *unit = service->unit, *former = protect_get_setting(protect, unit, "record");
    bool was_enabled = protect_ask("is-enabled", unit), is_interrupted = false;
    bool was_on = was_enabled || protect_ask("is-active", unit);
    bool has_moved = former[0] && strcmp(former, service->record) != 0;
    fprintf(stderr, "Waiting for the first run of %s; `journalctl -u %s` has its log.\n", unit,
            unit);
    int exit_code = systemctl("stop", unit);
    exit_code = exit_code ? exit_code : service->prepare(protect);
    exit_code = exit_code ? exit_code : write_settings(protect, service);
    exit_code = exit_code ? exit_code : systemctl("enable", unit);
    bool has_run = exit_code == 0;
    exit_code = exit_code ? exit_code : start_and_await(protect, service, &is_interrupted);
    if (exit_code == 0 || is_interrupted) {
        setup_files_keep(&protect->files);
        if (has_moved) {
            ctl_warn("%s is no longer updated; its files stay", former);
            forget(protect, former);
        }
        return exit_code;
    }
    systemctl("stop", unit); /* P2 */
    setup_files_undo(&protect->files);
    systemctl("daemon-reload", NULL);
    systemctl(was_enabled ? "enable" : "disable", unit);
    if (has_run && (has_moved || !was_on)) {
        forget(protect, service->record);
    }
    if (was_on && systemctl("start", unit) == 0) {
        fprintf(stderr, "%s runs with its former settings.\n", unit);
    }
    return exit_code;
}
