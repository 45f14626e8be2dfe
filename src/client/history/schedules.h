/* Blocking calls for the tools: snapshots that expire, snapshot schedules, and the cluster's record
 * of its backups. All three are in the history catalog (request/history/verb_history_catalog.c).
 *
 * Each call returns 0 or an error, whose details cairn_last_error has. It is repeated until the
 * handle's timeout, and takes effect at most once.
 *
 * A *backup user* (`cairn user add NAME --backup`) may read all keys and their past, the journal,
 * the fences, the list of users, and the whole catalog. It may also create snapshots that expire,
 * remove its own, and report backups. */
#ifndef CLIENT_HISTORY_SCHEDULES_H
#define CLIENT_HISTORY_SCHEDULES_H

#include "base/bytes.h"
#include "client/cairn.h"
#include "cluster/backup_report.h"

/* --- Snapshots that expire */

/* Like cairn_history_call for CAIRN_HISTORY_SNAPSHOT_CREATE, but the cluster removes the snapshot
 * once life_us has passed. A wrong clock can delay that, but not advance it. With a life_us of 0,
 * the snapshot does not expire. Free *out with free(3); (*out)->time is the snapshot's commit time.
 * CAIRN_HISTORY_SNAPSHOT_REMOVE removes it earlier. */
int snapshot_create_expiring(struct cairn *cairn, const char *name, struct span prefix,
                             uint64_t life_us, struct cairn_history_report **out);

struct snapshot_details {
    uint64_t expires_us;  /* microseconds since 1970; 0: never */
    const char *schedule; /* the name of the schedule that took it; "": none */
};

/* --- Schedules */

struct snapshot_schedule {
    const char *name; /* like a snapshot's, but at most 47 bytes */
    const void *prefix;
    size_t prefix_size;
    uint64_t every_us;   /* whole seconds */
    uint32_t keep_count; /* 1 to 1,000 */
    /* Only in listings: */
    uint64_t last_us; /* the date of its last snapshot; 0: none yet */
    bool is_late;     /* its snapshot is overdue */
};

/* Creates or changes a schedule; for administrators. A new schedule takes its first snapshot at
 * once. Setting the same values again changes nothing. Without `is_forced`, another prefix, a lower
 * count or a shorter interval gives CAIRN_CONDITION_FAILED. */
int schedule_set(struct cairn *cairn, const struct snapshot_schedule *schedule, bool is_forced);
/* Removes a schedule; for administrators. Returns CAIRN_NOT_FOUND if there is none. */
int schedule_delete(struct cairn *cairn, const char *name, bool with_snapshots);

/* --- Backups */

enum { BACKUP_NAME_BYTES_MAX = 255 };

struct backup_record {
    const char *name, *user;
    const char *cause;    /* the error behind BACKUP_FAILED, or else BACKUP_UNMERGED; may be "" */
    uint64_t failed_us;   /* with BACKUP_FAILED: the date of the last failure */
    uint64_t time;        /* the commit time of its newest restorable backup, or BACKUP_TIME_NONE */
    uint64_t state_us;    /* the same as a date */
    uint64_t reported_us; /* the date of its last report */
    uint64_t every_us;    /* 0: it does not follow */
    uint32_t troubles;    /* enum backup_trouble */
    bool is_silent;       /* it follows, and its report is overdue */
    /* Only when it is sent: as in struct backup_check, or 0. The record's state_us is its date. */
    uint64_t unchanged_until;
};

/* Tells the cluster that a backup durably has the state at the commit time `time`. Call it after
 * every cycle, also if nothing has changed. It needs an administrator or a backup user.
 *
 * `name` identifies the backup across runs, for example "HOST:/absolute/directory". It has 1 to
 * BACKUP_NAME_BYTES_MAX bytes of any kind. A report replaces the last one of that name.
 *
 * `every_us` is the interval of a backup that follows, and 0 for a single run. One that follows is
 * *silent*, and the cluster degraded, when it has not reported for two intervals plus a margin of
 * ten intervals or five minutes, whichever is less.
 *
 * The cluster remembers 64 backups, and then forgets the oldest that does not follow. It returns
 * CAIRN_LIMIT if all of them follow. */
int backup_record_report(struct cairn *cairn, const char *name, uint64_t time, uint64_t every_us,
                         uint32_t troubles);
/* The same, with a cause of up to BACKUP_CAUSE_BYTES_MAX bytes. A timeout of 0 is the handle's. */
int backup_record_send(struct cairn *cairn, const struct backup_record *record,
                       uint32_t timeout_ms);

struct backup_check {
    /* A commit time up to which no key has changed. It is 0 if one may have. */
    uint64_t unchanged_until;
    /* With that time: a number that changes whenever a partition applies any log entry. */
    uint64_t log_mark;
};

/* Finds out whether any key has changed since the named snapshot of all keys that has this commit
 * time. It writes nothing, and needs an administrator or a backup user. */
int backup_check_unchanged(struct cairn *cairn, uint64_t time, struct backup_check *out);

/* Forgets a backup until it reports again; for administrators. Returns CAIRN_NOT_FOUND if there is
 * none. */
int backup_record_forget(struct cairn *cairn, const char *name);

/* --- Listing */

struct history_extras {
    const struct snapshot_details *snapshots;  /* one for each of report->snapshots */
    const struct snapshot_schedule *schedules; /* those that overlap the user's grants */
    size_t schedule_count;
    const struct backup_record *backups; /* only for administrators and backup users */
    size_t backup_count;
    /* For each of report->rules, the commit time up to which it was trimmed. It is 0 if the rule
     * never was, or if the listing is unmeasured. */
    const uint64_t *trimmed;
    uint64_t log_mark; /* for backup_check_unchanged */
};

/* Returns the rest of a report, which is valid as long as the report. Only a listing has schedules
 * and backups. cairn_history_rules with `is_unmeasured` is the cheapest listing. */
const struct history_extras *history_extras_of(const struct cairn_history_report *report);

#endif
