/* The base of the cursors in cairn.h: scans, watches, logs of changes and diffs.
 *
 * Each public struct begins with a struct client_cursor, which wraps a cursor of the core
 * (cursor.h) and adds the clock and blocking. The core returns records as they are stored.
 * So before a cursor returns an item, it may have to read the linked inode of a hard link or the
 * chunks of a large value. A fetch waits for that read if one is running, and else for the core.
 *
 * The cursor owns every key and value that it returns. They are valid until the next call on it. */
#ifndef CLIENT_CLIENT_CURSOR_H
#define CLIENT_CLIENT_CURSOR_H

#include "base/list.h"
#include "client/client_private.h"

struct client_cursor;

/* `options` and `item` have the kind's types from cairn.h. */
struct client_cursor_kind {
    size_t size; /* of the public struct */
    /* Opens the core's cursor and sets `inner`. After an error, nothing is left to close. */
    int (*open)(struct client_cursor *cursor, const void *options, uint64_t now_us);
    /* Returns 1 and fills in the item, 0 at the end, ERR_BUSY, or an error. */
    int (*try_next)(struct client_cursor *cursor, void *item);
    void (*close)(struct client_cursor *cursor);
    /* Returns whether try_next continues after this error of `inner`. If NULL, it never does. */
    bool (*tolerates)(const struct client_cursor *cursor, int status);
    bool survives_interrupt; /* an error of the wait hook does not end the cursor */
    bool bounds_values;      /* it reads only small values, which whole_values.h need not count */
};

/* The read of a hard link's inode. */
struct inode_read {
    enum { INODE_IDLE, INODE_READING, INODE_READ, INODE_RETURNED } state;
    uint64_t request;           /* in INODE_READING */
    struct cairn_result result; /* from INODE_READ on */
};

/* The read of a large value. */
struct value_read {
    struct core_content *content; /* NULL unless the read is running */
    uint8_t *value;
    size_t size, filled;
};

struct client_cursor {
    struct cairn *cairn;
    const struct client_cursor_kind *kind;
    struct cursor *inner;
    void (*done)(void *arg, int status); /* of the pending fetch, or NULL */
    void *arg;
    struct inode_read inode;
    struct value_read large;
};

/* Returns the kind's public struct, or NULL with an error in *status. */
void *client_cursor_open(struct cairn *cairn, const struct client_cursor_kind *kind,
                         const void *options, int *status);
/* These work like cairn_watch_try, cairn_watch_fetch, cairn_watch_next and cairn_watch_close. */
int client_cursor_try(struct client_cursor *cursor, void *item);
int client_cursor_fetch(struct client_cursor *cursor, void (*done)(void *arg, int status),
                        void *arg);
int client_cursor_next(struct client_cursor *cursor, void *item, int timeout_ms);
void client_cursor_close(struct client_cursor *cursor);

/* Submits a get through a hard link. Returns ERR_BUSY if it was submitted, or another error. */
int client_cursor_begin_inode(struct client_cursor *cursor, const struct cairn_request *get);
/* Abandons that read, or frees its result. */
void client_cursor_end_inode(struct client_cursor *cursor);

/* Start and continue the read of the first `size` bytes of a large value. They return 1 when those
 * are complete, ERR_BUSY, or another error. */
int client_cursor_begin_value(struct client_cursor *cursor, struct span key, struct span reference,
                              uint64_t size);
int client_cursor_read_value(struct client_cursor *cursor);
/* Abandons that read, or frees its value. */
void client_cursor_end_value(struct client_cursor *cursor);

#endif
