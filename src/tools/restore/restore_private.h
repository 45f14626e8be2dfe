/* What the files of `cairn restore` share. ctl_restore.c describes the whole. Unless its comment says
 * otherwise, a function returns 0, or prints an error and returns the exit code. */
#ifndef TOOLS_RESTORE_PRIVATE_H
#define TOOLS_RESTORE_PRIVATE_H

#include "base/hashtab.h"
#include "client/history/sqlite_files.h"
#include "tools/backup/backup_fences.h"
#include "tools/backup/backup_links.h"
#include "tools/cli/ctl.h"
#include "tools/cli/ctl_progress.h"
#include "tools/history/old_rows.h"
#include "tools/history/way_back.h"
#include "tools/index/index_duplicates.h"
#include "tools/restore/ctl_restore_users.h"
#include "tools/transfer/ctl_load.h"

/* What the cluster has of a saved file with hard links. Inode numbers are 0 if there is none. */
struct restore_file {
    uint32_t wanted; /* its names that are restored */
    /* The first inode that those names refer to now, and how many of them do; and the same for its
     * other saved names. */
    struct restore_inode {
        uint64_t number;
        uint32_t names;
    } inside, outside;
    bool is_placed;    /* `target` is decided, and has its content */
    bool is_rewritten; /* that was written into an existing inode */
    uint64_t target;   /* the existing inode that its names get; 0: a new one */
};

/* A scan of the keys that the restore may replace. It is empty without --merge. */
struct restore_scan {
    struct cairn_scan *scan;
    struct cairn_entry entry;
    bool has_entry;
};

/* A saved key or linked inode, ready to be compared and written. */
struct restore_source {
    struct backup_walk *walk; /* it stands at the record */
    struct layer_record record;
    struct buf value;  /* empty if the value is large */
    struct buf xattrs; /* its packed list */
};

/* What the backup and the cluster have of a name that may be an SQLite database. */
struct restore_database {
    struct restore_file_state {
        bool exists, is_link;
        uint32_t number; /* of its extended attributes and its lock */
        uint64_t inode;  /* of a hard link */
        uint64_t size, mtime_us;
    } saved[SQLITE_FILES], present[SQLITE_FILES];
    bool has_header; /* one of these files is known to begin as SQLite's do */
};

struct restore {
    struct ctl *ctl;
    struct backup_set set;
    const struct backup_layer *backup; /* set.layers[last] */
    size_t last;
    struct span prefix; /* or the key of --key */
    bool is_one_key, is_merge, is_missing_only, is_exact, is_dry_run;
    struct span into;     /* replaces the prefix; empty without --into */
    bool is_same_cluster; /* the backup was taken from the cluster that it is restored into */
    struct backup_walk walk;
    struct backup_links links;
    struct restore_users users;
    struct buf saved_users; /* the backup's, or those of an earlier one if it has lost them */
    bool adds_users;        /* it adds them, or names those that --users would add */
    struct fences fences;       /* of the backup and of the cluster */
    struct restore_file *files; /* one for each of links.files */
    struct hashtab kept_inodes; /* the existing inodes that are taken, or must not change */
    struct buf obstacles;       /* see restore_survey.c */
    struct hashtab databases;   /* by the hash of the name; see restore_databases.c */
    struct guarded_database *unfinished; /* those that are being written */
    uint64_t matches;                    /* the saved keys that are wanted */
    uint64_t surplus;                    /* the present keys that the backup lacks */
    bool is_prefix_a_key;
    bool is_recorded; /* the cluster knows that it is unfinished */
    bool is_fresh; /* the cluster knows of no unfinished restore that may have written its keys */
    struct index_check indexes;
    struct old_rows old_rows;
    struct buf definitions; /* see restore_tables.c */
    struct load load;
    struct way_back way_back; /* of --exact */
    bool has_written;         /* a key may have changed */
    json_t *changes; /* of a dry run with JSON output */
    struct progress progress;
    uint64_t seen, expired, conflicts;
    uint64_t unsent;  /* keys that count as restored, although the loader has not stored them */
    uint64_t changed; /* keys that are written or deleted, or would be in a dry run */
    uint64_t deleted;
    uint64_t damaged; /* keys left out by --skip-damaged */
};

/* --- ctl_restore.c */

bool restore_is_whole(const struct restore *restore);
/* Whether the restore adds to the living cluster that was backed up. */
bool restore_is_at_home(const struct restore *restore);
/* Returns the prefix of the keys that it writes. */
struct span restore_target(const struct restore *restore);

/* --- restore_access.c, in the order of use */

/* Call it before the first request. */
int restore_access_resume(struct restore *restore);
/* Call it after the survey. It refuses a restore that would expose keys, and writes nothing. */
int restore_access_check(struct restore *restore);
/* Writes nothing either, but may replace the command's handle. */
int restore_access_prepare(struct restore *restore);
/* Call it before any key is written. */
int restore_access_close(struct restore *restore);
/* It may lock out the caller, so no request may follow. */
int restore_access_finish(struct restore *restore);

/* --- restore_choose.c */

int restore_list(const struct ctl *ctl, const struct backup_set *set);
/* Chooses the newest backup, or the one that --at names. *out is an index into set->layers. */
int restore_choose(const struct ctl *ctl, const struct backup_set *set, size_t *out);

/* --- restore_read.c */

/* Verifies the backup, unless --skip-damaged is given, and opens restore->links and ->walk. */
int restore_open_backup(struct restore *restore);
/* `walk` stands at the record. */
typedef int restore_visit_fn(struct restore *restore, struct backup_walk *walk,
                             struct layer_record *record, void *arg);
/* Visits all records in key order, until a visit fails or a signal arrives. The final pass uses up
 * restore->walk. */
int restore_each_record(struct restore *restore, bool is_final, restore_visit_fn *visit, void *arg);
/* Handles a value that cannot be read. Returns 0 if the restore continues with the other keys. */
int restore_note_damage(struct restore *restore, const struct layer_record *record, int code,
                        const struct err *err);
/* The function of a load_reader whose argument is a walk. */
int restore_read_part(void *walk, uint64_t offset, void *out, size_t size);
/* Names what damage to the keys has cost. Fails if anything was lost or left out. */
int restore_report_damage(const struct restore *restore);

/* --- restore_settings.c */

/* Reads the fences of the backup and of the cluster. */
int restore_read_fences(struct restore *restore);
int restore_raise_versions(struct restore *restore);
/* Restores the settings, the fences and the keys. */
int restore_all(struct restore *restore);
void restore_warn_of_history(const struct restore *restore);

/* --- restore_survey.c */

bool restore_is_wanted(const struct restore *restore, struct span key);
/* Returns the key under which a key with the prefix is restored. It may borrow from `room`. */
struct span restore_map_key(const struct restore *restore, struct span key,
                            uint8_t room[CAIRN_KEY_BYTES_MAX]);
/* Returns NULL if the backup lacks the inode of this hard link. */
struct restore_file *restore_find_file(const struct restore *restore,
                                       const struct cairn_meta *link);
/* Compares the names in the backup with those in the cluster. It writes nothing. */
int restore_survey(struct restore *restore);
/* Keeps the key `name` + `suffix` from being restored. `remark` is a constant that says why. */
void restore_add_obstacle(struct restore *restore, struct span name, struct span suffix,
                          const char *remark);
/* Returns why the key cannot be restored, or NULL if it can. */
const char *restore_find_obstacle(const struct restore *restore, struct span key);
/* Reports each obstacle as a conflict, but only one file of a database. */
void restore_report_obstacles(struct restore *restore);

/* --- restore_databases.c */

void restore_note_file(struct restore_file_state *state, const struct cairn_meta *meta);
/* Notes a saved file, at which `walk` stands. For a hard link, it moves the walk of the links. */
int restore_note_saved(struct restore *restore, struct backup_walk *walk,
                       const struct layer_record *record, enum sqlite_file file,
                       struct restore_database *database);
/* Adds obstacles for the files of a database that the restore would damage. */
int restore_judge_database(struct restore *restore, struct span name,
                           struct restore_database *database);
/* The same if the restore has only the other files of `name`. */
int restore_judge_lone_log(struct restore *restore, struct span name,
                           struct restore_database *database);
/* Call it before a key is written. Sets *remark if its database has been used since it was judged.
 * The key must then stay as it is. */
int restore_enter_database(struct restore *restore, struct span key, const char **remark);
/* The same before a key is deleted. If it sets *is_database, delete the key before the next call. */
int restore_check_deletion(struct restore *restore, struct span key, bool *is_database,
                           const char **remark);
/* Stores the databases whose files all sort before `key`, or all if it is NULL. It reports a conflict
 * for each that a program has used meanwhile. */
int restore_leave_databases(struct restore *restore, const struct span *key);
void restore_free_databases(struct restore *restore);

/* --- restore_tables.c */

/* Call it for each saved record, while `walk` stands at it. */
void restore_note_definition(struct restore *restore, struct backup_walk *walk,
                             const struct layer_record *record);
/* Call it at the end of the survey. */
void restore_warn_of_tables(struct restore *restore);

/* --- restore_compare.c */

/* Opens the scan at its first entry. `snapshot` may be NULL. Close it even after an error. */
int restore_scan_open(struct restore *restore, bool has_values,
                      const struct cairn_snapshot *snapshot, struct restore_scan *scan);
int restore_scan_next(struct restore *restore, struct restore_scan *scan);
void restore_scan_close(struct restore_scan *scan);
/* Returns whether any key of the cluster has the prefix, or a status. */
int restore_has_keys(struct restore *restore, struct span prefix);
/* Reads a record as it is stored. out->status is not 0 if it is absent, or may not be read. */
int restore_get(struct restore *restore, enum cairn_verb verb, struct span key,
                struct cairn_result *out);
bool restore_is_lock(const struct cairn_result *there);
bool restore_has_expired(const struct cairn_attributes *attributes);
uint64_t restore_mtime_us(const struct cairn_meta *meta);
/* Whether a stored record has the source's value, attributes and extended attributes. One that
 * cannot be read differs. */
bool restore_is_same(struct restore *restore, const struct restore_source *source,
                     const struct cairn_result *there);

/* --- restore_keys.c */

int restore_keys(struct restore *restore);

/* --- restore_exact.c */

int restore_exact_check_options(const struct restore *restore);
/* Call it after the survey. It refuses what would not give the backup's state. */
int restore_exact_check(struct restore *restore);
int restore_exact_delete(struct restore *restore);

/* --- restore_report.c */

/* Call it before a key is written or deleted. A dry run lists the key, with the remark. */
void restore_report_change(struct restore *restore, const char *action, struct span key,
                           const char *remark);
/* Call it before a write that does not count as a key's. */
void restore_report_write(struct restore *restore);
void restore_report_conflict(struct restore *restore, struct span key, const char *remark);
/* Names a key that --missing replaces although it exists. */
void restore_report_unreadable(struct restore *restore, struct span key);
/* Says how many keys a finished merge has changed and left. */
void restore_report_merge(const struct restore *restore);

#endif
