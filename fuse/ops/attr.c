/* GETATTR, SETATTR and READLINK. Open files may differ from their records, and answer themselves. */
#include <errno.h>
#include <limits.h>
#include <string.h>

#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/names/name_cache.h"
#include "fuse/names/refresh.h"
#include "fuse/op/errors.h"
#include "handlers.h"
#include "open_files.h"
#include "reply.h"
#include "spare_value.h"
#include "stand_in.h"

enum { REFRESHES_MAX = 32 }; /* of a symbolic link that keeps being replaced */

struct attr {
    struct op op;
    struct refresh refresh;
    unsigned refreshes;
};

static struct attr *attr_start(fuse_req_t request, struct inode *inode)
{
    struct attr *self = OP_START(struct attr, request, NULL);
    self->refresh.inode = inode;
    return self;
}

/* A file that has gone since the lookup is described as it was, as on a disk. */
static bool attr_failed(struct attr *self, int error)
{
    bool has_failed =
        self->refresh.is_refused || (error != 0 && error != ENOENT && error != ESTALE);
    if (has_failed) {
        op_fail(&self->op, error);
    }
    return has_failed;
}

static void getattr_refreshed(struct op *op, int error)
{
    struct attr *self = OP_STATE(struct attr, op);
    struct inode *inode = self->refresh.inode;
    if (!attr_failed(self, error)) {
        (error == 0 ? reply_getattr : reply_attr)(op, inode, inode->has_meta ? &inode->meta : NULL);
    }
}

static void getattr_refresh(struct op *op, int error)
{
    if (!op_failed(op, error) && !lookup_await_drop(op, getattr_refresh)) {
        op_refresh_inode(op, &OP_STATE(struct attr, op)->refresh, getattr_refreshed);
    }
}

void ops_getattr(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    if (stand_in_reply_attr(request, number)) {
        return;
    }
    struct inode *inode = mount_inode(request, number);
    if (inode != NULL && file_is_open(inode)) {
        file_getattr(request, inode, file);
    } else if (inode != NULL) {
        struct attr *self = attr_start(request, inode);
        lookup_notice_retry(&self->op);
        getattr_refresh(&self->op, 0);
    }
}

/* --- Setting */

static void setattr_done(struct op *op, int error)
{
    struct inode *inode = OP_STATE(struct attr, op)->refresh.inode;
    if (!op_failed(op, error)) {
        reply_attr(op, inode, inode->has_meta ? &inode->meta : NULL);
    }
}

/* 0 means "not set", so 1970 itself is stored a microsecond late. */
static uint64_t time_us(struct timespec time)
{
    uint64_t us = (uint64_t)time.tv_sec * 1000000 + (uint64_t)time.tv_nsec / 1000;
    return us != 0 ? us : 1;
}

void ops_setattr(fuse_req_t request, fuse_ino_t number, struct stat *stat, int to_set,
                 struct fuse_file_info *file)
{
    struct inode *inode = mount_inode(request, number);
    if (inode == NULL) {
        return;
    }
    struct cairn_attributes set = { 0 };
    if (to_set & FUSE_SET_ATTR_MODE) {
        set.mask |= CAIRN_ATTR_MODE;
        set.mode = (stat->st_mode & 07777) | inode->type;
    }
    if (to_set & FUSE_SET_ATTR_UID) {
        set.mask |= CAIRN_ATTR_UID;
        set.uid = stat->st_uid;
    }
    if (to_set & FUSE_SET_ATTR_GID) {
        set.mask |= CAIRN_ATTR_GID;
        set.gid = stat->st_gid;
    }
    if (to_set & (FUSE_SET_ATTR_MTIME | FUSE_SET_ATTR_MTIME_NOW)) {
        set.mask |= CAIRN_ATTR_MTIME; /* 0 is the time of the write, by the cluster's clock */
        set.mtime_us = to_set & FUSE_SET_ATTR_MTIME_NOW ? 0 : time_us(stat->st_mtim);
    }
    if (to_set & (FUSE_SET_ATTR_ATIME | FUSE_SET_ATTR_ATIME_NOW)) {
        uint64_t now_us = clock_wall_us(mount_of(request));
        inode->read_us = to_set & FUSE_SET_ATTR_ATIME_NOW ? now_us : time_us(stat->st_atim);
        if (set.mask == 0) {
            inode->changed_us = now_us; /* nothing is stored that would move the ctime */
        }
    }
    if ((to_set & FUSE_SET_ATTR_SIZE) || file_is_open(inode)) {
        file_setattr(request, inode, &set, to_set & FUSE_SET_ATTR_SIZE ? &stat->st_size : NULL,
                     file);
        return;
    }
    struct attr *self = attr_start(request, inode);
    if (set.mask == 0) {
        op_refresh_inode(&self->op, &self->refresh, setattr_done);
    } else {
        op_change_inode(&self->op, &self->refresh, &set, false, setattr_done);
    }
}

/* --- Symbolic links */

static void readlink_reply(struct op *op, const void *value, size_t size)
{
    char target[PATH_MAX];
    if (size >= sizeof target) {
        op_fail(op, ENAMETOOLONG);
        return;
    }
    memcpy(target, value, size);
    target[size] = 0;
    fuse_reply_readlink(op->request, target);
    op_free(op);
}

/* The link is gone. The kernel walks the path again, unless the caller has used its retry. */
static void readlink_lost(struct op *op)
{
    const struct inode *inode = OP_STATE(struct attr, op)->refresh.inode;
    struct cairn_result spare;
    if (spare_value_take(op, inode, &spare)) {
        readlink_reply(op, spare.value != NULL ? spare.value : "", spare.value_size);
        cairn_result_free(&spare);
    } else {
        op_expect_retry(op, inode->turn);
        op_fail(op, ESTALE);
    }
}

static void readlink_read(struct op *op, int error);

static void readlink_answered(struct op *op, struct cairn_result *result)
{
    struct attr *self = OP_STATE(struct attr, op);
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
    const struct inode *inode = OP_STATE(struct attr, op)->refresh.inode;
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
    struct inode *inode = mount_inode(request, number);
    if (inode != NULL) {
        readlink_read(&attr_start(request, inode)->op, 0);
    }
}
