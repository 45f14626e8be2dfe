/* The ledger: the simulator's own record of the committed changes of some keys, against which reads
 * of the past are judged.
 *
 * It shares no code with the store's history. The first replica that applies an entry supplies the
 * changed records, through the ring that watches use. Commit times come from the log: a part of a
 * transaction gets the time of the decision, whatever its settle entry says. Large values are put
 * together from the chunks in the log. */
#ifndef SIM_LEDGER_H
#define SIM_LEDGER_H

#include "base/bytes.h"
#include "base/hashtab.h"
#include "client/cairn.h"
#include "store/changes.h"

#define LEDGER_PREFIX "past/" /* these keys are recorded, but for undo's copies; so are inodes */

enum { LEDGER_GROUPS_MAX = 64 };

struct replica;

/* A growing array of pointers. A zeroed struct is empty. */
struct pointers {
    void **items;
    size_t count, capacity;
};
void pointers_add(struct pointers *pointers, void *item);
/* Frees the array and, with mem_free, its items. */
void pointers_free_all(struct pointers *pointers);

struct ledger_key {
    struct span name;
    struct pointers changes; /* struct ledger_change, in the order of the log */
    bool was_link;           /* at any time */
};

struct ledger_change {
    struct ledger_key *key;
    const struct ledger_change *previous; /* of the same key; NULL if it is the first */
    struct ledger_change *next;
    enum change_kind kind;
    struct cairn_commit commit;
    bool is_single;      /* not part of a transaction */
    uint64_t decided_us; /* the virtual time at which a replica first applied its decision */
    char
        claim[CAIRN_CLAIM_BYTES_MAX + 1]; /* from the log, until a client's call is matched to it */
    bool is_matched;                      /* to a client's call */
    const struct ledger_key *other;       /* of a rename that a client knows to have committed */
    uint64_t version;                     /* 0: the key is absent afterwards */
    struct attributes attributes;
    uint32_t stored_sum, value_sum; /* CRC32C of the two below */
    struct span stored, value;      /* they differ for a large value: its reference, its bytes */
};

struct ledger {
    struct pointers keys;    /* struct ledger_key */
    struct pointers changes; /* in the order in which they were first applied */
    struct pointers ticks;   /* see ledger_note_clock */
    struct hashtab by_name, txns, chunks;
    uint64_t applied[LEDGER_GROUPS_MAX]; /* by group: the highest index that was recorded */
    uint64_t newest_time;                /* of any entry */
};

/* A zeroed ledger is empty. */
void ledger_fini(struct ledger *ledger);
/* Call when `replica` has applied an entry. Returns a description of what is wrong with the entry's
 * changes, or NULL. */
const char *ledger_note_entry(struct ledger *ledger, struct replica *replica, uint64_t index,
                              struct span payload, uint64_t now_us);
/* No node's hybrid logical clock is above `time` now. Call it often. */
void ledger_note_clock(struct ledger *ledger, uint64_t time, uint64_t now_us);
/* Returns a virtual time until which no clock had passed `time`. */
uint64_t ledger_reached_us(const struct ledger *ledger, uint64_t time);

/* Returns the key's entry, which is created if necessary. */
struct ledger_key *ledger_key(struct ledger *ledger, struct span name);
/* Returns a short form of a key for messages. It is valid for the next few calls. */
const char *ledger_name(struct span key);
/* Returns the key's last change at or before `time`, or NULL. */
const struct ledger_change *ledger_change_at(const struct ledger_key *key, uint64_t time);
/* Like ledger_change_at, but returns NULL if the key is absent at that time. */
const struct ledger_change *ledger_record_at(const struct ledger_key *key, uint64_t time);
/* Returns the linked inode's key if the record is a hard link, else NULL. Accepts NULL. */
struct ledger_key *ledger_inode_of(struct ledger *ledger, const struct ledger_change *record);
/* Like ledger_record_at, but follows a hard link. */
const struct ledger_change *ledger_file_at(struct ledger *ledger, const struct ledger_key *key,
                                           uint64_t time);
/* Returns how `to` differs from `from` in value, mode or owner, or 0. NULL and deletes mean absent. */
enum cairn_log_kind ledger_difference(const struct ledger_change *from,
                                      const struct ledger_change *to);

#endif
