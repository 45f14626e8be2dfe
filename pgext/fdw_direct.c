/* fdw_direct.c: DELETE and UPDATE of one key without reading its row first (a "blind" write).
 *
 *   DELETE FROM t WHERE id = 7
 *   UPDATE kv SET value = 'x' WHERE key = 'a'     raw tables only, the whole value
 *
 * The scan node makes the write itself (direct modify). An autocommit statement is committed before
 * the client receives its row count (repeat.c). The count can therefore come from the cluster's
 * reply, and the statement takes one round trip. In transaction blocks and functions the count is
 * needed immediately, so the row's version is read first and checked at commit as usual.
 *
 * direct_init installs the direct modify callbacks, which PostgreSQL's planner and executor call. A
 * statement that does not qualify takes the usual path through fdw_modify.c. The callbacks use the
 * scan's state (scan_state.h) and only add to the write buffer, so a failed write is reported at
 * commit.
 *
 * I1: This is used only if nothing else needs the row: no RETURNING, no triggers (PostgreSQL checks
 *     that), no CHECK constraint, no other condition, and no column except the key in the SET
 *     expression. */
#include "scan_state.h"
#include "fdw_modify.h"
#include "fdw_plan.h"
#include "key_set.h"
#include "option.h"
#include "pushdown.h"
#include "repeat.h"
#include "row.h"
#include "write_buffer.h"

#include "access/sysattr.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "optimizer/optimizer.h"
#include "parser/parsetree.h"

/* --- Planning */

/* Returns true if the statement sets only the raw value, to an expression that uses no column
 * except the key. */
static bool sets_value_alone(PlannerInfo *root, const ModifyTable *plan, const ForeignScan *scan)
{
    RangeTblEntry *rte = planner_rt_fetch(scan->scan.scanrelid, root);
    Relation relation = RelationIdGetRelation(rte->relid);
    const struct table *table = table_describe(relation);
    List *columns = linitial(plan->updateColnosLists);
    TargetEntry *target = linitial(scan->scan.plan.targetlist);
    Bitmapset *used = NULL;
    bool is_alone;

    pull_varattnos((Node *)target->expr, scan->scan.scanrelid, &used);
    used = bms_del_member(used, table->key_attnums[0] - FirstLowInvalidHeapAttributeNumber);
    is_alone = table->format == FORMAT_RAW && !relation->rd_rel->relispartition &&
               (relation->rd_att->constr == NULL || relation->rd_att->constr->num_check == 0) &&
               list_length(columns) == 1 && linitial_int(columns) == table->value_attnum &&
               bms_is_empty(used);
    RelationClose(relation);
    return is_alone;
}

static bool plan_direct(PlannerInfo *root, ModifyTable *plan, Index result_relation,
                        int subplan_index)
{
    ForeignScan *scan = (ForeignScan *)outerPlan(plan);

    if (plan->returningLists != NIL || plan->rootRelation != 0 ||
        list_length(plan->resultRelations) != 1 || !IsA(scan, ForeignScan) ||
        scan->scan.scanrelid != result_relation || scan->scan.plan.qual != NIL ||
        intVal(list_nth(scan->fdw_private, SCAN_STRATEGY)) != STRATEGY_POINT ||
        (plan->operation == CMD_UPDATE && !sets_value_alone(root, plan, scan))) {
        return false;
    }
    if (plan->operation == CMD_UPDATE) { /* append the new value after the key arguments */
        TargetEntry *target = linitial(scan->scan.plan.targetlist);

        scan->fdw_exprs = lappend(scan->fdw_exprs, target->expr);
    }
    scan->operation = plan->operation;
    scan->resultRelation = result_relation;
    scan->fdw_private = lappend(scan->fdw_private, makeInteger(plan->canSetTag));
    return true;
}

/* --- Execution */

static void begin_direct(ForeignScanState *node, int eflags)
{
    struct scan_state *state;

    scan_begin(node, eflags);
    state = node->fdw_state;
    if (state->connection != NULL) {
        modify_check_allowed(state->table);
        write_buffer_get(state->connection); /* keeps the handle open from here on */
        repeat_note_modify(node->ss.ps.state);
    }
}

/* For an UPDATE, evaluates the new value. state->row_slot must hold the row's key. */
static void set_value(ForeignScanState *node, struct write_request *request)
{
    struct scan_state *state = node->fdw_state;
    ExprContext *context = node->ss.ps.ps_ExprContext;
    bool isnull;
    Datum value;

    if (request->kind == WRITE_PUT) {
        context->ecxt_scantuple = state->row_slot;
        value = ExecEvalExprSwitchContext(llast(state->expressions), context, &isnull);
        request->value = raw_value(state->table, value, isnull, &request->value_size);
    }
}

/* Buffers a blind write to the single key, if the row count can wait for the commit. Returns false
 * if the row must be read first. That includes keys that end with a slash, because they may be
 * directory markers, which are not rows. */
static bool write_blindly(ForeignScanState *node, struct write_request *request)
{
    struct scan_state *state = node->fdw_state;
    const struct key_item *item = state->set.keys;
    struct stored_row row;

    if (state->table->skips_values) { /* only the value shows whether the key is a row */
        return false;
    }
    if (state->set.key_count != 1 || !repeat_commits_first(node->ss.ps.state) ||
        item->bytes[item->size - 1] == '/' ||
        write_buffer_find(state->connection->buffer, item->bytes, item->size) != NULL) {
        return false;
    }
    row = (struct stored_row){ .key = item->bytes, .key_size = item->size };
    if (!row_store(state->table, &row, state->wanted, &state->key_filter, state->row_slot,
                   &state->oddities)) {
        return false;
    }
    request->key = item->bytes;
    request->key_size = item->size;
    request->condition = request->kind == WRITE_PUT ? CAIRN_IF_PRESENT : CAIRN_ALWAYS;
    request->expires_at_us = CAIRN_END_KEPT;
    set_value(node, request);
    write_buffer_add(state->connection, request);
    return true;
}

static TupleTableSlot *iterate_direct(ForeignScanState *node)
{
    ForeignScan *plan = (ForeignScan *)node->ss.ps.plan;
    struct scan_state *state = node->fdw_state;
    EState *estate = node->ss.ps.state;
    struct write_request request = { .kind =
                                         plan->operation == CMD_UPDATE ? WRITE_PUT : WRITE_DELETE,
                                     .cid = estate->es_output_cid,
                                     .condition = CAIRN_IF_VERSION,
                                     .relid = state->table->relid };
    struct stored_row row;
    uint64 counted, written = 0;

    if (state->is_started) {
        return NULL;
    }
    scan_start(node);
    if (write_blindly(node, &request)) {
        written = 1;
    } else {
        while (scan_next(node, &row, &counted)) {
            request.key = row.key;
            request.key_size = row.key_size;
            request.version = row.meta != NULL ? row.meta->version : 0;
            request.expires_at_us = row_stored_end(&row);
            set_value(node, &request);
            write_buffer_add(state->connection, &request);
            written++;
        }
    }
    if (intVal(list_nth(plan->fdw_private, SCAN_SETS_TAG)) != 0) {
        estate->es_processed += written;
    }
    if (node->ss.ps.instrument != NULL) {
        node->ss.ps.instrument->tuplecount += written;
    }
    return NULL;
}

void direct_init(FdwRoutine *routine)
{
    routine->PlanDirectModify = plan_direct;
    routine->BeginDirectModify = begin_direct;
    routine->IterateDirectModify = iterate_direct;
    routine->EndDirectModify = scan_end;
    routine->ExplainDirectModify = scan_explain;
}
