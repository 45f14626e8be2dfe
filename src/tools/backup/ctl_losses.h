/* Names what a damaged backup has lost, in the same words for `cairn restore` and `cairn verify`.
 * Everything goes to standard error; docs/guides/restore.md#damaged-backups shows the lines. */
#ifndef TOOLS_CTL_LOSSES_H
#define TOOLS_CTL_LOSSES_H

#include "tools/backup/backup_damage.h"
#include "tools/backup/backup_links.h"
#include "tools/cli/ctl.h"

struct losses_query {
    struct span prefix; /* of the keys that matter */
    unsigned ignored;   /* a bit for each backup_loss_kind that does not matter */
    bool
        reads_values; /* also name the keys whose values are damaged, which a restore does itself */
    /* The index of a restore, or NULL. What it could not read is lost, even if it can be read now. */
    const struct backup_links *restored;
};

struct losses_counts {
    uint64_t named;    /* lines */
    uint64_t readable; /* keys */
};

/* With --skip-damaged, makes the set accept damage. Returns true and sets *out if the command then
 * asks for a layer whose date is destroyed, which is not in set->backups. A time in --at never
 * chooses such a layer, because its data may be later than that time. */
bool losses_accept(const struct ctl *ctl, struct backup_set *set, size_t *out);
/* Whether a walk has found that the backup has lost its list of users. */
bool losses_include_users(const struct backup_set *set);
/* Reads the last intact list of users of the same series before set->layers[last]. Returns the
 * number of its layer, or 0 if there is none or the cluster had no users then. */
uint32_t losses_find_users(const struct backup_set *set, size_t last, struct buf *users);
/* Names a key that is not restored. */
void losses_name_key(struct span key, const char *reason);
/* Reads the backup at set->layers[last] through a set that accepts damage, and names its losses. It
 * also names each hard link whose inode, and each file whose extended attributes, a loss touches.
 * Adds to *counts. Returns 0, or prints an error and returns an exit code. */
int losses_name_all(const struct backup_set *set, size_t last, const struct losses_query *query,
                    struct losses_counts *counts);

#endif
