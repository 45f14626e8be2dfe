/* STATFS: the space and the keys of the whole cluster, or those of the path's quota. The figures are
 * reused for a second. It never fails, because tools that walk all mounts would stop: if no node
 * answers in time, it repeats the last figures, or zeroes.
 *
 * Only umount(8) gets an error. Given an absolute path, it takes the mount's type from statfs, which
 * says "fuse", and so would not run umount.fuse.cairn. After an error it reads the mount table. An
 * entry in /run/mount/utab has that effect too, but bind mounts and users' mounts cannot have ours. */
#include <errno.h>

#include "base/quota.h"
#include "client/capacity.h"
#include "fuse/file/room.h"
#include "fuse/sys/caller.h"
#include "handlers.h"

enum {
    BLOCK_BYTES = 4096,
    KEY_BYTES = 256, /* the space that an empty file is assumed to take */
};

struct statfs_op {
    struct op op;
    bool has_key;
    struct mapping_target target;
};

struct room {
    uint64_t used, free;
    uint64_t left; /* under the quota that `used` belongs to; QUOTA_NONE if there is none */
};

/* The quota with the least room is shown. The cluster may have still less. */
static void limit(struct room *room, uint64_t used, uint64_t max)
{
    uint64_t left = max > used ? max - used : 0;
    if (max != QUOTA_NONE && left <= room->left) {
        *room = (struct room){ max - left, left < room->free ? left : room->free, left };
    }
}

static void reply(struct op *op, int error)
{
    const struct statfs_op *self = OP_STATE(struct statfs_op, op);
    const struct client_capacity *capacity = &op->mount->capacity;
    struct room bytes = { capacity->used_bytes, capacity->free_bytes, QUOTA_NONE };
    struct room keys = { capacity->keys, capacity->free_bytes / KEY_BYTES, QUOTA_NONE };
    struct reader quotas = reader_of(buf_span(&op->mount->quotas));
    for (struct quota quota; self->has_key && quota_next(&quotas, &quota);) {
        if (span_has_prefix(span_of(self->target.key, self->target.key_size), quota.prefix)) {
            limit(&bytes, quota.used_bytes, quota.max_bytes);
            limit(&keys, quota.used_keys, quota.max_keys);
        }
    }
    struct statvfs space = {
        .f_bsize = BLOCK_BYTES,
        .f_frsize = BLOCK_BYTES,
        .f_blocks = (bytes.used + bytes.free) / BLOCK_BYTES,
        .f_bfree = bytes.free / BLOCK_BYTES,
        .f_bavail = bytes.free / BLOCK_BYTES,
        .f_files = keys.used + keys.free,
        .f_ffree = keys.free,
        .f_namemax = MAPPING_NAME_MAX,
    };
    fuse_reply_statfs(op->request, &space);
    op_free(op);
}

void ops_statfs(fuse_req_t request, fuse_ino_t number)
{
    if (caller_is_umount(fuse_req_ctx(request)->pid)) {
        fuse_reply_err(request, EOPNOTSUPP);
        return;
    }
    struct statfs_op *self = OP_START(struct statfs_op, request, NULL);
    struct op *op = &self->op;
    struct mount *mount = op->mount;
    const struct knode *knode = knode_find(mount, number);
    self->has_key = knode != NULL && inode_key(&mount->inodes, knode->inode, &self->target) == 0;
    room_refresh(mount);
    if (mount->is_fetching_capacity) {
        op_queue_wait(op, &mount->capacity_waiters, OP_UNTIL_DEADLINE, reply);
    } else {
        reply(op, 0);
    }
}
