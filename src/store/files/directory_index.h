/* An in-memory index of the groups that may have keys in a directory. A directory is any prefix of
 * a key that ends in '/'.
 *
 * The index is a table of bitmaps ("rows") with one bit per group. The hash of a directory selects
 * its row. Directories may share a row, and bits are never cleared, so there are false positives
 * but no false negatives. A table that is too small only has more false positives.
 *
 * The index is used for a group only once that group is "known": all its existing keys have been
 * added, and new ones are added as they are written.
 *
 * The store embeds one index, which store_directories.c builds and store.c updates as it applies
 * entries. A directory lookup (request/files/verb_lookup.c) uses the index to skip groups. A group
 * that is not known is never skipped, so an index that could not be allocated costs only speed. A
 * lookup seeks in such a group, and so reads only the pages where the directory's keys would be. */
#ifndef STORE_DIRECTORY_INDEX_H
#define STORE_DIRECTORY_INDEX_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/mem.h"

struct directory_index {
    uint64_t *rows; /* row_count × words; NULL if not initialized */
    uint64_t *known;
    size_t row_count; /* a power of two */
    size_t words;     /* 64-bit words per row */
    size_t used;      /* rows with at least one bit set */
};

/* Allocates an index of about `bytes` bytes for the group numbers below `groups`. Returns false if
 * out of memory. */
bool directory_index_init(struct directory_index *index, struct mem_gate *gate, uint32_t groups,
                          size_t bytes);
void directory_index_fini(struct directory_index *index);

/* Sets the group's bit for every directory that contains this key. */
void directory_index_note(struct directory_index *index, uint32_t group, struct span key);
void directory_index_set_known(struct directory_index *index, uint32_t group, bool is_known);
bool directory_index_is_known(const struct directory_index *index, uint32_t group);
/* Clears in the bitmap `groups` the groups that certainly have no key with the prefix `directory`,
 * which must end in '/'. */
void directory_index_find(const struct directory_index *index, struct span directory,
                          uint64_t *groups, size_t words);

#endif
