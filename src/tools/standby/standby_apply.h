/* Brings a standby to the state of a backup layer (cluster/standby.h). */
#ifndef TOOLS_STANDBY_APPLY_H
#define TOOLS_STANDBY_APPLY_H

#include "tools/backup/backup_set.h"
#include "tools/standby/standby_state.h"

/* Applies set->layers[first] to set->layers[last], which standby_choose has chosen for the mark
 * that was read last. Sets *changed to the number of records written. Returns 0, or an error with
 * its text in standby->err. After an error, read the mark and choose again. */
int standby_apply(struct standby *standby, const struct backup_set *set, size_t first, size_t last,
                  uint64_t *changed);

#endif
