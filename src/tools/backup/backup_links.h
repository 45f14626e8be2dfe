/* What keys of a moment of a backup share, or have elsewhere: the contents of files with several names (backup_layer.h), and extended attributes (xattrs.h). */
#ifndef TOOLS_BACKUP_LINKS_H
#define TOOLS_BACKUP_LINKS_H

#include "tools/backup/backup_set.h"

struct backup_content {
    uint64_t number; /* by which keys mean it */
    uint64_t at;     /* for backup_walk_return */
    uint32_t layer;
    uint32_t names; /* of a file: those that were asked for */
    bool is_stored; /* the caller's */
};

struct backup_contents {
    struct backup_content *items; /* by number */
    size_t count;
};

struct backup_links {
    struct backup_walk walk;
    struct backup_contents files, xattrs;
};

/* Goes over all keys, and counts the names that begin with the prefix. ERR_CORRUPT: there is a name without a content. Call backup_links_fini also after an
 * error. */
int backup_links_open(struct backup_links *links, const struct backup_set *set, size_t last,
                      struct span prefix, struct err *err);
/* That of a name; NULL: there is none. */
struct backup_content *backup_links_find(const struct backup_links *links,
                                         const struct cairn_meta *name);
/* Extended attributes, by xattr_id of whose they are; NULL: there are none. */
struct backup_content *backup_links_find_xattrs(const struct backup_links *links, uint32_t id);
/* Its record, borrowed until the next call; the value is appended. */
int backup_links_read(struct backup_links *links, const struct backup_content *content,
                      struct layer_record *record, struct buf *value, struct err *err);
void backup_links_fini(struct backup_links *links);

#endif
