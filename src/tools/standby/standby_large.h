/* Large values and patches on their way from a backup to a standby.
 *
 * A transaction cannot carry chunks, but it can move a reference (base/reference.h) from one key to
 * another. So the chunks that differ are stored under a temporary key, in a value whose other chunks
 * are holes. The final key gets that reference, with its own old chunks in place of those holes. A
 * value that grows by a line therefore costs one chunk. The nodes allow such a move only to an
 * administrator, and only in a load.
 *
 * The functions return 0, or an error with its text in standby->err. `record` is the walk's current
 * one, of the kind LAYER_VALUE. */
#ifndef TOOLS_STANDBY_LARGE_H
#define TOOLS_STANDBY_LARGE_H

#include "tools/backup/backup_walk.h"
#include "tools/standby/standby_state.h"

struct large_upload {
    char key[sizeof INTERNAL_UPLOAD + 32 + 1]; /* the temporary one */
    struct buf reference;                      /* its value */
};

/* Appends the value. For a patch, it reads the other bytes from the standby. */
int large_read_whole(struct standby *standby, struct backup_walk *walk,
                     const struct layer_record *record, struct buf *value);
/* Sets *is_same to whether `there`, a get's result with the form CAIRN_LARGE, has the record's
 * value. The record must not be a patch. */
int large_compare(struct standby *standby, struct backup_walk *walk,
                  const struct layer_record *record, const struct cairn_result *there,
                  bool *is_same);

/* Uploads what the standby lacks of a large value, and appends the final key's reference. The
 * caller frees *out with large_free. */
int large_upload(struct standby *standby, struct backup_walk *walk,
                 const struct layer_record *record, struct large_upload **out,
                 struct buf *reference);
/* Returns the delete that must directly follow the put of the final key. It borrows from `upload`. */
struct cairn_request large_make_release(const struct large_upload *upload);
/* Tries to delete the temporary key. A transaction with an unknown outcome has either moved the
 * value by then, or fails. */
void large_delete(struct standby *standby, const struct large_upload *upload);
void large_free(struct large_upload *upload); /* NULL allowed */
/* Deletes the temporary keys of all restorers, because no key expires on a standby. One that still
 * runs then repeats its layer. */
int large_delete_all(struct standby *standby);

#endif
