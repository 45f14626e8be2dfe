/* Lets the caller of a diff (cairn.h) read the values that it has compared. Not part of the public
 * interface. */
#ifndef CLIENT_DIFF_END_H
#define CLIENT_DIFF_END_H

#include "client/cairn.h"

/* Returns the snapshot that shows the diff's `to`. For a diff to now, it may be a read snapshot. Call
 * it after the first entry, and use it only for gets. It belongs to the diff. */
const struct cairn_snapshot *cairn_diff_end(const struct cairn_diff *diff);

#endif
