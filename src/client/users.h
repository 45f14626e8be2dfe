/* Blocking calls with which tools read and replace the list of users. The list is a packed Users
 * message of control.proto; cluster/rights.h unpacks it.
 *
 * `cairn user`, backup and restore are the main callers, and client_users.c implements the calls.
 * Only an administrator may replace the list, and a backup user may also read it; others get
 * CAIRN_DENIED. The list is always replaced as a whole, and the caller owns the buffers. */
#ifndef CLIENT_USERS_H
#define CLIENT_USERS_H

#include "base/bytes.h"
#include "base/issuance.h"
#include "client/cairn.h"
#include "cluster/rights.h"

/* Appends the packed list to `list` and sets *version. With is_self, the list holds only the
 * calling user. If the cluster has no list, appends nothing and sets *version to 0. On failure,
 * cairn_last_error has the details. */
int users_read(struct cairn *cairn, bool is_self, struct buf *list, uint64_t *version);
/* Reads and unpacks the whole list. Free *out with rights_free. */
int users_read_rights(struct cairn *cairn, struct rights **out);
/* Sets *out to whether the cluster has users. A list without users still records removed ones. */
int users_exist(struct cairn *cairn, bool *out);
/* Returns CAIRN_UNSUPPORTED if removing this user would leave its certificates to a later user of
 * the name: the cluster has TLS, and cannot record removals yet. */
int users_check_removal(struct cairn *cairn, bool has_tls, const char *name);
/* Adds the removals that the packed list of a backup records (cluster/removed_users.h). The
 * cluster's own users keep their certificates. Call it after restoring that list's users. */
int users_add_removals(struct cairn *cairn, struct span saved);
/* Reads the list, and sets *out to what a new certificate for this user must carry. *is_missing is
 * set if the cluster has users, but not this one. */
int users_find_issuance(struct cairn *cairn, const char *name, struct issuance *out,
                        bool *is_missing);
/* Replaces the list if its version is still *version, and sets *version to the new one. Returns
 * CAIRN_EXISTS or CAIRN_CONDITION_FAILED if another client has changed the list. After
 * CAIRN_UNKNOWN_OUTCOME, read the list to see whether it was replaced. */
int users_replace(struct cairn *cairn, struct span list, uint64_t *version);

#endif
