/* Locating a file takes up to three phases:
 *
 *   check    read the record at the path. In the usual case it is cached and has the inode's id.
 *   follow   otherwise ask for a forwarding note, and check the path that it names.
 *   walk     look up the directories above the new path, so that the inode gets its true parent.
 *            Then read the record once more: other directories may have taken those names.
 *
 * A file may have left a directory before that was renamed. Its note is then under the directory's
 * former path, so the search is repeated from there before the file counts as gone.
 *
 * If this mount moves the inode in the meantime, locating starts again. If it removes the
 * inode, locating fails: a record that was read before the removal must not give the name back.
 *
 * A note can lead into a directory that has been renamed since, and that the reader has never seen.
 * So a mount's note also has the ids of the new key's ancestors. For notes without them, which SQL
 * and undo write, the reader uses the ids that it knows at that path.
 *
 * A directory's rename can bring a file back to a key at which it once left a note. When the search
 * reaches a key for the second time, it therefore asks for the ancestors' notes first.
 *
 * A rename back to a key removes the note there, so the file can be missed by both the check and the
 * question for a note. The answer to that question therefore says whether the file is back.
 *
 * A plain key has a new id after each put. Such a record counts as an overwrite of an open file only
 * if the file's last id has left no note. */
#include "locate.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/hash.h"
#include "cache_private.h"
#include "fuse/file/data.h"
#include "fuse/inode/meta.h"
#include "fuse/op/errors.h"

enum {
    MISSES_MAX = 2, /* further checks of a path that has neither the file nor a note */
    STEPS_MAX = 64, /* renames to follow, and restarts */
    /* Half the life of a note. A directory that was seen since and has left none was removed. */
    NOTE_CERTAIN_US = 300 * 1000 * 1000,
};

static void check(struct locate *locate);

static void finish(struct locate *locate, int error)
{
    struct inode_table *table = &locate->mount->inodes;
    struct inode *inode = locate->inode, *directory = locate->directory;
    free(locate->ancestors);
    locate->ancestors = NULL;
    locate->inode = locate->directory = NULL;
    inode_unref(table, directory);
    inode_unref(table, inode);
    locate->done(locate->arg, error);
}

static void give_up(struct locate *locate)
{
    struct inode *inode = locate->inode;
    if (inode->is_directory) {
        inode_displace(&locate->mount->inodes, inode);
        inode->is_lost |= clock_now_us() < inode->noted_us + NOTE_CERTAIN_US;
    }
    finish(locate, ESTALE);
}

static bool is_at_path(const struct locate *locate)
{
    const struct inode *inode = locate->inode;
    return inode->path_size == locate->path.size &&
           memcmp(inode->path, locate->path.text, inode->path_size) == 0;
}

static void start(struct locate *locate)
{
    const struct inode *inode = locate->inode;
    free(locate->ancestors);
    locate->ancestors = NULL;
    if (inode->path_size >= MAPPING_PATH_MAX || inode->is_detached) {
        finish(locate, ESTALE);
        return;
    }
    locate->path.size = inode->path_size;
    memcpy(locate->path.text, inode->path, inode->path_size + 1);
    locate->name_serial = locate->mount->inodes.name_serial;
    locate->has_tried_former = false;
    locate->left_count = 0;
    check(locate);
}

static void start_at_former(struct locate *locate)
{
    const struct former_place *former = locate->inode->former;
    locate->has_tried_former = true;
    locate->misses = 0;
    locate->path.size = strlen(former->path);
    memcpy(locate->path.text, former->path, locate->path.size + 1);
    locate->ancestor_count = former->ancestor_count;
    memcpy(locate->ancestors, former->ancestors, former->ancestor_count * sizeof(uint64_t));
    check(locate);
}

/* Ends a step early if it failed, or if the inode or a directory above it has moved meanwhile,
 * or if the inode was removed. */
static bool is_interrupted(struct locate *locate, int error)
{
    if (error != 0 || locate->is_cancelled) {
        finish(locate, error != 0 ? error : EINTR);
        return true;
    }
    for (const struct inode *at = locate->inode; at != NULL; at = at->parent) {
        if (at->name_serial > locate->name_serial || locate->inode->is_detached) {
            locate->steps++;
            start(locate);
            return true;
        }
    }
    return false;
}

static void resolve_part(struct locate *locate, size_t size, bool expects_directory,
                         void (*done)(void *locate, int error))
{
    struct resolve *resolve = &locate->resolve;
    resolve->path.size = size;
    memcpy(resolve->path.text, locate->path.text, size);
    resolve->expects_directory = expects_directory;
    resolve_start(resolve, locate->mount->cache, done, locate);
}

/* --- Linked inodes */

/* The keys of the linked inode at locate->path, and of its link count. */
static void linked_keys(const struct locate *locate, char keys[2][CAIRN_CONTENT_KEY_BYTES])
{
    uint64_t number = strtoull(locate->path.text + 2, NULL, 16);
    struct cairn_meta link = { .attributes = { .uid = (uint32_t)(number >> 32),
                                               .gid = (uint32_t)number } };
    cairn_content_key(&link, keys[0]);
    cairn_names_key(&link, keys[1]);
}

static void linked_answered(void *arg, struct cairn_result *results, size_t count)
{
    struct locate *locate = arg;
    const struct cairn_result *file = &results[0], *links = &results[1];
    bool has_count = links->status == 0;
    char keys[2][CAIRN_CONTENT_KEY_BYTES];
    linked_keys(locate, keys);
    for (size_t i = 0; i < 2 && locate->cache_turn != 0; i++) {
        cache_put_result(locate->mount->cache, keys[i], &results[i], locate->cache_turn);
    }
    locate->request_id = 0;
    locate->linked = (struct linked){
        .meta = file->meta,
        .device = file->status == 0 ? meta_device(file->value, file->value_size) : 0,
        .count = (uint32_t)cairn_link_count(links),
        .count_version = has_count ? links->meta.version : 0,
        .count_time_us = has_count ? links->meta.time_us : 0,
    };
    bool is_counted = has_count || links->status == CAIRN_NOT_FOUND;
    locate->linked_read(locate,
                        data_errno(file->status != 0 || is_counted ? file->status : links->status));
}

/* Reads the linked inode at locate->path. */
static void read_linked(struct locate *locate, uint32_t type,
                        void (*done)(struct locate *locate, int error))
{
    struct cache *cache = locate->mount->cache;
    char keys[2][CAIRN_CONTENT_KEY_BYTES];
    struct cairn_result cached[2];
    bool is_device = type_is_device(type);
    linked_keys(locate, keys);
    locate->linked_read = done;
    locate->cache_turn = 0;
    if (cache_get_result(cache, keys[0], is_device, &cached[0]) &&
        cache_get_result(cache, keys[1], true, &cached[1])) {
        linked_answered(locate, cached, 2);
        return;
    }
    struct cairn_request reads[] = {
        { .verb = is_device ? CAIRN_GET : CAIRN_GET_META,
          .key = keys[0],
          .key_size = strlen(keys[0]),
          .attributes.form = CAIRN_LARGE },
        { .verb = CAIRN_GET, .key = keys[1], .key_size = strlen(keys[1]) },
    };
    locate->cache_turn = cache_turn_for_linked(cache, keys[0], keys[1]);
    int status = cairn_submit_many(locate->mount->cairn, reads, 2, linked_answered, locate,
                                   &locate->request_id);
    if (status != 0) {
        done(locate, data_errno(status));
    }
}

void linked_note(const struct linked *linked, struct inode *inode)
{
    inode->names = linked->count;
    inode->device = linked->device;
    if (linked->count_time_us > inode->changed_us) {
        inode->changed_us = linked->count_time_us;
    }
}

/* --- Walk */

static void arrive(struct locate *locate, struct inode *directory, const char *name)
{
    struct inode_table *table = &locate->mount->inodes;
    struct inode *inode = locate->inode;
    if (inode_is_within(directory, inode)) {
        give_up(locate);
        return;
    }
    const struct inode *occupant = inode_child(table, directory, name);
    if (occupant != inode) {
        /* A file with two inodes keeps the one that it has under the new name. */
        struct inode *keeper =
            occupant != NULL && occupant->id == inode->id && occupant->references > 0
                ? (struct inode *)occupant
                : NULL;
        inode_move(table, inode, directory, name);
        if (keeper != NULL) {
            uint64_t name_serial = keeper->name_serial; /* it has had this name all along */
            inode_move(table, keeper, directory, name);
            keeper->name_serial = name_serial;
        }
    }
    bool is_implicit = inode->is_directory && !key_is_marker(&locate->meta);
    inode_rebind(table, inode, is_implicit ? NULL : &locate->meta);
    if (directory == table->linked) {
        linked_note(&locate->linked, inode);
    }
    finish(locate, 0);
}

static void walk(struct locate *locate, struct inode *directory);

static void rechecked(void *arg, int error)
{
    struct locate *locate = arg;
    struct resolve *found = &locate->resolve;
    bool is_directory = locate->inode->is_directory;
    const struct cairn_meta *meta = is_directory ? &found->marker_meta : &found->value_meta;
    if (is_interrupted(locate, error)) {
        return;
    }
    if ((is_directory ? found->has_marker : found->has_value) && !meta_is_name(meta) &&
        meta->id == locate->meta.id) {
        locate->meta = *meta;
        arrive(locate, locate->directory, strrchr(locate->path.text, '/') + 1);
    } else {
        locate->steps++;
        check(locate);
    }
}

static void enter(struct locate *locate, struct inode *directory)
{
    struct inode *previous = locate->directory;
    locate->directory = inode_ref(directory);
    inode_unref(&locate->mount->inodes, previous);
}

static void walked(void *arg, int error)
{
    struct locate *locate = arg;
    struct resolve *found = &locate->resolve;
    struct inode_table *table = &locate->mount->inodes;
    if (is_interrupted(locate, error)) {
        return;
    }
    size_t parent_size = mapping_parent_size(found->path.text, found->path.size);
    if (found->kind != RESOLVE_DIRECTORY || locate->directory->path_size != parent_size) {
        locate->steps++;
        start(locate);
        return;
    }
    found->path.text[found->path.size] = 0;
    struct inode *directory =
        inode_get(table, locate->directory, found->path.text + parent_size + (parent_size > 0),
                  true, found->has_marker ? &found->marker_meta : NULL);
    locate->name_serial = table->name_serial; /* that may have moved the inode along */
    if (locate->meta.id != 0 && strchr(locate->path.text + found->path.size + 1, '/') == NULL) {
        enter(locate, directory);
        resolve_part(locate, locate->path.size, locate->inode->is_directory, rechecked);
    } else {
        walk(locate, directory);
    }
}

static void walk(struct locate *locate, struct inode *directory)
{
    enter(locate, directory);
    const char *rest = locate->path.text + directory->path_size + (directory->path_size > 0);
    const char *slash = strchr(rest, '/');
    if (slash == NULL) {
        arrive(locate, directory, rest);
    } else {
        resolve_part(locate, (size_t)(slash - locate->path.text), true, walked);
    }
}

static void found_at_path(struct locate *locate, const struct cairn_meta *meta)
{
    struct inode_table *table = &locate->mount->inodes;
    struct inode *inode = locate->inode;
    locate->meta = *meta;
    if (locate->path.text[0] == '/') {
        walk(locate, table->linked);
    } else if (is_at_path(locate) && inode_path_error(inode->parent) == 0) {
        walk(locate, inode->parent);
    } else {
        walk(locate, table->root);
    }
}

static bool append(struct mapping_path *path, const char *text)
{
    size_t size = strlen(text);
    if (path->size + size >= sizeof path->text) {
        return false;
    }
    memcpy(path->text + path->size, text, size + 1);
    path->size += size;
    return true;
}

/* The check has read the inode's record. */
static void take_record(struct locate *locate, const struct cairn_meta *meta)
{
    bool is_hidden = !locate->inode->is_directory && locate->resolve.kind == RESOLVE_DIRECTORY;
    if (is_hidden && !append(&locate->path, "/%V")) {
        give_up(locate);
    } else {
        found_at_path(locate, meta);
    }
}

/* --- Follow */

bool locate_must_verify(const struct inode *inode, const struct cairn_meta *meta)
{
    if (inode->is_directory || !inode->has_meta || !meta_is_plain(&inode->meta) ||
        !meta_is_plain(meta) || meta->version <= inode->meta.version) {
        return false;
    }
    LIST_FOR(link, &inode->knodes)
    {
        if (!list_is_empty(&KNODE(link)->descriptions)) {
            return true;
        }
    }
    return inode->data != NULL && data_is_loaded(inode->data); /* an open is about to return it */
}

bool locate_is_file(const struct mount *mount, const struct inode *inode,
                    const struct cairn_meta *meta, unsigned attempts)
{
    return inode_is_file(&mount->inodes, inode, meta) &&
           (attempts > LOCATE_REREADS_MAX || !locate_must_verify(inode, meta));
}

static bool may_be_successor(const struct locate *locate)
{
    const struct resolve *found = &locate->resolve;
    return found->has_value && is_at_path(locate) &&
           locate_must_verify(locate->inode, &found->value_meta);
}

/* The file "%E" has the key of its directory's marker, so the directory is implicit meanwhile. */
static void successor_checked(void *arg, int error)
{
    struct locate *locate = arg;
    if (is_interrupted(locate, error)) {
        return;
    }
    locate->path.size -= strlen("/%E");
    locate->path.text[locate->path.size] = 0;
    if (locate->resolve.has_value) {
        found_at_path(locate, &(struct cairn_meta){ 0 });
    } else {
        give_up(locate);
    }
}

static size_t count_slashes(const uint8_t *key, size_t size)
{
    size_t count = 0;
    for (size_t i = 0; i < size; i++) {
        count += key[i] == '/';
    }
    return count;
}

/* Of the ancestors of the old key, the new one has those that they share and those that moved. The
 * note may name the others. */
static void move_ancestors(struct locate *locate, const struct cairn_result *note)
{
    const uint8_t *old = locate->resolve.target.key, *new = note->value;
    size_t old_size = locate->resolve.target.key_size, common = 0;
    while (common < old_size && common < note->value_size && old[common] == new[common]) {
        common++;
    }
    size_t renamed = note->meta.size < old_size ? note->meta.size : old_size;
    size_t count = count_slashes(new, note->value_size), shared = count_slashes(old, common);
    size_t moved = count_slashes(old + renamed - 1, old_size - renamed + 1);
    if (moved > count || moved > locate->ancestor_count || shared > locate->ancestor_count) {
        moved = shared = 0;
    }
    uint64_t *ids = locate->ancestors;
    memmove(ids + count - moved, ids + locate->ancestor_count - moved, moved * sizeof *ids);
    for (size_t i = shared; i + moved < count; i++) {
        ids[i] = 0;
    }
    for (size_t i = 0; i < note->meta.version && i + moved < count; i++) {
        memcpy(&ids[i], new + note->value_size + i * sizeof *ids, sizeof *ids);
    }
    locate->ancestor_count = count;
}

/* The others may have been renamed since, too. If the note lacks their ids, the inode table may know
 * them. */
static void guess_ancestors(struct locate *locate)
{
    struct inode_table *table = &locate->mount->inodes;
    const struct inode *directory = NULL;
    uint64_t ids[INODE_DEPTH_MAX];
    for (size_t size = locate->path.size; directory == NULL;) {
        size = mapping_parent_size(locate->path.text, size);
        directory = inode_find_path(table, locate->path.text, size, true);
    }
    size_t count = inode_ancestors(table, directory, ids);
    for (size_t i = 0; i < count && i < locate->ancestor_count; i++) {
        locate->ancestors[i] = locate->ancestors[i] != 0 ? locate->ancestors[i] : ids[i];
    }
}

static bool take_key(struct locate *locate, const char *key, size_t size)
{
    struct mapping_path *path = &locate->path;
    size_t links_size = strlen(CAIRN_NAMES_FOLDER);
    if (size > links_size && memcmp(key, CAIRN_NAMES_FOLDER, links_size) == 0) {
        path->size = size - links_size + 2;
        memcpy(path->text, "//", 2);
        memcpy(path->text + 2, key + links_size, size - links_size);
    } else if (!mapping_key_to_path(&locate->mount->mapping, key,
                                    size - locate->inode->is_directory, false, path)) {
        return false; /* it has left the mounted prefix */
    }
    return append(path, "");
}

static uint64_t hash_key_asked(const struct locate *locate)
{
    return hash_bytes(locate->resolve.target.key, locate->resolve.target.key_size);
}

/* A directory's rename can bring a file back to a key at which it once left a note. That note leads
 * in a circle, so at a second visit the notes of the ancestors come first. */
static bool has_left_before(const struct locate *locate)
{
    uint64_t hash = hash_key_asked(locate);
    for (size_t i = 0; i < locate->left_count; i++) {
        if (locate->left[i] == hash) {
            return true;
        }
    }
    return false;
}

static void followed(void *arg, struct cairn_result *note)
{
    struct locate *locate = arg;
    bool has_none = note->status == CAIRN_NOT_FOUND || note->status == CAIRN_KEY_TOO_LONG ||
                    note->status == CAIRN_DENIED;
    locate->request_id = 0;
    if (is_interrupted(locate, has_none ? 0 : data_errno(note->status))) {
        return;
    }
    const struct resolve *found = &locate->resolve;
    if (!has_none && note->meta.size > 0 && note->value_size <= CAIRN_KEY_BYTES_MAX &&
        take_key(locate, note->value, note->value_size)) {
        if (note->meta.id == locate->inode->id && locate->left_count < LOCATE_LEFT_MAX) {
            locate->left[locate->left_count++] = hash_key_asked(locate);
        }
        move_ancestors(locate, note);
        guess_ancestors(locate);
        locate->misses = 0;
        locate->steps++;
        check(locate);
    } else if (has_none && may_be_successor(locate)) {
        take_record(locate, &found->value_meta);
    } else if (has_none && note->existed && locate->steps < STEPS_MAX) {
        locate->misses = 0;
        locate->steps++;
        check(locate);
    } else if (has_none && locate->misses++ < MISSES_MAX) {
        check(locate); /* has_left_before has asked without the id, or the node is of 0.7.0 */
    } else if (has_none && !locate->has_tried_former && locate->inode->former != NULL &&
               strlen(locate->inode->former->path) < MAPPING_PATH_MAX) {
        start_at_former(locate);
    } else if (has_none && locate->inode->is_directory && found->kind == RESOLVE_DIRECTORY &&
               !found->has_marker && append(&locate->path, "/%E")) {
        resolve_part(locate, locate->path.size, false, successor_checked);
    } else {
        give_up(locate);
    }
}

static void follow(struct locate *locate)
{
    struct mapping_target *target = &locate->resolve.target;
    if (locate->ancestors == NULL) {
        locate->ancestors = mem_alloc(INODE_DEPTH_MAX * sizeof *locate->ancestors);
        locate->ancestor_count =
            inode_ancestors(&locate->mount->inodes, locate->inode, locate->ancestors);
    }
    if (locate->inode->is_directory) {
        target->key_size = mapping_directory_prefix(target);
    }
    struct cairn_request request = {
        .verb = CAIRN_FOLLOW,
        .key = target->key,
        .key_size = target->key_size,
        .id = locate->misses == 0 && has_left_before(locate) ? 0 : locate->inode->id,
        .ancestors = locate->ancestors,
        .ancestor_count = locate->ancestor_count,
    };
    /* Only a primary serves notes. A mount that reads stale data assumes a put over a plain key. */
    int status = may_be_successor(locate) ? CAIRN_NOT_FOUND : CAIRN_UNAVAILABLE;
    if (locate->mount->outage.began_us == 0) {
        status =
            cairn_submit(locate->mount->cairn, &request, followed, locate, &locate->request_id);
    }
    if (status != 0) {
        followed(locate, &(struct cairn_result){ .status = status });
    }
}

/* --- Check */

static bool is_sought(const struct locate *locate, const struct cairn_meta *meta)
{
    const struct inode *inode = locate->inode;
    struct mapping_target target = locate->resolve.target;
    if (is_at_path(locate)) {
        return inode_is_file(&locate->mount->inodes, inode, meta);
    }
    size_t key_size = inode->is_directory ? mapping_directory_prefix(&target) : target.key_size;
    return cairn_file_id(target.key, key_size, meta) == inode->id;
}

static void linked_checked(struct locate *locate, int error)
{
    if (is_interrupted(locate, error == ENOENT ? 0 : error)) {
        return;
    }
    if (error == 0 && (is_at_path(locate) || locate->linked.meta.id == locate->inode->id)) {
        found_at_path(locate, &locate->linked.meta);
    } else {
        give_up(locate); /* a linked inode never moves */
    }
}

static void checked(void *arg, int error)
{
    struct locate *locate = arg;
    struct resolve *found = &locate->resolve;
    bool is_directory = locate->inode->is_directory;
    const struct cairn_meta *meta = is_directory ? &found->marker_meta : &found->value_meta;
    bool has_record = is_directory ? found->has_marker : found->has_value;
    if (error == ENOENT || error == ENAMETOOLONG) {
        give_up(locate);
    } else if (is_interrupted(locate, error)) {
        return;
    } else if (has_record && meta_is_name(meta) && meta->id == locate->inode->id) {
        name_path(meta, &locate->path);
        check(locate);
    } else if (!has_record || meta_is_name(meta) || !is_sought(locate, meta) ||
               may_be_successor(locate)) {
        follow(locate);
    } else {
        take_record(locate, meta);
    }
}

static void check(struct locate *locate)
{
    if (locate->steps > STEPS_MAX) {
        finish(locate, EBUSY);
    } else if (locate->path.text[0] == '/') {
        read_linked(locate, locate->inode->type, linked_checked);
    } else {
        resolve_part(locate, locate->path.size, locate->inode->is_directory, checked);
    }
}

void locate_start(struct locate *locate, struct mount *mount, struct inode *inode,
                  void (*done)(void *arg, int error), void *arg)
{
    CHECK(locate->inode == NULL);
    for (; inode->is_directory && inode->id == 0; inode = inode->parent) {
        if (inode->parent == NULL || inode->is_displaced || inode->is_detached) {
            done(arg, inode->parent == NULL ? 0 : ESTALE);
            return;
        }
    }
    locate->mount = mount;
    locate->inode = inode_ref(inode);
    locate->done = done;
    locate->arg = arg;
    locate->steps = locate->misses = 0;
    locate->is_cancelled = false;
    start(locate);
}

static void cancel(struct op *op)
{
    struct locate *locate = op->awaited;
    locate->is_cancelled = true;
    if (locate->request_id != 0) {
        cairn_cancel(locate->mount->cairn, locate->request_id);
    } else {
        resolve_cancel(&locate->resolve);
    }
}

void op_locate(struct op *op, struct locate *locate, struct inode *inode, op_step step)
{
    op_wait(op, step, OP_UNTIL_DEADLINE, cancel, locate);
    locate_start(locate, op->mount, inode, op_wake, op);
}

static void wake(struct locate *locate, int error)
{
    op_wake(locate->arg, error);
}

void op_locate_linked(struct op *op, struct locate *locate, const struct cairn_meta *link,
                      op_step step)
{
    locate->mount = op->mount;
    locate->arg = op;
    name_path(link, &locate->path);
    op_wait(op, step, OP_UNTIL_DEADLINE, cancel, locate);
    read_linked(locate, name_type(link), wake);
}
