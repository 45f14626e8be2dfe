/* A bounded in-memory ring of the most recent key changes applied on this node, from which watches
 * are served. Writers never wait for a watcher, and a watcher uses no memory here: it only has a
 * position. A watcher that has fallen too far behind learns that from changes_seek.
 *
 * The changes of a group are in log order. A position in that order is a log index and the number
 * of that entry's changes already seen. Positions are the same on all replicas, so a watcher can
 * continue on another one.
 *
 * The log on disk cannot serve older changes, because it holds commands and not their effects: a
 * command may fail its condition, be a repetition, or belong to an aborted transaction. After a
 * restart, replaying the log refills the ring from the last flush on.
 *
 * Values are stored separately, so that large ones do not push out the change records. Small values
 * are copied to a second ring. Larger ones are kept by a reference to their blob, up to a limit in
 * bytes. A value that has been dropped here is still in the store, unless the key has changed
 * again.
 *
 * The store owns one ring for all groups and calls changes_note as it applies entries.
 * request/verb_watch.c reads the ring with changes_seek and changes_next, on the same thread. */
#ifndef STORE_CHANGES_H
#define STORE_CHANGES_H

#include "base/attributes.h"
#include "base/bytes.h"

struct blob;
struct changes;
struct overlay_entry; /* overlay.h */

/* A patch may overwrite a value from this size on, which the ring then loses. A smaller one is
 * copied for each patch, in microseconds. */
enum { CHANGES_RELEASE_BYTES_MIN = 64 << 10 };

enum change_kind {
    CHANGE_PUT = 1,
    CHANGE_DELETE = 2,
    CHANGE_SETATTR = 3,
    CHANGE_EXPIRE = 4 /* the key expired */
};

struct change {
    uint32_t group;
    enum change_kind kind;
    uint64_t index;   /* of the log entry */
    uint32_t ordinal; /* position among the entry's changes, from 0 */
    uint64_t time;    /* the time shown to clients (record.h) */
    struct attributes attributes;
    /* `value` is empty if it has been dropped; value_size is its true size */
    struct span key, value;
    uint64_t value_size;
    uint64_t size; /* as clients see it: if `value` is a reference, that of the large value */
};

/* Returns an empty ring of about `bytes` bytes. That memory is allocated at the first change. */
struct changes *changes_new(uint64_t bytes);
void changes_free(struct changes *changes); /* NULL allowed */

/* Restarts the group's history after `index` and forgets its earlier changes. Call when a replica
 * is opened or installs a replica snapshot. */
void changes_begin(struct changes *changes, uint32_t group, uint64_t index);
/* Records a change, with the value, index and time of `entry`. `attributes` may be NULL. Everything
 * is copied except the value's blob, which gets another reference. changes_begin must have been
 * called for the group. This cannot fail: if out of memory, the change counts as already dropped
 * from the ring. */
void changes_note(struct changes *changes, uint32_t group, enum change_kind kind, struct span key,
                  const struct overlay_entry *entry, const struct attributes *attributes);
/* Drops the values of all but the newest of the key's changes. It visits all changes of the
 * group. */
void changes_drop_values(struct changes *changes, uint32_t group, struct span key);
/* Drops the ring's references to the blob of a key's present value, so that a patch can overwrite
 * it. Returns true if the key's own reference is then the only one. Returns false, and drops
 * nothing, if others have references, or a watcher has lately wanted such a value of the group. */
bool changes_release(struct changes *changes, uint32_t group, const struct blob *blob);
/* Notes that a watcher wants the value of this change. */
void changes_note_wanted(struct changes *changes, const struct change *change);

/* Returns the offset of the next change. Offsets only grow. */
uint64_t changes_end(const struct changes *changes);
/* Returns the offset of the oldest change in the ring. A reader at a lower offset has missed
 * changes. */
uint64_t changes_oldest(const struct changes *changes);
/* Counts the calls of changes_begin, and the changes that were lost for lack of memory. When it
 * changes, offsets found earlier may be invalid. */
uint64_t changes_begun(const struct changes *changes);
/* Sets *at to the offset of the group's first change at or after (index, ordinal), or to
 * changes_end if there is none yet. Returns false if changes after that position have been dropped
 * or were never in this ring. */
bool changes_seek(const struct changes *changes, uint32_t group, uint64_t index, uint32_t ordinal,
                  uint64_t *at);
/* Whether `matches` is true of one of the group's changes with an index above `index`.
 * Also returns true if some of those changes are not in the ring. */
bool changes_may_match(const struct changes *changes, uint32_t group, uint64_t index,
                       bool (*matches)(void *ctx, const struct change *change), void *ctx);
/* The same for the keys of the group's changes from offset `at` on. changes_begun must not have
 * changed since changes_end returned `at`. */
bool changes_may_match_from(const struct changes *changes, uint32_t group, uint64_t at,
                            bool (*matches)(void *ctx, struct span key), void *ctx);
/* Calls `visit` for each of the group's changes in the ring that has attributes and an index above
 * `index`, the newest first. */
void changes_visit_attributes(const struct changes *changes, uint32_t group, uint64_t index,
                              void (*visit)(void *ctx, struct span key, const struct attributes *),
                              void *ctx);
/* Whether the group has a change at or after offset `at`. */
bool changes_are_behind(const struct changes *changes, uint32_t group, uint64_t at);
/* Returns in *out the first change that remains at or after *at, and advances *at. Its key and
 * value are borrowed until the next change is recorded. Returns false at the end. */
bool changes_next(const struct changes *changes, uint64_t *at, struct change *out);

#endif
