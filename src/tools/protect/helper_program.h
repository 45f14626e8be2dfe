/* Runs another program, such as systemctl or a script, and learns why it has failed. */
#ifndef TOOLS_HELPER_PROGRAM_H
#define TOOLS_HELPER_PROGRAM_H

#include <stdio.h>

#include "base/err.h"

/* Finds arguments[0] on the PATH, and waits for its end. Copies its output to `echo`, unless that
 * is NULL. Returns 0, or an error whose text is the program's last line, not counting
 * continuation lines, which begin with a tab. */
int helper_program_run(const char *const *arguments, FILE *echo, struct err *err);

#endif
