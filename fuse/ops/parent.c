/* An implicit directory exists only because keys lie below it. So before its last key goes, it gets
 * a marker. A crash between the two leaves one marker too many, which is harmless. A piece of a long
 * name cannot have a marker, and stays only in this mount's memory. */
#include "parent.h"

#include <string.h>

#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/names/dir_time.h"
#include "fuse/op/errors.h"

static bool is_same_key(const struct mapping_target *a, const struct mapping_target *b)
{
    return a->key_size == b->key_size && memcmp(a->key, b->key, a->key_size) == 0;
}

static bool goes_with_name(const struct resolve *found, const uint8_t *key, size_t size)
{
    const struct mapping_target *own = &found->target;
    return size >= own->key_size && memcmp(key, own->key, own->key_size) == 0 &&
           (size == own->key_size ||
            (found->kind == RESOLVE_DIRECTORY && key[own->key_size] == '/'));
}

static void marked(struct op *op, struct cairn_result *result)
{
    const struct parent *self = op->awaited;
    bool is_settled = result->status == CAIRN_EXISTS || result->status == CAIRN_MOVED;
    self->step(op, is_settled ? 0 : data_errno(result->status));
}

/* If both probed keys go, a third one is not looked for. */
static void probed(struct op *op, int error)
{
    struct parent *self = container_of(op->awaited, struct parent, probe);
    const struct resolve *found = &self->name->found;
    bool stays = self->probe.count == 0; /* or has gone already, and must not come back */
    for (size_t i = 0; i < self->probe.count; i++) {
        stays |=
            !goes_with_name(found, self->probe.entries[i].key, self->probe.entries[i].key_size);
    }
    self->needs_marker =
        !stays && found->kind == RESOLVE_FILE && is_same_key(&found->target, &self->marker);
    if (error != 0 || stays || self->needs_marker) {
        self->step(op, error);
        return;
    }
    uint64_t ancestors[INODE_DEPTH_MAX];
    struct cairn_request put = {
        .verb = CAIRN_PUT,
        .key = self->marker.key,
        .key_size = self->marker.key_size,
        .condition = CAIRN_IF_ABSENT,
        .attributes = { .mask = CAIRN_ATTR_FLAGS, .flags = CAIRN_FLAG_DIRECTORY },
        .ancestors = ancestors,
        .ancestor_count = name_ancestors(self->name, op->mount, ancestors),
    };
    op_request_for(op, self, &put, marked);
}

static void cancel(struct op *op)
{
    probe_cancel(op->awaited);
}

void op_keep_parent(struct op *op, struct parent *parent, const struct name *name, op_step step)
{
    const struct inode *directory = name->directory;
    while (mapping_is_piece(directory->name)) {
        directory = directory->parent;
    }
    const struct mapping_target *own = &name->found.target;
    bool has_marker = directory->has_meta && own->key[own->key_size - 1] != '/';
    parent->needs_marker = false;
    if (directory->parent == NULL || has_marker) {
        step(op, 0);
        return;
    }
    int error = inode_key(&op->mount->inodes, directory, &parent->marker);
    if (error != 0) {
        step(op, error);
        return;
    }
    parent->name = name;
    parent->step = step;
    op_wait(op, probed, OP_UNTIL_DEADLINE, cancel, &parent->probe);
    probe_start(&parent->probe, op->mount->cairn, parent->marker.key, parent->marker.key_size,
                PROBE_ENTRIES, op_wake, op);
}

void parent_adjust(const struct parent *parent, const struct mount *mount,
                   struct cairn_request *deletion)
{
    if (parent->needs_marker && deletion->attributes.form == 0) {
        deletion->verb = CAIRN_PUT;
        deletion->id = deletion->condition == CAIRN_IF_ID ? deletion->id : 0;
        deletion->attributes = (struct cairn_attributes){
            .mask = CAIRN_ATTR_FLAGS | CAIRN_ATTR_MODE,
            .flags = CAIRN_FLAG_DIRECTORY,
            .mode = mount->directory_mode,
        };
    }
}

void parent_left(struct op *op, const struct name *name)
{
    struct mount *mount = op->mount;
    dir_time_touch(mount, name->directory, op->uid, op_label(op));
    if (mapping_is_piece(name->directory->name) && mount->virtual_count < VIRTUAL_MAX) {
        mount_set_virtual(mount, name->directory, true);
    }
}
