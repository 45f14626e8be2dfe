/* A file that another client is moving isn't written to.
 *
 * A record that is claimed (ops_rename.c) has its value on the way to another name. Whoever changed it now
 * would take the claim from its mover without that one's knowledge, and a third client could move the file as
 * well. So a commit that meets a claim looks again every few milliseconds, until the record is gone or free, or
 * its mover is taken for dead. Programs that know nothing of claims don't wait: what they store is moved, too.
 */
#include "data_core.h"

#include "fuse/op/op.h"

enum { LOOK_AGAIN_US = 2000 };

bool data_is_moving(const struct cairn_meta *meta)
{
    return meta_is_claimed(meta);
}

bool data_wait_for_mover(struct data *data, const struct cairn_meta *meta,
                         void (*again)(struct data *data))
{
    uint64_t now_us = clock_now_us();
    if (!meta_is_claimed(meta)) {
        return false;
    }
    if (data->claimed_version != meta->version) {
        data->claimed_version = meta->version;
        data->claimed_us = now_us;
    }
    if (now_us >= data->claimed_us + CLAIM_US || data->pool->wake_at == NULL) {
        return false;
    }
    data->state = DATA_WAITING;
    data->again = again;
    data->again_us = now_us + LOOK_AGAIN_US;
    data->pool->wake_at(data->pool, data->again_us);
    data_ref(data);
    return true;
}

/* The first that has waited long enough; *next_us is when the next one has. */
static struct data *find_due(const struct data_pool *pool, uint64_t now_us, uint64_t *next_us)
{
    *next_us = UINT64_MAX;
    for (struct data *data = pool->all; data != NULL; data = data->next) {
        if (data->state == DATA_WAITING && data->again_us <= now_us) {
            return data;
        }
        if (data->state == DATA_WAITING && data->again_us < *next_us) {
            *next_us = data->again_us;
        }
    }
    return NULL;
}

uint64_t data_tick(struct data_pool *pool, uint64_t now_us)
{
    uint64_t next_us;
    struct data *data;
    while ((data = find_due(pool, now_us, &next_us)) != NULL) {
        data->state = DATA_IDLE;
        data->again(data);
        data_end_request(data);
    }
    return next_us;
}
