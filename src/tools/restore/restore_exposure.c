/* See restore_exposure.h. */
#include "tools/restore/restore_exposure.h"

/* Returns NULL if such a client is refused. */
static const struct rights_user *find_anonymous(const struct rights *users)
{
    static const struct rights_user unlimited = { .is_admin = true };
    return !users              ? NULL
           : users->count == 0 ? &unlimited
                               : rights_find_name(users, rights_anonymous);
}

/* Whether the user has a grant on all keys that begin with `from` and then `rest`. */
static bool is_granted(const struct rights_user *user, enum rights_kind kind, struct span from,
                       struct span rest)
{
    struct buf prefix = { 0 };
    buf_append_span(&prefix, from);
    buf_append_span(&prefix, rest);
    bool is_allowed = user && rights_allow(user, kind, buf_span(&prefix));
    buf_fini(&prefix);
    return is_allowed;
}

static bool exceeds(const struct rights_user *there, const struct rights_user *here,
                    enum rights_kind kind, struct restore_exposure_scope scope)
{
    if (rights_allow(here, kind, scope.to)) {
        return !is_granted(there, kind, scope.from, span_of_string(""));
    }
    for (size_t i = 0; !scope.is_one_key && i < here->of[kind].count; i++) {
        struct span grant = here->of[kind].items[i].prefix;
        if (span_has_prefix(grant, scope.to) &&
            !is_granted(there, kind, scope.from,
                        span_of(grant.data + scope.to.size, grant.size - scope.to.size))) {
            return true;
        }
    }
    return false;
}

bool restore_exposure_exists(const struct rights *source, const struct rights *target,
                             struct restore_exposure_scope scope)
{
    const struct rights_user *there = find_anonymous(source), *here = find_anonymous(target);
    return here &&
           (exceeds(there, here, RIGHTS_READ, scope) || exceeds(there, here, RIGHTS_WRITE, scope));
}
