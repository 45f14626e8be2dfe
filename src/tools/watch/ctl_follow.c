/* Signal handling and --exec for watch and sync; see ctl_follow.h. */
#include "tools/watch/ctl_follow.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"

enum { NAP_MS = 250, PAUSE_MIN_MS = 1000, PAUSE_MAX_MS = 60 * 1000 };

static volatile sig_atomic_t is_over;

static void note_signal(int number)
{
    (void)number;
    is_over = 1;
}

void follow_until_signal(void)
{
    /* no SA_RESTART, so a signal interrupts a wait */
    struct sigaction action = { .sa_handler = note_signal };
    sigemptyset(&action.sa_mask);
    sigaction(SIGINT, &action, NULL);
    sigaction(SIGTERM, &action, NULL);
}

bool follow_is_over(void)
{
    return is_over;
}

uint64_t follow_now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

void follow_sleep(unsigned ms)
{
    for (unsigned slept = 0; slept < ms && !is_over; slept += NAP_MS) {
        usleep(NAP_MS * 1000);
    }
}

unsigned follow_announce_retry(int status, unsigned last_ms)
{
    unsigned ms = last_ms == 0 ? PAUSE_MIN_MS : 2 * last_ms;
    ms = ms < PAUSE_MAX_MS ? ms : PAUSE_MAX_MS;
    if (!is_over) {
        fprintf(stderr, "cairn: the command exited with status %d; running it again in %u s\n",
                status, ms / 1000);
    }
    return ms;
}

/* Returns a descriptor of an anonymous file that contains `input`, or -1. Unlike a pipe, a file
 * cannot block this process if the command does not read it. */
static int make_input(const void *input, size_t size)
{
    int fd = memfd_create("cairn", MFD_CLOEXEC);
    for (size_t done = 0; fd >= 0 && done < size;) {
        ssize_t written = write(fd, (const char *)input + done, size - done);
        if (written < 0 && errno != EINTR) {
            close(fd);
            return -1;
        }
        done += written > 0 ? (size_t)written : 0;
    }
    return fd;
}

/* Returns false and sets errno on failure. */
static bool set_variable(const struct follow_variable *variable)
{
    char *text = strndup(variable->value, variable->size);
    CHECK(!text || strlen(text) == variable->size);
    bool is_set = text && setenv(variable->name, text, 1) == 0;
    free(text);
    return is_set;
}

/* Runs in the child process. Returns only on failure, with errno set. */
static void execute(const char *command, const struct follow_variable *variables, int input)
{
    signal(SIGINT, SIG_DFL);
    signal(SIGTERM, SIG_DFL);
    for (; variables->name; variables++) {
        if (!set_variable(variables)) {
            return;
        }
    }
    /* If this process started with stdin closed, `input` may already be descriptor 0. Then dup2
     * does nothing, so close-on-exec must be cleared explicitly. */
    if (dup2(input, STDIN_FILENO) == STDIN_FILENO && fcntl(STDIN_FILENO, F_SETFD, 0) == 0) {
        execl("/bin/sh", "sh", "-c", "--", command, (char *)NULL);
    }
}

int follow_run(const char *command, const struct follow_variable *variables, const void *input,
               size_t input_size)
{
    int fd = make_input(input, input_size);
    if (fd < 0) {
        fprintf(stderr, "cairn: cannot create the command's standard input: %s\n", strerror(errno));
        return 127;
    }
    int status = follow_run_on_file(command, variables, fd);
    close(fd);
    return status;
}

int follow_run_on_file(const char *command, const struct follow_variable *variables, int fd)
{
    lseek(fd, 0, SEEK_SET);
    fflush(stdout);
    pid_t pid = fork();
    if (pid == 0) {
        execute(command, variables, fd);
    }
    if (pid <= 0) {
        fprintf(stderr, "cairn: cannot run the command: %s\n", strerror(errno));
    }
    if (pid == 0) {
        _exit(127);
    }
    int status = 0;
    while (pid > 0 && waitpid(pid, &status, 0) < 0) {
        if (errno != EINTR) {
            return 127;
        }
    }
    return pid < 0 ? 127 : WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}
