/* The pending fetch and the final error of a cursor. See cursor.h. */
#include "client/cursor.h"

static void move_clock(struct core *core, uint64_t now_us)
{
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
}

void cursor_init(struct cursor *cursor, struct core *core, const struct cursor_kind *kind,
                 uint64_t now_us)
{
    *cursor = (struct cursor){ .core = core, .kind = kind };
    move_clock(core, now_us);
}

void cursor_fini(struct cursor *cursor)
{
    cursor_cancel_fetch(cursor);
    list_remove(&cursor->node);
}

void cursor_note_status(struct cursor *cursor, int status)
{
    CHECK(status <= 0);
    cursor->status = cursor->status ? cursor->status : status; /* C2 */
}

void cursor_fail(struct cursor *cursor, int status)
{
    cursor_cancel_fetch(cursor);
    cursor_note_status(cursor, status);
}

int cursor_advance(struct cursor *cursor)
{
    int status = cursor->status ? cursor->status : cursor->kind->advance(cursor);
    if (status < 0 && status != ERR_BUSY) {
        cursor_note_status(cursor, status);
    }
    return status;
}

/* --- Fetching */

static void deferral_done(void *arg, struct cairn_result *results, size_t count)
{
    struct cursor *cursor = arg;
    cursor->deferral = 0;
    cursor_notify(cursor);
}

static int start_fetch(struct cursor *cursor)
{
    struct core *core = cursor->core;
    if (cursor->kind->wake) {
        return cursor->kind->wake(cursor);
    }
    if (cursor_advance(cursor) == ERR_BUSY) {
        return 0;
    }
    return core_submit_many(core, NULL, 0, deferral_done, cursor, core->now_us, &cursor->deferral);
}

int cursor_fetch(struct cursor *cursor, void (*done)(void *arg, int status), void *arg,
                 uint64_t now_us)
{
    if (cursor->done) {
        return ERR_USAGE;
    }
    move_clock(cursor->core, now_us);
    cursor->is_starting = true;
    int status = start_fetch(cursor);
    cursor->is_starting = false;
    if (status == 0) {
        cursor->done = done;
        cursor->arg = arg;
    }
    return status;
}

void cursor_cancel_fetch(struct cursor *cursor)
{
    if (cursor->deferral != 0) {
        core_abandon(cursor->core, cursor->deferral);
    }
    cursor->deferral = 0;
    cursor->done = NULL;
}

void cursor_notify(struct cursor *cursor)
{
    void (*done)(void *arg, int status) = cursor->done;
    CHECK(!cursor->is_starting && cursor->deferral == 0); /* C1 */
    cursor->done = NULL;
    if (done) {
        done(cursor->arg, cursor->status);
    }
}

bool cursor_is_due(const struct cursor *cursor)
{
    return cursor->done && cursor->kind->has_news(cursor);
}

int cursor_notify_all(struct list *cursors)
{
    int calls = 0;
    struct list *at = cursors->next;
    while (at != cursors) {
        struct cursor *cursor = container_of(at, struct cursor, node);
        at = at->next;
        if (cursor->called_step != cursor->core->steps && cursor_is_due(cursor)) {
            cursor->called_step = cursor->core->steps;
            cursor_notify(cursor);
            calls++;
            at = cursors->next; /* restart, because the callback may have closed any cursor */
        }
    }
    return calls;
}

void cursor_resume(void *arg)
{
    struct cursor *cursor = arg;
    if (cursor->done && cursor->deferral == 0 && cursor_advance(cursor) != ERR_BUSY) {
        cursor_notify(cursor);
    }
}
