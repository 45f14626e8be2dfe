/* `cairn protect`; protect.h describes the steps. */
#include <errno.h>
#include <fcntl.h>
#include <pwd.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

#include "tools/backup/backup_base.h"
#include "tools/backup/backup_io.h"
#include "tools/cli/shell_word.h"
#include "tools/protect/protect.h"
#include "tools/setup/setup.h"
#include "tools/setup/setup_config.h"

static const char backup_unit[] = "cairn-backup", offsite_unit[] = "cairn-offsite";
/* The head of deploy/host/cairn-offsite describes this file. */
static const char trial_path[] = "/var/lib/cairn-backup/offsite-trial";

static int check_machine(struct protect *protect)
{
    const struct passwd *account = getpwnam(BACKUP_SERVICE_USER);
    const char *missing = geteuid() != 0                         ? "root (use sudo)"
                          : !setup_exists("/run/systemd/system") ? "systemd"
                                                                 : NULL;
    if (missing || !account) {
        return ctl_fail(CAIRN_FAILED,
                        "the backup service needs %s; without it, keep this command running: "
                        "cairn backup %s --follow",
                        missing ? missing : "the package cairn-client, or `sudo make install`",
                        shell_word(protect->source.directory).text);
    }
    protect->service = (struct account){ account->pw_uid, account->pw_gid };
    const char *sudo_uid = getenv("SUDO_UID");
    account = getpwuid(sudo_uid ? (uid_t)strtoul(sudo_uid, NULL, 10) : 0);
    protect->caller =
        account ? (struct account){ account->pw_uid, account->pw_gid } : setup_own_account();
    protect->home = setup_text(&protect->files, "%s", account ? account->pw_dir : "/root");
    if (!protect_get_setting(protect, backup_unit, "record")[0] &&
        (protect_ask("is-enabled", backup_unit) || protect_ask("is-active", backup_unit))) {
        return ctl_fail(CAIRN_EXISTS,
                        "the service was set up by hand, in /etc/cairn/backup.env; to "
                        "replace that, first run `sudo systemctl disable --now cairn-backup`");
    }
    return 0;
}

static int check_cluster(struct protect *protect)
{
    bool is_standby = false;
    int status = source_load(&protect->source, &is_standby);
    if (status != 0) {
        return ctl_fail_last(protect->ctl, status);
    }
    return is_standby ? ctl_fail(CAIRN_FAILED, "this cluster is a standby; protect its source") : 0;
}

/* Without --offsite, a copy that is enabled goes on. */
static int choose_remote(struct protect *protect)
{
    struct setup_files *files = &protect->files;
    const char *remote = ctl_option(protect->ctl, "offsite"), *path = getenv("RCLONE_CONFIG");
    if (!remote) {
        remote = protect_get_setting(protect, offsite_unit, "remote");
        protect->remote = remote[0] && protect_ask("is-enabled", offsite_unit) ? remote : NULL;
        return 0;
    }
    int exit_code =
        path ? setup_read(files, path, &protect->rclone_config)
             : protect_read_config(protect, "rclone/rclone.conf", &protect->rclone_config);
    const char *section = setup_text(files, "[%.*s]", (int)strcspn(remote, ":"), remote);
    if (exit_code == 0 && (!strchr(remote, ':') || !setup_config_can_hold(remote) ||
                           !protect->rclone_config || !strstr(protect->rclone_config, section))) {
        return ctl_usage(
            "--offsite needs NAME: or NAME:PATH, where NAME is a remote in %s%s; define "
            "it with `rclone config`, and give that file no password",
            path ? path : protect->home, path ? "" : "/.config/rclone/rclone.conf");
    }
    protect->remote = remote;
    return exit_code;
}

/* `cairn join --dir` leaves a directory that the service cannot enter. */
static int lock_home(struct protect *protect, int *fd)
{
    int exit_code = setup_make_directory(&protect->files, PROTECT_HOME, 0755);
    *fd = open(PROTECT_HOME, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (exit_code || (*fd >= 0 && flock(*fd, LOCK_EX | LOCK_NB) == 0 && fchmod(*fd, 0755) == 0)) {
        return exit_code;
    }
    setup_files_keep(&protect->files);
    return ctl_fail(CAIRN_FAILED, "cannot use " PROTECT_HOME ": %s",
                    errno == EWOULDBLOCK ? "another `cairn protect` is running" : strerror(errno));
}

static int start_backup(struct protect *protect, const char *common)
{
    char series[SERIES_CLUSTER_BYTES];
    base_format_series(protect->source.cluster_id, series);
    const struct protect_service service = {
        .unit = backup_unit,
        .settings =
            ctl_flag(protect->ctl, "new-series")
                ? setup_text(&protect->files, "%sSERIES=\"--new-series %s\"\n", common, series)
                : common,
        .record = protect->source.name,
        .prepare = protect_give_directory,
    };
    return protect_switch(protect, &service);
}

/* The sandbox hides the caller's file, and rclone must be able to store renewed access tokens. */
static int prepare_offsite(struct protect *protect)
{
    static const char path[] = "/var/lib/cairn-backup/rclone.conf";
    const char *text = protect->rclone_config;
    setup_files_act_as(&protect->files, protect->service);
    int exit_code = text ? setup_write(&protect->files, path, text, 0600, NULL) : 0;
    exit_code = exit_code ? exit_code : setup_write(&protect->files, trial_path, "", 0600, NULL);
    setup_files_act_as(&protect->files, setup_own_account());
    return exit_code;
}

/* A key that may not read or delete can be a deliberate choice, so this is only a warning.
 * cairn-offsite writes "read: REASON" or "pruned: REASON". */
static void report_trial(struct protect *protect)
{
    const char *failure = NULL;
    char cause[1024];
    setup_files_act_as(&protect->files, protect->service);
    setup_read(&protect->files, trial_path, &failure);
    setup_files_act_as(&protect->files, setup_own_account());
    if (failure && failure[0]) {
        bool is_unreadable = strncmp(failure, "read:", strlen("read:")) == 0;
        ctl_warn("the copy to %s works, but cannot be %s", protect->remote,
                 ctl_escape(failure, strcspn(failure, "\n"), cause, sizeof cause));
        if (is_unreadable) {
            fprintf(stderr,
                    "This key cannot read, so it can neither prune nor restore the copy.\n");
        }
        fprintf(stderr,
                "The copy will keep growing, and `cairn health` will report each failed "
                "pruning. Allow the service to %s there, and repeat this command.\n",
                is_unreadable ? "read" : "delete");
    }
}

static int start_offsite(struct protect *protect, const char *common)
{
    struct setup_files *files = &protect->files;
    const char *name =
        setup_text(files, "%s" PROTECT_COPY_INFIX "%s", protect->source.name, protect->remote);
    const struct protect_service service = {
        .unit = offsite_unit,
        .settings = setup_text(files, "%sREMOTE=\"%s\"\nTRIAL_FILE=%s\n", common, protect->remote,
                               trial_path),
        .record = setup_text(files, "%.*s", BACKUP_NAME_BYTES_MAX, name),
        .prepare = prepare_offsite,
    };
    int exit_code = protect_switch(protect, &service);
    if (exit_code == 0) {
        report_trial(protect);
    }
    return exit_code;
}

static int start_services(struct protect *protect)
{
    const char *common = "";
    int exit_code = protect_make_client(protect, &common);
    common = setup_text(&protect->files, "%sDIRECTORY=%s\n", common, protect->source.directory);
    exit_code = exit_code ? exit_code : start_backup(protect, common);
    exit_code = exit_code || !protect->remote ? exit_code : start_offsite(protect, common);
    if (exit_code && protect->remote) {
        fprintf(stderr, "No off-site copy has been confirmed; repeat this command.\n");
    }
    return exit_code;
}

int ctl_protect(struct ctl *ctl)
{
    if (ctl->argc == 0) {
        return ctl_flag(ctl, "offsite") || ctl_flag(ctl, "new-series")
                   ? ctl_usage("--offsite and --new-series need the directory")
                   : protect_print_status(ctl);
    }
    struct protect protect = { .ctl = ctl, .source = { .ctl = ctl, .directory = ctl->argv[0] } };
    int lock = -1;
    setup_files_init(&protect.files);
    int exit_code = check_machine(&protect);
    exit_code = exit_code ? exit_code : check_cluster(&protect);
    setup_catch_signals();
    exit_code = exit_code ? exit_code : lock_home(&protect, &lock);
    exit_code = exit_code ? exit_code : choose_remote(&protect);
    exit_code = exit_code ? exit_code : protect_check_directory(&protect);
    exit_code = exit_code ? exit_code : start_services(&protect);
    setup_files_undo(&protect.files);
    setup_files_fini(&protect.files);
    if (lock >= 0) {
        close(lock);
    }
    return exit_code ? exit_code : protect_print_status(ctl);
}
