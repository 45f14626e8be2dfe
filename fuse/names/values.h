/* The contents of small files, by key and version. A version's contents never change, so this cache
 * needs no lease: the caller must know which version is current. */
#ifndef FUSE_VALUES_H
#define FUSE_VALUES_H

#include "base/bytes.h"
#include "base/hashtab.h"
#include "base/list.h"

enum { VALUES_ONE_BYTES_MAX = 1 << 20, VALUES_BYTES_MAX = 64 << 20 };

struct values {
    struct hashtab by_key;
    struct list used;       /* most recently used first */
    size_t bytes;           /* including keys and headers */
    struct value *oversize; /* the only one over VALUES_ONE_BYTES_MAX, or NULL */
};

void values_init(struct values *values);
void values_fini(struct values *values);
/* Stores a copy in place of the key's previous value, and evicts the least recently used ones. Does
 * nothing if the value is too large or memory is short. */
void values_put(struct values *values, struct span key, uint64_t version, struct span bytes);
/* The same for a value that this mount has written. The latest one that is too large is kept too,
 * because a rename often follows, and needs it. */
void values_put_written(struct values *values, struct span key, uint64_t version,
                        struct span bytes);
/* Returns the contents of that version, borrowed until the next put or drop; data is NULL if they
 * are not cached. */
struct span values_find(struct values *values, struct span key, uint64_t version);
/* The key's version `to` has the same contents as `from`. */
void values_renew(struct values *values, struct span key, uint64_t from, uint64_t to);
void values_drop(struct values *values, struct span key);

#endif
