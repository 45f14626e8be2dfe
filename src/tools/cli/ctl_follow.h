/* What watch and sync have in common: they go on until a signal ends them, and run commands. */
#ifndef TOOLS_CTL_FOLLOW_H
#define TOOLS_CTL_FOLLOW_H

#include <stdbool.h>
#include <stddef.h>

/* From now on SIGINT and SIGTERM only make follow_is_over true. */
void follow_until_signal(void);
bool follow_is_over(void);

/* A variable of the command's environment; the value must not contain a NUL. A list ends with a zeroed one. */
struct follow_variable {
    const char *name;
    const void *value;
    size_t size;
};
/* Runs the command in a shell, with `input` as its stdin, and waits for it. The variables are never
 * part of the shell's command line. The command runs with all of them or not at all. Returns its exit
 * status, as shells do; 127, after a message, if it could not be run. */
int follow_run(const char *command, const struct follow_variable *variables, const void *input, size_t input_size);

#endif
