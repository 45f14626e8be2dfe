/* fdw_scan.c: reads rows, merged with the transaction's own writes.
 *
 *   begin -> (first row) arguments are evaluated -> single keys, in chunks of one request each
 *                                                -> or walks over ranges, merged with the write buffer by key
 *
 * rescan forgets the arguments; end closes. An error skips end: a callback of the query's memory
 * context closes then.
 *
 * Where nobody looks at a column and no filter is left, nodes may count keys instead of delivering them
 * (wire/key_shape.h): as many empty rows follow those that were delivered, or one row with the sum if the plan
 * is count(*).
 *
 * Nodes may also filter the rows, keep only the first N, or aggregate them (node_query.h).
 *
 * I1: a key shows once: own writes hide what is stored under the same key, visible by command id
 *     (write_visible).
 * I2: rows come in key order, descending if the plan says so, unless ordered_scan.c sorts them.
 * I3: an error of the store is raised; it is never the end of the rows. */
#include "pgext/scan/scan_state.h"
#include "pgext/cluster/as_of.h"
#include "pgext/cluster/connection.h"
#include "pgext/plan/effects.h"
#include "pgext/plan/fdw_plan.h"
#include "pgext/plan/index_plan.h"
#include "pgext/row/key_filter.h"
#include "pgext/table/key_set.h"
#include "pgext/scan/ordered_scan.h"
#include "pgext/plan/node_plan.h"
#include "pgext/table/option.h"
#include "pgext/plan/pushdown.h"
#include "pgext/scan/read_set.h"
#include "pgext/txn/reading.h"
#include "pgext/txn/statement.h"
#include "pgext/row/row.h"
#include "pgext/row/view_gap.h"
#include "pgext/scan/row_lock.h"
#include "pgext/scan/unconfirmed.h"
#include "pgext/row/segment.h"
#include "pgext/txn/serial.h"
#include "pgext/txn/write_buffer.h"
#include "pgext/publish/table_copy.h"
#include "pgext/txn/other_writes.h"

#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "commands/explain.h"
#include "foreign/foreign.h"
#include "lib/ilist.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/numeric.h"
#include "utils/ruleutils.h"
#include "utils/snapmgr.h"

enum { CHUNK_KEYS_MIN = 64, CHUNK_KEYS_MAX = 1024, CHUNK_BYTES = 4 << 20 };
/* What the library begins with. */
enum { PAGE_ENTRIES_FIRST = 256 };
/* Own writes in what is counted; of more, all keys are read. */
enum { OWN_KEYS_APART = 16 };
/* Each value of a list costs a seek in every partition. With fewer rows for each, one scan is cheaper. */
enum { ROWS_PER_LIST_VALUE = 8 };

/* Returns the writes to merge with what is read, or NULL. */
static struct write_buffer *own_writes(const struct scan_state *state)
{
    return state->past == NULL ? state->connection->buffer : NULL;
}

/* --- Begin and end */

static void end_range_scan(struct scan_state *state, struct merged_scan *scan)
{
    if (state->node_query != NULL) {
        node_query_add_counts(&state->node_query->counts, scan);
    }
    merged_scan_close(scan);
}

static bool returns_partials(const struct scan_state *state)
{
    return state->node_query != NULL && state->node_query->aggregator != NULL;
}

void scan_stop(struct scan_state *state)
{
    for (int i = 0; i < state->result_count; i++) {
        cairn_result_free(&state->results[i]);
    }
    state->result_count = 0;
    cairn_result_free(&state->sparse);
    while (state->scan_count > 0) {
        end_range_scan(state, state->scans[--state->scan_count]);
    }
}

static void close_scan(void *arg)
{
    struct scan_state *state = arg;

    if (state->is_counted) {
        state->is_counted = false;
        scan_stop(state);
        small_read_end(state);
        ahead_forget(state);
        state->connection->scans--;
    }
}

static void read_plan(struct scan_state *state, ForeignScan *plan)
{
    List *kinds = list_nth(plan->fdw_private, SCAN_KINDS),
         *key_numbers = list_nth(plan->fdw_private, SCAN_KEY_NUMBERS),
         *branches = list_nth(plan->fdw_private, SCAN_BRANCHES);
    ListCell *cell;
    int i = 0;

    state->strategy = intVal(list_nth(plan->fdw_private, SCAN_STRATEGY));
    state->is_reverse = intVal(list_nth(plan->fdw_private, SCAN_REVERSE)) != 0;
    state->limit_hint = intVal(list_nth(plan->fdw_private, SCAN_LIMIT));
    state->handle = intVal(list_nth(plan->fdw_private, SCAN_NEEDS_HANDLE));
    state->expected = intVal(list_nth(plan->fdw_private, SCAN_EXPECTED));
    state->table_rows = intVal(list_nth(plan->fdw_private, SCAN_TABLE_ROWS));
    state->totals = list_nth(plan->fdw_private, SCAN_TOTALS);
    state->lock_strength = intVal(list_nth(plan->fdw_private, SCAN_LOCK));
    state->is_modified = intVal(list_nth(plan->fdw_private, SCAN_IS_MODIFIED)) != 0;
    if (list_nth(plan->fdw_private, SCAN_WANTED) != NIL || state->handle != 0 ||
        plan->scan.plan.qual != NIL || state->table->skips_values ||
        table_selects_names(state->table) || table_has_padded_key(state->table) ||
        !table_key_shape(state->table, state->shape)) {
        state->shape[0] = '\0';
    }
    state->wanted = palloc0(sizeof(bool) * (state->table->column_count + 1));
    state->needs_value = state->handle == 2 || state->table->skips_values;
    foreach (cell, (List *)list_nth(plan->fdw_private, SCAN_WANTED)) {
        const struct column *column = table_column(state->table, lfirst_int(cell));

        state->wanted[lfirst_int(cell) - 1] = true;
        state->needs_value |= column_is_of_value(column);
    }
    state->argument_count = list_length(kinds);
    state->arguments = palloc0(sizeof *state->arguments * (state->argument_count + 1));
    foreach (cell, plan->fdw_exprs) {
        if (i == state->argument_count) {
            break; /* what fdw_direct.c sets the value to */
        }
        state->arguments[i].kind = list_nth_int(kinds, i);
        state->arguments[i].key_number = list_nth_int(key_numbers, i);
        state->arguments[i].branch = list_nth_int(branches, i);
        state->arguments[i].type = getBaseType(exprType(lfirst(cell)));
        i++;
    }
}

/* The table, and where its rows go: what is above count(*) has another form. */
static void find_table(ForeignScanState *node, struct scan_state *state)
{
    ForeignScan *plan = (ForeignScan *)node->ss.ps.plan;
    Index relation_index =
        plan->scan.scanrelid > 0 ? plan->scan.scanrelid : bms_singleton_member(plan->fs_relids);
    RangeTblEntry *rte = exec_rt_fetch(relation_index, node->ss.ps.state);
    Relation relation = node->ss.ss_currentRelation;

    if (relation != NULL) {
        state->table = table_describe(relation);
        state->row_slot = node->ss.ss_ScanTupleSlot;
        return;
    }
    relation = table_open(rte->relid, NoLock);
    state->table = table_describe(relation);
    state->row_slot = ExecInitExtraTupleSlot(
        node->ss.ps.state, CreateTupleDescCopy(RelationGetDescr(relation)), &TTSOpsVirtual);
    table_close(relation, NoLock);
}

/* Returns true if a row's values decide whether the table shows it, or accepts a change of it. */
static bool judges_rows(Relation relation, const struct table *table)
{
    const TupleConstr *constraints = RelationGetDescr(relation)->constr;

    return relation->trigdesc != NULL || table->skips_values ||
           (constraints != NULL &&
            (constraints->num_check > 0 || constraints->has_generated_stored));
}

/* Does the statement do nothing but change the one row that this scan reads by its key? That row
 * may then be outdated, because COMMIT checks its version. Nothing would check a row that was
 * skipped or returned to the client. unconfirmed.c checks one that causes an error. */
static bool is_of_change_alone(ForeignScanState *node, const struct scan_state *state)
{
    const Plan *plan = node->ss.ps.plan;
    const ModifyTable *top = (const ModifyTable *)node->ss.ps.state->es_plannedstmt->planTree;

    return state->handle != 0 && state->strategy == STRATEGY_POINT && plan->qual == NIL &&
           IsA(top, ModifyTable) && outerPlan(top) == plan && !IsolationUsesXactSnapshot() &&
           top->returningLists == NIL && top->withCheckOptionLists == NIL &&
           !judges_rows(node->ss.ss_currentRelation, state->table) &&
           effects_only_adds((Node *)plan->targetlist);
}

void scan_begin(ForeignScanState *node, int eflags)
{
    ForeignScan *plan = (ForeignScan *)node->ss.ps.plan;
    EState *estate = node->ss.ps.state;
    struct scan_state *state = palloc0(sizeof *state);
    Oid user_id = compat_scan_user(estate, plan);
    bool depends; /* its keys do, on the rest of the plan */

    find_table(node, state);
    node->fdw_state = state;
    state->plan_state = &node->ss.ps;
    read_plan(state, plan);
    state->node_query =
        node_query_new(node, state->table, list_nth(plan->fdw_private, SCAN_NODE_QUERY),
                       list_nth(plan->fdw_private, SCAN_WANTED));
    if (node_query_order(state->node_query) != NIL) {
        state->ordered =
            ordered_scan_new(estate, state->table, node_query_order(state->node_query));
    }
    state->expressions = ExecInitExprList(plan->fdw_exprs, &node->ss.ps);
    state->run_context =
        AllocSetContextCreate(estate->es_query_cxt, "cairn_fdw run", ALLOCSET_DEFAULT_SIZES);
    state->row_context =
        AllocSetContextCreate(estate->es_query_cxt, "cairn_fdw row", ALLOCSET_DEFAULT_SIZES);
    state->oddities.context = estate->es_query_cxt;
    if (eflags & EXEC_FLAG_EXPLAIN_ONLY) {
        return;
    }
    if (!state->is_modified) {
        view_gap_begin(state->table, estate);
    }
    reading_check_parallel(state->table);
    state->connection =
        connection_get(state->table->server_id, OidIsValid(user_id) ? user_id : GetUserId());
    state->copy = table_copy_begin_scan(state->connection, state->table, node, state->wanted);
    if (state->strategy > STRATEGY_MULTI && state->totals == NIL &&
        index_plan_is_possible(state->table)) {
        index_cache_check(state->connection, state->table->relid); /* for a cached plan */
    }
    if (state->handle != 0 || state->lock_strength != LCS_NONE) {
        as_of_refuse(state->table, state->is_modified ? "write" : "lock rows of");
    }
    state->past = as_of_open(state->connection, state->table, estate, user_id);
    if (returns_partials(state)) {
        key_filter_init_with(&state->key_filter, state->table, node,
                             list_nth(state->node_query->private, NODE_CLAUSES),
                             intVal(list_nth(state->node_query->private, NODE_VARNO)));
    } else {
        key_filter_init(&state->key_filter, state->table, node);
    }
    depends = depends_on_plan((Node *)plan->fdw_exprs);
    state->is_repeatable = !depends && !state->key_filter.depends && state->handle == 0 &&
                           state->totals == NIL && !returns_partials(state) &&
                           !node_query_depends(state->node_query);
    if (state->past == NULL) {
        state->reading = reading_join(state->connection, statement_estate(estate),
                                      state->strategy == STRATEGY_POINT && !depends &&
                                          !depends_on_plan((Node *)plan->scan.plan.qual));
    }
    state->is_checked = is_of_change_alone(node, state);
    statement_note_use(estate);
    state->connection->scans++;
    state->is_counted = true;
    ahead_announce(state, estate, intVal(list_nth(plan->fdw_private, SCAN_AHEAD)));
    state->callback = (MemoryContextCallback){ .func = close_scan, .arg = state };
    MemoryContextRegisterResetCallback(estate->es_query_cxt, &state->callback);
}

void scan_end(ForeignScanState *node)
{
    struct scan_state *state = node->fdw_state;

    if (state != NULL) {
        row_lock_early_end(state);
        rescan_cache_end(state);
        if (state->ordered != NULL) {
            ordered_scan_reset(state->ordered);
        }
        close_scan(state);
        oddities_warn(state->table, &state->oddities);
        node_query_note_members(state->node_query);
        view_gap_warn(state->table);
    }
}

static void rescan(ForeignScanState *node)
{
    struct scan_state *state = node->fdw_state;

    CHECK(state->small_read == NULL && !state->is_single_row);
    if (rescan_cache_rewind(node)) {
        return;
    }
    row_lock_early_end(state);
    scan_stop(state);
    state->is_started = false;
}

/* What the scan reads from; NULL: the newest. */
static const struct cairn_snapshot *snapshot_of(struct scan_state *state)
{
    uint64 before = state->connection->round_trips;
    const struct cairn_snapshot *snapshot = state->past != NULL ? state->past
                                            : state->tentative != NULL
                                                ? state->tentative
                                                : reading_snapshot(state->reading);

    state->round_trips += state->connection->round_trips - before;
    return snapshot;
}

/* --- Starting a run */

/* A SERIALIZABLE commit would check the whole range of numbered keys, and so conflict with writes to
 * longer keys. */
static void make_set(struct scan_state *state)
{
    bool may_number = !node_query_beats_numbers(state->node_query) && !IsolationIsSerializable();

    key_set_make_sized(state->table, state->table_rows, may_number, state->arguments,
                       state->argument_count, &state->set);
}

/* Arguments, then keys or range, all in the run's memory. */
void scan_evaluate(ForeignScanState *node)
{
    struct scan_state *state = node->fdw_state;
    ExprContext *context = node->ss.ps.ps_ExprContext;
    MemoryContext old;
    ListCell *cell;
    int i = 0;

    MemoryContextReset(state->run_context);
    old = MemoryContextSwitchTo(state->run_context);
    foreach (cell, state->expressions) {
        if (i == state->argument_count) {
            break;
        }
        struct key_argument *argument = &state->arguments[i++];

        argument->value = ExecEvalExpr((ExprState *)lfirst(cell), context, &argument->is_null);
    }
    make_set(state);
    MemoryContextSwitchTo(old);
}

/* Where own writes begin in the range, in the direction of the scan. */
static struct write_key *first_own(struct scan_state *state)
{
    struct write_buffer *buffer = own_writes(state);
    const struct key_range *range = state->range;

    if (buffer == NULL) {
        return NULL;
    }
    return state->is_reverse
               ? write_buffer_last_below(buffer, range->to.data, range->to.len)
               : write_buffer_first_at_least(buffer, range->from.data, range->from.len);
}

/* Did the transaction write in the range? Then its keys are merged one by one. */
static bool has_own(const struct scan_state *state, const struct key_range *range)
{
    struct write_buffer *buffer = own_writes(state);
    struct write_key *first =
        buffer != NULL ? write_buffer_first_at_least(buffer, range->from.data, range->from.len)
                       : NULL;

    return first != NULL && key_range_contains(range, first->bytes, first->size);
}

/* Gives each of a few own writes a range of its own, so that the nodes can count what lies between. */
static void split_at_own(struct scan_state *state)
{
    struct key_set *set = &state->set;
    struct key_range *ranges =
        palloc(sizeof *ranges * (set->range_count + 2 * (OWN_KEYS_APART + 1)));
    int count = 0, found = 0;

    for (int i = 0; i < set->range_count; i++) {
        struct key_range rest = set->ranges[i];
        struct write_key *own =
            write_buffer_first_at_least(own_writes(state), rest.from.data, rest.from.len);

        for (; own != NULL && key_range_contains(&rest, own->bytes, own->size);
             own = own->next[0]) {
            struct key_range key;

            if (found++ == OWN_KEYS_APART) {
                return;
            }
            initStringInfo(&key.from);
            appendBinaryStringInfo(&key.from, own->bytes, own->size);
            initStringInfo(&key.to);
            appendBinaryStringInfo(&key.to, own->bytes, own->size);
            appendStringInfoChar(&key.to, '\0');
            key.is_sparse = false;
            ranges[count++] = (struct key_range){ rest.from, key.from, rest.is_sparse };
            ranges[count++] = key;
            rest.from = key.to;
        }
        ranges[count++] = rest;
    }
    set->ranges = ranges;
    set->range_count = count;
}

static uint32 page_entries(const struct scan_state *state)
{
    if (state->limit_hint > 0 || state->table->fetch_size > 0) {
        return state->limit_hint > 0 ? state->limit_hint : state->table->fetch_size;
    }
    if (state->set.numbers.count > 0 &&
        (state->expected > 0 || node_query_gathers_lookup(state->node_query))) {
        return state->set.numbers.count;
    }
    return state->expected > PAGE_ENTRIES_FIRST ? state->expected : 0;
}

/* Appends the range's scan to state->scans. */
static void open_range(struct scan_state *state, const struct key_range *range)
{
    const struct cairn_snapshot *snapshot = snapshot_of(state);
    bool is_widened = range->from.len > CAIRN_KEY_BYTES_MAX || range->to.len > CAIRN_KEY_BYTES_MAX;
    bool may_reduce = !is_widened && (state->ordered != NULL || !has_own(state, range));
    const struct cairn_query *query =
        range->is_sparse ? NULL : node_query_get(state->node_query, may_reduce);
    struct cairn_scan_options options = {
        .from = range->from.data,
        .from_size = Min(range->from.len, CAIRN_KEY_BYTES_MAX),
        .to = range->to.data,
        .to_size = range->to.len,
        .reverse = state->is_reverse,
        .page_entries = page_entries(state),
        /* Not keys only, because only its record shows that a key is a directory. */
        .meta_only = !state->needs_value && query == NULL,
        .consistency = snapshot != NULL ? CAIRN_SNAPSHOT : CAIRN_LINEARIZABLE,
        .snapshot = snapshot,
        .partitions = state->is_sampling ? 1 : 0,
    };
    int parts = query != NULL ? node_query_count_parts(state->node_query) : 1;
    struct merged_scan *merged;

    if (range->is_sparse && !state->is_reverse &&
        table_key_shape(state->table, state->sparse_shape)) {
        options.meta_only = true;
        options.shape = state->sparse_shape;
        options.shape_from = state->table->prefix_size;
    } else if (range->is_sparse) {
        options.meta_only = true;
    } else if (state->shape[0] != '\0' && !has_own(state, range)) {
        options.shape = state->shape;
        options.shape_from = state->table->prefix_size;
    }

    if (is_widened) {
        options.shape = NULL;
    }
    if (options.to_size >
        CAIRN_KEY_BYTES_MAX) { /* a wider bound; each key is compared with the real one */
        char *bound = MemoryContextAlloc(state->run_context, CAIRN_KEY_BYTES_MAX);

        memcpy(bound, range->to.data, CAIRN_KEY_BYTES_MAX);
        options.to_size = prefix_successor(bound, CAIRN_KEY_BYTES_MAX);
        options.to = bound;
    }
    merged = merged_scan_new(state->plan_state->state->es_query_cxt, state->connection, parts,
                             state->is_reverse);
    merged->has_query = query != NULL;
    state->scans[state->scan_count++] = merged;
    for (int part = 0; part < parts; part++) {
        struct cairn_scan *scan;

        if (query != NULL) {
            node_query_select_part(state->node_query, part);
        }
        scan = connection_scan_query(state->connection, &options, query);
        merged_scan_add(merged, scan);
        if (state->set.numbers.count > 0) {
            cairn_scan_only_numbers(scan, &state->set.numbers);
        }
    }
}

static const struct key_range *nth_range(struct scan_state *state, int n)
{
    return &state->set.ranges[state->is_reverse ? state->set.range_count - 1 - n : n];
}

/* Goes on to the next range. What follows is opened with it, unless few rows are wanted: what is open
 * is asked for together. */
static void next_range(struct scan_state *state)
{
    int ahead = state->limit_hint > 0 ? 1 : RANGES_AHEAD;

    if (state->range != NULL) {
        end_range_scan(state, state->scans[0]);
        memmove(state->scans, state->scans + 1, sizeof *state->scans * --state->scan_count);
        state->next_range++;
    }
    if (state->next_range >= state->set.range_count) {
        state->range = NULL;
        return;
    }
    if (state->scan_count == 0) {
        while (state->scan_count < ahead &&
               state->next_range + state->scan_count < state->set.range_count) {
            open_range(state, nth_range(state, state->next_range + state->scan_count));
            if (state->scans[state->scan_count - 1]->count > 1) {
                break; /* the parts of one list are enough at once */
            }
        }
    }
    state->range = nth_range(state, state->next_range);
    state->serial_range =
        state->past == NULL ? serial_note_range(state->connection, state->range, state->is_reverse)
                            : NULL;
    state->own = first_own(state);
    state->has_entry = false;
    state->is_scan_over = false;
    state->counted = 0;
}

void scan_rewind(struct scan_state *state)
{
    scan_stop(state);
    state->next_key = 0;
    state->chunk_at = state->chunk_count = 0;
    state->chunk_size =
        state->limit_hint > 0 ? Min(state->limit_hint, CHUNK_KEYS_MAX) : CHUNK_KEYS_MIN;
    state->next_range = 0;
    state->range = NULL;
    next_range(state);
}

static bool wants_key(void *arg, const char *key, int size)
{
    struct scan_state *state = arg;
    MemoryContext old = MemoryContextSwitchTo(state->run_context);
    bool is_row = row_store(state->table, &(struct stored_row){ .key = key, .key_size = size },
                            state->wanted, &state->key_filter, state->row_slot, &state->oddities);

    MemoryContextSwitchTo(old);
    return is_row;
}

void scan_start(ForeignScanState *node)
{
    struct scan_state *state = node->fdw_state;

    scan_evaluate(node);
    node_query_restart(state->node_query);
    if (state->node_query != NULL) {
        state->node_query->list_values_max = state->table_rows / ROWS_PER_LIST_VALUE;
    }
    state->is_started = true;
    state->has_returned_totals = false;
    state->runs++;
    state->curcid = node->ss.ps.state->es_snapshot->curcid;
    if (state->past == NULL) {
        other_writes_refuse((struct intended_read){ state->connection, state->table, &state->set,
                                                    state->curcid, wants_key, state });
    }
    if (state->is_reverse || state->limit_hint > 0 || state->node_query != NULL) {
        state->shape[0] = '\0';
    } else if (state->shape[0] != '\0' && own_writes(state) != NULL) {
        MemoryContext old = MemoryContextSwitchTo(state->run_context);

        split_at_own(state);
        MemoryContextSwitchTo(old);
    }
    if (state->ordered != NULL) {
        ordered_scan_reset(state->ordered); /* it rewinds for each batch */
    } else {
        scan_rewind(state);
    }
}

/* --- Single keys */

static void reserve_chunk(struct scan_state *state, MemoryContext context, int count)
{
    MemoryContext old;

    if (count <= state->chunk_capacity) {
        return;
    }
    old = MemoryContextSwitchTo(context);
    state->requests = palloc0(sizeof *state->requests * count);
    state->results = palloc0(sizeof *state->results * count);
    state->chunk_writes = palloc0(sizeof *state->chunk_writes * count);
    state->chunk_result = palloc0(sizeof *state->chunk_result * count);
    state->chunk_capacity = count;
    MemoryContextSwitchTo(old);
}

static struct key_item *nth_key(struct scan_state *state, int n)
{
    return &state->set.keys[state->is_reverse ? state->set.key_count - 1 - n : n];
}

struct cairn_request scan_request(struct scan_state *state, const struct key_item *item)
{
    const struct cairn_snapshot *snapshot = snapshot_of(state);

    return (struct cairn_request){ .verb = state->needs_value ? CAIRN_GET : CAIRN_GET_META,
                                   .key = item->bytes,
                                   .key_size = item->size,
                                   .consistency =
                                       snapshot != NULL ? CAIRN_SNAPSHOT : CAIRN_LINEARIZABLE,
                                   .snapshot = snapshot };
}

/* The primary answers alone for a row that is checked later. That nothing is there would not be checked, so that is asked for as ever. */
static void fetch_one(struct scan_state *state)
{
    struct cairn_request *request = &state->requests[0];
    struct cairn_result *result = &state->results[0];

    if (state->is_checked && request->consistency == CAIRN_LINEARIZABLE) {
        request->consistency = CAIRN_LEASE;
        if (connection_call(state->connection, request, result) == 0 &&
            (result->meta.attributes.flags & CAIRN_FLAG_DIRECTORY) == 0) {
            unconfirmed_note(state, request->key, request->key_size, result->meta.version);
            return;
        }
        cairn_result_free(result);
        request->consistency = CAIRN_LINEARIZABLE;
        state->round_trips++;
    }
    if (connection_call(state->connection, request, result) == 0 && state->loop != NULL) {
        unconfirmed_note(state, request->key, request->key_size, result->meta.version);
    }
}

/* Asks for the next keys at once; those with own writes are not asked for. */
static void fetch_chunk(ForeignScanState *node)
{
    struct scan_state *state = node->fdw_state;
    int count = Min(state->chunk_size, state->set.key_count - state->next_key), asked = 0;
    size_t bytes = 0;

    scan_stop(state);
    reserve_chunk(state, node->ss.ps.state->es_query_cxt, count);
    for (int i = 0; i < count; i++) {
        struct key_item *item = nth_key(state, state->next_key + i);
        struct write_key *own = own_writes(state) != NULL
                                    ? write_buffer_find(own_writes(state), item->bytes, item->size)
                                    : NULL;
        int ahead = key_set_find(&state->ahead, item->bytes, item->size);

        state->chunk_writes[i] = own != NULL ? write_visible(own, state->curcid) : NULL;
        state->chunk_result[i] =
            ahead >= 0 ? &state->ahead_results[ahead] : row_lock_reuse(state, item);
        if (state->chunk_writes[i] == NULL && state->chunk_result[i] == NULL) {
            if (state->set.key_count == 1 && state->past == NULL &&
                reading_sees_latest(state->reading)) {
                row_lock_early(state, item);
            }
            state->requests[asked] = scan_request(state, item);
            state->chunk_result[i] = &state->results[asked++];
        }
    }
    memset(state->results, 0, sizeof *state->results * count);
    state->result_count = asked;
    if (asked == 1) {
        fetch_one(state);
        row_lock_early_confirm(state, &state->results[0]);
    } else if (asked > 1) {
        connection_call_many(state->connection, state->requests, asked, state->results, false);
    }
    state->round_trips += asked > 0;
    state->keys_read += asked;
    for (int i = 0; i < asked; i++) {
        bytes += state->results[i].value_size;
        if (state->past == NULL) {
            serial_note_key(state->connection, &state->requests[i], &state->results[i]);
        }
    }
    state->chunk_at = 0;
    state->chunk_count = count;
    if (bytes < CHUNK_BYTES / 4) {
        state->chunk_size = Min(state->chunk_size * 4, CHUNK_KEYS_MAX);
    }
}

/* The next row, or false. What it points to lives until the next call. */
static bool next_by_key(ForeignScanState *node, struct stored_row *row)
{
    struct scan_state *state = node->fdw_state;

    for (;;) {
        struct key_item *item;
        int at = state->chunk_at;

        if (at == state->chunk_count) {
            state->next_key += state->chunk_count;
            state->chunk_count = 0;
            if (state->next_key >= state->set.key_count) {
                return false;
            }
            fetch_chunk(node);
            continue;
        }
        state->chunk_at++;
        item = nth_key(state, state->next_key + at);
        *row = (struct stored_row){ .key = item->bytes, .key_size = item->size };
        if (state->chunk_writes[at] != NULL) {
            if (state->chunk_writes[at]->kind == WRITE_DELETE) {
                continue;
            }
            row->value = write_value(state->connection, state->chunk_writes[at]);
            row->value_size = row->size = state->chunk_writes[at]->value_size;
            row->expires_at_us = state->chunk_writes[at]->expires_at_us;
            state->own_rows++;
            return true;
        } else {
            struct cairn_result *result = state->chunk_result[at];

            if (result->status == CAIRN_NOT_FOUND ||
                (result->meta.attributes.flags & CAIRN_FLAG_DIRECTORY) != 0) {
                continue;
            }
            if (result->status != 0) {
                connection_raise(state->connection, result->status, NULL);
            }
            row->value = result->value;
            row->value_size = result->value_size;
            row->size = result->meta.size;
            row->meta = &result->meta;
            return true;
        }
    }
}

/* --- Ranges */

static void advance_own(struct scan_state *state)
{
    state->own = state->is_reverse ? state->own->previous : state->own->next[0];
}

/* Moves to the next own key that has something to say and is in the range. */
static struct write *peek_own(struct scan_state *state)
{
    while (state->own != NULL) {
        struct write *write = write_visible(state->own, state->curcid);

        if (!key_range_contains(state->range, state->own->bytes, state->own->size)) {
            state->own = NULL;
            break;
        }
        if (write != NULL) {
            return write;
        }
        advance_own(state);
    }
    return NULL;
}

static void peek_entry(struct scan_state *state)
{
    while (!state->has_entry && !state->is_scan_over) {
        uint64 before = state->connection->round_trips;

        if (!merged_scan_next(state->scans[0], &state->entry)) {
            const struct cairn_scan *scan = merged_scan_current(state->scans[0]);

            state->is_scan_over = true;
            serial_range_finish(state->serial_range);
            state->counted = state->range->is_sparse ? 0 : cairn_scan_counted(scan);
            state->counted_bytes = cairn_scan_counted_bytes(scan);
            state->keys_read += state->counted;
        } else if (state->entry.key == NULL) {
            state->has_entry = true; /* partial aggregates; there are no own writes to merge with */
        } else {
            state->keys_read++;
            if (state->node_query != NULL && !state->scans[0]->has_query) {
                state->node_query->counts.unqueried++;
            }
            serial_range_reach(state->serial_range, &state->entry);
            state->has_entry =
                (state->entry.meta.attributes.flags & CAIRN_FLAG_DIRECTORY) == 0 &&
                key_range_contains(state->range, state->entry.key, state->entry.key_size);
        }
        state->round_trips += state->connection->round_trips - before;
    }
}

static bool next_in_ranges(struct scan_state *state, struct stored_row *row)
{
    while (state->range != NULL) {
        struct write *own = peek_own(state);
        int order = 0; /* negative: own first */

        peek_entry(state);
        if (own == NULL && !state->has_entry) {
            if (state->counted > 0) {
                row->key = NULL;
                return true;
            }
            next_range(state);
            continue;
        }
        if (own == NULL) {
            order = 1;
        } else if (!state->has_entry) {
            order = -1;
        } else {
            order = key_compare(state->own->bytes, state->own->size, state->entry.key,
                                state->entry.key_size);
            order = state->is_reverse ? -order : order;
        }
        if (order > 0) {
            state->has_entry = false; /* borrowed until the next call */
            *row = (struct stored_row){ .key = state->entry.key,
                                        .key_size = state->entry.key_size,
                                        .value = state->entry.value,
                                        .value_size = state->entry.value_size,
                                        .size = state->entry.meta.size,
                                        .meta = &state->entry.meta };
            return true;
        }
        if (order == 0) {
            state->has_entry = false;
            state->hidden_rows++;
        }
        *row = (struct stored_row){ .key = state->own->bytes,
                                    .key_size = state->own->size,
                                    .value = write_value(state->connection, own),
                                    .value_size = own->value_size,
                                    .size = own->value_size,
                                    .expires_at_us = own->expires_at_us };
        advance_own(state);
        if (own->kind == WRITE_PUT) {
            state->own_rows++;
            return true;
        }
    }
    return false;
}

/* --- Rows */

/* A row of which nobody wants more than that it is there. */
static void store_nothing(TupleTableSlot *slot)
{
    memset(slot->tts_isnull, true, sizeof *slot->tts_isnull * slot->tts_tupleDescriptor->natts);
    ExecStoreVirtualTuple(slot);
}

/* Of a sparse range only keys came. If the row's passes, what is stored is asked for. */
static bool fetch_sparse(struct scan_state *state, struct stored_row *row)
{
    struct key_item item = { .bytes = (char *)row->key, .size = row->key_size };
    struct cairn_request request = scan_request(state, &item);

    if (!row_store(state->table, row, state->wanted, &state->key_filter, state->row_slot,
                   &state->oddities)) {
        return false;
    }
    cairn_result_free(&state->sparse);
    if (connection_call(state->connection, &request, &state->sparse) != 0) {
        return false; /* gone meanwhile */
    }
    state->round_trips++;
    row->value = state->sparse.value;
    row->value_size = state->sparse.value_size;
    row->size = state->sparse.meta.size;
    row->meta = &state->sparse.meta;
    return true;
}

bool scan_fetch(ForeignScanState *node, struct stored_row *row)
{
    struct scan_state *state = node->fdw_state;

    if (state->set.range_count == 0) {
        return next_by_key(node, row);
    }
    while (next_in_ranges(state, row)) {
        if (row->key == NULL || !state->range->is_sparse || !state->needs_value ||
            row->meta == NULL || fetch_sparse(state, row)) {
            return true;
        }
        CHECK_FOR_INTERRUPTS();
    }
    return false;
}

/* Returns true if the wrapper or the nodes look into every row of the table. */
static bool passes_all_rows(const struct scan_state *state)
{
    return state->strategy == STRATEGY_FULL && state->key_filter.condition == NULL &&
           state->ordered == NULL && node_query_index(state->node_query) == NULL;
}

/* The next row, in state->row_slot. False: there is none. *counted: so many rows of which nothing is
 * known. */
bool scan_next(ForeignScanState *node, struct stored_row *row, uint64 *counted)
{
    struct scan_state *state = node->fdw_state;
    bool is_there, is_row;
    MemoryContext old;

    *counted = 0;
    row_lock_early_end(state);
    ExecClearTuple(state->row_slot);
    old = MemoryContextSwitchTo(state->row_context);
    do {
        CHECK_FOR_INTERRUPTS();
        MemoryContextReset(state->row_context);
        is_there = state->ordered != NULL ? ordered_scan_next(node, row) : scan_fetch(node, row);
        if (is_there && row->key == NULL) {
            *counted = state->counted;
            break;
        }
        is_row = is_there && row_store(state->table, row, state->wanted, &state->key_filter,
                                       state->row_slot, &state->oddities);
    } while (is_there && !is_row);
    MemoryContextSwitchTo(old);
    if (!is_there) {
        row_lock_early_end(state);
        if (state->table->members != NULL) {
            state->table->members->is_complete = passes_all_rows(state);
        }
    }
    return is_there;
}

struct read_row *scan_save_row(struct scan_state *state, const struct stored_row *row)
{
    struct read_row *saved = read_set_add(state, row, &state->row_slot->tts_tid);

    state->early.row = state->early.key != NULL ? saved : NULL;
    return saved;
}

/* Counts the rows, and adds up the sizes of their values. */
static void add_rows(ForeignScanState *node, uint64 *rows, uint64 *bytes)
{
    struct scan_state *state = node->fdw_state;
    struct stored_row row;
    uint64 counted;

    *rows = *bytes = 0;
    while (scan_next(node, &row, &counted)) {
        *rows += counted > 0 ? counted : 1;
        *bytes += counted > 0 ? state->counted_bytes : row.size;
        state->counted = 0;
    }
}

static Datum total_datum(enum total total, uint64 rows, uint64 bytes)
{
    return total == TOTAL_ROWS    ? Int64GetDatum((int64)rows)
           : total == TOTAL_SIZES ? Int64GetDatum((int64)bytes)
                                  : NumericGetDatum(int64_to_numeric((int64)bytes));
}

/* The one row of count(*) and its kin. */
static TupleTableSlot *count_rows(ForeignScanState *node)
{
    struct scan_state *state = node->fdw_state;
    TupleTableSlot *slot = node->ss.ss_ScanTupleSlot;
    uint64 rows, bytes;

    ExecClearTuple(slot);
    if (state->has_returned_totals) {
        return slot;
    }
    add_rows(node, &rows, &bytes);
    state->has_returned_totals = true;
    for (int i = 0; i < slot->tts_tupleDescriptor->natts; i++) {
        enum total total = list_nth_int(state->totals, i);

        slot->tts_isnull[i] = total != TOTAL_ROWS && rows == 0;
        slot->tts_values[i] = slot->tts_isnull[i] ? 0 : total_datum(total, rows, bytes);
    }
    return ExecStoreVirtualTuple(slot);
}

/* The next row of a scan below a Finalize Aggregate. */
static TupleTableSlot *next_partial(ForeignScanState *node)
{
    struct scan_state *state = node->fdw_state;
    struct node_aggregator *aggregator = state->node_query->aggregator;
    struct stored_row row;
    uint64 counted;

    ExecClearTuple(node->ss.ss_ScanTupleSlot);
    while (scan_next(node, &row, &counted)) {
        if (row.key == NULL) {
            node_aggregator_store_partial(aggregator,
                                          cairn_scan_partial(merged_scan_current(state->scans[0])));
            break;
        }
        if (node_aggregator_store_row(aggregator, state->row_slot)) {
            break;
        }
    }
    return node->ss.ss_ScanTupleSlot;
}

TupleTableSlot *scan_produce(ForeignScanState *node)
{
    struct scan_state *state = node->fdw_state;
    TupleTableSlot *slot = state->row_slot;
    struct stored_row row;
    uint64 counted;

    if (state->totals != NIL) {
        return count_rows(node);
    }
    if (returns_partials(state)) {
        return next_partial(node);
    }
    if (!scan_next(node, &row, &counted)) {
        rescan_cache_note(state, slot);
        return slot;
    }
    if (counted > 0) {
        state->counted--;
        store_nothing(slot);
    }
    if (state->handle != 0) {
        scan_save_row(state, &row);
    }
    rescan_cache_note(state, slot);
    return slot;
}

static TupleTableSlot *next_slot(ForeignScanState *node)
{
    struct scan_state *state = node->fdw_state;

    if (state->runs == 0) {
        small_read_try(node);
        single_row_try(node);
    }
    if (state->is_single_row) {
        return single_row_next(node);
    }
    if (state->small_read != NULL) {
        return small_read_next(node);
    }
    if (rescan_cache_next(state, state->row_slot)) {
        return state->row_slot;
    }
    if (!state->is_started) {
        scan_start(node);
    }
    return scan_produce(node);
}

static TupleTableSlot *iterate(ForeignScanState *node)
{
    const struct scan_state *state = node->fdw_state;
    TupleTableSlot *slot = next_slot(node);

    if (state->copy != NULL) {
        table_copy_check_scan(state->copy);
    }
    return slot;
}

/* For a scan of totals, a recheck (EvalPlanQual) asks this callback for the row. */
static bool recheck(ForeignScanState *node, TupleTableSlot *slot)
{
    if (((Scan *)node->ss.ps.plan)->scanrelid == 0) {
        MemoryContext old =
            MemoryContextSwitchTo(node->ss.ps.ps_ExprContext->ecxt_per_tuple_memory);

        iterate(node);
        MemoryContextSwitchTo(old);
    }
    return true;
}

void scan_init(FdwRoutine *routine)
{
    routine->BeginForeignScan = scan_begin;
    routine->IterateForeignScan = iterate;
    routine->RecheckForeignScan = recheck;
    routine->ReScanForeignScan = rescan;
    routine->EndForeignScan = scan_end;
    routine->ExplainForeignScan = scan_explain;
}
