/* The cluster that a backup is taken from: its identity, the named snapshots that the backup keeps
 * in it, and the report of each finished layer.
 *
 * A layer is read from a snapshot of all keys named "backup-TAG-ID". ID is the layer's id. TAG is a
 * hash of the host and the directory, by which a later run finds what a killed one has left. Every
 * such snapshot expires, so nothing stays if no run follows.
 *
 * The functions return 0 or a status, whose details cairn_last_error has. */
#ifndef TOOLS_BACKUP_SOURCE_H
#define TOOLS_BACKUP_SOURCE_H

#include "client/history/schedules.h"
#include "tools/backup/backup_layer.h"
#include "tools/cli/ctl.h"

enum { SOURCE_SNAPSHOT_NAME_BYTES = 40 };

struct backup_source {
    struct ctl *ctl;
    const char *directory;
    uint64_t life_us;  /* of a snapshot */
    uint64_t every_us; /* the interval of --follow; 0 for a single backup */
    /* --at: the commit time and its date. Both are 0 for a backup of the present. */
    uint64_t past_time, past_us;
    const char *new_series; /* --new-series, or NULL */

    /* Set by source_identify: */
    uint8_t cluster_id[16];
    char cluster_name[65];
    uint64_t key_estimate;

    /* Set by source_name: */
    char name[BACKUP_NAME_BYTES_MAX + 1]; /* "HOST:/directory" */
    uint32_t tag;
};

struct source_snapshot {
    char name[SOURCE_SNAPSHOT_NAME_BYTES]; /* empty: there is none */
    uint64_t time, date_us;
};

/* Reads the cluster's identity. `is_standby` may be NULL. */
int source_load(struct backup_source *source, bool *is_standby);
/* Does the same, and warns if the cluster is a standby. */
int source_identify(struct backup_source *source);
void source_name(struct backup_source *source);
/* Returns ERR_FAILED, with its text in `err`, if the directory is on a mount of this cluster. */
int source_check_directory(const struct backup_source *source, struct err *err);
/* Whether --at names a point at which a history rule may hide keys. */
int source_has_exclusions(const struct backup_source *source, bool *out);

/* Creates the snapshot for a layer. out->name is set even after an error, because the snapshot may
 * exist then. */
int source_create_snapshot(const struct backup_source *source, uint64_t layer_id,
                           struct source_snapshot *out);
/* Finds the snapshot of the layer with this id and commit time, and removes all others of this
 * backup. With id 0 it only removes. */
int source_keep_only(const struct backup_source *source, uint64_t layer_id, uint64_t time,
                     struct source_snapshot *out);
/* Returns CAIRN_SNAPSHOT_LOST unless all of these snapshots that have a name still exist. */
int source_check_snapshots(const struct backup_source *source,
                           const struct source_snapshot *snapshots, size_t count);
/* Ignores errors, and accepts a snapshot without a name. `status` is the result of the last call to
 * the cluster. If that had no answer, this one waits only for a short time. */
void source_remove_snapshot(const struct backup_source *source,
                            const struct source_snapshot *snapshot, int status);

/* Lists the catalog, without measuring. The caller frees *out. */
int source_list(const struct backup_source *source, struct cairn_history_report **out);
/* Gets the last report of this directory, without its texts. out->time is 0 if there is none. */
int source_find_record(const struct backup_source *source, struct backup_record *out);
/* Tells the cluster that the state at this commit time can be restored from the directory.
 * `troubles` has flags of enum backup_trouble, and `cause` is NULL or the error behind them. */
int source_report(const struct backup_source *source, uint64_t time, uint32_t troubles,
                  const struct err *cause);
/* The same, if no key has changed from `time` up to the commit time `until`, which may be 0. */
int source_report_until(const struct backup_source *source, uint64_t time, uint64_t until,
                        uint32_t troubles, const struct err *cause);
/* For a cluster that has just been restored or promoted from this directory: makes `cairn health`
 * ask for a backup, until one reports. Ignores errors. */
void source_expect_backup(struct ctl *ctl, const char *directory);

/* Sets `err` to a status of the cluster and the details of the last error, unless it is 0. Returns
 * the status. */
int source_describe_error(const struct backup_source *source, int status, struct err *err);

#endif
