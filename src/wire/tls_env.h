/* An env (the interface to clock, files and network) whose connections use TLS. It wraps another
 * env, called "below", and passes all other operations to it. A server, a node or the HTTP gateway
 * gets TLS by being started on this env, and those without TLS pay nothing for it.
 *
 * The certificates and the key are reloaded when their files change (tls_files.h), and new
 * connections use them. An open connection is closed within about a second when its trust ends: a
 * certificate of either side expires, or the peer's is revoked, loses its CA or stops being a
 * node's. The expiry of a CA counts too. Clients and nodes then reconnect with their current files.
 *
 * This env logs the cause of a TLS failure, at most once in ten minutes per peer and cause. The
 * connection's owner only sees it close.
 *
 * The daemon creates one such env for the node (daemon/daemon.c) and one for the gateway
 * (daemon/door_thread.c), and passes tls_env_base on. node/membership/trust.c supplies the *trust*:
 * the members' addresses and the revoked certificates (tls_trust.h). The creator owns both envs and
 * ends them in this order: tls_env_stop, free the env below, tls_env_free.
 *
 * TLS sessions are never resumed, so every connection checks the current certificate. That costs
 * about a millisecond of CPU time on each side per new connection. */
#ifndef WIRE_TLS_ENV_H
#define WIRE_TLS_ENV_H

#include "base/logger.h"
#include "env/env.h"
#include "wire/tls_files.h"

struct tls_env;

/* Creates the env. Call before the event loop of `below` runs. Errors are as for tls_files_open. */
int tls_env_new(struct env *below, struct logger *logger, const struct tls_paths *paths,
                struct tls_env **out, struct err *err);
/* Returns the env to use for encrypted connections. Its listeners belong to the env below. */
struct env *tls_env_base(struct tls_env *env);
/* Takes a copy of `trust`, and returns whether it differs from the last one. Loop thread only. */
bool tls_env_set_trust(struct tls_env *env, const struct tls_trust *trust);
/* A revoked certificate normally fails the handshake. After this call, accepted connections allow
 * one that could be a node's, so that a removed node can learn of its removal. The listener's owner
 * must then check env_identity.is_revoked. */
void tls_env_let_revoked_servers_connect(struct tls_env *env);
/* The certificates in use, borrowed until the next turn of the loop. */
const struct tls *tls_env_current(const struct tls_env *env);
/* Accepts clients without a certificate from now on. The owner of the listener must then check
 * env_conn_identity before it serves anything that is not public. */
void tls_env_make_certificate_optional(struct tls_env *env);
/* Schedules a reload of the files. Loop thread only. */
void tls_env_reload(struct tls_env *env);
/* Stops the timers. Call after the loop of the env below has ended, and before that env is
 * freed. */
void tls_env_stop(struct tls_env *env);
/* Call after the env below has been freed. */
void tls_env_free(struct tls_env *env);

#endif
