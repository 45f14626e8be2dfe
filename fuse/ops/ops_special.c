/* What has a name and no content: symbolic links, fifos, sockets, devices.
 *
 * The record's mode bears the type. A link's value is its target, a device's says which one it is. The kernel does the rest: it walks links, and joins
 * the ends of a fifo or a socket, within one host.
 *
 * They are made by a transaction of one key: nodes and clients that know no transactions know no types either, and would store a file.
 */
#include "ops_file.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

enum { DEVICE_TEXT_MAX = 24 };

/* --- Making */

static void made_landed(struct op *op, int error)
{
    struct cairn_meta meta = op->stored;
    const struct mapping_path *path = &op->source.path;
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    struct inode *inode =
        inode_of_type(&op->mount->inodes, path->text, path->size, op->mode & S_IFMT);
    op->inode = inode_ref(inode);
    inode->device = op->device;
    mount_note_fresh(inode, &meta, 0);
    op_reply_entry(op, inode, &meta);
}

static void made(struct op *op, const struct cairn_outcome *outcome)
{
    if (outcome->status != 0) {
        int error = data_errno(outcome->status);
        op_fail(op, error == EOPNOTSUPP ? EPERM : error);
        return;
    }
    op->stored = (struct cairn_meta){ .version = outcome->version,
                                      .time_us = clock_wall_us(op->mount),
                                      .size = strlen(op->special_value),
                                      .attributes = op->attributes };
    op_landed(op, op->source.target.key_size, outcome->version, made_landed);
}

static void make_entered(struct op *op, int error)
{
    if (!create_prepare(op)) {
        return;
    }
    if (mount_created(op->mount, &op->source.path) != NULL) {
        op_fail(op, EEXIST);
        return;
    }
    op->attributes.mode |= op->mode & S_IFMT;
    struct cairn_request put = {
        .verb = CAIRN_PUT,
        .key = op->source.target.key,
        .key_size = op->source.target.key_size,
        .value = op->special_value,
        .value_size = strlen(op->special_value),
        .condition = CAIRN_IF_ABSENT,
        .attributes = op->attributes,
    };
    op_transact(op, &(struct cairn_transaction){ .writes = &put, .write_count = 1 }, made);
}

static void make(struct op *op, fuse_ino_t parent, const char *name, const char *value)
{
    op->special_value = strdup(value);
    if (op->special_value == NULL) {
        abort();
    }
    op_enter(op, &op->source, parent, name, make_entered);
}

void special_make(struct op *op, fuse_ino_t parent, const char *name, dev_t device)
{
    char value[DEVICE_TEXT_MAX] = "";
    if (S_ISCHR(op->mode) || S_ISBLK(op->mode)) {
        op->device = device;
        snprintf(value, sizeof value, "%u:%u", major(device), minor(device));
    }
    make(op, parent, name, value);
}

void ops_symlink(fuse_req_t request, const char *target, fuse_ino_t parent, const char *name)
{
    struct op *op = op_new(request);
    op->mode = S_IFLNK | 0777;
    make(op, parent, name, target);
}

/* --- Reading */

static void readlink_answered(struct op *op, struct cairn_result *result)
{
    char target[PATH_MAX];
    if (result->status != 0) {
        op_fail(op, result->status == CAIRN_NOT_FOUND ? ESTALE : data_errno(result->status));
    } else if (!S_ISLNK(meta_type(&result->meta))) {
        op_fail(op, ESTALE); /* replaced since the lookup */
    } else if (result->value_size >= sizeof target) {
        op_fail(op, ENAMETOOLONG);
    } else {
        memcpy(target, result->value, result->value_size);
        target[result->value_size] = 0;
        fuse_reply_readlink(op->request, target);
        op_free(op);
    }
}

void ops_readlink(fuse_req_t request, fuse_ino_t number)
{
    struct inode *inode = mount_inode(request, number);
    if (inode == NULL) {
        return;
    }
    struct op *op = op_new(request);
    op->inode = inode_ref(inode);
    if (inode->is_detached) {
        op_fail(op, ESTALE);
    } else if (op_inode_target(op)) {
        struct cairn_request ask = {
            .verb = CAIRN_GET,
            .key = op->source.target.key,
            .key_size = op->source.target.key_size,
        };
        op_request(op, &ask, readlink_answered);
    }
}
