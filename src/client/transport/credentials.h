/* The files by which a client's connections speak TLS (cairn.h: struct cairn_tls), and what was made of them. They are looked at again when
 * a connection begins. */
#ifndef CLIENT_CREDENTIALS_H
#define CLIENT_CREDENTIALS_H

#include <stdint.h>

#include "base/err.h"
#include "client/cairn.h"

struct credentials;
struct tls;

/* ERR_USAGE, ERR_IO with the file in the text. */
int credentials_open(const struct cairn_tls *files, struct credentials **out, struct err *err);
/* For one more owner, of the same thread; NULL allowed, for these two. */
struct credentials *credentials_ref(struct credentials *credentials);
void credentials_close(struct credentials *credentials);
/* For a connection to `host` that begins now; borrowed until the next call. Files that have become
 * unreadable or don't fit each other leave what was made before in use. */
struct tls *credentials_tls(struct credentials *credentials, const char *host, uint64_t now_us);

#endif
