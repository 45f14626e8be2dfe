/* Who may do what here. Clients are judged where their frames enter a node: each request by who sent it, then each key, and a scan by its bounds. What
 * nodes ask each other was judged where it entered.
 *
 * Without users nobody is judged, which costs a comparison for each key (access_is_on). */
#ifndef REQUEST_ACCESS_H
#define REQUEST_ACCESS_H

#include "base/counters.h"
#include "base/limits.h"
#include "base/logger.h"
#include "cluster/rights.h"
#include "env/env.h"

/* A node's. Zeroed: there are no users. */
struct access {
    struct rights *rights; /* owned; NULL: none are known */
    uint64_t changes;      /* how often that changed: who was found before is looked up anew */
    bool is_on;            /* there are users */
    bool has_local_token;  /* whoever shows the token with this hash is an administrator, at this node */
    uint8_t local_token[RIGHTS_HASH_BYTES];
    uint64_t logged_us, suppressed; /* when a refusal was logged last, and how many weren't since */
};

/* Who speaks on a connection: what was shown, and what follows from it. */
struct principal {
    const char *from; /* address, for the log; borrowed */
    char certificate[LIMIT_NAME_BYTES + 1]; /* the name in it; "": there is none, or it is too long for a user's */
    bool is_node;                           /* it is a node's */
    bool has_token;
    uint8_t token[RIGHTS_HASH_BYTES];
    char wanted[LIMIT_NAME_BYTES + 2]; /* who is asked as; "": whoever it is */
    /* As of access->changes == seen. */
    uint64_t seen;
    const struct rights_user *user; /* NULL: nobody, */
    int status;                     /* and this is why */
    const char *text;
};

/* Takes over newer rights; is_on: whether there are users, which may be known before who they are. */
void access_take(struct access *access, struct rights *rights, bool is_on);
void access_fini(struct access *access);

/* Finds out who it is. 0, ERR_UNAUTHENTICATED, ERR_DENIED, ERR_UNAVAILABLE; then *text says more, or is NULL. */
int access_identify(const struct access *access, struct principal *principal, const char **text);

/* A key for people: others chose its bytes, so a line stays one, and shows what they are; long ones are cut. Returns out. */
enum { ACCESS_TEXT_BYTES = 4 * 64 + 4 };
const char *access_escape(struct span bytes, char out[ACCESS_TEXT_BYTES]);

/* What was refused, to whom: one line a second at most. */
struct access_refusal {
    const char *what; /* "read", "write" … */
    struct span key;  /* that it was about; size 0: none */
    int status;
};
void access_log_refusal(struct access *access, struct env *env, struct logger *logger, const struct principal *principal, const struct access_refusal *refusal);

#endif
