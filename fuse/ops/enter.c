/* A folder that gets another name while names are made in it.
 *
 * The kernel locks a folder while a name in it comes or goes, but not while the folder itself is renamed
 * within its parent. On a disk that is no matter: the new name is in the folder, whatever that is called.
 * Here it is a key that begins with the folder's path. So one of the two waits for the other, and a name
 * whose folder was renamed first goes along.
 */
#include "fuse/op/op.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

enum { LOOK_US = 500 };

/* NULL allowed. */
static bool is_within(const struct inode *inode, const struct inode *folder)
{
    return inode != NULL && folder != NULL && !inode->is_detached && !folder->is_detached &&
           inode_is_within(inode, folder);
}

/* The folder, or one above it. */
static bool is_renamed(const struct mount *mount, const struct inode *folder)
{
    const struct op *op = mount->ops;
    while (op != NULL && !is_within(folder, op->renames)) {
        op = op->next;
    }
    return op != NULL;
}

/* The folder, or one below it. */
static bool is_entered(const struct mount *mount, const struct inode *folder)
{
    const struct op *op = mount->ops;
    while (op != NULL && !is_within(op->enters, folder) && !is_within(op->leaves, folder)) {
        op = op->next;
    }
    return op != NULL;
}

static void enter(struct op *op, int error)
{
    if (error == 0 && (is_renamed(op->mount, op->folder) || is_renamed(op->mount, op->leaves))) {
        op_sleep(op, LOOK_US, enter);
        return;
    }
    char *name = (char *)op->bytes;
    op->bytes = NULL;
    if (error != 0 || op->folder == NULL) {
        op_fail(op, error != 0 ? error : ESTALE);
    } else if (op_path(op, op->entering, op->folder->number, name, true)) {
        op->enters = op->folder;
        op->after_enter(op, 0);
    }
    free(name);
}

void op_enter(struct op *op, struct resolve *resolve, fuse_ino_t folder, const char *name,
              op_step after)
{
    op->folder = inode_find(&op->mount->inodes, folder);
    op->entering = resolve;
    op->after_enter = after;
    op->bytes = (uint8_t *)strdup(name);
    if (op->bytes == NULL) {
        abort();
    }
    enter(op, 0);
}

static void wait_for_names(struct op *op, int error)
{
    if (error == 0 && is_entered(op->mount, op->renames)) {
        op_sleep(op, LOOK_US, wait_for_names);
        return;
    }
    op->after_enter(op, error);
}

void op_rename_folder(struct op *op, const struct inode *folder, op_step after)
{
    op->renames = folder;
    op->after_enter = after;
    wait_for_names(op, 0);
}
