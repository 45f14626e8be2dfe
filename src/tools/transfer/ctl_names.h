/* Files with several names, for the commands that fill a cluster: a key becomes a name of a content, or something else takes the place of one. */
#ifndef TOOLS_CTL_NAMES_H
#define TOOLS_CTL_NAMES_H

#include "tools/cli/ctl_batch.h"

/* Writes these keys in one transaction, in which the number of names of each content stays right.
 *
 *   puts      each key once. Those whose attributes.form is CAIRN_NAME become names: their uid and gid say of which content, as in a name's record
 *   there     what stands under each of them, as a CAIRN_GET_META with that form finds it; version 0: nothing
 *   contents  what makes the contents, under their keys: those that have no name yet are written with their first one
 *   behind    one more write, right behind the puts; NULL: none
 *
 * 0 or a status; CAIRN_ABORTED: it is something else by now that stands there. */
int names_put(struct ctl *ctl, const struct cairn_request *puts, const struct cairn_meta *there,
              size_t count, const struct batch *contents, const struct cairn_request *behind);

#endif
