/* Shows the cluster's records of its backups, for other commands than `cairn backups list`. */
#ifndef TOOLS_CTL_BACKUPS_H
#define TOOLS_CTL_BACKUPS_H

#include "client/history/schedules.h"
#include "tools/cli/ctl.h"

json_t *backups_json(const struct backup_record *backup);
void backups_print(const struct history_extras *extras);
/* Adds the causes of failures to a settled status, for health/troubles.h, if the user may see them.
 * "silent_failures" counts the backups whose silence they explain. */
void backups_add_causes(struct ctl *ctl, json_t *cluster);

#endif
