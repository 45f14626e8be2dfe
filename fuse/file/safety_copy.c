/* See safety_copy.h. */
#include "safety_copy.h"

#include "base/mem.h"
#include "fuse/bytes/rescue.h"
#include "fuse/sys/rescuer.h"
#include "task.h"

/* A needless copy that has found no room must not block an unmount, or count as lost. */
static void withdraw(struct data *data)
{
    if (data->safety_copy != NULL) {
        rescue_withdraw(data->safety_copy);
        safety_copy_forget(data);
    }
}

void safety_copy_make(struct data *data, const char *reason)
{
    bool has_bytes = data_needs_commit(data) && data_is_loaded(data) && data_size(data) > 0 &&
                     (data_has_bytes_to_store(data) || data_is_new(data));
    if (!has_bytes || data_has_hit_limit(data) || safety_copy_is_current(data)) {
        return;
    }
    withdraw(data);
    char *path = knode_find_path(data->mount, data->inode);
    struct rescue *rescue = rescue_describe(&data->buffer, path, reason, data->writer);
    data->safety_copy = rescue_receipt_new(rescue);
    data->has_changed_since_copy = false;
    rescue_end(rescue);
    mem_free(path);
}

bool safety_copy_is_current(const struct data *data)
{
    return data->safety_copy != NULL && !data->has_changed_since_copy &&
           rescue_receipt_is_valid(data->safety_copy);
}

void safety_copy_note_stored(struct data *data)
{
    if (data->safety_copy != NULL && !data_is_changed(data)) {
        char *path = knode_find_path(data->mount, data->inode);
        host_log(LOG_WARNING,
                 "saved changes were stored after all path=%s advice=\"compare the file with its "
                 "copy in the rescue directory, and delete the copy\"",
                 path);
        mem_free(path);
        withdraw(data);
    }
}

void safety_copy_forget(struct data *data)
{
    if (data->safety_copy != NULL) {
        rescue_receipt_free(data->safety_copy);
        data->safety_copy = NULL;
    }
}
