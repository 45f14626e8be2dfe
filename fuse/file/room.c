/* The nodes refuse a file only when it is stored, but many programs check only their writes. So a
 * write that makes a file grow fails once the mount knows that the file has no room:
 *
 * - a quota is exceeded, which each renewal of a cache lease reports;
 * - the nodes have refused the file's last commit for a quota; or
 * - the file alone would be larger than a quota.
 *
 * It also fails while the rescue directory is congested, if a file of its user is waiting there.
 *
 * The limits come with the figures of statfs, which are fetched while long files are written. A
 * write waits for them only if old ones would refuse it, because the quota may have been raised. */
#include "room.h"

#include <errno.h>

#include "backlog.h"
#include "base/quota.h"
#include "client/capacity.h"
#include "client/file_access.h"
#include "fuse/sys/rescuer.h"

enum {
    FRESH_US = 1000 * 1000,
    REFETCH_AFTER_US = 10 * 1000 * 1000, /* more, if no write is in question */
    TIMEOUT_MS = 1000,
    LONG_FILE_BYTES = 64 << 10,
};

static void wake(struct data *data)
{
    op_queue_wake(&data->progress);
}

static void fetched(void *arg, const struct client_capacity *capacity)
{
    struct mount *mount = arg;
    if (capacity != NULL) {
        mount->capacity = *capacity;
    }
    if (capacity != NULL && !capacity->lacks_quotas) {
        buf_clear(&mount->quotas);
        buf_append_span(&mount->quotas, capacity->quotas);
    }
    mount->capacity_until_us = clock_now_us() + FRESH_US;
    mount->is_fetching_capacity = false;
    op_queue_wake(&mount->capacity_waiters);
    data_visit_all(mount, wake);
}

void room_refresh(struct mount *mount)
{
    if (!mount->is_fetching_capacity && clock_now_us() >= mount->capacity_until_us) {
        mount->is_fetching_capacity =
            client_capacity_fetch(mount->cairn, TIMEOUT_MS, fetched, mount) == 0;
    }
}

static bool exceeds_limit(const struct mount *mount, struct span key, uint64_t size)
{
    struct reader quotas = reader_of(buf_span(&mount->quotas));
    for (struct quota quota; quota_next(&quotas, &quota);) {
        if (size > quota.max_bytes && span_has_prefix(key, quota.prefix)) {
            return true;
        }
    }
    return false;
}

static int check_quotas(const struct data *data, uint64_t size)
{
    struct mount *mount = data->mount;
    struct mapping_target target;
    if (inode_key(&mount->inodes, data->inode, &target) != 0) {
        return 0;
    }
    unsigned state = file_access_exceeded_quotas(mount->cairn, target.key, target.key_size);
    if ((state & QUOTA_BYTES_EXCEEDED) || data->store_error == EDQUOT) {
        return EDQUOT;
    }
    if (exceeds_limit(mount, span_of(target.key, target.key_size), size)) {
        room_refresh(mount);
        return mount->is_fetching_capacity ? EAGAIN : EDQUOT;
    }
    if (size > LONG_FILE_BYTES && (mount->capacity_until_us == 0 ||
                                   clock_now_us() > mount->capacity_until_us + REFETCH_AFTER_US)) {
        room_refresh(mount);
    }
    return 0;
}

int room_check(struct data *data, uint64_t size)
{
    const struct inode *inode = data->inode;
    bool adds_bytes = data_is_unstored(data) || (inode->has_meta && size > inode->meta.size);
    if (rescue_is_congested(data->writer)) {
        return ENOSPC;
    }
    int error = adds_bytes ? check_quotas(data, size) : 0;
    return error == 0 && backlog_blocks_writes(data->mount) ? EAGAIN : error;
}
