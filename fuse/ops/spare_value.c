/* Keeps an open from failing because other hosts replace its file twice during the call.
 *
 * The kernel checks permissions against the file that LOOKUP has found. If that file is gone when
 * OPEN arrives, the open may get its successor only if both have the same mode and owner. Otherwise
 * it gets ESTALE, which the kernel retries only once.
 *
 * So the lookup of that retry also reads the value, and replies only when the name still leads to
 * the file that it has read. If this file is gone at OPEN too, the caller gets that value. The open
 * then counts as having happened just before the replacement, as it would on a disk. A symbolic
 * link on the way is read in the same manner. */
#include "spare_value.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/mem.h"
#include "fuse/inode/meta.h"
#include "fuse/names/op_request.h"
#include "fuse/op/clock.h"

enum { FETCHES_MAX = 64 }; /* of a name that keeps being replaced */

struct spare_value {
    struct list link; /* in mount->spare_values, oldest first */
    pid_t thread;
    uint64_t number;   /* of the inode */
    uint64_t until_us; /* a GETATTR that waits for the cluster may come before the OPEN */
    struct cairn_result result;
};

static struct spare_value *find(const struct op *op, const struct inode *inode)
{
    LIST_FOR(link, &op->mount->spare_values)
    {
        struct spare_value *spare = container_of(link, struct spare_value, link);
        if (spare->thread == op->thread && spare->number == inode->number) {
            return spare;
        }
    }
    return NULL;
}

static void release(struct spare_value *spare)
{
    if (spare != NULL) {
        list_remove(&spare->link);
        cairn_result_free(&spare->result);
        free(spare);
    }
}

/* --- The lookup */

static void fetched(struct op *op, struct cairn_result *result)
{
    struct spare_fetch *fetch = op->awaited;
    if (result->status == 0) {
        fetch->id = cairn_file_id(fetch->key, fetch->key_size, &result->meta);
        fetch->result = *result;
        fetch->result.value = cairn_result_take_value(result);
    } else if (result->status != CAIRN_NOT_FOUND) {
        fetch->count = FETCHES_MAX; /* the open will report the error, if it needs the value */
    }
    fetch->again(op, 0);
}

bool spare_value_fetch(struct op *op, struct spare_fetch *fetch, const struct name *name,
                       op_step again)
{
    const struct cairn_meta *record = name_record(name);
    if (name->found.kind != RESOLVE_FILE ||
        (meta_type(record) != 0 && !S_ISLNK(meta_type(record)))) {
        return false;
    }
    if (name_is_link(name)) {
        cairn_content_key(&name->found.value_meta, fetch->key);
        fetch->key_size = strlen(fetch->key);
    } else {
        fetch->key_size = name->found.target.key_size;
        memcpy(fetch->key, name->found.target.key, fetch->key_size);
    }
    if (fetch->id == cairn_file_id(fetch->key, fetch->key_size, record) &&
        meta_has_same_rights(&fetch->result.meta, record)) {
        return false;
    }
    spare_fetch_clear(fetch);
    if (fetch->count == FETCHES_MAX || op->mount->outage.began_us != 0) {
        return false;
    }
    fetch->count++;
    fetch->again = again;
    struct cairn_request get = { .verb = CAIRN_GET,
                                 .key = fetch->key,
                                 .key_size = fetch->key_size,
                                 .attributes.form = CAIRN_LARGE };
    op_request_for(op, fetch, &get, fetched);
    return true;
}

void spare_fetch_clear(struct spare_fetch *fetch)
{
    cairn_result_free(&fetch->result);
    fetch->id = 0;
}

void spare_value_keep(struct op *op, struct spare_fetch *fetch, struct inode *inode)
{
    release(find(op, inode));
    if (fetch == NULL || fetch->id == 0 || fetch->id != inode->id) {
        return;
    }
    struct spare_value *spare = mem_alloc(sizeof *spare);
    *spare = (struct spare_value){ .thread = op->thread,
                                   .number = inode->number,
                                   .until_us =
                                       clock_now_us() + op->mount->timeout_ms * 1000ull + RETRY_US,
                                   .result = fetch->result };
    spare->result.value = cairn_result_take_value(&fetch->result);
    list_append(&op->mount->spare_values, &spare->link);
    mount_tick_at(op->mount, spare->until_us);
    inode->uncached_until_us = spare->until_us;
}

/* --- The open */

bool spare_value_take(struct op *op, const struct inode *inode, struct cairn_result *out)
{
    struct spare_value *spare = find(op, inode);
    if (spare == NULL) {
        return false;
    }
    *out = spare->result;
    out->value = cairn_result_take_value(&spare->result);
    release(spare);
    return true;
}

void spare_value_tick(struct mount *mount, uint64_t now_us)
{
    LIST_FOR_SAFE(link, &mount->spare_values)
    {
        struct spare_value *oldest = container_of(link, struct spare_value, link);
        if (oldest->until_us > now_us) {
            mount_tick_at(mount, oldest->until_us);
            return;
        }
        release(oldest);
    }
}
