/* What the mount knows of nodes by itself, and how a record is shown as attributes. */
#include "known.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "fsformat/xattr_list.h"
#include "record.h"

/* --- Small things */

struct mount *mount_of(fuse_req_t request)
{
    return fuse_req_userdata(request);
}

/* How far the nodes' clocks are ahead of this host's. What a node says when it has written something is as old as the way of its answer, so the greatest
 * difference is the right one, and one that is much smaller means that a clock was set. Clocks that are kept differ by less than an answer may take: they
 * count as equal. */
enum {
    CLOCKS_AGREE_US = 1500 * 1000, /* the log's time may be a second ahead of the nodes' clocks */
    CLOCK_WAS_SET_US = 5 * 1000 * 1000,
};

uint64_t clock_wall_us(const struct mount *mount)
{
    return clock_host_us() + (uint64_t)mount->nodes_ahead_us;
}

bool clock_is_nodes(const struct mount *mount)
{
    return mount->knows_nodes_clock;
}

void mount_note_time(struct mount *mount, uint64_t time_us)
{
    int64_t ahead_us = (int64_t)(time_us - clock_host_us());
    int64_t more_us = ahead_us - mount->nodes_ahead_us;
    if (time_us == 0 || (mount->knows_nodes_clock && more_us < 0 && more_us > -CLOCK_WAS_SET_US)) {
        return;
    }
    ahead_us = llabs(ahead_us) < CLOCKS_AGREE_US ? 0 : ahead_us;
    mount->nodes_ahead_us = ahead_us;
    mount->knows_nodes_clock = true;
}

struct inode *mount_inode(fuse_req_t request, fuse_ino_t number)
{
    struct inode *inode = inode_find(&mount_of(request)->inodes, number);
    if (inode == NULL) {
        fuse_reply_err(request, ESTALE);
    }
    return inode;
}

void mount_set_virtual(struct mount *mount, struct inode *inode, bool is_virtual)
{
    if (inode->is_virtual == is_virtual) {
        return;
    }
    inode->is_virtual = is_virtual;
    if (is_virtual) {
        inode_ref(inode);
        mount->virtual_count++;
    } else {
        mount->virtual_count--;
        inode_unref(&mount->inodes, inode);
    }
}

struct cairn_attributes mount_owner(fuse_req_t request, const struct inode *folder, mode_t mode)
{
    const struct fuse_ctx *context = fuse_req_ctx(request);
    struct cairn_attributes attributes = {
        .mask = CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID,
        .mode = mode & 07777,
        .uid = context->uid,
        .gid = context->gid,
    };
    /* The kernel has just asked for the folder's attributes, to see whether the caller may write
     * there. */
    if (folder != NULL) {
        struct stat shown;
        mount_stat(mount_of(request), folder, folder->has_meta ? &folder->meta : NULL, &shown);
        if (shown.st_mode & S_ISGID) {
            attributes.gid = shown.st_gid;
            attributes.mode |= S_ISDIR(mode) ? S_ISGID : 0;
        }
    }
    return attributes;
}

/* --- Attributes */

/* Times before 1970 are negative, their nanoseconds are not. */
static struct timespec timespec_of(uint64_t us)
{
    int64_t whole = (int64_t)us / 1000000, rest = (int64_t)us % 1000000;
    whole -= rest < 0 ? 1 : 0;
    rest += rest < 0 ? 1000000 : 0;
    return (struct timespec){ .tv_sec = (time_t)whole, .tv_nsec = (long)rest * 1000 };
}

uint64_t mount_mtime_us(const struct mount *mount, const struct inode *inode,
                        const struct cairn_meta *meta)
{
    enum { AHEAD_MAX_US = 60 * 1000 * 1000 }; /* a time further ahead was set on purpose */
    uint64_t recorded_us = meta != NULL ? meta_mtime_us(meta) : mount->started_us;
    if (inode->modified_us == 0) {
        return recorded_us;
    }
    /* The time must advance even if a faster clock made the recorded one. */
    uint64_t modified_us = inode->modified_us + (uint64_t)mount->nodes_ahead_us;
    bool is_ahead = recorded_us > modified_us && recorded_us < modified_us + AHEAD_MAX_US;
    return is_ahead ? recorded_us + 1 : modified_us;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

void mount_stat(const struct mount *mount, const struct inode *inode, const struct cairn_meta *meta,
                struct stat *out)
{
    static const struct cairn_attributes unset;
    const struct cairn_attributes *set = meta != NULL ? &meta->attributes : &unset;
    mode_t type = inode->is_directory ? S_IFDIR : inode->type != 0 ? inode->type : S_IFREG;
    mode_t permissions = inode->is_directory ? mount->directory_mode : mount->file_mode;
    uint64_t size = meta != NULL && (S_ISREG(type) || S_ISLNK(type)) ? meta->size : 0;
    uint64_t mtime_us = mount_mtime_us(mount, inode, meta);
    uint64_t ctime_us = meta != NULL ? meta_ctime_us(meta) : mount->started_us;
    ctime_us = larger(ctime_us, larger(inode->changed_us, inode->modified_us != 0 ? mtime_us : 0));
    bool is_gone = inode->is_lost || (inode->is_detached && !inode->is_apart);
    *out = (struct stat){
        .st_ino = inode->shown_number,
        .st_mode = type | (set->mask & CAIRN_ATTR_MODE ? set->mode & 07777 : permissions),
        .st_nlink = is_gone ? 0 : larger(inode->names, 1),
        .st_uid = set->mask & CAIRN_ATTR_UID ? set->uid : mount->uid,
        .st_gid = set->mask & CAIRN_ATTR_GID ? set->gid : mount->gid,
        .st_rdev = inode->device,
        .st_size = (off_t)size,
        .st_blksize = 65536, /* programs read this much at a time, and each read is a request */
        .st_blocks = (blkcnt_t)((size + 511) / 512),
        .st_atim = timespec_of(inode->read_us != 0 ? inode->read_us : mtime_us),
        .st_mtim = timespec_of(mtime_us),
        .st_ctim = timespec_of(ctime_us),
    };
}

static void ignore(void *arg, struct cairn_result *result)
{
}

void xattr_drop(struct mount *mount, const struct cairn_meta *meta)
{
    char key[XATTR_KEY_BYTES];
    if (xattr_id(meta) != 0) {
        xattr_key(xattr_id(meta), key);
        struct cairn_request deletion = { .verb = CAIRN_DELETE, .key = key, .key_size = strlen(key) };
        cairn_submit(mount->cairn, &deletion, ignore, NULL, NULL);
    }
}
