/* This mount's changes come back through the watch, although the kernel has reported them already.
 *
 * A name that a local call has made or removed counts as told. A write is recognized by its key and
 * version, as a *stamp* in a table of fixed size. A stamp that is overwritten there, or a version
 * that the mount never learns, costs a second event, and never hides another client's change. The
 * reply to a transaction has no versions, so a renamed file is reported again. */
#include "notify_private.h"

#include "base/hash.h"

uint64_t own_stamp(struct span key, uint64_t version)
{
    uint64_t hash = hash_key(hash_u64(version), key);
    return hash > NOTIFY_FOREIGN ? hash : NOTIFY_FOREIGN + 1;
}

bool own_is_news(const struct notify *notify, uint64_t stamp)
{
    return stamp != 0 && notify->own[stamp % NOTIFY_OWN_SLOTS] != stamp;
}

uint64_t own_merge(const struct notify *notify, uint64_t a, uint64_t b)
{
    return !own_is_news(notify, a) ? b : !own_is_news(notify, b) ? a : NOTIFY_FOREIGN;
}

/* No record has version 0. */
static uint64_t removal_stamp(const struct mapping_path *path)
{
    return own_stamp(span_of(path->text, path->size), 0);
}

bool own_was_removed(const struct notify *notify, const struct mapping_path *path)
{
    return !own_is_news(notify, removal_stamp(path));
}

static void note_name(struct notify *notify, const struct own_change *change)
{
    const struct inode *directory = change->directory;
    struct mapping_path path;
    if (inode_path_error(directory) != 0 ||
        mapping_join(directory->path, directory->path_size, change->name, &path) != 0 ||
        !feed_covers(notify, &path)) {
        return;
    }
    uint64_t stamp = removal_stamp(&path);
    if (change->inode == NULL || own_was_removed(notify, &path)) {
        notify->own[stamp % NOTIFY_OWN_SLOTS] = change->inode == NULL ? stamp : 0;
    }
    struct tree_name *name = tree_get(&notify->tree, &path);
    if (name != NULL) {
        const struct inode *inode = change->inode;
        if (inode == NULL) {
            tree_tell(name, RESOLVE_NONE, 0);
        } else {
            tree_tell(name, inode->is_directory ? RESOLVE_DIRECTORY : RESOLVE_FILE, inode->id);
        }
        notify->delivery.is_outdated |= name == notify->delivery.name;
        tree_prune(&notify->tree, name);
    }
}

void own_note(struct mount *mount, const struct own_change *change)
{
    struct notify *notify = mount->notify;
    struct mapping_target target;
    if (change->directory != NULL) {
        note_name(notify, change);
    } else if (change->version != 0 && inode_key(&mount->inodes, change->inode, &target) == 0) {
        uint64_t stamp = own_stamp(span_of(target.key, target.key_size), change->version);
        notify->own[stamp % NOTIFY_OWN_SLOTS] = stamp;
    }
}
