/* fallocate(2). There is no room to be reserved in the cluster for a file, so what is left is its size, and zeros. */
#include "ops_file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

enum {
    PIECE_BYTES = 64 * 1024,
    LARGE_LOOK_US =
        500, /* how often it is asked whether a piece of a large file has come, or gone */
};

/* Writes zeros from op->offset to zeros_end, then makes the file longer. Pieces of a large file may have to come or go first. */
static void allocate_on(struct op *op, int error)
{
    static const char zeros[PIECE_BYTES];
    struct data *data = op->data;
    while (error == 0 && (uint64_t)op->offset < op->zeros_end) {
        uint64_t from = (uint64_t)op->offset, left = op->zeros_end - from;
        size_t size = left < sizeof zeros ? (size_t)left : sizeof zeros;
        error = op->done == 0 ? data_write(data, from, zeros, size, clock_wall_us(op->mount)) : 0;
        if (error == 0 && data->content != NULL) {
            error = data_write_large(data, from, zeros, size, &op->done);
        }
        if (error == 0) {
            op->offset += (off_t)size;
            op->done = 0;
        }
    }
    if (error == 0 && op->grows_to > data->size) {
        error = data_truncate(data, op->grows_to, clock_wall_us(op->mount));
    }
    if (error == EAGAIN) {
        op_sleep(op, LARGE_LOOK_US, allocate_on);
        return;
    }
    if (error == 0) {
        description_of(&op->file)->is_used = true;
        data->inode->fresh_until_us = 0;
        mount_note_written(op->mount, data);
    }
    op_fail(op, error);
}

static void allocate_loaded(struct op *op, int error)
{
    uint64_t end = (uint64_t)op->offset + op->size, size = op->data->size;
    if (op->flags & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE)) {
        op->zeros_end = end < size ? end : size;
    }
    op->grows_to = op->flags & FALLOC_FL_KEEP_SIZE ? 0 : end;
    op->done = 0;
    allocate_on(op, error);
}

void ops_fallocate(fuse_req_t request, fuse_ino_t number, int mode, off_t offset, off_t length,
                   struct fuse_file_info *file)
{
    int known = FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE;
    bool grows = !(mode & FALLOC_FL_KEEP_SIZE);
    int error = 0;
    if (mode & ~known) {
        error = EOPNOTSUPP;
    } else if (lock_is_lost(mount_of(request), description_of(file))) {
        error = EIO;
    } else if (grows && offset > (off_t)data_bytes_max(mount_of(request)->cairn) - length) {
        error = EFBIG;
    }
    if (error != 0 || mode == FALLOC_FL_KEEP_SIZE) {
        fuse_reply_err(request, error);
        return;
    }
    struct op *op = op_new(request);
    op->file = *file;
    op->data = data_ref(description_of(file)->data);
    op->flags = (unsigned)mode;
    op->offset = offset;
    op->size = (size_t)length;
    op_load(op, op->data, allocate_loaded);
}
