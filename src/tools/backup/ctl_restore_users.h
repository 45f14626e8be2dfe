/* The last step of `cairn restore`: the users of the backup. */
#ifndef TOOLS_CTL_RESTORE_USERS_H
#define TOOLS_CTL_RESTORE_USERS_H

#include "base/bytes.h"
#include "tools/cli/ctl.h"

/* Adds the users of `saved` (a packed control.proto Users) whose names the cluster lacks, and names
 * them on stderr. A cluster that has users is changed only if is_asked. Nothing that the cluster's
 * list holds is changed or removed. 0, or the exit code after a message. */
int restore_users(struct ctl *ctl, struct span saved, bool is_asked);

#endif
