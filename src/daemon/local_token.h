/* The local admin token, DIR/admin-token in the data directory. A client that presents it is an
 * administrator on this node, regardless of the user list, so the machine's owner cannot be locked
 * out. The node creates a new token at each start.
 *
 * daemon.c calls local_token_make with its own buffer and passes the token to the node. It calls
 * local_token_save only after the node has started, so a second process that fails to start on the
 * same directory cannot overwrite the running node's token. */
#ifndef DAEMON_LOCAL_TOKEN_H
#define DAEMON_LOCAL_TOKEN_H

#include "base/logger.h"
#include "env/env.h"
#include "wire/secret.h"

void local_token_make(struct env *env, char out[SECRET_TEXT_BYTES]);
/* Writes the token to a file that only its owner can read. If that fails, for example on a full
 * disk, it logs a warning and the node runs without the file. */
void local_token_save(struct env *env, struct logger *logger, const char *directory,
                      const char *token);

#endif
