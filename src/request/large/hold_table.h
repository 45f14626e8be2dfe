/* The chunks that clients hold, as one node knows them. chunk_holds.h describes the protocol.
 *
 * A *holder* is one client handle, with the ranges (base/chunk_range.h) of its last renewal. The
 * table finds the holders of a range by its upload id.
 *
 * Invariants
 *   T1  A holder belongs to one user. Another user's renewal neither changes nor evicts it.
 *   T2  The table has at most HOLD_TABLE_BYTES, and a user HOLD_USER_BYTES. The last quarter of the
 *       table is only for users that have little, so that a few cannot lock the others out.
 *   T3  A holder's version never decreases, so a late relay cannot undo a renewal. */
#ifndef REQUEST_HOLD_TABLE_H
#define REQUEST_HOLD_TABLE_H

#include "base/bytes.h"
#include "base/hashchain.h"
#include "base/limits.h"
#include "base/list.h"

enum {
    HOLD_TABLE_BYTES = 64 << 20,
    HOLD_USER_BYTES = 16 << 20,
    /* A running client renews three times in this time. If room is short, a longer silence ends
     * its hold. */
    HOLD_SILENCE_MS = 30 * 1000,
};

struct chunk_holder {
    struct hashchain_node node; /* in table->holders; its hash is the holder's *key*, never 0 */
    struct list link, user_link;
    struct hold_user *user;
    uint64_t id, version, renewed_ms;
    struct span ranges;
    /* The table only keeps the rest, for its caller. */
    uint64_t relay_ms;   /* the earliest time of the next relay */
    uint64_t kept_bytes; /* while a report is being made */
    char user_name[LIMIT_NAME_BYTES + 1], address[64], program[LIMIT_NAME_BYTES + 1];
};

struct hold_table {
    uint64_t seed; /* of its hashes, because clients choose what is hashed */
    struct hashchain users, holders, uploads;
    struct list by_age; /* the holders, least recently renewed first */
    size_t bytes;
};

struct hold_renewal {
    const char *user; /* "" in a cluster without users */
    uint64_t id, version, now_ms;
    bool omits_ranges;
    struct span ranges;
};

void hold_table_init(struct hold_table *table, uint64_t seed);
void hold_table_fini(struct hold_table *table);

/* Renews a holder, and replaces its ranges if the version is newer. *out is valid until the table
 * changes. Errors: ERR_BAD_REQUEST for malformed ranges, ERR_NOT_FOUND if omitted ones are needed,
 * ERR_LIMIT (T2) and ERR_NO_MEMORY. After an error, the earlier ranges are still renewed. */
int hold_table_renew(struct hold_table *table, struct mem_gate *gate,
                     const struct hold_renewal *renewal, struct chunk_holder **out);
/* Removes the holders that were last renewed before this time. */
void hold_table_expire(struct hold_table *table, uint64_t before_ms);

/* Returns the key of a holder of any chunk in `ranges` that was renewed at or after since_ms, or 0.
 * These ranges need not be sorted. */
uint64_t hold_table_search(const struct hold_table *table, struct span ranges, uint64_t since_ms);
struct chunk_holder *hold_table_find(const struct hold_table *table, uint64_t key);

#endif
