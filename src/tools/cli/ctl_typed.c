/* See ctl_typed.h. An interactive shell puts each command line into a process group of its own, and
 * gives it the terminal. The commands of a script stay in the script's group. */
#include "tools/cli/ctl_typed.h"

#include <unistd.h>

bool typed_at_prompt(void)
{
    pid_t group = getpgrp();
    return tcgetpgrp(STDERR_FILENO) == group && getpgid(getppid()) != group;
}
