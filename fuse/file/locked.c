/* See locked.h. */
#include "locked.h"

#include "description.h"
#include "fuse/lock/locker.h"

static bool any_description(const struct data *data, bool (*test)(const struct description *))
{
    LIST_FOR(link, &data->descriptions)
    {
        if (test(DESCRIPTION(link))) {
            return true;
        }
    }
    return false;
}

bool inode_has_locks(const struct inode *inode)
{
    return lockers_are_active(inode);
}

bool description_has_range_lock(const struct description *description)
{
    return description->locker != NULL && (description->locker->holds & HOLDS_RANGE);
}

bool description_lock_is_lost(const struct description *description)
{
    return description->is_expelled ||
           (description->locker != NULL && description->locker->state == LOCKER_LOST);
}

static bool is_local_memory(const struct description *description)
{
    return description->memory_use == MEMORY_LOCAL;
}

bool data_is_local_memory(const struct data *data)
{
    return data_is_local(data) && any_description(data, is_local_memory);
}

static bool holds_lock(const struct description *description)
{
    return description->locker != NULL && description->locker->state != LOCKER_EMPTY;
}

static bool writes_under_lock(const struct description *description)
{
    return description_can_write(description) && holds_lock(description);
}

bool description_has_locking_writer(const struct data *data)
{
    return any_description(data, writes_under_lock);
}

static bool wrote_under_lost_lock(const struct description *description)
{
    return description_lock_is_lost(description) && description->pending != PENDING_NOTHING;
}

bool description_has_lost_lock(const struct data *data)
{
    return any_description(data, wrote_under_lost_lock);
}
