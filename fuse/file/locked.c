#include "locked.h"

#include "description.h"
#include "fuse/lock/locker.h"
#include "fuse/lock/locks.h"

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

static bool holds_lock(const struct description *description)
{
    return description->locker != NULL && description->locker->lock_generation != 0;
}

static bool holds_or_awaits(const struct description *description)
{
    return holds_lock(description) ||
           (description->locker != NULL && description->locker->requests > 0);
}

bool inode_has_locks(const struct inode *inode)
{
    for (const struct data *data = NULL; (data = data_next(inode, data)) != NULL;) {
        if (any_description(data, holds_or_awaits)) {
            return true;
        }
    }
    return false;
}

bool description_has_range_lock(const struct description *description)
{
    const struct data *data = description->data;
    struct lock_id place = { data->inode->lock_place[0], data->inode->lock_place[1] };
    return description->locker != NULL && description->locker->lock_owner != 0 &&
           locks_count(data->mount->locks, place, description->locker->lock_owner) > 0;
}

bool description_lock_is_lost(const struct description *description)
{
    return holds_lock(description) && description->locker->lock_generation !=
                                          locks_generation(description->data->mount->locks);
}

bool description_has_lock(const struct data *data)
{
    return any_description(data, holds_lock);
}

static bool writes_under_lock(const struct description *description)
{
    return description->can_write && holds_lock(description) && description_may_store(description);
}

bool description_has_locking_writer(const struct data *data)
{
    return any_description(data, writes_under_lock);
}

bool description_has_lost_lock(const struct data *data)
{
    return any_description(data, description_lock_is_lost);
}
