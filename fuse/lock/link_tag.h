/* Tells the hard link through which a mount owns a file from the file's other links. */
#ifndef FUSE_LINK_TAG_H
#define FUSE_LINK_TAG_H

#include "base/bytes.h"
#include "fuse/inode/inode.h"
#include "lock_table.h"

struct mount;

/* The two tags that an owner can have for one name. 0: unknown. */
struct link_tags {
    uint16_t by_id, by_key;
};

/* `directory` is the marker of the key's directory, or NULL. */
struct link_tags link_tags_of_key(struct span key, const struct cairn_meta *directory);
/* The `owner` for the mount's own locks on behalf of this open file. */
uint64_t link_tag_make_owner(struct mount *mount, const struct inode *file);
/* Whether the lock's holder certainly uses the file under another name. */
bool link_tag_differs(const struct lock *lock, struct link_tags tags);

#endif
