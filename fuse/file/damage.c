/* In `job >tmp && mv tmp report`, the shell ignores the close of `tmp`, so the rename must fail if
 * the job's output was not stored. The mount remembers such files by id, because it may forget
 * their inodes. Each has a file in the rescue directory, which costs far more than its id here. */
#include "damage.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "description.h"

/* Sets *index to where the id is, or belongs. */
static bool find(const struct damage *self, uint64_t id, size_t *index)
{
    size_t low = 0;
    for (size_t high = self->count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (self->ids[middle] < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    *index = low;
    return low < self->count && self->ids[low] == id;
}

/* After a mere conflict, an older file has another host's version, which is whole. */
void damage_note(const struct data *data)
{
    struct damage *self = &data->mount->pool.damage;
    bool is_incomplete =
        data_is_new(data) || data->changes.kind == DATA_REPLACED || data->store_error != 0;
    size_t index;
    if (is_incomplete && data->inode->id != 0 && !find(self, data->inode->id, &index)) {
        self->ids = mem_realloc(self->ids, (self->count + 1) * sizeof *self->ids);
        memmove(&self->ids[index + 1], &self->ids[index],
                (self->count++ - index) * sizeof *self->ids);
        self->ids[index] = data->inode->id;
    }
}

void damage_forget(struct mount *mount, const struct inode *inode)
{
    struct damage *self = &mount->pool.damage;
    size_t index;
    if (find(self, inode->id, &index)) {
        memmove(&self->ids[index], &self->ids[index + 1],
                (--self->count - index) * sizeof *self->ids);
    }
    if (self->count == 0) {
        free(self->ids);
        self->ids = NULL;
    }
}

/* A log that is still being written claims no completeness, and its rotation may make room. */
bool damage_is_known(const struct mount *mount, uint64_t id, const struct inode *inode)
{
    size_t index;
    return find(&mount->pool.damage, id, &index) &&
           (inode == NULL || inode->data == NULL || !description_has_appender(inode->data));
}

int damage_refuse(const char *path)
{
    host_log(LOG_ERR,
             "a file that has lost bytes cannot be renamed, linked or synced path=%s "
             "advice=\"write it again, or copy and remove it\"",
             path);
    return EIO;
}

int damage_check(const struct mount *mount, const struct inode *inode)
{
    if (inode == NULL || !damage_is_known(mount, inode->id, inode)) {
        return 0;
    }
    char *path = knode_find_path(mount, inode);
    int error = damage_refuse(path);
    mem_free(path);
    return error;
}
