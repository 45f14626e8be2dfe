/* Fairness between mounts. A mount serves its own waiters at once and polls for other hosts' locks,
 * so without these lines a busy host would keep a lock for ever.
 *
 * A request that another host has blocked for 100 ms adds a line to the table (base/lock_line.h).
 * The lines are in the order of their arrival. A blocking request yields to an earlier line that
 * could be granted now, for at most a second (queue.c). It does not yield to a waiter that is still
 * blocked: that would deadlock a process that holds a shared lock and needs a second one.
 *
 * A distant mount cannot add its line while near ones change the table more than once in a round
 * trip. After 200 ms of that it *knocks*: an unconditional SETATTR puts its session into the
 * table's mtime. That fails the next conditional write, whose mount reads the table, and adds a
 * line on behalf of the distant one.
 *
 * The lines exclude nobody, so losing one is harmless, and its mount adds it again. Any write drops
 * the lines of mounts whose heartbeat is more than 4 seconds old. */
#include "base/lock_line.h"
#include "object.h"

enum {
    OWN_LINES_MAX = 32, /* further requests wait behind these anyway */
    KNOCK_US = 200 * 1000,
};

static bool is_waiter(const struct lock *line)
{
    return line->session == LOCK_WAITER_SESSION;
}

static bool is_own(const struct lock_object *object, const struct lock *line)
{
    return is_waiter(line) && line->owner == object->locks->session.id;
}

static bool is_line_of(const struct lock *line, const struct lock *wanted)
{
    return line->first == wanted->first && line->last == wanted->last && line->pid == wanted->pid &&
           line->is_write == wanted->is_write && line->is_flock == wanted->is_flock;
}

static bool is_dead(const struct lock_object *object, const struct lock *line)
{
    enum rival_verdict verdict = rivals_verdict(&object->locks->rivals, line->owner);
    return verdict == RIVAL_OVERDUE || verdict == RIVAL_GONE;
}

/* --- Writing */

static size_t find_announced(const struct lock_object *object, uint64_t now_us,
                             const struct lock *out[OWN_LINES_MAX])
{
    size_t count = 0;
    LIST_FOR(link, &object->queue)
    {
        const struct lock_request *request = REQUEST(link);
        if (request != object->current && request->announce_us != 0 &&
            request->announce_us <= now_us && count < OWN_LINES_MAX) {
            out[count++] = &request->lock;
        }
    }
    return session_has_begun(&object->locks->session) ? count : 0;
}

/* Strikes the request that the line stands for off the list. Returns false if there is none. */
static bool strike(const struct lock *announced[], size_t count, const struct lock *line)
{
    for (size_t i = 0; i < count; i++) {
        if (announced[i] != NULL && is_line_of(line, announced[i])) {
            announced[i] = NULL;
            return true;
        }
    }
    return false;
}

bool waiters_collect(const struct lock_object *object, uint64_t now_us, struct lock_table *out)
{
    const struct lock *announced[OWN_LINES_MAX];
    size_t count = find_announced(object, now_us, announced);
    bool differs = false;
    for (size_t i = 0; i < object->stored.lines.count; i++) {
        const struct lock *line = &object->stored.lines.locks[i];
        if (!is_waiter(line)) {
            continue;
        }
        if (is_own(object, line) ? strike(announced, count, line) : !is_dead(object, line)) {
            lock_table_add(out, line);
        } else if (is_own(object, line)) {
            differs = true;
        }
    }
    for (size_t i = 0; i < count && out->count < LOCK_TABLE_MAX; i++) {
        if (announced[i] != NULL) {
            struct lock line = *announced[i];
            line.session = LOCK_WAITER_SESSION;
            line.owner = object->locks->session.id;
            lock_table_add(out, &line);
            differs = true;
        }
    }
    return differs;
}

void waiters_watch(struct lock_object *object)
{
    for (size_t i = 0; i < object->stored.lines.count; i++) {
        const struct lock *line = &object->stored.lines.locks[i];
        if (is_waiter(line) && !is_own(object, line)) {
            rivals_watch(&object->locks->rivals, line->owner);
        }
    }
}

/* --- Knocking */

/* Sessions have their highest bit set, so a knock is a time that no node would set. */
bool waiters_knock(const struct lock_object *object, uint64_t now_us, struct cairn_request *out)
{
    const struct session *session = &object->locks->session;
    bool waits = false;
    LIST_FOR(link, &object->queue)
    {
        waits |= REQUEST(link)->waits && REQUEST(link)->state != REQUEST_BLOCKED;
    }
    *out = (struct cairn_request){
        .verb = CAIRN_SETATTR,
        .attributes = { .mask = CAIRN_ATTR_MTIME, .mtime_us = session->id },
    };
    return waits && object->losing_us != 0 && now_us >= object->losing_us + KNOCK_US &&
           session_has_begun(session);
}

/* A knock does not say which lock is wanted, so its lines ask for the whole file. */
void waiters_note_knock(struct lock_object *object, const struct cairn_meta *meta)
{
    struct lock_table *lines = &object->stored.lines;
    struct lock line = { .session = LOCK_WAITER_SESSION,
                         .owner = meta->attributes.mtime_us,
                         .last = UINT64_MAX,
                         .is_write = true };
    bool is_new = (meta->attributes.mask & CAIRN_ATTR_MTIME) && line.owner > INT64_MAX &&
                  !is_own(object, &line) && lines->count + 2 <= LOCK_TABLE_MAX;
    for (size_t i = 0; is_new && i < lines->count; i++) {
        is_new = !is_waiter(&lines->locks[i]) || lines->locks[i].owner != line.owner;
    }
    if (is_new) {
        lock_table_add(lines, &line);
        line.is_flock = true;
        lock_table_add(lines, &line);
    }
}

/* --- Yielding */

/* A waiter's line does not name its owner, so the pid tells an upgrade from a conflict. */
static bool could_be_granted(const struct lock_object *object, const struct lock *waiter)
{
    for (size_t i = 0; i < object->stored.lines.count; i++) {
        const struct lock *line = &object->stored.lines.locks[i];
        bool is_upgraded =
            !line->is_flock && line->session == waiter->owner && line->pid == waiter->pid;
        if (lock_excludes(line, waiter) && !is_upgraded && object_is_rival_line(object, line)) {
            return false;
        }
    }
    return lock_table_find(&object->grants.table, waiter) == NULL;
}

bool waiters_precede(const struct lock_object *object, const struct lock_request *request)
{
    for (size_t i = 0; i < object->stored.lines.count; i++) {
        const struct lock *line = &object->stored.lines.locks[i];
        if (is_own(object, line) && is_line_of(line, &request->lock) && request->announce_us != 0) {
            return false;
        }
        if (is_waiter(line) && !is_own(object, line) && lock_excludes(line, &request->lock) &&
            !is_dead(object, line) && could_be_granted(object, line)) {
            return true;
        }
    }
    return false;
}

bool waiters_include(const struct lock_object *object, const struct lock_request *request)
{
    for (size_t i = 0; i < object->stored.lines.count; i++) {
        const struct lock *line = &object->stored.lines.locks[i];
        if (is_own(object, line) && is_line_of(line, &request->lock)) {
            return true;
        }
    }
    return false;
}
