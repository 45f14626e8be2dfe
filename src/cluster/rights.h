/* Users and their grants ("rights"). A grant allows reading or writing the keys with a given
 * prefix. An administrator may do everything. The packed form is the message Users of
 * control.proto, stored under the key "users" in the control group.
 *
 * A struct rights is immutable; to change the users, a tool packs a new message. This module does
 * no I/O and reads no clock.
 *
 * The control group is Raft group 0, which holds the cluster's own settings. node/node_users.c
 * builds each node's copy with rights_unpack. The request layer then finds users with
 * rights_find_name and rights_find_token, and checks keys with rights_allow and scans with
 * rights_narrow. Whatever no grant covers is denied. Users and ranges point into the struct rights
 * and are valid until rights_free. */
#ifndef CLUSTER_RIGHTS_H
#define CLUSTER_RIGHTS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/issuance.h"

enum {
    RIGHTS_HASH_BYTES = 32,       /* of a token's hash */
    RIGHTS_SECRET_BYTES = 32,     /* of the secret that signs tickets */
    RIGHTS_BYTES_MAX = 512 << 10, /* of the packed form, which is sent in one piece */
};

enum rights_kind { RIGHTS_READ, RIGHTS_WRITE, RIGHTS_KINDS };

/* The keys that begin with a prefix. */
struct rights_range {
    struct span prefix;
    struct span end; /* the least string above all these keys; empty if there is none */
};

/* Sorted ranges that do not overlap. */
struct rights_ranges {
    struct rights_range *items;
    size_t count;
};

struct rights_user {
    const char *name;
    bool is_admin;
    /* May read all keys, the fences and the list of users, create snapshots that expire, and report
     * backups. of[RIGHTS_READ] then covers all keys. */
    bool is_backup;
    bool has_token;
    uint8_t token_hash[RIGHTS_HASH_BYTES];
    uint64_t follows_us; /* when the previous user of this name was removed; 0: never */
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
    void *message;                /* holds names and prefixes */
};

/* A client with neither token nor certificate acts as the user of this name, if it exists. */
extern const char rights_anonymous[];

/* Returns whether `name` is a valid user name: 1 to 63 letters, digits or . _ - @ +, not beginning
 * with a dash. The set is small because names appear in logs, options and certificates. */
bool rights_is_name(const char *name);

/* Unpacks and validates the list of users. The caller frees *out with rights_free. Returns
 * ERR_BAD_REQUEST, with a message in *err, if the list is malformed or a name is invalid or
 * duplicated. */
int rights_unpack(struct span packed, uint64_t version, struct rights **out, struct err *err);
/* Returns whether the list is empty or has an administrator other than "anonymous". */
bool rights_have_admin(const struct rights *rights);
void rights_free(struct rights *rights); /* NULL allowed */

/* Both return the user, borrowed from `rights`, or NULL if there is none. */
const struct rights_user *rights_find_name(const struct rights *rights, const char *name);
const struct rights_user *rights_find_token(const struct rights *rights,
                                            const uint8_t hash[RIGHTS_HASH_BYTES]);

/* Returns whether a certificate with the user's name was issued for this user, and not for another
 * one of that name. */
bool rights_own_certificate(const struct rights_user *user, struct issuance issuance);

/* Returns whether the user may read or write (`kind`) the key. */
bool rights_allow(const struct rights_user *user, enum rights_kind kind, struct span key);
/* Whether scans and watches show the key to the user. They show internal keys
 * (base/internal_key.h) only to users who may read all keys. */
bool rights_list(const struct rights_user *user, struct span key);
/* Whether scans and watches can show the user any key with this prefix. */
bool rights_list_some(const struct rights_user *user, struct span prefix);

/* Whether a grant on this prefix covers internal keys without covering all keys. */
bool rights_is_internal_grant(struct span prefix);
/* How many users other than administrators have such a grant. `rights` may be NULL. */
size_t rights_count_internal_grants(const struct rights *rights);

/* Returns a hash of the user's grants of this kind, to detect changes. It is never 0. */
uint64_t rights_mark(const struct rights_user *user, enum rights_kind kind);

/* Narrows the scan range [*from, *to) to its overlap with one range that the user may list: the
 * first such range, or the last if is_reverse. An empty *to means no upper bound. *next is set to
 * where the following range begins (in reverse: ends), or is empty if there is none. Returns false
 * if the user may list nothing in the range. The results borrow from `user` and from the
 * arguments. */
bool rights_narrow(const struct rights_user *user, bool is_reverse, struct span *from,
                   struct span *to, struct span *next);

#endif
