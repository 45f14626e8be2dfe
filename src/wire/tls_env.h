/* An env whose connections speak TLS: the filter between env_conn and who uses it. Everything else goes on to the env below, so a server,
 * a node or a door is encrypted by being started on this one, and those that aren't pay nothing.
 *
 * Certificates and key are read again when their files change (tls_files.h): connections that begin then show and judge the new ones, those that
 * stand go on.
 *
 * What goes wrong with a connection is logged here, with its cause, once in ten minutes; its owner hears of a closed connection. */
#ifndef WIRE_TLS_ENV_H
#define WIRE_TLS_ENV_H

#include "base/logger.h"
#include "env/env.h"
#include "wire/tls_files.h"

struct tls_env;

/* Before the loop of `below` runs; see tls_files_open. */
int tls_env_new(struct env *below, struct logger *logger, const struct tls_paths *paths, struct tls_env **out, struct err *err);
/* The env to be used; its network calls are encrypted. Listeners are those of the env below. */
struct env *tls_env_base(struct tls_env *env);
/* Accepts clients without a certificate from now on. The owner of the listener must then check
 * env_conn_identity before it serves anything that is not public. */
void tls_env_make_certificate_optional(struct tls_env *env);
/* Reads the files soon. Loop thread only. */
void tls_env_reload(struct tls_env *env);
/* Doesn't look at the files any more; before the env below is freed, after its loop has ended. */
void tls_env_stop(struct tls_env *env);
/* After the env below was freed. */
void tls_env_free(struct tls_env *env);

#endif
