/* One record of an undo. */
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

/* A change that is not to be undone. */
struct undo_change {
    struct cairn_commit commit; /* zero if unknown */
    const char *user, *claim;
};

/* The last rename that has brought a file in from an outside key. */
struct undo_arrival {
    struct undo_record *from; /* NULL if the user may not read it */
    uint64_t time;            /* 0: there was none */
};

/* One stored record that the undo may write, or needs to know. */
struct undo_record {
    struct span key;
    struct undo_record *same_hash;
    struct undo_record *group; /* union-find: records that are undone together or not at all */
    enum undo_role role;

    /* What the log says. */
    bool is_selected;      /* it has changes that are to be undone */
    bool is_outside;       /* it is known only as the other key of a rename */
    bool is_excluded;      /* it is outside because a rule excludes it */
    bool is_needed;        /* restore it if it is gone, because a restored record needs it */
    bool is_deleted;       /* the last selected change has deleted it */
    bool is_purged;        /* the value that the first selected change replaced has been purged */
    bool is_created;       /* the first selected change has created it */
    bool has_conflict;     /* another change follows the first selected one */
    bool is_touched;       /* of a marker: others have changed only its attributes */
    bool is_moved_out;     /* another author has renamed its file to an outside key */
    bool needs_journal;    /* its own log must still be read */
    uint64_t own_until;    /* for a transaction or an outside key: the last selected commit time */
    uint64_t own_version;  /* the version that the last selected change has left, or 0 */
    uint64_t own_us;       /* for an outside key: the date of that change */
    bool may_be_temporary; /* for an outside key: it stays deleted if it was absent at `to` */
    uint64_t moved_time;   /* for an outside key: the commit time of its first rename */
    struct span moved_to;  /* for an outside key: where its first rename took the file */
    struct undo_record *moved_on_to; /* likewise, the last inside key of later renames; or NULL */
    /* For an outside key: the receipt of the undo that is being undone (undo_receipt.c). It has
     * created or deleted the key, whose record is also that of `twin` at twin_time. */
    bool has_receipt;
    struct span twin;
    uint64_t twin_time, receipt_mtime_or_inode;
    uint32_t receipt_flags;
    uint64_t left_time, left_size; /* of the last selected change; the size may be UINT64_MAX */
    bool has_lasting_conflict;     /* it has a conflict even if it is as that change left it */
    /* The commit time of the only change by others so far, if that has changed just attributes. */
    uint64_t attributes_time;
    /* The same, once a selected change has followed. That is a lasting conflict, unless it was the
     * file's first lock. `before_lock` is a hash of the metadata before it. */
    uint64_t lock_time, before_lock;
    bool is_left_again;       /* others have changed it, but it is as that change left it */
    uint32_t changed_attempt; /* it has changed during this attempt, counted from 1; or 0 */
    bool is_busy;             /* it keeps changing, and the undo has stopped waiting for it */
    bool is_watched;          /* a log has shown whether keys were created below its name */
    bool may_be_directory;    /* some were */
    struct undo_change other; /* the latest change by others */
    struct undo_change moved; /* of a marker: the last rename of its directory by others */
    /* Of a needed marker that did not exist: what undo_implicit.c knows of its directory. */
    struct undo_directory *directory;
    struct span witness; /* likewise: a present key below it, or empty */
    bool is_guarded;     /* of a marker: undo_guard_directories has seen it */
    /* Where its present file was before the selected renames; NULL: at this key. A transaction can
     * rename several files, so the value from before the commit at origin_time is kept too. */
    struct undo_record *origin, *earlier_origin;
    uint64_t origin_time;
    struct undo_arrival arrival, earlier_arrival; /* of an inside key's file, likewise */
    struct span linked_inode; /* the inode into which a first hard link has moved its file */

    /* The state to restore is that of the key `source` at `time`. Time 0 is the read snapshot. */
    struct span source;
    uint64_t time;
    uint64_t needed_time; /* when the record that needs this one had its restored state */
    bool is_as_needed;    /* `time` is that time, not the one before its selected changes */
    bool is_read;
    bool lacks_history;     /* of an outside key: its own past cannot be read */
    bool is_target;         /* the old or current state of some record refers to it */
    bool is_hidden;         /* the user may not read it */
    bool is_current_target; /* the current state of some record refers to it */
    /* Of an internal record: nothing proves yet that its number has meant the same file ever since
     * `same_since`. Its log may still prove that. */
    bool may_be_reused, is_recreated;
    uint64_t same_since;
    /* Its old state can return only under a new number: it is out of reach, or may be reused. */
    bool is_detached;
    bool lacks_past_name; /* of an internal record: no known key referred to it at `time` */
    bool is_searched;     /* the past has been searched for such a key */
    bool is_native;       /* of an inode: its file was at a key of the plan before it got links */
    bool is_foreign;      /* of an inode: its log shows that its file was at another key */
    /* Of an inode: more keys outside the plan refer to it than at the undo's time. */
    bool has_new_outside_link;
    int64_t links_gained; /* of an inode: the links that selected changes have added */
    bool has_old, has_current;
    struct cairn_meta old, current;
    struct undo_record *old_target, *current_target; /* the inode or attribute list referred to */
    struct undo_record *counter;                     /* of an inode: the record of its link count */
    struct undo_record *referrer; /* of an internal record: a record that refers to it */
    uint64_t links;               /* of a link count: the present value, and then the new one */

    /* The plan. */
    bool is_same_value;
    bool has_origin_value; /* of an outside key or a large value: it has its origin's old value */
    size_t reference_size; /* with has_origin_value, of a large value; otherwise 0 */
    bool is_returned_to;   /* the file of an outside key returns to it */
    bool is_discarded;     /* of an outside key: it is deleted because of its receipt */
    bool is_kept;          /* of an outside key: undoing its rename would lose its present state */
    bool is_lock;
    bool is_ahead;       /* a sequence that has advanced; it stays as it is */
    bool keeps_number;   /* its file keeps a number that its old state lacks; see undo_record.c */
    bool moves_lock;     /* its file stays or returns, but without its number */
    bool can_replace;    /* the nodes can remove its mode and owner */
    bool has_rival_file; /* of an absent marker: a new file has its name */
    bool is_obstructed;  /* of a file that returns: a new directory has its name */
    enum cairn_conflict_cause cause;
    enum undo_write chosen;      /* the write if there were no conflict */
    bool is_conflict;            /* it is reported as one */
    struct undo_record *blocker; /* of a group's root: the member with the latest conflict */
    bool is_wanted;              /* of a group's root: some member would be written */
    bool has_keys;               /* of a marker: keys remain below it */
    bool is_committed;           /* of a group's root */
    bool is_renumbered;          /* a copy of an inode or attribute list under a new number */
    bool is_reported;            /* of an internal record: a key stands for it in the report */
    uint32_t references;    /* of an internal record: how many records refer to it after the undo */
    uint32_t leaving_links; /* of an inode: its links that the chosen writes remove */
    bool keeps_link;        /* of an inode: a key of the plan refers to it after those writes */
    int64_t reference_change; /* of an internal record: references added minus those removed */
    enum undo_write write;
    enum cairn_log_kind action; /* as reported; 0 if it is not */
    struct undo_copy *copy;
    struct undo_guard *guard;        /* a list */
    struct undo_record *donor;       /* the deleted key whose large value moves back to this one */
    struct undo_record *replacement; /* of a detached inode: its copy */
};

/* Copies bytes and appends a NUL. Returns NULL if out of memory. */
char *undo_dup(struct arena *arena, struct span bytes);
struct undo_record *undo_root(struct undo_record *record);
void undo_join(struct undo_record *a, struct undo_record *b);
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
/* Whether restoring the record removes a mode or an owner, which needs core_load_replace. */
bool undo_removes_rights(const struct undo_record *record);
/* Returns the attributes of the put that restores the record. */
struct cairn_attributes undo_attributes(const struct undo_record *record);
/* Whether the record's current attributes differ from those, with or without the times. */
bool undo_attributes_differ(const struct undo_record *record, bool with_times);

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
    return !record->has_current || (record->role == UNDO_XATTRS && record->current.size == 0);
}

/* Returns the inode or attribute list that the record refers to after the undo. */
static inline struct undo_record *undo_final_target(const struct undo_record *record)
{
    return record->write == UNDO_NOTHING  ? record->current_target
           : record->write == UNDO_DELETE ? NULL
                                          : record->old_target;
}

static inline bool undo_is_restorable(const struct undo_record *record)
{
    return record->is_selected || record->is_needed;
}

/* Whether the undo creates the key again. */
static inline bool undo_returns(const struct undo_record *record)
{
    return record->role == UNDO_KEY && record->write == UNDO_PUT && !record->has_current;
}

/* Whether a receipt can name the key. */
static inline bool undo_fits_receipt(struct span key)
{
    return key.size + key_is_directory(key) <= LIMIT_KEY_BYTES;
}

#endif
