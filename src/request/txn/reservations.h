/* Lets the rename of a directory succeed while other clients keep writing in it.
 *
 * A rename reads the directory and commits under a range condition, so any write in between makes
 * it fail. Every attempt brings the directory's note (base/batch_note.h) to the primaries. A node
 * that sees a session's third attempt *reserves* both prefixes of the note: it parks the writes of
 * other sessions there until the rename commits. Only a user who may write both can send a note.
 *
 * Invariants
 *   V1  Reservations are in one node's memory, and only delay requests. Losing one is harmless.
 *   V2  A parked request holds no locks, which the rename would wait for. So a transaction waits at
 *       its coordinator, before the first step. That node is normally a primary, and sees the notes.
 *   V3  A reservation lasts at most RESERVATION_US. If the rename has not committed by then, its
 *       prefixes cannot be reserved for RESERVATION_PAUSE_US.
 *
 * Staged transactions are never parked, because their coordinator does not see their keys. */
#ifndef REQUEST_RESERVATIONS_H
#define REQUEST_RESERVATIONS_H

#include "base/limits.h"
#include "store/txn/command_txn.h"

enum {
    RESERVATIONS_MAX = 32, /* when full, the oldest rename that has reserved nothing is forgotten */
    RESERVATION_ATTEMPTS = 3, /* a rename that merely loses against another one takes two */
    RESERVATION_US = 2000 * 1000,
    RESERVATION_PAUSE_US = 1000 * 1000,
    RESERVATION_FORGET_US = 10 * 1000 * 1000, /* after the last attempt */
};

/* A rename that has not committed. */
struct reservation {
    struct txn_id id;  /* of the last attempt */
    uint64_t seen_us;  /* when that arrived */
    uint64_t until_us; /* 0: it has reserved nothing yet */
    uint32_t attempts;
    uint16_t from_size, to_size;
    uint8_t from[LIMIT_KEY_BYTES], to[LIMIT_KEY_BYTES];
};

/* Zeroed: empty. */
struct reservations {
    size_t count; /* while it is 0, only reservations_note_attempt needs to be called */
    struct reservation of[RESERVATIONS_MAX];
};

struct batch_note;

/* Counts an attempt to rename a directory. Further calls for the same attempt are ignored. */
void reservations_note_attempt(struct reservations *table, const struct txn_id *id,
                               const struct batch_note *note, uint64_t now_us);
/* Call it with each step that was applied successfully. If that commits a rename, it ends the
 * reservations of the directory and returns true. */
bool reservations_note_applied(struct reservations *table, const struct command *command);
/* Whether this session's write of `key` should wait. Sessions that are renaming the directory never
 * wait, because different nodes may have reserved it for different ones. */
bool reservations_delay(struct reservations *table, struct session_id session, struct span key,
                        uint64_t now_us);

#endif
