/* READLINK. If the link is gone, the caller gets the target that its lookup has read. */
#include <errno.h>
#include <limits.h>
#include <string.h>

#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/names/name_cache.h"
#include "fuse/names/refresh.h"
#include "fuse/op/errors.h"
#include "handlers.h"
#include "refusal.h"

enum { REFRESHES_MAX = 32 }; /* of a link that keeps being replaced */

struct readlink {
    struct op op;
    struct knode *knode;
    struct refresh refresh;
    unsigned refreshes;
};

static void readlink_reply(struct op *op, const void *value, size_t size)
{
    char target[PATH_MAX];
    if (size >= sizeof target) {
        op_fail(op, ENAMETOOLONG);
        return;
    }
    memcpy(target, value, size);
    target[size] = 0;
    refusal_note_symlink(op->mount, OP_STATE(struct readlink, op)->knode, target);
    fuse_reply_readlink(op->request, target);
    op_free(op);
}

/* A link that the kernel has only from a listing was never read. */
static void readlink_lost(struct op *op)
{
    struct knode *knode = OP_STATE(struct readlink, op)->knode;
    if (knode->inode->target != NULL) {
        readlink_reply(op, knode->inode->target, strlen(knode->inode->target));
    } else {
        op_refuse(op, knode);
    }
}

static void readlink_read(struct op *op, int error);

static void readlink_answered(struct op *op, struct cairn_result *result)
{
    struct readlink *self = OP_STATE(struct readlink, op);
    if (result->status != 0 && result->status != CAIRN_NOT_FOUND) {
        op_fail(op, data_errno(result->status));
    } else if (result->status == 0 && S_ISLNK(meta_type(&result->meta)) &&
               inode_is_file(&op->mount->inodes, self->refresh.inode, &result->meta)) {
        readlink_reply(op, result->value, result->value_size);
    } else if (self->refreshes++ == REFRESHES_MAX) {
        readlink_lost(op);
    } else {
        op_refresh_inode(op, &self->refresh, readlink_read);
    }
}

static void readlink_read(struct op *op, int error)
{
    const struct inode *inode = OP_STATE(struct readlink, op)->refresh.inode;
    struct cache *cache = op->mount->cache;
    struct mapping_target target;
    error = error != 0 ? error : inode_key(&op->mount->inodes, inode, &target);
    if (error == ENOENT || error == ESTALE) {
        readlink_lost(op);
        return;
    }
    if (op_failed(op, error)) {
        return;
    }
    const struct cairn_meta *cached = cache_record(cache, target.key, target.key_size);
    if (cached != NULL && inode_is_file(&op->mount->inodes, inode, cached)) {
        size_t size = cached->size;
        const void *value = cache_value(cache, target.key, target.key_size, cached->version);
        if (value != NULL) {
            readlink_reply(op, value, size);
            return;
        }
    }
    struct cairn_request get = { .verb = CAIRN_GET,
                                 .key = target.key,
                                 .key_size = target.key_size };
    op_request(op, &get, readlink_answered);
}

void ops_readlink(fuse_req_t request, fuse_ino_t number)
{
    struct knode *knode = mount_knode(request, number);
    if (knode == NULL) {
        return;
    }
    struct readlink *self = OP_START(struct readlink, request, NULL);
    struct inode *inode = knode->inode;
    self->knode = knode;
    self->refresh.inode = inode;
    /* A change of the link waits for its name to expire, so the last lookup is still valid. */
    if (inode_has_current_target(inode)) {
        readlink_reply(&self->op, inode->target, strlen(inode->target));
    } else {
        readlink_read(&self->op, 0);
    }
}
