/* Where the locks of a file stand.
 *
 * A lock belongs to the file, and a key is only its name. So the first lock gives the file a number, the one by which its record names its extended attributes
 * (ops_xattr.c): that goes along with renames and links, and a new file of the same name hasn't got it. Moving the locks with the name instead would cost every
 * rename and unlink a look at them.
 *
 * Who may not write the file's record locks it by its key. The transaction that gives the number checks that nobody has done so, and who has locked by the key
 * looks again whether there is a number: so the two places are never in use for one file.
 *
 * A descriptor that may lock shows what stands under its name (data_read.c). So who has waited while another host replaced the file locks the new one.
 */
#include "lock_place.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/internal_key.h"
#include "client/file_access.h"
#include "ops_file.h"

enum { ATTEMPTS_MAX = 16 /* to number a file that keeps changing; then it is locked by its key */ };

/* --- Places */

/* The nodes judge a lock table by the user's rights on this key. */
static struct lock_id place_of_key(const struct mount *mount, const void *key, size_t key_size)
{
    file_access_note_lock_place(mount->cairn, key, key_size);
    return lock_id_of(key, key_size);
}

/* The record may be the last one that is known of a file which has lost its name. */
static struct lock_id place_of(const struct op *op, const struct cairn_meta *meta)
{
    const struct data *data = op->data;
    char key[XATTR_KEY_BYTES];
    if (xattr_id(meta) != 0) {
        xattr_key(xattr_id(meta), key);
    } else if (data->is_local) {
        snprintf(key, sizeof key, INTERNAL_LOCAL_PLACE "%llx-%llx",
                 (unsigned long long)op->mount->started_us,
                 (unsigned long long)data->inode->number);
    } else {
        return place_of_key(op->mount, data->key, data->key_size);
    }
    return place_of_key(op->mount, key, strlen(key));
}

static struct lock_id last_place(const struct inode *inode)
{
    return (struct lock_id){ inode->lock_place[0], inode->lock_place[1] };
}

bool lock_place_is_held(const struct mount *mount, const struct inode *inode)
{
    if (mount->locks == NULL || locks_count(mount->locks, last_place(inode), 0) == 0) {
        return false;
    }
    /* They may be those of a file that had this node's name once. */
    const struct description *at = mount->opened;
    while (at != NULL && (at->data->inode != inode || at->lock_generation == 0)) {
        at = at->next;
    }
    return at != NULL;
}

struct lock_id lock_place_held(const struct mount *mount, const struct inode *inode)
{
    return lock_place_is_held(mount, inode) ? last_place(inode) : (struct lock_id){ 0 };
}

bool lock_place_part(struct mount *mount, struct inode *inode, const struct cairn_meta *meta)
{
    /* An answer that was long on its way may be from before the file got its number. */
    bool is_other = inode->lock_number != 0 && inode->lock_number != xattr_id(meta) &&
                    meta->time_us > inode->lock_time_us && lock_place_is_held(mount, inode);
    if (is_other) {
        inode_detach(&mount->inodes, inode);
    }
    return is_other;
}

/* --- Finding */

static void read_record(struct op *op, op_answer answer)
{
    struct cairn_request ask = { .verb = CAIRN_GET_META,
                                 .key = op->data->key,
                                 .key_size = op->data->key_size };
    op_request(op, &ask, answer);
}

static void found(struct op *op, const struct cairn_meta *meta)
{
    op->stored = *meta;
    op->lock.file = place_of(op, meta);
    op->after_place(op, 0);
}

static void record_read(struct op *op, struct cairn_result *result);

static void numbered(struct op *op, const struct cairn_outcome *outcome)
{
    bool is_refused = outcome->status == CAIRN_CONDITION_FAILED || outcome->status == CAIRN_EXISTS;
    bool is_locked_by_key = is_refused && outcome->failed == 0;
    if (is_locked_by_key || (outcome->status != 0 && !is_refused)) {
        op->attempts = ATTEMPTS_MAX;
    }
    op->attempts++;
    read_record(op, record_read);
}

/* An empty list of attributes keeps others from drawing the same number. */
static void give_number(struct op *op, const struct cairn_meta *meta)
{
    const struct data *data = op->data;
    char list[XATTR_KEY_BYTES], table[LOCKS_KEY_BYTES];
    uint32_t number = xattr_id_from_random((uint32_t)host_random());
    xattr_key(number, list);
    locks_key(place_of_key(op->mount, data->key, data->key_size), table);
    struct cairn_check check = { .key = table,
                                 .key_size = strlen(table),
                                 .condition = CAIRN_IF_ABSENT };
    struct cairn_request writes[] = {
        { .verb = CAIRN_PUT,
          .key = list,
          .key_size = strlen(list),
          .condition = CAIRN_IF_ABSENT,
          .attributes = { .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY } },
        { .verb = CAIRN_SETATTR,
          .key = data->key,
          .key_size = data->key_size,
          .condition = CAIRN_IF_VERSION,
          .version = meta->version,
          .attributes = { .mask = CAIRN_ATTR_FLAGS, .flags = number } },
    };
    setattr_keep_time(&writes[1].attributes, meta);
    struct cairn_transaction transaction = {
        .checks = &check, .check_count = 1, .writes = writes, .write_count = 2
    };
    op_transact(op, &transaction, numbered);
}

static bool may_give_number(const struct op *op, const struct cairn_meta *meta)
{
    const struct mount *mount = op->mount;
    return op->lock.verb == LOCK_TAKE && op->attempts < ATTEMPTS_MAX && !key_is_marker(meta) &&
           !mount->is_read_only && cairn_may_write(mount->cairn, op->data->key, op->data->key_size);
}

static void record_read(struct op *op, struct cairn_result *result)
{
    if (result->status == CAIRN_NOT_FOUND || op->data->is_local) {
        found(op, &op->data->meta);
    } else if (result->status != 0) {
        op->after_place(op, data_errno(result->status));
    } else if (xattr_id(&result->meta) == 0 && may_give_number(op, &result->meta)) {
        give_number(op, &result->meta);
    } else {
        found(op, &result->meta);
    }
}

/* If the file couldn't be stored, close will say so. */
static void file_stored(struct op *op, int error)
{
    read_record(op, record_read);
}

void op_find_lock_place(struct op *op, op_step after)
{
    struct data *data = op->data;
    op->after_place = after;
    op->attempts = 0;
    op->stored = data->meta;
    if (lock_place_is_held(op->mount, data->inode)) {
        op->lock.file = last_place(data->inode);
        after(op, 0);
    } else if (data->is_local) {
        found(op, &data->meta);
    } else if (data->is_created || (data->attributes.mask & CAIRN_ATTR_FLAGS)) {
        op_commit(op, data, file_stored); /* its record, or its number, is known only here */
    } else {
        read_record(op, record_read);
    }
}

/* --- Confirming */

static void confirm(struct op *op, const struct cairn_meta *meta)
{
    struct inode *inode = op->data->inode;
    if (lock_place_is_held(op->mount, inode)) {
        op->after_place(op, lock_id_is_same(last_place(inode), op->lock.file) ? 0 : EAGAIN);
        return;
    }
    inode->lock_place[0] = op->lock.file.low;
    inode->lock_place[1] = op->lock.file.high;
    inode->lock_number = xattr_id(meta);
    inode->lock_time_us = meta->time_us;
    if (inode->lock_number != 0) {
        /* Else setxattr on a file with changes would draw another one. */
        struct cairn_attributes number = { .mask = CAIRN_ATTR_FLAGS, .flags = inode->lock_number };
        data_merge_attributes(&op->data->meta.attributes, &number);
    }
    op->after_place(op, 0);
}

static void record_read_again(struct op *op, struct cairn_result *result)
{
    if (result->status == CAIRN_NOT_FOUND || op->data->is_local) {
        confirm(op, &op->stored);
    } else if (result->status != 0) {
        op->after_place(op, data_errno(result->status));
    } else if (lock_id_is_same(place_of(op, &result->meta), op->lock.file)) {
        confirm(op, &result->meta);
    } else {
        op->after_place(op, EAGAIN);
    }
}

void op_confirm_lock_place(struct op *op, op_step after)
{
    op->after_place = after;
    if (op->data->is_local || lock_place_is_held(op->mount, op->data->inode)) {
        confirm(op, &op->stored);
    } else {
        op->must_finish = true; /* the wait for the lock may have used up its time */
        read_record(op, record_read_again);
    }
}
