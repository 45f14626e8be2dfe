/* Finds the audit events of a new list of users, by comparing it with the list that it replaces.
 * Clients send the whole list, so only this comparison shows what they changed. */
#include "request/audit.h"
#include "request/request_private.h"

static const char *yes_no(bool is_true)
{
    return is_true ? "yes" : "no";
}

/* Both lists of ranges are sorted. */
static void audit_grants(struct request *request, const char *name, enum rights_kind kind,
                         const struct rights_ranges *old, const struct rights_ranges *new)
{
    const char *right = kind == RIGHTS_READ ? "read" : "write";
    for (size_t i = 0, j = 0; i < old->count || j < new->count;) {
        int order = i == old->count   ? 1
                    : j == new->count ? -1
                                      : span_compare(old->items[i].prefix, new->items[j].prefix);
        if (order != 0) {
            request_audit(request, order < 0 ? "revoke" : "grant", "name=%s %s=%s", name, right,
                          AUDIT_TEXT(order < 0 ? old->items[i].prefix : new->items[j].prefix));
        }
        i += order <= 0;
        j += order >= 0;
    }
}

/* `old` is NULL for a new user. */
static void audit_user(struct request *request, const struct rights_user *old,
                       const struct rights_user *new)
{
    static const struct rights_ranges none;
    if (!old || old->is_admin != new->is_admin || old->is_backup != new->is_backup) {
        request_audit(request, old ? "user_change" : "user_add", "name=%s admin=%s backup=%s",
                      new->name, yes_no(new->is_admin), yes_no(new->is_backup));
    }
    if (old && (old->has_token != new->has_token ||
                memcmp(old->token_hash, new->token_hash, RIGHTS_HASH_BYTES) != 0)) {
        request_audit(request, new->has_token ? "token_replace" : "token_remove", "name=%s",
                      new->name);
    }
    for (enum rights_kind kind = RIGHTS_READ; kind < RIGHTS_KINDS; kind++) {
        audit_grants(request, new->name, kind, old ? &old->of[kind] : &none, &new->of[kind]);
    }
}

void audit_users(struct request *request, const struct rights *new)
{
    const struct rights *old = request_owner(request)->access.rights;
    for (size_t i = 0; old && i < old->count; i++) {
        if (!rights_find_name(new, old->users[i].name)) {
            request_audit(request, "user_remove", "name=%s", old->users[i].name);
        }
    }
    for (size_t i = 0; i < new->count; i++) {
        audit_user(request, old ? rights_find_name(old, new->users[i].name) : NULL, &new->users[i]);
    }
}
