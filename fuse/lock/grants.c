/* See grants.h.
 *
 * Invariants:
 * G1. The owner of each lock is tied to the locker that is the lock's `via`.
 * G2. A locker is LOCKER_HOLDING exactly while it has a tie. */
#include "grants.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"

void grants_fini(struct grants *grants)
{
    lock_table_fini(&grants->table);
    free(grants->ties);
}

const struct lock *grants_find_own(const struct grants *grants, const struct lock *range,
                                   bool is_write)
{
    for (size_t i = 0; i < grants->table.count; i++) {
        const struct lock *lock = &grants->table.locks[i];
        if (lock->owner == range->owner && lock_overlaps(lock, range) &&
            (lock->is_write || !is_write)) {
            return lock;
        }
    }
    return NULL;
}

static unsigned holds_of(const struct grants *grants, const struct tie *tie)
{
    bool is_flock = tie->owner.is_flock;
    unsigned holds = 0;
    if (grants_find_own(grants, &tie->owner, false) != NULL) {
        holds |= is_flock ? HOLDS_FLOCK : HOLDS_RANGE;
    }
    if (grants_find_own(grants, &tie->owner, true) != NULL) {
        holds |= is_flock ? HOLDS_WRITE_FLOCK : HOLDS_WRITE_RANGE;
    }
    return holds;
}

/* Removes the ties of `closed` and of owners without locks. A locker without ties gets `untied`. */
static void settle(struct grants *grants, const struct locker *closed, enum locker_state untied)
{
    struct tie *ties = grants->ties;
    size_t count = grants->tie_count, kept = 0;
    for (size_t i = 0; i < count; i++) {
        ties[i].locker->state = untied;
        ties[i].locker->holds = 0;
        ties[i].locker->object = NULL;
    }
    for (size_t i = 0; i < count; i++) {
        struct tie tie = ties[i];
        unsigned holds = tie.locker != closed ? holds_of(grants, &tie) : 0;
        if (holds != 0) {
            tie.locker->state = LOCKER_HOLDING;
            tie.locker->holds |= holds;
            tie.locker->object = grants->object;
            ties[i] = ties[kept];
            ties[kept++] = tie;
        }
    }
    grants->tie_count = kept;
    for (size_t i = 0; i < grants->table.count; i++) {
        const struct locker *via = grants->table.locks[i].via;
        CHECK(via->object == grants->object); /* G1, G2 */
    }
    for (size_t i = 0; i < count; i++) {
        grants->changed(grants->object, ties[i].locker);
    }
}

void grants_take(struct grants *grants, struct locker *locker, const struct lock *lock)
{
    CHECK(locker->state != LOCKER_LOST);
    CHECK(locker->object == NULL || locker->object == grants->object);
    struct lock granted = *lock;
    struct tie tie = { .locker = locker, .owner = *lock };
    size_t kept = 0;
    granted.via = locker;
    lock_table_set(&grants->table, &granted, false);
    for (size_t i = 0; i < grants->tie_count; i++) {
        if (grants->ties[i].locker != locker || !lock_is_of_owner(&grants->ties[i].owner, lock)) {
            grants->ties[kept++] = grants->ties[i];
        }
    }
    tie.owner.first = 0;
    tie.owner.last = UINT64_MAX;
    grants->ties = mem_realloc(grants->ties, (kept + 1) * sizeof tie);
    grants->ties[kept] = tie;
    grants->tie_count = kept + 1;
    settle(grants, NULL, LOCKER_EMPTY);
}

void grants_release(struct grants *grants, const struct lock *range)
{
    lock_table_set(&grants->table, range, true);
    settle(grants, NULL, LOCKER_EMPTY);
}

static bool is_latest(const struct grants *grants, size_t at)
{
    size_t later = at + 1;
    while (later < grants->tie_count &&
           !lock_is_of_owner(&grants->ties[later].owner, &grants->ties[at].owner)) {
        later++;
    }
    return later == grants->tie_count;
}

void grants_close(struct grants *grants, struct locker *locker)
{
    lock_table_drop(&grants->table, locker);
    for (size_t i = 0; i < grants->tie_count; i++) {
        if (grants->ties[i].locker == locker && is_latest(grants, i)) {
            lock_table_set(&grants->table, &grants->ties[i].owner, true);
        }
    }
    settle(grants, locker, LOCKER_EMPTY);
}

void grants_lose(struct grants *grants)
{
    grants->table.count = 0;
    settle(grants, NULL, LOCKER_LOST);
}
