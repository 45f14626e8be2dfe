/* See helper_program.h. */
#include "tools/protect/helper_program.h"

#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"

/* A long line loses its middle, because a chain of errors such as rclone's ends with the reason. */
static void keep_line(struct err *err, const char *line)
{
    enum { HEAD_BYTES = 60, TAIL_BYTES = 160 };
    int size = (int)strcspn(line, "\n");
    if (size < (int)sizeof err->text) {
        err_set(err, ERR_FAILED, "%.*s", size, line);
    } else {
        err_set(err, ERR_FAILED, "%.*s ... %.*s", HEAD_BYTES, line, TAIL_BYTES,
                line + size - TAIL_BYTES);
    }
}

int helper_program_run(const char *const *arguments, FILE *echo, struct err *err)
{
    int ends[2], result = -1;
    pid_t pid = 0;
    posix_spawn_file_actions_t actions;
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return err_set(err, ERR_IO, "cannot create a pipe: %s", strerror(errno));
    }
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO);
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDERR_FILENO);
    int error = posix_spawnp(&pid, arguments[0], &actions, NULL, (char *const *)arguments, environ);
    posix_spawn_file_actions_destroy(&actions);
    close(ends[1]);
    err_set(err, ERR_FAILED, "%s: %s", arguments[0], error ? strerror(error) : "failed silently");
    FILE *output = fdopen(ends[0], "r");
    CHECK(output);
    bool has_message = false;
    for (char line[4096]; fgets(line, sizeof line, output);) {
        if (echo) {
            fputs(line, echo);
        }
        /* A tab continues a message. rclone ends an S3 error with such a line of request ids. */
        if (line[0] != '\n' && !(line[0] == '\t' && has_message)) {
            keep_line(err, line);
            has_message |= line[0] != '\t';
        }
    }
    fclose(output);
    if (error == 0 && waitpid(pid, &result, 0) == pid && result == 0) {
        *err = (struct err){ 0 };
    } else if (!has_message && WIFSIGNALED(result)) {
        err_set(err, ERR_FAILED, "%s: ended by a signal (%s)", arguments[0],
                strsignal(WTERMSIG(result)));
    }
    return err->code;
}
