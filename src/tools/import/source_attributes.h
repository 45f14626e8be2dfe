/* Converts the metadata of a local file into the form in which a mount stores it, and reports what
 * does not fit. */
#ifndef TOOLS_SOURCE_ATTRIBUTES_H
#define TOOLS_SOURCE_ATTRIBUTES_H

#include <sys/stat.h>

#include "tools/import/misfits.h"

struct source_file {
    const char *path; /* as the user would write it */
    struct stat stat;
    int fd; /* -1 unless it is an open regular file or directory */
};

/* Sets *out, and replaces `xattrs` with the packed list of extended attributes (xattr_list.h).
 * Returns false, after reporting a misfit, if those cannot be read. The file must then be left out,
 * because it may have an ACL. */
bool source_attributes_read(const struct source_file *file, struct misfits *misfits,
                            struct cairn_attributes *out, struct buf *xattrs);

#endif
