/* An env whose connections speak TLS: the filter between env_conn and who uses it. Everything else goes on to the env below, so a server,
 * a node or a door is encrypted by being started on this one, and those that aren't pay nothing.
 *
 * Certificates and key are read again when their files change (tls_files.h), and new connections
 * use them. An open connection is closed within about a second when its trust ends: a certificate
 * of either side expires, or the other side's is revoked, loses its CA or stops being a node's.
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
/* Takes a copy of `trust`, and returns whether it differs from the last one. Loop thread only. */
bool tls_env_set_trust(struct tls_env *env, const struct tls_trust *trust);
/* A revoked certificate fails the handshake. After this call, one that could be a node's completes
 * it on accepted connections, so that a removed node can be told. The listener's owner must then
 * check env_identity.is_revoked. */
void tls_env_let_revoked_servers_connect(struct tls_env *env);
/* The certificates in use, borrowed until the next turn of the loop. */
const struct tls *tls_env_current(const struct tls_env *env);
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
