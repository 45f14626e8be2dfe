/* connection.h: one client library handle per server and credentials, and wrappers for the
 * library's calls that handle interrupts and errors.
 *
 * While the library waits, it runs the *wait hook*, which checks for interrupts. The hook catches
 * any error that this raises, so that no longjmp crosses the library. The error is thrown again
 * after the library has returned.
 *
 * Every module that talks to the cluster gets its connection from connection_get, which opens the
 * handle if necessary. This module owns the connection and may close an idle handle. A caller that
 * keeps a scan or a watch open must therefore increment connection->scans for that time. It must
 * also close the scan or watch when an error is raised, because no memory context owns them. */
#ifndef PGEXT_CONNECTION_H
#define PGEXT_CONNECTION_H

#include "pgext/cairn_fdw.h"
#include "pgext/table/option.h"

#include "client/history/rule_edit.h"
#include "client/index/generations.h"

#include "client/index/index_edit.h"
#include "client/index/index_extra.h"
#include "client/index/index_sweep.h"

struct write_buffer;

/* The options of a user mapping. Those that it lacks are NULL. */
struct credentials {
    const char *token, *token_file, *tls_cert, *tls_key;
};

/* The ranges that must be unchanged for a transaction to commit. */
struct range_conditions {
    struct cairn_range **items;
    size_t count;
};

/* A connection to one cluster. All roles that reach a foreign server with the same credentials
 * share it, and with it their uncommitted writes and snapshots. The struct lives as long as the
 * backend. */
struct connection {
    struct connection *next; /* in the order of their creation */
    Oid server_id;
    struct credentials credentials;
    Oid user_id;    /* the role that used it last */
    Oid claimed_id; /* the role in the handle's claim, during this transaction; or InvalidOid */
    struct cairn *handle;
    struct WaitEventSet *waits;
    struct server_options options; /* its strings are in TopMemoryContext */
    char *server_name;
    uint32 server_hash;
    uint64 endpoints_hash; /* identifies the cluster in row locks */
    bool is_stale;         /* the options changed; reopen the handle when it is idle */
    bool is_admitted;      /* the database has joined the server as it is now, or need not */
    int scans;             /* number of open scans and other users of the handle */
    int depth;             /* number of library calls on the stack */
    ErrorData *pending;    /* the error that the wait hook caught, not yet thrown again */
    MemoryContext pending_context;
    TimestampTz wait_until;          /* the wait hook's deadline; 0 for none */
    bool is_row_awaited;             /* pg_stat_activity shows the wait as one for a tuple lock */
    struct write_buffer *buffer;     /* NULL if this transaction has written nothing */
    struct cairn_snapshot *snapshot; /* the transaction's read snapshot, or NULL */
    struct serial_reads *reads;      /* what a SERIALIZABLE transaction has read, or NULL */
    uint64 round_trips;    /* number of blocking calls, for EXPLAIN */
    uint64 writes;         /* keys written by this session, which row estimates may not include */
};

/* Call when a foreign server or a user mapping changes. Its connections close once they are idle. */
extern void connection_invalidate(int cache_id, uint32 hash_value);
/* Returns the role's connection to the server. The answer stays the same while that connection is
 * in use, even if a user mapping changes. Raises 55000 if the extension needs an update
 * (table/extension.h), or if the server owns a directory that this database has not joined
 * (table/owned.h). */
extern struct connection *connection_get(Oid server_id, Oid user_id);
/* The same without the second check. Only joining may use it. */
extern struct connection *connection_get_unjoined(Oid server_id, Oid user_id);
/* Returns the cluster's id as text, palloc'd. It waits only if no node has answered yet. */
extern char *connection_cluster_id(struct connection *connection);
/* Calls `visit` for every connection, open or closed. */
extern void connection_each(void (*visit)(struct connection *connection, void *arg), void *arg);
/* Returns true if two open connections lead to one cluster. If their endpoints differ, that is known
 * only after a node has answered each of them. */
extern bool connection_shares_cluster(const struct connection *a, const struct connection *b);
/* The write buffers must have been discarded. */
extern void connection_transaction_end(void);
/* Returns true if nothing is using the handle. */
extern bool connection_is_idle(const struct connection *connection);
/* Closes the handle, which must be idle. The next connection_get opens it again. */
extern void connection_close(struct connection *connection);
/* Keeps the handle open until the current memory context is reset. */
extern void connection_keep_open(struct connection *connection);
/* Defines the setting cairn.label. */
extern void connection_init(void);
/* Gives the following writes the session's current role and label (cairn.h, "History"). */
extern void connection_claim(struct connection *connection);
/* Returns the result of cairn_status_json, palloc'd. */
extern char *connection_status(struct connection *connection);

/* Wrappers for the library's calls, which wait and handle interrupts. They return the status.
 * CAIRN_NOT_FOUND, CAIRN_EXISTS and CAIRN_CONDITION_FAILED count as answers. Any other failure
 * raises an error, unless `quiet` is set. */
extern int connection_call(struct connection *connection, struct cairn_request *request,
                           struct cairn_result *result);
extern int connection_call_many(struct connection *connection, struct cairn_request *requests,
                                size_t count, struct cairn_result *results, bool quiet);
/* These two return the status and never raise an error. `until` is the deadline for learning the
 * transaction's outcome. */
extern int connection_transact(struct connection *connection,
                               const struct cairn_transaction *transaction,
                               const struct range_conditions *ranges,
                               struct cairn_outcome *outcome);
extern int connection_txn_outcome(struct connection *connection, const char *id, TimestampTz until);
/* The same for a bulk load, which is a transaction that is sent item by item. connection_load_add
 * takes either `write` or `check`; the other must be NULL. */
extern int connection_load_open(struct connection *connection, struct cairn_load **out);
extern int connection_load_add(struct connection *connection, struct cairn_load *load,
                               const struct cairn_request *write, const struct cairn_check *check);
extern int connection_load_range(struct connection *connection, struct cairn_load *load,
                                 const struct cairn_range *range);
extern int connection_load_flush(struct connection *connection, struct cairn_load *load);
extern int connection_load_commit(struct connection *connection, struct cairn_load *load,
                                  int timeout_ms, struct cairn_outcome *outcome);
/* These two return the status, and raise only the errors of interrupts. */
extern int connection_generation_read(struct connection *connection,
                                      const struct cairn_request *get, struct cairn_result *result,
                                      struct cairn_generation *out);
/* Begins the lookup first, unless it has begun. */
extern int connection_generation_end(struct connection *connection,
                                     struct cairn_generation_lookup *lookup, const char *key,
                                     struct cairn_generation *out);
/* A refusal is no error. */
extern void connection_generation_create(struct connection *connection, const char *key,
                                         const char *prefix, uint32 hash);
extern int connection_generation_raise(struct connection *connection, const char *key,
                                       const char *prefix, uint32 hash);
/* Waits until the handle knows the cluster's partitions, as the calls on row locks require. Raises
 * an error if the cluster cannot be reached. */
extern void connection_await_topology(struct connection *connection, int timeout_ms);
/* Returns the status, and raises only the errors of interrupts. It counts no round trip. */
extern int connection_row_call_wait(struct connection *connection, struct cairn_row_call *call,
                                    struct cairn_row_answer *answer);
/* Like cairn_row_vouch. It too raises only the errors of interrupts. */
extern void connection_row_vouch(struct connection *connection, uint64 owner);
/* Like cairn_range_read. Returns the status and never raises an error. */
extern int connection_range_read(struct connection *connection,
                                 const struct cairn_scan_options *options,
                                 struct cairn_range **out);
/* These two open a read snapshot of all keys, and a tentative one. They raise an error if that
 * fails. */
extern struct cairn_snapshot *connection_snapshot_open(struct connection *connection);
extern struct cairn_snapshot *connection_tentative_open(struct connection *connection);
/* Returns whether the reads from a tentative snapshot are valid. */
extern bool connection_validate(struct connection *connection, struct cairn_snapshot *tentative);
/* These two do nothing if the process is exiting from inside a library call. */
extern void connection_snapshot_close(struct connection *connection,
                                      struct cairn_snapshot *snapshot);
extern void connection_load_abandon(struct connection *connection, struct cairn_load *load);
extern struct cairn_scan *connection_scan_open(struct connection *connection,
                                               const struct cairn_scan_options *options);
/* `query` may be NULL. */
extern struct cairn_scan *connection_scan_query(struct connection *connection,
                                                const struct cairn_scan_options *options,
                                                const struct cairn_query *query);
extern int connection_scan_next(struct connection *connection, struct cairn_scan *scan,
                                struct cairn_entry *entry);
/* Like connection_scan_next, but returns the status instead of raising an error. An error that the
 * wait hook caught stays pending until connection_rethrow. */
extern int connection_scan_next_quiet(struct connection *connection, struct cairn_scan *scan,
                                      struct cairn_entry *entry);
/* Does nothing if the process is exiting from inside a library call. */
extern void connection_scan_close(struct connection *connection, struct cairn_scan *scan);
/* These read the large value whose reference is in `from`, and raise an error if that fails. A read
 * returns less than `size` only at the end. Closing accepts NULL, and does nothing if the process is
 * exiting from inside a library call. */
extern struct cairn_content *connection_content_open(struct connection *connection,
                                                     const struct cairn_result *from);
extern int connection_content_read(struct connection *connection, struct cairn_content *content,
                                   uint64 offset, char *out, int size);
extern void connection_content_close(struct connection *connection, struct cairn_content *content);
/* Returns the status of cairn_watch_next and never raises an error. */
extern int connection_watch_next(struct connection *connection, struct cairn_watch *watch,
                                 struct cairn_change *change, int timeout_ms);
/* Does nothing if the process is exiting from inside a library call. */
extern void connection_watch_close(struct connection *connection, struct cairn_watch *watch);
/* Returns the status and never raises an error. */
extern int connection_edit_rule(struct connection *connection, struct cairn_rule_edit *edit);
/* These two return the status and never raise an error. The report is NULL, or is freed with the
 * current memory context. */
extern int connection_history(struct connection *connection,
                              const struct cairn_history_request *request,
                              const struct cairn_history_report **out);
extern int connection_undo(struct connection *connection, const struct cairn_undo_options *options,
                           const struct cairn_undo_report **out);
/* These five return the status and never raise an error. A timeout of 0 is the server's. */
extern int connection_index_list(struct connection *connection,
                                 const struct cairn_index_listing *listing, int timeout_ms,
                                 struct cairn_index_list **out);
extern int connection_index_create(struct connection *connection, const struct cairn_index *index,
                                   const struct cairn_index_extra *extra, uint64_t *id);
extern int connection_index_edit(struct connection *connection,
                                 const struct cairn_index_edit *edits, size_t count);
extern int connection_index_discard(struct connection *connection, uint64 id, int timeout_ms);
extern int connection_index_sweep(struct connection *connection, const struct cairn_index *index,
                                  int timeout_ms);
/* These two raise an error if they fail. */
extern void connection_index_enforce(struct connection *connection, uint64 id);
extern void connection_index_validate(struct connection *connection, uint64 id);
/* Only warns if it fails, because the caller is about to report the duplicates. */
extern void connection_index_invalidate(struct connection *connection, uint64 id);
/* Raises a WARNING if the selection matches nothing by mistake; see cairn_selection_warning. */
extern void connection_check_selection(struct connection *connection,
                                       const struct cairn_selection *selection);
/* These two return false at the end, and raise an error if the read fails. */
extern bool connection_log_next(struct connection *connection, struct cairn_log *log,
                                struct cairn_log_entry *entry);
extern bool connection_diff_next(struct connection *connection, struct cairn_diff *diff,
                                 struct cairn_diff_entry *entry);
/* Throws the error that the wait hook caught, if there is one. `detail` is added to the error and
 * may be NULL. */
extern void connection_rethrow(struct connection *connection, const char *detail);
extern void connection_raise(struct connection *connection, int status, const char *detail)
    pg_attribute_noreturn();
extern int connection_sqlstate(int status);

#endif
