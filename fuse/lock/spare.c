/* With a rollback journal, SQLite makes four lock calls for each read. *Spare* lines in the stored
 * table let them share two writes:
 *
 *     call                           granted           stored            write
 *     read-lock the pending byte     pending           pending, shared   yes
 *     read-lock the shared range     pending, shared   pending, shared
 *     unlock the pending byte        shared            pending, shared
 *     unlock all                                                         yes
 *
 * The lines are ordinary read locks of that owner, so other mounts need not know of this. They
 * grant nothing: each call is still queued, checked and prepared as usual.
 *
 * S1  An object has spare lines for at most one owner, and only while that owner has or claims one
 *     of SQLite's bytes. So its last unlock returns only after all its lines are gone.
 * S2  They end when any other lock or release is served, or 10 ms after the last of these calls.
 * S3  There are none while the table shows a writer. So they never conflict with a stored lock, and
 *     a writer, which takes the reserved byte first, finds the pending byte free as often as it
 *     would without them. A mount's own lock counts too, because that mount may want to write.
 *
 * A rival can be refused a write lock on bytes that are only spare. If the rival is SQLite, it
 * needs both ranges to write, and by S1 it would have been refused the other one. */
#include "base/file_family.h"
#include "object.h"

enum { SPARE_US = 10 * 1000, SPARE_LINES = 2 };

static struct lock with_range(struct lock lock, uint64_t first, uint64_t last)
{
    lock.first = first;
    lock.last = last;
    return lock;
}

static bool has_any(const struct lock_object *object, const struct lock *owner, uint64_t first)
{
    struct lock range = with_range(*owner, first, SQLITE_SHARED_LAST);
    return lock_object_has(object, &range);
}

static bool is_call(const struct lock_request *request, enum lock_verb verb, uint64_t first,
                    uint64_t last)
{
    const struct lock *lock = &request->lock;
    return request->verb == verb && !lock->is_write && lock->first == first && lock->last == last;
}

/* S3 */
static bool has_writer(const struct lock_object *object)
{
    const struct lock all = { .first = SQLITE_PENDING_BYTE, .last = SQLITE_SHARED_LAST };
    for (size_t i = 0; i < object->stored.lines.count; i++) {
        const struct lock *line = &object->stored.lines.locks[i];
        if (lock_overlaps(line, &all) && (line->is_write || lock_is_mounts(line))) {
            return true;
        }
    }
    return false;
}

static bool begins_read(const struct lock_request *request)
{
    const struct lock_object *object = request->object;
    return is_call(request, LOCK_TAKE, SQLITE_PENDING_BYTE, SQLITE_PENDING_BYTE) &&
           !has_any(object, &request->lock, SQLITE_PENDING_BYTE) && !has_writer(object) &&
           object->stored.lines.count + SPARE_LINES <= LOCK_TABLE_MAX;
}

static bool continues_read(const struct lock_request *request)
{
    const struct lock_object *object = request->object;
    return object_has_spare(object) && lock_is_of_owner(&request->lock, &object->spare.owner) &&
           (is_call(request, LOCK_TAKE, SQLITE_SHARED_FIRST, SQLITE_SHARED_LAST) ||
            (is_call(request, LOCK_RELEASE, SQLITE_PENDING_BYTE, SQLITE_PENDING_BYTE) &&
             has_any(object, &request->lock, SQLITE_SHARED_FIRST)));
}

void spare_note_start(const struct lock_request *request)
{
    bool has_spare = begins_read(request) || continues_read(request);
    request->object->spare =
        (struct spare){ .owner = request->lock, .until_us = has_spare ? UINT64_MAX : 0 };
}

/* Nothing ends while a request is served, because it would have to wait for that write. If a newer
 * table is read before the claim is stored, the request steps aside (queue_reconsider). */
uint64_t spare_review(struct lock_object *object, uint64_t now_us)
{
    struct spare *spare = &object->spare;
    if (!object_has_spare(object) || object->current != NULL) {
        return UINT64_MAX;
    }
    if (spare->until_us == UINT64_MAX) {
        spare->until_us = now_us + SPARE_US;
    }
    if (now_us >= spare->until_us || has_writer(object) ||
        !has_any(object, &spare->owner, SQLITE_PENDING_BYTE)) {
        spare->until_us = 0;
        return UINT64_MAX;
    }
    return spare->until_us;
}

void spare_add_lines(const struct lock_object *object, struct lock_table *own)
{
    struct lock pending = with_range(object->spare.owner, SQLITE_PENDING_BYTE, SQLITE_PENDING_BYTE);
    struct lock shared = with_range(pending, SQLITE_SHARED_FIRST, SQLITE_SHARED_LAST);
    lock_table_set(own, &pending, false);
    lock_table_set(own, &shared, false);
}
