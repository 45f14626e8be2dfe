/* The record of removed users, which keeps their certificates from working for a later user of the
 * same name (base/issuance.h).
 *
 * The record is part of the list of users, so backups carry it. A name that is not in use has the
 * time of its latest removal in Users.removed. When the name is used again, that time moves to the
 * new user's follows_us. Clients of any release send whole lists, so the node derives the record
 * from the list that it replaces (request/verb_users.c).
 *
 * Invariants:
 *
 *   U1  The time of a name never decreases, whatever list a client sends. A client can raise it,
 *       which is how a restore brings the record of another cluster.
 *   U2  Each removal raises the time of its name.
 *   U3  Users.removed has at most REMOVED_USERS_MAX entries. The oldest ones are merged into
 *       Users.forgotten_us, which counts as the latest removal of every name without an entry.
 *
 * This module does no I/O and reads no clock. */
#ifndef CLUSTER_REMOVED_USERS_H
#define CLUSTER_REMOVED_USERS_H

#include "cluster/rights.h"

enum { REMOVED_USERS_MAX = 1024 }; /* at most 80 KiB of the list's 512 */

/* Returns the time of the latest removal of a user with this name, or 0. */
uint64_t removed_users_last_us(const struct rights *rights, const char *name);

/* Returns whether removals of this name are recorded. The user anonymous needs no credentials. */
bool removed_users_covers(const char *name);

/* Returns whether the list records any removal. Such a list needs LEVEL_0_8. */
bool removed_users_are_recorded(const struct rights *rights);

/* Appends the packed list `new`, with the record that it must have to replace `old`, and without
 * the ticket secret. `old` may be NULL. */
void removed_users_pack(const struct rights *old, const struct rights *new, uint64_t now_us,
                        struct buf *out);

/* Appends the packed list `present`, with the removals that `saved` records for names which are not
 * in use. Returns false, and appends nothing, if that would add none. */
bool removed_users_merge(const struct rights *present, const struct rights *saved, struct buf *out);

/* Returns whether two packed lists are equal but for their records. */
bool removed_users_is_same_list(struct span one, struct span other);

#endif
