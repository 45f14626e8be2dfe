/* cairn_fdw.h: what the files of the foreign data wrapper share.
 *
 *   option.c        options of servers, tables, columns; the validator; a table's description
 *   text.c          UTF-8 of the cluster <-> the database's encoding
 *   segment.c       key columns <-> bytes of a key
 *   document.c      a row's columns <-> one JSON object
 *   member.c        one column's value <-> JSON text
 *   row.c           entries of the store -> slots, slots -> keys and values
 *   pushdown.c      which clauses become keys or ranges (planner)
 *   key_set.c       which keys or ranges those are (executor)
 *   estimate.c      how many rows there are; ANALYZE
 *   connection.c    one handle per server and user; waiting on the latch; errors
 *   write_buffer.c  the transaction's writes, by key, visible by command and subtransaction
 *   load.c          sends the writes of bulk loads while they go on
 *   fdw_commit.c    sends the buffer before the local commit; commit_txn.c, commit_send.c: the two ways
 *   move.c          what a row takes along when its key changes
 *   repeat.c        runs a statement again whose rows have changed meanwhile
 *   function.c      SQL functions for people
 *   fdw_changes.c   cairn_changes
 *   truncate.c      TRUNCATE
 *   row_lock.c      SELECT … FOR UPDATE
 *   conflict.c      ON CONFLICT (key): what an inserted row meets
 *   upsert.c        ON CONFLICT (key): what the planner must not see of it
 *   unique.c        tells the planner that keys are unique
 *   import.c        IMPORT FOREIGN SCHEMA
 *   lookahead.c     joins that look keys up by hundreds
 *   read_set.c      what was read of the rows that a statement changes
 *   reading.c       what a statement or a transaction reads is of one moment
 *   replay.c        scans that run for each row of another table read once
 *   scan_state.h    a running scan: fdw_scan.c, fdw_direct.c, scan_explain.c
 *   fdw_plan.c, fdw_scan.c, fdw_modify.c   the planner's and executor's callbacks
 *
 * No longjmp ever crosses a frame of the client library: its wait hook catches errors and they are
 * thrown again after the library has returned. Memory follows PostgreSQL's contexts; what the
 * library allocates is freed by context callbacks.
 */
#ifndef CAIRN_FDW_H
#define CAIRN_FDW_H

#include "postgres.h"

#include "access/tupdesc.h"
#include "executor/tuptable.h"
#include "fmgr.h"
#include "foreign/fdwapi.h"
#include "lib/stringinfo.h"
#include "nodes/execnodes.h"
#include "nodes/pathnodes.h"
#include "utils/rel.h"

#include "client/cairn.h"

/* --- option.c */

/* Entries of one page, at most. */
enum { FETCH_SIZE_MAX = 4096 };

enum table_format { FORMAT_RAW, FORMAT_JSON };

/* What becomes of what a table can't show: bytes that are no text, values that are no JSON object,
 * members that don't fit their column. Keys that are no row's are left out or an error. */
enum on_invalid {
    INVALID_DEFAULT, /* NULL, but an error for members that don't fit */
    INVALID_IS_NULL,
    INVALID_IS_SKIPPED,
    INVALID_IS_ERROR,
};

enum column_role {
    ROLE_NONE, /* dropped */
    ROLE_KEY,
    ROLE_VALUE,       /* raw: the value */
    ROLE_FIELD,       /* json: a member of the object */
    ROLE_DOCUMENT,    /* json: the whole object */
    ROLE_VERSION,     /* those below are the cluster's, and can only be read but for expires_at */
    ROLE_MODIFIED_AT, /* when the version was written */
    ROLE_EXPIRES_AT,
    ROLE_SIZE,
    ROLE_TYPE, /* cairn_type */
};

struct column {
    enum column_role role;
    const char *name;
    const char *field; /* ROLE_FIELD: the member's name, UTF-8 */
    int field_size;
    bool is_path;   /* ROLE_FIELD: the name has dots, and may lead into objects */
    int key_number; /* ROLE_KEY: index into table.key_attnums */
    Oid type;       /* base type of a domain for keys and values */
    Oid declared;   /* the type as declared */
    int32 typmod;
    Oid collation;
    void *state; /* member.c: cached conversion functions */
};

/* What a foreign table means: made anew per plan and per execution, in the caller's memory context.
 */
struct table {
    Oid relid, server_id;
    const char *name;
    const char *prefix; /* UTF-8 */
    int prefix_size;
    enum table_format format;
    enum on_invalid on_invalid;
    bool ignores_read_only; /* what is written to version, modified_at and size is ignored; else refused */
    bool updatable;
    int fetch_size; /* 0: the library's choice */
    double rows;    /* the option, negative: not set */
    int column_count;
    struct column *columns; /* by attnum - 1 */
    int key_count;
    AttrNumber *key_attnums;    /* in order */
    AttrNumber value_attnum;    /* raw: 0 = none */
    AttrNumber document_attnum; /* json: 0 = none */
};

struct server_options {
    char *endpoints;
    struct cairn_tls tls; /* ca NULL: plain text */
    struct cairn_identity identity;
    int timeout_ms, commit_timeout_ms;
    int fetch_size;
    bool updatable;
    bool keep_connections;
    bool isolation_downgrade;
    enum on_invalid on_invalid;
    bool ignores_read_only;
    int64 write_bytes_max;
};

/* Raises HV0xx when the table's columns and options do not fit together. */
extern struct table *table_describe(Relation relation);
extern void server_options_get(Oid server_id, struct server_options *out);
/* Adds who asks there, by the user's mapping. */
extern void user_options_get(Oid server_id, Oid user_id, struct server_options *out);

static inline struct column *table_column(const struct table *table, AttrNumber attnum)
{
    return &table->columns[attnum - 1];
}

/* Does the column come from the value? */
static inline bool column_is_of_value(const struct column *column)
{
    return column->role == ROLE_VALUE || column->role == ROLE_FIELD ||
           column->role == ROLE_DOCUMENT;
}

/* --- text.c */

/* The database's text as UTF-8, the same pointer where nothing changes. Raises 22P05 or 22021. */
extern const char *text_to_cluster(const char *text, int size, int *out_size);
/* The same for what was appended behind `from`. */
extern void text_tail_to_cluster(StringInfo text, int from);
/* The database's text for bytes of the cluster, the same pointer where nothing changes. NULL: they
 * are no text here, and *problem says why. */
extern const char *text_from_cluster(const char *bytes, int size, int *out_size,
                                     const char **problem);
/* Do texts under COLLATE "C" sort as their keys do? */
extern bool text_order_is_cluster_order(void);

/* --- segment.c */

/* Can values of this type stand in a key of this format? */
extern bool segment_type_is_supported(enum table_format format, Oid type);
/* Is `type` one whose values may be compared with a key column of type `column_type` by their
 * segments? */
extern bool segment_types_match(Oid column_type, Oid type);
extern bool segment_type_is_integer(Oid type);
/* Reads a whole number of at most 18 digits, in the form that %d gives it. False: it is another. */
static inline bool read_small_integer(const char *text, int size, int64 *out)
{
    int sign = size > 0 && text[0] == '-';
    int64 value = 0;

    if (size == sign || size > 18 + sign || (text[sign] == '0' && size > 1)) {
        return false;
    }
    for (int i = sign; i < size; i++) {
        if (text[i] < '0' || text[i] > '9') {
            return false;
        }
        value = value * 10 + (text[i] - '0');
    }
    *out = sign ? -value : value;
    return true;
}
/* The shape that keys of the table's rows have (wire/key_shape.h), in KEY_SHAPE_SIZE bytes. False: none
 * says it. */
enum { KEY_SHAPE_SIZE = 33 };
extern bool table_key_shape(const struct table *table, char *out);
/* Json tables: do segments sort as their values do, whatever stands behind them? */
extern bool segment_type_is_ordered(Oid type);
/* Json tables: appends what the segments of all texts that begin so begin with. */
extern void segment_append_beginning(StringInfo out, const char *bytes, int size);
/* Appends the bytes for one key column's value. False: no key can have this value. */
extern bool segment_append(StringInfo out, enum table_format format, Oid type, Datum value);
/* The whole key: prefix, and the columns' segments joined by '/'. values in order of the key
 * columns. False: as segment_append. */
extern bool key_append(StringInfo out, const struct table *table, const Datum *values,
                       const Oid *types, int count);
/* Reads the key's columns. False: the key is not a row of this table, because it has another number
 * of segments (*problem is NULL), or segments that cannot be the columns' (*problem says why). */
extern bool key_decode(const struct table *table, const char *key, int size, Datum *values,
                       const char **problem);
/* A key for people: quoted, bytes outside printable ASCII and valid text as \xNN. palloc'd. */
extern char *key_quote(const char *key, int size);
/* The smallest byte string above all that begin with prefix; size 0: there is none. In place;
 * returns the size. */
extern int prefix_successor(char *prefix, int size);

/* --- document.c */

/* Fills values and isnull of the ROLE_FIELD columns in `wanted` (NULL: all) from a JSON object;
 * columns without a member are left alone. NULL, or why the bytes are no JSON object or a text in it
 * is none in this database: then the others are filled, and *refused has the attnums of those that are
 * not. Raises when a member does not fit its column, which *current names meanwhile. */
extern const char *document_decode(const struct table *table, const char *text, int size,
                                   const bool *wanted, Datum *values, bool *isnull,
                                   const struct column **current, Bitmapset **refused);
/* Visits the members of a JSON object: names without quotes, still escaped. NULL, or why it is none. */
extern const char *document_each(const char *text, int size,
                                 void (*visit)(void *arg, const char *name, int name_size,
                                               const char *value, int value_size),
                                 void *arg);
/* The text behind the byte order mark that editors on Windows begin files with, if there is one. */
extern const char *text_skip_mark(const char *text, int *size);
/* Valid UTF-8 is given, without a mark. */
extern bool text_is_json(const char *text, int size);
/* The object for a new row. */
extern char *document_new(const struct table *table, const Datum *values, const bool *isnull,
                          int *size);
/* The previous object with the members of the columns in `is_set` changed and no other byte. Raises
 * 22P02 if it is no object and columns would be lost. */
extern char *document_update(const struct table *table, const Datum *values, const bool *isnull,
                             const bool *is_set, const char *previous, int previous_size,
                             int *size);

/* --- member.c */

/* The column's value for a valid JSON value in UTF-8. *problem: the column can't show it. Raises
 * when it does not fit the column's type, unless the table's on_invalid makes that a problem, too. */
extern Datum member_decode(const struct table *table, struct column *column, const char *json,
                           int size, bool *isnull, const char **problem);
/* Appends a value that is not NULL, in UTF-8; between enter and leave, which set what output
 * functions look at. */
extern void member_append(StringInfo out, const struct table *table, struct column *column,
                          Datum value);
extern int member_modes_enter(const struct table *table);
extern void member_modes_leave(int nest_level);
/* What stands between the quotes of a valid JSON string, as UTF-8. NULL and *problem: no text can
 * hold it. */
extern const char *json_unescape(const char *text, int size, int *out_size, const char **problem);

/* --- key_filter.c */

struct key_filter {
    ExprState *condition; /* NULL: every key passes */
    bool depends;         /* the rest of the plan has a say in it */
    ExprContext *context;
    PlanState *plan;
};

/* Does the expression, or one of a list, have other values from run to run of its scan? */
extern bool depends_on_plan(Node *node);
/* Takes the conditions of the scan's plan that need key columns alone. */
extern void key_filter_init(struct key_filter *filter, const struct table *table,
                            ForeignScanState *node);
/* The slot's key columns are set; it is empty afterwards, and its values stay. */
extern bool key_filter_passes(const struct key_filter *filter, TupleTableSlot *slot);

/* --- row.c */

/* One row as it stands in the store or in the transaction's buffer. */
struct stored_row {
    const char *key;
    int key_size;
    const char *value;
    int value_size;
    const struct cairn_meta *meta; /* NULL: an own write, not yet committed */
    uint64_t size;
    uint64_t expires_at_us; /* of an own write; 0: it stays */
};

/* What a scan met and could not show; told once, at its end. [0]: values that are NULL instead, [1]:
 * records that are left out. */
struct oddities {
    uint64 count[2];
    char *key[2], *reason[2]; /* of the first */
    MemoryContext context;    /* of the texts */
    Bitmapset *refused;       /* of the last row: attnums of values that are NULL instead */
};

/* Fills the slot (virtual). False: the key is not a row of this table, fails the filter, or is left out
 * as the table's on_invalid says. Only columns in `wanted` (by attnum - 1) are converted. */
extern bool row_store(const struct table *table, const struct stored_row *row, const bool *wanted,
                      const struct key_filter *filter, TupleTableSlot *slot,
                      struct oddities *oddities);
/* A time of the cluster, in µs since 1970, as timestamptz. */
extern Datum row_time(uint64_t us);
/* When the row ends, in µs since 1970; 0: never. */
extern uint64_t row_stored_end(const struct stored_row *row);
/* When the slot's row ends; `otherwise` if the table has no column for that. */
extern uint64_t row_end(const struct table *table, TupleTableSlot *slot, uint64_t otherwise);
extern void oddities_warn(const struct table *table, struct oddities *oddities);
/* The key of a slot's row; raises 23502 for NULLs, 54000 when too long, 22023 when empty. */
extern void row_key(const struct table *table, TupleTableSlot *slot, StringInfo out);
/* What the raw format stores for a value of its value column. */
extern char *raw_value(const struct table *table, Datum value, bool isnull, int *size);
/* The value of a new row. */
extern char *row_value(const struct table *table, TupleTableSlot *slot, int *size);
/* The value of a changed row: `previous` with the columns in is_set (by attnum - 1) changed. */
extern char *row_value_changed(const struct table *table, TupleTableSlot *slot, const bool *is_set,
                               const char *previous, int previous_size, int *size);
/* Sets the slot's columns that come from the value anew: where one is the whole document, a change of
 * one is a change of others. */
extern void row_refresh(const struct table *table, TupleTableSlot *slot, const char *value,
                        int size);
/* "(id)=(42)", for messages about duplicates. */
extern char *row_key_detail(const struct table *table, const char *key, int size);

/* --- connection.c */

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

/* --- write_buffer.c */

enum write_kind { WRITE_PUT, WRITE_DELETE };

/* One write. Newest first by key (older), and newest first over all (below), which is the stack
 * that subtransactions cut. */
struct write {
    enum write_kind kind;
    bool is_insert; /* made a row that was not there before */
    bool is_upsert; /* and would have changed one: that there is one by now is no duplicate */
    CommandId cid;
    int level; /* nesting of subtransactions */
    char *value; /* see write_value */
    int value_size;
    uint32 number; /* of the load that it was given to (load.c) */
    uint64 place;
    enum cairn_condition
        condition; /* what must hold in the store; only the oldest write of a key counts */
    uint64_t version;
    uint64_t expires_at_us; /* of a put; 0: it stays */
    bool is_end; /* of a put: the value is what the store has, only the row's end changes. So it is with all older ones */
    bool is_intact; /* the row's value is still that of its origin */
    Oid relid; /* of the table that wrote it, for messages */
    struct write_key *origin; /* where the store has the row; NULL: the transaction has made it */
    struct write *older, *below;
    struct write_key *key;
};

/* The put of a row that the store has under another key. */
static inline bool write_is_moved(const struct write *write)
{
    return write->kind == WRITE_PUT && write->origin != NULL && write->origin != write->key;
}

/* A large value that only gets another key: its bytes are not sent. */
static inline bool write_is_carried(const struct write *write)
{
    return write->value_size > CAIRN_VALUE_BYTES_MAX && write->is_intact && write_is_moved(write);
}

/* Too large for requests and transactions: it goes by itself. */
static inline bool write_is_large(const struct write *write)
{
    return write->value_size > CAIRN_VALUE_BYTES_MAX && !write->is_end && !write_is_carried(write);
}

struct write_key {
    struct write *newest; /* NULL: all were rolled back */
    struct write_key *previous;
    struct move *move; /* move.c's, during the commit; NULL: no row leaves it or arrives */
    int height, size;
    char *bytes;
    struct write_key *next[FLEXIBLE_ARRAY_MEMBER];
};

/* A row that SELECT … FOR UPDATE has read: it must still have this version at the commit. */
struct row_lock {
    struct row_lock *below; /* the one before; levels as of writes */
    bool is_read; /* it was only read, by a serializable transaction: of no interest if that writes nothing */
    int level, size;
    uint64_t version; /* 0: there was none */
    char key[FLEXIBLE_ARRAY_MEMBER];
};

extern struct write_buffer *write_buffer_get(struct connection *connection);
extern void write_buffer_lock(struct connection *connection, const char *key, int size,
                              uint64_t version, bool is_read);
/* The newest lock; NULL: none. */
extern struct row_lock *write_buffer_locks(const struct write_buffer *buffer);
extern struct write_key *write_buffer_find(struct write_buffer *buffer, const char *key, int size);
extern struct write_key *write_buffer_first_at_least(struct write_buffer *buffer, const char *key,
                                                     int size);
extern struct write_key *write_buffer_last_below(struct write_buffer *buffer, const char *key,
                                                 int size); /* size 0: the last of all */
extern struct write_key *write_buffer_first(struct write_buffer *buffer);
extern size_t write_buffer_count(const struct write_buffer *buffer); /* keys with writes */
extern uint64 write_buffer_bytes(const struct write_buffer *buffer);
/* Some row's key was changed, even if that was rolled back. */
extern bool write_buffer_has_moves(const struct write_buffer *buffer);

/* Appends one write; copies key and value. Raises 54000 beyond the server's write_bytes_max. */
struct write_request {
    enum write_kind kind;
    const char *key;
    int key_size;
    const char *value;
    int value_size;
    CommandId cid;
    bool is_insert, is_upsert;
    enum cairn_condition condition;
    uint64_t version;
    uint64_t expires_at_us;
    bool is_end; /* the row has this value already */
    bool keeps_value; /* the same, whatever else changes */
    const struct write *left; /* of an insert: the delete of the same row under its old key; NULL: it is new */
    Oid relid;
};
extern void write_buffer_add(struct connection *connection, const struct write_request *request);
/* The newest write to the key that a snapshot with this command id may see; NULL: none. */
extern struct write *write_visible(const struct write_key *key, CommandId curcid);
extern struct write *write_oldest(const struct write_key *key);
/* The value's bytes: in the buffer, or in the current memory context. */
extern char *write_value(const struct connection *connection, const struct write *write);
/* The newest of all. */
extern struct write *write_buffer_top(const struct write_buffer *buffer);
extern void write_buffer_subtransaction_abort(struct write_buffer *buffer, int level);
extern void write_buffer_subtransaction_commit(struct write_buffer *buffer, int level);

/* Drops the transaction's writes; for connection_each. */
extern void write_buffer_forget(struct connection *connection, void *arg);

/* --- load.c */

struct load;
extern struct load **write_buffer_load(struct write_buffer *buffer);
/* A write with this value was added to the buffer: if there are many, it is sent. */
extern void load_follow(struct connection *connection, struct write *write, const char *value);
/* A write is rolled back. load: NULL allowed. */
extern void load_spoil(struct load *load);
extern void load_abandon(struct connection *connection, struct load **load);

/* --- repeat.c */

extern void repeat_init(void);
/* A statement begins to read Cairn; to change rows; has ended. */
extern void repeat_note_use(EState *estate);
extern void repeat_note_modify(EState *estate);
/* A command that is no plan has read or written. */
extern void repeat_note_command(void);
extern void repeat_note_end(EState *estate);
extern void repeat_transaction_end(void);
/* Will the running statement be committed before the client hears how many rows it changed? Who is told so
 * relies on it. */
extern bool repeat_commits_first(const EState *estate);
/* Forgets the transaction's writes and runs its statement again. False: it cannot, or the outcome
 * differs from what the client was told; the transaction must fail. */
extern bool repeat_statement(void);

/* --- fdw_commit.c */

extern void commit_init(void);
/* Sends the transaction's writes; repeats its statement as long as others are faster. Returns how many
 * writes that did not ask first found nothing. */
extern uint64 commit_writes(void);

/* --- pushdown.c */

enum clause_kind {
    CLAUSE_EQ,
    CLAUSE_ANY,
    CLAUSE_LT,
    CLAUSE_LE,
    CLAUSE_GE,
    CLAUSE_GT,
    CLAUSE_PREFIX,
    CLAUSE_LIKE,
    CLAUSE_REGEX
};

/* A clause that narrows the keys: "key column `key_number` kind argument". */
struct key_clause {
    enum clause_kind kind;
    int key_number;
    Expr *argument;
    RestrictInfo *rinfo;
    bool is_exact; /* the keys or range say all that the clause says */
};

enum strategy { STRATEGY_POINT, STRATEGY_MULTI, STRATEGY_PREFIX, STRATEGY_RANGE, STRATEGY_FULL };

/* The chosen way: which clauses are used. */
struct access {
    enum strategy strategy;
    List *branches;  /* List * of struct key_clause *: one, or one for each arm of an OR */
    List *narrowing; /* RestrictInfo *: the query's clauses that these are of */
    List *exact;     /* those of them that need no filter */
    double requests; /* expected number of keys (POINT, MULTI) or ranges */
};

/* The clauses of all branches one after another: what a plan carries. */
struct access_lists {
    List *expressions;                    /* the arguments */
    List *kinds, *key_numbers, *branches; /* integers, of each */
};
extern struct access_lists access_lists_of(const struct access *access);

extern void pushdown_choose(PlannerInfo *root, RelOptInfo *rel, const struct table *table,
                            List *rinfos, struct access *out);
/* Does the access read less than the other? */
extern bool pushdown_is_narrower(const struct access *access, const struct access *than);
extern bool pushdown_match_key(const struct table *table, Index relid, Node *node, int *key_number);
extern const char *strategy_name(enum strategy strategy);

/* --- key_set.c */

/* One used clause with its argument's present value. */
struct key_argument {
    enum clause_kind kind;
    int key_number;
    int branch;
    Oid type;
    Datum value;
    bool is_null;
};

struct key_range {
    StringInfoData from, to; /* to.len 0: open end */
    bool is_sparse; /* keys of the usual shape can't match here: others must be looked for */
};
struct key_item {
    char *bytes;
    int size;
};

/* What is read: ranges, or keys if there are none. */
struct key_set {
    int key_count, key_capacity;
    struct key_item *keys;
    int range_count, range_capacity;
    struct key_range *ranges;
};
extern void key_set_make(const struct table *table, const struct key_argument *arguments, int count,
                         struct key_set *out);
/* Adds the other's keys; key_set_unite sorts them, and leaves each once. */
extern void key_set_add(struct key_set *set, const struct key_set *other);
extern void key_set_unite(struct key_set *set);
/* The key's place, or -1. */
extern int key_set_find(const struct key_set *set, const char *key, int size);
/* from <= key < to */
extern bool key_range_contains(const struct key_range *range, const char *key, int size);
extern int key_compare(const char *a, int a_size, const char *b, int b_size);

/* --- estimate.c */

/* How many keys the range has, about. False: the cluster does not say. */
extern bool estimate_keys(Oid server_id, Oid user_id, const struct key_range *range, double *out);
extern void estimate_init(FdwRoutine *routine);

/* --- truncate.c */

extern void truncate_init(FdwRoutine *routine);

/* --- import.c */

extern void import_init(FdwRoutine *routine);

/* --- fdw_plan.c, fdw_scan.c, fdw_modify.c */

/* Items of a scan's fdw_private. */
enum scan_private {
    SCAN_STRATEGY,
    SCAN_KINDS, /* these three: of each argument */
    SCAN_KEY_NUMBERS,
    SCAN_BRANCHES,
    SCAN_WANTED,
    SCAN_REVERSE,
    SCAN_LIMIT,
    SCAN_NEEDS_HANDLE,
    SCAN_EXPECTED, /* entries, if all will be read; else 0: small pages first */
    SCAN_AHEAD,    /* the number of the node that asks ahead for it (lookahead.c), 0: none */
    SCAN_TOTALS,   /* the plan is one row with these (enum total), as integers; NIL: it is the table's rows */
    SCAN_SETS_TAG, /* fdw_direct.c: the rows count for the command's tag */
    SCAN_PRIVATE_COUNT
};

/* What may be known of rows that nodes only count. */
enum total { TOTAL_NONE, TOTAL_ROWS, TOTAL_SIZES, TOTAL_SIZES_NUMERIC };

/* Costs: a round trip, an entry of a walk, a key that is looked up among many. */
#define REQUEST_COST 25.0
#define ENTRY_COST 0.03
#define LOOKUP_COST 0.12

/* For lookahead.c. Is it a foreign table of ours? Does the path look up single keys? */
extern bool plan_is_ours(const RelOptInfo *rel);
/* What the planner knows of the table, described at first use. */
extern struct table *plan_table(RelOptInfo *rel, Oid relid);
extern bool plan_looks_up(PlannerInfo *root, RelOptInfo *rel, const Path *path,
                          struct access *access);

extern void lookahead_init(void);
extern void unique_init(void);
extern void plan_init(FdwRoutine *routine);
extern void scan_init(FdwRoutine *routine);
extern void modify_init(FdwRoutine *routine);
extern bool modify_is_ours(Oid relid);
extern void upsert_init(void);
extern void row_lock_init(FdwRoutine *routine);
extern void direct_init(FdwRoutine *routine);
/* Raises 25006 in a read-only transaction. */
extern void modify_check_allowed(const struct table *table);

/* What a scan of the target table read, for the UPDATE or DELETE above it: rows carry a handle (in
 * ctid) to it. */
struct read_row {
    char *key;
    int key_size;
    uint64_t version;
    char *value; /* kept for UPDATE: members and values that the table does not declare */
    int value_size;
    uint64_t expires_at_us; /* 0: never */
    Bitmapset *refused; /* attnums of columns that were NULL because nobody could read them */
};
extern void read_set_add(EState *estate, const struct stored_row *row, bool keep_value,
                         const Bitmapset *refused, ItemPointer handle);
extern struct read_row *read_set_get(EState *estate, ItemPointer handle);

/* --- reading.c */

struct reading;
/* A scan of the statement is about to begin. is_single: it will read one key, and only once. Lasts as long as the statement. */
extern struct reading *reading_join(struct connection *connection, EState *estate, bool is_single);
/* What to read from; NULL: the newest. Raises 0A000 where the cluster can't give what the isolation level promises. */
extern const struct cairn_snapshot *reading_snapshot(struct reading *reading);
/* Raises 0A000 in transactions that may read single keys only. */
extern void reading_check_range(const struct connection *connection);
/* A key was read. */
extern void reading_note_key(struct connection *connection, const struct cairn_request *request,
                             const struct cairn_result *result);

#endif
