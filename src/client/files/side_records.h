/* Removes the side records of deleted files: the list of extended attributes, and the lock table
 * whose key is derived from the list's (base/internal_key.h).
 *
 * Every interface gets here through an ordinary delete. A node refuses the first attempt if the key
 * has a list (request/files/xattr_guard.h). names.c for single deletes and txn/txn_xattrs.c for
 * transactions then read the list's number, which also yields its ticket, and repeat the write.
 * Only the mount chooses the time itself, because an open file outlives its name.
 *
 * Failures are not reported: the file is gone, and an unreachable record only takes space.
 *
 * Invariants
 * R1  A list is removed only after the write that detached it is known to have committed.
 * R2  A lock table is removed only if all sessions in it have ended. A live mount may have the
 *     deleted file open, and removes the table with its last lock. */
#ifndef CLIENT_SIDE_RECORDS_H
#define CLIENT_SIDE_RECORDS_H

#include "client/core.h"

struct side_records;

/* Returns the number of the record's attribute list, or 0 if it has none. */
uint32_t side_records_number(const struct cairn_meta *meta);

/* Starts removing the records with these numbers. The numbers and the claim are copied. The removal
 * frees itself in a later step, and then calls `done` unless that is NULL. Returns NULL, and does
 * not call back, if `count` is 0 or there is no memory. */
struct side_records *side_records_remove(struct core *core, const uint32_t *numbers, size_t count,
                                         const char *claim, void (*done)(void *arg), void *arg,
                                         uint64_t now_us);
/* Lets the removal continue without its callback. Accepts NULL. */
void side_records_detach(struct side_records *removal);

#endif
