/* The token with which `cairn restore` stays an administrator of a cluster that it has closed
 * (restore/ctl_restore_users.h).
 *
 * It is kept in a private file, so that the command can be repeated after a crash:
 * $XDG_STATE_HOME/cairn/restore-HASH.token, by default below ~/.local/state. HASH stands for the
 * endpoints, because a closed cluster tells nothing else to a client without credentials. All
 * commands of one account on those endpoints share the file, and each holds a shared lock on it. */
#ifndef TOOLS_RESTORE_TOKEN_H
#define TOOLS_RESTORE_TOKEN_H

#include "base/err.h"
#include "wire/secret.h"

/* It begins zeroed. */
struct restore_token {
    char text[SECRET_TEXT_BYTES]; /* empty: there is none */
    char *path;                   /* NULL: it is in no file */
    int fd;                       /* of that file */
};

/* Returns whether an earlier command has left a token, and opens it if so. */
bool restore_token_find(struct restore_token *token, const char *endpoints);
/* Like restore_token_find, but creates a token if there is none. If the file cannot be written, the
 * token is only in memory. */
int restore_token_create(struct restore_token *token, const char *endpoints, struct err *err);
/* Returns whether another running command uses the token. If none does, none can until it is
 * closed. */
bool restore_token_is_shared(const struct restore_token *token);
/* With is_spent, also removes the file, unless it is shared. */
void restore_token_close(struct restore_token *token, bool is_spent);

#endif
