/* The definitions of indexes in a backup: the member "indexes" of its settings (ctl_settings.h).
 *
 * A backup holds no entries of an index, so the nodes rebuild it. A unique index is restored as it
 * was, without a check of the rows. The functions return 0 or a status. */
#ifndef TOOLS_SAVED_INDEXES_H
#define TOOLS_SAVED_INDEXES_H

#include "base/bytes.h"
#include "tools/cli/ctl.h"

#define SAVED_INDEXES_MEMBER "indexes"

/* Appends an object for each of the cluster's indexes. Its member "label" names it. */
int saved_indexes_list(struct cairn *cairn, json_t *saved);
int saved_indexes_create(struct cairn *cairn, const json_t *saved);
/* Returns a new array with the indexes whose prefix begins with `from`. That part is replaced by
 * `to`. */
json_t *saved_indexes_move(const json_t *saved, struct span from, struct span to);
/* Warns of each index in a backup's settings that covers keys with the prefix, and that the cluster
 * lacks. */
void saved_indexes_name_missing(struct cairn *cairn, struct span settings, struct span prefix);
/* Creates and removes indexes until the cluster has exactly those in the array. */
int saved_indexes_mirror(struct cairn *cairn, const json_t *saved);

#endif
