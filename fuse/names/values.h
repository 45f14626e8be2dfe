/* The bytes of files that nobody has open any more, for those who open them again. Which version a file has says somebody else (kept.h). */
#ifndef FUSE_VALUES_H
#define FUSE_VALUES_H

#include "base/hashtab.h"
#include "base/list.h"
#include "client/cairn.h"

struct values {
    struct hashtab by_key;
    struct list used; /* the last one first */
    size_t bytes;
};

void values_init(struct values *values);
/* Takes over the bytes, which are those of this version. False: it doesn't want them. */
bool values_give(struct values *values, const void *key, size_t key_size, uint64_t version,
                 uint8_t *bytes, size_t size);
/* Gives them back, to be freed by who takes them. False: there are none of that version. */
bool values_take(struct values *values, const void *key, size_t key_size, uint64_t version,
                 uint8_t **bytes, size_t *size);
/* The key has another value, or none. */
void values_drop(struct values *values, const void *key, size_t key_size);

#endif
