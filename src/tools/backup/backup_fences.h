/* An in-memory set of fences by key, and its format in a backup layer. A key's fence is the
 * greatest lock number under which the key has been written; writes with a lower one are refused.
 *
 * A layer is what one run of `cairn backup` adds to a backup directory. Backup and retention write
 * the fences to it, and restore reads them.
 *
 * Each layer that completes a backup holds all fences of that backup in LAYER_FENCES records, after
 * its keys. A record's body has the format in which nodes list fences: for each key, fence u64, key
 * size u16, key. A layer from 0.1.0 has no such record.
 *
 * The fence of a file with hard links is stored under each of its names. `backup --follow` stores
 * it under the key of the linked inode instead, because finding the names takes a scan. `restore`
 * then finds the names.
 *
 * A restored key refuses the writes that it refused before. So does a deleted key whose fence was
 * still remembered; the cluster remembers that fence for a day from the restore. Locks taken after
 * the restore get fences above those of all earlier locks.
 *
 * With `restore --merge`, each key keeps its old value until the saved one replaces it. A key that
 * was deleted in the backup may exist in the cluster. It keeps its value, but gets a new version if
 * its fence has to be raised.
 *
 * A user who is not an administrator cannot list the cluster's fences. If such a user's restore
 * replaces a hard link, the link keeps only the fence that the backup has. */
#ifndef TOOLS_BACKUP_FENCES_H
#define TOOLS_BACKUP_FENCES_H

#include "tools/backup/backup_set.h"

struct fence {
    struct span key; /* owned by the set */
    uint64_t number;
    bool is_in_cluster; /* the cluster enforces at least this number on the key */
    bool is_linked;     /* the key is a hard link in the cluster, and its inode has a fence */
};

/* Zero-initialize it before use. */
struct fences {
    struct fence *items;
    size_t count, capacity;
    bool is_known; /* false: the backup has no record of fences */
};

/* Copies the key. Call fences_sort before the set is used. */
void fences_add(struct fences *fences, struct fence fence);
/* Adds the entries of a page from a node, or of a record's body. Returns false if it is
 * malformed. */
bool fences_add_packed(struct fences *fences, struct span packed, bool is_in_cluster);
/* Sorts by key, and keeps only the greatest fence of each key. */
void fences_sort(struct fences *fences);
/* Returns NULL if the key has no fence. */
struct fence *fences_find(const struct fences *fences, struct span key);
/* Returns the greatest of `version` and of those fences that may be versions of locks. */
uint64_t fences_raise_floor(const struct fences *fences, uint64_t version);
void fences_fini(struct fences *fences);

/* Adds the set to a layer, after the layer's keys. Writes nothing unless fences->is_known.
 * Returns 0, or an error code with `err` set. */
int fences_write_layer(const struct fences *fences, struct layer_writer *writer, struct err *err);
/* Reads the layer set->layers[at], adds the fences of keys that begin with `prefix`, and sorts the
 * set. Returns 0, or an error code with `err` set (ERR_CORRUPT for a malformed record). After an
 * error the set may hold some of the fences, so call fences_fini in either case. */
int fences_read_layer(struct fences *fences, const struct backup_set *set, size_t at,
                      struct span prefix, struct err *err);
/* The same for a restore, which gives files new inodes: the fence of a linked inode is added under
 * each of its names instead. That takes a walk over the backup, if there is such a fence. */
int fences_read_backup(struct fences *fences, const struct backup_set *set, size_t at,
                       struct span prefix, struct err *err);

#endif
