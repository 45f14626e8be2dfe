/* fdw_commit.h: sends the buffered writes before the local commit. commit.h has the internal
 * declarations.
 *
 * The transaction callbacks in hooks.c commit at PRE_COMMIT. repeat.c
 * commits earlier for an autocommit statement. A failure raises an error and so aborts the local
 * transaction; a conflict that no retry resolves is SQLSTATE 40001. The reverse does not hold: the
 * local commit can still fail after Cairn has applied the writes. */
#ifndef PGEXT_FDW_COMMIT_H
#define PGEXT_FDW_COMMIT_H

#include "pgext/cairn_fdw.h"
#include "pgext/write/write_buffer.h"

/* Passes the current subtransaction's writes on to its parent, or discards them. */
extern void commit_subtransaction_end(bool is_commit);
/* Raises feature_not_supported (0A000) if PREPARE TRANSACTION would have to include Cairn. */
extern void commit_check_prepare(void);

/* The state of a commit that is attempted again after conflicts. It starts zeroed. */
struct commit_attempts {
    TimestampTz deadline;
    const char *conflict;            /* describes the last one */
    const struct write_key *changed; /* the written key that had it, or NULL */
    uint64 missed; /* writes made without a read (fdw_direct.c) that found no row */
};

/* Sends the transaction's writes. Returns false if a row has changed and nothing was applied; the
 * caller may then compute the writes again. Once commit_timeout has passed, that raises SQLSTATE
 * 40001 instead. */
extern bool commit_attempt(struct commit_attempts *attempts);
/* Commits at PRE_COMMIT, and forgets what it has sent, so that a second call does nothing. */
extern void commit_writes(void);

#endif
