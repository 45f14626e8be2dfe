/* Opens, reads, waits for and closes the cursors of cairn.h. See client_cursor.h. */
#include "client/client_cursor.h"

#include "base/check.h"
#include "client/large/content.h"
#include "client/large/whole_values.h"
#include "client/reference_keys.h"

void *client_cursor_open(struct cairn *cairn, const struct client_cursor_kind *kind,
                         const void *options, int *status)
{
    struct client_cursor *cursor = mem_try_zalloc(NULL, kind->size);
    if (!cursor) {
        *status = ERR_NO_MEMORY;
        return NULL;
    }
    cursor->cairn = cairn;
    cursor->kind = kind;
    sockets_touch(cairn->sockets);
    *status = kind->open(cursor, options, sockets_now_us());
    if (*status != 0) {
        mem_free(cursor);
        return NULL;
    }
    CHECK(cursor->inner);
    return cursor;
}

int client_cursor_try(struct client_cursor *cursor, void *item)
{
    sockets_touch(cursor->cairn->sockets); /* it may submit requests */
    return cursor->kind->try_next(cursor, item);
}

void client_cursor_close(struct client_cursor *cursor)
{
    sockets_touch(cursor->cairn->sockets); /* a diff may release a read snapshot */
    client_cursor_end_value(cursor);
    client_cursor_end_inode(cursor);
    cursor->kind->close(cursor);
    mem_free(cursor);
}

/* --- Waiting */

static void cancel_fetch(struct client_cursor *cursor)
{
    cursor->done = NULL;
    cursor_cancel_fetch(cursor->inner);
}

/* Ends the pending fetch, if there is one. Its callback may close the cursor. */
static void end_fetch(void *arg, int status)
{
    struct client_cursor *cursor = arg;
    void (*done)(void *arg, int status) = cursor->done;
    bool is_tolerated = cursor->kind->tolerates && cursor->kind->tolerates(cursor, status);
    cancel_fetch(cursor);
    if (done) {
        done(cursor->arg, is_tolerated ? 0 : status);
    }
}

static void value_moved(void *arg)
{
    end_fetch(arg, 0);
}

int client_cursor_fetch(struct client_cursor *cursor, void (*done)(void *arg, int status),
                        void *arg)
{
    int status = 0;
    sockets_touch(cursor->cairn->sockets);
    if (cursor->large.content) {
        core_content_fetch(cursor->large.content, value_moved, cursor);
    } else if (cursor->inode.state != INODE_READING) {
        status = cursor_fetch(cursor->inner, end_fetch, cursor, sockets_now_us());
    }
    if (status == 0) { /* the callback comes from a later step */
        cursor->done = done;
        cursor->arg = arg;
    }
    return status;
}

static void note_fetched(void *arg, int status)
{
    *(struct client_waiting *)arg = (struct client_waiting){ .is_done = true, .status = status };
}

/* Returns -1 for UINT64_MAX, which means no limit. */
static int ms_until(uint64_t until_us)
{
    if (until_us == UINT64_MAX) {
        return -1;
    }
    uint64_t now_us = sockets_now_us();
    return until_us > now_us ? (int)((until_us - now_us + 999) / 1000) : 0;
}

/* Blocks. Returns 1 when the cursor can continue, 0 at the time limit, or an error. */
static int wait_for_fetch(struct client_cursor *cursor, uint64_t until_us)
{
    struct client_waiting waiting = { 0 };
    int status = client_cursor_fetch(cursor, note_fetched, &waiting);
    if (status != 0) {
        return status; /* for example, the caller has a fetch of its own pending */
    }
    if (until_us != UINT64_MAX) { /* there may be only one step, which must see what has arrived */
        sockets_poll(cursor->cairn->sockets, 0);
    }
    for (int left_ms = -1; status == 0 && !waiting.is_done && left_ms != 0;) {
        left_ms = ms_until(until_us);
        status = client_turn_for(cursor->cairn, &waiting.is_done, left_ms);
    }
    cancel_fetch(cursor);
    cursor->arg = NULL;
    if (status != 0 && !cursor->kind->survives_interrupt) {
        client_cursor_end_value(cursor);
        client_cursor_end_inode(cursor);
        cursor_fail(cursor->inner, status);
    }
    status = status != 0 ? status : waiting.status;
    return status != 0 ? status : waiting.is_done;
}

int client_cursor_next(struct client_cursor *cursor, void *item, int timeout_ms)
{
    uint64_t until_us =
        timeout_ms < 0 ? UINT64_MAX : sockets_now_us() + (uint64_t)timeout_ms * 1000;
    int status;
    while ((status = client_cursor_try(cursor, item)) == ERR_BUSY) {
        status = wait_for_fetch(cursor, until_us);
        if (status != 1) {
            break;
        }
    }
    return status;
}

/* --- Hard links */

static void inode_done(void *arg, struct cairn_result *result)
{
    struct client_cursor *cursor = arg;
    CHECK(cursor->inode.state == INODE_READING);
    cursor->inode.state = INODE_READ;
    cursor->inode.result = *result;
    result->value = NULL; /* the cursor owns the value now */
    end_fetch(cursor, 0);
}

int client_cursor_begin_inode(struct client_cursor *cursor, const struct cairn_request *get)
{
    CHECK(cursor->inode.state == INODE_IDLE);
    int status = cairn_submit(cursor->cairn, get, inode_done, cursor, &cursor->inode.request);
    if (status != 0) {
        return status;
    }
    cursor->inode.state = INODE_READING;
    return ERR_BUSY;
}

void client_cursor_end_inode(struct client_cursor *cursor)
{
    struct inode_read *inode = &cursor->inode;
    if (inode->state == INODE_READING) {
        core_abandon(cursor->cairn->core, inode->request);
    } else if (inode->state != INODE_IDLE) {
        cairn_result_free(&inode->result);
    }
    inode->state = INODE_IDLE;
}

/* --- Large values */

int client_cursor_begin_value(struct client_cursor *cursor, struct span key, struct span reference,
                              uint64_t size)
{
    struct value_read *large = &cursor->large;
    CHECK(!large->content && !large->value);
    struct core *core = cursor->cairn->core;
    reference_keys_note(core, reference, key);
    int status = whole_values_allow(core, size)
                     ? core_content_open(core, span_of(NULL, 0), reference, true, &large->content)
                     : whole_values_refuse(core, key, size);
    if (status != 0) {
        return status;
    }
    CHECK(size <= core_content_size(large->content));
    large->size = (size_t)size;
    large->value = cursor->kind->bounds_values ? mem_try_alloc(NULL, large->size + 1)
                                               : whole_values_alloc(core, NULL, large->size);
    if (!large->value) {
        client_cursor_end_value(cursor);
        return ERR_NO_MEMORY;
    }
    return client_cursor_read_value(cursor);
}

int client_cursor_read_value(struct client_cursor *cursor)
{
    struct value_read *large = &cursor->large;
    int64_t got = 1;
    while (got > 0) {
        got = core_content_read(large->content, large->filled, large->value + large->filled,
                                large->size - large->filled);
        large->filled += got > 0 ? (size_t)got : 0;
    }
    if (got != ERR_BUSY) {
        core_content_close(large->content);
        large->content = NULL;
    }
    return got == 0 ? 1 : (int)got;
}

void client_cursor_end_value(struct client_cursor *cursor)
{
    struct value_read *large = &cursor->large;
    if (large->content || large->value) {
        core_content_close(large->content);
        if (large->value && !cursor->kind->bounds_values) {
            whole_values_release(cursor->cairn->core, large->size);
        }
        mem_free(large->value);
        *large = (struct value_read){ 0 };
    }
}
