/* What was looked up lately and holds still: files, folders, and names that aren't there. */
#ifndef FUSE_KEPT_H
#define FUSE_KEPT_H

#include <stdbool.h>
#include <stdint.h>

#include "dir.h"
#include "resolve.h"

struct errands;
struct inode;
struct mount;

/* NULL: nothing will be kept. */
struct kept_names *kept_open(struct cairn *cairn, struct mount *mount, struct errands *errands);
/* The file system is unmounted: the cluster hears that nothing is kept any more. NULL allowed, here and below. */
void kept_end(struct kept_names *names);

/* Answers a resolve whose path and target are set, without asking anybody. False: the cluster is to be asked. */
bool kept_find(struct kept_names *names, struct resolve *resolve);
/* The record of the regular file under this key, as it is now; NULL: the cluster is to be asked. */
const struct cairn_meta *kept_record(struct kept_names *names, const void *key, size_t key_size);
/* It is asked now; returns what kept_came is to be given with the answer. */
uint64_t kept_begin(struct kept_names *names, const struct resolve *resolve);
void kept_came(struct kept_names *names, const struct resolve *resolve, uint64_t turn);
/* This mount has made the folder (is_new), or a name in it. */
void kept_note_filled(struct inode *folder, bool is_new);
/* Whether it is being filled so. Keeping its files would only make each of those writes wait for this mount. NULL allowed. */
bool kept_is_filled(const struct inode *folder);
/* The folder of this path is listed from now on; NULL: nothing will be kept of that. */
struct cairn_listing *kept_list(struct kept_names *names, const struct mapping_path *folder);
/* It has shown this name. */
void kept_listed(struct kept_names *names, struct cairn_listing *listing,
                 const struct mapping_path *path, const struct dir_entry *entry);
/* The kernel is told this of a node: for so many seconds it need not ask again. */
double kept_tell(struct kept_names *names, struct inode *inode, const struct cairn_meta *meta);
/* Whether what was read of a node lately may answer for it. Not of one that the kernel doesn't look up again, nor of a folder that can be kept: who sees it
 * change is to see that here, too. */
bool kept_leaves_fresh(const struct kept_names *names, const struct inode *inode);
/* The kernel has forgotten this node. */
void kept_forgot(struct kept_names *names, uint64_t number);
/* Whether the kernel may still go by what it was told of this node, and not have looked up its name. */
bool kept_is_told(const struct inode *inode);

#endif
