/* The entries that history has in a replica's state, and their keys. Nothing here allocates.
 *
 * Integers in keys are big-endian. A *stamp* is the commit time (8 bytes) and the home group (4). A
 * *short key* is the user's key; from 480 bytes on, it is the first 464 bytes and a 16-byte hash.
 *
 *   kind                   key after the kind                                value
 *   'H'  table             none                                              history_table.c
 *   0xf0 journal           stamp, short key                                  history_entry.c
 *   0xf1 whole             size of the short key 2, short key, stamp         none
 *   0xf2 abbreviated       the same                                          none
 *   0xf3 deleted           the key's first 494 bytes                         none
 *   0xf4 deleted, long     hash of those 494 bytes 16, the rest of the key   none
 *   0xf5 reference count   chunk key 20                                      count 4, flags 1
 *   0xf6 arrival           short key                                         none
 *
 * A change writes one journal entry and one index key. The values are in the journal, which grows
 * at its end and shrinks at its beginning; only the small index keys are scattered.
 *
 * If the new value begins with the old one, the entry is *abbreviated*: it stores only the old
 * length. That covers appends and changes of attributes. For a large value it compares the pieces
 * and the tail, and stores the reference's head. The bytes come from the key's next *whole* entry
 * or from the present value. The two kinds have separate indexes, so one search finds that entry.
 * An entry that a snapshot needs is always whole, because the later ones may be trimmed or never
 * recorded.
 *
 * A start reads no kind from `0xf0` on. The meta record of a replica with history has a second
 * count and digest for the lower kinds, which the start verifies (store_meta.c). */
#ifndef STORE_HISTORY_ENTRY_H
#define STORE_HISTORY_ENTRY_H

#include "store/history/store_history.h"

/* The kinds of state. All are from STORE_STATE_BULK on, so a node's start does not read them. */
enum {
    HISTORY_JOURNAL = STORE_STATE_BULK, /* by position: the change, and the record it replaced */
    HISTORY_WHOLE,        /* by key and time: the changes whose entry is not abbreviated */
    HISTORY_ABBREVIATED,  /* the same for the other changes */
    HISTORY_DELETED,      /* by key, in order: the keys with history that may be absent */
    HISTORY_DELETED_LONG, /* the ends of those keys that are too long for HISTORY_DELETED */
    HISTORY_REFCOUNT,     /* by chunk: how many entries name it */
    HISTORY_ARRIVAL,      /* by key: its large value was moved here from another key */
};

enum {
    HISTORY_STAMP_BYTES = 12,      /* commit time and home, big-endian */
    HISTORY_SHORT_KEY_BYTES = 480, /* a key this long or longer has its end replaced by a hash */
};

struct history_position {
    uint16_t size;
    uint8_t bytes[HISTORY_POSITION_BYTES_MAX];
};

static inline struct span history_position_span(const struct history_position *position)
{
    return span_of(position->bytes, position->size);
}

static inline uint64_t history_position_time(struct span position)
{
    return __builtin_bswap64(get_u64(position.data));
}

void history_position_make(uint64_t time, uint32_t home, struct span key,
                           struct history_position *out);
/* Makes a position that is after all changes up to `time`, and before all later ones. */
void history_position_after(uint64_t time, struct history_position *out);
void history_position_copy(struct span position, struct history_position *out);

/* Room for a key of the state. The functions below return spans that point into it. */
struct history_key {
    uint8_t bytes[STORE_STATE_KEY_BYTES];
};

/* The kind, then `rest`. */
struct span history_key_plain(uint8_t kind, struct span rest, struct history_key *room);
/* The kind, then the user's key in its short form. */
struct span history_key_short(uint8_t kind, struct span key, struct history_key *room);
/* The key of a change in HISTORY_WHOLE or HISTORY_ABBREVIATED. Without its last HISTORY_STAMP_BYTES
 * it is the prefix of all changes of that user's key. */
struct span history_key_index(uint8_t kind, struct span position, struct history_key *room);
/* The position of the change that such a key names. Returns false if it is malformed. */
bool history_key_position(struct span index_key, struct history_position *out);

enum history_entry_flags {
    ENTRY_ABBREVIATED = 1, /* the old value is the beginning of the next whole one */
    ENTRY_PURGED = 2,
    ENTRY_AWAITS_PURGE = 4, /* from LEVEL_0_4: a purge has left the value only for snapshots */
    ENTRY_HAS_PATCH = 8,    /* from LEVEL_0_4: it has a reverse patch (history_patch.h) */
};

/* A journal entry, unpacked. */
struct history_entry {
    struct history_change change; /* packing ignores old_version, old_attributes and is_purged */
    uint8_t flags;
    uint64_t began;       /* when the old version, or the key's absence, became current */
    uint64_t chunk_bytes; /* in the chunks that the change released */
    uint32_t value_size;  /* of the old record's value, which for a large value is its reference */
    /* The old record; version 0 if the key was absent. Its value is what the entry stores of it:
     * with ENTRY_ABBREVIATED only the head of a reference, and with ENTRY_PURGED nothing. With
     * ENTRY_HAS_PATCH it is empty too, unless a snapshot has needed it. */
    struct record old;
    /* Only with ENTRY_HAS_PATCH: */
    struct span patch;
    uint32_t chain_weight;   /* of the chain up to and including this entry */
    uint32_t value_checksum; /* record_content_checksum of the key and the old value */
};

size_t history_entry_size(const struct history_entry *entry);
void history_entry_pack(const struct history_entry *entry, uint8_t *out);
/* Verifies all but the old value and the patch, so its cost does not depend on those. Returns false
 * if the entry is damaged. *out borrows from both arguments. */
bool history_entry_unpack(struct span position, struct span packed, struct history_entry *out);
/* The bytes that a rule is charged for the entry. */
uint64_t history_entry_cost(const struct history_entry *entry);

/* The part of them that a purge frees. */
static inline uint64_t history_entry_value_cost(const struct history_entry *entry)
{
    return entry->old.value.size + entry->patch.size + entry->chunk_bytes;
}

/* Whether the old value must be rebuilt from a later one. */
static inline bool history_entry_is_only_patch(const struct history_entry *entry)
{
    return (entry->flags & ENTRY_HAS_PATCH) && entry->old.value.size == 0;
}

/* Whether it has both, so that it can do without the value once no snapshot needs it. */
static inline bool history_entry_can_shrink(const struct history_entry *entry)
{
    return (entry->flags & ENTRY_HAS_PATCH) && entry->old.value.size > 0;
}

/* Whether the entry keeps the chunks of a large value from being freed. */
static inline bool history_entry_has_chunks(const struct history_entry *entry)
{
    return !(entry->flags & (ENTRY_ABBREVIATED | ENTRY_PURGED)) &&
           entry->old.attributes.form != FORM_INLINE;
}

/* History treats two kinds of record as absent: those below INTERNAL_LOCKS, and distributed locks
 * (client/lock/lock.c), which have an expiry and begin with a holder's line. */
bool history_is_lock_table(struct span key);
bool history_is_lock(const struct attributes *attributes, struct span value);

#endif
