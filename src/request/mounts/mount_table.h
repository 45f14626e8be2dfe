/* The last report of each mount, in a node's memory. Reports are not stored as keys, because they
 * matter most while writes are refused.
 *
 * A mount reports to all nodes, and the nodes also send each other their tables (verb_mounts.c).
 * The newer of two records wins, so the order of arrival does not matter. A record becomes a
 * tombstone if the mount has ended and left no files behind, if a user forgets it, or if it no
 * longer reports and has been remounted. A node that missed one of these learns it from the
 * tombstone.
 *
 * M1  A record belongs to the user who reported it. Only that user's reports change or evict it.
 * M2  A user has at most MOUNT_TABLE_USER_RECORDS records. A further one evicts the oldest
 *     tombstone, or else the oldest record that no longer reports, or else is refused.
 * M3  A record ends a day after its report. Records carry ages, so no wall clock matters. */
#ifndef REQUEST_MOUNT_TABLE_H
#define REQUEST_MOUNT_TABLE_H

#include "base/mem.h"
#include "wire/mount_record.h"

enum {
    MOUNT_TABLE_USER_RECORDS = 1024, /* about 3 MiB with the longest texts and lists */
    MOUNT_TABLE_KEEP_MS = 24 * 3600 * 1000,
};

/* A zeroed struct is an empty table. */
struct mount_table {
    struct mount_owner *owners; /* a list, with one item for each user who has records */
};

/* Numbers of mounts. */
struct mount_counts {
    uint64_t unstored, rescued, silent, stopped, fencing;
};

void mount_table_fini(struct mount_table *table);
/* Copies the record, unless the table has a newer one. Returns 0, ERR_BAD_REQUEST, ERR_LIMIT (M2)
 * or ERR_NO_MEMORY. `gate` may be NULL. */
int mount_table_merge(struct mount_table *table, const MountRecord *record, uint64_t now_us,
                      struct mem_gate *gate);
/* In both, a `user` of NULL means all users. The first returns whether it has dropped a record. */
bool mount_table_forget(struct mount_table *table, const char *user, uint64_t id);
/* Visits records and tombstones until `visit` returns false. Returns whether it has visited all. */
bool mount_table_visit(struct mount_table *table, const char *user, uint64_t now_us,
                       bool (*visit)(void *arg, MountRecord *record), void *arg);
/* Removes what has expired, drops what has been remounted, and counts the rest. */
struct mount_counts mount_table_tend(struct mount_table *table, uint64_t now_us);

#endif
