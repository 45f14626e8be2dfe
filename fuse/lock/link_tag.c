/* A lock belongs to the file, so it is found through every hard link. But only one link matters to
 * the owner, and the others may be removed. So the mount's own locks have a *tag* for that name:
 *
 *     bits of `owner`    content
 *     63 to 32           LOCK_OWNER_MOUNT
 *     31 to 16           the tag; 0 if the mount cannot tell which link is in use
 *     15 to 0            a serial number, which tells an ownership from one that is still ending
 *
 * The tag is a hash of the directory's id and the name, so it survives a rename of the directory. A
 * mount knows no id of its root, and hashes the whole key there. A database and its companions have
 * one tag. If two names have the same tag by chance, both are protected. A process's lock has no
 * tag, and protects all links. */
#include "link_tag.h"

#include <string.h>

#include "base/file_family.h"
#include "base/hash.h"
#include "base/mem.h"
#include "fuse/inode/knode.h"
#include "fuse/state.h"

enum {
    TAG_SHIFT = 16,
    TAG_IS_BY_KEY = 1 << 15,
};

static uint16_t hash_name(uint64_t directory_id, struct span name)
{
    while (sqlite_suffix_size(name) != 0) {
        name.size -= sqlite_suffix_size(name);
    }
    return (uint16_t)(1 + hash_key(directory_id, name) % (TAG_IS_BY_KEY - 1));
}

/* An id that is not stored changes with each write of the marker. */
struct link_tags link_tags_of_key(struct span key, const struct cairn_meta *directory)
{
    size_t start = key.size;
    while (start > 0 && key.data[start - 1] != '/') {
        start--;
    }
    struct link_tags tags = { .by_key = TAG_IS_BY_KEY | hash_name(0, key) };
    if (directory != NULL && directory->id != 0) {
        tags.by_id = hash_name(directory->id, span_of(key.data + start, key.size - start));
    }
    return tags;
}

static uint16_t tag_of_file(const struct mount *mount, const struct inode *file)
{
    struct known_name names[KNOWN_NAMES_MAX];
    if (knode_list_names(mount, file, names) != 1) {
        return 0;
    }
    const struct inode *directory = names[0].directory;
    bool is_root = directory == mount->inodes.root;
    char *path = mem_printf("%s%s%s", directory->path, is_root ? "" : "/", names[0].text);
    struct mapping_target target;
    struct link_tags tags = { 0 };
    if (mapping_path_to_key(&mount->mapping, path, strlen(path), &target) == 0) {
        tags = link_tags_of_key(span_of(target.key, target.key_size),
                                directory->has_meta ? &directory->meta : NULL);
    }
    mem_free(path);
    return is_root ? tags.by_key : tags.by_id;
}

uint64_t link_tag_make_owner(struct mount *mount, const struct inode *file)
{
    return LOCK_OWNER_MOUNT | (uint64_t)tag_of_file(mount, file) << TAG_SHIFT |
           ++mount->ownership_serial;
}

bool link_tag_differs(const struct lock *lock, struct link_tags tags)
{
    uint16_t tag = lock_is_mounts(lock) ? (uint16_t)(lock->owner >> TAG_SHIFT) : 0;
    uint16_t own = tag & TAG_IS_BY_KEY ? tags.by_key : tags.by_id;
    return tag != 0 && own != 0 && tag != own;
}
