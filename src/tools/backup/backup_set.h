/* A backup directory: its layers (backup_layer.h), and the backups that they form.
 *
 * A backup consists of one layer and all layers before it, back to the last full one. For each key,
 * the newest record wins. A run therefore adds only what has changed, and a backup can be read
 * without writing anything.
 *
 * Layers are numbered in the order in which they were written. `backup --at` can add older data, so
 * "the newest backup" always refers to the order of `backups` in struct backup_set.
 *
 * One process writes at a time, and holds a lock on the directory's file `lock`. Readers need no
 * lock: a layer's files never change, so a reader that has them open can continue.
 *
 * A layer is the pair of files that one run of `cairn backup` adds, and a full layer has all keys.
 * The backup, restore and verify commands list the layers with backup_set_read, and read a backup's
 * keys with backup_walk_open and backup_walk_next. Errors are negative codes with a text in `err`.
 * The caller owns the set and the walk, and calls their fini functions even after an error. A set
 * that backup_set_lock has not initialized must start with `lock` at -1. */
#ifndef TOOLS_BACKUP_SET_H
#define TOOLS_BACKUP_SET_H

#include "tools/backup/backup_layer.h"

struct backup_layer {
    uint32_t number;
    struct layer_head head;
    struct layer_end end;
    struct err err; /* code is 0 if head and end are valid */
};

struct backup_set {
    char *directory;
    struct backup_layer *layers; /* sorted by number */
    size_t count;
    size_t *backups; /* indexes of the readable layers that complete a backup, oldest data first */
    size_t backup_count;
    int lock; /* descriptor of the lock file; -1 if not locked */
};

/* Creates the directory if necessary, locks it, and removes the leftovers of crashed runs. Returns
 * ERR_BUSY if another run holds the lock. */
int backup_set_lock(struct backup_set *set, const char *directory, struct err *err);
/* Lists the layers and reads their headers and end records. Damage, including a newest layer that
 * has lost its keys file, is recorded in the layer's `err`. A directory without layers is
 * ERR_NOT_FOUND unless is_new is set. May also return ERR_IO. */
int backup_set_read(struct backup_set *set, const char *directory, bool is_new, struct err *err);
void backup_set_fini(struct backup_set *set);

/* Returns the last unreadable layer that may have the newest data up to a time, or NULL. */
const struct backup_layer *backup_set_find_newer_damage(const struct backup_set *set,
                                                        int64_t until_us);

/* Finds the full layer that the layer at `last` builds on. Both are indexes into set->layers.
 * Returns ERR_CORRUPT if a layer in between is damaged or missing. */
int backup_set_chain(const struct backup_set *set, size_t last, size_t *first, struct err *err);

/* --- Iterating over all keys of a backup, in order */

struct backup_walk {
    struct layer_reader *readers; /* oldest first */
    struct layer_record *heads;   /* each reader's current record; LAYER_END at its end */
    size_t count, current; /* `current`: the reader of the last record returned, or count if none */
    struct buf users;      /* the newest user list; empty if there are no users */
};

int backup_walk_open(struct backup_walk *walk, const struct backup_set *set, size_t last,
                     struct err *err);
/* Returns 1 with the next key's record (borrowed until the next call), 0 at the end, or an
 * error. */
int backup_walk_next(struct backup_walk *walk, struct layer_record *record, struct err *err);
/* Appends the value of the record that was returned last. */
int backup_walk_value(struct backup_walk *walk, const struct layer_record *record,
                      struct buf *value, struct err *err);
/* Rereads an earlier record, identified by walk->current and record->at as they were at that time.
 * This ends the iteration: only this function and backup_walk_value may be called afterwards. */
int backup_walk_return(struct backup_walk *walk, size_t current, uint64_t at,
                       struct layer_record *record, struct err *err);
void backup_walk_fini(struct backup_walk *walk);

#endif
