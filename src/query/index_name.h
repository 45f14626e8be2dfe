/* The names of indexes that have a meaning.
 *
 * CREATE INDEX stores its index as "(uncommitted NUMBER) NAME", and COMMIT renames it. The state is
 * in the name, so the nodes and clients build and enforce such an index like any other.
 *
 * A *key index* is one that an owned SQL table gets unasked. Its name ends in "_cairn_key", it is not
 * unique, and its first field is a part of the key. Renaming makes it an ordinary index.
 *
 * This header includes nothing of src/, because the PostgreSQL wrapper uses it too. */
#ifndef QUERY_INDEX_NAME_H
#define QUERY_INDEX_NAME_H

#include <stdbool.h>
#include <string.h>

#define INDEX_NAME_UNCOMMITTED "(uncommitted "
#define INDEX_NAME_OF_KEY "_cairn_key"

static inline bool index_name_is_uncommitted(const char *name)
{
    return strncmp(name, INDEX_NAME_UNCOMMITTED, strlen(INDEX_NAME_UNCOMMITTED)) == 0;
}

static inline bool index_name_is_of_key(const char *name)
{
    size_t size = strlen(name), suffix_size = strlen(INDEX_NAME_OF_KEY);
    return size >= suffix_size && strcmp(name + size - suffix_size, INDEX_NAME_OF_KEY) == 0;
}

#endif
