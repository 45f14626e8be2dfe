/* Which groups may hold keys below which folder: memory only, one row of bits for each folder, one bit a group.
 *
 * A folder is what a key has up to one of its '/', that included. Rows are found by the folder's hash and don't say whose they are: folders may share
 * one, and nothing is ever taken out. So a bit that isn't set is certain, one that is means "perhaps"; a table that is too small says "perhaps" more
 * often, and is wrong never. What it says of a group holds only when that one is known: all its keys were noted, and those that come since. */
#ifndef STORE_DIRECTORY_INDEX_H
#define STORE_DIRECTORY_INDEX_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/mem.h"

struct directory_index {
    uint64_t *rows; /* row_count × words; NULL: there is none */
    uint64_t *known;
    size_t row_count; /* a power of two */
    size_t words;     /* of a row */
    size_t used;      /* rows in which anything is set */
};

/* For groups below `groups`, with about so many bytes. False: there is no memory. */
bool directory_index_init(struct directory_index *index, struct mem_gate *gate, uint32_t groups, size_t bytes);
void directory_index_fini(struct directory_index *index);

/* The group has this key. */
void directory_index_note(struct directory_index *index, uint32_t group, struct span key);
void directory_index_set_known(struct directory_index *index, uint32_t group, bool is_known);
bool directory_index_is_known(const struct directory_index *index, uint32_t group);
/* Takes out of `groups`, a bit for each, those that certainly have no key that begins with `folder`, which ends in '/'. */
void directory_index_find(const struct directory_index *index, struct span directory, uint64_t *groups, size_t words);

#endif
