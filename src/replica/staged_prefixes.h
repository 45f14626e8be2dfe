/* Remembers in which directories a staged transaction writes. The entry that prepares such a
 * transaction does not list its keys (store/txn/command_txn.h), so its cache recalls must come from the
 * entries that staged them. Each replica keeps a short list of summaries in memory. If one is
 * missing or lacks a piece, as after a restart, the caller recalls everything. */
#ifndef REPLICA_STAGED_PREFIXES_H
#define REPLICA_STAGED_PREFIXES_H

#include "base/limits.h"
#include "base/list.h"
#include "store/txn/command_txn.h"

enum { STAGED_PREFIXES_MAX = 8, STAGED_SUMMARIES_MAX = 4 };

struct staged_prefixes {
    struct list link;
    struct txn_id id;
    uint8_t pieces[TXN_PIECES_MAX / 8]; /* a bitmap of those that were seen */
    size_t count;
    /* Every written key begins with one of these directories. The last slot is spare. */
    struct staged_prefix {
        uint16_t size;
        uint8_t path[LIMIT_KEY_BYTES];
    } of[STAGED_PREFIXES_MAX + 1];
};

/* Adds the value of a COMMAND_STAGE to its transaction's summary. */
void staged_prefixes_note(struct list *summaries, struct mem_gate *gate, struct span value);
/* Returns the summary if it covers all pieces of the transaction, or NULL. */
const struct staged_prefixes *staged_prefixes_find(const struct list *summaries,
                                                   const struct txn_id *id, uint32_t pieces);
void staged_prefixes_fini(struct list *summaries);

#endif
