/* The folder that a name leaves.
 *
 * A directory exists because keys lie below it, or because it has a marker (its key with '/'
 * behind, flagged). What takes the last key away from below a directory first leaves a marker
 * there, so that the directory stays; a crash between the two leaves a marker too many, which is
 * harmless.
 */
#include "fuse/op/op.h"

#include <errno.h>
#include <string.h>

static void parent_marked(struct op *op, struct cairn_result *result)
{
    /* EXISTS: another key took the place, so the directory exists too. */
    bool is_there = result->status == 0 || result->status == CAIRN_EXISTS;
    op->after_parent(op, is_there ? 0 : data_errno(result->status));
}

/* Whether a key goes with the name: it is the name's own, or lies below the folder that goes. */
static bool goes_along(const struct op *op, const uint8_t *key, size_t size)
{
    const struct mapping_target *own = &op->source.target;
    return size >= own->key_size && memcmp(key, own->key, own->key_size) == 0 &&
           (size == own->key_size ||
            (op->source.kind == RESOLVE_DIRECTORY && key[own->key_size] == '/'));
}

/* The keys below the parent, at most two: is there another one than what goes? If both go with a folder,
 * a third one isn't looked for: a marker too many does no harm. */
static void parent_probed(struct op *op, int error)
{
    const struct mapping_target *target = &op->source.target;
    size_t key_size = target->key_size;
    uint8_t key[CAIRN_KEY_BYTES_MAX + 1];
    if (error != 0) {
        op->after_parent(op, error);
        return;
    }
    memcpy(key, target->key, key_size);
    if (op->source.kind == RESOLVE_DIRECTORY) {
        key[key_size++] = '/';
    }
    for (size_t i = 0; i < op->probe.count; i++) {
        if (!goes_along(op, op->probe.entries[i].key, op->probe.entries[i].key_size)) {
            op->after_parent(op, 0);
            return;
        }
    }
    if (op->parent_key_size == key_size && memcmp(op->parent_key, key, key_size) == 0) {
        op->becomes_marker = true;
        op->after_parent(op, 0);
        return;
    }
    struct cairn_request put = {
        .verb = CAIRN_PUT,
        .key = op->parent_key,
        .key_size = op->parent_key_size,
        .condition = CAIRN_IF_ABSENT,
        .attributes = { .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY },
    };
    op_request(op, &put, parent_marked);
}

/* Most directories have a marker, and one key is asked for quicker than all partitions. */
static void parent_asked(struct op *op, struct cairn_result *result)
{
    if (result->status == 0 && key_is_marker(&result->meta)) {
        op->after_parent(op, 0);
    } else if (result->status == 0 || result->status == CAIRN_NOT_FOUND) {
        op_probe(op, op->parent_key, op->parent_key_size, PROBE_ENTRIES, parent_probed);
    } else {
        op->after_parent(op, data_errno(result->status));
    }
}

/* What the kernel has just asked about the directory tells of its marker: nobody removes that as long
 * as the name that is to go stands there. */
static bool is_marked(const struct mount *mount, const char *path, size_t size)
{
    struct inode_table *inodes = (struct inode_table *)&mount->inodes;
    const struct inode *inode = inode_find_path(inodes, path, size, true);
    const struct cairn_meta *meta =
        inode != NULL && mount_is_fresh(inode) ? mount_fresh_meta(inode) : NULL;
    return meta != NULL && key_is_marker(meta);
}

void op_keep_parent(struct op *op, op_step after)
{
    const struct mapping_path *path = &op->source.path;
    struct mapping_target target;
    size_t size = path->size;
    op->after_parent = after;
    op->becomes_marker = false;
    do {
        size = mapping_parent_size(path->text, size);
        if (mapping_path_to_key(&op->mount->mapping, path->text, size, &target) != 0) {
            after(op, ENOENT);
            return;
        }
    } while (target.kind == MAPPING_PIECE);
    op->parent_key_size = mapping_directory_prefix(&target);
    memcpy(op->parent_key, target.key, op->parent_key_size);
    /* Where the name that goes has the marker's key, the marker went when it came. */
    const struct mapping_target *source = &op->source.target;
    bool is_in_place = source->key_size == op->parent_key_size &&
                       memcmp(source->key, op->parent_key, source->key_size) == 0;
    if (target.kind == MAPPING_ROOT || (!is_in_place && is_marked(op->mount, path->text, size))) {
        after(op, 0);
        return;
    }
    struct cairn_request ask = {
        .verb = CAIRN_GET_META,
        .key = op->parent_key,
        .key_size = op->parent_key_size,
    };
    op_request(op, &ask, parent_asked);
}

void op_keep_piece(struct op *op)
{
    const struct mapping_path *path = &op->source.path;
    struct mapping_target target;
    size_t size = mapping_parent_size(path->text, path->size);
    if (mapping_path_to_key(&op->mount->mapping, path->text, size, &target) == 0 &&
        target.kind == MAPPING_PIECE && op->mount->virtual_count < VIRTUAL_MAX) {
        struct inode *inode = inode_at_path(&op->mount->inodes, path->text, size, true);
        mount_set_virtual(op->mount, inode, true);
    }
}

struct cairn_request op_deletion(const struct op *op, enum cairn_condition condition,
                                 uint64_t version)
{
    const struct mapping_target *target = &op->source.target;
    struct cairn_request go = {
        .verb = CAIRN_DELETE,
        .key = target->key,
        .key_size = target->key_size,
        .condition = condition,
        .version = version,
    };
    if (op->source.value_meta.attributes.form == CAIRN_LARGE) { /* its bytes go along */
        go.value = op->source.value;
        go.value_size = op->source.value_size;
        go.attributes.form = CAIRN_LARGE;
    }
    if (op->becomes_marker) {
        go.verb = CAIRN_PUT;
        go.attributes.mask = CAIRN_ATTR_FLAGS | CAIRN_ATTR_MODE;
        go.attributes.flags = CAIRN_FLAG_DIRECTORY;
        go.attributes.mode = op->mount->directory_mode;
    }
    return go;
}

void op_delete_source(struct op *op, enum cairn_condition condition, uint64_t version,
                      op_answer answer)
{
    struct cairn_request go = op_deletion(op, condition, version);
    op_request(op, &go, answer);
}

bool mount_has_created_below(const struct mount *mount, const struct mapping_path *path)
{
    for (const struct data *data = mount->pool.all; data != NULL; data = data->next) {
        const struct inode *inode = data->inode;
        if (data->is_created && !data->is_local && inode->path_size > path->size &&
            inode->path[path->size] == '/' && memcmp(inode->path, path->text, path->size) == 0) {
            return true;
        }
    }
    return false;
}
