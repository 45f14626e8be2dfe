/* Files with several names: hard links.
 *
 * In the cluster each name's record says which content it means (cairn.h, "Hard links"). Here the content has a node, and all its names lead to
 * that: so the kernel knows them for one file, whatever is open through one name is open through all, and what works on nodes (reading, writing, attributes,
 * locks) needn't know of names. The node's path is one that no name can have, "//" and the content's number (mapping.c); it stands for the content's key.
 *
 * What works on names has to ask: a lookup that finds one goes on to the content; unlink and rename, which may take away the last one. How many there are
 * stands under a key of its own, which is asked for beside the content's record.
 *
 * A file gets its first other name while others have it open: its node moves to the path of the content, as if it were renamed. Other hosts' nodes follow
 * when a name of the file is looked up there, so that st_ino stays; until then what they store goes through the name, and the client library finds the content. */
#include "hard_links.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "fuse/file/drafts.h"
#include "ops_rename.h"

enum {
    ATTEMPTS_MAX = 16, /* of a name whose content is gone when it is asked for */
    HELD_LOOK_US = 200,
};

/* --- What a name's record says */

bool inode_is_content(const struct inode *inode)
{
    return inode->path_size > 2 && inode->path[0] == '/';
}

/* --- Contents */

static uint32_t read_count(const struct cairn_result *result)
{
    char text[16] = "";
    if (result->status == 0 && result->value_size < sizeof text) {
        memcpy(text, result->value, result->value_size);
    }
    return (uint32_t)strtoul(text, NULL, 10);
}

/* The second answer is for the node, the first for the operation. */
static void content_answered(void *arg, struct cairn_result *results, size_t count)
{
    struct op *op = arg;
    uint32_t names = read_count(&results[1]);
    op_end_wait(op);
    op->names = names;
    op->names_version = results[1].status == 0 ? results[1].meta.version : 0;
    if (op->inode != NULL && inode_is_content(op->inode)) {
        op->inode->names = names;
    }
    /* A file changes with its names, too: ctime. */
    if (results[0].status == 0 && results[1].status == 0 &&
        results[1].meta.time_us > results[0].meta.time_us) {
        if (!(results[0].meta.attributes.mask & CAIRN_ATTR_MTIME) ||
            results[0].meta.attributes.mtime_us == 0) {
            results[0].meta.attributes.mask |= CAIRN_ATTR_MTIME;
            results[0].meta.attributes.mtime_us = results[0].meta.time_us;
        }
        results[0].meta.time_us = results[1].meta.time_us;
    }
    op->answer(op, &results[0]);
}

void op_ask_content(struct op *op, const char *path, bool wants_value, op_answer answer)
{
    char key[CAIRN_CONTENT_KEY_BYTES], names[CAIRN_CONTENT_KEY_BYTES];
    unsigned long long number = strtoull(path + 2, NULL, 16);
    struct cairn_meta name = { .attributes = { .uid = (uint32_t)(number >> 32),
                                               .gid = (uint32_t)number } };
    cairn_content_key(&name, key);
    cairn_names_key(&name, names);
    struct cairn_request asks[] = {
        { .verb = wants_value ? CAIRN_GET : CAIRN_GET_META,
          .key = key,
          .key_size = strlen(key),
          .attributes.form = CAIRN_LARGE,
          .timeout_ms = op->mount->timeout_ms },
        { .verb = CAIRN_GET,
          .key = names,
          .key_size = strlen(names),
          .timeout_ms = op->mount->timeout_ms },
    };
    op->answer = answer;
    int status =
        cairn_submit_many(op->mount->cairn, asks, 2, content_answered, op, &op->request_id);
    if (status != 0) {
        op_end_wait(op);
        op->answer(op, &(struct cairn_result){ .status = status });
    }
}

/* --- Looking up */

/* Whether the content is the file that this node was known as. Its number tells, where it has one; else it must not have been written since. */
static bool has_become(const struct inode *inode, const struct cairn_meta *content)
{
    const struct data *data = inode->data;
    const struct cairn_meta *known =
        data != NULL && data->has_meta ? &data->meta : mount_fresh_meta(inode);
    if (known == NULL || inode->is_detached || inode_is_content(inode) ||
        inode->type != meta_type(content) || (data != NULL && data->is_created)) {
        return false;
    }
    return xattr_id(known) != 0
               ? xattr_id(known) == xattr_id(content)
               : known->size == content->size && meta_mtime_us(known) == meta_mtime_us(content);
}

/* The node of the file before another host linked it: that of this name, or an open one whose number tells. NULL allowed, and returned. */
static struct inode *find_unlinked(const struct mount *mount, struct inode *named,
                                   const struct cairn_meta *content)
{
    if (named != NULL && has_become(named, content)) {
        return named;
    }
    const struct data *data = xattr_id(content) != 0 ? mount->pool.all : NULL;
    while (data != NULL &&
           !(xattr_id(&data->meta) == xattr_id(content) && has_become(data->inode, content))) {
        data = data->next;
    }
    return data != NULL ? data->inode : NULL;
}

/* Pieces that were sent for the old key can't be stored under another. */
static bool has_pieces_under_way(const struct mount *mount, const struct inode *inode)
{
    const struct data *data = mount->pool.all;
    while (data != NULL &&
           !(data->inode == inode && data->content != NULL && data_is_changed(data))) {
        data = data->next;
    }
    return data != NULL;
}

/* The node, and what is open of it, goes on as that of the content with this path. */
static void move_to_content(struct mount *mount, struct inode *inode,
                            const struct mapping_path *path)
{
    struct mapping_target file, content;
    struct data_hold was = { 0 };
    if (mapping_path_to_key(&mount->mapping, inode->path, inode->path_size, &file) != 0 ||
        mapping_path_to_key(&mount->mapping, path->text, path->size, &content) != 0) {
        return;
    }
    was.key_size = file.key_size;
    memcpy(was.key, file.key, file.key_size);
    inode_move_path(&mount->inodes, inode, path->text, path->size);
    data_rename(&mount->pool, &was, content.key, content.key_size);
}

static void lookup_content(struct op *op, struct cairn_result *result)
{
    struct resolve *found = &op->source;
    struct inode_table *inodes = &op->mount->inodes;
    if (result->status == CAIRN_NOT_FOUND && ++op->attempts < ATTEMPTS_MAX) {
        op_resolve(op, found,
                   op->after_named); /* the name has another content by now, or is gone */
        return;
    }
    if (result->status != 0) {
        op_fail(op, data_errno(result->status));
        return;
    }
    struct mapping_path path;
    name_path(&found->value_meta, &path);
    struct inode *older = inode_find_path(inodes, found->path.text, found->path.size, false);
    struct inode *same = name_inode(op->mount, &found->value_meta) == NULL
                             ? find_unlinked(op->mount, older, &result->meta)
                             : NULL;
    if (same != NULL && !has_pieces_under_way(op->mount, same)) {
        move_to_content(op->mount, same, &path);
        older = older != same ? older : NULL;
    }
    /* The file that had a node of this path has been replaced by another host. */
    if (older != NULL && data_is_held(older->data)) {
        data_leave(older->data);
    } else if (older != NULL) {
        inode_detach(inodes, older);
    }
    uint32_t type = name_type(&found->value_meta);
    found->path = path;
    found->value_meta = result->meta;
    free(found->value);
    found->value = S_ISCHR(type) || S_ISBLK(type) ? cairn_result_take_value(result) : NULL;
    op->after_named(op, 0);
}

void op_follow_name(struct op *op, op_step after)
{
    struct mapping_path path;
    uint32_t type = name_type(&op->source.value_meta);
    op->after_named = after;
    name_path(&op->source.value_meta, &path);
    op_ask_content(op, path.text, S_ISCHR(type) || S_ISBLK(type), lookup_content);
}

struct inode *name_inode(struct mount *mount, const struct cairn_meta *name)
{
    struct mapping_path path;
    name_path(name, &path);
    return inode_find_path(&mount->inodes, path.text, path.size, false);
}

/* --- A name that another file takes */

size_t name_release(const struct op *op, const struct cairn_meta *name,
                    struct name_release *release, struct cairn_request *writes)
{
    cairn_content_key(name, release->content);
    cairn_names_key(name, release->names);
    writes[0] = (struct cairn_request){
        .verb = op->names > 1 ? CAIRN_PUT : CAIRN_DELETE,
        .key = release->names,
        .key_size = strlen(release->names),
        .condition = op->names_version != 0 ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
        .version = op->names_version,
    };
    if (op->names > 1) {
        writes[0].value = release->count;
        writes[0].value_size =
            (size_t)snprintf(release->count, sizeof release->count, "%u", op->names - 1);
        return 1;
    }
    writes[1] = (struct cairn_request){ .verb = CAIRN_DELETE,
                                        .key = release->content,
                                        .key_size = strlen(release->content) };
    return 2;
}

static void lose_names(struct mount *mount, struct inode *inode, uint32_t left)
{
    inode->names = left;
    inode->fresh_until_us = 0;
    if (left == 0) {
        inode_detach(&mount->inodes, inode);
        drafts_drop(mount, inode);
    }
}

void name_released(struct op *op, const struct cairn_meta *name)
{
    struct inode *inode = name_inode(op->mount, name);
    if (inode != NULL) {
        lose_names(op->mount, inode, op->names > 0 ? op->names - 1 : 0);
    }
    if (op->names <= 1) {
        xattr_drop_at_close(op->mount, &op->stored, op->replaced);
    }
}

/* --- Unlink */

static void unlink_done(struct op *op, struct cairn_result *result)
{
    struct inode *inode = op->inode;
    bool is_last = result->status == 0 && result->existed && result->meta.size == 0;
    if (op->made_local && !is_last) {
        op->data->is_local = false;
    }
    if (result->status != 0 || !result->existed) {
        op_fail(op, result->status != 0 ? data_errno(result->status) : ENOENT);
        return;
    }
    if (is_last && op->data != NULL && !op->data->is_local) {
        data_make_local(op->data);
    }
    if (is_last && inode != NULL && inode->has_meta) {
        xattr_drop_at_close(op->mount, &inode->meta, op->data);
    }
    if (inode != NULL) {
        lose_names(op->mount, inode, (uint32_t)result->meta.size);
    }
    op_keep_piece(op);
    op_fail(op, 0);
}

static void unlink_delete(struct op *op, int error)
{
    struct cairn_request go = {
        .verb = CAIRN_DELETE,
        .key = op->source.target.key,
        .key_size = op->source.target.key_size,
        .attributes.form = CAIRN_NAME,
    };
    if (error != 0) {
        unlink_done(op, &(struct cairn_result){ .status = CAIRN_FAILED });
        return;
    }
    op_request(op, &go, unlink_done);
}

/* The bytes are here for those who have it open, should this be the last name. */
static void unlink_loaded(struct op *op, int error)
{
    if (error != 0 && error != ESTALE) {
        op_fail(op, error);
        return;
    }
    if (op->inode->names <= 1 && !op->data->is_local) {
        data_make_local(op->data);
        op->made_local = true;
    }
    op_keep_parent(op, unlink_delete);
}

void unlink_name(struct op *op, const struct cairn_meta *name)
{
    struct inode *inode = name_inode(op->mount, name);
    op->inode = inode != NULL ? inode_ref(inode) : NULL;
    if (inode != NULL && inode->data != NULL) {
        op->data = data_ref(inode->data);
        op_load(op, op->data, unlink_loaded);
    } else {
        op_keep_parent(op, unlink_delete);
    }
}

/* --- Link */

static void link_seen(struct op *op, struct cairn_result *result)
{
    struct inode *inode = op->inode;
    if (result->status != 0) {
        op_fail(op, data_errno(result->status));
        return;
    }
    struct data *data = mount_open_data(inode);
    struct cairn_meta meta = data != NULL ? mount_data_meta(data) : result->meta;
    mount_note_asked(op, inode, &meta);
    op_reply_entry(op, inode, &meta);
}

static void linked(void *arg, struct cairn_result *result)
{
    struct op *op = arg;
    struct inode_table *inodes = &op->mount->inodes;
    struct mapping_path path;
    op_end_wait(op);
    if (result->status != 0) {
        int error = result->status == CAIRN_UNSUPPORTED || result->status == CAIRN_LINKED ? EPERM
                    : result->status == CAIRN_LIMIT                                       ? EMLINK
                    : result->status == CAIRN_ABORTED                                     ? EBUSY
                                                      : data_errno(result->status);
        op_fail(op, error);
        return;
    }
    name_path(&result->meta, &path);
    if (!inode_is_content(op->inode)) {
        struct inode *known = inode_find_path(inodes, path.text, path.size, false);
        if (known != NULL) { /* another host had linked it before */
            inode_detach(inodes, op->inode);
            inode_unref(inodes, op->inode);
            op->inode = inode_ref(known);
        } else {
            move_to_content(op->mount, op->inode, &path);
        }
    }
    op->inode->fresh_until_us = 0;
    data_release(&op->mount->pool, &op->holds[0]);
    op_ask_content(op, path.text, false, link_seen);
}

/* What is under way for the open file ends first, as when it is renamed. */
static void link_now(struct op *op, int error)
{
    struct mapping_target folder;
    struct cairn_check check;
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    if (data_is_busy(&op->mount->pool, &op->holds[0])) {
        op_sleep(op, HELD_LOOK_US, link_now);
        return;
    }
    struct cairn_linking linking = {
        .key = op->holds[0].key,
        .key_size = op->holds[0].key_size,
        .name = op->source.target.key,
        .name_size = op->source.target.key_size,
        .checks = &check,
        .check_count = rename_check_folder(op, &check, &folder),
        .timeout_ms = op->mount->timeout_ms,
    };
    int status = cairn_submit_link(op->mount->cairn, &linking, linked, op);
    if (status != 0) {
        linked(op, &(struct cairn_result){ .status = status });
    }
}

static void link_stored(struct op *op, int error)
{
    struct mapping_target file;
    const struct inode *inode = op->inode;
    if (error == 0 && inode->is_detached && !inode->is_apart) {
        error = ENOENT; /* it has no name any more */
    }
    if (error == 0) {
        error = -mapping_path_to_key(&op->mount->mapping, inode->path, inode->path_size, &file);
    }
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    op->holds[0].key_size = file.key_size;
    memcpy(op->holds[0].key, file.key, file.key_size);
    data_hold(&op->mount->pool, &op->holds[0]);
    link_now(op, 0);
}

static void link_entered(struct op *op, int error)
{
    const struct mapping_target *target = &op->source.target;
    struct data *data = drafts_or_data(op);
    if (target->kind != MAPPING_PLAIN || target->key_size == 0) {
        op_fail(op, EINVAL);
    } else if (target->key[target->key_size - 1] == '/') {
        op_fail(op, EPERM); /* where a folder may need its marker */
    } else if (!cairn_may_write(op->mount->cairn, target->key, target->key_size)) {
        op_fail(op, EACCES);
    } else if (mount_created(op->mount, &op->source.path) != NULL) {
        op_fail(op, EEXIST);
    } else if (data != NULL) {
        op->data = data_ref(data);
        op_commit(op, data, link_stored);
    } else {
        link_stored(op, 0);
    }
}

void ops_link(fuse_req_t request, fuse_ino_t number, fuse_ino_t parent, const char *name)
{
    struct inode *inode = mount_inode(request, number);
    if (inode == NULL) {
        return;
    }
    struct op *op = op_new(request);
    op->inode = inode_ref(inode);
    op_enter(op, &op->source, parent, name, link_entered);
}
