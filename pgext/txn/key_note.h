/* key_note.h: tells a row whose key has changed from one that was deleted or updated.
 * docs/internals/key-notes.md has the protocol. */
#ifndef PGEXT_KEY_NOTE_H
#define PGEXT_KEY_NOTE_H

#include "pgext/table/key_set.h"
#include "pgext/txn/write_buffer.h"

/* A transaction with more moves is a *bulk move*. It leaves notes for ranges instead of rows. */
enum { KEY_NOTES_MAX = 1024 };

/* Appends the notes for all buffered moves to transaction->moves. If the transaction is only a part
 * of the commit, it counts as a bulk move. */
extern void key_note_list(struct connection *connection, struct cairn_transaction *transaction,
                          bool is_part, MemoryContext context);

enum key_fate {
    KEY_STAYED, /* the row is at its key, or was deleted there */
    KEY_MOVED,
    KEY_UNKNOWN, /* it may be at any key */
};

/* Where a row was at a commit time. */
struct key_trace {
    struct key_item key;
    uint64 time;
    enum key_fate fate;
};

/* Sets the fate of each row, and advances those that have moved by one move. New keys belong to the
 * current memory context. It needs feature level 15. */
extern void key_note_follow(struct connection *connection, struct key_trace *traces, int count);
/* The same for rows of `snapshot`, whose traces need only a key. If that is NULL, the rows were read
 * after `began_at` by this server's clock. */
extern void key_note_find(struct connection *connection, const struct cairn_snapshot *snapshot,
                          TimestampTz began_at, struct key_trace *traces, int count);
/* Returns true if such a row may have left one of `keys` (struct write_key *). Below feature level
 * 15, it returns false. */
extern bool key_note_any(struct connection *connection, const struct cairn_snapshot *snapshot,
                         TimestampTz began_at, const List *keys);

#endif
