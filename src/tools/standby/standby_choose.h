/* Chooses the layers of a backup directory that a standby applies next. The directory may be
 * damaged, or be copied while it is read.
 *
 * Within one directory, a higher number means a newer layer, whatever the clock of the backup's
 * host said. Dates decide only for a backup of the past, and in a directory that does not continue
 * the standby's layer.
 *
 * A restorer that is behind applies several layers at once, but only as many as fit in one
 * transaction. Promotion applies all of them together. */
#ifndef TOOLS_STANDBY_CHOOSE_H
#define TOOLS_STANDBY_CHOOSE_H

#include "tools/backup/backup_set.h"
#include "tools/standby/standby_state.h"

/* Finds the newest backup of the standby's series that is newer than the standby, that it can hold,
 * and whose needed layers are intact, which it verifies. Returns 1 if those are set->layers[*first]
 * to set->layers[*last], 0 if there is no such backup, or an error with its text in standby->err.
 * ERR_CLUSTER_MISMATCH means that the directory has only other series. Unless standby->is_hurried,
 * it may choose an earlier backup that takes only one transaction. If it passes over a newer layer,
 * standby->damage says why. */
int standby_choose(struct standby *standby, const struct backup_set *set, size_t *first,
                   size_t *last);

/* Whether a layer is of the cluster that the standby follows. Until that is known, every one is. */
bool standby_is_of_series(const struct standby *standby, const struct backup_layer *layer);
/* Whether a backup in the set has newer data than the standby. Without a mark, every backup has. */
bool standby_is_behind(const struct standby *standby, const struct backup_set *set,
                       const struct backup_layer *layer);

#endif
