/* Open files whose name this mount is changing.
 *
 * A request for such a file would carry a key under which it may or may not stand by the time it arrives: a reader would be told that
 * the file is gone, a writer bring the old name back. So what was asked before ends first, then the rename goes on, and
 * whoever wants something meanwhile waits for the new name.
 */
#include "data_core.h"

#include <string.h>

#include "fuse/op/op.h"

enum { LOOK_AGAIN_US = 500 };

static bool is_held_by(const struct data *data, const struct data_hold *hold)
{
    return !data->is_local && data->key_size >= hold->key_size &&
           memcmp(data->key, hold->key, hold->key_size) == 0 &&
           (data->key_size == hold->key_size ||
            (hold->is_folder && data->key[hold->key_size] == '/'));
}

/* The queue is looked at again in any case. */
static void go_on(struct data *data)
{
}

bool data_hold_back(struct data *data)
{
    struct data_pool *pool = data->pool;
    const struct data_hold *hold = pool->holds;
    while (hold != NULL && !is_held_by(data, hold)) {
        hold = hold->next;
    }
    if (hold == NULL) {
        return false;
    }
    data->state = DATA_WAITING;
    data->again = go_on;
    data->again_us = clock_now_us() + LOOK_AGAIN_US;
    pool->wake_at(pool, data->again_us);
    data_ref(data);
    return true;
}

void data_hold(struct data_pool *pool, struct data_hold *hold)
{
    hold->next = pool->holds;
    pool->holds = hold;
}

void data_release(struct data_pool *pool, struct data_hold *hold)
{
    struct data_hold **at = &pool->holds;
    while (*at != NULL && *at != hold) {
        at = &(*at)->next;
    }
    if (*at != NULL) {
        *at = hold->next;
    }
}

bool data_is_busy(const struct data_pool *pool, const struct data_hold *hold)
{
    for (const struct data *data = pool->all; data != NULL; data = data->next) {
        bool is_still =
            data->state == DATA_IDLE || (data->state == DATA_WAITING && data->again == go_on);
        if (!is_still && is_held_by(data, hold)) {
            return true;
        }
    }
    return false;
}

void data_rename(struct data_pool *pool, const struct data_hold *hold, const void *key,
                 size_t key_size)
{
    for (struct data *data = pool->all; data != NULL; data = data->next) {
        size_t rest_size = data->key_size - hold->key_size;
        if (!is_held_by(data, hold) || key_size + rest_size > CAIRN_KEY_BYTES_MAX) {
            continue;
        }
        memmove(data->key + key_size, data->key + hold->key_size, rest_size);
        memcpy(data->key, key, key_size);
        data->key_size = key_size + rest_size;
        data->folder_size =
            data->folder_size > hold->key_size ? data->folder_size - hold->key_size + key_size : 0;
        if (!data->is_created) {
            /* The value is known again when it is asked for. */
            data->base_version = data->meta.version = DATA_NO_VERSION;
            data_note_version(data, 0);
        }
    }
}
