/* What the files of undo share. undo.c describes the whole. */
#ifndef CLIENT_UNDO_PRIVATE_H
#define CLIENT_UNDO_PRIVATE_H

#include "client/core_private.h"
#include "client/large/content.h"
#include "client/large/upload.h"
#include "client/history/undo.h"
#include "client/history/undo_digest.h"
#include "client/large/value_compare.h"

enum {
    UNDO_WAITS = 1, /* a step has started a request, whose callback calls undo_resume */
    UNDO_STALE = 2, /* a record is no longer as it was read, so the plan must be made again */
    UNDO_ATTEMPTS_MAX = 24,
    UNDO_BATCH_RECORDS = 256,
    UNDO_BATCH_BYTES = 8 << 20,
    UNDO_RECORDS_MAX = 1 << 21,
};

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

/* Further conditions of a record's write: that its SQLite database is still unused, or its directory
 * still in place. A condition on a key that the undo writes is not sent. */
struct undo_guard {
    struct cairn_check checks[4];
    size_t count, sent;
    struct undo_guard *next;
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

/* A large value that has been copied to a temporary key. It outlives a plan. */
struct undo_copy {
    struct undo_copy *next;
    struct span source, owner; /* the value's old and future keys */
    uint64_t version;          /* of the source */
    struct upload *upload;
};

/* A receipt that the log of the undone transaction has shown. */
struct undo_receipt {
    struct undo_receipt *next;
    struct span key, other_key;
    uint64_t date_us;
};

/* The records of one attempt. */
struct undo_plan {
    struct arena arena;
    struct hashtab by_key;
    struct undo_record **records;
    size_t count, capacity;
    bool has_searched_links;
    bool has_busy_record;
    bool has_new_conflicts; /* on_conflict must be applied again */
    bool may_skip_keys;     /* excluded keys may keep a directory, or be in the way of a file */
    struct undo_receipt *receipts;  /* those that are still to be read */
    struct span anchor;             /* a key with history, from which receipts take their names */
    struct span empty_directory;    /* undo_obstacle.c has found no key with this prefix */
    struct undo_sample *sample;     /* of undo_implicit.c */
    struct undo_database *database; /* the one that undo_databases.c is judging */
};

enum undo_stage {
    UNDO_GATHERING,
    UNDO_JUDGING,
    UNDO_RESOLVING,
    UNDO_PREPARING,
    UNDO_COMMITTING,
    UNDO_CLEANING,
};

struct undo {
    struct list node; /* in core->undos */
    struct core *core;
    struct cairn_undo_options options; /* its pointers are to `arena` */
    struct undo_digest *digest;        /* the caller's; may be NULL */
    cairn_undo_done done;
    void *arg;
    struct arena arena;
    uint32_t attempts;
    uint64_t began_us;
    uint64_t attempt_times[UNDO_ATTEMPTS_MAX]; /* the commit time at which each attempt began */
    bool is_impatient;                         /* busy records count as conflicts */

    enum undo_stage stage;
    size_t step; /* within the stage */
    int phase;   /* within the step; 0 at its start */
    size_t at;   /* the step's position in plan.records; 0 at its start */
    int error;   /* what a callback has found; an error or UNDO_STALE */
    int ending;  /* the status to report after the cleanup */
    char ending_text[sizeof((struct core *)0)->last_error];
    struct undo_plan plan;
    bool is_planned; /* the records' actions are final */

    /* What is in flight or open. */
    uint64_t snapshot, request;
    struct core_log *log;
    bool has_entries;        /* some log has returned an entry */
    bool reads_others_share; /* the entry is being noted as others' change (undo_journal.c) */
    enum undo_role role;     /* of the records that are being read */
    struct core_scan *scan;
    uint64_t search_time;               /* at which names are searched; 0: the read snapshot */
    struct cairn_history_report *rules; /* NULL until undo_fetch_rules has completed */
    struct core_txn *txn;
    struct value_compare *compare;
    struct core_content *content;
    struct undo_record *batch[UNDO_BATCH_RECORDS];
    size_t batch_count, batch_at;
    struct cairn_result results[2 * UNDO_BATCH_RECORDS];
    size_t result_count;

    struct undo_copy *copies;
    struct hashtab copies_by_source;
    size_t discarding; /* deletes of copies in flight */

    /* Positions in plan.records, which then begins with the records that are written. */
    size_t write_count, part_begin, part_end, batch_end;
    uint64_t item_bytes; /* an upper bound for all writes together */
    bool has_new_numbers;
    bool is_split;
    bool has_small_parts; /* each must fit in one frame */
    bool awaits_load;
    uint64_t receipt_base; /* random, for the keys of the part's receipts; 0: it has none */
    int items_added;       /* of the current record, while the load waits before its next one */
    uint64_t done_bytes, total_bytes;

    struct cairn_commit *commits;
    size_t commit_count, commit_capacity;
    struct cairn_undo_item *earlier; /* what earlier plans have committed; keys are in `arena` */
    size_t earlier_count, earlier_capacity;
};

/* --- undo.c */

/* Continues the current step. It may free the undo. */
void undo_resume(void *undo);
/* The same as the callback of a fetch, whose error the next try repeats. */
void undo_fetched(void *undo, int status);
/* Opens undo->scan unless it is open: at a commit time, or (0) in the read snapshot. `options` gives
 * the limit and the parts of an entry to return. */
int undo_open_scan(struct undo *undo, struct span prefix, uint64_t time,
                   struct cairn_scan_options options);
/* Asks for the next page of undo->scan, and returns UNDO_WAITS or an error. */
int undo_fetch_scan(struct undo *undo);
/* Sends the requests and returns UNDO_WAITS or an error. The step continues with undo->results. */
int undo_ask(struct undo *undo, const struct cairn_request *requests, size_t count);
void undo_free_results(struct undo *undo);
/* Returns 0 if undo->rules is set. Otherwise it asks for them, and returns UNDO_WAITS or an error. */
int undo_fetch_rules(struct undo *undo);
/* Returns a read of a record as it is stored, at a commit time or (0) in the read snapshot. It
 * points to `snapshot`. */
struct cairn_request undo_get(const struct undo *undo, enum cairn_verb verb, struct span key,
                              uint64_t time, struct cairn_snapshot *snapshot);
enum { KEY_TEXT_BYTES = 160 };
/* Returns `text`, with the key in printable form. */
const char *undo_key_text(struct span key, char text[KEY_TEXT_BYTES]);
/* Sets the handle's error to name the key, and returns `status`. */
int undo_fail(struct undo *undo, int status, struct span key);
void undo_advance(struct undo *undo, uint64_t bytes);

/* Whether only some changes are undone, so that others can conflict with them. */
static inline bool undo_is_selective(const struct undo *undo)
{
    return undo->options.by || undo->options.commit.time != 0;
}

/* Returns the commit time after which the selected changes lie. */
static inline uint64_t undo_start(const struct undo *undo)
{
    return undo->options.to ? undo->options.to : undo->options.commit.time - 1;
}

static inline bool undo_is_in_scope(const struct undo *undo, struct span key)
{
    const struct cairn_undo_options *options = &undo->options;
    return options->key_size > 0
               ? span_equal(key, span_of(options->key, options->key_size))
               : span_has_prefix(key, span_of(options->prefix, options->prefix_size));
}

/* --- undo_record.c */

void undo_plan_fini(struct undo_plan *plan);
struct undo_record *undo_find(const struct undo *undo, struct span key);
/* Finds or creates the record. Returns 0, ERR_NO_MEMORY or ERR_LIMIT. */
int undo_add(struct undo *undo, struct span key, struct undo_record **out);
/* Copies bytes and appends a NUL. Returns NULL if out of memory. */
char *undo_dup(struct arena *arena, struct span bytes);
struct undo_record *undo_root(struct undo_record *record);
void undo_join(struct undo_record *a, struct undo_record *b);
/* Returns the key of the directory that contains the key or marker. It is empty at the top. */
struct span undo_parent(struct span key);
void undo_sort_by_key(struct undo_plan *plan);
bool undo_is_marker(const struct undo_record *record);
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

/* Whether the restored value is too large to be sent in the transaction, and no key has it. */
static inline bool undo_is_copied(const struct undo *undo, const struct undo_record *record)
{
    return record->write == UNDO_PUT && record->old.attributes.form == CAIRN_LARGE &&
           record->old.size > undo->core->whole_bytes && !record->donor;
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

/* Returns the time of the record's `old`. A record that only refers to a changed one is read for
 * its ticket and for the report. */
static inline uint64_t undo_old_time(const struct undo *undo, const struct undo_record *record)
{
    if (undo_is_restorable(record) || record->role != UNDO_KEY) {
        return record->time;
    }
    return undo_start(undo);
}

/* --- The steps. Each returns 0 when it is complete, UNDO_WAITS, UNDO_STALE or an error. */

int undo_read_journal(struct undo *undo);      /* undo_journal.c */
int undo_read_receipts(struct undo *undo);     /* undo_receipt.c */
int undo_read_records(struct undo *undo);      /* undo_read.c */
int undo_trace_inodes(struct undo *undo);      /* undo_only_copy.c */
int undo_trace_directories(struct undo *undo); /* undo_directories.c */
int undo_trace_implicit(struct undo *undo);    /* undo_implicit.c */
int undo_compare(struct undo *undo);           /* undo_compare.c */
int undo_find_new_links(struct undo *undo);    /* undo_outside.c */
int undo_judge(struct undo *undo);             /* undo_plan.c */
int undo_check_databases(struct undo *undo);   /* undo_databases.c */
int undo_apply_conflicts(struct undo *undo);   /* undo_plan.c */
int undo_keep_markers(struct undo *undo);      /* undo_plan.c */
int undo_find_obstacles(struct undo *undo);    /* undo_obstacle.c */
int undo_complete_plan(struct undo *undo);     /* undo_plan.c */
int undo_check_digest(struct undo *undo);      /* undo_report.c */
int undo_guard_directories(struct undo *undo); /* undo_directories.c */
int undo_measure(struct undo *undo);           /* undo_commit.c */
int undo_check_locks(struct undo *undo);       /* undo_locks.c */
int undo_check_grants(struct undo *undo);      /* undo_grants.c */
int undo_copy_values(struct undo *undo);       /* undo_copy.c */
int undo_commit(struct undo *undo);            /* undo_commit.c */
int undo_drop_copies(struct undo *undo);       /* undo_copy.c */

/* Parts of steps, with the same results. undo_read_own_journals uses undo->at. */
int undo_read_own_journals(struct undo *undo);
int undo_read_shared_journal(struct undo *undo);
typedef int undo_note_fn(struct undo *undo, const struct cairn_log_entry *entry);
/* Whether the entry that undo->log has returned last is of a change that is to be undone. */
bool undo_selects(const struct undo *undo, const struct cairn_log_entry *entry);
/* Passes the entries of a raw log to `note`. Call it again with the same arguments after a wait. */
int undo_read_raw_journal(struct undo *undo, struct cairn_log_options options, undo_note_fn *note);
/* Sends two reads for each record in the batch: one of its current state, and one of the key and
 * time that `past` chooses. */
typedef struct span undo_past_fn(const struct undo *undo, const struct undo_record *record,
                                 uint64_t *time);
int undo_ask_batch(struct undo *undo, enum cairn_verb verb, undo_past_fn *past);
undo_past_fn undo_old_source;
/* Finds out whether a key has the prefix: at a commit time, or (0) in the read snapshot. */
int undo_find_key(struct undo *undo, struct span prefix, uint64_t time, bool omits_deleted,
                  bool *is_found);
/* Returns whether a search for names is due. undo_search_names then makes it, and uses undo->at. */
bool undo_choose_search(struct undo *undo);
int undo_search_names(struct undo *undo);
/* Checks that a later read of the record's source has found the version that was planned. */
int undo_check_source(struct undo *undo, const struct undo_record *record,
                      const struct cairn_result *result);
/* Whether a record with own_until is still as its last selected change left it. */
bool undo_is_as_left(const struct undo_record *record);

/* --- undo_reuse.c */

/* Sets may_be_reused where the records that were read do not rule it out. */
void undo_suspect_reuse(struct undo *undo);
/* Detaches the records that may be reused and that the plan's writes would change or refer to, and
 * adds the writes that move their files to new numbers. */
void undo_avoid_reused(struct undo *undo);
/* Whether the chosen writes change an attribute list, or an inode or its list. */
bool undo_would_change(const struct undo_record *internal);
/* Leaves such a record as it is. The keys that need its old state get a copy. */
void undo_preserve(struct undo_record *internal);

/* --- undo_outside.c */

/* Cancels the writes that would lose the present state of an outside key. The plan is in key
 * order. */
void undo_keep_outside(struct undo *undo);
/* Returns the key to which the undo renames the record's file, if one of the two is outside. */
const struct undo_record *undo_destination(const struct undo_record *record);

/* --- undo_only_copy.c */

/* Whether the chosen write of a key removes a file that the selected changes have not created, and
 * that is nowhere else after the undo. */
bool undo_loses_only_copy(const struct undo *undo, const struct undo_record *record);

/* --- undo_directories.c */

static inline bool undo_is_by_mount(const struct cairn_log_entry *entry)
{
    return span_has_prefix(span_of_string(entry->claim), span_of_string("uid:"));
}

/* Gives a returning key a conflict if others have renamed a directory above it. */
void undo_judge_directories(const struct undo *undo, struct undo_record *record);

/* --- undo_receipt.c */

enum { UNDO_RECEIPT_HEAD_BYTES = 22 };

/* The put of a receipt, and its rename note. They point into the struct. */
struct undo_receipt_items {
    struct cairn_request put;
    struct cairn_move move;
    uint8_t key[LIMIT_KEY_BYTES], other_key[LIMIT_KEY_BYTES];
    uint8_t value[UNDO_RECEIPT_HEAD_BYTES + LIMIT_KEY_BYTES];
};

/* Remembers the entry if it is the creation of a receipt. Returns 0 or ERR_NO_MEMORY. */
int undo_note_receipt(struct undo *undo, const struct cairn_log_entry *entry);
/* Corrects the old state of a record with a receipt, which was read from its twin. */
void undo_apply_receipt(const struct undo *undo, struct undo_record *record);
/* Whether a receipt can name the key. */
bool undo_fits_receipt(struct span key);
/* Whether an undo of this undo needs a receipt to reverse the record's write. */
bool undo_needs_receipt(const struct undo *undo, const struct undo_record *record);
/* For the record at this position in the plan. */
void undo_make_receipt(const struct undo *undo, size_t at, struct undo_receipt_items *out);
/* Deletes the next receipts of a committed part, from undo->at on. Returns whether it waits. */
bool undo_remove_receipts(struct undo *undo);

/* --- undo_obstacle.c */

/* Notes that the names above a key, and that of a marker, are directories. */
void undo_note_directories(const struct undo *undo, struct span key);

/* --- undo_report.c */

/* Remembers what the plan has committed, before it is replaced. Returns 0 or ERR_NO_MEMORY. */
int undo_keep_committed(struct undo *undo);
/* Returns NULL if out of memory. */
struct cairn_undo_report *undo_report(struct undo *undo);

#endif
