/* recompute.c: computes a transaction's only write again, if its row has changed before COMMIT.
 *
 *   BEGIN; UPDATE t SET n = n + 1 WHERE id = 7; COMMIT;
 *
 * Drivers that disable autocommit send every statement in this form. If a mount changes the row
 * before the COMMIT, the WHERE and SET expressions are evaluated on the new version. The outcome is
 * the same as if the mount had written first. No plan is executed, so the transaction's later
 * changes to local tables cannot affect the result. All of these must hold:
 *
 * I1: The statement is the transaction's only use of Cairn. It reported one row and returned none,
 *     so nothing else can depend on the row's values.
 * I2: The row still exists and satisfies the conditions, so the reported count stays right.
 * I3: The expressions and the table's constraints use only the row, constants, parameters and
 *     built-in functions whose results cannot have changed. An upsert's proposed row is a constant.
 * I4: The table has no triggers, generated columns or domains, and has not been altered since. */
#include "modify_state.h"
#include "recompute.h"
#include "effects.h"
#include "key_set.h"
#include "lookups.h"
#include "scan_state.h"

#include "access/relation.h"
#include "access/sysattr.h"
#include "catalog/pg_type.h"
#include "executor/executor.h"
#include "storage/lmgr.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/partcache.h"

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
};

static struct recipe *saved;

/* --- Saving */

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

    if (!IsA(plan, ModifyTable) || query->estate->es_processed != 1 ||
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

/* Reads the key's current row into *row and the slot. Returns false if there is none. */
static bool read_current(const struct table *table, const struct write_key *key,
                         struct read_row *row, TupleTableSlot *slot)
{
    struct lookups *lookups = lookups_new(1);
    struct oddities oddities = { .context = CurrentMemoryContext };
    struct key_filter filter = { 0 };
    size_t size = sizeof(bool) * (table->column_count + 1);
    const bool *wanted = saved->wanted != NULL ? saved->wanted : memset(palloc(size), true, size);
    struct stored_row stored;

    lookups->requests[lookups->count++] =
        (struct cairn_request){ .verb = saved->needs_value ? CAIRN_GET : CAIRN_GET_META,
                                .key = memcpy(palloc(key->size), key->bytes, key->size),
                                .key_size = key->size };
    lookups_run(lookups, saved->connection);
    if (!lookups_found_row(lookups, 0)) {
        return false;
    }
    stored = lookups_row(lookups, 0);
    if (!row_store(table, &stored, wanted, &filter, slot, &oddities)) {
        return false;
    }
    slot->tts_tableOid = table->relid;
    *row = read_row_of(&stored);
    row->refused = oddities.refused;
    return true;
}

/* Returns the old row with the SET expressions applied, and lists their columns in the state. */
static TupleTableSlot *set_columns(struct modify_state *state, ExprContext *context,
                                   TupleTableSlot *slot)
{
    TupleTableSlot *old = context->ecxt_scantuple;
    int count = old->tts_tupleDescriptor->natts;
    ListCell *attnum, *value;

    memcpy(slot->tts_values, old->tts_values, sizeof *slot->tts_values * count);
    memcpy(slot->tts_isnull, old->tts_isnull, sizeof *slot->tts_isnull * count);
    forboth(attnum, saved->attnums, value, saved->values)
    {
        int at = lfirst_int(attnum) - 1;

        slot->tts_values[at] =
            ExecEvalExpr(ExecInitExpr(lfirst(value), NULL), context, &slot->tts_isnull[at]);
        state->updated =
            bms_add_member(state->updated, at + 1 - FirstLowInvalidHeapAttributeNumber);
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

static bool replace_write(EState *estate, Relation relation, const struct write *write)
{
    ExprContext *context = CreateExprContext(estate);
    ResultRelInfo *target = makeNode(ResultRelInfo);
    struct modify_state state = { .table = table_describe(relation),
                                  .connection = saved->connection,
                                  .cid = write->cid };
    TupleTableSlot *old = slot_new(estate, relation), *slot;
    struct read_row row;

    if (!read_current(state.table, write->key, &row, old)) {
        return false;
    }
    context->ecxt_scantuple = old;
    if (saved->proposed != NULL) {
        context->ecxt_innertuple =
            ExecStoreHeapTuple(saved->proposed, slot_new(estate, relation), false);
    }
    if (!ExecQual(ExecInitQual(saved->conditions, NULL), context)) {
        return false;
    }
    write_buffer_forget(state.connection, NULL);
    if (saved->is_delete) {
        modify_write_delete(&state, &row);
        return true;
    }
    slot = set_columns(&state, context, slot_new(estate, relation));
    if (!keeps_key(state.table, slot, &row)) {
        return false;
    }
    state.is_set = palloc0(sizeof *state.is_set * (state.table->column_count + 1));
    InitResultRelInfo(target, relation, 0, NULL, 0);
    target->ri_FdwState = &state;
    modify_check_constraints(estate, target, slot, true);
    modify_write_change(estate, target, &row, old, slot);
    return true;
}

bool recompute_write(void)
{
    const struct write *write = saved != NULL && saved->connection->buffer != NULL
                                    ? write_buffer_top(saved->connection->buffer)
                                    : NULL;
    Relation relation;
    bool is_replaced = false;

    if (write == NULL || write->below != NULL ||
        write_buffer_locks(saved->connection->buffer) != NULL ||
        !effects_is_fixed((Node *)saved->conditions) || !effects_is_fixed((Node *)saved->values)) {
        return false;
    }
    relation = try_relation_open(write->relid, AccessShareLock);
    if (relation == NULL) {
        return false;
    }
    if (table_qualifies(relation)) {
        EState *estate = CreateExecutorState();
        MemoryContext old = MemoryContextSwitchTo(estate->es_query_cxt);

        estate->es_param_list_info = saved->params;
        is_replaced = replace_write(estate, relation, write);
        MemoryContextSwitchTo(old);
        ExecResetTupleTable(estate->es_tupleTable, false);
        FreeExecutorState(estate);
    }
    relation_close(relation, AccessShareLock);
    return is_replaced;
}
