/* A backup directory: its layers (backup_layer.h), and the backups that they form.
 *
 * A backup consists of one layer and all layers before it, back to the last full one. For each key,
 * the newest record wins. A run therefore adds only what has changed, and a backup can be read
 * without writing anything.
 *
 * Layers are numbered in the order in which they were written. `backup --at` can add older data, so
 * "the newest backup" always refers to the order of `backups` in struct backup_set.
 *
 * A merged layer hides the layers that it replaces, but only if it can be opened. Their files are
 * removed later (backup_prune.h). So a copy of the directory that has any mix of old and new files
 * still gives the right backups, or names what it lacks.
 *
 * One process writes at a time, and holds a lock on the directory's file `lock`. A layer's files
 * never change. A set holds a shared lock on the directory itself, during which no file is
 * removed; so do not keep a set for longer than necessary.
 *
 * A layer is the pair of files that one run of `cairn backup` adds, and a full layer has all keys.
 * The backup, restore and verify commands list the layers with backup_set_read, and read a backup's
 * keys with backup_walk.h. Errors are negative codes with a text in `err`. The caller owns the set,
 * and calls backup_set_fini even after an error. A set that backup_set_lock has not initialized
 * must start zeroed, with `lock` at -1.
 *
 * A keys file is named `keys.part` or `merge.part` while it is written, and `remove.part` while its
 * layer is removed. After a crash, the next run removes a finished values file only if one of these
 * has its id, or if 0.3.0 has rewritten its layer with other values. Any other values file without
 * a keys file stays. Once there is a later layer, it is ignored until its keys file returns.
 *
 * `restore`, `restore --list`, `verify` and --keep order backups by the age of their data. A backup
 * of the present is newer than every backup with a lower number, whatever the clocks said. A backup
 * that was taken with --at is placed before those whose data has a later date. Its end record has a
 * flag for that. 0.2.0 did not write the flag, so a layer whose data is older than the start of its
 * run counts as such a backup too. An unreadable layer has no date. Unless an intact backup of the
 * present follows it, it may be the newest, and `restore` then asks for --at.
 *
 * An incremental layer always builds on the layer with the previous number, even if that has older
 * data. The result is correct because a layer holds every difference from its base, in either
 * direction. The first run after a backup of the past therefore stores again the values that have
 * changed since that time. */
#ifndef TOOLS_BACKUP_SET_H
#define TOOLS_BACKUP_SET_H

#include "tools/backup/backup_layer.h"

struct backup_layer {
    uint32_t number;
    struct layer_head head; /* `first` is always valid */
    struct layer_end end;
    struct err err;     /* code is 0 if head and end are valid */
    bool has_lost_keys; /* only its values file exists */
};

static inline struct layer_name backup_layer_name(const struct backup_layer *layer)
{
    return (struct layer_name){ layer->head.first, layer->number };
}

/* A layer that is not used, because a merged layer replaces it. */
struct backup_replaced {
    struct layer_name name;
    uint32_t by; /* the number of that layer */
};

struct backup_set {
    char *directory;
    struct backup_layer *layers; /* sorted by number */
    size_t count;
    size_t *backups; /* indexes of the readable layers that complete a backup, oldest data first */
    size_t backup_count;
    struct backup_replaced *replaced;
    size_t replaced_count;
    struct backup_layer *unused; /* unreadable merged layers whose last layer exists separately */
    size_t unused_count;
    struct backup_damage *damage; /* see backup_damage_accept; NULL: readers stop at damage */
    int readers; /* descriptor of the directory, for the shared lock; valid if `directory` is set */
    int lock;     /* descriptor of the lock file; -1 if not locked */
    bool is_lock_new; /* backup_set_lock has created that file */
};

/* Creates the directory if necessary, locks it, and removes the leftovers of crashed runs. A
 * values file that has lost its keys file stays. Returns ERR_BUSY if another run holds the lock. */
int backup_set_lock(struct backup_set *set, const char *directory, struct err *err);
/* For a set that backup_set_lock has locked. Returns ERR_NOT_FOUND if the lock file has been removed
 * or replaced since, so that it no longer keeps other writers out. */
int backup_set_check_lock(const struct backup_set *set, const char *directory, struct err *err);
/* For a run that has the lock, and has failed: removes the lock file if this run has created it. */
void backup_set_withdraw(const struct backup_set *set, const char *directory);
/* Lists the layers and reads their headers and end records. Damage, including a newest layer that
 * has lost its keys file, is recorded in the layer's `err`. A directory without layers is
 * ERR_NOT_FOUND unless is_new is set. May also return ERR_IO. */
int backup_set_read(struct backup_set *set, const char *directory, bool is_new, struct err *err);
/* Returns the name of a layer before the newest one that has lost its keys file, although no other
 * layer needs it, so that only its values file reveals the loss. It is the first such layer whose
 * number is above `after`. The number is 0 if there is none. */
struct layer_name backup_set_find_stray(const struct backup_set *set, uint32_t after);
/* Rebuilds `backups` from `layers`. */
void backup_set_order(struct backup_set *set);
/* Gives up the shared lock early. Walks that are open stay readable. */
void backup_set_release(const struct backup_set *set);
void backup_set_fini(struct backup_set *set);

/* Returns the number for a new layer, which is never LAYER_NUMBER_GUARD. */
int backup_set_next_number(const struct backup_set *set, uint32_t *out, struct err *err);

/* Returns the last unreadable layer that may have the newest data up to a time, or NULL. */
const struct backup_layer *backup_set_find_newer_damage(const struct backup_set *set,
                                                        int64_t until_us);

/* Finds the full layer that the layer at `last` builds on. Both are indexes into set->layers.
 * Returns ERR_CORRUPT if a layer in between is damaged or missing. */
int backup_set_chain(const struct backup_set *set, size_t last, size_t *first, struct err *err);

/* Finds the layers that lead to the one at `last` from an earlier layer with this number and id,
 * which need not exist any more. They are `first` to `last`; read them with backup_walk_open_range.
 * If the layer at `first` is full, they hold the whole state instead of the changes. That happens
 * if the earlier layer is unknown (use id 0 for none), or if a full layer was written or merged
 * after it. The layer at `last` must not be the earlier one itself. Fails like backup_set_chain. */
int backup_set_find_changes(const struct backup_set *set, size_t last, uint32_t number, uint64_t id,
                            size_t *first, struct err *err);

/* Removes a layer's two files, the keys first. It is no error if they do not exist. */
int backup_set_remove(const struct backup_set *set, struct layer_name name, struct err *err);

#endif
