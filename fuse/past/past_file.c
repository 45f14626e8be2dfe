/* The contents of files in the past: their bytes, link targets and extended attributes.
 *
 * Each open reads the record again, and the kernel drops its pages then. So a purge, or a revoked
 * grant, takes effect at the next open. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "fsformat/xattr_list.h"
#include "fuse/bytes/buffer.h"
#include "fuse/inode/meta.h"
#include "fuse/op/errors.h"
#include "past_handlers.h"

/* The file handle. */
struct past_file {
    struct buffer_owner owner;
    struct buffer buffer;
    size_t no_key;            /* 0, which makes the content read-only */
    struct op_queue progress; /* reads that wait for a chunk */
};

static void read_record(struct past_op *self, enum cairn_verb verb, uint32_t form,
                        void (*answers)(struct op *op, struct cairn_result *results, size_t count))
{
    struct mapping_target target;
    past_inode_key(self->op.mount, self->inode, &target);
    struct cairn_request get = {
        .verb = verb, .key = target.key, .key_size = target.key_size, .attributes.form = form
    };
    past_op_read(self, self->inode->snapshot, &get, 1, answers);
}

/* --- OPEN and RELEASE */

struct past_open {
    struct past_op base;
    struct fuse_file_info file;
};

static struct past_file *file_of(const struct fuse_file_info *file)
{
    return (struct past_file *)(uintptr_t)file->fh;
}

static void file_free(struct past_file *file)
{
    buffer_clear(&file->buffer);
    free(file);
}

static void on_progress(void *owner)
{
    op_queue_wake(&container_of(owner, struct past_file, owner)->progress);
}

static void open_read(struct op *op, struct cairn_result *results, size_t count)
{
    struct past_open *self = PAST_STATE(struct past_open, op);
    if (results[0].status != 0) {
        op_fail(op, data_errno(results[0].status));
        return;
    }
    struct past_file *file = calloc(1, sizeof *file);
    CHECK(file != NULL);
    file->owner = (struct buffer_owner){ op->mount->cairn, &op->mount->pool.budget, on_progress,
                                         NULL, &file->no_key };
    file->buffer.owner = &file->owner;
    int error = buffer_take(&file->buffer, &results[0]);
    if (error != 0) {
        file_free(file);
        op_fail(op, error);
        return;
    }
    self->file.fh = (uintptr_t)file;
    self->file.noflush = true;
    if (fuse_reply_open(op->request, &self->file) != 0) {
        file_free(file);
    }
    op_free(op);
}

static void open_checked(struct op *op, int error)
{
    if (error != 0) {
        op_fail(op, error);
    } else {
        read_record(OP_STATE(struct past_op, op), CAIRN_GET, CAIRN_LARGE, open_read);
    }
}

static void open_confirmed(struct op *op, int error)
{
    enum { OPEN_TO_EXECUTE = 040 }; /* the kernel's __FMODE_EXEC */
    struct past_open *self = PAST_STATE(struct past_open, op);
    if (!op_failed(op, error)) {
        past_op_check_present(&self->base, self->file.flags & OPEN_TO_EXECUTE ? S_IXOTH : S_IROTH,
                              open_checked);
    }
}

void past_open(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    if ((file->flags & (O_ACCMODE | O_TRUNC)) != O_RDONLY) {
        fuse_reply_err(request, EROFS);
        return;
    }
    struct past_open *self = past_op_start(request, number, sizeof *self, NULL);
    if (self != NULL) {
        self->file = *file;
        past_op_confirm_point(&self->base, open_confirmed);
    }
}

void past_release(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    file_free(file_of(file));
    fuse_reply_err(request, 0);
}

/* --- READ */

struct past_read {
    struct op op;
    struct past_file *file;
    uint64_t offset;
    size_t size, done;
    char bytes[];
};

static void read_on(struct op *op, int error)
{
    struct past_read *self = OP_STATE(struct past_read, op);
    if (error == 0) {
        error =
            buffer_read(&self->file->buffer, self->offset, self->bytes, self->size, &self->done);
    }
    if (error == EAGAIN) {
        op_queue_wait(op, &self->file->progress, OP_UNTIL_KILLED, read_on);
    } else if (error != 0) {
        op_fail(op, error);
    } else {
        fuse_reply_buf(op->request, self->bytes, self->done);
        op_free(op);
    }
}

void past_read(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
               struct fuse_file_info *file)
{
    struct op *op = op_start(request, sizeof(struct past_read) + size, NULL);
    struct past_read *self = OP_STATE(struct past_read, op);
    self->file = file_of(file);
    self->offset = (uint64_t)offset;
    self->size = size;
    read_on(op, 0);
}

/* --- READLINK */

static void target_read(struct op *op, struct cairn_result *results, size_t count)
{
    const struct cairn_result *result = &results[0];
    char target[PATH_MAX];
    if (result->status != 0 || result->value_size >= sizeof target) {
        op_fail(op, result->status != 0 ? data_errno(result->status) : ENAMETOOLONG);
        return;
    }
    memcpy(target, result->value, result->value_size);
    target[result->value_size] = 0;
    fuse_reply_readlink(op->request, target);
    op_free(op);
}

void past_readlink(fuse_req_t request, fuse_ino_t number)
{
    struct past_op *self = past_op_start(request, number, sizeof *self, NULL);
    if (self != NULL && self->inode->stat.st_size >= PATH_MAX) {
        op_fail(&self->op, ENAMETOOLONG);
    } else if (self != NULL) {
        read_record(self, CAIRN_GET, 0, target_read);
    }
}

/* --- GETXATTR and LISTXATTR */

struct past_xattr {
    struct past_op base;
    size_t size; /* of the caller's buffer */
    char name[]; /* empty for LISTXATTR */
};

static void xattr_reply_bytes(struct op *op, const void *bytes, size_t size)
{
    const struct past_xattr *self = PAST_STATE(struct past_xattr, op);
    if (self->size == 0) {
        fuse_reply_xattr(op->request, size);
    } else if (self->size < size) {
        fuse_reply_err(op->request, ERANGE);
    } else {
        fuse_reply_buf(op->request, bytes, size);
    }
    op_free(op);
}

static void xattr_reply(struct op *op, const uint8_t *list, size_t list_size)
{
    const struct past_xattr *self = PAST_STATE(struct past_xattr, op);
    const uint8_t *value;
    size_t size;
    if (self->name[0] == 0) {
        char *names = xattr_list_names(list, list_size, &size);
        xattr_reply_bytes(op, names, size);
        free(names);
    } else if (xattr_list_find(list, list_size, self->name, &value, &size)) {
        xattr_reply_bytes(op, value, size);
    } else {
        op_fail(op, ENODATA);
    }
}

static void built_in_checked(struct op *op, int error)
{
    const struct past_xattr *self = PAST_STATE(struct past_xattr, op);
    char text[META_XATTR_BYTES];
    size_t size = meta_format_xattr(&self->base.inode->meta, self->name, text);
    if (error != 0 || size == 0) {
        op_fail(op, error != 0 ? error : ENODATA);
    } else {
        xattr_reply_bytes(op, text, size);
    }
}

/* ENODATA would say that the file has no such attribute. */
static void xattr_fail(struct op *op, int status)
{
    op_fail(op, data_errno(status) == ENODATA ? EIO : data_errno(status));
}

static void list_read(struct op *op, struct cairn_result *results, size_t count)
{
    const struct cairn_result *list = &results[0];
    if (list->status == CAIRN_NOT_FOUND) {
        xattr_reply(op, NULL, 0);
    } else if (list->status != 0) {
        xattr_fail(op, list->status);
    } else if (!xattr_list_is_sound(list->value, list->value_size)) {
        op_fail(op, EIO);
    } else {
        xattr_reply(op, list->value, list->value_size);
    }
}

static void owner_read(struct op *op, struct cairn_result *results, size_t count)
{
    struct past_op *self = OP_STATE(struct past_op, op);
    char key[XATTR_KEY_BYTES];
    xattr_key(xattr_id(&self->inode->meta), key);
    struct cairn_request get = { .verb = CAIRN_GET, .key = key, .key_size = strlen(key) };
    if (results[0].status != 0) {
        xattr_fail(op, results[0].status);
    } else {
        past_op_read(self, self->inode->snapshot, &get, 1, list_read);
    }
}

/* Reading the file's record renews the ticket for its attributes (client/file_access.h). */
static void xattr_checked(struct op *op, int error)
{
    if (error != 0) {
        op_fail(op, error);
    } else {
        read_record(OP_STATE(struct past_op, op), CAIRN_GET_META, 0, owner_read);
    }
}

void past_xattr(fuse_req_t request, fuse_ino_t number, const char *name, size_t size)
{
    if (name != NULL && strncmp(name, "user.", strlen("user.")) != 0) {
        fuse_reply_err(request, EOPNOTSUPP);
        return;
    }
    size_t name_size = name != NULL ? strlen(name) : 0;
    struct past_xattr *self = past_op_start(request, number, sizeof *self + name_size + 1, NULL);
    if (self == NULL) {
        return;
    }
    self->size = size;
    memcpy(self->name, name != NULL ? name : "", name_size);
    if (self->base.inode->time != 0 && meta_is_xattr(self->name)) {
        past_op_check_present(&self->base, S_IROTH, built_in_checked);
    } else if (xattr_id(&self->base.inode->meta) == 0) {
        xattr_reply(&self->base.op, NULL, 0);
    } else if (name == NULL) {
        xattr_checked(&self->base.op, 0);
    } else {
        past_op_check_present(&self->base, S_IROTH, xattr_checked);
    }
}
