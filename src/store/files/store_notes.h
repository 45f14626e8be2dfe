/* Forwarding notes: where renamed files and directories went. store_notes.c has the format.
 *
 * store_txn.c writes notes with store_notes_plan and store_notes_install. store.c and store_txn.c
 * check a put's ancestors with store_notes_judge. The request layer reads with store_notes_follow.
 * Besides the errors named, all may return ERR_CORRUPT or ERR_IO.
 *
 * A note has the old key, the id and the new key. It is written by the transaction that moves the
 * records, so the note exists exactly when the rename has happened. The first `ln` also leaves one,
 * which leads to the linked inode. The note of a hard link serves only history. It has an id
 * derived from the link's key and version, so that it does not replace the note of the first `ln`.
 *
 * Because every partition has the notes of directories, the old key's partition alone can answer
 * where a file went. It tries the file's own note, and then its ancestors from the innermost
 * outwards.
 *
 * A directory's prepared rename locks the old and the new prefix, and excludes other renames at,
 * above or below either prefix. A partition that holds none of the directory's keys could otherwise
 * settle two successive renames in the wrong order, and lose the newer note.
 *
 * Leaving a note needs write permission on both keys. Otherwise a user could direct the mounts of
 * other users to a place of its choice. Reading a note needs read permission on the old key. If the
 * user may not read the new key, the answer is ERR_NOT_FOUND, as if there were no note. That
 * includes the note of a first `ln`, unless the user has a grant on .cairn-links/. */
#ifndef STORE_STORE_NOTES_H
#define STORE_STORE_NOTES_H

#include "base/batch.h"
#include "store/store.h"

enum {
    NOTE_BUCKETS = 2048, /* for directories, and for files (limit_scaled) */
    NOTES_PER_BUCKET = 8,
};
#define NOTE_LIFETIME_US (10ull * 60 * 1000 * 1000)

struct store_note {
    uint64_t id;           /* of the file or directory that moved */
    size_t from_size;      /* its old key is this long a prefix of the key that was asked for */
    struct span to;        /* its new key; borrowed like the value of store_state_get */
    struct span ancestors; /* of `to` (base/file_id.h); borrowed too */
};

/* Finds the note that the file `id` (0: none) left at `key`, or else that of the innermost of the
 * key's `ancestors` (base/file_id.h) that left one. Returns 0 or ERR_NOT_FOUND. */
int store_notes_follow(struct store_replica *replica, struct span key, uint64_t id,
                       struct span ancestors, struct store_note *out, struct err *err);

struct store_departure {
    uint64_t time;
    struct span to; /* borrowed; empty if a row may have left for an unknown key */
};

/* Finds the first key note of `key` after the commit time `since`. ERR_NOT_FOUND proves that there
 * has never been one. */
int store_notes_find_departure(struct store_replica *replica, struct span key, uint64_t since,
                               struct store_departure *out, struct err *err);

/* Sets *status to ERR_MOVED if one of the key's ancestors has left a note, and otherwise to 0. */
int store_notes_judge(struct store_replica *replica, struct span key, struct span ancestors,
                      int *status, struct err *err);

/* Whether a BATCH_DIRECTORY_NOTE must wait for a prepared transaction. A prepared note holds range
 * locks on its old and new prefix, so that creates and reads of notes wait for its outcome. Unlike
 * other range locks, those of two notes exclude each other. Otherwise a partition in which neither
 * rename writes a key could settle two renames of one directory in the wrong order. */
bool store_notes_conflict(const struct store_replica *replica, const struct batch_item *item);

/* The changes that the notes of one transaction make. A zeroed struct has none. */
struct note_plan {
    struct note_change *changes;
    size_t count, capacity; /* `count` entries of the replica's state will change */
    uint16_t *places;       /* by bucket: 1 + the index of its change, or 0 */
};

/* Plans the notes among the items of an entry with the timestamp `time`. Changes nothing. May return
 * ERR_NO_MEMORY. Call store_notes_fini in any case. */
int store_notes_plan(struct store_replica *replica, struct span items, uint64_t time,
                     struct note_plan *plan, struct err *err);
/* Cannot fail after store_plan_reserve for plan->count entries of state. */
void store_notes_install(struct store_replica *replica, struct note_plan *plan);
void store_notes_fini(struct note_plan *plan);

#endif
