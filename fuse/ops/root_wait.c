/* See root_wait.h. */
#include "root_wait.h"

#include <errno.h>

#include "fuse/inode/known.h"
#include "fuse/sys/host.h"

enum {
    WAIT_US = 2000 * 1000,
    WAIT_PART = 5, /* of the mount's timeout; a lookup that follows takes the other four */
    SILENT_WAIT_US = 100 * 1000,
    SILENT_US = 10 * 1000 * 1000,
};

/* The kernel checks permissions with these attributes, so they must not be invented. */
static bool is_known_root(const struct mount *mount, const struct inode *inode)
{
    return inode->number == INODE_ROOT && (inode->noted_us != 0 || mount_is_top(mount, inode));
}

static bool was_silent(const struct op *op)
{
    return op->started_us < op->mount->outage.root_silent_until_us;
}

void root_wait_limit(struct op *op, const struct inode *inode)
{
    if (is_known_root(op->mount, inode)) {
        uint64_t wait_us = was_silent(op) ? SILENT_WAIT_US : WAIT_US;
        uint64_t part_us = (uint64_t)op->mount->timeout_ms * 1000 / WAIT_PART;
        op_set_limit(op, part_us < wait_us ? part_us : wait_us);
    }
}

bool root_wait_has_failed(struct op *op, int error)
{
    if (!op->has_limit || error == 0 || (error != EIO && !op->is_expired)) {
        return false;
    }
    if (!was_silent(op)) {
        op->mount->outage.root_silent_until_us = clock_now_us() + SILENT_US;
    }
    return true;
}
