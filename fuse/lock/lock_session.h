/* The record that shows other mounts that this one is alive. Its locks last as long as it does. */
#ifndef FUSE_LOCK_SESSION_H
#define FUSE_LOCK_SESSION_H

#include <stdbool.h>
#include <stdint.h>

#include "base/internal_key.h"
#include "client/cairn.h"

struct lock_times {
    uint64_t beat_us;    /* between heartbeats */
    uint64_t trusted_us; /* how long a confirmed heartbeat is relied on, from when it was sent */
    uint64_t dead_us;    /* without a heartbeat, until a rival may end the session */
    uint64_t idle_us;    /* without locks, until the mount ends its session */
};
extern const struct lock_times lock_times_usual;

/* lock_session.c has the diagram. */
enum session_state { SESSION_NONE, SESSION_STARTING, SESSION_LIVE, SESSION_SUSPENDED };

enum session_event {
    SESSION_WAS_CONFIRMED, /* a heartbeat was stored */
    SESSION_WAS_REFUSED,   /* it cannot be started; `error` is the errno */
    SESSION_WAS_LOST,      /* its record is gone */
    SESSION_WAS_DELAYED,   /* only the time of the next tick has changed */
};

struct session {
    struct cairn *cairn;
    struct lock_times times;
    void (*on_event)(struct session *session, enum session_event event, int error);
    enum session_state state;
    uint64_t id;             /* 0 with SESSION_NONE */
    uint64_t until_boot_us;  /* no rival can have ended it before this time (clock_boot_us) */
    uint64_t until_nodes_us; /* the same by the nodes' clock */
    uint64_t nodes_ahead_us; /* their clock minus clock_boot_us, modulo 2^64 */
    uint64_t due_us;         /* of the next heartbeat, or of the next attempt to start */
    unsigned in_flight;      /* requests */
    unsigned starts;         /* attempts since SESSION_NONE */
};

/* Starts a session, unless there is one or the last attempt is recent. */
void session_start(struct session *session);
/* Deletes the record. No event follows. */
void session_close(struct session *session);
/* Sends a heartbeat if one is due, and returns when the next call is due. */
uint64_t session_tick(struct session *session, uint64_t now_us);

/* Whether the record was stored, so that tables may name the session. */
bool session_has_begun(const struct session *session);
/* Whether it is certain that the record still exists. */
bool session_is_confirmed(const struct session *session);
/* For how much longer that is certain; 0 if it is not. */
uint64_t session_left_us(const struct session *session);
/* An estimate of the nodes' present time; 0 before the first heartbeat. */
uint64_t session_nodes_now_us(const struct session *session);

/* --- For all lock records */

void session_key(uint64_t id, char key[INTERNAL_KEY_BYTES]);
/* Completes a request for the record with this NUL-terminated key, which it borrows. */
struct cairn_request lock_record_request(const char *key, struct cairn_request request);
/* Whether a request that has failed with this status may succeed if it is repeated. */
bool lock_record_may_retry(int status);
/* The result of a lock call that fails because of this status. */
int lock_record_errno(int status);

#endif
