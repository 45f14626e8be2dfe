/* What a backup reports to the cluster besides its age. The catalog stores these numbers
 * (request/history/verb_history_backups.c). */
#ifndef CLUSTER_BACKUP_REPORT_H
#define CLUSTER_BACKUP_REPORT_H

/* In place of a commit time: nothing can be restored. */
enum { BACKUP_TIME_NONE = 1 };
enum { BACKUP_CAUSE_BYTES_MAX = 255 };

/* A backup reads each layer from a snapshot that is named by this prefix, 8 digits that stand for
 * the backup's directory, a hyphen, and the layer's id. */
#define BACKUP_SNAPSHOT_PREFIX "backup-"
enum { BACKUP_SNAPSHOT_ID_AT = sizeof BACKUP_SNAPSHOT_PREFIX - 1 + 9 };

/* Flags. */
enum backup_trouble {
    BACKUP_DAMAGED = 1,  /* the newest backup is damaged or lost; the time is an earlier one's */
    BACKUP_UNMERGED = 2, /* old layers cannot be merged or removed */
    /* The cluster was restored from this directory. The record lasts until any backup reports. */
    BACKUP_MISSING = 4,
    /* No backup, but a restore that has begun. It has BACKUP_TIME_NONE, and is forgotten at the end
     * of the restore. */
    BACKUP_RESTORING = 8,
    /* With BACKUP_RESTORING, from clients before 0.8.0: only the users are left. They may lock out
     * the client, so the record ends by itself when the cluster has users. */
    BACKUP_USERS_DUE = 16,
    /* The last attempt has failed. Unless the report also has BACKUP_DAMAGED, the record keeps its
     * time. */
    BACKUP_FAILED = 32,
    /* No backup directory, but a copy of one. It has no part in the age. */
    BACKUP_COPY = 64,
};

#endif
