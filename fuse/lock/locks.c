/* The locks of one mount: its session, its rivals, and an object for each file.
 *
 * Every event only changes some state and wakes the objects that it concerns. locks_run then lets
 * each of them serve its queue and reconcile its table. Callbacks run while `is_running` is set, so
 * what they ask for is done after they have returned, and no object is freed under them. */
#include "locks.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "client/file_access.h"
#include "fuse/sys/host.h"
#include "object.h"

#define OBJECT(link_, member) container_of(link_, struct lock_object, member)

/* --- Steps */

void locks_wake(struct lock_object *object)
{
    if (!list_is_linked(&object->in_runnable)) {
        list_append(&object->locks->runnable, &object->in_runnable);
    }
    if (!list_is_linked(&object->in_active)) {
        list_append(&object->locks->active, &object->in_active);
    }
}

static void wake_active(struct locks *locks)
{
    LIST_FOR(link, &locks->active)
    {
        locks_wake(OBJECT(link, in_active));
    }
}

static void step(struct lock_object *object)
{
    struct locks *locks = object->locks;
    uint64_t now_us = clock_now_us();
    uint64_t queue_us = queue_serve(object, now_us);
    uint64_t table_us = object_reconcile(object, now_us);
    object_check(object);
    object->due_us = queue_us < table_us ? queue_us : table_us;
    if (!list_is_empty(&object->queue) || object->state != OBJECT_CURRENT ||
        object_has_spare(object)) {
        locks->hooks.wake_at(locks->arg, object->due_us);
    } else if (object->grants.table.count > 0) {
        list_remove(&object->in_active);
    } else {
        locks->used_us = now_us;
        object_free(object);
    }
}

static bool needs_session(const struct locks *locks)
{
    LIST_FOR(link, &locks->objects)
    {
        if (OBJECT(link, link)->grants.table.count > 0 || OBJECT(link, link)->current != NULL) {
            return true;
        }
    }
    return false;
}

void locks_run(struct locks *locks)
{
    if (locks->is_running) {
        return;
    }
    locks->is_running = true;
    for (struct list *link; (link = list_take_first(&locks->runnable)) != NULL;) {
        step(OBJECT(link, in_runnable));
        if (locks->has_stranded_lines && session_has_begun(&locks->session) &&
            !needs_session(locks)) {
            locks_give_up(locks); /* the next request starts another session */
        }
    }
    locks->is_running = false;
}

/* A session that no table names is not worth waiting for: its partition may be lost, and the next
 * session has another key. */
static void close_unused_session(struct locks *locks, uint64_t now_us)
{
    struct session *session = &locks->session;
    if (session_has_begun(session) && list_is_empty(&locks->objects) &&
        (!session_is_confirmed(session) || now_us >= locks->used_us + session->times.idle_us)) {
        session_close(session);
    }
}

/* --- Requests */

void locks_submit(struct locks *locks, const struct lock_place *place, struct lock_request *request)
{
    CHECK(request->object == NULL && (request->verb == LOCK_TAKE || !request->waits));
    close_unused_session(locks, clock_now_us());
    struct lock_object *object = object_get(locks, place);
    request->object = object;
    request->state = REQUEST_QUEUED;
    request->exchange = object->exchanges;
    request->since_us = clock_now_us();
    request->announce_us = request->yield_until_us = 0;
    list_append(&object->queue, &request->link);
    locks_wake(object);
}

void lock_request_prepared(struct lock_request *request, int error)
{
    struct lock_object *object = request->object;
    CHECK(request->state == REQUEST_PREPARING && (error == 0 || request->verb == LOCK_TAKE));
    request->state = REQUEST_PREPARED;
    request->error = error;
    object->progress_us = error == 0 ? clock_now_us() : object->progress_us;
    locks_wake(object);
    locks_run(object->locks);
}

void lock_request_interrupt(struct lock_request *request)
{
    struct lock_object *object = request->object;
    CHECK(!request_is_release(request));
    if (request->interrupted_us == 0) {
        request->interrupted_us = clock_now_us();
    }
    locks_wake(object);
    locks_run(object->locks);
}

bool lock_request_downgrades(const struct lock_request *request)
{
    return !request->lock.is_write &&
           grants_find_own(&request->object->grants, &request->lock, true) != NULL;
}

const struct lock_place *lock_object_place(const struct lock_object *object)
{
    return &object->place;
}

bool lock_object_has(const struct lock_object *object, const struct lock *range)
{
    return object != NULL && grants_find_own(&object->grants, range, false) != NULL;
}

bool lock_object_has_wide(const struct lock_object *object)
{
    for (size_t i = 0; i < lock_object_count(object); i++) {
        const struct lock *lock = &object->grants.table.locks[i];
        if (lock->first < lock->last && !lock_is_mounts(lock)) {
            return true;
        }
    }
    return false;
}

size_t lock_object_count(const struct lock_object *object)
{
    return object != NULL ? object->grants.table.count : 0;
}

void lock_object_forfeit(struct lock_object *object)
{
    struct locks *locks = object->locks;
    bool was_running = locks->is_running;
    locks->is_running = true;
    grants_lose(&object->grants);
    locks->is_running = was_running;
    locks_wake(object);
    locks_run(locks);
}

void locks_log_holder(struct locks *locks, const struct lock *lock, const char *event,
                      const char *path)
{
    rivals_log(&locks->rivals, lock->session, event, path);
}

/* --- The session */

static size_t count_granted(const struct locks *locks)
{
    size_t count = 0;
    LIST_FOR(link, &locks->objects)
    {
        count += lock_object_count(OBJECT(link, link));
    }
    return count;
}

static void drop_all(struct locks *locks)
{
    CHECK(locks->is_running && locks->session.state == SESSION_NONE);
    locks->suspended_us = 0;
    locks->has_stranded_lines = false;
    locks->hooks.lost(locks->arg);
    LIST_FOR(link, &locks->objects)
    {
        struct lock_object *object = OBJECT(link, link);
        queue_reconsider(object);
        grants_lose(&object->grants);
        locks_wake(object);
    }
}

static void report_loss(struct locks *locks)
{
    size_t count = count_granted(locks);
    if (count > 0) {
        host_log(LOG_ERR,
                 "locks lost count=%zu advice=\"the session has ended, usually after %llu s "
                 "without a heartbeat; the holders get EIO until they close the files\"",
                 count, (unsigned long long)locks->session.times.dead_us / 1000000);
    }
    drop_all(locks);
}

void locks_give_up(struct locks *locks)
{
    session_close(&locks->session);
    report_loss(locks);
}

static void note_confirmation(struct locks *locks)
{
    if (locks->suspended_us != 0) {
        host_log(LOG_NOTICE, "locks resumed suspended_ms=%llu",
                 (unsigned long long)(clock_now_us() - locks->suspended_us) / 1000);
        locks->suspended_us = 0;
    }
    locks->hooks.confirmed(locks->arg, locks->session.until_boot_us, locks->session.until_nodes_us);
}

static void on_session_event(struct session *session, enum session_event event, int error)
{
    struct locks *locks = container_of(session, struct locks, session);
    CHECK(!locks->is_running);
    locks->is_running = true;
    if (event == SESSION_WAS_CONFIRMED) {
        note_confirmation(locks);
    } else if (event == SESSION_WAS_LOST) {
        report_loss(locks);
    } else if (event == SESSION_WAS_REFUSED) {
        LIST_FOR(link, &locks->active)
        {
            queue_refuse_all(OBJECT(link, in_active), error);
        }
    }
    locks->is_running = false;
    if (session_has_begun(session)) {
        locks->hooks.wake_at(locks->arg, session->due_us);
    }
    wake_active(locks);
    locks_run(locks);
}

static void on_rival_answer(struct rivals *rivals)
{
    struct locks *locks = container_of(rivals, struct locks, rivals);
    wake_active(locks);
    locks_run(locks);
}

/* --- The life of the mount */

struct locks *locks_new(struct cairn *cairn, const struct lock_times *times,
                        const struct locks_hooks *hooks, void *arg)
{
    struct locks *locks = mem_alloc(sizeof *locks);
    *locks = (struct locks){
        .hooks = *hooks,
        .arg = arg,
        .session = { .cairn = cairn, .times = *times, .on_event = on_session_event },
    };
    rivals_init(&locks->rivals, &locks->session, on_rival_answer);
    list_init(&locks->objects);
    list_init(&locks->active);
    list_init(&locks->runnable);
    return locks;
}

void locks_free(struct locks *locks)
{
    if (locks == NULL) {
        return;
    }
    LIST_FOR_SAFE(link, &locks->objects)
    {
        object_free(OBJECT(link, link));
    }
    hashchain_fini(&locks->by_place, NULL);
    rivals_fini(&locks->rivals);
    lock_table_fini(&locks->own);
    lock_table_fini(&locks->stored_own);
    free(locks);
}

void locks_keep_access(const struct locks *locks)
{
    LIST_FOR(link, &locks->objects)
    {
        const char *key = OBJECT(link, link)->place.table;
        file_access_keep(locks->session.cairn, key, strlen(key));
    }
}

static uint64_t keep_session(struct locks *locks, uint64_t now_us)
{
    struct session *session = &locks->session;
    close_unused_session(locks, now_us);
    uint64_t next_us = session_tick(session, now_us);
    if (session->state == SESSION_SUSPENDED && locks->suspended_us == 0 &&
        count_granted(locks) > 0) {
        locks->suspended_us = now_us;
        host_log(LOG_WARNING,
                 "locks suspended count=%zu advice=\"no heartbeat was confirmed for %llu s; their "
                 "holders wait until the cluster answers\"",
                 count_granted(locks), (unsigned long long)session->times.trusted_us / 1000000);
    }
    return next_us;
}

uint64_t locks_tick(struct locks *locks, uint64_t now_us)
{
    LIST_FOR(link, &locks->active)
    {
        if (OBJECT(link, in_active)->due_us <= now_us) {
            locks_wake(OBJECT(link, in_active));
        }
    }
    locks_run(locks);
    rivals_tick(&locks->rivals, now_us);
    uint64_t next_us = keep_session(locks, now_us);
    LIST_FOR(link, &locks->active)
    {
        uint64_t due_us = OBJECT(link, in_active)->due_us;
        next_us = due_us < next_us ? due_us : next_us;
    }
    return next_us;
}

/* Whether a table is being read or written, or a release is still to come. */
static bool is_busy(const struct locks *locks)
{
    LIST_FOR(link, &locks->active)
    {
        const struct lock_object *object = OBJECT(link, in_active);
        if (object_is_busy(object) ||
            (object->current != NULL && request_is_release(object->current))) {
            return true;
        }
    }
    return false;
}

bool locks_finish(struct locks *locks)
{
    locks_run(locks);
    if (!is_busy(locks) && session_has_begun(&locks->session)) {
        locks->is_running = true;
        session_close(&locks->session);
        drop_all(locks); /* their holders may still be served */
        locks->is_running = false;
        locks_run(locks);
    }
    return is_busy(locks) || locks->session.in_flight > 0 || locks->rivals.in_flight > 0;
}
