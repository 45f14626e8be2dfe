/* column_default.c: evaluates columns' DEFAULT and GENERATED expressions.
 *
 * After ADD COLUMN … NOT NULL DEFAULT 7, the old rows of a local table show 7, because PostgreSQL
 * records that value in the catalog. It records nothing for a foreign table, whose old rows simply
 * lack the member. So a migration records the value in the column option `missing`.
 *
 * Without that option, an absent member normally is NULL. A NOT NULL column cannot be NULL, so there
 * it reads as the column's default. The default must be constant, or a row would change between
 * reads. */
#include "pgext/row/column_default.h"
#include "pgext/row/member.h"

#include "access/htup_details.h"
#include "access/sysattr.h"
#include "executor/executor.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "rewrite/rewriteHandler.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

/* Returns the planned default expression, or NULL if the column has none. */
static Node *plan_default(Relation relation, AttrNumber attnum)
{
    Node *expression = build_column_default(relation, attnum);

    return expression != NULL ? (Node *)expression_planner((Expr *)expression) : NULL;
}

Const *column_default_evaluate(Node *expression)
{
    return castNode(Const, evaluate_expr((Expr *)expression, exprType(expression),
                                         exprTypmod(expression), exprCollation(expression)));
}

static Const *find_absent(const struct table *table, const struct column *column)
{
    AttrNumber attnum = (AttrNumber)(column - table->columns + 1);
    Const *value = makeNode(Const);

    value->constisnull = column->missing == NULL;
    if (column->missing != NULL) {
        int nest_level = member_input_modes_enter(table);
        Oid input, parameter;

        getTypeInputInfo(column->declared, &input, &parameter);
        value->constvalue =
            OidInputFunctionCall(input, pstrdup(column->missing), parameter, column->typmod);
        member_modes_leave(nest_level);
    } else if (!column->is_required) {
        Relation relation = RelationIdGetRelation(table->relid);
        Node *expression = plan_default(relation, attnum);

        RelationClose(relation);
        if (expression != NULL && !contain_mutable_functions(expression)) {
            value = column_default_evaluate(expression);
        }
    }
    return value;
}

Datum column_default_absent(const struct table *table, struct column *column, bool *isnull)
{
    if (column->absent == NULL) {
        MemoryContext old = MemoryContextSwitchTo(GetMemoryChunkContext(table->columns));

        column->absent = find_absent(table, column);
        MemoryContextSwitchTo(old);
    }
    *isnull = column->absent->constisnull;
    return column->absent->constvalue;
}

bool column_default_matches(Relation relation, AttrNumber attnum, Datum value)
{
    Node *expression = plan_default(relation, attnum);
    const Const *constant;

    if (expression == NULL || contain_volatile_functions(expression)) {
        return expression != NULL;
    }
    constant = column_default_evaluate(expression);
    return !constant->constisnull &&
           datum_image_eq(constant->constvalue, value, constant->constbyval, constant->constlen);
}

Datum column_default_generate(EState *estate, Relation relation, struct column *column,
                              AttrNumber attnum, TupleTableSlot *slot, bool *isnull)
{
    ExprContext *context = GetPerTupleExprContext(estate);

    if (column->generator == NULL) {
        MemoryContext old = MemoryContextSwitchTo(estate->es_query_cxt);

        column->generator = ExecPrepareExpr((Expr *)build_column_default(relation, attnum), estate);
        MemoryContextSwitchTo(old);
    }
    context->ecxt_scantuple = slot;
    return ExecEvalExprSwitchContext(column->generator, context, isnull);
}

void column_default_regenerate(EState *estate, Relation relation, const struct table *table,
                               const Bitmapset *updated, TupleTableSlot *slot)
{
    TupleDesc desc = RelationGetDescr(relation);
    Oid table_id = slot->tts_tableOid;

    for (int attnum = 1; attnum <= desc->natts; attnum++) {
        if (TupleDescAttr(desc, attnum - 1)->attgenerated == ATTRIBUTE_GENERATED_STORED &&
            bms_is_member(attnum - FirstLowInvalidHeapAttributeNumber, updated)) {
            MemoryContext old = MemoryContextSwitchTo(GetPerTupleMemoryContext(estate));
            HeapTuple row = ExecCopySlotHeapTuple(slot);
            bool isnull;
            Datum value = column_default_generate(estate, relation, &table->columns[attnum - 1],
                                                  (AttrNumber)attnum, slot, &isnull);

            ExecForceStoreHeapTuple(
                heap_modify_tuple_by_cols(row, desc, 1, &attnum, &value, &isnull), slot, false);
            ExecMaterializeSlot(slot);
            slot->tts_tableOid = table_id;
            MemoryContextSwitchTo(old);
        }
    }
}
