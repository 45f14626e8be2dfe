/* A node's certificate files and the TLS context made from them. The files are read every five
 * seconds. Changed files replace the context only if they can work (tls_check_node) and the new
 * certificate is not revoked. Otherwise the old context stays in use, and the log says why. */
#ifndef WIRE_TLS_FILES_H
#define WIRE_TLS_FILES_H

#include "base/logger.h"
#include "env/env.h"

struct tls;
struct tls_files;
struct tls_trust;

/* See struct tls_material for what they hold. */
struct tls_paths {
    const char *ca, *cert, *key;
    const char *address; /* HOST:PORT for which the certificate must be valid; NULL: any */
};

/* Reads the files; call before the env's loop runs. `logger` and `trust` must outlive the result.
 * ERR_USAGE, ERR_IO and the like name the file. */
int tls_files_open(struct env *env, struct logger *logger, const struct tls_paths *paths,
                   const struct tls_trust *trust, struct tls_files **out, struct err *err);
/* For connections that begin now; borrowed until the loop's next turn. */
struct tls *tls_files_current(struct tls_files *files);
/* Reads them soon. Loop thread only. */
void tls_files_reload(struct tls_files *files);
/* Doesn't look at them any more; before the env is freed, after its loop has ended. */
void tls_files_stop(struct tls_files *files);
/* After the env was freed. */
void tls_files_free(struct tls_files *files);
/* Whether they can be read and fit each other: for checks of a configuration. */
int tls_files_check(struct env *env, const struct tls_paths *paths, struct err *err);

#endif
