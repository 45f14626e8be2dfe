/* Large values and patches on their way from a backup to a standby.
 *
 * A transaction cannot carry chunks, but it can move a reference (base/reference.h) from one key to
 * another. So the chunks that differ are stored under a temporary key, in a value whose other
 * chunks are holes. The final key gets that reference, with its own old chunks in place of those
 * holes. A value that grows by a line therefore costs one chunk. The nodes allow such a move only
 * to an administrator, and only in a load. Unchanged chunks must stay in any case, because a mount
 * recognizes a file that has only grown by its chunks.
 *
 * The functions return 0, or an error with its text in standby->err. `record` is the walk's current
 * one, of the kind LAYER_VALUE. */
#ifndef TOOLS_STANDBY_LARGE_H
#define TOOLS_STANDBY_LARGE_H

#include "client/large/client_upload.h"
#include "tools/backup/backup_walk.h"
#include "tools/standby/standby_state.h"

/* Appends the value. For a patch, it reads the other bytes from the standby. */
int large_read_whole(struct standby *standby, struct backup_walk *walk,
                     const struct layer_record *record, struct buf *value);
/* Sets *is_same to whether `there`, a get's result with the form CAIRN_LARGE, has the record's
 * value. The record must not be a patch. */
int large_compare(struct standby *standby, struct backup_walk *walk,
                  const struct layer_record *record, const struct cairn_result *there,
                  bool *is_same);

/* Uploads what the standby lacks of a large value, and appends the final key's reference. If it
 * succeeds, the caller passes *out to large_end. */
int large_upload(struct standby *standby, struct backup_walk *walk,
                 const struct layer_record *record, struct upload **out, struct buf *reference);
/* Frees an upload (NULL allowed). Unless a transaction has moved it, it tries to delete its key. */
void large_end(struct standby *standby, struct upload *upload, bool is_moved);
/* Deletes the temporary keys of all restorers, because no key expires on a standby. One that still
 * runs then repeats its layer. */
int large_delete_all(struct standby *standby);

#endif
