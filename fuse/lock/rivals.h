/* What this mount knows about the sessions of others, and how it ends those of dead hosts. */
#ifndef FUSE_RIVALS_H
#define FUSE_RIVALS_H

#include "base/list.h"
#include "lock_session.h"

enum rival_verdict {
    RIVAL_UNKNOWN, /* not asked lately */
    RIVAL_ALIVE,   /* its heartbeat is recent, or cannot be read */
    RIVAL_OVERDUE, /* it will either send a heartbeat or be ended */
    RIVAL_GONE,    /* final: its record does not exist, and its lines mean nothing */
};

struct rivals {
    const struct session *own;
    void (*on_answer)(struct rivals *rivals);
    struct list all;
    unsigned in_flight; /* requests */
};

void rivals_init(struct rivals *rivals, const struct session *own,
                 void (*on_answer)(struct rivals *rivals));
void rivals_fini(struct rivals *rivals);

enum rival_verdict rivals_verdict(const struct rivals *rivals, uint64_t session);
/* Whether the session has certainly stored a heartbeat after this monotonic time. RIVAL_ALIVE does
 * not prove that, because it lasts for some seconds after a host's death. */
bool rivals_has_beaten(const struct rivals *rivals, uint64_t session, uint64_t since_us);
/* Reads the session's heartbeat, unless that was done lately. */
void rivals_watch(struct rivals *rivals, uint64_t session);
/* The same for a session whose lock a request wants. If it is dead, it is ended. Call this again
 * and again until the verdict is RIVAL_ALIVE or RIVAL_GONE. */
void rivals_contest(struct rivals *rivals, uint64_t session);
/* See locks_log_holder. The session must have been watched or contested lately. */
void rivals_log(struct rivals *rivals, uint64_t session, const char *event, const char *path);
/* Forgets the sessions that have not mattered for a minute. */
void rivals_tick(struct rivals *rivals, uint64_t now_us);

#endif
