/* cairn_type of cairn.h: the file type of a record, as the mount shows it.
 *
 * The command line and the HTTP gateway print it. The result is a string constant; a record with no
 * mode or an unknown type is a "file". */
#include <sys/stat.h>

#include "client/cairn.h"

const char *cairn_type(const struct cairn_meta *meta)
{
    const struct cairn_attributes *attributes = &meta->attributes;
    if ((attributes->mask & CAIRN_ATTR_FLAGS) && (attributes->flags & CAIRN_FLAG_DIRECTORY)) {
        return "directory";
    }
    switch (attributes->mask & CAIRN_ATTR_MODE ? attributes->mode & S_IFMT : 0) {
    case S_IFLNK:
        return "symlink";
    case S_IFIFO:
        return "fifo";
    case S_IFSOCK:
        return "socket";
    case S_IFCHR:
        return "character device";
    case S_IFBLK:
        return "block device";
    default:
        return "file";
    }
}
