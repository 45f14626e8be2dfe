/* See restricted_users.h. */
#include "cluster/restricted_users.h"

static bool is_restricted(const struct rights_user *user)
{
    struct span all = span_of_string("");
    return !rights_allow(user, RIGHTS_READ, all) ||
           (user->of[RIGHTS_WRITE].count > 0 && !rights_allow(user, RIGHTS_WRITE, all));
}

bool restricted_users_exist(const struct rights *rights)
{
    for (size_t i = 0; rights && i < rights->count; i++) {
        if (is_restricted(&rights->users[i])) {
            return true;
        }
    }
    return false;
}
