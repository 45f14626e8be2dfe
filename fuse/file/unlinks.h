/* `-o defer_unlink`: unlink returns before its delete is stored. unlinks.c has the rules. */
#ifndef FUSE_UNLINKS_H
#define FUSE_UNLINKS_H

#include "fuse/names/dir_name.h"

/* Sends the delete of the file that `name` has found, and returns true if the unlink need not wait
 * for it. The file is then gone for this mount. `inode` is the file's, or NULL. */
bool unlinks_defer(struct op *op, const struct name *name, struct inode *inode,
                   const struct cairn_request *deletion);

/* --- Barriers (U3). If such a delete is pending, these wait and return true. `again` must then
 * call them again. Its error is EINTR at the operation's deadline. */

bool op_await_unlink_of(struct op *op, const struct name *name, op_step again);
/* For the entries of the directory. */
bool op_await_unlinks_in(struct op *op, const struct inode *directory, op_step again);
/* For the path itself and everything below it. */
bool op_await_unlinks_within(struct op *op, const char *path, size_t path_size, op_step again);

/* The pool's serial of the oldest pending delete, or UINT64_MAX. */
uint64_t unlinks_oldest(const struct mount *mount);
/* Before the process exits: logs the pending deletes, and returns false if there are any. */
bool unlinks_end(const struct mount *mount);

#endif
