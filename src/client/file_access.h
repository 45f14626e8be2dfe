/* Hints from a mount to the client library. They let the nodes authorize access to a file's
 * internal records by the grants on the file's name (client/files/ticket_cache.c).
 * base/internal_key.h defines the terms. The functions from file_access_separate_links on are
 * no hints. Not part of the public interface.
 *
 * A file's internal records are its linked inode, extended attributes and lock table. Its *lock
 * place* is the key that identifies it for locking, and a *ticket* is a node's signed permission
 * for one such record. The calls only update the handle's memory, keep no pointer to their
 * arguments, and report no error. If a hint is missing, a node may deny a later request for the
 * record. */
#ifndef CLIENT_FILE_ACCESS_H
#define CLIENT_FILE_ACCESS_H

#include "client/cairn.h"

/* Call this before the lock table that is derived from this lock place is used. */
void file_access_note_lock_place(struct cairn *cairn, const void *place, size_t place_size);

/* The handle forgets the tickets that are not used for ten minutes. Call this at least every
 * FILE_ACCESS_KEEP_US for each internal key that may be needed without another lookup. */
enum { FILE_ACCESS_KEEP_US = 60 * 1000 * 1000 };
void file_access_keep(struct cairn *cairn, const void *key, size_t key_size);

/* Call this right after submitting a put with CAIRN_IF_VERSION whose value is that version's value
 * and `appended` more bytes. Only those are then sent. The put stays whole if the key is internal,
 * or turns out to be a hard link. A wrong claim stores a wrong value. */
void file_access_note_append(struct cairn *cairn, uint64_t request, size_t appended);

/* Call this right after submitting a get whose value probably has this size. A large value is then
 * read over the connection for bulk data (transport/bulk.c). A wrong size affects only speed. */
void file_access_note_size(struct cairn *cairn, uint64_t request, uint64_t value_size);

/* Returns how long ago the handle's bulk data last moved in either direction, or UINT64_MAX if it
 * never has. Small requests do not count, nor do large ones that are refused at once. */
uint64_t file_access_idle_us(const struct cairn *cairn);

/* From now on, a version that the handle reads through a hard link has an offset, so that it never
 * matches another file that takes the key (base/name.h). Such versions must not be shown to users.
 * The handle's deletes also leave side records to file_access_remove, and its watches report a
 * hard link's own record. */
void file_access_separate_links(struct cairn *cairn);

/* From now on, the handle's results have the stamps of their records (files/record_stamp.h). */
void file_access_show_stamps(struct cairn *cairn);
/* Returns whether the cluster is known to store stamps. It does not block. */
bool file_access_has_stamps(const struct cairn *cairn);
/* Returns random counters, for a put that does not know the record that it replaces. */
uint32_t file_access_new_stamp(struct cairn *cairn);

/* From now on, a change of attributes alone calls `outdated` instead of dropping the entry. The
 * entry is invalid until it is filled again, but its name still leads to the same file, and any
 * other change still drops it. The callback must not forget entries. */
void file_access_keep_names(struct cairn_keep *keep,
                            void (*outdated)(void *arg, struct cairn_kept *kept, bool is_own));

/* From now on, calls `changed` when a recall adds a name that was last read as absent, or removes
 * one that was last read as present. The write may still be refused. The callback can also come
 * from cairn_keep_fill and cairn_keep_complete, and must not use `keep`. */
void file_access_report_names(struct cairn_keep *keep,
                              void (*changed)(void *arg, const void *name, size_t size));

/* Like cairn_keep_acquire, for the lookup of one name. That takes the lease on the name's
 * directory, unless many others use that directory. It then takes a lease on the name alone, which
 * suffices for a directory with a marker. `is_directory`: the name was one lately. Call it again
 * after `done`, because the first lease may have been refused. */
int file_access_acquire_name(struct cairn_keep *keep, const void *name, size_t name_size,
                             bool is_directory, void (*done)(void *arg), void *arg);
/* Asks for the lease that such a lookup in this directory would take first, and does not wait. */
void file_access_acquire_ahead(struct cairn_keep *keep, const void *directory, size_t size);
/* Returns whether a lease covers a read of the key, for an entry that does not depend on keys below
 * it. If none does, it asks for the lease on the key's directory, or on its name if that directory
 * was contended, and does not wait. */
bool file_access_acquire_key(struct cairn_keep *keep, const void *key, size_t key_size);
/* Counts reads of the name that a lease has saved, or would have saved if it were held. The lease
 * on its directory is not returned as contended while these outnumber its recalls, unless those
 * make writers wait for more than 80 ms in a second. */
void file_access_note_hits(struct cairn_keep *keep, const void *name, size_t name_size,
                           uint32_t count);

/* Removes the extended attributes and dead locks of a file that has no name and is no longer open
 * (files/side_records.h). Unlike the hints, it sends requests, from the next step on. */
void file_access_remove(struct cairn *cairn, const struct cairn_meta *file, const char *claim);

/* Returns whether the cluster is known to be a standby, which refuses writes. It does not block. */
bool file_access_is_standby(const struct cairn *cairn);

/* The condition of a SETATTR in a transaction that gives the file `id` its first number of extended
 * attributes (BATCH_IF_UNNUMBERED). */
#define FILE_ACCESS_IF_UNNUMBERED ((enum cairn_condition)8)

/* The condition of a CAIRN_PUT whose value is a patch (base/patch.h) of the value that has the
 * request's `version`. In all else the put behaves like one of the whole new value with
 * CAIRN_IF_VERSION. It cannot be part of a transaction or of cairn_content_submit.
 *
 * Submitting fails with CAIRN_USAGE if the patch is malformed, and with CAIRN_VALUE_TOO_LARGE if
 * it takes more than 8 MiB. The put ends with CAIRN_UNSUPPORTED if that version is stored in
 * chunks, or if the value would grow by more bytes than the patch has. Nothing was applied then,
 * and the caller can put the whole value. */
#define FILE_ACCESS_PATCH ((enum cairn_condition)9)

/* Returns the bits of QUOTA_MARKED (base/quota.h) that apply to the key, as of the last renewal of
 * a cache lease. It does not block, and returns 0 for a handle without leases. */
unsigned file_access_exceeded_quotas(const struct cairn *cairn, const void *key, size_t key_size);

/* Writes the id of the handle's cluster in hexadecimal, or "" if no node has answered yet. */
enum { FILE_ACCESS_CLUSTER_BYTES = 33 };
void file_access_cluster(const struct cairn *cairn, char out[FILE_ACCESS_CLUSTER_BYTES]);

/* Makes a new handle refuse the nodes of any other cluster than this one. */
void file_access_expect_cluster(struct cairn *cairn, const char id[FILE_ACCESS_CLUSTER_BYTES]);

#endif
