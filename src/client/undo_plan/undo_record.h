/* One stored record that an undo may write, or needs to know: the facts about it, and the decision.
 *
 * The steps in history/ gather the facts. The planner has only const pointers to records, so it
 * cannot change them. It writes to each record's `plan`. */
#ifndef CLIENT_UNDO_RECORD_H
#define CLIENT_UNDO_RECORD_H

#include "base/check.h"
#include "base/file_id.h"
#include "base/limits.h"
#include "base/mem.h"
#include "client/cairn.h"

/* A record refers only to records of later roles, and tickets require reading in this order. */
enum undo_role { UNDO_KEY, UNDO_INODE, UNDO_XATTRS, UNDO_COUNT, UNDO_ROLES };

enum undo_write { UNDO_NOTHING, UNDO_PUT, UNDO_SETATTR, UNDO_DELETE };

/* What a record gets if it had no mode, and the undo cannot remove its present one. */
enum { UNDO_FILE_MODE = 0644, UNDO_DIRECTORY_MODE = 0755 };

/* A change that is not to be undone. */
struct undo_change {
    struct cairn_commit commit; /* zero if unknown */
    const char *user, *claim;
};

/* The last rename that has brought a file in from an outside key. */
struct undo_arrival {
    const struct undo_record *from; /* NULL if the user may not read it */
    uint64_t time;                  /* 0: there was none */
};

/* --- Facts from the log */

/* The record's *selected* changes, which are to be undone. */
struct undo_selection {
    bool is_selected;              /* it has some */
    bool is_outside;               /* it is known only as the other key of a rename */
    bool is_excluded;              /* it is outside because a rule excludes it */
    bool is_created;               /* the first of them has created it */
    bool is_purged;                /* the value that the first of them replaced has been purged */
    bool is_deleted;               /* the last of them has deleted it */
    uint64_t own_until;            /* for a transaction or an outside key: the last commit time */
    uint64_t own_us;               /* for an outside key: the date of that change */
    uint64_t own_version;          /* the version that the last of them has left, or 0 */
    uint64_t left_time, left_size; /* of the last of them; the size may be UINT64_MAX */
    struct span linked_inode;      /* the inode into which a first hard link has moved its file */
};

/* What else has happened to the record since its first selected change. */
struct undo_others {
    struct undo_change latest;
    bool has_changed;          /* another change follows that one */
    bool has_lasting_conflict; /* that counts even if it is as the selected changes left it */
    bool is_touched;           /* of a marker: others have changed only its attributes */
    bool is_moved_out;         /* another author has renamed its file to an outside key */
    bool is_packed;            /* of a git ref: others have moved it into packed-refs */
    bool is_busy;              /* it keeps changing, and the undo has stopped waiting for it */
    uint32_t changed_attempt;  /* it has changed during this attempt, counted from 1; or 0 */
    /* The commit time of the only change by others so far, if that has changed just attributes. */
    uint64_t attributes_time;
    /* The same, once a selected change has followed. That is a lasting conflict, unless it was the
     * file's first lock. `before_lock` is a hash of the metadata before it. */
    uint64_t lock_time, before_lock;
};

/* The selected renames of a key. */
struct undo_renames {
    /* Where its present file was before them; NULL: at this key. A transaction can rename several
     * files, so the value from before the commit at origin_time is kept too. */
    const struct undo_record *origin, *earlier_origin;
    uint64_t origin_time;
    struct undo_arrival arrival, earlier_arrival; /* of an inside key's file, likewise */
    bool may_have_left; /* its old file went to an outside key, or got hard links */

    /* Of an outside key: */
    uint64_t first_time;                   /* the commit time of its first rename */
    struct span moved_to;                  /* where that took the file */
    const struct undo_record *moved_on_to; /* the last inside key of later renames; or NULL */
    bool may_be_temporary;                 /* it stays deleted if it was absent at `to` */
};

/* For an outside key: the receipt of the undo that is being undone (undo_receipt.c). That has
 * created or deleted the key, whose record is also that of `twin` at twin_time. */
struct undo_receipt_facts {
    bool exists;
    uint32_t flags;
    struct span twin;
    uint64_t twin_time, mtime_or_inode;
};

/* --- Facts from the store */

/* The old state is that of `key` at `time`. Time 0 is the read snapshot. */
struct undo_source {
    struct span key;
    uint64_t time;
    uint64_t needed_time; /* when the record that needs this one had its restored state */
    bool is_needed;       /* restore it if it is gone, because a restored record needs it */
    bool is_as_needed;    /* `time` is needed_time, not the one before its selected changes */
    bool lacks_history;   /* of an outside key: its own past cannot be read */
};

struct undo_state {
    bool exists;
    struct cairn_meta meta;
    const struct undo_record *target; /* the inode or attribute list that it refers to */
};

/* The current value (undo_compare.c). */
struct undo_value {
    bool is_old;         /* it equals the old one */
    bool is_from_origin; /* of an outside key or a large value: it equals its origin's old one */
    bool is_left_again;  /* others have changed the record, but it is as it was left */
    bool is_lock;
    bool is_ahead;         /* a sequence that has advanced */
    size_t reference_size; /* with is_from_origin, of a large value; otherwise 0 */
};

/* Of an inode, an attribute list or a link count (undo_internal.c). */
struct undo_internal {
    const struct undo_record *referrer; /* a record that refers to it */
    bool is_target;                     /* the old or current state of some record does */
    bool is_current_target;             /* the current state of some record does */
    bool is_unreachable;                /* the user has no ticket for its current state */
    /* Nothing proves that its number has meant the same file ever since `same_since`. */
    bool may_be_reused;
    uint64_t same_since;
    uint64_t links; /* of a link count: its value */

    /* Of an inode: */
    const struct undo_record *counter; /* the record of its link count */
    int64_t links_gained;              /* the links that selected changes have added */
    bool is_native;                    /* its file was at a key of the plan before it got links */
    bool is_foreign;                   /* its log shows that its file was at another key */
    bool has_new_outside_link;         /* it has more links outside the plan than it had then */
};

/* The keys around it in the tree of directories. */
struct undo_tree {
    bool is_watched;          /* a log has shown whether keys were created below its name */
    bool may_be_directory;    /* some were */
    bool is_obstructed;       /* of a file that returns: a new directory has its name */
    bool has_rival_file;      /* of an absent marker: a new file has its name */
    struct undo_change moved; /* of a marker: the last rename of its directory by others */
    /* Of a needed marker that did not exist: what undo_implicit.c knows of its directory. */
    struct undo_directory *implicit;
    struct span witness; /* likewise: a present key below it, or empty */
};

/* --- The decision */

struct undo_conflict {
    bool exists;
    enum cairn_conflict_cause cause;
    struct undo_change change;
};

/* How an internal record is related to its old state (undo_reuse.c). */
enum undo_tie {
    UNDO_ATTACHED,
    UNDO_DETACHED,  /* its old state can return only under a new number */
    UNDO_UNRELATED, /* also, no record of the plan refers to it now, so it counts as absent */
};

/* Records that are undone together or not at all. */
struct undo_group {
    const struct undo_record *parent;    /* union-find; the root has the other fields */
    const struct undo_conflict *blocker; /* the latest conflict of a member */
    bool is_wanted;                      /* some member would be written */
    bool is_explained;                   /* a key that is not temporary has its own conflict */
};

/* The references of the plan's records to an internal one. */
struct undo_references {
    uint32_t leaving; /* how many the chosen writes remove */
    bool has_lasting; /* some remain after those writes */
    uint32_t count;   /* how many there are after the final writes */
    int64_t change;   /* those that the final writes add, minus those that they remove */
};

struct undo_decision {
    enum undo_write chosen; /* the write if there were no conflict */
    enum undo_write write;
    const struct undo_state *restored; /* the old state, unless it must get a new number */
    struct undo_conflict conflict;     /* its own; without one, it has the cause of its group's */
    struct undo_group group;
    enum cairn_log_kind action; /* as reported; 0 if it is not */
    bool is_conflict;           /* it is reported as one */

    bool is_returned_to; /* the file of an outside key returns to it */
    bool is_discarded;   /* of an outside key: it is deleted because of its receipt */
    bool is_kept;        /* its write is cancelled by undo_outside.c or undo_git.c */
    bool has_keys;       /* of a marker: keys remain below it */
    bool keeps_number;   /* its file keeps a number that its old state lacks; see undo_record.c */
    bool moves_lock;     /* its file stays or returns, but without its number */

    /* Of an internal record: */
    enum undo_tie tie;
    struct undo_references references;
    uint64_t links;                        /* of a link count: its new value */
    const struct undo_record *replacement; /* of a detached inode: its copy */
    bool is_renumbered;                    /* it is a copy under a new number */
    bool is_stranded;                      /* its change cannot be undone; see undo_judge.c */
    bool is_reported;                      /* a key stands for it in the report */
};

/* --- The progress of the steps, which the planner does not use */

struct undo_reading {
    bool is_done;         /* its metadata has been read */
    bool needs_journal;   /* its own log must still be read */
    const char *creator;  /* the user of its creations after same_since in that log; or NULL */
    bool is_unproven;     /* that log is unreadable, or has a creation by another author */
    bool lacks_past_name; /* of an internal record: no known key referred to its old state */
    bool is_searched;     /* the past has been searched for such a key */
    bool has_kept_name;   /* see undo_remnant.c */
};

struct undo_committing {
    struct undo_copy *copy;
    struct undo_guard *guard;        /* a list */
    const struct undo_record *donor; /* the deleted key whose large value moves back to this one */
    bool is_guarded;                 /* of a marker: undo_guard_directories has seen it */
    bool is_done;                    /* of a group's root */
};

struct undo_record {
    struct span key;
    struct undo_record *same_hash;
    enum undo_role role;

    struct undo_selection log;
    struct undo_others others;
    struct undo_renames rename;
    struct undo_receipt_facts receipt;

    bool is_hidden; /* the user may not read it */
    struct undo_source source;
    struct undo_state old, current;
    struct undo_value value;
    struct undo_internal internal;
    struct undo_tree tree;

    struct undo_decision *plan;
    struct undo_reading reading;
    struct undo_committing commit;
};

/* Copies bytes and appends a NUL. Returns NULL if out of memory. */
char *undo_dup(struct arena *arena, struct span bytes);
const struct undo_record *undo_root(const struct undo_record *record);
void undo_join(const struct undo_record *a, const struct undo_record *b);
/* Returns the key of the directory that contains the key or marker. It is empty at the top. */
struct span undo_parent(struct span key);
bool undo_is_marker(const struct undo_record *record);
/* Whether a record with own_until is still as its last selected change left it. */
bool undo_is_as_left(const struct undo_record *record);
uint64_t undo_mtime_us(const struct cairn_meta *meta);
/* Returns the number that names the file's lock and its attribute list, or 0. */
uint32_t undo_number(const struct cairn_meta *meta);
/* Whether the record's current state has a number that names only its lock, and no attributes. */
bool undo_has_bare_number(const struct undo_record *record);
/* Whether restoring `past` removes a mode or an owner, which needs core_load_replace. */
bool undo_removes_rights(const struct undo_record *record, const struct cairn_meta *past);
/* Returns the attributes of the put that restores `past`. */
struct cairn_attributes undo_attributes(const struct undo_record *record,
                                        const struct cairn_meta *past);
/* Whether restoring `past` would change the record's attributes, with or without the times. */
bool undo_attributes_differ(const struct undo_record *record, const struct cairn_meta *past,
                            bool with_times);

static inline bool undo_is_link(const struct cairn_meta *meta)
{
    return meta->attributes.form == CAIRN_NAME;
}

/* A hard link keeps its inode's number in place of the owner. */
static inline void undo_set_inode(struct cairn_meta *link, uint64_t number)
{
    link->attributes.uid = (uint32_t)(number >> 32);
    link->attributes.gid = (uint32_t)number;
}

/* A deleted file's attribute list is deleted or emptied, depending on the user's rights. */
static inline bool undo_is_gone(const struct undo_record *record)
{
    return !record->current.exists || record->plan->tie == UNDO_UNRELATED ||
           (record->role == UNDO_XATTRS && record->current.meta.size == 0);
}

static inline bool undo_is_detached(const struct undo_record *record)
{
    return record->internal.is_unreachable || record->plan->tie != UNDO_ATTACHED;
}

static inline const struct undo_record *undo_current_target(const struct undo_record *record)
{
    return record->plan->tie == UNDO_UNRELATED ? NULL : record->current.target;
}

/* Returns the inode or attribute list that the record refers to after the undo. */
static inline const struct undo_record *undo_final_target(const struct undo_record *record)
{
    return record->plan->write == UNDO_NOTHING  ? undo_current_target(record)
           : record->plan->write == UNDO_DELETE ? NULL
                                                : record->plan->restored->target;
}

static inline bool undo_is_restorable(const struct undo_record *record)
{
    return record->log.is_selected || record->source.is_needed;
}

/* Whether the undo creates the key again. */
static inline bool undo_returns(const struct undo_record *record)
{
    return record->role == UNDO_KEY && record->plan->write == UNDO_PUT && !record->current.exists;
}

/* Whether a receipt can name the key. */
static inline bool undo_fits_receipt(struct span key)
{
    return key.size + key_is_directory(key) <= LIMIT_KEY_BYTES;
}

#endif
