/* A directory's link count is 1, which means "unknown" as on btrfs: the nodes keep no count, and one
 * kept by mounts would miss what other clients create. With `-o nlink`, each reply that describes a
 * directory first lists it. */
#include "reply.h"

#include <errno.h>

#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/names/dir.h"
#include "fuse/names/name_cache.h"
#include "handlers.h"

enum { AS_ENTRY = 1, CACHEABLE = 2 };

double reply_timeout(struct mount *mount, struct inode *inode, const struct cairn_meta *meta)
{
    bool must_ask = inode->is_displaced || inode->has_former_name ||
                    clock_now_us() < inode->stale_until_us ||
                    clock_now_us() < inode->uncached_until_us ||
                    (inode->is_directory && meta_asks_to_yield(&inode->meta, clock_wall_us(mount)));
    return must_ask ? 0 : cache_grant(mount->cache, inode, meta);
}

static void send_reply(struct op *op, struct inode *inode, const struct cairn_meta *meta,
                       unsigned how)
{
    struct mount *mount = op->mount;
    struct fuse_entry_param entry = { .ino = inode->number, .generation = 1 };
    mount_stat(mount, inode, meta, &entry.attr);
    entry.entry_timeout = how & CACHEABLE ? reply_timeout(mount, inode, meta) : 0;
    entry.attr_timeout = inode->is_directory && mount->counts_links ? 0 : entry.entry_timeout;
    if (how & AS_ENTRY) {
        inode->lookups++;
        if (fuse_reply_entry(op->request, &entry) != 0) {
            inode_forget(&mount->inodes, inode, 1);
        }
    } else {
        fuse_reply_attr(op->request, &entry.attr, entry.attr_timeout);
    }
    op_free(op);
}

struct count {
    struct op op;
    struct inode *inode; /* a reference */
    unsigned how;
    struct dir *dir;
    uint64_t offset;
    uint32_t directories;
};

static void count_finish(struct op *op)
{
    struct count *self = OP_STATE(struct count, op);
    dir_close(self->dir);
    inode_unref(&op->mount->inodes, self->inode);
}

static void count_read(struct op *op, int error)
{
    struct count *self = OP_STATE(struct count, op);
    struct inode *inode = self->inode;
    const struct dir_entry *entry;
    int status;
    if (op_failed(op, error)) {
        return;
    }
    for (; (status = dir_peek(self->dir, &self->offset, &entry)) == 1; self->offset++) {
        self->directories += entry->is_directory && !mount_hides(op->mount, inode, entry->name);
    }
    if (status == -EAGAIN) {
        op_seek(op, self->dir, self->offset, count_read);
    } else {
        inode->names = self->directories + 2;
        send_reply(op, inode, inode->has_meta ? &inode->meta : NULL, self->how);
    }
}

static void reply(struct op *op, struct inode *inode, const struct cairn_meta *meta, unsigned how)
{
    struct mount *mount = op->mount;
    bool counts = mount->counts_links && inode->is_directory && inode_path_error(inode) == 0;
    struct dir *dir =
        counts ? dir_open_path(mount->cache, inode->path, inode->path_size, false) : NULL;
    if (dir == NULL) {
        send_reply(op, inode, meta, how);
        return;
    }
    struct count *self = OP_START(struct count, op->request, count_finish);
    self->inode = inode_ref(inode);
    self->how = how;
    self->dir = dir;
    op_free(op);
    op_seek(&self->op, self->dir, 0, count_read);
}

void reply_entry(struct op *op, struct inode *inode, const struct cairn_meta *meta)
{
    reply(op, inode, meta, AS_ENTRY);
}

void reply_attr(struct op *op, struct inode *inode, const struct cairn_meta *meta)
{
    reply(op, inode, meta, 0);
}

void reply_lookup(struct op *op, struct inode *inode, const struct cairn_meta *meta)
{
    reply(op, inode, meta, AS_ENTRY | CACHEABLE);
}

void reply_getattr(struct op *op, struct inode *inode, const struct cairn_meta *meta)
{
    reply(op, inode, meta, CACHEABLE);
}
