/* A thread asks systemctl for the job of final.target, which is queued from the start of every kind
 * of shutdown until all mounts have ended.
 *
 * `systemctl is-system-running` is not used, because some versions say "starting" if the boot never
 * finished, as during an outage. /run/nologin also exists while booting, and minutes before a
 * scheduled shutdown. */
#include "system.h"

#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <spawn.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "host.h"

enum { ASK_AGAIN_US = 1000 * 1000, VALID_US = 5 * 1000 * 1000 };

static struct {
    atomic_bool is_asking, is_stopping;
    _Atomic uint64_t answered_us; /* 0: never */
} state;

/* Returns the pid, or 0. It does not search the PATH, which may lead into this mount. */
static pid_t start_systemctl(int output_fd)
{
    char *arguments[] = { "systemctl", "list-jobs", "--no-legend", "final.target", NULL };
    char *environment[] = { NULL };
    const char *path =
        access("/bin/systemctl", X_OK) == 0 ? "/bin/systemctl" : "/usr/bin/systemctl";
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    sigset_t none;
    pid_t pid;
    sigemptyset(&none);
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigmask(&attributes, &none);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_adddup2(&actions, output_fd, STDOUT_FILENO);
    posix_spawn_file_actions_addopen(&actions, STDERR_FILENO, "/dev/null", O_WRONLY, 0);
    int error = posix_spawn(&pid, path, &actions, &attributes, arguments, environment);
    posix_spawn_file_actions_destroy(&actions);
    posix_spawnattr_destroy(&attributes);
    return error == 0 ? pid : 0;
}

/* A job's line is "ID UNIT TYPE STATE". */
static bool has_final_job(void)
{
    char text[256], type[8];
    size_t size = 0;
    int fds[2];
    if (pipe2(fds, O_CLOEXEC) != 0) {
        return false;
    }
    pid_t pid = start_systemctl(fds[1]);
    close(fds[1]);
    for (ssize_t got; (got = read(fds[0], text + size, sizeof text - 1 - size)) > 0;) {
        size += (size_t)got;
    }
    text[size] = 0;
    close(fds[0]);
    if (pid != 0) {
        waitpid(pid, NULL, 0);
    }
    const char *unit = strstr(text, "final.target");
    return unit != NULL && sscanf(unit, "%*s %7s", type) == 1 && strcmp(type, "start") == 0;
}

static void *ask(void *unused)
{
    state.is_stopping = has_final_job();
    state.answered_us = clock_now_us();
    state.is_asking = false;
    return NULL;
}

bool system_has_systemd(void)
{
    return access("/run/systemd/system", F_OK) == 0; /* as sd_booted(3) */
}

enum system_state system_state(void)
{
    if (!system_has_systemd()) {
        return SYSTEM_RUNNING;
    }
    uint64_t answered_us = state.answered_us;
    uint64_t age_us = answered_us != 0 ? clock_now_us() - answered_us : UINT64_MAX;
    if (age_us >= ASK_AGAIN_US && !atomic_exchange(&state.is_asking, true)) {
        pthread_t thread;
        if (pthread_create(&thread, NULL, ask, NULL) == 0) {
            pthread_detach(thread);
        } else {
            state.is_asking = false;
        }
    }
    return age_us >= VALID_US  ? SYSTEM_UNKNOWN
           : state.is_stopping ? SYSTEM_STOPPING
                               : SYSTEM_RUNNING;
}

bool system_is_owner(uid_t user)
{
    return user == 0 || user == getuid();
}
