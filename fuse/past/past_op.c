/* Local permissions in the past.
 *
 * The kernel checks the present modes of the directories down to `.cairn-snap`, and the old modes
 * below it. The mount checks the other half:
 *
 * P1  Each lookup and open below `.cairn-snap` needs the permission of the file that has the same
 *     path now. So `chmod 700` also closes a directory's past.
 * P2  The lookup of a point or a version needs the search permission that the directories above had
 *     at that time (past_lookup.c). So `chmod 755` does not open what was private.
 *
 * All users share the kernel's dentries. On a mount that several can access, entries therefore have
 * no timeout, so that each path walk passes these checks. */
#include "past_op.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/op/errors.h"
#include "fuse/sys/caller.h"
#include "past_pin.h"

static void past_op_finish(struct op *op)
{
    struct past_op *self = OP_STATE(struct past_op, op);
    if (self->finish != NULL) {
        self->finish(op);
    }
    free(self->report);
}

void *past_op_start(fuse_req_t request, fuse_ino_t number, size_t size, op_hook finish)
{
    struct past_inode *inode = past_inode_find(mount_of(request), number);
    if (inode == NULL && past_owns(mount_of(request), number)) {
        fuse_reply_err(request, ESTALE);
        return NULL;
    }
    struct past_op *self = OP_STATE(struct past_op, op_start(request, size, past_op_finish));
    self->inode = inode;
    self->finish = finish;
    return self;
}

/* --- Requests */

static void cancel_resolve(struct op *op)
{
    resolve_cancel(op->awaited);
}

void past_op_resolve(struct past_op *self, const char *path, size_t path_size,
                     const struct cairn_snapshot *snapshot, op_step step)
{
    struct resolve *found = &self->found;
    CHECK(path_size < sizeof found->path.text);
    memcpy(found->path.text, path, path_size);
    found->path.size = path_size;
    found->snapshot = snapshot;
    found->is_kind_enough = true;
    op_wait(&self->op, step, OP_UNTIL_KILLED, cancel_resolve, found);
    resolve_start(found, self->op.mount->cache, op_wake, &self->op);
}

static void history_done(void *arg, int status, struct cairn_history_report *report)
{
    struct past_op *self = arg;
    free(self->report);
    self->report = report;
    op_wake(&self->op, status);
}

void past_op_history(struct past_op *self, struct cairn_history_request request, op_step step)
{
    request.timeout_ms = op_left_ms(&self->op);
    op_wait(&self->op, step, OP_UNTIL_KILLED, NULL, NULL);
    int status = cairn_history_submit(self->op.mount->cairn, &request, history_done, self);
    if (status != 0) {
        history_done(self, status, NULL);
    }
}

static void cancel_reads(struct op *op)
{
    cairn_cancel(op->mount->cairn, op->request_id);
}

static void reads_done(void *arg, struct cairn_result *results, size_t count)
{
    struct past_op *self = arg;
    op_end_wait(&self->op);
    self->answers(&self->op, results, count);
}

void past_op_read(struct past_op *self, const struct cairn_snapshot *snapshot,
                  struct cairn_request *reads, size_t count,
                  void (*answers)(struct op *op, struct cairn_result *results, size_t count))
{
    struct op *op = &self->op;
    CHECK(count > 0);
    for (size_t i = 0; i < count; i++) {
        reads[i].consistency = snapshot != NULL ? CAIRN_SNAPSHOT : CAIRN_LINEARIZABLE;
        reads[i].snapshot = snapshot;
        reads[i].timeout_ms = op_left_ms(op);
    }
    self->answers = answers;
    op_wait(op, NULL, OP_UNTIL_KILLED, cancel_reads, NULL);
    int status =
        cairn_submit_many(op->mount->cairn, reads, count, reads_done, self, &op->request_id);
    if (status != 0) {
        op_end_wait(op);
        op_fail(op, data_errno(status));
    }
}

/* --- Pins */

static void point_confirmed(struct op *op, int status)
{
    struct past_op *self = OP_STATE(struct past_op, op);
    uint64_t time = status == 0 ? self->report->time : 0;
    past_pin_note_resolved(op, self->inode->salt, time);
    if (status != 0 && status != CAIRN_NOT_FOUND) {
        self->checked(op, data_errno(status));
    } else {
        self->checked(op, time == self->inode->time ? 0 : ESTALE);
    }
}

void past_op_confirm_point(struct past_op *self, op_step step)
{
    struct cairn_history_request resolve = { .verb = CAIRN_HISTORY_RESOLVE,
                                             .name = past_pin_unconfirmed(&self->op, self->inode) };
    if (resolve.name == NULL) {
        step(&self->op, 0);
    } else {
        self->checked = step;
        past_op_history(self, resolve, point_confirmed);
    }
}

/* --- Permissions */

struct past_rights past_rights_of(const struct mount *mount, const struct cairn_meta *meta,
                                  bool is_directory)
{
    struct stat stat;
    mount_stat(mount, &(struct inode){ .is_directory = is_directory }, meta, &stat);
    return (struct past_rights){ stat.st_uid, stat.st_gid, stat.st_mode };
}

bool past_op_may(const struct past_op *self, struct past_rights rights, mode_t wanted)
{
    const struct fuse_ctx *caller = fuse_req_ctx(self->op.request);
    bool may_group = (rights.mode >> 3) & wanted, may_others = rights.mode & wanted;
    if (caller->uid == 0 || caller->uid == rights.uid) {
        return caller->uid == 0 || ((rights.mode >> 6) & wanted);
    }
    if (may_group == may_others) {
        return may_others;
    }
    bool is_member = caller->gid == rights.gid || caller_has_group(caller->pid, rights.gid);
    return is_member ? may_group : may_others;
}

static void present_found(struct op *op, int error)
{
    struct past_op *self = OP_STATE(struct past_op, op);
    const struct resolve *found = &self->found;
    bool is_directory = self->inode->kind == PAST_DIRECTORY;
    if (error == 0 && (is_directory ? found->kind == RESOLVE_DIRECTORY : found->has_value)) {
        const struct cairn_meta *meta = !is_directory       ? &found->value_meta
                                        : found->has_marker ? &found->marker_meta
                                                            : NULL;
        error = past_op_may(self, past_rights_of(op->mount, meta, is_directory), self->wanted)
                    ? 0
                    : EACCES;
    }
    self->checked(op, error);
}

/* A hard link's mode is in its linked inode. */
static void linked_read(struct op *op, struct cairn_result *results, size_t count)
{
    struct past_op *self = OP_STATE(struct past_op, op);
    int status = results[0].status;
    self->found.has_value = status == 0;
    self->found.value_meta = results[0].meta;
    present_found(op, status == CAIRN_NOT_FOUND ? 0 : data_errno(status));
}

static void present_resolved(struct op *op, int error)
{
    struct past_op *self = OP_STATE(struct past_op, op);
    const struct resolve *found = &self->found;
    if (error == 0 && self->inode->kind == PAST_FILE && found->has_value &&
        meta_is_name(&found->value_meta)) {
        struct cairn_request get = { .verb = CAIRN_GET_META,
                                     .key = found->target.key,
                                     .key_size = found->target.key_size };
        past_op_read(self, NULL, &get, 1, linked_read);
    } else {
        present_found(op, error);
    }
}

void past_op_check_present(struct past_op *self, mode_t wanted, op_step step)
{
    const struct past_inode *inode = self->inode;
    uid_t uid = fuse_req_ctx(self->op.request)->uid;
    /* Another user's file may have taken the name of one that the caller owned. */
    if (uid == 0 || (inode->kind == PAST_FILE && uid == inode->stat.st_uid)) {
        step(&self->op, 0);
        return;
    }
    self->checked = step;
    self->wanted = wanted;
    past_op_resolve(self, inode->path, inode->path_size, NULL, present_resolved);
}
