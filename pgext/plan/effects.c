/* effects.c: classifies what the functions that a statement calls may do. */
#include "pgext/cairn_fdw.h"
#include "pgext/plan/effects.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "nodes/nodeFuncs.h"
#include "optimizer/optimizer.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

static bool is_written_in_c(Oid function_id)
{
    HeapTuple tuple = SearchSysCache1(PROCOID, ObjectIdGetDatum(function_id));
    Oid language;

    if (!HeapTupleIsValid(tuple)) {
        elog(ERROR, "cache lookup failed for function %u", function_id);
    }
    language = ((Form_pg_proc)GETSTRUCT(tuple))->prolang;
    ReleaseSysCache(tuple);
    return language == INTERNALlanguageId || language == ClanguageId;
}

/* Returns true for a built-in function by which one expression learns what another has done. */
static bool shows_progress(Oid function_id)
{
    return function_id == F_CURRVAL || function_id == F_LASTVAL || function_id == F_SET_CONFIG;
}

static bool note_function(Oid function_id, void *arg)
{
    enum effects *effects = arg;
    char volatility = func_volatile(function_id);

    if (volatility == PROVOLATILE_VOLATILE) {
        *effects = is_written_in_c(function_id) && !shows_progress(function_id) ? EFFECTS_LOCAL
                                                                                : EFFECTS_QUERIES;
    } else if (volatility == PROVOLATILE_STABLE && function_id >= FirstNormalObjectId) {
        *effects = EFFECTS_LOCAL; /* it may call a volatile function */
    }
    return *effects == EFFECTS_QUERIES;
}

/* Stops, and returns true, as soon as the result is EFFECTS_QUERIES. */
static bool note_functions(Node *node, void *effects)
{
    if (node == NULL) {
        return false;
    }
    if (IsA(node, Query)) {
        return query_tree_walker((Query *)node, note_functions, effects, 0);
    }
    if (IsA(node, NextValueExpr)) {
        return note_function(F_NEXTVAL, effects);
    }
    return check_functions_in_node(node, note_function, effects) ||
           expression_tree_walker(node, note_functions, effects);
}

enum effects effects_of_statement(PlannerInfo *root)
{
    enum effects effects = EFFECTS_NONE;
    ListCell *cell;

    /* The subqueries that have been planned are no longer part of the query's tree. */
    foreach (cell, root->glob->subroots) {
        if (lfirst(cell) != NULL &&
            note_functions((Node *)lfirst_node(PlannerInfo, cell)->parse, &effects)) {
            return effects;
        }
    }
    while (root != NULL && !note_functions((Node *)root->parse, &effects)) {
        root = root->parent_root;
    }
    return effects;
}

enum effects effects_with_table(enum effects statement, Relation table)
{
    const TupleConstr *constraints = table->rd_att->constr;
    const TriggerDesc *triggers = table->trigdesc;
    List *expressions = NIL;

    if (statement != EFFECTS_LOCAL) {
        return statement; /* there is nothing to observe, or nothing to add */
    }
    for (int i = 0; constraints != NULL && i < constraints->num_check; i++) {
        expressions = lappend(expressions, stringToNode(constraints->check[i].ccbin));
    }
    for (int i = 0; triggers != NULL && i < triggers->numtriggers; i++) {
        if (triggers->triggers[i].tgqual != NULL) {
            expressions = lappend(expressions, stringToNode(triggers->triggers[i].tgqual));
        }
    }
    (void)note_functions((Node *)expressions, &statement);
    return statement;
}

static bool function_varies(Oid function_id, void *arg)
{
    return function_id != F_NOW && function_id != F_TRANSACTION_TIMESTAMP &&
           (function_id >= FirstNormalObjectId ||
            func_volatile(function_id) != PROVOLATILE_IMMUTABLE);
}

static bool varies(Node *node, void *arg)
{
    if (node == NULL) {
        return false;
    }
    switch (nodeTag(node)) {
    case T_Param:
        return ((Param *)node)->paramkind != PARAM_EXTERN;
    case T_SQLValueFunction:
        return ((SQLValueFunction *)node)->op != SVFOP_CURRENT_TIMESTAMP;
    case T_SubPlan:
    case T_NextValueExpr:
    case T_CoerceToDomain:
    case T_XmlExpr:
        return true;
    default:
        return check_functions_in_node(node, function_varies, NULL) ||
               expression_tree_walker(node, varies, NULL);
    }
}

bool effects_is_fixed(Node *expression)
{
    return !varies(expression, NULL);
}

static bool is_addition(Oid operator_id)
{
    const char *name = operator_id < FirstNormalObjectId ? get_opname(operator_id) : NULL;

    return name != NULL && (strcmp(name, "+") == 0 || strcmp(name, "-") == 0);
}

static bool exceeds_addition(Node *node, void *arg)
{
    if (node == NULL || !contain_var_clause(node)) {
        return false;
    }
    switch (nodeTag(node)) {
    case T_List:
    case T_TargetEntry:
    case T_RelabelType:
    case T_Var:
        break;
    case T_OpExpr:
        if (!is_addition(((OpExpr *)node)->opno)) {
            return true;
        }
        break;
    case T_FuncExpr:
        if (((FuncExpr *)node)->funcformat != COERCE_IMPLICIT_CAST ||
            ((FuncExpr *)node)->funcid >= FirstNormalObjectId) {
            return true;
        }
        break;
    default:
        return true;
    }
    return expression_tree_walker(node, exceeds_addition, NULL);
}

bool effects_only_adds(Node *expression)
{
    return !exceeds_addition(expression, NULL);
}
