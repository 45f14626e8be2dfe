/* Signals and commands for those that follow changes: see ctl_follow.h. */
#include "tools/cli/ctl_follow.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"

static volatile sig_atomic_t is_over;

static void note_signal(int number)
{
    (void)number;
    is_over = 1;
}

void follow_until_signal(void)
{
    struct sigaction action = { .sa_handler = note_signal }; /* without SA_RESTART: waits end */
    sigemptyset(&action.sa_mask);
    sigaction(SIGINT, &action, NULL);
    sigaction(SIGTERM, &action, NULL);
}

bool follow_is_over(void)
{
    return is_over;
}

/* A file without a name, which a command may read or not: nobody waits for it as with a pipe. -1: none could be made. */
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
    if (fd >= 0) {
        lseek(fd, 0, SEEK_SET);
    }
    return fd;
}

/* False: see errno. */
static bool set_variable(const struct follow_variable *variable)
{
    char *text = strndup(variable->value, variable->size);
    CHECK(!text || strlen(text) == variable->size);
    bool is_set = text && setenv(variable->name, text, 1) == 0;
    free(text);
    return is_set;
}

/* In the child. Returns only if it fails: see errno. */
static void execute(const char *command, const struct follow_variable *variables, int input)
{
    signal(SIGINT, SIG_DFL);
    signal(SIGTERM, SIG_DFL);
    for (; variables->name; variables++) {
        if (!set_variable(variables)) {
            return;
        }
    }
    /* If our own stdin was closed, the input may be descriptor 0 already, and close on exec. */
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
    close(fd);
    int status = 0;
    while (pid > 0 && waitpid(pid, &status, 0) < 0) {
        if (errno != EINTR) {
            return 127;
        }
    }
    return pid < 0 ? 127 : WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}
