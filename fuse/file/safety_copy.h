/* A *safety copy* is a copy of unstored bytes in the rescue directory, made because the mount may end
 * soon. Unlike saving, it gives up nothing: the mount keeps the changes, and still tries to store
 * them. So it does no harm if the unmount fails or the cluster returns. */
#ifndef FUSE_SAFETY_COPY_H
#define FUSE_SAFETY_COPY_H

#include "data.h"

/* Copies the data's unstored bytes, unless there are none or they have a current copy. The copy is
 * durable when rescue_progress says so. `reason` is one word for the log. */
void safety_copy_make(struct data *data, const char *reason);
/* Whether the last copy has all changes, and nobody has removed it. */
bool safety_copy_is_current(const struct data *data);
/* A commit has succeeded. */
void safety_copy_note_stored(struct data *data);
/* Leaves the copy, if there is one, in the rescue directory. */
void safety_copy_forget(struct data *data);

#endif
