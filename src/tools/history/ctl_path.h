/* Paths on a mount as arguments of the history commands (docs/concepts/history.md, "Paths").
 *
 * Commands need not ask for this. An argument that help shows as KEY or PREFIX is replaced by its
 * key before the command runs. */
#ifndef TOOLS_CTL_PATH_H
#define TOOLS_CTL_PATH_H

#include "tools/cli/ctl.h"

/* Returns the index of the command's argument that may be a path, or -1. */
int path_argument_of(const struct ctl_command *command);

/* Translates that argument, and may set the endpoints. Call it before the handle is opened.
 * Returns 0, or prints an error and returns the exit code. */
int path_translate(struct ctl *ctl);

#endif
