/* A set of fences by key, in memory, and its place in a backup layer.
 *
 * Each layer that completes a backup holds all fences of that backup in LAYER_FENCES records,
 * behind its keys. A record's body has the format in which nodes list fences: for each key, fence
 * u64, key size u16, key. A layer without any such record was written without knowing the fences. */
#ifndef TOOLS_BACKUP_FENCES_H
#define TOOLS_BACKUP_FENCES_H

#include "tools/backup/backup_set.h"

struct fence {
    struct span key; /* owned by the set */
    uint64_t number;
    bool is_in_cluster; /* the cluster enforces at least this number on the key */
    bool is_linked;     /* the key is a hard link in the cluster, and its inode has a fence */
};

/* Zeroed at the start. */
struct fences {
    struct fence *items;
    size_t count, capacity;
    bool is_known; /* false: the source could not list its fences */
};

/* Copies the key. Call fences_sort before the set is used. */
void fences_add(struct fences *fences, struct fence fence);
/* Adds the entries of a page or of a record's body. False: it is malformed. */
bool fences_add_packed(struct fences *fences, struct span packed, bool is_in_cluster);
/* Sorts by key, and keeps only the greatest fence of each key. */
void fences_sort(struct fences *fences);
/* NULL: the key has no fence. */
struct fence *fences_find(const struct fences *fences, struct span key);
void fences_fini(struct fences *fences);

/* Adds the set to a layer, after the layer's keys. Writes nothing unless fences->is_known. */
int fences_write_layer(const struct fences *fences, struct layer_writer *writer, struct err *err);
/* Adds the fences of the backup set->layers[at] whose keys have the prefix, and sorts. */
int fences_read_layer(struct fences *fences, const struct backup_set *set, size_t at,
                      struct span prefix, struct err *err);

#endif
