/* See source_attributes.h. The limits are those of fuse/ops/xattr.c and fuse/inode/meta.c. */
#include "tools/import/source_attributes.h"

#include <errno.h>
#include <linux/limits.h>
#include <stdlib.h>
#include <sys/xattr.h>

#include "base/mem.h"
#include "fsformat/xattr_list.h"
#include "tools/import/source_acl.h"

enum { SHOWN_BYTES = 300 };
static const int64_t TIME_S_MAX = ((int64_t)1 << 58) / 1000000; /* about 9,000 years from 1970 */

static bool has_prefix(const char *name, const char *prefix)
{
    return strncmp(name, prefix, strlen(prefix)) == 0;
}

static void add_xattr(const struct source_file *file, struct misfits *misfits, const char *name,
                      struct span value, struct buf *xattrs)
{
    char shown[SHOWN_BYTES];
    size_t size;
    uint8_t *item = xattr_list_set((const uint8_t *)"", 0, name, value.data, value.size, &size);
    const char *problem = !has_prefix(name, "user.")        ? "only user.* can be stored"
                          : has_prefix(name, "user.cairn.") ? "the name is reserved"
                          : xattrs->size + size > XATTR_LIST_BYTES_MAX
                              ? "a file's attributes are limited to 256 KiB"
                              : NULL;
    if (problem) {
        misfits_add(misfits, MISFIT_ATTRIBUTE, span_of_string(file->path),
                    "extended attribute %s: %s",
                    ctl_escape(name, strlen(name), shown, sizeof shown), problem);
    } else {
        buf_append(xattrs, item, size);
    }
    free(item);
}

/* Returns false with errno. */
static bool read_xattrs(const struct source_file *file, struct misfits *misfits, uint32_t *mode,
                        struct buf *xattrs)
{
    char *names = mem_alloc(XATTR_LIST_MAX + XATTR_SIZE_MAX), *value = names + XATTR_LIST_MAX;
    ssize_t size = file->fd >= 0 ? flistxattr(file->fd, names, XATTR_LIST_MAX)
                                 : llistxattr(file->path, names, XATTR_LIST_MAX);
    int error = size >= 0 || errno == ENOTSUP ? 0 : errno;
    bool has_acl = false;
    for (ssize_t at = 0; at < size && error == 0; at += (ssize_t)strlen(names + at) + 1) {
        const char *name = names + at;
        if (strcmp(name, "security.selinux") == 0) { /* a mount gets its label from its host */
            continue;
        }
        ssize_t got = file->fd >= 0 ? fgetxattr(file->fd, name, value, XATTR_SIZE_MAX)
                                    : lgetxattr(file->path, name, value, XATTR_SIZE_MAX);
        if (got < 0) {
            error = errno == ENODATA || errno == ENOTSUP ? 0 : errno;
        } else if (source_acl_is_named(name)) {
            has_acl |= source_acl_narrow(name, span_of(value, (size_t)got), mode);
        } else {
            add_xattr(file, misfits, name, span_of(value, (size_t)got), xattrs);
        }
    }
    mem_free(names);
    if (has_acl && error == 0) {
        misfits_add(misfits, MISFIT_ACL, span_of_string(file->path),
                    "it has an access control list; without it, the mode is %04o", *mode & 07777);
    }
    errno = error;
    return error == 0;
}

/* 0 would mean the time of the write, so the epoch is stored as 1. */
static uint64_t read_time(const struct source_file *file, struct misfits *misfits)
{
    struct timespec time = file->stat.st_mtim;
    if (time.tv_sec >= TIME_S_MAX || time.tv_sec <= -TIME_S_MAX) {
        misfits_add(misfits, MISFIT_ATTRIBUTE, span_of_string(file->path),
                    "its modification time is more than 9,000 years from 1970");
        return 0;
    }
    int64_t us = time.tv_sec * 1000000 + time.tv_nsec / 1000;
    return us != 0 ? (uint64_t)us : 1;
}

bool source_attributes_read(const struct source_file *file, struct misfits *misfits,
                            struct cairn_attributes *out, struct buf *xattrs)
{
    mode_t mode = file->stat.st_mode;
    *out = (struct cairn_attributes){
        .mask =
            CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID | CAIRN_ATTR_MTIME | CAIRN_ATTR_FLAGS,
        .mode = S_ISREG(mode) || S_ISDIR(mode) ? mode & 07777 : mode,
        .uid = file->stat.st_uid,
        .gid = file->stat.st_gid,
        .flags = S_ISDIR(mode) ? CAIRN_FLAG_DIRECTORY : 0,
        .mtime_us = read_time(file, misfits),
    };
    buf_clear(xattrs);
    uint32_t narrowed = out->mode;
    bool is_read = read_xattrs(file, misfits, &narrowed, xattrs);
    out->mode = (uint16_t)narrowed;
    if (is_read) {
        return true;
    }
    misfits_add(misfits, MISFIT_UNREADABLE, span_of_string(file->path),
                "cannot read its extended attributes: %s", strerror(errno));
    return false;
}
