/* Extended attributes ("user.*") of files and directories.
 *
 * They are in a record of their own, which the file's record names by a 30-bit number in its flags.
 * So they survive renames and overwrites, other interfaces do not show them, and files without any
 * cost nothing. That record is deleted with the file, or else by the nodes' sweep.
 *
 * "user.cairn.version", ".size" and ".expires" can be read but are not listed, because programs
 * that copy all listed attributes could not set them. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>

#include "base/name.h"
#include "base/quota.h"
#include "client/file_access.h"
#include "fsformat/xattr_list.h"
#include "fuse/file/loose_list.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/names/refresh.h"
#include "fuse/op/errors.h"
#include "handlers.h"
#include "open_files.h"
#include "refusal.h"
#include "root_wait.h"

enum { NAME_BYTES_MAX = 256, ATTEMPTS_MAX = 32 };

enum xattr_verb { XATTR_GET, XATTR_LIST, XATTR_SET, XATTR_REMOVE };

struct xattr {
    struct op op;
    struct knode *knode;
    struct refresh file;
    enum xattr_verb verb;
    int flags; /* XATTR_CREATE, XATTR_REPLACE */
    unsigned attempts;
    uint32_t number;
    bool is_new; /* the file's record does not have the number yet */
    struct span written; /* the list, while its put is in flight; owned */
    char name[NAME_BYTES_MAX], key[XATTR_KEY_BYTES];
    size_t size; /* of `value`, or of the caller's buffer */
    uint8_t value[];
};

static void begin(struct xattr *self);

static void again(struct xattr *self)
{
    if (++self->attempts < ATTEMPTS_MAX) {
        begin(self);
    } else {
        op_fail(&self->op, EBUSY);
    }
}

/* --- Reading */

static void reply(struct xattr *self, const void *bytes, size_t size)
{
    if (self->size == 0) {
        fuse_reply_xattr(self->op.request, size);
    } else if (self->size < size) {
        fuse_reply_err(self->op.request, ERANGE);
    } else {
        fuse_reply_buf(self->op.request, bytes, size);
    }
    op_free(&self->op);
}

static void reply_built_in(struct xattr *self, const struct cairn_meta *meta)
{
    char text[META_XATTR_BYTES];
    struct cairn_meta shown = *meta;
    if (name_is_version_at_link(meta->version)) { /* an open file has read it through a new link */
        shown.version = self->file.inode->meta.version;
    }
    size_t size = meta_format_xattr(&shown, self->name, text);
    if (size == 0) {
        op_fail(&self->op, ENODATA);
    } else {
        reply(self, text, size);
    }
}

static void reply_from(struct xattr *self, const uint8_t *list, size_t size)
{
    const uint8_t *value;
    size_t value_size;
    if (self->verb == XATTR_LIST) {
        char *names = xattr_list_names(list, size, &value_size);
        reply(self, names, value_size);
        free(names);
    } else if (xattr_list_find(list, size, self->name, &value, &value_size)) {
        reply(self, value, value_size);
    } else {
        op_fail(&self->op, ENODATA);
    }
}

/* --- Writing */

static struct cairn_attributes number_attribute(const struct xattr *self)
{
    uint32_t kind = self->file.inode->is_directory ? CAIRN_FLAG_DIRECTORY : 0;
    return (struct cairn_attributes){ .mask = CAIRN_ATTR_FLAGS, .flags = self->number | kind };
}

static void attached(struct op *op, int error)
{
    struct xattr *self = OP_STATE(struct xattr, op);
    struct cairn_attributes number = number_attribute(self);
    if (error == 0) {
        file_note_attributes(&self->file, &number, true);
        file_defer_attributes(op, self->file.inode, &number); /* for the writer's view */
    } else if (error != EIO) { /* after EIO the file may have the number */
        xattr_drop(op->mount, &(struct cairn_meta){ .attributes = number }, op->uid, op_label(op));
    }
    if (error == EAGAIN) {
        again(self);
    } else {
        op_fail(op, error);
    }
}

/* If this has failed because the record has changed, that change has moved the ctime. */
static void ctime_moved(struct op *op, int error)
{
    struct xattr *self = OP_STATE(struct xattr, op);
    struct cairn_attributes number = number_attribute(self);
    if (error == 0) {
        file_note_attributes(&self->file, &number, true);
    }
    op_fail(op, 0);
}

/* The file's record is written even if it has the number, because backups go by its ctime. */
static void list_written(struct op *op, struct cairn_result *result)
{
    struct xattr *self = OP_STATE(struct xattr, op);
    struct cairn_attributes number = number_attribute(self);
    struct inode *inode = self->file.inode;
    int status = result->status;
    if (status == 0) {
        loose_list_note(inode->data, self->number, self->written);
    }
    free((void *)(uintptr_t)self->written.data);
    /* A new number must not wait for the close: another host could give the file one meanwhile. */
    bool may_defer = !self->is_new || file_is_unstored(inode) || inode->is_detached;
    if (status == CAIRN_CONDITION_FAILED || status == CAIRN_EXISTS || status == CAIRN_NOT_FOUND) {
        again(self);
    } else if (status != 0 || (may_defer && file_defer_attributes(op, inode, &number))) {
        op_fail(op, data_errno(status));
    } else if (!self->is_new) {
        op_change_inode(op, &self->file, &number, true, ctime_moved);
    } else if (xattr_id(&inode->meta) != 0) {
        attached(op, EAGAIN); /* another host has given the file a number meanwhile */
    } else {
        op_change_inode(op, &self->file, &number, true, attached);
    }
}

/* The list's key does not name the file, so the nodes can refuse it only by its user. */
static bool is_overcharged(const struct xattr *self)
{
    struct mount *mount = self->op.mount;
    struct mapping_target target;
    return inode_key(&mount->inodes, self->file.inode, &target) == 0 &&
           (file_access_exceeded_quotas(mount->cairn, target.key, target.key_size) &
            QUOTA_CHARGE_EXCEEDED);
}

/* `version` is 0 if there is no list yet. */
static void write_list(struct xattr *self, const uint8_t *list, size_t size, uint64_t version)
{
    const uint8_t *old;
    size_t old_size, new_size;
    bool is_set = self->verb == XATTR_SET;
    bool exists = xattr_list_find(list, size, self->name, &old, &old_size);
    if (exists ? self->flags & XATTR_CREATE : !is_set || self->flags & XATTR_REPLACE) {
        op_fail(&self->op, exists ? EEXIST : ENODATA);
        return;
    }
    uint8_t *bytes =
        xattr_list_set(list, size, self->name, is_set ? self->value : NULL, self->size, &new_size);
    struct cairn_request put = {
        .verb = CAIRN_PUT,
        .key = self->key,
        .key_size = strlen(self->key),
        .value = bytes,
        .value_size = new_size,
        .condition = version != 0 ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
        .version = version,
        .attributes = { .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY },
    };
    if (new_size > XATTR_LIST_BYTES_MAX) {
        free(bytes);
        op_fail(&self->op, ENOSPC);
    } else if (new_size > size && is_overcharged(self)) {
        op_fail(&self->op, EDQUOT);
    } else {
        self->written = span_of(bytes, new_size);
        op_request(&self->op, &put, list_written);
    }
}

/* --- Finding the list */

static void list_read(struct op *op, struct cairn_result *result)
{
    struct xattr *self = OP_STATE(struct xattr, op);
    bool exists = result->status == 0;
    const uint8_t *list = exists ? result->value : (const uint8_t *)"";
    size_t size = exists ? result->value_size : 0;
    struct span copy = loose_list_peek(self->file.inode->data, self->number);
    if (size == 0 && copy.size > 0) { /* the sweep has freed it */
        list = copy.data;
        size = copy.size;
    }
    if (!exists && result->status != CAIRN_NOT_FOUND) {
        op_fail(op, data_errno(result->status));
    } else if (!xattr_list_is_sound(list, size)) {
        op_fail(op, EIO);
    } else if (self->verb == XATTR_GET || self->verb == XATTR_LIST) {
        reply_from(self, list, size);
    } else {
        write_list(self, list, size, exists ? result->meta.version : 0);
    }
}

static void read_list(struct xattr *self, const struct cairn_meta *meta)
{
    if (meta_is_xattr(self->name)) {
        reply_built_in(self, meta);
        return;
    }
    self->is_new = xattr_id(meta) == 0;
    self->number = self->is_new ? inode_draw_number(self->attempts > 0 ? 0 : self->file.inode->id)
                                : xattr_id(meta);
    xattr_key(self->number, self->key);
    struct cairn_request get = { .verb = CAIRN_GET,
                                 .key = self->key,
                                 .key_size = strlen(self->key) };
    if (self->is_new) {
        list_read(&self->op, &(struct cairn_result){ .status = CAIRN_NOT_FOUND });
    } else {
        op_request(&self->op, &get, list_read);
    }
}

static void refreshed(struct op *op, int error)
{
    struct xattr *self = OP_STATE(struct xattr, op);
    const struct inode *inode = self->file.inode;
    struct mapping_target target;
    bool is_reading = self->verb == XATTR_GET || self->verb == XATTR_LIST;
    bool is_gone = error_is_missing(error);
    if (root_wait_has_failed(op, error)) {
        reply(self, "", 0);
    } else if ((is_reading ? refusal_is_due : refusal_is_due_for_change)(op->mount, self->knode,
                                                                         is_gone)) {
        op_refuse(op, self->knode);
    } else if (error != 0 && !(is_gone && is_reading)) {
        op_fail(op, error);
    } else if (!is_reading && (inode_key(&op->mount->inodes, inode, &target) != 0 ||
                               target.kind == MAPPING_PIECE || target.key_size == 0 ||
                               target.key_size > CAIRN_KEY_BYTES_MAX)) {
        op_fail(op, EOPNOTSUPP);
    } else if (self->verb == XATTR_SET && !inode->has_meta && self->attempts > 1) {
        op_fail(op, EPERM); /* the file "%E" has the marker's key */
    } else {
        read_list(self, &inode->meta);
    }
}

static void begin(struct xattr *self)
{
    struct op *op = &self->op;
    const struct inode *inode = self->file.inode;
    struct cairn_meta view;
    if (file_view(inode, &view) && (file_is_unstored(inode) || inode->is_detached ||
                                    (xattr_id(&view) != 0 && !meta_is_xattr(self->name)))) {
        read_list(self, &view);
    } else {
        op_refresh_inode(op, &self->file, refreshed);
    }
}

static void start(fuse_req_t request, fuse_ino_t number, enum xattr_verb verb, const char *name,
                  const char *value, size_t size, int flags)
{
    bool is_users = verb == XATTR_LIST || strncmp(name, "user.", strlen("user.")) == 0;
    if (!is_users || (meta_is_xattr(name) && verb != XATTR_GET) || strlen(name) >= NAME_BYTES_MAX) {
        fuse_reply_err(request, EOPNOTSUPP);
        return;
    }
    struct knode *knode = mount_knode(request, number);
    if (knode == NULL) {
        return;
    }
    struct op *op = op_start(request, sizeof(struct xattr) + (value != NULL ? size : 0), NULL);
    struct xattr *self = OP_STATE(struct xattr, op);
    self->op.knode = self->knode = knode;
    self->file.inode = knode->inode;
    self->verb = verb;
    self->size = size;
    self->flags = flags;
    memcpy(self->name, name, strlen(name) + 1);
    if (value != NULL) {
        memcpy(self->value, value, size);
    }
    if (verb == XATTR_LIST && xattr_id(&knode->inode->meta) == 0) { /* the last known list is empty */
        root_wait_limit(op, knode->inode);
    }
    begin(self);
}

void ops_getxattr(fuse_req_t request, fuse_ino_t number, const char *name, size_t size)
{
    if (!ioctl_take_xattr(request, name, size) && !unmount_take_xattr(request, name, size)) {
        start(request, number, XATTR_GET, name, NULL, size, 0);
    }
}

void ops_listxattr(fuse_req_t request, fuse_ino_t number, size_t size)
{
    start(request, number, XATTR_LIST, "", NULL, size, 0);
}

void ops_setxattr(fuse_req_t request, fuse_ino_t number, const char *name, const char *value,
                  size_t size, int flags)
{
    start(request, number, XATTR_SET, name, value, size, flags);
}

void ops_removexattr(fuse_req_t request, fuse_ino_t number, const char *name)
{
    start(request, number, XATTR_REMOVE, name, NULL, 0, 0);
}
