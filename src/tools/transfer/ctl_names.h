/* Creates and replaces hard links in bulk, for the loader (ctl_load.h). In identifiers, a "name" is
 * a hard link and a "content" is its linked inode.
 *
 * A linked inode is the hidden record that holds the value and attributes which a file's links
 * share. Its link count must always equal the number of links, so ctl_load.c calls names_put for
 * every key that is or becomes a link. The transaction is applied completely or not at all.
 * names_put borrows its arguments and does not retry; the loader looks the keys up again and
 * repeats the call. */
#ifndef TOOLS_CTL_NAMES_H
#define TOOLS_CTL_NAMES_H

#include <limits.h>

#include "tools/cli/ctl_batch.h"

/* A file that would be replaced is locked. names_put has printed the error. */
enum { NAMES_LOCKED = INT_MAX };
/* In the mask of a put's attributes: the key loses the mode and the owner that the put lacks. */
enum { NAMES_REPLACES = 1 << 15 };

/* Writes the keys in one transaction that also updates the link count of each affected inode.
 *
 *   puts      each key at most once. A put with attributes.form CAIRN_NAME creates a hard link;
 *             its uid and gid hold the inode number, as in a link's record
 *   there     each key's current metadata, from CAIRN_GET_META with that form; version 0 if absent
 *   contents  the puts that create inodes; an inode is written together with its first link
 *   release   NULL, or the delete of a temporary key with a large value (record_move_delete). The
 *             put or content that has the same `value` pointer takes over that value
 *
 * Returns 0, NAMES_LOCKED or a status. CAIRN_ABORTED means that a key has changed since `there` was
 * read. */
int names_put(struct ctl *ctl, const struct cairn_request *puts, const struct cairn_meta *there,
              size_t count, const struct batch *contents, const struct cairn_request *release);

#endif
