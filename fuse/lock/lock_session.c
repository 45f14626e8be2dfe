/* A mount that has locks rewrites its session record every two seconds. Only a rival that wants one
 * of the locks deletes that record (rivals.c), after twelve seconds without a heartbeat. So a
 * heartbeat that was stored proves two things: nobody has taken the locks, and nobody can take them
 * within eight seconds of its sending. The mount counts those by a clock that runs during suspend.
 *
 *                session_start             stored                8 s have passed
 *     NONE ---------------------> STARTING -------> LIVE <=========================> SUSPENDED
 *      ^                             |               |       a heartbeat is stored       |
 *      +---------- failed -----------+               |                                   |
 *      +---------- the record is gone, or session_close +--------------------------------+
 *
 * A heartbeat does not wait for the answer to the one before it. After an outage the next one is
 * therefore sent within a second, whatever has become of the earlier ones.
 *
 * The key of a record may lie in a partition that is lost while others work. So a start that has no
 * answer after two seconds is repeated under another id. The first record that is stored becomes
 * the session, and the later ones are deleted.
 *
 * At most 8 starts are in flight. A suspended session is closed as soon as the mount has no lock
 * object. The mount also gives its session up if a table lacks a granted lock, or if the nodes deny
 * its heartbeats. The first happens if somebody deletes the table. A client that removes a file
 * does that when all of the file's holders have been silent for 12 seconds.
 *
 * Invariants:
 * S1. A lost session never returns: its record is created once, and heartbeats require it to exist.
 * S2. An outage alone ends no session that has locks. */
#include "lock_session.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/lock_line.h"
#include "base/mem.h"
#include "fuse/op/errors.h"
#include "fuse/sys/host.h"

const struct lock_times lock_times_usual = {
    .beat_us = 2000 * 1000,
    .trusted_us = 8000 * 1000,
    .dead_us = LOCK_SESSION_DEAD_US,
    .idle_us = 30000 * 1000,
};

enum { STARTS_MAX = 8 }; /* unanswered ones */

struct heartbeat {
    struct session *session;
    uint64_t id;
    uint64_t sent_us; /* clock_boot_us */
    bool is_first;    /* it creates the record */
};

/* --- All lock records */

void session_key(uint64_t id, char key[INTERNAL_KEY_BYTES])
{
    internal_key_format((struct internal_id){ INTERNAL_SESSION, id }, key);
}

/* The records are directory markers with a value, which SQL and listings leave out. */
struct cairn_request lock_record_request(const char *key, struct cairn_request request)
{
    request.key = key;
    request.key_size = strlen(key);
    if (request.verb == CAIRN_PUT) {
        request.attributes =
            (struct cairn_attributes){ .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY };
    }
    return request;
}

bool lock_record_may_retry(int status)
{
    return status == CAIRN_ABORTED || status == CAIRN_CANCELLED || data_errno(status) == EIO;
}

int lock_record_errno(int status)
{
    return status == CAIRN_DENIED ? ENOLCK : data_errno(status);
}

/* --- Questions */

bool session_has_begun(const struct session *session)
{
    return session->state == SESSION_LIVE || session->state == SESSION_SUSPENDED;
}

bool session_is_confirmed(const struct session *session)
{
    return session_left_us(session) > 0;
}

uint64_t session_left_us(const struct session *session)
{
    uint64_t now_us = clock_boot_us();
    return session->state == SESSION_LIVE && now_us < session->until_boot_us
               ? session->until_boot_us - now_us
               : 0;
}

uint64_t session_nodes_now_us(const struct session *session)
{
    return session->until_nodes_us != 0 ? clock_boot_us() + session->nodes_ahead_us : 0;
}

/* --- Heartbeats */

static void forget(struct session *session)
{
    session->state = SESSION_NONE;
    session->id = session->until_boot_us = session->due_us = 0;
    session->starts = 0;
}

static void confirm(struct session *session, const struct heartbeat *beat, uint64_t time_us)
{
    uint64_t now_us = clock_boot_us(), until_us = beat->sent_us + session->times.trusted_us;
    if (until_us <= now_us) {
        session->due_us = 0;
        session->on_event(session, SESSION_WAS_DELAYED, 0);
        return;
    }
    if (until_us > session->until_boot_us) { /* answers can overtake each other */
        session->until_boot_us = until_us;
        session->until_nodes_us = time_us + session->times.trusted_us;
        session->nodes_ahead_us = time_us - now_us;
    }
    session->state = SESSION_LIVE;
    session->on_event(session, SESSION_WAS_CONFIRMED, 0);
}

static void note_start(struct session *session, const struct heartbeat *beat,
                       const struct cairn_result *result)
{
    CHECK(session->state == SESSION_STARTING);
    if (result->status == 0) {
        session->id = beat->id;
        session->state = SESSION_SUSPENDED;
        confirm(session, beat, result->meta.time_us);
        return;
    }
    forget(session);
    if (result->status == CAIRN_EXISTS || lock_record_may_retry(result->status)) {
        session->due_us = clock_now_us() + session->times.beat_us / 8;
        session->on_event(session, SESSION_WAS_DELAYED, 0);
    } else {
        session->on_event(session, SESSION_WAS_REFUSED, lock_record_errno(result->status));
    }
}

static void note_heartbeat(struct session *session, const struct heartbeat *beat,
                           const struct cairn_result *result)
{
    if (result->status == 0) {
        confirm(session, beat, result->meta.time_us);
    } else if (result->status == CAIRN_NOT_FOUND) {
        forget(session);
        session->on_event(session, SESSION_WAS_LOST, 0);
    } else if (result->status == CAIRN_DENIED && session->state == SESSION_SUSPENDED) {
        session_close(session); /* the user was removed, so no heartbeat would ever tell */
        session->on_event(session, SESSION_WAS_LOST, 0);
    } else {
        uint64_t soon_us = clock_now_us() + session->times.beat_us / 4;
        session->due_us = soon_us < session->due_us ? soon_us : session->due_us;
        session->on_event(session, SESSION_WAS_DELAYED, 0);
    }
}

static void delete_record(struct session *session, uint64_t id);

static void answered(void *arg, struct cairn_result *result)
{
    struct heartbeat beat = *(struct heartbeat *)arg;
    struct session *session = beat.session;
    free(arg);
    session->in_flight--;
    if (beat.is_first && session->state == SESSION_STARTING) {
        note_start(session, &beat, result);
    } else if (beat.is_first && result->status == 0) {
        delete_record(session, beat.id);
    } else if (beat.id == session->id) {
        note_heartbeat(session, &beat, result);
    }
}

static void submit(struct session *session, struct cairn_request request, uint64_t id)
{
    char key[INTERNAL_KEY_BYTES];
    struct heartbeat *beat = mem_alloc(sizeof *beat);
    *beat = (struct heartbeat){ .session = session,
                                .id = id,
                                .sent_us = clock_boot_us(),
                                .is_first = request.condition == CAIRN_IF_ABSENT };
    session_key(id, key);
    request = lock_record_request(key, request);
    session->in_flight++;
    int status = cairn_submit(session->cairn, &request, answered, beat, NULL);
    CHECK(status == 0); /* keys and values are well below their limits */
}

/* The delete has no deadline, because nobody else removes a record that no table names. */
static void delete_record(struct session *session, uint64_t id)
{
    submit(session, (struct cairn_request){ .verb = CAIRN_DELETE, .timeout_ms = UINT32_MAX }, id);
}

/* The value tells an administrator which host holds the locks. The first write has no deadline,
 * because nobody would delete a record that appears after its request has failed. */
static void write_record(struct session *session)
{
    char text[HOST_NAME_MAX + 32];
    bool is_first = session->state == SESSION_STARTING;
    struct cairn_request put = {
        .verb = CAIRN_PUT,
        .condition = is_first ? CAIRN_IF_ABSENT : CAIRN_IF_PRESENT, /* S1 */
        .value = text,
        .value_size = host_describe(text, sizeof text),
        .timeout_ms = is_first ? UINT32_MAX : (uint32_t)(session->times.trusted_us / 1000),
    };
    session->due_us =
        clock_now_us() + session->times.beat_us / (session->state == SESSION_SUSPENDED ? 2 : 1);
    submit(session, put, session->id);
}

void session_start(struct session *session)
{
    if (session_has_begun(session) || session->starts == STARTS_MAX ||
        clock_now_us() < session->due_us) {
        return;
    }
    do {
        session->id = host_random() | (uint64_t)1 << 63; /* see waiters_knock */
    } while (session->id == LOCK_WAITER_SESSION);
    session->starts++;
    session->state = SESSION_STARTING;
    write_record(session);
}

void session_close(struct session *session)
{
    CHECK(session_has_begun(session));
    uint64_t id = session->id;
    forget(session);
    delete_record(session, id);
}

uint64_t session_tick(struct session *session, uint64_t now_us)
{
    if (!session_has_begun(session)) {
        return UINT64_MAX;
    }
    if (!session_is_confirmed(session)) {
        session->state = SESSION_SUSPENDED;
    }
    if (now_us >= session->due_us) {
        write_record(session);
    }
    return session->due_us;
}
