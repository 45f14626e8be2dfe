/* key_note.h: tells a row whose key has changed from one that was deleted or updated.
 *
 *   A: UPDATE t SET id = 8 WHERE id = 9     leaves the note (t/9, t/8, commit time)
 *   B: UPDATE t SET n = 6                   has read t/9, waits for its lock, and finds it gone
 *
 * B must fail if the row has a new key, and skip the row if it was deleted. It skips a row only if
 * the *key notes* prove that it is deleted or unwanted.
 *
 * Every SQL transaction that takes a row from its key leaves a note in that key's partition. A
 * transaction with over 1,024 such rows leaves one *range note* for each table and partition
 * instead. It says that any row between two keys may have moved. Deletes and other writes leave
 * nothing. History ignores key notes.
 *
 * A statement asks only about rows that have changed or are gone:
 *
 *   1. It asks whether any note covers the key. Usually none does, and it is done.
 *   2. It asks its read snapshot for a commit time. That is the time of the row, or the time up to
 *      which the partition had settled all transactions, whichever is later.
 *   3. It asks for the key's first note after that time. Without one, the row has not moved.
 *   4. If it wants the row at the new key, it fails. Otherwise it repeats step 3 with the new key
 *      and the note's time, up to 16 times.
 *
 * A range note makes it fail, and so does a new key that the user may not read.
 *
 * A commit that recomputes rows which it had not locked has no snapshot, and takes the time from
 * PostgreSQL's clock. It allows for a clock error of ten seconds, and runs the statement again if
 * it finds a note.
 *
 * Mounts and undo leave only forwarding notes. A statement follows those by the row's file id, if
 * the row is gone and has no key note. */
#ifndef PGEXT_KEY_NOTE_H
#define PGEXT_KEY_NOTE_H

#include "pgext/table/key_set.h"
#include "pgext/txn/write_buffer.h"

/* A transaction with more moves is a *bulk move*. It leaves notes for ranges instead of rows. */
enum { KEY_NOTES_MAX = 1024 };

/* Appends the notes for all buffered moves to transaction->moves. */
extern void key_note_list(struct connection *connection, struct cairn_transaction *transaction,
                          MemoryContext context);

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
 * current memory context. */
extern void key_note_follow(struct connection *connection, struct key_trace *traces, int count);
/* The same for rows of `snapshot`, whose traces need only a key. If that is NULL, the rows were read
 * after `began_at` by this server's clock. */
extern void key_note_find(struct connection *connection, const struct cairn_snapshot *snapshot,
                          TimestampTz began_at, struct key_trace *traces, int count);
/* Returns true if such a row may have left one of `keys` (struct write_key *). */
extern bool key_note_any(struct connection *connection, const struct cairn_snapshot *snapshot,
                         TimestampTz began_at, const List *keys);

#endif
