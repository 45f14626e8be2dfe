/* What follows a commit whose condition has failed, as a pure function. merge_changes.c gathers the
 * facts and takes the step. */
#ifndef FUSE_MERGE_STEP_H
#define FUSE_MERGE_STEP_H

#include "data.h"
#include "fuse/inode/meta.h"

/* What the mount has found after following forwarding notes. Only a new file meets another. */
enum merge_found { FOUND_SAME_FILE, FOUND_OTHER_FILE, FOUND_NOTHING };

/* How that version's bytes compare with the base of the changes. */
enum merge_bytes { BYTES_DIFFER, BYTES_EQUAL, BYTES_UNKNOWN };

struct merge_facts {
    /* The open file */
    enum data_change kind;
    enum data_creation creation;
    bool has_appends, has_edits; /* data.h */
    bool has_chunks;
    bool is_blank;        /* task.h */
    bool is_only_emptied; /* by a pending truncation whose description has written nothing */
    bool is_dropping, is_overdue, is_in_doubt; /* data.h */
    bool has_lost_lock;
    /* The record */
    enum merge_found found;
    enum merge_bytes bytes;
    enum meta_change since_truncation; /* META_SAME if none is pending */
    bool is_overwritten;               /* by the edits, which are a rewrite then */
    bool is_seen_version;
    bool is_special;     /* not a regular file */
    bool denies_creator; /* data_may_join */
};

enum merge_step {
    MERGE_SEND,            /* the same changes, over that version */
    MERGE_REPLACE,         /* the rewrite replaces that version, and any later one */
    MERGE_REBASE,          /* copy the appends or locked ranges to it; other edits are saved */
    MERGE_COMPARE,         /* fetch its chunks, to learn whether it is the base */
    MERGE_TAKE_APPENDS,    /* keep what it has gained since the truncation */
    MERGE_GIVE_WAY,        /* forget the truncation */
    MERGE_FAIL_TRUNCATION, /* the same, with ESTALE for its descriptions */
    MERGE_RECOGNIZE,       /* the new file was stored after all; decide again */
    MERGE_JOIN,            /* the new file continues in the other one; decide again */
    MERGE_YIELD,           /* the blank file becomes the other one */
    MERGE_SET_IN_MEMORY,   /* the attributes, as those of an unlinked file on a disk */
    MERGE_FAIL_EXISTS,     /* EEXIST for the waiting open */
    MERGE_LOSE_NAME,       /* EEXIST, and the new file is saved */
    MERGE_DENY,            /* EACCES, and the new file is saved */
    MERGE_REFUSE,          /* ESTALE, and the changes are saved */
};

enum merge_step merge_next_step(const struct merge_facts *facts);

#endif
