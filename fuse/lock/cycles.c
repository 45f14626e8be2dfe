/* Finds cycles among the fcntl(2) locks of this mount. Waits on other hosts are not followed. */
#include "object.h"

enum { STEPS_MAX = 12 }; /* as far as Linux looks */

/* A lock that is on its way out blocks nobody for long. */
static bool has_release(const struct lock_object *object)
{
    LIST_FOR(link, &object->queue)
    {
        if (request_is_release(REQUEST(link))) {
            return true;
        }
    }
    return false;
}

/* The local lock that the owner waits for, or NULL. */
static const struct lock *find_awaited(const struct locks *locks, uint64_t owner)
{
    LIST_FOR(active, &locks->active)
    {
        const struct lock_object *object = container_of(active, struct lock_object, in_active);
        LIST_FOR(link, &object->queue)
        {
            const struct lock_request *request = REQUEST(link);
            if (request->state == REQUEST_BLOCKED && !request->lock.is_flock &&
                request->lock.owner == owner && !has_release(object)) {
                return lock_table_find(&object->grants.table, &request->lock);
            }
        }
    }
    return NULL;
}

bool cycles_would_close(const struct lock_request *request, const struct lock *obstacle)
{
    if (request->lock.is_flock || has_release(request->object)) {
        return false;
    }
    for (int i = 0; i < STEPS_MAX && obstacle != NULL; i++) {
        if (obstacle->owner == request->lock.owner) {
            return true;
        }
        obstacle = find_awaited(request->object->locks, obstacle->owner);
    }
    return false;
}
