/* See name_lock.h. The caller has the kernel's lock on the directories, and may be the holder
 * itself, so the wait for a living holder is short. */
#include "name_lock.h"

#include <errno.h>
#include <string.h>

#include "client/file_access.h"
#include "fsformat/xattr_list.h"
#include "fuse/inode/meta.h"
#include "fuse/lock/locks.h"
#include "fuse/names/op_request.h"
#include "fuse/op/errors.h"
#include "holder.h"

enum {
    POLL_US = 20 * 1000,
    HELD_WAIT_US = 2000 * 1000,
    DOUBT_WAIT_US = 20 * 1000 * 1000, /* long enough to end the session of a dead host */
};

size_t name_lock_check(struct name_lock *self, struct mount *mount, struct span key,
                       const struct cairn_meta *meta, struct cairn_check *check)
{
    self->table[0] = '\0';
    if (self->is_denied || meta_is_name(meta) || xattr_id(meta) != 0 ||
        internal_key_parse(key).kind == INTERNAL_CONTENT) {
        return 0;
    }
    file_access_note_lock_place(mount->cairn, key.data, key.size);
    internal_key_of_place(key, self->table);
    *check = (struct cairn_check){ .key = self->table,
                                   .key_size = strlen(self->table),
                                   .condition = self->version ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
                                   .version = self->version };
    return 1;
}

static void read_table(struct op *op, struct name_lock *self);

static void slept(struct op *op, int error)
{
    struct name_lock *self = op->awaited;
    if (error != 0) {
        self->step(op, error);
    } else {
        read_table(op, self);
    }
}

static void table_read(struct op *op, struct cairn_result *result)
{
    struct name_lock *self = op->awaited;
    uint64_t now_us = clock_now_us();
    if (result->status != 0) {
        bool is_absent = result->status == CAIRN_NOT_FOUND || result->status == CAIRN_DENIED;
        self->version = 0;
        self->step(op, is_absent ? 0 : data_errno(result->status));
        return;
    }
    enum table_use use =
        locks_judge_table(holder_locks(op->mount), result->value, result->value_size);
    self->since_us = self->since_us != 0 ? self->since_us : now_us;
    op->ends_us = now_us + POLL_US + (uint64_t)op->mount->timeout_ms * 1000; /* it does answer */
    if (use == TABLE_UNUSED) {
        self->version = result->meta.version;
        self->step(op, 0);
    } else if (now_us < self->since_us + (use == TABLE_HELD ? HELD_WAIT_US : DOUBT_WAIT_US)) {
        op_sleep(op, POLL_US, slept);
        op->awaited = self;
    } else {
        host_log(LOG_WARNING,
                 "locked file not moved table=%s advice=\"a user who cannot write the file has "
                 "locked its name; rename or link it after the unlock\"",
                 self->table);
        self->step(op, EBUSY);
    }
}

static void read_table(struct op *op, struct name_lock *self)
{
    struct cairn_request get = { .verb = CAIRN_GET,
                                 .key = self->table,
                                 .key_size = strlen(self->table) };
    op_request_for(op, self, &get, table_read);
}

bool op_await_name_lock(struct op *op, struct name_lock *self, int status, op_step step)
{
    if (self->table[0] == '\0' || (status != CAIRN_EXISTS && status != CAIRN_NOT_FOUND &&
                                   status != CAIRN_CONDITION_FAILED && status != CAIRN_DENIED)) {
        return false;
    }
    /* A request proves the right to only one table, and to none on nodes before 0.2.0. */
    self->is_denied = status == CAIRN_DENIED;
    self->step = step;
    read_table(op, self);
    return true;
}
