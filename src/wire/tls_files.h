/* A node's certificate files and the TLS context made from them. The files are read every five
 * seconds. Changed files replace the context only if they can work (tls_check_node) and the new
 * certificate is not revoked. Otherwise the old context stays in use, and the log says why.
 *
 * A node keeps its previous files, and logs why, if the new certificate does not match the key, is
 * not for the node's host, is not issued by a CA in --tls-ca, has expired, is not valid yet, is
 * revoked, or does not permit both server and client use. At the start there are no previous files.
 * A node that finds a fault in its certificate then warns that
 * `other nodes or clients may refuse it`. A renewal alone closes no connection.
 *
 * tls_env.c owns the struct tls_files and calls tls_files_current for each new connection. The
 * daemon calls tls_files_check to validate its configuration. Once tls_files_open has succeeded,
 * there is always a context.
 *
 * The gauge tls_expiry_time_seconds is the earliest expiry in the node's chain. The expiry warning
 * names the CA if that expires first. */
#ifndef WIRE_TLS_FILES_H
#define WIRE_TLS_FILES_H

#include "base/logger.h"
#include "env/env.h"

struct tls;
struct tls_files;
struct tls_trust;

/* Paths of the files. struct tls_material describes their contents. */
struct tls_paths {
    const char *ca, *cert, *key;
    const char *address; /* HOST:PORT for which the certificate must be valid; NULL: any */
};

/* Reads the files; call before the env's loop runs. `logger` and `trust` must outlive the result.
 * ERR_USAGE, ERR_IO and the like name the file. */
int tls_files_open(struct env *env, struct logger *logger, const struct tls_paths *paths,
                   const struct tls_trust *trust, struct tls_files **out, struct err *err);
/* Returns the context for new connections, borrowed until the next turn of the event loop. */
struct tls *tls_files_current(struct tls_files *files);
/* Schedules a reload of the files. Loop thread only. */
void tls_files_reload(struct tls_files *files);
/* Stops polling the files. Call after the env's loop has ended, and before the env is freed. */
void tls_files_stop(struct tls_files *files);
/* Call after the env has been freed. */
void tls_files_free(struct tls_files *files);
/* Checks that the files can be read and that the key matches the certificate, to validate a
 * configuration. Returns 0 or an error. */
int tls_files_check(struct env *env, const struct tls_paths *paths, struct err *err);

#endif
