/* See key_walk.h. */
#include "request/usage/key_walk.h"

enum { RANGE_COST = 16, LARGE_RECORD_BYTES = 2048, LARGE_RECORD_COST = 16 };

int key_walk_range(struct key_walk *walk, struct span from, struct span to, struct err *err)
{
    struct store_cursor *cursor;
    struct span key;
    struct record record;
    int status = store_cursor_open(walk->store, from, to, false, &cursor, err);
    if (status < 0) {
        return status;
    }
    store_cursor_keys_only(cursor);
    store_cursor_hide_due(cursor, walk->now_us);
    walk->cost += RANGE_COST;
    while ((status = store_cursor_next(cursor, &key, &record, err)) == 1) {
        if (walk->cost >= KEY_WALK_PAGE_COST) {
            walk->next = key;
            break;
        }
        walk->cost += record.value.size >= LARGE_RECORD_BYTES ? LARGE_RECORD_COST : 1;
        if (!walk->visit(walk, key, &record)) {
            status = err_set(err, ERR_NO_MEMORY, "no memory for a page of usage");
            break;
        }
    }
    store_cursor_close(cursor);
    return status;
}

struct span key_walk_end(struct span prefix, uint8_t room[LIMIT_KEY_BYTES])
{
    size_t size = prefix.size;
    while (size > 0 && prefix.data[size - 1] == 0xff) {
        size--;
    }
    if (size > 0) {
        memcpy(room, prefix.data, size);
        room[size - 1]++;
    }
    return span_of(room, size);
}
