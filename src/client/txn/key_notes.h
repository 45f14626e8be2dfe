/* Key notes: forwarding notes that say which rows have left a key, and whose absence proves that
 * none has. Only the PostgreSQL wrapper needs them. pgext/txn/key_note.h has the protocol. */
#ifndef CLIENT_KEY_NOTES_H
#define CLIENT_KEY_NOTES_H

#include "client/cairn.h"

/* As the id of a cairn_move: the row at `from` moves to `to`.
 *
 * As the id of CAIRN_FOLLOW, with a commit time as the only ancestor: asks for the key's first note
 * after that time. The result's only ancestor is the note's time. With CAIRN_SNAPSHOT, the result
 * has instead the time after which the row of that snapshot would have left. */
#define CAIRN_KEY_NOTE UINT64_C(0x8b65796e6f746531)

/* As the id of a cairn_move: any rows from `from` to `to`, inclusive, may move. It covers only the
 * partition of `from`. As meta.id of the result of CAIRN_FOLLOW: the row may be at any key. */
#define CAIRN_RANGE_NOTE UINT64_C(0x8b65796e6f746532)

/* Returns the commit time that corresponds to microseconds since 1970. */
uint64_t cairn_key_note_time(uint64_t time_us);

/* Adds a note to a load, after its other items. Does not block. */
int cairn_load_move(struct cairn_load *load, const struct cairn_move *move);

#endif
