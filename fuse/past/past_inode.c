/* A node id is a hash of the parent's id, the name, the path and the commit time. So when a name
 * such as "10m", or that of a re-created snapshot, resolves to another time, the kernel gets other
 * inodes and uses nothing that it has cached.
 *
 * st_ino does not depend on the time. cp and tar compare it between stat and open, and would
 * otherwise refuse every file below "10m". It does depend on the name of the point, because diff
 * takes files with equal numbers for equal. */
#include "past_inode.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"

static const uint64_t past_bit = (uint64_t)1 << 63; /* the present counts its node ids from 1 */

bool past_owns(const struct mount *mount, uint64_t number)
{
    return (number & past_bit) != 0 || mount->past->is_whole;
}

struct past_inode *past_inode_find(const struct mount *mount, uint64_t number)
{
    return hashtab_find(&mount->past->inodes, number);
}

uint64_t past_salt(const struct past_inode *parent, const char *name)
{
    if (parent != NULL && parent->kind == PAST_DIRECTORY) {
        return parent->salt;
    }
    return hash_key(parent != NULL ? parent->salt : 0, span_of_string(name));
}

uint64_t past_shown_number(uint64_t salt, const char *path, size_t path_size,
                           const struct cairn_meta *record)
{
    struct mapping_path linked;
    if (record != NULL && meta_is_name(record)) {
        name_path(record, &linked);
        path = linked.text;
        path_size = linked.size;
    }
    /* The numbers of the present have one of the bits 60 to 62 set (inode/inode.c). */
    return hash_key(salt, span_of(path, path_size)) >> 5 | (uint64_t)1 << 59;
}

struct past_inode *past_inode_new(struct mount *mount, const struct past_inode *parent,
                                  const char *name, enum past_kind kind, uint64_t time,
                                  const struct mapping_path *path)
{
    struct past_inode *inode = calloc(1, sizeof *inode + path->size + 1);
    CHECK(inode != NULL);
    uint64_t place[] = { parent != NULL ? parent->number : 0, time };
    uint64_t hash = hash_key(mount->past->seed, span_of(place, sizeof place));
    hash = hash_key(hash_key(hash, span_of_string(name)), span_of(path->text, path->size));
    inode->number = hash | past_bit;
    inode->kind = kind;
    inode->time = time;
    inode->salt = past_salt(parent, name);
    inode->path_size = path->size;
    memcpy(inode->path, path->text, path->size);
    inode->stat.st_ino = past_shown_number(inode->salt, path->text, path->size, NULL);
    inode->parent_ino = parent != NULL ? parent->stat.st_ino : inode->stat.st_ino;
    if (time != 0) {
        int status = cairn_snapshot_at(mount->cairn, time, &inode->snapshot);
        CHECK(status == 0); /* it only allocates */
    }
    return inode;
}

void past_inode_free(struct past_inode *inode)
{
    if (inode != NULL) {
        cairn_snapshot_close(inode->snapshot);
        free(inode->above);
        free(inode);
    }
}

void past_inode_describe(const struct mount *mount, struct past_inode *inode,
                         const struct cairn_meta *meta)
{
    struct inode shown = {
        .shown_number = inode->stat.st_ino,
        .is_directory = inode->kind != PAST_FILE,
        .type = inode->kind == PAST_FILE ? meta_type(meta) : 0,
    };
    mount_stat(mount, &shown, meta, &inode->stat);
    inode->meta = meta != NULL && inode->time != 0 ? *meta : (struct cairn_meta){ 0 };
    if (inode->kind == PAST_FILES) {
        /* The listing has names from all times, whatever the directory's mode was then. */
        inode->stat.st_mode &= S_IFDIR | S_IRUSR | S_IXUSR | S_IXGRP | S_IXOTH;
    } else if (inode->kind == PAST_SNAPSHOTS && (inode->stat.st_mode & S_ISVTX)) {
        /* A snapshot appears as the directory owner's, so other users could not remove theirs. */
        inode->stat.st_mode &= ~(mode_t)(S_IWGRP | S_IWOTH);
    }
}

struct past_inode *past_inode_keep(struct mount *mount, struct past_inode *inode)
{
    struct past_inode *known = past_inode_find(mount, inode->number);
    if (known == NULL) {
        hashtab_put(&mount->past->inodes, inode->number, inode);
        known = inode;
    } else {
        if (inode->time == 0) {
            known->stat = inode->stat; /* these kinds follow the present */
        }
        past_inode_free(inode);
    }
    known->lookups++;
    return known;
}

void past_inode_forget(struct mount *mount, uint64_t number, uint64_t lookups)
{
    struct past_inode *inode = past_inode_find(mount, number);
    if (inode == NULL || number == INODE_ROOT) {
        return;
    }
    CHECK(inode->lookups >= lookups);
    inode->lookups -= lookups;
    if (inode->lookups == 0) {
        past_inode_free(hashtab_take(&mount->past->inodes, number));
    }
}

void past_inode_key(const struct mount *mount, const struct past_inode *inode,
                    struct mapping_target *out)
{
    int status = mapping_path_to_key(&mount->mapping, inode->path, inode->path_size, out);
    CHECK(status == 0); /* the lookup has mapped the same path */
    if (inode->kind != PAST_FILE && inode->kind != PAST_VERSIONS) {
        out->key_size = mapping_directory_prefix(out);
    }
}
