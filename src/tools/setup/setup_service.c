/* Starts and stops the node of `cairn init` and `cairn join`; see setup.h. The service is systemd's
 * unit cairnd, or with --dir a background process with a pid file. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "tools/dev/dev_process.h"
#include "tools/setup/setup.h"

enum {
    STOP_MS = 40 * 1000, /* cairnd gives itself 30 s */
    TAIL_BYTES = 2048,
};

static volatile sig_atomic_t has_signal;

static void note_signal(int number)
{
    has_signal = 1;
}

void setup_catch_signals(void)
{
    struct sigaction action = { .sa_handler = note_signal, .sa_flags = SA_RESTART };
    sigaction(SIGINT, &action, NULL);
    sigaction(SIGTERM, &action, NULL);
    sigaction(SIGHUP, &action, NULL);
    sigaction(SIGPIPE, &action, NULL); /* the SSH connection is gone */
}

int setup_pause(long long deadline_ms, const char *awaited)
{
    if (has_signal) {
        has_signal = 0; /* the cleanup has its own waits */
        return ctl_fail(ERR_CANCELLED, "interrupted while waiting for %s", awaited);
    }
    if (process_now_ms() > deadline_ms) {
        return ctl_fail(CAIRN_UNAVAILABLE, "gave up waiting for %s", awaited);
    }
    process_sleep_ms(SETUP_POLL_MS);
    return 0;
}

/* --- What a child prints */

static int reset_output(struct setup *setup)
{
    if (setup->output_fd >= 0) {
        close(setup->output_fd);
    }
    setup->output_fd = memfd_create("output", MFD_CLOEXEC);
    return setup->output_fd < 0
               ? ctl_fail(CAIRN_FAILED, "cannot create a file in memory: %s", strerror(errno))
               : 0;
}

/* Returns the reason that a node's log gives for its exit, or else the last line. */
static const char *last_words(struct setup *setup, int fd)
{
    static const char *const leads[] = { "stopped: ", "can't start: ", "cairnd: " };
    char tail[TAIL_BYTES];
    off_t end = lseek(fd, 0, SEEK_END);
    ssize_t size = pread(fd, tail, TAIL_BYTES - 1, end < TAIL_BYTES ? 0 : end - TAIL_BYTES + 1);
    tail[size > 0 ? size : 0] = '\0';
    const char *last = "it printed no reason";
    const char *reason = NULL;
    for (char *rest = tail; rest;) {
        const char *line = strsep(&rest, "\n");
        last = line[0] ? line : last;
        for (size_t i = 0; i < sizeof leads / sizeof *leads; i++) {
            const char *lead = strstr(line, leads[i]);
            reason = lead ? lead + strlen(leads[i]) : reason;
        }
    }
    reason = reason ? reason : last;
    const char *code = strstr(reason, " (ERR_");
    return setup_text(&setup->files, "%.*s", (int)(code ? (size_t)(code - reason) : strlen(reason)),
                      reason);
}

/* --- cairnd as a child */

/* A variable would override the configuration file, and a client's CAIRN_TLS_CERT is not meant for
 * the node. `notify` is NULL, or the socket to which the node reports that it is ready. */
static int start_node(struct setup *setup, const char *config_path, const char *log_path,
                      const char *notify, pid_t *pid)
{
    struct setup_files *files = &setup->files;
    size_t count = 0;
    while (environ[count]) {
        count++;
    }
    const char **changes = arena_alloc(&files->arena, (count + 2) * sizeof *changes);
    count = 0;
    for (char **at = environ; *at; at++) {
        if (strncmp(*at, "CAIRN_", strlen("CAIRN_")) == 0) {
            changes[count++] = setup_text(files, "%.*s", (int)strcspn(*at, "="), *at);
        }
    }
    changes[count++] = notify ? setup_text(files, "NOTIFY_SOCKET=%s", notify) : "NOTIFY_SOCKET";
    changes[count] = NULL;
    const char *arguments[] = { setup->program, "--config", config_path, NULL };
    struct process_spec spec = { .pid_path = setup->pid_path,
                                 .log_path = log_path,
                                 .argv = (char *const *)arguments,
                                 .environment = (char *const *)changes,
                                 .user = setup->is_service ? "cairn" : NULL };
    struct err err;
    int status = process_start(&spec, pid, &err);
    return status ? ctl_fail(status, "%s", err.text) : 0;
}

int setup_run(struct setup *setup)
{
    int exit_code = reset_output(setup);
    const char *log_path = setup_text(&setup->files, "/proc/self/fd/%d", setup->output_fd);
    return exit_code ? exit_code
                     : start_node(setup, setup->pending_path, log_path, NULL, &setup->child);
}

bool setup_has_exited(struct setup *setup)
{
    CHECK(setup->child > 0);
    return !process_is_running(setup->pid_path);
}

int setup_fail_run(struct setup *setup)
{
    return ctl_fail(CAIRN_FAILED, "the node %s did not start: %s", setup->name,
                    last_words(setup, setup->output_fd));
}

void setup_stop_run(struct setup *setup)
{
    /* With --dir, the pid file is also the service's. A killed command may have left a child. */
    if (setup->child > 0 || setup->is_service) {
        process_stop(setup->pid_path, SIGTERM, STOP_MS);
    }
    if (setup->child > 0) {
        waitpid(setup->child, NULL, 0);
    }
    setup->child = 0;
}

/* --- The service */

/* Returns 0 or an errno. Its own process group keeps the terminal's SIGINT from it. */
static int spawn_systemctl(const char *verb, int output_fd, pid_t *pid)
{
    const char *arguments[] = { "systemctl", verb, "cairnd", NULL };
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETPGROUP);
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
    posix_spawn_file_actions_adddup2(&actions, output_fd, STDOUT_FILENO);
    posix_spawn_file_actions_adddup2(&actions, output_fd, STDERR_FILENO);
    int error =
        posix_spawnp(pid, "systemctl", &actions, &attributes, (char *const *)arguments, environ);
    posix_spawn_file_actions_destroy(&actions);
    posix_spawnattr_destroy(&attributes);
    return error;
}

/* Runs `systemctl VERB cairnd`, and sets *has_failed to its result. Only a start can take
 * arbitrarily long, so only that is interrupted. */
static int run_systemctl(struct setup *setup, const char *verb, bool *has_failed)
{
    pid_t pid;
    int exit_code = reset_output(setup);
    *has_failed = true;
    if (exit_code) {
        return exit_code;
    }
    int error = spawn_systemctl(verb, setup->output_fd, &pid);
    if (error) {
        return ctl_fail(CAIRN_FAILED, "cannot run systemctl: %s", strerror(error));
    }
    long long deadline_ms = process_now_ms() + SETUP_WAIT_MS;
    int flags = strcmp(verb, "start") == 0 ? WNOHANG : 0;
    int result = -1;
    while (exit_code == 0 && waitpid(pid, &result, flags) == 0) {
        exit_code = setup_pause(deadline_ms, "the service, which needs a majority to get ready");
    }
    if (exit_code) {
        kill(pid, SIGKILL); /* systemd goes on with the job */
        waitpid(pid, NULL, 0);
    }
    *has_failed = result != 0;
    return exit_code;
}

static int change_service(struct setup *setup, const char *verb)
{
    bool has_failed;
    int exit_code = run_systemctl(setup, verb, &has_failed);
    return exit_code || !has_failed
               ? exit_code
               : ctl_fail(CAIRN_FAILED,
                          "`systemctl %s cairnd` failed: %s; `journalctl -u cairnd` shows the "
                          "node's log",
                          verb, last_words(setup, setup->output_fd));
}

bool setup_service_is_running(struct setup *setup)
{
    bool has_failed;
    return setup->is_service ? run_systemctl(setup, "is-active", &has_failed) == 0 && !has_failed
                             : process_is_running(setup->pid_path);
}

int setup_service_stop(struct setup *setup)
{
    setup->has_started = false;
    if (setup->is_service) {
        return change_service(setup, "stop");
    }
    process_stop(setup->pid_path, SIGTERM, STOP_MS);
    return 0;
}

static int await_ready(struct setup *setup, int notify_fd, const char *log_path)
{
    long long deadline_ms = process_now_ms() + SETUP_WAIT_MS;
    bool is_ready = false;
    struct err err;
    int status = ERR_TIMEOUT;
    while (status == ERR_TIMEOUT) {
        int exit_code = setup_pause(deadline_ms, "the node, which needs a majority to get ready");
        if (exit_code) {
            return exit_code;
        }
        status = process_notify_wait(notify_fd, &setup->pid_path, 1, &is_ready,
                                     process_now_ms() + SETUP_POLL_MS, &err);
    }
    if (status == 0) {
        return 0;
    }
    int fd = open(log_path, O_RDONLY | O_CLOEXEC);
    const char *reason = last_words(setup, fd);
    if (fd >= 0) {
        close(fd);
    }
    unlink(setup->pid_path);
    return ctl_fail(CAIRN_FAILED, "the node %s did not start: %s", setup->name, reason);
}

static int start_in_background(struct setup *setup)
{
    const char *log_path = setup_path(&setup->files, setup->directory, "cairnd.log");
    char notify[64];
    struct err err;
    pid_t pid;
    int fd = process_notify_open(notify, &err);
    if (fd < 0) {
        return ctl_fail(fd, "%s", err.text);
    }
    int exit_code =
        setup_exists(log_path) ? 0 : setup_write(&setup->files, log_path, "", 0600, NULL);
    exit_code =
        exit_code ? exit_code : start_node(setup, setup->config_path, log_path, notify, &pid);
    exit_code = exit_code ? exit_code : await_ready(setup, fd, log_path);
    close(fd);
    return exit_code;
}

/* A node that the user has started has no pid file, but it locks its data directory. */
static bool is_data_in_use(struct setup *setup)
{
    int fd = open(setup_path(&setup->files, setup->data, "lock"), O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    bool is_locked = flock(fd, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK;
    close(fd);
    return is_locked;
}

int setup_service_start(struct setup *setup)
{
    bool is_running =
        setup_service_is_running(setup) || (!setup->is_service && is_data_in_use(setup));
    setup->has_started = !is_running;
    if (setup->is_service) {
        int exit_code = change_service(setup, "start");
        return exit_code ? exit_code : change_service(setup, "enable");
    }
    return is_running ? 0 : start_in_background(setup);
}
