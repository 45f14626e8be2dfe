/* Decides which layers of `cairn backup --follow` are merged or removed (backup_step.h), so that
 * their number stays bounded. It reads no file and no clock.
 *
 * A policy such as "all:5min,1min:1h,1h:2d,1d:30d" has tiers of a step and an age. Each layer falls
 * into the first tier whose age it has not reached, measured from the newest layer. Within a tier,
 * time is cut at multiples of the step since 1970, and only the last layer of each such period
 * stays. A period is merged once it has entered the tier entirely, so a value is copied once for
 * each tier.
 *
 * The layers beyond the last tier are merged into one full layer. That copies all keys, so it waits
 * until the oldest incremental one among them is a quarter older than the policy asks. A long gap
 * between two backups counts only in part towards that age, so a jump of the clocks cannot expire
 * all earlier layers. If all layers before a full one have expired, they are removed without a
 * merge. That includes damaged ones.
 *
 * The newest layer is never merged, because the next one builds on it. Neither are the layers of
 * single backups, or those of another series. */
#ifndef TOOLS_BACKUP_TIERS_H
#define TOOLS_BACKUP_TIERS_H

#include "tools/backup/backup_step.h"

#define TIERS_DEFAULT "all:5min,1min:1h,1h:2d,1d:30d"

enum {
    TIERS_MAX = 8,
    TIERS_LAYERS_MAX = 1000,    /* that a policy may keep; a restore opens them all */
    TIERS_INCOMPLETE_MAX = 100, /* in a row; they are merged only once a backup follows them */
};

struct tier {
    uint64_t step_us; /* 0 in the first tier, which keeps all layers */
    uint64_t age_us;
};

struct tiers {
    struct tier items[TIERS_MAX];
    size_t count;
    size_t layers_max; /* the most layers that remain when nothing is left to merge */
    size_t young_max;  /* the most in the first tier, even if their dates are wrong */
    /* A gap between two backups counts at most this much towards the expiry of earlier ones. */
    uint64_t gap_us_max;
};

/* `every_us` is the interval between layers. Returns 0, or ERR_USAGE with the reason. */
int tiers_parse(const char *text, uint64_t every_us, struct tiers *out, struct err *err);

/* Returns the date from which ages count: that of the newest backup of --follow, or 0. The date of
 * a single backup is not checked against the cluster's clock, and so must expire nothing. */
uint64_t tiers_now_us(const struct backup_set *set);

/* Whether --follow may add an incremental layer that completes no backup. */
bool tiers_allow_incomplete(const struct backup_set *set);

/* A quarter of the last tier's age. */
uint64_t tiers_grace_us(const struct tiers *tiers);

/* Appends the steps that are due for the series of this cluster to `steps`, the newest first. No
 * two have a layer in common. If the disk is full, expired layers are due without the grace. */
void tiers_plan(const struct tiers *tiers, const struct backup_set *set, const uint8_t *cluster_id,
                bool is_disk_full, struct buf *steps);

#endif
