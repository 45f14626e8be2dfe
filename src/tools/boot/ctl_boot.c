/* `cairn mount --boot` and `cairn umount --boot`.
 *
 * Mounting checks all that it can first. It then creates the directory, protects it, adds the line
 * to fstab, and has systemd mount it, so that the first mount is made exactly like those at boot.
 * Unmounting goes the other way, but leaves the directory, which may have been there before.
 *
 * Invariants:
 *
 *   B1  A `mount` that fails takes back its own changes, and no others.
 *   B2  After the first change, a signal that can be caught does not end the command. If it ends a
 *       child, as Ctrl-C does, that step fails.
 *   B3  After SIGKILL or a power failure, repeating the command completes it.
 *   B4  Neither command makes a call on the mount that would wait for the cluster.
 *
 * Functions that return int return 0, or print an error and return the exit code. */
#include "tools/boot/ctl_boot.h"

#include <errno.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "tools/boot/boot_directory.h"
#include "tools/boot/boot_line.h"
#include "tools/cli/shell_word.h"
#include "tools/protect/helper_program.h"
#include "tools/setup/setup.h"

#define MOUNT_HELPER "/sbin/mount.cairn"

enum { UNIT_NAME_BYTES_MAX = 255 };

struct boot {
    struct ctl *ctl;
    struct setup_files files;      /* also owns all texts */
    const char *directory, *unit;  /* the mount point, and its name in systemd */
    struct fstab_line wanted;      /* only when mounting */
    struct fstab_line *present;    /* the directory's lines when the command began */
    bool has_protected, has_added; /* this command has set the flag, and added the line */
};

static int choose_directory(struct boot *boot, const char *typed)
{
    boot->directory = typed[0] ? boot_directory_resolve(&boot->files, typed) : NULL;
    if (!boot->directory) {
        return ctl_usage("cannot use the mount point \"%s\": %s", typed,
                         strerror(typed[0] ? errno : ENOENT));
    }
    boot->unit = boot_directory_unit(&boot->files, boot->directory, "mount");
    return 0;
}

static struct boot_mounts find_mounts(struct boot *boot)
{
    return boot_directory_mounts(&boot->files, boot->directory);
}

static int lock_and_read(struct boot *boot)
{
    const char *dependent = NULL;
    int exit_code = fstab_lock();
    if (exit_code == 0) {
        exit_code = fstab_find(&boot->files, boot->directory, &boot->present, &dependent);
    }
    if (exit_code == 0 && dependent) {
        exit_code = ctl_fail(CAIRN_EXISTS,
                             "another line of " FSTAB_PATH " uses %s, which would block systemd "
                             "during an outage; first unmount it and remove it: %s",
                             boot->directory, dependent);
    }
    return exit_code;
}

static bool has_systemd(void)
{
    return setup_exists("/run/systemd/system"); /* as sd_booted(3) */
}

/* `unit` may be NULL. */
static int systemctl(const char *verb, const char *unit)
{
    struct err err;
    if (helper_program_run((const char *[]){ "systemctl", verb, unit, NULL }, NULL, &err) != 0) {
        return ctl_fail(CAIRN_FAILED, "`systemctl %s%s%s` failed: %s", verb, unit ? " " : "",
                        unit ? shell_word(unit).text : "", err.text);
    }
    return 0;
}

/* Without reset-failed, a unit that has failed would leave the system "degraded". */
static int forget_unit(const struct boot *boot)
{
    struct err ignored;
    (void)helper_program_run((const char *[]){ "systemctl", "reset-failed", boot->unit, NULL },
                             NULL, &ignored);
    return systemctl("daemon-reload", NULL);
}

/* Returns whether the flag has changed. Some file systems and containers do not offer it. */
static bool protect(const struct boot *boot, bool is_protected)
{
    int error = boot_directory_protect(boot->directory, is_protected);
    if (error && error != EALREADY && error != ENOENT) {
        ctl_warn("`chattr %ci` fails on %s: %s%s", is_protected ? '+' : '-', boot->directory,
                 strerror(error),
                 is_protected ? "; programs can write into it while nothing is mounted" : "");
    }
    return error == 0;
}

static void print_lines(FILE *out, const struct fstab_line *lines)
{
    for (; lines; lines = lines->next) {
        fprintf(out, "  %s\n", lines->text);
    }
}

static void print_json(const struct boot *boot, const struct fstab_line *line)
{
    json_t *object = json_pack("{s:s}", "unit", boot->unit);
    ctl_json_bytes(object, "mountpoint", boot->directory, strlen(boot->directory));
    ctl_json_bytes(object, "line", line->text, strlen(line->text));
    ctl_print_json(object, boot->ctl->output == CTL_JSON);
}

/* --- Mounting */

static int read_arguments(struct boot *boot)
{
    const struct ctl *ctl = boot->ctl;
    const char *source = NULL, *last = ":/", *options = "";
    int count = 0;
    bool is_literal = false;
    for (int i = 1; i < ctl->argc; i++) {
        const char *word = ctl->argv[i];
        if (is_literal || word[0] != '-') {
            source = last;
            last = word;
            count++;
        } else if (strcmp(word, "--") == 0) {
            is_literal = true;
        } else if (word[1] == 'o' && (word[2] || i + 1 < ctl->argc)) {
            options =
                setup_text(&boot->files, "%s,%s", options, word[2] ? word + 2 : ctl->argv[++i]);
        } else if (strcmp(word, "--boot") != 0) {
            return ctl_usage("%s %s", word,
                             word[1] == 'o' ? "needs a value" : "cannot be used with --boot");
        }
    }
    /* A lone SOURCE must not be created as a directory. */
    if (count < 1 || count > 2 || last[strcspn(last, ":/")] == ':') {
        return ctl_usage(
            "mount needs a mount point: cairn mount --boot [-o OPTIONS] [SOURCE] MOUNTPOINT");
    }
    int exit_code = choose_directory(boot, last);
    boot->wanted =
        (struct fstab_line){ .source = source, .directory = boot->directory, .options = options };
    return exit_code ? exit_code : boot_line_complete(&boot->files, boot->ctl, &boot->wanted);
}

static int check_machine(struct boot *boot)
{
    const struct fstab_line *line = &boot->wanted;
    if (geteuid() != 0 || !has_systemd()) {
        int exit_code =
            ctl_fail(CAIRN_FAILED, "mount --boot needs %s; it would add this line to " FSTAB_PATH,
                     has_systemd() ? "root, so run it with sudo" : "systemd, which is not running");
        printf("%s\n", line->text);
        return exit_code;
    }
    if (strlen(boot->unit) > UNIT_NAME_BYTES_MAX) {
        return ctl_usage("%s is too long for the name of a systemd unit", boot->directory);
    }
    const char *unit_file = setup_path(&boot->files, "/etc/systemd/system", boot->unit);
    if (setup_exists(unit_file)) {
        return ctl_fail(CAIRN_EXISTS,
                        "%s would override the line in " FSTAB_PATH "; remove it first", unit_file);
    }
    if (access(MOUNT_HELPER, X_OK) != 0) {
        return ctl_fail(CAIRN_FAILED,
                        "cannot run " MOUNT_HELPER ": %s; install the package cairn-fuse, "
                        "or run `sudo make install`",
                        strerror(errno));
    }
    /* With -f, the helper only checks its arguments. */
    const char *check[] = { MOUNT_HELPER,    "-f", "-o", line->options, "--", line->source,
                            line->directory, NULL };
    struct err err;
    if (helper_program_run(check, NULL, &err) != 0) {
        return ctl_usage("%s", err.text);
    }
    return 0;
}

/* A prefix means the same with and without its last slash. */
static const char *with_slash(struct boot *boot, const char *source)
{
    return source[0] && source[strlen(source) - 1] == '/' ? source
                                                          : setup_path(&boot->files, source, "");
}

static bool is_wanted_source(struct boot *boot, const char *source)
{
    return strcmp(with_slash(boot, source), with_slash(boot, boot->wanted.source)) == 0;
}

static bool has_wanted_options(struct boot *boot, const struct fstab_line *line)
{
    return strcmp(boot_line_without_defaults(&boot->files, line->options),
                  boot_line_without_defaults(&boot->files, boot->wanted.options)) == 0;
}

static int check_lines(struct boot *boot)
{
    const struct fstab_line *line = boot->present;
    if (!line || (!line->next && fstab_is_cairn(line) && is_wanted_source(boot, line->source) &&
                  has_wanted_options(boot, line))) {
        return 0;
    }
    int exit_code =
        ctl_fail(CAIRN_EXISTS, FSTAB_PATH " has a different line for %s", boot->directory);
    print_lines(stderr, line);
    fprintf(stderr, "This command would write:\n  %s\n", boot->wanted.text);
    if (fstab_is_cairn(line)) {
        fprintf(stderr,
                "To replace it, stop the mount's programs, and first run: sudo cairn umount --boot "
                "%s\n",
                shell_word(boot->directory).text);
    }
    return exit_code;
}

static bool is_mounted_as_wanted(struct boot *boot)
{
    struct boot_mounts mounts = find_mounts(boot);
    const char *name = boot_line_option(&boot->files, boot->wanted.options, "fsname");
    return name ? strcmp(mounts.source, name) == 0 : is_wanted_source(boot, mounts.source);
}

static int check_alive(const struct boot *boot)
{
    struct statvfs space;
    if (statvfs(boot->directory, &space) != 0 && (errno == ENOTCONN || errno == ECONNABORTED)) {
        return ctl_fail(CAIRN_FAILED,
                        "the cairn-fuse of %s has died; stop all programs that use the mount, and "
                        "then run: sudo systemctl restart %s",
                        boot->directory, shell_word(boot->unit).text);
    }
    return 0;
}

static int check_bare(struct boot *boot)
{
    struct boot_mounts mounts = find_mounts(boot);
    if (mounts.count > 0 || mounts.has_automount) {
        return ctl_fail(CAIRN_EXISTS,
                        "%s is already mounted on %s; stop its programs, and unmount it first",
                        mounts.count > 0 ? mounts.source : "autofs", boot->directory);
    }
    if (mounts.outer) {
        return ctl_fail(CAIRN_EXISTS,
                        "%s is inside the Cairn mount %s, so an outage would block systemd; "
                        "choose a directory on a local disk",
                        boot->directory, mounts.outer);
    }
    if (!setup_is_empty(boot->directory)) {
        return ctl_fail(CAIRN_EXISTS,
                        "%s is not an empty directory, and the mount would hide its contents; "
                        "move them away first",
                        boot->directory);
    }
    return 0;
}

/* With `nowait`, mounting would succeed even with a wrong address or certificate. A user who may not
 * read the prefix itself can still have grants below it. */
static int check_cluster(struct boot *boot)
{
    const char *slash = strchr(boot->wanted.source, '/');
    const char *key = with_slash(boot, slash ? slash + 1 : "");
    struct cairn_request request = { .verb = CAIRN_GET_META, .key = key, .key_size = strlen(key) };
    struct cairn_result result = { 0 };
    int status = cairn_call(ctl_open(boot->ctl), &request, &result);
    cairn_result_free(&result);
    if (status == CAIRN_DENIED && slash && slash[1]) {
        ctl_warn("the mount's user has no read grant for all of \"%s\"", key);
    }
    bool is_served = status == 0 || status == CAIRN_NOT_FOUND || status == CAIRN_DENIED;
    return is_served ? 0 : ctl_fail_last(boot->ctl, status);
}

static int start_unit(struct boot *boot)
{
    int exit_code = systemctl("start", boot->unit);
    if (exit_code == 0 && !is_mounted_as_wanted(boot)) {
        exit_code = ctl_fail(CAIRN_FAILED, "systemd reports success, but %s is not mounted on %s",
                             boot->wanted.source, boot->directory);
    }
    if (exit_code) {
        fprintf(stderr, "To see why: sudo journalctl -n 20 -u %s\n", shell_word(boot->unit).text);
    }
    return exit_code;
}

static int install(struct boot *boot)
{
    int exit_code = setup_make_directory(&boot->files, boot->directory, 0755);
    if (exit_code == 0) {
        boot->has_protected = protect(boot, true);
        exit_code = check_bare(boot); /* a program may have written since the first check */
    }
    if (exit_code == 0 && !boot->present) {
        exit_code = fstab_add(&boot->wanted);
        boot->has_added = exit_code == 0;
    }
    exit_code = exit_code ? exit_code : systemctl("daemon-reload", NULL);
    return exit_code ? exit_code : start_unit(boot);
}

static void take_back(struct boot *boot)
{
    if (boot->has_added) {
        struct err ignored; /* the job of an interrupted `systemctl start` would go on */
        (void)helper_program_run((const char *[]){ "systemctl", "stop", boot->unit, NULL }, NULL,
                                 &ignored);
        if (find_mounts(boot).count > 0 || fstab_remove(&boot->wanted) != 0) {
            ctl_warn("the new line stays in " FSTAB_PATH
                     "; to remove it: sudo cairn umount --boot %s",
                     shell_word(boot->directory).text);
            return;
        }
        (void)forget_unit(boot);
        fprintf(stderr, "The new line has been removed from " FSTAB_PATH " again.\n");
    }
    if (boot->has_protected) {
        protect(boot, false);
    }
    setup_files_undo(&boot->files);
}

static int mount_at_boot(struct boot *boot)
{
    int exit_code = read_arguments(boot);
    exit_code = exit_code ? exit_code : check_machine(boot);
    exit_code = exit_code ? exit_code : lock_and_read(boot);
    exit_code = exit_code ? exit_code : check_lines(boot);
    if (exit_code || (boot->present && is_mounted_as_wanted(boot))) {
        return exit_code ? exit_code : check_alive(boot);
    }
    exit_code = check_bare(boot);
    exit_code = exit_code ? exit_code : check_cluster(boot);
    if (exit_code) {
        return exit_code;
    }
    setup_catch_signals();
    exit_code = install(boot);
    if (exit_code) {
        take_back(boot);
    }
    return exit_code;
}

static bool has_flag(const struct ctl *ctl, const char *flag)
{
    for (int i = 1; i < ctl->argc && strcmp(ctl->argv[i], "--") != 0; i++) {
        if (strcmp(ctl->argv[i], flag) == 0) {
            return true;
        }
    }
    return false;
}

int ctl_boot_mount(struct ctl *ctl)
{
    if (!has_flag(ctl, "--boot") || has_flag(ctl, "--help") || has_flag(ctl, "-h")) {
        return ctl_mount(ctl);
    }
    struct boot boot = { .ctl = ctl };
    setup_files_init(&boot.files);
    int exit_code = mount_at_boot(&boot);
    const struct fstab_line *line = boot.present ? boot.present : &boot.wanted;
    if (exit_code == 0 && ctl_is_json(ctl)) {
        print_json(&boot, line);
    } else if (exit_code == 0) {
        printf("%s is mounted, now and at every boot. " FSTAB_PATH " %s this line:\n",
               boot.directory, boot.present ? "already had" : "has");
        print_lines(stdout, line);
    }
    setup_files_fini(&boot.files);
    return exit_code;
}

/* --- Unmounting */

static int check_removal(struct boot *boot)
{
    if (!boot->present) {
        return ctl_fail(CAIRN_NOT_FOUND, FSTAB_PATH " has no line for %s%s", boot->directory,
                        find_mounts(boot).count > 0 ? "; to unmount it, leave out --boot" : "");
    }
    for (const struct fstab_line *line = boot->present; line; line = line->next) {
        if (!fstab_is_cairn(line)) {
            return ctl_fail(CAIRN_FAILED, "this line of " FSTAB_PATH " is not a Cairn mount: %s",
                            line->text);
        }
    }
    return 0;
}

/* `systemctl stop` would stop the mount's services, even if the mount then proved busy. umount(8)
 * can unmount and still fail, because changes were not stored; that clears *is_stored. */
static int unmount(struct boot *boot, bool *is_stored)
{
    const char *subtype = boot_line_option(&boot->files, boot->present->options, "subtype");
    const char *type = setup_text(&boot->files, "fuse.%s", subtype ? subtype : "cairn");
    struct boot_mounts mounts = find_mounts(boot);
    while (mounts.count > 0) {
        if (strcmp(mounts.type, type) != 0) {
            return ctl_fail(CAIRN_FAILED, "%s has a mount of the type %s; unmount that first",
                            boot->directory, mounts.type);
        }
        const char *arguments[] = { "umount", "--no-canonicalize", boot->directory, NULL };
        struct err err;
        unsigned count = mounts.count;
        *is_stored &= helper_program_run(arguments, stderr, &err) == 0;
        mounts = find_mounts(boot);
        if (mounts.count >= count) {
            return ctl_fail(CAIRN_FAILED,
                            "%s is still mounted, and stays in " FSTAB_PATH "; stop the programs "
                            "that use it, which `fuser -vm` lists",
                            boot->directory);
        }
    }
    return mounts.has_automount
               ? systemctl("stop", boot_directory_unit(&boot->files, boot->directory, "automount"))
               : 0;
}

static void report_removal(struct boot *boot)
{
    if (ctl_is_json(boot->ctl)) {
        print_json(boot, boot->present);
        return;
    }
    printf("%s is unmounted, and this is removed from " FSTAB_PATH ":\n", boot->directory);
    print_lines(stdout, boot->present);
    const char *command = boot_line_command(&boot->files, boot->present);
    if (command) {
        printf("To mount it again: %s\n", command);
    }
}

static int uninstall(struct boot *boot)
{
    bool is_stored = true;
    setup_catch_signals();
    int exit_code = unmount(boot, &is_stored);
    if (exit_code) {
        return exit_code;
    }
    bool was_protected = protect(boot, false); /* the line goes last, for B3 */
    exit_code = fstab_remove(boot->present);
    if (exit_code) {
        protect(boot, was_protected);
        fprintf(stderr, "%s is unmounted, but the next boot will mount it again.\n",
                boot->directory);
        return exit_code;
    }
    report_removal(boot);
    exit_code = has_systemd() ? forget_unit(boot) : 0;
    return is_stored
               ? exit_code
               : ctl_fail(
                     CAIRN_FAILED,
                     "umount reported a failure; look for unstored files in the rescue directory");
}

int ctl_boot_umount(struct ctl *ctl)
{
    if (!ctl_flag(ctl, "boot")) {
        return ctl_umount(ctl);
    }
    if (geteuid() != 0) {
        return ctl_fail(CAIRN_FAILED, "umount --boot needs root, so run it with sudo");
    }
    struct boot boot = { .ctl = ctl };
    setup_files_init(&boot.files);
    int exit_code = choose_directory(&boot, ctl->argv[0]);
    exit_code = exit_code ? exit_code : lock_and_read(&boot);
    exit_code = exit_code ? exit_code : check_removal(&boot);
    exit_code = exit_code ? exit_code : uninstall(&boot);
    setup_files_fini(&boot.files);
    return exit_code;
}
