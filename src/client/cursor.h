/* The base of the core's cursors: scans, watches, logs of changes and diffs.
 *
 * Each kind embeds struct cursor and has a try function, which returns 1 with an item, 0 at the
 * end, ERR_BUSY, or the error that has ended the cursor. After ERR_BUSY, the caller waits with
 * cursor_fetch (core.h). The kinds differ in who does their work:
 *
 *   - core_step drives scans and watches, and notifies those that are due (cursor_is_due).
 *   - Logs and diffs work on demand. They call cursor_resume when one of their requests has ended.
 *
 * Invariants
 * C1  At most one fetch is pending. Its callback runs at most once, and never inside cursor_fetch.
 * C2  The first error ends the cursor, and is returned from then on. */
#ifndef CLIENT_CURSOR_H
#define CLIENT_CURSOR_H

#include "client/core_private.h"

/* A kind has either the first two functions or the third. */
struct cursor_kind {
    /* A fetch has begun: makes the next step drive the cursor. Returns 0 or an error. */
    int (*wake)(struct cursor *cursor);
    /* Returns whether the try function has something to return or to do. */
    bool (*has_news)(const struct cursor *cursor);
    /* Works until an item is ready, without consuming it. Returns like the try function. */
    int (*advance)(struct cursor *cursor);
};

struct cursor {
    struct core *core;
    const struct cursor_kind *kind;
    struct list node; /* in the core's list of its kind, if core_step drives it */
    int status;       /* the error that has ended it, or 0 */
    void (*done)(void *arg, int status); /* of the pending fetch, or NULL */
    void *arg;
    bool is_starting;     /* cursor_fetch is running */
    uint64_t called_step; /* the last step in which cursor_notify_all called back */
    uint64_t deferral;    /* the empty call that defers the callback to the next step, or 0 */
};

/* Also moves the core's clock. */
void cursor_init(struct cursor *cursor, struct core *core, const struct cursor_kind *kind,
                 uint64_t now_us);
/* Cancels a pending fetch, and takes the cursor off its list. */
void cursor_fini(struct cursor *cursor);

/* Records the status of a request, unless the cursor has already failed. A fetch stays pending. */
void cursor_note_status(struct cursor *cursor, int status);
/* Runs kind->advance unless the cursor has failed, and records its error. */
int cursor_advance(struct cursor *cursor);
/* Returns whether a fetch is pending and kind->has_news. */
bool cursor_is_due(const struct cursor *cursor);

/* The rest may be called only in a step. A callback may close any cursor. */

/* Ends the pending fetch, if there is one. */
void cursor_notify(struct cursor *cursor);
/* Notifies the due cursors of a list, each at most once per step. Returns their number. */
int cursor_notify_all(struct list *cursors);
/* If a fetch is waiting, advances the cursor `arg`, and notifies it unless it is still busy. */
void cursor_resume(void *arg);

#endif
