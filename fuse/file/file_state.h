/* The states of an open file (struct data) and of its descriptions. Anybody may read them, but they
 * change only through the events below. file_state.c has the legal combinations. */
#ifndef FUSE_FILE_STATE_H
#define FUSE_FILE_STATE_H

struct data;
struct description;

/* --- Open files */

/* Whether the bytes belong to a name. All but the first are *local*: nothing is read or stored. */
enum data_naming {
    NAMING_LINKED,
    NAMING_UNLINKING, /* its removal is in flight, and may fail; commits wait for that */
    NAMING_NONE,      /* removed, not linked yet, an old version, or this host's shared memory */
};

/* Whether the cluster has the file yet. If not: what happens if another client takes the name. */
enum data_creation {
    CREATION_DONE,
    CREATION_SHARED,    /* it continues in the other client's file */
    CREATION_EXCLUSIVE, /* its open fails (O_EXCL) */
    CREATION_TMPFILE,   /* its link fails (O_TMPFILE) */
    CREATION_PROMISED,  /* it is lost, because the call has returned already (writeback.c, W2) */
};

enum data_provenance {
    PROVENANCE_FOUND,
    PROVENANCE_CREATED, /* here, and no other client's version was loaded since */
    PROVENANCE_JOINED,  /* created here, but another client was first; lasts until a commit */
};

enum data_freshness {
    FRESHNESS_UNLOADED,
    FRESHNESS_LOADED,
    FRESHNESS_OUTDATED, /* loaded, but another version is known to exist */
};

/* Where the modification time comes from. */
enum data_mtime_source {
    MTIME_FROM_RECORD,
    MTIME_FROM_WRITE, /* changed_us, for which a prompt commit may take the nodes' time */
    MTIME_SHOWN,      /* changed_us, which a program has seen */
};

/* What becomes of the changes when the task ends. */
enum data_disposal {
    DISPOSAL_KEEP,
    DISPOSAL_DISCARD, /* they are superseded */
    DISPOSAL_SAVE,    /* they can never be stored, for drop_reason */
};

enum data_store_health {
    STORE_HEALTHY,
    STORE_STALLED, /* a put is taking longer than the mount's timeout */
    STORE_FAILING, /* the last commit has failed with store_error */
};

enum data_event {
    /* The name */
    ON_LINKED,
    ON_UNLINK_SENT,
    ON_UNLINK_FAILED,
    ON_UNLINKED,
    ON_MADE_LOCAL,
    ON_XATTRS_ORPHANED, /* no record refers to its extended attributes */
    ON_XATTRS_LINKED,
    /* A new file */
    ON_CREATED,
    ON_CREATED_EXCLUSIVE,
    ON_CREATED_NAMELESS,
    ON_RECORD_EXISTS,
    ON_COVERED, /* by -o writeback */
    ON_CREATION_PROMISED,
    ON_FILE_JOINED, /* it continues in another client's file */
    /* Versions */
    ON_UNLOADED,
    ON_LOADED,
    ON_CONFIRMED, /* no newer version can be had */
    ON_OUTDATED,
    ON_VERSION_REPLACED, /* by a newer one */
    ON_OVERWRITTEN,      /* by another client */
    ON_OWNED,
    /* Changes */
    ON_CHANGED,
    ON_TIME_SHOWN,
    ON_TRUNCATED,
    ON_STORED, /* data->changes has those that came after the put */
    ON_DISCARDED,
    ON_DROPPED, /* for drop_reason; a task delays that until its end */
    /* Commits */
    ON_BACKGROUND_STARTED,
    ON_BACKGROUND_ENDED,
    ON_COMMIT_STALLED,
    ON_COMMIT_ENDED, /* with store_error */
    ON_OUTCOME_FORGOTTEN,
};

/* Moves to the next state, and asserts that it is legal. It has no other effect. */
void data_handle(struct data *data, enum data_event event);

/* --- Descriptions */

enum description_access { OPEN_READ_ONLY, OPEN_WRITE_ONLY, OPEN_READ_WRITE };

/* How read and write use the kernel's pages. Like the access, it is fixed at the open. */
enum description_caching {
    CACHING_DIRECT, /* they bypass them */
    CACHING_FRESH,  /* the open drops them first */
    CACHING_KEPT,   /* they also use those that earlier opens have left */
};

enum description_writing {
    WRITING_NOTHING,
    WRITING_IN_PLACE,
    WRITING_REPLACEMENT, /* it has truncated the file, by O_TRUNC or later */
    WRITING_POSTPONED,   /* its truncation has given way; its first write repeats that */
};

/* Its changes that are not stored. A conflict drops the edits, but seldom the appends. */
enum description_pending { PENDING_NOTHING, PENDING_APPENDS, PENDING_EDITS, PENDING_MIXED };

/* Why a later close by the process that opened it is certain (custody.c). */
enum description_custody {
    CUSTODY_IDLE,   /* the opener has closed nothing, and nobody has written */
    CUSTODY_OPENER, /* the opener has closed nothing, and nobody else has written */
    CUSTODY_SHARED, /* the opener has it, but not as a standard stream, and others may write */
    CUSTODY_STREAM, /* the opener has it as a standard stream */
    CUSTODY_NONE,   /* any close may be the last */
};

/* What the mount has learned of its mappings (shm/region.c). */
enum description_memory_use {
    MEMORY_UNTOUCHED,
    MEMORY_FAULTED,
    MEMORY_UNCHANGED,    /* they had no changes when the mount looked */
    MEMORY_CHANGED_LATE, /* they have had some since */
    MEMORY_EXEMPT,       /* they are known not to be shared memory */
    MEMORY_LOCAL,        /* the file's bytes and locks stay on this host */
};

enum description_event {
    /* Changes */
    FD_CREATED, /* its open has made the file */
    FD_TRUNCATED,
    FD_TRUNCATION_POSTPONED,
    FD_CHANGE_BEGUN,
    FD_APPENDED,
    FD_EDITED,
    FD_REPLACEMENT_ENDED, /* the truncation is stored, or has given way */
    FD_EDITS_STORED,
    FD_APPENDS_STORED,
    FD_ALL_STORED,
    /* Its descriptors, and its right to write */
    FD_WRITTEN_BY_OPENER,
    FD_WRITTEN_BY_OTHER,
    FD_KEPT_AS_STREAM, /* by the opener, which has closed a copy */
    FD_KEPT_OTHERWISE,
    FD_GIVEN_UP, /* the opener may have no descriptor left */
    FD_FLUSHED,  /* by a close that may be the last */
    FD_FINISHED, /* by fsync, an unlock or RELEASE */
    FD_OVERTAKEN,
    FD_CHANGES_DROPPED,
    FD_RESTARTED, /* it is about to truncate, so the dropped changes no longer matter */
    FD_LOCKED,
    FD_EXPELLED,
    /* Mappings */
    FD_FAULTED,
    FD_FOUND_UNCHANGED,
    FD_PAGE_WRITTEN,
    FD_EXEMPTED,
    FD_MADE_LOCAL,
};

/* Moves to the next state, and asserts that it is legal. It has no other effect. */
void description_handle(struct description *self, enum description_event event);

#endif
