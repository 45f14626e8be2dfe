/* Before a directory is imported, compares the keys that the cluster has under the prefix with the
 * names in the source. It finds two things that the walk of the source cannot see:
 *
 * - *conflicts*: names that are a file on one side and a directory on the other. A mount would show
 *   the file as NAME/%V;
 * - names that only the cluster has, for example because they were removed after an earlier import.
 *   They stay, and get a warning.
 *
 * It does not notice keys that appear later. Its memory grows only with the conflicts. */
#ifndef TOOLS_TREE_SURVEY_H
#define TOOLS_TREE_SURVEY_H

#include "base/hashtab.h"
#include "fsformat/mapping.h"
#include "tools/import/import_target.h"

/* Adds the conflicts to the table, and sets the target's present_keys and present_bytes. Returns 0,
 * or prints an error and returns the exit code. */
int tree_survey(struct target *target, const struct mapping *mapping, int root_fd,
                struct hashtab *conflicts);
/* `path` is relative to the root of the source. */
bool tree_survey_has_conflict(const struct hashtab *conflicts, struct span path);

#endif
