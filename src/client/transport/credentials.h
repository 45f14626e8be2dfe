/* A client's TLS files (struct cairn_tls in cairn.h) and the TLS context built from them. The files
 * are reread when a connection is opened, at most once a second.
 *
 * sockets.c opens the credentials and calls credentials_tls for each new connection. They are
 * reference counted, and the last credentials_close frees them. Only the first load can fail: once
 * open, the credentials always have a usable context. */
#ifndef CLIENT_CREDENTIALS_H
#define CLIENT_CREDENTIALS_H

#include <stdint.h>

#include "base/err.h"
#include "client/cairn.h"

struct credentials;
struct tls;

/* Loads the files. Returns 0, or an error (usually ERR_USAGE) with a message in *err. */
int credentials_open(const struct cairn_tls *files, struct credentials **out, struct err *err);
/* Add and drop a reference. All owners must be in one thread. Both accept NULL. */
struct credentials *credentials_ref(struct credentials *credentials);
void credentials_close(struct credentials *credentials);
/* Returns the TLS context for a new connection to `host`, borrowed until the next call. If the
 * files have become unreadable or do not match each other, the previous context stays in use. */
struct tls *credentials_tls(struct credentials *credentials, const char *host, uint64_t now_us);

#endif
