/* Lookups that follow a listing.
 *
 * `ls -l`, du and find read all names of a folder and then ask for each of them. What the listing has read answers that for a moment only
 * (ops.c), and asking the cluster for each name costs a question to all partitions. So when several such names in a row
 * have to be asked for, the whole folder is read again, in one scan, and answers the next ones for the same moment. No answer is
 * older than one of a listing, and a name gets one: who asks again is told what is there then.
 *
 * With `-o ac` only what is kept answers (kept.c), and nothing is of a listing that began before the folder was held. There the folder is read again once, as soon
 * as that can be kept.
 *
 * Where that doesn't pay (a folder so large, or a cluster so slow, that few lookups come before the answers are too old), it is left for a while.
 */
#include "fuse/ops/hard_links.h"

#include <string.h>

enum {
    MISSES_MIN = 8,
    MISSES_KEPT_MIN = 2,
    GAP_US = 100 * 1000, /* between lookups that belong together */
    NAMES_MAX = 65536,
    PART_SERVED =
        32, /* of its names at least one in so many is to be asked for, or the scan didn't pay */
    PAUSE_US = 1000 * 1000, /* after one that didn't */
    LOOK_US = 200,
};

static void end(struct ahead *ahead)
{
    dir_close(ahead->dir);
    ahead->dir = NULL;
    inode_unref(&ahead->mount->inodes, ahead->folder);
}

static void note(struct ahead *ahead, const struct dir_entry *entry)
{
    struct mapping_path path;
    const struct inode *folder = ahead->folder;
    if (mapping_join(folder->path, folder->path_size, entry->name, &path) != 0) {
        return;
    }
    struct inode *inode =
        inode_find_path(&ahead->mount->inodes, path.text, path.size, entry->is_directory);
    bool is_same_type = entry->is_directory || !entry->has_meta ||
                        (inode != NULL && inode->type == meta_type(&entry->meta));
    bool is_name = entry->has_meta && meta_is_name(&entry->meta);
    if (inode != NULL && inode->is_awaited && is_same_type && !is_name &&
        mount_open_data(inode) == NULL) {
        mount_note_fresh(inode, entry->has_meta ? &entry->meta : NULL, FRESH_LONG_US);
        inode->is_listed = true;
        kept_listed(ahead->mount->kept, dir_listing(ahead->dir), &path, entry);
    }
}

static void read_on(void *arg, int error)
{
    struct ahead *ahead = arg;
    const struct dir_entry *entry;
    int found = 0;
    while (error == 0 && ahead->count < NAMES_MAX &&
           (found = dir_peek(ahead->dir, &ahead->offset, &entry)) == 1) {
        note(ahead, entry);
        ahead->offset++;
        ahead->count++;
    }
    if (error == 0 && found < 0) {
        dir_seek(ahead->dir, ahead->offset, read_on, ahead);
    } else {
        end(ahead);
    }
}

static void start(struct mount *mount, struct inode *folder)
{
    struct ahead *ahead = &mount->ahead;
    struct mapping_target target;
    if (mapping_path_to_key(&mount->mapping, folder->path, folder->path_size, &target) != 0) {
        return;
    }
    struct mapping_path path = { .size = folder->path_size };
    memcpy(path.text, folder->path, folder->path_size);
    struct cairn_listing *listing = kept_list(mount->kept, &path);
    if (mount->kept != NULL && listing == NULL) {
        return;
    }
    ahead->mount = mount;
    ahead->folder = inode_ref(folder);
    ahead->offset = ahead->count = ahead->served = 0;
    ahead->dir = dir_open(mount->cairn, &mount->mapping, folder->path, folder->path_size, &target);
    dir_set_listing(ahead->dir, listing);
    dir_seek(ahead->dir, 0, read_on, ahead);
}

/* A listed name has to be asked for. */
static void count_miss(struct mount *mount, struct inode *folder)
{
    struct ahead *ahead = &mount->ahead;
    uint64_t now_us = clock_now_us();
    bool is_next = ahead->folder_number == folder->number && now_us < ahead->missed_us + GAP_US;
    if (!is_next) {
        ahead->misses = ahead->count = 0;
    }
    ahead->folder_number = folder->number;
    ahead->missed_us = now_us;
    if (mount->kept != NULL) {
        if (++ahead->misses >= MISSES_KEPT_MIN && ahead->count == 0) {
            start(mount, folder);
        }
        return;
    }
    if (ahead->count > 0 && ahead->served < ahead->count / PART_SERVED) {
        ahead->misses = ahead->count = 0;
        ahead->pause_until_us = now_us + PAUSE_US;
    }
    if (++ahead->misses >= MISSES_MIN && now_us >= ahead->pause_until_us) {
        start(mount, folder);
    }
}

bool ahead_wait(struct op *op, struct inode *folder, const struct inode *inode, op_step again)
{
    struct ahead *ahead = &op->mount->ahead;
    if (inode == NULL || !inode->is_awaited || folder == NULL) {
        return false;
    }
    if (ahead->dir == NULL && !op->has_waited_ahead) {
        count_miss(op->mount, folder);
    }
    op->has_waited_ahead = true;
    if (ahead->dir == NULL || ahead->folder != folder) {
        return false;
    }
    op_sleep(op, LOOK_US, again);
    return true;
}
