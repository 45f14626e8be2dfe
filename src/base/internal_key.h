/* Internal keys: the records that belong to a file but are not stored under its name, and the
 * tickets that give access to them. request/files/tickets.c explains the mechanism.
 *
 *   .cairn-links/NUMBER          the linked inode ("content") of hard links (16 hex digits)
 *   .cairn-links/NUMBER.names    its link count
 *   .cairn-xattrs/NUMBER/        the extended attributes of a file (8 hex digits)
 *   .cairn-locks/HASH/           a lock table; HASH (32 hex digits) is that of its lock place
 *   .cairn-locks/mount-NUMBER/   the session of a mount that holds locks (16 hex digits)
 *   .cairn-locks/upload-RANDOM/  a large value before its transaction (client/large/upload.h)
 *
 * The *lock place* of a file is the key that identifies it for locking: the key of its extended
 * attributes, or else its own key (fuse/ops/file_lock.c). The lock place of a deleted file begins with
 * INTERNAL_LOCAL_PLACE.
 *
 * A ticket has this layout:
 *   offset size field
 *        0    1 enum internal_kind
 *        1    8 number
 *        9    1 TICKET_READ, TICKET_WRITE or both
 *       10   16 signature
 *
 * A *past ticket* has the rights TICKET_PAST. It allows reading the record as of one commit time:
 *       10    8 commit time
 *       18    8 signature
 *
 * A ticket is a node's signed statement of a user's permissions on one internal record. Nodes
 * (request/files/tickets.c) and clients (client/files/ticket_cache.c) classify keys with
 * internal_key_parse, and must agree on these forms. The functions allocate nothing; a key that
 * they build is stored in the caller's buffer. */
#ifndef BASE_INTERNAL_KEY_H
#define BASE_INTERNAL_KEY_H

#include "base/attributes.h"
#include "base/bytes.h"

#define INTERNAL_PREFIX ".cairn-"
#define INTERNAL_LINKS INTERNAL_PREFIX "links/"
#define INTERNAL_LOCKS INTERNAL_PREFIX "locks/"
#define INTERNAL_XATTRS INTERNAL_PREFIX "xattrs/"
#define INTERNAL_LOCAL_PLACE INTERNAL_LOCKS "local-"
#define INTERNAL_UPLOAD INTERNAL_LOCKS "upload-"

/* These numbers are sent in tickets. */
enum internal_kind {
    INTERNAL_NONE,
    INTERNAL_CONTENT, /* a linked inode or its link count */
    INTERNAL_XATTR_LIST,
    INTERNAL_SESSION,
    INTERNAL_LOCK_TABLE,
};

struct internal_id {
    enum internal_kind kind;
    uint64_t number; /* of a lock table: the first half of its hash */
};

enum {
    INTERNAL_KEY_BYTES = 48, /* the longest, with a NUL */
    TICKET_RIGHTS_AT = 9,
    TICKET_SIGNATURE_AT = 10,
    TICKET_BYTES = 26,
    TICKETS_MAX = 32768, /* in one request */
    TICKET_READ = 1,
    TICKET_WRITE = 2,
    TICKET_PAST = 8,
};

/* Whether the key lies in one of the three directories. */
bool internal_key_is_inside(struct span key);
/* INTERNAL_NONE unless the key has exactly one of the forms above. An upload has no id. */
struct internal_id internal_key_parse(struct span key);
/* Returns the key of a linked inode, an attribute list or a session. It borrows from `out`. */
struct span internal_key_format(struct internal_id id, char out[INTERNAL_KEY_BYTES]);
/* The key of the lock table for a lock place. The result borrows from `out`. */
struct span internal_key_of_place(struct span place, char out[INTERNAL_KEY_BYTES]);

/* The linked inode that a hard link with these attributes refers to, or INTERNAL_NONE. */
struct internal_id internal_content_of(const struct attributes *attributes);
/* The attribute list that a record with these attributes refers to, or INTERNAL_NONE. */
struct internal_id internal_xattrs_of(const struct attributes *attributes);

static inline bool internal_id_equal(struct internal_id a, struct internal_id b)
{
    return a.kind == b.kind && a.number == b.number;
}

static inline struct internal_id ticket_id(const uint8_t ticket[TICKET_BYTES])
{
    return (struct internal_id){ (enum internal_kind)ticket[0], get_u64(ticket + 1) };
}

/* Returns the commit time of a past ticket, and 0 for any other. */
static inline uint64_t ticket_time(const uint8_t ticket[TICKET_BYTES])
{
    return ticket[TICKET_RIGHTS_AT] == TICKET_PAST ? get_u64(ticket + TICKET_SIGNATURE_AT) : 0;
}

#endif
