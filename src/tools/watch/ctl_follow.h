/* Code shared by watch and sync, which both run until a signal arrives and can run a shell command
 * for changes (--exec).
 *
 * Other long commands (backup, restore, verify, import and export) use only the signal handling.
 * After follow_until_signal, SIGINT and SIGTERM no longer end the process. The caller must poll
 * follow_is_over, and can then stop at a consistent point. follow_run blocks until its command has
 * exited and keeps none of its arguments. */
#ifndef TOOLS_CTL_FOLLOW_H
#define TOOLS_CTL_FOLLOW_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Installs handlers for SIGINT and SIGTERM. follow_is_over returns true once either has arrived. */
void follow_until_signal(void);
bool follow_is_over(void);
/* A monotonic clock. */
uint64_t follow_now_ms(void);
/* Sleeps, but returns soon after such a signal. */
void follow_sleep(unsigned ms);

/* An environment variable for the command. The value must not contain a NUL byte. A zeroed element
 * ends a list. */
struct follow_variable {
    const char *name;
    const void *value;
    size_t size;
};
/* Runs the command in a shell, with `input` as its stdin, and waits for it. The variables are
 * passed in the environment, never on the shell's command line. If one cannot be set, the command
 * is not run. Returns the exit status as a shell would. If the command could not be run, prints an
 * error and returns 127. */
int follow_run(const char *command, const struct follow_variable *variables, const void *input,
               size_t input_size);
/* The same with a file as stdin, which is read from its beginning. */
int follow_run_on_file(const char *command, const struct follow_variable *variables, int fd);
/* Reports that the command has failed and will be repeated. Returns the pause before that, which
 * doubles from a second to a minute. `last_ms` is the previous pause, or 0. */
unsigned follow_announce_retry(int status, unsigned last_ms);

#endif
