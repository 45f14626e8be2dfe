/* What the mount knows of nodes by itself, and how a record is shown as attributes. */
#include "fuse/sys/notifier.h"
#include "fuse/ops/ops_file.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

enum { DIRTY_BYTES_MAX = 256 << 20 };

/* --- Small things */

struct mount *mount_of(fuse_req_t request)
{
    return fuse_req_userdata(request);
}

struct mount *mount_of_pool(struct data_pool *pool)
{
    return (struct mount *)((char *)pool - offsetof(struct mount, pool));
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

static void wake_at(struct data_pool *pool, uint64_t us)
{
    mount_tick_at(mount_of_pool(pool), us);
}

static void note_time(struct data_pool *pool, uint64_t time_us)
{
    mount_note_time(mount_of_pool(pool), time_us);
}

/* Where readers and writers share a file, its pages don't show what came from elsewhere. Readers alone go on with what they have; if that has grown, the kernel hears
 * it by the size. */
static void drop_shared_pages(struct mount *mount, const struct inode *inode)
{
    if (description_has_pages(mount, inode)) {
        notifier_drop_pages(mount->notifier, inode->number, NULL, NULL);
    }
}

/* What was appended may stand behind another client's lines now. */
static void note_committed(struct data_pool *pool, const struct inode *inode)
{
    drop_shared_pages(mount_of_pool(pool), inode);
}

static void note_changed(struct data_pool *pool, struct data *data, bool is_replaced)
{
    data->inode->pages_version = 0;
    if (is_replaced) {
        drop_shared_pages(mount_of_pool(pool), data->inode);
    }
}

static bool keep_value(struct data_pool *pool, const struct data *data)
{
    cache_store_value(mount_of_pool(pool)->cache, data->key, data->key_size, data->base_version,
                      data->bytes, data->size);
    return false;
}

static void drop_xattrs(struct data_pool *pool, const struct data *data)
{
    xattr_drop(mount_of_pool(pool), &data->meta);
}

static bool may_adopt(struct data_pool *pool, const struct data *data,
                      const struct cairn_meta *theirs)
{
    struct stat file;
    mount_stat(mount_of_pool(pool), data->inode, theirs, &file);
    return creator_may_adopt(&data->creator, &file);
}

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
    list_init(&mount->dir_times);
    mount->cache = cache_new(mount);
    revoke_init(&mount->revocations, mount);
    mount->pool.cairn = cairn;
    mount->pool.inodes = &mount->inodes;
    mount->pool.due_us = UINT64_MAX;
    mount->pool.prefix_size = mapping->prefix_size;
    mount->pool.wake_at = wake_at;
    mount->pool.note_time = note_time;
    mount->pool.committed = note_committed;
    mount->pool.changed = note_changed;
    mount->pool.closed = keep_value;
    mount->pool.may_adopt = may_adopt;
    mount->pool.drop_xattrs = drop_xattrs;
    mount->pool.bytes_max = DIRTY_BYTES_MAX;
}

struct inode *mount_inode(fuse_req_t request, fuse_ino_t number)
{
    struct inode *inode = inode_find(&mount_of(request)->inodes, number);
    if (inode == NULL) {
        fuse_reply_err(request, ESTALE);
    }
    return inode;
}

void mount_note_fresh(struct inode *inode, const struct cairn_meta *meta, uint64_t for_us)
{
    inode->fresh_until_us = clock_now_us() + for_us;
    inode->is_fresh_by_read = false;
    inode->fresh_for = -1;
    if (meta != NULL && meta->version > 1 && !inode->is_directory && !inode->is_detached) {
        inode_note(inode, meta);
    }
}

void mount_note_asked(const struct op *op, struct inode *inode, const struct cairn_meta *meta)
{
    mount_note_fresh(inode, meta, FRESH_SHORT_US);
    /* Where names are kept only a lookup's own getattr is answered by it: an open or a read may be followed by one much later. */
    bool may_answer = !cache_is_enabled(op->mount->cache) || op->is_question;
    inode->fresh_for = may_answer ? fuse_req_ctx(op->request)->pid : -1;
}

bool mount_is_fresh(const struct inode *inode)
{
    return inode->fresh_until_us > 0 && clock_now_us() < inode->fresh_until_us &&
           (inode->has_meta || inode->is_directory);
}

const struct cairn_meta *mount_fresh_meta(const struct inode *inode)
{
    return inode->has_meta ? &inode->meta : NULL;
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
        mount_stat(mount_of(request), folder, mount_fresh_meta(folder), &shown);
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

bool data_is_changed(const struct data *data)
{
    return data != NULL &&
           (data_is_dirty(data) || data->is_local || data->state == DATA_COMMITTING);
}

struct data *mount_changed_data(const struct inode *inode)
{
    return data_is_changed(inode->data) ? inode->data : NULL;
}

struct data *mount_open_data(const struct inode *inode)
{
    return data_is_held(inode->data) ? inode->data : mount_changed_data(inode);
}

struct cairn_meta mount_data_meta(const struct data *data)
{
    struct cairn_meta meta = data->meta;
    data_merge_attributes(&meta.attributes, &data->sent_attributes);
    if (data->changed_us != 0) {
        meta.time_us = data->changed_us;
        meta.attributes.mask &= ~(uint32_t)CAIRN_ATTR_MTIME;
    }
    data_merge_attributes(&meta.attributes, &data->attributes);
    if (data->is_loaded) {
        meta.size = data->size;
    }
    return meta;
}

struct inode *mount_created(struct mount *mount, const struct mapping_path *path)
{
    struct inode *inode = inode_find_path(&mount->inodes, path->text, path->size, false);
    bool is_created =
        inode != NULL && inode->data != NULL && inode->data->is_created && !inode->data->is_local;
    return is_created ? inode : NULL;
}
