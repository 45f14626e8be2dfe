/* The directory is verified after the name is resolved, not before and not in parallel. If its marker
 * still has the version that was seen earlier, the directory has stayed at its path. So the record
 * was read from it, and not from one that took its name. Under a lease both answers come from the
 * cache.
 *
 * The marker's id alone would prove too little, because the directory may have left and come back.
 * If the version differs, the mount reads again, up to four times: other hosts also change the
 * version, when they write the directory's time. */
#include "dir_name.h"

#include <errno.h>
#include <string.h>

#include "base/name.h"
#include "client/file_access.h"
#include "fuse/op/clock.h"
#include "fuse/inode/meta.h"
#include "name_cache.h"

enum { ATTEMPTS_MAX = 32, REFUSED_MAX = 2, YIELD_STEP_US = 10 * 1000 };

/* An empty text stands for the root itself. */
static int set_path(struct name *name, struct mount *mount)
{
    const struct inode *directory = name->directory;
    struct resolve *found = &name->found;
    int status = name->text[0] == 0 ? 0
                                    : mapping_join(directory->path, directory->path_size,
                                                   name->text, &found->path);
    name->name_serial = mount->inodes.name_serial;
    name->marker_version = inode_marker_version(directory);
    return -(status != 0 ? status
                         : mapping_path_to_key(&mount->mapping, found->path.text, found->path.size,
                                               &found->target));
}

int name_init(struct name *name, struct mount *mount, fuse_ino_t parent, const char *text)
{
    size_t size = strlen(text);
    const struct knode *knode = knode_find(mount, parent);
    name->parent = parent;
    name->directory = knode != NULL ? knode->inode : NULL;
    if (name->directory == NULL || size > MAPPING_NAME_MAX) {
        return name->directory == NULL ? ESTALE : ENAMETOOLONG;
    }
    const struct inode *known = inode_child(&mount->inodes, name->directory, text);
    name->known = known != NULL ? known->number : 0;
    memcpy(name->text, text, size + 1);
    return set_path(name, mount);
}

int name_init_locked(struct name *name, struct op *op, fuse_ino_t parent, const char *text)
{
    op->locked[op->locked[0] != 0] = parent;
    return name_init(name, op->mount, parent, text);
}

void name_init_of(struct name *name, struct inode *inode)
{
    name->directory = inode->parent != NULL ? inode->parent : inode;
    memcpy(name->text, inode->name, strlen(inode->name) + 1);
}

bool name_has_moved(const struct name *name)
{
    const struct inode *at = name->directory;
    while (at != NULL && at->name_serial <= name->name_serial) {
        at = at->parent;
    }
    return at != NULL;
}

int name_check_new(struct name *name, struct mount *mount, bool is_directory)
{
    const struct mapping_target *target = &name->found.target;
    int error = inode_path_error(name->directory);
    if (error != 0) {
        return error;
    }
    error = set_path(name, mount);
    if (error != 0) {
        return error == ENOENT ? EINVAL : error;
    }
    if (file_access_is_standby(mount->cairn)) {
        return EROFS;
    }
    if (is_directory) {
        return target->kind == MAPPING_VALUE ? EINVAL : 0;
    }
    if (target->kind != MAPPING_PLAIN || target->key_size == 0) {
        return EINVAL;
    }
    return cairn_may_write(mount->cairn, target->key, target->key_size) ? 0 : EACCES;
}

/* --- Finding */

static void find(struct op *op, struct name *name);

static void conclude(struct op *op, struct name *name, int error)
{
    op->awaited = name;
    name->step(op, error);
}

/* Each wait here is on a member of the name. */
#define AWAITED(op, member) container_of((op)->awaited, struct name, member)

static void linked_read(struct op *op, int error)
{
    struct name *name = AWAITED(op, locate);
    if (error == ENOENT) {
        find(op, name); /* its last link has just been removed or replaced */
    } else {
        conclude(op, name, error);
    }
}

/* ESTALE remains for a directory that was unused for so long that its forwarding note may be gone. */
static int directory_error(const struct name *name, int error)
{
    bool is_gone = name->directory->id == 0 || inode_path_error(name->directory) == ENOENT;
    return error == ESTALE && is_gone ? ENOENT : error;
}

/* The open file that has the name, if what was found may be its successor. */
static struct inode *find_doubted(struct mount *mount, const struct name *name)
{
    struct inode *named = inode_child(&mount->inodes, name->directory, name->text);
    bool is_doubted = named != NULL && name->found.kind == RESOLVE_FILE &&
                      locate_must_verify(named, &name->found.value_meta);
    return is_doubted ? named : NULL;
}

static void doubted_located(struct op *op, int error)
{
    struct name *name = AWAITED(op, locate);
    struct inode *doubted = find_doubted(op->mount, name);
    if (error != 0 && error != ESTALE) {
        conclude(op, name, error);
        return;
    }
    if (error == ESTALE && doubted != NULL) {
        inode_displace(&op->mount->inodes, doubted);
    }
    find(op, name);
}

static void directory_located(struct op *op, int error)
{
    struct name *name = AWAITED(op, locate);
    const struct inode *directory = name->directory;
    const struct resolve *found = &name->found;
    if (error != 0) {
        conclude(op, name, directory_error(name, error));
        return;
    }
    struct inode *doubted = find_doubted(op->mount, name);
    if (name_has_moved(name) ||
        (name->marker_version != inode_marker_version(directory) &&
         name->rereads++ < LOCATE_REREADS_MAX) ||
        (found->kind != RESOLVE_NONE && !name_is_link(name) &&
         inode_is_newer(&op->mount->inodes, directory, name->text, name_record(name),
                        name->name_serial))) {
        find(op, name);
    } else if (doubted != NULL && name->rereads++ < LOCATE_REREADS_MAX) {
        op_locate(op, &name->locate, doubted, doubted_located);
    } else if (name_is_link(name)) {
        op_locate_linked(op, &name->locate, &found->value_meta, linked_read);
    } else {
        conclude(op, name, 0);
    }
}

/* The partitions are read at different times, so a directory that is being renamed may show its keys
 * without its marker. A second reading comes wholly after that rename. */
static bool may_be_torn(const struct name *name, struct inode_table *table)
{
    if (name->found.kind != RESOLVE_DIRECTORY || name->found.has_marker || name->is_reread ||
        name->text[0] == 0) {
        return false;
    }
    const struct inode *known = inode_child(table, name->directory, name->text);
    return known == NULL || known->id != 0;
}

static void resolved(struct op *op, int error)
{
    struct name *name = AWAITED(op, found);
    if (error != 0) {
        conclude(op, name, error);
    } else if (may_be_torn(name, &op->mount->inodes)) {
        name->is_reread = true;
        find(op, name);
    } else {
        op_note_answer(op->mount);
        op_locate(op, &name->locate, name->directory, directory_located);
    }
}

static void cancel(struct op *op)
{
    resolve_cancel(op->awaited);
}

static void find(struct op *op, struct name *name)
{
    int error = ++name->attempts > ATTEMPTS_MAX ? EBUSY : set_path(name, op->mount);
    if (error != 0) {
        conclude(op, name, error);
        return;
    }
    op_wait(op, resolved, OP_UNTIL_DEADLINE, cancel, &name->found);
    resolve_start(&name->found, op->mount->cache, op_wake, op);
}

void op_find_name(struct op *op, struct name *name, op_step step)
{
    name->step = step;
    name->attempts = name->rereads = 0;
    name->is_reread = false;
    name->found.needs_proof = op->locked[0] != 0;
    find(op, name);
}

bool name_guess(struct name *name, struct mount *mount)
{
    struct resolve *found = &name->found;
    const struct mapping_target *target = &found->target;
    const struct inode *inode = inode_child(&mount->inodes, name->directory, name->text);
    if (inode_path_error(name->directory) != 0 || set_path(name, mount) != 0 ||
        target->kind != MAPPING_PLAIN || target->key_size == 0 ||
        target->key[target->key_size - 1] == '/' ||
        (inode != NULL && (inode->is_directory || inode->meta.version == 0))) {
        return false;
    }
    /* A read has found that the name is a hard link by now. A put with that version would reach the
     * linked inode, and so change all its names. */
    if (inode != NULL && name_is_version_at_link(inode->meta.version)) {
        return false;
    }
    const struct cairn_meta *cached = cache_record(mount->cache, target->key, target->key_size);
    if (cached != NULL ? inode == NULL || cached->version != inode->meta.version
                       : cache_may_presume(mount->cache)) {
        return false;
    }
    found->has_value = inode != NULL;
    found->has_below = found->has_more = found->has_marker = false;
    found->kind = inode != NULL ? RESOLVE_FILE : RESOLVE_NONE;
    if (inode != NULL) {
        found->value_meta = cached != NULL ? *cached : inode->meta;
        found->device = inode->device;
    }
    return true;
}

bool name_is_link(const struct name *name)
{
    return name->found.kind == RESOLVE_FILE && meta_is_name(&name->found.value_meta);
}

const struct cairn_meta *name_record(const struct name *name)
{
    const struct resolve *found = &name->found;
    if (found->kind == RESOLVE_FILE) {
        return name_is_link(name) ? &name->locate.linked.meta : &found->value_meta;
    }
    return found->kind == RESOLVE_DIRECTORY && found->has_marker ? &found->marker_meta : NULL;
}

static struct inode *bind(struct name *name, struct inode_table *table,
                          __typeof__(inode_get) *match_or_get)
{
    const struct resolve *found = &name->found;
    struct inode *inode, *named = inode_child(table, name->directory, name->text);
    if (found->kind == RESOLVE_NONE) {
        return named != NULL && named->is_virtual ? named : NULL;
    }
    if (!name_is_link(name)) {
        if (named != NULL && type_is_device(named->type) && named->device != found->device) {
            inode_displace(table, named); /* the kernel never updates an inode's st_rdev */
        }
        inode = match_or_get(table, name->directory, name->text, found->kind == RESOLVE_DIRECTORY,
                             name_record(name));
        if (inode != NULL && found->kind == RESOLVE_FILE) {
            inode->device = found->device;
        }
        return inode;
    }
    struct mapping_path path;
    name_path(&found->value_meta, &path);
    if (named != NULL) {
        inode_displace(table, named);
    }
    inode = match_or_get(table, table->linked, path.text + 2, false, name_record(name));
    if (inode != NULL) {
        linked_note(&name->locate.linked, inode);
        /* A rename writes only the name's record. */
        uint64_t named_us = meta_ctime_us(&found->value_meta);
        inode->changed_us = named_us > inode->changed_us ? named_us : inode->changed_us;
    }
    return inode;
}

struct inode *name_match(struct name *name, struct mount *mount)
{
    return bind(name, &mount->inodes, inode_match);
}

struct inode *name_get(struct name *name, struct mount *mount)
{
    return bind(name, &mount->inodes, inode_get);
}

size_t name_ancestors(const struct name *name, struct mount *mount, uint64_t ids[INODE_DEPTH_MAX])
{
    /* A note is outdated if its directory has come back to its path other than by a rename. */
    return name->refusals < REFUSED_MAX ? inode_ancestors(&mount->inodes, name->directory, ids) : 0;
}

static void directory_followed(struct op *op, int error)
{
    struct name *name = AWAITED(op, locate);
    name->refusals +=
        !name_has_moved(name) && name->marker_version == inode_marker_version(name->directory);
    conclude(op, name, directory_error(name, error));
}

void op_follow_directory(struct op *op, struct name *name, op_step step)
{
    name->step = step;
    op_locate(op, &name->locate, name->directory, directory_followed);
}

size_t name_check_directory(const struct name *name, struct mount *mount, struct cairn_check *check,
                            struct mapping_target *marker)
{
    if (name->directory->id == 0 || inode_key(&mount->inodes, name->directory, marker) != 0) {
        return 0;
    }
    *check = (struct cairn_check){ .key = marker->key,
                                   .key_size = marker->key_size,
                                   .condition = CAIRN_IF_ID,
                                   .id = name->directory->id };
    return 1;
}

bool op_await_rename(struct op *op, const struct inode *directory, op_step again)
{
    while (directory != NULL && !directory->is_moving) {
        directory = directory->parent;
    }
    if (directory != NULL) {
        op_queue_wait(op, &op->mount->rename_waiters, OP_UNTIL_KILLED, again);
    }
    return directory != NULL;
}

bool op_yield(struct op *op, const struct cairn_meta *meta, op_step again)
{
    /* A clock that is behind must not make the operation wait for ever. */
    bool yields = meta_asks_to_yield(meta, clock_wall_us(op->mount)) &&
                  clock_now_us() < op->started_us + mount_contention_us(op->mount);
    if (yields) {
        op->ends_us += YIELD_STEP_US;
        op_sleep(op, YIELD_STEP_US, again);
    }
    return yields;
}
