/* Brings a large value into the cluster ahead of the transaction that writes it.
 *
 * A transaction cannot carry chunks, but it can move a reference from one key to another. So the
 * value is stored under a temporary key below INTERNAL_UPLOAD. Like a lock table, it is a directory
 * marker that mounts, SQL and history leave out. The key is in the partition of the final one. Both
 * halves of the move then reach a node together even if the transaction is staged, and the node can
 * check them for any user.
 *
 * The temporary key is .cairn-locks/upload-RANDOM/KEY/, where KEY names the final key for quotas. A
 * failed transaction deletes its uploads, and they expire after six hours if the client dies.
 * Exports and backups leave the key out, but a scan or watch of all keys shows it.
 *
 * Invariants
 * P1  The temporary key has a TTL from its first write on, so it goes away if the client dies.
 * P2  The reference is that of the version which this upload has stored. */
#ifndef CLIENT_UPLOAD_H
#define CLIENT_UPLOAD_H

#include "base/bytes.h"
#include "client/core.h"

struct upload;

struct upload_options {
    struct span key;     /* the final key; borrowed until `done` */
    struct span value;   /* more than core->chunk_bytes; borrowed until `done` */
    bool is_reference;   /* `value` refers to a stored value, which is copied */
    uint64_t fed_size;   /* if not 0, `value` is empty, and upload_feed supplies so many bytes */
    bool follows_link;   /* if `key` is a hard link, the final key is that of its inode */
    uint32_t timeout_ms; /* of each request; 0: the handle's */
    void (*progress)(void *arg, uint64_t bytes); /* so many more were taken; may be NULL */
    void (*hungry)(void *arg);                   /* with fed_size: it waits for upload_feed */
    void (*done)(void *arg, int status);         /* never gets ERR_UNKNOWN_OUTCOME */
    void *arg;
};

/* If this returns 0, `done` is called once, from a later step, and may free the upload. */
int upload_start(struct core *core, const struct upload_options *options, struct upload **out);
/* How many bytes of the value it has taken. */
uint64_t upload_offset(const struct upload *upload);
/* Gives a hungry upload its next bytes, or with NULL a hole of that size. They are borrowed until
 * it is hungry again. This may call `hungry` or `done`. */
void upload_feed(struct upload *upload, const void *bytes, size_t size);
/* Whether the value is stored, has not been moved, and is far from expiring. */
bool upload_is_ready(const struct upload *upload);
/* Whether options.key was followed to a linked inode. */
bool upload_is_for_link(const struct upload *upload);
/* The temporary key and its value, borrowed. The upload must have succeeded. */
struct span upload_key(const struct upload *upload);
struct span upload_reference(const struct upload *upload);
/* Call this when the transaction has committed. */
void upload_mark_moved(struct upload *upload);
/* Ends the upload's requests. No callback follows. */
void upload_stop(struct upload *upload);
/* Returns whether the temporary key may be stored. The caller must then send the delete *out, which
 * borrows from the upload. */
bool upload_take_delete(struct upload *upload, struct cairn_request *out);
/* Stops the upload and deletes what it has stored. Returns false if there is nothing to wait for.
 * Otherwise `done` is called from a later step. A transaction with an unknown outcome has either
 * moved the value by then, or fails. */
bool upload_discard(struct upload *upload, void (*done)(void *arg), void *arg);
/* May be called at any time. It discards the upload without waiting. Accepts NULL. */
void upload_free(struct upload *upload);

#endif
