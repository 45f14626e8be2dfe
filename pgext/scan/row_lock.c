/* row_lock.c: locks rows for UPDATE, DELETE and SELECT … FOR UPDATE, and reads them again.
 *
 * A scan reads a row before the plan knows that it wants it. The row can change until its lock is
 * granted, so it is read again after that:
 *
 *   scan ──▶ joins, WHERE ──▶ lock ──▶ read again ──same version──▶ proceed
 *                                         ├──gone──▶ skip the row
 *                                         └──changed──▶ recheck the plan on the new version
 *
 * Above READ COMMITTED the last two raise SQLSTATE 40001. So does a row whose key has changed, like
 * one that has moved to another partition of a local table. Another row may have taken its old key.
 *
 * A scan of one key avoids the second read
 * by locking the key first. It does not wait for that *early* lock, because PostgreSQL waits only
 * for rows that exist and satisfy the statement's conditions.
 * The cluster's grant of a lock reports the row's version, which also saves the second read.
 *
 * After a wait for another session of this server, the row has probably changed, and more sessions
 * may be waiting. So the second read is sent together with the request for the cluster's lock.
 *
 * I1: COMMIT checks the version of every row that was written or returned by a locking clause. A
 *     lock that was not kept, or an outdated second read, can therefore only cause a conflict.
 * I2: Nothing checks a row that is skipped. So a lease read may confirm a version or supply a newer
 *     one, but only a linearizable read may report that the row is gone.
 * I3: A read that may precede the grant counts only if it has the grant's version. Another server
 *     can have had the lock in between.
 *
 * The second read costs nothing for one key whose lock was free before any snapshot was taken.
 * UPDATE and DELETE send one request for up to 1,024 rows. With a BEFORE trigger or a volatile SQL
 * or PL function, and for locking clauses, each row takes a request, while the transaction keeps
 * its locks and for 1,024 rows after a changed one. */
#include "pgext/cairn_fdw.h"
#include "pgext/scan/row_lock.h"
#include "pgext/lock/cluster_lock.h"
#include "pgext/lock/key_lock.h"
#include "pgext/cluster/lookups.h"
#include "pgext/row/segment.h"
#include "pgext/scan/scan_state.h"
#include "pgext/scan/unconfirmed.h"
#include "pgext/txn/key_note.h"
#include "pgext/unique/unique_check.h"

#include "access/xact.h"
#include "executor/executor.h"
#include "optimizer/clauses.h"
#include "optimizer/optimizer.h"
#include "utils/memutils.h"

/* Up to this size, the value of a single row is fetched together with its version. */
enum { EAGER_VALUE_BYTES = 16 << 10 };
/* After a changed row, so many of the next rows are read again even if their locks are not kept. */
enum { REREADS_AFTER_CHANGE = 1024 };
/* A row that has changed its key more often counts as wanted. */
enum { MOVES_MAX = 16 };
/* So many of the rows that locking clauses have returned last are not read again. */
enum { RETURNED_ROWS_MAX = 64 };

/* A second read that accompanies the request for a lock. */
struct eager_read {
    struct read_row *row;
    MemoryContext context;   /* NULL unless the read was sent */
    struct lookups *lookups; /* NULL unless its result counts */
};

static void read_eagerly(void *arg);
static void verify(struct read_row **rows, int count, bool seeks_moves, struct lookups *lookups);

static struct key_lock lock_of(const struct scan_state *scan, const char *key, int size)
{
    return (struct key_lock){ .connection = scan->connection,
                              .table = scan->table,
                              .key = key,
                              .key_size = size,
                              .strength = scan->lock_strength,
                              .rows_written = scan->is_modified ? scan->rows_locked : 0 };
}

/* --- Early locks */

void row_lock_early(struct scan_state *scan, const struct key_item *item)
{
    struct key_lock lock = lock_of(scan, item->bytes, item->size);
    enum key_lock_result result;

    if (scan->lock_strength == LCS_NONE) {
        return;
    }
    lock.timing = KEY_LOCK_PIPELINED;
    result = key_lock_acquire(&lock, LockWaitSkip);
    scan->early.key = result != KEY_LOCK_BUSY ? item : NULL;
    scan->early.is_kept = result == KEY_LOCK_KEPT;
}

void row_lock_early_confirm(struct scan_state *scan, const struct cairn_result *read)
{
    struct key_lock lock;
    uint64 version;

    if (!scan->early.is_kept) {
        return;
    }
    lock = lock_of(scan, scan->early.key->bytes, scan->early.key->size);
    if (!cluster_lock_finish(&lock)) {
        row_lock_early_end(scan);
    } else if (cluster_lock_saw(&lock, &version)) {
        scan->early.is_outdated = version != read->meta.version;
    }
}

void row_lock_early_end(struct scan_state *scan)
{
    if (scan->early.is_kept) {
        struct key_lock lock = lock_of(scan, scan->early.key->bytes, scan->early.key->size);

        key_lock_release(&lock);
    }
    scan->early = (struct early_lock){ 0 };
}

/* --- Rows that a locking clause has returned */

/* Returns true if COMMIT already requires this version, so that finding a newer one would not help
 * (I1). Above READ COMMITTED, finding one makes the statement fail early. */
static bool is_version_required(const struct read_row *row)
{
    const struct write_buffer *buffer = row->scan->connection->buffer;
    const struct row_lock *lock =
        buffer != NULL && !IsolationUsesXactSnapshot() ? write_buffer_locks(buffer) : NULL;

    for (int i = 0; lock != NULL && i < RETURNED_ROWS_MAX; i++, lock = lock->below) {
        if (lock->version == row->version &&
            key_compare(lock->key, lock->size, row->key, row->key_size) == 0) {
            return true;
        }
    }
    return false;
}

struct cairn_result *row_lock_reuse(const struct scan_state *scan, const struct key_item *item)
{
    const struct read_row *row =
        scan->is_modified && scan->connection->buffer != NULL ? read_set_last(scan->estate) : NULL;
    struct cairn_result *result;

    /* A row that has changed is no longer that of the statement's snapshot. */
    if (row == NULL || row->state != READ_CURRENT || row->meta == NULL || row->value == NULL ||
        row->scan->reading != scan->reading || row->scan->table->relid != scan->table->relid ||
        key_compare(row->key, row->key_size, item->bytes, item->size) != 0 ||
        !is_version_required(row)) {
        return NULL;
    }
    result = MemoryContextAllocZero(scan->run_context, sizeof *result);
    result->value = row->value;
    result->value_size = row->value_size;
    result->meta = *row->meta;
    return result;
}

/* --- Locking */

/* I3 */
static bool has_granted_version(const struct key_lock *lock, const struct lookups *lookups)
{
    uint64 version;

    return lookups != NULL && lookups_found_row(lookups, 0) && cluster_lock_saw(lock, &version) &&
           lookups->results[0].meta.version == version;
}

/* `eager` may be NULL. */
static enum key_lock_result take_lock(struct read_row *row, LockWaitPolicy policy,
                                      enum key_lock_timing timing, struct eager_read *eager)
{
    struct key_lock lock = lock_of(row->scan, row->key, row->key_size);
    enum key_lock_result result;
    const struct early_lock *early = &row->scan->early;
    uint64 version;
    bool is_current;

    lock.timing = timing;
    lock.beside_request = eager != NULL ? read_eagerly : NULL;
    lock.arg = eager;
    result = key_lock_acquire(&lock, policy);
    if (eager != NULL && !has_granted_version(&lock, eager->lookups)) {
        eager->lookups = NULL;
    }
    is_current = result == KEY_LOCK_KEPT && cluster_lock_saw(&lock, &version)
                     ? version == row->version
                     : early->row == row && !early->is_outdated && result != KEY_LOCK_BECAME_FREE;
    is_current = is_current || is_version_required(row);

    row->is_locked = result != KEY_LOCK_BUSY;
    row->is_lock_kept = result == KEY_LOCK_KEPT;
    row->scan->rows_locked += row->is_locked;
    if (row->is_locked && row->state == READ_UNVERIFIED && (row->version == 0 || is_current)) {
        row->state = READ_CURRENT;
    }
    return result;
}

static void give_up_lock(struct read_row *row)
{
    struct key_lock lock = lock_of(row->scan, row->key, row->key_size);

    if (row->is_lock_kept) {
        key_lock_release(&lock);
    }
    row->is_locked = row->is_lock_kept = false;
}

bool row_lock_try(struct read_row *row)
{
    bool is_verified_later = row->state == READ_UNVERIFIED && row->version != 0 &&
                             row->scan->early.row != row && !is_version_required(row);

    return row->is_locked || row->state == READ_GONE ||
           take_lock(row, LockWaitSkip, is_verified_later ? KEY_LOCK_PIPELINED : KEY_LOCK_AT_ONCE,
                     NULL) != KEY_LOCK_BUSY;
}

/* Above READ COMMITTED, FOR KEY SHARE returns the row of the snapshot even if it has been updated
 * since, unless a unique column has changed.
 * A version does not show whether the row was updated or replaced. But only a transaction
 * that may replace the row makes this lock wait, and PostgreSQL too fails if that one writes it. */
static bool accepts_update(const struct read_row *row)
{
    return row->scan->lock_strength == LCS_FORKEYSHARE && IsolationUsesXactSnapshot() &&
           !row->has_waited;
}

bool row_lock_acquire(struct read_row *row, LockWaitPolicy policy)
{
    struct eager_read eager = { .row = row };

    if (!row->is_locked && policy == LockWaitBlock && accepts_update(row)) {
        row->has_waited = take_lock(row, LockWaitSkip, KEY_LOCK_AT_ONCE, NULL) == KEY_LOCK_BUSY;
    }
    if (!row->is_locked && row->state != READ_GONE) {
        enum key_lock_result result = take_lock(row, policy, KEY_LOCK_AT_ONCE, &eager);

        if (result == KEY_LOCK_BUSY) {
            return false;
        }
        /* Without the lock, a second read guarantees nothing, and costs a round trip per row. It
         * pays only if a transaction that committed since the scan may have changed more rows. */
        if (result == KEY_LOCK_WAS_FREE && row->state == READ_UNVERIFIED &&
            row->scan->rows_locked > row->scan->rereads_until) {
            row->state = READ_CURRENT;
        }
    }
    if (row->state == READ_UNVERIFIED) {
        verify(&row, 1, policy != LockWaitSkip, eager.lookups);
    }
    if (eager.context != NULL) {
        MemoryContextDelete(eager.context);
    }
    CHECK(row->state != READ_UNVERIFIED);
    if (row->has_moved && policy != LockWaitSkip) {
        ereport(ERROR, (errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
                        errmsg("could not serialize access due to concurrent change of a key"),
                        errdetail("Another transaction may have given the row at key %s a new key.",
                                  key_quote(row->key, row->key_size)),
                        errhint("Retry the transaction.")));
    }
    return row->state != READ_GONE;
}

/* --- Reading again */

static struct lookups *read_again(struct read_row **rows, int count, bool with_values,
                                  enum cairn_consistency consistency)
{
    struct lookups *lookups = lookups_new(count);

    for (int i = 0; i < count; i++) {
        lookups->requests[lookups->count++] =
            (struct cairn_request){ .verb = with_values ? CAIRN_GET : CAIRN_GET_META,
                                    .key = rows[i]->key,
                                    .key_size = rows[i]->key_size,
                                    .consistency = consistency };
    }
    lookups_run(lookups, rows[0]->scan->connection);
    rows[0]->scan->round_trips++;
    return lookups;
}

/* Whether the first attempt to read these rows again includes their values. */
static bool reads_values_first(struct read_row **rows, int count)
{
    return rows[0]->scan->needs_value && count == 1 && rows[0]->value_size <= EAGER_VALUE_BYTES;
}

static void read_eagerly(void *arg)
{
    struct eager_read *eager = arg;
    MemoryContext old;

    CHECK(eager->context == NULL);
    eager->context =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw eager read", ALLOCSET_SMALL_SIZES);
    old = MemoryContextSwitchTo(eager->context);
    eager->lookups = read_again(&eager->row, 1, reads_values_first(&eager->row, 1), CAIRN_LEASE);
    MemoryContextSwitchTo(old);
}

static bool is_unchanged(const struct read_row *row, const struct lookups *lookups, int index)
{
    return lookups_found_row(lookups, index) &&
           (lookups->results[index].meta.version == row->version || accepts_update(row));
}

/* Sets the row's state from result number `index`. */
static void settle(struct read_row *row, const struct lookups *lookups, int index)
{
    bool is_row = lookups_found_row(lookups, index);

    if (is_unchanged(row, lookups, index) &&
        (lookups->results[index].meta.version == row->version ||
         !unique_changed_since(row->scan->connection, row->scan->table, row->key, row->key_size,
                               reading_snapshot(row->scan->reading)))) {
        row->state = READ_CURRENT;
        return;
    }
    CHECK(is_row || lookups->requests[index].consistency == CAIRN_LINEARIZABLE); /* I2 */
    row->scan->rereads_until = row->scan->rows_locked + REREADS_AFTER_CHANGE;
    if (IsolationUsesXactSnapshot()) {
        /* For a locking clause, PostgreSQL before 19 reports a deleted row as updated. */
        key_lock_refuse_change(!is_row && (row->scan->is_modified || COMPAT_LOCK_REPORTS_DELETE));
    } else if (is_row) {
        struct stored_row newer = lookups_row(lookups, index);

        read_set_replace(row, &newer);
        unconfirmed_note(row->scan, row->key, row->key_size, row->version);
        row->state = READ_CHANGED;
    } else {
        give_up_lock(row);
        row->state = READ_GONE;
    }
}

/* Returns true if the statement could want a row at this key. If the scan's keys depend on the rest
 * of the plan, `set` may already belong to another run. */
static bool may_cover(const struct scan_state *scan, const char *key, int size)
{
    const ForeignScan *plan = (const ForeignScan *)scan->plan_state->plan;
    bool is_covered = key_set_find(&scan->set, key, size) >= 0;

    if (depends_on_plan((Node *)plan->fdw_exprs)) {
        return size > scan->table->prefix_size &&
               memcmp(key, scan->table->prefix, scan->table->prefix_size) == 0;
    }
    for (int i = 0; i < scan->set.range_count; i++) {
        is_covered |= key_range_contains(&scan->set.ranges[i], key, size);
    }
    return is_covered;
}

/* Returns true if the conditions are certain to reject the row in the slot. */
static bool fails_conditions(const struct scan_state *scan, List *conditions, ExprState *compiled,
                             TupleTableSlot *slot)
{
    ExprContext *context;
    bool passes;

    if (depends_on_plan((Node *)conditions) || contain_subplans((Node *)conditions) ||
        contain_volatile_functions((Node *)conditions)) {
        return false;
    }
    context = CreateExprContext(scan->estate);
    context->ecxt_scantuple = slot;
    passes = ExecQual(compiled, context);
    FreeExprContext(context, true);
    return !passes;
}

/* Returns true if the key has no row, or one that the scan's conditions reject. */
static bool is_unwanted(struct scan_state *scan, struct key_item key)
{
    const ForeignScanState *node = (const ForeignScanState *)scan->plan_state;
    const ForeignScan *plan = (const ForeignScan *)scan->plan_state->plan;
    struct read_row row = { .key = key.bytes, .key_size = key.size };
    struct read_row *rows = &row;
    struct lookups *lookups;
    struct stored_row stored;
    ItemPointerData handle = { 0 };
    TupleTableSlot *slot;
    bool is_rejected;

    row.scan = scan;
    lookups = read_again(&rows, 1, scan->needs_value, CAIRN_LINEARIZABLE);
    if (!lookups_found_row(lookups, 0)) {
        return true;
    }
    stored = lookups_row(lookups, 0);
    read_set_replace(&row, &stored);
    slot = MakeSingleTupleTableSlot(scan->row_slot->tts_tupleDescriptor, &TTSOpsVirtual);
    is_rejected = !read_set_store(&row, &handle, slot) ||
                  fails_conditions(scan, plan->fdw_recheck_quals, node->fdw_recheck_quals, slot) ||
                  fails_conditions(scan, plan->scan.plan.qual, node->ss.ps.qual, slot);
    ExecDropSingleTupleTableSlot(slot);
    return is_rejected;
}

/* Follows a row that has left its key. Each new key is read before its notes: if those show that
 * the row has stayed, that read has seen it or its deletion. */
static bool may_want_moved(struct scan_state *scan, struct key_trace *trace)
{
    for (int i = 0; i < MOVES_MAX && trace->fate == KEY_MOVED; i++) {
        if (may_cover(scan, trace->key.bytes, trace->key.size) && !is_unwanted(scan, trace->key)) {
            return true;
        }
        key_note_follow(scan->connection, trace, 1);
        scan->round_trips++;
    }
    return trace->fate != KEY_STAYED;
}

/* The same for a file that another client may have renamed. `notes` has its first note. */
static bool may_want_renamed(struct scan_state *scan, struct lookups *notes, int index)
{
    struct cairn_request request = notes->requests[index];
    const struct cairn_result *note = &notes->results[index];

    for (int i = 0; i < MOVES_MAX && note->status == 0; i++) {
        if (may_cover(scan, note->value, (int)note->value_size)) {
            return true;
        }
        request.key = note->value;
        request.key_size = note->value_size;
        notes = lookups_new(1);
        notes->requests[notes->count++] = request;
        lookups_run(notes, scan->connection);
        note = notes->results;
    }
    return note->status == 0;
}

/* Sets has_moved of rows that other clients have renamed, by their forwarding notes. A note needs
 * the row's file id. The nodes' queries omit that, so it comes from the statement's snapshot. */
static void find_renames(struct read_row **rows, int count)
{
    struct scan_state *scan = rows[0]->scan;
    struct lookups *olds = lookups_new(count), *notes = lookups_new(count);

    for (int i = 0; i < count; i++) {
        olds->requests[olds->count] =
            scan_request(scan, &(struct key_item){ rows[i]->key, rows[i]->key_size });
        olds->requests[olds->count++].verb = CAIRN_GET_META;
    }
    lookups_run(olds, scan->connection);
    for (int i = 0; i < count; i++) {
        notes->requests[notes->count++] = (struct cairn_request){
            .verb = CAIRN_FOLLOW,
            .key = rows[i]->key,
            .key_size = rows[i]->key_size,
            .id = cairn_file_id(rows[i]->key, rows[i]->key_size, &olds->results[i].meta),
        };
    }
    lookups_run(notes, scan->connection);
    scan->round_trips += 2;
    for (int i = 0; i < count; i++) {
        rows[i]->has_moved = may_want_renamed(scan, notes, i);
    }
}

/* Sets has_moved of the rows that have changed or are gone. */
static void find_moves(struct read_row **rows, int count)
{
    struct scan_state *scan = rows[0]->scan;
    struct key_trace *traces = palloc(sizeof *traces * count);
    struct read_row **lost = palloc(sizeof(struct read_row *) * count);
    int lost_count = 0, gone_count = 0;

    for (int i = 0; i < count; i++) {
        if (rows[i]->state == READ_GONE || rows[i]->state == READ_CHANGED) {
            traces[lost_count] = (struct key_trace){ .key = { rows[i]->key, rows[i]->key_size } };
            lost[lost_count++] = rows[i];
        }
    }
    if (lost_count == 0) {
        return;
    }
    key_note_find(scan->connection, reading_snapshot(scan->reading), 0, traces, lost_count);
    scan->round_trips++;
    for (int i = 0; i < lost_count; i++) {
        if (traces[i].fate != KEY_STAYED) {
            lost[i]->has_moved = may_want_moved(scan, &traces[i]);
        } else if (lost[i]->state == READ_GONE) {
            lost[gone_count++] = lost[i];
        }
    }
    if (gone_count > 0) {
        find_renames(lost, gone_count);
    }
}

/* `lookups` is the result of an eager read, or NULL. */
static void verify(struct read_row **rows, int count, bool seeks_moves, struct lookups *lookups)
{
    MemoryContext context =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw read again", ALLOCSET_DEFAULT_SIZES);
    MemoryContext old = MemoryContextSwitchTo(context);
    bool needs_values = rows[0]->scan->needs_value;
    bool has_values = reads_values_first(rows, count);
    struct read_row **doubtful = palloc(sizeof(struct read_row *) * count);
    int doubtful_count = 0;

    if (lookups == NULL) {
        lookups = read_again(rows, count, has_values, CAIRN_LEASE);
    }
    for (int i = 0; i < count; i++) {
        bool is_newer =
            lookups_found_row(lookups, i) && lookups->results[i].meta.version > rows[i]->version;

        CHECK(rows[i]->scan == rows[0]->scan); /* I1 of lock_step.c */
        if (is_unchanged(rows[i], lookups, i) ||
            (is_newer && has_values == needs_values && rows[i]->is_lock_kept)) {
            settle(rows[i], lookups, i);
            continue;
        }
        if (is_newer && !rows[i]->is_lock_kept) { /* a busy row: try to keep its lock after all */
            key_lock_note_conflict(rows[i]->key, rows[i]->key_size);
            if (take_lock(rows[i], LockWaitSkip, KEY_LOCK_AT_ONCE, NULL) == KEY_LOCK_BUSY &&
                count > 1) {
                continue; /* row_lock_acquire will wait for it */
            }
        }
        doubtful[doubtful_count++] = rows[i];
    }
    if (doubtful_count > 0) {
        lookups = read_again(doubtful, doubtful_count, needs_values, CAIRN_LINEARIZABLE);
    }
    for (int i = 0; i < doubtful_count; i++) {
        settle(doubtful[i], lookups, i);
    }
    /* A scan of one key wants no other. */
    if (seeks_moves && rows[0]->scan->strategy != STRATEGY_POINT) {
        find_moves(rows, count);
    }
    MemoryContextSwitchTo(old);
    MemoryContextDelete(context);
}

/* The locks after a busy one are given up, so that rows are still locked in order. */
void row_lock_verify(struct read_row **rows, int count)
{
    struct scan_state *scan = rows[0]->scan;
    bool is_busy = false, has_asked = false;
    int unverified = 0;

    for (int i = 0; i < count; i++) {
        struct key_lock lock = lock_of(scan, rows[i]->key, rows[i]->key_size);
        uint64 version;

        is_busy = is_busy || (rows[i]->is_lock_kept && !cluster_lock_finish(&lock));
        if (is_busy) {
            give_up_lock(rows[i]);
            scan->rows_locked--;
        } else if (cluster_lock_saw(&lock, &version) && version == rows[i]->version) {
            rows[i]->state = READ_CURRENT;
            has_asked = true;
        } else {
            rows[unverified++] = rows[i];
        }
    }
    scan->round_trips += has_asked;
    scan->connection->round_trips += has_asked;
    if (unverified > 0) {
        verify(rows, unverified, true, NULL);
    }
}

/* --- SELECT … FOR UPDATE */

static RowMarkType mark_type(RangeTblEntry *rte, LockClauseStrength strength)
{
    switch (strength) {
    case LCS_NONE:
        return ROW_MARK_COPY;
    case LCS_FORKEYSHARE:
        return ROW_MARK_KEYSHARE;
    case LCS_FORSHARE:
        return ROW_MARK_SHARE;
    case LCS_FORNOKEYUPDATE:
        return ROW_MARK_NOKEYEXCLUSIVE;
    default:
        return ROW_MARK_EXCLUSIVE;
    }
}

/* Returns true if this command or a later one has written the row. LockRows ignores such rows of
 * local tables. */
static bool is_superseded(const struct read_row *row)
{
    struct write_buffer *buffer = row->scan->connection->buffer;
    const struct write_key *own =
        buffer != NULL ? write_buffer_find(buffer, row->key, row->key_size) : NULL;

    return own != NULL && own->newest != NULL && own->newest->cid >= row->scan->curcid;
}

/* The RefetchForeignRow callback. An empty slot makes LockRows skip the row. */
static void lock_row(EState *estate, ExecRowMark *mark, Datum datum, TupleTableSlot *slot,
                     bool *updated)
{
    ItemPointer handle = (ItemPointer)DatumGetPointer(datum);
    struct read_row *row = read_set_get(estate, handle);
    const PlanState *node = row->scan->plan_state;

    ExecClearTuple(slot);
    if (is_superseded(row) || !row_lock_acquire(row, mark->waitPolicy)) {
        return;
    }
    *updated = row->state == READ_CHANGED;
    /* PostgreSQL does not report the result of a recheck, and COMMIT should not have to check a row
     * that was never returned. */
    if (!read_set_store(row, handle, slot) ||
        (*updated && fails_conditions(row->scan, node->plan->qual, node->qual, slot))) {
        ExecClearTuple(slot);
        /* A queue's worker passes many finished jobs. They must not use up its locks. */
        if (mark->waitPolicy == LockWaitSkip) {
            give_up_lock(row);
            row->state = READ_GONE;
        }
        return;
    }
    if (row->version != 0) {
        write_buffer_lock(row->scan->connection, row->key, row->key_size,
                          mark->strength == LCS_FORKEYSHARE ? VERSION_ANY : row->version);
    }
}

void row_lock_init(FdwRoutine *routine)
{
    routine->GetForeignRowMarkType = mark_type;
    routine->RefetchForeignRow = lock_row;
}
