/* What a command needs around a change of the list of users: to stay an administrator when the
 * change closes the cluster, and to know when all nodes enforce the change. */
#ifndef TOOLS_USER_CHANGE_H
#define TOOLS_USER_CHANGE_H

#include "base/bytes.h"
#include "base/err.h"
#include "tools/cli/ctl.h"

/* The administrator that `cairn restore` adds for itself (restore/ctl_restore_users.h). */
#define USER_CHANGE_RESTORER "cairn-restore"

/* Makes the command present `token` instead of its own credentials, if the cluster takes that token
 * for the user `name`. With a NULL name, the cluster must have no users, and then accepts any
 * token. On success the command's handle is closed, and ctl_open returns a new one.
 *
 * Otherwise nothing changes. The result is ERR_UNAUTHENTICATED if the cluster refuses the token,
 * ERR_ABORTED if it accepts it but is not as described, or another error of the request, as when a
 * token cannot be sent because there is no TLS. */
int user_change_use_token(struct ctl *ctl, const char *token, const char *name, struct err *err);

/* Waits until all nodes that answer have at least this version of the list. Returns ERR_TIMEOUT and
 * names a node in *err if that takes longer than `patience_ms`, or the error of a request. */
int user_change_await(struct ctl *ctl, uint64_t version, uint32_t patience_ms, struct err *err);

#endif
