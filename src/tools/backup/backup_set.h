/* A folder of backups: its layers (backup_layer.h), and the moments that they make up.
 *
 * A moment is what a layer and those before it say together, back to the last full one: of each key the newest record counts. So a run adds what has
 * changed, and a moment can be read without writing anything.
 *
 * One process writes at a time: it holds the folder's file `lock`. Readers need none, for layers never change: who has them open can go on. */
#ifndef TOOLS_BACKUP_SET_H
#define TOOLS_BACKUP_SET_H

#include "tools/backup/backup_layer.h"

struct backup_layer {
    uint32_t number;
    struct layer_head head;
    struct layer_end end;
    struct err err; /* code 0: head and end are whole */
};

struct backup_set {
    char *folder;
    struct backup_layer *layers; /* by number */
    size_t count;
    int lock; /* -1: only read */
};

/* The folder's lock; it is made if it isn't there. ERR_BUSY: another run holds it. Removes what runs that died have left. */
int backup_set_lock(struct backup_set *set, const char *folder, struct err *err);
/* Looks at the layers; what is damaged is noted in them, and so is a newest one that has lost its keys. is_new: a folder without any is none either way, and no error. ERR_NOT_FOUND, ERR_IO. */
int backup_set_read(struct backup_set *set, const char *folder, bool is_new, struct err *err);
void backup_set_fini(struct backup_set *set);

/* The first layer that counts for the one at `last`: both are places in set->layers. ERR_CORRUPT: one of them is damaged or missing. */
int backup_set_chain(const struct backup_set *set, size_t last, size_t *first, struct err *err);

/* --- All keys of a moment, in order */

struct backup_walk {
    struct layer_reader *readers; /* oldest first */
    struct layer_record *heads;   /* what each holds; kind LAYER_END: nothing any more */
    size_t count, current;        /* `current`: whose record was given last; count: none was */
    struct buf users;             /* the newest list; empty: there are none */
};

int backup_walk_open(struct backup_walk *walk, const struct backup_set *set, size_t last,
                     struct err *err);
/* 1: a key and what is known of it, borrowed until the next call; 0: the end; or an error. */
int backup_walk_next(struct backup_walk *walk, struct layer_record *record, struct err *err);
/* Appends the value of the record that was given last. */
int backup_walk_value(struct backup_walk *walk, const struct layer_record *record,
                      struct buf *value, struct err *err);
/* Gives a record once more that was given when `current` was this and its `at` that. The walk is over then: only this and backup_walk_value may follow. */
int backup_walk_return(struct backup_walk *walk, size_t current, uint64_t at,
                       struct layer_record *record, struct err *err);
void backup_walk_fini(struct backup_walk *walk);

#endif
