/* `cairn restore --follow` and `cairn restore --promote` (docs/guides/standby.md). */
#ifndef TOOLS_CTL_STANDBY_H
#define TOOLS_CTL_STANDBY_H

#include "tools/backup/backup_set.h"
#include "tools/standby/standby_state.h"

/* Returns whether the options of `cairn restore` are those of a standby. */
bool ctl_standby_is_asked(const struct ctl *ctl);
/* Runs the command, and returns its exit code. */
int ctl_standby(struct ctl *ctl);

/* --- Between ctl_standby.c and ctl_promote.c */

/* Applies the newest intact backup, if the standby lacks it, and prints a line. If there is no
 * mark, it first makes the cluster a standby. Returns 0, or an error with its text in
 * standby->err. */
int ctl_standby_catch_up(struct standby *standby, const struct backup_set *set);
/* Returns the exit code. */
int ctl_promote(struct standby *standby);

#endif
