/* small_read.c: runs a statement's only scan without a read snapshot, which pauses commits.
 *
 * Before it returns its first row, the scan reads all rows from a tentative snapshot (cairn.h),
 * keeps them in memory and validates them. If they have not changed, they were the table's state at
 * one instant, and are returned from memory. Otherwise, or if there are too many, they are dropped
 * and the scan starts again with a read snapshot. The nodes' responses often make the validation
 * unnecessary. See docs/internals/safety.md#validated-reads.
 *
 * fdw_scan.c calls small_read_try before the scan's first run, small_read_next for each row, and
 * small_read_end when the scan is closed, also after an error.
 *
 * I1: No row is returned before all are validated, and none is read afterwards.
 * I2: Only rows that the statement would fetch anyway are read, because converting a row can raise
 *     an error. So the plan must fetch all rows, or a known number of them, exactly once.
 *
 * The scan gives up beyond 2,048 rows or 4 MiB, and does not try if the planner expects more rows.
 * After a failure, the session's next query on that table goes straight to a read snapshot. The
 * number of such queries doubles with each further failure, up to 64.
 *
 * A LIMIT fixes the number of rows only if it is directly above the scan. The scan then counts the
 * rows that pass the conditions in advance. So it does not try if a volatile function, such as
 * set_config, could change a stable condition between two rows.
 *
 * Each statement opens its own tentative snapshot after it has begun. REPEATABLE READ,
 * SERIALIZABLE and statements with several scans use a read snapshot; but see single_row.c. */
#include "pgext/scan/scan_state.h"

#include "access/htup_details.h"
#include "optimizer/clauses.h"
#include "optimizer/optimizer.h"
#include "utils/memutils.h"

#include "client/snapshot/client_tentative.h"

enum {
    ROWS_MAX = 2048,
    BYTES_MAX = 4 << 20,
    /* After a failure, that many statements on the table go straight to a read snapshot. The number
     * doubles with each further failure. */
    SKIPS_FIRST = 1,
    SKIPS_MAX = 64,
    BACKOFF_SLOTS = 64, /* tables that share a slot only cost each other some attempts */
};

#define ALL_ROWS PG_INT64_MAX
#define UNKNOWN_ROWS (-1)

struct small_read {
    MemoryContext context; /* holds `rows` */
    List *rows;            /* HeapTuple, of the scan's output type */
    int next;
    bool has_all; /* false if the statement's LIMIT ended the read */
};

static struct backoff {
    Oid relid;
    int skips, skips_left;
} backoffs[BACKOFF_SLOTS];

/* --- Which scans qualify */

/* Returns how many rows the node fetches from its outer child, if `fetched` rows are fetched from
 * the node itself. */
static int64 rows_from_child(const PlanState *node, int64 fetched)
{
    if (IsA(node, LimitState)) {
        const LimitState *limit = (const LimitState *)node;

        if (limit->noCount) {
            return fetched == ALL_ROWS ? ALL_ROWS : UNKNOWN_ROWS;
        }
        return fetched == ALL_ROWS && limit->limitOption != LIMIT_OPTION_WITH_TIES &&
                       limit->count <= ROWS_MAX && limit->offset <= ROWS_MAX
                   ? limit->count + limit->offset
                   : UNKNOWN_ROWS;
    }
    if (IsA(node, SortState) || IsA(node, HashState) ||
        (IsA(node, AggState) && (((const Agg *)node->plan)->aggstrategy == AGG_PLAIN ||
                                 ((const Agg *)node->plan)->aggstrategy == AGG_HASHED))) {
        return ALL_ROWS;
    }
    /* A hash join stops early if its inner side is empty, and a window at a run condition. */
    bool fetches_all = IsA(node, ResultState) || IsA(node, AggState) || IsA(node, GroupState) ||
                       IsA(node, UniqueState) || IsA(node, IncrementalSortState) ||
                       IsA(node, ProjectSetState) || IsA(node, NestLoopState) ||
                       IsA(node, SubqueryScanState);

    return fetches_all && fetched == ALL_ROWS ? ALL_ROWS : UNKNOWN_ROWS;
}

/* Returns true if read_rows can count the rows that pass the scan's conditions. The executor
 * evaluates them again. Only an ordered scan is likely to find its rows soon. */
static bool can_count_matches(const PlanState *scan)
{
    const struct scan_state *state = ((const ForeignScanState *)scan)->fdw_state;
    Node *conditions = (Node *)scan->plan->qual;

    return conditions == NULL ||
           (state->ordered != NULL && !depends_on_plan(conditions) &&
            !contain_subplans(conditions) && !contain_volatile_functions(conditions));
}

/* Returns how many rows are fetched from the scan (I2). Only a scan that is reached without passing
 * the inner side of a loop, a subplan or a recursion is sure to run once. */
static int64 rows_from_scan(const PlanState *node, int64 fetched, const PlanState *scan)
{
    int64 rows = UNKNOWN_ROWS;

    if (node == NULL || IsA(node, RecursiveUnionState) || IsA(node, LockRowsState)) {
        return UNKNOWN_ROWS;
    }
    if (node == scan) {
        return fetched == ALL_ROWS || can_count_matches(scan) ? fetched : UNKNOWN_ROWS;
    }
    if (IsA(node, HashJoinState)) {
        rows = rows_from_scan(innerPlanState(node), UNKNOWN_ROWS, scan);
    }
    if (rows == UNKNOWN_ROWS) {
        const PlanState *child = IsA(node, SubqueryScanState)
                                     ? ((const SubqueryScanState *)node)->subplan
                                     : outerPlanState(node);

        rows = rows_from_scan(child, rows_from_child(node, fetched), scan);
    }
    return rows;
}

/* The same for min and max, which take one row from a subquery that runs at most once. */
static int64 rows_from_extreme(const PlanState *root, const PlanState *scan)
{
    ListCell *cell;

    foreach (cell, root->initPlan) {
        const SubPlanState *subquery = lfirst(cell);
        const PlanState *limit = subquery->planstate;

        if (subquery->subplan->subLinkType == EXPR_SUBLINK && IsA(limit, LimitState) &&
            outerPlanState(limit) == scan && bms_is_empty(limit->plan->extParam) &&
            ((const LimitState *)limit)->count == 1) {
            return rows_from_scan(limit, ALL_ROWS, scan);
        }
    }
    return UNKNOWN_ROWS;
}

/* Returns true if a volatile function may run between two rows of the scan. One such as set_config
 * can make a stable condition reject rows that read_rows has counted. */
static bool may_change_settings(const PlanState *node, const PlanState *scan)
{
    if (node == NULL || node->initPlan != NIL || node->subPlan != NIL ||
        contain_volatile_functions((Node *)node->plan->targetlist)) {
        return true;
    }
    return node != scan && (!(IsA(node, LimitState) || IsA(node, ResultState)) ||
                            may_change_settings(outerPlanState(node), scan));
}

/* Returns how many rows to read at most, or UNKNOWN_ROWS if the scan needs a read snapshot. */
static int64 rows_wanted(const struct scan_state *state)
{
    bool fetches_all;
    const PlanState *root =
        state->reading != NULL ? reading_sole_plan(state->reading, &fetches_all) : NULL;
    int64 rows;

    if (root == NULL || state->handle != 0 || state->lock_strength != LCS_NONE) {
        return UNKNOWN_ROWS;
    }
    rows = rows_from_scan(root, fetches_all ? ALL_ROWS : UNKNOWN_ROWS, state->plan_state);
    if (rows == UNKNOWN_ROWS && fetches_all && state->ordered != NULL) {
        rows = rows_from_extreme(root, state->plan_state);
    }
    if (rows > 1 && rows != ALL_ROWS &&
        contain_mutable_functions((Node *)state->plan_state->plan->qual) &&
        may_change_settings(root, state->plan_state)) {
        return UNKNOWN_ROWS;
    }
    return rows == ALL_ROWS && state->expected > ROWS_MAX ? UNKNOWN_ROWS : rows;
}

static struct backoff *backoff_of(const struct table *table)
{
    struct backoff *backoff = &backoffs[table->relid % BACKOFF_SLOTS];

    if (backoff->relid != table->relid) {
        *backoff = (struct backoff){ .relid = table->relid };
    }
    return backoff;
}

/* --- The tentative snapshot */

bool small_read_open(struct scan_state *state)
{
    struct backoff *backoff = backoff_of(state->table);

    if (backoff->skips_left > 0) {
        backoff->skips_left--;
        return false;
    }
    state->tentative = connection_tentative_open(state->connection);
    cairn_snapshot_seek_exact(state->tentative);
    return true;
}

bool small_read_validate(struct scan_state *state, bool is_complete)
{
    struct backoff *backoff = backoff_of(state->table);
    bool is_valid = is_complete;

    if (is_valid && !cairn_snapshot_is_exact(state->tentative)) {
        state->round_trips++;
        is_valid = connection_validate(state->connection, state->tentative);
    }
    backoff->skips = is_valid ? 0 : Min(Max(2 * backoff->skips, SKIPS_FIRST), SKIPS_MAX);
    backoff->skips_left = backoff->skips;
    return is_valid;
}

/* EXPLAIN and warnings describe the run that returns the rows. Only round trips add up. */
void small_read_discard(struct scan_state *state)
{
    small_read_end(state);
    if (state->node_query != NULL) {
        state->node_query->counts = (struct node_counts){ 0 };
    }
    state->oddities = (struct oddities){ .context = state->oddities.context };
    state->runs = state->own_rows = state->keys_read = state->batches = 0;
    state->is_started = false;
}

/* --- Reading */

bool small_read_matches(ForeignScanState *node, TupleTableSlot *slot)
{
    /* The executor sets this only after the scan has returned the row. */
    slot->tts_tableOid = ((const struct scan_state *)node->fdw_state)->table->relid;
    node->ss.ps.ps_ExprContext->ecxt_scantuple = slot;
    return ExecQual(node->ss.ps.qual, node->ss.ps.ps_ExprContext);
}

/* Returns false if there are too many keys or rows. */
static bool read_rows(ForeignScanState *node, struct small_read *read, int64 wanted)
{
    struct scan_state *state = node->fdw_state;
    Size bytes = 0;
    int64 found = 0;

    scan_start(node);
    if (state->set.key_count > CAIRN_TENTATIVE_KEYS_MAX) {
        return false;
    }
    while (found < wanted) {
        TupleTableSlot *slot = scan_produce(node);
        MemoryContext old;
        HeapTuple row;

        if (TupIsNull(slot)) {
            read->has_all = true;
            break;
        }
        if (list_length(read->rows) == ROWS_MAX || bytes > BYTES_MAX) {
            return false;
        }
        slot_getallattrs(slot);
        old = MemoryContextSwitchTo(read->context);
        row = heap_form_tuple(slot->tts_tupleDescriptor, slot->tts_values, slot->tts_isnull);
        read->rows = lappend(read->rows, row);
        MemoryContextSwitchTo(old);
        bytes += row->t_len;
        found += wanted == ALL_ROWS || small_read_matches(node, slot);
    }
    return true;
}

void small_read_try(ForeignScanState *node)
{
    struct scan_state *state = node->fdw_state;
    int64 wanted = rows_wanted(state);
    struct small_read *read;
    MemoryContext context;
    bool is_complete;

    if (wanted == UNKNOWN_ROWS || !small_read_open(state)) {
        return;
    }
    context = AllocSetContextCreate(node->ss.ps.state->es_query_cxt, "cairn_fdw small read",
                                    ALLOCSET_DEFAULT_SIZES);
    read = MemoryContextAllocZero(context, sizeof *read);
    read->context = context;
    is_complete = read_rows(node, read, wanted);
    ExecClearTuple(node->ss.ss_ScanTupleSlot);
    scan_stop(state);
    if (small_read_validate(state, is_complete)) {
        small_read_end(state);
        state->small_read = read;
    } else {
        MemoryContextDelete(context);
        small_read_discard(state);
    }
}

TupleTableSlot *small_read_next(ForeignScanState *node)
{
    struct small_read *read = ((struct scan_state *)node->fdw_state)->small_read;
    TupleTableSlot *slot = ExecClearTuple(node->ss.ss_ScanTupleSlot);

    if (read->next == list_length(read->rows)) {
        CHECK(read->has_all); /* I2 */
        return slot;
    }
    heap_deform_tuple(list_nth(read->rows, read->next++), slot->tts_tupleDescriptor,
                      slot->tts_values, slot->tts_isnull);
    return ExecStoreVirtualTuple(slot);
}

void small_read_end(struct scan_state *state)
{
    if (state->tentative != NULL) {
        connection_snapshot_close(state->connection, state->tentative);
        state->tentative = NULL;
    }
}
