/* Stand-ins for directories that another host has moved to another parent.
 *
 * The kernel cannot move such a directory's dentry during the last lookups of rename(2), and cannot
 * free it while it is in use (inode/revoke.c, R6). So those lookups get a node id that the kernel
 * has never seen. It renames that dentry, and the directory's own dentry stays where it was.
 *
 * A stand-in has no state: its node id contains the directory's. It has no timeout either, so no
 * other call uses it, and the next lookup of the name replaces it with the directory itself. Only
 * GETATTR is served, for the kernel's permission checks. Other requests get ESTALE, like those for
 * any unknown node id. So if the name was only on the way to the renamed entry, the kernel repeats
 * the call, and that attempt gets the directory itself. */
#include "stand_in.h"

#include "fuse/inode/known.h"

/* The node id: bit 62, a serial number, and the directory's number. Bit 63 belongs to past/. */
enum { NUMBER_BITS = 48, SERIALS = 1 << 14 };
static const uint64_t stand_in_bit = (uint64_t)1 << 62;
static const uint64_t number_mask = ((uint64_t)1 << NUMBER_BITS) - 1;

void stand_in_reply_entry(struct op *op, const struct inode *directory)
{
    uint64_t serial = op->mount->stand_in_count++ % SERIALS;
    struct fuse_entry_param entry = {
        .ino = stand_in_bit | serial << NUMBER_BITS | directory->number,
        .generation = 1,
    };
    mount_stat(op->mount, directory, directory->has_meta ? &directory->meta : NULL, &entry.attr);
    fuse_reply_entry(op->request, &entry);
    op_free(op);
}

bool stand_in_reply_attr(fuse_req_t request, fuse_ino_t number)
{
    struct mount *mount = mount_of(request);
    const struct inode *directory = stand_in_directory(mount, number);
    if (directory != NULL) {
        struct stat attr;
        mount_stat(mount, directory, directory->has_meta ? &directory->meta : NULL, &attr);
        fuse_reply_attr(request, &attr, 0);
    }
    return directory != NULL;
}

struct inode *stand_in_directory(struct mount *mount, fuse_ino_t number)
{
    return number & stand_in_bit ? inode_find(&mount->inodes, number & number_mask) : NULL;
}
