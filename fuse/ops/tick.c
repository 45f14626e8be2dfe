/* What the mount does by time, and before it ends. */
#include "fuse/op/op.h"

#include <string.h>

#include "client/file_access.h"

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
    revoke_tick(&mount->revocations, now_us);
    mount_tick_at(mount, dir_time_tick(mount, now_us));
    if (mount->locks != NULL) {
        mount_tick_at(mount, locks_tick(mount->locks, now_us));
        mount_note_lost_locks(mount);
    }
    mount_commit_due(mount, now_us);
    mount_tick_at(mount, mount->pool.due_us);
    mount_tick_at(mount, data_tick(&mount->pool, now_us));
}

void mount_keep_access(struct mount *mount)
{
    uint64_t now_us = clock_now_us();
    if (now_us < mount->access_kept_us + FILE_ACCESS_KEEP_US) {
        return;
    }
    mount->access_kept_us = now_us;
    for (const struct data *data = mount->pool.all; data != NULL; data = data->next) {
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
    return mount->tick_us <= now_us ? 0 : (int)((mount->tick_us - now_us) / 1000 + 1);
}

static void commit_all_done(void *arg, int error)
{
    struct data *data = arg;
    struct mount *mount = (struct mount *)((char *)data->pool - offsetof(struct mount, pool));
    if (error != 0) {
        host_log(LOG_ERR, "changes lost path=%s error=%s", data->inode->path, strerror(error));
    }
    mount->background_count--;
    data_close(data);
}

void mount_commit_in_background(struct mount *mount, struct data *data)
{
    mount->background_count++;
    data_commit(data_ref(data), commit_all_done, data);
}

bool mount_commit_all(struct mount *mount)
{
    bool is_writing = dir_time_finish(mount);
    if (mount->background_count > 0) {
        return true;
    }
    for (struct data *data = mount->pool.all, *next; data != NULL; data = next) {
        next = data->next;
        if (data_is_dirty(data) && !data->is_local && !data->is_conflicted) {
            mount_commit_in_background(mount, data);
        }
    }
    return is_writing || mount->background_count > 0 ||
           (mount->locks != NULL && locks_finish(mount->locks));
}
