/* The planner of an undo: decides what to write, from the facts that undo/undo.c has gathered.
 *
 * Nothing in this directory sends a request or has a handle, so its rules can be tested without a
 * cluster. The caller adds the records with their facts, and then calls the functions of
 * undo_judge.c and undo_complete.c in the order in which they are declared here. Some facts are
 * costly, and are fetched between those calls, only for the writes that need them. */
#ifndef CLIENT_UNDO_PLAN_H
#define CLIENT_UNDO_PLAN_H

#include "base/file_family.h"
#include "base/hashtab.h"
#include "client/undo_plan/undo_record.h"

enum { UNDO_RECORDS_MAX = 1 << 21 };

/* The records of one attempt. */
struct undo_plan {
    struct arena arena; /* its gate serves the whole plan */
    struct hashtab by_key;
    const struct undo_record **records;
    size_t count, capacity;
    struct hashtab repositories; /* of undo_git.c */

    /* Set by the caller. */
    const struct cairn_undo_options *options;
    bool is_retry;      /* an earlier attempt has failed */
    bool may_skip_keys; /* excluded keys may keep a directory, or be in the way of a file */

    /* Set by the planner. */
    bool has_busy_record;
    bool has_new_conflicts; /* undo_apply_conflicts and the calls after it must be repeated */
    bool has_conflicts;     /* the report lists some */
    bool has_new_numbers;   /* some inode or attribute list is copied */
    /* An inode that a link needs, but whose old state is unknown; or a stranded record. */
    const struct undo_record *lost;
};

/* Whether only some changes are undone, so that others can conflict with them. */
static inline bool undo_is_selective(const struct cairn_undo_options *options)
{
    return options->by || options->commit.time != 0;
}

/* Returns the commit time after which the selected changes lie. */
static inline uint64_t undo_start(const struct cairn_undo_options *options)
{
    return options->to ? options->to : options->commit.time - 1;
}

static inline bool undo_is_in_scope(const struct cairn_undo_options *options, struct span key)
{
    return options->key_size > 0
               ? span_equal(key, span_of(options->key, options->key_size))
               : span_has_prefix(key, span_of(options->prefix, options->prefix_size));
}

/* --- undo_record.c */

void undo_plan_fini(struct undo_plan *plan);
const struct undo_record *undo_plan_find(const struct undo_plan *plan, struct span key);
/* Finds or creates the record. Returns 0, ERR_NO_MEMORY or ERR_LIMIT. */
int undo_plan_add(struct undo_plan *plan, struct span key, struct undo_record **out);
void undo_sort_by_key(struct undo_plan *plan);

/* --- undo_judge.c */

struct undo_database_facts {
    const struct undo_record *members[SQLITE_FILES]; /* the files that the undo covers, or NULL */
    bool has_header;                                 /* SQLite's, in one of its files */
    bool is_open;
    bool is_partly_undone; /* it has a changed file, or a hard link, that is not undone */
};

/* Chooses each record's write, and finds its own conflict. Sorts the plan by key. */
void undo_judge(struct undo_plan *plan);
/* For a written file of an SQLite database, which has a header or is open. */
void undo_judge_database(const struct undo_record *record, const struct undo_database_facts *facts);
/* Extends each conflict to its group, and applies on_conflict. */
void undo_apply_conflicts(struct undo_plan *plan);
/* Brings back the markers of the directories into which keys return. */
void undo_restore_markers(const struct undo_plan *plan);
/* Whether the record is a marker that would be deleted, although other keys may be below it. */
bool undo_may_hold_others(const struct undo_plan *plan, const struct undo_record *marker);
/* For such a marker, if there are. */
void undo_keep_marker(const struct undo_plan *plan, const struct undo_record *marker);
/* Gives a conflict to the keys that would be both a file and a directory, or be below one. */
void undo_judge_obstacles(struct undo_plan *plan);

/* --- undo_complete.c */

/* The source of the numbers of new internal records. */
struct undo_numbers {
    uint64_t (*choose_inode)(void *arg, struct span link);
    uint64_t (*random)(void *arg);
    void *arg;
};

/* Returns 0, an error of undo_plan_add, or ERR_NO_HISTORY with plan->lost. */
int undo_complete(struct undo_plan *plan, const struct undo_numbers *numbers);
/* Sets moves_lock where a record loses its number, and its file returns without it. Returns 0 or
 * ERR_NO_MEMORY. */
int undo_find_moved_locks(struct undo_plan *plan);

/* --- undo_reuse.c */

/* Detaches the records that may be reused and that the plan's writes would change or refer to, and
 * adds the writes that move their files to new numbers. */
void undo_avoid_reused(struct undo_plan *plan);
/* Whether the chosen writes change an attribute list, or an inode or its list. */
bool undo_would_change(const struct undo_record *record);
/* Leaves such a record as it is. The keys that need its old state get a copy. */
void undo_preserve(const struct undo_record *record);

/* --- undo_outside.c */

/* Cancels the writes that would lose the present state of an outside key. The plan is in key
 * order. */
void undo_keep_outside(struct undo_plan *plan);
/* Returns the key to which the undo renames the record's file, if one of the two is outside. */
const struct undo_record *undo_destination(const struct undo_record *record);

/* --- undo_git.c */

/* The caller passes the key of each change in the main log to one of these, oldest first. They
 * return 0 or ERR_NO_MEMORY. */
int undo_git_note_selected(struct undo_plan *plan, struct span key);
int undo_git_note_other(struct undo_plan *plan, struct span key);
/* Whether the key is a ref of a repository whose packed-refs others have changed so far. */
bool undo_git_may_be_packed(const struct undo_plan *plan, struct span key);
/* Whether the record is a ref that no write of its own key can restore. */
bool undo_git_is_stuck(const struct undo_record *record);
/* Cancels the deletes that could damage a git repository that others have changed too. */
void undo_git_keep(struct undo_plan *plan);

/* --- undo_only_copy.c */

/* Whether the chosen write of a key removes a file that the selected changes have not created, and
 * that is nowhere else after the undo. */
bool undo_loses_only_copy(const struct undo_plan *plan, const struct undo_record *record);

#endif
