/* The formats of the log commands for transactions. request/txn/verb_txn.c describes the protocol.
 *
 * A "part" is one partition's share of a transaction. A transaction over several partitions is
 * prepared in all of them except one, its "home". There a single entry, the "decision", checks and
 * writes home's part. The result that home's session table remembers for that entry is the
 * transaction's outcome. A node or client that cannot wait any longer sends an abort with the same
 * session number. The abort returns the outcome if there is one; otherwise it makes "aborted" the
 * outcome.
 *
 * A part that is too large for one entry is first "staged": stored piece by piece, without locks.
 * Then every partition prepares, including home, and the decision contains no items.
 *
 * request/txn/verb_txn.c and verb_txn_step.c pack these values, and store_txn.c unpacks and applies
 * them. The functions allocate nothing: the caller provides the room for packing, and an unpacked
 * part points into the command's value. A malformed value makes the unpacking function return
 * false.
 *
 * COMMAND_TXN carries a part:
 *   offset size field
 *        0    1 stage (enum txn_stage)
 *        1    3 zero, except for the flags TXN_STAGED and TXN_LOCKS_HELD
 *        4    4 number of groups
 *        8    … groups, 4 bytes each: home in a prepare, the prepared groups in a decision
 *        …      items (base/batch.h); with TXN_STAGED, these two fields instead:
 *        …    8 number under which the session has staged the pieces
 *        …    4 number of pieces
 *
 * COMMAND_SETTLE carries one transaction, or any number with TXN_FORGOTTEN, in 32 bytes each:
 *        0   24 id: session 16, number 8
 *       24    1 verdict (enum txn_verdict)
 *       25    7 zero
 *       32      with TXN_COMMITTED, if the decision has one: the commit
 *
 * From LEVEL_0_2 on, a decision has a "commit". Home stores it with the decision and returns it
 * with the outcome, and every part is applied with it:
 *        0    8 commit time: the time of the decision's entry
 *        8    8 date of that entry
 *       16    1 size of the user
 *       17    1 size of the claim
 *       18      user, claim
 *
 * COMMAND_STAGE carries a piece of a part:
 *        0   24 id: session 16, number 8
 *       24    4 number of the piece, from 0
 *       28      items
 *
 * Every settle carries the commit, whether it comes from the coordinator, from home's recovery, or
 * from a participant that asked home to abort too late. A participant writes its records with it,
 * so all keys of a transaction have the same time and modification time. A decision that was
 * proposed below feature level 13 has no stored commit. Its parts are settled with the times of
 * their own entries. */
#ifndef STORE_COMMAND_TXN_H
#define STORE_COMMAND_TXN_H

#include "base/batch.h"
#include "store/command.h"

enum txn_stage {
    TXN_ALONE,   /* the transaction involves only this partition */
    TXN_PREPARE, /* checks the conditions, and locks the keys until the part is settled */
    TXN_DECIDE,  /* at home: like TXN_ALONE, and records a decision for the other groups */
};

enum txn_verdict {
    TXN_ABORTED,
    TXN_COMMITTED,
    TXN_FORGOTTEN, /* at home: all groups know the outcome, so drop the decision */
    TXN_UNSTAGED,  /* drop unused pieces; the id has the number they were staged under */
};

enum {
    TXN_STAGED = 256,
    TXN_LOCKS_HELD = 512, /* the proposing primary found all BATCH_IF_LOCKED conditions true */
};

struct txn_id {
    struct session_id session;
    uint64_t number;
};

static inline bool txn_id_equal(const struct txn_id *a, const struct txn_id *b)
{
    return a->number == b->number && a->session.low == b->session.low &&
           a->session.high == b->session.high;
}

struct txn_part {
    uint8_t stage;
    uint32_t group_count;
    const uint8_t *groups; /* packed; see txn_group */
    struct span items;
    bool is_staged;        /* if set, the two fields below replace `items` */
    uint64_t staged;
    uint32_t pieces;
};

static inline uint32_t txn_group(const struct txn_part *part, uint32_t at)
{
    return get_u32(part->groups + 4 * (size_t)at);
}

enum {
    TXN_PART_HEAD_BYTES = 8,
    TXN_STAGED_BYTES = 12,
    TXN_ID_BYTES = 24,
    TXN_SETTLED_BYTES = 32,
    TXN_PIECE_HEAD_BYTES = 28,
    TXN_PIECES_MAX = 1024, /* per part */
    TXN_COMMIT_HEAD_BYTES = 18,
    TXN_COMMIT_BYTES_MAX = TXN_COMMIT_HEAD_BYTES + AUTHOR_USER_BYTES_MAX + AUTHOR_TEXT_BYTES_MAX,
};

struct txn_commit {
    uint64_t time, date_us;
    struct author author; /* borrowed */
};

/* Packs the commit of a decision, and returns its size. */
size_t txn_commit_pack(const struct command *decision, uint8_t out[TXN_COMMIT_BYTES_MAX]);
/* Returns false unless `packed` is exactly one commit. */
bool txn_commit_unpack(struct span packed, struct txn_commit *out);

/* Writes the header of a part. Returns the address at which the caller must write the `group_count`
 * group numbers. */
uint8_t *txn_part_begin(uint8_t *at, enum txn_stage stage, uint32_t group_count);
/* Returns false if the part is malformed. It does not validate the items. */
bool txn_part_unpack(struct span value, struct txn_part *out);

void txn_id_pack(const struct txn_id *id, uint8_t *at);
struct txn_id txn_id_unpack(const uint8_t *at);

void txn_settled_pack(const struct txn_id *id, enum txn_verdict verdict, uint8_t *at);
/* Takes the first transaction from *rest. Returns false at the end, or if it is malformed; in that
 * case *rest is not empty. */
bool txn_settled_next(struct span *rest, struct txn_id *id, enum txn_verdict *verdict);

#endif
