/* A name in a directory, as the kernel passes it to lookup, create, unlink and rename. */
#ifndef FUSE_NAME_H
#define FUSE_NAME_H

#include "locate.h"

/* Embed it in an operation's zeroed state, and call name_fini from the finish hook. */
struct name {
    struct inode *directory;
    char text[MAPPING_NAME_MAX + 1];
    struct resolve found; /* its path and target are set from name_init on */
    struct locate locate; /* locate.linked: what a hard link leads to */
    /* Private. */
    op_step step;
    uint64_t turn;
    unsigned attempts;
};

/* Returns 0 or an errno: ENOENT for a name that no key maps to. */
int name_init(struct name *name, struct mount *mount, fuse_ino_t parent, const char *text);
void name_fini(struct name *name);
/* Sets found.path and found.target again. Call it after every wait and before a write, because
 * the directory may have moved. Fails with inode_path_error if the directory is not at its path. */
int name_update(struct name *name, struct mount *mount);
/* name_update for a name that is about to be created. It also fails with EINVAL if the name cannot
 * be created, and with EACCES. Pieces of long names are allowed only for directories. */
int name_check_new(struct name *name, struct mount *mount, bool is_directory);

/* Resolves the name into name->found, and then verifies that the directory is still the one that
 * the caller means. If it was renamed, the name is resolved at its new path. If it is gone, the
 * error is ENOENT or ESTALE. An absent name is no error. Set found.expects_directory beforehand if
 * has_more and has_value do not matter. */
void op_find_name(struct op *op, struct name *name, op_step step);
/* The record that was found, through a hard link; NULL for none and for an implicit directory. */
const struct cairn_meta *name_record(const struct name *name);
bool name_is_link(const struct name *name);
/* inode_match and inode_get for what was found. Call them before the next wait. Both return NULL
 * for an absent name. */
struct inode *name_match(struct name *name, struct mount *mount);
struct inode *name_get(struct name *name, struct mount *mount);

/* If this mount is renaming the directory or one above it, waits for that and returns true. Writes
 * into the directory would otherwise make the rename start again and again. */
bool op_await_rename(struct op *op, const struct inode *directory, op_step again);

#endif
