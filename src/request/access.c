/* Identifies the user behind a connection, and logs denied requests. See access.h. */
#include "request/access.h"

#include <stdio.h>

enum {
    LOG_INTERVAL_US = 1000 * 1000,
    KEY_TEXT_BYTES = (ACCESS_TEXT_BYTES - 4) / 4, /* an escaped byte takes 4 characters */
};

/* Built-in administrators: the holder of the token in the node's data directory, and other
 * nodes. */
static const struct rights_user local_admin = { .name = "(local)", .is_admin = true };
static const struct rights_user node_admin = { .name = "(node)", .is_admin = true };

void access_take(struct access *access, struct rights *rights, bool is_on)
{
    if (access->rights != rights) {
        rights_free(access->rights);
        access->rights = rights;
    }
    access->is_on = is_on;
    access->changes++;
}

void access_fini(struct access *access)
{
    rights_free(access->rights);
    access->rights = NULL;
}

/* --- Identifying the user */

static int refuse(struct principal *principal, int status, const char *text)
{
    principal->user = NULL;
    principal->text = text;
    return status;
}

static int find_anonymous(const struct rights *rights, struct principal *principal,
                          const char *text)
{
    principal->user = rights_find_name(rights, rights_anonymous);
    return principal->user ? 0 : refuse(principal, ERR_UNAUTHENTICATED, text);
}

/* principal->user has the name in a certificate. Refuses that if it is another user's. */
static int check_owner(struct principal *principal, struct issuance issuance)
{
    return rights_own_certificate(principal->user, issuance)
               ? 0
               : refuse(principal, ERR_UNAUTHENTICATED,
                        "the certificate was issued for another user of this name, or before such "
                        "a user was removed; get a new one with `cairn invite --client NAME`");
}

/* Finds the user by token, else by certificate. Without a token or a matching certificate, the
 * client is the anonymous user, if that user exists. */
static int find_by_credentials(const struct access *access, struct principal *principal)
{
    const struct rights *rights = access->rights;
    if (principal->has_token) {
        bool is_local = access->has_local_token &&
                        memcmp(principal->token, access->local_token, RIGHTS_HASH_BYTES) == 0;
        principal->user = is_local ? &local_admin
                          : rights ? rights_find_token(rights, principal->token)
                                   : NULL;
        return principal->user || !rights ? 0
                                          : refuse(principal, ERR_UNAUTHENTICATED,
                                                   "the token does not belong to any user; it may "
                                                   "have been replaced, or its user removed");
    }
    principal->user = principal->is_node ? &node_admin
                      : rights && principal->certificate[0] != 0
                          ? rights_find_name(rights, principal->certificate)
                          : NULL;
    if (principal->user && !principal->is_node) {
        return check_owner(principal, principal->issuance);
    }
    return principal->user || !rights
               ? 0
               : find_anonymous(rights, principal,
                                principal->certificate[0] != 0
                                    ? "the name in the client certificate is not the name of a user"
                                    : NULL);
}

static int find(const struct access *access, struct principal *principal)
{
    int status = find_by_credentials(access, principal);
    const struct rights_user *authenticated = principal->user;
    const char *wanted = principal->wanted;
    principal->authenticated = authenticated;
    if (status == 0 && !access->rights && (!authenticated || wanted[0] != 0)) {
        return refuse(principal, ERR_UNAVAILABLE,
                      "this node has not received the list of users yet; retry shortly");
    }
    if (status != 0 || wanted[0] == 0 || strcmp(wanted, authenticated->name) == 0) {
        return status;
    }
    if (!authenticated->is_admin) {
        return refuse(principal, ERR_DENIED,
                      "the token or certificate belongs to another user; only an administrator may "
                      "act as a different user");
    }
    principal->user = rights_find_name(access->rights, wanted);
    if (!principal->user &&
        authenticated ==
            &node_admin) {
                /* The HTTP gateway is acting for a client whose certificate names no user, or that
                 * sent no credentials. */
        return find_anonymous(access->rights, principal, NULL);
    }
    if (!principal->user) {
        return refuse(principal, ERR_UNAUTHENTICATED, "the requested user does not exist");
    }
    return principal->is_wanted_certified ? check_owner(principal, principal->wanted_issuance) : 0;
}

int access_identify(const struct access *access, struct principal *principal, const char **text)
{
    if (principal->seen != access->changes) {
        principal->seen = access->changes;
        principal->text = NULL;
        principal->user = NULL;
        principal->status = find(access, principal);
    }
    *text = principal->text;
    return principal->status;
}

/* --- Logging denials */

static const char *escape(struct span bytes, uint8_t least_plain, char out[ACCESS_TEXT_BYTES])
{
    char *at = out;
    for (size_t i = 0; i < bytes.size && i < KEY_TEXT_BYTES; i++) {
        uint8_t byte = bytes.data[i];
        bool is_plain = byte >= least_plain && byte < 0x7f && byte != '"' && byte != '\\';
        at += is_plain ? snprintf(at, 5, "%c", byte) : snprintf(at, 5, "\\x%02x", byte);
    }
    snprintf(at, 4, "%s", bytes.size > KEY_TEXT_BYTES ? "..." : "");
    return out;
}

const char *access_escape(struct span bytes, char out[ACCESS_TEXT_BYTES])
{
    return escape(bytes, '!', out);
}

const char *access_escape_quoted(struct span bytes, char out[ACCESS_TEXT_BYTES])
{
    return escape(bytes, ' ', out);
}

void access_log_refusal(struct access *access, struct env *env, struct logger *logger,
                        const struct principal *principal, const struct access_refusal *refusal)
{
    uint64_t now_us = env_now_us(env);
    char key[ACCESS_TEXT_BYTES], name[ACCESS_TEXT_BYTES];
    if (principal->is_joining && refusal->status == ERR_UNAUTHENTICATED) {
        return;
    }
    if (access->logged_us != 0 && now_us - access->logged_us < LOG_INTERVAL_US) {
        access->suppressed++;
        return;
    }
    const char *user_name = principal->user        ? principal->user->name
                            : principal->has_token ? "?token"
                                                   : principal->certificate;
    LOG_WARN(logger, "event=denied user=\"%s\" what=%s key=\"%s\" from=%s more=%llu (%s)",
             access_escape(span_of_string(user_name), name), refusal->what,
             access_escape(refusal->key, key), principal->from ? principal->from : "?",
             (unsigned long long)access->suppressed, err_info(refusal->status)->name);
    access->logged_us = now_us;
    access->suppressed = 0;
}
