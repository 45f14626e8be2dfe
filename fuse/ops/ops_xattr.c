/* Extended attributes of files and folders: "user.…".
 *
 * They stand in a record of their own, which the file's record names in its flags. So a file takes them along when it is renamed,
 * whoever replaces its bytes keeps them, and files without any cost nothing. (Within the file's own value every other door would show them; in its
 * record every node would have to carry them through log and store.) The flags have room for a number of 30 bits: whoever makes
 * the record draws one that is free. A renamed file has another mark there (data_origin), which is told apart by its second bit.
 *
 * When a file with attributes goes, so does that record, if it was this mount that removed it; else it stays, and nobody finds it any more.
 *
 * "user.cairn.version", ".size" and ".expires" can be read, and aren't listed: a program that copies what is listed would fail with them. POSIX ACLs and what
 * else isn't the user's is refused.
 */
#include "fuse/op/op.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>

#include "fuse/file/drafts.h"

#define OURS "user.cairn."

enum {
    NAME_MAX_BYTES = 256,
    LIST_MAX_BYTES = 256 * 1024, /* of one file */
    ATTEMPTS_MAX = 32,
};

enum xattr_verb { XATTR_GET, XATTR_LIST, XATTR_SET, XATTR_REMOVE };

struct xattr_call {
    enum xattr_verb verb;
    char name[NAME_MAX_BYTES];
    int flags; /* XATTR_CREATE, XATTR_REPLACE */
    uint32_t id;
    bool is_new;            /* the file's record doesn't name it yet */
    struct cairn_meta meta; /* of that record */
    char key[XATTR_KEY_BYTES];
};

/* --- Where they stand */

uint32_t xattr_moved_flags(const struct cairn_meta *meta, const void *key, size_t key_size)
{
    if (key_is_marker(meta)) {
        return CAIRN_FLAG_DIRECTORY | xattr_id(meta);
    }
    return xattr_id(meta) != 0 ? xattr_id(meta) : data_origin(key, key_size);
}

static void ignore(void *arg, struct cairn_result *result)
{
}

static void drop(struct mount *mount, uint32_t id)
{
    char key[XATTR_KEY_BYTES];
    xattr_key(id, key);
    struct cairn_request go = { .verb = CAIRN_DELETE, .key = key, .key_size = strlen(key) };
    cairn_submit(mount->cairn, &go, ignore, NULL, NULL);
}

void xattr_drop(struct mount *mount, const struct cairn_meta *meta)
{
    if (xattr_id(meta) != 0) {
        drop(mount, xattr_id(meta));
    }
}

void xattr_drop_at_close(struct mount *mount, const struct cairn_meta *meta, struct data *data)
{
    struct cairn_attributes number = { .mask = CAIRN_ATTR_FLAGS, .flags = xattr_id(meta) };
    if (data == NULL || number.flags == 0) {
        xattr_drop(mount, meta);
        return;
    }
    data_merge_attributes(&data->meta.attributes,
                          &number); /* it may have come since the file was read */
    data->owns_xattrs = true;
}

/* --- Answers */

static void reply(struct op *op, const void *bytes, size_t size)
{
    if (op->size == 0) {
        fuse_reply_xattr(op->request, size);
    } else if (op->size < size) {
        fuse_reply_err(op->request, ERANGE);
    } else {
        fuse_reply_buf(op->request, bytes, size);
    }
    op_free(op);
}

/* user.cairn.… */
static void reply_ours(struct op *op, const struct cairn_meta *meta)
{
    char text[32];
    const char *name = op->xattr->name + strlen(OURS);
    const struct cairn_attributes *attributes = &meta->attributes;
    uint64_t number = 0;
    if (strcmp(name, "version") == 0) {
        number = meta->version;
    } else if (strcmp(name, "size") == 0) {
        number = meta->size;
    } else if (strcmp(name, "expires") != 0 || !(attributes->mask & CAIRN_ATTR_EXPIRES) ||
               attributes->expires_at_us == 0) {
        op_fail(op, ENODATA);
        return;
    } else {
        number = attributes->expires_at_us;
    }
    reply(op, text, (size_t)snprintf(text, sizeof text, "%llu", (unsigned long long)number));
}

static void reply_from(struct op *op, const uint8_t *list, size_t size)
{
    const uint8_t *value;
    size_t value_size;
    if (op->xattr->verb == XATTR_LIST) {
        char *names = xattr_list_names(list, size, &value_size);
        reply(op, names, value_size);
        free(names);
    } else if (xattr_list_find(list, size, op->xattr->name, &value, &value_size)) {
        reply(op, value, value_size);
    } else {
        op_fail(op, ENODATA);
    }
}

/* --- Changing */

static void start(struct op *op, int error);

/* The file's record names them. */
static void attached(struct op *op, const struct cairn_outcome *outcome)
{
    bool is_other = outcome->status == CAIRN_CONDITION_FAILED || outcome->status == CAIRN_EXISTS;
    if (outcome->status == 0) {
        op->inode->fresh_until_us = 0;
        op_fail(op, 0);
        return;
    }
    drop(op->mount, op->xattr->id);
    if (is_other && ++op->attempts < ATTEMPTS_MAX) {
        start(op, 0);
    } else {
        op_fail(op, is_other ? EBUSY : data_errno(outcome->status));
    }
}

static void stored(struct op *op, int error)
{
    op_fail(op, error);
}

static void attach(struct op *op)
{
    struct xattr_call *call = op->xattr;
    struct data *data = drafts_or_data(op);
    struct cairn_request set = {
        .verb = CAIRN_SETATTR,
        .key = op->source.target.key,
        .key_size = op->source.target.key_size,
        .condition = CAIRN_IF_VERSION,
        .version = call->meta.version,
        .attributes = { .mask = CAIRN_ATTR_FLAGS, .flags = call->id },
    };
    if (op->inode->is_directory) {
        set.attributes.flags |= CAIRN_FLAG_DIRECTORY;
    }
    if (op->inode->is_directory && !key_is_marker(&call->meta)) {
        set.verb = CAIRN_PUT;
        set.condition = CAIRN_IF_ABSENT;
    }
    if (data_is_changed(data)) {
        /* Nobody sees the file as it is being written before it is stored. */
        bool is_waiting = data_is_dirty(data);
        data_set_attributes(data, &set.attributes);
        if (is_waiting || data->is_local) {
            op_fail(op, 0);
        } else {
            op->data = op->data != NULL ? op->data : data_ref(data);
            op_commit(op, data, stored);
        }
        return;
    }
    setattr_keep_time(&set.attributes, &call->meta);
    op_transact(op, &(struct cairn_transaction){ .writes = &set, .write_count = 1 }, attached);
}

static void read_list(struct op *op);

static void written(struct op *op, const struct cairn_outcome *outcome)
{
    struct xattr_call *call = op->xattr;
    int error = data_errno(outcome->status);
    bool is_other = outcome->status == CAIRN_CONDITION_FAILED || outcome->status == CAIRN_EXISTS ||
                    outcome->status == CAIRN_NOT_FOUND;
    if (outcome->status == 0 && call->is_new) {
        attach(op);
    } else if (outcome->status == 0 || !is_other) {
        op_fail(op, error);
    } else if (++op->attempts >= ATTEMPTS_MAX) {
        op_fail(op, EBUSY);
    } else if (call->is_new) {
        start(op, 0); /* the number was taken */
    } else {
        read_list(op);
    }
}

/* By a transaction: nodes that know none would cut the number off. version 0: there is no list yet. */
static void write_list(struct op *op, const uint8_t *list, size_t size, uint64_t version)
{
    struct xattr_call *call = op->xattr;
    const uint8_t *old;
    size_t old_size, new_size;
    bool is_set = call->verb == XATTR_SET;
    bool is_there = xattr_list_find(list, size, call->name, &old, &old_size);
    if (is_there && (call->flags & XATTR_CREATE)) {
        op_fail(op, EEXIST);
        return;
    }
    if (!is_there && (!is_set || (call->flags & XATTR_REPLACE))) {
        op_fail(op, ENODATA);
        return;
    }
    uint8_t *bytes =
        xattr_list_set(list, size, call->name, is_set ? op->bytes : NULL, op->size, &new_size);
    struct cairn_request put = {
        .verb = CAIRN_PUT,
        .key = call->key,
        .key_size = strlen(call->key),
        .value = bytes,
        .value_size = new_size,
        .condition = version != 0 ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
        .version = version,
        .attributes = { .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY },
    };
    if (new_size > LIST_MAX_BYTES) {
        op_fail(op, ENOSPC);
    } else {
        op_transact(op, &(struct cairn_transaction){ .writes = &put, .write_count = 1 }, written);
    }
    free(bytes);
}

/* --- Reading */

static void list_read(struct op *op, struct cairn_result *result)
{
    bool is_there = result->status == 0;
    const uint8_t *list = is_there ? result->value : (const uint8_t *)"";
    size_t size = is_there ? result->value_size : 0;
    if (!is_there && result->status != CAIRN_NOT_FOUND) {
        op_fail(op, data_errno(result->status));
    } else if (!xattr_list_is_sound(list, size)) {
        op_fail(op, EIO);
    } else if (op->xattr->verb == XATTR_GET || op->xattr->verb == XATTR_LIST) {
        reply_from(op, list, size);
    } else {
        write_list(op, list, size, is_there ? result->meta.version : 0);
    }
}

static void read_list(struct op *op)
{
    struct cairn_request ask = { .verb = CAIRN_GET,
                                 .key = op->xattr->key,
                                 .key_size = strlen(op->xattr->key) };
    op_request(op, &ask, list_read);
}

static void record_known(struct op *op, const struct cairn_meta *meta)
{
    struct xattr_call *call = op->xattr;
    if (strncmp(call->name, OURS, strlen(OURS)) == 0) {
        reply_ours(op, meta);
        return;
    }
    call->meta = *meta;
    call->id = xattr_id(meta);
    call->is_new = call->id == 0 && call->verb == XATTR_SET;
    if (call->is_new) {
        call->id = xattr_id_from_random((uint32_t)host_random());
    }
    xattr_key(call->id, call->key);
    if (call->is_new) {
        write_list(op, (const uint8_t *)"", 0, 0);
    } else if (call->id != 0) {
        read_list(op);
    } else if (call->verb == XATTR_LIST) {
        reply(op, "", 0);
    } else {
        op_fail(op, ENODATA);
    }
}

static const struct cairn_meta no_record;

/* A record that is made for a folder which has gone would bring it back. */
static void folder_resolved(struct op *op, int error)
{
    struct resolve *found = &op->source;
    if (error != 0 || found->kind != RESOLVE_DIRECTORY) {
        op_fail(op, error != 0 ? error : ENOENT);
        return;
    }
    found->target.key_size = mapping_directory_prefix(&found->target);
    record_known(op, found->has_marker ? &found->marker_meta : &no_record);
}

static void record_read(struct op *op, struct cairn_result *result)
{
    bool is_absent = result->status == CAIRN_NOT_FOUND && op->inode->is_directory;
    /* A file "%E" has the key of the folder's record. */
    bool is_taken = result->status == 0 && op->inode->is_directory && !key_is_marker(&result->meta);
    if ((is_absent || is_taken) && op->xattr->verb != XATTR_SET) {
        record_known(op, &no_record);
    } else if (is_absent) {
        op_resolve(op, &op->source, folder_resolved);
    } else if (is_taken) {
        op_fail(op, EPERM);
    } else if (result->status == 0) {
        record_known(op, &result->meta);
    } else {
        op_fail(op, data_errno(result->status));
    }
}

static void start(struct op *op, int error)
{
    const struct inode *inode = op->inode;
    struct data *data = drafts_or_data(op);
    struct mapping_target *target = &op->source.target;
    bool is_reading = op->xattr->verb == XATTR_GET || op->xattr->verb == XATTR_LIST;
    if (!op_inode_target(op)) {
        return;
    }
    if (inode->is_directory) {
        target->key_size = mapping_directory_prefix(target);
    }
    if (data_is_changed(data) && (data->has_meta || data->is_created || data->is_local)) {
        struct cairn_meta meta = mount_data_meta(data);
        record_known(op, &meta);
        return;
    }
    if (is_reading && mount_is_fresh(inode) && mount_fresh_meta(inode) != NULL) {
        record_known(op, mount_fresh_meta(inode));
        return;
    }
    bool has_key = !inode->is_detached && target->kind != MAPPING_PIECE && target->key_size > 0 &&
                   target->key_size <= CAIRN_KEY_BYTES_MAX;
    if (!has_key && op->xattr->verb == XATTR_LIST) {
        reply(op, "", 0);
        return;
    }
    if (!has_key) {
        op_fail(op, is_reading ? ENODATA : EOPNOTSUPP);
        return;
    }
    struct cairn_request ask = { .verb = CAIRN_GET_META,
                                 .key = target->key,
                                 .key_size = target->key_size };
    op_request(op, &ask, record_read);
}

/* NULL after the request was answered. */
static struct op *begin(fuse_req_t request, fuse_ino_t number, enum xattr_verb verb,
                        const char *name)
{
    struct inode *inode = mount_inode(request, number);
    if (inode == NULL) {
        return NULL;
    }
    bool is_ours = strncmp(name, OURS, strlen(OURS)) == 0;
    bool is_users = verb == XATTR_LIST || strncmp(name, "user.", 5) == 0;
    if (!is_users || (is_ours && verb != XATTR_GET) || strlen(name) >= NAME_MAX_BYTES) {
        fuse_reply_err(request, EOPNOTSUPP);
        return NULL;
    }
    struct op *op = op_new(request);
    op->inode = inode_ref(inode);
    op->xattr = calloc(1, sizeof *op->xattr);
    if (op->xattr == NULL) {
        abort();
    }
    op->xattr->verb = verb;
    snprintf(op->xattr->name, sizeof op->xattr->name, "%s", name);
    return op;
}

void ops_getxattr(fuse_req_t request, fuse_ino_t number, const char *name, size_t size)
{
    struct op *op = begin(request, number, XATTR_GET, name);
    if (op != NULL) {
        op->size = size;
        start(op, 0);
    }
}

void ops_listxattr(fuse_req_t request, fuse_ino_t number, size_t size)
{
    struct op *op = begin(request, number, XATTR_LIST, "");
    if (op != NULL) {
        op->size = size;
        start(op, 0);
    }
}

void ops_setxattr(fuse_req_t request, fuse_ino_t number, const char *name, const char *value,
                  size_t size, int flags)
{
    struct op *op = begin(request, number, XATTR_SET, name);
    if (op == NULL) {
        return;
    }
    op->size = size;
    op->bytes = malloc(size + 1);
    if (op->bytes == NULL) {
        op_fail(op, ENOMEM);
        return;
    }
    memcpy(op->bytes, value, size);
    op->xattr->flags = flags;
    start(op, 0);
}

void ops_removexattr(fuse_req_t request, fuse_ino_t number, const char *name)
{
    struct op *op = begin(request, number, XATTR_REMOVE, name);
    if (op != NULL) {
        start(op, 0);
    }
}
