/* The gateway's one loop over a scan, a watch, a log of changes or a diff.
 *
 * A call (api.h) has at most one open cursor. The loop passes its items to a *reader*, which adds
 * them to a page or to a streamed response. It waits when the cluster has no more items yet, and
 * when the client of a stream has not read the earlier ones, so a slow client costs bounded memory.
 *
 * Ending the call closes the cursor. A disconnect ends the call with ERR_CANCELLED, without calling
 * the reader. */
#ifndef DOOR_API_CURSOR_H
#define DOOR_API_CURSOR_H

#include "client/cairn.h"

struct api_call;

enum api_cursor_kind { API_SCAN, API_WATCH, API_JOURNAL, API_DIFF };

union api_item {
    struct cairn_entry entry;
    struct cairn_change change;
    struct cairn_log_entry logged;
    struct cairn_diff_entry difference;
};

struct api_reader {
    enum api_cursor_kind kind;
    /* Borrows the next item. Returns false to stop the loop. It must not end the call. */
    bool (*take)(struct api_call *call, const union api_item *item);
    /* Continues or ends the call after the loop. `status` is 1 if `take` has stopped the loop, 0
     * after the last item, or an error. The cursor is still open, unless opening it has failed. */
    void (*end)(struct api_call *call, int status);

    /* The rest is for streams. */
    size_t piece_bytes; /* the loop pauses while this much output is unsent */
    bool needs_room;    /* a scan fails when the gateway cannot buffer its pages and a piece */
    void (*flush)(struct api_call *call); /* runs before each wait; may be NULL */
    /* Runs instead of `take` while cursor.is_in_item. Returns false to wait for api_cursor_resume. */
    bool (*continue_item)(struct api_call *call);
};

struct api_cursor {
    const struct api_reader *reader; /* NULL unless the cursor is open */
    union {                          /* by reader->kind */
        struct cairn_scan *scan;
        struct cairn_watch *watch;
        struct cairn_log *journal;
        struct cairn_diff *diff;
    };
    size_t reserved_bytes; /* with needs_room */
    bool is_fetching; /* it waits for the cluster */
    bool is_paused;   /* a stream sets this to get no item before api_cursor_drained */
    bool is_in_item;  /* a stream sets this while it still borrows the last item */
};

/* Starts the loop. `status` is the result of opening the library's cursor into call->cursor. The
 * call may have ended when this returns. */
void api_cursor_start(struct api_call *call, const struct api_reader *reader, int status);
/* Reports that all output of a stream has been sent. The call may have ended when this returns. */
void api_cursor_drained(struct api_call *call);
/* Runs the loop, unless it still has to wait. The call may have ended when this returns. */
void api_cursor_resume(struct api_call *call);
/* Closes the cursor if it is open. The call may then start another. */
void api_cursor_close(struct api_call *call);

#endif
