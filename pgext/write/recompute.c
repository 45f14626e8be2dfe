/* recompute.c: computes a statement's writes again for the rows that have changed before COMMIT.
 *
 *   BEGIN; UPDATE t SET n = n + 1 WHERE id >= 7; COMMIT;
 *
 * Drivers that disable autocommit send every statement in this form. If a mount changes a row
 * before the COMMIT, the WHERE and SET expressions are evaluated on the new version. PostgreSQL does
 * the same for a local row that it had to wait for. No plan is executed, so the transaction's later
 * changes to local tables cannot affect the result. All of these must hold:
 *
 * I1: The statement is the transaction's only use of Cairn. It returned no rows and changed no key,
 *     so nothing else can depend on the rows' values.
 * I2: The row still exists and satisfies the conditions, so the reported count stays right.
 * I3: The expressions and the table's constraints use only the row, constants, parameters and
 *     built-in functions whose results cannot have changed. An upsert's proposed row is a constant.
 * I4: The table has no triggers, generated columns or domains, and has not been altered since.
 * I5: The settings that affect conversions between values and text are as at the statement.
 *
 * A row that has changed once is *busy*: it may change again while a large commit is being sent. So
 * all other writes are sent first. Only then are the busy rows read, and the nodes prepare their
 * partitions before the others.
 *
 * A busy row must stay unchanged only for one read, one small write and the prepare of its
 * partition. The order of the partitions is lost if the commit meets another transaction's locks or
 * writes a hard link. */
#include "pgext/write/modify_state.h"
#include "pgext/write/recompute.h"
#include "pgext/plan/effects.h"
#include "pgext/table/key_set.h"
#include "pgext/txn/key_note.h"
#include "pgext/txn/load.h"
#include "pgext/txn/statement.h"
#include "pgext/cluster/lookups.h"
#include "pgext/scan/scan_state.h"
#include "pgext/unique/unique_check.h"

#include "access/relation.h"
#include "access/sysattr.h"
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "lib/stringinfo.h"
#include "storage/lmgr.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/partcache.h"
#include "utils/timestamp.h"

enum {
    BATCH_KEYS = 1024,
    BUSY_MAX = 32,          /* beyond this, only a key that fails a commit becomes busy */
    AHEAD_WRITES_MIN = 256, /* fewer writes are committed faster as a single request */
};

/* A saved statement. It is allocated in TopTransactionContext. */
struct recipe {
    struct connection *connection;
    bool is_delete;
    List *conditions;
    List *attnums; /* the columns that are set */
    List *values;  /* their expressions */
    ParamListInfo params;
    HeapTuple proposed; /* the row `excluded` of an upsert, or NULL */
    bool *wanted;       /* the columns that the statement read; NULL for all */
    bool needs_value;
    uint64 row_count;
    uint64 later_uses; /* statement_later_uses at that time */
    char *settings;
    List *busy; /* struct write_key * */
};

static struct recipe *saved;

/* --- Saving */

/* Returns the current values of the settings of I5, as one string. */
static char *conversion_settings(void)
{
    static const char *const names[] = { "array_nulls",           "bytea_output",  "DateStyle",
                                         "extra_float_digits",    "IntervalStyle", "lc_monetary",
                                         "search_path",           "TimeZone",      "xmloption",
                                         "timezone_abbreviations" };
    StringInfoData text;

    initStringInfo(&text);
    for (size_t i = 0; i < lengthof(names); i++) {
        const char *value = GetConfigOption(names[i], false, false);

        appendStringInfo(&text, "%s\n", value != NULL ? value : "");
    }
    return text.data;
}

static List *copy_values(const List *targets, int count)
{
    List *values = NIL;

    for (int i = 0; i < count; i++) {
        values = lappend(values, copyObject(list_nth_node(TargetEntry, targets, i)->expr));
    }
    return values;
}

static struct recipe *recipe_of_scan(const ModifyTable *plan, const ForeignScanState *node)
{
    const struct scan_state *scan = node->fdw_state;
    size_t size = sizeof *scan->wanted * (scan->table->column_count + 1);
    struct recipe *recipe = palloc0(sizeof *recipe);

    recipe->connection = scan->connection;
    recipe->is_delete = plan->operation == CMD_DELETE;
    recipe->conditions = copyObject(node->ss.ps.plan->qual); /* the others concern only the key */
    recipe->attnums = recipe->is_delete ? NIL : list_copy(linitial(plan->updateColnosLists));
    recipe->values = copy_values(node->ss.ps.plan->targetlist, list_length(recipe->attnums));
    recipe->wanted = memcpy(palloc(size), scan->wanted, size);
    recipe->needs_value = scan->needs_value;
    return recipe;
}

static struct recipe *recipe_of_upsert(const ModifyTable *plan, const struct modify_state *state)
{
    struct recipe *recipe = palloc0(sizeof *recipe);

    recipe->connection = state->connection;
    recipe->conditions = (List *)copyObject(plan->onConflictWhere);
    recipe->attnums = list_copy(plan->onConflictCols);
    recipe->values = copy_values(plan->onConflictSet, list_length(recipe->attnums));
    recipe->proposed = heap_copytuple(state->proposed);
    recipe->needs_value = true;
    return recipe;
}

void recompute_save(const QueryDesc *query)
{
    const ModifyTable *plan = (const ModifyTable *)query->plannedstmt->planTree;
    const PlanState *subplan = outerPlanState(query->planstate);
    MemoryContext old;

    saved = NULL;
    if (!IsA(plan, ModifyTable) || query->estate->es_processed == 0 ||
        plan->returningLists != NIL || plan->withCheckOptionLists != NIL) {
        return;
    }
    old = MemoryContextSwitchTo(TopTransactionContext);
    if (plan->onConflictAction == ONCONFLICT_UPDATE) {
        const struct modify_state *state =
            castNode(ModifyTableState, query->planstate)->resultRelInfo->ri_FdwState;

        saved = state->proposed != NULL ? recipe_of_upsert(plan, state) : NULL;
    } else if (plan->operation != CMD_INSERT && IsA(subplan, ForeignScanState) &&
               ((const Scan *)subplan->plan)->scanrelid ==
                   (Index)linitial_int(plan->resultRelations)) {
        saved = recipe_of_scan(plan, (const ForeignScanState *)subplan);
    }
    if (saved != NULL) {
        saved->row_count = query->estate->es_processed;
        saved->later_uses = statement_later_uses();
        saved->settings = conversion_settings();
        saved->params = copyParamList(query->params);
    }
    MemoryContextSwitchTo(old);
}

void recompute_forget(void)
{
    saved = NULL;
}

/* --- Recomputing */

static bool table_qualifies(Relation relation)
{
    TupleDesc desc = RelationGetDescr(relation);

    if (CheckRelationLockedByMe(relation, ShareUpdateExclusiveLock, true)) {
        return false; /* this transaction may have altered it; no other can */
    }
    for (int i = 0; i < desc->natts; i++) {
        Form_pg_attribute attribute = TupleDescAttr(desc, i);

        if (!attribute->attisdropped && (attribute->attgenerated != '\0' ||
                                         get_typtype(attribute->atttypid) == TYPTYPE_DOMAIN)) {
            return false;
        }
    }
    for (int i = 0; desc->constr != NULL && i < desc->constr->num_check; i++) {
        if (!effects_is_fixed(stringToNode(desc->constr->check[i].ccbin))) {
            return false;
        }
    }
    return effects_is_fixed((Node *)RelationGetPartitionQual(relation));
}

static TupleTableSlot *slot_new(EState *estate, Relation relation)
{
    return ExecInitExtraTupleSlot(estate, RelationGetDescr(relation), &TTSOpsHeapTuple);
}

/* The state of one call of recompute_writes. */
struct run {
    EState *estate;
    ResultRelInfo *target;
    struct modify_state modify;
    ExprContext *context; /* its scan tuple is the row's current version */
    ExprState *conditions;
    List *values; /* ExprState * */
    TupleTableSlot *new_slot;
    const bool *wanted;
    MemoryContext batch_context; /* for the results of one batch of lookups */
};

static void run_begin(struct run *run, EState *estate, Relation relation, CommandId cid)
{
    struct table *table = table_describe(relation);
    size_t size = sizeof(bool) * (table->column_count + 1);
    ListCell *cell;

    estate->es_param_list_info = saved->params;
    *run = (struct run){
        .estate = estate,
        .target = makeNode(ResultRelInfo),
        .modify = { .table = table,
                    .connection = saved->connection,
                    .estate = estate,
                    .cid = cid,
                    .rows_written = saved->row_count,
                    .is_set = palloc0(size) },
        .context = CreateExprContext(estate),
        .conditions = ExecInitQual(saved->conditions, NULL),
        .values = ExecInitExprList(saved->values, NULL),
        .new_slot = slot_new(estate, relation),
        .wanted = saved->wanted != NULL ? saved->wanted : memset(palloc(size), true, size),
    };
    run->batch_context =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw recompute", ALLOCSET_DEFAULT_SIZES);
    InitResultRelInfo(run->target, relation, 0, NULL, 0);
    run->target->ri_FdwState = &run->modify;
    run->context->ecxt_scantuple = slot_new(estate, relation);
    if (saved->proposed != NULL) {
        run->context->ecxt_innertuple =
            ExecStoreHeapTuple(saved->proposed, slot_new(estate, relation), false);
    }
    foreach (cell, saved->attnums) {
        run->modify.updated = bms_add_member(run->modify.updated,
                                             lfirst_int(cell) - FirstLowInvalidHeapAttributeNumber);
    }
}

/* Returns the old row with the SET expressions applied. */
static TupleTableSlot *set_columns(struct run *run)
{
    TupleTableSlot *old = run->context->ecxt_scantuple, *slot = ExecClearTuple(run->new_slot);
    int count = old->tts_tupleDescriptor->natts;
    ListCell *attnum, *value;

    memcpy(slot->tts_values, old->tts_values, sizeof *slot->tts_values * count);
    memcpy(slot->tts_isnull, old->tts_isnull, sizeof *slot->tts_isnull * count);
    forboth(attnum, saved->attnums, value, run->values)
    {
        int at = lfirst_int(attnum) - 1;

        slot->tts_values[at] = ExecEvalExpr(lfirst(value), run->context, &slot->tts_isnull[at]);
    }
    return ExecStoreVirtualTuple(slot);
}

static bool keeps_key(const struct table *table, TupleTableSlot *slot, const struct read_row *row)
{
    StringInfoData key;

    initStringInfo(&key);
    row_key(table, slot, &key);
    return key_compare(key.data, key.len, row->key, row->key_size) == 0;
}

/* Buffers the write for a row's current version. Returns false if I1 or I2 forbids it. */
static bool write_row(struct run *run, struct stored_row stored)
{
    const struct table *table = run->modify.table;
    TupleTableSlot *old = ExecClearTuple(run->context->ecxt_scantuple), *slot;
    struct oddities oddities = { .context = CurrentMemoryContext };
    struct key_filter filter = { 0 };
    struct read_row row = read_row_of(&stored);

    if (!row_store(table, &stored, run->wanted, &filter, old, &oddities)) {
        return false;
    }
    old->tts_tableOid = table->relid;
    row.refused = oddities.refused;
    if (!ExecQual(run->conditions, run->context)) {
        return false;
    }
    if (saved->is_delete) {
        modify_write_delete(&run->modify, &row);
        return true;
    }
    slot = set_columns(run);
    if (!keeps_key(table, slot, &row)) {
        return false;
    }
    modify_check_constraints(run->estate, run->target, slot, true);
    modify_write_change(run->estate, run->target, &row, old, slot);
    unique_reopen_newest(saved->connection);
    return true;
}

/* Reads the keys. The results replace those of the previous call. */
static struct lookups *look_up(struct run *run, const List *keys, struct cairn_request request)
{
    struct lookups *lookups;
    MemoryContext old;
    ListCell *cell;

    MemoryContextReset(run->batch_context);
    old = MemoryContextSwitchTo(run->batch_context);
    lookups = lookups_new(list_length(keys));
    foreach (cell, keys) {
        const struct write_key *key = lfirst(cell);

        request.key = key->bytes;
        request.key_size = key->size;
        lookups->requests[lookups->count++] = request;
    }
    lookups_run(lookups, saved->connection);
    MemoryContextSwitchTo(old);
    return lookups;
}

/* Returns true if a row may have left one of the keys, so that the row there is another one (I2).
 * Only an autocommit statement leaves rows unlocked. Its snapshot may have ended, so the clock must
 * do. A time that is too early only makes the statement run again. */
static bool may_have_moved(const List *keys)
{
    enum { CLOCK_ERROR_MS = 10 * 1000 };

    return statement_commits_next() &&
           key_note_any(
               saved->connection, NULL,
               TimestampTzPlusMilliseconds(GetCurrentTransactionStartTimestamp(), -CLOCK_ERROR_MS),
               keys);
}

/* Takes the keys' writes out of the buffer. It also waits for their row locks, which a large
 * statement has not kept: another session may be the one that changes them. */
static void withdraw_writes(struct run *run, const List *keys)
{
    ListCell *cell;

    foreach (cell, keys) {
        const struct write_key *key = lfirst(cell);
        struct key_lock lock =
            modify_lock_of(&run->modify, key->bytes, key->size,
                           saved->is_delete ? LCS_FORUPDATE : LCS_FORNOKEYUPDATE);

        key_lock_acquire(&lock, LockWaitBlock);
    }
    write_buffer_withdraw(saved->connection->buffer, keys);
}

/* Reads the rows of withdrawn keys, and buffers their writes. Returns false as write_row does. */
static bool write_rows(struct run *run, const List *keys)
{
    struct lookups *lookups =
        look_up(run, keys,
                (struct cairn_request){ .verb = saved->needs_value ? CAIRN_GET : CAIRN_GET_META });
    MemoryContext old = MemoryContextSwitchTo(run->context->ecxt_per_tuple_memory);
    bool is_written = true;

    for (int i = 0; i < lookups->count && is_written; i++) {
        ResetExprContext(run->context);
        is_written = lookups_found_row(lookups, i) && write_row(run, lookups_row(lookups, i));
    }
    MemoryContextSwitchTo(old);
    return is_written;
}

static void note_busy(const struct write_key *key)
{
    MemoryContext old = MemoryContextSwitchTo(TopTransactionContext);

    saved->busy = lappend(saved->busy, (void *)key);
    MemoryContextSwitchTo(old);
    key_lock_note_conflict(key->bytes, key->size);
}

/* Finds the changed rows among `keys`. They become busy, or are recomputed at once if too many are
 * busy already. A lease read suffices, because the commit checks all versions again. */
static bool sweep_batch(struct run *run, const List *keys)
{
    struct lookups *lookups = look_up(
        run, keys, (struct cairn_request){ .verb = CAIRN_GET_META, .consistency = CAIRN_LEASE });
    List *changed = NIL;

    for (int i = 0; i < lookups->count; i++) {
        struct write_key *key = list_nth(keys, i);

        if (lookups->results[i].status == 0 &&
            lookups->results[i].meta.version == key->newest->version) {
            continue;
        }
        if (list_length(saved->busy) < BUSY_MAX) {
            note_busy(key);
        } else {
            changed = lappend(changed, key);
        }
    }
    if (changed == NIL) {
        return true;
    }
    withdraw_writes(run, changed);
    return !may_have_moved(changed) && write_rows(run, changed);
}

/* A failed commit names only one key, so this checks all that are not busy. */
static bool sweep(struct run *run)
{
    struct write_key *key = write_buffer_first(saved->connection->buffer);
    List *keys = NIL;

    while (key != NULL) {
        for (; key != NULL && list_length(keys) < BATCH_KEYS; key = key->next[0]) {
            if (key->newest != NULL && !list_member_ptr(saved->busy, key)) {
                keys = lappend(keys, key);
            }
        }
        if (keys != NIL && !sweep_batch(run, keys)) {
            return false;
        }
        list_free(keys);
        keys = NIL;
    }
    return true;
}

static bool replace_writes(struct run *run, const struct write_key *changed)
{
    if (!list_member_ptr(saved->busy, changed)) {
        note_busy(changed);
        if (!sweep(run)) {
            return false;
        }
    }
    withdraw_writes(run, saved->busy);
    if (may_have_moved(saved->busy)) {
        return false;
    }
    if (write_buffer_count(saved->connection->buffer) >= AHEAD_WRITES_MIN) {
        load_send_ahead(saved->connection);
    }
    return write_rows(run, saved->busy);
}

/* Returns true if the buffer holds one write for each row of the statement, and nothing else. */
static bool buffer_qualifies(const struct write_buffer *buffer)
{
    return buffer != NULL && write_buffer_count(buffer) == saved->row_count &&
           !write_buffer_has_moves(buffer) && write_buffer_locks(buffer) == NULL;
}

bool recompute_writes(const struct write_key *changed)
{
    Relation relation;
    bool is_replaced = false;

    if (saved == NULL || saved->later_uses != statement_later_uses() /* I1 */ || changed == NULL ||
        !buffer_qualifies(saved->connection->buffer) ||
        !effects_is_fixed((Node *)saved->conditions) || !effects_is_fixed((Node *)saved->values)) {
        return false;
    }
    relation = try_relation_open(changed->newest->relid, AccessShareLock);
    if (relation == NULL) {
        return false;
    }
    if (table_qualifies(relation) && strcmp(saved->settings, conversion_settings()) == 0) {
        EState *estate = CreateExecutorState();
        MemoryContext old = MemoryContextSwitchTo(estate->es_query_cxt);
        struct run run;

        run_begin(&run, estate, relation, changed->newest->cid);
        is_replaced = replace_writes(&run, changed);
        MemoryContextSwitchTo(old);
        ExecResetTupleTable(estate->es_tupleTable, false);
        FreeExecutorState(estate);
    }
    relation_close(relation, AccessShareLock);
    CHECK(!is_replaced || buffer_qualifies(saved->connection->buffer)); /* I1, I2 */
    return is_replaced;
}
