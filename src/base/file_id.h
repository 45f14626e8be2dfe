/* File ids, and the tokens by which forwarding notes are found. Nodes and clients must compute the
 * same numbers, and both are stored, so the functions must never change.
 *
 * A path is a key, so the store alone cannot tell a file from another one that takes its name
 * later. A record may therefore store a 64-bit id and a change time. A
 * record without an id has a *derived* one: a hash of its key and version. The derived id includes
 * the version because a rename stores it under the new key. A hash of the key alone would give the
 * next file under the old name the same inode number as the renamed one.
 *
 * A put or setattr stores an id by the first rule that matches (written_id in store/store.c):
 *
 *   it carries an id                                        that id
 *   a put to an absent key, or over a hard link's record    none
 *   a put that sets flags                                   none (old logs rename in that way)
 *   a put over a record without id, mode, owner or flags    none
 *   any other put, and any setattr                          the old id; a derived one is stored now
 *
 * So plain keys never grow, and a plain put still need not read the record that it replaces. The
 * price is that a plain key has a new id after each overwrite, like a file that is replaced by a
 * rename.
 *
 * The change time is whatever the last write gave, and absent if it gave none. Readers then use the
 * time of the write. While a wrong clock keeps commit times ahead of the date, a SETATTR without a
 * change time stores the primary's date.
 *
 * CAIRN_IF_ID is the condition that the key has a given id, stored or derived. Through a hard link
 * it applies to the linked inode, which holds the id. A link's own record has a copy, so that a
 * listing need not read the inode.
 *
 * In the API, ids are beside the attributes and not among them. A program that copies attributes
 * therefore copies no ids. A restore or an import keeps the id of a key that exists, and gives any
 * other key a new one. A standby has the ids of its source. Otherwise only renames carry an id: the
 * mount's, the first `ln`, and an SQL UPDATE of the key. SQL stores a derived id too, unless the
 * transaction changes over 1,024 keys or writes over 8 MiB. */
#ifndef BASE_FILE_ID_H
#define BASE_FILE_ID_H

#include "base/bytes.h"
#include "base/hash.h"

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
