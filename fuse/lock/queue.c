/* The requests for one file: lock, test, unlock, FLUSH and RELEASE. They are served in the
 * order of arrival, one at a time. A request that cannot be granted steps aside, and is examined
 * again before the next one. A release never steps aside, so nothing overtakes it.
 *
 *                  +--> READING   it needs a table that was read after its arrival
 *                  +--> BLOCKED   a process of this mount has the lock
 *                  +--> POLLING   another mount has it, or has waited longer
 *                  v
 *     arrival -> QUEUED -> CLAIMING -> PREPARING -> PREPARED -> PUBLISHING -> done
 *                  |                       ^
 *                  +------ a release ------+
 *
 * CLAIMING    The lock is added to the stored table.
 * PREPARING   The caller loads or stores the file.
 * PREPARED    A lock waits until the session is confirmed. Then the granted locks change.
 * PUBLISHING  What the owner has given up is removed from the stored table.
 *
 * The granted locks change in that one step. They grow only by what is stored, and they shrink
 * before the table does. A request that leaves earlier has had no effect. */
#include <errno.h>

#include "base/check.h"
#include "object.h"

enum {
    ANNOUNCE_US = 100 * 1000, /* shorter waits are not worth two more writes */
    YIELD_US = 1000 * 1000,
    INTERRUPTED_US = 1000 * 1000,
    REPORT_MARGIN_US = 1000 * 1000,
};

static void finish(struct lock_request *request, int error)
{
    struct lock_object *object = request->object;
    object->current = object->current == request ? NULL : object->current;
    list_remove(&request->link);
    request->object = NULL;
    request->done(request, error);
}

static void enter(struct lock_request *request, enum request_state state)
{
    struct lock_object *object = request->object;
    CHECK(object->current == NULL || object->current == request);
    object->current = state >= REQUEST_CLAIMING ? request : NULL;
    request->state = state;
    if (state >= REQUEST_CLAIMING) {
        request->exchange = object->exchanges;
    }
}

/* --- The next request. These return true if the request is now served, or has ended. */

static bool refuse(struct lock_request *request, int error)
{
    finish(request, error);
    return true;
}

static bool step_aside(struct lock_request *request, enum request_state state, uint64_t now_us)
{
    if (request->interrupted_us != 0 && request->waits) {
        return refuse(request, EINTR);
    }
    if (state == REQUEST_POLLING && request->waits && request->announce_us == 0) {
        request->announce_us = now_us + ANNOUNCE_US;
    }
    enter(request, state);
    return false;
}

static bool is_obstacle(const struct lock_request *request, const struct lock *line)
{
    return lock_excludes(line, &request->lock) && object_is_rival_line(request->object, line);
}

/* A lock of another mount that conflicts with the request, or NULL. Prefers one whose holder is
 * alive. */
static const struct lock *find_rival(const struct lock_request *request)
{
    const struct lock_object *object = request->object;
    const struct lock *found = NULL;
    for (size_t i = 0; i < object->stored.lines.count; i++) {
        const struct lock *line = &object->stored.lines.locks[i];
        if (is_obstacle(request, line)) {
            found = line;
            if (rivals_verdict(&object->locks->rivals, line->session) == RIVAL_ALIVE) {
                break;
            }
        }
    }
    return found;
}

/* All holders are watched at once, so that several dead ones cost no more time than one. */
static void contest_rivals(const struct lock_request *request)
{
    struct lock_object *object = request->object;
    for (size_t i = 0; i < object->stored.lines.count; i++) {
        const struct lock *line = &object->stored.lines.locks[i];
        if (is_obstacle(request, line)) {
            rivals_contest(&object->locks->rivals, line->session);
        }
    }
}

static bool meet_local_lock(struct lock_request *request, const struct lock *lock, uint64_t now_us)
{
    if (!request->waits) {
        request->obstacle = *lock;
        return refuse(request, EAGAIN);
    }
    return cycles_would_close(request, lock) ? refuse(request, EDEADLK)
                                             : step_aside(request, REQUEST_BLOCKED, now_us);
}

/* A request that does not wait for holders still waits to learn whether there is one. */
static bool meet_rival(struct lock_request *request, const struct lock *line, uint64_t now_us)
{
    if (!request->waits &&
        rivals_verdict(&request->object->locks->rivals, line->session) == RIVAL_ALIVE) {
        request->obstacle = *line;
        request->obstacle.pid = -1;
        return refuse(request, EAGAIN);
    }
    contest_rivals(request);
    return step_aside(request, REQUEST_POLLING, now_us);
}

/* Counts a lock that is split in two, but not one that is joined with its neighbours. */
static bool would_overflow(const struct lock_request *request)
{
    const struct lock_object *object = request->object;
    if (object->stored.lines.count + 2 <= LOCK_TABLE_MAX) {
        return false;
    }
    struct lock_table after = { 0 };
    lock_table_copy(&after, &object->stored.lines);
    lock_table_set(&after, &request->lock, request->verb != LOCK_TAKE);
    bool overflows = after.count > LOCK_TABLE_MAX && after.count > object->stored.lines.count;
    lock_table_fini(&after);
    return overflows;
}

static bool claim(struct lock_request *request, uint64_t now_us)
{
    struct lock_object *object = request->object;
    if (request->waits && waiters_precede(object, request)) {
        if (request->yield_until_us == 0) {
            request->yield_until_us = now_us + YIELD_US;
        }
        if (now_us < request->yield_until_us) {
            waiters_watch(object);
            return step_aside(request, REQUEST_POLLING, now_us);
        }
    }
    if (would_overflow(request)) {
        return refuse(request, ENOLCK);
    }
    spare_note_start(request);
    enter(request, REQUEST_CLAIMING);
    return true;
}

static bool examine(struct lock_request *request, uint64_t now_us)
{
    struct lock_object *object = request->object;
    struct session *session = &object->locks->session;
    if (request->state == REQUEST_BLOCKED) {
        request->since_us = now_us; /* that wait was not for the cluster */
    }
    if (request->verb == LOCK_TAKE && request->locker->state == LOCKER_LOST) {
        return refuse(request, EIO);
    }
    if (!session_has_begun(session)) {
        session_start(session);
        enter(request, REQUEST_QUEUED);
        return false;
    }
    request->lock.session = session->id;
    const struct lock *local = lock_table_find(&object->grants.table, &request->lock);
    const struct lock *rival = find_rival(request);
    /* A request with a line moves up with each holder, so it can afford to yield again. */
    if ((local != NULL || rival != NULL) && waiters_include(object, request)) {
        request->yield_until_us = 0;
    }
    if (local != NULL) {
        return meet_local_lock(request, local, now_us);
    }
    if ((rival != NULL || request->verb == LOCK_TEST) && object->seen <= request->exchange &&
        !object->place.is_local) {
        enter(request, REQUEST_READING);
        return false;
    }
    if (rival != NULL) {
        return meet_rival(request, rival, now_us);
    }
    return request->verb == LOCK_TEST ? refuse(request, 0) : claim(request, now_us);
}

static void prepare(struct lock_request *request)
{
    enter(request, REQUEST_PREPARING);
    request->prepare(request);
}

static bool begin_release(struct lock_request *request)
{
    struct lock_object *object = request->object;
    request->lock.session = object->locks->session.id;
    if (request->verb == LOCK_CLOSE ? request->locker->object != object
                                    : !lock_object_has(object, &request->lock)) {
        return refuse(request, 0);
    }
    if (request->verb == LOCK_RELEASE && would_overflow(request)) {
        return refuse(request, ENOLCK);
    }
    spare_note_start(request);
    prepare(request);
    return true;
}

static bool choose(struct lock_object *object, uint64_t now_us)
{
    LIST_FOR(link, &object->queue)
    {
        struct lock_request *request = REQUEST(link);
        if (request_is_release(request) ? begin_release(request) : examine(request, now_us)) {
            return true;
        }
    }
    return false;
}

/* --- The current request. These return false if it has to wait. */

static bool grant(struct lock_request *request)
{
    struct lock_object *object = request->object;
    struct locker *locker = request->locker;
    const struct session *session = &object->locks->session;
    const struct lock_object *held = locker_object(locker);
    if (locker->state == LOCKER_LOST || request->error != 0) {
        finish(request, locker->state == LOCKER_LOST ? EIO : request->error);
    } else if (request->lock.session != session->id) {
        enter(request, REQUEST_QUEUED);
    } else if (held != NULL && held != object) {
        finish(request, EXDEV);
    } else if (session_is_confirmed(session)) {
        enter(request, REQUEST_PUBLISHING);
        grants_take(&object->grants, locker, &request->lock);
    } else {
        return false;
    }
    return true;
}

static bool release(struct lock_request *request)
{
    struct grants *grants = &request->object->grants;
    enter(request, REQUEST_PUBLISHING);
    if (request->verb == LOCK_CLOSE) {
        grants_close(grants, request->locker);
    } else {
        grants_release(grants, &request->lock);
    }
    return true;
}

/* A downgrade is in force even if other hosts cannot see it yet. Its caller must not be left to
 * believe in the write lock, so it never fails for that. But like any grant it is reported only
 * while the session is confirmed. Returns false if it has to wait. */
static bool finish_publishing(struct lock_request *request, int error)
{
    if (request->locker->state == LOCKER_LOST) {
        finish(request, EIO);
    } else if (request_is_release(request)) {
        finish(request, error);
    } else if (session_is_confirmed(&request->object->locks->session)) {
        finish(request, 0);
    } else {
        return false;
    }
    return true;
}

static bool advance(struct lock_request *request, uint64_t now_us)
{
    struct lock_object *object = request->object;
    switch (request->state) {
    case REQUEST_CLAIMING:
        if (object->state != OBJECT_CURRENT || !object_is_matched(object)) {
            return false;
        }
        prepare(request);
        return true;
    case REQUEST_PREPARED:
        return request_is_release(request) ? release(request) : grant(request);
    case REQUEST_PUBLISHING:
        if (!object_is_matched(object)) {
            return false;
        }
        object->progress_us = now_us;
        return finish_publishing(request, 0);
    default:
        CHECK(request->state == REQUEST_PREPARING);
        return false;
    }
}

/* --- Time */

static uint64_t earlier(uint64_t a_us, uint64_t b_us)
{
    return a_us < b_us ? a_us : b_us;
}

static uint64_t later(uint64_t a_us, uint64_t b_us)
{
    return a_us > b_us ? a_us : b_us;
}

/* A downgrade stops waiting for the table while it can still be reported. If the mount has stood
 * still beyond that, only a signal ends the wait for the next heartbeat. */
static uint64_t downgrade_expiry_us(const struct lock_request *request, uint64_t end_us,
                                    uint64_t now_us)
{
    uint64_t left_us = session_left_us(&request->object->locks->session);
    if (left_us == 0 || end_us == UINT64_MAX) {
        return UINT64_MAX;
    }
    return earlier(end_us, now_us + (left_us > REPORT_MARGIN_US ? left_us - REPORT_MARGIN_US : 0));
}

/* When the request gives up. Patience counts only while nothing moves. The preparation of a lock
 * has time limits of its own, which also serve the requests behind it. */
static uint64_t expiry_us(const struct lock_request *request, uint64_t now_us)
{
    const struct lock_object *object = request->object;
    const struct lock_request *current = object->current;
    bool is_preparing = current != NULL && current->state == REQUEST_PREPARING;
    bool is_loading = is_preparing && current->verb == LOCK_TAKE;
    uint64_t end_us = UINT64_MAX;
    if (request->patience_us != UINT64_MAX && request->state != REQUEST_BLOCKED && !is_loading) {
        uint64_t moved_us = later(request->since_us, object->progress_us);
        if (is_preparing) {
            moved_us = later(moved_us, object->locks->hooks.stored_us(object->locks->arg));
        }
        end_us = moved_us + request->patience_us;
    }
    if (request->verb == LOCK_TAKE && request->state == REQUEST_PUBLISHING) {
        end_us = downgrade_expiry_us(request, end_us, now_us);
    }
    if (request->interrupted_us != 0 && request->state != REQUEST_PREPARING) {
        bool waits_for_owner = request->waits && (request->state == REQUEST_BLOCKED ||
                                                  request->state == REQUEST_POLLING);
        end_us = earlier(end_us, request->interrupted_us + (waits_for_owner ? 0 : INTERRUPTED_US));
    }
    return end_us;
}

static bool expire_one(struct lock_object *object, uint64_t now_us)
{
    LIST_FOR(link, &object->queue)
    {
        struct lock_request *request = REQUEST(link);
        if (now_us < expiry_us(request, now_us)) {
            continue;
        }
        if (request_is_release(request)) {
            request->patience_us = UINT64_MAX;
            request->overdue(request);
        } else if (request->state != REQUEST_PUBLISHING) {
            finish(request, request->interrupted_us != 0 ? EINTR : EIO);
        } else if (!finish_publishing(request, 0)) {
            if (request->interrupted_us == 0) {
                continue;
            }
            finish(request, EINTR);
        }
        return true;
    }
    return false;
}

static uint64_t due_us(const struct lock_request *request, uint64_t now_us)
{
    const struct session *session = &request->object->locks->session;
    const uint64_t times_us[] = { request->announce_us, request->yield_until_us,
                                  session_has_begun(session) ? 0 : session->due_us };
    uint64_t next_us = expiry_us(request, now_us);
    for (size_t i = 0; i < sizeof times_us / sizeof *times_us; i++) {
        next_us = times_us[i] > now_us ? earlier(next_us, times_us[i]) : next_us;
    }
    return next_us;
}

uint64_t queue_serve(struct lock_object *object, uint64_t now_us)
{
    uint64_t next_us = spare_review(object, now_us);
    while ((object->current != NULL ? advance(object->current, now_us) : choose(object, now_us)) ||
           expire_one(object, now_us)) {
        next_us = spare_review(object, now_us);
        object_check(object);
    }
    LIST_FOR(link, &object->queue)
    {
        next_us = earlier(next_us, due_us(REQUEST(link), now_us));
    }
    return next_us;
}

/* --- Answers of the cluster */

void queue_reconsider(struct lock_object *object)
{
    if (object->current != NULL && object->current->state == REQUEST_CLAIMING) {
        enter(object->current, REQUEST_QUEUED);
    }
}

bool queue_refuse_write(struct lock_object *object, int error)
{
    struct lock_request *request = object->current;
    if (request == NULL || request->exchange == object->exchanges) {
        return false; /* the write is older than the request's start */
    }
    bool is_claim = request->state == REQUEST_CLAIMING;
    if (is_claim) {
        finish(request, error);
    } else if (request->state == REQUEST_PUBLISHING) {
        finish_publishing(request, error);
    }
    return is_claim;
}

static struct lock_request *find_refusable(const struct lock_object *object)
{
    LIST_FOR(link, &object->queue)
    {
        struct lock_request *request = REQUEST(link);
        if (!request_is_release(request) && request->state <= REQUEST_CLAIMING &&
            request->state != REQUEST_BLOCKED) {
            return request;
        }
    }
    return NULL;
}

void queue_refuse_all(struct lock_object *object, int error)
{
    if (object->current != NULL && object->current->state == REQUEST_PUBLISHING) {
        finish_publishing(object->current, error);
    }
    for (struct lock_request *request; (request = find_refusable(object)) != NULL;) {
        finish(request, error);
    }
}
