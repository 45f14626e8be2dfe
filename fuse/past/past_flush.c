#include "past_flush.h"

#include <stdlib.h>

#include "base/bytes.h"
#include "base/check.h"
#include "fuse/file/background.h"

/* The mount does not know all names of a file with hard links, so any of them may be below. */
static bool may_be_below(const struct inode *inode, const struct past_inode *directory)
{
    struct span path = span_of(inode->path, inode->path_size);
    size_t size = directory->path_size;
    return size == 0 || span_has_prefix(path, span_of_string("//")) ||
           (path.size > size && path.data[size] == '/' &&
            span_has_prefix(path, span_of(directory->path, size)));
}

void past_flush_init(struct past_flush *flush, struct mount *mount,
                     const struct past_inode *directory)
{
    *flush = (struct past_flush){ 0 };
    LIST_FOR(link, &mount->pool.all)
    {
        struct data *data = container_of(link, struct data, link);
        if (background_is_due_for_snapshot(data) && may_be_below(data->inode, directory)) {
            flush->files = reallocarray(flush->files, flush->count + 1, sizeof(struct data *));
            CHECK(flush->files != NULL);
            flush->files[flush->count++] = data_ref(data);
        }
    }
}

bool past_flush_next(struct past_flush *flush, struct op *op, op_step step)
{
    while (flush->next < flush->count) {
        struct data *data = flush->files[flush->next++];
        if (background_is_due_for_snapshot(data)) {
            op_data(op, data, DATA_COMMIT, step);
            return true;
        }
    }
    return false;
}

void past_flush_fini(struct past_flush *flush)
{
    for (size_t i = 0; i < flush->count; i++) {
        data_close(flush->files[i]);
    }
    free(flush->files);
}
