/* Blocking calls with which tools read and replace the list of users. The list is a packed Users
 * message of control.proto; cluster/rights.h unpacks it.
 *
 * `cairn user`, backup and restore are the main callers, and client_users.c implements the calls.
 * Only an administrator may replace the list, and a backup user may also read it; others get
 * CAIRN_DENIED. The list is always replaced as a whole, and the caller owns the buffers. */
#ifndef CLIENT_USERS_H
#define CLIENT_USERS_H

#include "base/bytes.h"
#include "client/cairn.h"

/* Appends the packed list to `list` and sets *version. With is_self, the list holds only the
 * calling user. If the cluster has no list, appends nothing and sets *version to 0. On failure,
 * cairn_last_error has the details. */
int users_read(struct cairn *cairn, bool is_self, struct buf *list, uint64_t *version);
/* Replaces the list if its version is still *version, and sets *version to the new one. Returns
 * CAIRN_EXISTS or CAIRN_CONDITION_FAILED if another client has changed the list. After
 * CAIRN_UNKNOWN_OUTCOME, read the list to see whether it was replaced. */
int users_replace(struct cairn *cairn, struct span list, uint64_t *version);

#endif
