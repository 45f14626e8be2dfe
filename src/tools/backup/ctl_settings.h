/* The settings of a cluster that a backup holds besides its keys, users and fences: indexes, revoked
 * certificates, history rules, snapshot schedules and quotas.
 *
 * Every layer that completes a backup has all of them in one LAYER_SETTINGS record. Its body is a
 * JSON object with one member for each kind, such as "history_rules", whose value is an array with
 * one object for each setting. A kind that the nodes do not support is absent. To add a kind, add
 * an entry to the table in ctl_settings.c. */
#ifndef TOOLS_CTL_SETTINGS_H
#define TOOLS_CTL_SETTINGS_H

#include "base/bytes.h"
#include "tools/cli/ctl.h"

/* Appends the body of the record to `out`. Returns 0 or a status. */
int settings_read_cluster(struct ctl *ctl, struct buf *out);

enum settings_phase {
    SETTINGS_BEFORE_KEYS = 1, /* those that must see every write, such as history rules */
    SETTINGS_AFTER_KEYS = 2,  /* those that must not act on half of the keys, such as schedules */
    SETTINGS_ALL = 3,
};

/* Creates the settings of this phase in `saved` that the cluster does not have, and lists them on
 * stderr. It never changes or removes a setting, so it is safe to repeat. `saved` may be empty. It
 * only warns of settings that this program does not know, and of those that the cluster cannot
 * have, as over a limit. Returns 0, or prints an error and returns the exit code. */
int settings_restore(struct ctl *ctl, struct span saved, enum settings_phase phase);
/* The same for only the indexes whose prefix begins with `from`. They get `to` in its place. */
int settings_restore_indexes(struct ctl *ctl, struct span saved, struct span from, struct span to);
/* For a standby: gives the cluster exactly the saved indexes, and adds the saved revocations.
 * Returns 0 or a status. */
int settings_mirror(struct ctl *ctl, struct span saved);

#endif
