/* Passes the changes of a watch to a mirror, and reads from the cluster what a change lacks.
 *
 * A change has no value if that is large, belongs to a hard link, or has been replaced. The feed
 * then reads the key's current value, which can be newer than the change. It skips the changes in
 * between when they arrive. So a file never goes back, and many appends to a large file cost one
 * copy.
 *
 * Changes of different keys arrive in any order, so a file can come before the marker that makes
 * its directory private. The feed therefore reads the markers above a file before the mirror gets
 * it. Each is read once for a batch of changes (client_watch_batch), so a burst costs few reads. */
#ifndef TOOLS_MIRROR_FEED_H
#define TOOLS_MIRROR_FEED_H

#include "base/bytes.h"
#include "base/hashtab.h"
#include "tools/transfer/mirror.h"

/* Lasts for one watch. The caller sets the first members, and zeroes the others. */
struct mirror_feed {
    struct cairn *cairn;
    struct mirror *mirror;
    struct span prefix;
    int status;           /* after a failure: the cluster's error, or 0 if it was a local one */
    uint64_t unreadable;  /* counts the values that are damaged on the nodes; each is reported */
    struct hashtab ahead; /* hash of a key → the version that was read before its change arrived */
    uint64_t batch;
    struct hashtab checked; /* hashes of the markers that were read for that batch */
    size_t denied_size;     /* see privacy_read_above */
};

void mirror_feed_fini(struct mirror_feed *feed);

/* Tells the mirror whom the directories above the prefix keep out. The watch does not cover them.
 * Returns 0 or a status. */
int mirror_feed_check_above(struct mirror_feed *feed, uint32_t timeout_ms);

/* Both return as mirror_put does, but do not print the error in feed->status. They set *version to
 * the version that the mirror now has, or to 0.
 *
 * mirror_feed_change takes any change with a key. mirror_feed_read copies a key's current value. */
int mirror_feed_change(struct mirror_feed *feed, const struct cairn_change *change,
                       const struct cairn_watch *watch, uint64_t *version);
int mirror_feed_read(struct mirror_feed *feed, struct span key, uint64_t *version);

#endif
