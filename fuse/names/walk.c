/* Folders that are listed one after the other: read together, ahead of the process that lists them.
 *
 * `ls -R`, find, du, grep -r and rm -r list one folder after the other, and a listing costs a page of every node, however little is in it. So when a process
 * lists a second folder below one parent, the keys from that folder on are read in one ordered scan: its own, and those of the folders behind it, which are
 * mostly listed next. The first time this goes some hundred keys beyond, and twice as far each time that it was of use.
 *
 * What was read ahead is no older than what the mount remembers of a folder anyway (FRESH_LONG_US), and answers only the process that is on the way
 * through the folders: another one may have heard of a change elsewhere. Its own changes, and others' through this mount, it must see:
 * a folder in which any was made since is read as ever.
 */
#include "walk.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "fuse/op/op.h"

enum {
    LISTED_GAP_US = 1000 * 1000, /* between listings that belong together */
    ENTRIES_FIRST = 512,
    ENTRIES_MAX = 8192,
    PAUSE_US = 1000 * 1000, /* after a part in which the folder had no room */
    LOOK_US = 1000,
};

/* --- Parts */

void walk_part_unref(struct walk_part *part)
{
    if (part != NULL && --part->references == 0) {
        tree_fini(&part->tree);
        free(part);
    }
}

static int compare(const struct tree_item *item, const void *key, size_t key_size)
{
    size_t common = item->key_size < key_size ? item->key_size : key_size;
    int order = memcmp(item->bytes, key, common);
    return order != 0 ? order : (item->key_size > key_size) - (item->key_size < key_size);
}

size_t walk_part_find(const struct walk_part *part, const void *key, size_t key_size)
{
    size_t low = 0, high = part->tree.count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (compare(part->tree.items[middle], key, key_size) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

bool walk_part_covers(const struct walk_part *part, const struct mapping_target *target)
{
    struct mapping_target folder = *target;
    size_t prefix_size = mapping_directory_prefix(&folder);
    if (folder.key_size < part->prefix_size ||
        memcmp(folder.key, part->from, part->prefix_size) != 0 ||
        prefix_size > CAIRN_KEY_BYTES_MAX) {
        return false;
    }
    size_t common = target->key_size < part->from_size ? target->key_size : part->from_size;
    int order = memcmp(target->key, part->from, common);
    if (order < 0 || (order == 0 && target->key_size < part->from_size)) {
        return false;
    }
    folder.key[prefix_size - 1]++; /* what follows all that begins with the folder's key and '/' */
    return part->tree.count < part->most ||
           walk_part_find(part, folder.key, prefix_size) < part->tree.count;
}

static void part_read(void *arg, int error)
{
    struct walk_part *part = arg;
    part->is_ready = true;
    part->has_failed = error != 0;
    walk_part_unref(part); /* the scan's reference */
}

struct walk_part *walk_part_read(struct cairn *cairn, const struct mapping *mapping,
                                 const char *path, size_t path_size, size_t most)
{
    struct mapping_target target, parent;
    size_t parent_size = mapping_parent_size(path, path_size);
    if (mapping_path_to_key(mapping, path, path_size, &target) != 0 ||
        mapping_path_to_key(mapping, path, parent_size, &parent) != 0 ||
        target.kind != MAPPING_PLAIN || parent.kind == MAPPING_PIECE) {
        return NULL;
    }
    struct walk_part *part = calloc(1, sizeof *part);
    if (part == NULL) {
        return NULL;
    }
    part->references = 2;
    part->most = most;
    part->began_us = clock_now_us();
    part->prefix_size = mapping_directory_prefix(&parent);
    part->from_size = target.key_size;
    memcpy(part->from, target.key, target.key_size);
    struct cairn_scan_options options = {
        .from = part->from,
        .from_size = part->from_size,
        .prefix = part->from,
        .prefix_size = part->prefix_size,
        .limit = most,
        .page_entries = (uint32_t)most / 2, /* a node has its share of them */
        .meta_only = true,
        .references = true,
    };
    tree_scan(&part->tree, cairn, &options, part_read, part);
    return part;
}

/* --- Walkers */

static void drop_part(struct walker *walker)
{
    walk_part_unref(walker->part);
    walker->part = NULL;
    walker->changed_count = 0;
}

void walk_note_change(struct mount *mount, const char *path, size_t path_size)
{
    for (struct walker *walker = mount->walkers; walker < mount->walkers + WALKERS_MAX; walker++) {
        if (walker->part == NULL) {
            continue;
        }
        if (path == NULL || walker->changed_count == WALK_CHANGED_MAX) {
            drop_part(walker);
            continue;
        }
        uint64_t hash = hash_bytes(path, mapping_parent_size(path, path_size));
        bool is_known =
            walker->changed_count > 0 && walker->changed[walker->changed_count - 1] == hash;
        walker->changed[walker->changed_count] = hash;
        walker->changed_count += !is_known;
    }
}

static bool has_changed(const struct walker *walker, const struct inode *folder)
{
    uint64_t hash = hash_bytes(folder->path, folder->path_size);
    size_t at = 0;
    while (at < walker->changed_count && walker->changed[at] != hash) {
        at++;
    }
    return at < walker->changed_count;
}

/* Its own, or that of whoever has listed nothing for the longest time. */
static struct walker *walker_of(struct mount *mount, pid_t process)
{
    struct walker *oldest = &mount->walkers[0];
    for (struct walker *walker = mount->walkers; walker < mount->walkers + WALKERS_MAX; walker++) {
        if (walker->process == process) {
            return walker;
        }
        oldest = walker->listed_us < oldest->listed_us ? walker : oldest;
    }
    drop_part(oldest);
    free(oldest->folder);
    *oldest = (struct walker){ .process = process, .most = ENTRIES_FIRST };
    return oldest;
}

/* The folder that was listed before stands below the same parent. */
static bool is_second(const struct walker *walker, const struct inode *folder)
{
    size_t parent_size = mapping_parent_size(folder->path, folder->path_size);
    size_t start = parent_size > 0 ? parent_size + 1 : 0;
    return walker->folder != NULL && folder->path_size > 0 && walker->folder_size > start &&
           memcmp(walker->folder, folder->path, start) == 0 &&
           !(walker->folder_size >= folder->path_size &&
             memcmp(walker->folder, folder->path, folder->path_size) == 0 &&
             (walker->folder_size == folder->path_size ||
              walker->folder[folder->path_size] == '/'));
}

static void note_listed(struct walker *walker, const struct inode *folder, uint64_t now_us)
{
    char *path = strndup(folder->path, folder->path_size);
    free(walker->folder);
    walker->folder = path;
    walker->folder_size = path != NULL ? folder->path_size : 0;
    walker->listed_us = now_us;
}

/* The part is there. False: it is of no use. */
static bool is_good(const struct walker *walker, const struct inode *folder,
                    const struct mapping_target *target)
{
    const struct walk_part *part = walker->part;
    return part != NULL && part->is_ready && !part->has_failed &&
           clock_now_us() < part->began_us + FRESH_LONG_US && !has_changed(walker, folder) &&
           walk_part_covers(part, target);
}

bool walk_wait(struct op *op, op_step again, struct walk_part **out)
{
    struct mount *mount = op->mount;
    struct mapping_target target;
    const struct inode *folder = op->inode;
    pid_t process = fuse_req_ctx(op->request)->pid;
    uint64_t now_us = clock_now_us();
    *out = NULL;
    if (process == 0) { /* of another container: it can't be told from others */
        return false;
    }
    struct walker *walker = walker_of(mount, process);
    if (mapping_path_to_key(&mount->mapping, folder->path, folder->path_size, &target) != 0 ||
        target.kind != MAPPING_PLAIN || target.key_size == 0) {
        return false;
    }
    if (op->has_waited_ahead && walker->part != NULL && !walker->part->is_ready) {
        op_sleep(op, LOOK_US, again);
        return true;
    }
    if (is_good(walker, folder, &target)) {
        walker->part->references++;
        *out = walker->part;
    } else if (op->has_waited_ahead) { /* too much stands before what is in the folder, or in it */
        walker->pause_until_us = now_us + PAUSE_US;
        walker->most = ENTRIES_FIRST;
    } else if (now_us < walker->listed_us + LISTED_GAP_US && now_us >= walker->pause_until_us &&
               is_second(walker, folder)) {
        bool was_used = walker->part != NULL;
        drop_part(walker);
        walker->most = was_used && walker->most < ENTRIES_MAX ? walker->most * 2 : walker->most;
        walker->part = walk_part_read(mount->cairn, &mount->mapping, folder->path,
                                      folder->path_size, walker->most);
        op->has_waited_ahead = true;
        if (walker->part != NULL) {
            op_sleep(op, LOOK_US, again);
            return true;
        }
    }
    note_listed(walker, folder, now_us);
    return false;
}
