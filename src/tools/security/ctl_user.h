/* Changes of the list of users for other commands than `cairn user`. */
#ifndef TOOLS_CTL_USER_H
#define TOOLS_CTL_USER_H

#include "tools/cli/ctl.h"

/* Adds a backup user unless it exists, and gives it the token unless that is NULL. Refuses a user
 * with other rights. Returns 0, or prints an error and returns the exit code. */
int ctl_user_set_backup(struct ctl *ctl, const char *name, const char *token);

#endif
