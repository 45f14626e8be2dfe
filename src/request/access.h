/* Authentication: maps a client's credentials to a user. A "principal" is the client of one
 * connection, with its credentials and the user that they identify.
 *
 * Permissions are checked on the node that receives a client's request: first the user, then each
 * key, or the bounds of a scan (request_authorize.c). Requests between nodes are not checked again.
 *
 * A cluster without users checks nothing, at the cost of one comparison per key (access.is_on).
 *
 * node/node_users.c installs each new list of users with access_take, and request_authorize.c calls
 * access_identify for each client request. The connection owns its principal. principal->user
 * points into the current list, so a request that has waited must identify its user again. A node
 * that knows of users but lacks the list answers ERR_UNAVAILABLE; it never lets a request through
 * unchecked. */
#ifndef REQUEST_ACCESS_H
#define REQUEST_ACCESS_H

#include "base/counters.h"
#include "base/limits.h"
#include "base/logger.h"
#include "cluster/rights.h"
#include "env/env.h"

/* A node's view of the users. A zeroed struct means that there are no users. */
struct access {
    struct rights *rights; /* owned; NULL if the list of users is not known */
    uint64_t changes;      /* counts updates; each one invalidates the users cached in principals */
    bool is_on;            /* the cluster has users */
    /* if set, the token with the hash below makes a client an administrator on this node */
    bool has_local_token;
    uint8_t local_token[RIGHTS_HASH_BYTES];
    /* when a denial was last logged, and how many have gone unlogged since */
    uint64_t logged_us, suppressed;
};

/* The client of a connection: its credentials, and the user that they identify. */
struct principal {
    const char *from; /* the client's address, for the log; borrowed */
    /* the name in the certificate; "" if there is none or it is too long for a user name */
    char certificate[LIMIT_NAME_BYTES + 1];
    struct issuance issuance; /* of that certificate */
    bool is_node;    /* the certificate is a node's */
    bool is_joining; /* it is `cairn join`, with a certificate that may become a node's */
    bool has_token;
    uint8_t token[RIGHTS_HASH_BYTES];
    /* the user to act as; "" for the user that the credentials identify */
    char wanted[LIMIT_NAME_BYTES + 2];
    /* The HTTP gateway has read `wanted` in its client's certificate, which has this issuance. */
    bool is_wanted_certified;
    struct issuance wanted_issuance;
    /* The cached result of access_identify, valid while access->changes == seen. */
    uint64_t seen;
    const struct rights_user *user; /* NULL if identification failed */
    const struct rights_user *authenticated; /* with `user`: the owner of the credentials */
    int status;                     /* why it failed */
    const char *text;
};

/* Installs a newer list of users and takes ownership of it. `is_on` says whether the cluster has
 * users, which a node may learn before it receives the list. */
void access_take(struct access *access, struct rights *rights, bool is_on);
void access_fini(struct access *access);

/* Sets principal->user. Returns 0, ERR_UNAUTHENTICATED, ERR_DENIED or ERR_UNAVAILABLE. On failure
 * *text is a detail for the client, or NULL. */
int access_identify(const struct access *access, struct principal *principal, const char **text);

/* access_escape formats a key for a message and returns `out`. Clients choose the bytes of a key,
 * so it escapes all that could break or forge a log line. It truncates long keys. */
enum { ACCESS_TEXT_BYTES = 4 * 64 + 4 };
const char *access_escape(struct span bytes, char out[ACCESS_TEXT_BYTES]);
/* The same for text that the message puts in double quotes, where spaces need no escape. */
const char *access_escape_quoted(struct span bytes, char out[ACCESS_TEXT_BYTES]);

/* A denied request. access_log_refusal logs at most one per second, and does not log that a
 * joining node is no user. */
struct access_refusal {
    const char *what; /* "read", "write" … */
    struct span key;  /* the key concerned; empty if there is none */
    int status;
};
void access_log_refusal(struct access *access, struct env *env, struct logger *logger,
                        const struct principal *principal, const struct access_refusal *refusal);

#endif
