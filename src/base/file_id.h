/* File ids, and the tokens by which forwarding notes are found. docs/internals/file-identity.md has
 * the rules. Nodes and clients must compute the same numbers, and both are stored, so the functions
 * must never change. */
#ifndef BASE_FILE_ID_H
#define BASE_FILE_ID_H

#include "base/bytes.h"
#include "base/hash.h"

/* What the user is told about a cluster below LEVEL_0_2. */
#define FILE_ID_LEVEL_TEXT "file ids need Cairn 0.2.0 on all nodes; upgrade the nodes first"

/* Returns the id of a record that stores none. It depends on the version because a rename takes the
 * id along, and the next file under the old name must get another one. */
static inline uint64_t file_id_derive(struct span key, uint64_t version)
{
    return hash_key(hash_u64(version), key) >> 2 | 1ull << 62;
}

/* Returns the token of the note that the file or directory `id` leaves at `key`. */
static inline uint64_t file_id_token(struct span key, uint64_t id)
{
    return hash_key(hash_u64(id), key);
}

/* Returns whether the key is the prefix of a directory, which is also the key of its marker. */
static inline bool key_is_directory(struct span key)
{
    return key.size > 0 && key.data[key.size - 1] == '/';
}

/* Returns the least key above all keys of a directory. It has the size of `prefix`, in `room`. */
static inline struct span directory_end(struct span prefix, uint8_t *room)
{
    memcpy(room, prefix.data, prefix.size);
    room[prefix.size - 1] = '/' + 1;
    return span_of(room, prefix.size);
}

/* The *ancestors* of a key are the ids of the directories above it, 8 bytes each: the first belongs
 * to the prefix that ends with the key's first slash, and so on. The list may end early, and an id
 * of 0 is not checked. A key has room for no more directories with names than the limit. */
enum { ANCESTORS_MAX = 256, ANCESTOR_BYTES = 8 };

static inline bool ancestors_are_sound(struct span ancestors)
{
    return ancestors.size % ANCESTOR_BYTES == 0 && ancestors.size / ANCESTOR_BYTES <= ANCESTORS_MAX;
}

static inline uint64_t ancestors_get(struct span ancestors, size_t index)
{
    return index < ancestors.size / ANCESTOR_BYTES
               ? get_u64(ancestors.data + index * ANCESTOR_BYTES)
               : 0;
}

/* A get in the space NOTES returns this value: the id of what has moved (8 bytes), the size of its
 * old key (2 bytes), the size of the note's ancestors (2 bytes), the new form of the key that was
 * asked for, and those ancestors. */
enum { FOLLOWED_HEAD_BYTES = 12 };

/* Returns the key in such a value; empty if it is malformed. */
static inline struct span followed_key(struct span value)
{
    size_t rest = FOLLOWED_HEAD_BYTES;
    rest += value.size > rest ? get_u16(value.data + 10) : 0;
    return value.size > rest ? span_of(value.data + FOLLOWED_HEAD_BYTES, value.size - rest)
                             : span_of(NULL, 0);
}

#endif
