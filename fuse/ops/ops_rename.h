/* What renaming files and renaming folders share. */
#ifndef FUSE_OPS_RENAME_H
#define FUSE_OPS_RENAME_H

#include "fuse/op/op.h"

enum { RENAME_ATTEMPTS_MAX = 64 /* of a source that keeps changing; then EBUSY */ };

/* Looks up source and destination, then starts; also to start again. error: of what came before. */
void rename_resolve(struct op *op, int error);
/* The same after an attempt that met another client's change. */
void rename_again(struct op *op);
/* Success: the destination's node is cut off, the source's node takes its path. */
void rename_finish(struct op *op, bool is_directory);
void rename_fail(struct op *op, int error);
/* An older client is moving this file, or has died while it did: the operation waits and then begins again. False: nobody is.
 * `which`: 0 for the source, 1 for the destination, whose claims are timed apart. */
bool rename_wait_for_claim(struct op *op, int which, const struct cairn_meta *meta);
/* Asks whether the folder that gets the name still is there, if that can have changed. Returns the number of checks, 0 or 1. */
size_t rename_check_folder(const struct op *op, struct cairn_check *check,
                           struct mapping_target *room);
/* False, and the old way is taken from now on, where the cluster doesn't know transactions yet. */
bool rename_knows_transactions(struct op *op, const struct cairn_outcome *outcome);

/* --- ops_rename_folder.c: op->source is a folder */
void rename_folder(struct op *op);
/* 0, or why the folder can't be renamed to what was found there. */
int rename_check_folders(struct op *op);
/* What the record of the folder is to say at its new place. */
struct cairn_attributes rename_folder_attributes(const struct op *op);

/* --- Without transactions: ops_rename_claims.c, ops_rename_marker.c */
void rename_file_by_claims(struct op *op);
/* Fails. The destination, put by us where nothing had been, goes as well, unless somebody changed it
 * since. Not for an outcome that leaves open whether the source is still there. */
void rename_take_back(struct op *op, const void *key, size_t key_size, int error);
void rename_folder_by_marker(struct op *op);
/* Fails, also when no folder was begun to be moved; what was put at the destination goes. */
void rename_marker_fail(struct op *op, int error);

#endif
