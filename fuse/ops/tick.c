/* How the mount begins, what it does by time, and what it does before it ends. */
#include "tick.h"

#include <limits.h>
#include <string.h>

#include "client/file_access.h"
#include "file_lock.h"
#include "fsformat/xattr_list.h"
#include "fuse/file/background.h"
#include "fuse/file/backlog.h"
#include "fuse/file/former.h"
#include "fuse/file/rechunk.h"
#include "fuse/inode/revoke.h"
#include "fuse/lock/locks.h"
#include "fuse/names/dir_time.h"
#include "fuse/names/name_cache.h"
#include "refusal.h"
#include "shutdown.h"

void mount_init(struct mount *mount, struct cairn *cairn, const struct mapping *mapping)
{
    *mount = (struct mount){
        .cairn = cairn,
        .mapping = *mapping,
        .file_mode = 0644,
        .directory_mode = 0755,
        .started_us = clock_host_us(),
        .tick_us = UINT64_MAX,
        .timeout_ms = 5000,
    };
    inode_table_init(&mount->inodes);
    mount->inodes.mapping = &mount->mapping;
    knode_table_init(mount);
    list_init(&mount->dir_times);
    file_access_separate_links(mount->cairn);
    file_access_show_stamps(mount->cairn);
    mount->cache = cache_new(mount);
    list_init(&mount->revocations);
    list_init(&mount->protections);
    list_init(&mount->ownerships);
    data_pool_init(&mount->pool);
    fence_init(&mount->fence, former_is_opener);
}

void mount_tick(struct mount *mount)
{
    outage_tick(mount, mount->ops != NULL);
    if (mount->tick_us == UINT64_MAX) {
        return;
    }
    uint64_t now_us = clock_now_us();
    if (now_us < mount->tick_us) {
        return;
    }
    op_tick(mount, now_us);
    outage_tick(mount, mount->ops != NULL); /* again, because op_tick resets the next tick */
    revoke_tick(mount, now_us);
    cache_tick(mount->cache, now_us);
    mount_tick_at(mount, dir_time_tick(mount, now_us));
    lock_tick(mount, now_us);
    fence_tick(mount, now_us, former_sweep);
    background_tick(mount, now_us);
    rechunk_tick(mount, now_us);
    refusal_tick(mount, now_us);
    shutdown_tick(mount, now_us);
}

void mount_keep_access(struct mount *mount)
{
    uint64_t now_us = clock_now_us();
    if (now_us < mount->access_kept_us + FILE_ACCESS_KEEP_US) {
        return;
    }
    mount->access_kept_us = now_us;
    LIST_FOR(link, &mount->pool.all)
    {
        const struct data *data = container_of(link, struct data, link);
        char list[XATTR_KEY_BYTES];
        xattr_key(xattr_id(&data->meta), list);
        file_access_keep(mount->cairn, list, strlen(list));
        file_access_keep(mount->cairn, data->key, data->key_size);
    }
    if (mount->locks != NULL) {
        locks_keep_access(mount->locks);
    }
}

int mount_timeout_ms(const struct mount *mount)
{
    uint64_t now_us = clock_now_us();
    if (mount->tick_us == UINT64_MAX) {
        return -1;
    }
    uint64_t left_ms = mount->tick_us <= now_us ? 0 : (mount->tick_us - now_us) / 1000 + 1;
    return left_ms < INT_MAX ? (int)left_ms : INT_MAX;
}

bool mount_commit_all(struct mount *mount)
{
    bool is_writing = dir_time_flush(mount, UINT64_MAX);
    is_writing |= rechunk_stop_all(mount);
    return backlog_finish(mount) || is_writing || mount->pool.unlinks.count > 0 ||
           (mount->locks != NULL && locks_finish(mount->locks));
}
