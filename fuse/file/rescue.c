/* See rescue.h. */
#include "rescue.h"

#include <inttypes.h>

#include "base/mem.h"
#include "client/large/content_local.h"
#include "data.h"
#include "fuse/state.h"
#include "fuse/sys/rescuer.h"

static void add_part(void *rescue, const struct content_part *part)
{
    if (part->copy != NULL) {
        rescue_add_slot(rescue, part->offset, part->copy, part->size); /* buffer.c's shelf */
    } else {
        rescue_add(rescue, part->offset, part->bytes, part->size);
    }
}

/* The inode of a file with hard links has no path of its own, so one of the names that the kernel
 * knows stands in. Returns a string to free. */
static char *find_path(const struct mount *mount, const struct inode *inode)
{
    if (inode->parent != mount->inodes.linked) {
        return mem_strdup(inode->path);
    }
    LIST_FOR(link, &inode->knodes)
    {
        LIST_FOR(name, &KNODE(link)->dentries)
        {
            const struct knode *parent = knode_find(mount, DENTRY(name)->parent);
            if (parent != NULL) {
                const char *above = parent->inode->path;
                return mem_printf("%s%s%s", above, above[0] != 0 ? "/" : "", DENTRY(name)->name);
            }
        }
    }
    return mem_printf("(hard link with inode number %" PRIu64 ")", inode->shown_number);
}

void rescue_data(struct data *data, const char *reason)
{
    const struct buffer *buffer = &data->buffer;
    if (!data->is_loaded) {
        return;
    }
    char *path = find_path(data->mount, data->inode);
    struct rescue *rescue = rescue_begin(path, buffer->size, reason);
    mem_free(path);
    if (buffer->content != NULL) {
        content_local_visit(buffer->content, add_part, rescue);
    } else if (buffer->size > 0) {
        rescue_add(rescue, 0, buffer->bytes, buffer->size);
    }
    rescue_end(rescue);
}
