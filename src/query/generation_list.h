/* The generations of published table definitions (docs/internals/safety.md#published-definitions).
 *
 * The list is the setting "generations" of the control group (request/settings.h), and
 * request/index/verb_generation.c changes it. All numbers are little-endian. A packed list is its
 * newest generation (8 bytes), the number of its changes (4 bytes), and then the entries, oldest
 * first. A packed entry:
 *
 *   offset size field
 *        0    8 generation
 *        8    4 hash
 *       12    2 key size
 *       14    2 prefix size
 *       16    … key and prefix, padded with zeros to a multiple of 8 bytes
 *
 * The declaration of a commit (request/lock/unique_guard.h) can continue with a zero of 8 bytes,
 * and then an entry for each table that the commit writes. If that has a prefix, it concerns only a
 * definition with the same prefix.
 *
 * Each definition has an entry: the key, the table's prefix, a *generation*, and the hash of the
 * definition that is being published. The generation is a time of the cluster.
 * A primary refuses a commit's part unless the declared generation is the list's or a later one, or
 * the declared hash is the list's. A table without an entry passes. So a current copy commits
 * without having asked for anything.
 *
 * The list has at most 128 KiB, which is about 2,000 tables, and a user who is no administrator can
 * fill a quarter of it. A full list forgets its oldest entries if they are over an hour old, and
 * refuses to publish otherwise. Other writes of a key then create no entry. */
#ifndef QUERY_GENERATION_LIST_H
#define QUERY_GENERATION_LIST_H

#include "base/bytes.h"

#define GENERATION_DIRECTORY ".sql-tables/"

enum {
    GENERATION_LIST_HEAD_BYTES = 12,
    GENERATION_LIST_BYTES_MAX = 128 << 10, /* it travels in greetings */
};

struct generation_entry {
    uint64_t number; /* a time of the cluster, so it is never used again; 0 for none */
    uint32_t hash;   /* of the definition; 0 if it is not known */
    struct span key; /* of the definition */
    struct span prefix;
};

/* A view of a packed list. */
struct generation_list {
    uint64_t newest;
    uint32_t changes;
    struct span entries;
};

/* No bytes are the empty list. */
static inline struct generation_list generation_list_of(struct span packed)
{
    struct generation_list list = { 0 };
    if (packed.size >= GENERATION_LIST_HEAD_BYTES) {
        list.newest = get_u64(packed.data);
        list.changes = get_u32(packed.data + 8);
        list.entries = span_of(packed.data + GENERATION_LIST_HEAD_BYTES,
                               packed.size - GENERATION_LIST_HEAD_BYTES);
    }
    return list;
}

size_t generation_size(const struct generation_entry *entry);
/* Writes generation_size(entry) bytes. */
void generation_pack(const struct generation_entry *entry, uint8_t *out);
/* Unpacks the first entry of *rest, which it borrows from, and advances *rest. Returns false at the
 * end, or if the entry is malformed; in that case *rest is not empty. */
bool generation_next(struct span *rest, struct generation_entry *out);
/* Returns the entry with this key, or one whose number is 0. */
struct generation_entry generation_list_find(const struct generation_list *list, struct span key);
/* Whether the key is in a directory .sql-tables, and has no NUL. */
bool generation_key_is_possible(struct span key);
/* Whether the key is in the directory .sql-tables beside the directory of the prefix. */
bool generation_key_fits(struct span key, struct span prefix);
/* Whether every table of the declaration has the list's generation or hash, and none has a
 * generation that is newer than the list. */
bool generation_list_admits(const struct generation_list *list, struct span declaration);

#endif
