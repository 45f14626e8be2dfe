/* Frees the lists of extended attributes to which no record refers, and their dead lock tables.
 *
 * A *pass* reads the lists and the metadata of all keys. A node runs one each day
 * (daemon/check_thread.h), and remembers the unreachable lists until the next.
 *
 * Invariants
 * S1  A list is unreachable only if no record of one snapshot refers to it, linked inodes included.
 * S2  A list is freed only after SWEEP_SIGHTINGS passes in a row have found it unreachable with the
 *     same version. A mount rewrites the lists of its files that have no record.
 * S3  The write that frees a list has the condition of that version.
 * S4  A list stays while its lock table names a session that exists. No session is ended.
 * S5  While a user is restricted, a list is only emptied (T3 in request/files/tickets.c).
 * S6  Nothing is freed, and counting starts again, while a restore is unfinished or SWEEP_HOLD_KEY
 *     exists. A standby, and a cluster that awaits its check, run no pass.
 * S7  Attributes that were written before a recovery stay.
 *
 * The functions block, need an administrator, and return 0 or a status whose details
 * cairn_last_error has.
 *
 * A client normally deletes a list with its file (files/side_records.h). The list stays behind in
 * these cases:
 *
 *   - The key has expired.
 *   - The user could write the key, but not read it.
 *   - The client died after the delete, or between storing the list and storing its file.
 *   - The file got its first attribute or lock at the moment of the delete.
 *   - The file was deleted before 0.3.0, and its list is still in the stored data.
 *
 * Such a list is freed two to three days later. The passes of S2 take two days, which protects a
 * client that has stored a list and is about to store its file. A mount rewrites its lists every
 * hour, and restores them from its copies if it was cut off for days (fuse/file/loose_list.h).
 * Ending a session (S4) would take all locks from a mount that is only cut off. One transaction
 * frees a list and its table, on the condition that the table is unchanged or still absent. A
 * restore (S6) writes all lists before their files. History keeps a freed list, because the
 * deletion is an ordinary write, and an undo writes the list together with its file.
 *
 * Chunks need no sweep, because each has an owner that frees it (C8 in large/content_upload.c). */
#ifndef CLIENT_SWEEP_H
#define CLIENT_SWEEP_H

#include "base/internal_key.h"
#include "client/cairn.h"

/* Exists while some client may need a list that it does not rewrite. Like a lock table, it is left
 * out by mounts, SQL and history. */
#define SWEEP_HOLD_KEY INTERNAL_LOCKS "sweep-hold/"

enum {
    SWEEP_SIGHTINGS = 3,
    SWEEP_LISTS_MAX = 1 << 21, /* 32 MiB */
};

/* What a node remembers between passes. To initialize it, zero it and set `lists_max`. Losing it
 * only delays the sweep. */
struct sweep {
    size_t lists_max;    /* the size of the *window*: the lists that one pass examines */
    uint32_t first;      /* the lowest number in the window */
    unsigned passes;     /* over this window */
    struct buf suspects; /* its unreachable lists, by their numbers */
};

struct sweep_totals {
    uint64_t freed, waiting; /* unreachable lists */
    bool is_held;            /* S6 */
    bool is_finished;        /* further passes would free nothing unless a key changes */
};

int sweep_pass(struct sweep *sweep, struct cairn *cairn, struct sweep_totals *out);
void sweep_fini(struct sweep *sweep);

/* Makes SWEEP_HOLD_KEY exist for `life_us` from now, unless the cluster has no lists. */
int sweep_hold(struct cairn *cairn, uint64_t life_us);

#endif
