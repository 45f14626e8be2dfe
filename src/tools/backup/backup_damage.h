/* Reads a backup past damage, and records what the damage has cost.
 *
 * By default, the readers of a set (backup_set.h) stop at damage. After backup_damage_accept, walks
 * (backup_walk.h) and the reader of fences skip what they cannot read, and note it as a *loss*.
 * A damaged value is no loss in this sense: reading it fails, and the caller names its key.
 *
 * Invariants
 * D1  A key outside the ranges of all losses has exactly the record that the backup had.
 * D2  A key inside such a range is absent, or has a record that this or an earlier backup had. The
 *     earlier record is returned because the few changes of a small layer span nearly all keys.
 * D3  A patch is laid only over the value that it changed. If a loss may hide that value, the walk
 *     returns the last one before the loss.
 *
 * Only `restore --skip-damaged` and the report of `verify` accept damage. That needs no new format,
 * so it works for the backups of all releases.
 *
 * Blocks have a fixed size, so a damaged length does not hide the next block. But records cross
 * blocks, nothing marks their starts, and a key can look like a record. The reader therefore tries
 * every offset in 1 KiB, and follows the records from there. It resumes about 2 KiB later, where
 * all valid tries have met. The keys before and after the gap bound the lost range.
 *
 * A damaged header is rebuilt from the end record and the neighbouring layers. If they do not show
 * whether the layer is full, or if a layer is missing, the reader goes on with the earlier layers
 * of the same cluster, and names all keys.
 *
 * The writer pads a block of values after 8,000 values, so that a block of tiny values cannot cost
 * more keys. The checksum could locate a single flipped bit, but is not used for that: it would
 * "correct" one in 8,192 otherwise damaged blocks into wrong data. */
#ifndef TOOLS_BACKUP_DAMAGE_H
#define TOOLS_BACKUP_DAMAGE_H

#include "tools/backup/backup_set.h"

enum backup_loss_kind {
    LOSS_MISSING,  /* keys in the range may be absent */
    LOSS_OUTDATED, /* they may also have older values, or have been deleted */
    LOSS_USERS,
    LOSS_SETTINGS,
    LOSS_FENCES,
};

struct backup_loss {
    enum backup_loss_kind kind;
    struct buf after, before; /* the intact keys around a range; an empty one is no bound */
    struct err reason;
};

struct backup_damage {
    struct backup_loss *losses; /* each is listed once, however often it is passed */
    size_t count;
};

/* Makes the set's readers skip damage and note it in set->damage. A damaged layer loses its `err`
 * and joins set->backups if its end record is intact. The others have no date, but can be walked too.
 * Never write to the directory through such a set. */
void backup_damage_accept(struct backup_set *set);
/* Returns the loss of keys whose range has this key, or NULL. */
const struct backup_loss *backup_damage_find(const struct backup_damage *damage, struct span key);
/* Whether the range of a loss can have keys with this prefix. */
bool backup_loss_overlaps(const struct backup_loss *loss, struct span prefix);
/* For backup_set_fini. Accepts NULL. */
void backup_damage_free(struct backup_damage *damage);

/* --- For readers. Unless the set accepts damage, these are backup_set_chain, layer_open and
 * layer_next. */

int backup_damage_chain(const struct backup_set *set, size_t last, size_t *first, struct err *err);
int backup_damage_open(struct layer_reader *reader, const struct backup_set *set, size_t at,
                       struct err *err);
/* Sets reader->has_gap when it skips. `is_last` says that the layer's users, settings and fences
 * are those of the backup. */
int backup_damage_next(struct backup_damage *damage, struct layer_reader *reader, bool is_last,
                       struct layer_record *record, struct err *err);

/* Calls `visit` with the body of each LAYER_BROKEN record of set->layers[at], until it fails. */
int backup_damage_read_broken(const struct backup_set *set, size_t at,
                              int (*visit)(void *ctx, struct span body, struct err *err), void *ctx,
                              struct err *err);

#endif
