/* Moments: what replicas held at one time, to be read while they go on.
 *
 * Nothing is copied for one. From then on the first change of a key leaves what was there before in the moment (store_snapshot.c), and who reads there
 * looks into that first. So a moment costs memory for what has changed since, and lives through flushes and changes of primary. It is lost when there
 * is no room for it; its part of a replica, when that one ends or an image takes its place. */
#ifndef STORE_STORE_SNAPSHOT_H
#define STORE_STORE_SNAPSHOT_H

#include "store/command_txn.h"
#include "store/store.h"

struct store_snapshot;

/* Of these replicas, as they are now; one at least. NULL: there is no memory. Where there are too many, the oldest is lost. */
struct store_snapshot *store_snapshot_open(struct store_replica *const *replicas, size_t count);
/* From now on it keeps what changes. Before that it can't be read, and is too late (false) once anything has changed: for it must know the transactions
 * that were prepared at that moment and had been decided at their home. What they write belongs to it, and is waited for until they are settled here.
 * False, too: there is no memory. */
bool store_snapshot_begin(struct store_snapshot *snapshot, const struct txn_id *ids, size_t count);
/* The store must still be there. NULL allowed. */
void store_snapshot_close(struct store_snapshot *snapshot);

/* Whether it can be read to its end though the replica applies nothing any more: not where transactions are still to write what belongs to it. */
bool store_snapshot_is_settled(const struct store_snapshot *snapshot, const struct store_replica *replica);
/* As store_get. ERR_SNAPSHOT_LOST: the moment is, or the replica isn't part of it. */
int store_snapshot_get(struct store_snapshot *snapshot, struct store_replica *replica, struct span key, struct record *out, struct err *err);
/* What store_snapshot_cursor shows of it; see struct store_view. */
struct store_view store_snapshot_view(const struct store_snapshot *snapshot, const struct store_replica *replica);
/* Is a key of [from, to) still to be written by a transaction of the moment? Empty spans are open ends. */
bool store_snapshot_is_locked(const struct store_snapshot *snapshot, const struct store_replica *replica, struct span from, struct span to);
bool store_snapshot_is_key_locked(const struct store_snapshot *snapshot, const struct store_replica *replica, struct span key);
/* As store_cursor_open. */
int store_snapshot_cursor(struct store_snapshot *snapshot, struct store_replica *replica, struct span from, struct span to, bool reverse,
                        struct store_cursor **out, struct err *err);

#endif
