/* All names below the watched directory: what the cluster has under each, and what local watchers
 * have been told. Names for which the two may differ are in a queue, each at most once. */
#ifndef FUSE_NOTIFY_TREE_H
#define FUSE_NOTIFY_TREE_H

#include "base/hashchain.h"
#include "base/list.h"
#include "fuse/names/resolve.h"

enum { TREE_NAMES_MAX = 1000 * 1000 }; /* about 200 MiB */

#define TREE_ID_UNKNOWN UINT64_MAX /* a watch reports no ids, and nobody has needed this one yet */

/* A key of a name: its own, or the directory's marker. */
enum tree_key { TREE_VALUE, TREE_MARKER, TREE_KEYS };

struct tree_name {
    struct tree_name *parent; /* NULL for the mount point */
    struct list queued;
    uint64_t versions[TREE_KEYS]; /* 0: the key is absent */
    uint32_t listings[TREE_KEYS]; /* the listing during or after which the key was seen last */
    uint32_t existing_children;
    enum resolve_kind told;
    uint64_t told_id;    /* of that directory; 0: it has no marker; or TREE_ID_UNKNOWN */
    bool has_new_marker; /* or none any more, so it may be another directory */
    bool was_directory;  /* when it vanished */
    uint64_t link;       /* the number of a hard link's inode; or 0 */
    /* Unreported changes of the contents and of the attributes (notify_own.c); 0: none. */
    uint64_t written, changed;
    struct tree_rights {
        uint64_t version;
        uint32_t mask, mode, uid, gid;
    } rights;
    /* Private. */
    uint32_t references; /* of its children, and of tree_take */
    struct hashchain_node by_name, by_link;
    char text[];
};

struct tree {
    struct tree_name *root;
    struct list queue;
    size_t queued_count;
    bool is_silent; /* changes count as told */
    struct hashchain by_name, by_link;
};

void tree_init(struct tree *tree);

/* These return NULL if the name is unknown, or if the tree is full. Follow tree_get with a change
 * or with tree_prune. */
struct tree_name *tree_find(struct tree *tree, const struct mapping_path *path);
struct tree_name *tree_get(struct tree *tree, const struct mapping_path *path);
/* Frees the name, and the directories above it, if there is nothing to remember. */
void tree_prune(struct tree *tree, struct tree_name *name);
void tree_path(const struct tree_name *name, struct mapping_path *out);
enum resolve_kind tree_kind(const struct tree_name *name);

/* Sets a key's version. Queues the names that appear, from the top, and those that vanish, from
 * the bottom. Frees nothing. */
void tree_set_version(struct tree *tree, struct tree_name *name, enum tree_key key,
                      uint64_t version);
/* Queues a directory whose marker was put or deleted. */
void tree_note_marker(struct tree *tree, struct tree_name *name);
/* Takes the name's state as told, without any event. */
void tree_skip(struct tree_name *name);
/* Watchers know that the name has this kind, and this id if it is a directory. */
void tree_tell(struct tree_name *name, enum resolve_kind kind, uint64_t id);
void tree_set_link(struct tree *tree, struct tree_name *name, uint64_t link);
void tree_queue(struct tree *tree, struct tree_name *name);
/* Moves a queued directory to the front, behind the new directories above it. */
void tree_hurry(struct tree *tree, struct tree_name *name);
/* Takes the first queued name, or returns NULL. It stays allocated until tree_release. */
struct tree_name *tree_take(struct tree *tree);
void tree_release(struct tree *tree, struct tree_name *name);

/* `visit` must neither add nor free names. */
void tree_visit(struct tree *tree, void (*visit)(void *arg, struct tree_name *name), void *arg);

#endif
