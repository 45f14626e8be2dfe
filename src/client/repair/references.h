/* Finds the records that refer to something which a recovery has lost, and corrects link counts.
 *
 * `cairnd recover` can lose whole partitions, or their last writes. Three kinds of reference cross
 * partitions: a hard link's to its inode and link count (base/name.h), a large value's to its
 * chunks (base/reference.h), and a file's to its list of extended attributes (base/internal_key.h).
 * Index entries do not, because each replica derives them from its own keys. But a lost write can
 * leave two rows with one value under a unique index.
 *
 * A node of the recovered cluster runs references_check once (daemon/check_thread.h), and `cairn
 * check` runs it again. Backup, export and restore ask about single keys with
 * references_probe_record.
 *
 * Invariants
 * K1  Only link counts, REFERENCES_BROKEN_KEY and the validity of indexes change. No value is
 *     deleted, and a large value or an attribute list is replaced only by a copy of itself.
 * K2  A count is corrected on the condition that it is as in the snapshot in which the links were
 *     counted. Every change of the number of links writes the count, so the correction is right
 *     whatever other clients and other checks do meanwhile.
 * K3  The cluster leaves CHECK_COUNTS (cluster/topology.h) only after all counts are right.
 * K4  Keys that share chunks get their copies in one transaction, because replacing one of them
 *     frees the chunks of the others.
 *
 * The functions block, and return 0 or a status whose details cairn_last_error has.
 *
 * `cairnd recover` sets `check_stage` in the new topology. The node that leads the control group
 * then repeats the check, as a client of itself, until the topology says that it is done. The check
 * is client code so that `cairn check`, backup, export and restore share it.
 *
 * During CHECK_COUNTS, the nodes refuse transactions that write a link count with ERR_BUSY, on
 * which clients of every release retry. A client deletes an inode when it lowers the count to 0, so
 * a count that is too low would destroy a file that has other names. During CHECK_KEYS, which
 * checks chunks and unique indexes, they serve everything. The topology holds only the number of
 * broken keys, because every user can read it. The first three names are in the key
 * .cairn-locks/broken/. */
#ifndef CLIENT_REFERENCES_H
#define CLIENT_REFERENCES_H

#include "base/internal_key.h"
#include "client/cairn.h"

/* Holds the first few broken keys for `cairn health`, each after its size in 2 bytes. It exists
 * only while there are any. Like a lock table, it is left out by mounts, SQL and history. */
#define REFERENCES_BROKEN_KEY INTERNAL_LOCKS "broken/"

/* These numbers are stored in backups. */
enum reference_fault {
    FAULT_NONE,
    FAULT_INODE,     /* a hard link whose inode is lost */
    FAULT_CHUNKS,    /* a large value, or a link to one, that has lost chunks */
    FAULT_XATTRS,    /* the value is intact, but its list of extended attributes is lost */
    FAULT_NAMES,     /* an inode that has lost all its links */
    FAULT_SHARED,    /* it shares chunks or an attribute list, and could not get a copy */
    FAULT_DUPLICATE, /* a row with the same value as another under a unique index */
    FAULT_FILES,     /* a large value whose chunk files went with the nodes' data directories */
};

static inline bool fault_is_unreadable(enum reference_fault fault)
{
    return fault == FAULT_INODE || fault == FAULT_CHUNKS || fault == FAULT_FILES;
}

/* Returns a word for programs, and a phrase for people. */
const char *fault_name(enum reference_fault fault);
const char *fault_text(enum reference_fault fault);

/* Whether the cluster was ever recovered, and so can have broken keys. The handle must have made a
 * request. */
bool references_are_suspect(struct cairn *cairn);

/* Finds whether the key has one of the first three faults. `meta` is that of its own record, with
 * links not followed. It asks the cluster nothing about a key without references. `snapshot` may be
 * NULL. Returns CAIRN_SNAPSHOT_LOST if a large value was replaced and freed meanwhile. */
int references_probe_record(struct cairn *cairn, struct span key, const struct cairn_meta *meta,
                            const struct cairn_snapshot *snapshot, enum reference_fault *out);

struct references_totals {
    uint64_t corrected; /* link counts */
    uint64_t copied;    /* large values whose chunks had a second owner */
    uint64_t broken;    /* keys */
};

typedef void (*references_visitor)(void *ctx, struct span key, enum reference_fault fault);

/* Checks all keys, and tells a recovered cluster the result. Calls `visit`, unless it is NULL, for
 * each broken key in order. Only an administrator may call it. It is safe to repeat. */
int references_check(struct cairn *cairn, references_visitor visit, void *ctx,
                     struct references_totals *out);

/* Prepares a new handle with which a node connects to itself. The handle uses no other node, because
 * the node's local token is valid nowhere else. `token` may be NULL. It is sent without TLS even if
 * the node's address is not a loopback address, because it does not leave the machine. */
int references_use_own_node(struct cairn *cairn, const char *token);

#endif
