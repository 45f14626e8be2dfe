/* The command: what stands in the Raft log and every replica applies. An entry's payload is one packed command; an empty payload
 * is an election's no-op.
 *
 *   offset size field
 *        0    1 type (enum command_type)
 *        1    1 format version (COMMAND_VERSION)
 *        2    2 feature level of the cluster when it was proposed
 *        4    2 flags: which optional parts follow (enum command_flags)
 *        6    2 key size
 *        8    4 value size
 *       12    4 CRC32C of key and value (a record's checksum continues from it)
 *       16    8 time (HLC), set by the proposing primary
 *       24   16 session id          \
 *       40    8 number              |  only with COMMAND_HAS_SESSION
 *       48    8 lowest              |
 *       56    8 client time         /
 *        …    1 condition, 7 zero, 8 version       only with COMMAND_HAS_CONDITION
 *        …    8 fence                              only with COMMAND_HAS_FENCE
 *        …    2 size of the ancestors              only with COMMAND_HAS_ANCESTORS
 *        …   40 attributes, more with id or stamp  only with COMMAND_HAS_ATTRIBUTES:
 *               as base/attributes.h packs them; an expiry that follows from a time to live is set with the command's time
 *        …    1 size of the user, 1 of the claim, 8 date      only with COMMAND_HAS_AUTHOR
 *        …      ancestors (base/file_id.h)
 *        …      user, claim (base/author.h)
 *        …      key, value
 *
 * A put, delete or setattr has a key; only a put has a value; a delete has no attributes, a setattr has some; a fence and a mark
 * have nothing but their time; who the members are stands in a value. An expiry has a value, the keys that have ended (expiry_table.h).
 * What is a transaction's has no key and, but for an abort, a value (command_txn.h). Its only attribute is a modification time: the moment that its writes
 * have. What is a large value's: see store_large.c.
 */
#ifndef STORE_COMMAND_H
#define STORE_COMMAND_H

#include "base/author.h"
#include "base/bytes.h"
#include "base/err.h"
#include "base/level.h"
#include "base/mem.h"
#include "base/reference.h"
#include "store/record.h"

enum { COMMAND_VERSION = 1, COMMAND_RAISE_BYTES = 8 };

enum command_type {
    COMMAND_PUT = 1,
    COMMAND_DELETE = 2,
    COMMAND_SETATTR = 3,
    COMMAND_FENCE = 4, /* changes nothing; carries a time */
    COMMAND_MARK = 5,  /* changes nothing; replicas compare what they held there, see store_replica_mark */
    /* Transactions (command_txn.h). From LEVEL_TXN on. */
    COMMAND_TXN = 6,    /* conditions and writes on many keys */
    COMMAND_ABORT = 7,  /* asks for a transaction's outcome: aborts it if there is none yet */
    COMMAND_SETTLE = 8, /* says what became of prepared ones */
    COMMAND_STAGE = 9,  /* stores items for a transaction that is too large for an entry */
    COMMAND_MEMBERS = 10, /* the value says who the group's members are (raft/members.h). From LEVEL_MEMBERS on */
    COMMAND_EXPIRE = 11,  /* removes keys whose time is over. From LEVEL_EXPIRY on */
    COMMAND_RAISE = 12,   /* versions to come are above the value, 8 bytes. From LEVEL_RAISE on */
    /* Large values (store_large.c). From LEVEL_LARGE on. */
    COMMAND_CHUNK = 16,  /* the key is a chunk's, and so is the value */
    COMMAND_UPLOAD = 17, /* chunks will be brought for a key */
    COMMAND_DROP = 18,   /* chunks that nothing refers to any more */
    COMMAND_FREED = 19,  /* ... are gone */
    COMMAND_HISTORY = 20, /* controls history (command_history.h). From LEVEL_0_2 on */
    COMMAND_LAST = COMMAND_HISTORY,
    /* Never in use: the build to come of the tests (base/format.h) stores puts by this number, from its own level on. */
    COMMAND_TRIAL = 255,
};

enum command_flags {
    COMMAND_HAS_SESSION = 1,
    COMMAND_HAS_CONDITION = 2,
    COMMAND_HAS_ATTRIBUTES = 4,
    COMMAND_HAS_FENCE = 8, /* from LEVEL_EXPIRY on */
    /* From LEVEL_0_2 on. */
    COMMAND_HAS_IDENTITY = 16, /* the attributes have ATTRIBUTE_IDENTITY */
    COMMAND_HAS_ANCESTORS = 32,
    COMMAND_HAS_AUTHOR = 64, /* and the date; the author may be empty */
    COMMAND_HAS_STAMP = 128, /* the attributes have ATTRIBUTE_STAMP. From LEVEL_0_8 on */
};

enum condition_kind {
    CONDITION_NONE,
    CONDITION_ABSENT,
    CONDITION_VERSION,
    CONDITION_PRESENT,
    CONDITION_ID = 5, /* condition_version is a file id. From LEVEL_0_2 on */
    /* Of a put, from LEVEL_0_3 on: as CONDITION_VERSION, and the value is appended to that version's. */
    CONDITION_APPEND = 7,
    CONDITION_UNNUMBERED = 8, /* BATCH_IF_UNNUMBERED; only in a transaction's items */
    /* Of a put, from LEVEL_0_4 on: as CONDITION_VERSION, and the value is a patch (base/patch.h) of
     * that version's. */
    CONDITION_PATCH = 9,
};

struct session_id {
    uint64_t high, low;
};

struct command {
    uint8_t type;
    uint16_t feature_level;
    uint64_t time;
    /* number 0: no session */
    struct session_id session;
    uint64_t number, lowest, client_time;
    uint8_t condition; /* enum condition_kind */
    uint64_t condition_version;
    uint64_t fence; /* of a put, delete or setattr: refused if the key has seen a greater one; 0: none */
    struct attributes attributes; /* mask 0: none */
    struct span key, value;       /* borrowed */
    struct span ancestors;        /* of a put: ERR_MOVED if one of them was renamed; borrowed */
    struct author author;         /* of a put, delete, setattr or transaction; borrowed */
    bool has_date;                /* packs COMMAND_HAS_AUTHOR even for an empty author */
    uint64_t date_us;             /* with has_date; set by command_set_time */
    uint32_t checksum;            /* CRC32C of key and value; set by command_unpack, command_pack computes its own */
};

static inline bool command_has_key(uint8_t type)
{
    return type < COMMAND_FENCE || type == COMMAND_CHUNK || type == COMMAND_UPLOAD;
}

/* Returns the wall clock time at which an unpacked command was proposed, in µs since 1970. */
uint64_t command_date_us(const struct command *command);
/* Whether the command's parts fit its type. Only such a command may be packed. */
bool command_is_sound(const struct command *command);
/* Packs into a fresh blob (one reference, the caller's). Checks nothing but CHECKs sizes. */
struct blob *command_pack(const struct command *command);
/* The same; NULL when there is no memory, or the gate (NULL allowed) refuses. */
struct blob *command_try_pack(const struct command *command, struct mem_gate *gate);
/* Unpacks; key and value borrow from bytes. ERR_CORRUPT for anything that command_pack could not have written, ERR_FORMAT for a
 * version, type or feature level that this build does not know. */
int command_unpack(struct span bytes, struct command *command, struct err *err);
/* The same of a blob. If its bytes are summed, key and value are not read: they are verified by that sum. */
int command_unpack_blob(const struct blob *blob, struct command *command, struct err *err);
/* Session (zeroes: none) and key of a packed command, of which nothing is verified: for hints. False: it has no key. */
bool command_peek(const struct blob *packed, struct session_id *session, struct span *key);
/* The command with room for a date: a put that sets no modification time gets one, 0. From LEVEL_0_2 on, every command
 * that changes keys also gets has_date. A command that needs nothing is returned itself, with one more
 * reference. NULL: there is no memory, or the gate (NULL allowed) refuses. */
struct blob *command_try_date(struct blob *packed, struct mem_gate *gate);
/* Overwrites the time of a packed command (the primary sets it when it proposes), and notes the sum of a large one. A modification time of 0
 * means the command's own moment: it becomes wall_us; and a time to live begins there. */
void command_set_time(struct blob *packed, uint64_t time, uint64_t wall_us);

#endif
