/* A change is conditional on the record that was seen last, so it usually takes one request. */
#include "refresh.h"

#include <errno.h>

#include "name_cache.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/op/errors.h"

enum {
    CTIME_GRAIN_US = 10 * 1000, /* as on a disk whose clock ticks at 100 Hz */
    BY_VERSION_MAX = 3, /* attempts, before a file that keeps changing is changed by its id */
    ATTEMPTS_MAX = 32,
};

/* --- Reading */

static void refresh_again(struct op *op, int error)
{
    struct refresh *self = op->awaited;
    if (error != 0) {
        self->refreshed(op, error);
    } else {
        op_refresh_inode(op, self, self->refreshed);
    }
}

static void conclude(struct op *op, struct refresh *self, int error)
{
    /* Every path walk into a directory asks for its attributes, so this is where writers yield. */
    bool yields =
        error == 0 && self->inode->is_directory && op_yield(op, &self->inode->meta, refresh_again);
    op->awaited = self;
    if (!yields) {
        self->refreshed(op, error);
    }
}

static void located(struct op *op, int error)
{
    struct refresh *self = container_of(op->awaited, struct refresh, name.locate);
    bool is_gone = error == ESTALE && inode_path_error(self->inode) == ENOENT;
    conclude(op, self, is_gone ? ENOENT : error);
}

static void name_found(struct op *op, int error)
{
    struct refresh *self = container_of(op->awaited, struct refresh, name);
    struct inode *inode = self->inode;
    if (error == 0 && inode->parent == NULL) {
        inode_note(inode, name_record(&self->name));
    } else if (error == 0 && (inode->name_serial > self->name.name_serial || inode->is_detached)) {
        op_refresh_inode(op, self, self->refreshed); /* renamed or removed meanwhile */
        return;
    } else if (error == 0 && name_match(&self->name, op->mount) != inode) {
        error = self->name.found.kind == RESOLVE_NONE ? ENOENT : ESTALE;
    }
    conclude(op, self, error);
}

void op_refresh_inode(struct op *op, struct refresh *refresh, op_step step)
{
    struct mount *mount = op->mount;
    struct inode *inode = refresh->inode;
    bool is_followed = inode->id != 0 && (inode->is_directory || file_is_open(inode) ||
                                          inode->parent == mount->inodes.linked);
    refresh->refreshed = step;
    op->awaited = refresh;
    if (mount_is_top(mount, inode)) {
        step(op, 0);
    } else if (inode->is_detached) {
        conclude(op, refresh, ENOENT);
    } else if (is_followed) {
        op_locate(op, &refresh->name.locate, inode, located);
    } else if (inode->is_displaced) {
        conclude(op, refresh, ESTALE);
    } else {
        name_init_of(&refresh->name, inode);
        refresh->name.found.expects_directory = inode->is_directory;
        op_find_name(op, &refresh->name, name_found);
    }
}

/* --- Changing */

static void change(struct op *op, int error);

static void change_answered(struct op *op, struct cairn_result *result)
{
    struct refresh *self = op->awaited;
    struct inode *inode = self->inode;
    int status = result->status;
    bool is_outdated = status == CAIRN_CONDITION_FAILED || status == CAIRN_NOT_FOUND ||
                       status == CAIRN_EXISTS || status == CAIRN_MOVED;
    if (is_outdated && self->is_strict) {
        self->changed(op, EAGAIN);
    } else if (is_outdated && self->attempts < ATTEMPTS_MAX) {
        op_refresh_inode(op, self, change);
    } else if (status != 0) {
        self->changed(op, is_outdated ? EBUSY : data_errno(status));
    } else if (inode->is_detached) {
        self->changed(op, 0);
    } else {
        self->result.version =
            inode->name_serial > self->name.name_serial ? 0 : result->meta.version;
        self->result.time_us = result->meta.time_us;
        if (self->attempts > BY_VERSION_MAX) {
            self->result.version = 0; /* the rest of the record is not known for certain */
        }
        self->written_version = self->result.version;
        inode->modified_us = inode->modified_us <= self->modified_us ? 0 : inode->modified_us;
        uint64_t recalled_us = self->set.mask & CAIRN_ATTR_MTIME ? 0 : inode->recalled_us;
        inode_rebind(&op->mount->inodes, inode, &self->result);
        inode->recalled_us = recalled_us;
        self->changed(op, 0);
    }
}

static void change_keyless(struct op *op, struct refresh *self)
{
    struct inode *root = self->inode;
    struct cairn_meta meta = root->meta;
    meta.attributes.mask |= CAIRN_ATTR_MTIME;
    meta.attributes.mtime_us = mount_mtime_us(op->mount, root, root->has_meta ? &root->meta : NULL);
    meta.time_us = clock_wall_us(op->mount);
    data_merge_attributes(&meta.attributes, &self->set);
    root->modified_us = root->recalled_us = 0;
    inode_note(root, &meta);
    self->changed(op, 0);
}

static void change(struct op *op, int error)
{
    struct refresh *self = op->awaited;
    struct inode *inode = self->inode;
    struct mapping_target target;
    uint64_t ancestors[INODE_DEPTH_MAX];
    bool has_record = inode->has_meta;
    error = error != 0 ? error : inode_key(&op->mount->inodes, inode, &target);
    /* A piece of a long name has no marker, and the file "%E" may have the marker's key. */
    if (error == 0 && !has_record &&
        (target.kind == MAPPING_PIECE || target.key_size > CAIRN_KEY_BYTES_MAX ||
         self->attempts >= BY_VERSION_MAX)) {
        error = EPERM;
    }
    if (error != 0) {
        self->changed(op, error);
        return;
    }
    bool is_by_version = ++self->attempts <= BY_VERSION_MAX || inode->id == 0;
    struct cairn_request write = {
        .verb = CAIRN_SETATTR,
        .key = target.key,
        .key_size = target.key_size,
        /* A closed plain key has a new id after each write, and is meant by its name. */
        .condition = is_by_version                 ? CAIRN_IF_VERSION
                     : meta_is_plain(&inode->meta) ? CAIRN_IF_PRESENT
                                                   : CAIRN_IF_ID,
        .version = is_by_version ? inode->meta.version : 0,
        .attributes = self->set,
        .id = inode->id,
    };
    if (!has_record) {
        write.verb = CAIRN_PUT;
        write.condition = CAIRN_IF_ABSENT;
        write.id = inode_draw_id();
        write.attributes.mask |= CAIRN_ATTR_FLAGS;
        write.attributes.flags |= CAIRN_FLAG_DIRECTORY;
        write.ancestors = ancestors;
        write.ancestor_count = inode_ancestors(&op->mount->inodes, inode, ancestors);
    }
    self->modified_us = inode->modified_us;
    if (inode->modified_us != 0 && !(write.attributes.mask & CAIRN_ATTR_MTIME)) {
        write.attributes.mask |= CAIRN_ATTR_MTIME; /* saves dir_time.c its write */
        write.attributes.mtime_us = mount_mtime_us(op->mount, inode, &inode->meta);
    }
    setattr_keep_time(&write.attributes, &inode->meta);
    self->result = inode->meta;
    self->result.id = write.id;
    self->result.ctime_us = 0;
    self->result.attributes.mask |= CAIRN_ATTR_MTIME;
    self->result.attributes.mtime_us = meta_mtime_us(&inode->meta);
    data_merge_attributes(&self->result.attributes, &write.attributes);
    self->name.name_serial = op->mount->inodes.name_serial;
    self->changed_version = write.version;
    op_request_for(op, self, &write, change_answered);
}

/* tar sets the time, the owner and the mode in a row, mostly to what they are. All that such a change
 * would do is advance a ctime that was set a moment ago. Under -o writeback, that moment lasts for as
 * long as a directory counts as new. */
static bool is_needless(struct mount *mount, const struct inode *inode,
                        const struct cairn_attributes *set)
{
    struct mapping_target target;
    struct cairn_meta changed = inode->meta;
    data_merge_attributes(&changed.attributes, set);
    if ((set->mask & (CAIRN_ATTR_MTIME | CAIRN_ATTR_FLAGS)) ||
        !meta_has_same_rights(&changed, &inode->meta) || inode->meta.ctime_us != 0 ||
        (clock_wall_us(mount) > inode->meta.time_us + CTIME_GRAIN_US &&
         clock_now_us() >= inode->new_until_us) ||
        inode_key(&mount->inodes, inode, &target) != 0) {
        return false;
    }
    const struct cairn_meta *current = cache_record(mount->cache, target.key, target.key_size);
    return current != NULL && current->version == inode->meta.version;
}

void op_change_inode(struct op *op, struct refresh *refresh, const struct cairn_attributes *set,
                     bool is_strict, op_step step)
{
    const struct inode *inode = refresh->inode;
    bool is_known = inode->meta.version != 0 && inode_path_error(inode) == 0;
    refresh->set = *set;
    refresh->is_strict = is_strict;
    refresh->changed = step;
    refresh->attempts = 0;
    refresh->written_version = 0;
    op->awaited = refresh;
    if (mount_is_top(op->mount, inode)) {
        change_keyless(op, refresh);
    } else if (is_known && is_needless(op->mount, inode, set)) {
        step(op, 0);
    } else if (is_known || is_strict) {
        change(op, 0);
    } else {
        op_refresh_inode(op, refresh, change);
    }
}
