/* What follows a commit whose condition has failed, as a pure function. merge_changes.c gathers the
 * facts and takes the step. */
#ifndef FUSE_MERGE_STEP_H
#define FUSE_MERGE_STEP_H

#include "data.h"

/* What has the file's name, after forwarding notes were followed. */
enum merge_found { FOUND_SAME_FILE, FOUND_OTHER_FILE, FOUND_NOTHING };

/* How that version's bytes compare with the base of the changes. */
enum merge_bytes { BYTES_DIFFER, BYTES_EQUAL, BYTES_UNKNOWN };

struct merge_facts {
    /* The open file */
    enum data_change kind;
    enum data_creation creation;
    bool has_appends;  /* alone, or among other changes */
    bool has_appender; /* that still has it open */
    bool has_origin;   /* draft.h */
    bool has_chunks;
    bool is_blank; /* task.h */
    bool is_empty_replacement;
    bool has_joined, is_dropping, is_overdue, is_in_doubt; /* data.h */
    bool has_lost_lock;
    bool has_left_name; /* by a rename or a link, so it has none to return to */
    /* The record */
    enum merge_found found;
    enum merge_bytes bytes;
    bool is_seen_version;
    bool is_special;     /* not a regular file */
    bool denies_creator; /* op/creator.c */
    bool denies_opener;  /* opener.c */
};

enum merge_step {
    MERGE_SEND,          /* the same changes, over that version */
    MERGE_REBASE,        /* copy the appends or locked ranges to it; other edits are saved */
    MERGE_COMPARE,       /* fetch its chunks, to learn whether it is the base */
    MERGE_TAKE_APPENDS,  /* add what it has gained to the draft */
    MERGE_RECOGNIZE,     /* the new file was stored after all; decide again */
    MERGE_FOLLOW,        /* continue in the other file, and decide again */
    MERGE_YIELD,         /* the blank file becomes the other one */
    MERGE_CREATE,        /* again, if its writer may */
    MERGE_DROP_EMPTY,    /* forget the truncation */
    MERGE_KEEP_LOCAL,    /* as if it had been deleted just after this commit */
    MERGE_SET_IN_MEMORY, /* the attributes, as those of an unlinked file on a disk */
    MERGE_FAIL_EXISTS,   /* EEXIST for the waiting open */
    MERGE_LOSE_NAME,     /* EEXIST, and the new file is saved */
    MERGE_DENY,          /* EACCES, and the new file is saved */
    MERGE_REFUSE,        /* ESTALE, and the changes are saved */
};

enum merge_step merge_next_step(const struct merge_facts *facts);

#endif
