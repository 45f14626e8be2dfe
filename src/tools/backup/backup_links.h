/* An index of the records in a backup that other keys refer to: the linked inodes of hard links
 * (backup_layer.h), and extended attributes (transfer/xattrs.h). Both are called contents here.
 *
 * A restore needs a content when it reaches a key that refers to it, which is not in key order.
 * It therefore calls backup_links_open first, and then backup_links_find and backup_links_read for
 * such keys. `cairn verify` uses the index to find missing or damaged contents. The index holds
 * positions and no values, and the pointers that it returns are valid until backup_links_fini. */
#ifndef TOOLS_BACKUP_LINKS_H
#define TOOLS_BACKUP_LINKS_H

#include "tools/backup/backup_walk.h"

struct backup_content {
    uint64_t number; /* the number by which keys refer to it */
    struct backup_mark mark;
    uint32_t names; /* of an inode: its hard links that match the prefix */
    bool has_failed; /* a restore could not read it */
};

struct backup_contents {
    struct backup_content *items; /* sorted by number */
    size_t count;
};

struct backup_links {
    struct backup_walk walk;
    struct backup_contents files, xattrs;
};

/* Builds the index for the backup at set->layers[last], and counts the hard links that start with
 * the prefix. Returns ERR_CORRUPT if a link has no inode, unless the set accepts damage. Call
 * backup_links_fini even after an error. */
int backup_links_open(struct backup_links *links, const struct backup_set *set, size_t last,
                      struct span prefix, struct err *err);
/* Returns the inode of a hard link, or NULL if it is missing. */
struct backup_content *backup_links_find(const struct backup_links *links,
                                         const struct cairn_meta *name);
/* Returns the extended attributes with this xattr_id, or NULL if there are none. */
struct backup_content *backup_links_find_xattrs(const struct backup_links *links, uint32_t id);
/* Reads the record of extended attributes, which is borrowed until the next call, and appends its
 * value to `value`. */
int backup_links_read(struct backup_links *links, const struct backup_content *content,
                      struct layer_record *record, struct buf *value, struct err *err);
void backup_links_fini(struct backup_links *links);

#endif
