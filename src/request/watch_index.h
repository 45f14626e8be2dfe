/* Finds the waiting watches that a change may concern, so that a write costs nothing for each of
 * the others. verb_watch.c is the only user.
 *
 * The index reads the ring of changes (store/changes.h) once for all its entries. An entry that it
 * has not reported matches no change between its addition and index->at. */
#ifndef REQUEST_WATCH_INDEX_H
#define REQUEST_WATCH_INDEX_H

#include "base/limits.h"
#include "base/list.h"
#include "store/changes.h"

enum { WATCH_INDEX_BUCKETS = 4096 };

/* Zeroed while it is not in the index. */
struct watch_entry {
    struct list link;
    struct span filter; /* borrowed */
    bool is_key;        /* the filter is a whole key, not a prefix */
};

/* Allocate it zeroed, and call watch_index_init. It owns nothing. */
struct watch_index {
    size_t count;
    uint64_t at, begun; /* the ring has been read up to here; see changes_begun */
    /* By group, its last change before `at`. */
    struct watch_mark {
        uint64_t end; /* the ring's offset behind it */
        uint64_t index;
        uint32_t ordinal;
    } marks[LIMIT_PARTITIONS_MAX + 1];
    uint32_t count_by_size[LIMIT_KEY_BYTES + 1]; /* of the filters */
    struct list buckets[WATCH_INDEX_BUCKETS];
};

void watch_index_init(struct watch_index *index);
/* Adds an entry whose owner has examined all changes so far. */
void watch_index_add(struct watch_index *index, struct watch_entry *entry,
                     const struct changes *changes);
void watch_index_remove(struct watch_index *index, struct watch_entry *entry);
/* Reads the new changes, and reports each entry that matches one, with index->at just before that
 * change. It reports all entries if `wants_all` is set or changes were lost. `report` must remove
 * the entry, and must not change the index otherwise. */
void watch_index_advance(struct watch_index *index, const struct changes *changes, bool wants_all,
                         void (*report)(void *arg, struct watch_entry *entry), void *arg);

#endif
