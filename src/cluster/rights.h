/* Users, and what each may do: read and write the keys that begin with certain prefixes; or, as an administrator, everything. The packed form is
 * control.proto Users, the value of key "users" in the control group.
 *
 * A struct rights is immutable: what changes is a copy of the message (rights_edit.h). No I/O, no clock. */
#ifndef CLUSTER_RIGHTS_H
#define CLUSTER_RIGHTS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"

enum {
    RIGHTS_HASH_BYTES = 32,       /* of a token's hash */
    RIGHTS_SECRET_BYTES = 32,     /* of the secret that signs tickets */
    RIGHTS_BYTES_MAX = 512 << 10, /* of the packed form: it travels whole */
};

enum rights_kind { RIGHTS_READ, RIGHTS_WRITE, RIGHTS_KINDS };

/* The keys that begin with a prefix. */
struct rights_range {
    struct span prefix;
    struct span end; /* the least string above them all; empty: there is none */
};

/* In order; no two have a key in common. */
struct rights_ranges {
    struct rights_range *items;
    size_t count;
};

struct rights_user {
    const char *name;
    bool is_admin;
    bool has_token;
    uint8_t token_hash[RIGHTS_HASH_BYTES];
    struct rights_ranges of[RIGHTS_KINDS];
    /* What scans show: the read ranges without the internal directories, unless the user may read
     * all keys. Here `prefix` is only the first key of a range. The bytes are borrowed. */
    struct rights_ranges listed;
    uint64_t grants_mark; /* changes with any of the user's grants */
};

struct rights {
    uint64_t version; /* of the record that it was read from */
    struct rights_user *users;
    size_t count;
    const uint8_t *ticket_secret; /* RIGHTS_SECRET_BYTES; NULL: the list has none yet */
    void *message; /* holds names and prefixes */
};

/* Who shows neither token nor certificate has the rights of the user of this name, if there is one. */
extern const char rights_anonymous[];

/* 1 to 63 of letters, digits and . _ - @ +, not beginning with a dash: it stands in logs, options and certificates. */
bool rights_is_name(const char *name);

/* Unpacks and validates. ERR_BAD_REQUEST with a text for people: malformed, a name that is none or is there twice. */
int rights_unpack(struct span packed, uint64_t version, struct rights **out, struct err *err);
/* Somebody can change the users, or there are none. */
bool rights_have_admin(const struct rights *rights);
void rights_free(struct rights *rights); /* NULL allowed */

/* NULL: none. */
const struct rights_user *rights_find_name(const struct rights *rights, const char *name);
const struct rights_user *rights_find_token(const struct rights *rights, const uint8_t hash[RIGHTS_HASH_BYTES]);

/* Whether the user may do this with the key. */
bool rights_allow(const struct rights_user *user, enum rights_kind kind, struct span key);
/* Whether scans and watches show the key to the user. They show internal keys
 * (base/internal_key.h) only to users who may read all keys. */
bool rights_list(const struct rights_user *user, struct span key);
/* Whether they show some keys with this prefix. */
bool rights_list_some(const struct rights_user *user, struct span prefix);

/* Whether a grant on this prefix covers internal keys without covering all keys. */
bool rights_is_internal_grant(struct span prefix);
/* How many users other than administrators have such a grant. `rights` may be NULL. */
size_t rights_count_internal_grants(const struct rights *rights);

/* What the user may do, as a number that is another one after a change; never 0. */
uint64_t rights_mark(const struct rights_user *user, enum rights_kind kind);

/* Cuts the range of keys [*from, *to) (*to empty: without an end) down to what one of the user's ranges has of it, the first, or the last in
 * reverse. *next: where the following one begins, in reverse: ends; empty: there is none. False: he may read nothing there. What is set borrows from
 * `user` and from what was given. */
bool rights_narrow(const struct rights_user *user, bool is_reverse, struct span *from, struct span *to, struct span *next);

#endif
