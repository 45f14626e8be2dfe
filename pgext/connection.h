/* connection.h: one client library handle per server and user, and wrappers for its calls that
 * handle interrupts and errors. */
#ifndef PGEXT_CONNECTION_H
#define PGEXT_CONNECTION_H

#include "cairn_fdw.h"
#include "option.h"

struct write_buffer;

/* A session with one cluster, for one server and one local user; lives as long as the backend. */
struct connection {
    struct connection_key {
        Oid server_id, user_id;
    } id; /* hash key, must be first */
    struct cairn *handle;
    struct WaitEventSet *waits;
    struct server_options options; /* strings in TopMemoryContext */
    char *server_name;
    uint32 server_hash;
    bool is_stale;      /* options changed: reopened when nothing uses it */
    int scans;          /* open walks and other uses of the handle */
    int depth;          /* frames of the library on the stack */
    ErrorData *pending; /* error caught in the wait hook, thrown when the library has returned */
    MemoryContext pending_context;
    TimestampTz wait_until;      /* when the wait hook gives up; 0: never */
    struct write_buffer *buffer; /* NULL: nothing written in this transaction */
    struct cairn_snapshot *snapshot; /* the transaction's; NULL: it has none */
    TimestampTz old_until; /* see reading.c */
    uint64 round_trips;          /* blocking calls made, for EXPLAIN */
    uint64 writes;               /* keys written by this session: what estimates may lack */
};

extern void connection_init(void);
extern struct connection *connection_get(Oid server_id, Oid user_id);
/* Visits every open connection. */
extern void connection_each(void (*visit)(struct connection *connection, void *arg), void *arg);
extern void connection_transaction_end(void);
/* Nothing depends on the handle. */
extern bool connection_is_idle(const struct connection *connection);
/* It must be idle; the next connection_get opens it again. */
extern void connection_close(struct connection *connection);
/* What cairn_status_json says, palloc'd. */
extern char *connection_status(struct connection *connection);

/* The library's calls, with waiting, interrupts and errors. Return the status; errors other than
 * answers (NOT_FOUND, EXISTS, CONDITION_FAILED) are raised unless `quiet`. */
extern int connection_call(struct connection *connection, struct cairn_request *request,
                           struct cairn_result *result);
extern int connection_call_many(struct connection *connection, struct cairn_request *requests,
                                size_t count, struct cairn_result *results, bool quiet);
/* A put whose value is larger than requests can be; never raises. */
extern int connection_put_large(struct connection *connection, const struct cairn_request *request,
                                struct cairn_result *result);
/* Never raise. `until`: when to give up. */
extern int connection_transact(struct connection *connection,
                               const struct cairn_transaction *transaction,
                               struct cairn_outcome *outcome);
extern int connection_txn_outcome(struct connection *connection, const char *id, TimestampTz until);
/* The same for one that is sent piece by piece. `write` or `check`, the other is NULL. */
extern int connection_load_open(struct connection *connection, struct cairn_load **out);
extern int connection_load_add(struct connection *connection, struct cairn_load *load,
                               const struct cairn_request *write, const struct cairn_check *check);
extern int connection_load_commit(struct connection *connection, struct cairn_load *load,
                                  int timeout_ms, struct cairn_outcome *outcome);
/* Of all keys; errors are only returned. */
extern int connection_snapshot_open(struct connection *connection, struct cairn_snapshot **out);
/* These two are harmless while the process exits inside the library. */
extern void connection_snapshot_close(struct connection *connection,
                                      struct cairn_snapshot *snapshot);
extern void connection_load_abandon(struct connection *connection, struct cairn_load *load);
extern struct cairn_scan *connection_scan_open(struct connection *connection,
                                               const struct cairn_scan_options *options);
extern int connection_scan_next(struct connection *connection, struct cairn_scan *scan,
                                struct cairn_entry *entry);
/* The same, but errors are only returned. What the wait hook caught waits for connection_rethrow. */
extern int connection_scan_next_quiet(struct connection *connection, struct cairn_scan *scan,
                                      struct cairn_entry *entry);
/* Harmless while the process exits inside the library. */
extern void connection_scan_close(struct connection *connection, struct cairn_scan *scan);
/* Status as cairn_watch_next: errors are only returned. */
extern int connection_watch_next(struct connection *connection, struct cairn_watch *watch,
                                 struct cairn_change *change, int timeout_ms);
/* Harmless while the process exits inside the library. */
extern void connection_watch_close(struct connection *connection, struct cairn_watch *watch);
/* Throws what the wait hook caught, if anything; `detail` (NULL allowed) is added to it. */
extern void connection_rethrow(struct connection *connection, const char *detail);
extern void connection_raise(struct connection *connection, int status, const char *detail)
    pg_attribute_noreturn();
extern int connection_sqlstate(int status);

#endif
