/* How many links a folder has: two, and one for each folder in it.
 *
 * Nodes keep no such number, and one kept by mounts would miss what SQL and other clients make. So it takes a listing, which nearly nobody wants to pay for
 * each look at a folder: 1 stands for "unknown", as on btrfs. With the option nlink every answer that describes a folder waits for its listing. */
#include "fuse/op/op.h"

#include <errno.h>
#include <stdlib.h>

struct counting {
    struct dir *dir;
    uint64_t at;
    uint32_t folders;
    struct inode *inode; /* a reference */
    bool has_meta;
    struct cairn_meta meta;
    op_description reply;
};

static void finish(struct op *op, struct counting *counting, int error)
{
    struct mount *mount = op->mount;
    dir_close(counting->dir);
    op->counting = NULL;
    if (error != 0) {
        op_fail(op, error);
    } else {
        counting->inode->names = counting->folders + 2;
        op->has_links = true;
        counting->reply(op, counting->inode, counting->has_meta ? &counting->meta : NULL);
    }
    inode_unref(&mount->inodes, counting->inode);
    free(counting);
}

static void count(struct op *op, int error)
{
    struct counting *counting = op->counting;
    const struct dir_entry *entry;
    int found = error == 0 ? 1 : 0;
    while (found == 1) {
        found = dir_peek(counting->dir, &counting->at, &entry);
        if (found == 1) {
            bool is_shown = !mount_hides(op->mount, counting->inode, entry->name);
            counting->folders += entry->is_directory && is_shown;
            counting->at++;
        }
    }
    if (found == -EAGAIN) {
        op_seek(op, counting->dir, counting->at, count);
    } else {
        finish(op, counting, error);
    }
}

bool op_count_links(struct op *op, struct inode *inode, const struct cairn_meta *meta,
                    op_description reply)
{
    struct mapping_target target;
    const struct mount *mount = op->mount;
    if (!mount->counts_links || !inode->is_directory || inode->is_detached || op->has_links ||
        mapping_path_to_key(&mount->mapping, inode->path, inode->path_size, &target) != 0) {
        return false;
    }
    struct counting *counting = calloc(1, sizeof *counting);
    if (counting == NULL) {
        abort();
    }
    counting->dir = dir_open(mount->cairn, &mount->mapping, inode->path, inode->path_size, &target);
    counting->inode = inode_ref(inode);
    counting->has_meta = meta != NULL;
    counting->meta = meta != NULL ? *meta : (struct cairn_meta){ 0 };
    counting->reply = reply;
    op->counting = counting;
    op_seek(op, counting->dir, 0, count);
    return true;
}
