/* A local cluster's mount: cairn-fuse on DIR/mnt. A call on a mount can hang, so only a child
 * process makes one. The pid file stays until `dev down`, and so marks a mount that should work.
 * It names the keeper, which outlives a crash of the worker. DIR/run/mount.options
 * stays as long, so that a failed mount is started again with the same options. */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/mem.h"
#include "host/mountinfo.h"
#include "tools/dev/dev_private.h"
#include "tools/dev/dev_process.h"

enum { DEV_MOUNT_MS = 15000 };

bool dev_mount_is_present(const char *path)
{
    struct mountinfo table;
    bool is_present = false;

    mountinfo_init(&table);
    for (size_t i = 0; i < table.count; i++) {
        is_present |= strcmp(table.entries[i].mountpoint, path) == 0;
    }
    mountinfo_fini(&table);
    return is_present;
}

/* Returns whether the mount is gone. Without `is_lazy`, one that is in use stays. */
static bool unmount(const struct dev *dev, const char *path, bool is_lazy)
{
    char *log = dev_path(dev, "log/mount.log");
    struct err err;

    if (geteuid() == 0) {
        if (umount2(path, 0) < 0 && is_lazy) {
            fprintf(stderr,
                    "%s is in use; it is detached now, and unmounted when the last process stops "
                    "using it\n",
                    path);
            umount2(path, MNT_DETACH);
        }
    } else {
        char *argv[] = { "/usr/bin/fusermount3", is_lazy ? "-uz" : "-u", (char *)path, NULL };
        struct process_spec spec = { .log_path = log, .argv = argv };
        if (process_run(&spec, &err) && is_lazy) {
            fprintf(stderr, "unmount %s: %s\n", path, err.text);
        }
    }
    mem_free(log);
    return !dev_mount_is_present(path);
}

/* Whether a process serves the mount. The kernel lists a mount before its process has answered for
 * the first time, and after that process has died. */
static bool is_served(const char *path)
{
    long long deadline = process_now_ms() + DEV_MOUNT_MS;
    int status = 1;
    pid_t child = fork();

    if (child == 0) {
        struct statfs unused;
        syscall(SYS_close_range, 0u, ~0u, 0u); /* it may outlive the command and its lock */
        _exit(statfs(path, &unused) != 0 && errno != EIO); /* EIO is the answer in an outage */
    }
    while (child > 0 && waitpid(child, &status, WNOHANG) == 0) {
        if (process_now_ms() > deadline) {
            kill(child, SIGKILL);
            return false;
        }
        process_sleep_ms(5);
    }
    return status == 0 && dev_mount_is_present(path); /* or the bare directory has answered */
}

bool dev_mount_has_failed(const struct dev *dev)
{
    char *path = dev_path(dev, "mnt");
    char *pid_path = dev_path(dev, "run/mount.pid");
    /* A mount that another process serves is the user's own. */
    bool works = dev_mount_is_present(path) && (process_is_running(pid_path) || is_served(path));
    bool has_failed = !works && access(pid_path, F_OK) == 0;

    mem_free(path);
    mem_free(pid_path);
    return has_failed;
}

static int mount_wait(const char *path, const char *pid_path, const char *log_path, struct err *err)
{
    long long deadline = process_now_ms() + DEV_MOUNT_MS;

    while (!dev_mount_is_present(path) || !is_served(path)) {
        if (!process_is_running(pid_path)) {
            return err_set(err, ERR_FAILED, "cairn-fuse exited; see %.200s", log_path);
        }
        if (process_now_ms() > deadline) {
            process_signal(pid_path, SIGKILL);
            return err_set(err, ERR_TIMEOUT, "%.200s was not mounted in time", path);
        }
        process_sleep_ms(20);
    }
    return 0;
}

/* Keeps the last line of an earlier process from passing for the cause of this one's failure. */
static void mark_start(const char *log_path)
{
    FILE *log = fopen(log_path, "ae");

    if (log) {
        fputs("cairn dev: starting cairn-fuse\n", log);
        fclose(log);
    }
}

int dev_mount_check(const struct dev *dev, struct err *err)
{
    char *program = mem_printf("%s/cairn-fuse", dev->bin);
    int status = 0;

    if (access(program, X_OK) != 0) {
        status = err_set(err, ERR_IO,
                         "cannot mount: %.120s is not installed (install the package cairn-fuse, "
                         "or build Cairn with libfuse 3.14 or later)",
                         program);
    } else if (access("/dev/fuse", R_OK | W_OK) != 0) {
        status = err_set(err, ERR_FAILED,
                         "cannot mount: /dev/fuse: %s (load the kernel module fuse, and run as "
                         "root or give the device the mode 0666; a container needs "
                         "--device /dev/fuse)",
                         strerror(errno));
    }
    mem_free(program);
    return status;
}

/* Returns the options of the mount that runs or has failed, or "". The caller frees them. */
static char *options_read(const char *path)
{
    FILE *file = fopen(path, "re");
    struct buf text = { 0 };

    if (file) {
        char piece[256];
        for (size_t size; (size = fread(piece, 1, sizeof piece, file)) > 0;) {
            buf_append(&text, piece, size);
        }
        fclose(file);
    }
    buf_append(&text, "", 1);
    return (char *)text.data;
}

static int options_write(const char *path, const char *options, struct err *err)
{
    struct buf text = { 0 };

    buf_printf(&text, "%s", options);
    int status = dev_file_replace(path, &text, err);
    buf_fini(&text);
    return status;
}

int dev_mount_up(const struct dev *dev, const char *options, struct err *err)
{
    char *program = mem_printf("%s/cairn-fuse", dev->bin);
    char *path = dev_path(dev, "mnt");
    char *pid_path = dev_path(dev, "run/mount.pid");
    char *log_path = dev_path(dev, "log/mount.log");
    char *endpoints = dev_endpoints(dev);
    char *options_path = dev_path(dev, "run/mount.options");
    char *former = options_read(options_path);
    char *wanted = options ? (char *)options : former;
    char *argv[] = { program, "-f", endpoints, path, *wanted ? "-o" : NULL, wanted, NULL };
    struct dev_tls tls;
    dev_tls_init(dev, "client", &tls);
    char *environment[] = { tls.variables[0] ? tls.variables[0] : "CAIRN_TLS_CA", tls.variables[1],
                            tls.variables[2], NULL };
    struct process_spec spec = {
        .pid_path = pid_path, .log_path = log_path, .argv = argv, .environment = environment
    };
    pid_t pid;
    int status = 0;

    if (process_is_running(pid_path) && dev_mount_is_present(path)) {
        if (strcmp(wanted, former) != 0) {
            printf("the running mount keeps its options; to change them, run `cairn dev down` "
                   "first\n");
        }
        goto out;
    }
    /* A script that has lost bytes to a killed mount must not go on through a new one. */
    if (dev_mount_is_present(path) && !unmount(dev, path, false)) {
        status = err_set(err, ERR_FAILED,
                         "cannot replace the dead mount %.150s: it is in use (stop its programs, "
                         "and leave its directories)",
                         path);
        goto out;
    }
    status = dev_dir_make(path, 0755, err);
    if (!status && options) {
        status = options_write(options_path, options, err);
    }
    if (!status) {
        mark_start(log_path);
        status = process_start(&spec, &pid, err);
    }
    if (!status) {
        status = mount_wait(path, pid_path, log_path, err);
    }
    if (status && dev_mount_is_present(path)) {
        unmount(dev, path, true);
    }
out:
    dev_tls_fini(&tls);
    mem_free(program);
    mem_free(path);
    mem_free(pid_path);
    mem_free(log_path);
    mem_free(endpoints);
    mem_free(options_path);
    mem_free(former);
    return status;
}

void dev_mount_down(const struct dev *dev)
{
    char *path = dev_path(dev, "mnt");
    char *pid_path = dev_path(dev, "run/mount.pid");
    char *options_path = dev_path(dev, "run/mount.options");

    if (dev_mount_is_present(path)) {
        unmount(dev, path, true);
    }
    if (!process_wait_end(pid_path, 5000)) {
        process_stop(pid_path, SIGTERM, 5000);
    }
    unlink(options_path);
    mem_free(options_path);
    mem_free(path);
    mem_free(pid_path);
}
