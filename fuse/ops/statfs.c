/* STATFS: the space and the keys of the whole cluster, whatever prefix is mounted. The figures are
 * reused for a second. It never fails, because tools that walk all mounts would stop: if no node
 * answers in time, it repeats the last figures, or zeroes. */
#include "client/capacity.h"
#include "handlers.h"

enum {
    BLOCK_BYTES = 4096,
    KEY_BYTES = 256, /* the space that an empty file is assumed to take */
    REUSE_US = 1000 * 1000,
    TIMEOUT_MS = 1000,
};

static void reply(struct op *op, int error)
{
    const struct client_capacity *capacity = &op->mount->capacity;
    struct statvfs space = {
        .f_bsize = BLOCK_BYTES,
        .f_frsize = BLOCK_BYTES,
        .f_blocks = (capacity->used_bytes + capacity->free_bytes) / BLOCK_BYTES,
        .f_bfree = capacity->free_bytes / BLOCK_BYTES,
        .f_bavail = capacity->free_bytes / BLOCK_BYTES,
        .f_files = capacity->keys + capacity->free_bytes / KEY_BYTES,
        .f_ffree = capacity->free_bytes / KEY_BYTES,
        .f_namemax = MAPPING_NAME_MAX,
    };
    fuse_reply_statfs(op->request, &space);
    op_free(op);
}

static void fetched(void *arg, const struct client_capacity *capacity)
{
    struct mount *mount = arg;
    if (capacity != NULL) {
        mount->capacity = *capacity;
    }
    mount->capacity_until_us = clock_now_us() + REUSE_US;
    mount->is_fetching_capacity = false;
    op_queue_wake(&mount->capacity_waiters);
}

void ops_statfs(fuse_req_t request, fuse_ino_t number)
{
    struct op *op = op_start(request, sizeof *op, NULL);
    struct mount *mount = op->mount;
    if (!mount->is_fetching_capacity && clock_now_us() >= mount->capacity_until_us) {
        mount->is_fetching_capacity =
            client_capacity_fetch(mount->cairn, TIMEOUT_MS, fetched, mount) == 0;
    }
    if (mount->is_fetching_capacity) {
        op_queue_wait(op, &mount->capacity_waiters, OP_UNTIL_DEADLINE, reply);
    } else {
        reply(op, 0);
    }
}
