/* The loop behind all listings and watches. See api_cursor.h. */
#include "door/api/api_cursor.h"

#include "base/check.h"
#include "client/scan/scan_memory.h"
#include "door/api/api.h"
#include "door/door_private.h"

static void fetched(void *arg, int status);

static int try_next(const struct api_cursor *cursor, union api_item *item)
{
    switch (cursor->reader->kind) {
    case API_SCAN:
        return cairn_scan_try(cursor->scan, &item->entry);
    case API_WATCH:
        return cairn_watch_try(cursor->watch, &item->change);
    case API_JOURNAL:
        return cairn_log_try(cursor->journal, &item->logged);
    case API_DIFF:
        return cairn_diff_try(cursor->diff, &item->difference);
    }
    return ERR_INTERNAL;
}

static int fetch(struct api_call *call)
{
    const struct api_cursor *cursor = &call->cursor;

    switch (cursor->reader->kind) {
    case API_SCAN:
        return cairn_scan_fetch(cursor->scan, fetched, call);
    case API_WATCH:
        return cairn_watch_fetch(cursor->watch, fetched, call);
    case API_JOURNAL:
        return cairn_log_fetch(cursor->journal, fetched, call);
    case API_DIFF:
        return cairn_diff_fetch(cursor->diff, fetched, call);
    }
    return ERR_INTERNAL;
}

static bool must_wait(const struct api_call *call)
{
    const struct api_cursor *cursor = &call->cursor;
    size_t piece_bytes = cursor->reader->piece_bytes;

    return cursor->is_fetching || cursor->is_paused ||
           (piece_bytes > 0 && call->exchange->built.size >= piece_bytes);
}

/* Counts the pages of a streamed scan against the gateway's buffer, at the greatest size that they
 * have had. Returns false if they and another piece of output do not fit. */
static bool reserve_scan(struct api_call *call)
{
    struct api_cursor *cursor = &call->cursor;
    size_t bytes = scan_memory_bytes(cursor->scan);

    if (bytes > cursor->reserved_bytes) {
        if (!exchange_reserve(call->exchange, bytes - cursor->reserved_bytes)) {
            return false;
        }
        cursor->reserved_bytes = bytes;
    }
    return exchange_has_room(call->exchange, cursor->reader->piece_bytes);
}

static void pump(struct api_call *call)
{
    struct api_cursor *cursor = &call->cursor;
    const struct api_reader *reader = cursor->reader;
    union api_item item;

    CHECK(reader && !cursor->is_fetching);
    if (reader->needs_room && !reserve_scan(call)) {
        api_refuse(call, ERR_BUSY, "%s", exchange_no_room_text);
        return;
    }
    door_wake(call->exchange->door); /* the library may get requests to send */
    while (!must_wait(call)) {
        if (cursor->is_in_item) {
            if (!reader->continue_item(call)) {
                break;
            }
            continue;
        }
        int status = try_next(cursor, &item);
        if (status == CAIRN_BUSY) {
            status = fetch(call);
            cursor->is_fetching = status == 0;
        }
        if (!cursor->is_fetching && (status != 1 || !reader->take(call, &item))) {
            reader->end(call, status);
            return;
        }
    }
    if (reader->flush) {
        reader->flush(call);
    }
}

static void fetched(void *arg, int status)
{
    struct api_call *call = arg;

    call->cursor.is_fetching = false;
    if (status) {
        call->cursor.reader->end(call, status);
    } else {
        pump(call);
    }
}

void api_cursor_start(struct api_call *call, const struct api_reader *reader, int status)
{
    CHECK(!call->cursor.reader && !api_is_gone(call)); /* I3 in api.h */
    if (status) {
        reader->end(call, status);
    } else {
        call->cursor.reader = reader;
        pump(call);
    }
}

void api_cursor_drained(struct api_call *call)
{
    call->cursor.is_paused = false;
    api_cursor_resume(call);
}

void api_cursor_resume(struct api_call *call)
{
    if (!call->cursor.is_fetching) {
        pump(call);
    }
}

void api_cursor_close(struct api_call *call)
{
    struct api_cursor *cursor = &call->cursor;

    if (!cursor->reader) {
        return;
    }
    switch (cursor->reader->kind) {
    case API_SCAN:
        cairn_scan_close(cursor->scan);
        break;
    case API_WATCH:
        cairn_watch_close(cursor->watch);
        break;
    case API_JOURNAL:
        cairn_log_close(cursor->journal);
        break;
    case API_DIFF:
        cairn_diff_close(cursor->diff);
        break;
    }
    *cursor = (struct api_cursor){ 0 };
}
