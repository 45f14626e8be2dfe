/* A node's part of a read snapshot (request/snapshot/snapshot.h): the content of some replicas at one point
 * in time, readable while they continue to change.
 *
 * Opening a snapshot copies no records. Afterwards, the first change of each key saves the old
 * record in the snapshot, and reads look there first (store_snapshot.c). A snapshot thus uses
 * memory only for what has changed since, and survives flushes and changes of primary. It is *lost*
 * if an old record cannot be saved or the snapshots exceed their memory limit: its reads then fail
 * with ERR_SNAPSHOT_LOST, and the write goes ahead. Its part for one replica is lost when that
 * replica is closed or installs a replica snapshot.
 *
 * request/snapshot/verb_snapshot_step.c calls store_snapshot_open and store_snapshot_begin, and owns the snapshot
 * until store_snapshot_close, which a lost snapshot needs too. Gets and scans read it with
 * store_snapshot_get and store_snapshot_cursor.
 *
 * The alternatives cost more. An open LMDB read transaction would pin every page that later flushes
 * replace, and would lack the changes in the overlay. Keeping old versions in every record would
 * slow all writers all the time. */
#ifndef STORE_STORE_SNAPSHOT_H
#define STORE_STORE_SNAPSHOT_H

#include "store/txn/command_txn.h"
#include "store/store.h"

struct store_snapshot;

/* Opens a snapshot of the current state of these replicas; `count` must be at least 1. Returns NULL
 * if out of memory. If there are too many snapshots, the oldest is lost. */
struct store_snapshot *store_snapshot_open(struct store_replica *const *replicas, size_t count);
/* Makes the snapshot readable and starts saving old records. `ids` are the transactions that were
 * prepared here, and already decided in their home partition, when it was opened. Their writes
 * belong to the snapshot, so reads must wait until they are settled here. Returns false if a
 * replica has changed since store_snapshot_open, or if out of memory. */
bool store_snapshot_begin(struct store_snapshot *snapshot, const struct txn_id *ids, size_t count);
/* Releases the snapshot, which may be NULL. The store must still be open. */
void store_snapshot_close(struct store_snapshot *snapshot);

/* Whether the replica's part can be read completely even if the replica applies no more entries.
 * That is not so while a transaction of the snapshot has yet to write there. */
bool store_snapshot_is_settled(const struct store_snapshot *snapshot,
                               const struct store_replica *replica);
/* Like store_get. Returns ERR_SNAPSHOT_LOST if the snapshot is lost or does not include the
 * replica. */
int store_snapshot_get(struct store_snapshot *snapshot, struct store_replica *replica,
                       struct span key, struct record *out, struct err *err);
/* Sets *time to a commit time that separates the snapshot's record of the key from all later
 * changes of that key, and that is close to the snapshot's own. Errors are as above. */
int store_snapshot_time(struct store_snapshot *snapshot, struct store_replica *replica,
                        struct span key, uint64_t *time, struct err *err);
/* Whether `matches` is true of any old record of the key that the replica's snapshots have saved. */
bool store_snapshots_have_saved(struct store_replica *replica, struct span key,
                                bool (*matches)(const void *arg, const struct record *record),
                                const void *arg);
/* The memory that the old records of all snapshots take. */
uint64_t store_snapshots_bytes(const struct store *store);
/* Whether a snapshot shows a value of the note's key that has one of its chunks (store_large.c). */
bool store_note_is_in_snapshot(struct store_replica *replica, const struct large_item *note);
/* Identifies the state that store_snapshot_cursor shows; see struct store_view. */
struct store_view store_snapshot_view(const struct store_snapshot *snapshot,
                                      const struct store_replica *replica);
/* Whether a transaction of the snapshot has yet to write a key in [from, to). An empty bound means
 * unbounded. */
bool store_snapshot_is_locked(const struct store_snapshot *snapshot,
                              const struct store_replica *replica, struct span from,
                              struct span to);
bool store_snapshot_is_key_locked(const struct store_snapshot *snapshot,
                                  const struct store_replica *replica, struct span key);
/* Like store_cursor_open, but reads the snapshot. */
int store_snapshot_cursor(struct store_snapshot *snapshot, struct store_replica *replica,
                          struct span from, struct span to, bool reverse, struct store_cursor **out,
                          struct err *err);

#endif
