/* The client file, which tells the command line, the mount and programs where a cluster is and which
 * credentials to use there. `cairn init` and `cairn join` write it.
 *
 * It has lines of NAME=VALUE, with or without quotes, and comments. The names are those of the
 * environment variables: CAIRN_ENDPOINTS, which is required, CAIRN_TLS_CA, CAIRN_TLS_CERT,
 * CAIRN_TLS_KEY and CAIRN_TOKEN_FILE. A relative path starts at the file's directory. The file
 * holds no secret itself.
 *
 * Invariants:
 *
 *   C1  A file is used only if it belongs to the caller or to root, and nobody else may write it.
 *   C2  A file's credentials are used only with endpoints that the file lists. */
#ifndef CLIENT_CLIENT_FILE_H
#define CLIENT_CLIENT_FILE_H

#include "base/err.h"

#define CLIENT_FILE_NAME "client.env"
#define CLIENT_FILE_VARIABLE "CAIRN_CLIENT_FILE"
#define CLIENT_FILE_SYSTEM_DIRECTORY "/etc/cairn"
#define CLIENT_FILE_HOME_DIRECTORY ".config/cairn" /* relative to the home directory */

/* Owns its strings. All are NULL if there is no file. Paths are absolute. */
struct client_file {
    char *path, *endpoints;
    char *ca, *cert, *key, *token_file; /* NULL if not set */
    char *why_ignored;                  /* for people; if it is set, all others are NULL */
};

/* Reads the file at `path`. Returns 0, or ERR_USAGE and leaves *out empty. */
int client_file_read(const char *path, struct client_file *out, struct err *err);

/* Finds the caller's file: the one that CAIRN_CLIENT_FILE names, else the one in the home
 * directory, else the system's. The variable's value /dev/null selects none.
 *
 * With `endpoints` NULL, it returns ERR_USAGE if that file cannot be used. Otherwise it sets
 * only `why_ignored` if the file is unusable or lacks one of those endpoints. It always returns
 * ERR_USAGE if the variable is empty, or a credential in a file that applies. */
int client_file_find(const char *endpoints, struct client_file *out, struct err *err);

/* Whether CAIRN_CLIENT_FILE names a file. */
bool client_file_is_named(void);
/* Whether each of the comma-separated endpoints is one of the file's. */
bool client_file_lists(const struct client_file *file, const char *endpoints);
/* The caller's home directory, which may lie in `buffer`; NULL if it is unknown. */
enum { CLIENT_FILE_HOME_BYTES = 8192 };
const char *client_file_home(char buffer[CLIENT_FILE_HOME_BYTES]);
void client_file_fini(struct client_file *file);

#endif
