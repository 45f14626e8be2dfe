/* Reads authentication tokens from files and checks their syntax.
 *
 * A token is the secret by which a client proves which user it is. client.c calls these functions
 * for the token that a handle is given. They do not ask a node, so a well-formed but wrong token is
 * noticed only later. The caller owns `out`, which is unchanged on failure. */
#ifndef CLIENT_TOKEN_FILE_H
#define CLIENT_TOKEN_FILE_H

#include "base/bytes.h"
#include "base/err.h"

/* Appends the file's first non-blank line to `out`, trimmed and NUL-terminated. Returns ERR_USAGE,
 * with a message that names the file, if it cannot be read, other users can read it, or it holds no
 * valid token. */
int token_file_read(const char *path, struct buf *out, struct err *err);
/* Returns ERR_USAGE unless the token is 1 to 512 printable ASCII characters without spaces. */
int token_judge(const char *token, struct err *err);

#endif
